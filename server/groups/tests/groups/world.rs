//! Three groups, and a network that loses, delays and repeats all requests and answers. A group commits one request at a time.

use crate::members::Process;
use fastrand::Rng;
use slotcask_groups::{
    Access, Answer, Context, GroupId, Outcome, Report, Request, Row, Stage, State, Step, Use,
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
    /// The group that the others expect at these addresses.
    pub id: GroupId,
    pub cluster: u128,
    pub store: Store,
    /// Earlier stores, to which the group can be restored.
    pub archive: Vec<Store>,
    pub is_lost: bool,
    pub members: [Process; 3],
    pub leader: usize,
    /// The member that is cut off from the other two.
    pub alone: Option<usize>,
    /// No other group reaches this one.
    pub is_cut_off: bool,
    /// It has not been cut off all the time since all its members have started.
    pub was_reachable: bool,
    /// Its members have `--redis-cluster-join`.
    pub joins: bool,
    /// The clock of its members' doubts.
    pub listened_ms: u64,
    /// It has started on old files, and still doubts.
    pub has_old_files: bool,
    was_rolled_back: bool,
}

impl Site {
    /// Returns whether it has started on empty directories, and does not know its id.
    pub fn is_blank(&self) -> bool {
        self.store.state.version == 0 && self.store.state.cluster == Some(self.cluster)
    }
}

/// Shows that the faults have left something to check.
#[derive(Debug, Default)]
pub struct Counts {
    pub moves: u64,
    pub empty_starts: u64,
    pub old_starts: u64,
    /// Answers of members that were cut off.
    pub lone_reads: u64,
}

/// The last acknowledged write to a hash slot.
#[derive(Clone, Default)]
pub struct Truth {
    value: Option<u64>,
    /// The sites that have the duty to keep it: the owner, or both sides of a decided move.
    keepers: Vec<usize>,
    /// A keeper was restored or lost, so the next owner may have an earlier value.
    may_be_lost: bool,
    /// The earlier values, each with the time of its replacement.
    earlier: Vec<(u64, Option<u64>)>,
}

impl Truth {
    pub fn set(&mut self, value: Option<u64>, now_ms: u64) {
        if value != self.value {
            self.earlier.push((now_ms, std::mem::replace(&mut self.value, value)));
        }
    }

    /// Returns whether the hash slot has had a value at any time after `since_ms`.
    pub fn had_since(&self, value: Option<u64>, since_ms: u64) -> bool {
        let mut recent = self.earlier.iter().rev().take_while(|it| it.0 > since_ms);
        value == self.value || recent.any(|it| it.1 == value)
    }
}

pub struct Message {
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
    pub counts: Counts,
    pub truths: Vec<Truth>,
    pub numbers: u64,
    pub flying: Vec<Message>,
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
        let mut rng = Rng::with_seed(seed);
        let site = |cluster| {
            let store = Store { state: State::first(Some(cluster)), rows: BTreeMap::new() };
            Site {
                id: GroupId::FIRST,
                cluster,
                store,
                archive: Vec::new(),
                is_lost: false,
                members: [(); 3].map(|()| Process::trusting()),
                leader: 0,
                alone: None,
                is_cut_off: false,
                was_reachable: true,
                joins: rng.bool(),
                listened_ms: 0,
                has_old_files: false,
                was_rolled_back: false,
            }
        };
        let mut world = Self {
            sites: (10..13).map(site).collect(),
            rng,
            now_ms: 1_000_000,
            is_healed: false,
            counts: Counts::default(),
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
            world.sites[at].id = report.own.id;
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

    pub fn commit(&mut self, at: usize, request: &Request) -> Answer {
        let Site { cluster, store, members, leader, .. } = &mut self.sites[at];
        let (cluster, now_ms, is_empty) = (*cluster, self.now_ms, store.rows.is_empty());
        let context = Context { cluster, now_ms, is_empty, ..Context::default() };
        let admitted = match members[*leader].trusts(&store.state) {
            true => Ok(()),
            false => members[*leader].doubt.admit(&store.state, &request.step, cluster),
        };
        let (outcome, next) =
            match admitted.and_then(|()| store.state.apply(&request.step, &context)) {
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
                let Site { cluster, store, is_lost, was_rolled_back, .. } = &self.sites[target];
                let has_all = store
                    .state
                    .incoming
                    .as_ref()
                    .is_some_and(|it| it.id == outgoing.id && it.is_complete);
                truth.may_be_lost |= *is_lost || store.state.cluster != Some(*cluster);
                truth.may_be_lost |=
                    !has_all && (*was_rolled_back || self.sites[target].is_blank());
            }
            self.counts.moves += 1;
        }
        Answer::Done { report: if let Outcome::Report(it) = outcome { Some(it) } else { None } }
    }

    pub fn site_of(&self, group: GroupId) -> Option<usize> {
        self.sites.iter().position(|site| site.id == group)
    }

    pub fn archive(&mut self, at: usize) {
        let store = self.sites[at].store.clone();
        self.sites[at].archive.extend(Some(store).filter(|it| it.state.version > 0));
    }

    /// Restores a group to a random earlier time, or loses it for good.
    pub fn restore(&mut self, at: usize, is_lost: bool) {
        self.numbers += 1;
        let site = &mut self.sites[at];
        site.store = self.rng.choice(&site.archive).unwrap().clone();
        (site.cluster, site.is_lost) = (self.numbers.into(), is_lost);
        self.lose_writes(at);
    }

    /// Starts all members of a group on empty directories, at their addresses.
    pub fn empty(&mut self, at: usize) {
        self.numbers += 1;
        let (site, cluster) = (&mut self.sites[at], self.numbers.into());
        site.cluster = cluster;
        site.store = Store { state: State::first(Some(cluster)), rows: BTreeMap::new() };
        self.lose_writes(at);
        self.counts.empty_starts += 1;
    }

    /// Starts all members of a group on old copies of their directories. That takes longer than any message lives.
    pub fn roll_back(&mut self, at: usize) {
        let site = &mut self.sites[at];
        let copies = site.archive.iter().filter(|it| it.state.cluster == Some(site.cluster));
        if let Some(copy) = self.rng.choice(Vec::from_iter(copies)) {
            site.store = copy.clone();
        }
        (site.has_old_files, site.was_rolled_back, site.is_lost) = (true, true, false);
        (self.flying, self.late) = (Vec::new(), Vec::new());
        self.lose_writes(at);
        self.counts.old_starts += 1;
    }

    pub fn lose_writes(&mut self, at: usize) {
        self.sites[at].restart_all();
        self.truths.iter_mut().for_each(|truth| truth.may_be_lost |= truth.keepers.contains(&at));
    }

    /// Returns whether another running group asks at the addresses of this one.
    pub fn is_known(&self, at: usize) -> bool {
        let knows = |it: &Site| it.store.state.known.group(self.sites[at].id).is_some();
        self.sites.iter().any(|it| knows(it) && !it.is_lost && !it.is_cut_off)
    }

    /// Reads each hash slot from all members. Returns whether each has an owner.
    pub fn check(&mut self) -> bool {
        let mut are_owned = true;
        for slot in 0..SLOTS {
            let serves = |at: &usize| {
                (0..3).any(|member| self.sites[*at].access(member, slot, Use::Read) == Access::Here)
            };
            let owners = Vec::from_iter((0..3).filter(serves));
            assert!(owners.len() <= 1, "two owners of {slot}: {owners:?}");
            let Some(&owner) = owners.first() else {
                are_owned = false;
                continue;
            };
            let found = self.sites[owner].store.rows.get(&slot).copied();
            let truth = &mut self.truths[usize::from(slot)];
            assert!(truth.may_be_lost || found == truth.value, "a lost write in {slot} on {owner}");
            truth.set(found, self.now_ms);
            (truth.keepers, truth.may_be_lost) = (owners, false);
        }
        self.check_lone_reads();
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
        let arrives =
            !site.is_lost && message.cluster.map_or(!site.is_cut_off, |it| it == site.cluster);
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
