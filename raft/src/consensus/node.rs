//! One member of a group.
//!
//! openraft's deeply nested futures are boxed, so that callers stay below the compiler's recursion limit.

mod room;

use crate::consensus::adapter::{Answer, LogStore, Machine, TypeConfig, id_from, off_thread};
use crate::consensus::network::{Network, Transport};
use crate::consensus::pulse::{self, Pulse};
use crate::consensus::receiving::Receiver;
use crate::consensus::roster::Roster;
use crate::consensus::vitals::Vitals;
use crate::consensus::wire::{Request, Response, unreadable};
use crate::error::{Error, Result, failed};
use crate::ids::LogId;
use crate::log::Group;
use crate::machine::{Handler, Images, StateMachine};
use crate::store::{Command, Query, Reply};
use bytes::Bytes;
#[cfg(feature = "cluster")]
use openraft::Instant;
use openraft::errors::{ClientWriteError, ForwardToLeader, LinearizableReadError, RaftError};
use openraft::metrics::WaitError;
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::{InstantOf, OneshotSenderOf};
use openraft::type_config::async_runtime::watch::WatchReceiver;
use openraft::{BasicNode, ChangeMembers, Raft, RaftMetrics, ReadPolicy};
use parking_lot::Mutex;
use slotcask_format::field::Field;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
#[cfg(feature = "cluster")]
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Ids and addresses of a group's voters.
pub type Members = BTreeMap<u64, String>;

/// Log usage in thousandths from which entries are purged even if a follower needs them. This is below the usage at which
/// a follower refuses the largest entry.
pub(crate) const FILL_URGENT: u32 = 680;

/// Log usage in thousandths above which a cluster's leader proposes no more commands. The remaining space is for
/// openraft's own entries.
#[cfg(feature = "cluster")]
const FILL_MAX: u32 = 800;

/// Log usage in thousandths above which a node refuses commands, and keeps its committed id only in memory. The remaining
/// space is for elections and purges.
pub(crate) const FILL_LAST: u32 = 950;

/// Time without an answer after which the wait for a new learner fails.
const SILENCE_MAX: Duration = Duration::from_secs(120);

/// The reason why a node has stopped after a panic.
const PANICKED: &str = "one of its tasks has panicked, which is a bug: start it again";

/// Configuration of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeConfig {
    /// Interval of a leader's heartbeats. Default: 50 ms.
    pub heartbeat: Duration,
    /// Minimum time without a heartbeat before a node stands for election. The actual time is random, up to twice as
    /// long. A round trip between nodes must take less. Default: 300 ms.
    pub election: Duration,
    /// Number of entries after which a node makes a snapshot and purges its log. Default: 100,000.
    pub snapshot_after: u64,
    /// Number of entries before a snapshot that stay in the log, for followers that lag slightly. Default: 10,000.
    pub keep_behind_snapshot: u64,
    /// Enables pre-vote: a node checks that it could win before it starts an election. A partitioned node then does not
    /// depose the leader when it returns. Default: false.
    pub pre_vote: bool,
    /// Time allowed for a follower to sync entries, in addition to one `election`. After it, the leader abandons the
    /// request, pauses, and resends the entries. Default: zero.
    pub sync_time: Duration,
}

impl Default for NodeConfig {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(50),
            election: Duration::from_millis(300),
            snapshot_after: 100_000,
            keep_behind_snapshot: 10_000,
            pre_vote: false,
            sync_time: Duration::ZERO,
        }
    }
}

impl NodeConfig {
    /// Sets [`NodeConfig::heartbeat`] and [`NodeConfig::election`].
    #[must_use]
    pub const fn timing(mut self, heartbeat: Duration, election: Duration) -> Self {
        (self.heartbeat, self.election) = (heartbeat, election);
        self
    }

    /// Sets [`NodeConfig::snapshot_after`] and [`NodeConfig::keep_behind_snapshot`].
    #[must_use]
    pub const fn snapshots(mut self, after: u64, keep: u64) -> Self {
        (self.snapshot_after, self.keep_behind_snapshot) = (after, keep);
        self
    }

    /// Sets [`NodeConfig::pre_vote`].
    #[must_use]
    pub const fn pre_vote(mut self, pre_vote: bool) -> Self {
        self.pre_vote = pre_vote;
        self
    }
}

/// State of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NodeState {
    /// Current term.
    pub term: u64,
    /// The leader, if the node knows one.
    pub leader: Option<u64>,
    /// Last applied entry.
    pub applied: Option<LogId>,
    /// Last entry in the newest snapshot.
    pub snapshot: Option<LogId>,
    /// Last purged entry.
    pub purged: Option<LogId>,
    /// The voters that the node knows.
    pub voters: BTreeSet<u64>,
    /// Addresses of all members that the node knows, including learners.
    pub members: Members,
    /// True while a change of the voters is in progress.
    pub is_changing: bool,
    /// Index of the last entry known to be replicated to each member. Filled only on a leader.
    pub matched: BTreeMap<u64, u64>,
    /// The reason why the node stopped; `None` while it runs. Restart the node after correcting the cause.
    pub stopped: Option<String>,
}

/// A member of a group: its log, its state machine, and the consensus between members.
///
/// Call all methods within a multi-threaded tokio runtime, because the log and the state machine may block on the disk.
pub struct Node<M: StateMachine> {
    raft: Raft<TypeConfig, Machine<M>>,
    log: Group,
    roster: Arc<Roster>,
    handler: Arc<Handler<M>>,
    /// Time of the last request that this node accepted from a leader.
    heard: Mutex<Option<InstantOf<TypeConfig>>>,
    syncs: Arc<Mutex<(u64, Duration)>>,
    /// Bytes of the log that the running proposals may take. openraft may not have appended them yet.
    proposed: Arc<AtomicU64>,
    /// As `proposed`, for the entries of a leader's unanswered appends.
    arriving: Arc<AtomicU64>,
    vitals: Arc<Vitals>,
    receiver: Arc<Receiver<M>>,
    /// True if another node leads, and has reported a full log.
    #[cfg(feature = "cluster")]
    pub(crate) is_leader_full: AtomicBool,
    /// The last answer of [`StateMachine::is_damaged`], which may wait for the disk.
    #[cfg(feature = "cluster")]
    pub(crate) is_damaged: AtomicBool,
    /// Ends the pulse when it is dropped.
    _pulse: OneshotSenderOf<TypeConfig, ()>,
}

fn not_leader(forward: &ForwardToLeader<TypeConfig>) -> Error {
    Error::NotLeader { leader: forward.leader_id }
}

fn of_write(
    action: &'static str,
    error: &RaftError<TypeConfig, ClientWriteError<TypeConfig>>,
) -> Error {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => not_leader(forward),
        error => failed(action, error),
    }
}

impl<M: StateMachine> Node<M> {
    /// Starts the member `id` with its log and its state machine.
    ///
    /// # Errors
    /// [`Error::LostLog`] if the member had another log before; [`Error::Consensus`] if the configuration is invalid,
    /// or log and machine do not match.
    pub async fn start(
        id: u64,
        log: Group,
        handler: Arc<Handler<M>>,
        transport: Arc<impl Transport>,
        config: &NodeConfig,
    ) -> Result<Self> {
        let action = "start a node";
        let of_openraft = Arc::new(config.of_openraft(format!("group {}", log.id().0))?);
        let (env, dir) = handler.place();
        let roster = Arc::new(Roster::open(env, dir, id, log.id_of_log())?);
        let (starting, last) = (Arc::clone(&handler), log.state().last);
        let prepared = off_thread(move || {
            // After a crash, the log may lack entries that the machine has applied. openraft then purges the log up to
            // the last applied entry, and needs a snapshot that covers it.
            if !starting.make_durable()? && starting.last_applied() > last {
                starting.create_snapshot()?;
            }
            Ok(())
        });
        prepared.await.map_err(|error| failed(action, error))?;
        let (vitals, syncs, sync_time) = (Vitals::new(), Arc::default(), config.sync_time);
        let patience = config.lease() + sync_time;
        let network = Network {
            transport,
            roster: Arc::clone(&roster),
            vitals: Arc::clone(&vitals),
            sync_time,
            patience,
            images: handler.is_on_demand().then(|| Arc::clone(&handler) as Arc<dyn Images>),
        };
        let store = LogStore::of_node(log.clone(), Arc::clone(&syncs), vitals.guard());
        let machine = Machine::of_node(Arc::clone(&handler), store.clone(), vitals.guard());
        let raft = Box::pin(Raft::new(id, of_openraft, network, store, machine));
        let raft = raft.await.map_err(|error| failed(action, error))?;
        let receiver = Arc::new(Receiver {
            raft: raft.clone(),
            log: log.clone(),
            handler: Arc::clone(&handler),
            vitals: Arc::clone(&vitals),
            patience,
            installing: TypeConfig::mutex(()),
        });
        let pulse = Pulse {
            raft: raft.clone(),
            log: log.clone(),
            vitals: Arc::clone(&vitals),
            config: config.clone(),
        };
        let (ends_pulse, dropped) = TypeConfig::oneshot();
        drop(TypeConfig::spawn(pulse.run(dropped)));
        Ok(Self {
            raft,
            log,
            roster,
            handler,
            heard: Mutex::default(),
            syncs,
            proposed: Arc::default(),
            arriving: Arc::default(),
            vitals,
            receiver,
            #[cfg(feature = "cluster")]
            is_leader_full: AtomicBool::new(false),
            #[cfg(feature = "cluster")]
            is_damaged: AtomicBool::new(false),
            _pulse: ends_pulse,
        })
    }

    /// Creates a group with these members. Call it once, on one of the members, while all of them are new.
    ///
    /// # Errors
    /// If the node is already a member.
    pub async fn initialize(&self, members: &Members) -> Result<()> {
        let nodes: BTreeMap<u64, BasicNode> =
            members.iter().map(|(id, address)| (*id, BasicNode::new(address))).collect();
        self.raft.initialize(nodes).await.map_err(|error| failed("begin a group", error))
    }

    /// Answers a request that another node's [`Transport`] sent.
    pub async fn handle(&self, request: &[u8]) -> Bytes {
        let _guard = self.vitals.guard();
        let refusal = |error: Error| Response::Failed(error.to_string());
        let response = match Request::decode(request) {
            Ok(Request::Introduced(logs, inner)) => {
                let answer = match self.roster.learn(&logs) {
                    Ok(()) => self.answer(*inner, request.len()).await,
                    Err(error) => Err(error),
                };
                Response::Introduced(self.roster.known(), answer.unwrap_or_else(refusal).into())
            }
            Ok(decoded) => self.answer(decoded, request.len()).await.unwrap_or_else(refusal),
            Err(reason) => refusal(unreadable(&reason)),
        };
        response.encode().into()
    }

    /// Answers a request of `len` bytes.
    async fn answer(&self, request: Request, len: usize) -> Result<Response> {
        let action = "answer another node";
        if let Request::Logs(logs) = &request {
            self.roster.learn(logs)?;
        }
        if let Err(error) = self.roster.check() {
            tracing::error!(%error, "this node has stopped");
            drop(self.stop().await);
            return Err(error);
        }
        Ok(match request {
            Request::Logs(_) => Response::Logs(self.roster.known()),
            Request::Vote { pre: false, mut request, is_transfer } => {
                // A term has one leader. So the transfer comes from this node's leader if the next term is asked for.
                let own = self.raft.metrics().borrow_watched().vote;
                let is_next =
                    own.leader_id.term.checked_add(1) == Some(request.vote.leader_id.term);
                request.leadership_transfer_from = (is_transfer && is_next).then_some(own);
                Response::Vote(
                    self.raft.vote(request).await.map_err(|error| failed(action, error))?,
                )
            }
            Request::Vote { pre: true, request, .. } => Response::Vote(
                self.raft.pre_vote(request).await.map_err(|error| failed(action, error))?,
            ),
            Request::Append(request) => {
                // Noted before the answer, which may have to wait for the installation of a snapshot.
                if request.vote.leader_id.term >= self.raft.metrics().borrow_watched().current_term
                {
                    *self.heard.lock() = Some(TypeConfig::now());
                }
                Response::Append(self.take(request, len).await?)
            }
            Request::Offer { vote, meta } => self.receiver.offer(vote, meta).await?,
            Request::Chunk(chunk) => self.receiver.chunk(chunk).await?,
            Request::Install { vote } => Arc::clone(&self.receiver).install(vote).await?,
            Request::Introduced(..) => return Err(failed(action, "the request has two rosters")),
            Request::Transfer(request) => {
                let taken = self.raft.handle_transfer_leader(request).await;
                taken
                    .map_err(|error| failed(action, error))?
                    .map_err(|error| failed(action, error))?;
                Response::Transferred
            }
        })
    }

    /// Refuses a command that does not fit into an entry of this node's log.
    fn check_len(&self, what: &'static str, size: usize) -> Result<()> {
        let max = self.command_len_max();
        if size > max { Err(Error::TooLarge { what, size, max }) } else { Ok(()) }
    }

    /// Returns whether the member `id` is known to have lost its log, or a part of it.
    #[cfg(feature = "cluster")]
    pub(crate) fn has_lost_log(&self, id: u64) -> bool {
        self.roster.has_lost_log(id)
    }

    /// Usage of the log in thousandths of its size limit.
    pub(crate) fn fill(&self) -> u32 {
        self.log.log().fill()
    }

    /// Returns whether a leader should stop proposing commands until the log is purged.
    #[cfg(feature = "cluster")]
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.fill() > FILL_MAX
    }

    /// The error for a request that no leader has accepted in time.
    #[cfg(feature = "cluster")]
    pub(crate) fn refusal(&self) -> Error {
        let is_full = match self.leader() {
            Some((id, _)) if id == self.id() => self.is_nearly_full(),
            Some(_) => self.is_leader_full.load(Ordering::Relaxed),
            None => false,
        };
        if is_full { Error::LogFull } else { Error::NotLeader { leader: None } }
    }

    /// Wraps the future of a task, so that its panic stops this node.
    #[cfg(feature = "cluster")]
    pub(crate) fn guarded<F: Future>(
        &self,
        task: F,
    ) -> impl Future<Output = F::Output> + use<F, M> {
        let guard = self.vitals.guard();
        async move {
            let _guard = guard;
            task.await
        }
    }

    /// Runs `work`, which waits for the disk, on a blocking thread. Its panic stops this node.
    #[cfg(feature = "cluster")]
    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Handler<M>) -> T + Send + 'static,
    ) -> Result<T> {
        self.receiver.blocking(work).await
    }

    /// Time for which committed entries have waited, and none was applied.
    #[cfg(feature = "cluster")]
    pub(crate) fn stalled_for(&self) -> Duration {
        self.vitals.stalled_since.lock().map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Returns whether the node has stopped because of a panic.
    #[cfg(feature = "cluster")]
    pub(crate) fn has_panicked(&self) -> bool {
        self.vitals.has_panicked()
    }

    /// Maximum length of a command for [`Node::propose`] in bytes: [`Group::entry_len_max`] minus one. The logs of all
    /// members must have the same segment size.
    #[must_use]
    pub fn command_len_max(&self) -> usize {
        self.log.entry_len_max() - 1
    }

    /// Applies a command on all members, and returns the reply of the machine. The command is then durable on a
    /// majority. Concurrent callers share flushes.
    ///
    /// # Errors
    /// [`Error::TooLarge`] above [`Node::command_len_max`], [`Error::LogFull`], and errors of
    /// [`StateMachine::validate`]: the command was not proposed. [`Error::NotLeader`] names the node to ask. After
    /// [`Error::Consensus`] the command may have been applied, or may still be.
    pub async fn propose(&self, command: Bytes) -> Result<Bytes> {
        self.check_len("a command", command.len())?;
        self.handler.machine().validate(&command)?;
        Ok(self.propose_valid(command).await?.0)
    }

    /// As [`Node::propose`], for a command that this crate has encoded, and that needs no [`StateMachine::validate`]. Also
    /// returns the index of the entry. Commands are logged in the order of the first polls, unless openraft's queue is full.
    pub(crate) async fn propose_valid(&self, command: Bytes) -> Result<(Bytes, u64)> {
        self.check_len("a command", command.len())?;
        self.roster.check()?;
        let (proposal, _share) = self.admit(command)?;
        let written = Box::pin(self.raft.client_write(proposal)).await;
        let written = written.map_err(|error| of_write("write", &error))?;
        let Answer(reply) = written.data;
        Ok((reply, written.log_id.index()))
    }

    /// As [`Node::propose`], for a replicated store. An invalid command gets [`Reply::Invalid`] and is not proposed.
    ///
    /// # Errors
    /// As [`Node::propose`].
    pub async fn write(&self, command: &Command) -> Result<Reply> {
        self.check_len("a command", command.len_min())?;
        if let Some(reason) = command.invalid() {
            return Ok(Reply::Invalid { reason });
        }
        let reply = self.propose(command.encode()).await?;
        Reply::decode(&reply).map_err(|reason| failed("write", reason))
    }

    /// Reads linearizably: a majority first confirms that this node leads.
    ///
    /// # Errors
    /// [`Error::NotLeader`] names the node to ask; [`Error::Consensus`] if a majority does not respond.
    pub async fn read(&self, query: &Query) -> Result<Option<Bytes>> {
        self.confirm().await?;
        self.handler.read(&query.encode())
    }

    /// Confirms with a majority that this node leads, and waits until it has applied all entries that were committed
    /// when the call began.
    ///
    /// # Errors
    /// As [`Node::read`].
    pub async fn confirm(&self) -> Result<()> {
        self.roster.check()?;
        Box::pin(self.raft.ensure_linearizable(ReadPolicy::ReadIndex)).await.map_err(|error| {
            match &error {
                RaftError::APIError(LinearizableReadError::ForwardToLeader(forward)) => {
                    not_leader(forward)
                }
                RaftError::APIError(LinearizableReadError::QuorumNotEnough(_)) => {
                    failed("read", "a majority of the voters does not answer")
                }
                error => failed("read", error),
            }
        })?;
        Ok(())
    }

    /// Transfers leadership to another voter. Returns before the transfer completes; if it fails, an election follows.
    /// No-op on a node that does not lead.
    ///
    /// # Errors
    /// If the node has stopped.
    pub async fn hand_over(&self, to: u64) -> Result<()> {
        let told = self.raft.trigger().transfer_leader(to).await;
        told.map_err(|error| failed("hand over the lead", error))
    }

    /// Adds a node without a vote, and waits until it lacks at most 1,000 entries, or this node no longer replicates to it.
    ///
    /// # Errors
    /// As [`Node::propose`]; [`Error::Consensus`] if the node is silent for two to four minutes. It then stays a learner.
    pub async fn add_learner(&self, id: u64, address: &str) -> Result<()> {
        // openraft's own wait has no limit, and needs the learner to run even if the log is short.
        let listed = Some(self.list_learner(id, address).await?);
        let lag_max = self.raft.config().replication_lag_threshold;
        let is_over = |metrics: &RaftMetrics<TypeConfig>| {
            let Some(matched) = metrics.replication.as_ref().and_then(|all| all.get(&id)) else {
                // The metrics may be older than the change.
                return metrics.last_log_index >= listed;
            };
            let count = matched.as_ref().map_or(0, |last| last.index() + 1);
            metrics.last_log_index.is_none_or(|last| last < count + lag_max)
        };
        let answered =
            || self.raft.metrics().borrow_watched().heartbeat.as_ref()?.get(&id).cloned()?;
        loop {
            let before = answered();
            match self.raft.wait(Some(SILENCE_MAX)).metrics(is_over, "a learner").await {
                Ok(_) | Err(WaitError::ShuttingDown) => return Ok(()),
                Err(_) if answered() != before => {}
                Err(_) => {
                    let reason = format!(
                        "the node at {address} does not answer. It stays a learner: start it, and repeat this"
                    );
                    return Err(Error::Consensus { action: "add a learner", reason });
                }
            }
        }
    }

    /// Adds a node without a vote, and waits only for the commit of that change. Returns its index.
    pub(crate) async fn list_learner(&self, id: u64, address: &str) -> Result<u64> {
        self.await_first_entry().await?;
        let _share = self.reserve(0)?;
        let added = Box::pin(self.raft.add_learner(id, BasicNode::new(address), false)).await;
        added.map(|it| it.log_id.index()).map_err(|error| of_write("add a learner", &error))
    }

    /// Replaces the set of voters. Each new voter must already be a voter or a learner.
    ///
    /// # Errors
    /// As [`Node::propose`].
    pub async fn set_voters(&self, voters: BTreeSet<u64>) -> Result<()> {
        self.change("change the voters", ChangeMembers::ReplaceAllVoters(voters)).await
    }

    /// Removes a node that does not vote.
    ///
    /// # Errors
    /// As [`Node::propose`].
    pub async fn remove_learner(&self, id: u64) -> Result<()> {
        self.change("remove a learner", ChangeMembers::RemoveNodes(BTreeSet::from([id]))).await
    }

    /// Completes a change of the voters that an earlier leader began.
    ///
    /// # Errors
    /// As [`Node::propose`].
    pub async fn finish_change(&self) -> Result<()> {
        self.change("change the voters", ChangeMembers::AddVoterIds(BTreeSet::new())).await
    }

    /// openraft changes no members before the leader has committed an entry of its own term.
    async fn await_first_entry(&self) -> Result<()> {
        let NodeState { term, applied, .. } = self.state();
        if applied.is_some_and(|last| last.term == term) { Ok(()) } else { self.confirm().await }
    }

    async fn change(
        &self,
        action: &'static str,
        change: ChangeMembers<u64, BasicNode>,
    ) -> Result<()> {
        self.await_first_entry().await?;
        let _share = self.reserve(0)?;
        let changed = Box::pin(self.raft.change_membership(change, false)).await;
        changed.map(drop).map_err(|error| of_write(action, &error))
    }

    /// Triggers a snapshot, after which the log is purged.
    ///
    /// # Errors
    /// If the node has stopped.
    pub async fn snapshot(&self) -> Result<()> {
        self.raft.trigger().snapshot().await.map_err(|error| failed("make a snapshot", error))
    }

    /// Purges log entries up to `index`, but only those that a snapshot covers. A follower that still lacks some of them
    /// gets the snapshot.
    ///
    /// # Errors
    /// If the node has stopped.
    pub async fn purge(&self, index: u64) -> Result<()> {
        let purged = pulse::purge(&self.raft, &self.vitals, index).await;
        purged.map_err(|error| failed("purge the log", error))
    }

    /// Returns whether the node belongs to a group.
    ///
    /// # Errors
    /// If the node has stopped.
    pub async fn is_initialized(&self) -> Result<bool> {
        let is_initialized = self.raft.is_initialized().await;
        is_initialized.map_err(|error| failed("read the members", error))
    }

    /// Id of the node.
    #[must_use]
    pub fn id(&self) -> u64 {
        *self.raft.node_id()
    }

    /// Id and address of the leader, if the node knows one.
    #[must_use]
    pub fn leader(&self) -> Option<(u64, String)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let leader = metrics.current_leader?;
        let address = metrics.membership_config.membership().get_node(&leader)?.addr.clone();
        Some((leader, address))
    }

    /// The current term if this node leads in it.
    #[cfg(feature = "cluster")]
    pub(crate) fn leads_in(&self) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        (metrics.current_leader == Some(self.id())).then_some(metrics.current_term)
    }

    /// Returns whether this node is the leader and `id` is in neither the applied nor the proposed membership.
    #[cfg(feature = "cluster")]
    pub(crate) async fn knows_as_stranger(&self, id: u64) -> bool {
        let is_stranger = || {
            let applied = self.handler.machine().applied();
            let applied = applied.and_then(|at| crate::consensus::adapter::members_of(&at));
            !self.state().members.contains_key(&id)
                && applied.is_ok_and(|members| members.membership().get_node(&id).is_none())
        };
        self.leads_in().is_some() && is_stranger() && self.confirm().await.is_ok() && is_stranger()
    }

    /// The log of this node.
    #[must_use]
    pub const fn log(&self) -> &Group {
        &self.log
    }

    /// Number and total time of the syncs of appended entries.
    #[must_use]
    pub fn syncs(&self) -> (u64, Duration) {
        *self.syncs.lock()
    }

    /// Time since this node heard from the leader or, if it leads, from a majority. `None` if it never did.
    #[cfg(feature = "cluster")]
    pub(crate) fn leader_silent_for(&self) -> Option<Duration> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let leads = metrics.current_leader == Some(self.id());
        if leads && metrics.membership_config.voter_ids().eq([self.id()]) {
            return Some(Duration::ZERO);
        }
        let acknowledged = metrics.last_quorum_acked.as_deref().copied();
        let heard = if leads { acknowledged } else { *self.heard.lock() };
        heard.map(|at| at.elapsed())
    }

    /// Current state of the node.
    #[must_use]
    pub fn state(&self) -> NodeState {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        NodeState {
            term: metrics.current_term,
            leader: metrics.current_leader,
            applied: metrics.last_applied.as_ref().map(id_from),
            snapshot: metrics.snapshot.as_ref().map(id_from),
            purged: metrics.purged.as_ref().map(id_from),
            voters: metrics.membership_config.voter_ids().collect(),
            members: metrics
                .membership_config
                .nodes()
                .map(|(id, node)| (*id, node.addr.clone()))
                .collect(),
            is_changing: metrics.membership_config.get_joint_config().len() > 1,
            matched: metrics
                .replication
                .iter()
                .flatten()
                .filter_map(|(id, last)| Some((*id, last.as_ref()?.index())))
                .collect(),
            stopped: match self.roster.check() {
                Ok(()) if self.vitals.has_panicked() => Some(PANICKED.to_owned()),
                Ok(()) => metrics.running_state.as_ref().err().map(ToString::to_string),
                Err(error) => Some(error.to_string()),
            },
        }
    }

    /// Waits until the state of the node meets a condition.
    ///
    /// # Errors
    /// [`Error::Consensus`] if the timeout passes.
    pub async fn wait_until(
        &self,
        timeout: Duration,
        wanted: impl Fn(&NodeState) -> bool + Send + Sync,
    ) -> Result<NodeState> {
        let wait = self.raft.wait(Some(timeout));
        let waited = wait.metrics(|_| wanted(&self.state()), "the state that was asked for");
        waited.await.map_err(|error| failed("wait", error))?;
        Ok(self.state())
    }

    /// Waits until the term or the leader differs from `known`, or the node stops. Returns at the latest after `timeout`.
    #[cfg(feature = "cluster")]
    pub(crate) async fn wait_for_election(&self, known: (u64, Option<u64>), timeout: Duration) {
        let wait = self.raft.wait(Some(timeout));
        let is_new = |metrics: &RaftMetrics<TypeConfig>| {
            (metrics.current_term, metrics.current_leader) != known
                || metrics.running_state.is_err()
        };
        // A timeout is no error here.
        drop(wait.metrics(is_new, "an election").await);
    }

    /// The machine's handler.
    #[must_use]
    pub const fn handler(&self) -> &Arc<Handler<M>> {
        &self.handler
    }

    /// Stops the node. Log and machine stay open.
    ///
    /// # Errors
    /// If one of its tasks panicked.
    pub async fn stop(&self) -> Result<()> {
        self.raft.shutdown().await.map_err(|error| failed("stop a node", error))
    }
}

impl<M: StateMachine> fmt::Debug for Node<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("raft", &self.raft).finish_non_exhaustive()
    }
}
