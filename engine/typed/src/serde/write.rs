//! Encodes a value, and reads it back to check that a later read will return it.

use super::read::decode;
use super::shape::{Shape, have_same_types};
use super::{Reason, reason};
use crate::names::short_name;
use serde::de::{DeserializeOwned, Expected, Visitor};
use serde::{Deserializer, Serialize};
use std::any::type_name;
use std::collections::BTreeSet;
use std::mem::discriminant;
use std::sync::Mutex;

/// Reads that must agree on a loss. A hash set that is written as one string has another order after each read.
const REPEATS: usize = 16;

pub fn encode<T: Serialize + DeserializeOwned>(value: &T) -> Result<Vec<u8>, Reason> {
    let shape = Shape::of(value)?;
    let bytes = compact(value, shape.size)?;
    match read_back(value, &shape, &bytes) {
        Ok(dual) if dual == shape.dual => Ok(bytes),
        read if shape.dual == 0 => {
            read.inspect(|_| warn_of_change(type_name::<T>())).map(|_| bytes)
        }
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
        warn_of_change(type_name::<T>());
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
        || discriminant(value) != discriminant(&read) && is_untagged::<T>()
    {
        return Err(changed());
    }
    if !found.is_like(shape) && (0..REPEATS).all(|_| is_lost_by_name(value, shape, bytes)) {
        return Err(reason(
            "a field would be lost, because it is read under another name; rename it for both directions, or add an alias",
        ));
    }
    if !found.is_like(shape) && found.dual == shape.dual {
        warn_of_change(type_name::<T>());
    }
    Ok(found.dual)
}

/// Warns once for each type. Serde's traits cannot always tell a field that is lost from one that is reset on purpose, and a
/// refusal would stop programs that work.
#[cold]
fn warn_of_change(name: &'static str) {
    static WARNED: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());
    if WARNED.lock().is_ok_and(|mut warned| warned.insert(name)) {
        tracing::warn!(
            r#type = name,
            "a stored value will be read back changed. Unless the type skips or normalizes a field on purpose, check that each field has one name for both directions"
        );
    }
}

/// Returns whether a value comes back whole only if its fields go by position. A type that skips or tidies a field on purpose
/// changes in that form too.
#[cold]
fn is_lost_by_name<T: Serialize + DeserializeOwned>(
    value: &T,
    shape: &Shape,
    bytes: &[u8],
) -> bool {
    let is_whole = |read: T| Shape::of(&read).is_ok_and(|found| found.is_like(shape));
    let by_position =
        rmp_serde::to_vec(value).ok().and_then(|it| rmp_serde::from_slice::<T>(&it).ok());
    by_position.is_some_and(is_whole) && !decode::<T>(bytes).is_ok_and(is_whole)
}

fn changed() -> Reason {
    reason(
        "it would be read back as another value; check its untagged enums, and its flattened and skipped fields",
    )
}

/// Returns whether an enum has untagged variants. Other enums may be equal in two variants. So may a `Cow`, which is
/// decoded as its content is.
#[cold]
fn is_untagged<T: DeserializeOwned>() -> bool {
    // This is what serde's buffer for untagged variants expects.
    T::deserialize(Probe).is_err_and(|expected| expected == reason("any value"))
        && !short_name::<T>().starts_with("Cow<")
}

/// A deserializer without data. Its error says what the type expects.
struct Probe;

impl<'de> Deserializer<'de> for Probe {
    type Error = Reason;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Reason> {
        Err(reason(&visitor as &dyn Expected))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}
