//! Writes one key: prepare, then apply.

use crate::apply::change::BATCH_FLAGS;
use crate::apply::guard::Written;
use crate::apply::{Change, ShardGuard, WriteBlocked, follow_record};
use crate::deadlines::SlotPlace;
use crate::error::Error;
use crate::past::RowId;
use crate::shared::{CaskShared, TableShared};
use slotcask_cask::{KeyHash, KeyPlace, Keydir, Listed, Location};
use slotcask_fixed::{FixedError, SlotMeta};
use slotcask_format::mutants;
use slotcask_format::record::{EVICTED, RecordKind, SLOT_NONE, deadline_extension};
use slotcask_format::slot::SlotKind;
use slotcask_log::Append;
use slotcask_ordered::Value;

/// Number of inserts after which a fixed table checks whether it must grow.
const INSERTS_PER_CHECK: u32 = 256;

/// A table, and the hash of a key in it.
#[derive(Debug, Clone, Copy)]
pub enum HashedKey<'a> {
    /// A key of a fixed table: the table, the hash and the key itself.
    Fixed(&'a TableShared, u64, &'a [u8]),
    /// A key of a cask table: the table and the hash.
    Cask(&'a CaskShared, KeyHash),
}

/// The result of looking up a key under the shard lock.
#[derive(Debug, Clone, Copy)]
pub enum Row<'a> {
    /// A key of a fixed table: its slot, its hash, and the metadata of its value (which may have
    /// expired). A missing key has no metadata, and has no slot until a put reserves one.
    Fixed(SlotPlace, u64, Option<SlotMeta>),
    /// Id and keydir of a cask table, and the hash of the key.
    Cask(u32, &'a Keydir, KeyHash),
    /// No table. The record is a no-op that keeps the follower's sequence numbers equal to the
    /// leader's.
    Nowhere,
}

impl Row<'_> {
    /// True if a put would add a row to the table.
    pub(super) fn is_absent(self) -> bool {
        match self {
            Self::Fixed(.., before) => before.is_none(),
            Self::Cask(_, keydir, hash) => keydir.get(hash).is_none(),
            Self::Nowhere => false,
        }
    }

    /// Creates the row of a live slot whose value expires at `deadline_ms` (0 means never).
    pub(crate) const fn slot(at: SlotPlace, hash: u64, deadline_ms: u64) -> Self {
        let kind = SlotKind::Live;
        Self::Fixed(at, hash, Some(SlotMeta { sequence: 0, epoch: 0, kind, deadline_ms }))
    }
}

impl ShardGuard<'_> {
    /// Finds a key for a write.
    ///
    /// # Errors
    /// [`WriteBlocked`] if the table was dropped.
    #[inline]
    pub fn find<'t>(&self, key: HashedKey<'t>) -> Result<Row<'t>, WriteBlocked> {
        let (number, state) = (usize::from(self.shard.number), self.state_ref());
        match key {
            HashedKey::Fixed(table, hash, key) => match state.tables.get(table.id as usize) {
                Some(Some(slots)) if state.interrupted != table.id => {
                    let found = slots.find(hash, key);
                    let slot = found.map_or(SLOT_NONE, |(slot, _)| slot);
                    let at = SlotPlace { table: table.id, slot };
                    Ok(Row::Fixed(at, hash, found.map(|(_, meta)| meta)))
                }
                _ => Err(WriteBlocked::Error(table.gone())),
            },
            HashedKey::Cask(table, hash) => match &table.keydirs[number] {
                Some(keydir) if state.has_cask(table.id) => Ok(Row::Cask(table.id, keydir, hash)),
                _ => Err(WriteBlocked::Error(table.gone())),
            },
        }
    }

    /// Changes a key that was found under the same lock. Returns the sequence of the record.
    ///
    /// # Errors
    /// Returns [`WriteBlocked`] if the write must wait or is refused. Nothing has changed in that
    /// case.
    #[inline]
    pub fn write(&mut self, mut row: Row<'_>, change: &Change<'_>) -> Result<u64, WriteBlocked> {
        self.admit(change.size, change.urgency(), move |_| row.is_absent().into())?;
        match &mut row {
            Row::Fixed(at, _, None) => at.slot = self.reserve_slot(at.table)?,
            Row::Cask(..) => _ = self.next_location(change.size)?,
            _ => {}
        }
        Ok(self.apply(row, change))
    }

    /// Reserves a free slot.
    #[inline]
    pub(super) fn reserve_slot(&mut self, id: u32) -> Result<u32, WriteBlocked> {
        let state = self.state();
        state.inserts += 1;
        let is_check_due = state.inserts == INSERTS_PER_CHECK;
        let table = state.table(id).expect("the table was there under this lock");
        let slot = table.reserve().map_err(|error| match error {
            FixedError::NoRoom { .. } => WriteBlocked::Slots(id, table.room().allocated_pages),
            error => WriteBlocked::Error(Error::of_fixed(error, 0, &table.schema().name)),
        })?;
        if is_check_due {
            if table.grow_plan().is_some() {
                self.kick();
            } else {
                self.state().inserts = 0;
            }
        }
        Ok(slot)
    }

    /// Returns the location that the next record, of `size` bytes, will have. The caller has
    /// reserved its log space.
    ///
    /// # Errors
    /// [`Error::Limit`] if a keydir cannot address the segment.
    #[inline]
    pub(super) fn next_location(&self, size: usize) -> Result<Location, WriteBlocked> {
        let (generation, offset) = self.next_place();
        Location::new(generation, offset, size).ok_or_else(|| beyond_keydirs(generation))
    }

    /// Appends the record of a change, and applies the change. The caller reserved a slot and room in the log under the
    /// same lock.
    #[inline]
    pub(super) fn apply(&mut self, row: Row<'_>, change: &Change<'_>) -> u64 {
        let (table, slot, place) = match row {
            Row::Fixed(at, ..) => (at.table, at.slot, None),
            Row::Cask(table, ..) => (table, SLOT_NONE, self.next_location(change.size).ok()),
            Row::Nowhere => return self.skip(change.flags),
        };
        let (kind, flags, key) = (change.kind, change.flags, change.key);
        let deadline = change.expires_ms.map(deadline_extension);
        let extension = match &deadline {
            Some(bytes) => &bytes[..],
            None if change.is_evicted => &EVICTED,
            None => &[],
        };
        let value = change.stored;
        let sequence = self.append(Append { table, slot, kind, flags, extension, key, value });
        if self.state_ref().past.is_some() {
            self.keep_previous(row, kind, key, sequence);
        }
        self.state().counters.count(kind, 1);
        match row {
            Row::Fixed(at, hash, before) => self.change_slot(at, hash, before, change, sequence),
            Row::Cask(table, keydir, hash) => {
                let place = place.expect("the place was checked");
                self.change_keydir((table, keydir, hash), change, place, sequence);
            }
            Row::Nowhere => {}
        }
        sequence
    }

    #[inline]
    fn change_slot(
        &mut self,
        at: SlotPlace,
        hash: u64,
        before: Option<SlotMeta>,
        change: &Change<'_>,
        sequence: u64,
    ) {
        self.written = self.written.max(Written::Fixed);
        let (epoch, deadline_ms) = (self.epoch(), change.expires_ms.unwrap_or(0));
        let state = self.state();
        if deadline_ms != 0 {
            let before_ms = before.map_or(0, |before| before.deadline_ms);
            state.slot_expiry.replace(before_ms, deadline_ms, at);
        }
        let table = state.table(at.table).expect("the table was there under this lock");
        if change.kind == RecordKind::Put {
            let meta = SlotMeta { sequence, epoch, kind: SlotKind::Live, deadline_ms };
            table.put(hash, at.slot, before.is_some(), meta, change.key, change.stored);
        } else {
            let meta = SlotMeta { sequence, epoch, kind: SlotKind::Tombstone, deadline_ms };
            table.delete(hash, at.slot, meta, change.key);
        }
    }

    /// Updates the keydir for a record at `at`.
    #[inline]
    fn change_keydir(
        &mut self,
        (table, keydir, hash): (u32, &Keydir, KeyHash),
        change: &Change<'_>,
        at: Location,
        sequence: u64,
    ) {
        self.written = Written::Cask;
        let (epoch, shard) = (self.epoch(), self.shard);
        let Change { kind, key, value, expires_ms: deadline_ms, .. } = *change;
        let state = self.state();
        follow_record((keydir, &shard.shelf.cache), &mut state.usage, (kind, hash, at), || {
            let value = Some(Value { sequence, bytes: value });
            slotcask_ordered::Row { key, expires_ms: deadline_ms, value }
        });
        let hashes = &[hash];
        state.usage.list(&Listed { table, kind, sequence, epoch, hashes, deadline_ms, at });
        if let Some(deadline_ms) = deadline_ms {
            state.expiry.add(table, deadline_ms, KeyPlace::new(hash, at));
        }
        if kind == RecordKind::Put && keydir.excess() > 0 {
            self.over = Some(table);
        }
        if kind == RecordKind::Put && !keydir.is_for_pages(key, value) {
            // Reads will find this record in the log's memory.
            self.note_cacheable(change.size);
        }
    }

    /// Removes a key whose expired value a merge has dropped. No file contains the record any more,
    /// so the removal is not logged.
    pub(crate) fn remove_unlogged(
        &mut self,
        (table, keydir): (u32, &Keydir),
        hash: KeyHash,
        key: &[u8],
    ) {
        self.keep_for_snapshots(Row::Cask(table, keydir, hash), Some(key));
        let state = self.state();
        state.counters.count(RecordKind::Expire, 1);
        let old =
            keydir.ordered().map_or_else(|| keydir.remove(hash), |rows| rows.remove(hash, key));
        if let Some(old) = old {
            state.usage.dead(old);
        }
    }

    /// Removes a key from the pages of an ordered table, if the keydir lacks it. Snapshots that can see its last value
    /// keep the key.
    pub(crate) fn remove_stale(&mut self, (table, keydir): (u32, &Keydir), key: &[u8]) {
        let hash = KeyHash::of(self.shard.hash_seed, key);
        let Some(rows) = keydir.ordered().filter(|_| keydir.get(hash).is_none()) else { return };
        let past = self.state_ref().past.as_ref();
        if past.is_some_and(|past| past.has_version(RowId::record(table, hash))) {
            self.keep_for_snapshots(Row::Cask(table, keydir, hash), Some(key));
        }
        rows.remove(hash, key);
    }

    /// Appends a no-op record, to keep the follower's sequence numbers equal to the leader's.
    fn skip(&mut self, flags: u8) -> u64 {
        if mutants::active("copy_skips_dropped") {
            return self.last_sequence();
        }
        let (table, slot, kind) = (0, SLOT_NONE, RecordKind::Skip);
        let (flags, extension, key, value) = (flags & BATCH_FLAGS, &[][..], &[][..], &[][..]);
        self.append(Append { table, slot, kind, flags, extension, key, value })
    }
}

#[cold]
fn beyond_keydirs(generation: u64) -> WriteBlocked {
    let reason = format!("segment {generation} exceeds the range of a keydir");
    WriteBlocked::Error(Error::Limit { reason })
}
