//! The work of leaders and operators, in the order in which the server does it. An actor keeps no state over a crash. It may
//! also go on after its work has passed to a successor, as on a deposed leader.

use crate::world::{SLOTS, Shared, ask};
use slotcask_groups::{
    Answer, Ending, GroupId, HashSlots, Outgoing, Refusal, Report, Row, Stage, State, Step, Table,
    hash_slot, recovery,
};
use std::collections::BTreeMap;

/// A member of a group.
#[derive(Clone)]
pub struct Member {
    pub world: Shared,
    pub site: usize,
    pub cluster: u128,
}

fn row(slot: u16, value: Option<u64>) -> Row {
    let value = value.map(|value| value.to_le_bytes().to_vec());
    Row { table: Table::Keys, key: vec![slot as u8], value, expires_ms: None }
}

fn done(answer: Option<Answer>) -> Option<Option<Box<Report>>> {
    if let Some(Answer::Done { report }) = answer { Some(report) } else { None }
}

impl Member {
    fn state(&self) -> State {
        self.world.borrow().sites[self.site].store.state.clone()
    }

    fn has_chance(&self, one_in: u8) -> bool {
        self.world.borrow_mut().rng.u8(..one_in) == 0
    }

    async fn own(&self, step: Step, rows: Vec<Row>) -> Option<()> {
        done(ask(&self.world, (self.site, Some(self.cluster)), step, rows).await).map(drop)
    }

    async fn other(
        &self,
        group: GroupId,
        step: Step,
        rows: Vec<Row>,
    ) -> Option<Option<Box<Report>>> {
        let is_cut_off = self.world.borrow().sites[self.site].is_cut_off;
        let site = self.world.borrow().site_of(group).filter(|_| !is_cut_off)?;
        done(ask(&self.world, (site, None), step, rows).await)
    }

    /// An operator asks to move some hash slots of this group, or to remove it if it has none. A running move may be cancelled.
    pub async fn request(self) -> Option<()> {
        let (state, last) = (self.state(), hash_slot::COUNT - 1);
        if let Some(outgoing) = state.outgoing.as_ref().filter(|_| self.has_chance(8)) {
            let (epoch, ending) = (outgoing.id.epoch, Ending::Cancelled);
            return self.own(Step::End { epoch, ending, reason: String::new() }, Vec::new()).await;
        }
        let owned = state.owned();
        if owned.is_empty() && self.has_chance(24) {
            return self.own(Step::Leave { cluster: self.cluster }, Vec::new()).await;
        }
        let slots = (0..SLOTS).filter(|slot| owned.contains(*slot) && !self.has_chance(3));
        let ranges = slots.map(|slot| (slot, if slot + 1 == SLOTS { last } else { slot }));
        let hash_slots = HashSlots::new(ranges).filter(|it| !it.is_empty())?;
        let target = self.world.borrow_mut().rng.choice(&state.known.groups)?.id;
        self.own(Step::Move { target, hash_slots }, Vec::new()).await
    }

    /// The next job of a leader.
    pub async fn lead(self) -> Option<()> {
        let state = {
            let site = &self.world.borrow().sites[self.site];
            Some(self.state()).filter(|state| site.members[site.leader].trusts(state))?
        };
        match state.outgoing.clone() {
            Some(outgoing) if outgoing.stage == Stage::Given => self.hand_over(outgoing).await,
            Some(outgoing) => {
                if outgoing.stage != Stage::Requested || self.copy(&outgoing).await.is_none() {
                    let (epoch, ending) = (outgoing.id.epoch, Ending::Failed);
                    self.own(Step::End { epoch, ending, reason: String::new() }, Vec::new())
                        .await?;
                }
                Some(())
            }
            None if state.strays.is_empty() => None,
            None => {
                let strays = (0..SLOTS).filter(|slot| state.strays.contains(*slot));
                let (version, rows) = (state.strays_version, strays.map(|it| row(it, None)));
                self.own(Step::Purge { version, is_last: false }, rows.collect()).await?;
                self.own(Step::Purge { version, is_last: true }, Vec::new()).await
            }
        }
    }

    async fn copy(&self, Outgoing { id, hash_slots, .. }: &Outgoing) -> Option<()> {
        let advance = |stage| self.own(Step::Advance { epoch: id.epoch, stage }, Vec::new());
        advance(Stage::Copying).await?;
        let now_ms = self.world.borrow().now_ms;
        let begin = Step::Begin { id: *id, hash_slots: hash_slots.clone(), now_ms };
        self.other(id.target, begin, Vec::new()).await?;
        let (mut sent, passes) = (BTreeMap::new(), self.world.borrow_mut().rng.u64(..3));
        for number in 0..=passes {
            let is_last = number == passes;
            if is_last {
                advance(Stage::Closing).await?;
                advance(Stage::Frozen).await?;
            }
            let rows = self.world.borrow().sites[self.site].store.rows.clone();
            let changed =
                (0..SLOTS).filter(|at| hash_slots.contains(*at) && sent.get(at) != rows.get(at));
            let changed = changed.map(|at| row(at, rows.get(&at).copied())).collect();
            self.other(id.target, Step::Chunk { id: *id, number, is_last }, changed).await?;
            sent = rows;
        }
        advance(Stage::Given).await
    }

    async fn hand_over(&self, Outgoing { id, hash_slots, changed_ms, .. }: Outgoing) -> Option<()> {
        self.other(id.target, Step::Take { id, hash_slots, given_ms: changed_ms }, Vec::new())
            .await?;
        let end = Step::End { epoch: id.epoch, ending: Ending::Success, reason: String::new() };
        self.own(end, Vec::new()).await
    }

    /// Asks a random other group for its report.
    pub async fn poll(self) -> Option<()> {
        let state = self.state();
        let group = self.world.borrow_mut().rng.choice(&state.known.groups)?.id;
        self.poll_group(group).await
    }

    /// Asks a group for its report, if this one knows it.
    pub async fn poll_group(self, group: GroupId) -> Option<()> {
        let state = self.state();
        state.known.group(group)?;
        let look = || Step::Look { digest: Some(state.digest()) };
        let own = async || {
            done(ask(&self.world, (self.site, Some(self.cluster)), look(), Vec::new()).await)?
        };
        let report = self.other(group, look(), Vec::new()).await.flatten();
        let is_it = |it: &Report| (it.origin, it.own.id) == (state.origin, group);
        match &report {
            Some(it) if is_it(it) && state.must_tell(self.cluster, it) => {
                self.other(group, Step::Hear { report: own().await? }, Vec::new()).await;
            }
            Some(it) if state.may_claim(self.cluster, it) => {
                let claim =
                    Step::Claim { cluster: it.own.cluster, id: group, report: own().await? };
                self.other(group, claim, Vec::new()).await;
            }
            _ => {}
        }
        let is_healed = self.world.borrow().is_healed;
        let Some(report) = report.filter(|it| is_it(it) && (is_healed || !self.has_chance(6)))
        else {
            return self.own(Step::Silence { group }, Vec::new()).await;
        };
        self.own(Step::Hear { report: report.clone() }, Vec::new()).await?;
        let site = &mut self.world.borrow_mut().sites[self.site];
        site.members[site.leader].doubt.note(&site.store.state, &report, site.listened_ms);
        Some(())
    }

    /// An operator recovers all groups, and accepts the loss of rows. Removed groups are stopped first.
    pub async fn recover(self) -> Option<()> {
        let world = &self.world;
        let (mut reports, mut sites, mut lost) = (Vec::new(), Vec::new(), Vec::new());
        for site in 0..3 {
            if world.borrow().sites[site].is_lost {
                lost.push(world.borrow().sites[site].id);
                continue;
            }
            let look = Step::Look { digest: None };
            reports.push(*done(ask(world, (site, None), look, Vec::new()).await)??);
            sites.push(site);
        }
        if let Err(Refusal::Removed(id)) = recovery::missing(&reports, &lost) {
            let site = world.borrow().site_of(id)?;
            world.borrow_mut().restore(site, true);
            return None;
        }
        recovery::missing(&reports, &lost).ok()?;
        let generation = recovery::generation(&reports, world.borrow().now_ms);
        for (site, report) in sites.iter().zip(&mut reports) {
            let hold = Step::Hold { cluster: report.own.cluster, generation };
            *report = *done(ask(world, (*site, None), hold, Vec::new()).await)??;
        }
        let plan = recovery::plan(&reports, &lost, generation).ok()?;
        for (site, report) in sites.iter().zip(&reports) {
            let (cluster, origin, known) = (report.own.cluster, plan.origin, plan.known.clone());
            let resume = Step::Resume { cluster, generation, origin, known };
            done(ask(world, (*site, None), resume, Vec::new()).await)?;
        }
        Some(())
    }
}
