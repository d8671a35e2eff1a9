//! Iteration over a table, as it was at one moment.

use crate::error_fuse::ErrorFuse;
use crate::expiry::Expiry;
use crate::reentry::check_in_update;
use crate::snapshot::Snapshot;
use crate::table::Table;
use slotcask_format::mutants;
use slotcask_format::slot::SlotKind;
use slotcask_shard::{Reads, Result};

/// Number of slots to read at once.
const SLOTS_AT_ONCE: u32 = 64;

/// Iterator over all pairs of a table; see [`Table::iter`].
#[derive(Debug)]
pub struct Iter {
    table: Table,
    /// The snapshot to read; `None` inside an `update`.
    snapshot: Option<Snapshot>,
    shard: usize,
    slot: u32,
    /// Rows that were read: the key and value of each.
    rows: Vec<u8>,
    /// Expiry times of the rows; 0 for none.
    deadlines: Vec<u64>,
    /// Index of the next row.
    next: usize,
    pub(crate) ended: ErrorFuse,
}

impl Iter {
    /// Iterates over a snapshot, or over the table as it is now.
    pub(crate) fn new(table: Table, snapshot: Option<Snapshot>) -> Self {
        // Inside an `update`, which holds a shard lock, no snapshot can be opened.
        let own = || Snapshot::open(&table.store, Reads::Places(table.shared.id)).ok();
        Self {
            snapshot: snapshot.or_else(own),
            shard: 0,
            slot: 0,
            rows: Vec::new(),
            deadlines: Vec::new(),
            next: 0,
            ended: ErrorFuse::default(),
            table,
        }
    }

    /// Returns the next pair by reference, without allocation.
    ///
    /// # Errors
    /// [`crate::Error::TableDropped`], [`crate::Error::Closed`]; [`crate::Error::SnapshotOver`] if the store no longer
    /// has the rows as they were when the iteration began.
    pub fn next_ref(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        self.table.check_readable()?;
        self.check_snapshot()?;
        while self.next == self.deadlines.len() {
            if self.shard == self.table.shared.readers.len() {
                return Ok(None);
            }
            self.read_slots()?;
        }
        let layout = self.table.shared.layout;
        let len = layout.key_len + layout.value_len;
        self.next += 1;
        Ok(Some(self.rows[(self.next - 1) * len..][..len].split_at(layout.key_len)))
    }

    /// Expiry of the last returned value. Its remaining time is at least a millisecond.
    #[must_use]
    pub fn expiry(&self) -> Expiry {
        let last = self.next.checked_sub(1).and_then(|last| self.deadlines.get(last));
        let deadline_ms = last.copied().filter(|deadline_ms| *deadline_ms != 0);
        Expiry::of(deadline_ms, || self.table.store.now_ms())
    }

    fn check_snapshot(&mut self) -> Result<()> {
        let (store, id) = (&self.table.store, self.table.shared.id);
        let checked = match &self.snapshot {
            Some(snapshot) => snapshot.check(store, id),
            // The iterator has left the `update` before its first row, so it can still begin now.
            None if (self.shard, self.slot) == (0, 0) && check_in_update().is_err() => {
                self.snapshot = Some(Snapshot::open(store, Reads::Places(id))?);
                Ok(())
            }
            None => check_in_update(),
        };
        if checked.is_err() && mutants::active("snapshot_slots_turn_live") {
            self.snapshot = None;
            return Ok(());
        }
        checked
    }

    /// Reads the next slots, or continues with the next shard.
    fn read_slots(&mut self) -> Result<()> {
        self.rows.clear();
        self.deadlines.clear();
        self.next = 0;
        let reader = self.table.shared.readers[self.shard].clone();
        let count = reader.as_ref().map_or(0, |reader| reader.slot_count());
        let Some(reader) = reader.filter(|_| self.slot < count) else {
            (self.shard, self.slot) = (self.shard + 1, 0);
            return Ok(());
        };
        let end = count.min(self.slot.saturating_add(SLOTS_AT_ONCE));
        let mut changed = Vec::new();
        for slot in self.slot..end {
            let layout = self.table.shared.layout;
            let begin = self.rows.len();
            self.rows.resize(begin + layout.key_len + layout.value_len, 0);
            let (key, value) = self.rows[begin..].split_at_mut(layout.key_len);
            let meta = reader.read_slot(slot, key, value);
            let is_seen = |sequence| {
                self.snapshot.as_ref().is_none_or(|snapshot| snapshot.sees(self.shard, sequence))
            };
            match meta {
                Some(meta) if !is_seen(meta.sequence) => changed.push(slot),
                Some(meta) if meta.kind == SlotKind::Live && self.is_live(meta.deadline_ms) => {
                    self.deadlines.push(meta.deadline_ms);
                    continue;
                }
                _ => {}
            }
            self.rows.truncate(begin);
        }
        if !changed.is_empty()
            && let Some(snapshot) = &self.snapshot
        {
            let rows = (&mut self.rows, &mut self.deadlines);
            snapshot.read_slots(self.table.shared.id, self.shard, &changed, rows)?;
        }
        self.slot = end;
        if let Some(snapshot) = &self.snapshot {
            snapshot.pass(self.shard, end);
        }
        Ok(())
    }

    fn is_live(&self, deadline_ms: u64) -> bool {
        match &self.snapshot {
            Some(snapshot) => snapshot.is_live(deadline_ms),
            None => !self.table.is_over_by(deadline_ms),
        }
    }
}

impl Iterator for Iter {
    type Item = Result<(Vec<u8>, Vec<u8>)>;

    fn next(&mut self) -> Option<Self::Item> {
        let next = self.next_ref();
        let next = next.map(|pair| pair.map(|(key, value)| (key.to_vec(), value.to_vec())));
        self.ended.item(next)
    }
}
