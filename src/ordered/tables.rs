//! The interface between range scans and the two kinds of tables.

use crate::cask::{CaskRoute, CaskTable};
use crate::ordered::ahead::Ahead;
use crate::reentry::refuse_in_update;
use crate::store::Entry;
use crate::table::Table;
use crate::view::TableView;
use slotcask_cask::KeyHash;
use slotcask_format::mutants;
use slotcask_io::Handle;
use slotcask_shard::scan::{Copied, Current, Cursor, Hit, Sorted, Sources, Writers};
use slotcask_shard::{Result, ScanLength, Shard};
use slotcask_typed::Span;
use std::sync::Arc;

/// Result of fetching the value of a scan's current key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fetched {
    /// The key has no value any more.
    Nothing,
    /// The value is in the caller's buffer.
    Copied,
    /// The cursor copied the value along with the key.
    InCursor,
}

impl Fetched {
    const fn when(self, is_there: bool) -> Self {
        if is_there { self } else { Self::Nothing }
    }
}

mod sealed {
    use super::{Ahead, Current, Cursor, Fetched, Hit, Result, ScanLength, Sources, Span, Writers};

    pub trait Sealed: Clone {
        /// Whether scans copy values with their keys: from the tree's pages, or at a snapshot also from slots.
        const HAS_PAGES: bool;
        /// A clone for one scan.
        fn for_scan(&self) -> Self;
        /// Returns the sorted keys of the table.
        fn sources(&self) -> Result<Sources>;
        /// The shard of all keys in a range, if its bounds tell it.
        fn shard_of(&self, span: &Span) -> Option<usize>;
        /// How a scan deals with the writers of its shards.
        fn writers(&self) -> Writers<'_>;
        fn check_readable(&self) -> Result<()>;
        /// Prefetches the slot or the keydir entry of a key.
        fn prefetch_hit(&self, hit: Hit<'_>);
        /// Fetches the value of the scan's current key. May read ahead the values of the next keys.
        fn fetch(&self, scan: &Cursor, ahead: &mut Ahead, value: &mut Vec<u8>) -> Result<Fetched>;
        /// True if the value that the scan has copied with its current key is all that [`Sealed::fetch`] would find.
        /// May be false in any case.
        #[inline(always)]
        fn is_copied(&self, _current: &Current<'_>) -> bool {
            false
        }
        /// The guessed length of this thread's next scan, in a result of [`Sealed::for_scan`].
        fn scan_length(&self) -> &ScanLength;
        /// Returns whether the scan's current key has a value.
        fn is_there(&self, scan: &Cursor) -> Result<bool>;
    }
}

/// Returns the sorted keys of the table.
pub(crate) fn sources(table: &impl OrderedTable) -> Result<Sources> {
    table.sources()
}

/// The writers of a store, as this thread can deal with them.
pub(crate) fn writers_of(shards: &[Arc<Shard>]) -> Writers<'_> {
    // This thread may hold a shard lock inside an `update` or a waker.
    let may_lock = refuse_in_update().is_ok() && !slotcask_log::is_waking();
    if may_lock { Writers::Of(shards) } else { Writers::Unstoppable }
}

/// A table that supports ranges if it was created as ordered: [`Table`], [`CaskTable`], or a [`TableView`] of either.
pub trait OrderedTable: sealed::Sealed {}

impl OrderedTable for Table {}
impl OrderedTable for CaskTable {}
impl OrderedTable for TableView<Table> {}
impl OrderedTable for TableView<CaskTable> {}

impl sealed::Sealed for Table {
    const HAS_PAGES: bool = false;

    #[inline]
    fn for_scan(&self) -> Self {
        self.behind(Entry::New).unwrap_or_else(|| self.local())
    }

    #[inline]
    fn scan_length(&self) -> &ScanLength {
        Handle::own(&self.shared)
    }

    fn sources(&self) -> Result<Sources> {
        if !self.shared.schema.ordered {
            return Err(self.store.options.not_ordered(self.name()));
        }
        self.check_readable()?;
        Ok(Sources { table: Sorted::Fixed(self.shared.local()), past: None })
    }

    #[inline]
    fn shard_of(&self, span: &Span) -> Option<usize> {
        self.store.route_range(&self.shared.schema.placement, span)
    }

    fn writers(&self) -> Writers<'_> {
        writers_of(&self.store.shards)
    }

    #[inline]
    fn check_readable(&self) -> Result<()> {
        Self::check_readable(self)
    }

    #[inline]
    fn prefetch_hit(&self, hit: Hit<'_>) {
        if let Some(slot) = hit.slot {
            self.reader(hit.shard).prefetch_in(slot);
        }
    }

    #[inline(always)]
    fn fetch(&self, scan: &Cursor, _: &mut Ahead, value: &mut Vec<u8>) -> Result<Fetched> {
        let hit = scan.hit();
        value.resize(self.shared.layout.value_len, 0);
        let reader = self.reader(hit.shard);
        if let Some(meta) = hit.slot.and_then(|slot| reader.get_in(slot, hit.key, value)) {
            return Ok(Fetched::Copied.when(!self.is_over(&meta)));
        }
        // The key is being written, or was deleted since the cursor copied it and may be back in another slot. Look it
        // up again.
        let route = self.route(hit.key);
        let again = reader.get(route.hash, hit.key, value);
        Ok(Fetched::Copied.when(again.is_some_and(|(_, meta)| !self.is_over(&meta))))
    }

    #[inline(always)]
    fn is_there(&self, scan: &Cursor) -> Result<bool> {
        if !self.shared.schema.deadlines {
            return Ok(true);
        }
        let hit = scan.hit();
        let route = self.route(hit.key);
        let meta = self.reader(hit.shard).contains(route.hash, hit.key);
        Ok(meta.is_some_and(|meta| !self.is_over(&meta)))
    }
}

impl CaskTable {
    #[inline]
    pub(super) fn route_of(&self, hit: Hit<'_>) -> CaskRoute {
        CaskRoute { shard: hit.shard, hash: KeyHash::of(self.store.hash_seed, hit.key) }
    }

    /// Returns true if the row that a scan copied is still the current row of its key.
    #[inline(always)]
    fn is_current(&self, hit: Hit<'_>, copied: &Copied) -> bool {
        let rows = self.keydir(hit.shard).ordered();
        rows.is_some_and(|rows| rows.is_current(copied.moment, hit.key, &copied.row))
    }
}

impl sealed::Sealed for CaskTable {
    const HAS_PAGES: bool = true;

    #[inline]
    fn for_scan(&self) -> Self {
        self.behind(Entry::New).unwrap_or_else(|| self.local())
    }

    #[inline]
    fn scan_length(&self) -> &ScanLength {
        Handle::own(&self.shared)
    }

    #[inline(always)]
    fn is_copied(&self, current: &Current<'_>) -> bool {
        let Current { shard, row, value, moment, .. } = current;
        value.is_some()
            && row.expires_ms.is_none()
            && self.keydir(*shard).ordered().is_some_and(|rows| rows.is_unchanged(*moment, row))
            && refuse_in_update().is_ok()
    }

    fn sources(&self) -> Result<Sources> {
        if !self.shared.schema.ordered {
            return Err(self.store.options.not_ordered(self.name()));
        }
        self.check_readable()?;
        Ok(Sources { table: Sorted::Cask(self.shared.local()), past: None })
    }

    #[inline]
    fn shard_of(&self, span: &Span) -> Option<usize> {
        self.store.route_range(&self.shared.schema.placement, span)
    }

    fn writers(&self) -> Writers<'_> {
        writers_of(&self.store.shards)
    }

    #[inline]
    fn check_readable(&self) -> Result<()> {
        Self::check_readable(self)
    }

    #[inline]
    fn prefetch_hit(&self, hit: Hit<'_>) {
        self.keydir(hit.shard).prefetch(self.route_of(hit).hash);
    }

    #[inline]
    fn fetch(&self, scan: &Cursor, ahead: &mut Ahead, value: &mut Vec<u8>) -> Result<Fetched> {
        refuse_in_update()?;
        let (hit, copied) = (scan.hit(), scan.copied());
        if scan.value().is_some() {
            if self.is_current(hit, &copied) {
                return Ok(Fetched::InCursor.when(self.is_live(copied.row.expires_ms)));
            }
            if let Some(is_there) = self.copy_from_page(self.route_of(hit), hit.key, value) {
                return Ok(Fetched::Copied.when(is_there));
            }
        }
        Ok(Fetched::Copied.when(ahead.copy_value(self, scan, value)?))
    }

    #[inline(always)]
    fn is_there(&self, scan: &Cursor) -> Result<bool> {
        let (hit, copied) = (scan.hit(), scan.copied());
        if self.is_current(hit, &copied) {
            return Ok(self.is_live(copied.row.expires_ms));
        }
        let rows = self.keydir(hit.shard).ordered();
        let now = rows.and_then(|rows| rows.get(hit.key, |row| row.map(|row| row.expires_ms)));
        Ok(now.is_some_and(|expires_ms| self.is_live(expires_ms)))
    }
}

/// The methods that are equal for the views of both kinds of tables.
macro_rules! like_its_table {
    () => {
        const HAS_PAGES: bool = true;

        /// A row that the snapshot sees cannot change, so the copy stays valid.
        #[inline(always)]
        fn is_copied(&self, Current { shard, row, value, moment, .. }: &Current<'_>) -> bool {
            value.is_some()
                && row.sequence.is_some_and(|sequence| self.snapshot.sees(*shard, sequence))
                && row.expires_ms.is_none_or(|expires_ms| self.snapshot.is_live(expires_ms))
                && !moment.may_be_stale(row.expires_ms)
                && refuse_in_update().is_ok()
        }

        #[inline]
        fn for_scan(&self) -> Self {
            Self { table: self.table.local(), snapshot: self.snapshot.clone() }
        }

        #[inline]
        fn scan_length(&self) -> &ScanLength {
            Handle::own(&self.table.shared)
        }

        fn sources(&self) -> Result<Sources> {
            self.check()?;
            Ok(self.snapshot.sources(self.table.sources()?))
        }

        #[inline]
        fn shard_of(&self, span: &Span) -> Option<usize> {
            sealed::Sealed::shard_of(&self.table, span)
        }

        #[inline]
        fn writers(&self) -> Writers<'_> {
            Writers::Ignored
        }

        #[inline(always)]
        fn check_readable(&self) -> Result<()> {
            self.check()
        }

        fn prefetch_hit(&self, hit: Hit<'_>) {
            self.table.prefetch_hit(hit);
        }
    };
}

impl sealed::Sealed for TableView<Table> {
    like_its_table!();

    fn fetch(&self, scan: &Cursor, _: &mut Ahead, value: &mut Vec<u8>) -> Result<Fetched> {
        let hit = scan.hit();
        value.resize(self.table.shared.layout.value_len, 0);
        let reader = self.table.reader(hit.shard);
        if let Some(meta) = hit.slot.and_then(|slot| reader.get_in(slot, hit.key, value))
            && self.snapshot.sees(hit.shard, meta.sequence)
        {
            return Ok(Fetched::Copied.when(self.snapshot.is_live(meta.deadline_ms)));
        }
        Ok(Fetched::Copied.when(self.copy_to(self.table.route(hit.key), hit.key, value)?))
    }

    fn is_there(&self, scan: &Cursor) -> Result<bool> {
        let hit = scan.hit();
        let mut value = vec![0; self.table.shared.layout.value_len];
        self.copy_to(self.table.route(hit.key), hit.key, &mut value)
    }
}

impl sealed::Sealed for TableView<CaskTable> {
    like_its_table!();

    #[inline]
    fn fetch(&self, scan: &Cursor, ahead: &mut Ahead, value: &mut Vec<u8>) -> Result<Fetched> {
        refuse_in_update()?;
        if let Some(is_live) = self.sees_copy(scan).filter(|_| scan.value().is_some()) {
            return Ok(Fetched::InCursor.when(is_live));
        }
        let (key, route) = (scan.key(), self.table.route_of(scan.hit()));
        let ahead = || ahead.record_at(&self.table, &self.snapshot, scan, route);
        Ok(Fetched::Copied.when(self.copy_with(route, key, value, ahead)?))
    }

    fn is_there(&self, scan: &Cursor) -> Result<bool> {
        if let Some(is_live) = self.sees_copy(scan) {
            return Ok(is_live);
        }
        // A row whose value is not cached has no sequence. It is unchanged if its whole shard or file is.
        let route = self.table.route_of(scan.hit());
        let at = self.table.keydir(route.shard).get(route.hash);
        let is_old = |at: slotcask_cask::Location| {
            let last = self.table.store.shelves[route.shard].files.last_sequence(at.generation());
            last.is_some_and(|last| self.snapshot.sees(route.shard, last))
        };
        if at.is_some_and(|at| self.snapshot.changed_shard(route.shard).is_none() || is_old(at)) {
            return Ok(self.snapshot.is_live(scan.copied().row.expires_ms.unwrap_or(0)));
        }
        self.copy_to(route, scan.key(), &mut Vec::new())
    }
}

impl TableView<CaskTable> {
    /// Returns whether the row that the scan copied is live at the snapshot, or `None` if the snapshot does not see
    /// that row. If a row was written before the snapshot and was still current when the scan copied it, the row was
    /// also current at the snapshot.
    #[inline]
    fn sees_copy(&self, scan: &Cursor) -> Option<bool> {
        let Copied { row, moment } = scan.copied();
        let is_seen = self.snapshot.sees(scan.hit().shard, row.sequence?)
            || mutants::active("page_snapshot_ignores_sequence");
        (is_seen && !moment.may_be_stale(row.expires_ms))
            .then(|| self.snapshot.is_live(row.expires_ms.unwrap_or(0)))
    }
}
