//! Runs a simulated cluster, and checks it at the end.

use super::client::{Client, KEPT, KEYS, SHARED, Seen, query};
use super::machine::{Machine, Member, Setup};
use super::network::Network;
use crate::common::Random;
use slotcask_raft::consensus::Members;
use slotcask_raft::machine::StateMachine;
use slotcask_testing::history::{Action, is_linearizable};
use std::hash::Hasher;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;

pub const MACHINES: u64 = 5;
/// Size of a log that about 25 large entries fill.
pub const SMALL_LOG: u64 = 1 << 20;
const CLIENTS: u64 = 4;
/// Number of faults and repairs.
const STEPS: u64 = 40;
/// Maximum time from the last fault until the cluster works again.
const HEALED_WITHIN: Duration = Duration::from_secs(30);

/// Counts of events.
#[derive(Debug, Default)]
pub struct Tally {
    pub writes: u64,
    pub reads: u64,
    pub deaths: u64,
    pub power_losses: u64,
    pub changes_of_members: u64,
    pub snapshots: u64,
    /// Longest time until a cluster worked again.
    pub healed_after: Duration,
}

impl Tally {
    pub fn add(&mut self, other: &Self) {
        self.writes += other.writes;
        self.reads += other.reads;
        self.deaths += other.deaths;
        self.power_losses += other.power_losses;
        self.changes_of_members += other.changes_of_members;
        self.snapshots += other.snapshots;
        self.healed_after = self.healed_after.max(other.healed_after);
    }
}

pub struct Cluster {
    pub network: Arc<Network>,
    pub machines: Vec<Machine>,
    pub random: Random,
    pub tally: Tally,
    /// Log of all events, to find the cause of a violation.
    pub story: Vec<String>,
    pub since: tokio::time::Instant,
    pub setup: Setup,
    seed: u64,
    seen: Arc<Seen>,
    clients: Vec<JoinHandle<()>>,
}

impl Cluster {
    pub fn new(seed: u64, setup: Setup) -> Self {
        let (network, ledger) = (Network::new(seed), Arc::default());
        let machine = |id| Machine::new((id, seed << 3 | id), setup, &network, &ledger);
        Self {
            machines: (1..=setup.machines).map(machine).collect(),
            network,
            random: Random(seed << 8 | 1),
            tally: Tally::default(),
            story: Vec::new(),
            since: tokio::time::Instant::now(),
            setup,
            seed,
            seen: Arc::default(),
            clients: Vec::new(),
        }
    }

    /// Starts all machines, and makes the first ones a group.
    pub async fn found(&mut self) -> Result<(), String> {
        self.start_all().await?;
        let members: Members =
            (1..=self.setup.voters).map(|id| (id, format!("node-{id}"))).collect();
        let first = self.network.wires().nodes[&1].clone();
        first.initialize(&members).await.map_err(|error| error.to_string())
    }

    pub fn start_clients(&mut self) {
        for number in 0..CLIENTS {
            let (network, seen) = (self.network.clone(), self.seen.clone());
            let random = Random(self.seed << 16 | number << 4 | 1);
            self.clients.push(tokio::spawn(Client { network, seen, random, leader: 1 }.run()));
        }
    }

    pub async fn stop_clients(&mut self) -> Result<(), String> {
        for client in self.clients.drain(..) {
            client.abort();
            if client.await.is_err_and(|error| error.is_panic()) {
                return Err("a client panicked".to_owned());
            }
        }
        Ok(())
    }

    /// Records an event with the state of all nodes.
    pub fn note(&mut self, what: &str) {
        let wires = self.network.wires();
        let stands = wires.nodes.iter().map(|(id, node)| {
            let state = node.state();
            let index = |id: Option<slotcask_raft::LogId>| id.map_or(0, |id| id.index);
            format!(
                " {id}:{}{}{}/{}/{}",
                state.term,
                if state.leader == Some(*id) { "L" } else { "F" },
                index(state.applied),
                index(state.snapshot),
                index(state.purged)
            )
        });
        let stands: String = stands.collect();
        let stopped = wires
            .nodes
            .iter()
            .filter_map(|(id, node)| Some(format!(" {id} stopped: {}", node.state().stopped?)));
        let panics = std::mem::take(&mut *super::PANICS.lock().unwrap());
        let stands = stands + &stopped.collect::<String>() + &panics.join("; ");
        drop(wires);
        self.story.push(format!("{:?} {what}:{stands}", self.since.elapsed()));
    }

    /// The node that claims leadership in the highest term. Partitioned nodes may still claim earlier terms.
    pub fn leader(&self) -> Option<Arc<Member>> {
        let wires = self.network.wires();
        let leads = wires.nodes.iter().filter(|(id, node)| node.state().leader == Some(**id));
        leads.max_by_key(|(_, node)| node.state().term).map(|(_, node)| node.clone())
    }

    /// Waits until a leader accepts writes and all voters have applied them.
    pub async fn heal(&mut self) -> Result<Vec<Arc<Member>>, String> {
        let start = tokio::time::Instant::now();
        loop {
            let stands: Vec<_> = {
                let wires = self.network.wires();
                wires.nodes.iter().map(|(id, node)| (*id, node.state())).collect()
            };
            if start.elapsed() > HEALED_WITHIN {
                return Err(format!("not healed after {HEALED_WITHIN:?}: {stands:?}"));
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
            self.enlarge_spent_logs().await?;
            if start.elapsed() > HEALED_WITHIN / 2 {
                self.enlarge_outgrown_logs().await?;
            }
            let Some(leader) = self.leader() else { continue };
            let question = query(SHARED, 0);
            let read = tokio::time::timeout(Duration::from_secs(1), leader.read(&question)).await;
            if !matches!(read, Ok(Ok(_))) {
                continue;
            }
            let state = leader.state();
            let voters: Vec<_> = {
                let wires = self.network.wires();
                state.voters.iter().filter_map(|id| wires.nodes.get(id).cloned()).collect()
            };
            if voters.iter().all(|node| node.state().applied >= state.applied) {
                self.tally.healed_after = self.tally.healed_after.max(start.elapsed());
                return Ok(voters);
            }
        }
    }
}

/// Runs the simulation for one seed.
pub async fn live(seed: u64) -> Result<Tally, String> {
    Ok(live_for(seed, STEPS).await?.tally)
}

/// Runs a short simulation. Returns its events, and the hash of its messages.
pub async fn history(seed: u64) -> Result<Vec<String>, String> {
    let mut cluster = live_for(seed, STEPS / 4).await?;
    cluster.story.push(format!("messages: {:x}", cluster.network.wires().trace.finish()));
    Ok(cluster.story)
}

async fn live_for(seed: u64, steps: u64) -> Result<Cluster, String> {
    let setup = if seed.is_multiple_of(2) { Setup::members(MACHINES, 3) } else { Setup::NODES };
    let mut cluster = Cluster::new(seed, setup);
    // This log fills before the others are purged.
    cluster.machines[1].setup.log_size = SMALL_LOG;
    let lived = play(&mut cluster, steps).await;
    lived.map_err(|what| format!("{what}\n{}", cluster.story.join("\n")))?;
    Ok(cluster)
}

async fn play(cluster: &mut Cluster, steps: u64) -> Result<(), String> {
    cluster.found().await?;
    cluster.start_clients();
    tokio::time::sleep(Duration::from_secs(1)).await;
    for _ in 0..steps {
        cluster.step().await?;
        let pause = cluster.random.below(800);
        tokio::time::sleep(Duration::from_millis(pause)).await;
    }
    finish(cluster).await
}

/// Ends all faults, and checks the cluster and the answers to its clients.
pub async fn finish(cluster: &mut Cluster) -> Result<(), String> {
    let seen = cluster.seen.clone();
    cluster.mend();
    cluster.start_all().await?;
    cluster.heal().await?;
    cluster.stop_clients().await?;
    // Requests in flight end within this time.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let voters = cluster.heal().await?;
    agree(&voters, &seen)?;

    cluster.note("the end");
    if cluster.story.iter().any(|line| line.contains("log reversion")) {
        return Err("a follower lacks what it had acknowledged".to_owned());
    }
    let tally = &mut cluster.tally;
    tally.snapshots += voters.iter().filter(|node| node.state().snapshot.is_some()).count() as u64;
    let events = std::mem::take(&mut *seen.events.lock().unwrap());
    for (key, events) in events.iter().enumerate() {
        let reads = events.iter().filter(|event| matches!(event.action, Action::Read(_)));
        let reads = reads.count() as u64;
        tally.reads += reads;
        tally.writes += events.len() as u64 - reads;
        if !is_linearizable(events) {
            return Err(format!("what clients saw of key {key} is not linearizable: {events:?}"));
        }
    }
    tally.writes += seen.kept.lock().unwrap().len() as u64;
    Ok(())
}

/// Checks that all voters have the acknowledged writes and the same contents.
fn agree(voters: &[Arc<Member>], seen: &Seen) -> Result<(), String> {
    let get = |node: &Member, table: &str, key: u64| {
        let found = node.handler().machine().machine.get(table, query(table, key).key);
        found.map_err(|error| error.to_string())
    };
    for node in voters {
        let machine = node.handler().machine();
        let applied = machine.applied().map_err(|error| error.to_string())?;
        machine.check("a voter", &applied).map_err(|error| error.to_string())?;
        for key in seen.kept.lock().unwrap().iter() {
            if get(node, KEPT, *key)?.is_none() {
                let has = |node: &Arc<Member>| get(node, KEPT, *key).map(|found| found.is_some());
                let all: Vec<_> = voters.iter().map(has).collect();
                return Err(format!(
                    "{key} was acknowledged, and a voter does not have it: {all:?}"
                ));
            }
        }
        for key in 0..KEYS as u64 {
            let (has, first) = (get(node, SHARED, key)?, get(&voters[0], SHARED, key)?);
            if has != first {
                return Err(format!("voters differ in key {key}: {has:?} and {first:?}"));
            }
        }
    }
    Ok(())
}
