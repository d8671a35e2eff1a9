//! Translates protobuf to JSON, by the description of a message.
//!
//! As in etcd, fields have the protocol's names, integers of 64 bits are strings, and fields with default values are
//! missing. The input comes from `prost`, which omits them too, and writes the items of a field together.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use prost::encoding::{WireType, decode_key, decode_varint};
use slotcask_mvcc::wire::schema::{Field, Fields, Kind, find};
use std::io::Write;

/// Writes a message piece by piece, so that a long one needs little memory, and lets other calls run in between.
pub(super) struct Encoder {
    /// The messages that have begun and not ended, the innermost last.
    open: Vec<Object>,
}

struct Object {
    fields: Fields,
    rest: Bytes,
    /// The field that was written last.
    last: Option<&'static Field>,
}

impl Object {
    /// Ends the last field, unless `next` is another item of it. Writes all that precedes the value of `next`.
    fn turn_to(&mut self, next: Option<&'static Field>, text: &mut Vec<u8>) {
        let last = std::mem::replace(&mut self.last, next);
        let array = last.filter(|last| last.is_repeated);
        if array.zip(next).is_some_and(|(array, next)| array.tag == next.tag) {
            return text.push(b',');
        }
        text.extend(array.map(|_| b']'));
        let Some(next) = next else { return text.push(b'}') };
        text.extend(last.map(|_| b','));
        text.push(b'"');
        text.extend_from_slice(next.name.as_bytes());
        text.extend_from_slice(if next.is_repeated { b"\":[" } else { b"\":" });
    }

    /// Writes the next value. If it is a message, only begins it, and returns it. `None` if the input is malformed.
    fn write_value(&mut self, text: &mut Vec<u8>) -> Option<Option<Self>> {
        let (tag, wire) = decode_key(&mut self.rest).ok()?;
        let (field, number) = (find(self.fields, tag)?, decode_varint(&mut self.rest).ok()?);
        if wire == WireType::Varint {
            self.turn_to(Some(field), text);
            return write_number(field.kind, number, text).map(|()| None);
        }
        let len = usize::try_from(number).ok().filter(|len| *len <= self.rest.len())?;
        let content = self.rest.split_to(len);
        self.turn_to(Some(field), text);
        match field.kind {
            Kind::Message(fields) => {
                text.push(b'{');
                return Some(Some(Self { fields: fields(), rest: content, last: None }));
            }
            Kind::String => serde_json::to_writer(text, str::from_utf8(&content).ok()?).ok()?,
            Kind::Bytes => {
                text.push(b'"');
                let start = text.len();
                text.resize(start + base64::encoded_len(len, true)?, 0);
                STANDARD.encode_slice(&content, &mut text[start..]).ok()?;
                text.push(b'"');
            }
            // No response has repeated numbers, which `prost` would pack.
            _ => return None,
        }
        Some(None)
    }
}

fn write_number(kind: Kind, number: u64, text: &mut Vec<u8>) -> Option<()> {
    let written = match kind {
        Kind::Enum(names) if number < names.len() as u64 => {
            write!(text, "\"{}\"", names[number as usize])
        }
        Kind::I32 | Kind::Enum(_) => write!(text, "{}", number as i32),
        Kind::U32 => write!(text, "{number}"),
        Kind::I64 => write!(text, "\"{}\"", number.cast_signed()),
        Kind::U64 => write!(text, "\"{number}\""),
        Kind::Bool => write!(text, "{}", number != 0),
        _ => return None,
    };
    written.ok()
}

impl Encoder {
    /// Begins `message` in `text`.
    pub fn new(message: Bytes, fields: Fields, text: &mut Vec<u8>) -> Self {
        text.push(b'{');
        Self { open: vec![Object { fields, rest: message, last: None }] }
    }

    /// Continues until `text` has at least `len` bytes. Returns whether the message is complete; `None` if it does not
    /// match its description.
    pub fn write(&mut self, text: &mut Vec<u8>, len: usize) -> Option<bool> {
        while let Some(object) = self.open.last_mut() {
            if object.rest.is_empty() {
                object.turn_to(None, text);
                self.open.pop();
            } else if text.len() >= len {
                return Some(false);
            } else {
                let inner = object.write_value(text)?;
                self.open.extend(inner);
            }
        }
        Some(true)
    }
}

/// Returns the JSON of a message in one piece.
pub(super) fn whole(message: Bytes, fields: Fields) -> Option<Vec<u8>> {
    let mut text = Vec::new();
    Encoder::new(message, fields, &mut text).write(&mut text, usize::MAX).map(|_| text)
}
