//! Backups during writes. Each can be opened and verified, and contains only whole batches. `SLOTCASK_TEST_BACKUPS`
//! sets their number; before each, the test writes for a second.

use crate::common::{Place, Server, assert_cause, json, run, times};
use slotcask::{Options, Store, TableOptions, WriteOptions};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Increments two counters in one batch, with other rows in between, until `stop` is set.
fn count(store: &Store, rounds: &AtomicU64, stop: &AtomicBool) {
    let counters = store.open_table("counters").unwrap();
    let values = store.open_cask("values").unwrap();
    let buffered = WriteOptions::new().durability(slotcask::Durability::Buffered);
    for round in 1_u64.. {
        if stop.load(Ordering::Relaxed) {
            return;
        }
        let mut batch = store.batch();
        for key in [1_u64, 2] {
            batch.put(&counters, key.to_le_bytes(), round.to_le_bytes()).unwrap();
        }
        // Wait for each batch to become durable. A faster writer would overtake the backup.
        batch.commit().unwrap();
        values.put_with(round.to_le_bytes(), vec![7; (round % 500) as usize], &buffered).unwrap();
        rounds.store(round, Ordering::Relaxed);
    }
}

/// Returns both counters of a backup, after a check of its integrity.
fn counters(backup: &Path) -> [u64; 2] {
    run(&["check", backup.to_str().unwrap()], 0);
    let store = Options::new().create(false).open(backup).unwrap();
    let table = store.open_table("counters").unwrap();
    let read = |key: u64| {
        let value = table.get(key.to_le_bytes()).unwrap();
        value.map_or(0, |value| u64::from_le_bytes(value.try_into().unwrap()))
    };
    let found = [read(1), read(2)];
    store.close().unwrap();
    found
}

#[test]
fn counters_of_a_batch_are_equal_in_every_backup() {
    let dir = tempfile::tempdir().unwrap();
    let store = Options::new().shards(2).log_size(64 << 20).open(dir.path().join("db")).unwrap();
    // Both counters must lie on one shard to fit into one batch.
    store.create_table("counters", TableOptions::fixed(8, 8).pinned(1)).unwrap();
    store.cask("values").unwrap();
    let (rounds, stop) = (AtomicU64::new(0), AtomicBool::new(false));
    let backups = times("SLOTCASK_TEST_BACKUPS", 4);
    let pace = if backups > 4 { Duration::from_secs(1) } else { Duration::ZERO };
    std::thread::scope(|scope| {
        scope.spawn(|| count(&store, &rounds, &stop));
        let mut last = 0;
        for number in 0..backups {
            let (began, before) = (Instant::now(), rounds.load(Ordering::Relaxed));
            while began.elapsed() < pace || rounds.load(Ordering::Relaxed) < before + 100 {
                std::thread::yield_now();
            }
            let sure = rounds.load(Ordering::Relaxed);
            let backup = dir.path().join(format!("backup-{number}"));
            let made = store.backup(&backup);
            let found = made.map(|_| counters(&backup));
            if !matches!(found, Ok([first, second]) if first == second && first >= sure.max(last)) {
                stop.store(true, Ordering::Relaxed);
                panic!("backup {number} holds {found:?}, {sure} were written before it began");
            }
            last = found.unwrap()[0];
            std::fs::remove_dir_all(&backup).unwrap();
        }
        stop.store(true, Ordering::Relaxed);
    });
}

#[test]
fn a_served_store_is_backed_up_by_name_and_restored() {
    let place = Place::new();
    let server = Server::start(&place.at("db"), &["--backups", &place.at("backups")]);
    let address = server.address.to_string();
    let mut client = server.client();
    client.all_ok((0..500).map(|number| format!("SET k{number} {number}")));
    let made = json(&["backup", &address, "monday"], 0);
    let to = place.path("backups/monday");
    assert_eq!(made["to"], to.to_str().unwrap());
    assert!(made["bytes"].as_u64().unwrap() > 500, "{made}");
    assert_eq!(client.ask("SET k0 later"), "OK");
    // Refuse a name that exists, and a path outside the backup directory.
    let error = json(&["backup", &address, "monday"], 6);
    assert!(error["error"]["what"].as_str().unwrap().contains("exists already"), "{error}");
    for outside in ["../elsewhere", &place.at("elsewhere")] {
        assert_cause(&["backup", &address, outside], 6, "not below");
    }
    assert!(!place.path("elsewhere").exists());

    let restored = place.at("restored");
    let said = run(&["restore", to.to_str().unwrap(), &restored], 0);
    assert!(said.contains("500 rows") && said.contains("slotcask serve "), "{said}");
    assert_eq!(run(&["get", &restored, "keys", "k0"], 0), "0\n");
    // The backup is unchanged and can be restored again. A restore never overwrites a store.
    run(&["restore", to.to_str().unwrap(), &restored], 2);
    run(&["restore", to.to_str().unwrap(), &place.at("again")], 0);
    let copy = Server::start(&place.at("again"), &[]);
    assert_eq!(copy.client().ask("GET k499"), "'499'");
    assert_cause(&["backup", &copy.address.to_string(), "monday"], 6, "--backups");
}

#[test]
fn a_backup_that_is_damaged_or_unfinished_is_not_restored() {
    let place = Place::new();
    let (db, backup, to) = (place.at("db"), place.at("backup"), place.at("to"));
    run(
        &["create", &db, "--shards", "1", "--log-size", "16M", "--table", "t", "--kind", "cask"],
        0,
    );
    run(&["put", &db, "t", "key", "a value that is easy to find"], 0);
    run(&["backup", &db, &backup], 0);
    assert_eq!(run(&["get", &backup, "t", "key"], 0), "a value that is easy to find\n");
    let needle = b"easy to find";
    // A reused segment may also contain the bytes.
    for file in slotcask_testing::files::files_below(Path::new(&backup)) {
        let mut bytes = std::fs::read(&file).unwrap();
        if let Some(at) = bytes.windows(needle.len()).position(|bytes| bytes == needle) {
            bytes[at] ^= 1;
            std::fs::write(file, bytes).unwrap();
        }
    }
    assert_cause(&["restore", &backup, &to], 3, "the backup is damaged");
    assert!(!Path::new(&to).exists() && !Path::new(&place.at("to.unfinished")).exists());
}
