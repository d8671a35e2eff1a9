//! Indexes as a program declares them.

use slotcask_shard::{Error, Result};
use slotcask_typed::{Key, Malformed, Place, Value};
use std::fmt::{self, Debug};

/// Maximum number of indexes that a handle declares.
const DECLARED_MAX: usize = 64;
/// Maximum number of characters of a key in an error.
const SHOWN_MAX: usize = 200;

/// An index over values `T`, with keys `I`. Declare it as a constant, and pass it to
/// [`Store::indexed_map`](crate::Store::indexed_map).
///
/// Its function returns the keys of a value: none, one or several. It must depend on nothing but the value. Whenever you
/// change it, raise the version, so that the index is built anew.
pub struct Index<T, I> {
    pub(super) name: &'static str,
    pub(super) version: u32,
    pub(super) is_unique: bool,
    pub(super) keys: fn(&T) -> Vec<I>,
}

impl<T, I> Index<T, I> {
    /// An index in which many rows may have the same key.
    pub const fn new(name: &'static str, version: u32, keys: fn(&T) -> Vec<I>) -> Self {
        Self { name, version, is_unique: false, keys }
    }

    /// An index in which one row at most has each key. A write that would break this returns `Error::Duplicate`.
    pub const fn unique(name: &'static str, version: u32, keys: fn(&T) -> Vec<I>) -> Self {
        Self { name, version, is_unique: true, keys }
    }
}

impl<T, I> Clone for Index<T, I> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<T, I> Copy for Index<T, I> {}

impl<T, I> Debug for Index<T, I> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut index = f.debug_struct("Index");
        index.field("name", &self.name).field("version", &self.version).finish_non_exhaustive()
    }
}

/// Appends an encoded key. It is encoded as if other fields followed it, so no key is a prefix of another.
pub(super) type WriteKey<'a> = &'a dyn Fn(&mut Vec<u8>);

/// Passes the keys of a value to a function.
type Encode<T> = Box<dyn Fn(&T, &mut dyn FnMut(WriteKey<'_>)) + Send + Sync>;

/// An [`Index`] over values `T`, with keys of any type.
pub trait AnyIndex<T> {
    #[doc(hidden)]
    fn erase(&self) -> (Declared, Encode<T>);
}

impl<T: 'static, I: Key + Debug + 'static> AnyIndex<T> for Index<T, I> {
    fn erase(&self) -> (Declared, Encode<T>) {
        let Self { name, version, is_unique, keys } = *self;
        let show = |mut key: &[u8]| shown(I::read(&mut key, Place::Inner));
        let encode = move |value: &T, found: &mut dyn FnMut(WriteKey<'_>)| {
            keys(value).iter().for_each(|key| found(&|out| key.write(out, Place::Inner)));
        };
        (Declared { name, version, is_unique, key_type: I::type_name(), show }, Box::new(encode))
    }
}

/// A key as the text of an error.
fn shown<K: Debug>(key: std::result::Result<K, Malformed>) -> Box<str> {
    let text = key.map_or_else(|error| format!("({error})"), |key| format!("{key:?}"));
    match text.char_indices().nth(SHOWN_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]).into(),
        None => text.into(),
    }
}

/// An index without its types.
#[derive(Debug)]
pub struct Declared {
    pub(super) name: &'static str,
    pub(super) version: u32,
    pub(super) is_unique: bool,
    pub(super) key_type: String,
    /// Prints the key that the bytes begin with.
    pub(super) show: fn(&[u8]) -> Box<str>,
}

/// Decodes a value, and passes its keys in some indexes to a function, each with the position of its index in that list.
type Keys = dyn Fn(&[u8], &[usize], &mut dyn FnMut(usize, WriteKey<'_>)) -> std::result::Result<(), Malformed>
    + Send
    + Sync;

/// The indexes of a handle.
pub(super) struct Declarations {
    pub indexes: Vec<Declared>,
    pub keys: Box<Keys>,
    /// Prints the key of a row.
    pub show_row: fn(&[u8]) -> Box<str>,
}

impl Declarations {
    pub(super) fn of<K: Key + Debug, V: Value + 'static>(
        indexes: &[&dyn AnyIndex<V::Item>],
    ) -> Result<Self> {
        let (indexes, encoders): (Vec<_>, Vec<_>) = indexes.iter().map(|it| it.erase()).unzip();
        let refuse = |reason| Err(Error::Options { option: "indexes", reason });
        if indexes.len() > DECLARED_MAX {
            return refuse(format!("a map has {DECLARED_MAX} at most"));
        }
        for (at, Declared { name, version, .. }) in indexes.iter().enumerate() {
            if indexes[..at].iter().any(|other| (other.name, other.version) == (name, *version)) {
                return refuse(format!("{name:?} is declared twice in version {version}"));
            }
        }
        let keys =
            move |value: &[u8], wanted: &[usize], found: &mut dyn FnMut(usize, WriteKey<'_>)| {
                let value = V::of_value(value)?;
                for (at, index) in wanted.iter().enumerate() {
                    encoders[*index](&value, &mut |key| found(at, key));
                }
                Ok(())
            };
        Ok(Self { indexes, keys: Box::new(keys), show_row: |key| shown(K::of_bytes(key)) })
    }

    pub(super) fn none() -> Self {
        Self {
            indexes: Vec::new(),
            keys: Box::new(|_, _, _| Ok(())),
            show_row: |key| shown(Ok(key)),
        }
    }

    /// The position of an index among the declared ones.
    pub(super) fn position(&self, name: &str, version: u32) -> Option<usize> {
        self.indexes.iter().position(|index| index.name == name && index.version == version)
    }
}
