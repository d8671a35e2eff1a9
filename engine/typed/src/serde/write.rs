//! Encodes a value, and reads it back to check that a later read will return it.

use super::read::decode;
use super::shape::{Shape, have_same_types};
use super::{Reason, reason};
use serde::de::{DeserializeOwned, Visitor};
use serde::{Deserializer, Serialize};
use std::mem::discriminant;

pub fn encode<T: Serialize + DeserializeOwned>(value: &T) -> Result<Vec<u8>, Reason> {
    let shape = Shape::of(value)?;
    let bytes = compact(value, shape.size)?;
    match read_back(value, &shape, &bytes) {
        Ok(dual) if dual == shape.dual => Ok(bytes),
        read if shape.dual == 0 => read.map(|_| bytes),
        read => choose_form(value, &shape, bytes, read),
    }
}

/// Encodes the compact form, whose length is about `size`.
pub fn compact<T: Serialize>(value: &T, size: usize) -> Result<Vec<u8>, Reason> {
    let mut bytes = Vec::new();
    bytes.try_reserve_exact(size).map_err(reason)?;
    rmp_serde::encode::write_named(&mut bytes, value).map_err(reason)?;
    Ok(bytes)
}

/// Tries the human-readable form of a value whose `compact` form was not `read` back equal.
#[cold]
fn choose_form<T: Serialize + DeserializeOwned>(
    value: &T,
    shape: &Shape,
    compact: Vec<u8>,
    read: Result<u64, Reason>,
) -> Result<Vec<u8>, Reason> {
    let mut bytes = Vec::new();
    let mut writer = rmp_serde::Serializer::new(&mut bytes).with_struct_map().with_human_readable();
    let other =
        value.serialize(&mut writer).map_err(reason).and_then(|()| read_back(value, shape, &bytes));
    if other == Ok(shape.dual) {
        return Ok(bytes);
    }
    // The type itself makes the change if both forms give one result, or if each read gives another.
    let read = Ok(read?);
    if other == read || read_back(value, shape, &compact) != read {
        Ok(compact)
    } else {
        Err(changed())
    }
}

/// Decodes `bytes`, and compares the result with `value`. Returns its [`Shape::dual`].
fn read_back<T: Serialize + DeserializeOwned>(
    value: &T,
    shape: &Shape,
    bytes: &[u8],
) -> Result<u64, Reason> {
    let read: T = decode(bytes).map_err(|error| {
        reason(format_args!(
            "it could not be read back ({error}); change the value or its serde attributes"
        ))
    })?;
    let found = Shape::of(&read)?;
    if found.types != shape.types && !have_same_types(value, &read)?
        || discriminant(value) != discriminant(&read) && guesses_variant::<T>()
    {
        return Err(changed());
    }
    Ok(found.dual)
}

fn changed() -> Reason {
    reason(
        "it would be read back as another value; check its untagged enums, and its flattened and skipped fields",
    )
}

/// Returns whether an enum infers its variant from the data. Other enums, such as `Cow`, may be equal in two variants.
#[cold]
fn guesses_variant<T: DeserializeOwned>() -> bool {
    let mut asks_for_any = false;
    T::deserialize(Probe(&mut asks_for_any)).is_err() && asks_for_any
}

/// A deserializer without data, which notes a call of `deserialize_any`.
struct Probe<'a>(&'a mut bool);

macro_rules! no_data {
    ($($method:ident $(($($argument:ty),*))?)*) => {
        $(fn $method<V: Visitor<'de>>(self, $($(_: $argument,)*)? _: V) -> Result<V::Value, Reason> {
            Err(reason(""))
        })*
    };
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Reason;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Reason> {
        *self.0 = true;
        self.deserialize_unit(visitor)
    }

    no_data! {
        deserialize_bool deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_u8
        deserialize_u16 deserialize_u32 deserialize_u64 deserialize_f32 deserialize_f64 deserialize_char
        deserialize_str deserialize_string deserialize_bytes deserialize_byte_buf deserialize_option
        deserialize_unit deserialize_seq deserialize_map deserialize_identifier deserialize_ignored_any
        deserialize_unit_struct(&str) deserialize_newtype_struct(&str) deserialize_tuple(usize)
        deserialize_tuple_struct(&str, usize) deserialize_struct(&str, &[&str]) deserialize_enum(&str, &[&str])
    }
}
