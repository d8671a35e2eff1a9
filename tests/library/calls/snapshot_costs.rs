//! Snapshots and loops last while memory and disk have room, and do not pay for rows that they cannot see.

use crate::common::{ROOT, assert_says, b, seal, table, tiny};
use slotcask::{CaskTable, Durability, Error, Options, Result, Store};
use slotcask_io::sim::{OpFilter, OpKind, env_of};
use slotcask_io::{Disk, SimDisk, SimOptions};

fn open(options: Options, capacity_bytes: Option<u64>) -> (Store, SimDisk) {
    let disk = SimDisk::new(SimOptions { capacity_bytes, ..SimOptions::default() });
    let options = options.durability(Durability::Buffered).value_cache(0);
    (options.open_in(env_of(1, &disk), ROOT).unwrap(), disk)
}

#[test]
fn a_loop_that_moves_its_rows_sees_each_once_and_keeps_none_of_them() {
    let (store, _disk) = open(tiny(1).snapshot_size(4 << 10), None);
    let (numbers, texts) =
        (store.map::<u64, u64>("n").unwrap(), store.map::<u64, String>("t").unwrap());
    for key in 0..500 {
        numbers.put(&key, &key).unwrap();
        texts.put(&(key + 500), "text").unwrap();
    }
    let up = numbers.iter().take(1000).map(|pair| {
        let (key, value) = pair?;
        numbers.remove(&key)?;
        numbers.put(&(key + 500), &value).map(|()| key)
    });
    assert!(up.collect::<Result<Vec<_>>>().unwrap().into_iter().eq(0..500));
    let down = texts.iter().descending().take(501).map(|pair| {
        let (key, value) = pair?;
        texts.remove(&key)?;
        texts.put(&(key - 500), &value).map(|()| key)
    });
    assert!(down.collect::<Result<Vec<_>>>().unwrap().into_iter().eq((500..1000).rev()));
}

#[test]
fn a_loop_whose_rows_are_gone_fails_and_a_loop_over_another_table_continues() {
    let (store, _disk) = open(tiny(2).snapshot_size(4 << 10), None);
    let (quiet, fixed, cask) = (table(&store, "q"), table(&store, "f"), store.cask("c").unwrap());
    let map = store.map::<u64, u64>("m").unwrap();
    let write = || {
        for key in 0..400 {
            fixed.put(b(key), b(key)).unwrap();
            cask.put(b(key), b(key)).unwrap();
            map.put(&key, &key).unwrap();
        }
    };
    write();
    quiet.put(b(1), b(1)).unwrap();
    let oldest = quiet.iter();
    let mut loops: [Box<dyn Iterator<Item = Result<()>>>; 3] = [
        Box::new(fixed.iter().map(|pair| pair.map(drop))),
        Box::new(cask.iter().map(|pair| pair.map(drop))),
        Box::new(map.iter().map(|pair| pair.map(drop))),
    ];
    loops.iter_mut().for_each(|pairs| pairs.next().unwrap().unwrap());
    let mut records = cask.iter();
    write();
    for _ in 0..3 {
        assert!(matches!(records.next_record(), Err(Error::SnapshotOver { .. })));
    }
    for pairs in loops {
        let errors: Vec<Error> = pairs.filter_map(Result::err).collect();
        assert_eq!(errors.len(), 1);
        assert_says(&errors[0], &["snapshot_size"]);
    }
    assert_eq!(oldest.collect::<Result<Vec<_>>>().unwrap().len(), 1);
}

#[test]
fn a_loop_that_began_inside_an_update_ends_with_it() {
    let (store, _disk) = open(tiny(1), None);
    let fixed = table(&store, "f");
    (0..3).for_each(|key| fixed.put(b(key), b(key)).unwrap());
    let mut loops = None;
    let updated = fixed.update(b(0), |_| {
        let mut begun = fixed.iter();
        begun.next().unwrap().unwrap();
        loops = Some((begun, fixed.iter()));
        Some(b(9).to_vec())
    });
    updated.unwrap();
    let (mut begun, unread) = loops.unwrap();
    assert_says(&begun.next().unwrap().unwrap_err(), &["inside an update"]);
    assert_eq!(unread.map(Result::unwrap).count(), 3);
}

/// Writes 40 rows of 2 KB, and merges the files.
fn rewrite(store: &Store, cask: &CaskTable, round: u8) {
    (0..40).for_each(|key| cask.put(b(key), [round; 2000]).unwrap());
    seal(store);
    store.merge().unwrap();
}

#[test]
fn held_files_do_not_count_against_the_limit_of_memory() {
    let (store, _disk) = open(tiny(1).snapshot_size(16 << 10), None);
    let cask = store.cask("c").unwrap();
    rewrite(&store, &cask, 0);
    let snapshot = store.snapshot().unwrap();
    rewrite(&store, &cask, 1);
    assert!((0..40).all(|key| cask.at(&snapshot).get(b(key)).unwrap() == Some(vec![0; 2000])));
    assert!(store.stats().unwrap().snapshots.bytes > 64 << 10);
}

#[test]
fn a_snapshot_that_holds_files_ends_when_the_disk_runs_short() {
    let (store, disk) = open(tiny(1), Some(2 << 20));
    let cask = store.cask("c").unwrap();
    rewrite(&store, &cask, 0);
    let old = cask.at(&store.snapshot().unwrap());
    rewrite(&store, &cask, 1);
    let new = cask.at(&store.snapshot().unwrap());
    store.poll().unwrap();
    assert!(old.get(b(0)).is_ok());
    // Another program fills the disk.
    let free = disk.free_bytes(ROOT.as_ref()).unwrap();
    slotcask_io::hold(&disk, "/other".as_ref(), free - (32 << 10)).unwrap();
    store.poll().unwrap();
    assert_says(&old.len().unwrap_err(), &["disk", "free some space"]);
    assert_eq!(new.get(b(0)).unwrap(), Some(vec![1; 2000]));
}

#[test]
fn reads_at_a_snapshot_do_not_read_newer_rows() {
    let (store, disk) = open(tiny(1), None);
    let events = store.map::<u64, String>("events").unwrap();
    let cask = store.cask("c").unwrap();
    let old = [3000, 3001, 6000, 6001];
    for key in old {
        events.put(&key, "old").unwrap();
        cask.put(b(key), "old").unwrap();
    }
    let snapshot = store.snapshot().unwrap();
    for key in (0..9000).filter(|key| !old.contains(key)) {
        events.put(&key, "new").unwrap();
    }
    events.remove(&3001).unwrap();
    events.put(&3001, "again").unwrap();
    store.checkpoint().unwrap();
    let (view, reads) = (events.at(&snapshot), || disk.op_count(OpFilter::Kind(OpKind::Read)));
    let before = reads();
    assert_eq!((view.first().unwrap().unwrap().0, view.last().unwrap().unwrap().0), (3000, 6001));
    assert_eq!(view.iter().map(|pair| pair.unwrap().0).collect::<Vec<_>>(), old);
    // The first few new keys are in no gap, and a merge has put them into one file with the old keys.
    assert!(reads() - before <= 40, "{} reads", reads() - before);

    (10_000..14_000).for_each(|key| cask.put(b(key), "new").unwrap());
    store.sync().unwrap();
    let before = reads();
    assert_eq!(cask.at(&snapshot).iter().map(Result::unwrap).count(), 4);
    assert!(reads() - before <= 4, "{} reads", reads() - before);
}

#[test]
fn closing_a_snapshot_keeps_the_first_removal_of_a_key_that_a_loop_has_passed() {
    let (store, _disk) = open(tiny(1), None);
    let map = store.map::<u64, u64>("m").unwrap();
    (0..3).for_each(|key| map.put(&key, &7).unwrap());
    let oldest = store.snapshot().unwrap();
    let mut pairs = map.iter();
    pairs.next().unwrap().unwrap();
    // The loop's view records the removal. Another key takes the slot, so the key returns to a different one.
    map.remove(&0).unwrap();
    map.put(&9, &9).unwrap();
    map.put(&0, &8).unwrap();
    pairs.next().unwrap().unwrap();
    let newest = store.snapshot().unwrap();
    map.remove(&0).unwrap();
    drop(newest);
    assert_eq!(map.at(&oldest).get(&0).unwrap(), Some(7));
    assert_eq!(map.at(&oldest).iter().count(), 3);
}
