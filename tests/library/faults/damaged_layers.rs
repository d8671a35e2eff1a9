//! `check`, `repair` and `salvage` with large tables, whole and damaged.

use crate::planted;
use slotcask::tools::{Finding, SalvageReport, check, repair, salvage};
use slotcask::{LargeOptions, LargeTable, Options, Store, WriteOptions};
use slotcask_io::sim::env_of;
use slotcask_io::{SimDisk, SimOptions};
use std::path::{Path, PathBuf};
use std::time::Duration;

const ROOT: &str = "/store";
const SAVED: &str = "/saved";

/// Keys, values and expiry times.
type Rows = Vec<(Vec<u8>, Vec<u8>, Option<u64>)>;

fn start(shards: u32) -> (SimDisk, Store) {
    let disk = SimDisk::new(SimOptions::default());
    let options = Options::new().segment_size(64 << 10).log_size(u64::from(shards) * (512 << 10));
    let options = options.shards(shards).background(false).huge_pages(false);
    let store = options.open_in(env_of(1, &disk), ROOT).unwrap();
    (disk, store)
}

fn key(number: u64) -> String {
    format!("key-{number:04}")
}

fn rows(table: &LargeTable) -> Rows {
    let (mut range, mut rows) = (table.scan().unwrap(), Vec::new());
    while let Some((key, value)) = range.next().transpose().unwrap() {
        rows.push((key, value, range.expiry().deadline_ms()));
    }
    rows
}

fn saved(disk: &SimDisk) -> (SalvageReport, Store) {
    let report = salvage(&env_of(7, disk), Path::new(ROOT), Path::new(SAVED)).unwrap();
    assert!(check(&env_of(8, disk), Path::new(SAVED), &mut |_, _| {}).unwrap().is_sound());
    let options = Options::new().background(false).huge_pages(false);
    (report, options.open_in(env_of(5, disk), SAVED).unwrap())
}

fn findings(disk: &SimDisk) -> Vec<Finding> {
    check(&env_of(2, disk), Path::new(ROOT), &mut |_, _| {}).unwrap().findings
}

/// The layer files of a store with one shard, oldest first.
fn layer_files(disk: &SimDisk) -> Vec<PathBuf> {
    let dir = Path::new(ROOT).join(slotcask_format::file_name::shard_dir(0));
    let entries = env_of(3, disk).disk.list(&dir).unwrap().into_iter();
    let mut paths: Vec<PathBuf> =
        entries.filter(|it| it.name.starts_with("layer-")).map(|it| dir.join(it.name)).collect();
    paths.sort();
    paths
}

/// Changes one bit of a file, and returns its earlier bytes.
fn flip(disk: &SimDisk, path: &Path, offset: usize) -> Vec<u8> {
    let whole = disk.read_all(path).unwrap();
    let mut bytes = whole.clone();
    bytes[offset] ^= 1;
    disk.put_file(path, &bytes);
    whole
}

/// A closed store. The older layer of its table has 1,000 keys. The newer one has one file, which overwrites 20 keys,
/// and deletes the range of the next 10.
fn two_layers() -> SimDisk {
    let (disk, store) = start(1);
    let mut loader = store.loader("t", &LargeOptions::new()).unwrap();
    (0..1000).for_each(|number| loader.push(key(number), [b'o'; 40]).unwrap());
    let table = loader.finish().unwrap();
    (0..20).for_each(|number| table.put(key(number), [b'n'; 40]).unwrap());
    table.clear_range(key(20)..key(30)).unwrap();
    store.checkpoint().unwrap();
    assert_eq!(table.stats().layers, 2);
    store.close().unwrap();
    disk
}

#[test]
fn check_reads_every_layer_file() {
    let disk = two_layers();
    assert!(findings(&disk).is_empty() && layer_files(&disk).len() > 3);
    // No opening reads these bytes, so only a check of the layers can find them.
    for path in layer_files(&disk) {
        for offset in [20, disk.read_all(&path).unwrap().len() - 1] {
            let whole = flip(&disk, &path, offset);
            let found = findings(&disk);
            assert!(found.len() == 1 && found[0].path == path, "{path:?} at {offset}: {found:?}");
            let plan = repair(&env_of(4, &disk), Path::new(ROOT), true).unwrap();
            assert!(plan.beyond_repair[0].contains("large table \"t\""), "{plan:?}");
            disk.put_file(&path, &whole);
        }
    }
}

planted::searches! {
    check_reads_every_layer_file {
        "check_skips_layers" => "found.len() == 1",
    }
}

#[test]
fn each_missing_or_short_file_is_named_and_costs_only_its_rows() {
    let disk = two_layers();
    let files = layer_files(&disk);
    disk.delete_file(&files[1]);
    disk.delete_file(&files[2]);
    disk.put_file(&files[3], &[]);
    let found = findings(&disk);
    let mut paths: Vec<PathBuf> = found.iter().map(|it| it.path.clone()).collect();
    paths.dedup();
    assert_eq!(paths, files[1..4], "{found:?}");
    assert!(found[0].reason.contains("missing") && found[2].reason.contains("has 0 of its"));
    let (report, store) = saved(&disk);
    assert!(report.findings[0].reason.ends_with("its rows are lost"), "{report:?}");
    assert!((500..990).contains(&report.rows), "{report:?}");
    let table = store.open_large("t").unwrap();
    assert_eq!(table.len().unwrap(), report.rows);
    assert!(table.contains(key(999)).unwrap() && !table.contains(key(25)).unwrap());
}

#[test]
fn a_damaged_block_of_a_newer_layer_brings_older_values_back() {
    let disk = two_layers();
    flip(&disk, layer_files(&disk).last().unwrap(), 20);
    let (report, store) = saved(&disk);
    assert_eq!((report.rows, report.findings.len()), (990, 1), "{report:?}");
    assert!(report.findings[0].reason.contains("older values"), "{report:?}");
    let table = store.open_large("t").unwrap();
    assert_eq!(table.get(key(0)).unwrap().unwrap(), [b'o'; 40]);
    assert_eq!(table.get(key(19)).unwrap().unwrap(), [b'n'; 40]);
}

#[test]
fn lost_range_marks_are_reported() {
    let disk = two_layers();
    disk.delete_file(layer_files(&disk).last().unwrap());
    let (report, _) = saved(&disk);
    assert_eq!(report.rows, 1000);
    assert!(report.findings[0].reason.contains("deleted ranges may be back"), "{report:?}");
}

#[test]
fn a_salvage_into_its_own_directory_is_refused() {
    let (disk, store) = start(1);
    store.close().unwrap();
    let error = salvage(&env_of(2, &disk), Path::new(ROOT), Path::new(ROOT)).unwrap_err();
    assert!(error.to_string().contains("a directory of its own"), "{error}");
}

#[test]
fn without_damage_a_salvage_has_the_same_rows() {
    let (mut most_layers, mut all_rows) = (0, 0);
    for seed in 1..=12_u64 {
        let (disk, store) = start(1 + seed as u32 % 2);
        let mut state = seed;
        let mut below = |end: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) % end
        };
        let tables = ["a", "b"].map(|name| store.large(name).unwrap());
        store.cask("c").unwrap().put("k", "v").unwrap();
        let mut unfinished = store.loader("unfinished", &LargeOptions::new()).unwrap().any_order();
        (0..200).rev().for_each(|number| unfinished.push(key(number), "v").unwrap());
        let hour = WriteOptions::new().ttl(Duration::from_secs(3600));
        for step in 0..1200 {
            let (table, number) = (&tables[below(2) as usize], below(400));
            match below(600) {
                0 => store.clear_table(table.name()).unwrap(),
                1..4 => store.checkpoint().map(drop).unwrap(),
                4..20 => table.clear_range(key(number)..key(number + below(30))).unwrap(),
                20..120 => table.erase(key(number)).unwrap(),
                120..180 => table.put_with(key(number), "expires", &hour).unwrap(),
                _ => table.put(key(number), format!("{step:060}")).unwrap(),
            }
        }
        let expected = tables.each_ref().map(rows);
        most_layers = most_layers.max(tables[0].stats().layers);
        store.sync().unwrap();
        // A copy of the open store has rows that only its log holds.
        let disk = disk.after_kill();
        let (report, copy) = saved(&disk);
        assert!(report.findings.is_empty(), "seed {seed}: {report:?}");
        let found = ["a", "b"].map(|name| rows(&copy.open_large(name).unwrap()));
        assert!(found == expected, "seed {seed}");
        assert_eq!(report.rows as usize, expected[0].len() + expected[1].len() + 1);
        assert_eq!(copy.tables().unwrap().len(), 3);
        all_rows += report.rows;
    }
    assert!(most_layers > 2 && all_rows > 2000, "{most_layers} layers, {all_rows} rows");
}
