//! A get from a unique index finds a key that writers move between rows, and only in the row that has it.

use super::shared::until;
#[cfg(feature = "replication")]
use crate::common::copies::{follow_to_end, lead};
use slotcask::backing::Backing;
use slotcask::{Durability, Index, IndexedMap, Options, Result, Store};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

const SEATS: u64 = 4;
const SEAT: Index<u64, u64> = Index::unique("seat", 1, |seat| vec![*seat]);

fn open(shards: u32) -> (Store, tempfile::TempDir) {
    let (dir, options) = (tempfile::tempdir().unwrap(), Options::new().shards(shards));
    (options.durability(Durability::Buffered).open(dir.path().join("store")).unwrap(), dir)
}

/// Passes each seat on to a new row, again and again, while `read` runs. Every other old row stays, with another seat.
macro_rules! pass_seats {
    ($store:expr, $map:expr, $read:expr) => {{
        let is_over = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let reader = scope.spawn(|| {
                until("the index", || $read.by(&SEAT).get(&0).is_ok());
                look_up($read, &is_over)
            });
            let passed = (0..3000).try_for_each(|row: u64| {
                $store.transact(|tx| {
                    match row / SEATS % 2 {
                        0 => tx.delete($map, &row)?,
                        _ => tx.put($map, &row, &(SEATS + row))?,
                    }
                    tx.put($map, &(row + SEATS), &(row % SEATS))
                })
            });
            is_over.store(true, Relaxed);
            passed.and(reader.join().unwrap())
        })
    }};
}

fn look_up<R: Backing>(map: &IndexedMap<u64, u64, R>, is_over: &AtomicBool) -> Result<()> {
    let mut owners = [0; SEATS as usize];
    for seat in (0..SEATS).cycle().take_while(|_| !is_over.load(Relaxed)) {
        let (row, found) = map.by(&SEAT).get(&seat).unwrap().expect("a row has the seat");
        assert_eq!((found, row % SEATS), (seat, seat));
        assert!(std::mem::replace(&mut owners[seat as usize], row) <= row, "an earlier owner");
        assert_eq!(map.by(&SEAT).get(&(u64::MAX - seat)).unwrap(), None);
    }
    Ok(())
}

#[test]
fn a_key_that_moves_between_rows_is_always_found() -> Result<()> {
    let rows = Vec::from_iter((0..SEATS).map(|seat| (seat, seat)));
    for shards in [1, 4] {
        let (store, _dir) = open(shards);
        let map = store.indexed_map::<u64, u64>("map", &[&SEAT])?;
        map.put_many(&rows).and_then(|()| map.build_indexes())?;
        pass_seats!(store, &map, &map)?;
        let large = store.indexed_large_map::<u64, u64>("large", &[&SEAT])?;
        large.put_many(&rows).and_then(|()| large.build_indexes())?;
        pass_seats!(store, &large, &large)?;
    }
    Ok(())
}

#[cfg(feature = "replication")]
#[test]
fn a_follower_always_finds_a_key_that_moves() -> Result<()> {
    let (store, dir) = open(4);
    let map = store.indexed_map::<u64, u64>("map", &[&SEAT])?;
    (0..SEATS).try_for_each(|seat| map.put(&seat, &seat))?;
    map.build_indexes()?;
    let leader = lead(&store);
    let follower = follow_to_end(dir.path().join("copy"), &leader, Options::new());
    let copy = follower.store().unwrap().indexed_map::<u64, u64>("map", &[&SEAT])?;
    pass_seats!(store, &map, &copy)
}

#[test]
fn a_key_that_is_too_long_for_an_entry_is_missing() -> Result<()> {
    const TEXT: Index<String, String> = Index::unique("text", 1, |text| vec![text.clone()]);
    let ((store, _dir), long) = (open(1), "x".repeat(1 << 17));
    let map = store.indexed_map::<u64, String>("map", &[&TEXT])?;
    let large = store.indexed_large_map::<u64, String>("large", &[&TEXT])?;
    map.build_indexes().and_then(|()| large.build_indexes())?;
    assert_eq!((map.by(&TEXT).get(&long)?, large.by(&TEXT).get(&long)?), (None, None));
    Ok(())
}
