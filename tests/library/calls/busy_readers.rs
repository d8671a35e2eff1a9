//! Far more busy readers than cores do not starve a writer of their rows.

use slotcask::{Durability, Options};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

const READERS: usize = 200;
/// Writes count after this many reads, when all readers are busy. The readers then make three times as many more.
const READS: u64 = 2_000_000;
const READS_AT_ONCE: u64 = 1000;

/// Counts the calls of `write` beside a fixed number of calls of `read`.
fn writes_beside(read: &(dyn Fn() + Sync), write: &dyn Fn()) -> usize {
    // A barrier would let its threads go one by one, each behind all busy readers.
    let (reads, start) = (AtomicU64::new(0), OnceLock::new());
    std::thread::scope(|scope| {
        for _ in 0..READERS {
            scope.spawn(|| {
                start.wait();
                while reads.fetch_add(READS_AT_ONCE, Relaxed) < 4 * READS {
                    (0..READS_AT_ONCE).for_each(|_| read());
                }
            });
        }
        start.set(()).unwrap();
        let progress = std::iter::repeat_with(write).map(|()| reads.load(Relaxed));
        progress.take_while(|reads| *reads < 4 * READS).filter(|reads| *reads >= READS).count()
    })
}

/// Compares the writes to the table 0 beside its readers with those beside readers of the table 1.
fn compare(kind: &str, read: impl Fn(usize) + Sync, write: impl Fn(usize)) {
    (0..2).for_each(&write);
    let beside = |table| writes_beside(&|| read(table), &|| write(0));
    // The scheduler decides, so the worst round counts.
    let (apart, same) = (beside(1), [(); 3].map(|()| beside(0)));
    println!("{kind}: {same:?} writes beside its readers, and {apart} beside others");
    assert!(same.iter().all(|same| *same >= apart / 20), "the readers starve the writer");
}

#[test]
#[ignore = "takes all cores; the part `crowds` of .ci/long runs it"]
fn a_writer_of_a_hot_row_gets_its_share() {
    let directory = tempfile::tempdir().unwrap();
    let store = Options::new()
        .durability(Durability::Buffered)
        .open(directory.path().join("store"))
        .unwrap();
    let maps = ["map 0", "map 1"].map(|name| store.map::<u64, String>(name).unwrap());
    compare("map", |at| drop(maps[at].get(&1).unwrap()), |at| maps[at].put(&1, "on").unwrap());
    let casks = ["cask 0", "cask 1"].map(|name| store.cask(name).unwrap());
    compare(
        "cask",
        |at| drop(casks[at].get("key").unwrap()),
        |at| casks[at].put("key", "on").unwrap(),
    );
    let large = ["large 0", "large 1"].map(|name| store.large_map::<u64, String>(name).unwrap());
    compare("large", |at| drop(large[at].get(&1).unwrap()), |at| large[at].put(&1, "on").unwrap());
}
