//! Settings that all shards of a store share while they are opened, and small helper functions.

use crate::clock_mark::ClockMark;
use crate::error::{Error, Result};
use crate::readers::KeptFiles;
use crate::recover::Selection;
use crate::versions::Snapshots;
use parking_lot::Mutex;
use slotcask_cask::{Cache, CaskIdent};
use slotcask_fixed::{FixedOptions, GrowthOptions, Loading, ShardIdent, SlotBudget};
use slotcask_format::StoreId;
use slotcask_format::file_name::HISTORY;
use slotcask_format::history::History;
use slotcask_format::schema::TableSchema;
use slotcask_format::superblock::{FEATURE_TORN_PAGE_PROTECTION, Superblock};
use slotcask_io::{CacheClient, Env, FreeMemory, Pins};
use slotcask_large::{Home, Settings, Sizes};
use slotcask_log::recovery::ScanReport;
use slotcask_log::{LogConfig, LogIdent};
use std::collections::{BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Maximum bytes of slots that a table can have on a shard before it gets its own files.
const SMALL_TABLE: usize = 1024;
/// [`SMALL_TABLE`] for the small stores that tests use.
const SMALL_TABLE_OF_SMALL: usize = 80;

/// Returns the default options of fixed tables. `small` selects the sizes for the small stores that tests use.
#[must_use]
pub fn fixed_defaults(small: bool) -> FixedOptions {
    let (small_bytes, growth) = match small {
        true => (SMALL_TABLE_OF_SMALL, GrowthOptions { min_bytes: 16 << 10, fraction: 16 }),
        false => (SMALL_TABLE, GrowthOptions::default()),
    };
    FixedOptions { small_bytes, growth, ..FixedOptions::default() }
}

/// Maximum number of threads that load a shard. With more threads, memory and disk are the bottleneck.
const LOAD_THREADS_MAX: usize = 16;
/// Free memory for each thread that loads. The allocator reserves 64 MiB of addresses for the heap of a thread.
const FREE_PER_THREAD: u64 = 256 << 20;

/// Settings that all shards of a store share while they are opened.
#[derive(Debug)]
pub struct ShardContext {
    /// Disk, clock and entropy.
    pub env: Env,
    /// Directory of the store.
    pub root: PathBuf,
    /// Id of the store.
    pub store: StoreId,
    /// Sizes of the logs.
    pub log: LogConfig,
    /// The epochs of the store.
    pub history: History,
    /// Seed of the in-memory hashes.
    pub hash_seed: u64,
    /// Write pages to the double-write area first.
    pub torn_page_protection: bool,
    /// Request huge pages.
    pub huge_pages: bool,
    /// Bytes of pages that a checkpoint copies before it writes them.
    pub checkpoint_batch: usize,
    /// Read data files through memory mappings.
    pub map_data: bool,
    /// Size of the value cache per shard in bytes. With `cache_client`, see [`Cache::shared`].
    pub value_cache: u64,
    /// The store's access to the memory that it shares with others; `None` if its caches have a fixed size.
    pub cache_client: Option<Arc<CacheClient>>,
    /// Bytes of indexes and filters of large tables in the whole store; `None` for the default.
    pub large_memory: Option<u64>,
    /// Number of shards.
    pub shard_count: u32,
    /// Long reads and writes of large tables may use a thread of their own.
    pub large_threads: bool,
    /// Open the store read-only.
    pub read_only: bool,
    /// The pins of a read-only opening that lets writers in.
    pub pins: Option<Arc<dyn Pins>>,
    /// Another process may write while the store is read.
    pub is_live: bool,
    /// The files that a writer keeps for such readers.
    pub kept_files: Option<Arc<KeptFiles>>,
    /// Closed logs continue in their last segments.
    pub resumes: bool,
    /// The tables to load. Only a read-only opening may omit any.
    pub selection: Selection,
    /// Further tables to load, because a rename in the log has given them a selected name.
    pub renamed: Mutex<BTreeSet<u32>>,
    /// The owner of the store sets its time, and removes its expired records.
    pub is_time_driven: bool,
    /// Ignore the latest time recorded in the shards, and start from the wall clock.
    pub reset_time: bool,
    /// Ignore the wall clock, and continue at the latest recorded time.
    pub keeps_time: bool,
    /// The store's time and the wall clock at one moment, if the store was ahead of that clock.
    pub clock_mark: Option<ClockMark>,
    /// Number of threads that load each shard.
    pub load_threads: usize,
    /// Whether this is a small store, as used in tests. Its files grow in small steps.
    pub small: bool,
    /// Slot budgets of the tables.
    pub budgets: Budgets,
    /// The open snapshots of the store.
    pub snapshots: Arc<Snapshots>,
}

/// The slot budgets of the tables, shared by all shards.
#[derive(Debug, Default)]
pub struct Budgets(Mutex<HashMap<u32, SlotBudget>>);

impl Budgets {
    /// Forgets the slots of all tables, before the shards are read again.
    pub(crate) fn clear(&self) {
        self.0.lock().clear();
    }

    /// Returns the slot budget of a table, which all shards share.
    pub fn of(&self, table: u32, schema: &TableSchema) -> SlotBudget {
        self.0.lock().entry(table).or_insert_with(|| SlotBudget::new(schema)).clone()
    }
}

impl ShardContext {
    /// Creates the context for reading a store without writing to it, and without a value cache.
    pub fn to_read(env: &Env, root: &Path, superblock: &Superblock, history: &History) -> Self {
        let secret: [u8; 8] = std::array::from_fn(|at| superblock.secret[at]);
        let small = superblock.segment_size.get() < 1 << 20;
        Self {
            is_time_driven: false,
            env: env.clone(),
            root: root.to_owned(),
            store: StoreId(superblock.store),
            log: LogConfig::new(superblock.segment_size.get(), superblock.segment_count.get()),
            history: history.clone(),
            hash_seed: u64::from_le_bytes(secret),
            torn_page_protection: superblock.features_required.get() & FEATURE_TORN_PAGE_PROTECTION
                != 0,
            huge_pages: true,
            checkpoint_batch: 1 << 20,
            map_data: false,
            value_cache: 0,
            cache_client: None,
            large_memory: None,
            shard_count: superblock.shard_count.get(),
            large_threads: false,
            read_only: true,
            pins: None,
            is_live: false,
            kept_files: None,
            resumes: false,
            selection: Selection::default(),
            renamed: Mutex::default(),
            reset_time: false,
            keeps_time: false,
            clock_mark: None,
            load_threads: if small { 1 } else { load_threads(superblock.shard_count.get()) },
            small,
            budgets: Budgets::default(),
            snapshots: Arc::new(Snapshots::new(0)),
        }
    }

    /// Returns the number of threads that may load a shard within the memory limits.
    pub(crate) fn threads_now(&self) -> usize {
        self.load_threads.min(threads_within_limits())
    }

    pub(crate) fn fixed_options(&self) -> FixedOptions {
        FixedOptions {
            huge_pages: self.huge_pages,
            torn_page_protection: self.torn_page_protection,
            batch_bytes: self.checkpoint_batch,
            load_threads: self.threads_now(),
            ..fixed_defaults(self.small)
        }
    }

    /// Creates the value cache of a shard.
    pub(crate) fn new_cache(&self) -> Cache {
        match &self.cache_client {
            Some(client) => Cache::shared(client, self.value_cache, self.huge_pages),
            None => Cache::new(self.value_cache, self.huge_pages),
        }
    }

    /// The identity of a shard's data files.
    pub fn cask_ident(&self, shard: u8) -> CaskIdent {
        let ident = self.ident(shard);
        CaskIdent { store: ident.store, shard, dir: ident.dir, map: self.map_data }
    }

    /// Starts loading an empty fixed table that has no files yet. If `writes` is false, no files
    /// are needed.
    pub(crate) fn missing_table(
        &self,
        shard: u8,
        table: u32,
        schema: &TableSchema,
        writes: bool,
    ) -> Result<Loading> {
        let ident = ShardIdent { store: self.store, shard };
        let (dir, budget) = (self.ident(shard).dir, self.budgets.of(table, schema));
        let options = self.fixed_options();
        Loading::create_missing(&self.env, &dir, ident, table, schema, budget, options, writes)
            .map_err(|error| Error::of_fixed(error, u32::from(shard), &schema.name))
    }

    /// Fails if `epoch` is newer than the epoch history. An epoch is always added to the history
    /// before its first write, so a newer epoch means that the history file is outdated. Recovery
    /// then cannot tell which records later epochs have discarded.
    pub(crate) fn known_epoch(&self, epoch: u32, what: impl FnOnce() -> String) -> Result<()> {
        let last = self.history.last();
        if epoch <= last {
            return Ok(());
        }
        let reason = format!(
            "{} is of epoch {epoch}, and the history ends at epoch {last}: this history file is older than the shards, put \
             back the one that belongs to them",
            what()
        );
        Err(Error::corrupt(&self.root.join(HISTORY), 0, reason))
    }

    /// Fails if the log's last epoch is newer than the epoch history, because the next epoch could then reuse that
    /// epoch number. This needs its own check: the scan does not pass empty flushes to its visitor.
    pub fn known_log(&self, shard: u8, scan: &ScanReport) -> Result<()> {
        self.known_epoch(scan.epoch, || format!("the log of shard {shard}"))
    }

    /// Creates what the large tables of a shard share.
    #[must_use]
    pub fn large_home(&self, shard: u8) -> Arc<Home> {
        let settings = Settings {
            env: self.env.clone(),
            dir: self.ident(shard).dir,
            store: self.store,
            shard,
            sizes: Sizes::for_log(
                self.log.segment_size,
                self.log.capacity(),
                self.env.disk.is_simulated(),
            ),
            memory: self.large_memory,
            shards: self.shard_count.max(1).into(),
            cache: self.value_cache,
            threads: self.large_threads && !self.small,
        };
        Home::sharing(settings, self.cache_client.as_ref())
    }

    /// The identity of a shard's log.
    pub fn ident(&self, shard: u8) -> LogIdent {
        LogIdent::new(&self.root, self.store, shard)
    }
}

/// Returns the number of load threads per shard. Shards open in parallel and share the cores.
fn load_threads(shards: u32) -> usize {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    cores.div_ceil(shards.max(1) as usize).min(LOAD_THREADS_MAX)
}

/// Returns the number of loading threads that the memory limits allow.
pub(crate) fn threads_within_limits() -> usize {
    FreeMemory::now().map_or(usize::MAX, |free| (free.bytes / FREE_PER_THREAD).max(1) as usize)
}

/// Hash of a key for the in-memory index of its shard.
#[inline]
pub fn index_hash(seed: u64, key: &[u8]) -> u64 {
    xxh3_64_with_seed(key, seed)
}
