//! An interrupted copy continues where it stopped, whichever side restarts. A former leader removes the records that
//! its new leader lacks, instead of copying the whole store. The sessions run on one thread, over simulated disks.

mod migrations;

use crate::common::{ROOT, moments_during, world};
use slotcask::parts::{CopyDir, CopyOutcome, ReplicaReader, ReplicaWriter};
use slotcask::{Durability, Options, Store};
use slotcask_io::sim::env_of;
use slotcask_io::{Env, SimDisk};
use slotcask_replication::end::SessionEnd;
use slotcask_replication::follower::{
    FollowerEffect, FollowerEvent, FollowerLimits, FollowerSession,
};
use slotcask_replication::leader::{LeaderEffect, LeaderEvent, LeaderLimits, LeaderSession};
use slotcask_replication::store::LeaderStore;
use slotcask_replication::wire::{BATCH_IMAGE, BATCH_IMAGE_LOG, ErrorCode, ErrorFrame, Frame};
use slotcask_replication::work::{FollowerWork, LeaderWork};
use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const SHARDS: u32 = 2;

fn options() -> Options {
    Options::new()
        .segment_size(32 << 10)
        .log_size(384 << 10)
        // Only the holds of copies keep the log.
        .history_limit(0)
        .background(false)
        .huge_pages(false)
        .durability(Durability::Buffered)
        .lock_timeout(Duration::ZERO)
}

/// The leader's side of its sessions. It keeps the log for copies as long as it exists.
type Source = Arc<ReplicaReader>;

fn source(store: &Store) -> Source {
    Arc::new(ReplicaReader::new(store).unwrap())
}

/// Result of a session.
#[derive(Default)]
struct Run {
    /// Bytes of records received as part of an image.
    live: usize,
    /// Records of the log came as part of an image.
    has_log: bool,
    /// The test ended the session early.
    cut: bool,
    /// Why the follower ended the session, if it did.
    end: Option<SessionEnd>,
}

/// Runs a session for `shard` until it waits, ends, or has received `frames` batches.
fn session(env: &Env, source: &Source, work: &FollowerWork, shard: u8, frames: usize) -> Run {
    let mut leads = LeaderWork::new(source.clone(), Arc::default(), env.clock.clone(), 1);
    let mut limits = FollowerLimits::default();
    limits.room = 4 << 10;
    let (mut follower, mut next) = FollowerSession::new(shard, limits);
    let (mut leader, mut then) = LeaderSession::new(LeaderLimits::default());
    let (mut up, mut down) = (VecDeque::<Frame>::new(), VecDeque::<Frame>::new());
    let (mut run, mut taken) = (Run::default(), 0);
    loop {
        let event = match next {
            FollowerEffect::Send(frame) => {
                up.push_back(frame);
                FollowerEvent::Done
            }
            FollowerEffect::Receive(_) => {
                while down.is_empty() {
                    let event = match then {
                        LeaderEffect::Receive(_) => match up.pop_front() {
                            Some(frame) => LeaderEvent::Frame(frame),
                            None => unreachable!("the follower has asked"),
                        },
                        LeaderEffect::Send(frame) => {
                            down.push_back(frame);
                            LeaderEvent::Done
                        }
                        // The follower has received all records.
                        LeaderEffect::Wait(..) if taken > 0 => return run,
                        LeaderEffect::Wait(..) => LeaderEvent::Woken(leads.now()),
                        LeaderEffect::End(ref end) => {
                            down.push_back(Frame::Error(end.frame().expect("a reason")));
                            break;
                        }
                        effect => leads.perform(effect),
                    };
                    then = leader.handle(event);
                }
                let frame = down.pop_front().unwrap();
                if let Frame::SlotBatch(batch) = &frame {
                    taken += 1;
                    run.live += if batch.has(BATCH_IMAGE) { batch.records.len() } else { 0 };
                }
                if taken > frames {
                    run.cut = true;
                    return run;
                }
                run.has_log |= matches!(&frame, Frame::SlotBatch(it) if it.has(BATCH_IMAGE_LOG));
                FollowerEvent::Frame(frame)
            }
            FollowerEffect::Pass { barrier, reached, within } => {
                let at_once = FollowerEffect::Pass { barrier, reached, within: Duration::ZERO };
                match work.perform(shard, at_once) {
                    // The shard waits for other shards at a barrier.
                    FollowerEvent::Passed(false) if !within.is_zero() => return run,
                    event => event,
                }
            }
            // As if the store had failed after it took the last batch.
            FollowerEffect::FinishImage(_) if taken == frames => return run,
            // The follower ends the sessions of a complete copy at once.
            FollowerEffect::InstallImage if work.shard_count() == 1 => {
                work.perform(shard, FollowerEffect::InstallImage);
                return run;
            }
            FollowerEffect::End(end) => {
                assert!(!matches!(end, SessionEnd::Protocol(_)), "{end}");
                run.end = Some(end);
                return run;
            }
            effect => work.perform(shard, effect),
        };
        next = follower.handle(event);
    }
}

/// A simulated process of the follower.
struct Process {
    env: Env,
    dir: CopyDir,
    target: Arc<ReplicaWriter>,
    work: FollowerWork,
}

impl Process {
    fn start(disk: &SimDisk, seed: u64) -> Self {
        let env = env_of(seed, disk);
        let dir = CopyDir::open(env.clone(), Path::new(ROOT), options(), "leader").unwrap();
        let target = dir.target().unwrap();
        let work = FollowerWork::new(target.clone());
        Self { env, dir, target, work }
    }

    fn session(&self, store: &Store, shard: u8, frames: usize) -> Run {
        self.session_with(&source(store), shard, frames)
    }

    fn session_with(&self, source: &Source, shard: u8, frames: usize) -> Run {
        let run = session(&self.env, source, &self.work, shard, frames);
        self.work.leave(shard);
        run
    }

    /// Makes a new copy and opens it. The leader has not heard of the result yet.
    fn copy(&mut self, source: &Source) {
        for _ in 0..20 {
            self.follow(source, usize::MAX);
            if self.turn() == Some(CopyOutcome::Complete) {
                return;
            }
        }
        panic!("the copy does not end");
    }

    /// Runs a session of at most `frames` batches for each shard.
    fn follow(&self, source: &Source, frames: usize) {
        for shard in 0..source.identity().shard_count {
            self.session_with(source, shard, frames);
        }
    }

    /// Handles the outcome of the current copy, if it has one, and prepares the next session.
    fn turn(&mut self) -> Option<CopyOutcome> {
        let turn = self.target.turned()?;
        self.dir.turned(&self.target, turn).unwrap();
        self.target = self.dir.target().unwrap();
        self.work = FollowerWork::new(self.target.clone());
        Some(turn)
    }

    /// Runs sessions until the copy is complete. Returns the image bytes received for each shard.
    fn finish(&mut self, store: &Store) -> [usize; 2] {
        let mut live = [0; 2];
        for _ in 0..20 {
            for shard in 0..2 {
                live[usize::from(shard)] += self.session(store, shard, usize::MAX).live;
            }
            if self.turn().is_none() && !self.target.is_new() && ends(store) == self.dir.ends() {
                return live;
            }
        }
        panic!("the copy does not end: {:?} of {:?}", self.dir.ends(), ends(store));
    }

    fn stop(self) {
        let _ = self.dir.turned(&self.target, CopyOutcome::Stop);
        self.dir.close();
    }
}

fn ends(store: &Store) -> Vec<u64> {
    (0..store.shard_count()).map(|shard| store.accepted(shard).unwrap().sequence()).collect()
}

fn write(store: &Store, from: u64, to: u64) {
    let rows = store.cask("rows").unwrap();
    let marks = store
        .open_table("marks")
        .or_else(|_| store.create_table("marks", slotcask::TableOptions::fixed(8, 8)))
        .unwrap();
    for key in from..to {
        rows.put(key.to_le_bytes(), vec![key as u8; 200]).unwrap();
        marks.put((key % 100).to_le_bytes(), key.to_le_bytes()).unwrap();
    }
    store.sync().unwrap();
}

fn rows(store: &Store) -> Vec<(Vec<u8>, Vec<u8>)> {
    let (rows, marks) = (store.open_cask("rows").unwrap(), store.open_table("marks").unwrap());
    let mut all: Vec<_> = rows.iter().map(Result::unwrap).collect();
    all.extend(
        marks.iter().map(|row| row.map(|(key, value)| (key.to_vec(), value.to_vec())).unwrap()),
    );
    all.sort();
    all
}

fn leader(rows: u64) -> (Env, SimDisk, Store) {
    leader_with(options(), rows)
}

fn leader_with(options: Options, rows: u64) -> (Env, SimDisk, Store) {
    let (env, disk) = world(1);
    let store = options.shards(SHARDS).open_in(env.clone(), ROOT).unwrap();
    write(&store, 0, rows);
    (env, disk, store)
}

#[test]
fn a_copy_goes_on_when_its_follower_starts_again() {
    let (_, _, store) = leader(1500);
    let (_, disk) = world(2);
    let first = Process::start(&disk, 3);
    let begun = [0, 1].map(|shard| first.session(&store, shard, 4));
    assert!(begun.iter().all(|run| run.cut && run.live > 8 << 10));
    let begun = begun[0].live + begun[1].live;
    first.stop();
    // Write to the leader's store, and merge it, during the interruption.
    write(&store, 1400, 1600);
    store.merge().unwrap();
    let mut second = Process::start(&disk, 4);
    let live = second.finish(&store);
    let whole: usize = rows(&store).iter().map(|(key, value)| key.len() + value.len()).sum();
    assert!(live[0] + live[1] + begun < whole * 13 / 10, "{live:?} of {whole} came again");
    assert_eq!(rows(&second.dir.store().unwrap()), rows(&store));
}

#[test]
fn a_copy_goes_on_after_a_crash_between_its_live_records_and_its_log() {
    let ((_, _, store), (_, disk)) = (leader(60), world(2));
    let (source, follower) = (source(&store), Process::start(&disk, 3));
    follower.session_with(&source, 0, 2);
    write(&store, 30, 120);
    let cuts =
        moments_during(&disk, || assert!(follower.session_with(&source, 0, usize::MAX).has_log));
    for cut in cuts {
        let mut again = Process::start(&cut.after_kill(), 4);
        again.finish(&store);
        assert_eq!(rows(&again.dir.store().unwrap()), rows(&store));
    }
}

#[test]
fn a_finished_shard_is_not_copied_again() {
    let (_, _, store) = leader(600);
    let (_, disk) = world(2);
    let first = Process::start(&disk, 3);
    let whole = first.session(&store, 0, usize::MAX).live;
    assert!(whole > 30 << 10, "{whole}");
    assert!(first.session(&store, 1, 4).cut);
    // Kill the process.
    let disk = disk.after_kill();
    drop(first);
    write(&store, 600, 800);
    let mut second = Process::start(&disk, 4);
    let live = second.finish(&store);
    assert_eq!(live[0], 0, "shard 0 was there");
    assert_eq!(rows(&second.dir.store().unwrap()), rows(&store));
}

#[test]
fn a_copy_goes_on_when_its_leader_starts_again() {
    let (_, leads, store) = leader(600);
    let (_, disk) = world(2);
    let mut follower = Process::start(&disk, 3);
    let begun = follower.session(&store, 0, 8).live;
    write(&store, 600, 700);
    store.close().unwrap();
    let store = options().history_time(Duration::from_secs(60));
    let store = store.open_in(env_of(5, &leads), ROOT).unwrap();
    write(&store, 700, 750);
    let live = follower.finish(&store);
    let whole: usize = rows(&store).iter().map(|(key, value)| key.len() + value.len()).sum();
    assert!(live[0] + live[1] + begun < whole * 13 / 10, "{live:?} of {whole} came again");
    assert_eq!(rows(&follower.dir.store().unwrap()), rows(&store));
}

/// Writes more than the log of `store` holds. Returns whether all shards still have the records after `ends`.
fn keeps_log(store: &Store, source: &Source, ends: &[u64]) -> bool {
    for _ in 0..8 {
        write(store, 0, 300);
        store.checkpoint().unwrap();
        store.merge().unwrap();
    }
    let kept: Vec<_> = (0..).zip(ends).map(|(at, end)| source.kept(at).oldest <= *end).collect();
    assert_eq!(kept.first(), kept.last());
    kept[0]
}

#[test]
fn a_leader_keeps_its_log_only_until_a_new_copy_has_caught_up() {
    [1, 2].into_iter().for_each(keeps_log_until_caught_up);
}

fn keeps_log_until_caught_up(shards: u32) {
    let store = options().shards(shards).open_in(world(1).0, ROOT).unwrap();
    write(&store, 0, 300);
    let (source, (_, disk)) = (source(&store), world(2));
    let mut follower = Process::start(&disk, 3);
    // The second copy replaces the first one.
    for _ in 0..2 {
        follower.copy(&source);
        assert!(keeps_log(&store, &source, &follower.dir.ends()), "while the copy is opened");
        follower.follow(&source, 3);
        assert!(keeps_log(&store, &source, &follower.dir.ends()), "while it catches up");
        // The sessions take turns, and each stops at the first wave that the other has yet to receive.
        let mut before = None;
        while before.replace(follower.dir.ends()) != Some(follower.dir.ends()) {
            (0..3).for_each(|_| follower.follow(&source, usize::MAX));
        }
        assert_eq!(follower.dir.ends(), ends(&store));
        assert!(!keeps_log(&store, &source, &follower.dir.ends()), "after it has caught up");
    }
}

#[test]
fn other_followers_do_not_end_the_log_that_is_kept_for_a_copy() {
    let (_, _, store) = leader(300);
    let source = source(&store);
    let disks = [2, 3, 4, 5].map(|seed| world(seed).1);
    let [mut known, mut slow, mut quick, cut] =
        [0, 1, 2, 3].map(|at| Process::start(&disks[at], 10 + at as u64));
    known.copy(&source);
    known.follow(&source, usize::MAX);
    slow.copy(&source);
    write(&store, 0, 10);
    let begun = ends(&store);
    cut.follow(&source, 3);
    write(&store, 0, 10);
    quick.copy(&source);
    for follower in [&known, &quick, &known, &quick] {
        follower.follow(&source, usize::MAX);
    }
    assert!(keeps_log(&store, &source, &slow.dir.ends()));
    for _ in 0..3 {
        slow.follow(&source, usize::MAX);
    }
    assert!(keeps_log(&store, &source, &begun), "for the interrupted copy");
}

#[test]
fn a_follower_that_is_killed_during_its_copy_leaves_no_hold_behind() {
    let ((_, _, store), (_, disk)) = (leader(300), world(2));
    let (source, first) = (source(&store), Process::start(&disk, 3));
    first.follow(&source, 3);
    let mut second = Process::start(&disk.after_kill(), 4);
    second.copy(&source);
    second.follow(&source, usize::MAX);
    assert!(!keeps_log(&store, &source, &ends(&store)));
}

#[test]
fn two_copies_at_one_position_leave_no_hold_behind() {
    for seeds in [[3, 4], [4, 3]] {
        let (_, _, store) = leader(300);
        let source = source(&store);
        let [mut first, mut second] = seeds.map(|seed| Process::start(&world(seed).1, seed));
        first.copy(&source);
        second.session_with(&source, 0, usize::MAX);
        first.follow(&source, usize::MAX);
        second.copy(&source);
        second.follow(&source, usize::MAX);
        assert!(!keeps_log(&store, &source, &ends(&store)));
    }
}

/// Opens an old disk of a leader, which keeps its whole log.
fn restored(old: &SimDisk) -> Store {
    options().history_time(Duration::from_secs(60)).open_in(env_of(5, old), ROOT).unwrap()
}

/// An image omits the rows that are replaced while it is read. The leader then loses the replacements.
#[test]
fn an_image_does_not_go_on_before_the_first_write_of_a_leader_that_lost_records() {
    let (_, leads, store) = leader(300);
    let (source, mut follower) = (source(&store), Process::start(&world(2).1, 3));
    follower.session_with(&source, 0, 2);
    let old = leads.after_kill();
    write(&store, 0, 150);
    assert!(follower.session_with(&source, 0, 1).live > 0);
    let store = restored(&old);
    follower.finish(&store);
    assert_eq!(rows(&follower.dir.store().unwrap()), rows(&store));
}

/// As above, but the follower has all live records, and a part of the log that the leader still has.
#[test]
fn a_copy_is_made_anew_if_the_leader_has_lost_the_end_of_its_image() {
    for (restarts, writes) in [(false, false), (false, true), (true, false), (true, true)] {
        let ((_, leads, store), (_, disk)) = (leader(300), world(2));
        let (source, mut follower) = (source(&store), Process::start(&disk, 3));
        follower.session_with(&source, 0, 2);
        write(&store, 1000, 1200);
        let old = leads.after_kill();
        write(&store, 0, 300);
        assert!((0..50).any(|_| follower.session_with(&source, 0, 2).has_log));
        if restarts {
            follower = Process::start(&disk.after_kill(), 4);
        }
        let store = restored(&old);
        if writes {
            write(&store, 2000, 2600);
        }
        follower.finish(&store);
        assert_eq!(rows(&follower.dir.store().unwrap()), rows(&store));
    }
}

#[test]
fn a_finished_image_names_all_records_that_it_took_before_a_failure() {
    let (_, leads, store) = leader(300);
    let (source, mut follower) = (source(&store), Process::start(&world(2).1, 3));
    follower.session_with(&source, 0, usize::MAX);
    let old = leads.after_kill();
    write(&store, 1000, 1010);
    follower.session_with(&source, 0, 1);
    let store = restored(&old);
    write(&store, 2000, 2100);
    follower.finish(&store);
    assert_eq!(rows(&follower.dir.store().unwrap()), rows(&store));
}

/// Both lives of the leader begin an epoch with the same number, at different sequences.
#[test]
fn shards_do_not_mix_the_histories_of_a_leader_that_got_an_old_disk() {
    // With waves, one shard of a follower cannot get ahead of the other.
    let (_, leads, store) = leader_with(options().independent_shards(true), 100);
    let (_, disk) = world(2);
    let mut follower = Process::start(&disk, 3);
    follower.finish(&store);
    let old = leads.after_kill();
    write(&store, 1000, 1010);
    let restarted = options().open_in(env_of(4, &leads.after_kill()), ROOT).unwrap();
    write(&restarted, 2000, 2010);
    // This shard gets records that the old disk lacks, and waits at the new epoch.
    follower.session(&restarted, 1, usize::MAX);
    let restored = options().open_in(env_of(5, &old), ROOT).unwrap();
    write(&restored, 3000, 3100);
    follower.session(&restored, 0, usize::MAX);
    let end = follower.session(&restored, 1, usize::MAX).end;
    let is_ahead = |error: &ErrorFrame| error.code == ErrorCode::FollowerAhead;
    assert!(matches!(&end, Some(SessionEnd::Told(error)) if is_ahead(error)), "{end:?}");
}

/// Promotes a follower after its leader was killed. The follower lacks the last `more` writes. Returns the leader's
/// disk, and the promoted store.
fn parted(more: u64) -> (SimDisk, Store) {
    let (_, leads, store) = leader(300);
    let (_, disk) = world(2);
    let mut follower = Process::start(&disk, 3);
    follower.finish(&store);
    write(&store, 1000, 1000 + more);
    let killed = leads.after_kill();
    drop(store);
    let _ = follower.dir.turned(&follower.target, CopyOutcome::Stop);
    follower.dir.close();
    let promoted = follower.dir.promote().unwrap();
    write(&promoted, 2000, 2010);
    (killed, promoted)
}

#[test]
fn a_former_leader_undoes_what_its_new_one_lacks() {
    let (disk, leader) = parted(5);
    let mut former = Process::start(&disk, 4);
    assert_eq!(former.finish(&leader), [0, 0], "live records came: the store was copied");
    assert_eq!(rows(&former.dir.store().unwrap()), rows(&leader));
    former.stop();
    // The records that only the former leader had are kept in a separate store.
    let names = slotcask_io::Disk::list(&disk, Path::new(ROOT)).unwrap();
    let aside = names.iter().find(|entry| entry.name.starts_with("aside-")).expect("a store");
    let aside = Path::new(ROOT).join(&aside.name);
    let kept = options().create(false).open_in(env_of(6, &disk), aside).unwrap();
    let kept = kept.open_cask("rows").unwrap();
    assert_eq!(kept.len(), 5);
    assert!(kept.get(1004_u64.to_le_bytes()).unwrap().is_some());
}

#[test]
fn whatever_fails_while_it_undoes_them_the_next_start_goes_on() {
    let (disk, leader) = parted(3);
    let mut former = Process::start(&disk, 4);
    let cuts = moments_during(&disk, || _ = former.finish(&leader));
    assert!(cuts.len() > 20);
    for cut in cuts.iter().step_by(3) {
        for disk in [cut.after_kill(), cut.crash(&mut slotcask_io::sim::CrashPlan::keep_none())] {
            let mut again = Process::start(&disk, 5);
            again.finish(&leader);
            assert_eq!(rows(&again.dir.store().unwrap()), rows(&leader));
        }
    }
}
