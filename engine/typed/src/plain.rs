//! Values with a fixed memory layout.

use crate::key::Malformed;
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
