//! Stores whose time comes from the entries of a replicated log, and not from a clock. For `slotcask-raft`.

mod commit;
mod conversion;

pub use crate::expiry::delayed;
pub use crate::guard::{guarded, opening, writing};
pub use crate::lock::{AsyncLeases, LockLeases};
pub use commit::{RowWrite, commit};
pub use conversion::{begin_epoch_above, has_times, is_restored, lead_ms, move_maps_to_casks};
#[doc(hidden)]
pub use slotcask_directory as directory;

use crate::cask::CaskTable;
use crate::options::{Expiration, Options, WriteOptions};
use crate::store::{Store, is_hidden};
use slotcask_format::LeaseId;
use slotcask_shard::{Result, Timer};
use std::collections::BTreeSet;
use std::time::Duration;

/// Changes `options` so that the store's time starts at 0 and moves only by [`advance`]. The store keeps expired values
/// of cask tables until its owner deletes them; see [`expired_keys`].
#[must_use]
pub fn options(mut options: Options) -> Options {
    options.is_time_driven = true;
    options.notes_restore = false;
    options.name_expired_keys(true)
}

/// As [`options`], for a plain store from which a cluster is made: [`is_restored`] then tells whether it is a backup.
#[must_use]
pub fn source_options(plain: Options) -> Options {
    Options { notes_restore: true, ..options(plain) }
}

/// The value of [`Options::atomic_range_deletes`].
#[must_use]
pub fn has_atomic_range_deletes(store: &Store) -> bool {
    store.inner.options.atomic_range_deletes
}

/// The value of [`Options::strict_migrations`].
#[must_use]
pub fn has_strict_migrations(store: &Store) -> bool {
    store.inner.options.strict_migrations
}

/// Sets the time of a store in milliseconds since 1970. No-op for an earlier time, and for a store with a clock.
pub fn advance(store: &Store, time_ms: u64) {
    store.inner.timer.advance(time_ms);
}

/// Runs `f`, whose reads see time-driven stores as they will be at `time_ms`. `f` must not write to them.
pub fn ahead<T>(time_ms: u64, f: impl FnOnce() -> T) -> T {
    Timer::ahead(time_ms, f)
}

/// A lower bound on the expiry times in the cask tables of a time-driven store; `None` if no value expires.
#[must_use]
pub fn next_expiry_ms(store: &Store) -> Option<u64> {
    store.inner.shards.iter().filter_map(|shard| shard.next_expiry_ms()).min()
}

/// Names of the cask tables in which values may have expired by `now_ms`.
#[must_use]
pub fn expired_tables(store: &Store, now_ms: u64) -> BTreeSet<String> {
    let names = store.inner.shards.iter().flat_map(|shard| shard.expired_tables(now_ms));
    names.filter(|name| !is_hidden(name)).collect()
}

/// Passes the keys that have expired by `now_ms` to `f`, until `f` returns false. One call reads a limited number of keys
/// from disk, so it may omit some.
///
/// # Errors
/// If a record cannot be read.
pub fn expired_keys(
    table: &CaskTable,
    now_ms: u64,
    mut f: impl FnMut(&[u8]) -> bool,
) -> Result<()> {
    let mut shards = table.store.shards.iter();
    shards.try_for_each(|shard| shard.expired_keys(table.shared.id, now_ms, &mut f))
}

/// The fields of [`WriteOptions`] that a cluster uses.
#[derive(Debug, Clone, Copy, Default)]
pub struct Wanted {
    /// [`WriteOptions::ttl`].
    pub ttl: Option<Duration>,
    /// [`WriteOptions::deadline_ms`].
    pub deadline_ms: Option<u64>,
    /// [`WriteOptions::lease`].
    pub lease: Option<LeaseId>,
    /// [`WriteOptions::keep_ttl`].
    pub keeps_ttl: bool,
    /// [`WriteOptions::timeout`].
    pub timeout: Option<Duration>,
}

impl From<&WriteOptions> for Wanted {
    fn from(options: &WriteOptions) -> Self {
        let (keeps_ttl, timeout) = (options.keeps_ttl, options.timeout);
        let rest = Self { keeps_ttl, timeout, ..Self::default() };
        match options.vanish {
            None => rest,
            Some(Expiration::After(ttl)) => Self { ttl: Some(ttl), ..rest },
            Some(Expiration::At(at)) => Self { deadline_ms: Some(at), ..rest },
            Some(Expiration::With(lease)) => Self { lease: Some(lease), ..rest },
        }
    }
}
