//! The applied entries of a leader, as the source of an archiver.
//!
//! The logs of the members' stores differ, but committed entries never fork. So each leader continues the archive at the
//! index at which the last one has stopped. A position is the number of entries, which is the next index.

mod dates;

use crate::cluster::Cluster;
use crate::cluster::archiving::dates::Dates;
use crate::cluster::member::Member;
use crate::cluster::options::ClusterOptions;
use crate::error::Error as RaftError;
use crate::ids::Entry;
use crate::store::{Head, Payload, Stamp, Writes};
use slotcask::archive::parts::writer::{BaseReader, LogReader, Moment, Source, Standing};
use slotcask::archive::parts::{Line, Pieces, StoreBase};
use slotcask::archive::{Archiver, Error, Kind, NodeId, Result};
use slotcask_format::history::EpochKind;
use slotcask_format::mutants;
use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio::runtime::Handle;

/// Maximum waits for a majority to confirm the lead, in steps. A stopping leader waits for one step.
const CONFIRM_STEPS: usize = 10;
const CONFIRM_STEP: Duration = Duration::from_millis(300);

/// If the time of the entries is further ahead of the clocks, the archive follows the clocks.
const AHEAD_MS_MAX: u64 = 2000;

/// Bytes of entries to read at once.
const READ_LEN: usize = 1 << 20;

/// Maximum wait of a stopping leader for its last upload.
pub(super) const STOP_TIME: Duration = Duration::from_secs(5);

/// Converts an error for the archiver.
pub(super) fn of_raft(error: RaftError) -> Error {
    match error {
        RaftError::Store(error) => Error::Store(error),
        error => Error::Cluster { reason: error.to_string() },
    }
}

/// Converts an error of an archiver's start.
pub(super) fn of_archive(error: &Error) -> RaftError {
    RaftError::Archive { reason: error.to_string() }
}

/// Starts the archiver of a member, if its options have an archive.
pub(super) fn start(
    member: &Arc<Member>,
    runtime: &Handle,
    options: &ClusterOptions,
) -> Result<Option<Archiver>> {
    let Some(archive) = &options.archive else { return Ok(None) };
    let mut run = [0; 16];
    member.env.entropy.fill(&mut run);
    let (runtime, is_finishing) = (runtime.clone(), AtomicBool::new(false));
    let opened_end = member.node.log().state().last.map_or(0, |last| last.index + 1);
    let source = Box::new(Leader {
        member: Arc::clone(member),
        runtime,
        run,
        is_finishing,
        opened_end,
        dates: Arc::default(),
    });
    let writer = archive.writer(source, &member.env, &member.dir, options.keys())?;
    Archiver::run(writer, Arc::clone(&member.env.clock)).map(Some)
}

impl Cluster {
    /// Returns the archiver of this member, if it has [an archive](ClusterOptions::archive). It is in standby while
    /// another member leads. Needs the cargo feature `archive`.
    #[must_use]
    pub fn archiver(&self) -> Option<&Archiver> {
        self.life.archiver.get()
    }
}

struct Leader {
    member: Arc<Member>,
    runtime: Handle,
    /// Marks the lines of this process.
    run: [u8; 16],
    /// The member stops, and the others may have stopped already.
    is_finishing: AtomicBool,
    /// The end of the Raft log at the start of this member.
    opened_end: u64,
    dates: Arc<Dates>,
}

impl Leader {
    fn is_finishing(&self) -> bool {
        self.is_finishing.load(Ordering::Relaxed)
    }

    /// Returns the number of applied entries, which include all that any leader has answered.
    fn confirmed_end(&self) -> Result<u64> {
        let node = &self.member.node;
        if mutants::active("archive_uncommitted_entry") {
            return Ok(node.log().state().last.map_or(0, |last| last.index + 1));
        }
        let ((sender, answer), asked) = (mpsc::channel(), Arc::clone(node));
        // The send fails only after the wait below has ended.
        let task = self.runtime.spawn(async move { drop(sender.send(asked.confirm().await)) });
        let mut steps = (0..CONFIRM_STEPS).take_while(|step| *step == 0 || !self.is_finishing());
        let confirmed = steps.find_map(|_| answer.recv_timeout(CONFIRM_STEP).ok());
        task.abort();
        let reason = "this member cannot confirm that it leads; start a majority of the members";
        confirmed
            .and_then(std::result::Result::ok)
            .ok_or_else(|| Error::Cluster { reason: reason.to_owned() })?;
        Ok(node.handler().machine().last_stamp().0)
    }

    /// Returns the fingerprint of the last batch before the applied position `end`. The next batch names that one, so
    /// the entries before `end` may be purged.
    fn fingerprint_at(&self, end: u64) -> crate::Result<u64> {
        let (log, machine) = (self.member.node.log(), self.member.node.handler().machine());
        let (applied, mut stamp) = machine.last_stamp();
        for index in end..applied {
            let Some(entry) = log.read(index..index + 1)?.pop() else { continue };
            if let Some(head) = head_of(&entry)
                && !machine.is_void(index)?
            {
                stamp = head.after;
                break;
            }
        }
        Ok(fingerprint_of(stamp))
    }
}

/// Packs 32 bits of a stamp's process, and 32 of its number. The result is not 0.
fn fingerprint_of(stamp: Stamp) -> u64 {
    (stamp.run | 1) << 32 | u64::from(stamp.number as u32)
}

/// Returns whether the batch with the fingerprint `own` is that of `theirs`, or a later one of the same process. A
/// process proposes to one log only, so the later batch proves the earlier one.
fn follows(own: u64, theirs: u64) -> bool {
    own >> 32 == theirs >> 32 && (own as u32).wrapping_sub(theirs as u32).cast_signed() >= 0
}

/// The head of the batch in an entry, if it has one.
fn head_of(entry: &Entry) -> Option<Head> {
    let Ok(Payload::Command(command)) = Payload::decode(&entry.payload) else { return None };
    Writes::decode(&command).ok().map(|writes| writes.head)
}

/// Returns whether an entry has only the time, which a leader logs each second while any key has an expiry.
fn is_tick(entry: &Entry) -> bool {
    let Ok(Payload::Command(command)) = Payload::decode(&entry.payload) else { return false };
    Writes::decode(&command).is_ok_and(|batch| batch.writes.is_empty())
}

impl Source for Leader {
    fn tenure(&self) -> Option<u64> {
        let member = &self.member;
        member
            .node
            .leads_in()
            .filter(|_| member.peers.cluster.get().is_some() && !member.is_gathering())
    }

    fn line(&self) -> Result<Line> {
        let lost = || Error::Cluster {
            reason: "this member no longer leads; the next leader continues".to_owned(),
        };
        let (epoch, cluster) =
            self.tenure().zip(self.member.peers.cluster.get().copied()).ok_or_else(lost)?;
        // A leader that was replaced without knowing it must not end the line of its successor.
        self.confirmed_end()?;
        if self.member.clocks.read(0).is_none() {
            let reason =
                "most members have not reported their clocks yet; the archiver waits for them";
            return Err(Error::Cluster { reason: reason.to_owned() });
        }
        let (kind, node, time_ms) = (Kind::Cluster, NodeId(cluster), self.now_ms());
        Ok(Line {
            kind,
            store: cluster,
            node,
            epoch,
            time_ms,
            taken_ms: 0,
            parent: None,
            first: 0,
            history: self.run.to_vec(),
        })
    }

    fn standing(&self, line: &Line, end: Option<(&[u64], u64)>) -> Result<Standing> {
        let older = Standing::Refused(
            "has entries that this cluster lacks, which runs on older copies of its directories",
        );
        let applied = self.confirmed_end()?;
        if self.tenure().is_some_and(|term| term < line.epoch) {
            return Ok(older);
        }
        let Some((&[end], theirs)) = end else { return Ok(Standing::NeedsBase) };
        if end > applied {
            return Ok(older);
        }
        // Such a cluster uses the same terms and indexes again, for other batches.
        let first = self.member.node.log().first_index();
        let own = self.fingerprint_at(end.max(first)).map_err(of_raft)?;
        let ended = self.member.node.handler().machine().ended_stamps();
        let mut known = ended.into_iter().map(fingerprint_of).chain([own]);
        let has_theirs = known.any(|own| follows(own, theirs));
        Ok(match end >= first {
            true if own == theirs => Standing::Continues,
            true if theirs == 0 => Standing::NeedsBase,
            true => older,
            false if line.history == self.run || has_theirs => Standing::NeedsBase,
            false => Standing::Refused(
                "ends before the Raft log of this cluster begins, so it may belong to another copy of the cluster",
            ),
        })
    }

    fn may_be_clone(&self, line: &Line, ends: &[u64]) -> bool {
        let store = self.member.node.handler().machine().store();
        let mut since = store.history().epochs.into_iter().filter(|it| it.time_ms >= line.time_ms);
        // A member that has got archived entries since its start belongs to the cluster of their writer.
        ends.iter().all(|end| *end <= self.opened_end)
            && (!store.recovery().clean || since.any(|it| it.kind == EpochKind::Recovered))
    }

    fn fingerprint(&self, ends: &[u64]) -> u64 {
        ends.first().and_then(|end| self.fingerprint_at(*end).ok()).unwrap_or(0)
    }

    fn now_ms(&self) -> u64 {
        let (machine, now_ms) =
            (self.member.node.handler().machine(), self.member.archive_time_ms());
        if machine.time_ms() > now_ms + AHEAD_MS_MAX {
            self.dates.note(machine.last_stamp().0, now_ms);
        }
        now_ms
    }

    fn moment(&self) -> Result<Moment> {
        let time_ms = self.now_ms().saturating_sub(1);
        match self.confirmed_end() {
            // Applied entries are committed, but another leader may have answered later ones.
            Err(_) if self.is_finishing() => {
                Ok(Moment { ends: self.ends(), time_ms: self.written_ms() })
            }
            end => Ok(Moment { time_ms, ends: vec![end?] }),
        }
    }

    fn written_ms(&self) -> u64 {
        match self.is_finishing() {
            true => self.member.node.handler().machine().time_ms().min(self.now_ms()),
            false => self.now_ms(),
        }
    }

    fn finish(&self) {
        self.is_finishing.store(true, Ordering::Relaxed);
    }

    fn has_changes(&self, after: &[u64], ends: &[u64]) -> bool {
        let (&[after], &[end], log) = (after, ends, self.member.node.log()) else { return true };
        !(after..end).all(|index| log.read(index..index + 1).is_ok_and(|it| it.iter().any(is_tick)))
    }

    fn reader(&self) -> Box<dyn LogReader> {
        Box::new(Entries {
            member: Arc::clone(&self.member),
            dates: Arc::clone(&self.dates),
            ahead: VecDeque::new(),
            time_ms: 0,
        })
    }

    fn ends(&self) -> Vec<u64> {
        vec![self.member.node.handler().machine().last_stamp().0]
    }

    fn hold(&self, after: &[u64]) {
        let last = after.first().map_or(0, |end| end.saturating_sub(1));
        self.dates.forget_before(last);
        self.member.archived.store(last, Ordering::Relaxed);
    }

    fn release(&self) {
        self.member.archived.store(u64::MAX, Ordering::Relaxed);
    }

    /// The Raft log has a limit of its own, at which it drops the entries.
    fn held_bytes(&self) -> u64 {
        let archived = self.member.archived.load(Ordering::Relaxed);
        let is_dropped =
            archived > 0 && self.member.node.log().first_index() > archived.saturating_add(1);
        if is_dropped { u64::MAX } else { 0 }
    }

    fn base(&self) -> Result<Box<dyn BaseReader>> {
        let store = StoreBase::begin(&self.member.node.handler().machine().store())?;
        Ok(Box::new(Base { member: Arc::clone(&self.member), store }))
    }
}

impl Member {
    /// The time of most clocks. Until a majority has reported them, the time of this machine.
    fn archive_time_ms(&self) -> u64 {
        let last_ms = self.node.handler().machine().time_ms();
        let read = self.clocks.read_unbounded(last_ms);
        let time_ms =
            read.map_or_else(|| self.env.clock.wall_ms().max(last_ms), |(time_ms, _)| time_ms);
        if time_ms + AHEAD_MS_MAX < last_ms { time_ms } else { time_ms.max(last_ms) }
    }
}

/// Reads applied entries. A piece has the term, a byte that is 1 for a void entry, and the payload.
struct Entries {
    member: Arc<Member>,
    dates: Arc<Dates>,
    ahead: VecDeque<Entry>,
    /// Time of the last entry. An entry without commands has the time of the previous one.
    time_ms: u64,
}

impl LogReader for Entries {
    fn read(&mut self, _: usize, index: u64, out: &mut Vec<u8>) -> Result<(u64, u64)> {
        let node = &self.member.node;
        let machine = node.handler().machine();
        if self.ahead.front().is_none_or(|entry| entry.id.index != index) {
            // Entries that are not applied yet may still be replaced.
            let end = machine.last_stamp().0.max(index + 1);
            self.ahead = match node.log().read_up_to(index..end, READ_LEN) {
                Ok(entries) => entries.into(),
                Err(_) if index < node.log().first_index() => VecDeque::new(),
                Err(error) => return Err(of_raft(error)),
            };
        }
        let entry =
            self.ahead.pop_front().filter(|entry| entry.id.index == index).ok_or(Error::LogGone)?;
        let is_void = machine.is_void(index).map_err(of_raft)?;
        if let Some(head) = head_of(&entry).filter(|_| !is_void) {
            self.time_ms = self.time_ms.max(head.time_ms);
        }
        out.extend(entry.id.term.to_le_bytes());
        out.push(is_void.into());
        out.extend_from_slice(&entry.payload);
        Ok((index + 1, self.dates.date_ms(index, self.time_ms)))
    }
}

/// A base of the leader's store, whose moment lies between two entries.
struct Base {
    member: Arc<Member>,
    store: StoreBase,
}

impl BaseReader for Base {
    fn read_live(&mut self, max: usize, out: &mut Pieces) -> Result<bool> {
        self.store.read_live(max, out)
    }

    fn read_log(&mut self, out: &mut Pieces) -> Result<bool> {
        self.store.read_log(out)
    }

    fn choose(&mut self) -> Result<(Moment, Vec<u8>)> {
        let (end, chosen) =
            self.member.node.handler().machine().between_entries(|| self.store.choose());
        Ok((Moment { time_ms: self.member.archive_time_ms(), ends: vec![end] }, chosen?.1))
    }

    fn pause(&mut self) {
        self.store.pause();
    }

    fn blocks_merges(&self, max: u64) -> bool {
        self.store.blocks_merges(max)
    }

    fn held_bytes(&self) -> u64 {
        self.store.held_bytes()
    }
}
