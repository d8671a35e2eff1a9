//! Removed and expired rows give their space back without a call of `checkpoint` or `merge`.

use super::key;
use crate::common::{ROOT, crash, tiny};
use slotcask::{Durability, LargeTable, Options, Store, WriteOptions};
use slotcask_io::sim::{OpFilter, OpKind, SimClock, env_of};
use slotcask_io::{Env, SimDisk, SimOptions};
use std::sync::Arc;
use std::time::Duration;

const ROWS: u64 = 200;
const VALUE: [u8; 10_000] = [7; 10_000];
const FULL: u64 = ROWS * VALUE.len() as u64;
const TTL: Duration = Duration::from_secs(20);

struct World {
    disk: SimDisk,
    clock: Arc<SimClock>,
    store: Store,
}

fn options() -> Options {
    tiny(1).segment_size(1 << 20).log_size(16 << 20).durability(Durability::Buffered)
}

impl World {
    fn on(disk: SimDisk, clock: Arc<SimClock>) -> Self {
        let store = options().open_in(Env { clock: clock.clone(), ..env_of(1, &disk) }, ROOT);
        Self { disk, clock, store: store.unwrap() }
    }

    fn with(options: Options) -> Self {
        let (disk, clock) = (SimDisk::new(SimOptions::default()), Arc::<SimClock>::default());
        let store = options.open_in(Env { clock: clock.clone(), ..env_of(1, &disk) }, ROOT);
        Self { disk, clock, store: store.unwrap() }
    }

    fn new() -> Self {
        Self::on(SimDisk::new(SimOptions::default()), Arc::default())
    }

    fn crashed(self) -> Self {
        self.store.sync().unwrap();
        Self::on(crash(&self.disk), self.clock)
    }

    fn reopened(self) -> Self {
        self.store.close().unwrap();
        Self::on(self.disk, self.clock)
    }

    fn table(&self) -> LargeTable {
        self.store.large("t").unwrap()
    }

    fn fill(&self, options: &WriteOptions) {
        (0..ROWS).for_each(|row| self.table().put_with(key(row), VALUE, options).unwrap());
    }

    fn rest(&self, seconds: u64) {
        for _ in 0..seconds {
            self.clock.advance(Duration::from_secs(1));
            self.store.poll().unwrap();
        }
    }

    /// Bytes of the layer files, the reserve and the memtables.
    fn bytes(&self) -> u64 {
        self.file_bytes() + super::stats(&self.store).large_memory_bytes
    }

    fn file_bytes(&self) -> u64 {
        let is_large = |name: &str| name.contains("layer") || name.contains("large");
        let files =
            self.disk.files().into_iter().filter(|(path, _)| is_large(&path.to_string_lossy()));
        files.map(|(_, size)| size).sum()
    }

    fn assert_freed(&self, case: &str, left: u64) {
        self.rest(2 * TTL.as_secs());
        assert!(self.bytes() < FULL / 4, "{case}: {} bytes", self.bytes());
        assert_eq!(self.table().len().unwrap(), left, "{case}");
    }
}

const STOPS: [fn(World) -> World; 3] = [|world| world, World::crashed, World::reopened];

#[test]
fn removed_rows_leave_an_idle_store() {
    type Removal = (&'static str, u64, fn(&World));
    let removals: [Removal; 7] = [
        ("erase", 0, |it| (0..ROWS).for_each(|row| it.table().erase(key(row)).unwrap())),
        ("delete_prefix", 0, |it| _ = it.table().delete_prefix("key").unwrap()),
        ("clear_range", 2, |it| it.table().clear_range(key(1)..key(ROWS - 1)).unwrap()),
        ("short ranges", 0, |it| {
            (0..ROWS / 10)
                .for_each(|at| it.table().clear_range(key(10 * at)..key(10 * at + 10)).unwrap());
        }),
        ("clear", 0, |it| it.store.clear_table("t").unwrap()),
        ("drop", 0, |it| it.store.drop_table("t").unwrap()),
        ("expiry", 0, |it| it.fill(&WriteOptions::new().ttl(TTL))),
    ];
    for (name, left, remove) in removals {
        for (case, stop) in STOPS.iter().enumerate() {
            for is_spilled in [false, true] {
                let world = World::new();
                world.fill(&WriteOptions::new());
                if is_spilled {
                    world.store.checkpoint().unwrap();
                }
                world.rest(2);
                assert!(world.bytes() >= FULL);
                remove(&world);
                stop(world).assert_freed(&format!("{name}, stop {case}, {is_spilled}"), left);
            }
        }
    }
}

#[test]
fn a_few_large_rows_count_among_many_small_ones() {
    let world = World::new();
    let small =
        |from: u64| (from..from + 1500).for_each(|row| world.table().put(key(row), "").unwrap());
    world.fill(&WriteOptions::new());
    small(ROWS);
    world.store.checkpoint().unwrap();
    small(ROWS + 1500);
    (0..ROWS).for_each(|row| world.table().erase(key(row)).unwrap());
    world.assert_freed("mixed", 3000);
}

#[test]
fn expired_large_values_count_by_their_bytes() {
    let world = World::new();
    world.fill(&WriteOptions::new().ttl(TTL));
    for (row, part) in (0..ROWS).flat_map(|row| [(row, "a"), (row, "b")]) {
        world.table().put(key(row) + part, "note").unwrap();
    }
    world.store.checkpoint().unwrap();
    world.assert_freed("beside small rows", 2 * ROWS);
}

#[test]
fn space_follows_the_live_rows_after_a_close_or_an_idle_minute() {
    const LIVE: u64 = 4 * ROWS;
    type Change = fn(&LargeTable, u64);
    let overwrite: Change = |table, at| table.put(key(at * 7 % LIVE), VALUE).unwrap();
    let queue: Change = |table, at| {
        table.put(key(LIVE + at), VALUE).unwrap();
        table.pop_first().unwrap().unwrap();
    };
    for (name, change) in [("overwrites", overwrite), ("queue", queue)] {
        for (count, is_closed) in [(LIVE / 4, true), (2 * LIVE, true), (2 * LIVE, false)] {
            let world = World::new();
            (0..LIVE).for_each(|row| world.table().put(key(row), VALUE).unwrap());
            world.store.checkpoint().unwrap();
            (0..count).for_each(|at| change(&world.table(), at));
            if is_closed {
                world.store.close().unwrap()
            } else {
                world.rest(60)
            }
            let (bytes, case) = (world.file_bytes(), format!("{name}, {count}, {is_closed}"));
            assert!(bytes < 4 * FULL * 3 / 2 + (1 << 20), "{case}: {bytes} bytes");
            let world = World::on(crash(&world.disk), world.clock);
            world.rest(3);
            assert!(world.file_bytes() <= bytes + (64 << 10), "{case}: the reserve has grown");
            assert_eq!(world.table().len().unwrap(), LIVE, "{case}");
        }
    }
}

#[test]
fn an_idle_table_frees_its_memtable_and_a_writer_restores_its_reserve() {
    let world = World::with(options().value_cache(0));
    world.fill(&WriteOptions::new());
    world.rest(60);
    assert!(super::stats(&world.store).large_memory_bytes < FULL / 20);
    assert!(world.file_bytes() < FULL * 3 / 2, "{} bytes", world.file_bytes());
    world.table().put(key(0), VALUE).unwrap();
    assert!(world.file_bytes() > 2 * FULL, "{} bytes", world.file_bytes());
}

#[test]
fn a_nearly_full_disk_keeps_the_reserve_for_merges() {
    let capacity_bytes = Some(32 * FULL);
    let disk = SimDisk::new(SimOptions { capacity_bytes, ..SimOptions::default() });
    let world = World::on(disk, Arc::default());
    world.fill(&WriteOptions::new());
    world.store.close().unwrap();
    assert!(world.file_bytes() > 2 * FULL, "{} bytes", world.file_bytes());
}

#[test]
fn the_dead_rows_of_small_tables_add_up() {
    let world = World::new();
    let table = |row: u64| world.store.large(&format!("tenant-{}", row / 10)).unwrap();
    (0..ROWS).for_each(|row| table(row).put(key(row), VALUE).unwrap());
    world.store.checkpoint().unwrap();
    (0..ROWS).for_each(|row| table(row).erase(key(row)).unwrap());
    world.rest(5);
    assert_eq!(super::stats(&world.store).large_bytes, 0);
}

#[test]
fn live_rows_and_a_few_dead_ones_cause_no_work() {
    for stop in STOPS {
        let world = World::new();
        world.fill(&WriteOptions::new());
        world.store.checkpoint().unwrap();
        let lasting = WriteOptions::new().ttl(Duration::from_secs(3600));
        (ROWS..ROWS + 50)
            .for_each(|row| world.table().put_with(key(row), VALUE, &lasting).unwrap());
        (0..10).for_each(|row| world.table().erase(key(row)).unwrap());
        let world = stop(world);
        // The idle store empties its log once.
        world.rest(100);
        let kinds = [OpKind::Read, OpKind::Write, OpKind::Allocate];
        let calls = || kinds.map(|kind| world.disk.op_count(OpFilter::Kind(kind)));
        let before = calls();
        world.rest(60);
        assert_eq!((calls(), super::stats(&world.store).large_merges), (before, 0));
    }
}

#[test]
fn expired_rows_of_layers_leave_the_log_too() {
    let store = options().segment_size(4 << 20).log_size(32 << 20);
    let (disk, clock) = (SimDisk::new(SimOptions::default()), Arc::<SimClock>::default());
    let store = store.open_in(Env { clock: clock.clone(), ..env_of(1, &disk) }, ROOT).unwrap();
    let world = World { disk, clock, store };
    world.fill(&WriteOptions::new().ttl(TTL));
    world.store.checkpoint().unwrap();
    world.assert_freed("expired", 0);
    let files = world.disk.files();
    assert!(files.iter().all(|(_, size)| *size < FULL / 2), "{files:?}");
}

#[test]
fn a_trickle_of_writes_does_not_keep_the_reserve() {
    let world = World::new();
    world.fill(&WriteOptions::new());
    (0..ROWS).for_each(|row| world.table().erase(key(row)).unwrap());
    for _ in 0..20 {
        for _ in 0..5 {
            world.table().write(key(0), "value").unwrap().wait().unwrap();
        }
        world.rest(1);
    }
    assert!(world.bytes() < FULL / 2, "{} bytes", world.bytes());
}
