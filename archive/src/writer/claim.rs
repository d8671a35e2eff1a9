//! Decides whether a source may write to an archive, and begins its line.
//!
//! An archiver puts a line with the next number, and lists the lines again. It has won if no other line has the same or
//! a higher number. Of two rivals, at least one sees the other, so no conditional put is needed.

mod decision;

use crate::bucket::Bucket;
use crate::eras::SKEW_MS_MAX;
use crate::error::{Error, Result};
use crate::lines::End;
use crate::names::{BASES, LOG, LineId, NodeId, ROOTS};
use crate::objects::{Base, ChunkHead, Kind, Line, Piece};
use crate::time::Time;
use crate::writer::clones::{Sign, Watch};
use crate::writer::{LastBase, Moment, Run, Standing, Tip, Writer};
use decision::Step;
use slotcask_format::mutants;
use std::time::Duration;

/// The most lines in which a claim looks for a base. If they have none, the new line takes one.
const DEPTH_MAX: usize = 32;

/// The remedy for a required archive that is missing.
pub(super) const REQUIRED: &str = "mount it, or correct the URL. To begin a new archive, start once without --archive-required (ArchiveOptions::required)";

/// The force of a take-over.
#[derive(Debug, Clone, Copy)]
pub(super) enum Force {
    /// It refuses all other nodes.
    Binding,
    /// It binds once its node has begun a line. It is void if another node does so first, or if the data no longer ends
    /// with this line, next chunk and number of bases.
    Offer(Option<(LineId, u64, usize)>),
}

/// The epoch in the line of an offer.
const OFFER: u64 = 1;

/// The end of the data, as an offer has it in place of a history.
fn end_bytes(end: Option<(LineId, u64, usize)>) -> Vec<u8> {
    end.into_iter()
        .flat_map(|(id, next, bases)| [id.number, id.random, next, bases as u64])
        .flat_map(u64::to_le_bytes)
        .collect()
}

/// The newest lines of an archive that decide who may write.
#[derive(Debug, Default)]
pub(super) struct Newest {
    /// The node and the time of a take-over that is newer than all data. An offer has no time.
    pub heir: Option<(NodeId, Option<u64>)>,
    /// The end of the data that the heir's offer names, if the heir has not begun a line.
    pub offered: Option<Vec<u8>>,
    /// The newest line with data. Without one, the newest line.
    pub last: Option<(LineId, Line, End)>,
    /// A newer line that has no data yet. Its writer may be about to upload.
    claimant: Option<(LineId, Line, End)>,
    /// A line cannot be read, so its writer is unknown.
    is_damaged: bool,
    /// Two nodes have raced for the newest line since an offer, and no data shows the winner yet.
    is_tied: bool,
}

impl Newest {
    /// The newest line of a writer, with or without data.
    fn writer(&self) -> Option<&(LineId, Line, End)> {
        self.claimant.as_ref().or(self.last.as_ref())
    }

    /// The node to which the archive belongs, if that is known.
    pub(super) fn owner(&self) -> Option<NodeId> {
        self.heir.map(|(node, _)| node).or(self.writer().map(|(_, line, _)| line.node))
    }
}

/// The result of a claim.
pub(super) enum Claim {
    /// The line is this archiver's. The flag is set if the line cannot continue the log of an earlier one.
    Won(Box<Run>, bool),
    /// A rival has put a line at the same time.
    Lost,
    /// The last writer may still run elsewhere. Its line must stay silent for this much longer.
    Waits(Duration),
    /// The source may write, but the requests for its line have failed.
    Unwritten(Error),
}

/// A new line that is not put yet, and its relation to the archive.
struct Candidate {
    newest: Newest,
    line: Line,
    /// The start of the line, by the source's clock and by the monotonic one.
    began: (u64, Duration),
    /// The end of the archive's log, if its last chunk can be read.
    tip: Option<Tip>,
    /// The writer of that chunk knew of the chunks below this number.
    confirmed: u64,
    /// The source may continue that log, and has the records for it.
    continues: bool,
}

impl Bucket {
    /// Reads the newest lines. Skips the unused offers to other nodes than `own`.
    pub(super) fn newest(&self, ids: &[LineId], own: Option<NodeId>) -> Result<Newest> {
        let (mut newest, mut has_rival) = (Newest::default(), false);
        let (mut heir_number, mut data) = (None, None);
        for id in ids.iter().rev() {
            let line = match self.line(*id) {
                Ok(line) => line,
                Err(Error::Missing { .. }) => continue,
                Err(error) if error.is_loss() => {
                    return Ok(Newest { is_damaged: true, last: None, ..newest });
                }
                // The heir takes a base, and needs no key of older lines.
                Err(error) if error.is_about_keys() && newest.heir.is_some() => break,
                Err(error) => return Err(error),
            };
            if line.kind == Kind::TakeOver {
                let binds = line.epoch != OFFER;
                newest.is_tied |= has_rival && !binds;
                let next = newest.last.as_ref().map(|(_, next, _)| next.node).or(own);
                if newest.heir.is_none() && (binds || next == Some(line.node)) {
                    newest.heir = Some((line.node, binds.then_some(line.time_ms)));
                    newest.offered = (!binds && newest.last.is_none()).then_some(line.history);
                    heir_number = Some(id.number);
                }
                continue;
            }
            let end = self.end_of(*id, line.first)?;
            if end.next > line.first || !self.bases_of(*id)?.is_empty() {
                // A line or take-over with the same number has lost its race against this one.
                newest.heir.take_if(|_| heir_number == Some(id.number));
                newest.claimant =
                    newest.last.replace((*id, line, end)).filter(|it| it.0.number > id.number);
                if newest.offered.is_some() {
                    data = Some((*id, end.next, self.bases_of(*id)?.len()));
                }
                break;
            }
            let node = line.node;
            let (first, theirs, _) = newest.last.get_or_insert((*id, line, end));
            has_rival |= first.number == id.number && theirs.node != node;
        }
        if newest.offered.as_ref().is_some_and(|offered| *offered != end_bytes(data)) {
            return self.newest(ids, None);
        }
        Ok(newest)
    }

    /// The newest base that a line can use which continues `line` with the chunk `until`.
    fn last_base(
        &self,
        (mut id, mut line): (LineId, Line),
        mut until: u64,
    ) -> Result<Option<Base>> {
        for _ in 0..DEPTH_MAX {
            let mut bases = self.bases_of(id)?.into_iter().filter_map(|(_, base)| base.ok());
            if let Some(base) = bases.rfind(|base| base.until <= until) {
                return Ok(Some(base));
            }
            let Some(parent) = line.parent else { break };
            (id, until) = (parent, line.first);
            line = match self.line(parent) {
                Err(error @ Error::Unavailable { .. }) => return Err(error),
                Err(_) => break,
                Ok(line) => line,
            };
        }
        Ok(None)
    }

    /// Refuses a place that holds other things than an archive.
    pub(super) fn check_root(&self) -> Result<()> {
        let is_foreign =
            |name: &str| !ROOTS.contains(&name) && name != "lost+found" && !name.starts_with('.');
        match self.list("")?.into_iter().find(|entry| is_foreign(&entry.name)) {
            None => Ok(()),
            Some(entry) => Err(Error::Options {
                reason: format!(
                    "{} is no archive, and has other things, such as {:?}",
                    self.url(),
                    entry.name
                ),
                advice: "give the archive a directory or prefix of its own",
            }),
        }
    }

    /// Puts a line after `ids`. Returns its id, or `None` if a rival has put one too.
    pub(super) fn put_line(
        &self,
        ids: &[LineId],
        line: &Line,
        begins_era: bool,
        interval: Duration,
    ) -> Result<Option<LineId>> {
        // Objects of a line may outlast it.
        let (logs, bases) = (self.lines_in(LOG)?, self.lines_in(BASES)?);
        let orphans = logs.iter().chain(&bases).filter(|id| ids.binary_search(id).is_err());
        let lines = self.line_ids()?;
        // A rival that has begun since `ids` was listed must keep a number that this line does not exceed.
        let older = ids.iter().chain(orphans.filter(|id| lines.binary_search(id).is_err()));
        let number = older.map(|id| id.number).max().unwrap_or(0) + 1;
        let id = LineId::new(number, begins_era, self.place, interval, self.random());
        let object = self.seal(id.object(), &line.encode());
        self.repeat(|| self.put(&object))?;
        if mutants::active("claim_without_listing") || self.is_newest(id)? {
            return Ok(Some(id));
        }
        // Readers skip a line without data, so it may stay.
        drop(self.delete(&[id.object()]));
        Ok(None)
    }

    /// As [`Bucket::put_line`], for a line that gives the archive to `node`.
    pub(super) fn put_take_over(
        &self,
        ids: &[LineId],
        node: NodeId,
        force: Force,
    ) -> Result<Option<LineId>> {
        let (epoch, history) = match force {
            Force::Binding => (0, Vec::new()),
            Force::Offer(end) => (OFFER, end_bytes(end)),
        };
        let line = Line {
            kind: Kind::TakeOver,
            store: [0; 16],
            node,
            epoch,
            time_ms: self.env.clock.wall_ms(),
            taken_ms: 0,
            parent: None,
            first: 0,
            history,
        };
        self.put_line(ids, &line, false, Duration::ZERO)
    }

    /// The error for a take-over that has lost its race.
    pub(super) fn contested(&self) -> Error {
        Error::Unavailable {
            action: "take over",
            url: self.url().to_owned(),
            reason: "other writers keep beginning lines".to_owned(),
            advice: "stop them, and run this again",
        }
    }

    /// Returns whether the line exists, and no other one has the same or a higher number.
    pub(super) fn is_newest(&self, id: LineId) -> Result<bool> {
        let ids = self.line_ids()?;
        Ok(ids.into_iter().filter(|other| other.number >= id.number).eq([id]))
    }
}

impl Writer {
    /// Refuses a new archive where one is expected. Below a bare mount point, it would be lost with the server's disk.
    pub(super) fn check_may_begin(&self) -> Result<()> {
        let state = self.state.lock();
        let advice = match self.bucket.is_required {
            true => REQUIRED,
            false if state.had_line || state.has_seen => {
                "mount it or put it back, or restart the archiver for a new archive"
            }
            false => return Ok(()),
        };
        let (url, reason) = (self.bucket.url().to_owned(), "the archive is gone".to_owned());
        Err(Error::Unavailable { action: "find", url, reason, advice })
    }

    /// Begins a line after `ids`. Unless `may_continue` is set, the line takes a base.
    pub(super) fn claim(
        &self,
        ids: &[LineId],
        may_continue: bool,
        watch: &mut Option<Watch>,
    ) -> Result<Claim> {
        let bucket = &self.bucket;
        if ids.is_empty() {
            self.check_may_begin()?;
            bucket.check_root()?;
        }
        let newest = bucket.listing_twice().newest(ids, Some(self.source.line()?.node))?;
        if let Some((id, _, end)) = newest.writer()
            && newest.is_tied
            && let Sign::Unknown(left) =
                Watch::look(watch, (*id, end.next, 0), &self.settings, self.now())
        {
            return Ok(Claim::Waits(left));
        }
        let (candidate, mut step) = self.compare(newest, may_continue)?;
        loop {
            step = match step {
                Step::Watch => self.watch_original(&candidate, watch),
                Step::Wait(left) => return Ok(Claim::Waits(left)),
                Step::Refuse(reason) => return Err(self.give_up(&candidate, reason)),
                Step::Begin => return self.begin_line(ids, candidate),
            };
        }
    }

    /// Compares the source with the newest lines, and returns the first step.
    fn compare(&self, newest: Newest, may_continue: bool) -> Result<(Candidate, Step)> {
        // The line is dated after the requests, which may be slow.
        let mut line = self.source.line()?;
        let began = (line.time_ms, self.now());
        let (mut tip, mut confirmed) = (None, 0);
        if let Some((.., End { next, last: Some(last) })) = newest.last {
            let decode = |bytes: &[u8]| {
                let (head, pieces) = ChunkHead::decode(bytes)?;
                let dates = Piece::decode_all(pieces)?.into_iter().map(|it| it.time_ms);
                // An earlier round may have dated a piece just after the last chunk.
                Ok((head, dates.fold(last.time_ms + 1, u64::max)))
            };
            match self.bucket.read(&last.object(), decode) {
                Ok((head, dated_ms)) => {
                    confirmed = head.confirmed;
                    let (ChunkHead { ends, log_bytes, fingerprint, .. }, time_ms) =
                        (head, last.time_ms);
                    tip = Some(Tip { next, time_ms, dated_ms, ends, log_bytes, fingerprint });
                }
                Err(error) if error.is_loss() => {}
                Err(error) => return Err(error),
            }
        }
        if may_continue {
            // Keep the log before the check, so that it cannot go in between.
            self.source.hold(&[]);
        }
        let last = newest.last.as_ref().map(|(_, last, _)| last);
        let claimant = newest.claimant.as_ref().map(|(_, claimant, _)| claimant);
        let is_same_store = |other: &Line| (other.kind, other.store) == (line.kind, line.store);
        let to_last = match last {
            None if newest.is_damaged => {
                Standing::Refused("has a damaged line, so its writer is unknown")
            }
            None => Standing::NeedsBase,
            Some(last) if !is_same_store(last) => {
                Standing::Refused("is the archive of another store or cluster")
            }
            Some(last) => self
                .source
                .standing(last, tip.as_ref().map(|tip| (&tip.ends[..], tip.fingerprint)))?,
        };
        let to_claimant = claimant.filter(|it| is_same_store(it));
        let to_claimant = to_claimant.map(|it| self.source.standing(it, None)).transpose()?;
        line.taken_ms = decision::taken_ms(&line, newest.heir, last, claimant);
        let heir = newest.heir.map(|(node, _)| node);
        let step = decision::decide(line.node, heir, to_last, to_claimant);
        let continues = may_continue && to_last == Standing::Continues;
        Ok((Candidate { newest, line, began, tip, confirmed, continues }, step))
    }

    /// Watches the newest line, if the source may run on a clone of its writer's volume.
    fn watch_original(&self, candidate: &Candidate, watch: &mut Option<Watch>) -> Step {
        let Candidate { newest, line, tip, .. } = candidate;
        let ends = tip.as_ref().map_or(&[][..], |tip| &tip.ends);
        let original = newest.writer().filter(|(id, last, end)| {
            let end_ms = end.last.map_or(last.time_ms, |chunk| chunk.time_ms);
            !id.is_from(self.bucket.place)
                && last.node == line.node
                && self.source.may_be_clone(last, ends)
                && self.source.note_watched(&format!("{id}-{}", end.next), end_ms)
                    < self.settings.watch_time()
        });
        let confirmed = if newest.claimant.is_some() { 0 } else { candidate.confirmed };
        let end = original.map(|(id, _, end)| (*id, end.next, confirmed));
        decision::after_watch(end.map(|end| Watch::look(watch, end, &self.settings, self.now())))
    }

    /// Notes the refusal, releases the source's log, and returns the error.
    fn give_up(&self, Candidate { newest, line, .. }: &Candidate, reason: String) -> Error {
        // Only a clone can put a line with a running store's node. The members of a cluster share theirs.
        let was_writer = line.kind == Kind::Store && self.state.lock().had_line;
        self.state.lock().is_replaced =
            newest.owner().is_some_and(|it| it != line.node || was_writer);
        // Restores may ignore the last times of a replaced writer.
        self.state.lock().restorable_ms = None;
        self.source.release();
        let (url, is_encrypted) = (self.bucket.url().to_owned(), self.bucket.keys.is_some());
        Error::Taken { url, reason, node: line.node, is_encrypted }
    }

    /// Puts the line after `ids`, as a continuation of the last one if that is possible.
    fn begin_line(&self, ids: &[LineId], candidate: Candidate) -> Result<Claim> {
        let Candidate { newest, mut line, began, tip, continues, .. } = candidate;
        let bucket = &self.bucket;
        let had_log = tip.is_some();
        let end_ms = newest.last.as_ref().and_then(|(.., end)| Some(end.last?.time_ms));
        let ahead_ms = end_ms.filter(|end_ms| *end_ms > line.time_ms + SKEW_MS_MAX);
        let tip = tip.filter(|_| continues && ahead_ms.is_none());
        let (tip, base) = match tip.zip(newest.last) {
            Some((tip, (id, last, _))) => {
                (line.parent, line.first) = (Some(id), tip.next);
                let base = bucket.last_base((id, last), tip.next)?;
                (Some(tip), base)
            }
            None => (None, None),
        };
        // A source that cannot be read must not leave a line at each attempt.
        self.source.moment()?;
        let id = match bucket.put_line(ids, &line, ahead_ms.is_some(), self.settings.interval) {
            Ok(Some(id)) => id,
            Ok(None) => return Ok(Claim::Lost),
            Err(error) => return Ok(Claim::Unwritten(error)),
        };
        if end_ms.is_none() && newest.heir.is_none() {
            self.state.lock().is_new = true;
            tracing::warn!(
                url = bucket.url(),
                "there is no archive yet, so a new one begins. If one should exist, check its mount and URL"
            );
        }
        if let Some(end) = ahead_ms.map(Time::from_ms) {
            tracing::warn!(
                url = bucket.url(), %end,
                "the clock is behind the end of the archive, so it is wrong now or was wrong before: check it. Times that the archive gets twice need `restore --line`"
            );
        }
        let from_now = |it: Moment| Tip {
            time_ms: it.time_ms,
            fingerprint: self
                .source
                .offset_ms()
                .map_or_else(|| self.source.fingerprint(&it.ends), i64::cast_unsigned),
            ends: it.ends,
            ..Tip::default()
        };
        let tip = tip.map_or_else(|| self.source.moment().map(from_now), Ok)?;
        let base = base.map(|it| LastBase {
            time_ms: it.time_ms,
            first: it.first,
            bytes: it.bytes,
            log_bytes: it.log_bytes,
        });
        let run = Run {
            line: id,
            began,
            made: tip.clone(),
            confirmed: tip,
            listed: None,
            base,
            base_failure: None,
        };
        Ok(Claim::Won(Box::new(run), had_log && line.parent.is_none()))
    }
}

/// Gives an archive to `node`. The present writer stops within a minute, and all times stay restorable.
///
/// # Errors
/// [`Error::Empty`] if there is no archive; errors of keys, and of the back end.
pub fn take_over(bucket: &Bucket, node: NodeId) -> Result<LineId> {
    /// Rivals are starting archivers, which pause after a lost race.
    const ATTEMPTS: usize = 10;
    for _ in 0..ATTEMPTS {
        let ids = bucket.line_ids()?;
        if !bucket.has_writer()? {
            return Err(Error::Empty { url: bucket.url().to_owned() });
        }
        if let Some(id) = bucket.put_take_over(&ids, node, Force::Binding)? {
            return Ok(id);
        }
    }
    Err(bucket.contested())
}
