//! Readers that take no shard lock still see each batch whole, and their handles still keep the store open.

use crate::common::{ROOT, real_store, table, tiny, world};
use slotcask::{CaskOptions, Durability, Error, Options, Result, Store, Transaction, WriteOptions};
use slotcask_io::SimDisk;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// Rows that a batch writes between those that the readers compare, so that readers often fall into a batch.
const BETWEEN: u64 = 20;

#[test]
fn transactions_and_large_ranges_never_see_a_part_of_a_batch() {
    let (_dir, store) = real_store(Options::new().durability(Durability::Buffered));
    let (fixed, large) = (table(&store, "fixed"), store.large("large").unwrap());
    let cask = store.create_cask("cask", &CaskOptions::new().ordered(true)).unwrap();
    let key = |number: u64| number.to_le_bytes();
    let write = |round: u64| -> Result<()> {
        let (mut batch, value) = (store.batch(), round.to_le_bytes());
        batch.put(&fixed, key(0), value)?;
        (0..BETWEEN).try_for_each(|number| batch.put(&large, key(number), value).map(drop))?;
        batch.put(&cask, key(0), value)?;
        batch.commit()
    };
    let read = |tx: &Transaction| {
        let key = &key(0)[..];
        Ok([tx.get(&fixed, key)?, tx.get(&large, key)?, tx.get(&cask, key)?])
    };
    let check = |values: &[Option<Vec<u8>>]| {
        assert!(values.iter().all(|value| *value == values[0]), "{values:?}");
    };
    let read_all = || -> Result<()> {
        store.transact(|tx| read(tx).inspect(|values| check(values)))?;
        let tx = store.begin(&WriteOptions::new())?;
        let values = read(&tx)?;
        if store.commit(tx)? {
            check(&values);
        }
        let rows = large.scan()?.map(|row| Ok(Some(row?.1)));
        check(&rows.collect::<Result<Vec<_>>>()?);
        Ok(())
    };
    write(0).unwrap();
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                while !is_done.load(Relaxed) {
                    read_all().unwrap();
                }
            });
        }
        let written = (1..3000).try_for_each(write);
        is_done.store(true, Relaxed);
        written.unwrap();
    });
}

#[test]
fn a_range_or_transaction_of_an_ended_thread_keeps_the_store_open_until_it_is_dropped() {
    for is_range_last in [false, true] {
        let (env, _disk) = world(1);
        let open = || tiny(1).lock_timeout(std::time::Duration::ZERO).open_in(env.clone(), ROOT);
        let store = open().unwrap();
        let cask = store.create_cask("cask", &CaskOptions::new().ordered(true)).unwrap();
        cask.put("key", "value").unwrap();
        let begin = || (cask.scan().unwrap(), store.begin(&WriteOptions::new()).unwrap());
        drop(begin());
        let (range, tx) = std::thread::scope(|scope| scope.spawn(begin).join().unwrap());
        drop((store, cask));
        let last = (is_range_last.then_some(range), (!is_range_last).then_some(tx));
        assert!(
            matches!(open(), Err(Error::Locked { .. })),
            "the last handle keeps the store open"
        );
        drop(last);
        assert_eq!(open().unwrap().cask("cask").unwrap().get("key").unwrap().unwrap(), b"value");
    }
}

#[test]
fn a_read_of_a_missing_key_conflicts_with_a_put_under_the_tables_new_name() {
    let (store, _disk) = crate::common::store(1, 1);
    let (old, other, key) = (table(&store, "old"), table(&store, "other"), [7_u8; 8]);
    let tx = store.begin(&WriteOptions::new()).unwrap();
    assert_eq!(tx.get(&old, &key[..]).unwrap(), None);
    store.rename_table("old", "new").unwrap();
    let mut batch = store.batch();
    batch.put(&store.open_table("new").unwrap(), key, key).unwrap().put(&other, key, key).unwrap();
    batch.commit().unwrap();
    assert!(tx.get(&other, &key[..]).unwrap().is_some());
    assert!(!store.commit(tx).unwrap(), "it has seen half of the batch");
}

/// Expects a conflict of `tx` at the first call of the disk after the log has passed `sequence`.
fn commit_after(sequence: u64, tx: Transaction, store: Store, disk: SimDisk) {
    disk.clone().pause_at(disk.calls(), move || {
        if store.accepted(0).unwrap().sequence() == sequence {
            return commit_after(sequence, tx, store, disk);
        }
        assert!(!store.commit(tx).unwrap(), "it has read a row that is gone");
    });
}

#[test]
fn no_write_that_depends_on_a_table_is_logged_after_its_drop() {
    let (store, disk) = crate::common::store(1, 1);
    let (read, written, key) = (table(&store, "read"), table(&store, "written"), [7_u8; 8]);
    read.put(key, key).unwrap();
    let tx = store.begin(&WriteOptions::new().durability(Durability::Buffered)).unwrap();
    let value = tx.get(&read, &key[..]).unwrap().unwrap();
    tx.put(&written, &key[..], &value[..]).unwrap();
    commit_after(store.accepted(0).unwrap().sequence(), tx, store.clone(), disk.clone());
    store.drop_table("read").unwrap();
    assert!(!disk.unpause());
    assert_eq!(written.get(key).unwrap(), None);
}
