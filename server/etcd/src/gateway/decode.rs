//! Translates JSON to protobuf, by the description of a message.
//!
//! As in etcd, unknown fields are ignored, `null` stands for a missing field, and the last of two equal names counts.
//! Errors never quote a value, which may be a password.

use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use prost::encoding::{WireType, encode_key, encode_varint};
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use slotcask_mvcc::wire::schema::{Field, Fields, Kind};
use std::fmt;

const LENIENT: GeneralPurposeConfig = GeneralPurposeConfig::new()
    .with_decode_padding_mode(DecodePaddingMode::Indifferent)
    .with_decode_allow_trailing_bits(true);
const BASE64: GeneralPurpose = GeneralPurpose::new(&base64::alphabet::STANDARD, LENIENT);
/// Below this, a float holds every integer.
const EXACT_BELOW: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

/// Returns the protobuf of the JSON object in `text`. `null` is an empty message.
pub(super) fn message(text: &[u8], fields: Fields) -> serde_json::Result<Vec<u8>> {
    let mut reader = serde_json::Deserializer::from_slice(text);
    let message = reader.deserialize_any(Object(fields))?;
    reader.end().map(|()| message)
}

struct Object(Fields);

impl<'de> Visitor<'de> for Object {
    type Value = Vec<u8>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_unit<E: Error>(self) -> Result<Vec<u8>, E> {
        Ok(Vec::new())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Vec<u8>, A::Error> {
        let mut given = Vec::<(u32, Vec<u8>)>::new();
        while let Some(field) = map.next_key_seed(Name(self.0))? {
            let Some(field) = field else {
                map.next_value::<IgnoredAny>()?;
                continue;
            };
            let mut bytes = Vec::new();
            map.next_value_seed(Value { field, is_item: false, bytes: &mut bytes })?;
            given.retain(|(tag, _)| *tag != field.tag);
            given.push((field.tag, bytes));
        }
        // Of two fields of a `oneof`, the one with the higher number counts.
        given.sort_unstable_by_key(|(tag, _)| *tag);
        let mut message = Vec::with_capacity(given.iter().map(|(_, bytes)| bytes.len()).sum());
        given.into_iter().for_each(|(_, bytes)| message.extend(bytes));
        Ok(message)
    }
}

/// Finds the field of a key.
struct Name(Fields);

/// Returns whether `given` is `name`, or its spelling in camel case.
fn is_named(name: &str, given: &str) -> bool {
    let mut is_upper = false;
    let camel = name.bytes().filter_map(|byte| {
        let was_upper = std::mem::replace(&mut is_upper, byte == b'_');
        (!is_upper).then_some(if was_upper { byte.to_ascii_uppercase() } else { byte })
    });
    name == given || camel.eq(given.bytes())
}

fn find(fields: Fields, given: &str) -> Option<&'static Field> {
    fields.iter().find_map(|field| match field.kind {
        Kind::OneOf(fields) => find(fields(), given),
        _ => is_named(field.name, given).then_some(field),
    })
}

impl<'de> DeserializeSeed<'de> for Name {
    type Value = Option<&'static Field>;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<Self::Value, D::Error> {
        reader.deserialize_str(self)
    }
}

impl Visitor<'_> for Name {
    type Value = Option<&'static Field>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a name")
    }

    fn visit_str<E: Error>(self, given: &str) -> Result<Self::Value, E> {
        Ok(find(self.0, given))
    }
}

/// Appends a field, or one item of a repeated field, to `bytes`.
struct Value<'a> {
    field: &'static Field,
    is_item: bool,
    bytes: &'a mut Vec<u8>,
}

impl Value<'_> {
    /// The kind of value that may come next; `None` for an array.
    fn kind(&self) -> Option<Kind> {
        (self.is_item || !self.field.is_repeated).then_some(self.field.kind)
    }

    fn unfit<E: Error>(&self) -> Result<(), E> {
        let needed = match self.kind() {
            None => "an array".to_owned(),
            Some(Kind::I32) => "an integer of 32 bits".to_owned(),
            Some(Kind::I64) => "an integer of 64 bits".to_owned(),
            Some(Kind::U32) => "an unsigned integer of 32 bits".to_owned(),
            Some(Kind::U64) => "an unsigned integer of 64 bits".to_owned(),
            Some(Kind::Bool) => "true or false".to_owned(),
            Some(Kind::String) => "a string".to_owned(),
            Some(Kind::Bytes) => "a string in base64, or an array of bytes".to_owned(),
            Some(Kind::Enum(names)) => format!("one of {}, or its number", names.join(", ")),
            Some(Kind::Message(_) | Kind::OneOf(_)) => "an object".to_owned(),
        };
        Err(E::custom(format_args!("the field {} must be {needed}", self.field.name)))
    }

    fn varint<E>(self, number: u64) -> Result<(), E> {
        encode_key(self.field.tag, WireType::Varint, self.bytes);
        encode_varint(number, self.bytes);
        Ok(())
    }

    fn delimited<E>(self, content: &[u8]) -> Result<(), E> {
        encode_key(self.field.tag, WireType::LengthDelimited, self.bytes);
        encode_varint(content.len() as u64, self.bytes);
        self.bytes.extend_from_slice(content);
        Ok(())
    }

    fn integer<E: Error>(self, number: i128) -> Result<(), E> {
        let fits = match self.kind() {
            Some(Kind::I32 | Kind::Enum(_)) => i32::try_from(number).is_ok(),
            Some(Kind::I64) => i64::try_from(number).is_ok(),
            Some(Kind::U32) => u32::try_from(number).is_ok(),
            Some(Kind::U64) => u64::try_from(number).is_ok(),
            _ => false,
        };
        // Protobuf has negative numbers in two's complement.
        if fits { self.varint(number as u64) } else { self.unfit() }
    }
}

impl<'de> DeserializeSeed<'de> for Value<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<(), D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Value<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.field.name)
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        match self.field.kind {
            _ if !self.is_item => Ok(()),
            Kind::String | Kind::Bytes | Kind::Message(_) => self.delimited(&[]),
            _ => self.varint(0),
        }
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        match self.kind() {
            Some(Kind::Bool) => self.varint(value.into()),
            _ => self.unfit(),
        }
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<(), E> {
        self.integer(number.into())
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<(), E> {
        self.integer(number.into())
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<(), E> {
        let is_integer = number.fract() == 0.0 && number.abs() < EXACT_BELOW;
        if is_integer { self.integer(number as i128) } else { self.unfit() }
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<(), E> {
        match self.kind() {
            Some(Kind::String) => self.delimited(text.as_bytes()),
            Some(Kind::Bytes) => {
                // Programs such as `base64` break their lines, and the alphabet for URLs has two other letters.
                let plain = || text.replace(['\r', '\n'], "").replace('-', "+").replace('_', "/");
                match BASE64.decode(text).or_else(|_| BASE64.decode(plain())) {
                    Ok(content) => self.delimited(&content),
                    Err(_) => self.unfit(),
                }
            }
            Some(Kind::Enum(names)) => match names.iter().position(|name| *name == text) {
                Some(number) => self.varint(number as u64),
                None => self.unfit(),
            },
            _ => match text.trim_ascii().parse() {
                Ok(number) => self.integer(number),
                Err(_) => self.visit_f64(text.parse().unwrap_or(f64::NAN)),
            },
        }
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        if let Some(Kind::Bytes) = self.kind() {
            let bytes = std::iter::from_fn(|| items.next_element::<u8>().transpose());
            return match bytes.collect::<Result<Vec<_>, _>>() {
                Ok(content) => self.delimited(&content),
                Err(_) => self.unfit(),
            };
        }
        if self.kind().is_some() {
            return self.unfit();
        }
        let Self { field, bytes, .. } = self;
        while items.next_element_seed(Value { field, is_item: true, bytes })?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<(), A::Error> {
        match self.kind() {
            Some(Kind::Message(fields)) => self.delimited(&Object(fields()).visit_map(map)?),
            _ => self.unfit(),
        }
    }
}
