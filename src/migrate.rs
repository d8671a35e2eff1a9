//! Migrations: changes of the data that run once.
//!
//! The map [`MIGRATIONS`] has a row for each migration that is complete, which is never durable before its last writes. A
//! migration of rows first guards the old map against all writes. That guard holds its cursor.

mod in_place;
mod merges;
mod read;
mod resume;
mod run;

use crate::backing::{Backing, Failure, GuardKind, Outcome, after};
use crate::either::MapTable;
use crate::options::WriteOptions;
use crate::store::{MIGRATIONS, Store, Turn, promoted};
use crate::transact::{Transaction, TransactionBackend};
use parking_lot::ReentrantMutexGuard;
use read::Row;
use run::Run;
use slotcask_shard::{Error, Result, TableInfo};
use slotcask_typed::{AsKey, AsValue, BackendTable, Key, Map, ReadRows, TransactTable, Value};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// A caller stops waiting for another thread's migration once that has converted no row for this long.
const STALL_MAX: Duration = Duration::from_secs(600);

/// A map that a migration reads or fills: a [`Map`](crate::Map), a [`LargeMap`](crate::LargeMap) or an
/// [`IndexedMap`](crate::IndexedMap).
pub trait Source<G: slotcask_typed::TransactionBackend>: TransactTable<G> {
    /// Type of the table that holds the rows.
    type Table;

    /// The table that holds the rows.
    fn source(&self) -> &Self::Table;
}

impl<K: Key, V: Value, R: Backing> Source<R::Backend> for Map<K, V, R> {
    type Table = R;

    fn source(&self) -> &R {
        self.table()
    }
}

/// A map of any kind in a plain store.
pub trait StoreMap:
    Source<TransactionBackend, Table: Backing<Backend = TransactionBackend, Error = Error>>
{
}

impl<M> StoreMap for M where
    M: Source<TransactionBackend, Table: Backing<Backend = TransactionBackend, Error = Error>>
{
}

/// The key and the value of a row of the map `T`.
pub type Pair<G, T> =
    (<T as TransactTable<G>>::Key, <<T as TransactTable<G>>::Value as Value>::Item);

type Own<T> = Pair<TransactionBackend, T>;

impl Store {
    /// Runs `f` as a transaction, unless a migration with this name has run. Returns whether `f` has taken effect now. Its
    /// writes commit together with the name, so they apply once, also if several threads call this or the process is killed.
    ///
    /// ```
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    /// let roles = store.map::<String, u32>("roles")?;
    /// assert!(store.migrate("001-admin", |tx| tx.put(&roles, "admin", &1))?);
    /// assert!(!store.migrate("001-admin", |tx| tx.put(&roles, "admin", &2))?);
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    ///
    /// # Errors
    /// As [`Store::transact`]. After an error, nothing is written, and the next call runs `f`;
    /// after [`Error::NotEnoughReplicas`], the next call only waits for the followers again.
    /// If `f` returns `Ok`, the migration is complete, also after a rollback.
    pub fn migrate(&self, name: &str, f: impl FnMut(&Transaction) -> Result<()>) -> Result<bool> {
        promoted!(self.inner, store => store.migrate(name, f));
        let turn = self.turn_of(name);
        let _turn = self.take_turn(&turn)?;
        self.check_name_is_free(name, None)?;
        self.confirmed(self.migrations()?.once(name, f)?)
    }

    /// Fills the map `new` from the rows of `old`, unless a migration with this name has run. `f` converts a row, or returns
    /// `None` to leave it out. Expiry times and leases are kept. Returns whether this call has completed the migration.
    /// The maps may be of any kinds, and lie on any shards. To keep the name of the map, use [`Store::migrate_in_place`].
    ///
    /// From the start, `old` refuses all writes with [`Error::Migrated`]. It keeps its rows until you drop it. The rows are
    /// copied in steps, and `f` may get a row more than once, so it must convert it alike each time. After an error or a
    /// crash, the next call resumes. It converts the copied rows again, and starts over if they differ, or `new` has another
    /// name. It may also start over if `old` is unordered, and has expired rows or was copied.
    ///
    /// Change neither map until the migration is complete. For such changes, and a row whose new key is taken, see
    /// [`Options::strict_migrations`](crate::Options::strict_migrations).
    ///
    /// ```
    /// # let directory = tempfile::tempdir().unwrap();
    /// # let store = slotcask::Store::open(directory.path().join("s"))?;
    /// let euros = store.map::<String, u32>("euros")?;
    /// euros.put("ann", &3)?;
    /// let cents = store.map::<String, u64>("cents")?;
    /// store.migrate_rows("002-cents", &euros, &cents, |name, sum| Some((name, u64::from(sum) * 100)))?;
    /// assert_eq!(cents.get("ann")?, Some(300));
    /// # Ok::<(), slotcask::Error>(())
    /// ```
    ///
    /// # Errors
    /// The errors of reads of `old` and of puts to `new`; [`Error::Options`] if both are the same map, or `name` has run
    /// with a misspelt one; [`Error::TimedOut`] if another thread's run has converted no row for ten minutes.
    pub fn migrate_rows<O: StoreMap, N: StoreMap>(
        &self,
        name: &str,
        old: &O,
        new: &N,
        mut f: impl FnMut(O::Key, <O::Value as Value>::Item) -> Option<Own<N>>,
    ) -> Result<bool> {
        self.try_migrate_rows(name, old, new, |key, value| Ok(f(key, value)))
    }

    /// As [`Store::migrate_rows`], for a function that can fail.
    ///
    /// # Errors
    /// The first error of `f`, which stops the migration; errors of [`Store::migrate_rows`], converted.
    pub fn try_migrate_rows<O: StoreMap, N: StoreMap, E: From<Error>>(
        &self,
        name: &str,
        old: &O,
        new: &N,
        mut f: impl FnMut(O::Key, <O::Value as Value>::Item) -> std::result::Result<Option<Own<N>>, E>,
    ) -> std::result::Result<bool, E> {
        promoted!(self.inner, store => store.try_migrate_rows(name, old, new, f));
        // In one transaction, each step conflicts with the completion. Without waves, a late step on several shards could
        // overwrite newer rows.
        let turn = self.turn_of(name);
        let _turn = (self.shard_count() > 1).then(|| self.take_turn(&turn)).transpose()?;
        let freeze = || {
            self.inner.check_writable("migrate rows")?;
            self.check_name_is_free(name, Some(new.source().name()))?;
            let [Some(from), Some(to)] = [old.source().placed(), new.source().placed()]
                .map(|map| map.filter(|map| map.store().is(&self.inner)))
            else {
                return Err(refusal(
                    "a map belongs to another store, or was opened before its promotion".to_owned(),
                ));
            };
            // Refuse unreadable maps while the old one can still be written.
            self.inner.check_readable(to.0.head())?;
            read::part(old.source(), None, None, 1)?;
            from.freeze(to.shard().unwrap_or(0))
        };
        let list = self.migrations()?;
        let has_run = list.copy(name, (old, new), freeze, |key, value| {
            turn.1.fetch_add(1, Relaxed);
            f(key, value)
        })?;
        if !has_run {
            list.check_maps(name, (old.source().name(), new.source().name()), || self.tables())?;
        }
        Ok(self.confirmed(has_run)?)
    }

    /// Returns whether the migration with this name is complete. With sync replicas, `true` waits for them.
    ///
    /// # Errors
    /// As [`Map::get`](crate::Map); [`Error::TimedOut`] as [`Store::migrate_rows`].
    pub fn is_migrated(&self, name: &str) -> Result<bool> {
        promoted!(self.inner, store => store.is_migrated(name));
        if !self.is_listed(name)? {
            return Ok(false);
        }
        // Another thread may still be making the name durable, or renaming its map.
        drop(self.take_turn(&self.turn_of(name))?);
        let is_migrated = !self.has_interim(name)? && self.is_listed(name)?;
        if is_migrated { self.confirmed(true) } else { Ok(false) }
    }

    /// Returns `result` once the required followers have the migration, which an earlier call may have run without them.
    fn confirmed(&self, result: bool) -> Result<bool> {
        self.inner.finish_unwritten(&WriteOptions::new()).map(|()| result)
    }

    fn is_listed(&self, name: &str) -> Result<bool> {
        match self.open_cask(MIGRATIONS) {
            Err(Error::NoSuchTable { .. }) => Ok(false),
            table => table?.contains(name),
        }
    }

    fn turn_of(&self, name: &str) -> Arc<Turn> {
        let mut turns = self.inner.migrating.lock();
        turns.retain(|_, turn| Arc::strong_count(turn) > 1);
        Arc::clone(turns.entry(name.to_owned()).or_default())
    }

    /// Waits for the thread that runs a migration, as long as it makes progress.
    fn take_turn<'a>(&self, (lock, rows): &'a Turn) -> Result<ReentrantMutexGuard<'a, ()>> {
        let limit = || self.inner.deadline(&WriteOptions::new().timeout(STALL_MAX));
        let (mut seen, mut deadline) = (rows.load(Relaxed), limit());
        loop {
            if let Some(turn) = lock.try_lock_for(Duration::from_millis(100)) {
                return Ok(turn);
            }
            match rows.load(Relaxed) {
                now if now == seen => self.inner.check_in_time(deadline)?,
                now => (seen, deadline) = (now, limit()),
            }
        }
    }

    fn migrations(&self) -> Result<Migrations<MapTable>> {
        self.pinned_map(MIGRATIONS).map(Migrations)
    }
}

/// The migrations of a store or of a cluster.
#[derive(Debug)]
pub struct Migrations<R>(pub Map<String, u64, R>);

type Running<R> = slotcask_typed::Transaction<<R as Backing>::Backend>;

#[expect(clippy::missing_errors_doc, reason = "the methods of `Store` describe them")]
impl<R: Backing> Migrations<R> {
    /// See [`Store::migrate`].
    pub fn once(
        &self,
        name: &str,
        mut f: impl FnMut(&Running<R>) -> Outcome<(), R>,
    ) -> Outcome<bool, R> {
        // A follower can read, but cannot run a transaction.
        if self.0.contains(name)? {
            return Ok(false);
        }
        self.0.table().transact(&WriteOptions::new(), |transaction| {
            if transaction.get(&self.0, name)?.is_some() {
                return Ok(false);
            }
            f(transaction)?;
            transaction.put(&self.0, name, &transaction.now_ms()?).map(|()| true)
        })
    }

    /// As [`Store::try_migrate_rows`], for maps that one transaction can use.
    pub fn rows<
        O: Source<R::Backend, Table = R>,
        N: Source<R::Backend, Table = R>,
        E: From<R::Error>,
    >(
        &self,
        name: &str,
        old: &O,
        new: &N,
        f: impl FnMut(
            O::Key,
            <O::Value as Value>::Item,
        ) -> std::result::Result<Option<Pair<R::Backend, N>>, E>,
    ) -> std::result::Result<bool, E> {
        let freeze = || {
            // Refuse maps of other clusters while the old one can still be written.
            self.0.table().transact(&WriteOptions::new(), |transaction| {
                let nothing = (after(Some(Vec::new())), after(Some(Vec::new())));
                [old.source(), new.source()]
                    .into_iter()
                    .try_for_each(|it| transaction.get_rows(it, &nothing, 1).map(drop))
            })?;
            old.source().add_guard(GuardKind::Migrated, Some(name))
        };
        self.copy(name, (old, new), freeze, f)
    }

    /// Refuses the name of a complete [`Migrations::rows`] that has run with a misspelt map: its rows are missing in `new`,
    /// and that map still has its name. Other names pass, because a program may rename its maps.
    pub fn check_maps(
        &self,
        name: &str,
        (old, new): (&str, &str),
        tables: impl FnOnce() -> Outcome<Vec<TableInfo>, R>,
    ) -> Outcome<(), R> {
        let Some(maps) = self.0.get(&maps_key(name))?.filter(|it| *it != maps_hash(old, new))
        else {
            return Ok(());
        };
        let tables = tables()?;
        let is_misspelt = |it: &&TableInfo| match it.len {
            0 => maps == maps_hash(&it.name, new) && is_frozen(&tables, &it.name),
            _ => maps == maps_hash(old, &it.name) && !has_rows(&tables, new),
        };
        let found = tables.iter().find(is_misspelt).filter(|_| has_rows(&tables, old));
        found.map_or(Ok(()), |it| Err(misspelt(name, &it.name).into()))
    }

    /// Runs a migration of rows. `freeze` guards `old` against writes, and returns the guard.
    fn copy<O, N, E: From<R::Error>>(
        &self,
        name: &str,
        (old, new): (&O, &N),
        freeze: impl FnOnce() -> Outcome<R, R>,
        mut f: impl FnMut(
            O::Key,
            <O::Value as Value>::Item,
        ) -> std::result::Result<Option<Pair<R::Backend, N>>, E>,
    ) -> std::result::Result<bool, E>
    where
        O: Source<R::Backend, Table: Backing<Backend = R::Backend, Error = R::Error>>,
        N: Source<R::Backend, Table: Backing<Backend = R::Backend, Error = R::Error>>,
    {
        let (list, old, writer, new) = (&self.0, old.source(), new.rows(), new.source());
        if list.contains(name)? {
            return Ok(false);
        }
        if old.name() == new.name() {
            let reason = "the new map must differ from the old one; fill another map, and rename it afterwards, as `Store::migrate_in_place` does";
            return Err(R::Error::from(refusal(reason.to_owned())).into());
        }
        let mut failure = None;
        let mut convert = |Row { key: origin, value, life }: &Row| {
            let row =
                O::Key::of_bytes(origin).and_then(|key| Ok((key, O::Value::of_value(value)?)));
            let named = |error| stopped_by(error, old.name(), origin);
            let (key, value) = row.map_err(|error| named(ReadRows::malformed(old, error)))?;
            let converted = f(key, value).map_err(|error| {
                failure = Some(error);
                // Any error cancels the step; the caller gets that of `f`.
                Error::Migrated { table: old.name().to_owned() }
            });
            let Some((key, value)) = converted? else { return Ok(None) };
            let value =
                AsValue::<N::Value>::to_value(&value).map_err(|it| named(writer.refused(it)))?;
            Ok(Some(Row { key: AsKey::<N::Key>::to_bytes(&key), value, life: *life }))
        };
        let run = |guard| {
            let is_whole = run::is_whole(&guard, name)?;
            Run { name, list, guard, old, new, writer, is_whole }.finish(&mut convert)
        };
        let has_completed = match (freeze().and_then(run), failure) {
            (Ok(has_completed), _) => has_completed,
            (Err(_), Some(failure)) => return Err(failure),
            // Another caller may complete the migration at any time, and then drop or rename its maps.
            (Err(error), None) => match list.contains(name) {
                Ok(true) if error.of_store().is_some_and(has_lost_table) => false,
                _ => return Err(error.into()),
            },
        };
        // This commit makes all steps durable.
        list.table().transact(&WriteOptions::new(), |transaction| transaction.get(list, name))?;
        Ok(has_completed)
    }
}

const fn refusal(reason: String) -> Error {
    Error::Options { option: "migration", reason }
}

fn misspelt(name: &str, map: &str) -> Error {
    refusal(format!(
        "{name:?} has run with the map {map:?}, which seems misspelt; give this migration a new name, or drop {map:?} if no rows need it"
    ))
}

fn has_rows(tables: &[TableInfo], map: &str) -> bool {
    tables.iter().any(|it| it.name == map && it.len > 0)
}

fn is_frozen(tables: &[TableInfo], map: &str) -> bool {
    let guard = GuardKind::Migrated.name_for(map);
    tables.iter().any(|it| it.name == guard)
}

/// Adds the key of an old row to an error that this row has caused, or logs the key if the error has no text.
fn stopped_by<E: Failure>(error: E, old: &str, key: &[u8]) -> E {
    use Error::{KeyLength, KeyTooLong, Malformed, Options, Unstorable, ValueLength, ValueTooLong};
    let Some(mut named) = error.of_store().cloned() else { return error };
    let (row, guard) = (shown(key), GuardKind::Migrated.name_for(old));
    match &mut named {
        Malformed { reason, .. } | Unstorable { reason, .. } | Options { reason, .. } => {
            *reason += &format!(
                " (row {row} of {old:?}; to change or delete it, first drop the table {guard:?})"
            );
        }
        KeyLength { .. } | KeyTooLong { .. } | ValueLength { .. } | ValueTooLong { .. } => {
            tracing::warn!(map = old, %row, error = %named, "a row stops a migration");
        }
        _ => return error,
    }
    named.into()
}

/// A key as quoted text, or else in hexadecimal. Key types need not implement `Debug`.
fn shown(key: &[u8]) -> String {
    match str::from_utf8(key) {
        Ok(text) if !text.contains(char::is_control) => format!("{text:?}"),
        _ => key.iter().fold("0x".to_owned(), |text, byte| text + &format!("{byte:02x}")),
    }
}

const fn has_lost_table(error: &Error) -> bool {
    matches!(
        error,
        Error::TableDropped { .. } | Error::NoSuchTable { .. } | Error::SchemaMismatch { .. }
    )
}

/// The key in [`MIGRATIONS`] while a migration of rows is unfinished.
fn begun(name: &str) -> String {
    format!("{name}\0begun")
}

/// The key in [`MIGRATIONS`] for the [`maps_hash`] of a migration of rows.
fn maps_key(name: &str) -> String {
    format!("{name}\0maps")
}

fn maps_hash(old: &str, new: &str) -> u64 {
    xxh3_64_with_seed(new.as_bytes(), xxh3_64(old.as_bytes()))
}
