//! Warnings about rows that are loaded, but look like mistakes.

use super::row::Row;
use crate::text::unpadded;

/// The first line with each kind of problem.
#[derive(Debug, Clone, Default)]
pub struct Notes {
    other_encoding: Option<u64>,
    empty_key: Option<u64>,
    blanks_around: Option<u64>,
    escaped_mark: Option<u64>,
    rows: u64,
    quoted_rows: u64,
    indented_rows: u64,
}

/// A warning and its advice.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Note {
    /// Message that describes the problem.
    pub what: String,
    /// Advice on the next step.
    pub help: &'static str,
}

impl Notes {
    /// Checks a row of a file without escapes.
    pub fn look_at(&mut self, row: &Row, line: u64) {
        let (key, value) = (unpadded(&row.key), unpadded(&row.value));
        self.rows += 1;
        if self.other_encoding.is_none() && (is_other_text(key) || is_other_text(value)) {
            self.other_encoding = Some(line);
        }
        if self.empty_key.is_none() && key.is_empty() {
            self.empty_key = Some(line);
        }
        if self.blanks_around.is_none() && key.trim_ascii().len() < key.len() {
            self.blanks_around = Some(line);
        }
        self.quoted_rows += u64::from(is_quoted(key) && is_quoted(value));
        self.indented_rows += u64::from(value.starts_with(b" "));
    }

    /// Notes a value that begins with a type mark, and is stored as a string.
    pub fn note_escaped(&mut self, line: u64) {
        self.escaped_mark.get_or_insert(line);
    }

    /// All warnings.
    pub fn all(&self) -> Vec<Note> {
        let encoding = self.other_encoding.map(|line| Note {
            what: format!("line {line} is not UTF-8; its bytes were stored unchanged"),
            help: "if it is text, name its encoding, such as --encoding windows-1252, and load it again",
        });
        let empty = self.empty_key.map(|line| Note {
            what: format!("line {line} has an empty key, which was stored like any other"),
            help: "if the line is not a row, delete the key: slotcask del DIR TABLE ''",
        });
        let blanks = self.blanks_around.map(|line| Note {
            what: format!("line {line} has blanks around its key, which were stored with it"),
            help: "if they are not data, remove them from the file, and load it again",
        });
        let quoted = (self.rows > 0 && self.rows == self.quoted_rows).then(|| Note {
            what: "all keys and values are in quotes, which were stored with them".to_owned(),
            help: "if the quotes are not data, load the file again with --format csv --delimiter tab",
        });
        let indented = (2 * self.indented_rows > self.rows).then(|| Note {
            what: "values begin with a blank, which was stored with them".to_owned(),
            help: "if it is not data, remove the spaces after the delimiters from the file, and load it again",
        });
        let escaped = self.escaped_mark.map(|line| Note {
            what: format!("line {line} has a value that begins like a list of the server; it was stored as a string"),
            help: "if an earlier release exported the file, or you sorted it, load it again with --stored",
        });
        [encoding, empty, blanks, quoted, indented, escaped].into_iter().flatten().collect()
    }
}

/// True for text in an encoding other than UTF-8. Binary data would contain control characters.
fn is_other_text(bytes: &[u8]) -> bool {
    let is_control = |byte: &u8| byte.is_ascii_control() && !matches!(byte, b'\t' | b'\r' | b'\n');
    std::str::from_utf8(bytes).is_err() && !bytes.iter().any(is_control)
}

fn is_quoted(bytes: &[u8]) -> bool {
    bytes.len() > 1 && bytes.starts_with(b"\"") && bytes.ends_with(b"\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn said(rows: &[(&[u8], &[u8])]) -> Vec<String> {
        let mut notes = Notes::default();
        for (line, (key, value)) in rows.iter().enumerate() {
            let row =
                Row { key: key.to_vec(), value: value.to_vec(), ttl_ms: None, is_stored: false };
            notes.look_at(&row, line as u64 + 1);
        }
        notes.all().into_iter().map(|note| note.what).collect()
    }

    #[test]
    fn says_each_thing_once_with_its_first_line() {
        assert_eq!(
            said(&[(b"a", b"gr\xc3\xbcn"), (b"b", b"\xff\0\x01"), (b"\"c\"", b"d")]),
            [""; 0]
        );
        let both = said(&[(b"a", b"b"), (b"", b"gr\xfcn\0\0"), (b"\0", b"gr\xfcn")]);
        assert_eq!(both.len(), 2);
        assert!(
            both[0].contains("line 2 is not UTF-8") && both[1].contains("line 2 has an empty key")
        );
        assert!(said(&[(b"\"a\"", b"\"b\"")])[0].contains("in quotes"));
        assert!(said(&[(b"a", b"b"), (b"c ", b"d")])[0].contains("line 2 has blanks"));
    }
}
