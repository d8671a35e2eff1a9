//! Migrations: changes of the data that run once.
//!
//! The map [`MIGRATIONS`] has a row for each migration that is complete, which commits together with its last writes. A
//! migration of rows first guards the old map against all writes. That guard holds its cursor.

use crate::backing::{Backing, Failure, GuardKind, Outcome, Rest, after, read_some, step};
use crate::cask::CaskTable;
use crate::either::MapTable;
use crate::options::{Durability, WriteOptions};
use crate::store::{MIGRATIONS, Store};
use crate::transact::{Transaction, TransactionBackend};
use slotcask_format::mutants;
use slotcask_shard::{Error, Result};
use slotcask_typed::{AsKey, Key, Map, ReadRows, TransactTable, Value};
use std::ops::Bound::Unbounded;

/// A map that a migration reads or fills: a [`Map`](crate::Map) or an [`IndexedMap`](crate::IndexedMap).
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
    /// As [`Store::transact`]; all keys must lie on shard 0. After an error, nothing is written, and the next call runs `f`.
    /// If `f` returns `Ok`, the migration is complete, also after a rollback.
    pub fn migrate(&self, name: &str, f: impl FnMut(&Transaction) -> Result<()>) -> Result<bool> {
        self.migrations()?.once(name, f)
    }

    /// Fills the map `new` from the rows of `old`, unless a migration with this name has run. `f` converts a row, or returns
    /// `None` to leave it out. Expiry times and leases are kept. Returns whether this call has completed the migration.
    ///
    /// From the start, `old` refuses all writes with [`Error::Migrated`]. It keeps its rows until you drop it. The rows are
    /// copied in steps, and `f` may get a row more than once. After an error or a crash, the next call resumes. It starts
    /// over if `new` has another name, or lacks the lowest key that was copied. Change neither map until the migration is
    /// complete: it does not notice other changes.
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
    /// As [`Store::migrate`], and the errors of puts to `new`.
    pub fn migrate_rows<
        O: Source<TransactionBackend, Table = MapTable>,
        N: Source<TransactionBackend, Table = MapTable>,
    >(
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
    pub fn try_migrate_rows<
        O: Source<TransactionBackend, Table = MapTable>,
        N: Source<TransactionBackend, Table = MapTable>,
        E: From<Error>,
    >(
        &self,
        name: &str,
        old: &O,
        new: &N,
        f: impl FnMut(O::Key, <O::Value as Value>::Item) -> std::result::Result<Option<Own<N>>, E>,
    ) -> std::result::Result<bool, E> {
        self.migrations()?.rows(name, old, new, f)
    }

    /// Returns whether the migration with this name is complete.
    ///
    /// # Errors
    /// As [`Map::get`](crate::Map).
    pub fn is_migrated(&self, name: &str) -> Result<bool> {
        match self.open_cask(MIGRATIONS) {
            Err(Error::NoSuchTable { .. }) => Ok(false),
            table => table?.contains(name),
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

/// The value in the guard: the name of the new map, a witness, and the last key that was read.
type Cursor = (String, Option<Witness>, Vec<u8>);

/// Whether a copied row expires, and its key. The least one shows that the copies still exist: a clear of the new map removes
/// it first.
type Witness = (bool, Vec<u8>);

/// The state of a migration of rows after a step.
#[derive(PartialEq, Eq)]
enum Progress {
    GoesOn,
    Completed,
    /// Another caller has completed it.
    Found,
}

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

    /// See [`Store::try_migrate_rows`].
    pub fn rows<
        O: Source<R::Backend, Table = R>,
        N: Source<R::Backend, Table = R>,
        E: From<R::Error>,
    >(
        &self,
        name: &str,
        old: &O,
        new: &N,
        mut f: impl FnMut(
            O::Key,
            <O::Value as Value>::Item,
        ) -> std::result::Result<Option<Pair<R::Backend, N>>, E>,
    ) -> std::result::Result<bool, E> {
        if self.0.contains(name)? {
            return Ok(false);
        }
        let (table, old) = (self.0.table(), old.source());
        // Another caller may complete the migration at any time, and then drop or rename its maps.
        let unless_complete = |error: R::Error| match self.0.contains(name) {
            Ok(true) if error.of_store().is_some_and(has_lost_table) => Ok(false),
            _ => Err(error.into()),
        };
        let guard = match self.freeze(name, old, new.source()) {
            Ok(guard) => guard,
            Err(error) => return unless_complete(error),
        };
        let mut failure = None;
        let mut copy = |transaction: &Running<R>, rows: &[(Vec<u8>, Vec<u8>)]| {
            let mut written = None::<Witness>;
            for (key, _) in rows {
                let found =
                    transaction.with_reads(|backend, reads| old.living((backend, reads), key))?;
                let Some((value, life)) = found else { continue };
                let row =
                    O::Key::of_bytes(key).and_then(|key| Ok((key, O::Value::of_value(&value)?)));
                let (key, value) = row.map_err(|error| ReadRows::malformed(old, error))?;
                match f(key, value) {
                    Ok(Some((key, value))) => {
                        transaction.put_with(new, &key, &value, &life)?;
                        let witness = (life.vanish.is_some(), AsKey::<N::Key>::to_bytes(&key));
                        written = written.take().into_iter().chain([witness]).min();
                    }
                    Ok(None) => {}
                    Err(error) => {
                        failure = Some(error);
                        // Any error cancels the step; the caller gets that of `f`.
                        return Err(Error::Migrated { table: old.name().to_owned() }.into());
                    }
                }
            }
            Ok::<_, R::Error>(written)
        };
        // The last commit makes all steps durable, and a crash loses none without its cursor.
        let (soon, mut progress) =
            (WriteOptions::new().durability(Durability::Buffered), Ok(Progress::GoesOn));
        while progress.as_ref().is_ok_and(|progress| *progress == Progress::GoesOn) {
            let mut left_out = Vec::new();
            progress = step(table, &soon, |transaction, limit| {
                if transaction.get(&self.0, name)?.is_some() {
                    return Ok(Progress::Found);
                }
                let (mut written, cursor) = match cursor_of(transaction, &guard, name)? {
                    // Somebody has cleared the new map meanwhile. A cache would evict the witness in every run.
                    Some((_, Some((false, key)), _))
                        if !new.source().as_cask().is_some_and(CaskTable::is_cache)
                            && transaction.get_row(new.source(), &key)?.is_none() =>
                    {
                        (None, None)
                    }
                    Some((_, written, read)) => (written, Some(read)),
                    None => (None, None),
                };
                let is_first = cursor.is_none();
                let (rows, rest) = read_some(transaction, old, &(after(cursor), Unbounded), limit)?;
                match mutants::active("cursor_commits_alone") && rest != Rest::None {
                    true => left_out = rows,
                    false => written = copy(transaction, &rows)?.into_iter().chain(written).min(),
                }
                let Rest::After(cursor) = rest else {
                    transaction.delete(&self.0, &begun(name))?;
                    transaction.put(&self.0, name, &transaction.now_ms()?)?;
                    return Ok(Progress::Completed);
                };
                if is_first {
                    transaction.put(&self.0, &begun(name), &transaction.now_ms()?)?;
                }
                let cursor = AsKey::<Cursor>::to_bytes(&(new.source().name(), written, cursor));
                set_cursor(transaction, &guard, name, Some(&cursor)).map(|()| Progress::GoesOn)
            });
            if !left_out.is_empty() {
                progress = table.transact(&soon, |it| copy(it, &left_out)).and(progress);
            }
        }
        let progress = match progress {
            Ok(progress) => progress,
            Err(error) => return failure.map_or_else(|| unless_complete(error), Err),
        };
        table.transact(&WriteOptions::new(), |transaction| transaction.get(&self.0, name))?;
        Ok(progress == Progress::Completed)
    }

    /// Guards `old` against writes, and returns the guard. Resets the cursor unless `new` has the rows before it.
    fn freeze(&self, name: &str, old: &R, new: &R) -> Outcome<R, R> {
        if old.name() == new.name() {
            let reason = "the new map must differ from the old one; fill another map, and rename it afterwards";
            return Err(Error::Options { option: "migration", reason: reason.to_owned() }.into());
        }
        let table = self.0.table();
        // Refuse maps of other shards or stores while the old one can still be written.
        table.transact(&WriteOptions::new(), |transaction| {
            transaction.get(&self.0, name)?;
            let nothing = (after(Some(Vec::new())), after(Some(Vec::new())));
            [old, new]
                .into_iter()
                .try_for_each(|it| transaction.get_rows(it, &nothing, 1).map(drop))
        })?;
        let guard = old.add_guard(GuardKind::Migrated, Some(name))?;
        table.transact(&WriteOptions::new(), |transaction| {
            let is_stale = match cursor_of(transaction, &guard, name)? {
                Some((map, ..)) if map != new.name() => true,
                Some((_, Some((_, key)), _)) => transaction.get_row(new, &key)?.is_none(),
                None if transaction.get(&self.0, &begun(name))?.is_some()
                    && transaction.get_rows(old, &(Unbounded, Unbounded), 1)?.is_empty() =>
                {
                    let reason = format!(
                        "{name:?} is unfinished, and its old map {:?} was dropped or renamed; put that map back, or use another name to go on without its rows",
                        old.name()
                    );
                    return Err(Error::Options { option: "migration", reason }.into());
                }
                _ => false,
            };
            if is_stale { set_cursor(transaction, &guard, name, None) } else { Ok(()) }
        })?;
        Ok(guard)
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

fn cursor_of<R: Backing>(
    transaction: &Running<R>,
    guard: &R,
    name: &str,
) -> Outcome<Option<Cursor>, R> {
    let cursor = transaction.get_row(guard, name.as_bytes())?.map(|it| Cursor::of_bytes(&it));
    cursor.transpose().map_err(|error| ReadRows::malformed(guard, error))
}

fn set_cursor<R: Backing>(
    transaction: &Running<R>,
    guard: &R,
    name: &str,
    cursor: Option<&[u8]>,
) -> Outcome<(), R> {
    transaction.with_backend(|backend| {
        guard.pass_as_guard(backend)?;
        guard.stage_passing(backend, name.as_bytes(), cursor, None)
    })
}
