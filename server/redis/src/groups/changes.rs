//! The rows of moving hash slots that have changed since the move began, from the Raft log.
//!
//! Only their keys are kept. The mover reads a row after it has taken its key, so the last value that it sends is the latest.

use crate::groups::rows::{Meta, Sieve, table};
use crate::keyspace::Keyspace;
use crate::keyspace::ownership::stored_by;
use crate::keyspace::receipt;
use crate::keyspace::tables::Slot;
use slotcask_groups::{HashSlots, Row, Stage, Table};
use slotcask_raft::cluster::watch::{EventKind, Watcher};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Instant;

/// Bytes of keys above which further changes wait in the log.
const SIZE_MAX: usize = 16 << 20;
/// Estimated bytes of a key in addition to its text.
const KEY_REST: usize = 80;

/// Number of words in [`Changes::touched`], which so takes 4 MiB.
const WORDS: usize = 1 << 19;

/// The keys of some rows.
type Rows = BTreeSet<(Table, Vec<u8>)>;

/// A put or a removal.
type Change = (Table, Arc<[u8]>, Option<Arc<[u8]>>);

/// The changes to the rows of a move.
pub struct Changes {
    watcher: Watcher,
    /// The table of database 0.
    keys: Slot,
    pub sieve: Sieve,
    /// The rows that the target does not have as they are.
    changed: Rows,
    /// The owner rows that were deleted.
    ended: Vec<Vec<u8>>,
    /// The keys among `changed` that have expired.
    expired: Vec<Vec<u8>>,
    size: usize,
    /// One bit for the hash of each row that has changed at any time. A scan has an older value of such a row.
    touched: Vec<u64>,
    /// The open receipts, with the time at which each was found.
    receipts: HashMap<receipt::Id, Instant>,
}

fn bit(key: &[u8]) -> (usize, u64) {
    let hash = xxhash_rust::xxh3::xxh3_64(key);
    ((hash >> 6) as usize % WORDS, 1 << (hash % 64))
}

impl Changes {
    /// Pass all stored rows of the table `meta` to [`Changes::note_meta`] before the first [`Changes::read`].
    pub fn new(watcher: Watcher, keys: Slot, hash_slots: &HashSlots) -> Self {
        let (sieve, changed, receipts) = (Sieve::new(hash_slots), BTreeSet::new(), HashMap::new());
        let (ended, touched) = (Vec::new(), vec![0; WORDS]);
        Self {
            watcher,
            keys,
            sieve,
            changed,
            ended,
            expired: Vec::new(),
            size: 0,
            touched,
            receipts,
        }
    }

    /// Learns the id of a large value, or an open receipt.
    pub fn note_meta(&mut self, key: &[u8], row: &[u8]) {
        match self.sieve.meta(key, row) {
            Some(Meta::Owner(id, slot)) if slot == self.keys => drop(self.sieve.ids.insert(id)),
            Some(Meta::Receipt(id)) => drop(self.receipts.insert(id, Instant::now())),
            _ => {}
        }
    }

    /// Returns whether a row may have changed.
    pub fn is_touched(&self, key: &[u8]) -> bool {
        let (word, bit) = bit(key);
        self.touched[word] & bit != 0
    }

    /// Notes that a row must be read and sent.
    pub fn add(&mut self, table: Table, key: &[u8]) {
        let (word, bit) = bit(key);
        self.touched[word] |= bit;
        if self.changed.insert((table, key.to_vec())) {
            self.size += key.len() + KEY_REST;
        }
    }

    /// Returns whether the changed rows should be sent before a scan goes on.
    pub const fn are_many(&self) -> bool {
        self.size >= SIZE_MAX / 4
    }

    /// Takes the changed rows, and the deleted owner rows.
    pub fn take(&mut self) -> (Rows, Vec<Vec<u8>>) {
        (self.size, self.expired) = (0, Vec::new());
        (std::mem::take(&mut self.changed), std::mem::take(&mut self.ended))
    }

    /// The time at which the oldest open receipt was found.
    pub fn oldest_receipt(&self) -> Option<Instant> {
        self.receipts.values().min().copied()
    }

    /// Reads the applied entries up to the decision. Returns false if some are left for later, because many rows have changed.
    ///
    /// # Errors
    /// The reason why the move cannot go on.
    pub fn read(&mut self, keyspace: &Keyspace) -> Result<bool, String> {
        let names = [Table::Meta, Table::Parts, Table::Keys];
        let names = names.map(|it| (it, keyspace.name(table(it, self.keys))));
        let mut entry = Vec::<Change>::new();
        while let Some(event) = self.watcher.try_next() {
            let table = names.iter().find(|it| Some(it.1) == event.table()).map(|it| it.0);
            if stored_by(&event)
                .and_then(|it| it.outgoing)
                .is_some_and(|it| it.stage == Stage::Given)
            {
                break;
            } else if let (Some(Table::Keys), EventKind::Expire { key, .. }) = (table, &event.kind)
            {
                self.expired.extend(self.sieve.has(Table::Keys, key).then(|| key.to_vec()));
            }
            match (table, event.kind) {
                (Some(table), EventKind::Put { key, value, .. }) => {
                    entry.push((table, key, Some(value)))
                }
                (Some(table), EventKind::Delete { key, .. } | EventKind::Expire { key, .. }) => {
                    entry.push((table, key, None));
                }
                (Some(_), EventKind::Clear) => return Err("the source was flushed".to_owned()),
                _ => {}
            }
            if !event.more {
                self.add_entry(&std::mem::take(&mut entry));
                if self.size >= SIZE_MAX {
                    return Ok(false);
                }
            }
        }
        match self.watcher.has_ended() {
            true => Err("the source's log no longer has the changes since the move began: move fewer hash slots at once, or while clients write less".to_owned()),
            false => Ok(true),
        }
    }

    /// The deletes of the keys that have expired between the last [`Changes::take`] and the decision, which must be applied.
    pub fn last_expired(mut self, keyspace: &Keyspace) -> Result<Vec<Row>, String> {
        self.read(keyspace)?;
        let delete = |key| Row { table: Table::Keys, key, value: None, expires_ms: None };
        Ok(self.expired.into_iter().map(delete).collect())
    }

    fn add_entry(&mut self, entry: &[Change]) {
        // The owner row of a new value follows its parts.
        for (_, key, row) in entry.iter().filter(|(table, ..)| *table == Table::Meta) {
            match (row, receipt::id_of(key)) {
                (Some(row), _) => self.note_meta(key, row),
                (None, Some(id)) => drop(self.receipts.remove(&id)),
                (None, None) => {}
            }
        }
        for (table, key, row) in entry {
            if self.sieve.has(*table, key) {
                self.add(*table, key);
                if (*table, row) == (Table::Meta, &None) {
                    self.size += key.len() + KEY_REST;
                    self.ended.push(key.to_vec());
                }
            }
        }
    }
}
