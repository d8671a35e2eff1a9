//! Invalid input to logs, handlers and stores, and the empty flush that marks a log's last flush as complete.

#![expect(
    clippy::disallowed_methods,
    reason = "tests write files beside the log, and have deadlines in real time"
)]

use crate::common::machine::{command, fresh, get, put};
use crate::common::{Random, entry};
use crate::notes::Notes;
use bytes::Bytes;
use slotcask_io::{Env, OsOptions};
use slotcask_raft::machine::{Applied, Handler, SnapshotPolicy, StateMachine};
use slotcask_raft::store::{Command, Operation, Payload, Reply};
use slotcask_raft::{
    ENTRY_LEN_MAX, Entry, Error, GroupId, LogId, RaftLog, RaftLogConfig, Result, Vote,
};
use slotcask_testing::files::copy_dir;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

const GROUP: GroupId = GroupId(1);
const PATIENCE: Duration = Duration::from_secs(60);

fn wait_until(what: &str, is_met: impl Fn() -> bool) {
    let end = Instant::now() + PATIENCE;
    while !is_met() {
        assert!(Instant::now() < end, "{what}");
        std::thread::yield_now();
    }
}

fn payload(len: usize) -> Bytes {
    let mut random = Random(7);
    let mut bytes = vec![0; len];
    bytes.chunks_mut(4096).for_each(|block| block[0] = random.below(256) as u8);
    bytes.into()
}

/// Copies the files in the state that `kill -9` leaves.
fn copy_of(dir: &Path) -> tempfile::TempDir {
    let copy = tempfile::tempdir().unwrap();
    copy_dir(dir, copy.path());
    copy
}

/// Refuses a payload above the limit of a record, without a panic or damage to the log.
#[test]
fn an_entry_above_the_limit_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let log = RaftLog::open(dir.path(), RaftLogConfig::default()).unwrap();
    let group = log.group(GROUP);
    assert_eq!(group.entry_len_max(), ENTRY_LEN_MAX);
    group.append(&[entry(1, 1, 5)]).unwrap();
    let large = Entry::new(LogId::new(1, 3), payload(ENTRY_LEN_MAX + 1));
    let error = group.append(&[entry(1, 2, 5), large]).unwrap_err();
    assert!(matches!(error, Error::TooLarge { max: ENTRY_LEN_MAX, .. }), "{error}");
    assert_eq!(group.state().last, Some(LogId::new(1, 1)));
    group.append(&[entry(1, 2, 5)]).unwrap();
    log.close().unwrap();
    drop((log, group));
    let log = RaftLog::open(dir.path(), RaftLogConfig::default()).unwrap();
    assert_eq!(log.group(GROUP).read(1..3).unwrap().len(), 2);
}

/// An entry of the largest size spans two records, which recovery and reads must join.
#[test]
fn the_largest_entry_is_read_back() {
    let dir = tempfile::tempdir().unwrap();
    let config = RaftLogConfig::default().cache(0, 0);
    let large = Entry::new(LogId::new(1, 2), payload(ENTRY_LEN_MAX));
    let entries = [entry(1, 1, 5), large, entry(1, 3, 5)];
    let log = RaftLog::open(dir.path(), config.clone()).unwrap();
    for entry in &entries {
        log.group(GROUP).append(std::slice::from_ref(entry)).unwrap();
    }
    assert!(log.group(GROUP).read(1..4).unwrap() == entries, "before it is flushed");
    log.sync().unwrap();
    assert!(log.group(GROUP).read(1..4).unwrap() == entries, "from disk");
    // Recovery rewrites the last flush, which is not yet marked as complete.
    let killed = copy_of(dir.path());
    let again = RaftLog::open(killed.path(), config).unwrap();
    assert!(again.group(GROUP).read(1..4).unwrap() == entries, "after a kill");
}

/// A read of a flush that is still being written must not report damage.
#[test]
fn reads_beside_a_writer_find_no_damage() {
    let dir = tempfile::tempdir().unwrap();
    let config = RaftLogConfig::default().segment_size(64 << 10).size_max(64 << 20).cache(0, 0);
    let log = RaftLog::open(dir.path(), config).unwrap();
    let group = log.group(GROUP);
    group.append(&[entry(1, 0, 100)]).unwrap();
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for index in 1..20_000 {
                group.append(&[entry(1, index, 100)]).unwrap();
                if index % 20 == 0 {
                    log.flush(true, |_| {});
                }
            }
        });
        while !writer.is_finished() {
            let end = group.state().last.unwrap().index + 1;
            let read = group.read(end.saturating_sub(100)..end).unwrap();
            assert!(read.iter().all(|read| *read == entry(1, read.id.index, 100)));
        }
    });
}

/// The last flush of `sync` must be marked as complete. Otherwise a flipped bit in it is mistaken for a torn write, and
/// acknowledged entries are dropped.
#[test]
fn the_flush_of_a_sync_is_proven() {
    let dir = tempfile::tempdir().unwrap();
    let log = RaftLog::open(dir.path(), RaftLogConfig::default()).unwrap();
    log.group(GROUP).append(&[Entry::new(LogId::new(1, 1), "acknowledged")]).unwrap();
    log.sync().unwrap();
    let is_refused = || {
        let killed = copy_of(dir.path());
        let segment = std::fs::read_dir(killed.path()).unwrap().find_map(|file| {
            let path = file.unwrap().path();
            let bytes = std::fs::read(&path).unwrap();
            let at = bytes.windows(12).position(|bytes| bytes == b"acknowledged")?;
            Some((path, at as u64))
        });
        let (path, at) = segment.unwrap();
        let file = std::fs::OpenOptions::new().write(true).open(path).unwrap();
        file.write_all_at(b"b", at).unwrap();
        RaftLog::open(killed.path(), RaftLogConfig::default())
            .is_err_and(|error| error.is_corrupt())
    };
    wait_until("nothing proves the last flush", is_refused);
}

#[test]
fn what_is_appended_is_flushed_without_being_asked() {
    let dir = tempfile::tempdir().unwrap();
    let log = RaftLog::open(dir.path(), RaftLogConfig::default()).unwrap();
    log.group(GROUP).append(&[entry(1, 1, 5)]).unwrap();
    wait_until("the entry is never flushed", || {
        let stat = log.stat().log;
        stat.durable_sequence == stat.last_sequence
    });
}

/// A commit of a purged index with another term must not move `committed` back, because committed entries could then be
/// truncated.
#[test]
fn a_commit_never_goes_back() {
    let dir = tempfile::tempdir().unwrap();
    let log = RaftLog::open(dir.path(), RaftLogConfig::default()).unwrap();
    let group = log.group(GROUP);
    group.append(&(1..=5).map(|index| entry(1, index, 5)).collect::<Vec<_>>()).unwrap();
    group.commit(LogId::new(1, 4)).unwrap();
    group.purge(LogId::new(1, 2)).unwrap();
    for (term, index) in [(9, 1), (1, 1), (1, 3)] {
        let error = group.commit(LogId::new(term, index)).unwrap_err();
        assert!(matches!(error, Error::LogIdReversal { .. }), "{term}-{index}: {error}");
    }
    for index in [2, 4, 5] {
        let error = group.commit(LogId::new(9, index)).unwrap_err();
        assert!(matches!(error, Error::Conflict { .. }), "9-{index}: {error}");
    }
    let error = group.update_state(|state| state.committed = Some(LogId::new(9, 3))).unwrap_err();
    assert!(matches!(error, Error::Conflict { .. }), "{error}");
    assert_eq!(group.state().committed, Some(LogId::new(1, 4)));
}

/// No log is created beside the files of another one, whose votes would be forgotten.
#[test]
fn no_log_is_made_beside_the_files_of_another() {
    let dir = tempfile::tempdir().unwrap();
    let foreign = dir.path().join("r-00_000_000_000_000_000_000.wal");
    std::fs::write(&foreign, "records").unwrap();
    let error = RaftLog::open(dir.path(), RaftLogConfig::default()).map(drop).unwrap_err();
    assert!(error.is_corrupt() && error.to_string().contains(".wal"), "{error}");
    // An existing log remains usable.
    std::fs::remove_file(&foreign).unwrap();
    let log = RaftLog::open(dir.path(), RaftLogConfig::default()).unwrap();
    log.group(GROUP).save_vote(Vote::new(1, 1)).unwrap();
    log.close().unwrap();
    drop(log);
    std::fs::write(&foreign, "records").unwrap();
    let log = RaftLog::open(dir.path(), RaftLogConfig::default()).unwrap();
    assert_eq!(log.group(GROUP).state().vote, Some(Vote::new(1, 1)));
}

/// An unreadable command must not stop the nodes.
#[test]
fn a_command_that_cannot_be_read_is_skipped_and_reported() {
    let (_disk, handler) = fresh();
    let error = handler.machine().validate(b"hello").unwrap_err();
    assert!(matches!(error, Error::InvalidCommand { .. }), "{error}");
    let unreadable = Payload::Command(Bytes::from_static(b"hello")).encode();
    let entries = [Entry::new(LogId::new(1, 1), unreadable), command(2, 0, vec![put("k", "v")])];
    let replies = handler.apply_chunk(&entries).unwrap();
    let reply = |at: usize| Reply::decode(replies[at].as_ref().unwrap()).unwrap();
    assert!(matches!(reply(0), Reply::Invalid { .. }), "{:?}", reply(0));
    assert_eq!(reply(1), Reply::Done { removed: 0 });
    assert_eq!(get(&handler, "k"), Some("v".into()));
    assert_eq!(handler.last_applied(), Some(LogId::new(1, 2)));
}

/// A command too large for the stores' logs must not stop the nodes.
#[test]
fn a_command_that_the_store_cannot_hold_is_refused() {
    let (_disk, handler) = fresh();
    let value = "v".repeat(100_000);
    let large = Command { time_ms: 0, operations: vec![put("k", &value)] };
    assert_eq!(large.invalid(), None);
    let error = handler.machine().validate(&large.encode()).unwrap_err();
    assert!(matches!(error, Error::TooLarge { .. }), "{error}");
    // A range delete takes as many batches as it needs.
    let keys = (1..=60).map(|index| command(index, 0, vec![put(&format!("{index:0>900}"), "v")]));
    handler.apply_chunk(&keys.collect::<Vec<_>>()).unwrap();
    let range = Operation::DeleteRange { table: "a".to_owned(), start: Bytes::new(), end: None };
    let replies = handler.apply_chunk(&[command(61, 0, vec![range])]).unwrap();
    let reply = Reply::decode(replies[0].as_ref().unwrap()).unwrap();
    assert_eq!(reply, Reply::Done { removed: 60 });
}

/// The timeout covers the whole wait, and does not start again with each applied entry.
#[test]
fn a_wait_ends_although_entries_are_applied() {
    let dir = tempfile::tempdir().unwrap();
    let env = Env::system(OsOptions::default());
    let handler =
        Handler::new(&env, Notes::default(), dir.path(), SnapshotPolicy::never()).unwrap();
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| handler.wait_applied(u64::MAX, Duration::from_millis(50)));
        let index = std::cell::Cell::new(0);
        wait_until("the timeout never ends", || {
            index.set(index.get() + 1);
            handler.apply_chunk(&[command(index.get(), 0, Vec::new())]).unwrap();
            waiting.is_finished()
        });
        let error = waiting.join().unwrap().unwrap_err();
        assert!(matches!(error, Error::TimedOut { .. }), "{error}");
    });
}

/// A machine whose state is one file in a subdirectory, with the given bytes.
struct Small(&'static [u8]);

const STATE: &str = "folder/state";

impl StateMachine for Small {
    type Ready = ();

    fn applied(&self) -> Result<Applied> {
        Ok(Applied::default())
    }

    fn apply(&self, entries: &[Entry]) -> Result<Vec<Bytes>> {
        Ok(vec![Bytes::new(); entries.len()])
    }

    fn read(&self, _: &[u8]) -> Result<Option<Bytes>> {
        Ok(None)
    }

    fn image(&self, dir: &Path) -> Result<Applied> {
        std::fs::create_dir_all(dir.join("folder")).unwrap();
        std::fs::write(dir.join(STATE), self.0).unwrap();
        std::fs::write(dir.join("next"), "more").unwrap();
        Ok(Applied { last: Some(LogId::new(1, 1)), members: None })
    }

    fn prepare(&self, image: &Path) -> Result<()> {
        assert_eq!(std::fs::read(image.join(STATE)).unwrap(), self.0);
        assert_eq!(std::fs::read(image.join("next")).unwrap(), b"more");
        Ok(())
    }

    fn install(&self, (): ()) -> Result<Applied> {
        Ok(Applied { last: Some(LogId::new(1, 1)), members: None })
    }
}

/// An image may have files that end within a block.
#[test]
fn files_of_an_image_have_any_length() {
    let env = Env::system(OsOptions::default());
    for state in [&b"ten bytes."[..], &[7; 4096], &[7; 5000], b""] {
        let dir = tempfile::tempdir().unwrap();
        let open = |name| {
            Handler::new(&env, Small(state), dir.path().join(name), SnapshotPolicy::never())
                .unwrap()
        };
        let (from, to) = (open("from"), open("to"));
        let meta = from.create_snapshot().unwrap();
        let reader = from.load_snapshot(1).unwrap().unwrap();
        let mut ack = to.offer_snapshot(1, &meta).unwrap();
        while !ack.complete {
            ack = to.receive_chunk(&reader.chunk(ack.next).unwrap().unwrap()).unwrap();
        }
        to.install(&to.finish_receiving().unwrap()).unwrap();
    }
}
