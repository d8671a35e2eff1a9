//! Escapes for bytes in a line of TSV: `\t`, `\n`, `\r`, `\0`, `\\`, and `\xNN` for other control characters and for
//! bytes that are not UTF-8. The output is valid UTF-8 and has no control characters, so it is safe to print on a
//! terminal.

use super::hex;

/// Line that `export` writes before the first row with an escape, and that `load` recognizes. It has no tab, so it
/// cannot be a row.
pub const NOTICE: &[u8] = br"# escapes: \t \n \r \0 \\ \xNN";

/// Appends `bytes` with escapes.
pub fn escape(bytes: &[u8], out: &mut Vec<u8>) {
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\t' => out.extend_from_slice(b"\\t"),
                '\n' => out.extend_from_slice(b"\\n"),
                '\r' => out.extend_from_slice(b"\\r"),
                '\0' => out.extend_from_slice(b"\\0"),
                '\\' => out.extend_from_slice(b"\\\\"),
                control if control.is_control() => {
                    control
                        .encode_utf8(&mut [0; 4])
                        .bytes()
                        .for_each(|byte| escape_byte(byte, out));
                }
                other => out.extend_from_slice(other.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
        chunk.invalid().iter().for_each(|byte| escape_byte(*byte, out));
    }
}

fn escape_byte(byte: u8, out: &mut Vec<u8>) {
    out.extend_from_slice(b"\\x");
    hex::encode(&[byte], out);
}

/// Returns whether a character can end a line, reorder it, or command a terminal.
pub fn is_unprintable(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes only [unprintable](is_unprintable) characters, for messages with names of tables and files.
pub fn printable(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for character in text.chars() {
        if is_unprintable(character) {
            let (mut bytes, mut buffer) = (Vec::new(), [0; 4]);
            let encoded = character.encode_utf8(&mut buffer).as_bytes();
            match character.is_control() {
                true => escape(encoded, &mut bytes),
                false => encoded.iter().for_each(|byte| escape_byte(*byte, &mut bytes)),
            }
            out.extend(bytes.into_iter().map(char::from));
        } else {
            out.push(character);
        }
    }
    out
}

/// Replaces escapes by their bytes, and keeps all other bytes.
///
/// # Errors
/// A reason if a backslash does not begin a valid escape.
pub fn unescape(text: &[u8]) -> Result<Vec<u8>, String> {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((&byte, tail)) = rest.split_first() {
        rest = tail;
        if byte != b'\\' {
            out.push(byte);
            continue;
        }
        let Some((&letter, tail)) = rest.split_first() else {
            return Err("a backslash at the end".to_owned());
        };
        rest = tail;
        out.push(match letter {
            b't' => b'\t',
            b'n' => b'\n',
            b'r' => b'\r',
            b'0' => b'\0',
            b'\\' => b'\\',
            b'x' => {
                let [high, low, tail @ ..] = rest else {
                    return Err("\\x needs two hex digits".to_owned());
                };
                rest = tail;
                hex::digit(*high)? << 4 | hex::digit(*low)?
            }
            other => return Err(format!("\\{} is not an escape", other.escape_ascii())),
        });
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn escaped(bytes: &[u8]) -> String {
        let mut out = Vec::new();
        escape(bytes, &mut out);
        String::from_utf8(out).expect("the text form is UTF-8")
    }

    #[test]
    fn writes_the_documented_escapes() {
        assert_eq!(escaped(b"a\tb\nc\\d\0\r"), r"a\tb\nc\\d\0\r");
        assert_eq!(escaped("gr\u{fc}n".as_bytes()), "gr\u{fc}n");
        assert_eq!(escaped(b"\xff\x1b\x7f"), r"\xff\x1b\x7f");
        assert_eq!(escaped("\u{9b}31m".as_bytes()), r"\xc2\x9b31m");
        assert_eq!(printable("C:\\x \u{1b}[31m\u{9b}\n"), r"C:\x \x1b[31m\xc2\x9b\n");
    }

    #[test]
    fn every_pair_of_bytes_comes_back() {
        for high in 0..=255 {
            for low in 0..=255 {
                let bytes = [high, low];
                assert_eq!(unescape(escaped(&bytes).as_bytes()).unwrap(), bytes);
            }
        }
    }

    #[test]
    fn refuses_what_is_no_escape() {
        assert_eq!(unescape(b"a\\").unwrap_err(), "a backslash at the end");
        assert_eq!(unescape(b"\\q").unwrap_err(), "\\q is not an escape");
        assert_eq!(unescape(b"\\x1").unwrap_err(), "\\x needs two hex digits");
        assert_eq!(unescape(b"\\xzz").unwrap_err(), "'z' is not a hex digit");
    }
}
