//! Watchers learn of each expired row, so a mirror never keeps one.

use super::{key, stats};
#[cfg(feature = "replication")]
use crate::common::copies::{follow_to_end, lead};
use crate::common::{Random, Running, World, seed_count, tiny, ttl, with_seeds};
use slotcask::watch::{EventKind, Position, Previous, Watcher};
use slotcask::{LargeTable, Options, WriteOptions};
use std::collections::BTreeSet;
use std::time::Duration;

fn start(options: Options) -> Running {
    let world = World::new(options).run();
    large(&world);
    world
}

fn large(world: &Running) -> LargeTable {
    world.store.large("t").unwrap()
}

fn put(world: &Running, row: u64, seconds: u64) {
    large(world).put_with(key(row), [7; 100], &ttl(seconds)).unwrap();
}

fn rest(world: &Running, seconds: u64) {
    world.clock.advance(Duration::from_secs(seconds));
    while world.store.poll().unwrap() {}
}

/// Returns the events so far, without `Created`.
fn events(world: &Running, watcher: &mut Watcher) -> Vec<EventKind> {
    world.store.sync().unwrap();
    let next = || {
        while world.store.poll().unwrap() {}
        watcher.recv_timeout(Duration::ZERO)
    };
    std::iter::from_fn(next).map(|it| it.kind).filter(|it| *it != EventKind::Created).collect()
}

fn keys(world: &Running) -> BTreeSet<Vec<u8>> {
    large(world).scan().unwrap().map(|row| row.unwrap().0).collect()
}

/// Applies events as the manual teaches. Returns the number of those without keys.
fn follow(mirror: &mut BTreeSet<Vec<u8>>, world: &Running, watcher: &mut Watcher) -> usize {
    let mut unnamed = 0;
    for event in events(world, watcher) {
        match event {
            EventKind::Put { key, .. } => drop(mirror.insert(key.to_vec())),
            EventKind::Delete { key, .. } | EventKind::Expire { key, .. } => {
                mirror.remove(&*key);
            }
            EventKind::ExpireUnnamed { .. } => {
                mirror.retain(|key| large(world).contains(key).unwrap());
                unnamed += 1;
            }
            other => panic!("{other:?}"),
        }
    }
    unnamed
}

/// Follows for a second, and checks that the mirror has the live rows, and none that had expired before.
fn catch_up(mirror: &mut BTreeSet<Vec<u8>>, world: &Running, watcher: &mut Watcher) -> usize {
    let before = keys(world);
    rest(world, 1);
    let unnamed = follow(mirror, world, watcher);
    assert_eq!(
        (mirror.difference(&before).count(), keys(world).difference(mirror).count()),
        (0, 0)
    );
    unnamed
}

/// Writes, reads, spills and merges, and lets time pass without upkeep.
fn churn(world: &Running, random: &mut Random) {
    for _ in 0..random.below(60) {
        let (row, seconds) = (random.below(300), 1 + random.below(8));
        match random.below(40) {
            0 => world.store.checkpoint().unwrap(),
            1 => drop(world.store.merge().unwrap()),
            2 => (row..row + 60).for_each(|row| put(world, row, seconds)),
            3..=5 => drop(large(world).first().unwrap()),
            6 => drop(large(world).last().unwrap()),
            7..=9 => world.clock.advance(Duration::from_millis(random.below(2000))),
            10 => large(world).put(key(row), "stays").unwrap(),
            11..=14 => large(world).erase(key(row)).unwrap(),
            _ => put(world, row, seconds),
        }
    }
}

#[test]
fn a_running_watch_gets_the_key_of_each_expired_row() {
    with_seeds(seed_count(20), |seed| {
        let world = start(tiny(1 + seed as u32 % 2).history_size(16 << 20));
        let (mut random, mut mirror) = (Random(seed), BTreeSet::new());
        let mut watcher = large(&world).watch().start().unwrap();
        for _ in 0..12 {
            churn(&world, &mut random);
            assert_eq!(catch_up(&mut mirror, &world, &mut watcher), 0);
        }
    });
}

#[test]
fn a_resumed_watch_learns_of_rows_that_expired_in_its_absence() {
    let unnamed = std::cell::Cell::new(0);
    with_seeds(seed_count(20), |seed| {
        let mut world = start(tiny(1 + seed as u32 % 2).history_size(16 << 20));
        let (mut random, mut mirror) = (Random(seed), BTreeSet::new());
        let mut position: Position = large(&world).watch().start().unwrap().position();
        for _ in 0..12 {
            // The watcher's absence begins with the next poll.
            rest(&world, 0);
            churn(&world, &mut random);
            world.clock.advance(Duration::from_secs(random.below(6)));
            match random.below(5) {
                0 => drop(world.store.merge().unwrap()),
                1 => drop(large(&world).first().unwrap()),
                _ => {}
            }
            world = match random.below(3) {
                0 => world.crash(),
                1 => world.reopen(),
                _ => world,
            };
            let mut watcher = large(&world).watch().from(position).start().unwrap();
            unnamed.set(unnamed.get() + catch_up(&mut mirror, &world, &mut watcher));
            position = watcher.position();
        }
    });
    assert!(unnamed.get() > 0);
}

#[test]
fn a_watch_of_one_key_gets_the_expired_value_or_a_hint() {
    let world = start(tiny(1).history_size(1 << 20));
    put(&world, 1, 5);
    put(&world, 2, 20);
    world.store.checkpoint().unwrap();
    let mut watcher = large(&world).watch().key(key(1)).previous(true).start().unwrap();
    rest(&world, 6);
    let (key_1, previous) = (key(1).as_bytes().into(), Previous::Value([7; 100].into()));
    assert_eq!(events(&world, &mut watcher), [EventKind::Expire { key: key_1, previous }]);
    drop(watcher);
    let position = large(&world).watch().key(key(2)).start().unwrap().position();
    rest(&world, 0);
    rest(&world, 20);
    world.store.merge().unwrap();
    let mut watcher = large(&world).watch().key(key(2)).from(position).start().unwrap();
    assert_eq!(events(&world, &mut watcher)[0], EventKind::ExpireUnnamed { count: 0 });
}

#[test]
fn an_opening_without_writes_hides_no_expiry_of_any_table() {
    for (is_large, merges) in [(false, false), (false, true), (true, false), (true, true)] {
        let reopened = |world: Running| world.reopen();
        let resume = |world: &Running, from: Position| {
            let cask = world.store.cask("c").unwrap();
            let watch = if is_large { large(world).watch() } else { cask.watch() };
            let mut watcher = watch.from(from).start().unwrap();
            (0..3).for_each(|_| rest(world, 1));
            (events(world, &mut watcher), watcher.position())
        };
        let world = start(tiny(1).history_size(1 << 20));
        let (cask, ttl) = (world.store.cask("c").unwrap(), Duration::from_secs(5));
        cask.put_with(key(1), "v", &WriteOptions::new().ttl(ttl)).unwrap();
        put(&world, 1, 5);
        // These move the row to a data file, beside dead ones.
        (0..400).for_each(|_| cask.put("other", [7; 100]).unwrap());
        world.store.checkpoint().unwrap();
        let position = cask.watch().start().unwrap().position();
        let mut world = reopened(world);
        rest(&world, 10);
        if merges {
            world.store.merge().unwrap();
            world = reopened(world);
        }
        let (events, position) = resume(&world, position);
        match &events[..] {
            [EventKind::Expire { .. }] if !merges => {}
            [EventKind::ExpireUnnamed { .. }] if merges || is_large => {}
            other => panic!("{is_large} {merges}: {other:?}"),
        }
        assert_eq!(resume(&reopened(world), position).0, [], "{is_large} {merges}");
    }
}

#[test]
fn a_sweep_reads_only_files_with_expired_rows_and_nothing_at_rest() {
    let world = start(tiny(1).segment_size(256 << 10).log_size(4 << 20));
    super::fill(&large(&world), 40_000, 1);
    put(&world, 20_000, 100);
    // Otherwise the idle store would empty its log, and spill.
    world.store.rotate().and_then(|()| world.store.checkpoint()).unwrap();
    world.store.merge().unwrap();
    let mut watcher = large(&world).watch().start().unwrap();
    let reads_within = |seconds| {
        let before = stats(&world.store);
        (0..seconds).for_each(|_| rest(&world, 1));
        let after = stats(&world.store);
        (after.large_reads - before.large_reads, after.last_sequence - before.last_sequence)
    };
    assert_eq!(reads_within(90), (0, 0));
    let ((reads, records), before) = (reads_within(20), stats(&world.store).large_reads);
    assert_eq!((records, events(&world, &mut watcher).len()), (1, 1));
    assert_eq!(large(&world).len().unwrap(), 39_999);
    assert!(3 * reads < stats(&world.store).large_reads - before, "{reads} reads");
    // A checkpoint spills the removal.
    reads_within(90);
    assert_eq!(reads_within(90), (0, 0));
}

#[test]
fn scattered_expiries_cost_one_sweep_and_a_few_reads_each() {
    let world = start(tiny(1).segment_size(256 << 10).log_size(4 << 20));
    super::fill(&large(&world), 40_000, 1);
    (0..100).for_each(|at| put(&world, at * 397, 100 + at));
    world.store.merge().unwrap();
    let mut watcher = large(&world).watch().no_puts().start().unwrap();
    (0..105).for_each(|_| rest(&world, 1));
    (0..100).for_each(|at| put(&world, at * 397 + 1, 1 + at));
    let before = stats(&world.store).large_reads;
    (0..110).for_each(|_| rest(&world, 1));
    let reads = stats(&world.store).large_reads - before;
    assert!(reads < 300 && events(&world, &mut watcher).len() == 200, "{reads} reads");
}

#[test]
fn more_rows_expire_than_a_list_holds() {
    let options = tiny(1).segment_size(4 << 20).log_size(64 << 20).history_size(256 << 20);
    let world = start(options.durability(slotcask::Durability::Buffered));
    let mut watcher = large(&world).watch().no_puts().start().unwrap();
    // Long keys fill the list of 8 MiB three times.
    let long = |row: u64| format!("{row:01000}");
    let put = |row, seconds| {
        large(&world).put_with(long(row), "v", &ttl(seconds)).unwrap();
    };
    (0..20_000).for_each(|row| put(row, 5 + row * 7919 % 30));
    let mut left = BTreeSet::from_iter((0..24_000).map(|row| long(row).into_bytes()));
    for second in 0..60 {
        (0..200).filter(|_| second < 20).for_each(|at| put(20_000 + 200 * second + at, 1 + at % 9));
        rest(&world, 1);
        for event in events(&world, &mut watcher) {
            assert!(matches!(&event, EventKind::Expire { key, .. } if left.remove(&**key)));
        }
    }
    assert_eq!(left.len(), 0);
}

#[test]
fn a_table_without_watchers_logs_no_expired_key() {
    let world = start(tiny(1).segment_size(256 << 10).log_size(4 << 20));
    (0..1000).for_each(|row| put(&world, row, 5));
    world.store.checkpoint().unwrap();
    let before = stats(&world.store).last_sequence;
    (0..60).for_each(|_| rest(&world, 1));
    let after = stats(&world.store);
    assert_eq!((after.last_sequence - before, after.large_bytes), (1, 0));
}

#[cfg(feature = "replication")]
#[test]
fn watchers_of_a_follower_get_expired_keys() {
    use slotcask::MapChange;
    let (dir, patience) = (tempfile::tempdir().unwrap(), Duration::from_secs(120));
    let store = Options::new().shards(2).log_size(32 << 20).open(dir.path().join("a")).unwrap();
    let map = store.large_map::<u64, u64>("m").unwrap();
    let leader = lead(&store);
    let follower = follow_to_end(dir.path().join("b"), &leader, Options::new());
    let copy = follower.store().unwrap().large_map::<u64, u64>("m").unwrap();
    let (mut changes, mut left) = (copy.watch().start().unwrap(), BTreeSet::from_iter(0..50));
    let ttl = WriteOptions::new().ttl(Duration::from_secs(1));
    left.iter().for_each(|row| map.put_with(row, row, &ttl).unwrap());
    while !left.is_empty() {
        match changes.recv_timeout(patience).expect("an event").unwrap() {
            MapChange::Expire { key } => assert!(left.remove(&key)),
            other => assert!(matches!(other, MapChange::Put { .. }), "{other:?}"),
        }
    }
}

#[cfg(feature = "replication")]
#[test]
fn a_promoted_follower_tells_of_rows_that_it_has_dropped() {
    let (dir, patience) = (tempfile::tempdir().unwrap(), Duration::from_secs(120));
    let store = Options::new().log_size(32 << 20).open(dir.path().join("a")).unwrap();
    let table = store.large("t").unwrap();
    let leader = lead(&store);
    let path = dir.path().join("b");
    let follower = follow_to_end(&path, &leader, Options::new());
    let copy = follower.store().unwrap();
    let mut watcher = copy.open_large("t").unwrap().watch().no_puts().start().unwrap();
    table.put_with("k", "v", &WriteOptions::new().ttl(Duration::from_secs(3))).unwrap();
    leader.wait_replicas(1, patience).unwrap();
    drop(leader);
    crate::layers::until("the expiry", || !copy.open_large("t").unwrap().contains("k").unwrap());
    copy.checkpoint().and(copy.merge()).unwrap();
    let position = watcher.position();
    drop((watcher, copy));
    let promoted = follower.promote().unwrap();
    watcher = promoted.open_large("t").unwrap().watch().no_puts().from(position).start().unwrap();
    let mut events = std::iter::from_fn(|| watcher.recv_timeout(patience)).map(|it| it.kind);
    let event = events.find(|it| *it != EventKind::Created);
    // On a slow machine, the leader may have logged the expiry.
    assert!(
        matches!(event, Some(EventKind::ExpireUnnamed { .. } | EventKind::Expire { .. })),
        "{event:?}"
    );
}

#[cfg(feature = "replication")]
#[test]
fn a_reopened_leader_logs_expiries_without_a_write() {
    let dir = tempfile::tempdir().unwrap();
    let open = || Options::new().log_size(32 << 20).open(dir.path().join("a")).unwrap();
    let (store, ttl) = (open(), WriteOptions::new().ttl(Duration::from_secs(1)));
    store.cask("c").unwrap().put_with("k", "v", &ttl).unwrap();
    let last = stats(&store).last_sequence;
    store.close().unwrap();
    let (store, options) = (open(), slotcask::LeaderOptions::new(([127, 0, 0, 1], 0).into()));
    let _leader = slotcask::Leader::start(&store, options).unwrap();
    crate::layers::until("the record of the expiry", || stats(&store).last_sequence > last);
}
