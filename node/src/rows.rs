//! Writes rows as TSV, CSV, NDJSON, or a JSON array.

use crate::formats::Format;
use crate::load::names_value_first;
use crate::marks::{Marks, STORED_NOTICE};
use crate::opening::StoredRow;
use crate::text::{ESCAPES_NOTICE, Style, append_csv, insert_stored, to_json, unpadded};
use serde_json::{Map, Value, json};
use slotcask::Expiry;
use slotcask_foreign::{Start, UTF8_MARK, start_of};
use std::io::{Result, Write};

/// Layout of the rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Layout {
    /// One line per row: key, tab, value.
    Tsv,
    /// One record per row: key, comma, value, with quotes where needed.
    Csv,
    /// One JSON object per line.
    Ndjson,
    /// One array of objects.
    Array,
}

impl Layout {
    /// True if the layout has a place for the time to live.
    pub const fn has_ttl(self) -> bool {
        matches!(self, Self::Ndjson | Self::Array)
    }
}

impl From<Format> for Layout {
    fn from(format: Format) -> Self {
        match format {
            Format::Tsv => Self::Tsv,
            Format::Csv => Self::Csv,
            Format::Ndjson => Self::Ndjson,
        }
    }
}

/// Format of the rows.
#[derive(Debug, Clone, Copy)]
pub struct RowFormat {
    /// Layout of the rows.
    pub layout: Layout,
    /// Begin TSV and CSV with the names of the columns.
    pub header: bool,
    /// Notation of keys and values. NDJSON uses text, or hex digits on request and for bytes that are not UTF-8. CSV
    /// uses unchanged bytes, or hex digits on request.
    pub style: Style,
    /// Omit zeros at the end of keys and values.
    pub unpad: bool,
    /// The output will be read by `load`. Adds a line that announces escapes, and marks a first row that looks like
    /// another kind of file.
    pub for_load: bool,
    /// The type marks of the table's values.
    pub marks: Marks,
}

/// Statistics of the output.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Written {
    /// Number of rows.
    pub rows: u64,
    /// Number of rows with a time to live that the layout cannot express.
    pub ttl_left_out: u64,
}

/// Writes rows one by one in bounded memory.
#[derive(Debug)]
pub struct RowWriter<W> {
    out: W,
    format: RowFormat,
    line: Vec<u8>,
    /// The line about escapes was written.
    has_notice: bool,
    written: Written,
}

impl<W: Write> RowWriter<W> {
    /// Creates a writer onto `out`.
    ///
    /// # Errors
    /// If `out` fails.
    pub fn begin(mut out: W, format: RowFormat) -> Result<Self> {
        match format.layout {
            Layout::Array => out.write_all(b"[")?,
            Layout::Tsv if format.header => out.write_all(b"key\tvalue\n")?,
            Layout::Csv if format.header => out.write_all(b"key,value\n")?,
            Layout::Tsv | Layout::Csv | Layout::Ndjson => {}
        }
        Ok(Self { out, format, line: Vec::new(), has_notice: false, written: Written::default() })
    }

    /// Writes one row.
    ///
    /// # Errors
    /// If the stream fails.
    pub fn row(&mut self, row: &StoredRow) -> Result<()> {
        let RowFormat { layout, style, unpad, .. } = self.format;
        let (mut key, mut string) = (row.key.as_slice(), self.format.marks.unescape(&row.value));
        if unpad {
            (key, string) = (unpadded(key), string.map(unpadded));
        }
        let kind = self.format.marks.head(&row.value);
        let (value, is_stored) = (string.unwrap_or(&row.value), string.is_none() && kind.is_none());
        let line = &mut self.line;
        line.clear();
        match layout {
            Layout::Tsv => {
                style.append(key, line);
                line.push(b'\t');
                append_value(value, kind, style, line);
                line.push(b'\n');
            }
            Layout::Csv => {
                csv_field(key, style, line);
                line.push(b',');
                csv_field(value, style, line);
                line.push(b'\n');
            }
            Layout::Ndjson => {
                let mut object = Map::new();
                insert(&mut object, ["key", "key_hex"], key, style);
                insert(&mut object, ["value", "value_hex"], value, style);
                append_object(object, row, is_stored, line);
                line.push(b'\n');
            }
            Layout::Array => {
                line.extend_from_slice(if self.written.rows == 0 { b"\n" } else { b",\n" });
                let mut object = Map::new();
                insert_stored(&mut object, "key", key, style);
                insert_value(&mut object, "value", value, kind, style);
                append_object(object, row, is_stored, line);
            }
        }
        if self.format.for_load {
            self.write_marks()?;
            if is_stored && matches!(layout, Layout::Tsv | Layout::Csv) {
                self.out.write_all(&[STORED_NOTICE, b"\n"].concat())?;
            }
        }
        self.written.rows += 1;
        self.written.ttl_left_out += u64::from(row.expiry != Expiry::Never && !layout.has_ttl());
        self.out.write_all(&self.line)
    }

    /// Writes the marks that `load` needs before this line.
    fn write_marks(&mut self) -> Result<()> {
        let line = &self.line;
        let RowFormat { layout, style, header, .. } = self.format;
        let is_first = self.written.rows == 0 && !header;
        if layout == Layout::Tsv && style == Style::Escaped && !self.has_notice {
            // The first row may resemble a line about the delimiter, or a header.
            let is_ambiguous = is_first
                && (line.eq_ignore_ascii_case(b"sep=\t\n") || names_value_first(line, b'\t'));
            if is_ambiguous || line.contains(&b'\\') {
                self.has_notice = true;
                self.out.write_all(ESCAPES_NOTICE)?;
                return self.out.write_all(b"\n");
            }
        }
        if layout == Layout::Csv && is_first && names_value_first(line, b',') {
            let end = line.iter().position(|byte| *byte == b',').unwrap_or_default();
            self.line.insert(end, b'"');
            self.line.insert(0, b'"');
        }
        let line = &self.line;
        // If the first row looks like the signature of another file type, prepend a byte order mark so that `load`
        // reads it as text.
        if is_first && (start_of(line) != Start::Text || line.iter().take(2).any(|byte| *byte == 0))
        {
            self.out.write_all(UTF8_MARK)?;
        }
        Ok(())
    }

    /// Ends the output, and returns the statistics and the stream. After an error, a JSON array remains without its
    /// end.
    ///
    /// # Errors
    /// If the stream fails.
    pub fn end(mut self) -> Result<(Written, W)> {
        if self.format.layout == Layout::Array {
            self.out.write_all(b"\n]\n")?;
        }
        self.out.flush()?;
        Ok((self.written, self.out))
    }
}

/// Appends a value. For a head, appends its type `kind` in brackets.
pub fn append_value(value: &[u8], kind: Option<&str>, style: Style, line: &mut Vec<u8>) {
    match kind {
        Some(kind) => line.extend_from_slice(format!("({kind})").as_bytes()),
        None => style.append(value, line),
    }
}

/// Inserts a value. For a head, inserts null, and its type `kind` under `type` or `NAME_type`.
pub fn insert_value(
    object: &mut Map<String, Value>,
    name: &str,
    value: &[u8],
    kind: Option<&str>,
    style: Style,
) {
    let Some(kind) = kind else { return insert_stored(object, name, value, style) };
    let field = if name == "value" { "type".to_owned() } else { format!("{name}_type") };
    object.extend([(name.to_owned(), Value::Null), (field, json!(kind))]);
}

fn csv_field(bytes: &[u8], style: Style, line: &mut Vec<u8>) {
    match style {
        Style::Hex => style.append(bytes, line),
        Style::Escaped | Style::Raw => append_csv(bytes, line),
    }
}

/// Inserts bytes as text under the first name, or as hex digits under the second.
fn insert(object: &mut Map<String, Value>, names: [&str; 2], bytes: &[u8], style: Style) {
    match std::str::from_utf8(bytes) {
        Ok(text) if style != Style::Hex => object.insert(names[0].to_owned(), json!(text)),
        _ => object.insert(names[1].to_owned(), json!(Style::Hex.text(bytes))),
    };
}

fn append_object(
    mut object: Map<String, Value>,
    row: &StoredRow,
    is_stored: bool,
    line: &mut Vec<u8>,
) {
    if is_stored {
        object.insert("stored".to_owned(), json!(true));
    }
    if let Some(ttl_ms) = row.ttl_ms() {
        object.insert("ttl_ms".to_owned(), json!(ttl_ms));
    }
    line.extend_from_slice(to_json(&Value::Object(object)).as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn written(format: RowFormat, rows: &[(&[u8], &[u8])]) -> Vec<u8> {
        let mut writer = RowWriter::begin(Vec::new(), format).unwrap();
        for (key, value) in rows {
            let (key, value) = (key.to_vec(), value.to_vec());
            writer.row(&StoredRow { key, value, expiry: Expiry::Never }).unwrap();
        }
        let (count, out) = writer.end().unwrap();
        assert_eq!(count, Written { rows: rows.len() as u64, ttl_left_out: 0 });
        out
    }

    fn format(layout: Layout, style: Style) -> RowFormat {
        RowFormat {
            layout,
            header: false,
            style,
            unpad: false,
            for_load: true,
            marks: Marks::default(),
        }
    }

    #[test]
    fn lines() {
        let format = RowFormat { unpad: true, ..format(Layout::Tsv, Style::Escaped) };
        let rows: [(&[u8], &[u8]); 2] = [(b"b\0", b"\0"), (b"a\0", b"x\ty")];
        let notice = String::from_utf8(ESCAPES_NOTICE.to_vec()).unwrap();
        assert_eq!(written(format, &rows), format!("b\t\n{notice}\na\tx\\ty\n").as_bytes());
        assert_eq!(written(RowFormat { for_load: false, ..format }, &rows), b"b\t\na\tx\\ty\n");
    }

    #[test]
    fn csv_keeps_bytes_and_knows_hex() {
        let rows: [(&[u8], &[u8]); 2] = [(b"a,b", b"\xff\\"), (b"", b"\"")];
        let csv = RowFormat { header: true, ..format(Layout::Csv, Style::Escaped) };
        assert_eq!(written(csv, &rows), b"key,value\n\"a,b\",\xff\\\n,\"\"\"\"\n");
        assert_eq!(written(format(Layout::Csv, Style::Hex), &rows), b"612c62,ff5c\n,22\n");
    }

    #[test]
    fn what_begins_as_another_file_does_has_a_mark_before_it() {
        let csv = format(Layout::Csv, Style::Escaped);
        let first = |format, key: &[u8]| written(format, &[(key, b"v"), (key, b"v")]);
        assert_eq!(first(csv, b"\x1f\x8b"), b"\xef\xbb\xbf\x1f\x8b,v\n\x1f\x8b,v\n");
        assert_eq!(first(csv, b"a\0"), b"\xef\xbb\xbfa\0,v\na\0,v\n");
        assert_eq!(first(csv, b"k"), b"k,v\nk,v\n");
        let tsv = format(Layout::Tsv, Style::Escaped);
        assert_eq!(first(tsv, UTF8_MARK), "\u{feff}\u{feff}\tv\n\u{feff}\tv\n".as_bytes());
        let declaration = written(tsv, &[(b"sep=", b"")]);
        assert_eq!(declaration, [ESCAPES_NOTICE, b"\nsep=\t\n"].concat());
    }

    #[test]
    fn ndjson_is_text_or_hex_digits() {
        let rows: [(&[u8], &[u8]); 2] = [(b"a", b"\xff\\"), (b"\xfe", b"\"\0")];
        let lines = "{\"key\":\"a\",\"value_hex\":\"ff5c\"}\n{\"key_hex\":\"fe\",\"value\":\"\\\"\\u0000\"}\n";
        assert_eq!(written(format(Layout::Ndjson, Style::Escaped), &rows), lines.as_bytes());
        let line = "{\"key_hex\":\"61\",\"value_hex\":\"ff5c\"}\n";
        assert_eq!(written(format(Layout::Ndjson, Style::Hex), &rows[..1]), line.as_bytes());
    }

    #[test]
    fn json_is_valid_with_any_number_of_rows() {
        for count in 0..3 {
            let rows: [(&[u8], &[u8]); 2] = [(b"a", b"b"), (b"c", b"d")];
            let text = written(format(Layout::Array, Style::Hex), &rows[..count]);
            let value: serde_json::Value = serde_json::from_slice(&text).unwrap();
            assert_eq!(value.as_array().unwrap().len(), count);
        }
    }

    #[test]
    fn times_to_live_are_kept_or_counted() {
        let expiry = Expiry::At { deadline_ms: u64::MAX, left: Duration::MAX };
        let row = StoredRow { key: vec![1], value: vec![2], expiry };
        for (layout, left_out) in [(Layout::Csv, 1), (Layout::Tsv, 1), (Layout::Ndjson, 0)] {
            let mut writer = RowWriter::begin(Vec::new(), format(layout, Style::Hex)).unwrap();
            writer.row(&row).unwrap();
            let (count, out) = writer.end().unwrap();
            assert_eq!(count, Written { rows: 1, ttl_left_out: left_out });
            let text = String::from_utf8(out).unwrap();
            assert_eq!(text.contains("\"ttl_ms\":"), left_out == 0, "{text}");
        }
    }
}
