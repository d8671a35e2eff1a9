//! Stores without a size for their cache share one amount of memory. Here they get a small pool with a simulated clock.

use crate::common::{ROOT, store_with};
use slotcask::{CaskOptions, Durability, Options, Store, VALUE_CACHE_DEFAULT};
use slotcask_io::sim::{OpFilter, OpKind, SimClock, env_of};
use slotcask_io::{CachePool, SimDisk, SimOptions};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

const LIMIT: usize = 4 << 20;
/// Bytes of the log's memory.
const UNREAD: u64 = 128 << 10;
const KINDS: [Kind; 3] = [Kind::Cask, Kind::Ordered, Kind::Large];

#[derive(Debug, Clone, Copy, PartialEq)]
enum Kind {
    Cask,
    Ordered,
    Large,
}

struct Process {
    pool: Arc<CachePool>,
    clock: Arc<SimClock>,
    limit: Arc<AtomicUsize>,
}

/// A store with one table, whose rows have 500 bytes.
struct Tenant {
    store: Store,
    disk: SimDisk,
    kind: Kind,
    rows: u32,
}

fn options() -> Options {
    let options = Options::new().log_size(1 << 20).segment_size(256 << 10);
    options.background(false).durability(Durability::Buffered)
}

impl Process {
    fn new() -> Self {
        let (clock, limit) = (Arc::new(SimClock::new()), Arc::new(AtomicUsize::new(LIMIT)));
        let measured = Arc::clone(&limit);
        Self {
            pool: CachePool::new(clock.clone(), move |_| Some(measured.load(Relaxed))),
            clock,
            limit,
        }
    }

    fn options(&self) -> Options {
        options().shared_cache(Arc::clone(&self.pool), UNREAD)
    }

    /// Reads the table again and again for up to three seconds. Returns the disk reads of the last pass.
    fn work(&self, tenant: &Tenant) -> u64 {
        let mut reads = 0;
        for _ in 0..15 {
            reads = tenant.pass();
            self.clock.advance(Duration::from_millis(200));
            tenant.store.poll().unwrap();
            if reads == 0 {
                break;
            }
        }
        reads
    }
}

impl Tenant {
    fn new(options: Options, kind: Kind, rows: u32) -> Self {
        let (store, disk) = store_with(1, options);
        let rows_of = || (0..rows).map(|row| (row.to_le_bytes(), [row as u8; 500]));
        if kind == Kind::Large {
            let table = store.large("t").unwrap();
            rows_of().for_each(|(key, value)| table.put(key, value).unwrap());
        } else {
            let ordered = CaskOptions::new().ordered(kind == Kind::Ordered);
            let table = store.create_cask("t", &ordered).unwrap();
            rows_of().for_each(|(key, value)| table.put(key, value).unwrap());
        }
        store.checkpoint().unwrap();
        Self { store, disk, kind, rows }
    }

    /// Gets all rows, and returns the number of disk reads.
    fn pass(&self) -> u64 {
        let before = self.disk.op_count(OpFilter::Kind(OpKind::Read));
        for row in 0..self.rows {
            let found = match self.kind {
                Kind::Large => self.store.large("t").unwrap().get(row.to_le_bytes()),
                _ => self.store.open_cask("t").unwrap().get(row.to_le_bytes()),
            };
            assert_eq!(found.unwrap().unwrap(), [row as u8; 500]);
        }
        self.disk.op_count(OpFilter::Kind(OpKind::Read)) - before
    }
}

#[test]
fn one_pass_caches_a_table_that_fits_the_pool() {
    for (kind, shards) in KINDS.into_iter().flat_map(|kind| [(kind, 1), (kind, 3)]) {
        let process = Process::new();
        let options = process.options().shards(shards).log_size(u64::from(shards) << 20);
        let tenant = Tenant::new(options, kind, 2000);
        tenant.pass();
        assert_eq!(tenant.pass(), 0, "{kind:?} on {shards}");
        assert!(process.pool.used() > 1_000_000, "{kind:?}: {:?}", process.pool);
        drop(tenant);
        assert_eq!(process.pool.used(), 0, "{kind:?}");
    }
}

#[test]
fn many_stores_stay_within_the_pool() {
    let process = Process::new();
    let new = |at: usize| Tenant::new(process.options(), KINDS[at % 3], 1500);
    let tenants: Vec<_> = (0..12).map(new).collect();
    let cached = |tenant: &Tenant| {
        tenant.pass();
        tenant.store.stats().unwrap().shards[0].cache_bytes as usize
    };
    let cached: usize = tenants.iter().map(cached).sum();
    assert!(cached <= process.pool.used(), "{cached} in {:?}", process.pool);
    assert!((LIMIT / 8 * 7..=LIMIT).contains(&process.pool.used()), "{:?}", process.pool);
}

#[test]
fn a_later_store_gets_half_at_once_and_all_from_an_idle_or_closed_one() {
    for kind in KINDS {
        let process = Process::new();
        let fill = |first: &Tenant| {
            first.pass();
            assert!(process.pool.used() > LIMIT / 8 * 7, "{kind:?}: {:?}", process.pool);
        };
        let first = Tenant::new(process.options(), kind, 9000);
        fill(&first);
        assert_eq!(
            process.work(&Tenant::new(process.options(), Kind::Ordered, 1500)),
            0,
            "{kind:?}"
        );
        let greedy = Tenant::new(process.options(), Kind::Ordered, 4300);
        assert!(process.work(&greedy) > 0, "{kind:?} keeps its half");
        process.clock.advance(Duration::from_secs(60));
        assert_eq!(process.work(&greedy), 0, "{kind:?} is idle");

        drop(greedy);
        process.clock.advance(Duration::from_secs(2));
        fill(&first);
        first.store.close().unwrap();
        let greedy = Tenant::new(process.options(), Kind::Ordered, 4300);
        assert_eq!(process.work(&greedy), 0, "{kind:?} is closed");
    }
}

#[test]
fn caches_shrink_when_the_limit_falls() {
    for kind in KINDS {
        let process = Process::new();
        let tenant = Tenant::new(process.options(), kind, 9000);
        tenant.pass();
        process.limit.store(LIMIT / 4, Relaxed);
        for _ in 0..30 {
            process.clock.advance(Duration::from_millis(200));
            tenant.store.poll().unwrap();
        }
        let stats = tenant.store.stats().unwrap();
        assert_eq!(stats.cache_limit, LIMIT as u64 / 4);
        assert!(process.pool.used() <= LIMIT / 4, "{kind:?}: {:?}", process.pool);
        assert!(stats.shards[0].cache_bytes <= stats.cache_limit, "{kind:?}");
    }
}

#[test]
fn rows_that_are_gone_do_not_grow_the_cache() {
    let process = Process::new();
    let tenant = Tenant::new(process.options(), Kind::Cask, 0);
    let table = tenant.store.open_cask("t").unwrap();
    for round in 0..20_u32 {
        let keys = || (round * 600..(round + 1) * 600).map(u32::to_le_bytes);
        keys().for_each(|key| table.put(key, [7; 500]).unwrap());
        tenant.store.checkpoint().unwrap();
        assert!(keys().all(|key| table.get(key).unwrap().is_some()));
        keys().for_each(|key| assert!(table.delete(key).unwrap()));
        tenant.store.merge().unwrap();
    }
    assert!(process.pool.used() < LIMIT / 4 * 3, "{:?}", process.pool);
}

#[test]
fn an_explicit_size_and_a_simulation_are_outside_the_pool() {
    let process = Process::new();
    let explicit = Tenant::new(process.options().value_cache(512 << 10), Kind::Cask, 2000);
    assert!(explicit.pass() > 0 && explicit.pass() > 0);
    let stats = explicit.store.stats().unwrap();
    assert_eq!((stats.cache_limit, process.pool.used()), (512 << 10, 0));
    assert!((256 << 10..=512 << 10).contains(&stats.shards[0].cache_bytes));
    let simulated = Tenant::new(options(), Kind::Cask, 0);
    assert_eq!(simulated.store.stats().unwrap().cache_limit, VALUE_CACHE_DEFAULT);
}

#[test]
fn a_store_on_a_real_disk_uses_the_pool_of_the_process() {
    crate::alone::alone(|| {
        let (dir, pool) = (tempfile::tempdir().unwrap(), CachePool::of_process());
        let store = Store::open(dir.path().join("s")).unwrap();
        assert_eq!(pool.used(), 0);
        store.cask("t").unwrap().put("key", [1; 5000]).unwrap();
        assert!((5000..1 << 20).contains(&pool.used()), "{pool:?}");
        assert_eq!(store.stats().unwrap().cache_limit, pool.limit() as u64);
    });
}

#[test]
fn values_of_all_lengths_are_cached_with_a_size_and_in_a_pool() {
    for (shards, is_shared) in [(1, false), (8, false), (1, true), (8, true)] {
        let (disk, options) = (SimDisk::new(SimOptions::default()), Options::new().shards(shards));
        let pool = CachePool::new(Arc::new(SimClock::new()), |_| Some(64 << 20));
        let options = match is_shared {
            true => options.background(false).shared_cache(pool, UNREAD),
            false => options.background(false).value_cache(64 << 20),
        };
        let open = || options.clone().open_in(env_of(1, &disk), ROOT).unwrap();
        let (store, lengths) = (open(), [30, 100, 250, 400, 2500].map(|kib: usize| kib << 10));
        for len in lengths {
            store.cask("t").unwrap().put(len.to_le_bytes(), vec![3; len]).unwrap();
        }
        store.close().unwrap();
        let table = open().cask("t").unwrap();
        for len in lengths {
            let reads = [(); 2].map(|()| {
                assert_eq!(table.get(len.to_le_bytes()).unwrap(), Some(vec![3; len]));
                disk.op_count(OpFilter::Kind(OpKind::Read))
            });
            assert_eq!(reads[0], reads[1], "{len} bytes on {shards}, shared: {is_shared}");
        }
    }
}

#[test]
fn writes_that_are_not_read_do_not_fill_the_pool() {
    let process = Process::new();
    let tenant = Tenant::new(process.options(), Kind::Cask, 0);
    let table = tenant.store.open_cask("t").unwrap();
    for row in 0..9000_u32 {
        table.put(row.to_le_bytes(), [7; 500]).unwrap();
        if row % 20 == 0 {
            tenant.store.sync().unwrap();
            assert!(table.get(row.to_le_bytes()).unwrap().is_some());
        }
    }
    assert!(process.pool.used() < LIMIT / 4 * 3, "{:?}", process.pool);
}

#[test]
fn writes_stay_cached_once_readers_have_missed_some() {
    for kind in [Kind::Cask, Kind::Ordered] {
        let pool = CachePool::new(Arc::new(SimClock::new()), |_| Some(256 << 20));
        // The log's memory must have room for the frames of a merge.
        let tenant = Tenant::new(options().shared_cache(pool, 2 << 20), kind, 0);
        let table = tenant.store.open_cask("t").unwrap();
        let misses = [0, 1, 2].map(|round: u32| {
            // Half of the keys are new, and the others get another length.
            let rows = || (round * 300..round * 300 + 600).map(u32::to_le_bytes);
            let value = vec![7; 9000 + 1000 * round as usize];
            rows().for_each(|key| table.put(key, &value).unwrap());
            tenant.store.checkpoint().unwrap();
            tenant.store.merge().unwrap();
            let before = tenant.disk.op_count(OpFilter::Kind(OpKind::Read));
            rows().for_each(|key| assert_eq!(table.get(key).unwrap().unwrap(), value));
            tenant.disk.op_count(OpFilter::Kind(OpKind::Read)) - before
        });
        assert!(misses[0] > 100 && misses[1..] == [0, 0], "{kind:?}: {misses:?}");
    }
}

#[test]
fn a_reader_leaves_the_measurement_of_memory_to_another_thread() {
    let (clock, (measuring, measured)) = (Arc::new(SimClock::new()), std::sync::mpsc::channel());
    let pool = CachePool::new(clock.clone(), move |_| {
        measuring.send(std::thread::current().id()).unwrap();
        Some(LIMIT)
    });
    let own = measured.try_recv().unwrap();
    clock.advance(Duration::from_secs(1));
    assert!(!pool.client(true).share().grow(2 * LIMIT));
    assert_ne!(measured.recv_timeout(Duration::from_secs(60)).unwrap(), own);
}
