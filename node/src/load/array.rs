//! Reads the elements of a JSON array one by one, in bounded memory.

use super::input::Input;
use memchr::memchr2;
use std::io::Result;

/// Result of [`Array::next`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// An element was read.
    Element,
    /// An element above the limit. Its rest is not read.
    TooLong,
    /// The input is not a valid array, for this reason.
    Broken(&'static str),
    /// The end of the array and of the input.
    End,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Place {
    /// Before the opening bracket.
    #[default]
    Start,
    /// After the opening bracket.
    Opened,
    /// After a comma.
    Comma,
    /// In an element.
    Element,
    /// After the closing bracket.
    Closed,
}

/// Splits an array at its commas. The JSON parser validates the elements later.
#[derive(Debug, Default)]
pub struct Array {
    place: Place,
    element: Vec<u8>,
    /// Number of open objects and arrays within the element.
    depth: u64,
    in_string: bool,
    after_backslash: bool,
    /// Number of line ends so far.
    line_ends: u64,
    /// Line in which the element begins.
    line: u64,
    count: u64,
}

impl Array {
    /// Creates a parser for the beginning of an input.
    pub fn new() -> Self {
        Self { line: 1, ..Self::default() }
    }

    /// True if a file begins like an array.
    pub fn begins(head: &[u8]) -> bool {
        head.trim_ascii_start().first() == Some(&b'[')
    }

    /// The last element.
    pub fn element(&self) -> &[u8] {
        self.element.trim_ascii()
    }

    /// Line in which the last element begins, from 1.
    pub const fn line(&self) -> u64 {
        self.line
    }

    /// Number of the last element, from 1.
    pub const fn count(&self) -> u64 {
        self.count
    }

    /// Reads the next element of at most `limit` bytes.
    ///
    /// # Errors
    /// Errors of the source. After `WouldBlock`, call it again when more data is available.
    pub fn next(&mut self, input: &mut Input, limit: usize) -> Result<Next> {
        loop {
            let bytes = input.peek()?;
            if bytes.is_empty() && self.place == Place::Closed {
                return Ok(Next::End);
            } else if bytes.is_empty() {
                return Ok(Next::Broken("the file ends before the array does: is it cut off?"));
            }
            let (mut used, mut next) = (0, None);
            while let (Some(byte), None) = (bytes.get(used), next) {
                next = self.step(*byte, limit);
                used += 1;
                if self.in_string && !self.after_backslash && next.is_none() {
                    used += self.text(&bytes[used..], limit);
                }
            }
            input.consume(used);
            if let Some(next) = next {
                return Ok(next);
            }
        }
    }

    /// Takes the text of a string up to the next quote or backslash, within the limit. Returns its length.
    fn text(&mut self, bytes: &[u8], limit: usize) -> usize {
        let end = memchr2(b'"', b'\\', bytes).unwrap_or(bytes.len());
        let end = end.min(limit - self.element.len());
        self.element.extend_from_slice(&bytes[..end]);
        end
    }

    fn step(&mut self, byte: u8, limit: usize) -> Option<Next> {
        let line = self.line_ends + 1;
        self.line_ends += u64::from(byte == b'\n');
        if self.place == Place::Element {
            return self.within(byte, limit);
        }
        if byte.is_ascii_whitespace() {
            return None;
        }
        self.line = line;
        match (self.place, byte) {
            (Place::Start, b'[') => self.place = Place::Opened,
            (Place::Start, _) => return Some(Next::Broken("it is no array")),
            (Place::Opened, b']') => self.place = Place::Closed,
            (Place::Closed, _) => return Some(Next::Broken("text follows the end of the array")),
            (_, b',' | b']') => return Some(Next::Broken("an element is missing beside a comma")),
            _ => {
                self.element.clear();
                self.count += 1;
                self.place = Place::Element;
                return self.within(byte, limit);
            }
        }
        None
    }

    fn within(&mut self, byte: u8, limit: usize) -> Option<Next> {
        if self.in_string {
            self.in_string = byte != b'"' || self.after_backslash;
            self.after_backslash = byte == b'\\' && !self.after_backslash;
        } else {
            match byte {
                b',' | b']' if self.depth == 0 => {
                    self.place = if byte == b',' { Place::Comma } else { Place::Closed };
                    return Some(Next::Element);
                }
                b'"' => self.in_string = true,
                b'{' | b'[' => self.depth += 1,
                b'}' | b']' => self.depth = self.depth.saturating_sub(1),
                _ => {}
            }
        }
        self.element.push(byte);
        (self.element.len() > limit).then_some(Next::TooLong)
    }
}

#[cfg(test)]
mod tests {
    use super::super::input::tests::{patient, trickle};
    use super::*;
    use crate::formats::Format;

    fn all(text: &str, limit: usize, most: usize) -> (Vec<(u64, String)>, Next) {
        let mut input = trickle(text.as_bytes(), most);
        while !input.begin(Format::Ndjson).unwrap() {}
        let (mut array, mut elements) = (Array::new(), Vec::new());
        loop {
            match patient(|| array.next(&mut input, limit)) {
                Next::Element => {
                    let element = String::from_utf8(array.element().to_vec()).unwrap();
                    assert_eq!(array.count(), elements.len() as u64 + 1);
                    elements.push((array.line(), element));
                }
                next => return (elements, next),
            }
        }
    }

    #[test]
    fn commas_and_brackets_in_elements_do_not_divide() {
        let text =
            "[ {\"a\":[1,{\"b\":\"],\\\"}\\\\\"}]}\n,\n\n 5 ,\r\n{\n\"c\":\"\\\\\"\n}, \"x,]\"]\n";
        let expected = [
            (1, "{\"a\":[1,{\"b\":\"],\\\"}\\\\\"}]}"),
            (4, "5"),
            (5, "{\n\"c\":\"\\\\\"\n}"),
            (7, "\"x,]\""),
        ];
        let expected: Vec<(u64, String)> =
            expected.iter().map(|(line, text)| (*line, (*text).to_owned())).collect();
        for most in [1, 2, 3, 7, 1000] {
            assert_eq!(all(text, 100, most), (expected.clone(), Next::End), "{most}");
        }
        assert_eq!(all(" [\n]\n", 100, 1), (vec![], Next::End));
    }

    #[test]
    fn what_is_no_whole_array() {
        for (text, elements) in [
            ("[1,", 1),
            ("[1", 0),
            ("[", 0),
            ("[\"a]", 0),
            ("[1,]", 1),
            ("[,1]", 0),
            ("[1,,2]", 1),
            ("[1] x", 1),
            ("[1][2]", 1),
        ] {
            let (found, next) = all(text, 100, 1000);
            assert!(matches!(next, Next::Broken(_)), "{text}: {next:?}");
            assert_eq!(found.len(), elements, "{text}");
        }
        assert_eq!(all("[1,12345,6]", 4, 1000).1, Next::TooLong);
        assert_eq!(all("[1,1234,6]", 4, 1000).1, Next::End);
    }
}
