//! Keys and values with a fixed memory layout.

use crate::key::{AsKey, Key, Malformed, Place};
use crate::names::short_name;
use crate::value::{AsValue, Value};
use std::marker::PhantomData;
use zerocopy::{FromBytes, Immutable, IntoBytes};

/// Values of type `T`, stored in their memory layout: `map::<u64, Plain<Point>>`, then `put(&1, &point)`.
///
/// `T` must have `#[repr(C)]` and derive zerocopy's `FromBytes`, `IntoBytes` and `Immutable`. If the name or size of
/// `T` changes, for example because a field is added, opening the map fails. Other changes of the layout are not
/// detected.
#[derive(Debug)]
pub struct Plain<T>(PhantomData<fn() -> T>);

impl<T: FromBytes + IntoBytes + Immutable> Value for Plain<T> {
    type Item = T;
    const VALUE_LEN: Option<usize> = Some(size_of::<T>());

    fn value_name() -> String {
        format!("Plain<{}> of {} bytes", short_name::<T>(), size_of::<T>())
    }

    fn of_value(bytes: &[u8]) -> Result<T, Malformed> {
        T::read_from_bytes(bytes).map_err(|_| {
            Malformed::new(<Self as Value>::value_name(), format!("{} bytes", bytes.len()))
        })
    }
}

impl<T: FromBytes + IntoBytes + Immutable> AsValue<Plain<T>> for T {
    fn lend_value<R>(&self, f: impl FnOnce(&[u8]) -> R) -> Result<R, Malformed> {
        Ok(f(self.as_bytes()))
    }
}

/// A key that is stored in its memory layout, as the keys of a `FixedMap` are: `prices.as_map().get(&PlainKey(7))`.
///
/// Unlike other keys, it sorts by these bytes and not by its value: as a `u32`, 256 sorts before 1.
// A bare `T` cannot stand for this key. With a second `AsKey` for numbers, `7_u64.to_bytes()` would be ambiguous.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct PlainKey<T>(pub T);

impl<T: IntoBytes + Immutable> AsKey<Self> for PlainKey<T> {
    fn write(&self, out: &mut Vec<u8>, _: Place) {
        out.extend_from_slice(self.0.as_bytes());
    }

    #[inline]
    fn lend<R>(&self, f: impl FnOnce(&[u8]) -> R) -> R {
        f(self.0.as_bytes())
    }
}

impl<T: FromBytes + IntoBytes + Immutable> Key for PlainKey<T> {
    const LEN: Option<usize> = Some(size_of::<T>());

    fn type_name() -> String {
        Plain::<T>::value_name()
    }

    fn read(bytes: &mut &[u8], _: Place) -> Result<Self, Malformed> {
        let (key, rest) = bytes.split_at(size_of::<T>().min(bytes.len()));
        *bytes = rest;
        Plain::of_value(key).map(Self)
    }
}
