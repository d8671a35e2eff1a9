//! Typed maps on large tables.

use crate::large::{LargeOptions, LargeRange, LargeTable, LargeView, span_of};
use crate::map::MapWatcher;
use crate::options::{Durability, WriteOptions};
use crate::snapshot::Snapshot;
use crate::store::{Store, promoted, writable};
use crate::watch::Position;
use crate::write::Decided;
use slotcask_shard::{Error, Result};
use slotcask_typed::{
    AsyncRows, BulkRows, ClearRows, EstimateRows, Keep, Key, LoadRows, Malformed, ReadRows, Rows,
    RowsAt, Span, Started, Value, WatchRequest, WatchRows, Work, put_in_groups,
};
use std::borrow::Borrow;

/// An ordered map for more rows than memory could list; see [`Store::large_map`].
///
/// It has the methods of a [`Map`](crate::Map), but `len` and `is_empty` read the disk and return a
/// `Result`. It also has `estimated_len` and `clear_range`, which read nothing.
pub type LargeMap<K, V> = slotcask_typed::Map<K, V, LargeTable>;

/// A [`LargeMap`] as it was at the moment of a snapshot: `map.at(&snapshot)`.
pub type LargeMapView<K, V> = slotcask_typed::Map<K, V, LargeView>;

/// The changes of a [`LargeMap`], from `map.watch().start()`. The event of an expired row may come late,
/// or without its key; see `docs/library/COORDINATION.md`.
pub type LargeChanges<K, V> = slotcask_typed::Changes<K, V, LargeTable>;

impl Store {
    /// Opens the large map `name` with keys `K` and values `V`, or creates it. Its keys stay on disk,
    /// so it may be as large as the disk, and an opening need not read it. An encoded key has at
    /// most 1,024 bytes.
    ///
    /// ```
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    /// let readings = store.large_map::<(u32, u64), f32>("readings")?; // by sensor, then by time
    /// readings.put(&(7, 1_000), &21.5)?;
    /// assert_eq!(readings.prefix(&(7,)).count(), 1);
    /// assert_eq!(readings.len()?, 1); // reads all rows
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    ///
    /// # Errors
    /// As [`Store::map`]; [`Error::TableKind`] when `name` is a table of another kind.
    pub fn large_map<K: Key, V: Value>(&self, name: &str) -> Result<LargeMap<K, V>> {
        self.large_map_with(name, LargeOptions::new())
    }

    /// As [`Store::large_map`], with the options of a new map.
    ///
    /// # Errors
    /// As [`Store::map_with`].
    pub fn large_map_with<K: Key, V: Value>(
        &self,
        name: &str,
        options: impl Borrow<LargeOptions>,
    ) -> Result<LargeMap<K, V>> {
        promoted!(self.inner, store => store.large_map_with(name, options));
        self.await_table(name)?;
        let options = options.borrow();
        let open = || self.open_large(name).map(Into::into);
        self.open_typed::<K, V>(open, options.placement(), || options.schema(name))?
            .into_large()
            .map(LargeMap::new)
    }
}

macro_rules! scans {
    () => {
        type Error = Error;
        type Scan = LargeRange;
        type Count = Result<u64>;

        fn len(&self) -> Result<u64> {
            Self::len(self)
        }

        fn get_many(&self, keys: &[Vec<u8>]) -> Result<Vec<Option<Vec<u8>>>> {
            keys.iter().map(|key| self.get(key)).collect()
        }

        fn scan(&self, span: Span, descending: bool) -> Result<LargeRange> {
            Ok(self.range(span)?.directed(descending))
        }

        #[inline]
        fn next_with<T>(
            scan: &mut LargeRange,
            f: impl FnOnce(&[u8], &[u8]) -> T,
        ) -> Option<Result<T>> {
            let next = scan.next_ref().map(|pair| pair.map(|(key, value)| f(key, value)));
            if !matches!(next, Ok(Some(_))) {
                scan.release();
            }
            next.transpose()
        }
    };
}

impl ReadRows for LargeTable {
    scans!();

    fn for_iterator(&self) -> Self {
        self.local()
    }

    fn malformed(&self, error: Malformed) -> Error {
        Error::Malformed { table: self.name().to_owned(), reason: error.to_string() }
    }

    fn get_with<T>(&self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Result<Option<T>> {
        Self::get_with(self, key, f)
    }
}

impl ReadRows for LargeView {
    scans!();

    fn malformed(&self, error: Malformed) -> Error {
        self.table.malformed(error)
    }

    fn get_with<T>(&self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Result<Option<T>> {
        self.look(key, |value, _| f(value))
    }
}

impl RowsAt<Snapshot> for LargeTable {
    type Rows = LargeView;

    fn at(&self, snapshot: &Snapshot) -> LargeView {
        Self::at(self, snapshot)
    }
}

impl EstimateRows for LargeTable {
    fn estimated_len(&self) -> u64 {
        Self::estimated_len(self)
    }
}

impl ClearRows for LargeTable {
    fn clear_range(&self, span: Span) -> Result<()> {
        self.clear_span(span_of(&span), &WriteOptions::default()).map(drop)
    }
}

impl BulkRows for LargeTable {
    fn clear(&self) -> Result<()> {
        writable!(self, table => BulkRows::clear(table));
        self.check_readable()?;
        self.store.to_store().clear_if(self.name(), Some(self.shared.id))
    }

    fn retain(&self, keep: Keep<'_, Error>) -> Result<u64> {
        writable!(self, table => BulkRows::retain(table, keep));
        let (mut rows, mut removed) = (self.scan()?, 0);
        let (store, mut last) = (&self.store, vec![None; self.store.shards.len()]);
        while let Some((key, value)) = rows.next_ref()? {
            let mut judged = value.to_vec();
            while !keep(key, &judged)? {
                let Decided { answer, shard, sequence } = self.remove_if_equal(key, &judged)?;
                match answer {
                    Ok(()) => (removed, last[shard]) = (removed + 1, Some(sequence)),
                    // Another writer has changed the row since the scan began.
                    Err(Some(value)) => {
                        judged = value;
                        continue;
                    }
                    Err(None) => {}
                }
                break;
            }
        }
        store.finish_all(&last, &WriteOptions::default(), None)?;
        store.finish_unwritten(&WriteOptions::default()).map(|()| removed)
    }
}

impl LoadRows for LargeTable {
    fn load(&self, rows: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> Result<u64> {
        let options = WriteOptions::new().durability(Durability::Sync);
        put_in_groups(rows, |group| Rows::put_many(self, group, &options))
    }
}

impl AsyncRows for LargeTable {
    fn get_at_once<T>(&self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Option<Result<Option<T>>> {
        self.get_cached_with(key, f).transpose()
    }

    fn spawn(&self, work: Work) -> Result<()> {
        self.store.spawn(work)
    }
}

impl WatchRows for LargeTable {
    type Position = Position;
    type Watcher = MapWatcher;

    fn start_watch(&self, request: WatchRequest<Position>) -> Result<Started<MapWatcher>> {
        MapWatcher::start(self.clone().into(), request)
    }
}
