//! A client that writes, reads and swaps values, and records the answers.

use super::machine::Member;
use super::network::Network;
use crate::common::Random;
use bytes::Bytes;
use slotcask_raft::Error;
use slotcask_raft::store::{Command, Expected, Operation, Query, Reply};
use slotcask_testing::history::{Action, Event, Value};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Number of keys that the clients share.
pub const KEYS: usize = 4;
pub const SHARED: &str = "shared";
/// Table whose keys are written only once.
pub const KEPT: &str = "kept";
/// Timeout of a client's request.
const PATIENCE: Duration = Duration::from_secs(2);

/// Answers to all clients.
#[derive(Default)]
pub struct Seen {
    /// Logical time: advances with each request and each answer.
    now: AtomicU64,
    pub events: Mutex<[Vec<Event>; KEYS]>,
    /// Acknowledged keys of [`KEPT`].
    pub kept: Mutex<Vec<u64>>,
}

pub fn value_of(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(bytes.try_into().expect("eight bytes, as they were written"))
}

fn bytes(number: u64) -> Bytes {
    Bytes::copy_from_slice(&number.to_le_bytes())
}

pub fn query(table: &str, key: u64) -> Query {
    Query { table: table.to_owned(), key: bytes(key) }
}

pub struct Client {
    pub network: Arc<Network>,
    pub seen: Arc<Seen>,
    pub random: Random,
    /// The last known leader.
    pub leader: u64,
}

impl Client {
    /// Sends requests one after another until the task ends.
    pub async fn run(mut self) {
        // The last known value of each key.
        let mut known = [None; KEYS];
        loop {
            tokio::time::sleep(Duration::from_millis(self.random.below(60))).await;
            let node = self.network.wires().nodes.get(&self.leader).cloned();
            let Some(node) = node else {
                self.look_elsewhere(None);
                continue;
            };
            let key = self.random.below(KEYS as u64) as usize;
            match self.random.below(10) {
                0..3 => self.read(&node, key, &mut known).await,
                3..5 => self.keep(&node).await,
                kind => self.write(&node, key, &mut known, kind < 7).await,
            }
        }
    }

    fn look_elsewhere(&mut self, leader: Option<u64>) {
        self.leader = leader.unwrap_or_else(|| 1 + self.random.below(super::life::MACHINES));
    }

    fn now(&self) -> u64 {
        self.seen.now.fetch_add(1, Ordering::Relaxed)
    }

    fn note(&self, key: usize, called: u64, returned: u64, action: Action) {
        self.seen.events.lock().unwrap()[key].push(Event { called, returned, action });
    }

    async fn read(&mut self, node: &Member, key: usize, known: &mut [Value; KEYS]) {
        let called = self.now();
        let question = query(SHARED, key as u64);
        match tokio::time::timeout(PATIENCE, node.read(&question)).await {
            Ok(Ok(found)) => {
                known[key] = found.map(|found| value_of(&found));
                self.note(key, called, self.now(), Action::Read(known[key]));
            }
            Ok(Err(Error::NotLeader { leader })) => self.look_elsewhere(leader),
            Ok(Err(_)) | Err(_) => self.look_elsewhere(None),
        }
    }

    /// Returns the reply; `None` if the outcome is unknown, an error if the request had no effect.
    async fn ask(&mut self, node: &Member, operation: Operation) -> Result<Option<Reply>, ()> {
        let command = Command { time_ms: 0, operations: vec![operation] };
        match tokio::time::timeout(PATIENCE, node.write(&command)).await {
            Ok(Ok(reply)) => Ok(Some(reply)),
            Ok(Err(Error::NotLeader { leader })) => {
                self.look_elsewhere(leader);
                Err(())
            }
            Ok(Err(_)) | Err(_) => {
                self.look_elsewhere(None);
                Ok(None)
            }
        }
    }

    async fn keep(&mut self, node: &Member) {
        let key = self.random.word();
        let (table, value) = (KEPT.to_owned(), bytes(key));
        let put = Operation::Put { table, key: bytes(key), value, expires_ms: None };
        if let Ok(Some(Reply::Done { .. })) = self.ask(node, put).await {
            self.seen.kept.lock().unwrap().push(key);
        }
    }

    async fn write(
        &mut self,
        node: &Member,
        key: usize,
        known: &mut [Value; KEYS],
        compares: bool,
    ) {
        let (new, expected, called) = (self.random.word(), known[key], self.now());
        let (table, name, value) = (SHARED.to_owned(), bytes(key as u64), bytes(new));
        let operation = if compares {
            let expected =
                expected.map_or(Expected::Absent, |expected| Expected::Value(bytes(expected)));
            Operation::CompareAndSwap { table, key: name, expected, value: Some(value) }
        } else {
            Operation::Put { table, key: name, value, expires_ms: None }
        };
        // The outcome is unknown until the reply, because the client may be aborted while it waits.
        let unknown = if compares { Action::MaybeSwap(expected, new) } else { Action::Write(new) };
        self.note(key, called, u64::MAX, unknown);
        let reply = self.ask(node, operation).await;
        if !matches!(reply, Ok(None)) {
            self.seen.events.lock().unwrap()[key].retain(|event| event.called != called);
        }
        let (returned, action) = match reply {
            Err(()) | Ok(None) => return,
            Ok(Some(Reply::Done { .. })) => {
                known[key] = Some(new);
                let action =
                    if compares { Action::Swap(expected, Some(new)) } else { Action::Write(new) };
                (self.now(), action)
            }
            Ok(Some(Reply::Refused { found, .. })) => {
                known[key] = found.map(|found| value_of(&found));
                (self.now(), Action::Read(known[key]))
            }
            Ok(Some(Reply::Invalid { reason })) => panic!("a command breaks a rule: {reason}"),
        };
        self.note(key, called, returned, action);
    }
}
