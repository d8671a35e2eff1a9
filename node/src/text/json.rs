//! Keys and values in JSON.

use super::Style;
use serde::Serialize;
use serde_json::{Map, Value, json};
use std::fmt::Write;

/// Formats `value` as JSON on one line. Also escapes control characters beyond ASCII, which a terminal could execute.
pub fn to_json(value: &Value) -> String {
    let text = value.to_string();
    let is_loud = |character: char| character.is_control() && !character.is_ascii_control();
    if !text.contains(|character| is_loud(character) || character == '\x7f') {
        return text;
    }
    let mut out = String::with_capacity(text.len() + 16);
    for character in text.chars() {
        // Control characters can only occur within strings.
        if is_loud(character) || character == '\x7f' {
            let _ = write!(out, "\\u{:04x}", u32::from(character));
        } else {
            out.push(character);
        }
    }
    out
}

/// The name that a variant without fields has in JSON, such as a verdict, role or state.
pub fn name_of(variant: impl Serialize) -> Option<String> {
    json!(variant).as_str().map(str::to_owned)
}

/// Adds stored bytes to an object as text, or as hex digits on request. For bytes that are not UTF-8, `name` is null,
/// and `name` with the suffix `_hex` has the hex digits.
pub fn insert_stored(object: &mut Map<String, Value>, name: &str, bytes: &[u8], style: Style) {
    let value = match std::str::from_utf8(bytes) {
        _ if style == Style::Hex => json!(style.text(bytes)),
        Ok(text) => json!(text),
        Err(_) => {
            object.insert(format!("{name}_hex"), json!(Style::Hex.text(bytes)));
            Value::Null
        }
    };
    object.insert(name.to_owned(), value);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inserted(bytes: &[u8], style: Style) -> String {
        let mut object = Map::new();
        insert_stored(&mut object, "key", bytes, style);
        to_json(&Value::Object(object))
    }

    #[test]
    fn text_is_itself_and_other_bytes_are_digits() {
        assert_eq!(inserted(b"two\nlines\\", Style::Escaped), r#"{"key":"two\nlines\\"}"#);
        assert_eq!(inserted(b"a\xff", Style::Escaped), r#"{"key":null,"key_hex":"61ff"}"#);
        assert_eq!(inserted(b"a\xff", Style::Hex), r#"{"key":"61ff"}"#);
    }

    #[test]
    fn no_control_character_is_left() {
        let text = inserted("\u{9b}31m\u{7f}\u{1b}\u{fc}".as_bytes(), Style::Escaped);
        assert_eq!(text, "{\"key\":\"\\u009b31m\\u007f\\u001b\u{fc}\"}");
    }
}
