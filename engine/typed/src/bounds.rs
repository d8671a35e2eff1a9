//! Ranges of keys.

use crate::key::{AsKey, Place};
use std::ops::{Bound, Range, RangeFrom, RangeFull, RangeInclusive, RangeTo, RangeToInclusive};

/// A range of encoded keys.
pub type Span = (Bound<Vec<u8>>, Bound<Vec<u8>>);

/// A range of keys of type `K`: `10..20`, `"a"..="b"`, `..`, or a pair of [`Bound`]s.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a range of keys `{K}`",
    note = "give keys, not references to them: `10..20`, `\"a\"..\"b\"`"
)]
pub trait KeyRange<K> {
    /// Encodes the range.
    fn span(&self) -> Span;
}

macro_rules! range {
    ($($range:ident: $self:ident => $span:expr;)*) => {$(
        impl<K, Q: AsKey<K>> KeyRange<K> for $range<Q> {
            fn span(&$self) -> Span {
                $span
            }
        }
    )*};
}

range! {
    Range: self => (Bound::Included(self.start.to_bytes()), Bound::Excluded(self.end.to_bytes()));
    RangeInclusive: self =>
        (Bound::Included(self.start().to_bytes()), Bound::Included(self.end().to_bytes()));
    RangeFrom: self => (Bound::Included(self.start.to_bytes()), Bound::Unbounded);
    RangeTo: self => (Bound::Unbounded, Bound::Excluded(self.end.to_bytes()));
    RangeToInclusive: self => (Bound::Unbounded, Bound::Included(self.end.to_bytes()));
}

impl<K> KeyRange<K> for RangeFull {
    fn span(&self) -> Span {
        (Bound::Unbounded, Bound::Unbounded)
    }
}

impl<K, Q: AsKey<K>> KeyRange<K> for (Bound<Q>, Bound<Q>) {
    fn span(&self) -> Span {
        (self.0.as_ref().map(Q::to_bytes), self.1.as_ref().map(Q::to_bytes))
    }
}

/// A prefix of keys of type `K`: the first parts of a tuple, such as `(7,)` for `(u64, String)`, or the beginning of a
/// string.
#[diagnostic::on_unimplemented(
    message = "no key `{K}` begins with `{Self}`",
    note = "give the first parts of a tuple as a tuple, `&(7,)`, or the beginning of a text"
)]
pub trait KeyPrefix<K> {
    /// Appends the encoded prefix that all matching keys share.
    fn write_prefix(&self, out: &mut Vec<u8>);

    /// As `write_prefix`, for keys that are followed by other fields.
    #[doc(hidden)]
    fn write_inner_prefix(&self, out: &mut Vec<u8>) {
        self.write_prefix(out);
    }
}

macro_rules! text_prefix {
    ($($from:ty => $key:ty),*) => {$(
        impl KeyPrefix<$key> for $from {
            fn write_prefix(&self, out: &mut Vec<u8>) {
                AsKey::<$key>::write(self, out, Place::Last);
            }

            fn write_inner_prefix(&self, out: &mut Vec<u8>) {
                AsKey::<$key>::write(self, out, Place::Inner);
                // Without the two bytes that end the text.
                out.truncate(out.len() - 2);
            }
        }
    )*};
}

text_prefix!(str => String, &str => String, String => String);
text_prefix!([u8] => Vec<u8>, &[u8] => Vec<u8>, Vec<u8> => Vec<u8>);

impl<const N: usize> KeyPrefix<Vec<u8>> for [u8; N] {
    fn write_prefix(&self, out: &mut Vec<u8>) {
        AsKey::<Vec<u8>>::write(self, out, Place::Last);
    }

    fn write_inner_prefix(&self, out: &mut Vec<u8>) {
        self[..].write_inner_prefix(out);
    }
}

/// The range of all keys with a prefix.
pub(crate) fn prefix_span<K>(prefix: &(impl KeyPrefix<K> + ?Sized)) -> Span {
    let mut from = Vec::with_capacity(16);
    prefix.write_prefix(&mut from);
    span_of_prefix(from)
}

/// The range of all encoded keys that begin with these bytes.
#[must_use]
pub fn span_of_prefix(from: Vec<u8>) -> Span {
    // The successor of the prefix: increment its last byte that is below 255 and cut off the rest.
    let mut to = from.clone();
    while to.pop_if(|byte| *byte == u8::MAX).is_some() {}
    let end = to.last_mut().map(|byte| *byte += 1);
    (Bound::Included(from), end.map_or(Bound::Unbounded, |()| Bound::Excluded(to)))
}
