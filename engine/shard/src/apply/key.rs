//! Writes one key: prepare, then apply.

use crate::apply::guard::Written;
use crate::apply::{Change, ShardGuard, WriteBlocked, follow_key};
use crate::deadlines::SlotPlace;
use crate::error::Error;
use crate::shared::LargeShared;
use crate::shared::{CaskShared, TableShared};
use crate::versions::RowId;
use slotcask_cask::{KeyHash, KeyPlace, Keydir, Listed, Location};
use slotcask_fixed::{FixedError, SlotMeta};
use slotcask_format::mutants;
use slotcask_format::record::{EVICTED, RecordKind, SLOT_NONE, deadline_extension};
use slotcask_format::slot::SlotKind;
use slotcask_large::Part;
use slotcask_log::Append;

/// Number of inserts after which a fixed table checks whether it must grow.
const INSERTS_PER_CHECK: u32 = 256;
/// A stream of records of this size does not stay in memory, where new pages would take most of its processor time.
const PASSING_FROM: usize = 1 << 20;

/// A table, and the hash of a key in it.
#[derive(Debug, Clone, Copy)]
pub enum HashedKey<'a> {
    /// A key of a fixed table: the table, the hash and the key itself.
    Fixed(&'a TableShared, u64, &'a [u8]),
    /// A key of a cask table: the table and the hash.
    Cask(&'a CaskShared, KeyHash),
    /// A key of a large table, which needs no hash.
    Large(&'a LargeShared),
}

/// The result of looking up a key under the shard lock.
#[derive(Debug, Clone, Copy)]
// With a tag of its own, the compiler knows the variant that `find` returns.
#[repr(u8)]
pub enum Row<'a> {
    /// A key of a fixed table: its slot, its hash, and the metadata of its value (which may have
    /// expired). A missing key has no metadata, and has no slot until a put reserves one.
    Fixed(SlotPlace, u64, Option<SlotMeta>),
    /// Id and keydir of a cask table, and the hash of the key.
    Cask(u32, &'a Keydir, KeyHash),
    /// Id and part of a large table.
    Large(u32, &'a Part),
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
            Self::Large(..) => true,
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
    /// [`WriteBlocked`] if the table was dropped, or has a [bar](crate::Bar).
    #[inline(always)]
    pub fn find<'t>(&self, key: HashedKey<'t>) -> Result<Row<'t>, WriteBlocked> {
        let (number, state) = (usize::from(self.shard.number), self.state_ref());
        match key {
            HashedKey::Fixed(table, hash, key) => {
                if table.is_barred() {
                    table.check_bar()?;
                }
                let found = state.table_ref(table.id).ok_or_else(|| table.gone())?.find(hash, key);
                let at =
                    SlotPlace { table: table.id, slot: found.map_or(SLOT_NONE, |(slot, _)| slot) };
                Ok(Row::Fixed(at, hash, found.map(|(_, meta)| meta)))
            }
            HashedKey::Cask(table, hash) => match &table.keydirs[number] {
                Some(keydir) if state.casks.contains_key(&table.id) => {
                    if table.is_barred() {
                        table.check_bar()?;
                    }
                    Ok(Row::Cask(table.id, keydir, hash))
                }
                _ => Err(WriteBlocked::Error(table.gone())),
            },
            HashedKey::Large(table) => Ok(Row::Large(table.id, self.find_large(table)?)),
        }
    }

    /// Prefetches the memory that a write to a key of a cask table will search.
    #[inline]
    pub fn prefetch(&self, key: HashedKey<'_>) {
        if let HashedKey::Cask(table, hash) = key
            && let Some(keydir) = &table.keydirs[usize::from(self.shard.number)]
        {
            keydir.prefetch(hash);
        }
    }

    /// Changes a key that was found under the same lock. Returns the sequence of the record.
    ///
    /// # Errors
    /// Returns [`WriteBlocked`] if the write must wait or is refused. Nothing has changed in that
    /// case.
    #[inline]
    pub fn write(&mut self, row: Row<'_>, change: &Change<'_>) -> Result<u64, WriteBlocked> {
        self.write_inline(row, change)
    }

    /// As [`ShardGuard::write`], without a call. The compiler then drops the code for the other kinds of tables.
    ///
    /// # Errors
    /// As [`ShardGuard::write`].
    #[inline(always)]
    pub fn write_inline(
        &mut self,
        mut row: Row<'_>,
        change: &Change<'_>,
    ) -> Result<u64, WriteBlocked> {
        self.admit(change.size, change.urgency(), move |_| row.is_absent().into())?;
        match &mut row {
            Row::Fixed(at, _, None) => at.slot = self.reserve_slot(at.table)?,
            Row::Cask(..) => _ = self.next_location(change.size)?,
            Row::Large(..) => self.admit_large(change.kind == RecordKind::Put)?,
            Row::Fixed(..) | Row::Nowhere => {}
        }
        Ok(self.apply(row, change, 0))
    }

    /// Reserves a free slot.
    #[inline(always)]
    pub(super) fn reserve_slot(&mut self, id: u32) -> Result<u32, WriteBlocked> {
        let state = self.state();
        state.inserts += 1;
        state.due.note_growing(id);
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
    /// same lock. `flags` are further flags of the record.
    #[inline(always)]
    pub(super) fn apply(&mut self, row: Row<'_>, change: &Change<'_>, flags: u8) -> u64 {
        let sequence = self.next_sequence();
        if self.state_ref().past.is_some() {
            self.keep_previous(row, change.kind, change.key, sequence);
        }
        match row {
            Row::Fixed(at, hash, before) => {
                self.log_change((at.table, at.slot), change, flags);
                self.change_slot(at, hash, before, change, sequence);
            }
            Row::Cask(table, keydir, hash) => {
                let at = self.log_cask((table, keydir, hash), change, flags);
                let (cache, usage) = (&self.shard.shelf.cache, &mut self.state().usage);
                follow_key((keydir, cache), usage, (change.kind, hash, at), || {
                    change.row(sequence)
                });
                if change.kind == RecordKind::Put && keydir.is_over() {
                    self.over = Some(table);
                    self.state().due.note_over(table);
                }
            }
            Row::Large(table, part) => self.apply_large((table, part), change, flags),
            Row::Nowhere => return self.skip(flags),
        }
        sequence
    }

    /// Appends and counts the record of a change. Returns its sequence.
    #[inline(always)]
    pub(super) fn log_change(
        &mut self,
        (table, slot): (u32, u32),
        change: &Change<'_>,
        flags: u8,
    ) -> u64 {
        let Change { kind, key, stored: value, .. } = *change;
        let deadline = change.expires_ms.map(deadline_extension);
        let extension = match &deadline {
            Some(bytes) => &bytes[..],
            None if change.is_evicted => &EVICTED,
            None => &[],
        };
        self.state().counters.count(kind, 1);
        self.append(Append {
            table,
            slot,
            kind,
            flags: change.flags | flags,
            extension,
            key,
            value,
        })
    }

    #[inline(always)]
    fn change_slot(
        &mut self,
        at: SlotPlace,
        hash: u64,
        before: Option<SlotMeta>,
        change: &Change<'_>,
        sequence: u64,
    ) {
        let is_put = change.kind == RecordKind::Put;
        self.written = self.written.max(if is_put { Written::FixedPut } else { Written::Removal });
        let (epoch, deadline_ms) = (self.epoch(), change.expires_ms.unwrap_or(0));
        let state = self.state();
        if deadline_ms != 0 {
            let before_ms = before.map_or(0, |before| before.deadline_ms);
            state.slot_expiry.replace(before_ms, deadline_ms, at);
        }
        let table = state.table(at.table).expect("the table was there under this lock");
        if is_put {
            let meta = SlotMeta { sequence, epoch, kind: SlotKind::Live, deadline_ms };
            table.put(hash, at.slot, before.is_some(), meta, change.key, change.stored);
        } else {
            let meta = SlotMeta { sequence, epoch, kind: SlotKind::Tombstone, deadline_ms };
            table.delete(hash, at.slot, meta, change.key);
            state.note_removed_slots(at.table, 1);
        }
    }

    /// Appends the record of a change to a cask table, and notes it everywhere but in the keydir. Returns its location.
    #[inline(always)]
    pub(super) fn log_cask(
        &mut self,
        (table, keydir, hash): (u32, &Keydir, KeyHash),
        change: &Change<'_>,
        flags: u8,
    ) -> Location {
        let at = self.next_location(change.size).ok().expect("the place was checked");
        let (sequence, epoch) = (self.log_change((table, SLOT_NONE), change, flags), self.epoch());
        let Change { kind, key, value, expires_ms: deadline_ms, .. } = *change;
        let is_put = kind == RecordKind::Put;
        if is_put {
            keydir.announce(hash, key, value);
        }
        self.written = self.written.max(if is_put { Written::CaskPut } else { Written::Removal });
        let state = self.state();
        let (hashes, listed) = (&[hash], (is_put && keydir.ordered().is_some()).then_some(key));
        state.usage.add(&Listed {
            table,
            kind,
            sequence,
            epoch,
            hashes,
            key: listed,
            deadline_ms,
            at,
        });
        if let Some(deadline_ms) = deadline_ms {
            state.expiry.add(table, deadline_ms, KeyPlace::new(hash, at));
        }
        let is_passing = change.size >= PASSING_FROM && self.shard.log.is_streaming();
        if is_put && !keydir.is_for_pages(key, value) && !is_passing {
            // Reads will find this record in the log's memory.
            self.note_cacheable(change.size);
        }
        at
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
            state.usage.removed(old);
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
    pub(super) fn skip(&mut self, flags: u8) -> u64 {
        if mutants::active("copy_skips_dropped") {
            return self.last_sequence();
        }
        let (table, slot, kind) = (0, SLOT_NONE, RecordKind::Skip);
        let (extension, key, value) = (&[][..], &[][..], &[][..]);
        self.append(Append { table, slot, kind, flags, extension, key, value })
    }
}

#[cold]
fn beyond_keydirs(generation: u64) -> WriteBlocked {
    let reason = format!("segment {generation} exceeds the range of a keydir");
    WriteBlocked::Error(Error::Limit { reason })
}
