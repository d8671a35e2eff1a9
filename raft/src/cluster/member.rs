//! The state shared by a member's tasks, and the handling of messages from other members.

use crate::cluster::SILENCE_MAX;
use crate::cluster::broadcast::{Listener, Outbox, Recipient};
use crate::cluster::change::NO_MAJORITY;
use crate::cluster::claims::Claims;
use crate::cluster::clocks::Clocks;
use crate::cluster::founding::Permit;
use crate::cluster::gate::{Gate, Place, Standing};
use crate::cluster::identity::Identity;
use crate::cluster::leader::evaluator::Evaluator;
use crate::cluster::leader::job::{Job, Kind};
use crate::cluster::peers::{ANSWER_TIME, Peers};
use crate::cluster::probes::Heard;
use crate::cluster::router::Router;
use crate::cluster::wire::channel::Channel;
use crate::cluster::wire::message::{Answer, ClusterId, Hello, Message, Outcome};
use crate::consensus::Node;
use crate::consensus::in_order::InOrder;
use crate::consensus::streaming::{APPENDS_LEN, APPENDS_MAX};
use crate::error::{Error, Result};
use crate::log::RaftLog;
use crate::store::TableMachine;
use futures_util::stream::{StreamExt, unfold};
use parking_lot::Mutex;
use slotcask::backing::Pool;
use slotcask_format::field::Field;
use slotcask_io::Env;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};
use tokio::task::unconstrained;
use tokio::time::{Instant, sleep, timeout};

/// The current leader, as this member learned of it.
#[derive(Debug, Default)]
pub(crate) struct Election {
    pub term: u64,
    pub leader: Option<u64>,
    /// Time of the last change.
    pub at: Option<Instant>,
}

/// A connection without messages is closed after this time.
const IDLE_TIME: Duration = Duration::from_secs(60);
/// Pause after a failed attempt to accept a connection, for example without free descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Minimum time between two log lines about refused members.
const REFUSED_EVERY: Duration = Duration::from_secs(10);
/// Time that the other members need to learn of a new leader from its heartbeats.
const LEADER_KNOWN_AFTER: Duration = Duration::from_millis(100);
/// Maximum wait for the last answers of a former leader, and the polling interval.
const ANSWERED_WITHIN: Duration = Duration::from_secs(1);
const ANSWERED_EVERY: Duration = Duration::from_millis(5);

const OTHER_CLUSTER: &str = "the member at this address belongs to another cluster: stop it, or give one of the clusters other addresses";

#[derive(Debug)]
pub(crate) struct Member {
    pub env: Env,
    pub dir: PathBuf,
    /// Addresses of the founding members, in ascending order.
    pub founders: Vec<String>,
    pub labels: BTreeMap<String, String>,
    pub reporter: std::sync::OnceLock<super::probes::Reporter>,
    /// Longest round trip that needs no warning. Heartbeats fail if one takes a third longer.
    pub heartbeat: Duration,
    /// Ids of empty members that are currently replacing an old member.
    pub replacing: Mutex<BTreeSet<u64>>,
    /// See [`crate::ClusterOptions::founding_delay`].
    pub founding_delay: Duration,
    pub permit: Mutex<Permit>,
    /// Time within which a majority normally replaces a lost leader.
    pub failover_time: Duration,
    /// The member's address was a host name that did not lead to this machine at the start.
    pub has_unresolved_name: bool,
    /// Locked after `identity`.
    pub claims: Mutex<Claims>,
    /// The places for connections of other members.
    pub gate: Arc<Gate>,
    /// Permits to ask the leader for a count of copies.
    pub counting: Semaphore,
    pub identity: Mutex<Identity>,
    pub log: RaftLog,
    pub node: Arc<Node<TableMachine>>,
    pub peers: Arc<Peers>,
    /// The connections to the members of other clusters.
    pub neighbours: Arc<Peers>,
    pub evaluator: Arc<Evaluator>,
    pub router: Arc<Router>,
    pub listener: Listener,
    pub clocks: Arc<Clocks>,
    pub election: Mutex<Election>,
    /// The latest probe result of each other member, by id.
    pub heard: Mutex<BTreeMap<u64, Heard>>,
    /// Content of the files of `releases`, once they were read. Locked before `heard`.
    pub upgraded: Mutex<BTreeMap<&'static str, Vec<u64>>>,
    /// The threads for the futures of maps, transactions and queues.
    pub pool: Pool,
    /// Current faults, by the address that they concern.
    pub warnings: Mutex<BTreeMap<String, String>>,
    /// Messages for other members.
    pub outboxes: Mutex<BTreeMap<Recipient, Outbox>>,
    /// Index of the last entry that this member's archiver no longer needs; `u64::MAX` if it needs none.
    pub archived: AtomicU64,
    /// The member is being stopped.
    pub is_stopping: AtomicBool,
    /// Number of received messages that this member has not answered yet.
    pub answering: AtomicUsize,
    /// Time of the last log line about a refused member.
    pub refused_at: Mutex<Option<Instant>>,
    /// Reason why the member cannot take part.
    pub trouble: watch::Sender<Option<Error>>,
    /// Locked while voters or the leader change.
    pub changing: tokio::sync::Mutex<()>,
}

impl Member {
    pub(crate) fn hello(&self) -> Hello {
        self.identity.lock().hello(&self.founders)
    }

    /// Returns whether this member has a store that it must not serve yet: it is still adding the other founders, or
    /// listening for the claims of another cluster.
    pub(crate) fn is_gathering(&self) -> bool {
        let identity = self.identity.lock();
        identity.has_store || self.claims.lock().is_unconfirmed
    }

    /// The time of the cluster in milliseconds since 1970, as far as this member knows it.
    pub(crate) fn time_ms(&self) -> u64 {
        let last_ms = self.node.handler().machine().time_ms();
        self.clocks.read(last_ms).map_or(last_ms, |(time_ms, _)| time_ms)
    }

    /// Records why the member at `address` is unusable. The reason is logged only once, because it may last for hours.
    /// It is logged as a warning if an operator must act.
    pub(crate) fn note(&self, address: &str, why: &str, is_mistake: bool) {
        let warning = format!("{address}: {why}");
        match self.warnings.lock().insert(address.to_owned(), warning.clone()) {
            Some(known) if known == warning => {}
            _ if is_mistake => tracing::warn!(address, "a member needs attention: {why}"),
            _ => tracing::info!(address, "waiting for a member: {why}"),
        }
    }

    /// Joins a cluster, durably. No-op for a member of this cluster.
    pub(crate) fn adopt(&self, cluster: ClusterId) -> Result<()> {
        let mut identity = self.identity.lock();
        if identity.cluster.is_none() {
            let joined = Identity { cluster: Some(cluster), ..identity.clone() };
            joined.save(&self.env, &self.dir)?;
            *identity = joined;
            // Cannot fail: the cluster id is set only under the identity lock.
            let _ = self.peers.cluster.set(cluster);
            tracing::info!(address = identity.address, "this member belongs to a cluster now");
            self.confirm_address()?;
        }
        Ok(())
    }

    /// Accepts connections of other members until the runtime ends.
    pub(crate) async fn accept(self: Arc<Self>, listener: TcpListener) {
        loop {
            match listener.accept().await {
                Ok((stream, from)) => {
                    let (member, place) = (Arc::clone(&self), self.gate.admit().await);
                    tokio::spawn(self.node.guarded(async move {
                        match Arc::clone(&member).serve(stream, place).await {
                            // The other member ended, or gave up.
                            Err(error) if error.kind() != ErrorKind::Other => {
                                tracing::debug!(%from, %error, "a member did not connect");
                            }
                            Err(error) if member.may_tell_refusal() => {
                                tracing::warn!(%from, %error, "a member was refused");
                            }
                            Err(_) => {}
                            Ok(()) => {}
                        }
                    }));
                }
                Err(error) if slotcask_io::free_descriptor_for(&error) => {}
                Err(error) => {
                    tracing::warn!(%error, "a member could not connect");
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// Rate-limits log lines about refusals, because a refused member retries at once. Returns whether to log the
    /// current refusal.
    pub(crate) fn may_tell_refusal(&self) -> bool {
        let mut last = self.refused_at.lock();
        let may = last.is_none_or(|last| last.elapsed() >= REFUSED_EVERY);
        if may {
            *last = Some(Instant::now());
        }
        may
    }

    /// Refuses further requests, and waits until the other members have received their answers and know the new leader.
    pub(crate) async fn answer_last(&self) {
        self.evaluator.queue.close();
        let start = Instant::now();
        sleep(LEADER_KNOWN_AFTER).await;
        while self.answering.load(Ordering::Relaxed) > 0 && start.elapsed() < ANSWERED_WITHIN {
            sleep(ANSWERED_EVERY).await;
        }
    }

    /// Answers the messages of a connection in order. A leader's next appends begin while the last ones wait for the disk.
    async fn serve(self: Arc<Self>, stream: TcpStream, place: Place) -> std::io::Result<()> {
        let accepted = place.keep_for(Channel::accept(&self.env, stream, &self.peers.secrets));
        let Some(Channel { incoming, mut outgoing }) = accepted.await.transpose()? else {
            return Ok(());
        };
        // After the handshake, a closed connection is not an error.
        let frames = unfold(incoming, |mut it| async { Some((it.receive().await.ok()?, it)) });
        let (mut frames, mut running) = (pin!(frames.fuse()), InOrder::default());
        let (member, mut held, mut is_open) = (&self, 0, true);
        loop {
            let frame = if running.count() == 0 {
                place.set(Standing::Idle);
                let next = place.keep_for(timeout(IDLE_TIME, frames.next()));
                let Some(Ok(Some(frame))) = (if is_open { next.await } else { None }) else {
                    return Ok(());
                };
                place.set(Standing::Busy);
                frame
            } else {
                let has_room = is_open && running.count() < APPENDS_MAX && held < APPENDS_LEN;
                tokio::select! {
                    biased;
                    Some((answer, len)) = running.next() => {
                        is_open = is_open && outgoing.send(&Answer::encode(&answer)).await.is_ok();
                        self.answering.fetch_sub(1, Ordering::Relaxed);
                        held -= len;
                        continue;
                    }
                    Some(frame) = frames.next(), if has_room => frame,
                }
            };
            self.answering.fetch_add(1, Ordering::Relaxed);
            held += frame.len();
            // If tokio made an append yield, the next one could reach openraft first.
            running.push(unconstrained(async move {
                let answer = match Message::decode(&frame) {
                    Ok(message) => member.answer(message).await,
                    Err(reason) => Answer::Refused(reason.to_string()),
                };
                (answer, frame.len())
            }));
        }
    }

    async fn answer(self: &Arc<Self>, message: Message) -> Answer {
        match message {
            Message::Hello(asker) => {
                let mut hello = self.hello();
                // Empty members must not found a cluster with one that another cluster is waiting for.
                if asker.cluster.is_none() && !asker.has_store {
                    hello.cluster = hello.cluster.or(self.claims.lock().cluster);
                }
                Answer::Hello(hello)
            }
            Message::Claim(claim) => self.claimed(&claim),
            Message::Raft { cluster, target, request } => match self.check(cluster, target) {
                Ok(()) => Answer::Raft(self.node.handle(&request).await),
                Err(why) => Answer::Refused(why),
            },
            // A member answers probes with its time even before it belongs to a cluster.
            Message::Probe { cluster, from } if self.peers.cluster.get().is_none() => {
                self.contacted_by(cluster);
                Answer::Probed(self.probed(from).await)
            }
            Message::Run { cluster, .. }
            | Message::Change { cluster, .. }
            | Message::Copies { cluster, .. }
            | Message::Probe { cluster, .. }
            | Message::Tell { cluster, .. }
            | Message::Digest { cluster, .. }
                if self.peers.cluster.get() != Some(&cluster) =>
            {
                Answer::Refused(OTHER_CLUSTER.to_owned())
            }
            Message::Probe { from, .. } => Answer::Probed(self.probed(from).await),
            Message::Copies { index, wanted, within_ms, .. } => {
                let within = Duration::from_millis(within_ms.into());
                let copies = self.count_copies(index, wanted, within).await;
                copies.map_or_else(|| Answer::Later("it does not lead".to_owned()), Answer::Copies)
            }
            Message::Tell { messages, .. } => {
                messages.iter().for_each(|message| (self.listener.0)(message));
                Answer::Done
            }
            Message::Digest { index, .. } => {
                Arc::clone(self).digest(index).await.map_or_else(Answer::Refused, Answer::Digest)
            }
            Message::Run { requests, .. } => {
                // All are queued before the first is awaited, so that they share a batch.
                let asked: Vec<_> = requests
                    .into_iter()
                    .map(|(kind, request)| match kind {
                        Kind::Application => Job::Application(request),
                        Kind::Own => Job::Encoded(request),
                    })
                    .map(|job| self.evaluator.submit(job))
                    .collect();
                let mut outcomes = Vec::with_capacity(asked.len());
                for outcome in asked {
                    outcomes.push(outcome.await.unwrap_or(Outcome::Unknown));
                }
                Answer::Ran(outcomes)
            }
            Message::Change { change, .. } => match self.carry_out(&change).await {
                Ok(()) => Answer::Done,
                Err(Error::Consensus { reason, .. }) => Answer::Refused(reason),
                Err(error) => Answer::Refused(error.to_string()),
            },
            Message::Join(hello) => self.admit(&hello),
            Message::Pass { request } => self.pass(request).await,
        }
    }

    /// Checks that a Raft request is addressed to this member. An empty member joins the first cluster that addresses
    /// it by its id.
    fn check(&self, cluster: ClusterId, target: u64) -> Result<(), String> {
        let (id, own) = {
            let identity = self.identity.lock();
            (identity.id, identity.cluster)
        };
        if target != id {
            self.contacted_by(cluster);
            return Err(format!(
                "node {target} has lost its directory: the member at this address is node {id}"
            ));
        }
        match own {
            None => self.adopt(cluster).map_err(|error| error.to_string()),
            Some(own) if own == cluster => Ok(()),
            Some(_) => Err(OTHER_CLUSTER.to_owned()),
        }
    }

    /// Admits a member that is on the list, or that returns to its address with an empty directory.
    fn admit(self: &Arc<Self>, hello: &Hello) -> Answer {
        let later = |why: &str| Answer::Later(why.to_owned());
        let (state, address) = (self.node.state(), &hello.address);
        let cluster = self.peers.cluster.get().filter(|_| !state.members.is_empty());
        let Some(cluster) = cluster.filter(|_| !self.is_gathering()) else {
            return later(match self.claims.lock().cluster {
                Some(_) => "it has an empty directory too, and waits for its cluster",
                None => "the cluster is being founded",
            });
        };
        if state.members.contains_key(&hello.id) {
            return Answer::Joins(*cluster);
        }
        if !state.members.values().any(|known| known == address) {
            return Answer::Refused(format!(
                "it belongs to a cluster without a member at {address}: add this one with `slotcask cluster add`, or give a second cluster addresses of its own"
            ));
        }
        match self.node.leader().filter(|_| self.leader(SILENCE_MAX).is_some()) {
            Some((id, _)) if id == self.node.id() => {
                self.begin_replacing(hello.id, address.clone());
            }
            Some((_, leader)) => {
                let (peers, join) = (Arc::clone(&self.peers), Message::Join(hello.clone()));
                let told = async move { drop(peers.ask_within(&leader, &join, ANSWER_TIME).await) };
                tokio::spawn(self.node.guarded(told));
            }
            None => {
                return later(&format!(
                    "its cluster has no leader, and an empty member cannot help to elect one: {NO_MAJORITY}"
                ));
            }
        }
        later("the leader is about to replace the member that was at this address")
    }
}
