//! Three members on real files refuse invalid commands and votes, and resolve conflicts between their logs.

use crate::notes::Notes;
use bytes::Bytes;
use slotcask::Options;
use slotcask_io::{Env, OsOptions};
use slotcask_raft::consensus::{Call, Members, Node, NodeConfig, NodeState, Transport};
use slotcask_raft::machine::{Handler, SnapshotPolicy, StateMachine};
use slotcask_raft::store::{Command, Operation, Payload, Reply, StoreMachine};
use slotcask_raft::{Entry, Error, GroupId, LogId, RaftLog, RaftLogConfig, Result, Vote};
use std::assert_matches;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(20);

/// Delivers requests to the nodes that run.
struct Switch<M: StateMachine>(Mutex<BTreeMap<u64, Arc<Node<M>>>>);

impl<M: StateMachine> Transport for Switch<M> {
    fn call(&self, target: u64, _: &str, request: Bytes) -> Call {
        let node = self.0.lock().unwrap().get(&target).cloned();
        Box::pin(async move {
            match node {
                Some(node) => Ok(node.handle(&request).await),
                None => Err(io::ErrorKind::ConnectionRefused.into()),
            }
        })
    }
}

struct Cluster<M: StateMachine> {
    dir: tempfile::TempDir,
    open: fn(&Env, &Path) -> M,
    switch: Arc<Switch<M>>,
    logs: BTreeMap<u64, RaftLog>,
    /// Election timeout of the nodes that start next.
    election: Duration,
}

fn store(env: &Env, dir: &Path) -> StoreMachine {
    StoreMachine::open(env, dir.join("store"), Options::new()).unwrap()
}

impl<M: StateMachine> Cluster<M> {
    async fn new(open: fn(&Env, &Path) -> M) -> Self {
        Self::with(open, RaftLogConfig::default()).await
    }

    async fn with(open: fn(&Env, &Path) -> M, config: RaftLogConfig) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let switch = Arc::new(Switch(Mutex::default()));
        let election = Duration::from_secs(2);
        let mut cluster = Self { dir, open, switch, logs: BTreeMap::new(), election };
        for id in 1..=3 {
            cluster.start(id, config.clone()).await.unwrap();
        }
        let members: Members = (1..=3).map(|id| (id, format!("node-{id}"))).collect();
        cluster.node(1).initialize(&members).await.unwrap();
        cluster
    }

    fn dir_of(&self, id: u64) -> PathBuf {
        self.dir.path().join(format!("node-{id}"))
    }

    async fn start(&mut self, id: u64, config: RaftLogConfig) -> Result<()> {
        let (env, dir) = (Env::system(OsOptions::default()), self.dir_of(id));
        std::fs::create_dir_all(&dir).unwrap();
        let log = RaftLog::open(dir.join("log"), config)?;
        let (machine, snapshots) = ((self.open)(&env, &dir), dir.join("snapshots"));
        let handler = Handler::new(&env, machine, snapshots, SnapshotPolicy::default())?;
        let config = NodeConfig::default().timing(self.election / 10, self.election);
        let group = log.group(GroupId(0));
        let node = Node::start(id, group, Arc::new(handler), self.switch.clone(), &config).await?;
        self.switch.0.lock().unwrap().insert(id, Arc::new(node));
        self.logs.insert(id, log);
        Ok(())
    }

    fn node(&self, id: u64) -> Arc<Node<M>> {
        self.switch.0.lock().unwrap()[&id].clone()
    }

    async fn leader(&self) -> Arc<Node<M>> {
        let node = self.node(1);
        // A leader accepts commands once an entry of its own term is applied.
        let leads = |state: &NodeState| state.leader.is_some() && state.applied.is_some();
        self.node(node.wait_until(PATIENCE, leads).await.unwrap().leader.unwrap())
    }
}

impl Cluster<StoreMachine> {
    async fn stop(&mut self, id: u64) {
        let node = self.switch.0.lock().unwrap().remove(&id).unwrap();
        node.stop().await.unwrap();
        node.handler().machine().close().unwrap();
        self.logs.remove(&id).unwrap().close().unwrap();
    }

    /// Sends a command to one node after another until it reaches the leader.
    async fn write(&self, command: &Command) -> Result<Reply> {
        let asked = async {
            loop {
                let nodes: Vec<_> = self.switch.0.lock().unwrap().values().cloned().collect();
                for node in nodes {
                    match node.write(command).await {
                        Err(Error::NotLeader { .. } | Error::LostLog { .. }) => {
                            tokio::time::sleep(PAUSE).await;
                        }
                        written => return written,
                    }
                }
            }
        };
        tokio::time::timeout(PATIENCE, asked).await.expect("nobody leads")
    }
}

fn has(node: &Node<StoreMachine>, key: &'static str) -> bool {
    node.handler().machine().get("t", key).unwrap().is_some()
}

fn put(time_ms: u64, key: &str, value: Bytes) -> Command {
    let key = Bytes::copy_from_slice(key.as_bytes());
    let put = Operation::Put { table: "t".to_owned(), key, value, expires_ms: None };
    Command { time_ms, operations: vec![put] }
}

/// Regression test: without validation, each of these commands stopped the leader, and then its successor.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn commands_that_no_member_can_take_are_not_proposed() {
    let cluster = Cluster::new(store).await;
    let done = Reply::Done { removed: 0 };
    assert_eq!(cluster.write(&put(0, "k", "v".into())).await.unwrap(), done);
    let node = cluster.node(1);
    let large = Bytes::from(vec![1; node.command_len_max() + 1]);
    let error = cluster.write(&put(0, "k", large.clone())).await.unwrap_err();
    assert_matches!(error, Error::TooLarge { .. });
    assert_matches!(node.propose(large).await.unwrap_err(), Error::TooLarge { .. });
    assert_matches!(node.propose("hello".into()).await.unwrap_err(), Error::InvalidCommand { .. });
    assert_matches!(cluster.write(&put(0, "", "v".into())).await.unwrap(), Reply::Invalid { .. });
    let now_ms = Env::system(OsOptions::default()).clock.wall_ms();
    let error = cluster.write(&put(now_ms * 1000, "k", "v".into())).await.unwrap_err();
    assert_matches!(error, Error::ClockAhead { .. });
    assert_eq!(cluster.write(&put(now_ms, "k", "w".into())).await.unwrap(), done);
    for id in 1..=3 {
        assert_eq!(cluster.node(id).state().stopped, None, "node {id}");
    }
}

/// If a member that lost its directory could vote, it could elect a candidate that lacks acknowledged writes.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_member_that_lost_its_directory_does_not_vote() {
    let mut cluster = Cluster::new(store).await;
    cluster.write(&put(0, "old", "v".into())).await.unwrap();
    // A leader's published state may lag behind its answers, so the test waits for keys, not for indexes.
    cluster.node(3).wait_until(PATIENCE, |_| has(&cluster.node(3), "old")).await.unwrap();
    cluster.stop(3).await;
    cluster.write(&put(0, "acknowledged", "v".into())).await.unwrap();
    for id in [1, 2] {
        cluster.stop(id).await;
    }
    std::fs::remove_dir_all(cluster.dir_of(1)).unwrap();
    for id in [1, 3] {
        cluster.start(id, RaftLogConfig::default()).await.unwrap();
    }
    // Node 3 requests the vote of that member.
    let refuses = |state: &NodeState| state.stopped.is_some();
    let state = cluster.node(1).wait_until(PATIENCE, refuses).await.unwrap();
    assert!(state.stopped.unwrap().contains("an id that was never used"));
    // Node 3 sends its request before it publishes its state, which until then names the leader of its stored vote.
    let state = cluster.node(3).wait_until(PATIENCE, |state| state.leader != Some(1)).await;
    assert_eq!(state.unwrap().leader, None);
    cluster.start(2, RaftLogConfig::default()).await.unwrap();
    cluster.write(&put(0, "new", "v".into())).await.unwrap();
    for id in [2, 3] {
        let node = cluster.node(id);
        node.wait_until(PATIENCE, |_| has(&node, "new")).await.unwrap();
        assert!(has(&node, "acknowledged"), "{id}");
    }
}

/// As in figure 8 of the Raft paper, node 3 has entries of a term that reached no other node, and entries of an earlier
/// term were committed in their place. The leader's snapshot ends with one of those, beyond the end of node 3's log.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_snapshot_replaces_a_shorter_log_of_a_later_term() {
    let mut cluster = Cluster::new(store).await;
    cluster.write(&put(0, "old", "v".into())).await.unwrap();
    cluster.node(3).wait_until(PATIENCE, |_| has(&cluster.node(3), "old")).await.unwrap();
    cluster.stop(3).await;
    for key in ["a", "b", "c", "new"] {
        cluster.write(&put(0, key, "v".into())).await.unwrap();
    }
    let node = cluster.node(1);
    node.wait_until(PATIENCE, |_| has(&node, "new")).await.unwrap();
    let last = node.log().state().last;
    node.wait_until(PATIENCE, |state| state.applied >= last).await.unwrap();
    node.snapshot().await.unwrap();
    node.wait_until(PATIENCE, |state| state.snapshot >= last).await.unwrap();
    node.purge(last.unwrap().index).await.unwrap();
    node.wait_until(PATIENCE, |state| state.purged >= last).await.unwrap();
    drop(node);
    for id in [1, 2] {
        cluster.stop(id).await;
    }
    cluster.election = Duration::from_millis(300);
    for (id, terms) in [(3, [100, 101]), (1, [102, 103])] {
        let log = RaftLog::open(cluster.dir_of(id).join("log"), RaftLogConfig::default()).unwrap();
        let group = log.group(GroupId(0));
        for term in terms {
            let next = LogId::new(term, group.state().last.unwrap().index + 1);
            group.save_vote(Vote::new(term, id)).unwrap();
            group.append(&[Entry::new(next, Payload::Nothing.encode())]).unwrap();
        }
        log.close().unwrap();
        cluster.start(id, RaftLogConfig::default()).await.unwrap();
    }
    let node = cluster.node(3);
    let is_over = |state: &NodeState| {
        state.stopped.is_some() || state.applied.is_some_and(|last| last.term > 103)
    };
    assert_eq!(node.wait_until(PATIENCE, is_over).await.unwrap().stopped, None);
    assert!(has(&node, "new"));
}

/// Sending and storing this entry takes longer than a heartbeat.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_largest_command_reaches_all_members() {
    let cluster = Cluster::new(|_, _| Notes::default()).await;
    let leader = cluster.leader().await;
    let largest = Bytes::from(vec![7; leader.command_len_max()]);
    let reply = leader.propose(largest).await.unwrap();
    assert_eq!(reply, slotcask_raft::ENTRY_LEN_MAX.to_string());
    let applied = leader.state().applied;
    for id in 1..=3 {
        cluster.node(id).wait_until(PATIENCE, |state| state.applied >= applied).await.unwrap();
    }
}

/// Applications that purge late need the last fifth of the log.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn followers_take_commands_into_the_last_fifth_of_their_logs() {
    const SEGMENT: u64 = 64 << 10;
    // Two segments are reserved.
    let config = RaftLogConfig::default().segment_size(SEGMENT).size_max(12 * SEGMENT);
    let cluster = Cluster::with(|_, _| Notes::default(), config).await;
    let leader = cluster.leader().await;
    while cluster.logs[&leader.id()].stat().log.used_bytes < 10 * SEGMENT * 85 / 100 {
        let proposed = leader.propose(Bytes::from(vec![7; 4096]));
        tokio::time::timeout(PATIENCE, proposed).await.expect("room for a command").unwrap();
    }
}
