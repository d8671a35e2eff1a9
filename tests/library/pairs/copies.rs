//! Followers, backups and archives of a store with each kind of table.

use super::sample::{PATIENCE, Sample, rows};
use crate::common::copies::{follow_to_end, lead};
use slotcask::archive::{Archive, ArchiveOptions, Archiver, RestoreOptions};
use slotcask::{Follower, Leader};

/// Starts a follower in the directory `follower`, and waits for its first copy.
pub fn follow(sample: &Sample) -> (Leader, Follower) {
    let leader = lead(&sample.store);
    let follower = follow_to_end(sample.path("follower"), &leader, sample.options.clone());
    (leader, follower)
}

fn archive_options(sample: &Sample) -> ArchiveOptions {
    let options = ArchiveOptions::new(sample.path("archive"));
    sample.keys.iter().cloned().fold(options, ArchiveOptions::encryption)
}

/// Starts an archiver, and waits for its base.
pub fn archive(sample: &Sample) -> Archiver {
    let archiver = Archiver::start(&sample.store, &archive_options(sample)).unwrap();
    archiver.flush(PATIENCE).unwrap();
    archiver
}

/// Restores the archive into the directory `restored`.
pub fn restore(sample: &Sample, options: RestoreOptions) {
    let archive = Archive::open(&archive_options(sample)).unwrap();
    archive.restore(sample.path("restored"), &options.store(sample.options.clone())).unwrap();
}

#[test]
fn a_follower_has_all_tables_and_continues_after_its_promotion() {
    for mut sample in Sample::both() {
        let (leader, follower) = follow(&sample);
        sample.assert_rows(&follower.store().unwrap());
        sample.write();
        leader.wait_replicas(1, PATIENCE).unwrap();
        sample.assert_rows(&follower.store().unwrap());
        drop(leader);
        follower.promote().unwrap().close().unwrap();
        drop(follower);
        sample.continue_in("follower");
    }
}

#[test]
fn a_backup_has_all_tables() {
    for mut sample in Sample::both() {
        sample.write();
        sample.store.backup(sample.path("backup")).unwrap();
        sample.continue_in("backup");
    }
}

#[test]
fn a_backup_of_a_follower_has_all_tables() {
    for mut sample in Sample::both() {
        let (leader, follower) = follow(&sample);
        sample.write();
        leader.wait_replicas(1, PATIENCE).unwrap();
        follower.store().unwrap().backup(sample.path("backup")).unwrap();
        drop((follower, leader));
        sample.continue_in("backup");
    }
}

#[test]
fn an_archive_restores_all_tables_to_the_moment_of_a_backup() {
    for mut sample in Sample::both() {
        let archiver = archive(&sample);
        sample.write();
        sample.store.backup(sample.path("backup")).unwrap();
        let (moment, expected) = (archiver.flush(PATIENCE).unwrap(), sample.expected.clone());
        sample.write();
        archiver.stop(PATIENCE).unwrap();
        sample.expected = expected;
        sample.assert_rows(&sample.open("backup"));
        sample.assert_encryption("archive");
        restore(&sample, RestoreOptions::new().at(moment));
        sample.continue_in("restored");
    }
}

#[test]
fn a_flush_covers_all_writes_after_a_second_archiver_has_run() {
    for mut sample in Sample::both() {
        let first = archive(&sample);
        archive(&sample).stop(PATIENCE).unwrap();
        sample.write();
        first.stop(PATIENCE).unwrap();
        restore(&sample, RestoreOptions::new());
        sample.assert_rows(&sample.open("restored"));
    }
}

#[test]
fn a_restore_extends_expiry_times_in_all_tables_and_revives_no_row() {
    for mut sample in Sample::both() {
        let archiver = archive(&sample);
        sample.write();
        archiver.stop(PATIENCE).unwrap();
        restore(&sample, RestoreOptions::new().extend_expiry(true));
        let restored = sample.open("restored");
        for (name, expected) in &sample.expected {
            let found = rows(&restored, name);
            assert!(found.keys().eq(expected.keys()), "{name}: {found:?}");
            for (new, old) in found.values().zip(expected.values()) {
                let is_extended = old.1.map_or(new.1.is_none(), |old| new.1 > Some(old));
                assert!(new.0 == old.0 && is_extended, "{name}: {new:?}, {old:?}");
            }
        }
    }
}
