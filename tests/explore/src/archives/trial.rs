//! A store that counts, and a ledger with the true time of each count. [Mishaps](super::mishaps) happen to it.

use crate::archives::node::{Node, Site, Verdict};
use crate::archives::steps::{findings, put, value_at};
use slotcask::archive::{Error, Phase, RestoreOptions, Time};
use std::ops::RangeInclusive;
use std::time::Duration;

/// A count, and a true time at which the store had it.
#[derive(Debug, Clone, Copy)]
struct Row {
    count: usize,
    time_ms: u64,
    /// The archiver has reported this time under a right clock.
    is_promised: bool,
}

pub(super) struct Trial {
    pub site: Site,
    /// `None` only during a restart.
    node: Option<Node>,
    ledger: Vec<Row>,
    /// The milliseconds by which the clock is ahead.
    error_ms: i64,
    /// The times that a wrong clock has shown.
    pub false_times: Vec<RangeInclusive<u64>>,
}

/// Returns a violation unless `holds` is set.
pub(super) fn ensure(holds: bool, what: impl Into<String>) -> Verdict {
    if holds { Ok(()) } else { Err(what.into().into()) }
}

impl Trial {
    /// Creates an archive with three bases.
    pub(super) fn new(seed: u64) -> Verdict<Self> {
        let mut site = Site::new(seed, 1);
        site.memory.state().random.0 = seed;
        let [keep, grace, retain_every] = [600, 20, 8].map(Duration::from_secs);
        let settings = &mut site.settings;
        (settings.keep, settings.grace, settings.retain_every) = (keep, grace, retain_every);
        (settings.base_every, settings.base_after) = (keep, u64::MAX);
        let node = Some(site.create()?);
        let mut trial =
            Self { site, node, ledger: Vec::new(), error_ms: 0, false_times: Vec::new() };
        trial.flush()?;
        trial.add_bases(2)?;
        Ok(trial)
    }

    pub(super) fn node(&mut self) -> &mut Node {
        self.node.as_mut().expect("no restart is under way")
    }

    pub(super) fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.site.random.below(choices.len() as u64) as usize]
    }

    pub(super) fn pass(&mut self, millis: u64) {
        self.site.pass(millis, &mut Vec::from_iter(&mut self.node));
    }

    pub(super) fn flush(&mut self) -> Verdict {
        self.node.iter_mut().try_for_each(|node| self.site.flush(node).map(drop))
    }

    /// Writes the next count.
    pub(super) fn write(&mut self) {
        let count = self.ledger.len();
        put(self.node(), "k", &count.to_string());
        let time_ms = self.site.now().ms().saturating_add_signed(10 - self.error_ms);
        self.ledger.push(Row { count, time_ms, is_promised: false });
        self.site.clock.advance(Duration::from_millis(20));
    }

    /// Writes the next count, and waits for its upload.
    pub(super) fn archive(&mut self) -> Verdict {
        self.write();
        self.promise_last();
        self.flush()
    }

    /// Demands that the time of the last count can be restored.
    pub(super) fn promise_last(&mut self) {
        self.ledger.last_mut().into_iter().for_each(|row| row.is_promised = true);
    }

    /// Allows retention to take all times so far.
    pub(super) fn give_up_history(&mut self) {
        self.ledger.iter_mut().for_each(|row| row.is_promised = false);
    }

    pub(super) fn add_bases(&mut self, count: usize) -> Verdict {
        for _ in 0..count {
            self.archive()?;
            self.node().writer.want_base();
            self.pass(1000);
        }
        Ok(())
    }

    pub(super) fn set_clock(&mut self, error_ms: i64) {
        let step_ms = error_ms - std::mem::replace(&mut self.error_ms, error_ms);
        self.site.clock.set_wall_ms(self.site.now().ms().saturating_add_signed(step_ms));
    }

    /// Kills or closes the store, calls `between`, and opens it again.
    pub(super) fn reopen(&mut self, kills: bool, between: impl FnOnce(&mut Self)) -> Verdict {
        let node = self.node.take().expect("no restart is under way");
        let disk = if kills { node.kill(None) } else { node.close()? };
        between(self);
        self.node = Some(self.site.open(disk)?);
        Ok(())
    }

    /// As [`Trial::reopen`], in either way.
    pub(super) fn restart(&mut self, between: impl FnOnce(&mut Self)) -> Verdict {
        let kills = self.one_of(&[false, true]);
        self.reopen(kills, between)
    }

    /// Checks that the status has an error at each step of the next seconds. The steps are shorter than all pauses.
    pub(super) fn check_alarm(&mut self) -> Verdict {
        (0..400).try_for_each(|_| {
            self.site.clock.advance(Duration::from_millis(5));
            self.node().work();
            ensure(self.node().status().error.is_some(), "the status hides the failure")
        })
    }

    pub(super) fn check_newest(&mut self) -> Verdict {
        let (found, last) = (value_at(&mut self.site, None)?, self.ledger.len() - 1);
        ensure(found == last.to_string(), format!("the newest count is {found}, not {last}"))
    }

    /// The number of counts so far.
    pub(super) const fn counts(&self) -> usize {
        self.ledger.len()
    }

    /// Checks that the archive has recovered, and restores the first count and those from `from` on.
    pub(super) fn check(&mut self, from: usize) -> Verdict {
        self.flush()?;
        self.pass(2500);
        self.archive()?;
        let (status, now_ms) = (self.node().status(), self.site.now().ms());
        let is_current = status.restorable.is_some_and(|time| time.ms().abs_diff(now_ms) < 1000);
        let is_well = status.phase == Phase::Archiving && status.error.is_none() && is_current;
        ensure(is_well, format!("at {now_ms}, the status is {status:?}"))?;
        let findings = findings(&mut self.site);
        ensure(findings.is_empty(), format!("the archive is not whole: {findings:?}"))?;
        self.check_newest()?;
        [&self.ledger[..1], &self.ledger[from..]]
            .concat()
            .into_iter()
            .try_for_each(|row| self.check_row(row))
    }

    /// Restores `at` by its line, if it lies in a pause of the archive that has times of a wrong clock. No reader can tell
    /// such a pause from the correction of a clock that was behind.
    fn count_in_doubtful_pause(&mut self, at: Time) -> Verdict<Option<String>> {
        let lines = self.site.archive()?.list()?.lines;
        let after = lines.iter().rfind(|line| {
            let end = lines.iter().find(|it| Some(it.id) == line.continues).and_then(|it| it.end);
            let pause = end.unwrap_or(line.began).ms()..line.began.ms();
            pause.contains(&at.ms())
                && self
                    .false_times
                    .iter()
                    .any(|it| *it.start() < pause.end && pause.start < *it.end())
        });
        let (Some(line), disk) = (after, self.site.disk()) else { return Ok(None) };
        self.site.restore_to(&disk, RestoreOptions::new().at(at).line(line.id))?;
        let count = self.site.open(disk)?.store.open_cask("t")?.get("k")?;
        Ok(count.map(String::from_utf8).transpose()?)
    }

    fn check_row(&mut self, row: Row) -> Verdict {
        let is_shown_twice = self.false_times.iter().any(|times| times.contains(&row.time_ms));
        let at = Time::from_ms(row.time_ms);
        let found = value_at(&mut self.site, Some(at));
        let found = found.or_else(|error| match row.is_promised {
            true => self.count_in_doubtful_pause(at)?.ok_or(error),
            false => Err(error),
        });
        let is_right = match &found {
            // Nothing contradicts a wrong clock about a time at which no right one ran.
            Ok(found) => *found == row.count.to_string() || (is_shown_twice && !row.is_promised),
            Err(error) if error.to_string().contains("clock") => is_shown_twice || !row.is_promised,
            Err(error) => {
                !row.is_promised && matches!(error.downcast_ref(), Some(Error::OutOfRange { .. }))
            }
        };
        ensure(is_right, format!("the restore of {row:?} gives {found:?}"))
    }
}
