//! The current store of a machine: its tables, and a row with the last applied entry.

use crate::error::{Error, Result};
use crate::ids::LogId;
use crate::machine::Applied;
use crate::store::command::{Command, Expected, Operation, Query, Reply};
use crate::store::directory::LiveStore;
use crate::store::row::{self, RowTable};
use bytes::Bytes;
use parking_lot::Mutex;
use slotcask::{Batch, CaskOptions, CaskTable, Store};
use slotcask_format::mutants;
use std::collections::BTreeMap;
use std::ops::Bound;

/// Prefix of the tables of commands.
const PREFIX: &str = "t-";
/// Number of keys that a range delete removes in one batch.
const REMOVED_AT_ONCE: usize = 4096;
/// Maximum bytes of a record in addition to its key and value, with an expiry time.
const RECORD_REST: usize = 72;

/// The state row. Its one number is the latest command time.
type Row = row::Row<1>;

/// A store with the tables of commands.
#[derive(Debug)]
pub struct Live {
    store: Store,
    row: Mutex<Row>,
    state: RowTable,
    tables: Mutex<BTreeMap<String, CaskTable>>,
}

fn options() -> CaskOptions {
    CaskOptions::new().ordered(true)
}

impl LiveStore for Live {
    fn new(store: Store, writable: bool) -> Result<Self> {
        let (state, row) = RowTable::open(&store, writable)?;
        Ok(Self { store, row: Mutex::new(row), state, tables: Mutex::default() })
    }

    fn store(&self) -> &Store {
        &self.store
    }

    fn applied(&self) -> Applied {
        self.row.lock().applied.clone()
    }
}

impl Live {
    /// Returns the table of this name. `None` if it does not exist and `create` is not set.
    fn table(&self, name: &str, create: bool) -> Result<Option<CaskTable>> {
        if let Some(table) = self.tables.lock().get(name) {
            return Ok(Some(table.clone()));
        }
        let full = format!("{PREFIX}{name}");
        let table = match self.store.open_cask(&full) {
            Err(slotcask::Error::NoSuchTable { .. }) if !create => return Ok(None),
            Err(slotcask::Error::NoSuchTable { .. }) => self.store.create_cask(&full, &options()),
            opened => opened,
        };
        let table = table.map_err(Error::machine)?;
        self.tables.lock().insert(name.to_owned(), table.clone());
        Ok(Some(table))
    }

    /// Applies an entry, and stores its position in the same batch.
    pub(crate) fn apply(
        &self,
        id: LogId,
        command: Option<&Command>,
        members: Option<Bytes>,
    ) -> Result<Reply> {
        let mut row = self.row.lock().clone();
        row.applied.last = Some(id);
        if let Some(members) = members {
            row.applied.members = Some((id, members));
        }
        let time_ms = row.numbers[0].max(command.map_or(0, |command| command.time_ms));
        row.numbers = [time_ms];
        let (mut batch, reply) = self.stage(command, time_ms)?;
        if mutants::active("raft_row_apart") {
            batch.commit().map_err(Error::machine)?;
            self.store.sync().map_err(Error::machine)?;
            batch = self.store.batch();
        }
        self.state.put(&mut batch, &row)?;
        batch.commit().map_err(Error::machine)?;
        *self.row.lock() = row;
        Ok(reply)
    }

    /// Refuses a command that exceeds a batch of the store's log: once committed, it would stop every member.
    pub(crate) fn check_size(&self, command: &Command) -> Result<()> {
        let members = self.row.lock().applied.members.as_ref().map_or(0, |(_, bytes)| bytes.len());
        let row = 2 * RECORD_REST + members;
        let records = command.operations.iter().map(|operation| match operation {
            Operation::Put { key, value, .. } => RECORD_REST + key.len() + value.len(),
            Operation::CompareAndSwap { key, value, .. } => {
                RECORD_REST + key.len() + value.as_ref().map_or(0, Bytes::len)
            }
            Operation::Delete { key, .. } => RECORD_REST + key.len(),
            Operation::DeleteRange { .. } | Operation::DeleteExpired { .. } => 0,
        });
        let (size, max) = (row + records.sum::<usize>(), self.store.batch_len_max());
        match size > max {
            true => Err(Error::TooLarge { what: "a batch of the store", size, max }),
            false => Ok(()),
        }
    }

    /// Builds the batch for a command. It is empty if a condition fails.
    fn stage(&self, command: Option<&Command>, now_ms: u64) -> Result<(Batch, Reply)> {
        let done = Reply::Done { removed: 0 };
        let mut batch = self.store.batch();
        let Some(command) = command else { return Ok((batch, done)) };
        if let Some(reason) = command.invalid() {
            return Ok((batch, Reply::Invalid { reason }));
        }
        for (number, operation) in (0..).zip(&command.operations) {
            match operation {
                Operation::Put { table, key, value, expires_ms } => {
                    let table = self.table(table, true)?.expect("it was made");
                    batch
                        .put(&table, key, with_expiry(value, *expires_ms))
                        .map_err(Error::machine)?;
                }
                Operation::Delete { table, key } => {
                    if let Some(table) = self.table(table, false)? {
                        batch.delete(&table, key).map_err(Error::machine)?;
                    }
                }
                Operation::CompareAndSwap { table, key, expected, value } => {
                    let table = self.table(table, true)?.expect("it was made");
                    let found = batch.get(&table, key).map_err(Error::machine)?;
                    let found = found.and_then(|found| live_value(found, now_ms));
                    let is_met = match expected {
                        Expected::Absent => found.is_none(),
                        Expected::Value(expected) => found.as_ref() == Some(expected),
                    };
                    if !is_met {
                        return Ok((
                            self.store.batch(),
                            Reply::Refused { operation: number, found },
                        ));
                    }
                    match value {
                        Some(value) => batch.put(&table, key, with_expiry(value, None)),
                        None => batch.delete(&table, key),
                    }
                    .map_err(Error::machine)?;
                }
                Operation::DeleteRange { table, start, end } => {
                    return self.remove(table, start, end.as_ref(), None);
                }
                Operation::DeleteExpired { table } => {
                    return self.remove(table, &Bytes::new(), None, Some(now_ms));
                }
            }
        }
        Ok((batch, done))
    }

    /// Removes the keys of a range, or only the expired ones if `expired` gives a time. The last deletes are returned
    /// as a batch, to be committed together with the entry's position. After a crash, applying the entry again removes
    /// the rest.
    fn remove(
        &self,
        table: &str,
        start: &Bytes,
        end: Option<&Bytes>,
        expired: Option<u64>,
    ) -> Result<(Batch, Reply)> {
        let mut batch = self.store.batch();
        let Some(table) = self.table(table, false)? else {
            return Ok((batch, Reply::Done { removed: 0 }));
        };
        if end.is_some_and(|end| end <= start) {
            return Ok((batch, Reply::Done { removed: 0 }));
        }
        let end = end.map_or(Bound::Unbounded, |end| Bound::Excluded(end.clone()));
        let (mut removed, mut size) = (0, 0);
        let mut range =
            table.range((Bound::Included(start.clone()), end)).map_err(Error::machine)?;
        while let Some((key, value)) = range.next_ref().map_err(Error::machine)? {
            if expired.is_some_and(|now_ms| live_value(value.to_vec(), now_ms).is_some()) {
                continue;
            }
            batch.delete(&table, key).map_err(Error::machine)?;
            removed += 1;
            size += RECORD_REST + key.len();
            if batch.len() == REMOVED_AT_ONCE || size > self.store.batch_len_max() / 2 {
                size = 0;
                std::mem::replace(&mut batch, self.store.batch())
                    .commit()
                    .map_err(Error::machine)?;
            }
        }
        Ok((batch, Reply::Done { removed }))
    }

    /// Returns the value of a key, unless it had expired at the time of the last command.
    pub(crate) fn get(&self, query: &Query) -> Result<Option<Bytes>> {
        let Some(table) = self.table(&query.table, false)? else { return Ok(None) };
        let [now_ms] = self.row.lock().numbers;
        let found = table.get(&query.key).map_err(Error::machine)?;
        Ok(found.and_then(|found| live_value(found, now_ms)))
    }
}

/// Encodes a value for storage: 8 bytes of expiry time, 0 for none, then the value.
fn with_expiry(value: &[u8], expires_ms: Option<u64>) -> Vec<u8> {
    let mut stored = expires_ms.unwrap_or(0).to_le_bytes().to_vec();
    stored.extend_from_slice(value);
    stored
}

/// Splits a stored value from its expiry time; `None` if it has expired.
fn live_value(stored: Vec<u8>, now_ms: u64) -> Option<Bytes> {
    let (expires_ms, _) = stored.split_first_chunk()?;
    let expires_ms = u64::from_le_bytes(*expires_ms);
    (expires_ms == 0 || expires_ms > now_ms).then(|| Bytes::from(stored).slice(8..))
}
