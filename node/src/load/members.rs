//! Converts arbitrary JSON objects to rows: one field is the key, and the value is another field or the whole object.

use super::names::Names;
use super::object::reason;
use super::row::{Row, RowParser};
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::fmt;

impl RowParser {
    /// Converts an object to a row by the names of its fields. By default, the key is the field `key`, and the value is
    /// the whole object.
    ///
    /// # Errors
    /// A reason if the object is not a valid row.
    pub fn members(&self, line: &[u8], names: &Names) -> Result<Row, String> {
        let Object(members) = serde_json::from_slice(line).map_err(|error| reason(&error))?;
        let key = text_of(&members, names.key.as_deref().unwrap_or("key"))?;
        let key = self.decode(&key, "key")?;
        let value = match &names.value {
            Some(name) => self.decode(&text_of(&members, name)?, "value")?,
            None => line.trim_ascii().to_vec(),
        };
        self.fitted(key, value, None)
    }
}

struct Object<'a>(BTreeMap<String, &'a RawValue>);

impl<'de> Deserialize<'de> for Object<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(ObjectVisitor)
    }
}

struct ObjectVisitor;

impl<'de> Visitor<'de> for ObjectVisitor {
    type Value = Object<'de>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut members = BTreeMap::new();
        while let Some(name) = map.next_key::<String>()? {
            if members.contains_key(&name) {
                return Err(A::Error::custom(format_args!("duplicate field `{name}`")));
            }
            members.insert(name, map.next_value()?);
        }
        Ok(Object(members))
    }
}

/// Content of a string, or the unchanged text of another value, so that numbers keep all digits.
fn text_of(members: &BTreeMap<String, &RawValue>, name: &str) -> Result<Vec<u8>, String> {
    let Some(value) = members.get(name) else {
        let names: Vec<&str> = members.keys().map(String::as_str).collect();
        return Err(format!("it has no field {name}; its fields are {}", names.join(", ")));
    };
    text(value, name)
}

/// As [`text_of`], for the value of the field `name`.
pub fn text(value: &RawValue, name: &str) -> Result<Vec<u8>, String> {
    match value.get() {
        "null" => Err(format!("its field {name} is null")),
        text if text.starts_with('"') => {
            serde_json::from_str(text).map(String::into_bytes).map_err(|error| reason(&error))
        }
        text => Ok(text.as_bytes().to_vec()),
    }
}
