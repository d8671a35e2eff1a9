//! Reads the lines of an input in bounded memory.

use super::input::Input;
use memchr::{memchr, memchr2};
use std::io::Result;

/// Result of [`Lines::next`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// A line was read.
    Line,
    /// A line above the limit. Its rest is not read.
    TooLong,
    /// The end of the input.
    End,
}

/// Kind of line ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LineEnds {
    /// Newlines. A carriage return before a newline is part of the line.
    Newline,
    /// Newlines, with or without a carriage return before them.
    Windows,
    /// Carriage returns, newlines, or both.
    CarriageReturn,
}

impl LineEnds {
    /// Detects the line ends from the beginning of a file. A carriage return within a line is data, unless the file has
    /// no newline.
    pub fn of(head: &[u8], is_whole: bool) -> Self {
        let lone = head.iter().position(|byte| *byte == b'\r');
        let is_last = lone.is_some_and(|at| at + 1 == head.len() && !is_whole);
        if lone.is_none() || is_last || memchr(b'\n', head).is_some() {
            return Self::Windows;
        }
        Self::CarriageReturn
    }
}

/// A source of lines.
pub struct Lines {
    pub input: Input,
    ends: LineEnds,
    number: u64,
    line: Vec<u8>,
    /// True if the next line has been partly read.
    is_open: bool,
    /// The last line ended with a carriage return, so a newline that follows is part of its end.
    after_return: bool,
}

impl Lines {
    /// Creates a source for the lines of `input`.
    pub const fn new(input: Input) -> Self {
        Self {
            input,
            ends: LineEnds::Windows,
            number: 0,
            line: Vec::new(),
            is_open: false,
            after_return: false,
        }
    }

    /// Sets the kind of line ends. Call it before the first read.
    pub const fn end_at(&mut self, ends: LineEnds) {
        self.ends = ends;
    }

    /// Reads the next line of at most `limit` bytes.
    ///
    /// # Errors
    /// Errors of the source. After `WouldBlock`, call it again when more data is available.
    pub fn next(&mut self, limit: usize) -> Result<Next> {
        if !self.is_open {
            self.line.clear();
        }
        loop {
            let bytes = self.input.peek()?;
            if bytes.is_empty() {
                return Ok(if self.is_open { self.close(limit) } else { Next::End });
            }
            if std::mem::take(&mut self.after_return) && bytes[0] == b'\n' {
                self.input.consume(1);
                continue;
            }
            self.is_open = true;
            // Allow a carriage return after a line of the maximum length.
            let most = bytes.len().min(limit + 2 - self.line.len());
            let end = match self.ends {
                LineEnds::CarriageReturn => memchr2(b'\r', b'\n', &bytes[..most]),
                LineEnds::Newline | LineEnds::Windows => memchr(b'\n', &bytes[..most]),
            };
            self.line.extend_from_slice(&bytes[..end.unwrap_or(most)]);
            if let Some(end) = end {
                self.after_return = bytes[end] == b'\r';
                self.input.consume(end + 1);
                return Ok(self.close(limit));
            }
            self.input.consume(most);
            if self.line.len() > limit + 1 {
                return Ok(self.close(limit));
            }
        }
    }

    fn close(&mut self, limit: usize) -> Next {
        self.is_open = false;
        self.number += 1;
        if self.ends == LineEnds::Windows && self.line.last() == Some(&b'\r') {
            self.line.pop();
        }
        if self.line.len() > limit { Next::TooLong } else { Next::Line }
    }

    /// The last line, without its end.
    pub fn line(&self) -> &[u8] {
        &self.line
    }

    /// Number of the last line, from 1.
    pub const fn number(&self) -> u64 {
        self.number
    }
}

#[cfg(test)]
mod tests {
    use super::super::input::tests::{patient, trickle};
    use super::*;

    fn all(text: &str, limit: usize, ends: LineEnds) -> Vec<(Next, String)> {
        let read = |most| {
            let mut lines = Lines::new(trickle(text.as_bytes(), most));
            lines.end_at(ends);
            let mut seen = Vec::new();
            loop {
                let next = patient(|| lines.next(limit));
                if next == Next::End {
                    return seen;
                }
                assert_eq!(lines.number(), seen.len() as u64 + 1);
                seen.push((next, String::from_utf8(lines.line().to_vec()).unwrap()));
                if next == Next::TooLong {
                    return seen;
                }
            }
        };
        let seen = read(usize::MAX);
        for most in [1, 2, 3] {
            assert_eq!(read(most), seen, "{most}");
        }
        seen
    }

    fn lines(texts: &[&str]) -> Vec<(Next, String)> {
        texts.iter().map(|text| (Next::Line, (*text).to_owned())).collect()
    }

    #[test]
    fn the_last_line_needs_no_newline() {
        assert_eq!(all("a\n\nb", 10, LineEnds::Windows), lines(&["a", "", "b"]));
        assert_eq!(all("a\n", 10, LineEnds::Windows), lines(&["a"]));
        assert_eq!(all("", 10, LineEnds::Windows), []);
    }

    #[test]
    fn lines_end_as_they_are_said_to() {
        let text = "a\rb\r\n\r\nc\r\r";
        assert_eq!(all(text, 10, LineEnds::Windows), lines(&["a\rb", "", "c\r"]));
        assert_eq!(all(text, 10, LineEnds::Newline), lines(&["a\rb\r", "\r", "c\r\r"]));
        assert_eq!(all(text, 10, LineEnds::CarriageReturn), lines(&["a", "b", "", "c", ""]));
    }

    #[test]
    fn only_a_file_without_newlines_ends_lines_at_carriage_returns() {
        let of = |text: &str, is_whole| LineEnds::of(text.as_bytes(), is_whole);
        assert_eq!(of("a\rb\rc", false), LineEnds::CarriageReturn);
        assert_eq!(of("a\r", true), LineEnds::CarriageReturn);
        assert_eq!(of("a\r", false), LineEnds::Windows);
        assert_eq!(of("a\rb\nc", true), LineEnds::Windows);
        assert_eq!(of("a\r\n", true), LineEnds::Windows);
        assert_eq!(of("a", true), LineEnds::Windows);
    }

    #[test]
    fn the_limit_is_exact() {
        let first = |text| all(text, 3, LineEnds::Windows)[0].0;
        for text in ["abc\nd", "abc\r\nd", "abc"] {
            assert_eq!(first(text), Next::Line, "{text:?}");
        }
        for text in ["abcd\n", "abcd\r\n", "abcd"] {
            assert_eq!(first(text), Next::TooLong, "{text:?}");
        }
    }
}
