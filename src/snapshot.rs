//! Snapshots: all tables of a store as they were at one moment, while writers continue.

use crate::reentry::refuse_in_update;
use crate::store::{Entry, Gate, NamedTable, Store, StoreHandle, forward};
use parking_lot::RwLock;
use slotcask_cask::{KeyHash, Location};
use slotcask_io::File;
use slotcask_large::{Part, View};
use slotcask_shard::scan::{PastOrder, Sources};
use slotcask_shard::{Error, OpenSnapshot, Reads, Result, Shard, TableHead};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// All tables of a store as they were at one moment; see [`Store::snapshot`]. Cheap to clone. It ends when all clones
/// and views are dropped. Keeps its store open.
#[derive(Clone)]
pub struct Snapshot {
    inner: Arc<SnapshotInner>,
}

struct SnapshotInner {
    store: StoreHandle,
    /// `None` in read-only stores, where nothing changes.
    open: Option<Arc<OpenSnapshot>>,
    /// By shard: the last visible sequence, and the file generation and offset of the end of the log.
    ends: Vec<(u64, (u64, u64))>,
    now_ms: u64,
    /// The large tables that were read, by shard and id. Further reads need no shard lock.
    large: RwLock<BTreeMap<(usize, u32), View>>,
    /// [`StoreInner::names_taken`] at that moment.
    names_taken: u64,
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let last: Vec<_> = self.inner.ends.iter().map(|(last, _)| last).collect();
        f.debug_struct("Snapshot").field("last", &last).finish_non_exhaustive()
    }
}

impl Store {
    /// Opens a snapshot of all tables at this moment. Read it with `table.at(&snapshot)` and `map.at(&snapshot)`. Such
    /// reads do not see later writes, and see each batch or transaction completely or not at all. Writers continue.
    ///
    /// The store keeps each row that is replaced while the snapshot is open, up to [`crate::Options::snapshot_size`]
    /// bytes of memory. Old values of cask tables stay on disk for as long as the disk has room.
    ///
    /// ```
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    /// let stock = store.map::<String, u32>("stock")?;
    /// stock.put("lamp", &2)?;
    /// let snapshot = store.snapshot()?;
    /// stock.put("lamp", &1)?;
    /// assert_eq!(stock.at(&snapshot).get("lamp")?, Some(2));
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    ///
    /// # Errors
    /// [`Error::Closed`], [`Error::Reentered`].
    pub fn snapshot(&self) -> Result<Snapshot> {
        Snapshot::open(&self.inner, Reads::All)
    }
}

impl Snapshot {
    pub(crate) fn open(store: &StoreHandle, reads: Reads) -> Result<Self> {
        forward!(store, copy => Self::open(&copy.inner, reads));
        refuse_in_update()?;
        store.check_open()?;
        let names_taken = store.names_taken.load(Ordering::Acquire);
        let (now_ms, ends, open) = match store.shards.first() {
            None => (store.now_ms(), Vec::new(), None),
            Some(first) => {
                // No deadlock: other threads hold at most one of these locks.
                let mut guards: Vec<_> = store.shards.iter().map(|shard| shard.lock()).collect();
                let now_ms = store.now_ms();
                let open = first.snapshots.open(now_ms, store.env.clock.monotonic(), reads);
                let views =
                    guards.iter_mut().map(|guard| (guard.open_view(&open), guard.end_place()));
                (now_ms, views.collect(), Some(open))
            }
        };
        let (store, large) = (store.clone(), RwLock::default());
        Ok(Self {
            inner: Arc::new(SnapshotInner { store, open, ends, now_ms, large, names_taken }),
        })
    }

    /// Returns an error if a table was dropped or renamed since the snapshot. For readers that find tables by name after
    /// they have opened the snapshot.
    ///
    /// # Errors
    /// [`Error::SnapshotOver`].
    #[doc(hidden)]
    pub fn check_names(&self) -> Result<()> {
        if self.inner.store.names_taken.load(Ordering::Acquire) == self.inner.names_taken {
            return Ok(());
        }
        Err(Error::SnapshotOver { reason: "A table was dropped or renamed since".to_owned() })
    }

    /// Checks whether a table can be read at this snapshot.
    pub(crate) fn check(&self, store: &StoreHandle, table: u32) -> Result<()> {
        if !store.is(&self.inner.store) {
            self.inner.store.role.check_not_replaced()?;
            let reason = "the snapshot belongs to another store than the table".to_owned();
            return Err(Error::Options { option: "snapshot", reason });
        }
        self.inner.open.as_ref().map_or(Ok(()), |open| open.check(table))
    }

    /// The part of a large table on a shard. It is empty if the table is newer than the snapshot.
    pub(crate) fn large(&self, number: usize, (table, part): (u32, &Part)) -> Result<View> {
        let Some((shard, open)) = self.shard(number) else { return Ok(part.view()) };
        if let Some(view) = self.inner.large.read().get(&(number, table)) {
            return Ok(view.clone());
        }
        let view = shard.large_at(open, (table, part))?;
        self.inner.large.write().insert((number, table), view.clone());
        Ok(view)
    }

    /// Returns a shard together with the snapshot's shared state; `None` in read-only stores.
    pub(crate) fn shard(&self, shard: usize) -> Option<(&Shard, &OpenSnapshot)> {
        Some((self.inner.store.shards.get(shard)?, self.inner.open.as_ref()?))
    }

    /// Returns the record that a key of a cask table had before its first change since the snapshot, with its file.
    /// `None` if the key has not changed.
    pub(crate) fn saved_record(
        &self,
        shard: usize,
        table: u32,
        hash: KeyHash,
    ) -> Result<Option<(Location, Arc<dyn File>)>> {
        self.shard(shard).map_or(Ok(None), |(shard, open)| shard.record_at(open, table, hash))
    }

    /// Adds the rows that these slots had at the snapshot: keys and values to `rows`, expiry times to `deadlines`.
    pub(crate) fn read_slots(
        &self,
        table: u32,
        shard: usize,
        slots: &[u32],
        (rows, deadlines): (&mut Vec<u8>, &mut Vec<u64>),
    ) -> Result<()> {
        let Some((shard, open)) = self.shard(shard) else { return Ok(()) };
        shard.slots_at(open, table, slots, |row, deadline_ms| {
            if self.is_live(deadline_ms) {
                rows.extend_from_slice(row);
                deadlines.push(deadline_ms);
            }
        })
    }

    /// Tells the snapshot that its iterator has read all slots of a shard before `slot`, so their old rows are no
    /// longer needed.
    pub(crate) fn pass(&self, shard: usize, slot: u32) {
        if let Some(open) = &self.inner.open {
            open.pass(shard as u8, slot);
        }
    }

    /// Time of the snapshot in milliseconds since 1970. Reads at the snapshot compare expiry times with it.
    #[doc(hidden)]
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.inner.now_ms
    }

    /// State of the snapshot that the shards share.
    pub(crate) fn state(&self) -> Option<&OpenSnapshot> {
        self.inner.open.as_deref()
    }

    /// The sorted keys of a table, including keys that were deleted since the snapshot.
    pub(crate) fn sources(&self, table: u32, now: Sources) -> Sources {
        let Some(snapshot) = self.inner.open.clone() else { return now };
        let shards = self.inner.store.shards.clone();
        Sources::Past(Arc::new(PastOrder { now, shards, snapshot, table }))
    }

    /// Returns a snapshot of the same moment, for which the shards keep no old rows. An iterator switches to it once it
    /// has listed all records that it will read.
    pub(crate) fn released(&self) -> Self {
        let (store, ends) = (self.inner.store.clone(), self.inner.ends.clone());
        Self {
            inner: Arc::new(SnapshotInner {
                store,
                open: None,
                ends,
                large: RwLock::default(),
                ..*self.inner
            }),
        }
    }

    /// Returns true if the location of a record shows that the record is newer than the snapshot. A merged file may mix
    /// older and newer records; the result is then false.
    pub(crate) fn is_before(&self, shard: usize, at: Location) -> bool {
        let Some((_, (generation, offset))) = self.inner.ends.get(shard) else { return false };
        if at.generation() == *generation {
            return at.offset() >= *offset;
        }
        // Later files have higher generations.
        let first = || self.inner.store.shelves[shard].files.entry(at.generation());
        at.generation() > *generation && first().is_some_and(|(_, first)| !self.sees(shard, first))
    }

    /// Returns whether the snapshot includes the write with this sequence.
    #[inline]
    pub(crate) fn sees(&self, shard: usize, sequence: u64) -> bool {
        self.inner.ends.get(shard).is_none_or(|(last, _)| sequence <= *last)
    }

    /// Returns whether a value with this expiry time was live at the snapshot. An expiry time of 0 means no expiry.
    #[inline]
    pub(crate) fn is_live(&self, deadline_ms: u64) -> bool {
        deadline_ms == 0 || deadline_ms > self.inner.now_ms
    }
}

impl Snapshot {
    /// Returns the table that a proxy stands for at this snapshot. If another table has taken its name since, the result
    /// counts as dropped. `None` if the proxy has no table.
    #[cold]
    pub(crate) fn table_of(
        &self,
        gate: &Gate,
        proxy: &TableHead,
    ) -> Option<(StoreHandle, NamedTable)> {
        let (store, mut table) = gate.table_of(Entry::Admitted, proxy).ok()?;
        if store.is(&self.inner.store) && gate.is_newer(proxy, self.inner.names_taken) {
            table = table.hollow();
            table.retire();
        }
        Some((store, table))
    }
}

impl Drop for SnapshotInner {
    fn drop(&mut self) {
        let Some(open) = &self.open else { return };
        if self.store.using.is_of_parent() {
            return;
        }
        if let Some(shard) = self.store.shards.first() {
            shard.snapshots.close(open);
        }
        // This thread may hold a shard lock inside an `update` or a waker. The upkeep of the shards then releases the
        // rows.
        if refuse_in_update().is_ok() && !slotcask_log::is_waking() {
            self.store.shards.iter().for_each(|shard| shard.release_snapshots());
        }
    }
}
