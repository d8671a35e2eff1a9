//! The directory of an open store, or of a shard, is moved and replaced by another one, or the lock file is removed.
//! The store stops writing with an error that names the cause, and neither store loses an acknowledged write.

#![expect(
    clippy::disallowed_methods,
    reason = "somebody moves the real directory behind the store's back"
)]

use crate::alone::alone;
use crate::common::{ROOT, b, picture_of_dir, store, table};
use slotcask::{CaskTable, Error, Options, Store, TableOptions};
use slotcask_testing::files::copy_dir;
use std::assert_matches;
use std::collections::BTreeMap;
use std::path::Path;

fn options(background: bool) -> Options {
    Options::new().shards(2).segment_size(64 << 10).log_size(1 << 20).background(background)
}

/// Overwrites keys 0 to 99 until the log was filled several times, and notes the last acknowledged version of each.
/// Returns the error that ended the writes.
fn fill(cask: &CaskTable, round: u64, model: &mut BTreeMap<u64, u64>) -> Option<Error> {
    let mut refused = None;
    for n in 0..1500 {
        let (key, version) = (n % 100, round * 10_000 + n);
        match cask.put(b(key), [&b(version)[..], &[5; 3000]].concat()) {
            Ok(()) => {
                model.insert(key, version);
            }
            Err(error) => refused = Some(error),
        }
    }
    refused
}

/// Opens the store and compares it with the model. A refused version may be there, because its write may have become
/// durable. That is also possible if all writes of the store's `last_round` were refused.
fn check(path: &Path, model: &BTreeMap<u64, u64>, last_round: u64) {
    let store = options(false).create(false).open(path).unwrap();
    let cask = store.open_cask("c").unwrap();
    assert_eq!(cask.len(), model.len() as u64);
    for (key, version) in model {
        let found = cask.get(b(*key)).unwrap().unwrap();
        let found = u64::from_le_bytes(found[..8].try_into().unwrap());
        let was_put = found % 100 == *key && found / 10_000 <= last_round;
        assert!(found >= *version && was_put, "{key}: {found}, acknowledged {version}");
    }
    drop(cask);
    store.close().unwrap();
}

fn assert_stopped(store: &Store, refused: Option<&Error>) {
    let refused = refused.expect("writes went on").to_string();
    assert!(refused.contains("moved or replaced"), "{refused}");
    for shard in store.stats().unwrap().shards {
        assert!(shard.poisoned.unwrap().contains("moved or replaced"), "shard {}", shard.shard);
    }
    assert!(store.create_table("u", TableOptions::fixed(8, 8)).is_err());
}

#[test]
fn a_store_that_takes_the_place_of_an_open_one_is_left_alone() {
    for background in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let (root, moved) = (dir.path().join("db"), dir.path().join("db.old"));
        let first = options(background).open(&root).unwrap();
        let cask = first.cask("c").unwrap();
        let (mut model, mut second_model) = (BTreeMap::new(), BTreeMap::new());
        assert!(fill(&cask, 1, &mut model).is_none());
        std::fs::rename(&root, &moved).unwrap();
        let second = options(background).open(&root).unwrap();
        let second_cask = second.cask("c").unwrap();
        assert!(fill(&second_cask, 2, &mut second_model).is_none());
        assert_stopped(&first, fill(&cask, 3, &mut model).as_ref());
        assert!(fill(&second_cask, 4, &mut second_model).is_none());
        assert!(first.close().is_err());
        drop((cask, first));
        assert!(fill(&second_cask, 5, &mut second_model).is_none());
        second.close().unwrap();
        check(&root, &second_model, 5);
        check(&moved, &model, 3);
    }
}

#[test]
fn a_store_whose_lock_file_was_removed_stops() {
    let dir = tempfile::tempdir().unwrap();
    let first = options(true).open(dir.path()).unwrap();
    let cask = first.cask("c").unwrap();
    let mut model = BTreeMap::new();
    assert!(fill(&cask, 1, &mut model).is_none());
    std::fs::remove_file(dir.path().join("LOCK")).unwrap();
    assert_stopped(&first, fill(&cask, 2, &mut model).as_ref());
    assert!(first.close().is_err());
    drop((cask, first));
    let adopted = options(false).adopt_copy(true).open(dir.path()).unwrap();
    adopted.close().unwrap();
    check(dir.path(), &model, 2);
}

/// The content that replaces a moved shard directory.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Left {
    Nothing,
    Copy,
    LinkToCopy,
}

#[test]
fn a_store_whose_shard_was_moved_stops() {
    let threads_none = [Left::Nothing, Left::Copy, Left::LinkToCopy].map(|left| (false, left));
    for (background, left) in threads_none.into_iter().chain([(true, Left::Copy)]) {
        let home = tempfile::tempdir().unwrap();
        let [root, aside, other] = ["db", "aside", "other"].map(|name| home.path().join(name));
        let shard = root.join("shard-001");
        let store = options(background).open(&root).unwrap();
        let cask = store.cask("c").unwrap();
        let mut model = BTreeMap::new();
        assert!(fill(&cask, 1, &mut model).is_none());
        std::fs::rename(&shard, &aside).unwrap();
        match left {
            Left::Nothing => {}
            Left::Copy => copy_dir(&aside, &shard),
            Left::LinkToCopy => {
                copy_dir(&aside, &other);
                std::os::unix::fs::symlink(&other, &shard).unwrap();
            }
        }
        let copied = (left != Left::Nothing).then(|| picture_of_dir(&shard));
        let refused = fill(&cask, 2, &mut model);
        assert_stopped(&store, refused.as_ref());
        let said = refused.unwrap().to_string();
        assert!(said.contains("shard-001") && said.contains("put the directory back"), "{said}");
        assert!(store.close().is_err());
        drop((cask, store));
        // A thread may have checked the directory before the move, and used a name after it.
        if let Some(copied) = copied
            && !background
        {
            assert!(copied == picture_of_dir(&shard), "{left:?}");
        }
        match left {
            Left::Nothing => {}
            Left::Copy => std::fs::remove_dir_all(&shard).unwrap(),
            Left::LinkToCopy => std::fs::remove_file(&shard).unwrap(),
        }
        std::fs::rename(&aside, &shard).unwrap();
        check(&root, &model, 2);
    }
}

#[test]
fn a_shard_behind_a_link_is_no_hindrance() {
    let home = tempfile::tempdir().unwrap();
    let (root, other) = (home.path().join("db"), home.path().join("other"));
    let mut model = BTreeMap::new();
    options(false).open(&root).unwrap().close().unwrap();
    std::fs::rename(root.join("shard-000"), &other).unwrap();
    std::os::unix::fs::symlink(&other, root.join("shard-000")).unwrap();
    let store = options(true).open(&root).unwrap();
    let cask = store.cask("c").unwrap();
    assert!(fill(&cask, 1, &mut model).is_none());
    store.close().unwrap();
    check(&root, &model, 1);
}

#[test]
fn the_first_change_that_finds_out_says_so_by_name() {
    let (store, disk) = store(7, 2);
    let t = table(&store, "t");
    t.put(b(1), b(1)).unwrap();
    slotcask_io::Disk::remove(&disk, &Path::new(ROOT).join("LOCK")).unwrap();
    let error = store.create_table("u", TableOptions::fixed(8, 8)).map(drop).unwrap_err();
    assert_matches!(&error, Error::Io(error) if error.kind == slotcask_io::IoErrorKind::Moved);
    assert!(!error.is_out_of_resources());
    assert!(matches!(t.put(b(2), b(2)), Err(Error::Poisoned { .. })));
    assert_eq!(t.get(b(1)).unwrap().as_deref(), Some(&b(1)[..]));
}

#[test]
fn a_relative_name_is_kept_when_the_working_directory_changes() {
    alone(change_the_working_directory);
}

/// Changes the working directory in a separate process, because it is shared by all threads.
fn change_the_working_directory() {
    let dir = tempfile::tempdir().unwrap();
    std::env::set_current_dir(dir.path()).unwrap();
    let store = options(true).open("db").unwrap();
    let cask = store.cask("c").unwrap();
    std::env::set_current_dir("/").unwrap();
    let mut model = BTreeMap::new();
    assert!(fill(&cask, 1, &mut model).is_none());
    drop(cask);
    store.close().unwrap();
    check(&dir.path().join("db"), &model, 1);
}
