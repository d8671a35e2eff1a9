//! A store has more tables of each kind than its process has descriptors.

use crate::alone::alone_after;
use slotcask::{Durability, Index, Options, Retry, Store};

const TENANTS: u64 = 40;
/// A fixed table with this many rows has files on both shards.
const FIXED_ROWS: u64 = 100;
const LENGTH: Index<String, u64> = Index::new("length", 1, |text| vec![text.len() as u64]);

/// Adds rows to all tables, after it has counted those of the earlier rounds.
fn visit(store: &Store, round: u64) {
    for tenant in 0..TENANTS {
        let name = |kind| format!("{kind}-{tenant}");
        let numbers = store.map::<u64, u64>(&name("numbers")).unwrap();
        let texts = store.map::<u64, String>(&name("texts")).unwrap();
        let large = store.large_map::<u64, String>(&name("large")).unwrap();
        let indexed = store.indexed_map::<u64, String>(&name("indexed"), &[&LENGTH]).unwrap();
        let both = store.indexed_large_map::<u64, String>(&name("both"), &[&LENGTH]).unwrap();
        let queue = store.queue::<u64>(&name("queue"), Retry::attempts(3)).unwrap();
        indexed.build_indexes().unwrap();
        both.build_indexes().unwrap();
        assert_eq!(numbers.len(), round * FIXED_ROWS);
        let entries = [indexed.verify_indexes(), both.verify_indexes(), large.len(), queue.len()];
        assert_eq!((texts.len(), entries.map(Result::unwrap)), (round, [round; 4]));
        (0..FIXED_ROWS).for_each(|row| numbers.put(&(round * FIXED_ROWS + row), &tenant).unwrap());
        texts.put(&round, "text").unwrap();
        large.put(&round, "text").unwrap();
        indexed.put(&round, "text").unwrap();
        both.put(&round, "text").unwrap();
        queue.push(&round).unwrap();
    }
}

#[test]
fn tables_are_more_than_descriptors() {
    alone_after("ulimit -n 64", || {
        let dir = tempfile::tempdir().unwrap();
        let options =
            Options::new().shards(2).torn_page_protection(true).durability(Durability::Buffered);
        let (root, backup) = (dir.path().join("store"), dir.path().join("backup"));
        let store = options.clone().open(&root).unwrap();
        for round in 0..2 {
            visit(&store, round);
            store.checkpoint().unwrap();
        }
        assert!(store.merge().unwrap());
        assert!(store.scrub().unwrap().pages >= 2 * TENANTS);
        store.backup(&backup).unwrap();
        store.close().unwrap();
        for root in [root, backup] {
            let store = options.clone().adopt_copy(true).open(root).unwrap();
            visit(&store, 2);
            store.close().unwrap();
        }
    });
}

#[test]
#[expect(clippy::disallowed_methods, reason = "descriptors of the process are held by real files")]
fn a_checkpoint_without_descriptors_can_be_repeated() {
    alone_after("ulimit -n 64", || {
        let dir = tempfile::tempdir().unwrap();
        let options = Options::new().shards(1).background(false).durability(Durability::Buffered);
        let store = options.clone().open(dir.path()).unwrap();
        let numbers = store.map::<u64, u64>("numbers").unwrap();
        (0..FIXED_ROWS).for_each(|row| numbers.put(&row, &0).unwrap());
        store.checkpoint().unwrap();
        numbers.put(&0, &1).unwrap();
        let held: Vec<_> = std::iter::from_fn(|| std::fs::File::open("/dev/null").ok()).collect();
        for refused in [store.checkpoint().unwrap_err(), store.scrub().unwrap_err()] {
            assert!(refused.is_out_of_resources(), "{refused}");
        }
        numbers.put(&1, &1).unwrap();
        drop(held);
        assert_eq!(store.scrub().unwrap().damaged, 0);
        store.close().unwrap();
        let numbers = options.open(dir.path()).unwrap().map::<u64, u64>("numbers").unwrap();
        assert_eq!(numbers.get_many(&[0, 1, 2]).unwrap(), [Some(1), Some(1), Some(0)]);
    });
}
