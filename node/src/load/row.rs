//! Converts lines and records to rows.

use super::delimiter;
use super::key::{self, KeyFrom};
use super::records::Record;
use crate::formats::Format;
use crate::opening::Lengths;
use crate::text::{decode_hex, fit, unescape};
use memchr::memchr;
use std::borrow::Cow;
use std::num::NonZeroU64;
use std::ops::Range;

/// Encoding of fields in the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    /// Unchanged bytes.
    Plain,
    /// Text with escapes.
    Escaped,
    /// Hex digits.
    Hex,
}

/// Converts lines and records to rows.
#[derive(Debug, Clone, Copy)]
pub struct RowParser {
    /// Source of the key.
    pub key_from: KeyFrom,
    /// Column of the value, counted from 0. `None`: all columns except the key.
    pub value_column: Option<usize>,
    /// Delimiter of the fields.
    pub delimiter: u8,
    /// Encoding of the fields.
    pub encoding: Encoding,
    /// Lengths that the table accepts.
    pub lengths: Lengths,
    /// Fill shorter keys and values with zeros.
    pub pad: bool,
}

/// A row to write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// The key.
    pub key: Vec<u8>,
    /// The value.
    pub value: Vec<u8>,
    /// Time to live in milliseconds.
    pub ttl_ms: Option<NonZeroU64>,
    /// The value has a type mark, and must be stored unchanged.
    pub is_stored: bool,
}

impl RowParser {
    /// True if key or value is a column, not the whole line.
    pub const fn has_columns(&self) -> bool {
        self.key_from.column().is_some() || self.value_column.is_some()
    }

    /// Maximum length of a valid row in this format in bytes: of a line, or of the fields of a record.
    pub fn len_max(&self, format: Format) -> usize {
        let data = self.lengths.key + self.lengths.value;
        match format {
            // An escape takes up to four bytes.
            Format::Tsv => 4 * data + 1,
            // Hex digits take two bytes. The additional room lets the error state by how much a row is too long.
            Format::Csv => 2 * data + 64,
            // An escape takes up to six bytes. Add some room for field names and spaces.
            Format::Ndjson => 6 * data + 1024,
        }
    }

    /// Converts a line of TSV. `number` is the number of the row, from 1.
    ///
    /// # Errors
    /// A reason if the line is not a valid row.
    pub fn line(&self, number: u64, line: &[u8]) -> Result<Row, String> {
        let value = self.value_column.map(|column| {
            field(line, column, self.delimiter, "value").map(|at| Cow::Borrowed(&line[at]))
        });
        let value = value.transpose()?;
        let Some(column) = self.key_from.column() else {
            let value = value.unwrap_or(Cow::Borrowed(line));
            return self.row(self.made_key(number, &value)?, &value);
        };
        let key = field(line, column, self.delimiter, "key")?;
        let value = match value {
            Some(value) => value,
            None => Cow::Owned(without(line, &key, self.delimiter)?),
        };
        self.row(self.decode(&line[key], "key")?, &value)
    }

    /// Converts a record of CSV. `number` is the number of the row, from 1.
    ///
    /// # Errors
    /// A reason if the record is not a valid row.
    pub fn record(&self, number: u64, record: Record<'_>) -> Result<Row, String> {
        let (key, value) = record.split(self.key_from.column(), self.value_column)?;
        let key = match key {
            Some(key) => self.decode(key, "key")?,
            None => self.made_key(number, &value)?,
        };
        self.row(key, &value)
    }

    /// Checks the lengths of key and value against the table, and pads them if requested.
    ///
    /// # Errors
    /// A reason if the table does not accept them.
    pub fn fitted(
        &self,
        key: Vec<u8>,
        value: Vec<u8>,
        ttl_ms: Option<NonZeroU64>,
    ) -> Result<Row, String> {
        let Lengths { key: key_len, value: value_len, exact } = self.lengths;
        Ok(Row {
            key: fit(key, key_len, exact, self.pad, "key")?,
            value: fit(value, value_len, exact, self.pad, "value")?,
            ttl_ms,
            is_stored: false,
        })
    }

    fn row(&self, key: Vec<u8>, value: &[u8]) -> Result<Row, String> {
        self.fitted(key, self.decode(value, "value")?, None)
    }

    /// Computes the key from the number or the text of the row.
    fn made_key(&self, number: u64, text: &[u8]) -> Result<Vec<u8>, String> {
        let Lengths { key: len, exact, .. } = self.lengths;
        match self.key_from {
            KeyFrom::Column(_) | KeyFrom::Line => {
                key::decimal(number, if exact { len } else { 12 })
            }
            KeyFrom::LineBinary => key::binary(number, if exact { len } else { 8 }),
            KeyFrom::Hash => Ok(cut(key::hash(text), len)),
            KeyFrom::HashHex => Ok(cut(key::hash_digits(text), len)),
        }
    }

    /// Decodes a field.
    ///
    /// # Errors
    /// A reason if the field is not in the expected encoding.
    pub fn decode(&self, field: &[u8], what: &str) -> Result<Vec<u8>, String> {
        match self.encoding {
            Encoding::Plain => Ok(field.to_vec()),
            Encoding::Escaped => unescape(field).map_err(|reason| format!("the {what}: {reason}")),
            Encoding::Hex => decode_hex(field).map_err(|reason| format!("the {what}: {reason}")),
        }
    }
}

fn cut(mut key: Vec<u8>, len: usize) -> Vec<u8> {
    key.truncate(len);
    key
}

/// Range of a column, counted from 0, in a line.
fn field(line: &[u8], column: usize, delimiter: u8, what: &str) -> Result<Range<usize>, String> {
    let mut start = 0;
    for passed in 0..column {
        let Some(end) = memchr(delimiter, &line[start..]) else {
            let columns = if passed == 0 { "column" } else { "columns" };
            let count = passed + 1;
            return Err(format!("it has {count} {columns}, the {what} is column {}", column + 1));
        };
        start += end + 1;
    }
    Ok(start..memchr(delimiter, &line[start..]).map_or(line.len(), |end| start + end))
}

/// All fields of a line except the key, with the delimiters between them.
fn without(line: &[u8], key: &Range<usize>, delimiter: u8) -> Result<Vec<u8>, String> {
    if key.end < line.len() {
        Ok([&line[..key.start], &line[key.end + 1..]].concat())
    } else if key.start > 0 {
        Ok(line[..key.start - 1].to_vec())
    } else {
        Err(format!("it has no {} between key and value", delimiter::name(delimiter)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parser(key_from: KeyFrom, encoding: Encoding, pad: bool) -> RowParser {
        let lengths = Lengths { key: 4, value: 6, exact: true };
        RowParser { key_from, value_column: None, delimiter: b'\t', encoding, lengths, pad }
    }

    fn row(key: &[u8], value: &[u8]) -> Result<Row, String> {
        Ok(Row { key: key.to_vec(), value: value.to_vec(), ttl_ms: None, is_stored: false })
    }

    #[test]
    fn first_column_is_the_key() {
        let plain = parser(KeyFrom::Column(0), Encoding::Plain, false);
        assert_eq!(plain.line(1, b"abcd\t123456"), row(b"abcd", b"123456"));
        assert_eq!(plain.line(1, b"abcd\t1\t\\456"), row(b"abcd", b"1\t\\456"));
        assert_eq!(plain.line(1, b"abcd").unwrap_err(), "it has no tab between key and value");
        assert_eq!(plain.line(1, b"").unwrap_err(), "it has no tab between key and value");
        assert!(plain.line(1, b"abc\t123456").unwrap_err().contains("3 bytes"));
        assert!(plain.line(1, b"abcd\t12345").unwrap_err().contains("--pad"));
        assert!(plain.line(1, b"abcd\t1234567").unwrap_err().contains("7 bytes"));
    }

    #[test]
    fn any_column_is_the_key() {
        let padded = |column| parser(KeyFrom::Column(column), Encoding::Plain, true);
        assert_eq!(padded(1).line(1, b"a\tb\tc"), row(b"b\0\0\0", b"a\tc\0\0\0"));
        assert_eq!(padded(2).line(1, b"a\tb\tc"), row(b"c\0\0\0", b"a\tb\0\0\0"));
        assert_eq!(padded(1).line(1, b"a\t").unwrap(), row(b"\0\0\0\0", b"a\0\0\0\0\0").unwrap());
        assert_eq!(
            padded(2).line(1, b"a\tb").unwrap_err(),
            "it has 2 columns, the key is column 3"
        );
    }

    #[test]
    fn a_column_is_the_value_and_another_delimiter_divides() {
        let plain = parser(KeyFrom::Column(2), Encoding::Plain, true);
        let picked = RowParser { value_column: Some(0), delimiter: b';', ..plain };
        assert_eq!(picked.line(1, b"v\t1;x;k"), row(b"k\0\0\0", b"v\t1\0\0\0"));
        assert_eq!(picked.line(1, b"v;k").unwrap_err(), "it has 2 columns, the key is column 3");
        let made = RowParser { key_from: KeyFrom::Line, value_column: Some(1), ..picked };
        assert_eq!(made.line(7, b"a;b;c"), row(b"0007", b"b\0\0\0\0\0"));
        assert_eq!(made.line(7, b"a").unwrap_err(), "it has 1 column, the value is column 2");
        let semicolons = RowParser { key_from: KeyFrom::Column(0), delimiter: b';', ..plain };
        assert!(semicolons.line(1, b"a\tb").unwrap_err().contains("no semicolon"));
    }

    #[test]
    fn escapes_and_hex_are_read() {
        let escaped = parser(KeyFrom::Column(0), Encoding::Escaped, true);
        assert_eq!(escaped.line(1, b"a\\tb\t\\x00\\\\"), row(b"a\tb\0", b"\0\\\0\0\0\0"));
        assert_eq!(escaped.line(1, b"a\t\\q").unwrap_err(), "the value: \\q is not an escape");
        let hex = parser(KeyFrom::Column(0), Encoding::Hex, false);
        assert_eq!(hex.line(1, b"61626364\t313233343536"), row(b"abcd", b"123456"));
        assert!(hex.line(1, b"6162636\t313233343536").unwrap_err().starts_with("the key: 7 hex"));
    }

    #[test]
    fn made_keys() {
        let line = parser(KeyFrom::Line, Encoding::Plain, true);
        assert_eq!(line.line(17, b"a\tb"), row(b"0017", b"a\tb\0\0\0"));
        assert!(line.line(12345, b"a").is_err());
        let binary = parser(KeyFrom::LineBinary, Encoding::Plain, true);
        assert_eq!(binary.line(17, b"a"), row(b"\0\0\0\x11", b"a\0\0\0\0\0"));
        let hash = parser(KeyFrom::Hash, Encoding::Plain, true);
        assert_eq!(hash.line(1, b""), row(b"\x99\xaa\x06\xd3", b"\0\0\0\0\0\0"));
        let digits = parser(KeyFrom::HashHex, Encoding::Plain, true);
        assert_eq!(digits.line(1, b""), row(b"99aa", b"\0\0\0\0\0\0"));
    }

    #[test]
    fn no_accepted_line_is_over_the_limit() {
        let escaped = parser(KeyFrom::Column(0), Encoding::Escaped, false);
        let line = [r"\x61".repeat(4), r"\x62".repeat(6)].join("\t");
        assert_eq!(line.len(), escaped.len_max(Format::Tsv));
        assert_eq!(escaped.line(1, line.as_bytes()), row(b"aaaa", b"bbbbbb"));
    }
}
