//! A migration loses no row to a kill or a power loss, although each shard has its own log.

use super::Kind::{
    self, Cask, Indexed, IndexedLarge, Large, PinnedCask, PinnedLarge, Slots, Unordered,
};
use super::{ROWS, migrate, open};
use crate::common::{Random, crash, with_seeds, world};
use slotcask::{CaskOptions, Durability, WriteOptions};
use slotcask_io::SimDisk;

const KINDS: [Kind; 8] =
    [Slots, Unordered, Cask, PinnedCask, Large, PinnedLarge, Indexed, IndexedLarge];

fn all_pairs(seed: u64, shards: u32, create: fn(&SimDisk, u32) -> slotcask::Store) {
    let mut random = Random(seed);
    for from in KINDS {
        let first = world(seed).1;
        from.fill(&create(&first, shards));
        for to in KINDS {
            println!("{from:?} to {to:?}");
            let mut disk = first.fork();
            to.open(&open(&disk, shards), "new").unwrap();
            for round in 1.. {
                let store = open(&disk, shards);
                let calls = random.below(u64::from(shards) * 16 * round);
                disk.stop_after(disk.io_count() + calls);
                let migrated = migrate(&store, (from, to), u32::MAX).and_then(|_| store.sync());
                disk = [crash, SimDisk::after_kill][random.below(2) as usize](&disk);
                if migrated.is_ok() {
                    break;
                }
                assert!(round < 50, "{migrated:?}");
            }
            let store = open(&disk, shards);
            assert!(store.is_migrated("001").unwrap());
            to.check(&store, "new");
        }
    }
}

#[test]
fn rows_move_between_all_kinds_on_one_shard() {
    with_seeds(1, |seed| all_pairs(seed, 1, open));
}

#[test]
fn rows_move_between_all_kinds_on_four_shards() {
    with_seeds(1, |seed| all_pairs(seed, 4, open));
}

#[test]
fn rows_move_between_all_kinds_on_four_shards_without_waves() {
    with_seeds(1, |seed| all_pairs(seed, 4, super::open_independent));
}

#[test]
fn a_sync_of_one_shard_never_puts_the_progress_ahead_of_the_rows() {
    let first = world(1).1;
    Slots.fill(&open(&first, 4));
    for to in [Large, PinnedCask, Indexed] {
        for (shard, calls) in [(0, 550), (0, ROWS), (2, 300), (2, ROWS)] {
            let disk = first.fork();
            let store = open(&disk, 4);
            let other =
                store.map_with::<u8, u8>("other", CaskOptions::new().pinned(shard)).unwrap();
            assert_eq!(migrate(&store, (Slots, to), calls).is_ok(), calls == ROWS);
            other.put_with(&0, &0, &WriteOptions::new().durability(Durability::Sync)).unwrap();
            let store = open(&crash(&disk), 4);
            assert_eq!(migrate(&store, (Slots, to), u32::MAX).unwrap(), calls != ROWS);
            to.check(&store, "new");
        }
    }
}

#[test]
fn the_new_rows_are_durable_before_a_program_can_drop_the_old_map() {
    let first = world(1).1;
    // With waves, the drop cannot survive without the rows.
    Indexed.fill(&super::open_independent(&first, 4));
    let disk = first.fork();
    let store = open(&disk, 4);
    migrate(&store, (Indexed, Indexed), u32::MAX).unwrap();
    // Recovery completes a drop that any one shard has logged, so nothing may be left to sync.
    Indexed.check(&open(&crash(&disk), 4), "new");
}
