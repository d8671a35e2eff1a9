//! The comparison of all groups after a restore, a forced recovery or the loss of a group.
//!
//! 1. The caller asks for reports until no group is [`missing`].
//! 2. It sends [`Step::Hold`](crate::Step::Hold) with a new [`generation`] to all. No hash slot changes its owner after that.
//! 3. It makes a [`plan`] from the answers, and sends [`Step::Resume`](crate::Step::Resume) to all.
//!
//! After an interruption, the next recovery begins at the first step.

use crate::hash_slots::HashSlots;
use crate::map::{GroupId, Map, Owner};
use crate::moves::{Ending, Stage};
use crate::refusal::Refusal;
use crate::roster::{Group, Known, Report, Standing};
use crate::state::State;
use crate::step::Context;

/// The state of all groups after a recovery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// As [`State::origin`].
    pub origin: u64,
    /// The owners, and all groups.
    pub known: Known,
    /// The hash slots that did not have exactly one owner.
    pub findings: Vec<Finding>,
}

/// Hash slots with the same fault and the same remedy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    /// The hash slots.
    pub hash_slots: HashSlots,
    /// Their fault.
    pub fault: Fault,
    /// The group that the plan gives them.
    pub owner: GroupId,
}

/// What is wrong with a hash slot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// These groups own it too, with an earlier epoch. They lose their rows.
    TwoOwners(Vec<GroupId>),
    /// Its last owner is lost, or was restored to a time without it. The planned owner may have rows from an earlier time.
    #[expect(missing_docs, reason = "the variant explains its fields")]
    NoOwner { last: GroupId, has_rows: bool },
}

fn knowledge(reports: &[Report]) -> impl Iterator<Item = &Known> {
    reports.iter().filter_map(|report| report.known.as_ref())
}

fn origin(reports: &[Report]) -> u64 {
    reports.iter().map(|report| report.origin).max().unwrap_or(0)
}

/// Returns the groups that the reports name, and that have not reported. Those in `lost` are among them.
///
/// # Errors
/// If the reports do not belong together, contradict `lost`, or have keys that no finding would mention.
pub fn missing(reports: &[Report], lost: &[GroupId]) -> Result<Vec<Group>, Refusal> {
    let (mut all, origin) = (Known::default(), origin(reports));
    for known in knowledge(reports) {
        known.removed.iter().for_each(|id| all.remove(*id));
        known.groups.iter().for_each(|group| all.add(group));
    }
    for (at, Report { own, origin: its, generation, .. }) in reports.iter().enumerate() {
        // The first group may be restored to a time before it had an origin, and may have been recovered alone since.
        if *its != origin && (*its != 0 || own.standing != Standing::Restored && *generation == 0) {
            let address = own.nodes.first().map(|node| node.address.clone());
            return Err(Refusal::Foreign(address.unwrap_or_default()));
        } else if reports[..at].iter().any(|earlier| earlier.own.id == own.id) {
            return Err(Refusal::Twins(own.id));
        } else if lost.contains(&own.id) {
            return Err(Refusal::NotLost(own.id));
        } else if all.removed.contains(&own.id) {
            return Err(Refusal::Removed(own.id));
        }
    }
    // Only a claim leaves a map without owners.
    let is_blank = |known: &Known| !known.map.of_group(GroupId::NONE).is_empty();
    if let Some(it) = reports.iter().find(|it| !it.is_empty && it.known.iter().any(is_blank)) {
        return Err(Refusal::LoneWrites(it.own.id));
    }
    all.groups.retain(|group| reports.iter().all(|report| report.own.id != group.id));
    Ok(all.groups)
}

/// A number above all epochs and generations in the reports. The time also puts it above those that only lost states had.
#[must_use]
pub fn generation(reports: &[Report], now_ms: u64) -> u64 {
    let numbers = reports.iter().flat_map(|report| [report.generation, report.last_epoch]);
    let numbers = numbers.chain(knowledge(reports).map(|known| known.map.epoch()));
    numbers.fold(now_ms, u64::max).saturating_add(1)
}

/// What a group has of one hash slot.
struct Holding {
    group: GroupId,
    /// The owner in its map.
    owner: Owner,
    /// It has received all rows in a move.
    has_received: bool,
    /// It has given the hash slot away, and has not deleted the rows yet.
    has_given: bool,
}

impl Holding {
    fn of(report: &Report, known: &Known, at: u16) -> Self {
        let incoming = report.incoming.as_ref().filter(|it| it.hash_slots.contains(at));
        let outgoing = report.outgoing.as_ref().filter(|it| it.hash_slots.contains(at));
        Self {
            group: report.own.id,
            owner: known.map.owner(at),
            has_received: incoming.is_some_and(|it| it.is_complete),
            has_given: outgoing.is_some_and(|it| it.stage == Stage::Given),
        }
    }

    fn owns(&self) -> bool {
        self.owner.group == self.group
    }
}

/// Chooses the owner of a hash slot.
fn choose(all: &[Holding]) -> Option<(GroupId, Option<Fault>)> {
    let last = all.iter().max_by_key(|it| (it.owner.epoch, it.owns(), it.owner.group))?.owner.group;
    let named = all.iter().find(|it| it.group == last);
    if named.is_some_and(|it| it.owns() || it.has_received) {
        let others = all.iter().filter(|it| it.owns() && it.group != last);
        let others = Vec::from_iter(others.map(|it| it.group));
        return Some((last, (!others.is_empty()).then_some(Fault::TwoOwners(others))));
    }
    let copies = all.iter().filter(|it| it.owns() || it.has_given || it.has_received);
    let newest = copies.max_by_key(|it| it.owner.epoch);
    let fault = Fault::NoOwner { last, has_rows: newest.is_some() };
    Some((newest.or(named).or(all.first())?.group, Some(fault)))
}

/// Plans the recovery from the answers to all holds, of which there is at least one. The groups in `lost` are removed.
///
/// # Errors
/// As [`missing`], and if a missing group is not lost.
pub fn plan(reports: &[Report], lost: &[GroupId], generation: u64) -> Result<Plan, Refusal> {
    if let Some(group) = missing(reports, lost)?.iter().find(|it| !lost.contains(&it.id)) {
        return Err(Refusal::Unavailable(group.id));
    }
    let mut known = Known::default();
    let removed = knowledge(reports).flat_map(|known| &known.removed);
    removed.chain(lost).for_each(|id| known.remove(*id));
    for report in reports {
        known.add(&Group { standing: Standing::Serving, ..report.own.clone() });
    }
    let moving = reports.iter().flat_map(|report| {
        let incoming = report.incoming.iter().map(|it| &it.hash_slots);
        incoming.chain(report.outgoing.iter().map(|it| &it.hash_slots))
    });
    let starts = knowledge(reports).flat_map(|known| known.map.starts());
    let (origin, mut findings) = (origin(reports), Vec::<Finding>::new());
    // All epochs rise, so that a later restore from before this recovery loses against them. But a group that has met no
    // other must not outrank those that it has forgotten.
    let epoch = if origin == 0 { 0 } else { generation };
    known.map = Map::build(starts.chain(moving.flat_map(HashSlots::starts)), |piece| {
        let holding = |report: &Report| Some(Holding::of(report, report.known.as_ref()?, piece.0));
        let all = Vec::from_iter(reports.iter().filter_map(holding));
        let (owner, fault) = choose(&all).unwrap_or((GroupId::FIRST, None));
        if let Some(fault) = fault {
            let hash_slots = HashSlots::of_sorted([piece]);
            match findings.iter_mut().find(|it| it.fault == fault && it.owner == owner) {
                Some(finding) => finding.hash_slots = finding.hash_slots.union(&hash_slots),
                None => findings.push(Finding { hash_slots, fault, owner }),
            }
        }
        Owner { epoch, group: owner }
    });
    Ok(Plan { origin, known, findings })
}

impl State {
    pub(crate) const fn hold(&mut self, generation: u64) -> Result<(), Refusal> {
        // A repetition is refused too: it may come from another recovery, whose plan could differ.
        if generation <= self.generation {
            return Err(Refusal::OtherRecovery);
        }
        (self.generation, self.is_held) = (generation, true);
        Ok(())
    }

    pub(crate) fn resume(
        &mut self,
        generation: u64,
        origin: u64,
        known: &Known,
        cx: &Context,
    ) -> Result<(), Refusal> {
        if generation != self.generation {
            return Err(Refusal::OtherRecovery);
        } else if !self.is_held {
            return Ok(());
        }
        (self.origin, self.cluster, self.is_held) = (origin, Some(cx.cluster), false);
        // A part of a copy can have heads without their parts, so it is deleted even if this group gets its hash slots.
        self.incoming.take_if(|it| it.is_complete);
        self.drop_incoming();
        self.known = known.clone();
        let id = self.id;
        self.known.groups.retain(|group| group.id != id);
        if let Some(outgoing) = self.outgoing.take() {
            let kept = outgoing.hash_slots.without(&known.map.of_group(outgoing.id.target));
            let (ending, reason) = match kept.is_empty() {
                true => (Ending::Success, ""),
                false => (Ending::Failed, "a recovery has ended the move"),
            };
            self.remember(outgoing, ending, reason, cx.now_ms);
        }
        self.disown_other_rows();
        Ok(())
    }
}
