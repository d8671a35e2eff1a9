//! Columns of a file: their names from the header, and a check that all rows have the same number of them.
//!
//! A missing or extra field shifts the later fields into the wrong columns. This cannot be corrected, so the row is
//! refused.

use super::delimiter;
use super::header::Header;
use super::notes::Note;
use crate::formats::Format;
use crate::text::count;

/// Number of rows that are examined to detect a header.
const SAMPLE: usize = 32;

/// Common column names. A first row made only of these is probably a header, even if later rows contain words too.
const NAMES: [&[u8]; 36] = [
    b"address",
    b"age",
    b"amount",
    b"category",
    b"city",
    b"code",
    b"count",
    b"country",
    b"created",
    b"date",
    b"description",
    b"email",
    b"firstname",
    b"id",
    b"key",
    b"lastname",
    b"login",
    b"mail",
    b"name",
    b"phone",
    b"price",
    b"quantity",
    b"score",
    b"sku",
    b"status",
    b"surname",
    b"text",
    b"time",
    b"title",
    b"type",
    b"updated",
    b"url",
    b"user",
    b"username",
    b"value",
    b"word",
];

/// Names of the columns, and statistics of the rows so far.
#[derive(Debug)]
pub struct Columns {
    format: Format,
    delimiter: u8,
    header: Option<Header>,
    /// Line and number of columns of the first row.
    first: Option<(u64, usize)>,
    /// Line and number of columns of the first TSV row with another number of columns.
    uneven: Option<(u64, usize)>,
    rows: usize,
    /// Number of rows with at least three columns, of which the last is empty.
    open_rows: usize,
    /// Columns with a word in the first row, and numbers in all later ones.
    words: Vec<usize>,
    /// The first row consists of [`NAMES`].
    has_names: bool,
    /// Line of the last row, if it resembles a total of the earlier ones.
    total: Option<u64>,
}

impl Columns {
    /// Creates the statistics for a file of this format.
    pub const fn new(format: Format, delimiter: u8) -> Self {
        Self {
            format,
            delimiter,
            header: None,
            first: None,
            uneven: None,
            rows: 0,
            open_rows: 0,
            words: Vec::new(),
            has_names: false,
            total: None,
        }
    }

    /// Sets the names of the columns. `key` is the column with the key. A line without a delimiter is a title and sets
    /// no names.
    pub fn name(&mut self, line: u64, names: &[&[u8]], key: Option<usize>, is_key_guessed: bool) {
        if names.len() == 1 {
            return;
        }
        let names: Vec<Vec<u8>> = names.iter().map(|name| name.trim_ascii().to_vec()).collect();
        self.first = Some((line, names.len()));
        self.header = Some(Header { line, names, key, is_key_guessed });
    }

    /// Names of the key column and of the columns that form the value. `value` selects a single column for the value.
    pub fn key_and_value(&self, value: Option<usize>) -> Option<(Option<String>, Vec<String>)> {
        self.header.as_ref().map(|header| header.key_and_value(value))
    }

    /// Checks the fields of a row. Returns the number of data columns, which excludes the empty fields that
    /// spreadsheets add after the last named column.
    ///
    /// # Errors
    /// The reason if fields cannot be assigned to columns.
    pub fn look_at<'a>(
        &mut self,
        line: u64,
        fields: impl Iterator<Item = &'a [u8]>,
    ) -> Result<usize, String> {
        let fields: Vec<&[u8]> = fields.collect();
        let found = fields.len();
        let (first_line, expected) = *self.first.get_or_insert((line, found));
        // A row with one column gets a better error when it is split.
        if found != expected && found > 1 {
            if self.format == Format::Tsv && self.header.is_none() {
                self.uneven.get_or_insert((line, found));
            } else {
                return Err(self.uneven_row(found, expected, first_line));
            }
        }
        self.open_rows += usize::from(found > 2 && fields[found - 1].is_empty());
        if self.rows < SAMPLE && self.header.is_none() {
            self.compare(&fields);
        }
        self.rows += 1;
        self.total = (self.header.is_some() && is_total(&fields)).then_some(line);
        let Some(Header { line, names, key, .. }) = &self.header else { return Ok(found) };
        let is_unnamed = |column: &usize| names[*column].is_empty() && Some(*column) != *key;
        let unnamed = (0..found.min(names.len())).filter(is_unnamed);
        if let Some(column) = unnamed.into_iter().find(|column| !fields[*column].is_empty()) {
            return Err(format!(
                "column {} has text here, but no name in the header, line {line}; if a later line is the header, delete those before it",
                column + 1
            ));
        }
        let last = (0..names.len()).rfind(|column| !is_unnamed(column)).unwrap_or(0);
        Ok(found.min(last.max(1) + 1))
    }

    fn uneven_row(&self, found: usize, expected: usize, first: u64) -> String {
        let other = if self.header.is_some() { "the header" } else { "the first row" };
        let divider = delimiter::name(self.delimiter);
        let cause = match self.format {
            Format::Csv if found > expected => {
                format!("; a field with a {divider} in it must be in quotes")
            }
            _ => String::new(),
        };
        let way = match (self.format, &self.header) {
            (Format::Csv, None) => {
                let delimiter = match self.delimiter {
                    b'\t' => String::new(),
                    other => format!(" --delimiter '{}'", char::from(other)),
                };
                format!(
                    "; if the value is the whole rest of the line, give --format tsv{delimiter}"
                )
            }
            _ => String::new(),
        };
        format!(
            "it has {}, {other} (line {first}) has {expected}{cause}{way}",
            count(found as u64, "column")
        )
    }

    fn compare(&mut self, fields: &[&[u8]]) {
        let is_word = |field: &[u8]| {
            field.first().is_some_and(u8::is_ascii_alphabetic)
                && !field.iter().any(u8::is_ascii_digit)
        };
        let is_number = |field: &[u8]| {
            let digits = field.strip_prefix(b"-").unwrap_or(field);
            digits.first().is_some_and(u8::is_ascii_digit)
        };
        if self.rows == 0 {
            self.has_names = fields.len() > 1 && fields.iter().all(|field| is_name(field));
            self.words = (0..fields.len()).filter(|column| is_word(fields[*column])).collect();
        } else {
            self.words.retain(|column| fields.get(*column).is_some_and(|field| is_number(field)));
        }
    }

    /// Warnings at the end of the load; `value` is the column of `--value-field`.
    pub fn notes(&self, value: Option<usize>) -> impl Iterator<Item = Note> {
        let (first, _) = self.first.unwrap_or_default();
        let has_words = self.rows > 2 && !self.words.is_empty();
        let header = (has_words || self.has_names).then(|| Note {
            what: format!("line {first} reads like a header, but was loaded as a row"),
            help: "if it is a header, delete this row with slotcask del, and give --header next time",
        });
        let uneven = self.uneven.map(|(line, found)| Note {
            what: format!(
                "line {line} has {}, unlike line {first}; the value is the whole line except the key",
                count(found as u64, "column")
            ),
            help: "if all lines should have the same columns, give --header or --value-field, which refuse other lines",
        });
        let is_open = self.header.is_none() && self.rows > 0 && self.open_rows == self.rows;
        let open = is_open.then(|| Note {
            what: format!(
                "all lines end with a {}, which was stored with the values",
                delimiter::name(self.delimiter)
            ),
            help: "if it is not data, remove it from the file and load it again",
        });
        let total = self.total.map(|line| Note {
            what: format!("line {line} reads like a total, but was loaded as a row"),
            help: "if it is a total, delete this row with slotcask del",
        });
        let named = self.header.as_ref();
        let more = named.filter(|_| value.is_none()).and_then(Header::more_than_value);
        let other = named.and_then(Header::other_key);
        [header, uneven, open, total, more, other].into_iter().flatten()
    }
}

/// True for one of [`NAMES`], ignoring case, spaces, underscores and hyphens: `First Name`, `first_name`.
fn is_name(field: &[u8]) -> bool {
    let letters = field.iter().filter(|byte| !matches!(byte, b' ' | b'_' | b'-'));
    let name: Vec<u8> = letters.map(u8::to_ascii_lowercase).collect();
    NAMES.binary_search(&name.as_slice()).is_ok()
}

/// True if the first text in a row names a total, and other fields are empty.
fn is_total(fields: &[&[u8]]) -> bool {
    let text = fields.iter().map(|field| field.trim_ascii()).find(|field| !field.is_empty());
    let names: [&[u8]; 4] = [b"total", b"totals", b"grand total", b"sum"];
    fields.len() > 2
        && fields.iter().any(|field| field.is_empty())
        && text.is_some_and(|text| names.iter().any(|name| text.eq_ignore_ascii_case(name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(format: Format, header: Option<&str>, rows: &[&str]) -> (Result<usize, String>, usize) {
        let mut columns = Columns::new(format, b',');
        let split = |row: &'static str| row.as_bytes().split(|byte| *byte == b',');
        if let Some(header) = header {
            let names: Vec<&[u8]> = header.as_bytes().split(|byte| *byte == b',').collect();
            columns.name(1, &names, Some(0), true);
        }
        let mut last = Ok(0);
        for (line, row) in rows.iter().enumerate() {
            let row: &'static str = Box::leak((*row).to_owned().into_boxed_str());
            last = columns.look_at(line as u64 + 2, split(row));
        }
        (last, columns.notes(None).count())
    }

    #[test]
    fn rows_have_as_many_columns_as_the_first() {
        let csv = |header, rows: &[&str]| seen(Format::Csv, header, rows);
        assert_eq!(csv(None, &["a,b", "c,d"]), (Ok(2), 0));
        let (more, _) = csv(None, &["a,b", "c,d,e"]);
        assert!(
            more.unwrap_err().contains("3 columns, the first row (line 2) has 2; a field with")
        );
        let (fewer, _) = csv(Some("a,b,c"), &["c,d"]);
        assert!(fewer.unwrap_err().contains("2 columns, the header (line 1) has 3"));
        assert_eq!(seen(Format::Tsv, None, &["a,b", "c,d,e"]), (Ok(3), 1));
        assert!(seen(Format::Tsv, Some("a,b"), &["c,d,e"]).0.is_err());
    }

    #[test]
    fn columns_without_a_name_are_empty_or_refused() {
        let csv = |header, rows: &[&str]| seen(Format::Csv, Some(header), rows);
        assert_eq!(csv("a,b,,", &["1,2,,"]), (Ok(2), 0));
        assert!(csv("a,b,,", &["1,2,,3"]).0.unwrap_err().contains("column 4 has text here"));
        // The key column may have no name. Tables from pandas begin like this.
        assert_eq!(csv(",b,c", &["1,2,3"]), (Ok(3), 0));
        assert_eq!(csv("a,", &["1,"]), (Ok(2), 0));
        assert_eq!(csv("city,id", &["Oslo,1"]), (Ok(2), 1));
        assert_eq!(csv("key,value,remarks", &["a,b,c"]), (Ok(3), 1));
        assert_eq!(csv("id,city,sum", &["7,Oslo,5", "Total,,5"]), (Ok(3), 1));
        assert_eq!(csv("id,city,sum", &["Total,,5", "7,Oslo,5"]), (Ok(3), 0));
    }

    #[test]
    fn a_header_among_the_rows_is_noticed() {
        let notes = |rows: &[&str]| seen(Format::Csv, None, rows).1;
        assert_eq!(notes(&["id,amount", "u1,2.5", "u2,-3"]), 1);
        assert_eq!(notes(&["Key,value"]), 1);
        assert_eq!(notes(&["E-Mail,First name", "ann@example.org,Ann"]), 1);
        assert_eq!(notes(&["name,Ann", "city,Oslo", "email,ann@example.org"]), 0);
        assert!(NAMES.is_sorted());
        assert_eq!(notes(&["ann,2.5", "bob,3", "cid,4"]), 0);
        assert_eq!(notes(&["ann,good", "bob,3", "cid,bad"]), 0);
        assert_eq!(notes(&["a,b,", "c,d,", "e,f,"]), 1);
    }
}
