//! Checks whether a table has rows that have not expired.

use crate::cask::{CaskIter, CaskTable};
use crate::ordered::writers_of;
use crate::reentry::refuse_in_update;
use crate::snapshot::Snapshot;
use crate::store::{Entry, StoreInner};
use crate::table::Table;
use slotcask_cask::{KeyHash, KeyPlace, Location};
use slotcask_shard::scan::Writers;
use slotcask_shard::{Reads, between_writes};

/// Number of records to sample before consulting the shard's list of expired keys.
const READ_FIRST: usize = 16;

/// A table with at most this many rows, all of which seem to have expired, is read again at a snapshot.
const CONFIRMED_MAX: u64 = 16;

impl StoreInner {
    /// Calls `read` while no row is on its way to another key, unless this thread may hold a shard lock.
    fn between_moves<T>(&self, read: impl Fn() -> T) -> T {
        // One shard has one count, which only a batch can falsify.
        if let [shard] = &*self.shards {
            let (mark, result) = (shard.batch_mark.get(), read());
            if mark % 2 == 0 && mark == shard.batch_mark.get() {
                return result;
            }
        }
        match writers_of(&self.shards) {
            Writers::Of(shards) if self.gate().is_none() => {
                between_writes(shards.iter().map(|shard| &**shard), read)
            }
            _ => read(),
        }
    }

    /// A number that changes with each batch; `None` while a shard applies one.
    fn batch_marks(&self) -> Option<u64> {
        let marks = self.shards.iter().map(|shard| shard.batch_mark.get());
        marks.map(|mark| (mark % 2 == 0).then_some(mark)).sum()
    }
}

macro_rules! has_rows {
    ($table:ty) => {
        impl $table {
            /// Returns true if some value has not expired. A count or a search beside a writer can miss a row that moves,
            /// so their failure needs a confirmation.
            pub(crate) fn has_rows(&self) -> bool {
                let has_none = || self.len() == 0;
                if has_none() && self.store.between_moves(has_none) {
                    return false;
                }
                let id = self.shared.id;
                let may_lock = || matches!(writers_of(&self.store.shards), Writers::Of(_));
                let has_first = |snapshot| matches!(self.at(&snapshot).iter().next(), Some(Ok(_)));
                let marks = self.store.batch_marks();
                let has_met_batch = || marks.is_none() || marks != self.store.batch_marks();
                self.has_live()
                    || (self.len() <= CONFIRMED_MAX || has_met_batch())
                        && may_lock()
                        && Snapshot::open(&self.store, Reads::Tables(id, id)).is_ok_and(has_first)
            }
        }
    };
}

has_rows!(Table);
has_rows!(CaskTable);

impl Table {
    /// For a table with rows: returns true if some value has not expired. Usually this reads only one row.
    fn has_live(&self) -> bool {
        !self.shared.schema.deadlines || self.iter().next().is_some()
    }
}

impl CaskTable {
    /// As [`CaskTable::len`], but never counts a part of a batch.
    #[doc(hidden)]
    #[must_use]
    pub fn len_between_batches(&self) -> u64 {
        let behind = self.behind(Entry::New);
        let table = behind.as_ref().unwrap_or(self);
        table.store.between_moves(|| table.len())
    }

    /// Returns true if some value has not expired, or cannot be read. Usually one of the first records is live.
    /// Otherwise, skips the records that are known to have expired.
    fn has_live(&self) -> bool {
        if refuse_in_update().is_err() || self.store.gate().is_some() {
            return true;
        }
        let keydirs = self.shared.keydirs.iter().enumerate();
        let mut parts = keydirs.filter_map(|(shard, keydir)| Some((shard, keydir.as_deref()?)));
        parts.any(|(shard, keydir)| {
            let running = self.store.shards.get(shard);
            if running.is_some_and(|shard| !shard.has_expiring(self.shared.id)) {
                return !keydir.is_empty();
            }
            let mut first = Vec::new();
            for stripe in keydir.stripes() {
                keydir.visit_from(KeyHash { stripe, stored: 0 }, |hash, at| {
                    first.push((hash, at));
                    first.len() < READ_FIRST
                });
                if first.len() == READ_FIRST {
                    break;
                }
            }
            let all = keydir.stripes().flat_map(|stripe| {
                let mut places = Vec::new();
                keydir.places_of(stripe, &mut places);
                places.into_iter().map(move |(at, stored)| (KeyHash { stripe, stored }, at))
            });
            if self.has_live_among(shard, first) {
                return true;
            }
            let expired = running.map_or_else(Vec::new, |shard| shard.expired(self.shared.id));
            let may_live = |(hash, at): &(KeyHash, Location)| {
                expired.binary_search(&KeyPlace::new(*hash, *at)).is_err()
            };
            self.has_live_among(shard, all.filter(may_live).collect())
        })
    }

    /// Reads these records in the order of the files, until one has not expired.
    fn has_live_among(&self, shard: usize, places: Vec<(KeyHash, Location)>) -> bool {
        let records = CaskIter::of_places(self, shard, places).map(|it| it.cached(true));
        !matches!(records.and_then(|mut records| records.next_of_shard()), Ok(None))
    }
}
