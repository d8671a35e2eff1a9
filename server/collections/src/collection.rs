//! The operations that all types share: opening, finishing and checking.

use crate::encoding::Input;
use crate::error::{Result, require};
use crate::parts::{Census, Extent, Parts, Source, Summary};
use crate::{Hash, List, LongString, Set, SortedSet, Stream};
use std::collections::BTreeMap;
use std::rc::Rc;

/// The type of a head. The numbers are stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants are the names of types")]
pub enum Kind {
    Hash = 0x40,
    Set = 0x41,
    SortedSet = 0x42,
    List = 0x43,
    LongString = 0x44,
    Stream = 0x45,
}

impl Kind {
    /// All types.
    pub const ALL: &[Self] =
        &[Self::Hash, Self::Set, Self::SortedSet, Self::List, Self::LongString, Self::Stream];

    /// The number of a hash with fields that expire.
    pub const TIMED_HASH: u8 = 0x46;

    /// Returns the type with a number.
    #[must_use]
    pub fn of(tag: u8) -> Option<Self> {
        let tag = if tag == Self::TIMED_HASH { Self::Hash as u8 } else { tag };
        Self::ALL.iter().copied().find(|kind| *kind as u8 == tag)
    }

    /// The name of the type in Redis.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Hash => "hash",
            Self::Set => "set",
            Self::SortedSet => "zset",
            Self::List => "list",
            Self::LongString => "string",
            Self::Stream => "stream",
        }
    }

    /// Opens a head of this type, and runs [`Collection::check`].
    pub fn check(self, source: Rc<dyn Source>, head: &[u8]) -> Result<Census> {
        match self {
            Self::Hash => Hash::open(source, head)?.check(),
            Self::Set => Set::open(source, head)?.check(),
            Self::SortedSet => SortedSet::open(source, head)?.check(),
            Self::List => List::open(source, head)?.check(),
            Self::LongString => LongString::open(source, head)?.check(),
            Self::Stream => Stream::open(source, head)?.check(),
        }
    }
}

/// The rows to store for a changed collection, besides its head.
#[derive(Debug)]
pub struct Finished {
    /// Id and bounds of the parts.
    pub summary: Summary,
    /// The bounds before the change; `None` if the id is new.
    pub before: Option<Extent>,
    /// The changed parts by number, and `None` for deleted ones.
    pub parts: BTreeMap<u32, Option<Vec<u8>>>,
}

/// A type of collection. Types implement the first six methods, and callers use the others.
pub trait Collection: Sized {
    /// The type.
    const KIND: Kind;

    /// Creates a collection without elements.
    fn empty(parts: Parts) -> Self;

    /// Reads the type's own fields of a head.
    fn decode(parts: Parts, input: &mut Input<'_>) -> Result<Self>;

    /// Appends the type's own fields to a head.
    fn encode(&self, head: &mut Vec<u8>);

    /// The parts.
    fn parts(&mut self) -> &mut Parts;

    /// Returns whether the key of this collection should be deleted.
    fn is_gone(&self) -> bool;

    /// Reads each part with [`Parts::reach`], and verifies all counts and orders.
    fn check_elements(&self, census: &mut Census) -> Result<()>;

    /// Moves elements from the head into parts, although they fit. Later changes may bring them back. The collection must be
    /// allowed to have parts. No-op for streams and strings.
    fn shorten_head(&mut self) -> Result<()> {
        Ok(())
    }

    /// The number under which the head must be stored.
    fn tag(&self) -> u8 {
        Self::KIND as u8
    }

    /// Hides the elements that have expired by this time, in milliseconds since 1970. Only hashes have such elements.
    fn set_time(&mut self, _now_ms: u64) -> Result<()> {
        Ok(())
    }

    /// Creates a collection without elements.
    fn new(source: Rc<dyn Source>) -> Self {
        Self::empty(Parts::new(source))
    }

    /// Opens a stored collection.
    fn open(source: Rc<dyn Source>, head: &[u8]) -> Result<Self> {
        let mut input = Input(head);
        let collection = Self::decode(Parts::decode(source, &mut input)?, &mut input)?;
        require(input.0.is_empty(), "a head is too long")?;
        Ok(collection)
    }

    /// Appends the new head to `head`. Store it after the parts, and all of them atomically.
    fn finish(mut self, head: &mut Vec<u8>) -> Finished {
        let parts = self.parts();
        let before = (parts.summary.id != 0).then_some(parts.stored);
        let (changed, summary) = (parts.finish(head), parts.summary);
        self.encode(head);
        Finished { summary, before, parts: changed }
    }

    /// Verifies the whole collection. Returns the numbers of its parts; other parts with its id are orphans.
    fn check(&mut self) -> Result<Census> {
        let mut census = Census::default();
        require(!self.is_gone(), "a collection is empty")?;
        self.check_elements(&mut census)?;
        self.parts().check(&mut census)?;
        Ok(census)
    }
}
