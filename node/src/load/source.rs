//! Reads rows from an input in any format.

use super::array::{self, Array};
use super::columns::Columns;
use super::delimiter::{self, Other};
use super::input::Input;
use super::key::KeyFrom;
use super::lines::{self, LineEnds, Lines};
use super::names::Names;
use super::notes::Note;
use super::quotes::Misplaced;
use super::records::{self, Records};
use super::row::{Encoding, Row, RowParser};
use super::{header, object};
use crate::errors::Failure;
use crate::formats::Format;
use crate::logging::complain;
use crate::marks::STORED_NOTICE;
use crate::text::ESCAPES_NOTICE;
use memchr::{memchr, memchr_iter};
use std::fmt;
use std::io::ErrorKind;

/// Maximum length of the header in bytes, which may be longer than the rows.
const HEADER_LEN_MAX: usize = 1 << 16;

/// Maximum size in bytes of the columns and fields that are neither key nor value.
const REST_LEN_MAX: usize = 1 << 20;

/// Format of the input, as far as options determine it.
#[derive(Debug, Clone)]
pub struct Layout {
    /// The format.
    pub format: Format,
    /// The first line names the columns.
    pub header: bool,
    /// Delimiter given by an option.
    pub delimiter: Option<u8>,
    /// Carriage returns at the ends of lines are data.
    pub keeps_returns: bool,
    /// Names of the fields for key and value.
    pub names: Names,
    /// An option selects the key column.
    pub key_is_given: bool,
    /// No option implies columns, so a file that begins like JSON is read as JSON.
    pub may_be_json: bool,
}

/// Result of [`Source::next`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Next {
    /// A row.
    Row(Row),
    /// No row is available yet.
    Wait,
    /// The end of the input.
    End,
}

/// Place of a row in the input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    /// Line in which the row begins, from 1.
    pub line: u64,
    /// Number of the array element, from 1.
    element: Option<u64>,
}

impl fmt::Display for Place {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "line {}", self.line)?;
        self.element.map_or(Ok(()), |element| write!(formatter, ", element {element}"))
    }
}

/// A source of rows.
pub struct Source {
    parts: Parts,
    layout: Layout,
    parser: RowParser,
    columns: Columns,
    /// Parser of the elements, if the input is a JSON array.
    array: Option<Array>,
    has_begun: bool,
    /// A line with a backslash was loaded unchanged.
    has_backslash: bool,
    /// A notice has announced that the next value must be stored unchanged.
    is_next_stored: bool,
    /// Number of rows so far.
    rows: u64,
}

/// Splits the input.
enum Parts {
    Lines(Box<Lines>),
    Records(Box<Records>),
}

impl Source {
    /// Creates a source for the rows of `input`.
    pub fn new(input: Input, layout: Layout, parser: RowParser) -> Self {
        let parts = match layout.format {
            Format::Tsv | Format::Ndjson => Parts::Lines(Box::new(Lines::new(input))),
            Format::Csv => Parts::Records(Box::new(Records::new(input))),
        };
        let columns = Columns::new(layout.format, parser.delimiter);
        Self {
            parts,
            layout,
            parser,
            columns,
            array: None,
            has_begun: false,
            has_backslash: false,
            is_next_stored: false,
            rows: 0,
        }
    }

    /// Returns the next row.
    ///
    /// # Errors
    /// If the input fails, or has an invalid row.
    pub fn next(&mut self) -> Result<Next, Failure> {
        if !self.has_begun && !self.begin()? {
            return Ok(Next::Wait);
        }
        loop {
            match self.advance()? {
                Some(true) => {}
                Some(false) => return Ok(Next::End),
                None => return Ok(Next::Wait),
            }
            let row = self.row().map_err(|reason| self.bad_row(self.place(), &reason))?;
            if let Some(mut row) = row {
                row.is_stored |= std::mem::take(&mut self.is_next_stored);
                return Ok(Next::Row(row));
            }
        }
    }

    /// Detects format, line ends and delimiter from the head of the input. False if it has not arrived yet.
    fn begin(&mut self) -> Result<bool, Failure> {
        let Layout { format, keeps_returns, .. } = self.layout;
        let has_columns = format != Format::Ndjson && self.parser.key_from.column().is_some();
        let input = self.input_mut();
        if !input.begin(format)? {
            return Ok(false);
        }
        let name = input.name().to_owned();
        let head = match input.peek() {
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(false),
            head => head.map_err(|error| Failure::stream(&name, &error))?.to_vec(),
        };
        let is_whole = input.is_at_end();
        self.has_begun = true;
        if self.layout.may_be_json && is_json(&head) {
            (self.layout.format, self.layout.header) = (Format::Ndjson, false);
        }
        if self.layout.format == Format::Ndjson {
            self.array = Array::begins(&head).then(Array::new);
            if let Parts::Lines(lines) = &mut self.parts {
                lines.end_at(LineEnds::of(&head, is_whole));
            }
            return Ok(true);
        }

        let declared = delimiter::declared(&head).filter(|_| has_columns || format == Format::Csv);
        if let Some((_, len)) = declared {
            self.input_mut().consume(len);
        }
        let expected = if format == Format::Csv { b',' } else { b'\t' };
        let mut chosen = self.layout.delimiter.or(declared.map(|(delimiter, _)| delimiter));
        if chosen.is_none() && has_columns {
            chosen = question(&name, &head, is_whole, format, expected)?;
        }
        self.parser.delimiter = chosen.unwrap_or(expected);
        self.columns = Columns::new(format, self.parser.delimiter);
        let goes_by_place = has_columns && !self.layout.header && !self.layout.key_is_given;
        let head = &head[declared.map_or(0, |(_, len)| len)..];
        if goes_by_place && header::names_value_first(head, self.parser.delimiter) {
            return Err(Failure::usage(
                format!("{name}: its first line is a header with the value before the key"),
                "give --header to use these names; if the line is a row, give --key 1",
            ));
        }
        match &mut self.parts {
            Parts::Lines(lines) if keeps_returns => lines.end_at(LineEnds::Newline),
            Parts::Lines(lines) => lines.end_at(LineEnds::of(head, is_whole)),
            Parts::Records(records) => records.divide_by(self.parser.delimiter),
        }
        Ok(true)
    }

    /// Converts the last line or record to a row; `None` if it is empty or not data.
    fn row(&mut self) -> Result<Option<Row>, String> {
        let is_key_guessed = !self.layout.key_is_given;
        let has_names = self.layout.names.are_given();
        let has_columns = self.parser.key_from.column().is_some();
        match &self.parts {
            Parts::Lines(lines) if self.layout.format == Format::Ndjson => {
                let line = self.array.as_ref().map_or(lines.line(), Array::element);
                if line.trim_ascii().is_empty() {
                    return Ok(None);
                }
                self.rows += 1;
                let row = if has_names {
                    self.parser.members(line, &self.layout.names)
                } else {
                    self.parser.object(line)
                };
                row.map(Some).map_err(|reason| object::explained(line, reason))
            }
            // If the whole line is the value, an empty line is a row as well.
            Parts::Lines(lines) if has_columns && self.is_empty(lines.line()) => Ok(None),
            Parts::Lines(lines) if std::mem::take(&mut self.layout.header) => {
                let delimiter = self.parser.delimiter;
                let header: Vec<&[u8]> = lines.line().split(|byte| *byte == delimiter).collect();
                let key = find(&self.layout, &header, &mut self.parser)?;
                self.columns.name(lines.number(), &header, key, is_key_guessed);
                Ok(None)
            }
            Parts::Lines(lines) if lines.line() == STORED_NOTICE && has_columns => {
                self.is_next_stored = true;
                Ok(None)
            }
            Parts::Records(records)
                if records.record().single() == Some(STORED_NOTICE) && has_columns =>
            {
                self.is_next_stored = true;
                Ok(None)
            }
            Parts::Lines(lines) if lines.line() == ESCAPES_NOTICE && has_columns => {
                if self.has_backslash {
                    return Err(
                        "it announces escapes, but earlier lines have backslashes that were \
                                loaded literally; if export wrote all of them, give --escaped"
                            .to_owned(),
                    );
                }
                if self.parser.encoding == Encoding::Plain {
                    self.parser.encoding = Encoding::Escaped;
                }
                Ok(None)
            }
            Parts::Lines(lines) => {
                self.rows += 1;
                self.has_backslash |= self.parser.encoding == Encoding::Plain
                    && memchr(b'\\', lines.line()).is_some();
                let (mut line, delimiter) = (lines.line(), self.parser.delimiter);
                if self.parser.has_columns() {
                    let fields = line.split(|byte| *byte == delimiter);
                    let count = self.columns.look_at(lines.number(), fields)?;
                    let end = memchr_iter(delimiter, line).nth(count - 1);
                    line = &line[..end.unwrap_or(line.len())];
                }
                self.parser.line(self.rows, line).map(Some)
            }
            Parts::Records(records)
                if has_columns
                    && records.record().single().is_some_and(|line| self.is_empty(line)) =>
            {
                Ok(None)
            }
            // Skip rows of empty fields, which spreadsheets write. Rows from `export` have only two columns, and are
            // kept.
            Parts::Records(records)
                if self.parser.has_columns()
                    && records.record().fields().count() > 2
                    && records.record().fields().all(<[u8]>::is_empty) =>
            {
                Ok(None)
            }
            Parts::Records(records) if std::mem::take(&mut self.layout.header) => {
                let header: Vec<&[u8]> = records.record().fields().collect();
                let key = find(&self.layout, &header, &mut self.parser)?;
                self.columns.name(records.number(), &header, key, is_key_guessed);
                Ok(None)
            }
            Parts::Records(records) => {
                self.rows += 1;
                let mut record = records.record();
                if self.parser.has_columns() {
                    let count = self.columns.look_at(records.number(), record.fields())?;
                    record = record.first(count);
                }
                self.parser.record(self.rows, record).map(Some)
            }
        }
    }

    /// True if the line has only spaces.
    fn is_empty(&self, line: &[u8]) -> bool {
        line.iter().all(|byte| *byte == b' ' && *byte != self.parser.delimiter)
    }

    /// Reads the next line or record. Returns false at the end, and `None` if it is not available yet.
    fn advance(&mut self) -> Result<Option<bool>, Failure> {
        let mut limit = self.parser.len_max(self.layout.format);
        if self.layout.names.are_given() {
            limit += REST_LEN_MAX;
        }
        if self.layout.header {
            limit = limit.max(HEADER_LEN_MAX);
        }
        let next = match (&mut self.parts, &mut self.array) {
            (Parts::Lines(lines), Some(array)) => {
                array.next(&mut lines.input, limit).map(|next| match next {
                    array::Next::Element => Ok(true),
                    array::Next::End => Ok(false),
                    array::Next::Broken(reason) => Err(reason.to_owned()),
                    array::Next::TooLong => Err(format!(
                        "it has over {limit} bytes, more than any row of the table; is a quote in it not closed?"
                    )),
                })
            }
            (Parts::Lines(lines), None) => lines.next(limit.max(ESCAPES_NOTICE.len())).map(|next| {
                let is_notice = next == lines::Next::Line && lines.line() == ESCAPES_NOTICE;
                match next {
                    lines::Next::Line if is_notice || lines.line().len() <= limit => Ok(true),
                    lines::Next::End => Ok(false),
                    _ => Err(format!("it has over {limit} bytes, more than any row of the table")),
                }
            }),
            (Parts::Records(records), _) => records.next(limit).map(|next| match next {
                records::Next::Record => Ok(true),
                records::Next::End => Ok(false),
                records::Next::TooLong => Err(format!(
                    "it has over {limit} bytes, more than any row of the table; is a quote in it not closed?"
                )),
                records::Next::Misplaced(Misplaced::TextBehind, line) => Err(format!(
                    "text follows a closing quote in line {line}; is a quote before it not closed, or not written twice?"
                )),
                records::Next::Misplaced(Misplaced::BlankBefore, line) => Err(format!(
                    "a blank stands before an opening quote in line {line}; remove it"
                )),
                records::Next::OpenQuote => Err("a quote in it is never closed".to_owned()),
            }),
        };
        match next {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(None),
            Err(error) => Err(Failure::stream(self.input().name(), &error)),
            Ok(Err(reason)) => Err(self.bad_row(self.place(), &reason)),
            Ok(Ok(is_there)) => Ok(Some(is_there)),
        }
    }

    /// Creates the failure for an invalid line, record or element.
    pub fn bad_row(&self, place: Place, reason: &str) -> Failure {
        let options = match self.layout.format {
            Format::Ndjson => "name the fields to take (--key-field, --value-field)",
            Format::Tsv | Format::Csv => {
                "give the format of the file (--format, --delimiter, --header)"
            }
        };
        Failure::usage(
            format!("{} {place}: {reason}", self.input().name()),
            format!(
                "correct the line, or {options}, and run the same load again; the lines before it are loaded"
            ),
        )
    }

    /// Names of the columns for key and value, if the file has names.
    pub fn key_and_value(&self) -> Option<(Option<String>, Vec<String>)> {
        self.columns.key_and_value(self.parser.value_column)
    }

    /// Warnings about the columns.
    pub fn notes(&self) -> impl Iterator<Item = Note> {
        self.columns.notes(self.parser.value_column)
    }

    /// True if fields are stored unchanged, without escapes or hex digits.
    pub fn is_plain(&self) -> bool {
        self.layout.format != Format::Ndjson && self.parser.encoding == Encoding::Plain
    }

    /// Place of the last row.
    pub fn place(&self) -> Place {
        let line = match (&self.parts, &self.array) {
            (_, Some(array)) => array.line(),
            (Parts::Lines(lines), _) => lines.number(),
            (Parts::Records(records), _) => records.number(),
        };
        Place { line, element: self.array.as_ref().map(Array::count) }
    }

    /// The input.
    pub const fn input(&self) -> &Input {
        match &self.parts {
            Parts::Lines(lines) => &lines.input,
            Parts::Records(records) => &records.input,
        }
    }

    const fn input_mut(&mut self) -> &mut Input {
        match &mut self.parts {
            Parts::Lines(lines) => &mut lines.input,
            Parts::Records(records) => &mut records.input,
        }
    }
}

/// Finds the columns for key and value in the header, by the names from options or by the names `key` and `value`.
/// Returns the key's column.
fn find(
    layout: &Layout,
    header: &[&[u8]],
    parser: &mut RowParser,
) -> Result<Option<usize>, String> {
    if let [fence] = header
        && fence.starts_with(b"```")
    {
        return Err(
            "this is the fence of a Markdown code block; delete it, and the one at the end"
                .to_owned(),
        );
    }
    if !layout.key_is_given
        && let Some(column) = header::key_column(header)
    {
        parser.key_from = KeyFrom::Column(column);
    }
    layout.names.find(header, parser).map(|()| parser.key_from.column())
}

/// Detects semicolons, tabs or bars as the delimiter of CSV. Refuses a file that probably uses a different delimiter
/// than expected, and warns if both are plausible.
fn question(
    file: &str,
    head: &[u8],
    is_whole: bool,
    format: Format,
    expected: u8,
) -> Result<Option<u8>, Failure> {
    // In TSV, a line with a tab is always a valid row.
    if format == Format::Tsv && memchr(b'\t', head).is_some() {
        return Ok(None);
    }
    if is_json(head) {
        return Err(Failure::usage(
            format!("{file}: the file begins like JSON, but {} was expected", format.name()),
            format!(
                "give --format ndjson for an array of objects, or one object per line; if the file is {}, give --delimiter {}",
                format.name(),
                word(expected)
            ),
        ));
    }
    let Some(found) = delimiter::other(head, is_whole, expected) else { return Ok(None) };
    let other = match found {
        Other::Divides(other) if format == Format::Csv => return Ok(Some(other)),
        Other::Divides(other) | Other::Likely(other) | Other::Possible(other) => other,
    };
    let is_possible = matches!(found, Other::Possible(_));
    let option = match other {
        b'\t' => "--delimiter tab".to_owned(),
        other => format!("--delimiter '{}'", char::from(other)),
    };
    let (other, name) = (delimiter::name(other), delimiter::name(expected));
    let csv = if format == Format::Csv { "" } else { "--format csv " };
    if !is_possible {
        return Err(Failure::usage(
            format!("{file}: a {other} seems to divide its fields, not a {name}"),
            format!(
                "give {csv}{option}; if the delimiter is a {name}, give --delimiter {}",
                word(expected)
            ),
        ));
    }
    complain(
        &format!("{file}: its keys hold a {other}; the fields were divided at each {name}"),
        &format!("if the delimiter is a {other}, give {csv}{option} and load it again"),
    );
    Ok(None)
}

/// True if a file begins with a JSON object or array, as opposed to an identifier in braces or a line with a tab.
fn is_json(head: &[u8]) -> bool {
    let first = head.trim_ascii_start().split(|byte| *byte == b'\n').next();
    if first.is_some_and(|line| memchr(b'\t', line).is_some()) {
        return false;
    }
    let [b'[' | b'{', rest @ ..] = head.trim_ascii_start() else { return false };
    matches!(rest.trim_ascii_start(), [] | [b'"' | b'[' | b'{' | b']', ..])
}

fn word(delimiter: u8) -> String {
    if delimiter == b'\t' { "tab".to_owned() } else { format!("'{}'", char::from(delimiter)) }
}
