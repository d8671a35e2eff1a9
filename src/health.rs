//! The verdict on a store, and the problems behind it.

use std::fmt;

/// A clock that is off by more milliseconds is a problem. Such a step also causes a gap in an archive.
pub(crate) const CLOCK_OFF_MS: i64 = 5000;

/// How well a store does its job. A greater verdict is worse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// No problem is known.
    Healthy,
    /// The store works, but an operator must act before it fails or loses data.
    Degraded,
    /// Writes fail, or a copy receives none.
    Failing,
}

/// A reason why a store is not healthy.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    /// The verdict that this problem causes.
    pub verdict: Verdict,
    /// A stable name, such as `disk_low`. `docs/operating/HEALTH.md` lists them.
    pub code: &'static str,
    /// The description for people.
    pub what: String,
    /// The next step.
    pub next: &'static str,
}

/// The result of [`Store::health`](crate::Store::health). It prints as the verdict, and a line for each problem.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// The problems, the worst first. Each code appears once.
    pub problems: Vec<Problem>,
    /// Milliseconds by which the machine's clock is ahead of the store's time, or of the time of a follower's leader.
    pub clock_offset_ms: i64,
}

impl Health {
    /// The verdict of the worst problem.
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        self.problems.iter().map(|problem| problem.verdict).max().unwrap_or(Verdict::Healthy)
    }

    /// Returns whether there is no problem.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        self.problems.is_empty()
    }

    /// Adds a problem, unless one with this code is known.
    pub(crate) fn add(
        &mut self,
        verdict: Verdict,
        code: &'static str,
        what: String,
        next: &'static str,
    ) {
        if self.problems.iter().all(|problem| problem.code != code) {
            let at = self.problems.partition_point(|problem| problem.verdict >= verdict);
            self.problems.insert(at, Problem { verdict, code, what, next });
        }
    }

    /// Sets the offset of the clock from `other`, and adds a problem if it is too large.
    pub(crate) fn compare_clock(&mut self, offset_ms: i64, other: &str, next: &'static str) {
        self.clock_offset_ms = offset_ms;
        if offset_ms.saturating_abs() > CLOCK_OFF_MS {
            let side = if offset_ms > 0 { "ahead of" } else { "behind" };
            let what = format!(
                "the clock is {} s {side} {other}",
                (offset_ms.unsigned_abs() + 500) / 1000
            );
            self.add(Verdict::Degraded, "clock", what, next);
        }
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Failing => "failing",
        })
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}; next: {}", self.what, self.next)
    }
}

impl fmt::Display for Health {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.verdict())?;
        self.problems.iter().try_for_each(|problem| write!(f, "\n{problem}"))
    }
}
