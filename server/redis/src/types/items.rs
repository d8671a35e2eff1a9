//! Converts between stored values and the items of Redis's dumps.

use crate::error::CommandError;
use crate::keyspace::view::View;
use crate::types::value::{Items, Value};
use slotcask_collections::stream::{BlockLimits, Group, Id, Pending, Progress};
use slotcask_collections::{Collection, End, Hash, Kind, List, LongString, Set, SortedSet, Stream};
use slotcask_rdb::{self as rdb, Item};

type Result<T> = std::result::Result<T, CommandError>;

/// The origin of the parts of stored values.
pub trait Opener {
    /// Opens a head.
    fn open<C: Collection>(&self, head: &[u8]) -> Result<C>;
}

impl Opener for View<'_> {
    fn open<C: Collection>(&self, head: &[u8]) -> Result<C> {
        self.open_head(head)
    }
}

/// A value of any type.
#[derive(Debug)]
pub enum Any<'a> {
    String(&'a [u8]),
    LongString(LongString),
    ShortList(Items<'a>),
    List(List),
    Set(Set),
    SortedSet(SortedSet),
    Hash(Hash),
    Stream(Box<Stream>),
}

impl<'a> Any<'a> {
    /// Opens a stored value.
    pub fn open(parts: &impl Opener, stored: &'a [u8]) -> Result<Self> {
        Ok(match Value::decode(stored) {
            Value::String(string) => Self::String(string),
            Value::List(items) => Self::ShortList(items),
            Value::Head(Kind::LongString, head) => Self::LongString(parts.open(head)?),
            Value::Head(Kind::List, head) => Self::List(parts.open(head)?),
            Value::Head(Kind::Set, head) => Self::Set(parts.open(head)?),
            Value::Head(Kind::SortedSet, head) => Self::SortedSet(parts.open(head)?),
            Value::Head(Kind::Hash, head) => Self::Hash(parts.open(head)?),
            Value::Head(Kind::Stream, head) => Self::Stream(Box::new(parts.open(head)?)),
            Value::Unreadable(reason) => return Err(CommandError::Unreadable(reason)),
        })
    }

    /// The type in a dump, and the length as [`rdb::Writer::key`] counts it.
    pub fn shape(&self) -> (rdb::Kind, usize) {
        match self {
            Self::String(_) | Self::LongString(_) => (rdb::Kind::String, 1),
            Self::ShortList(items) => (rdb::Kind::List, items.clone().count()),
            Self::List(list) => (rdb::Kind::List, list.len()),
            Self::Set(set) => (rdb::Kind::Set, set.len()),
            Self::SortedSet(set) => (rdb::Kind::SortedSet, set.len()),
            Self::Hash(hash) => (rdb::Kind::Hash, hash.len()),
            Self::Stream(stream) => (rdb::Kind::Stream, stream.len()),
        }
    }

    /// Calls `timed` with each item and its expiry time, until it returns false.
    pub fn visit(&self, mut timed: impl FnMut(Item<'_>, Option<u64>) -> bool) -> Result<()> {
        let mut f = |item: Item<'_>| timed(item, None);
        match self {
            Self::String(string) => _ = f(Item::String(string)),
            Self::LongString(string) => {
                slotcask_io::check_memory("a long string", 3 * string.len() as u64)
                    .map_err(slotcask::Error::from)?;
                f(Item::String(&string.read(0..string.len())?));
            }
            Self::ShortList(items) => _ = items.clone().all(|item| f(Item::Element(item))),
            Self::List(list) => list.visit(0..list.len(), false, |item| f(Item::Element(item)))?,
            Self::Set(set) => set.visit(false, |member, _| f(Item::Element(member)))?,
            // Redis loads a sorted set fastest from its highest score down.
            Self::SortedSet(set) => {
                set.visit(0..set.len(), true, |member, score| f(Item::Scored(member, score)))?;
            }
            Self::Hash(hash) => {
                hash.visit_timed(true, |field, value, at| timed(Item::Field(field, value), at))?
            }
            Self::Stream(stream) => visit_stream(stream, f)?,
        }
        Ok(())
    }
}

const fn dumped(Id { ms, sequence }: Id) -> rdb::StreamId {
    rdb::StreamId { ms, sequence }
}

const fn stored(rdb::StreamId { ms, sequence }: rdb::StreamId) -> Id {
    Id { ms, sequence }
}

fn visit_stream(stream: &Stream, mut f: impl FnMut(Item<'_>) -> bool) -> Result<()> {
    let mut goes_on = true;
    stream.visit(0..stream.len(), false, |id, words| {
        goes_on = f(Item::Entry(dumped(id), &words.collect::<Vec<_>>()));
        goes_on
    })?;
    let (progress, groups) = (stream.progress(), stream.groups()?);
    let state = rdb::StreamState {
        last_id: dumped(progress.last_id),
        max_deleted_id: dumped(progress.max_deleted_id),
        entries_added: progress.entries_added,
        groups: groups.len() as u64,
    };
    if goes_on && f(Item::State(state)) {
        for group in groups {
            if !f(Item::Group(&dumped_group(stream, group)?)) {
                break;
            }
        }
    }
    Ok(())
}

fn dumped_group(stream: &Stream, group: Group) -> Result<rdb::Group> {
    let mut consumers = Vec::new();
    for consumer in stream.consumers(&group)? {
        let mut pending = Vec::new();
        stream.visit_pending((&group, Some(&consumer)), Id::MIN..=Id::MAX, false, |it| {
            let (id, delivered_at_ms) = (dumped(it.id), it.delivered_at as i64);
            pending.push(rdb::Pending { id, delivered_at_ms, deliveries: it.deliveries });
            true
        })?;
        let (seen_at_ms, active_at_ms) =
            (consumer.seen_at as i64, consumer.active_at.map_or(-1, |at| at as i64));
        consumers.push(rdb::Consumer { name: consumer.name, seen_at_ms, active_at_ms, pending });
    }
    let (last_id, entries_read) = (dumped(group.last_id), group.entries_read);
    Ok(rdb::Group { name: group.name, last_id, entries_read, consumers })
}

/// The effect of an item on a collection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Added {
    /// The item is new.
    New,
    /// The collection had a member, group or consumer with this name, and the item has updated it.
    Repeated,
    /// The item does not fit: it has another type, or an id is out of order.
    Invalid,
}

impl Added {
    const fn new_if(is_new: bool) -> Self {
        if is_new { Self::New } else { Self::Repeated }
    }

    const fn valid_if(is_valid: bool) -> Self {
        if is_valid { Self::New } else { Self::Invalid }
    }
}

/// A collection that items can be added to.
pub trait Restorable: Collection {
    /// Adds an item.
    fn add(&mut self, item: Item<'_>) -> Result<Added>;

    /// The collection, if it is a hash. Only its items may have expiry times.
    fn as_hash(&mut self) -> Option<&mut Hash> {
        None
    }

    /// Adds an item with its expiry time. An item that has expired is dropped.
    fn add_timed(&mut self, item: Item<'_>, expires_at_ms: Option<u64>) -> Result<Added> {
        match (self.as_hash(), item) {
            _ if expires_at_ms.is_none() => self.add(item),
            (Some(hash), Item::Field(field, value)) => {
                Ok(Added::new_if(hash.put_until(field, value, expires_at_ms)?))
            }
            _ => Ok(Added::Invalid),
        }
    }
}

impl Restorable for List {
    fn add(&mut self, item: Item<'_>) -> Result<Added> {
        let Item::Element(item) = item else { return Ok(Added::Invalid) };
        Ok(self.push(End::Tail, item).map(|()| Added::New)?)
    }
}

impl Restorable for Set {
    fn add(&mut self, item: Item<'_>) -> Result<Added> {
        let Item::Element(member) = item else { return Ok(Added::Invalid) };
        Ok(Added::new_if(self.put(member, b"")?))
    }
}

impl Restorable for SortedSet {
    fn add(&mut self, item: Item<'_>) -> Result<Added> {
        let Item::Scored(member, score) = item else { return Ok(Added::Invalid) };
        Ok(Added::new_if(self.put(member, score)?.is_none()))
    }
}

impl Restorable for Hash {
    fn as_hash(&mut self) -> Option<&mut Hash> {
        Some(self)
    }

    fn add(&mut self, item: Item<'_>) -> Result<Added> {
        let Item::Field(field, value) = item else { return Ok(Added::Invalid) };
        Ok(Added::new_if(self.put(field, value)?))
    }
}

impl Restorable for Stream {
    fn add(&mut self, item: Item<'_>) -> Result<Added> {
        Ok(match item {
            Item::Entry(id, words) => Added::valid_if(self.append(
                stored(id),
                words.iter().copied(),
                BlockLimits::default(),
            )?),
            Item::State(state) => Added::valid_if(self.set_progress(Progress {
                last_id: stored(state.last_id),
                max_deleted_id: stored(state.max_deleted_id),
                entries_added: state.entries_added,
            })?),
            Item::Group(group) => add_group(self, group)?,
            _ => Added::Invalid,
        })
    }
}

fn add_group(stream: &mut Stream, new: &rdb::Group) -> Result<Added> {
    let time = |ms: i64| u64::try_from(ms).ok();
    let mut is_new =
        stream.create_group(&new.name, stored(new.last_id), new.entries_read)?.is_some();
    let Some(group) = stream.group(&new.name)? else { return Ok(Added::Invalid) };
    for it in &new.consumers {
        let (seen_at, active_at) = (time(it.seen_at_ms).unwrap_or(0), time(it.active_at_ms));
        is_new &= stream.create_consumer(&group, &it.name, seen_at, active_at)?.is_some();
        let Some(consumer) = stream.consumer(&group, &it.name)? else { return Ok(Added::Invalid) };
        for rdb::Pending { id, delivered_at_ms, deliveries } in it.pending.iter().copied() {
            let (id, delivered_at) = (stored(id), time(delivered_at_ms).unwrap_or(0));
            stream.put_pending(
                &group,
                &Pending { id, consumer: consumer.number(), delivered_at, deliveries },
            )?;
        }
    }
    Ok(Added::new_if(is_new))
}
