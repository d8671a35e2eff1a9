//! A large table on one shard. Readers need no shard lock; all changes are made under it.

use crate::cursor::{Cursor, Origin};
use crate::error::{LargeError, Result};
use crate::home::Home;
use crate::layers::Layers;
use crate::memtable::{Marks, Memtable, Moment};
use slotcask_format::layer::rows::Row;
use slotcask_format::mutants;
use slotcask_format::span::KeySpan;
use slotcask_io::{BiasedLock, Handle};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};

/// Readers mark no further gaps once the range marks take this part of a full memtable.
const GAPS_PART: u64 = 4;

/// The memtables and layers of one moment. A reader takes them together, so no spill hides a row.
#[derive(Debug)]
pub(crate) struct Version {
    pub active: Arc<Memtable>,
    /// The memtables that wait for a spill, newest first.
    pub frozen: Vec<Arc<Memtable>>,
    pub layers: Arc<Layers>,
}

impl Version {
    fn empty_over(layers: Layers) -> Handle<Self> {
        Handle::new(Self {
            active: Memtable::after(layers.spilled),
            frozen: Vec::new(),
            layers: Arc::new(layers),
        })
    }

    fn memtables(&self) -> impl Iterator<Item = &Arc<Memtable>> {
        std::iter::once(&self.active).chain(&self.frozen)
    }

    /// Calls `f` with the row of a key and with the sequence of the table's last record that the
    /// search has taken into account. `at` is a moment of the active memtable.
    fn search<T>(
        &self,
        key: &[u8],
        (at, may_read): (Option<(u64, &Marks)>, bool),
        f: impl FnOnce(Row<'_>, u64) -> T,
    ) -> std::result::Result<T, Option<LargeError>> {
        let mut last = None;
        for (number, memtable) in self.memtables().enumerate() {
            let rows = memtable.rows.read();
            let (sequence, marks) = at.filter(|_| number == 0).unwrap_or((rows.last, &rows.marks));
            let last = *last.get_or_insert(sequence);
            if let Some(row) = rows.find(key, sequence, marks) {
                // `f` belongs to the caller, and must not keep writers waiting.
                let (value, expires_ms) = (row.value.map(<[u8]>::to_vec), row.expires_ms);
                drop(rows);
                memtable.note_read();
                return Ok(f(Row { key, value: value.as_deref(), expires_ms }, last));
            }
        }
        self.layers.search(key, may_read, |row| f(row, last.unwrap_or_default()))
    }
}

/// What a table knows about a key without reading the disk.
#[derive(Debug)]
pub enum InMemory {
    /// The value and its expiry time, or 0.
    Value(Arc<[u8]>, u64),
    /// The key has no value.
    Absent,
    /// These layers decide, for as long as they exist.
    Below(Weak<Layers>),
}

/// A large table on one shard.
#[derive(Debug)]
pub struct Part {
    /// What the table shares with the others of its shard.
    pub home: Arc<Home>,
    pub(crate) compresses: bool,
    version: BiasedLock<Handle<Version>>,
    is_dropped: AtomicBool,
}

impl Part {
    /// A table with these layers and an empty memtable.
    #[must_use]
    pub fn new(home: &Arc<Home>, compresses: bool, layers: Layers) -> Arc<Self> {
        let (home, version) = (Arc::clone(home), BiasedLock::new(Version::empty_over(layers)));
        Arc::new(Self { home, compresses, version, is_dropped: AtomicBool::new(false) })
    }

    pub(crate) fn version(&self) -> Handle<Version> {
        self.version.read().local()
    }

    /// The current layers.
    #[must_use]
    pub fn layers(&self) -> Arc<Layers> {
        Arc::clone(&self.version.read().layers)
    }

    /// See [`Layers::spilled`].
    #[must_use]
    pub fn spilled(&self) -> u64 {
        self.version.read().layers.spilled
    }

    /// Applies the put or delete with this sequence. Returns the bytes of memory that it takes.
    #[inline]
    pub fn write(&self, row: &Row<'_>, sequence: u64) -> u64 {
        self.version.read().active.insert(row, sequence)
    }

    /// Applies the range delete with this sequence. Returns the bytes of memory that it takes.
    pub fn mark(&self, span: KeySpan, sequence: u64) -> u64 {
        self.version.read().active.mark(span, sequence)
    }

    /// Marks a gap that [`Cursor::advance_live`] has found in a view, unless the view's memtable
    /// takes no more writes. Later rows stay visible. Returns the bytes that it adds to a spill.
    pub fn mark_gap(&self, view: &View, gap: KeySpan) -> u64 {
        let version = self.version.read();
        // A load adds rows without the memtable.
        if !Arc::ptr_eq(&version.active, &view.version.active)
            || view.sequence() < version.layers.spilled
        {
            return 0;
        }
        version.active.mark_gap(gap, &view.moment, self.home.settings.sizes.memtable / GAPS_PART)
    }

    /// Removes all rows by the record with this sequence. Running spills and merges become void.
    pub fn clear(&self, sequence: u64) {
        let era = self.layers().era + 1;
        *self.version.write() =
            Version::empty_over(Layers { list: Vec::new(), spilled: sequence, era });
    }

    /// Notes that the table is being dropped. Call it before [`Part::clear`].
    pub fn note_dropped(&self) {
        self.is_dropped.store(true, Relaxed);
    }

    /// Returns whether an earlier search may have seen the table emptied by its drop.
    #[must_use]
    pub fn is_dropped(&self) -> bool {
        self.is_dropped.load(Relaxed)
    }

    /// Returns whether a range covers a whole file.
    #[must_use]
    pub fn covers_file(&self, span: &KeySpan) -> bool {
        // Only the first and the last file can reach beyond the range.
        self.layers().list.iter().any(|layer| {
            layer.within(span).iter().take(2).any(|piece| span.covers(&piece.state.span))
        })
    }

    /// Begins a new memtable, unless the current one is empty.
    pub fn freeze(&self) {
        let old = self.version();
        if old.active.bytes() > 0 {
            let (active, layers) =
                (Memtable::after(old.active.rows.read().last), Arc::clone(&old.layers));
            *self.version.write() =
                Handle::new(Version { active, frozen: old.memtables().cloned().collect(), layers });
            self.home.has_frozen.store(true, std::sync::atomic::Ordering::Release);
        }
    }

    /// Replaces the layers by `layers`, which have the rows of the oldest `spilled` frozen
    /// memtables. No-op if the table was cleared since. Drop the result without the shard lock.
    pub fn publish(&self, layers: Arc<Layers>, spilled: usize) -> impl Sized + use<> {
        let old = self.version();
        if old.layers.era == layers.era {
            let frozen = old.frozen[..old.frozen.len() - spilled].to_vec();
            let mut rows = old.active.rows.write();
            rows.last = rows.last.max(layers.spilled);
            drop(rows);
            *self.version.write() =
                Handle::new(Version { active: Arc::clone(&old.active), frozen, layers });
        }
        old
    }

    /// Bytes of the memtable that takes writes, and of those that wait for a spill.
    #[must_use]
    pub fn unspilled_bytes(&self) -> (u64, u64) {
        let version = self.version.read();
        (version.active.bytes(), version.frozen.iter().map(|it| it.bytes()).sum())
    }

    /// Bytes of memory that the memtables take.
    #[must_use]
    pub fn memtable_bytes(&self) -> u64 {
        self.version.read().memtables().map(|it| it.memory_bytes()).sum()
    }

    /// Bytes of memtables, indexes and filters in memory.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        let files = self.layers().pieces().map(|piece| piece.file.memory_bytes()).sum::<u64>();
        self.memtable_bytes() + files
    }

    /// The number of puts minus the number of deletes, in all memtables and files.
    #[must_use]
    pub fn estimated_len(&self) -> u64 {
        let version = self.version();
        let files =
            version.layers.pieces().map(|it| (it.state.rows - it.state.deletes, it.state.deletes));
        let counts = version
            .memtables()
            .map(|it| it.rows.read().counts)
            .chain(files.map(|(a, b)| (a.into(), b.into())));
        let (puts, deletes) =
            counts.fold((0_u64, 0), |sum, (puts, deletes)| (sum.0 + puts, sum.1 + deletes));
        puts.saturating_sub(deletes)
    }

    /// Calls `f` with the newest row of `key`, which may have expired, or with a delete. Its second
    /// argument is the sequence to pass to [`Part::has_changed`].
    ///
    /// # Errors
    /// Fails if a block that may have the key cannot be read.
    pub fn get<T>(&self, key: &[u8], f: impl FnOnce(Row<'_>, u64) -> T) -> Result<T> {
        let mut f = Some(f);
        loop {
            let version = self.version();
            let once = |row: Row<'_>, sequence| {
                f.take().expect("a search that has called it succeeds")(row, sequence)
            };
            match version.search(key, (None, true), once) {
                // The current layers have no such file.
                Err(Some(LargeError::Revoked)) if !Handle::ptr_eq(&version, &self.version()) => {}
                result => return result.map_err(|error| error.unwrap_or(LargeError::Cancelled)),
            }
        }
    }

    /// As [`Part::get`], if that needs no read of the disk.
    pub fn get_cached<T>(&self, key: &[u8], f: impl FnOnce(Row<'_>) -> T) -> Option<T> {
        self.version().search(key, (None, false), |row, _| f(row)).ok()
    }

    /// Looks for a key in the memtables.
    #[must_use]
    pub fn in_memory(&self, key: &[u8]) -> InMemory {
        let version = self.version();
        let found =
            version.memtables().find_map(|memtable| {
                let rows = memtable.rows.read();
                let row = rows.find(key, rows.last, &rows.marks)?;
                Some(row.value.map_or(InMemory::Absent, |value| {
                    InMemory::Value(value.into(), row.expires_ms)
                }))
            });
        found.unwrap_or_else(|| match version.layers.bytes() {
            0 => InMemory::Absent,
            _ => InMemory::Below(Arc::downgrade(&version.layers)),
        })
    }

    /// Returns whether a record after `sequence` may have changed a key of the range. It reads no
    /// file, so the answer is yes if such records have been spilled.
    #[must_use]
    pub fn has_changed(&self, span: &KeySpan, sequence: u64) -> bool {
        let version = self.version.read();
        sequence < version.layers.spilled && !mutants::active("check_trusts_spilled")
            || version.memtables().any(|memtable| memtable.rows.read().has_changed(span, sequence))
    }

    /// The table as it is now. The caller excludes writers, or drops the view if one has interfered.
    #[must_use]
    pub fn view(&self) -> View {
        let version = self.version();
        let moment = version.active.rows.read().moment();
        View { version, moment }
    }
}

/// A table on one shard at one moment. It keeps the memtables and files of that moment.
#[derive(Debug, Clone)]
pub struct View {
    version: Handle<Version>,
    moment: Moment,
}

impl View {
    /// Sequence of the table's last record.
    #[must_use]
    pub const fn sequence(&self) -> u64 {
        self.moment.sequence
    }

    /// As [`Layers::get`].
    ///
    /// # Errors
    /// Fails if a block that may have the key cannot be read.
    pub fn get<T>(&self, key: &[u8], f: impl FnOnce(Row<'_>) -> T) -> Result<T> {
        let at = Some((self.sequence(), &self.moment.marks));
        let found = self.version.search(key, (at, true), |row, _| f(row));
        found.map_err(|error| error.unwrap_or(LargeError::Cancelled))
    }

    /// A cursor before the first row of a range.
    #[must_use]
    pub fn cursor(&self, span: &KeySpan, descending: bool) -> Cursor {
        Cursor::new(self.memtables().chain(self.layers().origins()), span, descending).for_reader()
    }

    pub(crate) fn memtables(&self) -> impl Iterator<Item = Origin> {
        let (version, marks) = (&self.version, self.moment.marks.clone());
        let active = Origin::Memtable(Arc::clone(&version.active), self.sequence(), marks);
        std::iter::once(active).chain(version.frozen.iter().map(Origin::frozen))
    }

    pub(crate) fn layers(&self) -> &Layers {
        &self.version.layers
    }
}

impl Layers {
    pub(crate) fn origins(&self) -> impl Iterator<Item = Origin> {
        self.filled().rev().cloned().map(Origin::Layer)
    }

    /// A cursor before the first row of a range, ascending.
    #[must_use]
    pub fn cursor(&self, span: &KeySpan) -> Cursor {
        Cursor::new(self.origins(), span, false).reading_far()
    }
}

#[cfg(test)]
mod tests;
