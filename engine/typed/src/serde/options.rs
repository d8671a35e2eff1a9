//! Refuses values that could not be decoded again. MessagePack encodes `Some(None)` and `Some(())` like `None`, and the
//! decoder limits the depth of nesting.

use serde::Serialize;
use serde::ser::{
    Error, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant, Serializer,
};

/// Maximum nesting depth of lists, maps and structs: one less than rmp-serde's default limit.
const LEVELS_MAX: u16 = 1023;

/// Serializes a value as it is, or fails if it could not be read again.
pub struct Readable<'a, T: ?Sized> {
    value: &'a T,
    /// Remaining levels of nesting.
    levels: u16,
}

impl<'a, T: ?Sized> Readable<'a, T> {
    pub const fn new(value: &'a T) -> Self {
        Self { value, levels: LEVELS_MAX }
    }
}

impl<T: Serialize + ?Sized> Serialize for Readable<'_, T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.value.serialize(Checked { inner: serializer, is_some: false, levels: self.levels })
    }
}

/// The value inside a `Some`.
struct Inside<'a, T: ?Sized>(Readable<'a, T>);

impl<T: Serialize + ?Sized> Serialize for Inside<'_, T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Readable { value, levels } = self.0;
        value.serialize(Checked { inner: serializer, is_some: true, levels })
    }
}

/// A serializer that forwards to `inner`, and wraps nested values so that they are checked too.
struct Checked<S> {
    inner: S,
    /// The value is directly inside a `Some`.
    is_some: bool,
    /// Remaining levels of nesting.
    levels: u16,
}

impl<S: Serializer> Checked<S> {
    fn nil(&self) -> Result<(), S::Error> {
        match self.is_some {
            false => Ok(()),
            true => Err(S::Error::custom(
                "it has Some(None) or Some(()), which would be read as None; use an enum instead",
            )),
        }
    }

    const fn same<'a, T: ?Sized>(&self, value: &'a T) -> Readable<'a, T> {
        Readable { value, levels: self.levels }
    }

    /// Begins a compound value. Its parts are one level deeper.
    fn parts<C>(
        self,
        begin: impl FnOnce(S) -> Result<C, S::Error>,
    ) -> Result<Checked<C>, S::Error> {
        let too_deep =
            || S::Error::custom(format!("it is nested more than {LEVELS_MAX} levels deep"));
        let levels = self.levels.checked_sub(1).ok_or_else(too_deep)?;
        Ok(Checked { inner: begin(self.inner)?, is_some: false, levels })
    }
}

macro_rules! pass_on {
    ($($method:ident($type:ty)),*) => {
        $(fn $method(self, value: $type) -> Result<S::Ok, S::Error> {
            self.inner.$method(value)
        })*
    };
}

impl<S: Serializer> Serializer for Checked<S> {
    type Ok = S::Ok;
    type Error = S::Error;
    type SerializeSeq = Checked<S::SerializeSeq>;
    type SerializeTuple = Checked<S::SerializeTuple>;
    type SerializeTupleStruct = Checked<S::SerializeTupleStruct>;
    type SerializeTupleVariant = Checked<S::SerializeTupleVariant>;
    type SerializeMap = Checked<S::SerializeMap>;
    type SerializeStruct = Checked<S::SerializeStruct>;
    type SerializeStructVariant = Checked<S::SerializeStructVariant>;

    pass_on!(
        serialize_bool(bool),
        serialize_i8(i8),
        serialize_i16(i16),
        serialize_i32(i32),
        serialize_i64(i64),
        serialize_i128(i128),
        serialize_u8(u8),
        serialize_u16(u16),
        serialize_u32(u32),
        serialize_u64(u64),
        serialize_u128(u128),
        serialize_f32(f32),
        serialize_f64(f64),
        serialize_char(char),
        serialize_str(&str),
        serialize_bytes(&[u8])
    );

    fn serialize_none(self) -> Result<S::Ok, S::Error> {
        self.nil()?;
        self.inner.serialize_none()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<S::Ok, S::Error> {
        let inside = Inside(self.same(value));
        self.inner.serialize_some(&inside)
    }

    fn serialize_unit(self) -> Result<S::Ok, S::Error> {
        self.nil()?;
        self.inner.serialize_unit()
    }

    fn serialize_unit_struct(self, name: &'static str) -> Result<S::Ok, S::Error> {
        self.inner.serialize_unit_struct(name)
    }

    fn serialize_unit_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
    ) -> Result<S::Ok, S::Error> {
        self.inner.serialize_unit_variant(name, index, variant)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        let same = self.same(value);
        match self.is_some {
            false => self.inner.serialize_newtype_struct(name, &same),
            true => self.inner.serialize_newtype_struct(name, &Inside(same)),
        }
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        let same = self.same(value);
        self.inner.serialize_newtype_variant(name, index, variant, &same)
    }

    fn serialize_seq(self, len: Option<usize>) -> Result<Self::SerializeSeq, S::Error> {
        self.parts(|inner| inner.serialize_seq(len))
    }

    fn serialize_tuple(self, len: usize) -> Result<Self::SerializeTuple, S::Error> {
        self.parts(|inner| inner.serialize_tuple(len))
    }

    fn serialize_tuple_struct(
        self,
        name: &'static str,
        len: usize,
    ) -> Result<Self::SerializeTupleStruct, S::Error> {
        self.parts(|inner| inner.serialize_tuple_struct(name, len))
    }

    fn serialize_tuple_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Self::SerializeTupleVariant, S::Error> {
        self.parts(|inner| inner.serialize_tuple_variant(name, index, variant, len))
    }

    fn serialize_map(self, len: Option<usize>) -> Result<Self::SerializeMap, S::Error> {
        self.parts(|inner| inner.serialize_map(len))
    }

    fn serialize_struct(
        self,
        name: &'static str,
        len: usize,
    ) -> Result<Self::SerializeStruct, S::Error> {
        self.parts(|inner| inner.serialize_struct(name, len))
    }

    fn serialize_struct_variant(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Self::SerializeStructVariant, S::Error> {
        self.parts(|inner| inner.serialize_struct_variant(name, index, variant, len))
    }

    fn is_human_readable(&self) -> bool {
        self.inner.is_human_readable()
    }
}

macro_rules! wrap_parts {
    ($($compound:ident: $($method:ident($($name:ident)?)),+;)*) => {
        $(impl<C: $compound> $compound for Checked<C> {
            type Ok = C::Ok;
            type Error = C::Error;

            $(fn $method<T: Serialize + ?Sized>(
                &mut self,
                $($name: &'static str,)?
                part: &T,
            ) -> Result<(), C::Error> {
                self.inner.$method($($name,)? &Readable { value: part, levels: self.levels })
            })+

            fn end(self) -> Result<C::Ok, C::Error> {
                self.inner.end()
            }
        })*
    };
}

wrap_parts!(
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key(), serialize_value();
    SerializeStruct: serialize_field(name);
    SerializeStructVariant: serialize_field(name);
);
