//! Three groups, and a network that loses, delays and repeats all requests and answers. A group commits one request at a time.

use fastrand::Rng;
use slotcask_groups::{
    Access, Answer, Context, Outcome, Report, Request, Row, Stage, State, Step, Use,
};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::Poll;

/// The hash slots with a row. The last one stands for all higher ones too.
pub const SLOTS: u16 = 4;

/// The store of a group.
#[derive(Clone)]
pub struct Store {
    pub state: State,
    pub rows: BTreeMap<u16, u64>,
}

pub struct Site {
    pub cluster: u128,
    pub store: Store,
    /// Earlier stores, to which the group can be restored.
    pub archive: Vec<Store>,
    pub is_lost: bool,
}

/// The last acknowledged write to a hash slot.
#[derive(Clone, Default)]
pub struct Truth {
    value: Option<u64>,
    /// The sites that have the duty to keep it: the owner, or both sides of a decided move.
    keepers: Vec<usize>,
    /// A keeper was restored or lost, so the next owner may have an earlier value.
    may_be_lost: bool,
}

struct Message {
    number: u64,
    site: usize,
    /// The Raft cluster of a member that asks its own leader.
    cluster: Option<u128>,
    bytes: Vec<u8>,
}

pub struct World {
    pub rng: Rng,
    pub now_ms: u64,
    pub sites: Vec<Site>,
    /// Messages are delivered at once and in order.
    pub is_healed: bool,
    pub moves: u64,
    truths: Vec<Truth>,
    numbers: u64,
    flying: Vec<Message>,
    /// Copies of delivered messages, which may come at any later time.
    late: Vec<Message>,
    answers: BTreeMap<u64, Vec<u8>>,
}

pub type Shared = Rc<RefCell<World>>;

pub fn row_slot(row: &Row) -> u16 {
    row.key[0].into()
}

impl World {
    pub fn new(seed: u64) -> Self {
        let site = |cluster| {
            let store = Store { state: State::first(Some(cluster)), rows: BTreeMap::new() };
            Site { cluster, store, archive: Vec::new(), is_lost: false }
        };
        let mut world = Self {
            rng: Rng::with_seed(seed),
            now_ms: 1_000_000,
            sites: (10..13).map(site).collect(),
            is_healed: false,
            moves: 0,
            truths: vec![Truth::default(); SLOTS.into()],
            numbers: 100,
            flying: Vec::new(),
            late: Vec::new(),
            answers: BTreeMap::new(),
        };
        // The first group can return to a time before it had any state.
        world.sites[0].archive.push(Store { state: State::first(None), rows: BTreeMap::new() });
        for at in 1..3 {
            let report = world.report(0, Step::Found { cluster: 10 });
            let report = world.report(at, Step::Join { cluster: 10 + at as u128, report });
            for other in 0..at {
                let step = Step::Hear { report: report.clone() };
                world.commit(other, &Request { step, rows: Vec::new() });
            }
        }
        (0..3).for_each(|at| world.archive(at));
        world
    }

    fn report(&mut self, at: usize, step: Step) -> Box<Report> {
        match self.commit(at, &Request { step, rows: Vec::new() }) {
            Answer::Done { report: Some(report) } => report,
            other => panic!("{other:?}"),
        }
    }

    fn commit(&mut self, at: usize, request: &Request) -> Answer {
        let Site { cluster, store, .. } = &mut self.sites[at];
        let (cluster, now_ms, is_empty) = (*cluster, self.now_ms, store.rows.is_empty());
        let context = Context { cluster, now_ms, is_empty, ..Context::default() };
        let (outcome, next) = match store.state.apply(&request.step, &context) {
            Ok(applied) => applied,
            Err(why) if why.is_temporary() => return Answer::Later { reason: why.to_string() },
            Err(why) => return Answer::Refused { reason: why.to_string() },
        };
        let has_changed = next.is_some();
        if let Some(next) = next {
            store.state = State::decode(&next.encode()).unwrap();
        }
        for row in request.rows.iter().filter(|_| outcome == Outcome::Rows) {
            match &row.value {
                Some(it) => {
                    store.rows.insert(row_slot(row), u64::from_le_bytes(it[..].try_into().unwrap()))
                }
                None => store.rows.remove(&row_slot(row)),
            };
        }
        if has_changed && matches!(request.step, Step::Advance { stage: Stage::Given, .. }) {
            let outgoing = store.state.outgoing.clone().unwrap();
            let target = self.site_of(outgoing.id.target).unwrap();
            for slot in (0..SLOTS).filter(|slot| outgoing.hash_slots.contains(*slot)) {
                let truth = &mut self.truths[usize::from(slot)];
                truth.keepers = vec![at, target];
                // The source cannot know that its target was restored after the last chunk.
                let Site { cluster, store, is_lost, .. } = &self.sites[target];
                truth.may_be_lost |= *is_lost || store.state.cluster != Some(*cluster);
            }
            self.moves += 1;
        }
        Answer::Done { report: if let Outcome::Report(it) = outcome { Some(it) } else { None } }
    }

    pub fn site_of(&self, group: slotcask_groups::GroupId) -> Option<usize> {
        self.sites.iter().position(|site| site.store.state.id == group)
    }

    pub fn archive(&mut self, at: usize) {
        let store = self.sites[at].store.clone();
        self.sites[at].archive.push(store);
    }

    /// Restores a group to a random earlier time, or loses it for good.
    pub fn restore(&mut self, at: usize, is_lost: bool) {
        self.numbers += 1;
        let site = &mut self.sites[at];
        site.store = self.rng.choice(&site.archive).unwrap().clone();
        (site.cluster, site.is_lost) = (self.numbers.into(), is_lost);
        self.truths.iter_mut().for_each(|truth| truth.may_be_lost |= truth.keepers.contains(&at));
    }

    pub fn access(&self, at: usize, slot: u16, wanted: Use) -> Access {
        let site = &self.sites[at];
        if site.is_lost {
            Access::Down
        } else {
            site.store.state.access(site.cluster, slot, wanted)
        }
    }

    /// A client puts or deletes a row on a random group.
    pub fn write(&mut self) {
        let (at, slot) = (self.rng.usize(..3), self.rng.u16(..SLOTS));
        if self.access(at, slot, Use::Write) == Access::Here {
            self.numbers += 1;
            let (value, rows) =
                ((self.rng.u8(..4) > 0).then_some(self.numbers), &mut self.sites[at].store.rows);
            rows.remove(&slot);
            rows.extend(value.map(|value| (slot, value)));
            self.truths[usize::from(slot)].value = value;
        }
    }

    /// Reads each hash slot from all groups. Returns whether each has an owner.
    pub fn check(&mut self) -> bool {
        let mut are_owned = true;
        for slot in 0..SLOTS {
            let serves = |at: &usize| self.access(*at, slot, Use::Read) == Access::Here;
            let owners = Vec::from_iter((0..3).filter(serves));
            assert!(owners.len() <= 1, "two owners of {slot}: {owners:?}");
            let Some(&owner) = owners.first() else {
                are_owned = false;
                continue;
            };
            let found = self.sites[owner].store.rows.get(&slot).copied();
            let truth = &mut self.truths[usize::from(slot)];
            assert!(truth.may_be_lost || found == truth.value, "a lost write in {slot} on {owner}");
            *truth = Truth { value: found, keepers: owners, may_be_lost: false };
        }
        are_owned
    }

    /// Delivers one message, or loses it.
    pub fn deliver(&mut self) {
        let is_late = !self.is_healed && self.rng.u8(..4) == 0;
        let pool = if is_late { &mut self.late } else { &mut self.flying };
        if pool.is_empty() {
            return;
        }
        // Recent messages are more likely, or few late ones would meet the move after their own.
        let oldest = if self.rng.bool() { pool.len().saturating_sub(24) } else { 0 };
        let message =
            pool.remove(if self.is_healed { 0 } else { self.rng.usize(oldest..pool.len()) });
        let site = &self.sites[message.site];
        let arrives = !site.is_lost && message.cluster.is_none_or(|it| it == site.cluster);
        if arrives && (self.is_healed || self.rng.u8(..10) > 0) {
            let answer = self.commit(message.site, &Request::decode(&message.bytes).unwrap());
            if self.is_healed || self.rng.u8(..10) > 0 {
                self.answers.insert(message.number, answer.encode());
            }
        }
        if self.rng.u8(..4) > 0 {
            self.late.push(message);
        }
    }

    pub fn is_quiet(&self) -> bool {
        self.flying.is_empty()
    }
}

/// Sends a request until an answer comes, or gives up. With `cluster`, only that Raft cluster can get it.
pub async fn ask(
    world: &Shared,
    (site, cluster): (usize, Option<u128>),
    step: Step,
    rows: Vec<Row>,
) -> Option<Answer> {
    let (bytes, mut polls) = (Request { step, rows }.encode(), 0);
    let number = {
        let mut world = world.borrow_mut();
        world.numbers += 1;
        world.numbers
    };
    poll_fn(|_| {
        let mut world = world.borrow_mut();
        if let Some(answer) = world.answers.remove(&number) {
            return Poll::Ready(Some(Answer::decode(&answer).unwrap()));
        }
        if polls % 4 == 0 {
            world.flying.push(Message { number, site, cluster, bytes: bytes.clone() });
        }
        polls += 1;
        if polls > 20 { Poll::Ready(None) } else { Poll::Pending }
    })
    .await
}
