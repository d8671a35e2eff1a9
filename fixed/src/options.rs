//! Options of the tables of a shard.

use slotcask_format::StoreId;

/// The identity of a shard, which seeds all of its checksums.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardIdent {
    /// Id of the store.
    pub store: StoreId,
    /// Number of the shard.
    pub shard: u8,
}

/// How slot files grow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GrowthOptions {
    /// Minimum growth step in bytes. The first steps of a new file may be smaller.
    pub min_bytes: u64,
    /// Each step also grows the file by at least 1/`fraction` of its allocated size.
    pub fraction: u64,
}

impl Default for GrowthOptions {
    fn default() -> Self {
        Self { min_bytes: 2 << 20, fraction: 16 }
    }
}

/// Memory and disk options of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FixedOptions {
    /// Request huge pages from the system.
    pub huge_pages: bool,
    /// Write pages to the double-write area before writing them in place. All tables of a shard share this area, so
    /// only one table may run a checkpoint at a time.
    pub torn_page_protection: bool,
    /// How slot files grow.
    pub growth: GrowthOptions,
    /// Bytes of pages that a checkpoint copies and writes at once; at least one page.
    pub batch_bytes: usize,
    /// Maximum bytes of slots that a table on a shard stores in the manifest instead of its own
    /// files. With 0, every table has files from the start.
    pub small_bytes: usize,
    /// Number of threads that load a large table.
    pub load_threads: usize,
}

impl Default for FixedOptions {
    fn default() -> Self {
        Self {
            huge_pages: true,
            torn_page_protection: false,
            growth: GrowthOptions::default(),
            batch_bytes: 1 << 20,
            small_bytes: 0,
            load_threads: 1,
        }
    }
}
