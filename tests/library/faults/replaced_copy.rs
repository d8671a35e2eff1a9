//! A follower replaces its copy under the rules of Windows, while a snapshot or a reader has files of the old one open.
//! The power fails at every step.

use crate::common::moments_during;
use crate::planted;
use slotcask_directory::swap::{self, ASIDE, INSTALL, NEXT};
use slotcask_io::sim::{CrashPlan, env_of};
use slotcask_io::{AlignedBuf, Disk, File, OpenMode, SimDisk, SimOptions};
use std::path::Path;
use std::sync::Arc;

const ROOT: &str = "/copy";
const OLD_FILES: [&str; 5] = ["shard-000/a", "shard-000/b", "shard-001/a", "shard-002/a", "store"];
const NEW_FILES: [&str; 5] = ["shard-000/a", "shard-000/c", "shard-001/b", "shard-002/a", "store"];

/// Creates durable files that consist of `byte`.
fn create(disk: &SimDisk, dir: &Path, names: &[&str], byte: u8) -> Vec<Arc<dyn File>> {
    let create = |name: &&str| {
        let path = dir.join(name);
        slotcask_directory::make_root(&env_of(1, disk), path.parent().unwrap()).unwrap();
        let file = disk.open(&path, OpenMode::Create).unwrap();
        file.write_at(0, &AlignedBuf::copy_of(&[byte; 4096])).and_then(|()| file.sync()).unwrap();
        disk.sync_dir(path.parent().unwrap()).unwrap();
        file
    };
    names.iter().map(create).collect()
}

/// Checks that `dir` has exactly these files of a store, each of which consists of `byte`.
#[track_caller]
fn assert_has(disk: &SimDisk, dir: &Path, names: &[&str], byte: u8) {
    let mut found = Vec::new();
    for entry in disk.list(dir).unwrap() {
        if entry.name.starts_with("shard-") {
            let files = disk.list(&dir.join(&entry.name)).unwrap();
            found.extend(files.iter().map(|file| format!("{}/{}", entry.name, file.name)));
        } else if !entry.stat.is_dir {
            found.push(entry.name);
        }
    }
    assert_eq!(found, names, "in {dir:?}");
    for name in names {
        assert!(disk.read_all(&dir.join(name)) == Some(vec![byte; 4096]), "{name} in {dir:?}");
    }
}

/// Runs `replace` on a directory with both copies. Returns the states that a power loss can leave, and the final one.
fn states_of(replace: impl Fn(&slotcask_io::Env, &Path) -> slotcask::Result<()>) -> Vec<SimDisk> {
    let (disk, root) = (SimDisk::new(SimOptions::default()).with_windows_rules(), Path::new(ROOT));
    let mut open = create(&disk, root, &OLD_FILES, 1);
    // The last shard and the superblock are closed.
    open.truncate(3);
    create(&disk, &root.join(NEXT), &NEW_FILES, 2);
    let moments = moments_during(&disk, || {
        replace(&env_of(1, &disk), root).expect("the old copy is in the way")
    });
    let crash = |moment: SimDisk| {
        let plans =
            (0..12).map(CrashPlan::random).chain([CrashPlan::keep_none(), CrashPlan::keep_all()]);
        plans.map(move |mut plan| moment.crash(&mut plan))
    };
    moments.into_iter().flat_map(crash).chain([disk.fork()]).collect()
}

#[test]
fn a_replacement_keeps_both_copies_whole() {
    let (root, mut committed) = (Path::new(ROOT), 0);
    for disk in states_of(|env, root| swap::commit(env, root, true).map(drop)) {
        swap::finish(&env_of(1, &disk), root).unwrap();
        if disk.stat(&root.join(INSTALL)).unwrap().is_none() {
            assert_has(&disk, root, &OLD_FILES, 1);
            continue;
        }
        assert_has(&disk, root, &NEW_FILES, 2);
        let aside = disk.list(root).unwrap().into_iter().find(|it| it.name.starts_with(ASIDE));
        assert_has(&disk, &root.join(aside.unwrap().name), &OLD_FILES, 1);
        committed += 1;
    }
    assert!(committed > 300, "{committed}");
}

#[test]
fn a_removal_leaves_the_old_copy_whole_or_nothing_of_it() {
    let (root, mut vacated) = (Path::new(ROOT), 0);
    for disk in states_of(|env, root| swap::remove_store(env, root, true)) {
        if swap::is_vacant(&env_of(1, &disk), root).unwrap() {
            vacated += 1;
        } else {
            assert_has(&disk, root, &OLD_FILES, 1);
        }
        assert_has(&disk, &root.join(NEXT), &NEW_FILES, 2);
    }
    assert!(vacated > 300, "{vacated}");
}

planted::searches! {
    a_replacement_keeps_both_copies_whole {
        "moves_open_directory" => "the old copy is in the way",
    }
}
