//! A `FixedMap` knows the types of its numbers, and shares its rows with transactions and with its `Map`.

#[cfg(feature = "replication")]
use crate::common::copies::{follow_to_end, lead};
use crate::common::{ROOT, assert_says, crash, reopen, store, tiny, world};
use slotcask::{
    Error, FixedMap, Index, IndexedMap, PlainKey, Result, Store, TableOptions, WriteOptions, tools,
};

#[track_caller]
fn refuses_floats(store: &Store, name: &str) {
    let error = store.fixed_map::<u32, f64>(name).unwrap_err();
    assert!(matches!(error, Error::SchemaMismatch { .. }), "{error}");
    assert_says(&error, &[name, "values of u64, not f64"]);
    assert_eq!(store.fixed_map::<u32, u64>(name).unwrap().get(&7).unwrap(), Some(995));
}

#[test]
fn other_numbers_are_refused_but_bytes_and_structs_are_not() -> Result<()> {
    let (store, _disk) = store(1, 1);
    store.fixed_map::<u32, u64>("prices")?.put(&7, &995)?;
    refuses_floats(&store, "prices");
    assert_says(&store.fixed_map::<i32, u64>("prices").unwrap_err(), &["keys of u32, not i32"]);
    assert_says(&store.fixed_map::<u32, [[u16; 2]; 2]>("prices").unwrap_err(), &["not u16"]);
    store.fixed_map::<[u8; 4], usize>("prices")?;
    store.fixed_map::<u32, zerocopy::little_endian::U64>("prices")?;
    FixedMap::<u32, f64>::of(store.open_table("prices")?)?;
    assert_eq!((store.tables()?.len(), store.map_types("prices")?), (1, None));
    store.drop_table("prices")?;
    store.fixed_map::<u32, f64>("prices").map(drop)
}

#[test]
fn a_wrong_opening_of_rows_without_a_record_locks_nobody_out() -> Result<()> {
    let (store, _disk) = store(1, 1);
    store.create_table("old", TableOptions::fixed(4, 8))?.put([0; 4], [0; 8])?;
    store.fixed_map::<u32, f64>("old")?;
    store.fixed_map::<u32, u64>("old").map(drop)
}

#[test]
fn the_types_are_as_durable_as_the_first_row() -> Result<()> {
    for shards in 1..=4 {
        let (store, disk) = store(1, shards);
        store.fixed_map::<u32, u64>("prices")?.put(&7, &995)?;
        refuses_floats(&reopen(&crash(&disk), shards)?, "prices");
    }
    Ok(())
}

#[test]
fn the_types_follow_a_rename_and_a_reshard_into_a_read_only_store() -> Result<()> {
    let (env, _disk) = world(1);
    let store = tiny(1).open_in(env.clone(), ROOT)?;
    store.fixed_map::<u32, f64>("prices")?;
    store.fixed_map::<u32, u64>("import")?.put(&7, &995)?;
    store.create_table("empty", TableOptions::fixed(4, 8))?;
    store.rename_table("import", "prices")?;
    refuses_floats(&store, "prices");
    store.close()?;
    let report = tools::reshard(&env, ROOT.as_ref(), "/copy".as_ref(), 2)?;
    assert_eq!((report.tables, report.rows), (2, 1));
    let copy = slotcask::Options::new().read_only(true).open_in(env, "/copy")?;
    refuses_floats(&copy, "prices");
    copy.fixed_map::<u32, f64>("empty").map(drop)
}

#[cfg(feature = "replication")]
#[test]
fn followers_and_backups_have_the_types() -> Result<()> {
    let (store, dir) = super::open();
    store.fixed_map::<u32, u64>("prices")?.put(&7, &995)?;
    store.backup(dir.path().join("backup"))?;
    refuses_floats(&Store::open(dir.path().join("backup"))?, "prices");
    let leader = lead(&store);
    let follower = follow_to_end(dir.path().join("copy"), &leader, slotcask::Options::new());
    refuses_floats(&follower.store().unwrap(), "prices");
    Ok(())
}

#[test]
fn transactions_and_maps_use_the_bytes_of_the_fixed_map() -> Result<()> {
    let (store, _disk) = store(1, 1);
    store.create_table("prices", TableOptions::fixed(4, 8).ordered(true))?;
    let prices = store.fixed_map::<i32, u64>("prices")?;
    prices.put_many(&[(1, 10), (2, 20), (3, 30), (256, 40)])?;
    // In little-endian bytes, 256 sorts before 3.
    let (low, high) = (256, 3);
    let in_range = prices.range(low..high)?.collect::<Result<Vec<_>>>()?;
    store.transact(|tx| {
        assert_eq!((tx.range(&prices, low..high, 9)?, 3), (in_range.clone(), in_range.len()));
        assert!(tx.expiry(&prices, &1)?.is_some());
        assert_eq!(tx.remove(&prices, &1)?, Some(10));
        assert_eq!(tx.pop_first(&prices)?, Some((256, 40)));
        assert_eq!(tx.delete_range(&prices, 2..=3)?, 2);
        tx.put(&prices, &-7, &70)
    })?;
    assert_eq!(prices.iter().collect::<Result<Vec<_>>>()?, [(-7, 70)]);
    assert_eq!(prices.as_map().get(&PlainKey(-7))?, Some(70));

    let outdated = store.begin(&WriteOptions::new())?;
    outdated.remove(&prices, &-7)?;
    prices.put(&-7, &71)?;
    assert!(!store.commit(outdated)?);
    Ok(())
}

#[test]
fn indexes_refuse_an_unordered_table_and_leave_it_writable() -> Result<()> {
    const VALUE: Index<u64, u64> = Index::new("value", 1, |value| vec![*value]);
    let (store, _disk) = store(1, 1);
    let (prices, new) = (store.fixed_map::<u32, u64>("prices")?, store.map::<u32, u64>("new")?);
    prices.put(&7, &995)?;
    let built = IndexedMap::new(prices.as_map(), &[&VALUE]).and_then(|map| map.build_indexes());
    assert!(matches!(built, Err(Error::NotOrdered { .. })), "{built:?}");
    prices.put(&7, &899)?;
    new.load(prices.iter().collect::<Result<Vec<_>>>()?)?;
    assert_eq!(new.get(&7)?, Some(899));
    Ok(())
}

#[test]
fn the_type_records_of_dropped_maps_do_not_pile_up() -> Result<()> {
    let (store, _disk) = crate::common::store(1, 1);
    store.fixed_map::<u32, u64>("kept")?.put(&1, &1)?;
    for _ in 0..20 {
        store.fixed_map::<u32, u64>("passing")?;
        store.drop_table("passing")?;
    }
    assert!(store.open_cask("\0fixed-types")?.len() < 10);
    crate::common::assert_says(&store.fixed_map::<u32, f64>("kept").unwrap_err(), &["u64"]);
    Ok(())
}
