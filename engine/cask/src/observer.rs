//! Reports the changes of a keydir as they happen, including those that read no row: expiry, eviction and blind puts.

use crate::hash::KeyHash;
use std::fmt::Debug;

/// Hears of each change of a table. Calls come under the shard lock, so they must be short, and must not use the store.
///
/// The reports of changes return the [attached](crate::CacheGroup) bytes that the change releases.
pub trait Observer: Debug + Send + Sync {
    /// A row is about to get this value. `exists` tells whether it has one.
    fn put(&self, hash: KeyHash, key: &[u8], value: &[u8], exists: &dyn Fn() -> bool) -> u64;

    /// A row was deleted or evicted, or has expired.
    fn removed(&self, hash: KeyHash) -> u64;

    /// All rows were removed.
    fn cleared(&self) -> u64;

    /// The attached bytes of a row, if it has any.
    fn attached(&self, hash: KeyHash) -> Option<u64>;
}
