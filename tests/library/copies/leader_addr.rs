//! Stores that are opened with `leader_addr`: their handles outlive new copies and a promotion.

mod promoted;
mod refusals;
mod renames;

use crate::common::{assert_says, real_store};
use crate::layers::{run, until};
use parking_lot::Mutex;
use slotcask::{
    Error, Index, Leader, LeaderOptions, MapChange, Options, Result, Retry, Secret, Store,
    WriteOptions,
};
use slotcask_testing::wait::PATIENCE;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::Duration;
use tempfile::TempDir;

const SHORT: Duration = Duration::from_millis(100);
const BY_VALUE: Index<u64, u64> = Index::new("value", 1, |value| vec![*value]);

struct Pair {
    copy: Store,
    leader: Mutex<Option<Leader>>,
    address: SocketAddr,
    store: Store,
    dir: TempDir,
}

fn options() -> Options {
    Options::new().log_size(16 << 20).history_limit(0).leader_timeout(PATIENCE)
}

fn any_port() -> LeaderOptions {
    // With a loopback address for each leader, no other test takes its port while it is stopped.
    static NEXT: AtomicU8 = AtomicU8::new(100);
    let host = if cfg!(target_os = "linux") { NEXT.fetch_add(1, Ordering::Relaxed) } else { 1 };
    LeaderOptions::new(([127, 0, 0, host], 0).into())
}

impl Pair {
    fn new() -> Self {
        let (dir, store) = real_store(options().shards(4));
        store.map::<u32, u64>("prices").unwrap().put_many(&[(1, 10), (2, 20)]).unwrap();
        let leader = Leader::start(&store, any_port()).unwrap();
        // The leader decides the number of shards, and so the least size of the log.
        let copy = options()
            .shards(1)
            .log_size(2 << 20)
            .leader_addr(leader.address())
            .open(dir.path().join("copy"));
        Self {
            copy: copy.unwrap(),
            address: leader.address(),
            leader: Some(leader).into(),
            store,
            dir,
        }
    }

    /// Opens the follower again, with a short timeout.
    fn impatient(self) -> Self {
        self.copy.close().unwrap();
        let options = options().leader_addr(self.address).leader_timeout(SHORT);
        Self { copy: options.open(self.copy.path()).unwrap(), ..self }
    }

    fn catch_up(&self) {
        self.copy.wait_for(&self.store.position().unwrap(), PATIENCE).unwrap();
    }

    /// Runs `change` while the follower is cut off. It leaves the log, so the follower must copy the store.
    fn copy_anew(&self, change: impl FnOnce()) {
        let (old, mut leader) =
            (self.copy.follower().unwrap().store().unwrap(), self.leader.lock());
        *leader = None;
        change();
        for _ in 0..2 {
            self.store.cask("filler").unwrap().put("key", "value").unwrap();
            self.store.rotate().and(self.store.checkpoint()).unwrap();
        }
        *leader = Some(Leader::start(&self.store, LeaderOptions::new(self.address)).unwrap());
        self.catch_up();
        assert_says(&old.tables().unwrap_err(), &["closed"]);
    }
}

fn all<T>(rows: impl Iterator<Item = Result<T>>) -> Vec<T> {
    rows.map(Result::unwrap).collect()
}

#[track_caller]
fn assert_refused<T>(result: Result<T>, words: &str) {
    assert_says(&result.map(drop).unwrap_err(), &[words]);
}

/// Tries each write of a map from `u32` to `u64`, and leaves only the row `(9, 9)`.
macro_rules! writes {
    ($map:expr, $store:expr) => {{
        let map = &$map;
        map.clear().unwrap();
        run(map.put_async(&1, &1)).unwrap();
        map.put_many(&[(2, 2), (3, 3), (4, 4), (5, 5), (6, 6)]).unwrap();
        assert!(map.put_if_absent(&7, &7).unwrap() && !map.put_if_absent(&7, &0).unwrap());
        assert_eq!(map.remove(&2).unwrap(), Some(2));
        assert_eq!(map.update(&3, |old| old.map(|it| it + 1)).unwrap(), Some(4));
        assert!(map.expire_in(&3, PATIENCE).and(map.persist(&3)).unwrap().is_some());
        assert_eq!(map.pop_first().unwrap(), Some((1, 1)));
        assert_eq!(map.delete_range(3..5).unwrap(), 2);
        assert_eq!(map.retain(|key, _| *key != 5).unwrap(), 1);
        assert_eq!(all(map.iter()), [(6, 6), (7, 7)]);
        map.clear().unwrap();
        let staged = $store.transact(|tx| {
            tx.put(map, &9, &tx.get(map, &9)?.unwrap_or(9))?;
            tx.get(map, &9)
        });
        assert_eq!((staged.unwrap(), all(map.iter())), (Some(9), vec![(9, 9)]));
    }};
}
use writes;

/// Tests one kind of map from `u32` to `u64`.
macro_rules! kind {
    ($name:ident, $open:expr) => {
        #[test]
        fn $name() {
            let (pair, open) = (Pair::new(), $open);
            let (written, map) = (open(&pair.store).unwrap(), open(&pair.copy).unwrap());
            let reads = |value: u64| {
                let rows = [(1, value), (2, 0)];
                assert_eq!((map.get(&1).unwrap(), map.get(&3).unwrap()), (Some(value), None));
                assert_eq!(run(map.get_async(&1)).unwrap(), Some(value));
                assert_eq!(map.get_many(&[1, 3]).unwrap(), [Some(value), None]);
                assert!(map.contains(&2).unwrap() && map.expiry(&2).unwrap().is_some());
                assert!(format!("{:?}", map.len()).contains('2'));
                assert!(format!("{:?}", map.is_empty()).contains("false"));
                assert_eq!((all(map.iter()), all(map.keys())), (rows.to_vec(), vec![1, 2]));
                assert_eq!(map.last().unwrap(), Some((2, 0)));
                assert_eq!(run(map.range(0..9).collect_async(9)).unwrap(), rows);
                assert_eq!(all(map.at(&pair.copy.snapshot().unwrap()).iter()), rows);
                assert_eq!(map.watch().scan().unwrap().0, rows);
            };
            let refuses = |words: &str| {
                assert_refused(map.put(&1, &0), words);
                assert_refused(run(map.put_async(&1, &0)), words);
                assert_refused(map.put_many(&[(1, 0)]), words);
                assert_refused(map.put_if_absent(&1, &0), words);
                assert_refused(map.remove(&1), words);
                assert_refused(map.update(&1, |_| None), words);
                assert_refused(map.expire_in(&1, SHORT), words);
                assert_refused(map.pop_first(), words);
                assert_refused(map.delete_range(..), words);
                assert_refused(map.retain(|_, _| false), words);
                assert_refused(map.clear(), words);
                assert_refused(pair.copy.transact(|tx| tx.put(&map, &1, &0)), words);
            };
            written.put_many(&[(1, 1), (2, 0)]).unwrap();
            pair.catch_up();
            reads(1);
            refuses(&pair.address.to_string());
            let mut changes = map.watch().range(3..).start().unwrap();
            for value in [2, 3] {
                pair.copy_anew(|| written.put(&1, &value).unwrap());
                reads(value);
            }
            let mut next = || format!("{:?}", changes.recv_timeout(PATIENCE).unwrap().unwrap());
            assert_eq!(next(), "Reread");
            written.put(&2, &0).and(written.put(&3, &3)).and(written.remove(&3)).unwrap();
            assert_eq!([next(), next()], ["Put { key: 3, value: 3 }", "Delete { key: 3 }"]);

            *pair.leader.lock() = None;
            let promoted = pair.copy.promote().unwrap();
            open(&promoted).unwrap().put(&1, &4).unwrap();
            reads(4);
            assert_eq!((next().as_str(), pair.copy.is_copy()), ("Reread", false));
            map.put(&3, &5).unwrap();
            assert_eq!(next(), "Put { key: 3, value: 5 }");
            writes!(map, pair.copy);
            assert_eq!(open(&promoted).unwrap().get(&9).unwrap(), Some(9));

            promoted.drop_table("map").unwrap();
            assert_refused(map.get(&1), "dropped");
            assert_refused(map.iter().next().unwrap(), "dropped");
            assert_refused(map.first(), "dropped");
            pair.copy.close().unwrap();
            assert_refused(promoted.tables(), "closed");
        }
    };
}

kind!(a_map_in_slots, |it: &Store| it.map::<u32, u64>("map"));
kind!(a_map_in_a_cask, |it: &Store| it.map_with::<u32, u64>("map", slotcask::CaskOptions::new()));
kind!(a_large_map, |it: &Store| it.large_map::<u32, u64>("map"));
kind!(an_indexed_map, |it: &Store| it.indexed_map::<u32, u64>("map", &[&BY_VALUE]));

#[test]
fn indexes_and_other_handles_outlive_a_copy() {
    let pair = Pair::new();
    let open = |store: &Store| {
        let small = store.indexed_map::<u32, u64>("small", &[&BY_VALUE]).unwrap();
        let large = store.indexed_large_map::<u32, u64>("large", &[&BY_VALUE]).unwrap();
        (small, large, store.fixed_map::<u32, u64>("fixed").unwrap(), store.cask("cask").unwrap())
    };
    let (written, (small, large, fixed, cask)) = (open(&pair.store), open(&pair.copy));
    written.0.build_indexes().and(written.1.build_indexes()).unwrap();
    let lease = pair.store.leases().grant(100 * PATIENCE).unwrap();
    for value in 1..3 {
        pair.copy_anew(|| {
            written.0.put(&7, &value).and(written.1.put(&7, &value)).unwrap();
            written.2.put(&7, &value).unwrap();
            written.3.put_with("k", [value as u8], &WriteOptions::new().lease(lease)).unwrap();
        });
        assert_eq!(all(small.by(&BY_VALUE).iter()), [(7, value)]);
        assert_eq!(large.by(&BY_VALUE).get(&value).unwrap(), Some((7, value)));
        assert_eq!((fixed.get(&7).unwrap(), all(fixed.iter())), (Some(value), vec![(7, value)]));
        assert_eq!(fixed.get_many(&[7]).unwrap(), [fixed.get_durable(&7).unwrap()]);
        assert_eq!(all(cask.iter()), [(b"k".to_vec(), vec![value as u8])]);
        assert_eq!((cask.info().len, cask.value_len("k").unwrap()), (1, Some(1)));
        assert_eq!(pair.copy.leases().keys(lease).unwrap().len(), 1);
        assert_eq!(pair.copy.stats().unwrap().shards.len(), 4);
    }
    let plain = pair.copy.map::<u32, u64>("small").unwrap();
    assert!(plain.drop_undeclared_indexes().unwrap().is_empty());
    assert_eq!(plain.index_names().unwrap(), ["value"]);
    let mut batch = pair.copy.batch();
    assert_refused(batch.put(&cask, "k", "v").map(drop).and_then(|()| batch.commit()), "follows");
    pair.store.queue::<u64>("jobs", Retry::attempts(1)).unwrap();
    assert_refused(pair.copy.queue::<u64>("jobs", Retry::attempts(1)).unwrap().push(&1), "follows");
    pair.copy.backup(pair.dir.path().join("backup")).unwrap();
    let backup = Options::new().read_only(true).open(pair.dir.path().join("backup")).unwrap();
    assert_eq!(backup.open_cask("cask").unwrap().len(), 1);
    pair.copy.close().unwrap();
    assert_refused(cask.iter().next().unwrap(), "closed");
    assert_refused(fixed.iter().next().unwrap(), "closed");
}

#[test]
fn busy_readers_and_a_waiting_future_get_no_error() {
    let (pair, is_over) = (Pair::new(), AtomicBool::new(false));
    let prices = pair.copy.map::<u32, u64>("prices").unwrap();
    let mut changes = prices.watch().start().unwrap();
    let read = || {
        until("the last copy", || {
            for row in &prices {
                // The iterator holds the copy when the follower wants it back, and the get must still pass.
                let (key, value) = row.unwrap();
                for _ in 0..1000 {
                    assert_eq!((prices.get(&key).unwrap(), prices.len()), (Some(value), 2));
                }
            }
            is_over.load(Ordering::Relaxed)
        });
    };
    std::thread::scope(|scope| {
        let told = scope.spawn(|| run(changes.recv_async()));
        let _readers = [scope.spawn(read), scope.spawn(read)];
        (0..3).for_each(|_| pair.copy_anew(|| {}));
        is_over.store(true, Ordering::Relaxed);
        let told = told.join().unwrap();
        assert!(matches!(told, Some(Ok(MapChange::Reread))), "{told:?}");
    });
    pair.copy.close().unwrap();
    assert_refused(changes.last().unwrap(), "closed");
}

#[test]
fn a_map_that_is_just_arriving_has_its_types() {
    let pair = Pair::new();
    for name in (0..12).map(|number| format!("map-{number}")) {
        std::thread::scope(|scope| {
            scope.spawn(|| assert_refused(pair.copy.map::<u32, f64>(&name), "u32 to u64"));
            scope.spawn(|| pair.copy.map::<u32, u64>(&name).unwrap());
            pair.store.map::<u32, u64>(&name).unwrap().put(&1, &1).unwrap();
        });
    }
}

#[test]
fn a_row_expires_without_the_leader() {
    let pair = Pair::new();
    let prices = pair.store.map::<u32, u64>("prices").unwrap();
    prices.expire_in(&1, 10 * SHORT).and(prices.expire_in(&2, 100 * PATIENCE)).unwrap();
    pair.catch_up();
    *pair.leader.lock() = None;
    let prices = pair.copy.map::<u32, u64>("prices").unwrap();
    until("the expiry", || prices.get(&1).unwrap().is_none());
    assert_eq!(prices.get(&2).unwrap(), Some(20));
}

#[test]
fn a_snapshot_that_stays_open_does_not_stop_the_follower() {
    let pair = Pair::new().impatient();
    let prices = pair.copy.map::<u32, u64>("prices").unwrap();
    let snapshot = pair.copy.snapshot().unwrap();
    let view = prices.at(&snapshot);
    pair.copy_anew(|| {});
    assert_refused(view.get(&1), "replaced its copy");
    assert_refused(prices.at(&snapshot).get(&1), "replaced its copy");
    assert_eq!(prices.get(&1).unwrap(), Some(10));
}

#[test]
fn a_handle_never_reads_other_types() {
    let pair = Pair::new();
    let prices = pair.copy.map::<u32, u64>("prices").unwrap();
    pair.copy_anew(|| {
        pair.store.map::<u32, f64>("next").unwrap().put(&1, &0.5).unwrap();
        pair.store.rename_table("next", "prices").unwrap();
    });
    assert_eq!(pair.copy.map::<u32, f64>("prices").unwrap().get(&1).unwrap(), Some(0.5));
    assert_refused(prices.get(&1), "u32 to f64, not u32 to u64");
    assert_refused(pair.copy.map::<u32, u64>("prices"), "f64");
}

#[cfg(target_os = "linux")]
#[test]
fn handles_keep_no_file_of_a_replaced_copy() {
    let pair = Pair::new();
    let prices = pair.copy.map::<u32, u64>("prices").unwrap();
    let _changes = prices.watch().start().unwrap();
    pair.copy_anew(|| {});
    until("the old files to be closed", || {
        let files = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
        // The disk keeps a few directories open, which take no space.
        let files = files.filter(|file| !file.path().is_dir());
        let mut paths = files.filter_map(|file| std::fs::read_link(file.path()).ok());
        !paths.any(|it| {
            it.starts_with(pair.copy.path()) && it.to_string_lossy().ends_with("(deleted)")
        })
    });
}

#[test]
fn a_position_of_lost_writes_is_never_reached() {
    let Pair { copy, leader, store, dir, .. } = Pair::new();
    let kept = store.position().unwrap();
    run(copy.wait_for_async(&kept, PATIENCE)).unwrap();
    drop(leader);
    store.map::<u32, u64>("prices").unwrap().put(&1, &11).unwrap();
    let lost = store.position().unwrap();
    for result in [copy.wait_for(&lost, SHORT), run(copy.wait_for_async(&lost, SHORT))] {
        assert!(matches!(result, Err(Error::TimedOut { accepted: false })), "{result:?}");
    }
    store.close().unwrap();

    // The next write gets the sequence of the lost one.
    let promoted = copy.promote().unwrap();
    promoted.map::<u32, u64>("prices").unwrap().put(&1, &12).unwrap();
    let leader = Leader::start(&promoted, any_port()).unwrap();
    let former = options().leader_addr(leader.address()).open(store.path()).unwrap();
    let prices = former.map::<u32, u64>("prices").unwrap();
    former.wait_for(&promoted.position().unwrap(), PATIENCE).unwrap();
    assert_eq!(prices.get(&1).unwrap(), Some(12));
    for store in [&copy, &promoted, &former] {
        store.wait_for(&kept, Duration::ZERO).unwrap();
        assert_refused(store.wait_for(&lost, PATIENCE), "lost changes");
    }
    let other = options().open(dir.path().join("other")).unwrap();
    assert_refused(other.wait_for(&kept, PATIENCE), "position");
}

#[test]
fn a_wait_ends_when_the_follower_has_failed() {
    let pair = Pair::new();
    *pair.leader.lock() = None;
    pair.store.map::<u32, u64>("prices").unwrap().put(&1, &11).unwrap();
    let stranger = options().shards(4).open(pair.dir.path().join("stranger")).unwrap();
    let _leader = Leader::start(&stranger, LeaderOptions::new(pair.address)).unwrap();
    assert_refused(pair.copy.wait_for(&pair.store.position().unwrap(), PATIENCE), "has failed");
    assert_eq!(pair.copy.map::<u32, u64>("prices").unwrap().get(&1).unwrap(), Some(10));
}

#[test]
fn only_the_first_copy_needs_the_leader() {
    let (dir, store) = real_store(options());
    store.map::<u32, u64>("prices").unwrap().put(&1, &10).unwrap();
    let secret = Secret::new(b"sixteen bytes or more").unwrap();
    let leader = Leader::start(&store, any_port().secret(secret.clone())).unwrap();
    let (options, path) = (options().leader_addr(leader.address()), dir.path().join("copy"));
    assert_refused(options.clone().leader_timeout(SHORT).open(&path), "no copy came");
    // Dropping the last handle stops the follower, and unlocks the directory.
    drop(options.clone().leader_secret(secret).open(&path).unwrap());
    let copy = options.open(&path).unwrap();
    assert_eq!(copy.map::<u32, u64>("prices").unwrap().get(&1).unwrap(), Some(10));
}

#[test]
fn mistakes_are_refused_with_their_remedy() {
    let pair = Pair::new().impatient();
    let path = pair.dir.path().join("unused");
    assert_refused(options().leader_addr("127.0.0.1").open(&path), "no host with a port");
    let following = || options().leader_addr(pair.address);
    assert_refused(following().read_only(true).open(&path), "excludes read_only");
    assert!(following().create(false).open(&path).is_err() && !path.exists());
    assert_refused(pair.copy.map::<u32, u64>("misspelt"), "no table \"misspelt\"");
    assert_refused(Leader::start(&pair.copy, any_port()), "stays with one copy");
    assert_refused(pair.copy.begin(&WriteOptions::new()), "follows");
    assert_refused(pair.store.promote(), "no follower to promote");
}

#[test]
fn the_health_of_a_follower_includes_its_leader() {
    use crate::faults::health::said;
    let pair = Pair::new();
    until("a healthy copy", || said(&pair.copy) == "healthy");
    pair.leader.lock().take();
    until("the loss of the leader", || said(&pair.copy) == "failing no_leader");
    let promoted = pair.copy.promote().unwrap();
    assert_eq!([said(&promoted), said(&pair.copy)], ["healthy"; 2]);
    promoted.close().unwrap();
    assert_eq!(said(&pair.copy), "failing closed");
}
