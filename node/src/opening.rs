//! Opens stores and tables for the commands.

use crate::counts::RowCount;
use crate::errors::Failure;
use crate::shape::{cask_options, large_options, pinned_shard};
use slotcask::watch::Watch;
use slotcask::{
    CaskTable, Error, Expiry, LargeRange, LargeTable, Options, OrderedTable, Range, Store, Table,
    TableInfo, TableKind, TableOptions, WriteOptions,
};
use slotcask_io::Env;
use slotcask_raft::cluster::is_store_of_member;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The table of a command.
#[derive(Debug, Clone, clap::Args)]
pub struct TableArgs {
    /// Directory of the store
    #[arg(value_name = "DIR")]
    pub dir: PathBuf,
    /// Name of the table
    #[arg(value_name = "TABLE")]
    pub table: String,
}

impl TableArgs {
    /// Opens the table, unless it is an unfinished copy.
    pub fn open(&self, store: &Store) -> Result<AnyTable, Failure> {
        crate::unfinished::refuse(store, &self.table)?;
        Ok(AnyTable::open(store, &self.table)?)
    }
}

/// Pause between two attempts to use an offline tool on a locked store.
const ATTEMPT_EVERY: Duration = Duration::from_millis(10);

/// Retries an offline tool for up to `wait` while the store is locked.
///
/// # Errors
/// Errors of the tool.
pub fn patiently<T>(
    wait: Duration,
    mut tool: impl FnMut() -> Result<T, Error>,
) -> Result<T, Error> {
    let start = Instant::now();
    loop {
        match tool() {
            Err(Error::Locked { .. }) if start.elapsed() < wait => {
                std::thread::sleep(ATTEMPT_EVERY);
            }
            other => return other,
        }
    }
}

/// Returns whether a directory belongs to a member of a cluster.
pub fn is_of_member(dir: &Path) -> bool {
    dir.join("member").is_file() && dir.join("data").is_dir()
}

/// Refuses the store inside a member's directory, which only its cluster may change.
///
/// # Errors
/// If `dir` is such a store.
pub fn refuse_store_of_member(dir: &Path) -> Result<(), Failure> {
    // The second check alone also holds if the directory above cannot be read.
    if is_of_member(&dir.join("../..")) && is_store_of_member(dir) {
        return Err(Failure::usage(
            format!(
                "{} is the store of a cluster's member, and a write would reach no other member",
                dir.display()
            ),
            "start the cluster and write through a member's address, or copy the data to a plain store: `slotcask cluster leave MEMBER_DIR NEW_DIR`",
        ));
    }
    Ok(())
}

/// Opens an existing store for writing.
///
/// # Errors
/// Errors of the store, and of [`refuse_store_of_member`].
pub fn for_writing(dir: &Path, wait: Duration) -> Result<Store, Failure> {
    refuse_store_of_member(dir)?;
    Ok(crate::keys::options().create(false).lock_timeout(wait).open(dir)?)
}

/// Opens an existing store for a backup, also beside a writer.
///
/// # Errors
/// Errors of the store.
pub fn for_backup(dir: &Path, wait: Duration) -> Result<Store, Failure> {
    let store = beside_writer(crate::keys::options().keep_time(), dir, wait)?;
    // After a bulk load, only the backup of a writer can become a follower without a new copy.
    let needs_writer = store.has_too_few_sequences() && !store.recovery().beside_writer;
    Ok(needs_writer.then(|| for_streaming(dir, Duration::ZERO).ok()).flatten().unwrap_or(store))
}

/// Opens an existing store for writing, but changes neither its rows nor its time. A read-only store refuses watches.
///
/// # Errors
/// Errors of the store.
pub fn for_streaming(dir: &Path, wait: Duration) -> Result<Store, Failure> {
    Ok(crate::keys::options().create(false).keep_time().lock_timeout(wait).open(dir)?)
}

/// Opens a store for writing. If it does not exist and `may_create` is set, creates it with default options.
///
/// # Errors
/// As [`for_writing`].
pub fn for_loading(dir: &Path, may_create: bool, wait: Duration) -> Result<Store, Failure> {
    refuse_store_of_member(dir)?;
    crate::keys::options().create(may_create).lock_timeout(wait).open(dir).map_err(|error| {
        let is_missing = !may_create && matches!(error, Error::NotAStore { .. });
        let mut failure = Failure::from(error);
        if is_missing && !crate::errors::is_unfinished(dir) {
            failure.help = "give --kind cask, --kind large, or --key-len and --value-len, to create it together with the table".to_owned();
        }
        failure
    })
}

/// Opens an existing store for reading, and keeps writers out. Writes nothing, even if the store was not closed cleanly.
///
/// # Errors
/// Errors of the store.
pub fn for_reading(dir: &Path, wait: Duration) -> Result<Store, Failure> {
    Ok(crate::keys::options().create(false).lock_out_writers().lock_timeout(wait).open(dir)?)
}

/// Opens an existing store for reading, whether or not another process writes to it.
///
/// # Errors
/// Errors of the store. That of a cluster's member opens only while the member is stopped.
pub fn beside_writer(options: Options, dir: &Path, wait: Duration) -> Result<Store, Failure> {
    let options = options.create(false).read_only(true).lock_timeout(wait);
    if refuse_store_of_member(dir).is_ok() {
        return Ok(options.open(dir)?);
    }
    options.lock_out_writers().open(dir).map_err(|error| {
        let help = "the store of a running member lacks its newest writes: name the address at which it listens, as in \
                    `slotcask backup ADDR NAME` or `slotcask redis export ADDR FILE`, or ask it with a client";
        Failure::from(error).if_busy(help)
    })
}

/// Opens one table for reading, also beside a writer. Its keys are sorted only with `needs_order`.
///
/// # Errors
/// Errors of the store.
pub fn for_table(at: &TableArgs, needs_order: bool, wait: Duration) -> Result<Store, Failure> {
    let tables = [&at.table, &crate::unfinished::mark_of(&at.table)];
    let options = crate::keys::options().only_tables(tables).omit_order(!needs_order);
    beside_writer(options, &at.dir, wait)
}

/// Warns if the store has leases, because rows that are copied or exported lose theirs.
pub fn warn_of_leases(store: &Store) {
    if store.leases().list().is_ok_and(|leases| !leases.is_empty()) {
        crate::logging::complain(
            "warning: the store has leases, and the copy of a leased row never expires",
            "delete such rows, as those of locks, from the copy. `slotcask backup` keeps leases",
        );
    }
}

/// Opens an existing store for writing if `is_changed` is set, else for reading.
///
/// # Errors
/// Errors of the store.
pub fn for_change(dir: &Path, is_changed: bool, wait: Duration) -> Result<Store, Failure> {
    if is_changed { for_writing(dir, wait) } else { for_reading(dir, wait) }
}

/// The disk and clock of the operating system, with the keys of the process, for offline tools.
pub fn environment() -> Env {
    crate::keys::options().env()
}

/// A table of any kind.
#[derive(Debug, Clone)]
pub enum AnyTable {
    /// A fixed table.
    Fixed(Table),
    /// A cask table.
    Cask(CaskTable),
    /// A large table.
    Large(LargeTable),
}

/// Evaluates an expression that is the same for each kind of table.
macro_rules! any_kind {
    ($any:expr, |$table:ident| $body:expr) => {
        match $any {
            AnyTable::Fixed($table) => $body,
            AnyTable::Cask($table) => $body,
            AnyTable::Large($table) => $body,
        }
    };
}

/// Scans the keys of a selection.
macro_rules! range_of {
    ($table:expr, $keys:expr) => {
        match $keys {
            Selection::Range(bounds) => $table.range(bounds.clone())?,
            Selection::Prefix(prefix) => $table.prefix(prefix)?,
        }
    };
}

/// Operations of all kinds of tables.
impl AnyTable {
    /// Opens a table.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn open(store: &Store, name: &str) -> Result<Self, Error> {
        match store.open_table(name) {
            Ok(table) => Ok(Self::Fixed(table)),
            Err(Error::TableKind { found, .. }) if found == TableKind::Large.name() => {
                store.open_large(name).map(Self::Large)
            }
            Err(Error::TableKind { .. }) => store.open_cask(name).map(Self::Cask),
            Err(error) => Err(error),
        }
    }

    /// Creates an empty table with the same lengths and options as this table.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn create_like(&self, store: &Store, name: &str) -> Result<Self, Error> {
        let info = self.info();
        let pinned = pinned_shard(&info);
        if let Self::Large(_) = self {
            let options = large_options(pinned, info.compression.is_some());
            return store.create_large(name, &options).map(Self::Large);
        }
        if let Self::Fixed(_) = self {
            let mut options = TableOptions::fixed(info.key_len, info.value_len)
                .deadlines(info.deadlines)
                .ordered(info.ordered)
                .slot_count_max(info.slot_count_max);
            if let Some(shard) = pinned {
                options = options.pinned(shard);
            }
            return store.create_table(name, options).map(Self::Fixed);
        }
        let mut options = cask_options(pinned, info.compression.is_some())
            .key_len_max(info.key_len)
            .value_len_max(info.value_len)
            .ordered(info.ordered);
        if let Self::Cask(table) = self {
            let limits = table.limits();
            if let Some(rows) = limits.rows_max {
                options = options.rows_max(rows);
            }
            if let Some(bytes) = limits.size_max {
                options = options.size_max(bytes);
            }
        }
        store.create_cask(name, &options).map(Self::Cask)
    }

    /// Name, lengths and options.
    pub fn info(&self) -> TableInfo {
        any_kind!(self, |table| table.info())
    }

    /// Lengths of keys and values.
    pub fn lengths(&self) -> Lengths {
        let (info, exact) = (self.info(), matches!(self, Self::Fixed(_)));
        Lengths { key: info.key_len, value: info.value_len, exact }
    }

    /// Maximum lengths of a key and a value in this store. These are the table's limits; for a cask or large table, they are
    /// lowered to fit into a log segment.
    pub fn limits(&self) -> Lengths {
        let mut limits = self.lengths();
        if !limits.exact {
            if let Err(Error::KeyTooLong { max, .. }) = self.check_pair(&vec![0; limits.key], &[]) {
                limits.key = max;
            }
            if let Err(Error::ValueTooLong { max, .. }) =
                self.check_pair(&[], &vec![0; limits.value])
            {
                limits.value = max;
            }
        }
        limits
    }

    /// Number of rows.
    pub fn row_count(&self) -> RowCount {
        match self {
            Self::Fixed(table) => RowCount::exact(table.len()),
            Self::Cask(table) => RowCount::exact(table.len()),
            Self::Large(table) => RowCount::of_large(table),
        }
    }

    /// Returns the value of a key.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Error> {
        any_kind!(self, |table| table.get(key))
    }

    /// Checks that a pair fits into a log segment. Its lengths must be valid for the table.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn check_pair(&self, key: &[u8], value: &[u8]) -> Result<(), Error> {
        match self {
            // This was checked when the table was created.
            Self::Fixed(_) => Ok(()),
            Self::Cask(table) => table.check_pair(key, value),
            Self::Large(table) => table.check_pair(key, value),
        }
    }

    /// Stores a pair.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn put(&self, key: &[u8], value: &[u8], options: &WriteOptions) -> Result<(), Error> {
        any_kind!(self, |table| table.put_with(key, value, options))
    }

    /// Creates a watch on the table.
    pub fn watch(&self) -> Watch {
        any_kind!(self, |table| table.watch())
    }

    /// Returns the expiry time of a key.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn expiry(&self, key: &[u8]) -> Result<Option<Expiry>, Error> {
        any_kind!(self, |table| table.expiry(key))
    }

    /// Sets or removes the expiry time of a value. Returns false if the key does not exist.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn set_expiry(&self, key: &[u8], vanish: Vanish) -> Result<bool, Error> {
        let before = any_kind!(self, |table| match vanish {
            Vanish::In(ttl) => table.expire_in(key, ttl),
            Vanish::At(deadline_ms) => table.expire_at(key, deadline_ms),
            Vanish::Never => table.persist(key),
        });
        Ok(before?.is_some())
    }

    /// Stores many pairs.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn put_many(
        &self,
        pairs: &[(Vec<u8>, Vec<u8>)],
        options: &WriteOptions,
    ) -> Result<(), Error> {
        any_kind!(self, |table| table.put_many_with(pairs, options))
    }

    /// Removes a key. Returns true if it existed.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn delete(&self, key: &[u8]) -> Result<bool, Error> {
        any_kind!(self, |table| table.delete(key))
    }

    /// True for an ordered table.
    pub fn is_ordered(&self) -> bool {
        self.info().ordered
    }

    /// Returns the rows of a selection in key order.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn select(&self, keys: &Selection, reverse: bool) -> Result<Rows, Error> {
        Ok(match self {
            Self::Fixed(table) => {
                let range = range_of!(table, keys);
                if table.info().deadlines {
                    let lookup = table.clone();
                    rows_of(range, reverse, move |key| lookup.expiry(key))
                } else {
                    rows_of(range, reverse, |_| Ok(Some(Expiry::Never)))
                }
            }
            Self::Cask(table) => {
                let lookup = table.clone();
                rows_of(range_of!(table, keys), reverse, move |key| lookup.expiry(key))
            }
            Self::Large(table) => {
                let range = range_of!(table, keys);
                large_rows(if reverse { range.descending() } else { range })
            }
        })
    }

    /// Counts the rows of a selection.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn count(&self, keys: &Selection) -> Result<u64, Error> {
        match self {
            Self::Fixed(table) => count_of(range_of!(table, keys).keys()),
            Self::Cask(table) => count_of(range_of!(table, keys).keys()),
            Self::Large(table) => {
                let (mut range, mut count) = (range_of!(table, keys), 0);
                while range.next_ref()?.is_some() {
                    count += 1;
                }
                Ok(count)
            }
        }
    }

    /// Removes the rows of a selection, and returns their number.
    ///
    /// # Errors
    /// Errors of the table.
    pub fn delete_selected(&self, keys: &Selection) -> Result<u64, Error> {
        any_kind!(self, |table| match keys {
            Selection::Range(bounds) => table.delete_range(bounds.clone()),
            Selection::Prefix(prefix) => table.delete_prefix(prefix),
        })
    }

    /// Iterates over all rows. Those of a large table end at the first error. A terminal shows their number as progress.
    pub fn rows(&self) -> Rows {
        let rows: Rows = match self {
            Self::Fixed(table) => {
                let mut pairs = table.iter();
                Box::new(std::iter::from_fn(move || {
                    let pair = pairs.next()?;
                    Some(pair.map(|(key, value)| StoredRow { key, value, expiry: pairs.expiry() }))
                }))
            }
            Self::Cask(table) => {
                let mut records = table.iter();
                Box::new(std::iter::from_fn(move || match records.next_record() {
                    Ok(record) => record.map(|record| {
                        let (key, value) = (record.key().to_vec(), record.value().to_vec());
                        Ok(StoredRow { key, value, expiry: records.expiry(&record) })
                    }),
                    Err(error) => Some(Err(error)),
                }))
            }
            Self::Large(table) => match table.scan() {
                Ok(range) => large_rows(range),
                Err(error) => Box::new(std::iter::once(Err(error))),
            },
        };
        crate::activity::counted(rows, || self.info().len)
    }
}

/// Iterator over rows.
pub type Rows = Box<dyn Iterator<Item = Result<StoredRow, Error>>>;

/// A range of keys.
pub type Bounds = (Bound<Vec<u8>>, Bound<Vec<u8>>);

/// Selection of keys in an ordered table.
#[derive(Debug, Clone)]
pub enum Selection {
    /// Keys in a range.
    Range(Bounds),
    /// Keys with this prefix.
    Prefix(Vec<u8>),
}

fn rows_of<T: OrderedTable + 'static>(
    range: Range<T>,
    reverse: bool,
    expiry_of: impl Fn(&[u8]) -> Result<Option<Expiry>, Error> + 'static,
) -> Rows {
    let range = if reverse { range.descending() } else { range };
    Box::new(range.filter_map(move |pair| {
        let row = pair.and_then(|(key, value)| {
            // Skip values that have expired since they were read.
            let expiry = expiry_of(&key)?;
            Ok(expiry.map(|expiry| StoredRow { key, value, expiry }))
        });
        row.transpose()
    }))
}

fn large_rows(mut range: LargeRange) -> Rows {
    Box::new(std::iter::from_fn(move || {
        let pair = range.next()?;
        Some(pair.map(|(key, value)| StoredRow { key, value, expiry: range.expiry() }))
    }))
}

fn count_of<T: OrderedTable>(mut keys: slotcask::Keys<T>) -> Result<u64, Error> {
    let mut count = 0;
    while keys.next_ref()?.is_some() {
        count += 1;
    }
    Ok(count)
}

/// New expiry time of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Vanish {
    /// Expires after this time.
    In(Duration),
    /// Expires at this time, in milliseconds since 1970.
    At(u64),
    /// Does not expire.
    Never,
}

/// A row of a table.
#[derive(Debug, Clone)]
pub struct StoredRow {
    /// The key.
    pub key: Vec<u8>,
    /// The value.
    pub value: Vec<u8>,
    /// Expiry time.
    pub expiry: Expiry,
}

impl StoredRow {
    /// Remaining time to live in milliseconds. At least one, because the value existed when it was read.
    pub fn ttl_ms(&self) -> Option<u64> {
        let left = self.expiry.left()?.as_millis();
        Some(u64::try_from(left).unwrap_or(u64::MAX).max(1))
    }
}

/// Lengths of a table's keys and values, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lengths {
    /// Length of a key.
    pub key: usize,
    /// Length of a value.
    pub value: usize,
    /// True for fixed tables: shorter keys and values are refused, or filled with zeros on request.
    pub exact: bool,
}
