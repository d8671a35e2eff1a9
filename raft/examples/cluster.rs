//! Three nodes in one process: they elect a leader, take writes and answer linearizable reads. One node fails and
//! returns, and a fourth node, started from a snapshot, replaces the first. Run it with `cargo run -p slotcask-raft
//! --features openraft --example cluster`.

#![allow(clippy::disallowed_methods, reason = "the program waits in real time")]

use bytes::Bytes;
use slotcask::Options;
use slotcask_io::{Env, OsOptions};
use slotcask_raft::consensus::{Call, Members, Node, NodeConfig, Transport};
use slotcask_raft::machine::{Handler, SnapshotPolicy};
use slotcask_raft::store::{Command, Operation, Query, Reply, StoreMachine};
use slotcask_raft::{Error, GroupId, RaftLog, RaftLogConfig};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

type Member = Node<StoreMachine>;
pub(crate) type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

const PATIENCE: Duration = Duration::from_secs(30);
/// Pause before a client retries.
const PAUSE: Duration = Duration::from_millis(20);

/// The network: direct calls to the nodes that run.
#[derive(Default)]
struct Switch(Mutex<BTreeMap<u64, Arc<Member>>>);

impl Transport for Switch {
    fn call(&self, target: u64, _address: &str, request: Bytes) -> Call {
        let node = self.0.lock().expect("no holder panics").get(&target).cloned();
        Box::pin(async move {
            match node {
                Some(node) => Ok(node.handle(&request).await),
                None => Err(io::Error::from(io::ErrorKind::ConnectionRefused)),
            }
        })
    }
}

pub(crate) struct Cluster {
    env: Env,
    root: PathBuf,
    switch: Arc<Switch>,
    logs: BTreeMap<u64, RaftLog>,
}

impl Cluster {
    /// Starts three nodes in `root`, and makes them the voters.
    pub(crate) async fn of_three(root: &Path) -> Outcome<Self> {
        let mut cluster = Self {
            env: Env::system(OsOptions::default()),
            root: root.to_owned(),
            switch: Arc::default(),
            logs: BTreeMap::new(),
        };
        for id in 1..=3 {
            cluster.start(id).await?;
        }
        let members: Members = (1..=3).map(|id| (id, format!("node-{id}"))).collect();
        cluster.node(1).initialize(&members).await?;
        Ok(cluster)
    }

    /// Starts a node with the files in its directory.
    async fn start(&mut self, id: u64) -> Outcome<()> {
        let (env, dir) = (self.env.clone(), self.root.join(format!("node-{id}")));
        std::fs::create_dir_all(&dir)?;
        let config = RaftLogConfig::default().segment_size(1 << 20).size_max(64 << 20);
        let log = RaftLog::open(dir.join("log"), config)?;
        let machine =
            StoreMachine::open(&env, dir.join("store"), Options::new().log_size(8 << 20))?;
        let handler = Arc::new(Handler::new(
            &env,
            machine,
            dir.join("snapshots"),
            SnapshotPolicy::default(),
        )?);
        // Take snapshots only on request, and purge the whole log before them.
        let config = NodeConfig::default()
            .timing(Duration::from_millis(100), Duration::from_secs(1))
            .snapshots(1_000_000, 0);
        let node =
            Node::start(id, log.group(GroupId(0)), handler, self.switch.clone(), &config).await?;
        self.switch.0.lock().expect("no holder panics").insert(id, Arc::new(node));
        self.logs.insert(id, log);
        Ok(())
    }

    /// Stops a node and closes its files.
    async fn stop(&mut self, id: u64) -> Outcome<()> {
        let node = self.switch.0.lock().expect("no holder panics").remove(&id);
        let node = node.ok_or("it is not up")?;
        node.stop().await?;
        node.handler().machine().close()?;
        self.logs.remove(&id).ok_or("it has no log")?.close()?;
        Ok(())
    }

    fn node(&self, id: u64) -> Arc<Member> {
        self.switch.0.lock().expect("no holder panics")[&id].clone()
    }

    /// Waits for a leader. A node that was cut off may still consider itself the leader of an earlier term.
    pub(crate) async fn leader(&self) -> Outcome<Arc<Member>> {
        let nodes: BTreeMap<u64, Arc<Member>> =
            self.switch.0.lock().expect("no holder panics").clone();
        let until = Instant::now() + PATIENCE;
        while Instant::now() < until {
            let newest = nodes.values().map(|node| node.state()).max_by_key(|state| state.term);
            let leader = newest.and_then(|state| nodes.get(&state.leader?));
            if let Some(leader) = leader {
                return Ok(leader.clone());
            }
            tokio::time::sleep(PAUSE).await;
        }
        Err("nobody leads".into())
    }

    pub(crate) async fn write(&self, key: &str, value: &str) -> Outcome<Reply> {
        let put = Operation::Put {
            table: "greetings".to_owned(),
            key: Bytes::copy_from_slice(key.as_bytes()),
            value: Bytes::copy_from_slice(value.as_bytes()),
            expires_ms: None,
        };
        let command = Command { time_ms: self.env.clock.wall_ms(), operations: vec![put] };
        loop {
            match self.leader().await?.write(&command).await {
                // An election is under way.
                Err(Error::NotLeader { .. }) => tokio::time::sleep(PAUSE).await,
                written => return Ok(written?),
            }
        }
    }

    async fn read(&self, key: &str) -> Outcome<Option<Bytes>> {
        let query =
            Query { table: "greetings".to_owned(), key: Bytes::copy_from_slice(key.as_bytes()) };
        loop {
            match self.leader().await?.read(&query).await {
                Err(Error::NotLeader { .. }) => tokio::time::sleep(PAUSE).await,
                read => return Ok(read?),
            }
        }
    }
}

/// Runs everything in `root`.
pub async fn run(root: &Path) -> Outcome<()> {
    let mut cluster = Cluster::of_three(root).await?;
    let state = cluster.leader().await?.state();
    println!("node {:?} leads in term {}", state.leader, state.term);

    cluster.write("hello", "world").await?;
    assert_eq!(cluster.read("hello").await?, Some("world".into()));
    println!("a write and a linearizable read");

    let lost = cluster.leader().await?.state().leader.ok_or("somebody leads")?;
    cluster.stop(lost).await?;
    for number in 0..500 {
        cluster.write(&format!("key-{number}"), "written by two").await?;
    }
    println!(
        "node {lost} is lost; node {:?} leads, and took 500 writes",
        cluster.leader().await?.state().leader
    );
    cluster.start(lost).await?;
    let applied = cluster.leader().await?.state().applied;
    let back = cluster.node(lost).wait_until(PATIENCE, |state| state.applied >= applied).await?;
    println!("node {lost} is back and has applied {:?}", back.applied.ok_or("it has")?.to_string());

    let leader = cluster.leader().await?;
    leader.snapshot().await?;
    let purged = leader
        .wait_until(PATIENCE, |state| state.purged.is_some_and(|purged| purged.index >= 500))
        .await?;
    println!(
        "a snapshot up to {}, the log purged behind it",
        purged.snapshot.ok_or("it was made")?
    );
    cluster.start(4).await?;
    leader.add_learner(4, "node-4").await?;
    let learned = cluster
        .node(4)
        .wait_until(PATIENCE, |state| state.snapshot.is_some() && state.applied >= purged.applied)
        .await?;
    println!("node 4 was brought up by a snapshot up to {}", learned.snapshot.ok_or("it has")?);

    let voters = BTreeSet::from([2, 3, 4]);
    leader.set_voters(voters.clone()).await?;
    let state = cluster.node(4).wait_until(PATIENCE, |state| state.voters == voters).await?;
    cluster.stop(1).await?;
    cluster.write("hello", "again").await?;
    assert_eq!(cluster.read("hello").await?, Some("again".into()));
    assert_eq!(cluster.read("key-499").await?, Some("written by two".into()));
    println!("{:?} vote now, and go on without node 1", state.voters);
    for id in 2..=4 {
        cluster.stop(id).await?;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Outcome<()> {
    let dir = tempfile::tempdir()?;
    run(dir.path()).await
}
