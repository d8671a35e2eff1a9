//! A simulated machine: a disk, and a node while it runs.

use crate::network::{Network, Port};
use crate::witness::{Ledger, Witness};
use slotcask::Options;
use slotcask_io::sim::{CrashPlan, env_of};
use slotcask_io::{SimDisk, SimOptions};
use slotcask_raft::consensus::{Node, NodeConfig};
use slotcask_raft::machine::{Handler, SnapshotPolicy, StateMachine};
use slotcask_raft::store::StoreMachine;
use slotcask_raft::{GroupId, RaftLog, RaftLogConfig, Result};
use std::sync::Arc;
use std::time::Duration;

pub type Member = Node<Witness>;

/// Interval of flushes.
const FLUSH_EVERY: Duration = Duration::from_millis(1);

pub struct Machine {
    pub id: u64,
    disk: SimDisk,
    node: Option<Arc<Member>>,
    network: Arc<Network>,
    ledger: Arc<Ledger>,
}

impl Machine {
    pub fn new(id: u64, seed: u64, network: &Arc<Network>, ledger: &Arc<Ledger>) -> Self {
        let disk = SimDisk::new(SimOptions { seed, ..SimOptions::default() });
        Self { id, disk, node: None, network: network.clone(), ledger: ledger.clone() }
    }

    pub const fn is_up(&self) -> bool {
        self.node.is_some()
    }

    /// Starts a node with the files on the disk.
    pub async fn start(&mut self) -> Result<String> {
        let env = env_of(self.id, &self.disk);
        let config = RaftLogConfig::default()
            .segment_size(64 << 10)
            .size_max(64 << 20)
            .cache(64, 64 << 10)
            .background(false);
        let log = RaftLog::open_in(env.clone(), "/log", config)?;
        let options = Options::new().log_size(1 << 20).background(false);
        let machine = StoreMachine::open(&env, "/machine", options)?;
        let machine = Witness::new(&env, machine, &self.ledger)?;
        let state = log.group(GroupId(1)).state();
        let began = format!("{state:?} machine {:?}", machine.applied()?.last);
        let handler = Handler::new(&env, machine, "/snapshots", SnapshotPolicy::default())?;
        let config = NodeConfig::default()
            .timing(Duration::from_millis(50), Duration::from_millis(300))
            .snapshots(120, 20);
        let port = Arc::new(Port { from: self.id, network: self.network.clone() });
        let group = log.group(GroupId(1));
        let node = Arc::new(Node::start(self.id, group, Arc::new(handler), port, &config).await?);
        self.network.wires().nodes.insert(self.id, node.clone());
        let running = Arc::downgrade(&node);
        tokio::spawn(async move {
            while running.strong_count() > 0 {
                tokio::time::sleep(FLUSH_EVERY).await;
                // Waiting callbacks get the error.
                drop(log.poll());
            }
        });
        self.node = Some(node);
        Ok(began)
    }

    /// Kills the node. A power loss also removes all or some unsynced writes.
    pub async fn die(&mut self, power_loss: Option<u64>) {
        let Some(node) = self.node.take() else { return };
        self.disk.stop_after(self.disk.io_count());
        let left = match power_loss {
            Some(seed) => self.disk.crash(&mut CrashPlan::random(seed)),
            None => self.disk.after_kill(),
        };
        self.disk = left;
        self.network.wires().nodes.remove(&self.id);
        // Stop the node's tasks. Their errors do not matter.
        drop(tokio::time::timeout(Duration::from_secs(1), node.stop()).await);
    }
}
