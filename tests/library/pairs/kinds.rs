//! Kinds of tables side by side in one store.

use super::sample::{KEYS, Sample, TABLES, key, value, with_table};
use crate::common::assert_says;
use slotcask::{CaskOptions, Error, WriteOptions};
use std::time::Duration;

#[test]
fn all_tables_keep_their_rows_beside_full_caches_through_a_merge_and_a_restart() {
    for mut sample in Sample::both() {
        sample.write();
        sample.store.checkpoint().unwrap();
        sample.store.merge().unwrap();
        sample.assert_rows(&sample.store);
        sample.store.close().unwrap();
        sample.continue_in("store");
    }
}

#[test]
fn one_batch_writes_all_kinds() {
    let mut sample = Sample::new(1, None);
    let mut batch = sample.store.batch();
    for name in TABLES {
        with_table!(sample.store, name, |table| {
            batch.put(&table, key(1), value(1, 99)).unwrap();
        });
    }
    sample.assert_rows(&sample.store);
    batch.commit().unwrap();
    for name in TABLES {
        sample.expected.get_mut(name).unwrap().insert(key(1), (value(1, 99), None));
    }
    sample.store.close().unwrap();
    sample.continue_in("store");
}

#[test]
fn a_batch_spans_several_shards() {
    let mut sample = Sample::new(3, None);
    for name in TABLES {
        let mut batch = sample.store.batch();
        let added = with_table!(sample.store, name, |table| {
            (0..KEYS).try_for_each(|at| batch.put(&table, key(at), value(at, 99)).map(drop))
        });
        added.and_then(|()| batch.commit()).unwrap();
        let rows = (0..KEYS).map(|at| (key(at), (value(at, 99), None)));
        sample.expected.get_mut(name).unwrap().extend(rows);
    }
    sample.assert_rows(&sample.store);
}

#[test]
fn only_a_cask_table_becomes_a_cache() {
    let sample = Sample::new(1, None);
    for name in ["fixed", "large"] {
        let error = sample.store.cask_or_create(name, CaskOptions::new().rows_max(1)).unwrap_err();
        assert_says(&error, &[&format!("is a {name} table, not a cask table")]);
    }
    sample.assert_rows(&sample.store);
}

#[test]
fn a_map_in_a_fixed_table_refuses_the_limits_of_a_cache() {
    let (store, _disk) = crate::common::store(1, 1);
    store.map::<u64, u64>("numbers").unwrap().put(&0, &0).unwrap();
    let cache = store.map_with::<u64, u64>("numbers", CaskOptions::new().rows_max(10));
    let error = cache.map(drop).expect_err("the map would grow beyond its limit");
    assert_says(&error, &["fixed table"]);
}

#[test]
fn a_large_table_refuses_leases() {
    let sample = Sample::new(1, None);
    let lease = sample.store.leases().grant(Duration::from_secs(3600)).unwrap();
    let table = sample.store.open_large("large").unwrap();
    let error = table.put_with(key(1), "leased", &WriteOptions::new().lease(lease)).unwrap_err();
    assert!(matches!(error, Error::Options { .. }), "{error}");
    sample.assert_rows(&sample.store);
}
