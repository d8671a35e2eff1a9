//! Types of keys.

use std::cell::Cell;
use std::fmt;

/// Position of a field within a composite key. Strings and bytes in the last field are stored unchanged. In other
/// fields they are escaped and terminated, so that a shorter string sorts first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// The last field.
    Last,
    /// A field that is followed by other fields.
    Inner,
}

/// Error for bytes that are not a valid value of the requested type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Malformed {
    /// Name of the requested type.
    pub expected: String,
    /// Why the bytes are invalid.
    pub reason: String,
}

impl Malformed {
    /// Creates an error for bytes that are not a valid `expected`.
    #[cold]
    pub fn new(expected: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { expected: expected.into(), reason: reason.into() }
    }
}

impl fmt::Display for Malformed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "no {}: {}", self.expected, self.reason)
    }
}

impl std::error::Error for Malformed {}

/// A type that can be the key of a map. Encoded keys sort in the order of their values.
///
/// | type | order |
/// | --- | --- |
/// | `u8` to `u128`, `i8` to `i128`, `bool`, `char` | their own |
/// | `f32`, `f64` | that of `total_cmp`: -0.0 before 0.0, NaN at the ends |
/// | `String`, `Vec<u8>`, `[u8; N]` | their own, byte by byte |
/// | arrays of numbers, `bool` or `char` | by the first element, then the second, ... |
/// | `Option` of these | `None` first |
/// | tuples of these | by the first part, then the second, ... |
///
/// A type of your own becomes a key with [`OwnKey`](crate::OwnKey).
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a key type",
    note = "keys are integers of a fixed size (`u64`, not `usize`), floats, bool, char, arrays of these, String, Vec<u8>, and Option and tuples of them",
    note = "implement `OwnKey` for your own type",
    note = "a transaction takes a `FixedMap` with such keys as `&map.as_map()`, and each key as `&PlainKey(key)`"
)]
pub trait Key: AsKey<Self> + Sized {
    /// Name stored with the map and compared when the map is opened again.
    fn type_name() -> String;

    /// Encoded size of every value; `None` if it varies.
    const LEN: Option<usize> = None;

    /// Decodes a value from the front of `bytes` and advances `bytes` past it.
    ///
    /// # Errors
    /// [`Malformed`] if `bytes` do not start with a valid value.
    fn read(bytes: &mut &[u8], place: Place) -> Result<Self, Malformed>;

    /// Decodes a value that takes up all of `bytes`.
    ///
    /// # Errors
    /// [`Malformed`].
    #[inline]
    fn of_bytes(mut bytes: &[u8]) -> Result<Self, Malformed> {
        let value = Self::read(&mut bytes, Place::Last)?;
        match bytes.len() {
            0 => Ok(value),
            left => Err(too_long(Self::type_name, left)),
        }
    }
}

/// A type that is accepted in place of a key of type `K`: `K` itself, `str` for `String`, or `[u8]` for `Vec<u8>`.
/// These borrowed forms also work inside tuples.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a key of a map with keys `{K}`",
    label = "expected `&{K}`"
)]
pub trait AsKey<K: ?Sized> {
    /// Appends the encoded key.
    fn write(&self, out: &mut Vec<u8>, place: Place);

    /// Calls `f` with the encoded key.
    #[inline]
    fn lend<T>(&self, f: impl FnOnce(&[u8]) -> T) -> T {
        // The thread's buffer is not available in a nested call or while the thread ends. In those cases a new buffer
        // is allocated.
        let mut bytes = ROOM.try_with(Cell::take).unwrap_or_default();
        bytes.clear();
        self.write(&mut bytes, Place::Last);
        let answer = f(&bytes);
        let _ = ROOM.try_with(|room| room.set(bytes));
        answer
    }

    /// Returns the encoded key.
    fn to_bytes(&self) -> Vec<u8> {
        self.lend(<[u8]>::to_vec)
    }
}

thread_local! {
    /// Buffer for encoded keys, reused by the thread.
    static ROOM: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Sum of the encoded lengths of a key's fields; `None` if any length varies.
pub(crate) const fn len_of_all(parts: &[Option<usize>]) -> Option<usize> {
    let (mut sum, mut at) = (0, 0);
    while at < parts.len() {
        match parts[at] {
            Some(len) => sum += len,
            None => return None,
        }
        at += 1;
    }
    Some(sum)
}

// These keep the formatting out of the decoders, which are then small enough to be inlined.
#[cold]
fn too_long(expected: fn() -> String, left: usize) -> Malformed {
    Malformed::new(expected(), format!("{left} bytes too many"))
}

#[cold]
fn too_short(expected: impl FnOnce() -> String, len: usize, needed: usize) -> Malformed {
    Malformed::new(expected(), format!("{len} bytes where {needed} are needed"))
}

/// Removes the first `N` bytes from `bytes` and returns them.
#[inline]
pub(crate) fn take<const N: usize>(
    bytes: &mut &[u8],
    expected: impl FnOnce() -> String,
) -> Result<[u8; N], Malformed> {
    match bytes.split_first_chunk::<N>() {
        Some((first, rest)) => {
            *bytes = rest;
            Ok(*first)
        }
        None => Err(too_short(expected, bytes.len(), N)),
    }
}
