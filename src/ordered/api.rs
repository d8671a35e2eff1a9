//! Methods of ordered tables, shared by fixed tables and cask tables.

use crate::cask::CaskTable;
use crate::options::WriteOptions;
use crate::ordered::delete::delete_range;
use crate::ordered::range::{Pair, Range};
use crate::ordered::remove;
use crate::ordered::tables::OrderedTable;
use crate::store::writable;
use crate::table::Table;
use crate::view::TableView;
use slotcask_ordered::Direction;
use slotcask_shard::{KeyRange, Result, TableRef};
use std::ops::RangeBounds;

/// The reading methods, which views have too.
macro_rules! ranges {
    () => {
        /// Returns all pairs, sorted by key. This and the following methods require an ordered table.
        ///
        /// # Errors
        /// [`crate::Error::NotOrdered`], [`crate::Error::TableDropped`], [`crate::Error::Closed`]; at a snapshot
        /// also [`crate::Error::SnapshotOver`].
        pub fn scan(&self) -> Result<Range<Self>> {
            self.prefix([])
        }

        /// Returns the pairs whose keys lie within `bounds`, sorted by key. The bounds may have any length, even
        /// for a fixed table. A range that ends before it begins is empty.
        ///
        /// ```
        /// # let directory = tempfile::tempdir().unwrap();
        /// # let store = slotcask::Store::open(directory.path().join("s"))?;
        /// let words = store.cask_or_create("words", slotcask::CaskOptions::new().ordered(true))?;
        /// words.put_many(&[("ant", "1"), ("bee", "2"), ("cat", "3")])?;
        /// for pair in words.range("b".."c")? {
        ///     assert_eq!(pair?, (b"bee".to_vec(), b"2".to_vec()));
        /// }
        /// # Ok::<(), slotcask::Error>(())
        /// ```
        ///
        /// # Errors
        /// As `scan`.
        pub fn range<K: AsRef<[u8]>>(&self, bounds: impl RangeBounds<K>) -> Result<Range<Self>> {
            Range::new(self, bounds)
        }

        /// Returns the pairs whose keys begin with `prefix`, sorted by key.
        ///
        /// # Errors
        /// As `scan`.
        pub fn prefix(&self, prefix: impl AsRef<[u8]>) -> Result<Range<Self>> {
            Range::of_prefix(self, prefix.as_ref())
        }

        /// Returns the pair with the lowest key.
        ///
        /// # Errors
        /// As `scan`, and as `get`.
        pub fn first(&self) -> Result<Option<Pair>> {
            self.scan()?.expect(1).next().transpose()
        }

        /// Returns the pair with the highest key.
        ///
        /// # Errors
        /// As `scan`, and as `get`.
        pub fn last(&self) -> Result<Option<Pair>> {
            self.scan()?.descending().expect(1).next().transpose()
        }
    };
}

impl<T> TableView<T>
where
    Self: OrderedTable,
{
    ranges!();
}

macro_rules! ordered {
    ($table:ty, $table_ref:path) => {
        impl $table {
            ranges!();

            /// Removes and returns the pair with the lowest key. Concurrent callers get different pairs.
            ///
            /// # Errors
            /// As `scan`, and as `delete`.
            pub fn pop_first(&self) -> Result<Option<Pair>> {
                self.pop_first_with(&WriteOptions::default())
            }

            /// As `pop_first`, with options.
            ///
            /// # Errors
            /// As `pop_first`, and [`crate::Error::TimedOut`].
            pub fn pop_first_with(&self, options: &WriteOptions) -> Result<Option<Pair>> {
                writable!(self, table => table.pop_first_with(options));
                self.store.check_writable("delete")?;
                remove::pop(self, Direction::Ascending, options, remove::pair)
            }

            /// Removes and returns the pair with the highest key. Otherwise works like `pop_first`.
            ///
            /// # Errors
            /// As `pop_first`.
            pub fn pop_last(&self) -> Result<Option<Pair>> {
                self.pop_last_with(&WriteOptions::default())
            }

            /// As `pop_last`, with options.
            ///
            /// # Errors
            /// As `pop_first_with`.
            pub fn pop_last_with(&self, options: &WriteOptions) -> Result<Option<Pair>> {
                writable!(self, table => table.pop_last_with(options));
                self.store.check_writable("delete")?;
                remove::pop(self, Direction::Descending, options, remove::pair)
            }

            /// Removes the pairs within `bounds` for which `keep` returns false, and returns their number.
            ///
            /// The removal is not atomic: pairs are removed in groups, so a concurrent read or a crash may see only
            /// some of them removed. If another writer changes a pair meanwhile, `keep` is called again with the new
            /// value. A value that `keep` has not seen is never removed.
            ///
            /// # Errors
            /// As `scan`, and as `delete`. Pairs removed before the error stay removed.
            pub fn retain<K: AsRef<[u8]>>(
                &self,
                bounds: impl RangeBounds<K>,
                keep: impl FnMut(&[u8], &[u8]) -> bool,
            ) -> Result<u64> {
                self.retain_with(bounds, &WriteOptions::default(), keep)
            }

            /// As `retain`, with options.
            ///
            /// # Errors
            /// As `retain`, and [`crate::Error::TimedOut`].
            pub fn retain_with<K: AsRef<[u8]>>(
                &self,
                bounds: impl RangeBounds<K>,
                options: &WriteOptions,
                keep: impl FnMut(&[u8], &[u8]) -> bool,
            ) -> Result<u64> {
                writable!(self, table => table.retain_with(bounds, options, keep));
                remove::retain(self, self.range(bounds)?, options, keep)
            }

            /// Returns an iterator that removes and yields the pairs within `bounds` for which `take` returns true,
            /// sorted by key. Otherwise works like `retain`.
            ///
            /// Each step removes one pair, so the pairs that were not yielded stay; `take` may have seen a few hundred of
            /// them. A step waits for the requested durability; if that fails, the pair follows the error.
            /// [`for_each`](Iterator::for_each) and [`fold`](Iterator::fold) cannot stop early, so they remove a few hundred
            /// pairs per step, which is faster; after a panic of their closure, that whole step stays removed.
            ///
            /// # Errors
            /// As `retain`.
            pub fn extract_if<K, R, F>(
                &self,
                bounds: R,
                options: &WriteOptions,
                take: F,
            ) -> Result<impl Iterator<Item = Result<Pair>> + use<K, R, F>>
            where
                K: AsRef<[u8]>,
                R: RangeBounds<K>,
                F: FnMut(&[u8], &[u8]) -> bool,
            {
                let promoted = self.is_promoted().then(|| self.forward(|it| Ok(it.clone())));
                let promoted = promoted.transpose()?;
                let table = promoted.as_ref().unwrap_or(self);
                remove::extract_if(table, table.range(bounds)?, options, take)
            }

            /// Removes all keys within `bounds`, and returns their number, not counting expired keys.
            ///
            /// The removal is atomic per shard, even if the process crashes, as long as one log record can list the
            /// shard's keys: 1.6 million in a cask table, 4 million in a fixed one, fewer with small log segments. A
            /// larger range is removed in parts, from its lowest key on. After an error, repeat the call. Each shard is
            /// locked for a time proportional to the number of keys in a record.
            ///
            /// # Errors
            /// As `delete`; [`crate::Error::NotOrdered`]; [`crate::Error::KeyTooLong`] when a bound is longer than any
            /// key can be; [`crate::Error::RangeTooLarge`] when two keys of the range exceed a log segment, or
            /// when [`crate::Options::atomic_range_deletes`] forbids parts.
            pub fn delete_range<K: AsRef<[u8]>>(&self, bounds: impl RangeBounds<K>) -> Result<u64> {
                self.delete_range_with(bounds, &WriteOptions::default())
            }

            /// As `delete_range`, with options.
            ///
            /// # Errors
            /// As `delete_range`, and [`crate::Error::TimedOut`].
            pub fn delete_range_with<K: AsRef<[u8]>>(
                &self,
                bounds: impl RangeBounds<K>,
                options: &WriteOptions,
            ) -> Result<u64> {
                writable!(self, table => table.delete_range_with(bounds, options));
                let range = KeyRange::new(self.name(), self.store.batch_len_max, bounds)?;
                delete_range(self, $table_ref(&self.shared), &range, options)
            }

            /// Removes all keys that begin with `prefix`. Otherwise works like `delete_range`.
            ///
            /// # Errors
            /// As `delete_range`.
            pub fn delete_prefix(&self, prefix: impl AsRef<[u8]>) -> Result<u64> {
                writable!(self, table => table.delete_prefix(prefix));
                let prefix = prefix.as_ref();
                let range = KeyRange::prefix(self.name(), self.store.batch_len_max, prefix)?;
                delete_range(self, $table_ref(&self.shared), &range, &WriteOptions::default())
            }
        }
    };
}

ordered!(Table, TableRef::Fixed);
ordered!(CaskTable, TableRef::Cask);
