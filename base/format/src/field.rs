//! The encoding of messages between servers. One table for each type declares both directions, with
//! [`fields`](crate::fields) or [`kinds`](crate::kinds).
//!
//! Numbers are little-endian. Bytes, texts, lists and maps begin with their length as a `u32`.
//!
//! Each crate with messages has a [`Protocol`] named `Wire`, which the macros expect in scope. As a parameter of [`Field`],
//! it also lets that crate encode the types of other crates.

use crate::Reason;
use crate::bytes::Reader;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// The rules in which the readers of protocols differ. Its functions serve types that belong to all protocols, such as
/// numbers, for which the methods of [`Field`] are ambiguous.
pub trait Protocol: Sized {
    /// Refuses a flag above 1, and a text that is not UTF-8. Otherwise such a flag is set, and such a text is repaired.
    const IS_STRICT: bool;
    /// Minimum bytes of an item of any list. A list is refused at once if its announced items cannot fit.
    const ITEM_SIZE_MIN: usize;

    /// As [`Field::encode`].
    fn encode(value: &impl Field<Self>) -> Vec<u8> {
        value.encode()
    }

    /// As [`Field::decode`].
    fn decode<T: Field<Self>>(frame: &[u8]) -> Result<T, Reason> {
        T::decode(frame)
    }

    /// As [`Field::read`].
    fn read<T: Field<Self>>(reader: &mut Reader<'_>) -> Result<T, Reason> {
        T::read(reader)
    }
}

/// Receives the encoded bytes of the protocol `P`: a vector stores them, and a number counts them.
pub trait Sink<P> {
    /// Appends bytes.
    fn put(&mut self, bytes: &[u8]);
}

impl<P> Sink<P> for Vec<u8> {
    fn put(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }
}

impl<P> Sink<P> for usize {
    fn put(&mut self, bytes: &[u8]) {
        *self += bytes.len();
    }
}

/// A message of the protocol `P`, or a part of one. Reading fails with the first rule that the bytes violate.
pub trait Field<P: Protocol>: Sized {
    /// Appends the value.
    fn write(&self, out: &mut impl Sink<P>);

    /// Takes a value.
    fn read(reader: &mut Reader<'_>) -> Result<Self, Reason>;

    /// Appends a list. Panics if it has more than `u32::MAX` items.
    fn write_list(items: &[Self], out: &mut impl Sink<P>) {
        write_len(items.len(), out);
        items.iter().for_each(|item| item.write(out));
    }

    /// Takes a list. Memory grows with the items that were read, not with their announced number.
    fn read_list(reader: &mut Reader<'_>) -> Result<Vec<Self>, Reason> {
        (0..reader.count("items", P::ITEM_SIZE_MIN)?).map(|_| Self::read(reader)).collect()
    }

    /// Bytes of the encoded value.
    fn encoded_len(&self) -> usize {
        let mut len = 0;
        self.write(&mut len);
        len
    }

    /// Encodes a whole frame.
    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.write(&mut out);
        out
    }

    /// Decodes a whole frame.
    fn decode(frame: &[u8]) -> Result<Self, Reason> {
        let mut reader = Reader::new(frame);
        let value = Self::read(&mut reader)?;
        reader.finish().map(|()| value)
    }
}

/// Implements [`Field`] with the bodies of its two methods: for `Wire`, or after `for<P>` for all protocols.
#[macro_export]
macro_rules! field {
    ([$type:ty], $($bodies:tt)+) => { $crate::field!(@impl [] Wire, [$type], $($bodies)+); };
    (for<$p:ident $(, $of:ident)*> $($rest:tt)+) => {
        $crate::field!(@impl [$p: $crate::field::Protocol $(, $of: $crate::field::Field<$p>)*] $p, $($rest)+);
    };
    (@impl [$($generics:tt)*] $p:ty, [$type:ty], |$value:pat_param, $out:ident| $write:expr, |$reader:ident| $read:expr) => {
        impl<$($generics)*> $crate::field::Field<$p> for $type {
            fn write(&self, $out: &mut impl $crate::field::Sink<$p>) {
                let $value = self;
                $write;
            }

            fn read($reader: &mut $crate::bytes::Reader<'_>) -> Result<Self, $crate::Reason> {
                $read
            }
        }
    };
}

/// Encodes structs as their fields, in the given order.
#[macro_export]
macro_rules! fields {
    ($($type:ty { $($field:ident),+ })+) => {$(
        $crate::field!([$type], |it, out| { $(it.$field.write(out);)+ }, |reader| {
            Ok(Self { $($field: $crate::field::Field::<Wire>::read(reader)?),+ })
        });
    )+};
}

/// Encodes an enum as the byte of its kind, and then its fields in the given order. A flag after `;` is implied by the
/// kind. The variant after `else` holds a value that writes its own kind. `$what` names the type in errors.
#[macro_export]
macro_rules! kinds {
    ($type:ty, $what:literal: $(
        $kind:literal => $variant:ident $(($($item:ident),+))? $({ $($field:ident),+ $(; $flag:ident: $set:literal)? })?,
    )+ $(else $other:ident)?) => {
        $crate::field!([$type], |it, out| match it {
            $(Self::$variant $(($($item),+))? $({ $($field),+ $(, $flag: $set)? })? => {
                u8::write(&$kind, out);
                $($($item.write(out);)+)? $($($field.write(out);)+)?
            })+
            $(Self::$other(other) => other.write(out),)?
        }, |reader| {
            let _kinds = [$($kind),+];
            $(if !_kinds.contains(&reader.clone().u8()?) {
                return $crate::field::Field::<Wire>::read(reader).map(Self::$other);
            })?
            match reader.u8()? {
                $($kind => {
                    $($(let $item = $crate::field::Field::<Wire>::read(reader)?;)+)?
                    $($(let $field = $crate::field::Field::<Wire>::read(reader)?;)+)?
                    Ok(Self::$variant $(($($item),+))? $({ $($field),+ $(, $flag: $set)? })?)
                })+
                found => Err($crate::Reason::Unknown { what: $what, found: found.into() }),
            }
        });
    };
}

/// Writes the length of bytes, a list or a map. Panics if it exceeds `u32::MAX`.
pub fn write_len<P: Protocol>(len: usize, out: &mut impl Sink<P>) {
    u32::try_from(len).expect("a field is shorter than 4 GiB").write(out);
}

/// A list of bytes is copied as a whole.
impl<P: Protocol> Field<P> for u8 {
    fn write(&self, out: &mut impl Sink<P>) {
        out.put(&[*self]);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Reason> {
        reader.u8()
    }

    fn write_list(bytes: &[Self], out: &mut impl Sink<P>) {
        write_len(bytes.len(), out);
        out.put(bytes);
    }

    fn read_list(reader: &mut Reader<'_>) -> Result<Vec<Self>, Reason> {
        reader.bytes().map(<[Self]>::to_vec)
    }
}

field!(for<P> [u16], |it, out| out.put(&it.to_le_bytes()), |reader| reader.u16());
field!(for<P> [u32], |it, out| out.put(&it.to_le_bytes()), |reader| reader.u32());
field!(for<P> [u64], |it, out| out.put(&it.to_le_bytes()), |reader| reader.u64());
field!(for<P> [u128], |it, out| out.put(&it.to_le_bytes()), |reader| {
    reader.array().map(Self::from_le_bytes)
});
field!(for<P> [[u8; 16]], |it, out| out.put(it), |reader| reader.array());
field!(for<P> [bool], |it, out| u8::from(*it).write(out), |reader| match reader.u8()? {
    found @ 2.. if P::IS_STRICT => Err(Reason::Unknown { what: "flag", found: found.into() }),
    found => Ok(found != 0),
});
field!(for<P> [String], |it, out| u8::write_list(it.as_bytes(), out), |reader| {
    match Self::from_utf8_lossy(reader.bytes()?) {
        Cow::Owned(_) if P::IS_STRICT => Err(Reason::Unknown { what: "text", found: 0 }),
        text => Ok(text.into_owned()),
    }
});
field!(for<P, A, B> [(A, B)], |(a, b), out| { a.write(out); b.write(out) }, |reader| {
    Ok((A::read(reader)?, B::read(reader)?))
});
field!(for<P, T> [Vec<T>], |items, out| T::write_list(items, out), |reader| T::read_list(reader));

impl<P: Protocol, K: Field<P> + Ord, V: Field<P>> Field<P> for BTreeMap<K, V> {
    fn write(&self, out: &mut impl Sink<P>) {
        write_len(self.len(), out);
        for (key, value) in self {
            key.write(out);
            value.write(out);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Reason> {
        (0..reader.count("items", P::ITEM_SIZE_MIN)?).map(|_| <(K, V)>::read(reader)).collect()
    }
}
