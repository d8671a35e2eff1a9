//! User-defined types as keys.

use crate::key::{AsKey, Key, Malformed, Place};

/// Makes a user-defined type usable as a key. The type is converted to an existing key type, which determines its
/// encoding and order.
///
/// ```
/// use slotcask_typed::{AsKey, Key, OwnKey};
///
/// #[derive(Debug, PartialEq)]
/// struct Reading { sensor: String, at_ms: u64 }
///
/// impl OwnKey for Reading {
///     type As = (String, u64); // by sensor, then by time
///     const NAME: &'static str = "Reading";
///     fn to_key(&self) -> Self::As { (self.sensor.clone(), self.at_ms) }
///     fn of_key((sensor, at_ms): Self::As) -> Option<Self> { Some(Self { sensor, at_ms }) }
/// }
///
/// let reading = Reading { sensor: "roof".to_owned(), at_ms: 7 };
/// assert_eq!(Reading::of_bytes(&reading.to_bytes()), Ok(reading));
/// ```
pub trait OwnKey: Sized {
    /// Stored type.
    type As: Key;

    /// Name stored with the map. Keep this name unchanged when you rename the type.
    const NAME: &'static str;

    /// Converts to the stored type.
    fn to_key(&self) -> Self::As;

    /// Converts from the stored type; `None` if `key` is not valid.
    fn of_key(key: Self::As) -> Option<Self>;
}

impl<T: OwnKey> AsKey<T> for T {
    fn write(&self, out: &mut Vec<u8>, place: Place) {
        self.to_key().write(out, place);
    }
}

impl<T: OwnKey> Key for T {
    const LEN: Option<usize> = T::As::LEN;

    fn type_name() -> String {
        T::NAME.to_owned()
    }

    fn read(bytes: &mut &[u8], place: Place) -> Result<Self, Malformed> {
        let none = || Malformed::new(T::NAME, "no value is stored so");
        T::of_key(T::As::read(bytes, place)?).ok_or_else(none)
    }
}
