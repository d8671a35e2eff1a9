//! Protects the store of a cluster's member: only the thread that applies entries of the Raft log may change it.

use crate::options::Options;
use slotcask_format::mutants;
use slotcask_shard::{Error, Result};
use std::cell::Cell;

/// The changes of guarded stores that a thread may make.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Right {
    None,
    /// [`crate::Store::cask`] may create its table.
    Opening,
    All,
}

thread_local! {
    static RIGHT: Cell<Right> = const { Cell::new(Right::None) };
}

fn with<T>(right: Right, f: impl FnOnce() -> T) -> T {
    struct Restore(Right);
    impl Drop for Restore {
        fn drop(&mut self) {
            RIGHT.set(self.0);
        }
    }
    let _restore = Restore(RIGHT.replace(right));
    f()
}

/// Changes `options` so that the store refuses writes, changes of tables and `close`, except inside [`writing`].
#[must_use]
pub fn guarded(mut options: Options) -> Options {
    options.is_guarded = true;
    options
}

/// Runs `f`, which may change guarded stores, and the guarded tables of any store, on this thread.
pub fn writing<T>(f: impl FnOnce() -> T) -> T {
    with(Right::All, || slotcask_shard::unguarded(f))
}

/// Runs `f`, in which [`crate::Store::cask`] may create a table in a guarded store. The first entry that writes to the
/// table would create the same one.
pub fn opening<T>(f: impl FnOnce() -> T) -> T {
    with(Right::Opening, f)
}

/// Runs `create`, which creates an empty cask table with the default options.
pub(crate) fn plain_table<T>(create: impl FnOnce() -> T) -> T {
    if RIGHT.get() == Right::Opening { with(Right::All, create) } else { create() }
}

/// Refuses a change of a guarded store, unless this thread is its writer.
#[inline]
pub(crate) fn check(options: &Options, what: &'static str) -> Result<()> {
    let is_refused = options.is_guarded
        && RIGHT.get() != Right::All
        && !mutants::active("member_store_takes_writes");
    if is_refused { Err(Error::ClusterMember { what }) } else { Ok(()) }
}
