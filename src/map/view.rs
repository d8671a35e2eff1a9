//! Typed maps at a snapshot.

use crate::cask::{CaskTable, with_buffer};
use crate::either::{AnyTable, MapTable, either};
use crate::map::{Scan, range};
use crate::snapshot::Snapshot;
use crate::table::Table;
use crate::view::TableView;
use slotcask_shard::{Error, Result};
use slotcask_typed::{Malformed, ReadRows, RowsAt, Span};
use std::ops::Bound::Unbounded;

/// A typed map as it was at the moment of a snapshot: `map.at(&snapshot)`. It has the reading methods of a
/// [`Map`](crate::Map).
pub type MapView<K, V> = slotcask_typed::Map<K, V, MapTableView>;

/// The underlying table of a [`MapView`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum MapTableView {
    /// A fixed table.
    Fixed(TableView<Table>),
    /// A cask table.
    Cask(TableView<CaskTable>),
}

impl RowsAt<Snapshot> for MapTable {
    type Rows = MapTableView;

    fn at(&self, snapshot: &Snapshot) -> MapTableView {
        let current = self.inner().gate().and_then(|gate| {
            let (store, table) = snapshot.table_of(gate, self.head())?;
            AnyTable::new(&store, table).into_map().ok()
        });
        match current.as_ref().unwrap_or(self) {
            Self::Fixed(table) => MapTableView::Fixed(table.at(snapshot)),
            Self::Cask(table) => MapTableView::Cask(table.at(snapshot)),
        }
    }
}

impl ReadRows for MapTableView {
    type Error = Error;
    type Scan = Scan;
    type Count = Result<u64>;

    fn len(&self) -> Result<u64> {
        either!(Self: self, view => view.len())
    }

    fn malformed(&self, error: Malformed) -> Error {
        let table = either!(Self: self, view => view.table.name().to_owned());
        Error::Malformed { table, reason: error.to_string() }
    }

    fn get_with<T>(&self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Result<Option<T>> {
        with_buffer(|value| {
            let is_there = match self {
                Self::Fixed(view) => {
                    value.resize(view.table.shared.layout.value_len, 0);
                    view.get_into(key, value)
                }
                Self::Cask(view) => view.get_into(key, value),
            };
            Ok(is_there?.then(|| f(value)))
        })
    }

    fn get_many(&self, keys: &[Vec<u8>]) -> Result<Vec<Option<Vec<u8>>>> {
        either!(Self: self, view => keys.iter().map(|key| view.get(key)).collect())
    }

    #[inline]
    fn next_with<T>(scan: &mut Scan, f: impl FnOnce(&[u8], &[u8]) -> T) -> Option<Result<T>> {
        scan.next_with(f)
    }

    fn scan(&self, span: Span, descending: bool) -> Result<Scan> {
        either!(Self: self, view => Ok(Scan::of_range(range(view, span, descending)?)))
    }

    fn scan_unordered(&self) -> Option<Scan> {
        either!(Self: self, view => (!view.table.shared.schema.ordered).then(|| Scan::of(view.iter())))
    }

    fn scan_keys(&self, span: Option<Span>, descending: bool) -> Result<Scan> {
        let span = span.unwrap_or((Unbounded, Unbounded));
        either!(Self: self, view => Ok(Scan::of_keys(range(view, span, descending)?)))
    }
}
