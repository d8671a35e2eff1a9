//! What the large tables of one shard share: their directory, sizes, memory and counters.

use crate::blocks::Blocks;
use crate::memory::Memory;
use slotcask_format::file_name::ShardFile;
use slotcask_format::{BLOCK_SIZE, StoreId};
use slotcask_io::{CacheClient, Env, FreeMemory};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

/// Under a memory limit, a thread starts only if this many bytes are free. The allocator may
/// reserve 128 MiB for it.
const FREE_PER_THREAD: u64 = 512 << 20;

/// Cached blocks take at most this part of what a memory limit leaves at the opening.
const BLOCKS_PART: u64 = 8;
/// Indexes and filters take at most this part of it, unless their size is set.
const INDEXES_PART: u64 = 4;
/// Bytes of rows in the largest files.
const FILE_MAX: u64 = 64 << 20;
/// Smaller files grow with their table, to this part of it. Each commit lists all files.
const FILE_PART: u64 = 256;

/// Sizes in bytes. None of them is part of the format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sizes {
    /// A memtable is spilled at this size.
    pub memtable: u64,
    /// A file of a small table ends after this many bytes of rows.
    pub file: u64,
    /// A block of rows.
    pub block: usize,
}

impl Sizes {
    /// The sizes for a log. Tiny segments get tiny files, so that a few rows of a test need spills
    /// and merges. A simulated disk has that effect also with larger ones: its syncs cost nothing.
    #[must_use]
    pub fn for_log(segment_size: u64, capacity: u64, is_simulated: bool) -> Self {
        if segment_size < if is_simulated { 1 << 20 } else { 128 << 10 } {
            let block = (segment_size as usize / 128).min(BLOCK_SIZE);
            return Self { memtable: segment_size / 8, file: segment_size / 16, block };
        }
        let affordable = FreeMemory::now().map_or(u64::MAX, |free| (free.bytes / 16).max(1 << 20));
        // Checkpoints then do most spills, and their layers have similar sizes.
        let memtable = (capacity / 4 * 3).min(192 << 20).min(affordable);
        Self { memtable, file: (2 * segment_size).min(FILE_MAX), block: BLOCK_SIZE }
    }

    /// Target size of a new file in a table of `table` bytes.
    #[must_use]
    pub fn file_beside(&self, table: u64) -> u64 {
        (table / FILE_PART).min(FILE_MAX).max(self.file)
    }
}

/// The settings of a [`Home`].
#[derive(Debug, Clone)]
pub struct Settings {
    /// Disk and clock.
    pub env: Env,
    /// Directory of the shard.
    pub dir: PathBuf,
    /// Id of the store.
    pub store: StoreId,
    /// Number of the shard.
    pub shard: u8,
    /// Sizes of memtables, files and blocks.
    pub sizes: Sizes,
    /// Bytes of indexes and filters that all shards together keep in memory; `None` for the default.
    pub memory: Option<u64>,
    /// Number of shards.
    pub shards: u64,
    /// Bytes of blocks to keep in memory.
    pub cache: u64,
    /// Long reads and writes may use a thread of their own.
    pub threads: bool,
}

/// Counters since the opening.
#[derive(Debug, Default)]
pub struct Counters {
    /// Reads from layer files.
    pub reads: AtomicU64,
    /// Bytes written to layer files.
    pub bytes_written: AtomicU64,
    /// Reads that met damage.
    pub damaged: AtomicU64,
}

/// What the large tables of one shard share.
#[derive(Debug)]
pub struct Home {
    /// The settings.
    pub settings: Settings,
    /// Counters since the opening.
    pub counters: Counters,
    /// A memtable was frozen. The shard's thread resets this before it looks for frozen memtables.
    pub has_frozen: AtomicBool,
    pub(crate) memory: Memory,
    pub(crate) blocks: Blocks,
}

impl Home {
    /// Touches no file.
    #[must_use]
    pub fn new(settings: Settings) -> Arc<Self> {
        Self::sharing(settings, None)
    }

    /// As [`Home::new`]. With a `client`, cached blocks take their memory from its pool, whatever [`Settings::cache`] is.
    #[must_use]
    pub fn sharing(settings: Settings, client: Option<&Arc<CacheClient>>) -> Arc<Self> {
        // Gets fill both without asking for the memory, and a refused allocation aborts the process.
        let part_of_free = |part| FreeMemory::now().map_or(u64::MAX, |free| free.bytes / part);
        let memory = Memory::new(settings.memory, part_of_free(INDEXES_PART), settings.shards);
        let blocks_max = part_of_free(BLOCKS_PART * settings.shards);
        let blocks = match client {
            Some(client) => Blocks::shared(client.share(), blocks_max),
            None => Blocks::new(settings.cache.min(blocks_max)),
        };
        let (counters, has_frozen) = Default::default();
        let home = Arc::new(Self { settings, counters, has_frozen, memory, blocks });
        if let Some((share, _)) = &home.blocks.share {
            let home = Arc::downgrade(&home);
            share
                .on_shrink(move |size| home.upgrade().iter().for_each(|it| it.blocks.shrink(size)));
        }
        home
    }

    /// Path of a layer file.
    #[must_use]
    pub fn path(&self, generation: u64) -> PathBuf {
        self.settings.dir.join(ShardFile::Layer(generation).name())
    }

    /// Bytes of indexes, filters and blocks in memory.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        self.memory.used() + self.blocks.bytes()
    }

    pub(crate) fn may_start_thread(&self) -> bool {
        self.settings.threads && FreeMemory::now().is_none_or(|free| free.bytes >= FREE_PER_THREAD)
    }
}
