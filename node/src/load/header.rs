//! The header of a file, with the columns for key and value.

use super::notes::Note;
use crate::text::Style;

/// The header of a file.
#[derive(Debug)]
pub struct Header {
    pub line: u64,
    pub names: Vec<Vec<u8>>,
    pub key: Option<usize>,
    /// No option selects the key column.
    pub is_key_guessed: bool,
}

impl Header {
    /// Names of the key column and of the columns that form the value. `value` selects a single column for the value.
    pub fn key_and_value(&self, value: Option<usize>) -> (Option<String>, Vec<String>) {
        let Self { names, key, .. } = self;
        let text = |name: &Vec<u8>| Style::Escaped.text(name);
        let is_value = |column: usize| value.map_or(Some(column) != *key, |value| column == value);
        let values =
            (0..names.len()).filter(|column| is_value(*column) && !names[*column].is_empty());
        let key = key.and_then(|key| names.get(key)).filter(|name| !name.is_empty());
        (key.map(text), values.map(|column| text(&names[column])).collect())
    }

    /// Warns if a column other than the key column is named `key` or `id`.
    pub fn other_key(&self) -> Option<Note> {
        let Self { names, key, is_key_guessed: true, .. } = self else {
            return None;
        };
        let called =
            |wanted: &[u8]| names.iter().position(|name| name.eq_ignore_ascii_case(wanted));
        let other = called(b"key").or_else(|| called(b"id"))?;
        let key = (*key).filter(|key| *key != other)?;
        let text = |column: usize| Style::Escaped.text(&names[column]);
        Some(Note {
            what: format!("the key is column {}, and not {}", text(key), text(other)),
            help: "if the latter is the key, name it with --key-field and load into an empty table; --key 1 confirms the first column",
        })
    }

    /// Warning if a column is named `value`, but the value consists of several columns.
    pub fn more_than_value(&self) -> Option<Note> {
        let (key, values) = self.key_and_value(None);
        let is_called = |name: &String, what: &str| name.eq_ignore_ascii_case(what);
        let is_one = key.is_some_and(|key| is_called(&key, "key"))
            && values.len() > 1
            && values.iter().any(|name| is_called(name, "value"));
        is_one.then(|| Note {
            what: format!("the value is all of the columns {}", values.join(", ")),
            help: "--value-field value selects only that column",
        })
    }
}

/// Returns the column named `key`, provided that exactly one column is named `key` and exactly one `value`.
pub fn key_column(names: &[&[u8]]) -> Option<usize> {
    let only = |wanted: &[u8]| {
        let mut called =
            (0..names.len()).filter(|at| names[*at].trim_ascii().eq_ignore_ascii_case(wanted));
        called.next().filter(|_| called.next().is_none())
    };
    only(b"value").and(only(b"key"))
}

/// Returns true if a file begins with a header that names the value column before the key column. A data row written by
/// `export` can look like such a header, so `export` marks it: in CSV by quoting only the key, and in TSV by writing
/// the escapes line before it.
pub fn names_value_first(head: &[u8], delimiter: u8) -> bool {
    let line = head.split(|byte| matches!(byte, b'\r' | b'\n')).find(|line| !line.is_empty());
    let fields: Vec<&[u8]> =
        line.unwrap_or_default().split(|byte| *byte == delimiter).map(<[u8]>::trim_ascii).collect();
    let are = |value: &[u8], key: &[u8]| {
        matches!(fields[..], [first, second]
            if first.eq_ignore_ascii_case(value) && second.eq_ignore_ascii_case(key))
    };
    are(b"value", b"key") || are(b"\"value\"", b"\"key\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_and_value_by_their_usual_names() {
        assert_eq!(key_column(&[b"value", b" Key "]), Some(1));
        assert_eq!(key_column(&[b"key", b"key", b"value"]), None);
        assert_eq!(key_column(&[b"name", b"key", b"age"]), None, "the first one, as ever");
        assert_eq!(key_column(&[b"id", b"name"]), None);
        for text in ["value,key\r\nb,a", "\nVALUE, Key", "\"value\",\"key\"\n"] {
            assert!(names_value_first(text.as_bytes(), b','), "{text}");
        }
        for text in ["", "key,value\n", "value,key,x\n", "\"value\",key\n", "value\tkey\n"] {
            assert!(!names_value_first(text.as_bytes(), b','), "{text}");
        }
    }
}
