//! The reads and bulk changes of typed maps on fixed and cask tables.

use super::FIXED_ROW_MAX;
use super::scan::Scan;
use super::whole::whole;
use crate::either::{MapTable, either};
use crate::options::{Durability, WriteOptions};
use crate::ordered::{OrderedTable, Range};
use crate::snapshot::Snapshot;
use crate::store::writable;
use crate::table::Table;
use slotcask_shard::{Error, Reads, Result};
use slotcask_typed::{
    AsyncRows, BulkRows, ClearRows, Keep, LoadRows, Malformed, ReadRows, Rows, RowsAt, Span, Work,
    put_in_groups,
};

/// If `$table` is a proxy, returns the result of `$call` on its current table.
macro_rules! proxied {
    ($table:expr, $current:ident => $call:expr) => {
        if $table.inner().gate().is_some() {
            return $table.reread(|$current| $call);
        }
    };
}
pub(super) use proxied;

impl MapTable {
    /// As [`ReadRows::get_with`], for a table of the kind that this handle began with.
    #[inline(always)]
    fn get_of_kind<T>(&self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Result<Option<T>> {
        // Keys of 8 bytes are common. With a length that is known at compile time, they are hashed and compared in half
        // the time.
        match (self, <&[u8; 8]>::try_from(key)) {
            (Self::Fixed(table), Ok(key)) if table.shared.layout.value_len == 8 => {
                Ok(number_of(table, key)?.map(|value| f(&value)))
            }
            (Self::Fixed(table), _) => lend(table, key, f),
            (Self::Cask(table), Ok(key)) => table.get_with(key, f),
            (Self::Cask(table), Err(_)) => table.get_with(key, f),
        }
    }

    /// As [`ReadRows::get_with`], for a proxy. Its table may have changed its kind.
    #[cold]
    #[inline(never)]
    fn get_of_proxy<T>(&self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Result<Option<T>> {
        let mut f = Some(f);
        let mut f = |value: &[u8]| f.take().expect("a get that fails calls nothing")(value);
        match self.get_of_kind(key, &mut f) {
            Err(Error::TableKind { .. }) => {
                Ok(self.reread(|it| either!(it, table => table.get(key)))?.map(|value| f(&value)))
            }
            found => found,
        }
    }
}

impl ReadRows for MapTable {
    type Error = Error;
    type Scan = Scan;
    type Count = u64;

    #[inline]
    fn for_iterator(&self) -> Self {
        match self {
            Self::Fixed(table) => Self::Fixed(table.local()),
            Self::Cask(table) => Self::Cask(table.local()),
        }
    }

    fn malformed(&self, error: Malformed) -> Error {
        Error::Malformed { table: self.name().to_owned(), reason: error.to_string() }
    }

    fn len(&self) -> u64 {
        either!(self, table => table.len())
    }

    #[inline]
    fn get_with<T>(&self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Result<Option<T>> {
        match self.inner().gate() {
            None => self.get_of_kind(key, f),
            Some(_) => self.get_of_proxy(key, f),
        }
    }

    #[inline]
    fn has(&self, key: &[u8]) -> Result<bool> {
        match self {
            Self::Fixed(_) => Ok(self.get_with(key, |_| ())?.is_some()),
            Self::Cask(table) => match table.contains(key) {
                Err(Error::TableKind { .. }) => Ok(self.get_of_proxy(key, |_| ())?.is_some()),
                found => found,
            },
        }
    }

    fn get_many(&self, keys: &[Vec<u8>]) -> Result<Vec<Option<Vec<u8>>>> {
        proxied!(self, table => ReadRows::get_many(table, keys));
        either!(self, table => table.get_many(keys))
    }

    fn scan(&self, span: Span, descending: bool) -> Result<Scan> {
        proxied!(self, table => ReadRows::scan(table, span.clone(), descending));
        either!(self, table => Ok(Scan::of_range(range(table, span, descending)?)))
    }

    #[inline]
    fn next_with<T>(scan: &mut Scan, f: impl FnOnce(&[u8], &[u8]) -> T) -> Option<Result<T>> {
        scan.next_with(f)
    }

    fn scan_all(&self, descending: bool) -> Result<Scan> {
        proxied!(self, table => table.scan_all(descending));
        either!(self, table => {
            let snapshot = Snapshot::open(&table.store, Reads::Keys(table.shared.id));
            whole(table, snapshot, descending)
        })
    }

    fn scan_unordered(&self) -> Option<Scan> {
        either!(self, table => (!table.shared.schema.ordered).then(|| Scan::of(table.iter())))
    }

    fn scan_keys(&self, span: Option<Span>, descending: bool) -> Result<Scan> {
        proxied!(self, table => table.scan_keys(span.clone(), descending));
        let Some(span) = span else {
            return match Snapshot::open(self.inner(), Reads::Keys(self.id())) {
                Err(Error::Reentered) => self.scan_all(descending),
                snapshot => self.at(&snapshot?).scan_keys(None, descending),
            };
        };
        either!(self, table => Ok(Scan::of_keys(range(table, span, descending)?)))
    }
}

impl BulkRows for MapTable {
    fn clear(&self) -> Result<()> {
        writable!(self, table => BulkRows::clear(table));
        self.inner().check_exists(self.head())?;
        self.inner().to_store().clear_if(self.name(), Some(self.id()))
    }

    fn retain(&self, keep: Keep<'_, Error>) -> Result<u64> {
        writable!(self, table => BulkRows::retain(table, keep));
        let mut first = Ok(());
        let stays = |key: &[u8], value: &[u8]| {
            first.is_err() || keep(key, value).map_err(|error| first = Err(error)).unwrap_or(true)
        };
        let removed = either!(self, table => table.retain::<&[u8]>(.., stays));
        first.and(removed)
    }
}

impl ClearRows for MapTable {}

impl LoadRows for MapTable {
    fn load(&self, rows: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> Result<u64> {
        writable!(self, table => LoadRows::load(table, rows));
        match self {
            Self::Fixed(_) => {
                let options = WriteOptions::new().durability(Durability::Sync);
                put_in_groups(rows, |group| Rows::put_many(self, group, &options))
            }
            Self::Cask(table) => table.load(rows),
        }
    }
}

impl AsyncRows for MapTable {
    #[inline]
    fn get_at_once<T>(&self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Option<Result<Option<T>>> {
        match self {
            Self::Fixed(table) if table.store.gate().is_some() => {
                table.try_forward(|table| lend(table, key, f).map(Some)).transpose()
            }
            Self::Fixed(_) => Some(self.get_with(key, f)),
            Self::Cask(table) => table.get_cached_with(key, f).transpose(),
        }
    }

    fn spawn(&self, work: Work) -> Result<()> {
        self.inner().spawn(work)
    }
}

/// Returns the value of `key` in a table with keys and values of 8 bytes, both lengths known at compile time.
#[inline(always)]
fn number_of(table: &Table, key: &[u8; 8]) -> Result<Option<[u8; 8]>> {
    table.check_key(key)?;
    if table.store.is_unreadable(&table.shared) {
        // These copies let the usual key and value stay in registers.
        let (key, mut value) = (*key, [0; 8]);
        return Ok(table.get_forwarded(&key, &mut value)?.then_some(value));
    }
    let mut value = [0; 8];
    Ok(table.get_checked(key, &mut value).then_some(value))
}

/// Calls `f` with the value of `key`, which is copied to a stack buffer if it fits. Values of tables created as maps
/// always fit.
#[inline]
fn lend<T>(table: &Table, key: impl AsRef<[u8]>, f: impl FnOnce(&[u8]) -> T) -> Result<Option<T>> {
    match table.shared.layout.value_len {
        len @ ..=FIXED_ROW_MAX => {
            let value = &mut [0; FIXED_ROW_MAX][..len];
            Ok(table.get_into(key, value)?.then(|| f(value)))
        }
        _ => Ok(table.get(key)?.map(|value| f(&value))),
    }
}

pub(crate) fn range<T: OrderedTable>(table: &T, span: Span, descending: bool) -> Result<Range<T>> {
    let range = Range::of_span(table, span)?;
    Ok(if descending { range.descending() } else { range })
}
