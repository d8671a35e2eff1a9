//! The steps that change a state. Any step may be lost, late or repeated.

use crate::hash_slots::HashSlots;
use crate::map::GroupId;
use crate::moves::{Ending, MoveId, Stage};
use crate::refusal::Refusal;
use crate::roster::{Known, Node, Report};
use crate::state::State;

/// The facts of the group that commits a step.
#[derive(Debug, Clone, Default)]
pub struct Context {
    /// The id of its Raft cluster.
    pub cluster: u128,
    /// Its time in milliseconds since 1970.
    pub now_ms: u64,
    /// It has no keys.
    pub is_empty: bool,
    /// Its members, the leader first.
    pub nodes: Vec<Node>,
    /// A digest of its users.
    pub users: u64,
}

/// A request to a group. A field `cluster` names the Raft cluster for which the step is meant.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants explain their fields")]
pub enum Step {
    /// Asks for a report, without the knowledge if that has this [digest](State::digest).
    Look { digest: Option<u64> },
    /// Takes note of another group's report.
    Hear { report: Box<Report> },
    /// Notes that no member of another group answers.
    Silence { group: GroupId },
    /// Gives a single group an origin, so that others can join it. Asks for a report.
    Found { cluster: u128 },
    /// Makes a single, empty group join the one that has reported. Asks for a report.
    Join { cluster: u128, report: Box<Report> },
    /// Makes a group without hash slots leave the others. Asks for a report.
    Leave { cluster: u128 },
    /// On the source: requests a move.
    Move { target: GroupId, hash_slots: HashSlots },
    /// On the source: enters the next stage of a move.
    Advance { epoch: u64, stage: Stage },
    /// On the source: ends a move.
    End { epoch: u64, ending: Ending, reason: String },
    /// On the target: begins a move, at this time of the source.
    Begin { id: MoveId, hash_slots: HashSlots, now_ms: u64 },
    /// On the target: writes the rows of the request. The numbers of chunks begin at 0.
    Chunk { id: MoveId, number: u64, is_last: bool },
    /// On the target: takes the hash slots that the source has given away at this time. The rows of the request delete
    /// the keys that have expired there since the last chunk; earlier releases ignore them.
    Take { id: MoveId, hash_slots: HashSlots, given_ms: u64 },
    /// Deletes the rows of the request, which belong to this version of the strays.
    Purge { version: u64, is_last: bool },
    /// Begins a recovery. Asks for a report.
    Hold { cluster: u128, generation: u64 },
    /// Ends that recovery with its plan.
    Resume { cluster: u128, generation: u64, origin: u64, known: Known },
    /// Tells a single group that it runs at the addresses of the group `id`, which the reporting group knows.
    Claim { cluster: u128, id: GroupId, report: Box<Report> },
}

/// The result of a step that was accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The new state is the whole effect.
    Done,
    /// The rows of the request must be committed together with the new state.
    Rows,
    /// The step has asked for this report.
    Report(Box<Report>),
}

impl State {
    /// Returns the outcome of a step, and the next state if it differs.
    ///
    /// # Errors
    /// The reason why the step has no effect.
    pub fn apply(&self, step: &Step, cx: &Context) -> Result<(Outcome, Option<Self>), Refusal> {
        let mut next = self.clone();
        let outcome = next.change(step, cx)?;
        let version = self.version.wrapping_add(1);
        Ok((outcome, (next != *self).then_some(Self { version, ..next })))
    }

    fn change(&mut self, step: &Step, cx: &Context) -> Result<Outcome, Refusal> {
        match step {
            Step::Found { cluster }
            | Step::Join { cluster, .. }
            | Step::Leave { cluster }
            | Step::Hold { cluster, .. }
            | Step::Resume { cluster, .. }
            | Step::Claim { cluster, .. }
                if *cluster != cx.cluster =>
            {
                return Err(Refusal::Stranger);
            }
            Step::Look { .. }
            | Step::Hear { .. }
            | Step::Silence { .. }
            | Step::Hold { .. }
            | Step::Resume { .. }
            | Step::Claim { .. } => {}
            _ => self.expect_serving(cx.cluster)?,
        }
        match step {
            Step::Look { digest } => return Ok(Outcome::Report(self.report(cx, *digest).into())),
            Step::Hear { report } => self.hear(report, cx.cluster)?,
            Step::Silence { group } => self.note_silence(*group),
            Step::Found { .. } => self.found(cx.cluster)?,
            Step::Join { report, .. } => self.join(report, cx)?,
            Step::Claim { id, report, .. } => self.claim(*id, report, cx)?,
            Step::Leave { .. } => self.leave()?,
            Step::Move { target, hash_slots } => self.request(*target, hash_slots, cx.now_ms)?,
            Step::Advance { epoch, stage } => self.advance(*epoch, *stage, cx.now_ms)?,
            Step::End { epoch, ending, reason } => self.end(*epoch, *ending, reason, cx.now_ms)?,
            Step::Begin { id, hash_slots, now_ms } => {
                self.begin(*id, hash_slots, now_ms.abs_diff(cx.now_ms))?;
            }
            Step::Chunk { id, number, is_last } => return self.receive(*id, *number, *is_last),
            Step::Take { id, hash_slots, given_ms } => {
                self.take(*id, hash_slots, cx.now_ms < *given_ms)?;
            }
            Step::Purge { version, is_last } => return self.purge(*version, *is_last),
            Step::Hold { generation, .. } => self.hold(*generation)?,
            Step::Resume { generation, origin, known, .. } => {
                self.resume(*generation, *origin, known, cx)?;
            }
        }
        Ok(match step {
            Step::Found { .. } | Step::Join { .. } | Step::Leave { .. } | Step::Hold { .. } => {
                Outcome::Report(self.report(cx, None).into())
            }
            _ => Outcome::Done,
        })
    }
}
