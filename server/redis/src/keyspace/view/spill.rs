//! Transactions whose changed values exceed one batch of the log.
//!
//! A batch is the largest unit that recovery, followers and a cluster apply atomically. A command that changes one field of a
//! small hash writes the whole hash, so many short commands can exceed it. Such an evaluation **spills** before its commit:
//! it moves the contents of changed values into builds, which are written first. The batch then has only a short head and an
//! owner row for each of these keys.

use super::View;
use crate::error::CommandError;
use crate::keyspace::Until;
use crate::keyspace::build::RECORD_REST;
use crate::keyspace::owners::owner_id;
use crate::keyspace::tables::Slot;
use crate::lanes::may_block;
use crate::types::collections::Type;
use crate::types::value::Value;
use slotcask::{Error, Expiry};
use slotcask_collections::{Hash, Kind, List, LongString, Set, SortedSet, Summary};
use std::collections::{HashMap, HashSet};

/// Maximum bytes by which the writes of an evaluation may exceed a batch until it spills.
const EXCESS_MAX: usize = 256 << 20;

/// A spill saves nothing for a key whose writes have fewer bytes.
const SPILLED_MIN: usize = 256;

/// Maximum bytes of a value that adds to the permitted excess. A longer one is a string that a client has sent whole.
const SPILLED_MAX: usize = 65 << 10;

/// The memory of the process is checked whenever the excess passes a multiple of this.
const CHECK_EVERY: usize = 16 << 20;

/// A written key that can spill.
struct Candidate {
    slot: Slot,
    key: Vec<u8>,
    /// The id of its parts, or 0.
    id: u64,
    /// Bytes of its value and its changed parts.
    size: usize,
    /// Bytes that a spill takes out of the batch, for each row that it must write.
    gain: usize,
}

/// The bytes that a spill could save of a write with a value of `len` bytes.
#[inline]
pub(super) fn spillable(slot: Slot, len: usize) -> usize {
    let counts = slot == Slot::PARTS || (SPILLED_MIN..=SPILLED_MAX).contains(&len);
    if counts { RECORD_REST + len } else { 0 }
}

/// The id in the key of a part.
fn part_id(key: &[u8]) -> u64 {
    key.first_chunk().map_or(0, |id| u64::from_le_bytes(*id))
}

impl View<'_> {
    /// Raises the limit of the transaction after it has refused a write that would give it `found` bytes.
    ///
    /// # Errors
    /// [`Error::BatchTooLarge`] if no spill could make up for that. [`Error::WouldBlock`], [`Error::Memory`].
    #[cold]
    pub(super) fn allow_excess(&mut self, found: usize) -> Result<(), Error> {
        let max = self.keyspace.store().batch_len_max();
        let excess = self.evaluation.spillable.min(EXCESS_MAX);
        let is_curable = (max + self.evaluation.excess + 1..=max + excess).contains(&found);
        if !is_curable || !self.may_split() {
            return Err(Error::BatchTooLarge { found, max });
        }
        if !may_block() {
            return Err(Error::WouldBlock);
        }
        let excess = excess.min((found - max).next_multiple_of(CHECK_EVERY));
        if excess.div_ceil(CHECK_EVERY) > self.evaluation.excess.div_ceil(CHECK_EVERY) {
            // The spill copies the writes.
            slotcask_io::check_memory("a transaction", (found + 2 * CHECK_EVERY) as u64)?;
        }
        self.set_excess(excess);
        Ok(())
    }

    fn set_excess(&mut self, excess: usize) {
        self.evaluation.excess = excess;
        if let Some(transaction) = &self.evaluation.transaction {
            transaction.with_backend(|all| all.allow_excess(excess));
        }
    }

    /// Makes an evaluation of a single server one batch, and spills it if it must. Without a lock, its commit asks for a
    /// repetition instead.
    ///
    /// # Errors
    /// As [`View::spill`]. [`Error::BatchTooLarge`] if that does not suffice.
    #[inline]
    pub fn fit(&mut self) -> Result<(), CommandError> {
        if !self.evaluation.cleared.is_empty() {
            self.delete_flushed()?;
        }
        if self.evaluation.excess == 0 || !self.is_locked() {
            return Ok(());
        }
        let max = self.keyspace.store().batch_len_max();
        self.spill(max)?;
        match self.size() {
            found if found > max => Err(Error::BatchTooLarge { found, max }.into()),
            _ => Ok(()),
        }
    }

    /// Spills keys until the writes leave a quarter of `room` for notes, or no key is left. No open savepoint may follow a
    /// write.
    ///
    /// # Errors
    /// Errors of the table. The evaluation must then not be committed.
    #[cold]
    pub fn spill(&mut self, room: usize) -> Result<(), CommandError> {
        if self.evaluation.refused_size.is_some() || !self.may_split() {
            return Ok(());
        }
        self.writable(Slot::PARTS)?;
        // The old writes of a key stay until the end.
        let excess = self.evaluation.excess;
        self.set_excess(usize::MAX / 8);
        let spilled = self.spill_keys(room);
        self.set_excess(excess);
        spilled
    }

    fn spill_keys(&mut self, room: usize) -> Result<(), CommandError> {
        let (mut left, events) = (self.size(), self.evaluation.events.len());
        let mut replaced = HashSet::new();
        for Candidate { slot, key, id, size, .. } in self.candidates()? {
            if left <= room / 4 * 3 {
                break;
            }
            let db = self.mapping()?.db(slot);
            let (between, head_len) = self.in_db(db, |view| view.spill_key(&key))?;
            replaced.extend([id, between]);
            left = (left + head_len + RECORD_REST + 18 + key.len()).saturating_sub(size);
        }
        // Only the last build of a key has a head.
        let builds = self.evaluation.builds.split_off(0).into_iter();
        builds
            .filter(|it| !replaced.contains(&it.id))
            .for_each(|it| self.evaluation.builds.push(it));
        self.evaluation.events.truncate(events);
        let name = |slot| self.keyspace.name(slot);
        let is_kept = |table: &str, key: &[u8]| match table {
            _ if table == name(Slot::PARTS) => !replaced.contains(&part_id(key)),
            _ if table == name(Slot::META) => {
                owner_id(key).is_none_or(|id| !replaced.contains(&id))
            }
            _ => true,
        };
        if let Some(transaction) = &self.evaluation.transaction {
            transaction.with_backend(|all| all.retain(is_kept));
        }
        Ok(())
    }

    /// The keys that can spill. Those whose copies cost least come first.
    fn candidates(&self) -> Result<Vec<Candidate>, CommandError> {
        let writes = |slot| self.keyspace.existing(slot).map(|it| self.evaluation.writes(&it.cask));
        let (mut changed, mut all) = (HashMap::<u64, usize>::new(), Vec::new());
        for (key, part) in writes(Slot::PARTS)? {
            let size = RECORD_REST + key.len() + part.map_or(0, |part| part.len());
            *changed.entry(part_id(&key)).or_default() += size;
        }
        for slot in self.evaluation.staged.iter().filter(|slot| *slot < Slot::PARTS) {
            for (key, stored) in writes(slot)? {
                let Some(stored) = stored.filter(|it| it.len() <= SPILLED_MAX) else { continue };
                let Summary { id, count, .. } = match Value::decode(&stored) {
                    Value::Head(_, head) => Summary::of(head)?,
                    Value::String(_) | Value::List(_) => Summary::default(),
                    Value::Unreadable(_) => continue,
                };
                let size = stored.len() + changed.get(&id).unwrap_or(&0);
                if size >= SPILLED_MIN + key.len() {
                    all.push(Candidate { slot, key, id, size, gain: size / (count + 1) });
                }
            }
        }
        all.sort_by_key(|it| std::cmp::Reverse(it.gain));
        Ok(all)
    }

    /// Moves the contents of a key into parts, and these into a build. Returns the id that they had in between, and the
    /// bytes of the new head.
    fn spill_key(&mut self, key: &[u8]) -> Result<(u64, usize), CommandError> {
        let stored = self.stored(key)?.unwrap_or_default();
        match Value::decode(&stored) {
            Value::String(string) => {
                let string = LongString::of_whole(self.source_for_new(), string.to_vec())?;
                self.put_collection(key, string, None)?;
            }
            Value::Head(Kind::Hash, _) => self.shorten_head::<Hash>(key, &stored)?,
            Value::Head(Kind::Set, _) => self.shorten_head::<Set>(key, &stored)?,
            Value::Head(Kind::SortedSet, _) => self.shorten_head::<SortedSet>(key, &stored)?,
            Value::Head(Kind::List, _) | Value::List(_) => {
                self.shorten_head::<List>(key, &stored)?
            }
            Value::Head(Kind::Stream | Kind::LongString, _) | Value::Unreadable(_) => {}
        }
        let (Some(head), Some(expiry)) = (self.stored(key)?, self.expiry(key)?) else {
            return Err(CommandError::text("ERR a key of the transaction has vanished: try again"));
        };
        let until = match expiry {
            Expiry::Never => Until::Forever,
            Expiry::At { deadline_ms, .. } => Until::At(deadline_ms),
        };
        let (id, len) = (Value::id_of(&head), head.len());
        self.put_taken(key, head, (until, true))?;
        Ok((id, len))
    }

    fn shorten_head<C: Type>(&mut self, key: &[u8], stored: &[u8]) -> Result<(), CommandError> {
        let mut collection: C = self.open_stored(stored)?;
        collection.shorten_head()?;
        self.put_collection(key, collection, None)
    }
}
