//! The three members of each group: their starts, their doubts, and their answers to clients.
//!
//! Raft is assumed to work: a site has one committed store, and a member has a copy of some moment. Times are scaled, so that a
//! run has several of each wait. The server's rule for `READONLY` is repeated here, because it is no part of this crate.

use crate::world::{SLOTS, Site, Store, World};
use slotcask_format::mutants;
use slotcask_groups::{Access, Answer, Context, Doubt, Request, State, Step, Use};

pub const LISTEN_MS: u64 = 300;
/// After `READONLY`, a member reads alone until it has had no leader for this time.
const ALONE_MS: u64 = 300;

/// The running process of a member.
pub struct Process {
    pub doubt: Doubt,
    trusted_from: Option<u64>,
    /// Its store at the time of its last contact with the leader, if it has had one.
    copy: Option<(u64, Store)>,
}

impl Process {
    pub fn new(joins: bool, now_ms: u64) -> Self {
        let mut doubt = Doubt::new(LISTEN_MS, joins);
        doubt.listen_from(now_ms);
        Self { doubt, trusted_from: None, copy: None }
    }

    pub fn trusting() -> Self {
        Self { trusted_from: Some(0), ..Self::new(false, 0) }
    }

    pub fn trusts(&self, state: &State) -> bool {
        self.trusted_from.is_some_and(|version| version <= state.version)
    }

    fn access(&self, (state, cluster): (&State, u128), slot: u16, wanted: Use) -> Access {
        match state.access(cluster, slot, wanted) {
            Access::Here if !self.trusts(state) => Access::Wait,
            access => access,
        }
    }
}

impl Site {
    /// The verdict of a member that has all committed entries.
    pub fn access(&self, member: usize, slot: u16, wanted: Use) -> Access {
        if self.is_lost || self.alone == Some(member) {
            return Access::Down;
        }
        self.members[member].access((&self.store.state, self.cluster), slot, wanted)
    }

    pub fn restart(&mut self, member: usize) {
        self.members[member] = Process::new(self.joins, self.listened_ms);
    }

    pub fn restart_all(&mut self) {
        (0..3).for_each(|member| self.restart(member));
        self.was_reachable = !self.is_cut_off;
    }

    /// Cuts a member off, even the leader, and lets the last one return.
    pub fn isolate(&mut self, member: Option<usize>) {
        self.alone = member;
        if member == Some(self.leader) {
            self.leader = (self.leader + 1) % 3;
            self.members[self.leader].doubt.listen_from(self.listened_ms);
        }
    }
}

impl World {
    /// A member gets the leader's entries, and tries to end its doubt, in the order in which the server does it.
    pub fn tend(&mut self, at: usize, member: usize) {
        let site = &self.sites[at];
        if site.is_lost || site.alone == Some(member) {
            return;
        }
        let (cluster, now_ms, is_empty) =
            (site.cluster, site.listened_ms, site.store.rows.is_empty());
        let context = Context { cluster, now_ms, is_empty, ..Context::default() };
        let is_over = if member == site.leader {
            site.members[member].doubt.is_over(&site.store.state, &context)
        } else {
            let probe = Request { step: Step::PROBE, rows: Vec::new() };
            !matches!(self.commit(at, &probe), Answer::Later { .. })
        };
        let Site { members, store, has_old_files, .. } = &mut self.sites[at];
        members[member].copy = Some((self.now_ms, store.clone()));
        if is_over {
            members[member].trusted_from.get_or_insert(store.state.version);
            *has_old_files = false;
        }
    }

    /// A client puts or deletes a row on a random group. Any member passes that to its leader.
    pub fn write(&mut self) {
        let (at, slot) = (self.rng.usize(..3), self.rng.u16(..SLOTS));
        let site = &mut self.sites[at];
        if site.access(site.leader, slot, Use::Write) == Access::Here {
            self.numbers += 1;
            let value = (self.rng.u8(..4) > 0).then_some(self.numbers);
            site.store.rows.remove(&slot);
            site.store.rows.extend(value.map(|value| (slot, value)));
            self.truths[usize::from(slot)].set(value, self.now_ms);
        }
    }

    /// Sends `READONLY` and a read of each hash slot to all members. [`World::check`] covers those that ask their leader.
    pub fn check_lone_reads(&mut self) {
        for (at, site) in self.sites.iter().enumerate().filter(|(_, site)| !site.is_lost) {
            for (member, process) in site.members.iter().enumerate() {
                let Some((led_ms, copy)) = &process.copy else { continue };
                let is_alone = self.now_ms >= led_ms + ALONE_MS;
                if member == site.leader || is_alone && !mutants::active("lone_reads_never_end") {
                    continue;
                }
                for (slot, truth) in (0..SLOTS).zip(&self.truths) {
                    if process.access((&copy.state, site.cluster), slot, Use::Read) == Access::Here
                    {
                        let found = copy.rows.get(&slot).copied();
                        let is_recent = truth.had_since(found, self.now_ms - ALONE_MS);
                        assert!(is_recent, "a stale read of {slot} on member {member} of {at}");
                        self.counts.lone_reads += u64::from(site.alone == Some(member));
                    }
                }
            }
        }
    }
}
