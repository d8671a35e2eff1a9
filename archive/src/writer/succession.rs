//! Gives an archive to a new store without an operator, once its last writer has ended.
//!
//! 1. The successor watches the end of the archive on its own monotonic clock. A running writer moves that end.
//! 2. Meanwhile it builds its store. The store counts only if the end has not moved since before its plan.
//! 3. Its take-over follows the lines that it has watched, so it loses against any line that was put since.
//! 4. It looks once more, and withdraws the take-over if the last writer has uploaded in between.
//!
//! The take-over is only an offer until the new store begins its line, so an abandoned one stops no writer.

use crate::bucket::Bucket;
use crate::error::{Error, Result};
use crate::names::{BASES, LINES, LineId, NodeId, RETIRED};
use crate::objects::Kind;
use crate::plan::Plan;
use crate::survey::Survey;
use crate::writer::Settings;
use crate::writer::claim::{Force, REQUIRED};
use std::time::Duration;

/// How long a successor waits for the end of an outage.
const OUTAGE_MAX: Duration = Duration::from_secs(300);

/// How often outages, or pauses between two looks, may prolong the watch.
const ATTEMPTS_MAX: usize = 10;

/// More changes than the late puts of a dead writer and a few rivals can cause.
const CHANGES_MAX: usize = 32;

/// The number of last chunks that show a writer's interval, and the longest valid interval.
const PACE_CHUNKS: usize = 6;
const PACE_MAX: Duration = Duration::from_secs(3600);

/// Builds a closed store from a plan, or else an empty one, in place of any earlier result. Returns its node.
pub type Build<'a> = &'a mut dyn FnMut(Option<(&Survey, Plan)>) -> Result<NodeId>;

/// The end of an archive.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Mark {
    /// All lines. A take-over or a line without data is a sign of life too.
    ids: Vec<LineId>,
    data: Option<Data>,
}

/// The end of the newest line with data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Data {
    line: LineId,
    next: u64,
    /// The writer knew of the chunks below this number.
    confirmed: u64,
    bases: usize,
}

struct Succession<'a> {
    bucket: Bucket,
    settings: &'a Settings,
    report: &'a dyn Fn(&str) -> bool,
    build: Build<'a>,
    /// The ends that the archive has had. A rival's withdrawn line brings an earlier one back.
    marks: Vec<Watched>,
    /// The node of the new store, and the data that it has.
    built: Option<(NodeId, Option<Data>)>,
    /// The time of the last look, and the earliest time of the take-over after a pause between two looks.
    looked: Duration,
    not_before: Duration,
    delays: usize,
    /// The duration of the quickest look.
    quickest: Duration,
    /// The end of the last step or restore that has succeeded.
    reached: Duration,
}

struct Watched {
    mark: Mark,
    since: Duration,
    /// The silence after which the writer counts as ended.
    needed: Duration,
}

/// Waits until the last writer has ended, builds a store with the newest state, and takes the archive over for it.
/// `report` gets a sentence about each step, and returns whether to go on.
///
/// # Errors
/// [`Error::Options`] if a writer runs; [`Error::Unavailable`] after an outage of 5 minutes; errors of a restore.
pub fn succeed(
    (bucket, settings): (&Bucket, &Settings),
    report: &dyn Fn(&str) -> bool,
    build: Build<'_>,
) -> Result<()> {
    let now = || bucket.env.clock.monotonic();
    let mut succession = Succession {
        bucket: bucket.listing_twice(),
        settings,
        report,
        build,
        marks: Vec::new(),
        built: None,
        looked: now(),
        not_before: Duration::ZERO,
        delays: 0,
        quickest: Duration::MAX,
        reached: now(),
    };
    bucket.check_mounted()?;
    succession.tell("reading the archive")?;
    let (mut is_down, mut failures) = (false, 0);
    loop {
        match succession.step() {
            Ok(true) => return Ok(()),
            Ok(false) => (is_down, succession.reached) = (false, now()),
            Err(error @ Error::Unavailable { .. }) => {
                if !std::mem::replace(&mut is_down, true) {
                    tracing::warn!(%error, "waiting for the archive");
                    failures += 1;
                }
                let outage = now().saturating_sub(succession.reached);
                if outage >= OUTAGE_MAX || failures > ATTEMPTS_MAX {
                    return Err(error);
                }
                // The outage may have silenced the writer too, whose pauses between two attempts grow with it.
                let since = now() + outage.min(settings.idle_interval);
                succession
                    .marks
                    .iter_mut()
                    .for_each(|watched| watched.since = since.max(watched.since));
                succession.tell(&format!("waiting for the archive: {error}"))?;
            }
            Err(error) => return Err(error),
        }
        // Random pauses separate rivals that have both lost.
        let pause = succession.pause();
        bucket.backend.pause(pause + pause * (bucket.random() % 100) as u32 / 100);
    }
}

impl Succession<'_> {
    fn tell(&self, step: &str) -> Result<()> {
        if (self.report)(step) { Ok(()) } else { Err(Error::Interrupted) }
    }

    fn pause(&self) -> Duration {
        self.settings.idle_interval / 60
    }

    /// Looks at the archive, and does the work that is due. Returns whether the archive was taken over.
    fn step(&mut self) -> Result<bool> {
        let began = self.bucket.env.clock.monotonic();
        let mark = self.bucket.mark()?;
        let (now, margin) = (self.bucket.env.clock.monotonic(), self.settings.margin());
        // A back end repeats unanswered requests without an error, so only their time shows such an outage.
        let took = now.saturating_sub(began);
        self.quickest = self.quickest.min(took);
        if took > self.quickest + margin / 3 {
            return Err(Error::Unavailable {
                action: "watch",
                url: self.bucket.url().to_owned(),
                reason: format!("its answers took {} s", took.as_secs()),
                advice: "check the connection",
            });
        }
        // A long restore may hide an outage, after which a writer may pause for as long again.
        let blind = began.saturating_sub(std::mem::replace(&mut self.looked, now));
        if blind > margin && !mark.ids.is_empty() && self.delays < ATTEMPTS_MAX {
            self.not_before = self.not_before.max(now + blind.min(self.settings.watch_time()));
            self.delays += 1;
        }
        let (since, needed) = self.watch(&mark, now)?;
        let left = (since + needed).max(self.not_before).saturating_sub(now);
        // A busy writer shows within the margin. After any sign of life, a restore would most likely be in vain.
        let may_build = left.is_zero() || self.marks.len() == 1 && now >= since + margin;
        match self.built.filter(|(_, data)| *data == mark.data) {
            Some((node, _)) if left.is_zero() => self.take(&mark, node),
            None if may_build => {
                self.built = None;
                self.built = Some((self.restore()?, mark.data));
                self.reached = self.bucket.env.clock.monotonic();
                self.step()
            }
            _ => {
                let seconds = left.as_secs() + 1;
                let step = format!(
                    "waiting {seconds} s more, in case the last writer of the archive still runs"
                );
                self.tell(&step).map(|()| false)
            }
        }
    }

    /// Returns since when the archive has had this end, and how long it must keep it.
    fn watch(&mut self, mark: &Mark, now: Duration) -> Result<(Duration, Duration)> {
        if let Some(known) = self.marks.iter().find(|known| known.mark == *mark) {
            return Ok((known.since, known.needed));
        }
        let (url, mut earlier) = (self.bucket.url(), self.marks.iter().map(|known| &known.mark));
        if mark.data.is_none() && earlier.clone().any(|earlier| earlier.data.is_some()) {
            return Err(self.bucket.unmounted("the archive is gone"));
        }
        if earlier.any(|earlier| mark.shows_life_since(earlier)) || self.marks.len() >= CHANGES_MAX
        {
            return Err(Error::Options {
                reason: format!(
                    "{url} has a writer that still runs, so this server does not restore it"
                ),
                advice: "follow that server, stop it, or give this one another archive",
            });
        }
        let mut needed = Duration::ZERO;
        if let Some(line) = mark.ids.last() {
            needed =
                self.bucket.silence_of(mark.data.map_or(*line, |it| it.line), self.settings)?;
            tracing::info!(
                url, %line, seconds = needed.as_secs(),
                "waiting for signs of the archive's last writer: if the archive stays unchanged for this time, this server replaces it"
            );
        }
        self.marks.push(Watched { mark: mark.clone(), since: now, needed });
        Ok((now, needed))
    }

    fn restore(&mut self) -> Result<NodeId> {
        self.tell("planning the restore of the archive")?;
        match Survey::for_restore(&self.bucket.patient(OUTAGE_MAX), None, None) {
            Ok((survey, plan)) => {
                survey.warn_of_empty_line();
                (self.build)(Some((&survey, plan)))
            }
            Err(Error::Empty { url }) if self.bucket.is_required => {
                let reason = format!("{url} has no archive with a complete base");
                Err(Error::Options { reason, advice: REQUIRED })
            }
            Err(Error::Empty { .. }) => {
                self.bucket.check_unused().and_then(|()| (self.build)(None))
            }
            Err(error) => Err(error),
        }
    }

    fn take(&self, mark: &Mark, node: NodeId) -> Result<bool> {
        self.tell("taking over the archive")?;
        let offer = Force::Offer(mark.data.map(|data| (data.line, data.next, data.bases)));
        let Some(id) = self.bucket.put_take_over(&mark.ids, node, offer)? else {
            return Ok(false);
        };
        self.bucket.backend.pause(self.pause());
        let bucket = self.bucket.patient(OUTAGE_MAX);
        let stands = bucket.mark()?.data == mark.data && bucket.is_newest(id)?;
        if stands {
            tracing::info!(url = bucket.url(), line = %id, "this server has taken over the archive");
        } else {
            // Writers of release 0.2 yield to an offer too.
            bucket.repeat(|| bucket.delete(&[id.object()]))?;
        }
        Ok(stands)
    }
}

impl Mark {
    /// One new object may be the late put of a dead writer. Only a running one can have seen its confirmation.
    fn shows_life_since(&self, earlier: &Self) -> bool {
        self.data.is_some_and(|data| {
            Some(&data.line) > earlier.ids.last()
                || earlier.data.is_some_and(|it| it.line == data.line && data.confirmed > it.next)
        })
    }
}

impl Survey {
    /// Warns, before a take-over by hand, if the last upload is too recent to show that its writer has ended.
    ///
    /// # Errors
    /// Errors of the back end.
    pub fn warn_of_recent_writer(&self) -> Result<()> {
        let last = self.lines.iter().rev().find_map(|(id, found)| Some((*id, found.end_ms()?)));
        let Some((line, end_ms)) = last else { return Ok(()) };
        let age = Duration::from_millis(self.bucket.env.clock.wall_ms().saturating_sub(end_ms));
        if age < self.bucket.silence_of(line, &Settings::default())? {
            tracing::warn!(
                "the archive's last upload is only {} s old, so its server may still run. Make sure that it has stopped before you serve the new store: otherwise both take writes, and the new store lacks those of the old one",
                age.as_secs()
            );
        }
        Ok(())
    }
}

impl Bucket {
    /// Refuses an archive whose directory does not exist, because a disk that is not mounted looks the same.
    ///
    /// # Errors
    /// [`Error::Unavailable`].
    pub fn check_mounted(&self) -> Result<()> {
        match self.backend.directory().map(|dir| self.env.disk.stat(dir)) {
            Some(Ok(None)) => Err(self.unmounted("the directory does not exist")),
            _ => Ok(()),
        }
    }

    fn unmounted(&self, reason: &str) -> Error {
        Error::Unavailable {
            action: "find",
            url: self.url().to_owned(),
            reason: reason.to_owned(),
            advice: "mount it, or create the directory for a new archive",
        }
    }

    fn mark(&self) -> Result<Mark> {
        self.check_mounted()?;
        let (ids, mut data) = (self.line_ids()?, None);
        if let Some((line, head, end)) = self.newest(&ids, None)?.last {
            let bases = self.bases_of(line)?.len();
            let confirmed = match end.last.map(|last| self.head_of(last)).transpose() {
                // The restore reports the loss.
                Err(error) if error.is_loss() => 0,
                chunk => chunk?.map_or(0, |chunk| chunk.confirmed),
            };
            let has_data = end.next > head.first || bases > 0;
            data = has_data.then_some(Data { line, next: end.next, confirmed, bases });
        }
        Ok(Mark { ids, data })
    }

    /// The silence after which the writer of a line counts as ended. Its interval may exceed that of `settings`.
    fn silence_of(&self, line: LineId, settings: &Settings) -> Result<Duration> {
        let pace = match line.long_interval() {
            Some(interval) => interval + settings.idle_interval,
            None => self.pace_of(line)?,
        };
        Ok(settings.watch_time().max(pace + settings.margin()))
    }

    /// The median time between the last chunks of a line. Release 0.2 does not record its interval.
    fn pace_of(&self, line: LineId) -> Result<Duration> {
        let mut times = Vec::new();
        for group in self.groups(line)?.into_iter().rev().take(2) {
            times.extend(self.chunks_in(line, group)?.iter().rev().map(|(name, _)| name.time_ms));
        }
        times.truncate(PACE_CHUNKS);
        let mut pauses = Vec::from_iter(times.windows(2).map(|it| it[0].saturating_sub(it[1])));
        pauses.sort_unstable();
        let median_ms = pauses.get(pauses.len() / 2).copied().unwrap_or(0);
        Ok(Duration::from_millis(median_ms).min(PACE_MAX))
    }

    /// Refuses an archive without a complete base if it shows that it has lost objects.
    fn check_unused(&self) -> Result<()> {
        self.check_root()?;
        let (based, survey) = (self.lines_in(BASES)?, Survey::of(self)?);
        if let Some(orphan) = based.iter().find(|id| !survey.lines.contains_key(id)) {
            return Err(self.missing(&orphan.object()));
        }
        let mut parents = survey.lines.values().filter_map(|found| found.line.parent);
        if let Some(parent) = parents.find(|id| survey.lines.get(id).is_none_or(|it| it.is_empty()))
        {
            return Err(self.missing(&parent.log()));
        }
        if !self.list(RETIRED)?.is_empty() {
            return Err(self.missing(if survey.lines.is_empty() { LINES } else { BASES }));
        }
        if survey.lines.values().any(|found| !found.is_empty()) {
            tracing::warn!(
                url = self.url(),
                "no writer has completed a base, so the archive restores nothing, and the new store is empty"
            );
        }
        Ok(())
    }
}

/// Passes an unused take-over from `from` on to `to`, and makes it binding. Renews an unused one of `to`, so that other
/// successors keep waiting. No-op if the archive is empty, or `to` writes it.
///
/// # Errors
/// [`Error::Taken`] if the archive belongs to another node; errors of keys, and of the back end.
pub fn pass_on(bucket: &Bucket, from: Option<NodeId>, to: NodeId) -> Result<()> {
    let bucket = &bucket.listing_twice();
    let ids = bucket.line_ids()?;
    let newest = bucket.newest(&ids, from)?;
    match newest.owner() {
        Some(owner) if newest.heir.is_some() && (owner == to || Some(owner) == from) => {
            bucket.put_take_over(&ids, to, Force::Binding)?.ok_or_else(|| bucket.contested())?;
            // Renewals should not pile up, but one that stays is harmless.
            let is_replaced =
                |id: &&LineId| bucket.line(**id).is_ok_and(|it| it.kind == Kind::TakeOver);
            drop(bucket.delete(ids.last().filter(is_replaced).map(|id| id.object()).as_slice()));
            Ok(())
        }
        owner => refuse_other(bucket, owner, to),
    }
}

/// Checks that the archive is empty, or belongs to `node`.
///
/// # Errors
/// As [`pass_on`].
pub fn check_owner(bucket: &Bucket, node: NodeId) -> Result<()> {
    let bucket = &bucket.listing_twice();
    let ids = bucket.line_ids()?;
    let newest = bucket.newest(&ids, Some(node))?;
    // An empty cluster serves before it has a line, so only the last offer may admit one.
    let offer = ids.last().filter(|_| newest.offered.is_some());
    let offer = offer.map(|id| bucket.line(*id)).transpose()?;
    refuse_other(bucket, offer.map(|line| line.node).or(newest.owner()), node)
}

fn refuse_other(bucket: &Bucket, owner: Option<NodeId>, node: NodeId) -> Result<()> {
    let Some(owner) = owner.filter(|owner| *owner != node) else { return Ok(()) };
    let (url, reason) = (bucket.url().to_owned(), format!("belongs to the node {owner}"));
    Err(Error::Taken { url, reason, node, is_encrypted: bucket.keys.is_some() })
}
