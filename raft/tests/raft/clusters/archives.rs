//! The archive of a cluster has exactly the committed entries, across changes of the leader.

use super::trio::{PATIENCE, Trio, addresses, options, wait_for};
use slotcask::archive::{ArchiveOptions, Error, Phase, RestoreOptions, Time};
use slotcask::{Store, WriteOptions};
use slotcask_format::file_name::LOCK;
use slotcask_raft::cluster::{Cluster, open_archive};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

fn archived(trio: &mut Trio) -> ArchiveOptions {
    let options =
        ArchiveOptions::new(trio.dir.path().join("archive")).interval(Duration::from_millis(20));
    trio.archive.insert(options).clone()
}

fn flush(trio: &Trio) -> Time {
    wait_for("the archive", || trio.member(trio.leader()).archiver()?.flush(PATIENCE).ok())
}

fn restore(trio: &Trio, name: &str, options: &RestoreOptions) -> Store {
    let dir = trio.dir.path().join(name);
    open_archive(trio.archive.as_ref().unwrap()).unwrap().restore(&dir, options).unwrap();
    Store::open(dir).unwrap()
}

#[test]
fn each_leader_continues_the_archive() {
    let mut trio = Trio::unstarted();
    let options = archived(&mut trio);
    let trio = trio.started();
    let mut times = Vec::new();
    for round in 0..4_u64 {
        let leader = trio.member(trio.leader());
        flush(&trio);
        let numbers = leader.map::<u64, u64>("numbers").unwrap();
        wait_for("a write", || {
            numbers.put_with(&round, &round, &WriteOptions::new().ttl(PATIENCE * 9)).ok()
        });
        if round == 2 {
            let wanted = leader.archiver().unwrap().begin_base();
            wait_for("a base", || leader.archiver()?.status().base.filter(|base| *base >= wanted));
        }
        times.push(flush(&trio));
        trio.lead(trio.roles()[1]);
    }
    let term = trio.member(trio.leader()).status().term;
    for (round, time) in times.into_iter().enumerate() {
        let store = restore(&trio, &format!("at-{round}"), &RestoreOptions::new().at(time));
        assert_eq!(store.map::<u64, u64>("numbers").unwrap().len(), round as u64 + 1);
        assert!(u64::from(store.history().last()) > term);
    }
    let plain = slotcask::archive::Archive::open(&options).unwrap();
    assert_eq!(plain.list().unwrap().spans.len(), 1);
    let refused = plain.restore(trio.dir.path().join("plain"), &RestoreOptions::new()).unwrap_err();
    assert!(refused.to_string().contains("open_archive"), "{refused}");
}

#[test]
fn an_entry_without_a_majority_is_not_archived() {
    let mut trio = Trio::unstarted();
    archived(&mut trio);
    let mut trio = trio.started();
    let [leader, second, third] = trio.roles();
    let names = trio.member(leader).map::<u64, String>("names").unwrap();
    names.put(&1, "committed").unwrap();
    flush(&trio);
    trio.stop(second);
    trio.stop(third);
    // The leader appends this entry to its own log.
    assert!(
        names.put_with(&2, "lost", &WriteOptions::new().timeout(Duration::from_secs(1))).is_err()
    );
    let archiver = trio.member(leader).archiver().unwrap();
    drop(archiver.flush(Duration::from_secs(1)));
    let store = restore(&trio, "new", &RestoreOptions::new());
    assert_eq!(store.map::<u64, String>("names").unwrap().len(), 1);
    wait_for("a report", || {
        matches!(archiver.status().phase, Phase::Stalled | Phase::Standby).then_some(())
    });
}

#[test]
fn a_cluster_on_older_directories_never_continues_the_archive() {
    let dir = tempfile::tempdir().unwrap();
    let (address, [db, old]) = (addresses(1), ["db", "old"].map(|name| dir.path().join(name)));
    let archive =
        ArchiveOptions::new(dir.path().join("archive")).interval(Duration::from_millis(20));
    let write = |rows: std::ops::Range<u64>| {
        let member =
            Cluster::open(&db, &options(&address, &address[0]).archive(archive.clone())).unwrap();
        member.wait_ready(PATIENCE).unwrap();
        let numbers = member.map::<u64, u64>("numbers").unwrap();
        rows.for_each(|row| numbers.put(&row, &row).unwrap());
        member
    };
    write(0..1).archiver().unwrap().flush(PATIENCE).unwrap();
    // The lock files keep their inodes, as in the snapshot of a volume.
    let copy = |from: &Path, to: &Path| {
        assert!(Command::new("cp").arg("-rT").arg(from).arg(to).status().unwrap().success());
    };
    copy(&db, &old);
    write(1..4).archiver().unwrap().flush(PATIENCE).unwrap();
    let newer =
        Command::new("find").arg(&db).args(["-type", "f", "!", "-name", LOCK, "-delete"]).status();
    assert!(newer.unwrap().success());
    copy(&old, &db);

    // With the same term, it passes the archive's last index. Its archiver then looks again.
    write(100..120).stop().unwrap();
    for purges in [false, true] {
        let member = write(0..0);
        let filler = member.map::<u64, Vec<u8>>("filler").unwrap();
        for _ in 0..if purges { 100 } else { 0 } {
            wait_for("room in the log", || filler.put(&0, &vec![7; 100 << 10]).ok());
        }
        member.stop().unwrap();
        let refusal = write(0..0).archiver().unwrap().flush(PATIENCE).unwrap_err();
        let words = if purges { "ends before the Raft log" } else { "older copies" };
        assert!(
            matches!(&refusal, Error::Taken { reason, .. } if reason.contains(words)),
            "{refusal}"
        );
    }
}

/// Changes the planted bug of the whole process, so it must run alone.
#[cfg(slotcask_mutants)]
#[test]
fn the_planted_bug_of_a_clusters_archive_is_caught() {
    crate::alone::alone(|| {
        slotcask_format::mutants::pick(Some("archive_uncommitted_entry"));
        let panic =
            std::panic::catch_unwind(an_entry_without_a_majority_is_not_archived).unwrap_err();
        assert!(panic.downcast_ref::<String>().is_some_and(|text| text.contains("left: 2")));
    });
}
