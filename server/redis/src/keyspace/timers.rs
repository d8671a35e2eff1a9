//! Finds the hashes whose fields expire, without reading other keys.
//!
//! Each such hash has a **timer row** in the table of owner rows, which names its table and its key. The row is written with
//! the first expiry time, and the sweeper deletes it after the last one. The server that leads reads these rows once, and
//! then keeps a [`Schedule`] current by observing the tables.

use crate::keyspace::Keyspace;
use crate::keyspace::tables::{Slot, Slots};
use crate::types::value::lifetime;
use parking_lot::Mutex;
use slotcask::Store;
use slotcask::observe::KeyHash;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};

/// Follows the two bytes that put a timer row on the shard of its hash.
const TAG: &[u8; 5] = b"timer";

/// The key of a timer row: these two bytes, the tag, the number of the table, and a hash of the key.
pub type TimerKey = [u8; 24];

/// The content of a timer row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Timer {
    /// The table of the hash.
    pub slot: Slot,
    /// The key of the hash.
    pub key: Vec<u8>,
}

impl Timer {
    /// Encodes the row.
    pub fn to_row(&self) -> Vec<u8> {
        [&[self.slot.number()], &self.key[..]].concat()
    }

    /// Decodes a row; `None` if it is empty.
    pub fn from_row(row: &[u8]) -> Option<Self> {
        row.split_first().map(|(slot, key)| Self { slot: Slot::of_keys(*slot), key: key.to_vec() })
    }
}

/// Returns whether this is the key of a timer row.
pub fn is_timer_key(key: &[u8]) -> bool {
    key.len() == size_of::<TimerKey>() && key[2..].starts_with(TAG)
}

/// The key of a timer row. `spread` is the store, if its keys lie on several shards.
pub fn timer_key(spread: Option<&Store>, slot: Slot, key: &[u8]) -> TimerKey {
    let mut row = [0; 24];
    row[2..7].copy_from_slice(TAG);
    row[7] = slot.number();
    row[8..].copy_from_slice(&xxhash_rust::xxh3::xxh3_128(key).to_le_bytes());
    if let Some(store) = spread {
        let shard = store.shard_of(key);
        for number in 0..=u16::MAX {
            row[..2].copy_from_slice(&number.to_le_bytes());
            if store.shard_of(&row) == shard {
                break;
            }
        }
    }
    row
}

impl Keyspace {
    /// As [`timer_key`].
    pub(crate) fn timer_key(&self, slot: Slot, key: &[u8]) -> TimerKey {
        timer_key(self.only_shard.is_none().then_some(&self.store), slot, key)
    }
}

/// A key, by its table and its hash.
type Row = (Slot, KeyHash);

/// The times at which the sweeper must look at keys. A look may come too early, but never too late.
#[derive(Debug, Default)]
pub struct Schedule {
    /// Each key with its time, or with `None` while the sweeper looks at it.
    keys: BTreeMap<Row, (Option<u64>, Box<[u8]>)>,
    queue: BTreeSet<(u64, Row)>,
    /// New timer rows. Their keys may have been replaced in the same batch, or lie in a table that is not observed yet.
    pub new: Vec<Timer>,
    /// Tables that were cleared, so that their timer rows may be obsolete.
    pub cleared: Slots,
    /// The sweeper sleeps until this time.
    pub asleep_until_ms: u64,
}

impl Schedule {
    /// Asks for a look at a key, at the latest at this time.
    pub fn add(&mut self, row: Row, key: &[u8], at_ms: u64) {
        let (due, _) = self.keys.entry(row).or_insert_with(|| (None, key.into()));
        if due.is_none_or(|due| at_ms < due) {
            if let Some(old) = due.replace(at_ms) {
                self.queue.remove(&(old, row));
            }
            self.queue.insert((at_ms, row));
        }
    }

    /// Returns whether the schedule has a key.
    pub fn has(&self, row: Row) -> bool {
        self.keys.contains_key(&row)
    }

    /// Asks for a look at a key that has no expiring fields now, if it had some.
    fn end(&mut self, row: Row) {
        if self.has(row) {
            self.add(row, &[], 0);
        }
    }

    /// The time of the next look.
    pub fn next_ms(&self) -> Option<u64> {
        self.queue.first().map(|(at_ms, _)| *at_ms)
    }

    /// Begins the next look that is due. [`Schedule::add`] or [`Schedule::forget`] ends it.
    pub fn take(&mut self, now_ms: u64) -> Option<Timer> {
        self.next_ms().filter(|at_ms| *at_ms <= now_ms)?;
        let (_, row) = self.queue.pop_first()?;
        let (due, key) = self.keys.get_mut(&row)?;
        *due = None;
        Some(Timer { slot: row.0, key: key.to_vec() })
    }

    /// Removes a key, unless it has changed during the look.
    pub fn forget(&mut self, row: Row) {
        if self.keys.get(&row).is_some_and(|(due, _)| due.is_none()) {
            self.keys.remove(&row);
        }
    }
}

/// The schedule of a server. Observers take its lock under the shard lock, so its holder never calls the store.
#[derive(Debug, Default)]
pub struct Timers {
    is_on: AtomicBool,
    pub schedule: Mutex<Schedule>,
}

impl Timers {
    /// Empties the schedule, and begins or ends its upkeep.
    pub fn reset(&self, is_on: bool) {
        let _old = std::mem::take(&mut *self.schedule.lock());
        self.is_on.store(is_on, Ordering::SeqCst);
    }

    /// Notes a put, or a removal if there is no value. Returns whether the sweeper must wake up.
    #[inline]
    pub fn note(&self, row: Row, put: Option<(&[u8], &[u8])>) -> bool {
        self.is_on.load(Ordering::SeqCst) && self.note_change(row, put)
    }

    fn note_change(&self, row: Row, put: Option<(&[u8], &[u8])>) -> bool {
        let ((key, value), mut schedule) = (put.unwrap_or_default(), self.schedule.lock());
        if row.0 == Slot::META {
            schedule.new.extend(is_timer_key(key).then_some(value).and_then(Timer::from_row));
        } else if let Some(lifetime) = lifetime(value) {
            schedule.add(row, key, lifetime.first_ms);
            if lifetime.first_ms < schedule.asleep_until_ms {
                schedule.asleep_until_ms = 0;
                return true;
            }
        } else {
            schedule.end(row);
        }
        false
    }
}
