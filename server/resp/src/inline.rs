//! Inline commands: a line of words, as a person would type it.

/// Splits a line into words. A word may be in double quotes, with escapes, or in single quotes, where only `\'` is an
/// escape. Returns `None` if a quote is not closed, or a closing quote is not followed by a space.
pub fn split_words(
    line: &[u8],
    words: &mut Vec<u8>,
    places: &mut Vec<(usize, usize)>,
) -> Option<()> {
    let mut rest = line.trim_ascii_start();
    while let Some(first) = rest.first() {
        let begin = words.len();
        rest = match first {
            b'"' | b'\'' => quoted(&rest[1..], *first, words)?,
            _ => {
                let end = rest.iter().position(u8::is_ascii_whitespace).unwrap_or(rest.len());
                words.extend_from_slice(&rest[..end]);
                &rest[end..]
            }
        };
        if rest.first().is_some_and(|byte| !byte.is_ascii_whitespace()) {
            return None;
        }
        places.push((begin, words.len()));
        rest = rest.trim_ascii_start();
    }
    Some(())
}

/// Adds the text before the closing quote to `words`. Returns the text after it.
fn quoted<'a>(mut rest: &'a [u8], quote: u8, words: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let (&byte, after) = rest.split_first()?;
        rest = after;
        match byte {
            _ if byte == quote => return Some(rest),
            b'\\' if quote == b'"' => {
                let (&escaped, after) = rest.split_first()?;
                rest = after;
                let hex = (escaped == b'x').then(|| rest.get(..2)).flatten();
                let hex = hex.and_then(|digits| std::str::from_utf8(digits).ok());
                match (escaped, hex.and_then(|digits| u8::from_str_radix(digits, 16).ok())) {
                    (_, Some(byte)) => {
                        words.push(byte);
                        rest = &rest[2..];
                    }
                    (b'n', _) => words.push(b'\n'),
                    (b'r', _) => words.push(b'\r'),
                    (b't', _) => words.push(b'\t'),
                    (b'b', _) => words.push(8),
                    (b'a', _) => words.push(7),
                    (other, _) => words.push(other),
                }
            }
            b'\\' if rest.first() == Some(&b'\'') => {
                words.push(b'\'');
                rest = &rest[1..];
            }
            _ => words.push(byte),
        }
    }
}
