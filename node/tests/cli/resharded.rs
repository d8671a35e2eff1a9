//! A store is copied to another number of shards, including the metadata of its rows.

use crate::common::slotcask;
use slotcask::{CaskOptions, Expiry, LeaseId, Options, Store, TableOptions, WriteOptions};
use std::path::Path;
use std::time::Duration;

const AN_HOUR: Duration = Duration::from_secs(3600);

fn lease() -> LeaseId {
    LeaseId::new(7).unwrap()
}

fn fill(store: &Store) -> slotcask::Result<()> {
    // A dropped table leaves a gap in the table ids, which later tables do not fill.
    store.map::<u64, u64>("gone")?;
    store.drop_table("gone")?;
    let slots = TableOptions::fixed(4, 4).deadlines(true).ordered(true).slot_count_max(5000);
    let (slots, pages) = (
        store.create_table("slots", slots.pinned(1))?,
        store.create_cask("pages", &CaskOptions::new().key_len_max(9).value_len_max(99))?,
    );
    store.leases().grant_as(lease(), AN_HOUR)?;
    for n in 0..300_u32 {
        let options = match n % 3 {
            0 => WriteOptions::new(),
            1 => WriteOptions::new().ttl(AN_HOUR * (n + 1)),
            _ => WriteOptions::new().lease(lease()),
        };
        slots.put_with(n.to_le_bytes(), n.to_le_bytes(), &options)?;
        pages.put_with(n.to_le_bytes(), vec![n as u8; n as usize % 99], &options)?;
    }
    store.map::<(String, u64), f64>("readings")?.put(&("roof", 3), &0.5)?;
    store.map::<u64, u64>("counts")?.put(&1, &2)
}

/// Checks that the copy has the data that `fill` wrote to the source.
fn check(source: &Store, copy: &Store, shards: u32) -> slotcask::Result<()> {
    assert_eq!(copy.shard_count(), shards);
    let shape = |store: &Store| -> slotcask::Result<Vec<String>> {
        let tables = store.tables()?.into_iter();
        let shape = |table: slotcask::TableInfo| {
            // The source's table of types still has a row for the dropped map; the copy does not.
            let len = if table.name == "slotcask.types" { 2 } else { table.len };
            let lens = (table.key_len, table.value_len, table.slot_count_max, len);
            format!("{} {lens:?} {} {}", table.name, table.ordered, table.deadlines)
        };
        Ok(tables.map(shape).collect())
    };
    assert_eq!(shape(source)?, shape(copy)?);
    let deadline = |expiry: Option<Expiry>| expiry.map(|expiry| expiry.deadline_ms());
    for n in 0..300_u32 {
        let key = n.to_le_bytes();
        let (from, to) = (source.open_table("slots")?, copy.open_table("slots")?);
        assert_eq!(from.get(key)?, to.get(key)?);
        assert_eq!(deadline(from.expiry(key)?), deadline(to.expiry(key)?));
        let (from, to) = (source.open_cask("pages")?, copy.open_cask("pages")?);
        assert_eq!(from.get(key)?, to.get(key)?);
        assert_eq!(deadline(from.expiry(key)?), deadline(to.expiry(key)?));
    }
    assert_eq!(copy.map::<(String, u64), f64>("readings")?.get(&("roof", 3))?, Some(0.5));
    assert_eq!(copy.map::<u64, u64>("counts")?.get(&1)?, Some(2));
    assert!(copy.map::<u64, String>("readings").is_err(), "its types are known");
    Ok(())
}

#[test]
fn tables_expiry_leases_and_types_go_along() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).display().to_string();
    let source = path("db");
    let options = || Options::new().log_size(16 << 20);
    let store = options().shards(2).open(&source).unwrap();
    fill(&store).unwrap();
    // A store in use is refused, and the attempt leaves no files.
    slotcask(&["--wait", "0", "reshard", &source, &path("busy"), "--shards", "1"]).fails(5);
    assert!(!Path::new(&path("busy")).exists());
    store.close().unwrap();
    for shards in [1, 3] {
        let copied = path(&format!("db-{shards}"));
        let shards_arg = shards.to_string();
        let report = slotcask(&["--json", "reshard", &source, &copied, "--shards", &shards_arg]);
        assert_eq!(report.exits(0).json()["rows"], 602);
        slotcask(&["check", &copied]).exits(0);
        // An existing target is refused and left unchanged.
        slotcask(&["reshard", &source, &copied, "--shards", "1"]).fails(2);
        let copy = Options::new().create(false).open(&copied).unwrap();
        check(&options().read_only(true).open(&source).unwrap(), &copy, shards).unwrap();
        assert_eq!(copy.leases().keys(lease()).unwrap().len(), 200);
        copy.leases().revoke(lease()).unwrap();
        assert_eq!(copy.open_cask("pages").unwrap().len(), 200);
        copy.close().unwrap();
    }
}
