//! Random workloads for leases, on a simulated disk and clock. Values are attached, overwritten with and without a
//! lease, and deleted; leases are renewed and revoked; the process hangs, the wall clock jumps by an hour, the machine
//! restarts, the power fails, or a copy takes over.
//!
//! No lease ends early. Its keys are gone after its time to live, the outage and one round of upkeep. The changes of
//! the shards lead to the same keys as the store has.
//!
//! `SLOTCASK_SEEDS` sets the number of workloads; `SLOTCASK_SEED` runs a single one.

use crate::common::{ROOT, Random, tiny};
use slotcask::changes::{Action, Next};
use slotcask::{CaskOptions, CaskTable, Error, LeaseId, Store, Table, TableOptions, WriteOptions};
use slotcask_io::sim::{CrashPlan, SimClock, env_of};
use slotcask_io::{Clock, Env, SimDisk, SimOptions};
use slotcask_testing::random::{number_in, seed_count};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const SEEDS: u64 = 12;
const LEASES: u64 = 100;
const STEPS: u64 = 400;
/// The changes are read after this many grants or steps at the latest. The kept history holds about 100 synced writes
/// of a shard.
const UNHEARD: u64 = 25;
const KEYS: u64 = 150;
const SHARDS: u32 = 2;
const HOUR_MS: u64 = 3_600_000;

/// State of a lease as its holder knows it.
#[derive(Debug, Clone, Copy)]
struct Held {
    ttl: Duration,
    /// The lease was last renewed between these two moments.
    after: Duration,
    before: Duration,
    /// The lease has ended and its keys are gone. The store may still list the lease.
    is_over: bool,
}

impl Held {
    /// Returns two times: the lease must still exist before the first, and the first upkeep round after the second must
    /// remove it.
    fn bounds(&self) -> (Duration, Duration) {
        (self.after + self.ttl, self.before + self.ttl + self.ttl / 64)
    }
}

/// A key in the cask table (`true`) or in the fixed one.
type Key = (bool, u64);

struct World {
    random: Random,
    seed: u64,
    clock: Arc<SimClock>,
    disk: SimDisk,
    root: String,
    store: Option<Store>,
    leases: BTreeMap<LeaseId, Held>,
    /// Keys that must exist, each with its lease.
    keys: BTreeMap<Key, Option<LeaseId>>,
    /// Next sequence to read of each shard, and the keys according to the changes so far.
    next: Vec<u64>,
    told: BTreeSet<(u32, Vec<u8>)>,
    expired: u64,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut world = Self {
            random: Random(seed),
            seed,
            clock: Arc::new(SimClock::new()),
            disk: SimDisk::new(SimOptions { seed, ..SimOptions::default() }),
            root: ROOT.to_owned(),
            store: None,
            leases: BTreeMap::new(),
            keys: BTreeMap::new(),
            next: vec![1; SHARDS as usize],
            told: BTreeSet::new(),
            expired: 0,
        };
        world.open();
        world.store().create_cask("c", &CaskOptions::new()).unwrap();
        let fixed = TableOptions::fixed(8, 1).deadlines(true);
        world.store().create_table("f", fixed).unwrap();
        world
    }

    fn store(&self) -> &Store {
        self.store.as_ref().unwrap()
    }

    fn tables(&self) -> (CaskTable, Table) {
        (self.store().open_cask("c").unwrap(), self.store().open_table("f").unwrap())
    }

    fn now(&self) -> Duration {
        self.clock.monotonic()
    }

    /// Opens the store on a machine that has just started: its monotonic clock begins again, and its wall clock may be
    /// wrong.
    fn open(&mut self) {
        let wall = self.clock.wall_ms();
        self.clock = Arc::new(SimClock::new());
        self.clock.set_wall_ms(wall);
        let env = Env { clock: self.clock.clone(), ..env_of(self.seed, &self.disk) };
        let after = self.now();
        let options = tiny(SHARDS).history_size(1 << 20).promote_copy(true);
        self.store = Some(options.open_in(env, &self.root).unwrap());
        let before = self.now();
        let listed = self.listed();
        for (lease, held) in &mut self.leases {
            (held.after, held.before) = (after, before);
            assert!(held.is_over || listed.contains(lease), "an opening lost {lease}");
        }
        // An ended lease that the store still lists is alive again after an opening.
        self.leases.retain(|lease, _| listed.contains(lease));
        self.leases.values_mut().for_each(|held| held.is_over = false);
        assert!(listed.iter().all(|lease| self.leases.contains_key(lease)), "one came back");
    }

    fn listed(&self) -> BTreeSet<LeaseId> {
        self.store().leases().list().unwrap().iter().map(|lease| lease.id).collect()
    }

    fn restart(&mut self) {
        // Read all changes first, because a copy does not have the old ones.
        self.hear();
        match self.random.below(4) {
            0 => self.store().close().unwrap(),
            1 => self.disk = self.disk.after_kill(),
            2 => self.disk = self.disk.fork().crash(&mut CrashPlan::keep_none()),
            _ => {
                let copy = format!("/copy-{}", self.random.below(1 << 40));
                self.store().backup(&copy).unwrap();
                self.store().close().unwrap();
                self.root = copy;
            }
        }
        self.store = None;
        self.open();
    }

    /// Applies new changes, and compares the resulting keys with the store.
    fn hear(&mut self) {
        let store = self.store.clone().unwrap();
        let (cask, fixed) = self.tables();
        let ids = (cask.info().id, fixed.info().id);
        for shard in 0..SHARDS {
            let next = &mut self.next[shard as usize];
            let mut changes = store.changes(shard, *next).unwrap();
            loop {
                let run = match changes.read().unwrap() {
                    Next::Run(run) => run,
                    Next::CaughtUp => break,
                    Next::Gone { oldest } => {
                        panic!("changes from {next} have gone, up to {oldest}")
                    }
                };
                for change in run {
                    if change.sequence < *next {
                        continue;
                    }
                    *next = change.sequence + 1;
                    if change.table != ids.0 && change.table != ids.1 {
                        continue;
                    }
                    match change.action {
                        Action::Put { key, .. } => drop(self.told.insert((change.table, key))),
                        Action::Delete { key, expired } => {
                            assert!(self.told.remove(&(change.table, key)), "deleted twice");
                            self.expired += u64::from(expired);
                        }
                        Action::Catalogue(_) => {}
                        other => panic!("{other:?}"),
                    }
                }
            }
        }
        let keys = cask.iter().map(|pair| (ids.0, pair.unwrap().0));
        let keys = keys.chain(fixed.iter().map(|pair| (ids.1, pair.unwrap().0)));
        assert_eq!(self.told, keys.collect::<BTreeSet<_>>(), "changes and store differ");
    }

    fn is_there(&self, (is_cask, number): Key) -> bool {
        let (cask, fixed) = self.tables();
        let key = number.to_le_bytes();
        if is_cask { cask.contains(key).unwrap() } else { fixed.contains(key).unwrap() }
    }

    fn put(&self, (is_cask, number): Key, options: &WriteOptions) -> slotcask::Result<()> {
        let (cask, fixed) = self.tables();
        let key = number.to_le_bytes();
        if is_cask { cask.put_with(key, [1], options) } else { fixed.put_with(key, [1], options) }
    }

    /// Returns whether a call that started at `began` may have found the lease ended, and whether it may have found it
    /// alive.
    fn may_be(&self, held: &Held, began: Duration) -> (bool, bool) {
        (self.now() >= held.bounds().0, began < held.bounds().1)
    }

    fn step(&mut self) {
        let leases: Vec<LeaseId> = self.leases.keys().copied().collect();
        let chosen = leases.get(self.random.below(leases.len().max(1) as u64) as usize).copied();
        let key = (self.random.below(2) == 0, self.random.below(KEYS));
        let began = self.now();
        match (self.random.below(100), chosen) {
            (0..35, Some(lease)) => {
                // Some values already have a time to live.
                if self.random.below(4) == 0 {
                    let ttl = WriteOptions::new().ttl(Duration::from_secs(1 << 30));
                    self.put(key, &ttl).unwrap();
                    self.keys.insert(key, None);
                }
                let put = self.put(key, &WriteOptions::new().lease(lease));
                let (over, alive) = self.may_be(&self.leases[&lease], began);
                match put {
                    Ok(()) => {
                        assert!(alive, "a value was attached to {lease}, which was over");
                        self.keys.insert(key, Some(lease));
                    }
                    Err(Error::NoSuchLease { id }) if over && id == lease => {}
                    Err(error) => panic!("{error}"),
                }
            }
            (35..45, _) => {
                self.put(key, &WriteOptions::new()).unwrap();
                self.keys.insert(key, None);
            }
            (45..75, Some(lease)) => {
                let renewed = self.store().leases().keep_alive(lease);
                let (over, alive) = self.may_be(&self.leases[&lease], began);
                let before = self.now();
                match renewed {
                    Ok(_) => {
                        assert!(alive, "{lease} was renewed when it was over");
                        let held = self.leases.get_mut(&lease).unwrap();
                        (held.after, held.before) = (began, before);
                    }
                    Err(Error::NoSuchLease { .. }) if over => {}
                    Err(error) => panic!("{error}"),
                }
            }
            (75..77, Some(lease)) => {
                match self.store().leases().revoke(lease) {
                    Ok(()) => {}
                    Err(Error::NoSuchLease { .. }) => {
                        assert!(self.may_be(&self.leases[&lease], began).0, "{lease} is gone");
                    }
                    Err(error) => panic!("{error}"),
                }
                self.forget(lease);
            }
            (77..92, _) => {
                let by = Duration::from_millis(self.random.below(400));
                self.clock.advance(by);
            }
            (92..94, _) => {
                // The process hangs.
                let by = Duration::from_millis(self.random.below(20_000));
                self.clock.advance(by);
            }
            (94..96, _) => {
                let wall = self.clock.wall_ms();
                let back = self.random.below(2) == 0;
                self.clock.set_wall_ms(if back { wall - HOUR_MS } else { wall + HOUR_MS });
            }
            (96, _) => self.restart(),
            _ => self.round(),
        }
    }

    /// Removes a lease from the model, after a check that all its keys are gone.
    fn forget(&mut self, lease: LeaseId) {
        self.leases.remove(&lease);
        let left: Vec<Key> =
            self.keys.iter().filter(|(_, of)| **of == Some(lease)).map(|(key, _)| *key).collect();
        for key in left {
            assert!(!self.is_there(key), "{key:?} outlives its lease {lease}");
            self.keys.remove(&key);
        }
    }

    /// Runs a round of upkeep, and compares the store with the model.
    fn round(&mut self) {
        let began = self.now();
        self.store().poll().unwrap();
        let listed = self.listed();
        for (lease, held) in self.leases.clone() {
            let (early, late) = held.bounds();
            if began >= late {
                assert!(!listed.contains(&lease), "{lease} is late: {held:?}");
                self.forget(lease);
            } else if !listed.contains(&lease) {
                assert!(self.now() >= early, "{lease} ended early: {held:?}");
                let keys = self.keys.iter().filter(|(_, of)| **of == Some(lease));
                let keys: Vec<Key> = keys.map(|(key, _)| *key).collect();
                let there = keys.iter().filter(|key| self.is_there(**key)).count();
                assert!(there == 0 || there == keys.len(), "a part of {keys:?} is gone");
                if there == 0 {
                    self.keys.retain(|_, of| *of != Some(lease));
                    self.leases.get_mut(&lease).unwrap().is_over = true;
                }
            }
        }
        assert!(listed.iter().all(|lease| self.leases.contains_key(lease)), "one came back");
        for key in self.keys.keys() {
            assert!(self.is_there(*key), "{key:?} is gone");
        }
        self.hear();
    }
}

/// Runs one workload. Returns the number of keys that expired with their leases.
fn live(seed: u64) -> u64 {
    let mut world = World::new(seed);
    for grant in 1..=LEASES {
        let ttl = Duration::from_millis(1 + world.random.below(30_000));
        let after = world.now();
        let lease = world.store().leases().grant(ttl).unwrap();
        let held = Held { ttl, after, before: world.now(), is_over: false };
        world.leases.insert(lease, held);
        if grant % UNHEARD == 0 {
            world.hear();
        }
    }
    for step in 1..=STEPS {
        world.step();
        if step % UNHEARD == 0 {
            world.hear();
        }
    }
    world.clock.advance(Duration::from_secs(40));
    world.round();
    assert!(world.leases.is_empty(), "{:?}", world.leases);
    world.restart();
    world.round();
    world.expired
}

#[test]
fn leases_end_in_time_and_never_before() {
    let seeds = match number_in("SLOTCASK_SEED") {
        Some(seed) => seed..seed + seed_count(1),
        None => 0..seed_count(SEEDS),
    };
    let mut expired = 0;
    for seed in seeds.clone() {
        let life = std::panic::catch_unwind(|| live(seed));
        expired += life.unwrap_or_else(|_| panic!("SLOTCASK_SEED={seed} shows it again"));
    }
    println!("{} lives, {expired} keys expired with their leases", seeds.end - seeds.start);
    assert!(expired > 0);
}
