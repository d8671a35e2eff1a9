//! Values of types that implement serde's traits.
//!
//! Some types, such as IP addresses, have a compact and a human-readable form. Serde buffers the content of tagged and
//! untagged enums and of flattened structs, and expects the human-readable form there. So a value is stored in the
//! compact form if that can be read, and in the other form otherwise.

mod addresses;
mod read;
mod shape;
mod write;

use crate::key::Malformed;
use crate::names::short_name;
use crate::value::{AsValue, Value};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;

/// Values of type `T`, stored as MessagePack with field names: `map::<String, Serde<Session>>`, then
/// `put("a", &session)`.
///
/// Fields may be reordered. An added field needs `#[serde(default)]`; a removed field is ignored.
///
/// Each write decodes its value, and refuses it if that fails or yields other types or fields. Examples are:
/// - `Some(None)` and `Some(())`, which MessagePack writes as `None`;
/// - a 128-bit integer inside an internally tagged enum, an untagged enum or a flattened struct;
/// - a variant of an untagged enum that would be read as an earlier variant;
/// - a field that is written under one name and read under another;
/// - a field that is skipped and has no default;
/// - a flattened `None` that would be read as `Some`, or a flattened map that would gain the fields of a flattened enum;
/// - a field with `skip_deserializing` whose default has another structure, as JSON's null has: use `skip` instead;
/// - more than 1023 nested levels of lists, maps and structs.
///
/// A write accepts other changes of the contents, and logs a warning for the first one of each type. A type may normalize a
/// field or reset it with `skip_deserializing`, and beside flattened, untagged or skipped parts, a field with two names looks
/// the same. The stored bytes have that field, so an alias brings it back.
///
/// The check sees only the output of `Serialize`, so it misses these changes:
/// - A nested untagged variant is read as an earlier one with the same output, or a flattened field takes the keys of a
///   flattened map.
/// - A part that `Serialize` leaves out is lost, such as the scope of a `SocketAddrV6`.
/// - A text changes that is written through `Display`, or that keeps its length and its first and last 8 bytes.
///
/// A write serializes its value more than once and drops decoded copies, so `Serialize`, `Deserialize` and `Drop` should
/// have no side effects.
#[derive(Debug)]
pub struct Serde<T>(PhantomData<fn() -> T>);

/// The reason why a value cannot be written or read.
type Reason = serde::de::value::Error;

#[cold]
fn reason(text: impl std::fmt::Display) -> Reason {
    serde::de::Error::custom(text)
}

impl<T: Serialize + DeserializeOwned> Value for Serde<T> {
    type Item = T;

    fn value_name() -> String {
        format!("Serde<{}>", short_name::<T>())
    }

    fn of_value(bytes: &[u8]) -> Result<T, Malformed> {
        read::decode(bytes).or_else(|error| {
            addresses::recover(bytes)
                .ok_or_else(|| Malformed::new(short_name::<T>(), error.to_string()))
        })
    }
}

impl<T: Serialize + DeserializeOwned> AsValue<Serde<T>> for T {
    fn lend_value<R>(&self, f: impl FnOnce(&[u8]) -> R) -> Result<R, Malformed> {
        self.to_value().map(|bytes| f(&bytes))
    }

    fn to_value(&self) -> Result<Vec<u8>, Malformed> {
        write::encode(self).map_err(|error| Malformed::new(short_name::<T>(), error.to_string()))
    }
}
