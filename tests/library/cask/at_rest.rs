//! The files of a store follow its live rows, after a closing and after an idle minute.

use crate::common::World;
use slotcask::{Durability, Options};

const MIB: u64 = 1 << 20;

fn options(segment_size: u64) -> Options {
    let options = Options::new().segment_size(segment_size).background(false);
    options.log_size(8 * segment_size).durability(Durability::Buffered)
}

/// Writes `puts` values of 4,000 bytes to `rows` keys, and checks the size at rest.
fn check(rows: u32, puts: u32) {
    let size_max = u64::from(rows) * 4000 * 3 / 2 + 4 * MIB;
    for closes in [true, false] {
        let (world, store) = World::opened(options(16 * MIB));
        let map = store.map::<u32, Vec<u8>>("rows").unwrap();
        (0..puts).for_each(|n| map.put(&(n % rows), &[(n / rows) as u8; 4000]).unwrap());
        world.wait(&store, 10);
        assert!(world.size() > size_max, "a short pause keeps the files");
        if closes {
            store.close().unwrap();
        } else {
            world.wait(&store, 50);
        }
        assert!(world.size() <= size_max, "{:#?}", world.disk.files());
        let store = world.crashed().open();
        assert_eq!(store.recovery().shards[0].records_read, 0);
        let map = store.map::<u32, Vec<u8>>("rows").unwrap();
        let last = vec![(puts / rows - 1) as u8; 4000];
        assert!((0..rows).all(|key| map.get(&key).unwrap().as_ref() == Some(&last)));
    }
}

#[test]
fn overwritten_rows_leave_little() {
    check(100, 10_000);
}

/// The reserve for merges would be as large as the one segment with all rows.
#[test]
fn the_reserve_does_not_double_a_small_store() {
    check(3500, 3500);
}

#[test]
fn a_queue_reads_back_only_the_segments_with_jobs() {
    let (world, store) = World::opened(options(MIB));
    let jobs = store.map::<u32, Vec<u8>>("jobs").unwrap();
    // Another table has a dead row in a data file, and the queue has jobs there that will die.
    let other = store.map::<u32, Vec<u8>>("other").unwrap();
    (0..700).for_each(|key| other.put(&key, &[1; 1000]).unwrap());
    store.rotate().unwrap();
    (0..10).for_each(|n| jobs.put(&n, &[1; 1000]).unwrap());
    store.rotate().and_then(|()| store.checkpoint()).unwrap();
    other.put(&0, &[2; 1000]).unwrap();
    for n in 10..40_000 {
        jobs.put(&n, &[1; 1000]).unwrap();
        assert_eq!(jobs.pop_first().unwrap().unwrap().0, n - 10);
        if n % 100 == 0 {
            store.poll().unwrap();
        }
    }
    store.sync().unwrap();
    let stats = &store.stats().unwrap().shards[0];
    assert!(stats.merge_bytes_read < stats.flushed_bytes / 4, "{stats:?}");
    let store = world.crashed().open();
    let left = store.map::<u32, Vec<u8>>("jobs").unwrap().iter().map(|job| job.unwrap().0);
    assert!(left.eq(39_990..40_000));
}

#[test]
fn a_segment_of_deletes_is_read_while_a_data_file_has_their_rows() {
    let (world, store) = World::opened(options(MIB));
    let map = store.map::<u32, Vec<u8>>("rows").unwrap();
    (0..200).for_each(|key| map.put(&key, &[1; 4000]).unwrap());
    store.rotate().and_then(|()| store.checkpoint()).unwrap();
    map.delete(&7).unwrap();
    store.rotate().and_then(|()| store.checkpoint()).unwrap();
    let store = world.crashed().open();
    let map = store.map::<u32, Vec<u8>>("rows").unwrap();
    assert_eq!((map.get(&7).unwrap(), map.len()), (None, 199));
}

#[test]
fn an_idle_store_keeps_overwritten_rows_for_a_slow_watcher_and_one_that_has_left() {
    let (world, store) = World::opened(options(16 * MIB));
    let map = store.map::<u32, Vec<u8>>("rows").unwrap();
    let watcher = map.watch().start().unwrap();
    let position = watcher.position();
    (0..2000).for_each(|_| map.put(&0, &[1; 4000]).unwrap());
    world.wait(&store, 200);
    drop(watcher);
    world.wait(&store, 200);
    map.watch().from(position).start().unwrap();
    assert!(store.stats().unwrap().shards[0].checkpoints <= 1, "and does not try again and again");
}
