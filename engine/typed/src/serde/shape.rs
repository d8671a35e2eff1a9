//! Compares values that need not implement `PartialEq`, by the types that `Serialize` reports for their parts.
//!
//! The *path* of a part is a hash of the fields and variants that lead to it. All items of a list or map have one path,
//! and their hashes are added, so the order of a hash map does not matter.

use super::{Reason, reason};
use serde::Serialize;
use serde::ser::{
    SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant, Serializer,
};
use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt::Display;

/// Maximum nesting depth of lists, maps and structs: one less than rmp-serde's default limit.
const LEVELS_MAX: u16 = 1023;
/// Most bytes that MessagePack puts before a string, list or map.
const HEADER: usize = 5;

type Done = Result<(), Reason>;
type Name = &'static str;

/// A summary of a value.
#[derive(Default)]
pub struct Shape<S = u64> {
    pub types: S,
    /// Hash of the numbers, and of the lengths and ends of the strings.
    pub contents: u64,
    /// Hash of the contents of the parts that have a compact and a human-readable form; 0 without such parts.
    pub dual: u64,
    /// Estimate of the encoded size in bytes.
    pub size: usize,
}

impl Shape {
    /// Refuses `Some(None)`, `Some(())`, and values that are nested too deeply.
    #[inline]
    pub fn of<T: Serialize>(value: &T) -> Result<Self, Reason> {
        walk(value)
    }

    pub const fn is_like(&self, other: &Self) -> bool {
        self.types == other.types && self.contents == other.contents
    }
}

#[inline]
fn walk<S: Types, T: Serialize>(value: &T) -> Result<Shape<S>, Reason> {
    let (mut shape, is_dual) = (Shape::default(), Cell::new(false));
    value.serialize(Part {
        shape: &mut shape,
        path: 0,
        levels: LEVELS_MAX,
        is_some: false,
        is_dual,
    })?;
    Ok(shape)
}

/// Returns false if a part was read as another type, or a skipped field has gained a value. The number of parts at a
/// path may differ: only the type's own code shortens a list, or resets an option or a tagged variant.
#[cold]
pub fn have_same_types<T: Serialize>(written: &T, read: &T) -> Result<bool, Reason> {
    let (written, read): (ByPath, ByPath) = (walk(written)?.types, walk(read)?.types);
    let mut pairs = written.iter().filter_map(|(path, old)| Some((old, read.get(path)?)));
    Ok(!pairs.any(|(old, new)| {
        old.count == new.count && old.kinds != new.kinds
            || new.skipped < old.skipped && new.count > old.count
    }))
}

/// Collects the types of parts.
trait Types: Default {
    fn note(&mut self, path: u64, kind: u64);

    fn note_skipped(&mut self, _path: u64) {}
}

impl Types for u64 {
    #[inline]
    fn note(&mut self, path: u64, kind: u64) {
        *self = self.wrapping_add(mix(path, kind));
    }
}

type ByPath = BTreeMap<u64, AtPath>;

#[derive(Default)]
struct AtPath {
    count: usize,
    skipped: usize,
    kinds: u64,
}

impl Types for ByPath {
    fn note(&mut self, path: u64, kind: u64) {
        let at = self.entry(path).or_default();
        at.count += 1;
        at.kinds.note(path, kind);
    }

    fn note_skipped(&mut self, path: u64) {
        self.entry(path).or_default().skipped += 1;
    }
}

#[inline]
const fn mix(hash: u64, word: u64) -> u64 {
    let product = (!hash.rotate_left(23) ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    product ^ product >> 32
}

/// Simple enough that the compiler computes it for names.
#[inline]
fn hash(bytes: impl AsRef<[u8]>) -> u64 {
    bytes.as_ref().iter().fold(0, |hash, byte| mix(hash, u64::from(*byte)))
}

/// Hashes the length and up to 8 bytes at each end, so a long string costs no more than a short one.
#[inline]
fn sample(bytes: &[u8]) -> u64 {
    let ends = match bytes.first_chunk().zip(bytes.last_chunk()) {
        Some((first, last)) => mix(u64::from_le_bytes(*first), u64::from_le_bytes(*last)),
        None => bytes.iter().fold(0, |word, byte| (word | u64::from(*byte)) << 8),
    };
    ends ^ bytes.len() as u64
}

/// The serializer of one part.
struct Part<'a, S> {
    shape: &'a mut Shape<S>,
    path: u64,
    /// Remaining levels of nesting.
    levels: u16,
    /// The part is directly inside a `Some`.
    is_some: bool,
    /// This part, or one around it, has asked which form to write.
    is_dual: Cell<bool>,
}

impl<'a, S: Types> Part<'a, S> {
    #[inline]
    fn note(&mut self, kind: u64, size: usize, content: &[u8]) -> Done {
        self.shape.types.note(self.path, kind);
        self.shape.size += size;
        self.shape.contents =
            self.shape.contents.wrapping_add(sample(content).wrapping_mul(self.path | 1));
        if self.is_dual.get() {
            self.shape.dual.note(self.path, hash(content));
        }
        Ok(())
    }

    #[inline]
    fn nil(mut self, kind: u64) -> Done {
        if self.is_some {
            return Err(reason(
                "it has Some(None) or Some(()), which would be read as None; use an enum instead",
            ));
        }
        self.note(kind, 1, &[])
    }

    #[inline]
    fn below(&mut self, step: u64) -> Part<'_, S> {
        let (path, is_dual) = (mix(self.path, step), self.is_dual.clone());
        Part { shape: self.shape, path, levels: self.levels, is_some: false, is_dual }
    }

    /// Enters a variant. Its index counts as a type, because two variants may have one name.
    #[inline]
    fn variant(mut self, name: Name, index: u32, variant: Name) -> Result<Self, Reason> {
        self.note(hash(name), HEADER + variant.len(), &[])?;
        self.path = mix(self.path, hash(variant));
        self.note(index.into(), 0, &[])?;
        Ok(Self { is_some: false, ..self })
    }

    #[inline]
    fn parts(self, kind: u64, is_fixed: bool) -> Result<Parts<'a, S>, Reason> {
        let too_deep = || reason(format_args!("it is nested more than {LEVELS_MAX} levels deep"));
        let levels = self.levels.checked_sub(1).ok_or_else(too_deep)?;
        Ok(Parts { whole: Self { levels, ..self }, kind, is_fixed })
    }
}

macro_rules! numbers {
    ($($method:ident($type:ty))*) => {
        $(#[inline]
        fn $method(mut self, value: $type) -> Done {
            self.note(hash(stringify!($type)), 1 + size_of::<$type>(), &value.to_le_bytes())
        })*
    };
}

impl<'a, S: Types> Serializer for Part<'a, S> {
    type Ok = ();
    type Error = Reason;
    type SerializeSeq = Parts<'a, S>;
    type SerializeTuple = Parts<'a, S>;
    type SerializeTupleStruct = Parts<'a, S>;
    type SerializeTupleVariant = Parts<'a, S>;
    type SerializeMap = Parts<'a, S>;
    type SerializeStruct = Parts<'a, S>;
    type SerializeStructVariant = Parts<'a, S>;

    numbers! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_f32(f32) serialize_f64(f64)
    }

    fn serialize_bool(mut self, value: bool) -> Done {
        self.note(hash("bool"), 1, &[value.into()])
    }

    fn serialize_char(mut self, value: char) -> Done {
        self.note(hash("char"), HEADER, &u32::from(value).to_le_bytes())
    }

    #[inline]
    fn serialize_str(mut self, value: &str) -> Done {
        self.note(hash("str"), HEADER + value.len(), value.as_bytes())
    }

    fn collect_str<T: Display + ?Sized>(mut self, value: &T) -> Done {
        match self.is_dual.get() {
            true => self.serialize_str(&value.to_string()),
            // The size is that of a time or a UUID.
            false => self.note(hash("str"), 40, &[]),
        }
    }

    fn serialize_bytes(mut self, value: &[u8]) -> Done {
        self.note(hash("bytes"), HEADER + value.len(), value)
    }

    fn serialize_none(self) -> Done {
        self.nil(hash("option"))
    }

    fn serialize_some<T: Serialize + ?Sized>(mut self, value: &T) -> Done {
        self.note(hash("option"), 0, &[])?;
        value.serialize(Part { is_some: true, ..self.below(hash("option")) })
    }

    fn serialize_unit(self) -> Done {
        self.nil(hash("unit"))
    }

    fn serialize_unit_struct(mut self, name: Name) -> Done {
        self.note(hash(name), 1, &[])
    }

    #[inline]
    fn serialize_unit_variant(self, name: Name, index: u32, variant: Name) -> Done {
        self.variant(name, index, variant).map(drop)
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(mut self, name: Name, value: &T) -> Done {
        self.note(hash(name), 0, &[])?;
        value.serialize(Self { path: mix(self.path, hash(name)), ..self })
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: Name,
        index: u32,
        variant: Name,
        value: &T,
    ) -> Done {
        value.serialize(self.variant(name, index, variant)?)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Parts<'a, S>, Reason> {
        self.parts(hash("seq"), false)
    }

    /// Tells the standard sets from lists, which keep their order and their duplicates.
    #[inline]
    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Done {
        let name = std::any::type_name::<I>();
        let is_set = name.starts_with("&alloc::collections::btree::set::")
            || name.starts_with("&std::collections::hash::set::");
        let mut parts = self.parts(if is_set { hash("set") } else { hash("seq") }, false)?;
        items
            .into_iter()
            .try_for_each(|item| SerializeSeq::serialize_element(&mut parts, &item))?;
        SerializeSeq::end(parts)
    }

    fn serialize_tuple(self, _: usize) -> Result<Parts<'a, S>, Reason> {
        self.parts(hash("tuple"), true)
    }

    fn serialize_tuple_struct(self, name: Name, _: usize) -> Result<Parts<'a, S>, Reason> {
        self.parts(hash(name), true)
    }

    fn serialize_tuple_variant(
        self,
        name: Name,
        index: u32,
        variant: Name,
        len: usize,
    ) -> Result<Parts<'a, S>, Reason> {
        self.variant(name, index, variant)?.serialize_tuple(len)
    }

    /// A struct with a flattened field comes as a map of unknown length.
    fn serialize_map(self, len: Option<usize>) -> Result<Parts<'a, S>, Reason> {
        self.parts(hash("map"), len.is_none())
    }

    #[inline]
    fn serialize_struct(self, name: Name, _: usize) -> Result<Parts<'a, S>, Reason> {
        self.parts(hash(name), true)
    }

    fn serialize_struct_variant(
        self,
        name: Name,
        index: u32,
        variant: Name,
        len: usize,
    ) -> Result<Parts<'a, S>, Reason> {
        self.variant(name, index, variant)?.serialize_struct("", len)
    }

    fn is_human_readable(&self) -> bool {
        self.is_dual.set(true);
        false
    }
}

/// The serializer of a list, tuple, map or struct.
struct Parts<'a, S> {
    whole: Part<'a, S>,
    kind: u64,
    /// The number and names of the parts belong to the type.
    is_fixed: bool,
}

impl<S: Types> Parts<'_, S> {
    #[inline]
    fn next(&mut self, step: u64) -> Part<'_, S> {
        if self.is_fixed {
            self.kind = mix(self.kind, step);
        }
        self.whole.below(step)
    }
}

macro_rules! compounds {
    ($($compound:ident),+: $methods:tt) => { $(compounds!(@one $compound $methods);)+ };
    (@one $compound:ident { $($method:item)* }) => {
        impl<S: Types> $compound for Parts<'_, S> {
            type Ok = ();
            type Error = Reason;

            $(#[inline(always)] $method)*

            #[inline]
            fn end(mut self) -> Done {
                self.whole.note(self.kind, HEADER, &[])
            }
        }
    };
}

compounds!(SerializeSeq, SerializeTuple: {
    fn serialize_element<T: Serialize + ?Sized>(&mut self, part: &T) -> Done {
        part.serialize(self.next(self.kind))
    }
});

compounds!(SerializeTupleStruct, SerializeTupleVariant: {
    fn serialize_field<T: Serialize + ?Sized>(&mut self, part: &T) -> Done {
        part.serialize(self.next(self.kind))
    }
});

compounds!(SerializeMap: {
    fn serialize_key<T: Serialize + ?Sized>(&mut self, part: &T) -> Done {
        part.serialize(self.next(0))
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, part: &T) -> Done {
        part.serialize(self.next(1))
    }
});

compounds!(SerializeStruct, SerializeStructVariant: {
    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: Name, part: &T) -> Done {
        self.whole.shape.size += 2 + name.len();
        part.serialize(self.next(hash(name)))
    }

    fn skip_field(&mut self, name: Name) -> Done {
        let field = self.next(hash(name));
        field.shape.types.note_skipped(field.path);
        Ok(())
    }
});
