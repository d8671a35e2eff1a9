//! Consumer groups. One tree has the groups by name. Another has their members, under keys that begin with the number
//! of the group and a section:
//!
//! | section | rest of the key | value |
//! | --- | --- | --- |
//! | `CONSUMERS` | name | number and times of the consumer |
//! | `NAMES` | number of a consumer | its name |
//! | `PENDING` | id | number of the consumer, time of delivery, count of deliveries |
//! | `OWNED` | number of a consumer, id | nothing |
//!
//! So each count is a difference of two ranks, and a group is destroyed by removing one range.

use super::id::put_sortable;
use super::{Id, Stream, try_visit};
use crate::encoding::{Input, put_number};
use crate::error::{Error, Result, require};
use crate::parts::Census;
use std::ops::{Range, RangeInclusive};

const CONSUMERS: u8 = 0;
const NAMES: u8 = 1;
const PENDING: u8 = 2;
const OWNED: u8 = 3;

const DISAGREE: &str = "the consumers and pending entries of a stream disagree";

/// A copy of a consumer group. [`Stream::save_group`] stores its changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Group {
    /// The name, which must not change.
    pub name: Vec<u8>,
    /// The group reads the entries after this id.
    pub last_id: Id,
    /// Number of the entries that were ever added up to `last_id`, if it is known.
    pub entries_read: Option<u64>,
    number: u64,
}

/// A copy of a consumer. [`Stream::save_consumer`] stores its changes. Times are in milliseconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Consumer {
    /// The name, which must not change.
    pub name: Vec<u8>,
    /// Time of its last attempt to read or claim.
    pub seen_at: u64,
    /// Time at which it last got an entry.
    pub active_at: Option<u64>,
    number: u64,
}

/// An entry that was delivered, but not acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pending {
    /// The id. The stream may have lost its entry.
    pub id: Id,
    /// The [`Consumer::number`] of its owner.
    pub consumer: u64,
    /// Time of the last delivery, in milliseconds since 1970.
    pub delivered_at: u64,
    /// Number of deliveries.
    pub deliveries: u64,
}

fn encode_numbers<const N: usize>(numbers: [u64; N]) -> Vec<u8> {
    let mut value = Vec::with_capacity(24);
    numbers.into_iter().for_each(|number| put_number(&mut value, number));
    value
}

fn decode_numbers<const N: usize>(value: &[u8]) -> Result<[u64; N]> {
    let (mut input, mut numbers) = (Input(value), [0; N]);
    for number in &mut numbers {
        *number = input.number()?;
    }
    Ok(numbers)
}

/// Stores `None` as 0.
fn optional(number: Option<u64>) -> u64 {
    number.map_or(0, |number| number.wrapping_add(1))
}

impl Group {
    fn decode(name: &[u8], value: &[u8]) -> Result<Self> {
        let [number, ms, sequence, read] = decode_numbers(value)?;
        let (last_id, entries_read) = (Id { ms, sequence }, read.checked_sub(1));
        Ok(Self { name: name.to_vec(), last_id, entries_read, number })
    }

    /// The prefix of the keys of a section, or of one consumer's keys in it.
    fn prefix(&self, section: u8, consumer: Option<u64>) -> Vec<u8> {
        let mut key = Vec::with_capacity(32);
        put_sortable(&mut key, self.number);
        key.push(section);
        consumer.inspect(|number| put_sortable(&mut key, *number));
        key
    }

    fn consumer_key(&self, name: &[u8]) -> Vec<u8> {
        [&self.prefix(CONSUMERS, None), name].concat()
    }

    /// The prefix of the pending entries of the group, or of one consumer.
    fn pending_prefix(&self, consumer: Option<u64>) -> Vec<u8> {
        self.prefix(if consumer.is_some() { OWNED } else { PENDING }, consumer)
    }
}

impl Consumer {
    fn decode(name: &[u8], value: &[u8]) -> Result<Self> {
        let [number, seen_at, active] = decode_numbers(value)?;
        Ok(Self { name: name.to_vec(), seen_at, active_at: active.checked_sub(1), number })
    }

    /// Identifies the consumer within its stream.
    #[must_use]
    pub const fn number(&self) -> u64 {
        self.number
    }
}

impl Pending {
    /// The highest count of deliveries. Redis marks an entry that must not be retried with it.
    const DELIVERIES_MAX: u64 = i64::MAX as u64;

    /// Returns the count after `more` deliveries. It stops at the highest integer of the protocol.
    #[must_use]
    pub fn counted(deliveries: u64, more: u64) -> u64 {
        deliveries.saturating_add(more).min(Self::DELIVERIES_MAX)
    }

    fn decode(id: Id, value: &[u8]) -> Result<Self> {
        let [consumer, delivered_at, deliveries] = decode_numbers(value)?;
        // Earlier releases have stored higher counts.
        Ok(Self { id, consumer, delivered_at, deliveries: deliveries.min(Self::DELIVERIES_MAX) })
    }
}

impl Stream {
    /// Number of groups.
    #[must_use]
    pub const fn group_count(&self) -> usize {
        self.groups.len()
    }

    /// Returns a group.
    pub fn group(&self, name: &[u8]) -> Result<Option<Group>> {
        self.groups.get(&self.parts, name)?.map(|value| Group::decode(name, &value)).transpose()
    }

    /// Returns all groups, in the order of their names.
    pub fn groups(&self) -> Result<Vec<Group>> {
        let mut all = Vec::new();
        try_visit((&self.groups, &self.parts), 0..usize::MAX, false, |name, value| {
            all.push(Group::decode(name, value)?);
            Ok(true)
        })?;
        Ok(all)
    }

    /// Adds a group. Returns `None` if the name is in use.
    pub fn create_group(
        &mut self,
        name: &[u8],
        last_id: Id,
        entries_read: Option<u64>,
    ) -> Result<Option<Group>> {
        if self.group(name)?.is_some() {
            return Ok(None);
        }
        self.last_number += 1;
        let group = Group { name: name.to_vec(), last_id, entries_read, number: self.last_number };
        self.save_group(&group).map(|()| Some(group))
    }

    /// Stores the changes of a group.
    pub fn save_group(&mut self, group: &Group) -> Result<()> {
        let Id { ms, sequence } = group.last_id;
        let value = encode_numbers([group.number, ms, sequence, optional(group.entries_read)]);
        self.groups.put(&mut self.parts, &group.name, &value).map(drop)
    }

    /// Removes a group with its consumers and pending entries.
    pub fn destroy_group(&mut self, group: &Group) -> Result<()> {
        let members = self.sections(group, CONSUMERS..OWNED + 1)?;
        self.members.remove_range(&mut self.parts, members)?;
        self.groups.remove(&mut self.parts, &group.name).map(drop)
    }

    /// The positions of some sections of a group.
    fn sections(&self, group: &Group, sections: Range<u8>) -> Result<Range<usize>> {
        let rank = |section| self.members.rank(&self.parts, &group.prefix(section, None));
        Ok(rank(sections.start)?.0..rank(sections.end)?.0)
    }

    /// The positions of some ids after a prefix.
    fn member_ids(&self, prefix: &[u8], ids: RangeInclusive<Id>) -> Result<Range<usize>> {
        let rank = |id: &Id| self.members.rank(&self.parts, &id.key(prefix));
        let (below_end, has_end) = rank(ids.end())?;
        Ok(rank(ids.start())?.0..below_end + usize::from(has_end))
    }

    /// Number of consumers of a group.
    pub fn consumer_count(&self, group: &Group) -> Result<usize> {
        Ok(self.sections(group, CONSUMERS..NAMES)?.len())
    }

    /// Returns a consumer.
    pub fn consumer(&self, group: &Group, name: &[u8]) -> Result<Option<Consumer>> {
        let value = self.members.get(&self.parts, &group.consumer_key(name))?;
        value.map(|value| Consumer::decode(name, &value)).transpose()
    }

    /// Returns the name of the consumer that owns a pending entry.
    pub fn owner(&self, group: &Group, pending: &Pending) -> Result<Vec<u8>> {
        let name = self.members.get(&self.parts, &group.prefix(NAMES, Some(pending.consumer)))?;
        name.ok_or(Error::Damaged(DISAGREE))
    }

    /// Returns all consumers of a group, in the order of their names.
    pub fn consumers(&self, group: &Group) -> Result<Vec<Consumer>> {
        let (mut all, prefix) = (Vec::new(), group.prefix(CONSUMERS, None));
        let positions = self.sections(group, CONSUMERS..NAMES)?;
        try_visit((&self.members, &self.parts), positions, false, |key, value| {
            all.push(Consumer::decode(after(&prefix, key)?, value)?);
            Ok(true)
        })?;
        Ok(all)
    }

    /// Adds a consumer. Returns `None` if the name is in use.
    pub fn create_consumer(
        &mut self,
        group: &Group,
        name: &[u8],
        seen_at: u64,
        active_at: Option<u64>,
    ) -> Result<Option<Consumer>> {
        if self.consumer(group, name)?.is_some() {
            return Ok(None);
        }
        self.last_number += 1;
        let consumer =
            Consumer { name: name.to_vec(), seen_at, active_at, number: self.last_number };
        self.members.put(&mut self.parts, &group.prefix(NAMES, Some(consumer.number)), name)?;
        self.save_consumer(group, &consumer).map(|()| Some(consumer))
    }

    /// Stores the changes of a consumer.
    pub fn save_consumer(&mut self, group: &Group, consumer: &Consumer) -> Result<()> {
        let value =
            encode_numbers([consumer.number, consumer.seen_at, optional(consumer.active_at)]);
        self.members.put(&mut self.parts, &group.consumer_key(&consumer.name), &value).map(drop)
    }

    /// Removes a consumer with its pending entries, and returns their number.
    pub fn delete_consumer(&mut self, group: &Group, consumer: &Consumer) -> Result<usize> {
        const AT_ONCE: usize = 256;
        let (all, own) = (group.pending_prefix(None), group.pending_prefix(Some(consumer.number)));
        let mut count = 0;
        loop {
            let (mut ids, owned) = (Vec::new(), self.member_ids(&own, Id::MIN..=Id::MAX)?);
            let owned = owned.start..owned.end.min(owned.start + AT_ONCE);
            try_visit((&self.members, &self.parts), owned.clone(), false, |key, _| {
                ids.push(Id::of_key(after(&own, key)?)?);
                Ok(true)
            })?;
            let (Some(first), Some(last)) = (ids.first(), ids.last()) else { break };
            self.members.remove_range(&mut self.parts, owned)?;
            match self.member_ids(&all, *first..=*last)? {
                run if run.len() == ids.len() => self.members.remove_range(&mut self.parts, run)?,
                _ => {
                    for id in &ids {
                        require(self.members.remove(&mut self.parts, &id.key(&all))?, DISAGREE)?;
                    }
                }
            }
            count += ids.len();
        }
        self.members.remove(&mut self.parts, &group.prefix(NAMES, Some(consumer.number)))?;
        self.members.remove(&mut self.parts, &group.consumer_key(&consumer.name))?;
        Ok(count)
    }

    /// Number of pending entries of a group, or of one of its consumers.
    pub fn pending_count(&self, group: &Group, consumer: Option<&Consumer>) -> Result<usize> {
        let prefix = group.pending_prefix(consumer.map(Consumer::number));
        Ok(self.member_ids(&prefix, Id::MIN..=Id::MAX)?.len())
    }

    /// Returns a pending entry.
    pub fn pending(&self, group: &Group, id: Id) -> Result<Option<Pending>> {
        let value = self.members.get(&self.parts, &id.key(&group.pending_prefix(None)))?;
        value.map(|value| Pending::decode(id, &value)).transpose()
    }

    /// Calls `f` with the pending entries of a group, or of one of its consumers, until it returns false.
    pub fn visit_pending(
        &self,
        (group, consumer): (&Group, Option<&Consumer>),
        ids: RangeInclusive<Id>,
        is_reversed: bool,
        mut f: impl FnMut(Pending) -> bool,
    ) -> Result<()> {
        let prefix = group.pending_prefix(consumer.map(Consumer::number));
        let positions = self.member_ids(&prefix, ids)?;
        let pass = |key: &[u8], value: &[u8]| {
            let id = Id::of_key(after(&prefix, key)?)?;
            Ok(f(match consumer {
                Some(_) => self.pending(group, id)?.ok_or(Error::Damaged(DISAGREE))?,
                None => Pending::decode(id, value)?,
            }))
        };
        try_visit((&self.members, &self.parts), positions, is_reversed, pass).map(drop)
    }

    /// Adds or replaces a pending entry, whose consumer must belong to the group. Returns whether it is new.
    pub fn put_pending(&mut self, group: &Group, pending: &Pending) -> Result<bool> {
        let old = self.pending(group, pending.id)?.map(|old| old.consumer);
        let key = |consumer| pending.id.key(&group.pending_prefix(consumer));
        if old != Some(pending.consumer) {
            if old.is_some() {
                require(self.members.remove(&mut self.parts, &key(old))?, DISAGREE)?;
            }
            self.members.put(&mut self.parts, &key(Some(pending.consumer)), &[])?;
        }
        let value = encode_numbers([pending.consumer, pending.delivered_at, pending.deliveries]);
        self.members.put(&mut self.parts, &key(None), &value)
    }

    /// Removes a pending entry. Returns whether it existed.
    pub fn remove_pending(&mut self, group: &Group, id: Id) -> Result<bool> {
        let Some(old) = self.pending(group, id)? else { return Ok(false) };
        for consumer in [Some(old.consumer), None] {
            let key = id.key(&group.pending_prefix(consumer));
            require(self.members.remove(&mut self.parts, &key)?, DISAGREE)?;
        }
        Ok(true)
    }

    pub(super) fn check_groups(&self, census: &mut Census) -> Result<()> {
        self.groups.check(&self.parts, true, census)?;
        self.members.check(&self.parts, true, census)?;
        let (mut numbers, mut members) = (Vec::new(), 0);
        for group in self.groups()? {
            let (consumers, mut owned, mut agrees) = (self.consumers(&group)?, 0, true);
            for consumer in &consumers {
                let key = group.prefix(NAMES, Some(consumer.number));
                agrees &= self.members.get(&self.parts, &key)?.as_ref() == Some(&consumer.name);
                self.visit_pending((&group, Some(consumer)), Id::MIN..=Id::MAX, false, |it| {
                    agrees &= it.consumer == consumer.number;
                    owned += 1;
                    agrees
                })?;
            }
            require(agrees && owned == self.pending_count(&group, None)?, DISAGREE)?;
            members += 2 * (consumers.len() + owned);
            numbers.extend(consumers.iter().map(Consumer::number).chain([group.number]));
        }
        numbers.sort_unstable();
        let are_unique = numbers.is_sorted_by(|one, next| one < next)
            && numbers.last().is_none_or(|last| *last <= self.last_number);
        require(are_unique && members == self.members.len(), DISAGREE)
    }
}

/// The rest of a key after its prefix.
fn after<'a>(prefix: &[u8], key: &'a [u8]) -> Result<&'a [u8]> {
    key.strip_prefix(prefix).ok_or(Error::Damaged(DISAGREE))
}
