//! Delimiter of the fields: set by an option or by the file, or detected from the first lines.

/// Number of lines that are examined for other delimiters.
const SAMPLE: usize = 32;

/// Parses the argument of `--delimiter`.
///
/// # Errors
/// A reason if the character cannot be a delimiter.
pub fn parse(text: &str) -> Result<u8, String> {
    match text.as_bytes() {
        [byte] if is_delimiter(*byte) => Ok(*byte),
        br"\t" | b"tab" => Ok(b'\t'),
        _ => Err("one character such as ';' or '|', or tab; no letter, digit or quote".to_owned()),
    }
}

const fn is_delimiter(byte: u8) -> bool {
    byte == b'\t'
        || ((byte.is_ascii_punctuation() || byte == b' ') && !matches!(byte, b'"' | b'\\'))
}

/// Name of a delimiter for messages.
pub fn name(delimiter: u8) -> String {
    match delimiter {
        b'\t' => "tab".to_owned(),
        b',' => "comma".to_owned(),
        b';' => "semicolon".to_owned(),
        b' ' => "blank".to_owned(),
        other => format!("'{}'", char::from(other)),
    }
}

/// Delimiter from a first line such as `sep=;`, which Excel writes, and the length of this line without its end.
pub fn declared(head: &[u8]) -> Option<(u8, usize)> {
    let (word, rest) = head.split_at_checked(4)?;
    match rest {
        [delimiter, end @ ..] if word.eq_ignore_ascii_case(b"sep=") && is_delimiter(*delimiter) => {
            matches!(end, [] | [b'\r' | b'\n', ..]).then_some((*delimiter, 5))
        }
        _ => None,
    }
}

/// A candidate delimiter other than the expected one. It occurs equally often in each of the first lines, and before
/// the first expected delimiter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Other {
    /// The candidate is the delimiter: no other candidate fits, and the expected delimiter occurs irregularly or not at
    /// all.
    Divides(u8),
    /// The candidate is probably the delimiter: the expected delimiter occurs only between digits, as in `3,50`, or a
    /// third delimiter fits as well.
    Likely(u8),
    /// The candidate and the expected delimiter are both plausible.
    Possible(u8),
}

/// Searches the first lines of a file for a delimiter other than the expected one.
pub fn other(head: &[u8], is_whole: bool, expected: u8) -> Option<Other> {
    let lines = lines(head, is_whole);
    let first = lines.first()?;
    let usual = count(first, expected);
    let are_even = usual > 0 && lines.iter().all(|line| count(line, expected) == usual);
    let fits = |other: &u8| {
        let wanted = count(first, *other);
        lines.iter().all(|line| {
            let first = line.iter().find(|byte| *byte == other || **byte == expected);
            count(line, *other) == wanted && first == Some(other)
        })
    };
    let others = b";\t|,".iter().copied().filter(|other| *other != expected);
    let fitting: Vec<u8> = others.filter(fits).collect();
    Some(match fitting[..] {
        [] => return None,
        [other] if !are_even => Other::Divides(other),
        [other, ..] if !are_even || lines.iter().all(|line| divides_digits(line, expected)) => {
            Other::Likely(other)
        }
        [other, ..] => Other::Possible(other),
    })
}

fn count(line: &[u8], byte: u8) -> usize {
    line.iter().filter(|found| **found == byte).count()
}

fn divides_digits(line: &[u8], delimiter: u8) -> bool {
    let is_digit =
        |at: Option<usize>| at.and_then(|at| line.get(at)).is_some_and(u8::is_ascii_digit);
    let mut places = (0..line.len()).filter(|at| line[*at] == delimiter);
    places.all(|at| is_digit(at.checked_sub(1)) && is_digit(Some(at + 1)))
}

/// The first lines, without quoted fields and empty lines.
fn lines(head: &[u8], is_whole: bool) -> Vec<Vec<u8>> {
    let (mut lines, mut line, mut is_quoted) = (Vec::new(), Vec::new(), false);
    for byte in head {
        match byte {
            b'"' => is_quoted = !is_quoted,
            _ if is_quoted => {}
            b'\r' | b'\n' if line.is_empty() => {}
            b'\r' | b'\n' => lines.push(std::mem::take(&mut line)),
            _ => line.push(*byte),
        }
        if lines.len() == SAMPLE {
            return lines;
        }
    }
    if is_whole && !line.is_empty() {
        lines.push(line);
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_character_divides() {
        assert_eq!(parse(";"), Ok(b';'));
        assert_eq!(parse(r"\t"), Ok(b'\t'));
        assert_eq!(parse("tab"), Ok(b'\t'));
        for text in ["", ";;", "a", "1", "\"", "\n", "\\", "\u{a6}"] {
            assert!(parse(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn a_file_may_name_its_delimiter() {
        assert_eq!(declared(b"sep=;\r\na;b"), Some((b';', 5)));
        assert_eq!(declared(b"SEP=\t"), Some((b'\t', 5)));
        for text in [&b"sep=;x\n"[..], b"sep=\n", b"sep", b"\"sep=\",", b"step=;\n"] {
            assert_eq!(declared(text), None, "{text:?}");
        }
    }

    #[test]
    fn semicolons_are_noticed() {
        let found = |text: &str| other(text.as_bytes(), true, b',');
        for (text, expected) in [
            ("sku;price\n1;3,50\n2;4\n", Other::Divides(b';')),
            ("id|name\n1|ann\n", Other::Divides(b'|')),
            ("id\tname", Other::Divides(b'\t')),
            ("sku-1;3,50\r\n", Other::Likely(b';')),
            ("a;b|c\nd;e|f\n", Other::Likely(b';')),
            ("ann;hello, world\nbob;hi, all\n", Other::Possible(b';')),
        ] {
            assert_eq!(found(text), Some(expected), "{text:?}");
        }
        for text in ["", "a,b\n", "k1,x; y\nk2,z; w, v\n", "\"a;b\",c\n", "a;b,c\nd,e\n", "a\nb\n"]
        {
            assert_eq!(found(text), None, "{text:?}");
        }
        assert_eq!(other(b"a;b\nc", false, b','), Some(Other::Divides(b';')));
    }
}
