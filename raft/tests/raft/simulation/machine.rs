//! A simulated machine: a disk, and a node while it runs.

use super::network::{Network, Port};
use super::witness::{Ledger, Quirks, Witness};
use slotcask::Options;
use slotcask_io::sim::{CrashPlan, env_of};
use slotcask_io::{Env, SimDisk, SimOptions};
use slotcask_raft::cluster::upkeep::{self, Health, Surroundings};
use slotcask_raft::consensus::{Node, NodeConfig};
use slotcask_raft::machine::{Handler, SnapshotPolicy, StateMachine};
use slotcask_raft::store::StoreMachine;
use slotcask_raft::{GroupId, RaftLog, RaftLogConfig, Result};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinHandle;

pub type Member = Node<Witness>;

/// Free bytes that a member wants on its disk.
const DISK_RESERVE: u64 = 1 << 20;

/// The equipment of all machines of a cluster.
#[derive(Debug, Clone, Copy)]
pub struct Setup {
    pub machines: u64,
    /// Number of the first voters.
    pub voters: u64,
    /// True if nodes have the configuration and the upkeep of a cluster's members. Otherwise openraft purges their logs.
    pub are_members: bool,
    pub log_size: u64,
    pub disk_size: Option<u64>,
    /// Interval of the log's flushes.
    pub flush_every: Duration,
}

impl Setup {
    pub const NODES: Self = Self {
        machines: super::life::MACHINES,
        voters: 3,
        are_members: false,
        log_size: 64 << 20,
        disk_size: None,
        flush_every: Duration::from_millis(1),
    };

    pub const fn members(machines: u64, voters: u64) -> Self {
        let flush_every = Duration::from_millis(4);
        Self {
            machines,
            voters,
            are_members: true,
            log_size: 3 << 20,
            disk_size: None,
            flush_every,
        }
    }
}

pub struct Machine {
    pub id: u64,
    pub disk: SimDisk,
    pub quirks: Arc<Quirks>,
    /// The task of the upkeep. It ends with the reason why the node has stopped.
    pub upkeep: Option<JoinHandle<String>>,
    /// Applies from the next start on.
    pub setup: Setup,
    options: SimOptions,
    node: Option<Arc<Member>>,
    network: Arc<Network>,
    ledger: Arc<Ledger>,
}

/// The view of a node that the probes of a real member give.
struct View {
    node: Arc<Member>,
    network: Arc<Network>,
}

impl Surroundings for View {
    fn health_of(&self, id: u64) -> Option<Health> {
        let (wires, own) = (self.network.wires(), self.node.id());
        let is_cut = wires.cut.contains(&(own, id)) || wires.cut.contains(&(id, own));
        wires.nodes.get(&id).filter(|_| !is_cut).map(|node| Health::of(node, DISK_RESERVE))
    }

    async fn hand_over(&self, id: u64) -> Result<()> {
        self.node.hand_over(id).await
    }
}

/// Opens a log that flushes only when it is polled.
pub fn open_log(env: &Env, size_max: u64) -> Result<RaftLog> {
    let config = RaftLogConfig::default().segment_size(64 << 10).size_max(size_max);
    RaftLog::open_in(env.clone(), "/log", config.cache(64, 64 << 10).background(false))
}

/// Stops a disk, and returns what a kill leaves of it, or a power loss with this seed.
pub fn disk_after(disk: &SimDisk, power_loss: Option<u64>) -> SimDisk {
    disk.stop_after(disk.io_count());
    power_loss.map_or_else(|| disk.after_kill(), |seed| disk.crash(&mut CrashPlan::random(seed)))
}

impl Machine {
    pub fn new(
        (id, seed): (u64, u64),
        setup: Setup,
        network: &Arc<Network>,
        ledger: &Arc<Ledger>,
    ) -> Self {
        let options = SimOptions { seed, capacity_bytes: setup.disk_size, ..SimOptions::default() };
        let (disk, quirks) = (SimDisk::new(options.clone()), Arc::default());
        let (network, ledger) = (network.clone(), ledger.clone());
        Self { id, disk, quirks, upkeep: None, options, setup, node: None, network, ledger }
    }

    pub const fn is_up(&self) -> bool {
        self.node.is_some()
    }

    /// Starts a node with the files on the disk.
    pub async fn start(&mut self) -> Result<String> {
        let env = env_of(self.options.seed, &self.disk);
        let log = open_log(&env, self.setup.log_size)?;
        let options = Options::new().log_size(1 << 20).background(false);
        let machine = StoreMachine::open(&env, "/machine", options)?;
        let is_durable = self.setup.are_members;
        let machine = Witness::new(&env, (machine, is_durable), &self.ledger, &self.quirks)?;
        let state = log.group(GroupId(1)).state();
        let began = format!("{state:?} machine {:?}", machine.applied()?.last);
        let handler = Handler::new(&env, machine, "/snapshots", SnapshotPolicy::default())?;
        let config = match self.setup.are_members {
            true => upkeep::node_config(),
            false => NodeConfig::default()
                .timing(Duration::from_millis(50), Duration::from_millis(300))
                .snapshots(120, 20),
        };
        let port = Arc::new(Port { from: self.id, network: self.network.clone() });
        let group = log.group(GroupId(1));
        let node = Arc::new(Node::start(self.id, group, Arc::new(handler), port, &config).await?);
        self.network.wires().nodes.insert(self.id, node.clone());
        let (running, flush_every) = (Arc::downgrade(&node), self.setup.flush_every);
        tokio::spawn(async move {
            while running.strong_count() > 0 {
                tokio::time::sleep(flush_every).await;
                // Waiting callbacks get the error.
                drop(log.poll());
            }
        });
        let view = View { node: node.clone(), network: self.network.clone() };
        let upkeep = async move { upkeep::run(&view.node, &view, DISK_RESERVE).await };
        self.upkeep = self.setup.are_members.then(|| tokio::spawn(upkeep));
        self.node = Some(node);
        Ok(began)
    }

    /// Kills the node. A power loss also removes all or some unsynced writes.
    pub async fn die(&mut self, power_loss: Option<u64>) {
        let Some(node) = self.node.take() else { return };
        self.upkeep.take().inspect(JoinHandle::abort);
        self.disk = disk_after(&self.disk, power_loss);
        self.network.wires().nodes.remove(&self.id);
        // Stop the node's tasks. Their errors do not matter.
        drop(tokio::time::timeout(Duration::from_secs(1), node.stop()).await);
    }

    /// Kills the node, and gives the machine an empty disk.
    pub async fn lose_disk(&mut self) {
        self.die(None).await;
        // The seed also decides the id of the new log.
        self.options.seed += 1 << 32;
        self.disk = SimDisk::new(self.options.clone());
    }
}
