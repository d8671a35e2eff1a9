//! Parsing of single arguments.

use crate::error::CommandError;

/// Compares an argument with a word, ignoring case.
pub fn is(argument: &[u8], word: &str) -> bool {
    argument.eq_ignore_ascii_case(word.as_bytes())
}

/// Parses an integer as strictly as Redis: no plus, no leading zeros, no spaces.
pub fn integer(text: &[u8]) -> Result<i64, CommandError> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let is_plain = match digits {
        [b'0'] => text.len() == 1,
        [b'1'..=b'9', rest @ ..] => rest.iter().all(u8::is_ascii_digit),
        _ => false,
    };
    let number =
        std::str::from_utf8(text).ok().filter(|_| is_plain).and_then(|text| text.parse().ok());
    number.ok_or(CommandError::NotAnInteger)
}

/// Converts the bytes of a client to text.
pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_written_in_one_way() {
        for number in [0, 1, -1, 42, i64::MIN, i64::MAX] {
            assert_eq!(integer(number.to_string().as_bytes()).unwrap(), number);
        }
        for text in ["", "-", "-0", "+1", "01", " 1", "1 ", "1.0", "9223372036854775808", "x"] {
            assert!(integer(text.as_bytes()).is_err(), "{text:?}");
        }
    }
}
