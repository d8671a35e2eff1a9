//! Text as editors and shells save it. All files of secrets, keys, users and options are decoded here.

/// Converts a file to UTF-8 without a byte order mark. Bytes that are not UTF-16 stay as they are.
///
/// The result is allocated once, so a caller that wipes it leaves no copy in freed memory.
#[must_use]
pub fn decode(file: &[u8]) -> Vec<u8> {
    let is_ascii_at =
        |at: usize| file.as_chunks::<2>().0.iter().all(|it| it[at] != 0 && it[1 - at] == 0);
    let plain = || file.strip_prefix("\u{feff}".as_bytes()).unwrap_or(file).to_vec();
    let (pairs, low) = match file {
        _ if !file.len().is_multiple_of(2) || !file.contains(&0) => return plain(),
        [0xff, 0xfe, rest @ ..] => (rest, 0),
        [0xfe, 0xff, rest @ ..] => (rest, 1),
        _ if is_ascii_at(0) => (file, 0),
        _ if is_ascii_at(1) => (file, 1),
        _ => return plain(),
    };
    let units =
        pairs.as_chunks::<2>().0.iter().map(|it| u16::from_le_bytes([it[low], it[1 - low]]));
    let mut text = String::with_capacity(pairs.len() / 2 * 3);
    text.extend(char::decode_utf16(units).map(|it| it.unwrap_or(char::REPLACEMENT_CHARACTER)));
    text.into_bytes()
}

/// Removes blanks, line breaks and invisible characters from both ends.
#[must_use]
pub fn trim(text: &[u8]) -> &[u8] {
    let is_blank = |it: char| it.is_whitespace() || matches!(it, '\u{feff}' | '\u{200b}');
    str::from_utf8(text).map_or(text.trim_ascii(), |text| text.trim_matches(is_blank).as_bytes())
}

/// Returns the lines that are not blank, trimmed, with their numbers from 1.
pub fn lines(text: &[u8]) -> impl Iterator<Item = (usize, &[u8])> {
    (1..).zip(text.split(|byte| *byte == b'\n').map(trim)).filter(|(_, line)| !line.is_empty())
}

/// Returns whether a trimmed line is a comment. Base64 can begin with `//`, so only `#` needs no blank after it.
#[must_use]
pub const fn is_comment(line: &[u8]) -> bool {
    matches!(line, [b'#', ..] | [b';'] | [b';', b' ', ..] | [b'/', b'/'] | [b'/', b'/', b' ', ..])
}

/// Removes one pair of quotes around a trimmed value, unless nothing would remain.
#[must_use]
pub const fn unquote(value: &[u8]) -> &[u8] {
    match value {
        [b'"', inner @ .., b'"'] | [b'\'', inner @ .., b'\''] if !inner.is_empty() => inner,
        _ => value,
    }
}
