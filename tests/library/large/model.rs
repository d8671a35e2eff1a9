//! A case that the random workloads of `models::tables` do not meet.

use crate::common::{ROOT, tiny, world};
use crate::planted;
use slotcask::WriteOptions;

/// Random workloads rarely clear a range while nothing else changes a transaction's read.
#[test]
fn a_commit_fails_if_a_cleared_range_covers_its_read() {
    for (cleared, may_commit) in [("a".."c", false), ("c".."e", true)] {
        let store = tiny(1).open_in(world(1).0, ROOT).unwrap();
        let (table, key) = (store.large("t").unwrap(), b"b".to_vec());
        table.put(&key, "old").unwrap();
        let transaction = store.begin(&WriteOptions::new()).unwrap();
        let value = transaction.get(&table, &key).unwrap().unwrap();
        transaction.put(&table, &key, &value).unwrap();
        table.clear_range(cleared).unwrap();
        assert_eq!(store.commit(transaction).unwrap(), may_commit);
    }
}

planted::searches! {
    a_commit_fails_if_a_cleared_range_covers_its_read {
        "check_forgets_marks" => "left: true",
    }
}
