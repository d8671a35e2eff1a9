//! The archive of a cluster has exactly the committed entries, across changes of the leader.

#![expect(clippy::disallowed_methods, reason = "an outage replaces the directory of the archive")]

use super::trio::{PATIENCE, Skewed, Trio, addresses, options, wait_for};
use crate::planted;
use slotcask::archive::parts::writer::Settings;
use slotcask::archive::{ArchiveOptions, Error, Phase, RestoreOptions, Time};
use slotcask::{Store, WriteOptions};
use slotcask_format::file_name::LOCK;
use slotcask_io::Clock;
use slotcask_raft::cluster::{Cluster, open_archive};
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::Ordering;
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
fn entries_with_only_the_time_begin_no_chunk() {
    let mut trio = Trio::unstarted();
    archived(&mut trio);
    let trio = trio.started();
    let numbers = trio.member(0).map::<u64, u64>("numbers").unwrap();
    wait_for("a write", || numbers.put_with(&1, &1, &WriteOptions::new().ttl(PATIENCE * 9)).ok());
    let (before, after) = wait_for("two entries of one leader", || {
        flush(&trio);
        let leader = trio.member(trio.leader());
        let before = leader.archiver()?.status();
        leader.wait_for_entry(leader.wait_for_entry(0, Duration::ZERO)? + 2, PATIENCE)?;
        let after = leader.archiver()?.status();
        (after.line.is_some() && after.line == before.line).then_some((before, after))
    });
    assert_eq!(after.restorable, before.restorable);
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
fn a_leader_that_stops_with_its_members_uploads_the_rest() {
    let mut trio = Trio::unstarted();
    trio.archive = Some(archived(&mut trio).interval(Duration::from_secs(3600)));
    let mut trio = trio.started();
    let [leader, second, third] = trio.roles();
    flush(&trio);
    trio.member(leader).map::<u64, u64>("numbers").unwrap().put(&1, &1).unwrap();
    [second, third, leader].into_iter().for_each(|at| trio.stop(at));
    let store = restore(&trio, "new", &RestoreOptions::new());
    assert_eq!(store.map::<u64, u64>("numbers").unwrap().len(), 1);
}

/// A cluster of one member.
struct Single {
    dir: tempfile::TempDir,
    address: Vec<String>,
    archive: ArchiveOptions,
    clock: Arc<Skewed>,
}

impl Single {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let archive =
            ArchiveOptions::new(dir.path().join("archive")).interval(Duration::from_millis(20));
        Self { dir, address: addresses(1), archive, clock: Arc::default() }
    }

    /// Starts the member, and writes some rows.
    fn write(&self, rows: Range<u64>) -> Cluster {
        let options = options(&self.address, &self.address[0]).archive(self.archive.clone());
        let options = options.clock(self.clock.clone());
        let member = Cluster::open(self.dir.path().join("db"), &options).unwrap();
        member.wait_ready(PATIENCE).unwrap();
        let numbers = member.map::<u64, u64>("numbers").unwrap();
        rows.for_each(|row| numbers.put(&row, &row).unwrap());
        member
    }

    /// As [`Single::write`], then waits for the upload, and stops the member.
    fn archive(&self, rows: Range<u64>) -> Result<Time, Error> {
        self.write(rows).archiver().unwrap().flush(PATIENCE)
    }

    /// Replaces the files of `to`. Its lock files keep their inodes, as in the snapshot of a volume.
    fn copy(&self, from: &str, to: &str) {
        let [from, to] = [from, to].map(|name| self.dir.path().join(name));
        std::fs::create_dir_all(&to).unwrap();
        let files = ["-type", "f", "!", "-name", LOCK, "-delete"];
        assert!(Command::new("find").arg(&to).args(files).status().unwrap().success());
        assert!(Command::new("cp").arg("-rT").arg(from).arg(to).status().unwrap().success());
    }

    #[track_caller]
    fn assert_refused(&self, words: &str) {
        let refusal = self.archive(0..0).unwrap_err();
        assert!(
            matches!(&refusal, Error::Taken { reason, .. } if reason.contains(words)),
            "{refusal}"
        );
    }
}

#[derive(Debug)]
enum Mount {
    Whole,
    Broken,
    Bare,
}

/// Makes `archive` in `dir` a link to the real archive, to a place in which all requests fail, or to an empty one.
fn mount(dir: &Path, mount: Mount) {
    let place = dir.join(format!("{mount:?}"));
    std::fs::create_dir_all(&place).unwrap();
    if matches!(mount, Mount::Broken) {
        // A new process would begin a new archive in an empty place.
        std::fs::write(place.join("lines"), "").unwrap();
    }
    std::os::unix::fs::symlink(place, dir.join("next")).unwrap();
    std::fs::rename(dir.join("next"), dir.join("archive")).unwrap();
}

/// Writes more than the Raft log holds.
fn overrun_log(member: &Cluster) {
    let filler = member.map::<u64, Vec<u8>>("filler").unwrap();
    for _ in 0..100 {
        wait_for("room in the log", || filler.put(&0, &vec![7; 100 << 10]).ok());
    }
}

#[test]
fn a_cluster_on_older_directories_never_continues_the_archive() {
    let single = Single::new();
    single.archive(0..1).unwrap();
    single.copy("db", "old");
    single.archive(1..4).unwrap();
    single.copy("old", "db");

    // With the same term, it passes the archive's last index.
    drop(single.write(100..120));
    single.assert_refused("older copies");
    overrun_log(&single.write(0..0));
    single.assert_refused("ends before the Raft log");
}

#[test]
fn equal_elections_do_not_hide_different_writes() {
    let single = Single::new();
    single.archive(0..1).unwrap();
    single.copy("db", "old");
    single.archive(1..2).unwrap();
    // The archive now ends with the empty entry of an election.
    single.archive(0..0).unwrap();
    single.copy("old", "db");
    drop(single.write(2..3));
    single.assert_refused("older copies");
}

#[test]
fn the_archive_follows_a_corrected_clock_while_the_time_of_the_cluster_stands() {
    let single = Single::new();
    let first = single.archive(0..1).unwrap();
    single.clock.1.store(7_200_000, Ordering::Relaxed);
    single.archive(1..2).unwrap();
    single.clock.1.store(0, Ordering::Relaxed);
    let (member, mut times) = (single.write(0..0), vec![(first, 1)]);
    for row in 2..5 {
        member.map::<u64, u64>("numbers").unwrap().put(&row, &row).unwrap();
        times.push((member.archiver().unwrap().flush(PATIENCE).unwrap(), row + 1));
    }
    for (time, rows) in times {
        assert!(time.ms() <= single.clock.wall_ms(), "{time} comes from the wrong clock");
        let dir = single.dir.path().join(rows.to_string());
        open_archive(&single.archive)
            .unwrap()
            .restore(&dir, &RestoreOptions::new().at(time))
            .unwrap();
        assert_eq!(Store::open(dir).unwrap().map::<u64, u64>("numbers").unwrap().len(), rows);
    }
}

#[test]
fn the_snapshot_of_a_running_member_continues_elsewhere_only_after_a_silence() {
    let mut single = Single::new();
    let member = single.write(0..1);
    member.archiver().unwrap().flush(PATIENCE).unwrap();
    wait_for("a copy of one moment", || {
        let mut copy = Command::new("sh");
        copy.args(["-c", "rm -rf snapshot && cp -r db snapshot && diff -rq db snapshot"]);
        copy.current_dir(single.dir.path()).status().unwrap().success().then_some(())
    });
    drop(member);
    single.copy("snapshot", "db");
    single.archive = single.archive.place(1);
    for _ in 0..2 {
        let member = single.write(1..2);
        wait_for("the watch", || {
            let status = member.archiver()?.status();
            assert_eq!(status.line, None);
            status.error.filter(|error| error.to_string().contains("may still run"))
        });
        drop(member.archiver().unwrap().stop(Duration::ZERO));
    }
    let idle_interval = Duration::from_millis(100);
    single.archive = single.archive.settings(Settings { idle_interval, ..Settings::default() });
    single.archive(2..3).unwrap();
    assert_eq!(open_archive(&single.archive).unwrap().list().unwrap().spans.len(), 1);
}

#[test]
fn restarts_cause_no_gap() {
    let single = Single::new();
    // Each start takes a segment of the Raft log, so purges become due.
    for row in 0..16 {
        single.archive(row..row + 1).unwrap();
    }
    let listing = open_archive(&single.archive).unwrap().list().unwrap();
    assert_eq!(listing.lines.iter().map(|line| line.bases.len()).sum::<usize>(), 1);
}

#[test]
fn a_restart_and_an_overrun_log_during_an_outage_need_no_take_over() {
    for restarts_first in [false, true] {
        let single = Single::new();
        mount(single.dir.path(), Mount::Whole);
        let mut member = single.write(0..1);
        member.archiver().unwrap().flush(PATIENCE).unwrap();
        mount(single.dir.path(), Mount::Broken);
        for restarts in [restarts_first, !restarts_first] {
            if restarts {
                drop(member.archiver().unwrap().stop(Duration::ZERO));
                drop(member);
                member = single.write(1..2);
            } else {
                overrun_log(&member);
            }
        }
        mount(single.dir.path(), Mount::Whole);
        wait_for("a new base", || member.archiver()?.flush(PATIENCE).ok());
        assert_eq!(open_archive(&single.archive).unwrap().list().unwrap().spans.len(), 2);
    }
}

#[test]
fn a_member_that_once_had_a_gap_continues_the_archive_of_its_successor() {
    let mut trio = Trio::unstarted();
    mount(trio.dir.path(), Mount::Whole);
    let archive = open_archive(&archived(&mut trio)).unwrap();
    let trio = trio.started();
    flush(&trio);
    let [first, second, _] = trio.roles();
    mount(trio.dir.path(), Mount::Broken);
    overrun_log(trio.member(first));
    wait_for("the gap", || (trio.member(first).archiver()?.status().gaps > 0).then_some(()));
    trio.lead(second);
    mount(trio.dir.path(), Mount::Whole);
    flush(&trio);
    let spans = archive.list().unwrap().spans.len();
    trio.lead(first);
    flush(&trio);
    assert_eq!(archive.list().unwrap().spans.len(), spans);
}

#[test]
fn a_new_leader_waits_for_the_archive_that_it_has_seen() {
    let mut trio = Trio::unstarted();
    mount(trio.dir.path(), Mount::Whole);
    archived(&mut trio);
    let mut trio = trio.started();
    flush(&trio);
    let next = trio.roles()[1];
    trio.stop(next);
    // The end of an error shows that the member has read the archive.
    mount(trio.dir.path(), Mount::Broken);
    trio.start(next);
    let status = || trio.member(next).archiver().map(|archiver| archiver.status());
    wait_for("a failed check", || status()?.error);
    mount(trio.dir.path(), Mount::Whole);
    wait_for("a check", || status()?.error.is_none().then_some(()));
    mount(trio.dir.path(), Mount::Bare);
    wait_for("a stall", || {
        trio.lead(next);
        let status = status()?;
        assert!(!status.is_new);
        status
            .error
            .filter(|it| status.phase == Phase::Stalled && it.to_string().contains("is gone"))
    });
}

planted::searches! {
    an_entry_without_a_majority_is_not_archived {
        "archive_uncommitted_entry" => "left: 2" | "the log after it lacks the entry",
    }
}

#[test]
fn the_keys_of_the_log_encrypt_the_archive() {
    let (single, keys) = (Single::new(), slotcask::EncryptionKeys::new([7; 32]));
    let log = slotcask_raft::RaftLogConfig::default().segment_size(256 << 10).size_max(6 << 20);
    let options = options(&single.address, &single.address[0]).archive(single.archive.clone());
    let options = options.log(log.encryption(keys.clone()));
    let member = Cluster::open(single.dir.path().join("db"), &options).unwrap();
    member.wait_ready(PATIENCE).unwrap();
    wait_for("the archive", || member.archiver()?.flush(PATIENCE).ok());
    let archive = open_archive(&single.archive.clone().encryption(keys)).unwrap();
    assert_eq!(archive.list().unwrap().spans.len(), 1);
}
