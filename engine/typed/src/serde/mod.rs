//! Values of types that implement serde's traits.

mod options;

use crate::key::Malformed;
use crate::names::short_name;
use crate::value::{AsValue, Value};
use options::Readable;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use std::marker::PhantomData;

/// Values of type `T`, stored as MessagePack with field names: `map::<String, Serde<Session>>`, then
/// `put("a", &session)`.
///
/// Fields may be reordered. An added field needs `#[serde(default)]`; a removed field is ignored. `Some(None)` and
/// `Some(())` are refused, because MessagePack writes them as `None`. Values with more than 1023 nested levels of
/// lists, maps and structs are refused too.
#[derive(Debug)]
pub struct Serde<T>(PhantomData<fn() -> T>);

/// A value of which nothing is read. Decoding an `Option` of it fails only at the end of the input.
struct Unread;

impl<'de> Deserialize<'de> for Unread {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        Ok(Self)
    }
}

impl<T: Serialize + DeserializeOwned> Value for Serde<T> {
    type Item = T;

    fn value_name() -> String {
        format!("Serde<{}>", short_name::<T>())
    }

    fn of_value(mut bytes: &[u8]) -> Result<T, Malformed> {
        // This reader copies no field names, but cannot count the bytes that it leaves.
        let mut reader = rmp_serde::Deserializer::from_read_ref(bytes);
        if let Ok(value) = T::deserialize(&mut reader)
            && Option::<Unread>::deserialize(&mut reader).is_err()
        {
            return Ok(value);
        }
        let value = rmp_serde::from_read(&mut bytes);
        let value = value.map_err(|error| Malformed::new(short_name::<T>(), error.to_string()))?;
        match bytes.len() {
            0 => Ok(value),
            left => Err(Malformed::new(short_name::<T>(), format!("{left} bytes too many"))),
        }
    }
}

impl<T: Serialize + DeserializeOwned> AsValue<Serde<T>> for T {
    fn lend_value<R>(&self, f: impl FnOnce(&[u8]) -> R) -> Result<R, Malformed> {
        self.to_value().map(|bytes| f(&bytes))
    }

    fn to_value(&self) -> Result<Vec<u8>, Malformed> {
        rmp_serde::to_vec_named(&Readable::new(self))
            .map_err(|error| Malformed::new(short_name::<T>(), error.to_string()))
    }
}
