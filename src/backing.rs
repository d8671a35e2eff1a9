//! What indexes, queues and migrations need from a table. They use nothing else, so a store and a cluster share their
//! code. For `slotcask-raft`.

mod placed;
mod rows;
mod steps;
mod store;

pub use crate::index::{INDEX_LIST, without_indexes};
pub use crate::lock::waiting::{Attempt, try_lock, wait_for_lock};
pub use crate::migrate::{Migrations, Pair, Source, StoreMap};
pub use crate::pool::{Lane, Pool, Waiter};
pub use crate::queue::QueueOf;
pub use crate::store::MIGRATIONS;
pub use crate::transact::backend::{Backend, Living, Running, unstorable};
pub use placed::Placed;
pub use rows::{InTransactions, ViaTransactions};
pub use slotcask_format::guards::GuardKind;
pub use slotcask_shard::Bar;
pub(crate) use steps::{BYTES_MAX, ROWS_MAX, Rest, SOON, after, read_some, step};

use crate::cask::CaskTable;
use crate::expiry::Expiry;
use crate::options::WriteOptions;
use slotcask_shard::Error;
use slotcask_typed::{AsyncRows, BackendTable, BulkRows, ReadRows, Rows, Transaction, WatchRows};
use std::borrow::Cow;
use std::fmt::Debug;

/// Result of a call on the table `R`.
pub type Outcome<T, R> = Result<T, <R as ReadRows>::Error>;

/// An error of a store or of a cluster.
pub trait Failure: From<Error> + Clone + Debug + Send + Sync + 'static {
    /// The error of a store that this is or wraps.
    fn of_store(&self) -> Option<&Error>;

    /// Returns whether a transaction was refused for its size.
    fn is_too_large(&self) -> bool;

    /// Returns whether this is [`Error::Duplicate`], or its counterpart.
    fn is_duplicate(&self) -> bool;
}

/// A table of a store or of a cluster. All methods can return its errors.
pub trait Backing:
    Rows<Options = WriteOptions, Expiry = Expiry, Error: Failure, Scan: Send>
    + BulkRows
    + AsyncRows
    + WatchRows
    + BackendTable<<Self as Backing>::Backend>
    + Debug
    + Unpin
{
    /// The backend of transactions.
    type Backend: Backend<Error = <Self as ReadRows>::Error>;
    /// All tables at one moment.
    type Snapshot: Clone + Send + Sync + 'static;
    /// The table at a snapshot.
    type View: ReadRows<Error = <Self as ReadRows>::Error, Count = Outcome<u64, Self>, Scan: Send>
        + Clone
        + Send
        + Sync;

    /// Whether this type stands for large tables.
    const IS_LARGE: bool = false;

    /// Name of the table.
    fn name(&self) -> &str;

    /// The table itself, if it is a cask table of a plain store.
    fn as_cask(&self) -> Option<&CaskTable> {
        None
    }

    /// The table with its shards, if it belongs to a plain store.
    fn placed(&self) -> Option<Placed> {
        None
    }

    /// The threads for futures.
    fn pool(&self) -> &Pool;

    /// The value of [`Options::atomic_range_deletes`](crate::Options::atomic_range_deletes).
    fn has_atomic_range_deletes(&self) -> bool {
        false
    }

    /// The value of [`Options::strict_migrations`](crate::Options::strict_migrations). Migrations ask their guard.
    fn has_strict_migrations(&self) -> bool {
        false
    }

    /// A random number.
    fn random(&self) -> u64;

    /// Runs a transaction of the table's store or cluster.
    fn transact<T>(
        &self,
        options: &WriteOptions,
        f: impl FnMut(&Transaction<Self::Backend>) -> Outcome<T, Self>,
    ) -> Outcome<T, Self>;

    /// Opens a snapshot with all writes that were acknowledged.
    fn snapshot(&self) -> Outcome<Self::Snapshot, Self>;

    /// As [`Backing::snapshot`], for reads of this table and its guard only. It need not keep the past of others.
    fn own_snapshot(&self, _guard: Option<&Self>) -> Outcome<Self::Snapshot, Self> {
        self.snapshot()
    }

    /// The table at a snapshot.
    fn view(&self, snapshot: &Self::Snapshot) -> Self::View;

    /// Returns options that give a value the expiry time or lease which `key` had at the snapshot.
    fn life_at(&self, snapshot: &Self::Snapshot, key: &[u8])
    -> Outcome<Option<WriteOptions>, Self>;

    /// Reads a key in a transaction, with the transaction's own writes.
    fn living(
        &self,
        running: Running<'_, Self::Backend>,
        key: &[u8],
    ) -> Outcome<Option<Living>, Self>;

    /// Refuses a table that cannot have this guard.
    fn check_guardable(&self, kind: GuardKind) -> Outcome<(), Self>;

    /// Creates a guard unless the table has it, and returns the guard. With the name of a `migration` that is complete, it
    /// guards no table that has taken this one's name since.
    fn add_guard(&self, kind: GuardKind, migration: Option<&str>) -> Outcome<Self, Self>;

    /// Drops this table, a guard whose list of indexes the caller has seen empty. No-op if it is gone, or replaced by a guard
    /// in use.
    fn drop_guard(&self) -> Outcome<(), Self>;

    /// Returns the guard that holds the indexes, if the snapshot may have one. `known` is an earlier result.
    fn indexes_at<'a>(
        &self,
        snapshot: &Self::Snapshot,
        known: Option<&'a Self>,
    ) -> Outcome<Option<Cow<'a, Self>>, Self>;

    /// As [`Backing::indexes_at`], in a transaction.
    fn indexes_in<'a>(
        &self,
        backend: &mut Self::Backend,
        known: Option<&'a Self>,
    ) -> Outcome<Option<Cow<'a, Self>>, Self>;

    /// Declares that the transaction maintains the indexes in `guard`, or knows of none. It conflicts if the table has
    /// another guard at the commit.
    fn pass(&self, backend: &mut Self::Backend, guard: Option<&Self>) -> Outcome<(), Self>;

    /// Declares that the transaction may write to this table, which is a guard.
    fn pass_as_guard(&self, backend: &mut Self::Backend) -> Outcome<(), Self>;

    /// As [`BackendTable::stage`], after [`Backing::pass`] or [`Backing::pass_as_guard`].
    fn stage_passing(
        &self,
        backend: &mut Self::Backend,
        key: &[u8],
        value: Option<&[u8]>,
        options: Option<&WriteOptions>,
    ) -> Outcome<(), Self>;
}
