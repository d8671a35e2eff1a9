//! Sustained overwrites. Merges wait longer while the log streams and the disk has room, and catch up at rest. They
//! leave young files alone, whose records still die.

use crate::common::{ROOT, b, crash, first_shard, seal, tiny};
use slotcask::{CaskTable, Durability, Options, Store};
use slotcask_io::sim::{OpFilter, OpKind, SimClock, env_of};
use slotcask_io::{Env, SimDisk, SimOptions};
use std::sync::Arc;
use std::time::Duration;

const SEGMENT: u64 = 128 << 10;
/// The rows fill 32 segments.
const KEYS: u64 = 4000;
const VALUE: usize = 1000;

/// With flushes as large as a segment, the log cannot stream.
fn without_streams() -> Options {
    tiny(1).segment_size(SEGMENT).log_size(6 * SEGMENT).durability(Durability::Buffered)
}

fn with_streams() -> Options {
    without_streams().flush_size(4096)
}

fn mix(number: u64) -> u64 {
    let mixed = (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mixed ^ mixed >> 31).wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 20
}

fn uniform(number: u64) -> u64 {
    mix(number) % KEYS
}

/// Nine of ten writes go to a tenth of the keys.
fn skewed(number: u64) -> u64 {
    if number.is_multiple_of(10) { uniform(number) } else { uniform(number) / 10 * 10 }
}

struct World {
    disk: SimDisk,
    clock: Arc<SimClock>,
    store: Store,
    table: CaskTable,
}

impl World {
    fn open(options: Options, disk: SimDisk) -> Self {
        let clock = Arc::new(SimClock::new());
        let store =
            options.open_in(Env { clock: clock.clone(), ..env_of(1, &disk) }, ROOT).unwrap();
        Self { disk, clock, table: store.cask("table").unwrap(), store }
    }

    /// Loads the rows, and overwrites them six times. Also returns the bytes that merges copied per put of the second
    /// half.
    fn overwritten(options: Options, capacity: Option<u64>, key: fn(u64) -> u64) -> (Self, u64) {
        let disk = SimDisk::new(SimOptions { capacity_bytes: capacity, ..SimOptions::default() });
        let world = Self::open(options, disk);
        world.write((0..KEYS).chain((0..3 * KEYS).map(key)), VALUE);
        let before = first_shard(&world.store).merge_bytes_written;
        world.write((3 * KEYS..6 * KEYS).map(key), VALUE);
        let copied = (first_shard(&world.store).merge_bytes_written - before) / (3 * KEYS);
        (world, copied)
    }

    /// Puts the keys, with a round of upkeep for each segment.
    fn write(&self, keys: impl Iterator<Item = u64>, len: usize) {
        for (number, key) in keys.enumerate() {
            self.table.put(b(key), vec![key as u8; len]).unwrap();
            if number.is_multiple_of(SEGMENT as usize / (len + 48)) {
                self.store.poll().unwrap();
            }
        }
    }

    /// Dead bytes per hundred live ones.
    fn dead_percent(&self) -> u64 {
        let stats = first_shard(&self.store);
        100 * stats.cask_dead_bytes / stats.cask_live_bytes
    }

    fn rest(&self) {
        for _ in 0..5 {
            assert!((0..100).any(|_| !self.store.poll().unwrap()), "upkeep does not end");
            self.clock.advance(Duration::from_secs(1));
        }
    }

    fn merged_size(&self) -> u64 {
        seal(&self.store);
        self.store.merge().unwrap();
        let files = self.disk.files().into_iter();
        files.map(|(path, _)| self.disk.read_all(&path).unwrap().len() as u64).sum()
    }
}

#[test]
fn a_stream_of_overwrites_copies_less() {
    let (_, plain) = World::overwritten(without_streams(), None, uniform);
    let (_, streamed) = World::overwritten(with_streams(), None, uniform);
    assert!(streamed < plain / 2, "{streamed} bytes instead of {plain}");
}

#[test]
fn a_synced_heartbeat_does_not_cancel_the_slack() {
    let (world, _) = World::overwritten(with_streams(), None, uniform);
    let synced = slotcask::WriteOptions::new().durability(Durability::Sync);
    for beat in 0..4 * KEYS / 500 {
        world.table.put_with("heartbeat", "", &synced).unwrap();
        world.write((beat * 500..(beat + 1) * 500).map(|at| uniform(6 * KEYS + at)), VALUE);
        world.clock.advance(Duration::from_millis(500));
    }
    // Without slack, it is at most 30. The small flushes beside synced writes add padding, which takes a part of the slack.
    assert!(world.dead_percent() > 40, "{}", world.dead_percent());
}

#[test]
fn the_slack_of_a_stream_ends_at_rest_and_with_an_opening() {
    let (world, _) = World::overwritten(with_streams(), None, uniform);
    assert!(world.dead_percent() > 55, "{}", world.dead_percent());
    let crashed = crash(&world.disk);
    world.rest();
    assert!(world.dead_percent() <= 30, "{}", world.dead_percent());
    world.write((0..2 * KEYS).map(uniform), VALUE);
    world.store.close().unwrap();
    for disk in [crashed, world.disk.fork()] {
        let opened = World::open(with_streams(), disk);
        assert!(opened.dead_percent() > 45, "{}", opened.dead_percent());
        opened.rest();
        assert!(opened.dead_percent() <= 30, "{}", opened.dead_percent());
    }
}

#[test]
fn a_merge_by_hand_leaves_no_slack() {
    let size = |options| World::overwritten(options, None, uniform).0.merged_size();
    let (plain, streamed) = (size(without_streams()), size(with_streams()));
    assert!(streamed <= plain + plain / 50, "{streamed} bytes instead of {plain}");
}

#[test]
fn a_disk_without_room_for_the_data_again_gives_no_slack() {
    let dead = |segments: u64| {
        World::overwritten(with_streams(), Some(segments * SEGMENT), uniform).0.dead_percent()
    };
    let (tight, roomy) = (dead(88), dead(140));
    assert!(tight <= 30 && roomy > 55, "{tight} and {roomy} %");
}

#[test]
fn hot_keys_cost_fewer_copies_than_uniform_ones() {
    let copied = |key| World::overwritten(without_streams(), None, key).1;
    let (hot, even) = (copied(skewed), copied(uniform));
    assert!(hot < even * 6 / 10, "{hot} bytes beside {even}");
}

#[test]
fn small_records_are_not_read_for_their_hint_during_overwrites() {
    let (world, _) = World::overwritten(with_streams().value_cache(0), None, uniform);
    let leave = || {
        world.store.rotate().unwrap();
        world.store.sync().unwrap();
        let reads = || world.disk.op_count(OpFilter::Kind(OpKind::Read));
        let before = reads();
        world.store.checkpoint().unwrap();
        reads() - before
    };
    leave();
    world.write(KEYS..KEYS + 1500, 100);
    assert_eq!(leave(), 0);
    // A shard at rest does not spend the memory.
    world.write(2 * KEYS..2 * KEYS + 1500, 100);
    world.rest();
    assert!(leave() > 0);
    world.store.close().unwrap();
    let opened = World::open(with_streams(), world.disk.fork());
    assert_eq!(opened.store.recovery().shards[0].hints_rebuilt, 0);
    for key in KEYS..KEYS + 1500 {
        assert_eq!(opened.table.get(b(key)).unwrap().unwrap(), [key as u8; 100]);
    }
}
