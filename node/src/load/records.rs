//! Reads the records of a CSV input in bounded memory.
//!
//! `csv_core` accepts any input as CSV. This module refuses quotes that are almost certainly mistakes, because they
//! swallow rows: an unclosed quote takes the rest of the file, or all rows up to the next quote.

use super::delimiter;
use super::input::Input;
use super::quotes::{Misplaced, Quotes};
use crate::text::append_csv;
use csv_core::{ReadRecordResult, Reader, ReaderBuilder};
use std::borrow::Cow;
use std::io::Result;

/// Result of [`Records::next`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// A record was read.
    Record,
    /// A record above the limit. Its rest is not read.
    TooLong,
    /// A record with a misplaced quote, and the number of its line.
    Misplaced(Misplaced, u64),
    /// The input ended within quotes.
    OpenQuote,
    /// The end of the input.
    End,
}

/// A source of records.
pub struct Records {
    pub input: Input,
    delimiter: u8,
    parser: Reader,
    quotes: Quotes,
    fields: Vec<u8>,
    filled: usize,
    ends: Vec<usize>,
    field_count: usize,
    /// True if the next record has been partly read.
    is_open: bool,
    number: u64,
}

impl Records {
    /// Creates a source for the records of `input`.
    pub fn new(input: Input) -> Self {
        Self {
            input,
            delimiter: b',',
            parser: Reader::new(),
            quotes: Quotes::new(b','),
            fields: Vec::new(),
            filled: 0,
            ends: Vec::new(),
            field_count: 0,
            is_open: false,
            number: 0,
        }
    }

    /// Sets the delimiter. Call it before the first read.
    pub fn divide_by(&mut self, delimiter: u8) {
        self.delimiter = delimiter;
        self.parser = ReaderBuilder::new().delimiter(delimiter).build();
        self.quotes = Quotes::new(delimiter);
    }

    /// Reads the next record, skipping empty lines. Its fields may total at most `limit` bytes, and there may be at
    /// most `limit + 1` of them.
    ///
    /// # Errors
    /// Errors of the source. After `WouldBlock`, call it again when more data is available.
    pub fn next(&mut self, limit: usize) -> Result<Next> {
        if !self.is_open {
            (self.filled, self.field_count) = (0, 0);
            if !self.skip_line_ends()? {
                return Ok(Next::End);
            }
            self.number = self.quotes.lines + 1;
            self.is_open = true;
        }
        let next = self.read(limit)?;
        self.is_open = false;
        Ok(next)
    }

    fn read(&mut self, limit: usize) -> Result<Next> {
        loop {
            if self.filled > limit || self.field_count > limit + 1 {
                return Ok(Next::TooLong);
            }
            // The parser requires room for one more field, even if there is none.
            make_room(&mut self.fields, self.filled, limit + 1);
            make_room(&mut self.ends, self.field_count, limit + 2);
            let peeked = self.input.peek()?;
            let at_end = peeked.is_empty();
            // Supply a newline, because the last record may lack one. Inside quotes, this newline does not end the
            // record.
            let bytes = if at_end { b"\n" } else { peeked };
            let (result, read, written, ended) = self.parser.read_record(
                bytes,
                &mut self.fields[self.filled..],
                &mut self.ends[self.field_count..],
            );
            self.filled += written;
            self.field_count += ended;
            if !at_end {
                let misplaced = self.quotes.pass(&bytes[..read]);
                self.input.consume(read);
                if let Some(misplaced) = misplaced {
                    return Ok(Next::Misplaced(misplaced, self.quotes.lines + 1));
                }
            }
            match result {
                ReadRecordResult::Record => return Ok(Next::Record),
                ReadRecordResult::InputEmpty if at_end => return Ok(Next::OpenQuote),
                _ => {}
            }
        }
    }

    /// Skips line ends. Returns false at the end of the input.
    fn skip_line_ends(&mut self) -> Result<bool> {
        loop {
            let bytes = self.input.peek()?;
            if bytes.is_empty() {
                return Ok(false);
            }
            let record = bytes.iter().position(|byte| !matches!(byte, b'\r' | b'\n'));
            let count = record.unwrap_or(bytes.len());
            self.quotes.pass(&bytes[..count]);
            self.input.consume(count);
            if record.is_some() {
                return Ok(true);
            }
        }
    }

    /// The last record.
    pub fn record(&self) -> Record<'_> {
        let ends = &self.ends[..self.field_count];
        Record { fields: &self.fields, ends, delimiter: self.delimiter }
    }

    /// Line in which the last record begins, from 1.
    pub const fn number(&self) -> u64 {
        self.number
    }
}

/// Grows `buffer`, in which `used` items are in use, up to `most` items.
fn make_room<T: Default + Clone>(buffer: &mut Vec<T>, used: usize, most: usize) {
    if used == buffer.len() {
        buffer.resize((2 * used).max(64).min(most), T::default());
    }
}

/// The key, if it is a column, and the value.
pub type KeyAndValue<'a> = (Option<&'a [u8]>, Cow<'a, [u8]>);

/// Fields of a record.
#[derive(Debug, Clone, Copy)]
pub struct Record<'a> {
    fields: &'a [u8],
    ends: &'a [usize],
    delimiter: u8,
}

impl<'a> Record<'a> {
    /// All fields.
    pub fn fields(self) -> impl Iterator<Item = &'a [u8]> {
        (0..self.ends.len()).map(move |index| self.field(index))
    }

    /// The first `count` fields.
    #[must_use]
    pub fn first(self, count: usize) -> Self {
        Self { ends: &self.ends[..count.min(self.ends.len())], ..self }
    }

    /// The only field, if there is just one.
    pub fn single(&self) -> Option<&'a [u8]> {
        (self.ends.len() == 1).then(|| self.field(0))
    }

    fn field(&self, index: usize) -> &'a [u8] {
        let start = index.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.fields[start..self.ends[index]]
    }

    fn column(&self, column: usize, what: &str) -> std::result::Result<&'a [u8], String> {
        let count = self.ends.len();
        if column < count {
            return Ok(self.field(column));
        }
        let columns = if count == 1 { "column" } else { "columns" };
        Err(format!("it has {count} {columns}, the {what} is column {}", column + 1))
    }

    /// Returns the fields in the `key` and `value` columns, counted from 0. If `value` is `None`, the value is all
    /// fields except the key: a single field unchanged, or several fields encoded as CSV.
    ///
    /// # Errors
    /// A reason if a column is missing, or only the key is there.
    pub fn split(
        &self,
        key: Option<usize>,
        value: Option<usize>,
    ) -> std::result::Result<KeyAndValue<'a>, String> {
        let found = key.map(|column| self.column(column, "key")).transpose()?;
        if let Some(column) = value {
            return Ok((found, Cow::Borrowed(self.column(column, "value")?)));
        }
        let mut others = (0..self.ends.len()).filter(|index| Some(*index) != key);
        let Some(first) = others.next() else {
            let divider = delimiter::name(self.delimiter);
            return Err(format!("it has no {divider} between key and value"));
        };
        let Some(second) = others.next() else {
            return Ok((found, Cow::Borrowed(self.field(first))));
        };
        let mut rest = Vec::new();
        append_csv(self.field(first), &mut rest);
        for index in std::iter::once(second).chain(others) {
            rest.push(b',');
            append_csv(self.field(index), &mut rest);
        }
        Ok((found, Cow::Owned(rest)))
    }
}

#[cfg(test)]
mod tests {
    use super::super::input::tests::{patient, trickle};
    use super::*;

    type Seen = (Next, u64, Vec<Vec<u8>>);

    fn all(text: &[u8], limit: usize, buffer: usize) -> Vec<Seen> {
        let mut records = Records::new(trickle(text, buffer));
        let mut seen = Vec::new();
        loop {
            let next = patient(|| records.next(limit));
            let record = records.record();
            let fields = match next {
                Next::Record => record.fields().map(<[u8]>::to_vec).collect(),
                _ => Vec::new(),
            };
            if next == Next::End {
                return seen;
            }
            seen.push((next, records.number(), fields));
            if next != Next::Record {
                return seen;
            }
        }
    }

    fn record(number: u64, fields: &[&str]) -> Seen {
        (Next::Record, number, fields.iter().map(|field| field.as_bytes().to_vec()).collect())
    }

    #[test]
    fn records_know_their_lines() {
        let text = b"a,b\r\n\n\"c\nd\",\"\"\"\"\n,\n\"\"\nlast,one";
        let expected = [
            record(1, &["a", "b"]),
            record(3, &["c\nd", "\""]),
            record(5, &["", ""]),
            record(6, &[""]),
            record(7, &["last", "one"]),
        ];
        for buffer in [1, 2, 3, 7, 64] {
            assert_eq!(all(text, 100, buffer), expected, "{buffer}");
        }
        assert_eq!(all(b"", 10, 8), []);
        assert_eq!(all(b"\n\r\n", 10, 8), []);
    }

    #[test]
    fn the_mark_of_utf8_is_dropped_unless_it_is_quoted() {
        assert_eq!(all(b"\xef\xbb\xbfa,b\n", 10, 64), [record(1, &["a", "b"])]);
        assert_eq!(all(b"\"\xef\xbb\xbfa\",b\n", 10, 64), [record(1, &["\u{feff}a", "b"])]);
    }

    #[test]
    fn a_quote_that_stays_open_is_found() {
        for text in [&b"a,b\nc,\"d\ne,f\n"[..], b"a,b\nc,\"d", b"a,b\nc,\""] {
            let seen = all(text, 100, 4);
            assert_eq!(seen.last().unwrap(), &(Next::OpenQuote, 2, vec![]));
        }
        assert_eq!(all(b"a,\"b\"", 10, 4), [record(1, &["a", "b"])]);
        assert_eq!(all(b"a,b\"", 10, 4), [record(1, &["a", "b\""])]);
    }

    #[test]
    fn a_quote_that_the_next_one_closes_is_found() {
        for buffer in [1, 3, 100] {
            let seen = all(b"k,v\na,\"b\nc,d\ne,\"f\"\n", 100, buffer);
            assert_eq!(seen[1], (Next::Misplaced(Misplaced::TextBehind, 4), 2, vec![]), "{buffer}");
        }
    }

    #[test]
    fn other_delimiters_divide_as_well() {
        let mut records = Records::new(trickle(b"a;3,50;\"x;y\"\rb;c;d", 2));
        records.divide_by(b';');
        assert_eq!(patient(|| records.next(100)), Next::Record);
        let (key, value) = records.record().split(Some(0), None).unwrap();
        assert_eq!((key, &*value), (Some(&b"a"[..]), &b"\"3,50\",x;y"[..]));
        let (key, value) = records.record().split(Some(2), Some(1)).unwrap();
        assert_eq!((key, &*value), (Some(&b"x;y"[..]), &b"3,50"[..]));
        assert_eq!(patient(|| records.next(100)), Next::Record);
        assert_eq!(records.number(), 2);
    }

    #[test]
    fn the_limit_is_exact() {
        for buffer in [1, 64] {
            assert_eq!(all(b"ab,c\n", 3, buffer)[0].0, Next::Record);
            assert_eq!(all(b"ab,cd\n", 3, buffer)[0].0, Next::TooLong);
            assert_eq!(all(b",,,\n", 3, buffer)[0].0, Next::Record);
            assert_eq!(all(b",,,,,\n", 3, buffer)[0].0, Next::TooLong);
        }
    }

    #[test]
    fn one_other_field_is_the_value_and_several_are_csv() {
        let split = |text: &'static [u8], column| {
            let mut records = Records::new(trickle(text, 100));
            assert_eq!(patient(|| records.next(100)), Next::Record);
            let found = records.record().split(column, None).map(|(key, value)| {
                (key.map(|key| String::from_utf8_lossy(key).into_owned()), value.into_owned())
            });
            found.map(|(key, value)| (key, String::from_utf8(value).unwrap()))
        };
        let row = |key: Option<&str>, value: &str| Ok((key.map(str::to_owned), value.to_owned()));
        assert_eq!(split(b"k,\"a,b\"", Some(0)), row(Some("k"), "a,b"));
        assert_eq!(split(b"\"a,b\",k", Some(1)), row(Some("k"), "a,b"));
        assert_eq!(split(b"\"a,b\",k,c", Some(1)), row(Some("k"), "\"a,b\",c"));
        assert_eq!(split(b"\"a,b\"", None), row(None, "a,b"));
        assert_eq!(split(b"a,b", None), row(None, "a,b"));
        assert!(split(b"k", Some(0)).unwrap_err().contains("no comma"));
        assert!(split(b"k", Some(1)).unwrap_err().contains("1 column, the key is column 2"));
    }
}
