//! A store in a directory without write permission. It opens for reading, but cannot be locked. Concurrent writes of
//! another process are detected, and never reported as damage.

use crate::common::{ROOT, b, picture, put_numbers, store, table, tiny};
use slotcask::{CaskTable, Error, Store, Table, tools};
#[cfg(unix)]
use slotcask::{Options, TableOptions};
use slotcask_io::sim::env_of;
use slotcask_io::{Env, IoError, IoErrorKind, OpenMode, SimDisk};
use slotcask_testing::disk::{Call, hook_disk, without_pins};
use std::assert_matches;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

/// A disk without permission to change or lock the store. It calls `act` before it opens a file.
fn unwritable(disk: &SimDisk, act: impl Fn(&Path) + Send + Sync + 'static) -> Env {
    hook_disk(without_pins(env_of(9, disk)), move |call, path| {
        let denied =
            |call| Err(IoError::new(call, path, IoErrorKind::PermissionDenied, "not yours"));
        match call {
            Call::Open(OpenMode::Read | OpenMode::Pooled) => act(path),
            Call::Open(_) => panic!("{path:?} is opened for writing"),
            Call::Change => return denied("change"),
            Call::Lock => return denied("lock"),
            Call::Read(_) | Call::Listed(_) => {}
        }
        Ok(())
    })
}

/// Creates a closed store. If `writer_comes`, another process writes to it when its first slot file is opened.
fn foreign(seed: u64, writer_comes: bool) -> (SimDisk, Env) {
    let (store, disk) = store(seed, 2);
    let t = table(&store, "t");
    put_numbers(&t, 0..50);
    store.close().unwrap();
    let (own, writer_comes) = (disk.clone(), AtomicBool::new(writer_comes));
    let env = unwritable(&disk, move |path| {
        if path.extension().is_some_and(|ending| ending == "slots")
            && writer_comes.swap(false, Ordering::SeqCst)
        {
            let store = tiny(2).open_in(env_of(77, &own), ROOT).unwrap();
            store.open_table("t").unwrap().put(b(1), b(2)).unwrap();
            store.close().unwrap();
        }
    });
    (disk, env)
}

#[test]
fn a_writer_that_is_there_and_writes_is_noticed() {
    let (store, disk) = store(4, 2);
    let t = table(&store, "t");
    t.put(b(1), b(1)).unwrap();
    let open = |writer: Option<Table>| {
        let manifests = AtomicU32::new(0);
        // The third opening of the first shard's manifest is the final comparison.
        let env = unwritable(&disk, move |path| {
            let is_manifest = path.starts_with(Path::new(ROOT).join("shard-000"))
                && path
                    .file_name()
                    .is_some_and(|name| name.to_string_lossy().starts_with("manifest"));
            if is_manifest
                && manifests.fetch_add(1, Ordering::SeqCst) == 2
                && let Some(table) = &writer
            {
                table.put(b(1), b(3)).unwrap();
            }
        });
        tiny(2).read_only(true).open_in(env, ROOT)
    };
    assert_matches!(&open(Some(t)).map(drop).unwrap_err(), Error::Locked { .. });
    // Without concurrent writes, all durable data can be read.
    let read = open(None).unwrap();
    assert!(!read.recovery().clean);
    assert_eq!(read.open_table("t").unwrap().get(b(1)).unwrap().unwrap(), b(3));
}

#[test]
fn a_clean_store_opens_without_the_right_to_lock_it() {
    let (disk, env) = foreign(1, false);
    let before = picture(&disk);
    let error = tiny(2).open_in(env.clone(), ROOT).map(drop).unwrap_err();
    assert_matches!(&error, Error::Io(error) if error.kind == IoErrorKind::PermissionDenied);
    let store = tiny(2).read_only(true).open_in(env.clone(), ROOT).unwrap();
    assert_eq!(store.open_table("t").unwrap().get(b(7)).unwrap().unwrap(), b(7));
    let warnings = &store.recovery().warnings;
    assert!(warnings.iter().any(|warning| warning.contains("lock")), "{warnings:?}");
    store.close().unwrap();
    let report = slotcask::tools::check(&env, Path::new(ROOT), &mut |_, _| {}).unwrap();
    assert!(report.findings.is_empty() && report.keys == 50, "{report:?}");
    assert!(slotcask::tools::repair(&env, Path::new(ROOT), true).unwrap().actions.is_empty());
    assert!(before == picture(&disk));
}

#[test]
fn a_writer_that_comes_meanwhile_is_noticed() {
    let (_disk, env) = foreign(2, true);
    let error = tiny(2).read_only(true).open_in(env.clone(), ROOT).map(drop).unwrap_err();
    assert_matches!(&error, Error::Locked { .. });
    let store = tiny(2).read_only(true).open_in(env, ROOT).unwrap();
    assert_eq!(store.open_table("t").unwrap().get(b(1)).unwrap().unwrap(), b(2));
}

/// Creates a store that is open for writing, and an environment in which another process cannot lock it.
fn living(seed: u64) -> (Living, SimDisk, Env) {
    let (store, disk) = store(seed, 2);
    let living = Living { t: table(&store, "t"), c: store.cask("c").unwrap(), store };
    living.fill(0);
    let env = unwritable(&disk, |_| {});
    (living, disk, env)
}

struct Living {
    store: Store,
    t: Table,
    c: CaskTable,
}

impl Living {
    fn fill(&self, round: u8) {
        for n in 0..20 {
            self.t.put(b(n), b(n)).unwrap();
            self.c.put(b(n), vec![round; 700]).unwrap();
        }
    }

    /// Overwrites reused log segments with other values.
    fn go_round(&self) {
        for round in 1..5 {
            self.fill(round);
            self.store.checkpoint().unwrap();
        }
    }
}

/// Runs `read` up to 50 times, while a writer changes the store at a different disk call each time. Each run must
/// return `Error::Locked`, or a result for which `is_whole` is true.
fn at_many_calls<T>(read: impl Fn(&Env) -> slotcask::Result<T>, is_whole: impl Fn(&T) -> bool) {
    let (_living, disk, env) = living(31);
    let before = disk.calls();
    assert!(is_whole(&read(&env).unwrap()), "while the writer is silent");
    let calls = disk.calls() - before;
    let (mut tried, mut locked) = (0, 0);
    for call in (0..calls).step_by(calls.div_ceil(50) as usize) {
        tried += 1;
        let (living, disk, env) = living(31);
        let living = Arc::new(living);
        let writer = living.clone();
        disk.pause_at(disk.calls() + call, move || writer.go_round());
        match read(&env) {
            Ok(answer) => assert!(is_whole(&answer), "call {call} of {calls}"),
            Err(Error::Locked { .. }) => locked += 1,
            Err(error) => panic!("call {call} of {calls}: {error}"),
        }
        assert!(!disk.unpause());
    }
    assert!(locked > tried / 4, "{locked} of {tried}");
}

fn has_all(store: &Store) -> bool {
    let (t, c) = (store.open_table("t").unwrap(), store.open_cask("c").unwrap());
    (0..20).all(|n| t.get(b(n)).unwrap() == Some(b(n).to_vec()) && c.contains(b(n)).unwrap())
}

#[test]
fn a_store_that_is_being_written_to_is_never_called_damaged() {
    at_many_calls(|env| tiny(2).read_only(true).open_in(env.clone(), ROOT), |_| true);
    let root = Path::new(ROOT);
    at_many_calls(|env| tools::check(env, root, &mut |_, _| {}), tools::CheckReport::is_sound);
    at_many_calls(|env| tools::repair(env, root, true), |plan| plan.beyond_repair.is_empty());
    at_many_calls(|env| tools::dump_log(env, root, None, &mut |_| {}), |()| true);
}

#[test]
fn a_value_that_a_writer_wrote_over_is_not_called_damaged() {
    let (living, _disk, env) = living(32);
    let read = tiny(2).read_only(true).value_cache(0).open_in(env, ROOT).unwrap();
    assert!(has_all(&read));
    living.go_round();
    let c = read.open_cask("c").unwrap();
    let mut locked = 0;
    for n in 0..20 {
        match c.get(b(n)) {
            Ok(value) => assert_eq!(value, Some(vec![0; 700])),
            Err(error) => {
                assert_matches!(&error, Error::Locked { .. });
                locked += 1;
            }
        }
    }
    assert!(locked > 0);
    assert!(c.iter().any(|pair| matches!(pair, Err(Error::Locked { .. }))));
    // Fixed tables are in memory, so their values can still be read.
    let t = read.open_table("t").unwrap();
    assert!((0..20).all(|n| t.get(b(n)).unwrap() == Some(b(n).to_vec())));
}

#[test]
fn damage_is_reported_where_nobody_writes() {
    let (living, disk, env) = living(33);
    let read = tiny(2).read_only(true).value_cache(0).open_in(env.clone(), ROOT).unwrap();
    let root = Path::new(ROOT);
    for (path, size) in disk.files() {
        if path.extension().is_some_and(|ending| ending == "segment") {
            (4096..size).step_by(512).for_each(|at| disk.flip_bit(&path, 8 * at + 3));
        }
    }
    let error = read.open_cask("c").unwrap().get(b(19)).unwrap_err();
    assert!(error.is_corruption(), "{error}");
    let report = tools::check(&env, root, &mut |_, _| {}).unwrap();
    assert!(!report.is_sound());
    assert!(!tools::repair(&env, root, true).unwrap().beyond_repair.is_empty());
    let error = tiny(2).read_only(true).open_in(env, ROOT).map(drop).unwrap_err();
    assert!(error.is_corruption(), "{error}");
    drop(living);
}

#[cfg(unix)]
#[test]
fn a_real_directory_without_the_right_to_write() {
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("db");
    let store = Options::new().shards(1).log_size(4 << 20).open(&dir).unwrap();
    let t = store.create_table("t", TableOptions::fixed(8, 8)).unwrap();
    t.put(b(1), b(1)).unwrap();
    store.close().unwrap();
    drop((store, t));
    let set = |path: &Path, readonly: bool| {
        let mut permissions = std::fs::metadata(path).unwrap().permissions();
        permissions.set_readonly(readonly);
        std::fs::set_permissions(path, permissions).unwrap();
    };
    let places = [dir.clone(), dir.join("shard-000"), dir.join("LOCK")];
    places.iter().for_each(|place| set(place, true));
    let may_write = tempfile::tempfile_in(&dir).is_ok();
    let opened = Options::new().read_only(true).open(&dir);
    let value = opened.map(|store| store.open_table("t").unwrap().get(b(1)).unwrap().unwrap());
    places.iter().for_each(|place| set(place, false));
    assert_eq!(value.unwrap(), b(1));
    if may_write {
        // Root may write anywhere. Repeat the test without that capability.
        assert!(std::env::var_os("SLOTCASK_TEST_LIMITED").is_none(), "root still writes anywhere");
        let mut limited = std::process::Command::new("setpriv");
        limited.args(["--bounding-set=-dac_override", "--inh-caps=-dac_override"]);
        limited.arg(std::env::current_exe().unwrap()).env("SLOTCASK_TEST_LIMITED", "1");
        match limited.arg("a_real_directory_without_the_right_to_write").output() {
            Ok(output) => {
                let stdout = String::from_utf8_lossy(&output.stdout);
                assert!(stdout.contains("ok. 1 passed"), "{stdout}");
            }
            Err(error) => crate::skip::skip("setpriv", &error.to_string()),
        }
    }
}
