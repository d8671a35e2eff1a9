//! Expired rows cost nothing once they are removed: their keys leave the trees, and a quiet store frees their memory and
//! their disk space.

use crate::common::{World, crash, crash_keeping_all, moments_during, tiny, ttl};
use slotcask::{CaskOptions, Durability, Options, Store, TableOptions, WriteOptions};

fn options() -> Options {
    tiny(1).segment_size(4 << 20).log_size(32 << 20).value_cache(0).durability(Durability::Buffered)
}

fn key(number: u32) -> [u8; 4] {
    number.swap_bytes().to_le_bytes()
}

fn memory(store: &Store) -> u64 {
    store.tables().unwrap().iter().find(|table| table.name == "t").unwrap().memory_bytes
}

#[test]
fn few_expired_keys_leave_the_tree_even_beside_a_snapshot() {
    let (world, store) = World::opened(options());
    let table = store.create_cask("t", &CaskOptions::new().ordered(true)).unwrap();
    let long = |number| [&key(number)[..], &[0; 200]].concat();
    (1000..10_000).for_each(|number| table.put(long(number), [1]).unwrap());
    let lasting = memory(&store);
    (0..1000).for_each(|number| table.put_with(long(number), [2], &ttl(1)).unwrap());
    let (all, snapshot) = (memory(&store), store.snapshot().unwrap());
    world.wait(&store, 3);
    assert_eq!(table.len(), 9000);
    assert!(memory(&store) < lasting + (all - lasting) / 4, "the pages still hold the keys");
    assert_eq!(table.first().unwrap(), Some((long(1000), vec![1])));
    let seen = table.at(&snapshot).scan().unwrap().map(|pair| pair.unwrap().0);
    assert!(seen.eq((0..10_000).map(long)), "the snapshot is older than the expiry");
}

/// Calls `$body` with the table of each kind. `$open` opens that table in a store.
macro_rules! for_each_kind {
    (|$open:ident| $body:block) => {
        for ordered in [false, true] {
            let options = TableOptions::fixed(4, 100).ordered(ordered).deadlines(true);
            let $open = |store: &Store| store.table_or_create("t", &options).unwrap();
            $body
            let options = CaskOptions::new().ordered(ordered);
            let $open = |store: &Store| store.cask_or_create("t", &options).unwrap();
            $body
        }
    };
}

#[test]
fn a_quiet_store_frees_the_space_of_expired_rows() {
    const ROWS: u32 = 60_000;
    for_each_kind!(|open| {
        for reopens in [false, true] {
            let (world, mut store) = World::opened(options());
            let mut table = open(&store);
            (0..10).for_each(|number| table.put(key(number), [1; 100]).unwrap());
            (10..ROWS).for_each(|number| table.put_with(key(number), [2; 100], &ttl(1)).unwrap());
            store.checkpoint().unwrap();
            let full = memory(&store);
            assert!(world.size() > 8 << 20);
            world.wait(&store, 3);
            if reopens {
                store.close().unwrap();
                drop((table, store));
                store = world.open();
                table = open(&store);
            }
            world.wait(&store, 5);
            assert_eq!(table.len(), 10);
            assert!(world.size() < 2 << 20, "{:?}", world.disk.files());
            assert!(memory(&store) < full / 4 + (1 << 20), "{} of {full}", memory(&store));
            // The table grows again, and no crash brings an expired row back.
            (ROWS..ROWS + 2000).for_each(|number| table.put(key(number), [3; 100]).unwrap());
            store.sync().unwrap();
            let mut disks = vec![crash(&world.disk), crash_keeping_all(&world.disk)];
            store.checkpoint().unwrap();
            disks.push(crash(&world.disk));
            for disk in disks {
                let store = world.on(disk).open();
                let mut keys: Vec<_> = open(&store).iter().map(|pair| pair.unwrap().0).collect();
                keys.sort_unstable();
                assert!(keys.into_iter().eq((0..10).chain(ROWS..ROWS + 2000).map(key)));
                assert_eq!(open(&store).len(), 2010);
            }
        }
    });
}

#[test]
fn a_keydir_shrinks_after_its_rows_have_expired() {
    let (world, store) = World::opened(options());
    let table = store.create_cask("t", &CaskOptions::new()).unwrap();
    for number in 0..120_000 {
        let options = if number % 10 == 0 { WriteOptions::new() } else { ttl(1) };
        table.put_with(key(number), [], &options).unwrap();
    }
    assert!(memory(&store) > 4 << 20);
    world.wait(&store, 5);
    assert!(memory(&store) < 1 << 20, "{} bytes", memory(&store));
    // The keydir grows into the released memory again.
    (120_000..230_000).for_each(|number| table.put(key(number), []).unwrap());
    for number in 0..230_000 {
        assert_eq!(table.contains(key(number)).unwrap(), number % 10 == 0 || number >= 120_000);
    }
}

#[test]
fn a_fixed_table_survives_a_crash_at_each_step_of_shrinking() {
    let (world, store) = World::opened(options());
    let options = TableOptions::fixed(4, 1000).deadlines(true);
    let table = store.create_table("t", &options).unwrap();
    (0..10).for_each(|number| table.put(key(number), [1; 1000]).unwrap());
    (10..3000).for_each(|number| table.put_with(key(number), [2; 1000], &ttl(1)).unwrap());
    store.checkpoint().unwrap();
    let steps = moments_during(&world.disk, || {
        world.wait(&store, 6);
        assert!(world.size() < 2 << 20, "{:?}", world.disk.files());
        (3000..3020).for_each(|number| table.put(key(number), [1; 1000]).unwrap());
        store.checkpoint().unwrap();
    });
    assert!(steps.len() > 10);
    for (number, disk) in steps.iter().enumerate() {
        let disk = if number % 2 == 0 { crash(disk) } else { crash_keeping_all(disk) };
        let store = world.on(disk).open();
        let table = store.open_table("t").unwrap();
        let mut keys: Vec<_> = table.iter().map(|pair| pair.unwrap().0).collect();
        keys.sort_unstable();
        let expected = (0..10).chain(3000..3020).take(keys.len().max(10));
        assert!(keys.into_iter().eq(expected.map(key)), "step {number}");
    }
}

#[cfg(feature = "replication")]
#[test]
fn followers_get_a_minute_to_read_each_record() {
    use slotcask_replication::store::LeaderStore;

    let (world, store) = World::opened(options());
    let leader = slotcask::parts::ReplicaReader::new(&store).unwrap();
    let table = store.cask("t").unwrap();
    (0..6000).for_each(|number| table.put_with(key(number), [2; 1000], &ttl(1)).unwrap());
    let mut ends = Vec::new();
    for second in 0..80 {
        table.put(key(u32::MAX), [1]).unwrap();
        world.wait(&store, 1);
        ends.push(leader.kept(0).end);
        let read = usize::checked_sub(second, 58).map_or(0, |before| ends[before]);
        assert!(leader.kept(0).oldest <= read, "{:?} after {second} s", leader.kept(0));
    }
    assert!(world.size() < 3 << 20, "{:?}", world.disk.files());
}

#[cfg(feature = "replication")]
#[test]
fn a_followed_store_on_a_full_disk_removes_expired_rows_without_a_write() {
    use slotcask_io::{SimDisk, SimOptions};
    let disk = SimDisk::new(SimOptions { capacity_bytes: Some(24 << 20), ..SimOptions::default() });
    let world = World::new(options()).on(disk);
    let store = world.open();
    let _leader = slotcask::parts::ReplicaReader::new(&store).unwrap();
    let table = store.cask("t").unwrap();
    // A followed store logs whole keys, so these removals need more than the room that is kept for deletes.
    let put = |number| table.put_with([&key(number)[..], &[0; 500]].concat(), [2; 500], &ttl(1));
    let refusal = (0..).find_map(|number| put(number).err());
    assert!(matches!(refusal, Some(slotcask::Error::DiskFull { .. })), "{refusal:?}");
    world.wait(&store, 15);
    assert_eq!(table.len(), 0);
    world.wait(&store, 70);
    assert!(world.size() < 12 << 20, "{:?}", world.disk.files());
}
