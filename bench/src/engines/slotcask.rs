//! slotcask: one table, with default options except those that the row names.

use crate::engine::{Bounds, Engine, LongKey, Outcome, Published, Scan, Setup};
use crate::workload::{Key, Random, Size, Value};
use slotcask::{
    CaskOptions, CaskTable, Durability, Error, FixedMap, Follower, FollowerOptions, Leader,
    LeaderOptions, Options, Store, TableOptions, WriteOptions,
};
use std::hint::black_box;
use std::net::SocketAddr;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Name of the table.
pub const TABLE: &str = "bench";
/// Bytes of log of a store with default options.
pub const LOG_SIZE: u64 = slotcask::LOG_SIZE_DEFAULT;
/// Longest wait for a follower.
pub const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(300);
/// Number of rows in a group, if the published benchmark requires no transaction.
const GROUP: usize = 1024;
/// Maximum time to wait for a store that another process has open.
const LOCKED_MAX: Duration = Duration::from_secs(10);
/// Pause between two attempts to open such a store.
const LOCKED_PAUSE: Duration = Duration::from_millis(1);

/// A table of fixed rows.
pub type SlotcaskFixed = Slotcask<FixedMap<Key, Value>>;
/// A table of values of any length.
pub type SlotcaskCask = Slotcask<CaskTable>;

/// One store with one table.
pub struct Slotcask<T> {
    /// The store.
    pub store: Store,
    /// The table.
    pub table: T,
}

/// Options for a buffered write in a store that syncs by default.
#[must_use]
pub fn buffered() -> WriteOptions {
    WriteOptions::new().durability(Durability::Buffered)
}

/// Opens a store. The store stays locked until the kernel has completed the writes of the previous process, which can
/// be shortly after its end. This wait is part of opening, and is measured with it.
pub(super) fn open(dir: &Path, setup: Setup) -> Outcome<Store> {
    let mut options = Options::new().durability(setup.durability);
    if let Some(count) = setup.shards {
        options = options.shards(count);
    }
    if let Some(bytes) = setup.cache {
        options = options.value_cache(bytes);
    }
    let start = Instant::now();
    loop {
        match options.clone().open(dir) {
            Err(Error::Locked { .. }) if start.elapsed() < LOCKED_MAX => sleep(LOCKED_PAUSE),
            opened => return Ok(opened?),
        }
    }
}

/// Opens a store with one shard, which transactions over arbitrary keys require. All other options are the defaults.
pub fn open_one_shard(dir: &Path, durability: Durability) -> Outcome<Store> {
    Ok(Options::new().durability(durability).shards(1).open(dir)?)
}

/// Starts a leader on loopback, whose synced writes wait for `replicas` followers.
pub fn lead(store: &Store, replicas: usize) -> Outcome<Leader> {
    let options = LeaderOptions::new(([127, 0, 0, 1], 0).into());
    Ok(Leader::start(store, options.sync_replicas(replicas, FOLLOWER_TIMEOUT))?)
}

/// Starts a follower, and waits until it has all rows.
pub fn follow(dir: &Path, leader: SocketAddr) -> Outcome<Follower> {
    let follower = Follower::start(dir, leader.to_string(), FollowerOptions::new())?;
    if !follower.wait_until_current(FOLLOWER_TIMEOUT) {
        return Err("the follower did not catch up".into());
    }
    Ok(follower)
}

/// The methods that need only the store, for every kind of table.
macro_rules! of_store {
    () => {
        const NAME: &'static str = crate::bars::OURS;
        type Reader<'a> = &'a Self;

        fn reader(&self) -> Outcome<&Self> {
            Ok(self)
        }

        fn settle(&self) -> Outcome<()> {
            self.store.sync()?;
            Ok(self.store.checkpoint()?)
        }

        fn close(self) -> Outcome<()> {
            Ok(self.store.close()?)
        }
    };
}
pub(super) use of_store;

/// The common methods of fixed and cask tables. `$table` contains the scans.
macro_rules! common {
    ($reader:ident => $table:expr) => {
        of_store!();

        fn sync(&self) -> Outcome<()> {
            Ok(self.store.sync()?)
        }

        fn records_recovered(&self) -> u64 {
            self.store.recovery().shards.iter().map(|shard| shard.records_read).sum()
        }

        #[inline]
        fn pairs(
            $reader: &&Self,
            scan: Scan<'_>,
            mut each: impl FnMut(&[u8], &[u8]),
        ) -> Outcome<()> {
            let mut range = $table.range::<&[u8]>(scan.bounds)?.limit(scan.count);
            while let Some((key, value)) = range.next_ref()? {
                each(key, value);
            }
            Ok(())
        }

        #[inline]
        fn keys($reader: &&Self, scan: Scan<'_>, mut each: impl FnMut(&[u8])) -> Outcome<()> {
            let mut keys = $table.range::<&[u8]>(scan.bounds)?.limit(scan.count).keys();
            while let Some(key) = keys.next_ref()? {
                each(key);
            }
            Ok(())
        }
    };
}

impl Engine for SlotcaskFixed {
    common!(reader => reader.table.table());

    fn open(dir: &Path, setup: Setup) -> Outcome<Self> {
        let store = open(dir, setup)?;
        let shape = TableOptions::fixed(size_of::<Key>(), size_of::<Value>());
        let table = store.table_or_create(TABLE, shape.ordered(setup.ordered))?;
        Ok(Self { table: FixedMap::of(table)?, store })
    }

    #[inline(always)]
    fn get<T>(reader: &&Self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Outcome<Option<T>> {
        Ok(reader.table.get(key.try_into()?)?.map(|value| f(&value)))
    }

    #[inline]
    fn put(&self, key: &[u8], value: &[u8]) -> Outcome<()> {
        Ok(self.table.put(key.try_into()?, value.try_into()?)?)
    }

    /// Updates keys until the log is as full as possible: observes its fill level over some checkpoints, then waits for
    /// the same level again.
    fn make_dirty(&self, keys: u64, seed: u64) -> Outcome<()> {
        let mut random = Random::new(seed);
        let mut peak = 0.0_f64;
        let checkpoints_before = self.log_fill()?.1;
        let wanted = 3 * u64::from(self.store.shard_count());
        // A record of this workload takes 120 bytes of log, so this loop fills the log about twelve times, which is
        // more than enough.
        for update in 0..12 * LOG_SIZE / 120 {
            Size::FIXED.put(self, random.below(keys), update)?;
            if update.is_multiple_of(4096) {
                let (fill, checkpoints) = self.log_fill()?;
                if checkpoints >= checkpoints_before + wanted && fill >= 0.95 * peak {
                    break;
                }
                peak = peak.max(fill);
            }
        }
        Ok(self.store.sync()?)
    }
}

impl SlotcaskFixed {
    /// Loads `keys` keys without syncing each one, even in a store that syncs by default.
    pub fn load_buffered(&self, keys: u64) -> Outcome<()> {
        let options = buffered();
        for number in 0..keys {
            let (key, value) = crate::workload::row(number, 0);
            self.table.put_with(&key, &value, &options)?;
        }
        self.settle()
    }

    /// Fill level of the fullest log (0 to 1), and the number of checkpoints of all shards.
    fn log_fill(&self) -> Outcome<(f64, u64)> {
        let shards = self.store.stats()?.shards;
        let fills = shards.iter().map(|s| s.log_bytes as f64 / s.log_capacity.max(1) as f64);
        Ok((fills.fold(0.0, f64::max), shards.iter().map(|shard| shard.checkpoints).sum()))
    }
}

impl Engine for SlotcaskCask {
    common!(reader => reader.table);

    fn open(dir: &Path, setup: Setup) -> Outcome<Self> {
        let store = open(dir, setup)?;
        let table = store.cask_or_create(TABLE, CaskOptions::new().ordered(setup.ordered))?;
        Ok(Self { store, table })
    }

    #[inline]
    fn get<T>(reader: &&Self, key: &[u8], f: impl FnOnce(&[u8]) -> T) -> Outcome<Option<T>> {
        Ok(reader.table.get_with(key, f)?)
    }

    #[inline]
    fn put(&self, key: &[u8], value: &[u8]) -> Outcome<()> {
        Ok(self.table.put(key, value)?)
    }
}

impl Published for SlotcaskCask {
    fn load(&self, pairs: impl Iterator<Item = (LongKey, impl AsRef<[u8]>)>) -> Outcome<()> {
        self.table.load(pairs)?;
        Ok(())
    }

    /// The log takes a few dozen MiB faster than sorted files do.
    fn append(&self, pairs: impl Iterator<Item = (LongKey, impl AsRef<[u8]>)>) -> Outcome<()> {
        self.refill(pairs)
    }

    fn refill(&self, pairs: impl Iterator<Item = (LongKey, impl AsRef<[u8]>)>) -> Outcome<()> {
        let mut group = Vec::with_capacity(GROUP);
        for pair in pairs {
            group.push(pair);
            if group.len() == GROUP {
                self.table.put_many_with(&group, &buffered())?;
                group.clear();
            }
        }
        self.table.put_many_with(&group, &buffered())?;
        Ok(self.store.sync()?)
    }

    fn commit(&self, pairs: impl Iterator<Item = (LongKey, impl AsRef<[u8]>)>) -> Outcome<()> {
        let mut batch = self.store.batch();
        for (key, value) in pairs {
            batch.put(&self.table, key, value)?;
        }
        Ok(batch.commit()?)
    }

    fn remove(&self, keys: impl Iterator<Item = LongKey>) -> Outcome<()> {
        let mut keys = keys.peekable();
        while keys.peek().is_some() {
            let mut batch = self.store.batch();
            for key in keys.by_ref().take(GROUP) {
                batch.delete(&self.table, key)?;
            }
            batch.commit_with(&buffered())?;
        }
        Ok(self.store.sync()?)
    }

    fn retain(&self, keep: impl FnMut(&[u8], &[u8]) -> bool) -> Outcome<u64> {
        let removed = self.table.retain_with::<&[u8]>(.., &buffered(), keep)?;
        self.store.sync()?;
        Ok(removed)
    }

    fn extract(&self, bounds: Bounds<'_>, take: impl FnMut(&[u8], &[u8]) -> bool) -> Outcome<u64> {
        let mut removed = Ok(0);
        let pairs = self.table.extract_if::<&[u8], _, _>(bounds, &buffered(), take)?;
        pairs.for_each(|pair| match (black_box(pair), &mut removed) {
            (Ok(_), Ok(count)) => *count += 1,
            (Err(error), _) => removed = Err(error),
            (Ok(_), Err(_)) => {}
        });
        self.store.sync()?;
        Ok(removed?)
    }

    fn pop(&self, count: u64, mut each: impl FnMut(&[u8], &[u8])) -> Outcome<()> {
        let options = buffered();
        for number in 0..count {
            let popped = match number % 2 {
                0 => self.table.pop_first_with(&options)?,
                _ => self.table.pop_last_with(&options)?,
            };
            let (key, value) = popped.ok_or("the table is empty")?;
            each(&key, &value);
        }
        Ok(self.store.sync()?)
    }

    /// The steps of `slotcask merge`.
    fn compact(self, _: &Path) -> Outcome<Self> {
        self.store.rotate()?;
        self.store.checkpoint()?;
        self.store.checkpoint()?;
        self.store.merge()?;
        Ok(self)
    }
}
