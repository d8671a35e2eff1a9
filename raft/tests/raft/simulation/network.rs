//! The simulated network: delayed, lost and duplicated messages, slow links, and nodes that are cut off from each other.

use super::witness::Witness;
use crate::common::Random;
use bytes::Bytes;
use slotcask_raft::consensus::{Call, Connection, Node, Transport};
use slotcask_raft::machine::StateMachine;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The first bytes of messages between nodes.
pub mod kind {
    pub const APPEND: u8 = 3;
    pub const OFFER: u8 = 4;
    pub const CHUNK: u8 = 5;
    pub const INSTALL: u8 = 6;
    /// A roster alone, which costs a round trip of its own.
    pub const ROSTER: u8 = 7;
    /// The request begins with a roster.
    pub const INTRODUCED: u8 = 9;
    /// An answer: the node has the entries of a snapshot, or a higher vote.
    pub const INSTALLED: u8 = 7;
}

/// Returns a request without the roster before it.
fn without_roster(request: &[u8]) -> &[u8] {
    match request {
        [kind::INTRODUCED, count, 0, 0, 0, rest @ ..] => &rest[24 * usize::from(*count)..],
        request => request,
    }
}

/// Returns whether a request is an append with a committed id, as each heartbeat of an established leader is.
fn is_heartbeat(request: &[u8]) -> bool {
    // The kind, the vote and the previous id come first.
    request[0] == kind::APPEND && request[1 + 17 + 17] != 0
}

/// Returns whether a request is an append with at least one entry.
fn has_entries(request: &[u8]) -> bool {
    // The kind, the vote and two ids come before the number of entries.
    request[0] == kind::APPEND && request.len() > 1 + 3 * 17 + 4
}

/// The place of a request on an ordered connection: the signals that the one before it, and that it, has arrived.
type Place = (Option<oneshot::Receiver<()>>, oneshot::Sender<()>);

pub struct Wires<M: StateMachine> {
    /// Nodes that run.
    pub nodes: BTreeMap<u64, Arc<Node<M>>>,
    /// Cut connections, as sender and receiver.
    pub cut: BTreeSet<(u64, u64)>,
    /// Lost messages per thousand. Half of them vanish without an error, and half as many are duplicated.
    pub loss: u64,
    /// Maximum delay of a message.
    pub delay_ms: u64,
    /// Minimum delay of a message.
    pub distance_ms: u64,
    /// Bytes per second of each request to these nodes.
    pub rates: BTreeMap<u64, u64>,
    pub loses_heartbeats_of: Option<u64>,
    /// Votes and heartbeats arrive, but entries do not.
    pub loses_entries: bool,
    /// The next request of each of these kinds vanishes without an error. Of appends, only the question before a snapshot
    /// counts.
    pub swallows: BTreeSet<u8>,
    /// The next call of this node panics.
    pub panics_in: Option<u64>,
    /// The most requests that one connection has had without their answers.
    pub unanswered_max: usize,
    /// Number of delivered requests, by kind.
    delivered: BTreeMap<u8, u64>,
    /// Hash of the times, ends and bytes of all delivered requests.
    pub trace: DefaultHasher,
    since: Instant,
    random: Random,
}

impl<M: StateMachine> Wires<M> {
    /// Number of delivered requests of a [`kind`].
    pub fn count(&self, kind: u8) -> u64 {
        self.delivered.get(&kind).copied().unwrap_or(0)
    }
}

pub struct Network<M: StateMachine = Witness>(Mutex<Wires<M>>);

impl<M: StateMachine> Network<M> {
    pub fn new(seed: u64) -> Arc<Self> {
        Arc::new(Self(Mutex::new(Wires {
            nodes: BTreeMap::new(),
            cut: BTreeSet::new(),
            loss: 0,
            delay_ms: 3,
            distance_ms: 0,
            rates: BTreeMap::new(),
            loses_heartbeats_of: None,
            loses_entries: false,
            swallows: BTreeSet::new(),
            panics_in: None,
            unanswered_max: 0,
            delivered: BTreeMap::new(),
            trace: DefaultHasher::new(),
            since: Instant::now(),
            random: Random(seed),
        })))
    }

    pub fn wires(&self) -> MutexGuard<'_, Wires<M>> {
        self.0.lock().unwrap()
    }

    /// Delays a message. A lost one fails at once, as on a connection that is reset, or never arrives.
    async fn travel(&self, from: u64, to: u64) -> io::Result<()> {
        let (delay, vanishes) = {
            let mut wires = self.wires();
            let (luck, delay) = (wires.random.below(1000), wires.delay_ms);
            if wires.cut.contains(&(from, to)) || (wires.loss / 2..wires.loss).contains(&luck) {
                return Err(io::ErrorKind::ConnectionReset.into());
            }
            (100 + 1000 * wires.distance_ms + wires.random.below(delay * 1000), luck < wires.loss)
        };
        if vanishes {
            return std::future::pending().await;
        }
        tokio::time::sleep(Duration::from_micros(delay)).await;
        Ok(())
    }

    fn swallows(&self, request: &[u8]) -> bool {
        !is_heartbeat(request) && !has_entries(request) && self.wires().swallows.remove(&request[0])
    }

    /// Delivers a request to the target, and returns its answer unless the node has stopped by then.
    async fn ask(
        &self,
        from: u64,
        to: u64,
        request: &Bytes,
        place: Option<Place>,
    ) -> io::Result<Bytes> {
        let lost = || io::Error::from(io::ErrorKind::ConnectionReset);
        self.travel(from, to).await?;
        if self.swallows(without_roster(request)) {
            return std::future::pending().await;
        }
        let (before, arrived) = place.unzip();
        if let Some(before) = before.flatten() {
            before.await.map_err(|_| lost())?;
        }
        let rate = self.wires().rates.get(&to).copied();
        if let Some(rate) = rate {
            tokio::time::sleep(Duration::from_micros(request.len() as u64 * 1_000_000 / rate))
                .await;
        }
        let node = {
            let (mut wires, request) = (self.wires(), without_roster(request));
            if wires.loses_heartbeats_of == Some(from) && is_heartbeat(request)
                || wires.loses_entries && has_entries(request)
            {
                return Err(lost());
            }
            let node = wires.nodes.get(&to).cloned().ok_or_else(lost)?;
            *wires.delivered.entry(request[0]).or_default() += 1;
            (wires.since.elapsed(), from, to, request).hash(&mut wires.trace);
            node
        };
        let answer = if let Some(arrived) = arrived {
            // In the sender's task, a panic of a later call would unwind through this one, and stop the receiver too.
            let (node, request) = (node.clone(), request.clone());
            let handled = tokio::spawn(async move { node.handle(&request).await });
            let _ = arrived.send(());
            handled.await.map_err(|_| lost())?
        } else {
            node.handle(request).await
        };
        let is_up =
            |wires: &Wires<M>| wires.nodes.get(&to).is_some_and(|now| Arc::ptr_eq(now, &node));
        if !is_up(&self.wires()) {
            return Err(lost());
        }
        self.travel(to, from).await?;
        Ok(answer)
    }
}

/// Connection of one node to the network.
pub struct Port<M: StateMachine> {
    pub from: u64,
    pub network: Arc<Network<M>>,
}

/// An ordered connection. A lost request takes all later ones with it.
struct Line<M: StateMachine> {
    port: Port<M>,
    target: u64,
    last: Option<oneshot::Receiver<()>>,
    /// Each unanswered request has a reference.
    unanswered: Arc<()>,
}

impl<M: StateMachine> Connection for Line<M> {
    fn call(&mut self, request: Bytes) -> Call {
        let ((arrived, last), counted) = (oneshot::channel(), Arc::clone(&self.unanswered));
        let call = self.port.send(self.target, request, Some((self.last.replace(last), arrived)));
        let mut wires = self.port.network.wires();
        wires.unanswered_max = wires.unanswered_max.max(Arc::strong_count(&counted) - 1);
        Box::pin(async move {
            let _counted = counted;
            call.await
        })
    }
}

impl<M: StateMachine> Transport for Port<M> {
    fn call(&self, target: u64, _address: &str, request: Bytes) -> Call {
        self.send(target, request, None)
    }

    fn connect(&self, target: u64, _address: &str) -> Option<Box<dyn Connection>> {
        let port = Self { from: self.from, network: self.network.clone() };
        Some(Box::new(Line { port, target, last: None, unanswered: Arc::default() }))
    }
}

impl<M: StateMachine> Port<M> {
    fn send(&self, target: u64, request: Bytes, place: Option<Place>) -> Call {
        let (from, network) = (self.from, self.network.clone());
        if network.wires().panics_in.take_if(|id| *id == from).is_some() {
            std::panic::resume_unwind(Box::new("a planned panic"));
        }
        Box::pin(async move {
            let is_doubled = {
                let mut wires = network.wires();
                wires.random.below(2000) < wires.loss
            };
            if is_doubled {
                let (network, request) = (network.clone(), request.clone());
                tokio::spawn(async move { network.ask(from, target, &request, None).await });
            }
            network.ask(from, target, &request, place).await
        })
    }
}
