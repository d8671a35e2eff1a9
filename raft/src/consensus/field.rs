//! Encoding of the messages between members. One table per type declares both directions, with [`fields`] or [`kinds`].
//!
//! Numbers are little-endian. Bytes, texts, lists and maps begin with their length as a `u32`.

use bytes::Bytes;
use slotcask_format::Reason;
use slotcask_format::bytes::Reader;
use std::collections::BTreeMap;

/// Receives encoded bytes: a vector stores them, and a number counts them.
pub(crate) trait Sink {
    fn put(&mut self, bytes: &[u8]);
}

impl Sink for Vec<u8> {
    fn put(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }
}

impl Sink for usize {
    fn put(&mut self, bytes: &[u8]) {
        *self += bytes.len();
    }
}

/// A message, or a part of one.
pub(crate) trait Field: Sized {
    fn write(&self, out: &mut impl Sink);

    fn read(reader: &mut Reader<'_>) -> Result<Self, Reason>;

    #[cfg(feature = "cluster")]
    fn encoded_len(&self) -> usize {
        let mut len = 0;
        self.write(&mut len);
        len
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.write(&mut out);
        out
    }

    /// Reads a whole frame.
    fn decode(frame: &[u8]) -> Result<Self, Reason> {
        let mut reader = Reader::new(frame);
        let value = Self::read(&mut reader)?;
        reader.finish().map(|()| value)
    }
}

/// Implements [`Field`] with the bodies of its two methods.
macro_rules! field {
    ($(<$($of:ident),+> for)? [$type:ty], |$value:pat_param, $out:ident| $write:expr, |$reader:ident| $read:expr) => {
        impl<$($($of: Field),+)?> Field for $type {
            fn write(&self, $out: &mut impl $crate::consensus::field::Sink) {
                let $value = self;
                $write;
            }

            fn read($reader: &mut slotcask_format::bytes::Reader<'_>) -> Result<Self, slotcask_format::Reason> {
                $read
            }
        }
    };
}

/// Encodes structs as their fields, in the given order.
macro_rules! fields {
    ($($type:ty { $($field:ident),+ })+) => {$(
        $crate::consensus::field::field!([$type], |it, out| { $(it.$field.write(out);)+ }, |reader| {
            Ok(Self { $($field: Field::read(reader)?),+ })
        });
    )+};
}

/// Encodes an enum as the byte of its kind, and then its fields in the given order. A flag after `;` is implied by the
/// kind. The variant after `else` holds a value that writes its own kind. `$what` names the type in errors.
macro_rules! kinds {
    ($type:ty, $what:literal: $(
        $kind:literal => $variant:ident $(($($item:ident),+))? $({ $($field:ident),+ $(; $flag:ident: $set:literal)? })?,
    )+ $(else $other:ident)?) => {
        $crate::consensus::field::field!([$type], |it, out| match it {
            $(Self::$variant $(($($item),+))? $({ $($field),+ $(, $flag: $set)? })? => {
                <[u8; 1]>::write(&[$kind], out);
                $($($item.write(out);)+)? $($($field.write(out);)+)?
            })+
            $(Self::$other(other) => other.write(out),)?
        }, |reader| {
            let _kinds = [$($kind),+];
            $(if !_kinds.contains(&reader.clone().u8()?) {
                return Field::read(reader).map(Self::$other);
            })?
            match reader.u8()? {
                $($kind => {
                    $($(let $item = Field::read(reader)?;)+)? $($(let $field = Field::read(reader)?;)+)?
                    Ok(Self::$variant $(($($item),+))? $({ $($field),+ $(, $flag: $set)? })?)
                })+
                found => Err(slotcask_format::Reason::Unknown { what: $what, found: found.into() }),
            }
        });
    };
}

pub(crate) use {field, fields, kinds};

impl<const N: usize> Field for [u8; N] {
    fn write(&self, out: &mut impl Sink) {
        out.put(self);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Reason> {
        reader.array()
    }
}

/// Writes the length of bytes, a list or a map.
pub(crate) fn write_len(len: usize, out: &mut impl Sink) {
    u32::try_from(len).expect("a field is shorter than 4 GiB").write(out);
}

fn write_bytes(bytes: &[u8], out: &mut impl Sink) {
    write_len(bytes.len(), out);
    out.put(bytes);
}

/// Reads a list or a map. Memory grows with the items that were read, not with their announced number.
fn read_items<T: Field, C: FromIterator<T>>(reader: &mut Reader<'_>) -> Result<C, Reason> {
    (0..reader.count("items", 1)?).map(|_| T::read(reader)).collect()
}

field!([bool], |it, out| out.put(&[u8::from(*it)]), |reader| Ok(reader.u8()? != 0));
field!([u32], |it, out| out.put(&it.to_le_bytes()), |reader| reader.u32());
field!([u64], |it, out| out.put(&it.to_le_bytes()), |reader| reader.u64());
field!([u128], |it, out| out.put(&it.to_le_bytes()), |reader| reader
    .array()
    .map(Self::from_le_bytes));
field!([Vec<u8>], |it, out| write_bytes(it, out), |reader| reader.bytes().map(<[u8]>::to_vec));
field!([Bytes], |it, out| write_bytes(it, out), |reader| reader.bytes().map(Self::copy_from_slice));
field!([String], |it, out| write_bytes(it.as_bytes(), out), |reader| {
    Ok(Self::from_utf8_lossy(reader.bytes()?).into_owned())
});
field!(<A, B> for [(A, B)], |(a, b), out| { a.write(out); b.write(out) }, |reader| {
    Ok((A::read(reader)?, B::read(reader)?))
});
field!(<T> for [Vec<T>], |items, out| {
    write_len(items.len(), out);
    items.iter().for_each(|item| item.write(out))
}, |reader| read_items::<T, _>(reader));

impl<K: Field + Ord, V: Field> Field for BTreeMap<K, V> {
    fn write(&self, out: &mut impl Sink) {
        write_len(self.len(), out);
        for (key, value) in self {
            key.write(out);
            value.write(out);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Reason> {
        read_items::<(K, V), _>(reader)
    }
}
