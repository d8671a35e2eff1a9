//! Reads a text file of rows. Quotes are as in CSV, but a row stays on one line.

use super::Result;
use super::rows::{Rows, show};
use std::collections::HashMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;

pub(super) const HELP: &str = "\
usage: cargo run [--release] -p slotcask --example tour [-- FILE]

Each line of FILE has a key, then a comma, tab or semicolon, then a value:
    lamp,995
    \"sofa, red\",24900
The first line chooses the separator.
Further columns are part of the value. A repeated key keeps its last value.
A header is skipped if its first column is \"key\" or \"id\"; any other is a row.
Limits: 256 bytes per key, 4096 per value, 2 million lines, and 256 MiB,
also after keys and values are padded to the longest one.
The stores are temporary. TMPDIR chooses their disk.";

const KEY_LEN_MAX: usize = 256;
const VALUE_LEN_MAX: usize = 4096;
const LINES_MAX: usize = 2_000_000;
const SIZE_MAX: usize = 256 << 20;
const SEPARATORS: &[u8] = b",;\t";

pub(super) fn sample() -> Result<(Rows, String)> {
    let lines: Vec<_> = (1..=20_000).map(|n| format!("item-{n},{}", n * 37 % 9973)).collect();
    parse(lines.join("\n").as_bytes())
}

pub(super) fn read(path: &Path) -> Result<(Rows, String)> {
    let mut text = Vec::new();
    File::open(path)
        .and_then(|file| file.take(SIZE_MAX as u64 + 1).read_to_end(&mut text))
        .map_err(|error| format!("cannot read {path:?}: {error}"))?;
    parse(&text).map_err(|error| format!("{path:?}: {error}").into())
}

/// Returns the rows, and a summary for the user.
pub(crate) fn parse(text: &[u8]) -> Result<(Rows, String)> {
    if text.len() > SIZE_MAX {
        return Err("the file exceeds 256 MiB; use a part of it".into());
    }
    let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
    let line_end = if text.contains(&b'\n') { b'\n' } else { b'\r' };
    let mut pairs: Vec<(Vec<u8>, Vec<u8>)> = Vec::new();
    let mut places = HashMap::new();
    let (mut key_len, mut value_len, mut repeated) = (0, 0, 0);
    let (mut separator, mut notes) = (None, String::new());

    for (number, line) in (1..).zip(text.split_inclusive(|&byte| byte == line_end)) {
        let refuse = |why: &str| format!("line {number}, {}: {why}", show(line.trim_ascii()));
        if number > LINES_MAX {
            return Err(refuse("the file exceeds 2 million lines; use a part of it").into());
        }
        // Spreadsheets may name their separator first, and save an empty row as separators.
        if let (1, Some([named, b'\r' | b'\n', ..])) = (number, line.strip_prefix(b"sep=")) {
            separator = Some(*named);
            continue;
        }
        if line.iter().all(|byte| byte.is_ascii_whitespace() || SEPARATORS.contains(byte)) {
            continue;
        }
        let is_first = pairs.is_empty() && notes.is_empty();
        let separator = *separator.get_or_insert_with(|| separator_of(line));
        let (key, value) = split(line, separator).map_err(|why| refuse(&why))?;
        if is_first && (key.eq_ignore_ascii_case(b"key") || key.eq_ignore_ascii_case(b"id")) {
            notes += "; header skipped";
            continue;
        }
        (key_len, value_len) = (key_len.max(key.len()), value_len.max(value.len()));
        let place = *places.entry(key.clone()).or_insert(pairs.len());
        if let Some(pair) = pairs.get_mut(place) {
            pair.1 = value;
            repeated += 1;
        } else {
            pairs.push((key, value));
        }
        if pairs.len() * (key_len + value_len) > SIZE_MAX {
            return Err(refuse("the padded rows exceed 256 MiB; use fewer or shorter rows").into());
        }
    }
    if pairs.is_empty() {
        return Err("no rows; write a key and a value on each line, such as lamp,995".into());
    }
    if repeated > 0 {
        notes += &format!("; {repeated} replaced by a later line");
    }
    let separator = separator.map_or(',', char::from);
    let summary = format!(
        "{}, split at {separator:?}, padded to {key_len}-byte keys and {value_len}-byte values{notes}",
        pairs.len()
    );
    Ok((Rows::padded(&pairs, key_len, value_len), summary))
}

/// Prefers a tab, because files with tabs do not quote their commas.
fn separator_of(line: &[u8]) -> u8 {
    let line = line.trim_ascii();
    let rest = unquote(line).map_or(line, |(_, rest)| rest);
    let has_tab = rest.iter().take_while(|&&byte| byte != b'"').any(|&byte| byte == b'\t');
    let first = rest.iter().copied().find(|byte| SEPARATORS.contains(byte));
    first.filter(|_| !has_tab).unwrap_or(b'\t')
}

fn split(line: &[u8], separator: u8) -> std::result::Result<(Vec<u8>, Vec<u8>), String> {
    const QUOTES: &str = "a quote is not closed; keep each row on one line";
    if line.contains(&0) {
        return Err("binary data or UTF-16; save the file as CSV in UTF-8".into());
    }
    let line = &line[line.iter().take_while(|&&byte| byte == b' ').count()..];
    let (mut key, rest) = unquote(line).ok_or(QUOTES)?;
    let end = rest
        .iter()
        .position(|&byte| byte == separator)
        .ok_or("no value; put a comma, tab or semicolon after the key, the same on every line")?;
    key.extend(rest[..end].trim_ascii_end());
    let rest = rest[end + 1..].trim_ascii();
    let value = match unquote(rest).ok_or(QUOTES)? {
        (value, []) => value,
        _ if are_quotes_closed(rest, separator) => rest.to_vec(),
        _ => return Err(QUOTES.into()),
    };
    if key.is_empty() {
        return Err("the key is empty; add one, or remove the line".into());
    }
    for (name, len, max) in [("key", key.len(), KEY_LEN_MAX), ("value", value.len(), VALUE_LEN_MAX)]
    {
        if len > max {
            return Err(format!("the {name} has {len} bytes; shorten it to {max}"));
        }
    }
    Ok((key, value))
}

fn are_quotes_closed(mut columns: &[u8], separator: u8) -> bool {
    while let Some((_, rest)) = unquote(columns.trim_ascii_start()) {
        let Some(end) = rest.iter().position(|&byte| byte == separator) else { return true };
        columns = &rest[end + 1..];
    }
    false
}

/// Splits `text` into its quoted beginning, if any, and the rest. Returns `None` if the quote is not closed.
fn unquote(text: &[u8]) -> Option<(Vec<u8>, &[u8])> {
    let (mut field, mut rest) = (Vec::new(), text);
    while let [b'"', inside @ ..] = rest {
        let end = inside.iter().position(|&byte| byte == b'"')?;
        field.extend(&inside[..end]);
        rest = &inside[end + 1..];
        // Two quotes stand for one.
        field.extend(rest.first().filter(|&&byte| byte == b'"'));
    }
    Some((field, rest))
}
