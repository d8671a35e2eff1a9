//! Decides when a member that has started may trust its group's state.
//!
//! Its files may be empty or old, or a recovery may have removed its group. Only other groups know that. So the leader first
//! listens for them, and each follower then asks the leader with [`Step::PROBE`]. Nothing is stored: a member that has no doubt
//! keeps its group serving through the restarts of the others.

use crate::map::GroupId;
use crate::refusal::Refusal;
use crate::roster::{Report, Standing};
use crate::state::State;
use crate::step::{Context, Step};
use slotcask_format::mutants;
use std::collections::BTreeSet;

/// The evidence that a member has collected since its start. Times are milliseconds since that start.
#[derive(Debug, Clone, Default)]
pub struct Doubt {
    listen_ms: u64,
    /// The group must not serve before it has met another one.
    joins: bool,
    since_ms: u64,
    /// The groups that have reported, and know the last recovery.
    heard: BTreeSet<GroupId>,
}

impl Doubt {
    /// The doubt of a member that listens for `listen_ms`. If its group `joins` others, silence does not end the doubt.
    #[must_use]
    pub fn new(listen_ms: u64, joins: bool) -> Self {
        Self { listen_ms, joins, ..Self::default() }
    }

    /// Restarts the time. Other groups can reach a member only while it leads a majority.
    pub const fn listen_from(&mut self, now_ms: u64) {
        self.since_ms = now_ms;
    }

    /// Notes a report, after the group has committed the effect of its [`Step::Hear`].
    pub fn note(&mut self, state: &State, report: &Report, now_ms: u64) {
        if report.own.standing != Standing::Restored && report.generation >= state.generation {
            // After a partition, the first group that answers may not be the one that knows most.
            if self.joins && self.heard.is_empty() {
                self.listen_from(now_ms);
            }
            self.heard.insert(report.own.id);
        }
    }

    /// Returns whether `state` may be trusted. It must be newer than all noted reports.
    #[must_use]
    pub fn is_over(&self, state: &State, cx: &Context) -> bool {
        let has_listened = cx.now_ms >= self.since_ms.saturating_add(self.listen_ms);
        if state.standing(cx.cluster) == Standing::Restored {
            // It serves nothing. Its recovery waits, so that the groups that it has forgotten can report.
            has_listened
        } else if state.version == 0 {
            // Keys show that it has served as a single group before.
            !self.joins && (has_listened || !cx.is_empty) || mutants::active("empty_group_serves")
        } else {
            state.known.groups.iter().all(|group| self.heard.contains(&group.id))
                || has_listened && !(self.joins && self.heard.is_empty())
                || mutants::active("old_files_serve")
        }
    }

    /// The reason why the member does not serve yet.
    #[must_use]
    pub const fn reason(&self, state: &State) -> Refusal {
        if self.joins && state.version == 0 { Refusal::Joining } else { Refusal::Unconfirmed }
    }

    /// Checks a step on a leader that still doubts.
    ///
    /// # Errors
    /// If the step relies on the group's own idea of its hash slots.
    pub fn admit(&self, state: &State, step: &Step, cluster: u128) -> Result<(), Refusal> {
        let is_new = state.version == 0 && state.standing(cluster) == Standing::Serving;
        match step {
            _ if *step == Step::PROBE => Err(Refusal::Unconfirmed),
            Step::Found { .. } | Step::Hold { .. } if is_new => Err(self.reason(state)),
            Step::Found { .. }
            | Step::Leave { .. }
            | Step::Move { .. }
            | Step::Advance { .. }
            | Step::Take { .. } => Err(Refusal::Unconfirmed),
            _ => Ok(()),
        }
    }
}

impl Step {
    /// Changes nothing, but a leader that doubts asks to repeat it later. Earlier releases have no doubt, and accept it.
    pub const PROBE: Self = Self::Silence { group: GroupId::NONE };
}
