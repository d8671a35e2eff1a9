//! Decodes a value in either of its forms.

use super::{Reason, reason};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};

/// A value of which nothing is read. Decoding an `Option` of it fails only at the end of the input.
struct Unread;

impl<'de> Deserialize<'de> for Unread {
    fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
        Ok(Self)
    }
}

/// Decodes a value that takes up all of `bytes`. The error is that of the compact form.
#[inline]
pub fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Reason> {
    // This reader copies no field names, but cannot count the bytes that it leaves.
    let mut reader = rmp_serde::Deserializer::from_read_ref(bytes);
    match T::deserialize(&mut reader) {
        Ok(value) if Option::<Unread>::deserialize(&mut reader).is_err() => Ok(value),
        Ok(_) => Err(reason("further bytes follow the value")),
        Err(error) => human_readable(bytes).ok_or_else(|| reason(error)),
    }
}

#[cold]
pub fn human_readable<T: DeserializeOwned>(mut bytes: &[u8]) -> Option<T> {
    let value = T::deserialize(&mut rmp_serde::Deserializer::new(&mut bytes).with_human_readable());
    value.ok().filter(|_| bytes.is_empty())
}
