//! Encrypted stores. `base/crypt/` tests the files, and the explorer's `--encrypted` the crashes.

use crate::common::{ENCRYPTED, ROOT, b, picture, picture_of_dir, store_with, tiny};
use crate::planted;
use slotcask::tools::{self, Severity};
use slotcask::{CaskOptions, EncryptionKeys, Error, Options, Store, TableOptions};
use slotcask_io::SimDisk;
use slotcask_io::sim::env_of;
use std::path::{Path, PathBuf};

const MARKER: &str = "top-secret";
const ROWS: u64 = 300;

fn key(byte: u8) -> EncryptionKeys {
    EncryptionKeys::new([byte; 32])
}

fn marked(row: u64) -> String {
    format!("{MARKER}{row:06}")
}

/// Writes the marker into names, keys and values, and so into slot files, data files, hints and the log.
fn fill(store: &Store) {
    let fixed = store.create_table(&marked(1), TableOptions::fixed(16, 16)).unwrap();
    let cask = store.cask(&marked(2)).unwrap();
    let ordered = store.create_cask(&marked(3), &CaskOptions::new().ordered(true)).unwrap();
    ordered.load((0..ROWS).map(|row| (marked(row), marked(row).repeat(20)))).unwrap();
    for row in 0..ROWS {
        fixed.put(marked(row), marked(row)).unwrap();
        cask.put(marked(row), marked(row).repeat(20)).unwrap();
        if row % 100 == 50 {
            store.checkpoint().unwrap();
        }
    }
}

fn verify(store: &Store) {
    let fixed = store.open_table(&marked(1)).unwrap();
    let casks = [2, 3].map(|name| store.open_cask(&marked(name)).unwrap());
    for row in (0..ROWS).map(marked) {
        assert_eq!(fixed.get(&row).unwrap().unwrap(), row.as_bytes());
        casks.iter().for_each(|cask| {
            assert_eq!(cask.get(&row).unwrap().unwrap(), row.repeat(20).as_bytes())
        });
    }
}

fn files_with_marker(dir: &Path) -> Vec<PathBuf> {
    let has = |bytes: &[u8]| String::from_utf8_lossy(bytes).contains(MARKER);
    picture_of_dir(dir).into_iter().filter(|(_, bytes)| has(bytes)).map(|(path, _)| path).collect()
}

fn small() -> Options {
    Options::new()
        .segment_size(64 << 10)
        .log_size(1 << 20)
        .durability(slotcask::Durability::Buffered)
}

fn closed(options: Options) -> SimDisk {
    let (store, disk) = store_with(1, options);
    fill(&store);
    store.close().unwrap();
    disk
}

#[test]
fn a_store_and_its_backup_hide_their_rows_and_convert_both_ways() {
    let dir = tempfile::tempdir().unwrap();
    let [db, backup, plain, other] =
        ["db", "backup", "plain", "other"].map(|name| dir.path().join(name));
    let store = small().encryption(key(1)).open(&db).unwrap();
    fill(&store);
    store.backup(&backup).unwrap();
    assert_eq!(files_with_marker(dir.path()), [] as [PathBuf; 0]);
    store.backup_in(&Options::new().env(), &plain, &|_| {}).unwrap();
    store.close().unwrap();
    assert!(files_with_marker(&plain).len() > 2, "the search finds nothing in plain files either");
    let store = Store::open(&plain).unwrap();
    assert!(!store.is_encrypted());
    store.backup_in(&Options::new().encryption(key(2)).env(), &other, &|_| {}).unwrap();
    assert_eq!(files_with_marker(&other), [] as [PathBuf; 0]);
    for (path, byte) in [(&db, 1), (&backup, 1), (&other, 2)] {
        let store =
            Options::new().encryption(key(byte)).map_data_files(byte == 2).open(path).unwrap();
        assert!(store.is_encrypted());
        verify(&store);
    }
}

planted::searches! {
    a_store_and_its_backup_hide_their_rows_and_convert_both_ways {
        "backup_in_plain" => "files_with_marker(dir.path())",
    }
}

#[test]
fn wrong_and_missing_keys_are_no_damage_and_change_nothing() {
    let (encrypted, plain) = (closed(tiny(2).encryption(key(1))), closed(tiny(2)));
    type Is = fn(&Error) -> bool;
    let cases: [(&SimDisk, Options, Is); 3] = [
        (&encrypted, tiny(2).encryption(key(2)), |error| matches!(error, Error::WrongKey { .. })),
        (&encrypted, tiny(2), |error| matches!(error, Error::KeyNeeded { .. })),
        (&plain, tiny(2).encryption(key(1)), |error| matches!(error, Error::NotEncrypted { .. })),
    ];
    for (disk, options, is_expected) in cases {
        let (before, env) = (picture(disk), options.encrypting(env_of(2, disk)));
        let (root, to) = (Path::new(ROOT), Path::new("/new"));
        let errors = [
            options.clone().open_in(env_of(2, disk), ROOT).unwrap_err(),
            options.read_only(true).open_in(env_of(2, disk), ROOT).unwrap_err(),
            tools::check(&env, root, &mut |_, _| {}).unwrap_err(),
            tools::repair(&env, root, false).unwrap_err(),
            tools::salvage(&env, root, to).unwrap_err(),
            tools::reshard(&env, root, to, 1).unwrap_err(),
        ];
        assert!(errors.iter().all(is_expected), "{errors:?}");
        assert!(picture(disk) == before);
    }
}

#[test]
fn a_lost_header_is_damage_unless_the_file_can_be_made_anew() {
    let whole = closed(tiny(1).encryption(key(1)));
    let mut kinds = std::collections::BTreeSet::new();
    for (path, _) in whole.files().into_iter().filter(|(_, len)| *len > 8192) {
        let kind = path.extension().unwrap_or_default().to_string_lossy().into_owned();
        let is_made_anew = ["hint", "spare", "tmp"].contains(&&*kind);
        let disk = whole.fork();
        let env = key(1).wrap(env_of(2, &disk));
        disk.zero_sector(&path, 0);
        let report = tools::check(&env, Path::new(ROOT), &mut |_, _| {}).unwrap();
        let noticed =
            report.findings.iter().any(|it| it.severity == Severity::Notice && it.path == path);
        assert!(
            report.is_sound() && noticed != ["spare", "tmp"].contains(&&*kind),
            "{path:?} {report:?}"
        );
        disk.zero_sector(&path, 8);
        match tiny(1).open_in(env, ROOT) {
            Ok(store) => {
                assert!(is_made_anew, "{path:?}");
                let table = store.cask("more").unwrap();
                (0..200).for_each(|row| table.put(b(row), [1; 1000]).unwrap());
                verify(&store);
            }
            Err(error) => assert!(error.is_corruption() && !is_made_anew, "{path:?}: {error}"),
        }
        kinds.insert(kind);
    }
    assert!(
        ["cask", "hint", "segment", "slots", "spare"].iter().all(|kind| kinds.contains(*kind)),
        "{kinds:?}"
    );
}

#[test]
fn a_salvage_stops_at_a_file_with_another_key() {
    let disk = closed(tiny(1).encryption(key(1)));
    let store = tiny(1).encryption(key(2).or(&key(1))).open_in(env_of(2, &disk), ROOT).unwrap();
    let table = store.create_table("newer", TableOptions::fixed(8, 1000)).unwrap();
    (0..100).for_each(|row| table.put(b(row), [1; 1000]).unwrap());
    store.close().unwrap();
    let salvaged =
        tools::salvage(&key(1).wrap(env_of(3, &disk)), Path::new(ROOT), Path::new("/new"));
    assert!(matches!(salvaged, Err(Error::WrongKey { .. })), "{salvaged:?}");
}

#[test]
fn a_rotation_leaves_only_the_new_key() {
    let dir = tempfile::tempdir().unwrap();
    let (db, both) = (dir.path().join("db"), key(2).or(&key(1)));
    let store = small().encryption(key(1)).open(&db).unwrap();
    fill(&store);
    assert!(matches!(tools::rekey(&db, &both), Err(Error::Locked { .. })));
    store.close().unwrap();
    let reader = small().encryption(key(1)).read_only(true).open(&db).unwrap();
    assert!(matches!(tools::rekey(&db, &both), Err(Error::Locked { .. })));
    drop(reader);
    assert!(matches!(tools::rekey(&db, &key(2)), Err(Error::WrongKey { .. })));
    assert!(matches!(tools::rekey(dir.path(), &both), Err(Error::NotAStore { .. })));
    // A shard may lie on another device.
    #[cfg(unix)]
    {
        let (shard, elsewhere) = (db.join("shard-000"), dir.path().join("elsewhere"));
        let disk = Options::new().env().disk;
        let is_refused = || {
            let refusal = tools::rekey(&db, &both).unwrap_err().to_string();
            refusal.contains("shard-000") && refusal.contains("mount their device")
        };
        disk.rename(&shard, &dir.path().join("absent")).unwrap();
        std::os::unix::fs::symlink(&elsewhere, &shard).unwrap();
        assert!(is_refused(), "a link that leads nowhere");
        disk.create_dir(&elsewhere).unwrap();
        assert!(is_refused(), "an empty mount point");
        disk.rename(&dir.path().join("absent"), &elsewhere).unwrap();
    }
    verify(&Options::new().encryption(key(1)).open(&db).unwrap());
    let report = tools::rekey(&db, &both).unwrap();
    assert!(report.rewrapped > 5 && report.skipped.is_empty(), "{report:?}");
    assert!(matches!(Options::new().encryption(key(1)).open(&db), Err(Error::WrongKey { .. })));
    verify(&Options::new().encryption(key(2)).open(&db).unwrap());
}

/// Each new file needs two more blocks, which the reserves must cover.
#[test]
fn the_tests_of_full_disks_pass_encrypted() {
    let mut tests = std::process::Command::new(std::env::current_exe().unwrap());
    let output = tests
        .args([
            "killed_on_full_disk::",
            "cask_disk_full::",
            "cask_merge_room::",
            "--skip",
            "small_values",
        ])
        .env(ENCRYPTED, "1")
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.matches("... ok").count() > 8, "{text}");
}
