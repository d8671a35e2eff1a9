//! Declared indexes on typed maps.
//!
//! All indexes of a map lie in one table, its [guard](slotcask_format::guards). While that table exists, the map refuses
//! every write that does not come through [`IndexedTable`]. Each such write is a transaction, which reads the list of
//! indexes and the old row, and stages the entries that differ.
//!
//! | file | job |
//! | --- | --- |
//! | `declared` | what the program says |
//! | `stored` | what the guard holds |
//! | `entries` | the entries of a row |
//! | `table` | writes |
//! | `direct` | the usual put of a store |
//! | `rows` | the traits that maps and transactions use |
//! | `lookup` | reads |
//! | `futures` | futures and tickets |
//! | `build` | adds and removes indexes |
//! | `undeclared` | lists indexes, and removes those of other programs |
//! | `leftovers` | removes the entries of rows that a writer could not decode |
//! | `verify` | compares entries and rows |

mod build;
mod declared;
mod direct;
mod entries;
mod futures;
mod leftovers;
mod lookup;
mod rows;
mod stored;
mod table;
mod undeclared;
mod verify;

pub use declared::{AnyIndex, Index};
pub use lookup::{By, Found};
pub use stored::LIST as INDEX_LIST;
#[doc(hidden)]
pub use stored::recode_index_list;
pub use table::IndexedTable;
pub use undeclared::without_indexes;

use crate::backing::{Backing, GuardKind, Outcome, Source};
use crate::either::MapTable;
use crate::large::{LargeOptions, LargeTable};
use crate::store::Store;
use slotcask_shard::{Error, Result};
use slotcask_typed::{Key, Map, Pairs, TransactTable, Value};
use std::fmt::{self, Debug};
use std::ops::Deref;

/// A typed map that maintains indexes; see [`Store::indexed_map`]. It has the methods of a [`Map`](crate::Map), except
/// those for batches, and `write`, which waits as `put` does. Each write is a transaction.
pub struct IndexedMap<K, V, R = MapTable>(Map<K, V, IndexedTable<R>>);

impl Store {
    /// Opens the map `name` as [`Store::map`] does, with indexes. Declaring them changes nothing on disk:
    /// [`IndexedMap::build_indexes`] does. From then on, only handles that declare all of them can write to the map.
    ///
    /// ```
    /// use slotcask::{Error, Index};
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    ///
    /// type User = (String, String); // email and city
    /// const EMAIL: Index<User, String> = Index::unique("email", 1, |user| vec![user.0.clone()]);
    /// const CITY: Index<User, String> = Index::new("city", 1, |user| vec![user.1.clone()]);
    ///
    /// let users = store.indexed_map::<u64, User>("users", &[&EMAIL, &CITY])?;
    /// users.build_indexes()?;
    /// users.put(&7, &("ann@example.org", "Oslo"))?;
    /// assert!(matches!(users.put(&8, &("ann@example.org", "Rome")), Err(Error::Duplicate { .. })));
    /// assert_eq!(users.by(&EMAIL).get("ann@example.org")?.unwrap().0, 7);
    /// assert_eq!(users.by(&CITY).range("O".."P").count(), 1);
    /// # Ok::<(), Error>(())
    /// ```
    ///
    /// # Errors
    /// As [`Store::map`]. [`Error::Options`] for an index that is declared twice, and for an
    /// existing map that has a size limit or lies on independent shards. A new map lies on shard 0, with
    /// its indexes.
    pub fn indexed_map<K: Key + Debug + 'static, V: Value + 'static>(
        &self,
        name: &str,
        indexes: &[&dyn AnyIndex<V::Item>],
    ) -> Result<IndexedMap<K, V>> {
        IndexedMap::new(self.pinned_map(name)?, indexes)
    }

    /// As [`Store::indexed_map`], for a large map. Its indexes are large too. Each write reads the
    /// old row.
    ///
    /// # Errors
    /// As [`Store::large_map`] and [`Store::indexed_map`].
    pub fn indexed_large_map<K: Key + Debug + 'static, V: Value + 'static>(
        &self,
        name: &str,
        indexes: &[&dyn AnyIndex<V::Item>],
    ) -> Result<IndexedMap<K, V, LargeTable>> {
        let map = match self.open_large(name) {
            Err(Error::NoSuchTable { .. }) => {
                self.large_map_with(name, LargeOptions::new().pinned(0))
            }
            _ => self.large_map(name),
        };
        IndexedMap::new(map?, indexes)
    }
}

impl<K: Key + Debug + 'static, V: Value + 'static, R: Backing> IndexedMap<K, V, R> {
    /// Declares indexes for a map that is open, such as one from [`Store::map_with`].
    ///
    /// # Errors
    /// As [`Store::indexed_map`].
    pub fn new(map: Map<K, V, R>, indexes: &[&dyn AnyIndex<V::Item>]) -> Outcome<Self, R> {
        let declared = declared::Declarations::of::<K, V>(indexes)?;
        map.table().check_guardable(GuardKind::Indexes)?;
        Ok(Self(Map::new(IndexedTable::new(map.table().clone(), declared))))
    }

    /// Builds the declared indexes that the map lacks, and removes earlier versions of them that are not declared. Other
    /// threads and members can write meanwhile, and can call this too. After a crash, the next call resumes. Call it at
    /// each start: once all is built, it only looks for the entries of the first rows. It also removes the entries
    /// of rows that a program has replaced or deleted without being able to decode them.
    ///
    /// # Errors
    /// - `Duplicate` if two rows have the same key in a unique index. Change one of them, and call this again. If the index
    ///   was to replace a unique one, that one stays, and the change needs a handle that declares it.
    /// - `IndexNotDeclared` if the map has an index that this handle lacks, or has in an earlier version only. To
    ///   survive a roll-back, call `drop_undeclared_indexes` first.
    /// - `IndexChanged` if an index was built by another function under the same version.
    /// - `Malformed` for a row that cannot be decoded, and the errors of writes.
    pub fn build_indexes(&self) -> Outcome<(), R> {
        self.0.table().build()
    }

    /// Removes all versions of an index, whether this handle declares it or not. Returns whether the map had it. Without
    /// its last index, the map takes the writes of all handles again.
    ///
    /// # Errors
    /// The errors of writes.
    pub fn drop_index(&self, name: &str) -> Outcome<bool, R> {
        Ok(!self.0.table().drop_indexes(|index| index.name == name)?.is_empty())
    }

    /// Compares all rows with all entries of the declared indexes, at one snapshot. Returns the number of entries.
    ///
    /// # Errors
    /// `IndexChanged` for the first difference; `IndexBuilding`; the errors of reads.
    pub fn verify_indexes(&self) -> Outcome<u64, R> {
        self.0.table().verify(None)
    }

    /// Returns the lookups of one of the map's indexes.
    pub fn by<I: Key>(&self, index: &Index<V::Item, I>) -> By<K, V, I, R> {
        By::new(self.0.table().clone(), *index)
    }
}

impl<K, V, R> Deref for IndexedMap<K, V, R> {
    type Target = Map<K, V, IndexedTable<R>>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<K, V, R> Clone for IndexedMap<K, V, R> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<K, V, R: Debug> Debug for IndexedMap<K, V, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("IndexedMap").field(self.0.table()).finish()
    }
}

impl<K: Key, V: Value, R: Backing> TransactTable<R::Backend> for IndexedMap<K, V, R> {
    type Key = K;
    type Value = V;
    type Rows = IndexedTable<R>;

    fn rows(&self) -> &IndexedTable<R> {
        self.0.table()
    }
}

impl<K: Key, V: Value, R: Backing> Source<R::Backend> for IndexedMap<K, V, R> {
    type Table = R;

    fn source(&self) -> &R {
        self.0.table().rows()
    }
}

impl<K: Key, V: Value, R: Backing> IntoIterator for &IndexedMap<K, V, R> {
    type Item = Outcome<(K, V::Item), R>;
    type IntoIter = Pairs<K, V, IndexedTable<R>>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}
