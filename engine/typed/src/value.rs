//! Types of values.

use crate::key::{AsKey, Key, Malformed};

/// A type that can be declared as the value of a map. The map's methods take and return its `Item`. That is the type
/// itself for all key types, and the inner type for [`Plain`](crate::Plain) and `Serde`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a value type",
    note = "all key types are value types (numbers, String, Vec<u8>, tuples, ...)",
    note = "use `Serde<{Self}>` for a type with `Serialize` and `Deserialize` (feature `serde`), or `Plain<{Self}>` for a zerocopy type"
)]
pub trait Value: Sized {
    /// Type that the map takes and returns.
    type Item: AsValue<Self>;

    /// Encoded size of every value; `None` if it varies.
    const VALUE_LEN: Option<usize> = None;

    /// Name stored with the map and compared when the map is opened again.
    fn value_name() -> String;

    /// Decodes a value that takes up all of `bytes`.
    ///
    /// # Errors
    /// [`Malformed`].
    fn of_value(bytes: &[u8]) -> Result<Self::Item, Malformed>;
}

/// A type that is accepted in place of a value of type `V`. It is the counterpart of [`AsKey`] for values.
#[diagnostic::on_unimplemented(message = "`{Self}` is not a value of a map with values `{V}`")]
pub trait AsValue<V: ?Sized> {
    /// Calls `f` with the encoded value.
    ///
    /// # Errors
    /// [`Malformed`] if serde cannot encode the value.
    fn lend_value<T>(&self, f: impl FnOnce(&[u8]) -> T) -> Result<T, Malformed>;

    /// Returns the encoded value.
    ///
    /// # Errors
    /// As `lend_value`.
    fn to_value(&self) -> Result<Vec<u8>, Malformed> {
        self.lend_value(<[u8]>::to_vec)
    }
}

impl<K: Key> Value for K {
    type Item = K;
    const VALUE_LEN: Option<usize> = K::LEN;

    fn value_name() -> String {
        <K as Key>::type_name()
    }

    #[inline]
    fn of_value(bytes: &[u8]) -> Result<K, Malformed> {
        <K as Key>::of_bytes(bytes)
    }
}

impl<K: Key, Q: AsKey<K> + ?Sized> AsValue<K> for Q {
    #[inline]
    fn lend_value<T>(&self, f: impl FnOnce(&[u8]) -> T) -> Result<T, Malformed> {
        Ok(self.lend(f))
    }
}
