//! Numbers, `bool`, `char` and arrays of them as keys, in big endian so that the bytes sort like the values.
#![expect(clippy::big_endian_bytes, reason = "the most significant byte decides the order")]

use crate::key::{AsKey, Key, Malformed, Place, take};

/// `$flip` maps a value to an unsigned integer with the same order; `$back` is its inverse.
macro_rules! number {
    ($($type:ty, $bits:ty, $flip:expr, $back:expr;)*) => {$(
        impl AsKey<$type> for $type {
            #[inline]
            fn write(&self, out: &mut Vec<u8>, _: Place) {
                AsKey::<$type>::lend(self, |bytes| out.extend_from_slice(bytes));
            }

            #[inline]
            fn lend<T>(&self, f: impl FnOnce(&[u8]) -> T) -> T {
                let bits: $bits = $flip(*self);
                f(&bits.to_be_bytes())
            }
        }

        impl Key for $type {
            const LEN: Option<usize> = Some(size_of::<$bits>());

            fn type_name() -> String {
                stringify!($type).to_owned()
            }

            #[inline]
            fn read(bytes: &mut &[u8], _: Place) -> Result<Self, Malformed> {
                let bits = <$bits>::from_be_bytes(take(bytes, Self::type_name)?);
                Ok($back(bits))
            }
        }
    )*};
}

macro_rules! unsigned {
    ($($type:ty)*) => { number!($($type, $type, |value| value, |bits| bits;)*); };
}

macro_rules! signed {
    ($($type:ty, $bits:ty;)*) => {
        number!($(
            $type, $bits,
            |value: $type| value.cast_unsigned() ^ (1 << (<$bits>::BITS - 1)),
            |bits: $bits| (bits ^ (1 << (<$bits>::BITS - 1))).cast_signed();
        )*);
    };
}

/// Negative floats have all bits flipped, because their magnitude sorts in reverse. Other floats have only the sign bit
/// flipped.
macro_rules! float {
    ($($type:ty, $bits:ty;)*) => {
        number!($(
            $type, $bits,
            |value: $type| {
                let (bits, sign) = (value.to_bits(), 1 << (<$bits>::BITS - 1));
                if bits & sign == 0 { bits | sign } else { !bits }
            },
            |bits: $bits| {
                let sign = 1 << (<$bits>::BITS - 1);
                <$type>::from_bits(if bits & sign == 0 { !bits } else { bits ^ sign })
            };
        )*);
    };
}

unsigned!(u8 u16 u32 u64 u128);
signed!(i8, u8; i16, u16; i32, u32; i64, u64; i128, u128;);
float!(f32, u32; f64, u64;);

/// Arrays sort by their first element, then the second, ... Arrays of `u8` are implemented in `text`.
macro_rules! arrays {
    ($($type:ty)*) => {$(
        impl<const N: usize> AsKey<Self> for [$type; N] {
            fn write(&self, out: &mut Vec<u8>, place: Place) {
                self.iter().for_each(|value| value.write(out, place));
            }
        }

        impl<const N: usize> Key for [$type; N] {
            const LEN: Option<usize> = Some(size_of::<Self>());

            fn type_name() -> String {
                format!("[{}; {N}]", stringify!($type))
            }

            fn read(bytes: &mut &[u8], place: Place) -> Result<Self, Malformed> {
                let mut values = [<$type>::default(); N];
                for value in &mut values {
                    *value = <$type>::read(bytes, place)?;
                }
                Ok(values)
            }
        }
    )*};
}

arrays!(u16 u32 u64 u128 i8 i16 i32 i64 i128 f32 f64 bool char);

impl AsKey<Self> for bool {
    fn write(&self, out: &mut Vec<u8>, _: Place) {
        out.push(u8::from(*self));
    }
}

impl Key for bool {
    const LEN: Option<usize> = Some(1);

    fn type_name() -> String {
        "bool".to_owned()
    }

    fn read(bytes: &mut &[u8], _: Place) -> Result<Self, Malformed> {
        match take(bytes, Self::type_name)? {
            [0] => Ok(false),
            [1] => Ok(true),
            [other] => Err(Malformed::new("bool", format!("a byte {other:#04x}"))),
        }
    }
}

impl AsKey<Self> for char {
    fn write(&self, out: &mut Vec<u8>, place: Place) {
        u32::from(*self).write(out, place);
    }
}

impl Key for char {
    const LEN: Option<usize> = Some(4);

    fn type_name() -> String {
        "char".to_owned()
    }

    fn read(bytes: &mut &[u8], _: Place) -> Result<Self, Malformed> {
        let number = u32::from_be_bytes(take(bytes, Self::type_name)?);
        let none = || Malformed::new("char", format!("no character has the number {number:#x}"));
        Self::from_u32(number).ok_or_else(none)
    }
}
