//! The interface between the phases and the engines of the group `large`.

use super::workload::Workload;
use crate::engine::Outcome;
use std::path::Path;

/// How a store is opened.
#[derive(Debug, Clone, Copy)]
pub struct Setup {
    /// The rows that the table has or will get.
    pub workload: Workload,
    /// Bytes of a peer's own cache.
    pub cache: u64,
    /// True if the phase accesses the table in key order, so that read-ahead helps.
    pub sequential: bool,
}

/// One store with one table that is larger than memory.
pub trait LargeEngine: Sized {
    /// Name of the engine in reports.
    const NAME: &'static str;
    /// False for B-trees, whose random load would take hours.
    const LOADS_RANDOMLY: bool;

    /// Opens the store in `dir`, and creates it in an empty directory.
    fn open(dir: &Path, setup: Setup) -> Outcome<Self>;

    /// Creates a store in the empty `dir`, and loads all rows in the engine's fastest way.
    fn load_sorted(dir: &Path, setup: Setup) -> Outcome<Self>;

    /// Stores a row without syncing it. B-trees may collect rows for a commit.
    fn put(&mut self, key: &[u8], value: &[u8]) -> Outcome<()>;

    /// Makes all writes durable.
    fn sync(&mut self) -> Outcome<()>;

    /// Returns a function that gets a key, and tells whether it has the given value.
    fn checker(&self) -> Outcome<impl FnMut(&[u8], &[u8]) -> Outcome<bool>>;

    /// Passes all rows to `each`, in key order.
    fn scan(&self, each: impl FnMut(&[u8], &[u8])) -> Outcome<()>;

    /// Merges all files. No-op for B-trees, whose sorted load fills the pages.
    fn merge(&mut self) -> Outcome<()> {
        Ok(())
    }

    /// Closes cleanly.
    fn close(mut self) -> Outcome<()> {
        self.sync()
    }
}
