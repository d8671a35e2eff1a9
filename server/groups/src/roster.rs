//! What groups know of each other. Each leader asks the other groups for reports, and commits the changes that it hears of.

use crate::hash_slot;
use crate::map::{GroupId, Map, Owner};
use crate::moves::{Ending, Incoming, Outgoing, Stage};
use crate::refusal::Refusal;
use crate::state::State;
use crate::step::Context;
use crate::wire::Wire;
use slotcask_format::field::Protocol;
use slotcask_format::mutants;

/// Maximum number of groups.
const GROUPS_MAX: usize = 1000;

/// A member of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Node {
    /// Its id in its Raft cluster.
    pub id: u64,
    /// Its address for other members.
    pub address: String,
    /// Its host for clients.
    pub host: String,
    /// Its port for clients; 0 if that is unknown.
    pub port: u16,
    /// It answers within its group.
    pub is_up: bool,
}

/// The condition of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// It serves its hash slots, and takes part in moves.
    Serving,
    /// It serves its hash slots, but a recovery is unfinished.
    Held,
    /// It serves nothing until a recovery.
    Restored,
    /// It does not answer.
    Silent,
}

/// A group, as of its last report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Group {
    /// The group.
    pub id: GroupId,
    /// The id of its Raft cluster.
    pub cluster: u128,
    /// Its condition.
    pub standing: Standing,
    /// A digest of its users.
    pub users: u64,
    /// Its members, the leader first.
    pub nodes: Vec<Node>,
}

/// The knowledge that groups share.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Known {
    /// The owners of all hash slots.
    pub map: Map,
    /// The other groups, by id.
    pub groups: Vec<Group>,
    /// The groups that have left, by id. They stay listed, so that no old report brings them back.
    pub removed: Vec<GroupId>,
}

/// A group's account of itself. The fields without a comment are those of [`State`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "`State` explains them")]
pub struct Report {
    pub origin: u64,
    pub generation: u64,
    /// The group that reports.
    pub own: Group,
    /// It has no keys.
    pub is_empty: bool,
    /// The groups that do not answer it. They may have new addresses.
    pub silent: Vec<GroupId>,
    pub last_epoch: u64,
    pub outgoing: Option<Outgoing>,
    pub incoming: Option<Incoming>,
    /// `None` if the group that has asked knows the same.
    pub known: Option<Known>,
}

impl Report {
    /// Returns whether the group could join others.
    #[must_use]
    pub fn can_join(&self) -> bool {
        self.origin == 0 && self.is_empty
    }
}

impl Known {
    /// Finds one of the other groups.
    #[must_use]
    pub fn group(&self, id: GroupId) -> Option<&Group> {
        self.groups.iter().find(|group| group.id == id)
    }

    /// Adds a group, unless it is known or has left.
    pub(crate) fn add(&mut self, group: &Group) {
        if let Err(at) = self.groups.binary_search_by_key(&group.id, |known| known.id)
            && !self.removed.contains(&group.id)
        {
            self.groups.insert(at, group.clone());
        }
    }

    pub(crate) fn remove(&mut self, id: GroupId) {
        if let Err(at) = self.removed.binary_search(&id) {
            self.removed.insert(at, id);
            self.groups.retain(|group| group.id != id);
        }
    }
}

impl State {
    /// A number that is equal on groups which know the same owners and groups.
    #[must_use]
    pub fn digest(&self) -> u64 {
        let mut ids = Vec::from_iter(self.known.groups.iter().map(|group| group.id));
        ids.extend((!self.is_removed()).then_some(self.id));
        ids.sort_unstable();
        let parts =
            [Wire::encode(&self.known.map), Wire::encode(&ids), Wire::encode(&self.known.removed)];
        xxhash_rust::xxh3::xxh3_64(&parts.concat())
    }

    /// This group, as the others list it.
    #[must_use]
    pub fn own(&self, cx: &Context) -> Group {
        let (cluster, users, nodes) = (cx.cluster, cx.users, cx.nodes.clone());
        Group { id: self.id, cluster, standing: self.standing(cluster), users, nodes }
    }

    pub(crate) fn report(&self, cx: &Context, digest: Option<u64>) -> Report {
        let silent = self.known.groups.iter().filter(|group| group.standing == Standing::Silent);
        Report {
            silent: silent.map(|group| group.id).collect(),
            origin: self.origin,
            generation: self.generation,
            own: self.own(cx),
            is_empty: cx.is_empty,
            last_epoch: self.last_epoch,
            outgoing: self.outgoing.clone(),
            incoming: self.incoming.clone(),
            known: digest.is_none_or(|it| it != self.digest()).then(|| self.known.clone()),
        }
    }

    pub(crate) fn found(&mut self, cluster: u128) -> Result<(), Refusal> {
        if self.is_removed() {
            return Err(Refusal::Removed(self.id));
        } else if self.known.groups.len() + 1 >= GROUPS_MAX {
            return Err(Refusal::TooManyGroups(GROUPS_MAX));
        } else if self.origin == 0 {
            self.origin = number_of(cluster);
        }
        Ok(())
    }

    pub(crate) fn join(&mut self, report: &Report, cx: &Context) -> Result<(), Refusal> {
        match &report.known {
            _ if self.is_removed() => Err(Refusal::Removed(self.id)),
            _ if report.origin == 0 => Err(Refusal::Stranger),
            _ if report.origin == self.origin => Ok(()),
            Some(_) if self.origin == 0 && !cx.is_empty => Err(Refusal::NotEmpty),
            Some(known) if self.origin == 0 => {
                (self.origin, self.generation) = (report.origin, report.generation);
                (self.id, self.known) = (GroupId(number_of(cx.cluster)), known.clone());
                self.known.add(&report.own);
                // The parts of its former keys may still wait for the sweeper.
                self.disown_other_rows();
                Ok(())
            }
            _ => Err(Refusal::Stranger),
        }
    }

    /// A group that has lost its files, or was restored to a time before it met others, takes itself for the owner of all
    /// hash slots. It learns who it is, and awaits a recovery.
    pub(crate) fn claim(
        &mut self,
        id: GroupId,
        report: &Report,
        cx: &Context,
    ) -> Result<(), Refusal> {
        let is_restored = self.standing(cx.cluster) == Standing::Restored;
        // The first group may be restored at the addresses of another.
        let may_be_first = is_restored && id != GroupId::FIRST && !cx.is_empty;
        if self.origin != 0 || report.origin == 0 || report.own.id == id || may_be_first {
            return Err(Refusal::Stranger);
        } else if self.is_held {
            return Err(Refusal::Held);
        }
        let is_new = !is_restored && self.generation == 0;
        if is_new || id != GroupId::FIRST {
            self.known.map = Map::build([0], |_| Owner { epoch: 0, group: GroupId::NONE });
        }
        (self.origin, self.id, self.cluster) = (report.origin, id, None);
        self.known.add(&report.own);
        Ok(())
    }

    pub(crate) fn leave(&mut self) -> Result<(), Refusal> {
        match self.owned().len() {
            _ if self.outgoing.is_some() || self.incoming.is_some() => return Err(Refusal::Busy),
            0 => self.known.remove(self.id),
            count => return Err(Refusal::OwnsHashSlots(count)),
        }
        Ok(())
    }

    pub(crate) fn note_silence(&mut self, id: GroupId) {
        let groups = self.known.groups.iter_mut();
        groups.filter(|group| group.id == id).for_each(|group| group.standing = Standing::Silent);
        let is_source = self.incoming.as_ref().is_some_and(|it| it.id.source == id);
        if is_source && mutants::active("target_times_out") {
            self.drop_incoming();
        }
    }

    pub(crate) fn hear(&mut self, report: &Report, cluster: u128) -> Result<(), Refusal> {
        let other = &report.own;
        if report.origin == 0 || report.origin != self.origin || other.id == self.id {
            return Err(Refusal::Stranger);
        }
        let groups = self.known.groups.iter_mut();
        groups.filter(|group| group.id == other.id).for_each(|group| group.clone_from(other));
        if self.standing(cluster) == Standing::Restored {
            // Its recovery must not leave out a group that came after its backup.
            self.known.add(other);
        } else if self.is_outdated_by(report) {
            self.cluster = None;
        }
        let both_serve = [self.standing(cluster), other.standing] == [Standing::Serving; 2];
        if !both_serve || report.generation < self.generation {
            return Ok(());
        }
        self.known.add(other);
        let has_ended = |it: &Incoming| {
            it.id.source == other.id
                && it.id.epoch <= report.last_epoch
                && report.outgoing.as_ref().is_none_or(|outgoing| outgoing.id != it.id)
        };
        if self.incoming.as_ref().is_some_and(has_ended) {
            self.drop_incoming();
        }
        report.known.iter().for_each(|known| self.learn(known));
        Ok(())
    }

    /// Returns whether a recovery has left this group out, or the report shows a move that this group's log lacks. Unlike a
    /// hint, that counts also while one of the two groups awaits a recovery.
    fn is_outdated_by(&self, report: &Report) -> bool {
        let (own, id) = (&self.known.map, self.id);
        let has_lost = |Known { map, .. }: &Known| {
            hash_slot::pieces(own.starts().chain(map.starts())).into_iter().any(|(at, _)| {
                let (known, heard) = (own.owner(at), map.owner(at));
                known.group == id && heard.group != id && heard.epoch > known.epoch
            })
        };
        // This group would use the epoch again, and the target would mix the chunks of two moves.
        let is_requested = self.outgoing.as_ref().is_some_and(|it| it.stage == Stage::Requested);
        let begun = self.last_epoch.saturating_sub(is_requested.into());
        // A target that a recovery still holds reports the move that this recovery ends.
        let is_forgotten = |it: &Incoming| {
            it.id.source == id && it.id.epoch > begun && it.id.generation >= self.generation
        };
        let is_current = report.generation >= self.generation;
        report.generation > self.generation && report.own.standing == Standing::Serving
            // A hold raises the generation of old files too, but leaves their map as it is.
            || (is_current || self.is_held) && report.known.iter().any(has_lost)
            || is_current && report.incoming.iter().any(is_forgotten)
    }

    /// Returns whether a group needs this one's report, because it has lost track of this one or was restored without it.
    #[must_use]
    pub fn must_tell(&self, cluster: u128, report: &Report) -> bool {
        let has_forgotten = |known: &Known| known.group(self.id).is_none() && !self.is_removed();
        // A restored copy must not displace its original, which may only be silent. A recovery compares the two.
        report.silent.contains(&self.id) && self.standing(cluster) != Standing::Restored
            || report.own.standing == Standing::Restored && report.known.iter().any(has_forgotten)
    }

    /// Returns whether to send [`Claim`](crate::Step::Claim) to a group that answers at the addresses of a known one. A restored group may
    /// know addresses that were reused since, so it stops no group that serves keys.
    #[must_use]
    pub fn may_claim(&self, cluster: u128, report: &Report) -> bool {
        let serves_keys = !report.is_empty && report.own.standing != Standing::Restored;
        report.origin == 0 && !(serves_keys && self.standing(cluster) == Standing::Restored)
    }

    /// Takes the newer hints. One that contradicts this group's own log shows that the group runs on old copies of its files.
    fn learn(&mut self, other: &Known) {
        let (own, id) = (&self.known.map, self.id);
        let starts = || own.starts().chain(other.map.starts());
        let received = self.incoming.as_ref().filter(|it| it.is_complete);
        let is_expected = |epoch| received.is_some_and(|it| it.id.epoch == epoch);
        let is_outdated = hash_slot::pieces(starts()).into_iter().any(|(at, _)| {
            let (known, heard) = (own.owner(at), other.map.owner(at));
            heard.epoch > known.epoch
                && (known.group == id || heard.group == id && !is_expected(heard.epoch))
        });
        if is_outdated || other.removed.contains(&id) && !self.is_removed() {
            self.cluster = None;
            return;
        }
        self.known.map = Map::build(starts(), |(at, _)| {
            let (known, heard) = (own.owner(at), other.map.owner(at));
            if heard.epoch > known.epoch && heard.group != id { heard } else { known }
        });
        other.removed.iter().for_each(|removed| self.known.remove(*removed));
        other.groups.iter().filter(|it| it.id != id).for_each(|group| self.known.add(group));
        self.end_moves_of_removed();
    }

    /// A group leaves only without a move, and answers no step afterwards. So it has aborted any move from it, and has taken
    /// the hash slots that were given to it.
    fn end_moves_of_removed(&mut self) {
        if self.incoming.as_ref().is_some_and(|it| self.known.removed.contains(&it.id.source)) {
            self.drop_incoming();
        }
        let removed = &self.known.removed;
        let is_taken =
            |it: &mut Outgoing| it.stage == Stage::Given && removed.contains(&it.id.target);
        if let Some(outgoing @ Outgoing { changed_ms, .. }) = self.outgoing.take_if(is_taken) {
            self.set_strays(self.strays.union(&outgoing.hash_slots));
            self.remember(outgoing, Ending::Success, "", changed_ms);
        }
    }
}

/// A number above [`GroupId::FIRST`], from the random id of a Raft cluster.
fn number_of(cluster: u128) -> u64 {
    (cluster as u64).max(GroupId::FIRST.0 + 1)
}
