//! The leader's evaluator increments counters while members are killed, lose power and are partitioned. No increment
//! may be lost or applied twice, and all members must have the same counters at the end.

use super::machine::{disk_after, open_log};
use super::network::{Network, Port};
use crate::common::Random;
use bytes::Bytes;
use slotcask::{Options, Store};
use slotcask_io::sim::env_of;
use slotcask_io::{SimDisk, SimOptions};
use slotcask_raft::cluster::{Application, Evaluated, Evaluator, Uncommitted};
use slotcask_raft::consensus::{Members, Node, NodeConfig};
use slotcask_raft::machine::{Handler, SnapshotPolicy};
use slotcask_raft::store::{Head, Stamp, TableMachine, WriteSet};
use slotcask_raft::{Error, GroupId};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::task::JoinHandle;

const MEMBERS: u64 = 3;
const CLIENTS: u64 = 5;
const COUNTERS: u64 = 3;
/// Number of faults and repairs.
const STEPS: u64 = 30;
/// Maximum time from the last fault until the members agree.
const HEALED_WITHIN: Duration = Duration::from_secs(60);
/// Maximum time until a request that cannot run is refused.
const REFUSED_WITHIN: Duration = Duration::from_secs(6);

type Name = [u8; 1];

/// Adds one to the counter that a request names, and answers with its value. A `?` before the name only reads it.
struct Counters;

fn counter(store: &Store, name: &[u8]) -> Result<u64, slotcask::Error> {
    let found = store.cask("counters")?.get(name)?;
    Ok(found.map_or(0, |value| number(&value)))
}

fn number(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(bytes.try_into().expect("eight bytes"))
}

impl Application for Counters {
    fn run(&self, store: &Store, requests: &[Bytes], room: usize) -> Evaluated {
        self.run_ahead(store, &Uncommitted::default(), requests, room)
    }

    fn run_ahead(
        &self,
        store: &Store,
        uncommitted: &Uncommitted,
        requests: &[Bytes],
        _: usize,
    ) -> Evaluated {
        let (mut own, mut evaluated) = (BTreeMap::new(), Evaluated::default());
        for request in requests {
            let name = request.strip_prefix(b"?").unwrap_or(request);
            let earlier =
                || uncommitted.get("counters", name).flatten().map(|(value, _)| number(value));
            let before =
                own.get(name).copied().or_else(earlier).map_or_else(|| counter(store, name), Ok);
            // The disk of a killed member fails.
            let Ok(mut value) = before else { return Evaluated::default() };
            if name.len() == request.len() {
                value += 1;
                own.insert(name, value);
            }
            evaluated.answers.push(Bytes::copy_from_slice(&value.to_le_bytes()));
        }
        for (name, value) in own {
            evaluated.writes.put("counters", name, &value.to_le_bytes(), None);
        }
        evaluated
    }
}

struct Running {
    node: Arc<Node<TableMachine>>,
    /// The tasks that run requests and flush the log.
    tasks: [JoinHandle<()>; 2],
}

/// Evaluators of the members that run.
type Evaluators = Mutex<BTreeMap<u64, Arc<Evaluator>>>;

struct Machine {
    id: u64,
    disk: SimDisk,
    running: Option<Running>,
}

/// Outcomes of the additions to one counter.
#[derive(Default)]
struct Sum {
    done: AtomicU64,
    unknown: AtomicU64,
}

struct World {
    network: Arc<Network<TableMachine>>,
    evaluators: Arc<Evaluators>,
    machines: Vec<Machine>,
    random: Random,
}

impl World {
    async fn start(&mut self, at: usize) -> slotcask_raft::Result<()> {
        let machine = &mut self.machines[at];
        if machine.running.is_some() {
            return Ok(());
        }
        let (id, env) = (machine.id, env_of(machine.id, &machine.disk));
        let log = open_log(&env, 64 << 20)?;
        let options = Options::new().log_size(1 << 20).background(false);
        let tables = TableMachine::open(&env, "/machine", options)?;
        let handler = Handler::new(&env, tables, "/snapshots", SnapshotPolicy::default())?;
        let config = NodeConfig::default()
            .timing(Duration::from_millis(50), Duration::from_millis(300))
            .snapshots(120, 20)
            .pre_vote(true);
        let port = Arc::new(Port { from: id, network: self.network.clone() });
        let group = log.group(GroupId(1));
        let node = Arc::new(Node::start(id, group, Arc::new(handler), port, &config).await?);
        let evaluator = Evaluator::new(node.clone(), Arc::new(Counters), self.random.word());
        let serving = evaluator.clone();
        let tasks = [
            tokio::spawn(async move { serving.serve().await }),
            tokio::spawn(async move {
                loop {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                    // Waiting callbacks get the error.
                    drop(log.poll());
                }
            }),
        ];
        self.network.wires().nodes.insert(id, node.clone());
        self.evaluators.lock().unwrap().insert(id, evaluator);
        machine.running = Some(Running { node, tasks });
        Ok(())
    }

    /// Kills a member. A power loss also removes all or some unsynced writes.
    async fn kill(&mut self, at: usize, power_loss: Option<u64>) {
        let machine = &mut self.machines[at];
        let Some(Running { node, tasks }) = machine.running.take() else { return };
        tasks[0].abort();
        machine.disk = disk_after(&machine.disk, power_loss);
        self.network.wires().nodes.remove(&machine.id);
        self.evaluators.lock().unwrap().remove(&machine.id);
        // Errors of a killed node do not matter.
        drop(tokio::time::timeout(Duration::from_secs(1), node.stop()).await);
        tasks.iter().for_each(JoinHandle::abort);
    }

    async fn step(&mut self) -> slotcask_raft::Result<()> {
        let at = self.random.below(MEMBERS) as usize;
        match self.random.below(8) {
            0 => self.kill(at, None).await,
            1 => {
                let seed = self.random.word();
                self.kill(at, Some(seed)).await;
            }
            2 => {
                let (alone, mut wires) = (at as u64 + 1, self.network.wires());
                for other in (1..=MEMBERS).filter(|other| *other != alone) {
                    wires.cut.extend([(alone, other), (other, alone)]);
                }
            }
            3 => {
                let mut wires = self.network.wires();
                wires.cut.clear();
                wires.loss = self.random.below(150);
                // Batches overlap on a long link.
                wires.distance_ms = 20 * self.random.below(3);
            }
            _ => {
                for at in 0..self.machines.len() {
                    self.start(at).await?;
                }
            }
        }
        Ok(())
    }
}

async fn add(evaluators: Arc<Evaluators>, sums: Arc<Vec<Sum>>, mut random: Random) {
    loop {
        tokio::time::sleep(Duration::from_millis(random.below(40))).await;
        let member = 1 + random.below(MEMBERS);
        let Some(evaluator) = evaluators.lock().unwrap().get(&member).cloned() else { continue };
        let name: Name = [random.below(COUNTERS) as u8];
        let sum = &sums[usize::from(name[0])];
        // Count the outcome as unknown until the answer arrives, because this task may be aborted first.
        sum.unknown.fetch_add(1, Ordering::Relaxed);
        match evaluator.ask(Bytes::copy_from_slice(&name)).await {
            Ok(_) => {
                sum.done.fetch_add(1, Ordering::Relaxed);
                sum.unknown.fetch_sub(1, Ordering::Relaxed);
            }
            Err(Error::NotLeader { .. }) => {
                sum.unknown.fetch_sub(1, Ordering::Relaxed);
            }
            Err(_) => {}
        }
    }
}

fn failed(error: Error) -> String {
    error.to_string()
}

async fn found(seed: u64) -> Result<World, String> {
    let machine = |id| {
        let disk = SimDisk::new(SimOptions { seed: seed << 3 | id, ..SimOptions::default() });
        Machine { id, disk, running: None }
    };
    let mut world = World {
        network: Network::new(seed),
        evaluators: Arc::default(),
        machines: (1..=MEMBERS).map(machine).collect(),
        random: Random(seed << 8 | 1),
    };
    for at in 0..world.machines.len() {
        world.start(at).await.map_err(failed)?;
    }
    let members: Members = (1..=MEMBERS).map(|id| (id, format!("node-{id}"))).collect();
    let first = world.network.wires().nodes[&1].clone();
    first.initialize(&members).await.map_err(failed)?;
    // Wait until the founding is durable. A real member repeats an interrupted founding, but these nodes do not.
    first.wait_until(HEALED_WITHIN, |state| state.applied.is_some()).await.map_err(failed)?;
    Ok(world)
}

async fn live(seed: u64) -> Result<u64, String> {
    let mut world = found(seed).await?;
    let sums: Arc<Vec<Sum>> = Arc::new((0..COUNTERS).map(|_| Sum::default()).collect());
    let clients: Vec<_> = (0..CLIENTS)
        .map(|client| {
            let random = Random(seed << 16 | client << 4 | 1);
            tokio::spawn(add(world.evaluators.clone(), sums.clone(), random))
        })
        .collect();
    for _ in 0..STEPS {
        world.step().await.map_err(failed)?;
        let pause = world.random.below(800);
        tokio::time::sleep(Duration::from_millis(pause)).await;
    }
    {
        let mut wires = world.network.wires();
        wires.cut.clear();
        wires.loss = 0;
    }
    for at in 0..world.machines.len() {
        world.start(at).await.map_err(failed)?;
    }
    clients.iter().for_each(JoinHandle::abort);
    agree(&world, &sums).await
}

/// Waits until all members have the same counters, and compares them with the answers.
async fn agree(world: &World, sums: &[Sum]) -> Result<u64, String> {
    let begin = tokio::time::Instant::now();
    let nodes: Vec<_> = world.network.wires().nodes.values().cloned().collect();
    loop {
        let stands: Vec<_> = nodes.iter().map(|node| node.state()).collect();
        let leader = nodes.iter().find(|node| node.state().leader == Some(node.id()));
        if let Some(leader) = leader
            && leader.confirm().await.is_ok()
            && nodes.iter().all(|node| node.state().applied == leader.state().applied)
        {
            break;
        }
        if begin.elapsed() > HEALED_WITHIN {
            return Err(format!("not healed after {HEALED_WITHIN:?}: {stands:?}"));
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let mut all = 0;
    for (name, sum) in (0..).zip(sums) {
        let (done, unknown) =
            (sum.done.load(Ordering::Relaxed), sum.unknown.load(Ordering::Relaxed));
        let name: Name = [name];
        let of = |node: &Arc<Node<TableMachine>>| counter(&node.handler().machine().store(), &name);
        let values: Result<Vec<u64>, _> = nodes.iter().map(of).collect();
        let values = values.map_err(|error| error.to_string())?;
        let is_right = |value: &u64| (done..=done + unknown).contains(value) && *value == values[0];
        if !values.iter().all(is_right) {
            return Err(format!(
                "counter {name:?} is {values:?}: {done} additions were acknowledged, {unknown} are unknown"
            ));
        }
        all += done;
    }
    Ok(all)
}

/// A new leader cannot commit its first entry. It must refuse requests instead of holding them.
async fn stuck_leader(seed: u64) -> Result<(), String> {
    let mut world = found(seed).await?;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let leader = |world: &World| {
        let wires = world.network.wires();
        wires.nodes.values().find(|node| node.state().leader == Some(node.id())).map(|it| it.id())
    };
    let old = leader(&world).ok_or("no first leader")?;
    world.network.wires().loses_entries = true;
    world.kill(old as usize - 1, None).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    let new = leader(&world).ok_or("no second leader")?;
    let evaluator = world.evaluators.lock().unwrap()[&new].clone();
    let ask = || tokio::time::timeout(REFUSED_WITHIN, evaluator.ask(Bytes::from_static(&[0])));
    match ask().await {
        Ok(Err(Error::NotLeader { .. })) => {}
        other => return Err(format!("a leader without a first entry answered {other:?}")),
    }
    world.network.wires().loses_entries = false;
    tokio::time::sleep(Duration::from_secs(3)).await;
    let first = ask().await.map_err(|_| "the leader is still stuck")?.map_err(failed)?;
    if first[..] == 1_u64.to_le_bytes() { Ok(()) } else { Err("a refused request ran".to_owned()) }
}

/// The leader of a cluster whose links take a fixed time.
struct Distant {
    world: World,
    node: Arc<Node<TableMachine>>,
    evaluator: Arc<Evaluator>,
}

impl Distant {
    async fn found(seed: u64) -> Result<Self, String> {
        let world = found(seed).await?;
        tokio::time::sleep(Duration::from_secs(1)).await;
        let id = world.network.wires().nodes[&1].state().leader.ok_or("no leader")?;
        let node = world.network.wires().nodes[&id].clone();
        let evaluator = world.evaluators.lock().unwrap()[&id].clone();
        world.network.wires().distance_ms = 100;
        let distant = Self { world, node, evaluator };
        distant.ask(b"a").await.await.unwrap().map_err(failed)?;
        Ok(distant)
    }

    /// Sends a request, and leaves it the time to begin a batch of its own.
    async fn ask(&self, request: &'static [u8]) -> JoinHandle<slotcask_raft::Result<u64>> {
        let evaluator = self.evaluator.clone();
        let asked =
            tokio::spawn(async move { evaluator.ask(request.into()).await.map(|it| number(&it)) });
        tokio::time::sleep(Duration::from_millis(30)).await;
        asked
    }

    /// Proposes a value for the counter `a` past the evaluator.
    fn set(&self, value: u64) -> JoinHandle<slotcask_raft::Result<Bytes>> {
        let (node, mut writes) = (self.node.clone(), WriteSet::new());
        writes.put("counters", b"a", &value.to_le_bytes(), None);
        let (after, stamp) = (node.handler().machine().stamp(), Stamp { run: 1, number: value });
        let command = writes.encode(Head { after, stamp, term: node.state().term, time_ms: 0 });
        tokio::spawn(async move { node.propose(command).await })
    }

    /// Number of entries in a member's log that the leader has not applied.
    fn under_way(&self, member: u64) -> u64 {
        let last = self.world.network.wires().nodes[&member].log().state().last;
        last.unwrap().index - self.node.state().applied.unwrap().index
    }
}

async fn answers(asked: Vec<JoinHandle<slotcask_raft::Result<u64>>>) -> Result<Vec<u64>, String> {
    let mut answers = Vec::new();
    for answer in asked {
        answers.push(answer.await.unwrap().map_err(failed)?);
    }
    Ok(answers)
}

#[test]
fn batches_and_appends_wait_for_no_earlier_answer_and_no_sync() {
    let live = async |seed| {
        let distant = Distant::found(seed).await?;
        let (leader, mut asked) = (distant.node.id(), Vec::new());
        // The followers' disks finish no sync.
        let followers = distant.world.machines.iter().filter(|it| it.id != leader);
        followers.clone().for_each(|it| it.running.as_ref().unwrap().tasks[1].abort());
        for _ in 0..4 {
            asked.push(distant.ask(b"a").await);
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
        assert_eq!([1, 2, 3].map(|member| distant.under_way(member)), [4; 3]);
        assert!(distant.world.network.wires().unanswered_max >= 4);
        assert!(!asked.iter().any(JoinHandle::is_finished), "an answer came before its commit");
        for follower in followers {
            let log = distant.world.network.wires().nodes[&follower.id].log().log().clone();
            log.poll().map_err(failed)?;
        }
        assert_eq!(answers(asked).await?, [2, 3, 4, 5]);
        Ok(())
    };
    super::for_seeds(2, |seed| super::simulate(seed, live(seed)));
}

#[test]
fn the_batches_under_way_are_limited() {
    let live = async |seed| {
        let (distant, mut asked) = (Distant::found(seed).await?, Vec::new());
        distant.world.network.wires().loses_entries = true;
        for _ in 0..20 {
            asked.push(distant.ask(b"a").await);
        }
        assert_eq!(distant.under_way(distant.node.id()), 16);
        distant.world.network.wires().loses_entries = false;
        assert_eq!(answers(asked).await?, Vec::from_iter(2..22));
        Ok(())
    };
    super::for_seeds(2, |seed| super::simulate(seed, live(seed)));
}

#[test]
pub fn a_void_batch_voids_those_that_have_read_its_writes() {
    let live = async |seed| {
        let distant = Distant::found(seed).await?;
        distant.set(10).await.unwrap().map_err(failed)?;
        // This entry voids the first addition, which reads 10.
        let first = distant.set(100);
        tokio::time::sleep(Duration::from_millis(1)).await;
        let asked =
            vec![distant.ask(b"a").await, distant.ask(b"a").await, distant.ask(b"?a").await];
        assert_eq!(distant.under_way(distant.node.id()), 3);
        assert_eq!(first.await.unwrap().map_err(failed)?, TableMachine::APPLIED);
        match answers(asked).await?[..] {
            [101, 102, 102] => Ok(()),
            ref other => Err(format!("answers from a void batch: {other:?}")),
        }
    };
    super::for_seeds(2, |seed| super::simulate(seed, live(seed)));
}

#[test]
pub fn a_leader_that_cannot_commit_refuses_requests() {
    super::for_seeds(1, |seed| super::simulate(seed, stuck_leader(seed)));
}

#[test]
fn no_addition_is_lost_or_done_twice() {
    let sums = super::for_seeds(6, |seed| super::simulate(seed, live(seed)));
    let (seeds, all) = (sums.len() as u64, sums.iter().sum::<u64>());
    println!("{seeds} clusters: {all} additions");
    assert!(all > 100 * seeds, "clients got through: {all}");
}
