//! `tools::salvage` with files that are missing, truncated, or older than the others.

use crate::common::{ROOT, files_named, reopen, store_with, tiny};
use slotcask::tools::{SalvageReport, salvage};
use slotcask::{CaskOptions, CaskTable, Error, Options, Store};
use slotcask_io::SimDisk;
use slotcask_io::sim::env_of;
use std::path::Path;

const SAVED: &str = "/saved";

fn start(shards: u32) -> (SimDisk, Store, CaskTable) {
    let (store, disk) = store_with(1, tiny(shards));
    let cask = store.create_cask("c", &CaskOptions::new()).unwrap();
    (disk, store, cask)
}

fn saved(disk: &SimDisk) -> (SalvageReport, Store) {
    let report = salvage(&env_of(7, disk), Path::new(ROOT), Path::new(SAVED)).unwrap();
    let options = Options::new().background(false).huge_pages(false);
    (report, options.open_in(env_of(5, disk), SAVED).unwrap())
}

fn keys(store: &Store) -> usize {
    store.open_cask("c").unwrap().iter().map(Result::unwrap).count()
}

#[test]
fn a_lost_shard_takes_new_rows() {
    let (disk, store, cask) = start(2);
    let other = store.create_cask("other", &CaskOptions::new()).unwrap();
    (0..40_u64).for_each(|n| cask.put(n.to_le_bytes(), "old").unwrap());
    other.put("a", "b").unwrap();
    store.close().unwrap();
    files_named(&disk, 1, "").iter().for_each(|path| disk.delete_file(path));
    let (report, store) = saved(&disk);
    assert!((1..40).contains(&keys(&store)) && !report.findings.is_empty());
    for name in ["c", "other"] {
        let cask = store.open_cask(name).unwrap();
        (0..40_u64).for_each(|n| cask.put(n.to_le_bytes(), "new").unwrap());
    }
    assert_eq!(keys(&store), 40);
}

#[test]
fn an_older_history_costs_no_rows_and_is_said() {
    let (disk, store, cask) = start(1);
    cask.put("a", "old").unwrap();
    store.close().unwrap();
    let history = Path::new(ROOT).join("history");
    let older = disk.read_all(&history).unwrap();
    let store = reopen(&disk, 1).unwrap();
    let cask = store.open_cask("c").unwrap();
    cask.put("a", "new").unwrap();
    cask.put("b", "new").unwrap();
    store.close().unwrap();
    disk.put_file(&history, &older);
    reopen(&disk, 1).unwrap_err();
    let (report, store) = saved(&disk);
    assert_eq!(report.findings.len(), 1, "{:?}", report.findings);
    assert_eq!(store.open_cask("c").unwrap().get("a").unwrap().unwrap(), b"new");
    assert_eq!(keys(&store), 2);
}

#[test]
fn damage_before_the_last_record_of_the_manifest_costs_no_rows() {
    // Damage the header, then the first record.
    for at in [20, 4200] {
        let (disk, store, cask) = start(1);
        (0..40_u64).for_each(|n| cask.put(n.to_le_bytes(), "value").unwrap());
        store.close().unwrap();
        let manifests = files_named(&disk, 0, "manifest-0");
        let mut bytes = disk.read_all(&manifests[0]).unwrap();
        bytes[at] ^= 1;
        disk.put_file(&manifests[0], &bytes);
        reopen(&disk.fork(), 1).unwrap_err();
        let (report, store) = saved(&disk);
        assert_eq!((keys(&store), report.findings.len()), (40, 1), "{:?}", report.findings);
    }
}

#[test]
fn a_cut_log_is_said() {
    let (disk, store, cask) = start(1);
    (0..3_u64).for_each(|n| cask.put(n.to_le_bytes(), "value").unwrap());
    let killed = disk.after_kill();
    disk.without_power(|| drop((cask, store)));
    let last = 2_u64.to_le_bytes();
    let (path, at) = files_named(&killed, 0, "log-")
        .into_iter()
        .find_map(|path| {
            let bytes = killed.read_all(&path).unwrap();
            let at = bytes.windows(13).rposition(|held| held == [&last[..], b"value"].concat())?;
            Some((path, at as u64))
        })
        .unwrap();
    killed.truncate(&path, at / 4096 * 4096);
    reopen(&killed.fork(), 1).unwrap_err();
    let (report, store) = saved(&killed);
    assert!(!report.findings.is_empty());
    assert_eq!(keys(&store), 2);
}

#[test]
fn a_name_that_was_dropped_may_be_another_map() {
    let (disk, store, _) = start(1);
    store.map::<u64, u64>("m").unwrap().put(&1, &2).unwrap();
    store.drop_table("m").unwrap();
    store.close().unwrap();
    let (report, store) = saved(&disk);
    assert!(report.findings.is_empty(), "{:?}", report.findings);
    store.map::<String, String>("m").unwrap().put("a", "b").unwrap();
}

#[test]
fn who_watched_the_damaged_store_begins_anew() {
    let (disk, store, cask) = start(1);
    cask.put("a", "b").unwrap();
    let position = cask.watch().start().unwrap().position();
    store.close().unwrap();
    let (_, store) = saved(&disk);
    let refused = store.open_cask("c").unwrap().watch().from(position).start();
    assert!(matches!(refused, Err(Error::Compacted { .. })), "{refused:?}");
}
