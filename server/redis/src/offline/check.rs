//! Verifies the collections of a family, and the rows that they need.
//!
//! One pass over the keys opens each head, and reaches its parts. A pass over the parts then accounts for each of them:
//!
//! | the part's id has | the part is | verdict |
//! | --- | --- | --- |
//! | a head | reached from the head | in use |
//! | a head | not reached | orphaned |
//! | only an owner row | within the row's bounds | waits for the sweeper |
//! | only an owner row | beyond them | orphaned: the sweeper would miss it |
//! | neither | | orphaned |
//!
//! Memory holds a row for each large value and each hash with expiry times, and the numbers of one collection's parts.

use crate::keyspace::owners::{Owner, owner_id, owner_key, part_key};
use crate::keyspace::receipt::{self, Receipt};
use crate::keyspace::tables::{MAPPING_KEY, Mapping, Slot};
use crate::keyspace::timers::{Timer, TimerKey, is_timer_key, timer_key};
use crate::offline::family::{Family, StoredParts, buffered};
use crate::types::value::{Value, lifetime};
use slotcask::Error;
use slotcask_collections::{self as collections, Census, Extent, Kind, Summary};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// Maximum number of findings in a report.
const FINDINGS_MAX: usize = 1000;

/// The broken rule.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// The value violates a rule of its type: a part is missing, or a count or an order is wrong.
    #[error("the {kind} is damaged: {reason}")]
    #[expect(missing_docs, reason = "the message names the fields")]
    Value { kind: &'static str, reason: String },
    /// No owner row names the head and covers its parts, so the sweeper would miss them, or delete them too early. Or
    /// no timer row names a hash with expiry times.
    #[error(
        "the owner row is missing, or does not match the key, or the timer row of expiring fields is missing"
    )]
    Owner,
    /// Another key has the same parts.
    #[error("another key owns the parts")]
    Shared,
    /// This number of parts belong to no value, and the sweeper would not find them.
    #[error("orphaned parts: {0}")]
    Orphans(u64),
    /// The row is neither a part, nor an owner row, nor a receipt, nor a map of databases.
    #[error("the row is malformed")]
    Row,
}

/// A row that breaks a rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The row's table.
    pub table: String,
    /// The row's key. For orphans, the id with which their keys begin.
    pub key: Vec<u8>,
    /// The broken rule.
    pub fault: Fault,
}

/// The result of a check.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// Number of collections and long strings.
    pub collections: u64,
    /// Number of parts.
    pub parts: u64,
    /// Number of parts that only wait for the sweeper. They are no damage.
    pub parts_to_sweep: u64,
    /// The first findings.
    pub findings: Vec<Finding>,
    /// Number of all findings.
    pub damage: u64,
}

/// A head with parts.
struct Head {
    slot: Slot,
    key: Vec<u8>,
    extent: Extent,
    /// Number of the parts that it reaches; `None` if it is damaged.
    reached: Option<usize>,
    /// Number of stored parts with its id.
    stored: usize,
}

struct Check<'a> {
    family: &'a Family,
    report: &'a mut Report,
    mends: bool,
    owners: BTreeMap<u64, Vec<u8>>,
    heads: BTreeMap<u64, Head>,
    /// The keys that the timer rows would have on a single shard.
    timers: BTreeSet<TimerKey>,
}

impl Family {
    /// Verifies all values and parts, and adds the result to `report`. No writer may run meanwhile.
    ///
    /// With `mends`, also corrects what it reports, except for damaged values: it restores owner and timer rows, and deletes orphans,
    /// malformed rows, and keys whose parts another key owns.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn check(&self, mends: bool, report: &mut Report) -> Result<(), Error> {
        let (owners, heads, timers) = Default::default();
        let mut check = Check { family: self, report, mends, owners, heads, timers };
        check.read_owners()?;
        Slot::all_of_keys().try_for_each(|slot| check.read_keys(slot))?;
        check.match_owners()?;
        check.read_parts()?;
        if mends { self.store.sync() } else { Ok(()) }
    }

    fn check_head(&self, kind: Kind, head: &[u8]) -> collections::Result<Census> {
        kind.check(Rc::new(StoredParts(self.table(Slot::PARTS))), head)
    }
}

impl Check<'_> {
    fn note(&mut self, slot: Slot, key: &[u8], fault: Fault) {
        self.report.damage += 1;
        if self.report.findings.len() < FINDINGS_MAX {
            let table = slot.name(&self.family.first);
            self.report.findings.push(Finding { table, key: key.to_vec(), fault });
        }
    }

    fn delete(&self, slot: Slot, key: &[u8]) -> Result<(), Error> {
        let table = self.mends.then(|| self.family.table(slot)).flatten();
        table.map_or(Ok(()), |table| table.delete_with(key, &buffered()).map(drop))
    }

    fn owner(&self, id: u64) -> Option<Owner<'_>> {
        Owner::decode(self.owners.get(&id)?)
    }

    fn read_owners(&mut self) -> Result<(), Error> {
        for row in self.family.table(Slot::META).iter().flat_map(|meta| meta.iter()) {
            let (key, row) = row?;
            match owner_id(&key) {
                Some(id) if Owner::decode(&row).is_some() => drop(self.owners.insert(id, row)),
                None if key == MAPPING_KEY
                    && Mapping::decode(Some(&row)).0.to_le_bytes() == *row => {}
                None if receipt::id_of(&key).is_some() && Receipt::decode(&row).is_none() => {
                    self.note(Slot::META, &key, Fault::Row);
                    self.delete(Slot::META, &key)?;
                }
                None if is_timer_key(&key) => {
                    self.timers
                        .extend(Timer::from_row(&row).map(|it| timer_key(None, it.slot, &it.key)));
                }
                // Other keys are left to later releases.
                None if key != MAPPING_KEY => {}
                _ => {
                    self.note(Slot::META, &key, Fault::Row);
                    self.delete(Slot::META, &key)?;
                }
            }
        }
        Ok(())
    }

    fn read_keys(&mut self, slot: Slot) -> Result<(), Error> {
        let Some(mut records) = self.family.table(slot).map(|table| table.iter()) else {
            return Ok(());
        };
        while let Some(record) = records.next_record()? {
            let (key, Value::Head(kind, head)) = (record.key(), Value::decode(record.value()))
            else {
                continue;
            };
            self.report.collections += 1;
            let reached = match self.family.check_head(kind, head) {
                Ok(census) => Some(census.0.len()),
                Err(error) => {
                    self.note(
                        slot,
                        key,
                        Fault::Value { kind: kind.name(), reason: error.to_string() },
                    );
                    None
                }
            };
            if lifetime(record.value()).is_some() {
                self.match_timer(slot, key)?;
            }
            if let Ok(Summary { id: id @ 1.., extent, .. }) = Summary::of(head) {
                self.add_head(id, Head { slot, key: key.to_vec(), extent, reached, stored: 0 })?;
            }
        }
        Ok(())
    }

    /// Verifies that the sweeper finds a hash with expiry times. The server moves a restored row to the shard of its key.
    fn match_timer(&mut self, slot: Slot, key: &[u8]) -> Result<(), Error> {
        let row = timer_key(None, slot, key);
        if self.timers.contains(&row) {
            return Ok(());
        }
        self.note(slot, key, Fault::Owner);
        let meta = self.family.table(Slot::META).filter(|_| self.mends);
        meta.map_or(Ok(()), |meta| {
            meta.put_with(row, Timer { slot, key: key.to_vec() }.to_row(), &buffered())
        })
    }

    /// Of two heads with one id, keeps the one that the owner row names.
    fn add_head(&mut self, id: u64, head: Head) -> Result<(), Error> {
        let is_named = self.owner(id).is_some_and(|it| (it.slot, it.key) == (head.slot, &head.key));
        let other = match self.heads.entry(id) {
            Entry::Vacant(place) => {
                place.insert(head);
                return Ok(());
            }
            Entry::Occupied(mut place) if is_named => place.insert(head),
            Entry::Occupied(_) => head,
        };
        self.note(other.slot, &other.key, Fault::Shared);
        self.delete(other.slot, &other.key)
    }

    fn match_owners(&mut self) -> Result<(), Error> {
        let heads = std::mem::take(&mut self.heads);
        for (id, Head { slot, key, extent, .. }) in &heads {
            let covers = |it: Extent| it.nodes >= extent.nodes && it.buckets >= extent.buckets;
            if self
                .owner(*id)
                .is_some_and(|it| (it.slot, it.key) == (*slot, key) && covers(it.extent))
            {
                continue;
            }
            self.note(*slot, key, Fault::Owner);
            if let Some(meta) = self.family.table(Slot::META).filter(|_| self.mends) {
                let owner = Owner { extent: *extent, slot: *slot, key };
                meta.put_with(owner_key(*id), owner.encode(), &buffered())?;
            }
        }
        self.heads = heads;
        Ok(())
    }

    fn read_parts(&mut self) -> Result<(), Error> {
        let Some(parts) = self.family.table(Slot::PARTS) else { return Ok(()) };
        let (mut keys, mut orphans) = (parts.iter(), BTreeMap::<u64, u64>::new());
        while let Some(key) = keys.next_key()? {
            self.report.parts += 1;
            let Some((id, number)) = split(&key) else {
                self.note(Slot::PARTS, &key, Fault::Row);
                self.delete(Slot::PARTS, &key)?;
                continue;
            };
            if let Some(head) = self.heads.get_mut(&id).filter(|head| head.extent.contains(number))
            {
                head.stored += 1;
            } else if !self.heads.contains_key(&id)
                && self.owner(id).is_some_and(|it| it.extent.contains(number))
            {
                self.report.parts_to_sweep += 1;
            } else {
                *orphans.entry(id).or_default() += 1;
                self.delete(Slot::PARTS, &key)?;
            }
        }
        for (id, head) in &self.heads {
            if let Some(reached) = head.reached.filter(|reached| head.stored > *reached) {
                *orphans.entry(*id).or_default() += (head.stored - reached) as u64;
                self.delete_unreached(*id, head)?;
            }
        }
        for (id, count) in orphans {
            self.note(Slot::PARTS, &id.to_le_bytes(), Fault::Orphans(count));
        }
        Ok(())
    }

    fn delete_unreached(&self, id: u64, head: &Head) -> Result<(), Error> {
        let table = self.family.table(head.slot).filter(|_| self.mends);
        let stored =
            table.map(|table| table.get(&head.key)).transpose()?.flatten().unwrap_or_default();
        let Value::Head(kind, bytes) = Value::decode(&stored) else { return Ok(()) };
        let Ok(census) = self.family.check_head(kind, bytes) else { return Ok(()) };
        let mut unreached = head.extent.numbers().filter(|number| !census.0.contains(number));
        unreached.try_for_each(|number| self.delete(Slot::PARTS, &part_key(id, number)))
    }
}

/// The id and the number in the key of a part.
fn split(key: &[u8]) -> Option<(u64, u32)> {
    let (id, number) = key.split_first_chunk()?;
    Some((u64::from_le_bytes(*id), u32::from_le_bytes(number.try_into().ok()?)))
}
