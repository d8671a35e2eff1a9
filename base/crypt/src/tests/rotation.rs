//! A rotation survives crashes, and refuses what it cannot complete.

use super::{BLOCK, content, disk, env, keys, killed, losses, plain, read, write};
use crate::{RekeyReport, rekey};
use slotcask_io::sim::Profile;
use slotcask_io::{IoErrorKind, Result, SimDisk};
use std::path::Path;

const FILES: [&str; 3] = ["/db/history", "/db/shard-000/log-0000000000000001.segment", "/db/store"];

fn store(profile: Profile) -> SimDisk {
    let disk = disk(profile);
    let env = env(&disk, &[1]);
    for dir in ["/db", "/db/shard-000"].map(Path::new) {
        env.disk.create_dir(dir).unwrap();
        env.disk.sync_dir(dir.parent().unwrap()).unwrap();
    }
    FILES.iter().for_each(|path| write(&env, path, 1).unwrap());
    disk
}

fn rotate(disk: &SimDisk) -> Result<RekeyReport> {
    rekey(&plain(disk), Path::new("/db"), &keys(&[2, 1]))
}

/// For each file, whether it is whole with these keys.
fn readable(disk: &SimDisk, key: &[u8]) -> [bool; 3] {
    FILES.map(|path| read(&env(disk, key), path).is_ok_and(|bytes| bytes == content(1)[..]))
}

#[test]
pub(super) fn no_crash_of_a_rotation_loses_a_file() {
    let mut seen = std::collections::BTreeSet::new();
    let mut crashes = |disk: &SimDisk| -> Vec<SimDisk> {
        let stopped = killed(disk, rotate);
        let states = stopped.iter().flat_map(|disk| losses(disk).take(40));
        let new = states.filter(|disk| seen.insert(disk.image_hash())).collect::<Vec<_>>();
        for disk in &new {
            assert_eq!(readable(disk, &[2, 1]), [true; 3]);
            // An opening reads the history and the superblock first. If one key opens both, it opens all files.
            assert!([1, 2].iter().all(|key| readable(disk, &[*key]) != [true, false, true]));
        }
        new
    };
    let first = [Profile::Sector512, Profile::Block4k].map(|profile| crashes(&store(profile)));
    assert!(first.iter().all(|states| states.len() > 6));
    for disk in first.iter().flatten() {
        crashes(disk);
        rotate(disk).unwrap();
        assert_eq!((readable(disk, &[2]), readable(disk, &[1])), ([true; 3], [false; 3]));
    }
}

#[test]
fn a_rotation_repairs_one_copy_and_names_lost_files() {
    let disk = store(Profile::Sector512);
    assert_eq!(rotate(&disk).unwrap().rewrapped, 3);
    assert_eq!(rotate(&disk).unwrap().unchanged, 3);
    disk.zero_sector(Path::new(FILES[0]), 8);
    [0, 8].into_iter().for_each(|sector| disk.zero_sector(Path::new(FILES[1]), sector));
    let skipped = vec![FILES[1].into()];
    assert_eq!(rotate(&disk).unwrap(), RekeyReport { rewrapped: 1, unchanged: 1, skipped });
    disk.zero_sector(Path::new(FILES[0]), 0);
    assert_eq!(readable(&disk, &[2]), [true, false, true]);
}

#[test]
fn a_refused_rotation_changes_nothing() {
    let refusal = |prepare: &dyn Fn(&SimDisk) -> Option<Box<dyn slotcask_io::FileLock>>| {
        let disk = store(Profile::Sector512);
        let _lock = prepare(&disk);
        let before = disk.read_all(Path::new(FILES[0]));
        let error = rotate(&disk).unwrap_err();
        assert_eq!(disk.read_all(Path::new(FILES[0])), before);
        error.kind
    };
    let foreign =
        |disk: &SimDisk| write(&env(disk, &[3]), "/db/shard-000/x", 1).map(|()| None).unwrap();
    assert_eq!(refusal(&foreign), IoErrorKind::WrongKey);
    let locked = |disk: &SimDisk| plain(disk).disk.lock(Path::new("/db/LOCK")).ok();
    assert_eq!(refusal(&locked), IoErrorKind::Locked);
    let in_plain = |disk: &SimDisk| {
        disk.put_file(Path::new(FILES[2]), &[b"checksumSCAS", &[0; BLOCK - 12][..]].concat());
        None
    };
    assert_eq!(refusal(&in_plain), IoErrorKind::NotEncrypted);
    let no_store = |disk: &SimDisk| {
        disk.delete_file(Path::new(FILES[2]));
        None
    };
    assert_eq!(refusal(&no_store), IoErrorKind::NotFound);
}

/// A member reads the file `member` and the identity of its log, and then writes to the log.
#[test]
fn a_member_in_rotation_is_refused_before_its_log_changes() {
    let disk = store(Profile::Sector512);
    let files = ["/db/member", "/db/shard-000/raft-log"];
    files.iter().for_each(|path| write(&env(&disk, &[1]), path, 1).unwrap());
    for (disk, key) in killed(&disk, rotate).iter().flat_map(|disk| [(disk, 1), (disk, 2)]) {
        let begins = files.iter().all(|path| read(&env(disk, &[key]), path).is_ok());
        assert!(!begins || readable(disk, &[key]) == [true; 3]);
    }
}
