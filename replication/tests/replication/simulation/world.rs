//! A simulated cluster of three nodes with two shards each. One node leads, the others follow, and faults are injected
//! at random.

use super::link::{Bug, Link, Time};
use super::net::Rng;
use slotcask_format::StoreId;
use slotcask_format::history::EpochKind;
use slotcask_format::schema::DdlAction;
use slotcask_replication::barrier::Barriers;
use slotcask_replication::memory::MemoryStore;
use slotcask_replication::reconnect::Reconnect;
use slotcask_replication::store::{FollowerStore, LeaderStore};
use std::collections::BTreeMap;

pub const SHARDS: u8 = 2;
const NODES: usize = 3;
const TABLE: u32 = 1;

struct Node {
    store: MemoryStore,
    barriers: Barriers,
    /// The node is paused until this time.
    paused_until: u64,
    rate: u64,
}

struct Follows {
    link: Option<Link>,
    reconnect: Reconnect,
    /// Time of the next connection attempt.
    at: u64,
}

/// Counts of events, to detect a run that tests nothing.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Counts {
    pub applied: u64,
    pub images: u64,
    pub resumed: u64,
    pub ended: u64,
    pub epochs: u64,
    pub promotions: u64,
    pub aside: usize,
    pub undone: usize,
}

pub struct World {
    rng: Rng,
    now: u64,
    nodes: Vec<Node>,
    leader: usize,
    links: BTreeMap<(usize, u8), Follows>,
    /// Digest of the leader's live records as of each sequence that ends a batch, by shard.
    truth: Vec<BTreeMap<u64, u64>>,
    catalogue: u64,
    bug: Option<Bug>,
    pub counts: Counts,
    /// Checksum of all events of the run.
    pub trace: u64,
}

impl World {
    pub fn new(seed: u64, bug: Option<Bug>) -> Self {
        let rng = Rng::new(seed);
        let nodes = (0..NODES).map(|number| {
            let id = [number as u8 + 1; 16];
            let store = match number {
                0 => MemoryStore::create(StoreId(*b"simulated-store!"), id, SHARDS),
                _ => MemoryStore::empty(id, 1),
            };
            if rng.one_in(2) {
                store.undo_ends();
            }
            let barriers = Barriers::new(0, std::iter::empty());
            Node { store, barriers, paused_until: 0, rate: 50 + rng.below(150) as u64 }
        });
        let nodes = nodes.collect();
        let mut world = Self {
            rng,
            now: 0,
            nodes,
            leader: 0,
            links: BTreeMap::new(),
            truth: vec![BTreeMap::new(); SHARDS.into()],
            catalogue: 0,
            bug,
            counts: Counts::default(),
            trace: 0,
        };
        (0..SHARDS).for_each(|shard| world.learn(shard));
        world.connect_all();
        world
    }

    fn leader(&self) -> &MemoryStore {
        &self.nodes[self.leader].store
    }

    /// Records the leader's current digest as the expected state of followers at this sequence.
    fn learn(&mut self, shard: u8) {
        let (end, digest) = (self.leader().held(shard).applied, self.leader().digest(shard));
        self.truth[usize::from(shard)].insert(end, digest);
    }

    /// Starts new sessions from all followers to the current leader.
    fn connect_all(&mut self) {
        self.links.clear();
        let leader = self.leader;
        for node in (0..NODES).filter(|node| *node != leader) {
            for shard in 0..SHARDS {
                let follows = Follows { link: None, reconnect: Reconnect::default(), at: self.now };
                self.links.insert((node, shard), follows);
            }
            self.start(node);
        }
    }

    /// Simulates the start of a node's process: rebuilds its barriers from its store.
    fn start(&mut self, node: usize) {
        let store = &self.nodes[node].store;
        if FollowerStore::identity(store).is_some() {
            let catalogues = (0..SHARDS).map(|shard| store.held(shard).catalogue);
            let barriers = Barriers::new(FollowerStore::history(store).last(), catalogues);
            self.nodes[node].barriers = barriers;
        }
    }

    /// Runs one step of one side of a random session.
    pub fn step(&mut self) {
        self.now += self.rng.below(4_000) as u64;
        let at = self.rng.below(self.links.len());
        let (node, shard) = *self.links.keys().nth(at).expect("counted");
        let side = if self.rng.one_in(2) { self.leader } else { node };
        self.trace = self.trace.rotate_left(5) ^ self.now ^ (at as u64) << 32;
        if self.nodes[side].paused_until > self.now {
            return;
        }
        let time = Time { now: self.now, rate: self.nodes[side].rate };
        let (leading, rng) = (self.leader, &self.rng);
        let follows = self.links.get_mut(&(node, shard)).expect("found");
        let Some(link) = &mut follows.link else {
            if follows.at <= self.now {
                follows.link = Some(Link::new(shard, time, self.bug));
            }
            return;
        };
        if side == leading {
            let before = link.resumed;
            link.poll_leader(rng, time, &self.nodes[leading].store);
            self.counts.resumed += link.resumed - before;
            return;
        }
        let Node { store, barriers, .. } = &mut self.nodes[node];
        let before = (store.held(shard).applied, LeaderStoreOf(store).oldest(shard));
        let undone = store.undone();
        let ended = link.poll_follower(rng, time, store, barriers);
        if store.undone() > undone {
            self.counts.undone += 1;
            return self.restart_sessions(node);
        }
        let after = (store.held(shard).applied, LeaderStoreOf(store).oldest(shard));
        if let Some((healthy, end)) = ended {
            barriers.leave(shard);
            assert!(end.may_retry(), "node {node}, shard {shard}: {end:?}");
            follows.at = self.now + follows.reconnect.wait(healthy, 0).as_micros() as u64;
            follows.link = None;
            self.counts.ended += 1;
        }
        self.check_history(node);
        if before != after {
            self.counts.applied += 1;
            self.counts.images += u64::from(before.1 != after.1);
            self.check(node, shard);
        }
    }

    /// Reconnects all shards of a follower.
    fn restart_sessions(&mut self, node: usize) {
        for shard in 0..SHARDS {
            let follows = self.links.get_mut(&(node, shard)).expect("a follower");
            (follows.link, follows.at) = (None, self.now);
            self.check(node, shard);
        }
        self.start(node);
    }

    /// Checks that a follower holds a prefix of its leader's history.
    fn check(&mut self, node: usize, shard: u8) {
        let store = &self.nodes[node].store;
        let (applied, digest) = (store.held(shard).applied, store.digest(shard));
        let truth = self.truth[usize::from(shard)].get(&applied);
        assert_eq!(truth, Some(&digest), "node {node}, shard {shard} at {applied}");
        self.trace ^= digest;
    }

    /// Checks that the follower could be reopened now: each shard has reached the cuts of all epochs in the history, or
    /// has a finished image waiting to replace it.
    fn check_history(&self, node: usize) {
        let store = &self.nodes[node].store;
        for epoch in &FollowerStore::history(store).epochs {
            for (shard, cut) in (0..).zip(&epoch.cuts) {
                let there = store.held(shard).durable >= *cut;
                let number = epoch.number;
                assert!(
                    there || store.finished_image(shard).is_some(),
                    "node {node}, shard {shard} is behind epoch {number}"
                );
            }
        }
    }

    /// Performs a random write or injects a random fault.
    pub fn happen(&mut self) {
        let shard = self.rng.below(SHARDS.into()) as u8;
        match self.rng.below(64) {
            0..=39 => self.write(shard),
            40..=49 => drop(self.leader().flush(shard)),
            50 | 51 => self.change_catalogue(),
            52 | 53 => {
                let up_to = self.leader().held(shard).durable;
                self.leader().forget(shard, up_to);
            }
            54 => {
                let node = self.rng.below(NODES);
                self.nodes[node].paused_until = self.now + self.rng.below(20_000_000) as u64;
            }
            55 | 56 => self.stop_follower(),
            57 => self.restart_leader(),
            58 => self.promote(),
            _ => self.disturb(),
        }
    }

    fn write(&mut self, shard: u8) {
        let keys: Vec<[u8; 1]> =
            (0..=self.rng.below(3)).map(|_| [self.rng.below(20) as u8]).collect();
        let value = self.rng.next().to_le_bytes();
        let delete = self.rng.one_in(4);
        let value = (!delete).then_some(&value[..]);
        let changes: Vec<_> = keys.iter().map(|key| (TABLE, &key[..], value)).collect();
        self.leader().write(shard, &changes);
        self.learn(shard);
    }

    fn change_catalogue(&mut self) {
        self.catalogue += 1;
        // The leader may stop before all shards have logged the change. A new epoch then completes it.
        let first = self.rng.below(SHARDS.into()) as u8;
        self.leader().change_catalogue(self.catalogue, TABLE, DdlAction::Clear, &[first]);
        self.learn(first);
        if self.rng.one_in(3) {
            self.leader().flush(first);
            self.restart_leader();
        }
        self.complete_catalogue();
    }

    fn complete_catalogue(&mut self) {
        for shard in 0..SHARDS {
            for number in self.leader().held(shard).catalogue + 1..=self.catalogue {
                self.leader().change_catalogue(number, TABLE, DdlAction::Clear, &[shard]);
                self.learn(shard);
            }
        }
    }

    /// Crashes and restarts the leader, which loses its data that was not durable.
    fn restart_leader(&mut self) {
        self.links.clear();
        self.leader().crash();
        self.lead(EpochKind::Recovered);
    }

    fn lead(&mut self, kind: EpochKind) {
        for shard in 0..SHARDS {
            let end = self.leader().held(shard).applied;
            self.truth[usize::from(shard)].split_off(&(end + 1));
            self.learn(shard);
        }
        let highest = (0..SHARDS).map(|shard| self.leader().held(shard).catalogue).max();
        self.catalogue = highest.unwrap_or_default();
        let mut id = [0; 16];
        id[..8].copy_from_slice(&self.rng.next().to_le_bytes());
        self.leader().lead(kind, id);
        self.counts.epochs += 1;
        self.complete_catalogue();
        self.connect_all();
    }

    fn stop_follower(&mut self) {
        let node = (self.leader + 1 + self.rng.below(NODES - 1)) % NODES;
        self.nodes[node].store.crash();
        for shard in 0..SHARDS {
            let follows = self.links.get_mut(&(node, shard)).expect("a follower");
            let acknowledged = follows.link.take().map_or(0, |link| link.acknowledged);
            let durable = self.nodes[node].store.held(shard).durable;
            assert!(durable >= acknowledged, "{acknowledged} was durable, {durable} is there");
            follows.at = self.now;
        }
        self.start(node);
    }

    /// Promotes another node, and makes the leader a follower. Skipped if any node knows an epoch that the candidate
    /// lacks: the histories would fork, which the protocol refuses.
    fn promote(&mut self) {
        let next = (self.leader + 1 + self.rng.below(NODES - 1)) % NODES;
        let history = |node: usize| FollowerStore::history(&self.nodes[node].store);
        let waits = |shard| self.nodes[next].store.finished_image(shard).is_some();
        if (0..NODES).any(|node| history(node) != history(next)) || (0..SHARDS).any(waits) {
            return;
        }
        self.links.clear();
        self.nodes.iter().for_each(|node| node.store.crash());
        self.leader = next;
        self.counts.promotions += 1;
        self.lead(EpochKind::Promoted);
    }

    /// Injects a fault into a random connection.
    fn disturb(&mut self) {
        let at = self.rng.below(self.links.len());
        let follows = self.links.values_mut().nth(at).expect("counted");
        let Some(link) = &mut follows.link else { return };
        match self.rng.below(4) {
            0 => link.up.lost = true,
            1 => link.down.lost = true,
            _ => {
                link.up.cut(&self.rng);
                link.down.cut(&self.rng);
            }
        }
    }

    /// Stops all faults, and runs until all followers have caught up with the leader.
    pub fn heal(&mut self) {
        self.nodes.iter_mut().for_each(|node| node.paused_until = 0);
        let ends: Vec<u64> = (0..SHARDS).map(|shard| self.leader().flush(shard)).collect();
        for _ in 0..2_000_000 {
            self.step();
            let there = |store: &MemoryStore| {
                (0..SHARDS).all(|shard| store.held(shard).durable == ends[usize::from(shard)])
                    // A shard that waits for its image may have the same sequence by chance.
                    && (0..SHARDS).all(|shard| store.finished_image(shard).is_none())
                    && LeaderStore::history(store) == LeaderStore::history(self.leader())
            };
            if self.nodes.iter().all(|node| there(&node.store)) {
                break;
            }
        }
        for node in 0..NODES {
            for shard in 0..SHARDS {
                let store = &self.nodes[node].store;
                assert_eq!(store.held(shard).durable, ends[usize::from(shard)], "node {node}");
                assert_eq!(store.digest(shard), self.leader().digest(shard), "node {node}");
                self.counts.aside += store.kept_aside(shard);
            }
            let history = LeaderStore::history(&self.nodes[node].store);
            assert_eq!(history, LeaderStore::history(self.leader()), "node {node}");
        }
    }
}

/// Reads the start of a copy's log, even if the copy has not been created yet.
struct LeaderStoreOf<'a>(&'a MemoryStore);

impl LeaderStoreOf<'_> {
    fn oldest(&self, shard: u8) -> u64 {
        let created = FollowerStore::identity(self.0).is_some();
        if created { self.0.kept(shard).oldest } else { 0 }
    }
}
