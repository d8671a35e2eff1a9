//! Cuts the power of a server on a simulated disk at the disk's events, during commands, builds and sweeps. The checker must
//! find no damage, the keys must be those from before or after the running command, and the next server must sweep the rest.
//!
//! For a long run, use `SLOTCASK_TEST_CUTS=100000` and several values of `SLOTCASK_SEED`.

use crate::common::{parse_answer, times, wait_until};
use crate::planted;
use slotcask::watch::Watch;
use slotcask::{Durability, Options, Store};
use slotcask_io::sim::{CrashPlan, env_of};
use slotcask_io::{SimDisk, SimOptions};
use slotcask_redis::offline::{Family, Report};
use slotcask_redis::{
    Admin, Backend, Clients, CommandError, Context, Deferred, Direct, Host, Keyspace, Section,
    Server, Settings,
};
use slotcask_resp::Arguments;
use std::sync::{Arc, Mutex};
use tokio::runtime::Runtime;

#[derive(Debug)]
pub struct NoHost;

impl Host for NoHost {
    fn is_master(&self) -> bool {
        true
    }

    fn info(&self, _: Section, _: &Server, _: &mut String) {}

    fn run(&self, _: Admin, _: &mut Context<'_>, _: Arguments<'_>) -> Result<(), CommandError> {
        Err(CommandError::Syntax)
    }

    fn defer(&self, _: Admin, _: Arguments<'_>, _: bool) -> Option<Deferred> {
        None
    }

    fn watch(&self, _: &str) -> Result<Watch, Box<dyn std::error::Error>> {
        Err("no watches".into())
    }
}

/// Small segments make a few hundred elements a build, and spread it over several flushes.
pub fn open(disk: &SimDisk) -> Store {
    let shards = crate::shards::count();
    let options =
        Options::new().shards(shards).segment_size(32 << 10).log_size(u64::from(shards) << 20);
    let options = options.background(false).huge_pages(false).durability(Durability::Buffered);
    options.open_in(env_of(1, disk), "/s").expect("the store opens")
}

/// A server with one client. It stops when dropped.
pub struct Running(pub Arc<Server>, Direct);

impl Running {
    pub fn start(store: &Store, backend: Backend, runtime: &Runtime) -> Self {
        let clients = Arc::new(Clients::new(Settings::without_ports(), None, 1));
        let keyspace = Keyspace::new(store.clone(), store.cask("keys").unwrap());
        let server =
            Server::start(&clients, keyspace, backend, Arc::new(NoHost), runtime.handle()).unwrap();
        Self(Arc::clone(&server), Direct::new(&server))
    }

    pub fn ask(&mut self, line: &str) -> String {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let answer = parse_answer(&mut &self.1.run(&words).expect("it does not wait")[..]).unwrap();
        assert!(!answer.starts_with('-'), "{line:.60}: {answer}");
        answer
    }

    /// The contents of all keys. The first letter of a key is its type.
    fn contents(&mut self) -> Vec<String> {
        let mut contents = Vec::new();
        for db in [1, 0] {
            self.ask(&format!("SELECT {db}"));
            for read in [
                "HGETALL h#",
                "SMEMBERS s#",
                "ZRANGE z# 0 -1 WITHSCORES",
                "LRANGE l# 0 -1",
                "GET t#",
            ] {
                contents.extend(["0", "1"].map(|number| self.ask(&read.replace('#', number))));
            }
        }
        contents
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.stop();
    }
}

pub fn check(store: &Store) -> Report {
    let mut report = Report::default();
    Family::all(store).unwrap().iter().for_each(|family| family.check(false, &mut report).unwrap());
    report
}

struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % end
    }

    /// A command that fills a key with a number of elements.
    fn fill(&mut self, key: &str, count: usize) -> String {
        let (name, element) = match &key[..1] {
            "h" => ("HSET", " # #"),
            "s" => ("SADD", " #"),
            "z" => ("ZADD", " 1 #"),
            "l" => ("RPUSH", " #"),
            _ => {
                return format!(
                    "SETRANGE {key} {} {}",
                    20_000 + self.below(9_000),
                    "x".repeat(count * 40)
                );
            }
        };
        let elements =
            (0..count).map(|_| element.replace('#', &format!("{:0100}", self.below(2_000))));
        format!("{name} {key}{}", elements.collect::<String>())
    }

    /// A command, or the commands of a transaction.
    fn step(&mut self) -> Vec<String> {
        let (kind, number) = (["h", "s", "z", "l", "t"][self.below(5)], self.below(2));
        let (key, other) = (format!("{kind}{number}"), format!("{kind}{}", 1 - number));
        match self.below(12) {
            0..=2 => vec![self.fill(&key, 400)],
            3 | 4 => vec![self.fill(&key, 3)],
            5 => vec![format!("COPY {key} {other} DB {} REPLACE", self.below(2))],
            6 => vec![format!("DEL {key} {other}")],
            7 => vec![format!("MOVE {key} 1")],
            8 => vec!["SUNIONSTORE s0 s0 s1".to_owned()],
            9 => vec![
                "MULTI".to_owned(),
                self.fill(&key, 2),
                format!("RENAME {key} {other}"),
                "EXEC".to_owned(),
            ],
            10 => vec![
                ["LTRIM l0 50 -50", "ZREMRANGEBYRANK z0 10 60", "SPOP s0 20"][self.below(3)]
                    .to_owned(),
            ],
            _ => vec![["SWAPDB 0 1", "FLUSHDB"][self.below(2)].to_owned()],
        }
    }
}

/// Runs a workload, and recovers from up to `cuts_max` of its crash points. Returns the first fault.
fn explore(seed: u64, cuts_max: usize) -> Result<(), String> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let (disk, mut random) =
        (SimDisk::new(SimOptions { seed, ..SimOptions::default() }), Random(seed));
    let store = open(&disk);
    let mut server = Running::start(&store, Backend::Local(None), &runtime);
    // Each crash point has the index of the last durable state.
    let (mut states, mut cuts, forks) =
        (vec![server.contents()], Vec::new(), Arc::new(Mutex::new(Vec::new())));
    let taken = Arc::clone(&forks);
    disk.watch(move |fork| taken.lock().unwrap().push(fork));
    let mut steps: Vec<_> =
        ["h0", "s0", "z0", "l0", "t0"].map(|key| vec![random.fill(key, 400)]).into();
    steps.extend((0..25).map(|_| random.step()).chain([vec!["FLUSHDB".to_owned()]]));
    for step in &steps {
        step.iter().for_each(|command| drop(server.ask(command)));
        store.sync().unwrap();
        cuts.extend(forks.lock().unwrap().drain(..).map(|fork| (fork, states.len() - 1)));
        states.push(server.contents());
    }
    drop(server);
    disk.unwatch();
    let mut interrupted = 0;
    for at in 0..cuts_max.min(cuts.len()) {
        planted::begin_case();
        let (fork, state) = cuts.swap_remove(random.below(cuts.len()));
        let store = open(&fork.crash(&mut CrashPlan::random(seed + at as u64)));
        let (report, command) = (check(&store), format!("seed {seed}, {:.40}", steps[state][0]));
        if report.damage > 0 {
            return Err(format!("{command}: {:?}", report.findings));
        }
        let contents = Running::start(&store, Backend::ReadOnly, &runtime).contents();
        if !states[state..=state + 1].contains(&contents) {
            return Err(format!("{command}: the keys are neither those before nor after it"));
        }
        interrupted += usize::from(report.parts_to_sweep > 0);
        if report.parts_to_sweep > 0 && interrupted % 8 == 1 {
            let (server, parts) = (
                Running::start(&store, Backend::Local(None), &runtime),
                store.open_cask("keys.parts").unwrap(),
            );
            wait_until("the sweeper", || parts.len() <= report.parts - report.parts_to_sweep);
            drop(server);
            let swept = check(&store);
            assert_eq!(
                (swept.damage, swept.parts_to_sweep, swept.collections),
                (0, 0, report.collections),
                "{command}"
            );
        }
    }
    assert!(interrupted > 0, "no cut fell into a build or before a sweep");
    Ok(())
}

#[test]
fn collections_are_whole_after_every_cut() {
    assert_eq!(explore(times("SLOTCASK_SEED", 1) as u64, times("SLOTCASK_TEST_CUTS", 150)), Ok(()));
}

planted::searches! {
    collections_are_whole_after_every_cut {
        "build_without_owner" => "Orphans",
        // A cut may come before the sweep. Then the next sweep leaves parts behind.
        "sweep_owner_first" => "Orphans" | "waited too long for the sweeper",
    }
}
