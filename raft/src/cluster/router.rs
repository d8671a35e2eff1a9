//! Routes requests to the current leader.

use crate::cluster::evaluator::{Evaluator, Kind, PATIENCE, unknown};
use crate::cluster::message::{Answer, Message, Outcome};
use crate::cluster::peers::{Peers, Silence};
use crate::consensus::Node;
use crate::error::{Error, Result};
use crate::store::TableMachine;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, sleep, timeout};

/// Maximum number of request messages in flight to the leader. Further requests are batched into the next message.
const MESSAGES: usize = 4;
/// No further request is added to a message that has reached this size in bytes.
const MESSAGE_LEN: usize = 1 << 20;
/// Pause before a request that had no effect is sent again.
const PAUSE: Duration = Duration::from_millis(20);
/// Interval of checks that the target of a request is still the leader.
const LOOK_EVERY: Duration = Duration::from_millis(250);

type Waiting = ((Kind, Bytes), oneshot::Sender<Outcome>);

/// Sends requests to the leader, or to the evaluator of this member if it leads.
#[derive(Debug)]
pub(crate) struct Router {
    node: Arc<Node<TableMachine>>,
    evaluator: Arc<Evaluator>,
    peers: Arc<Peers>,
    waiting: Mutex<VecDeque<Waiting>>,
    bell: Notify,
}

impl Router {
    /// Starts the tasks that send requests. They end with the runtime.
    pub(crate) fn start(
        node: Arc<Node<TableMachine>>,
        evaluator: Arc<Evaluator>,
        peers: Arc<Peers>,
    ) -> Arc<Self> {
        let (waiting, bell) = (Mutex::default(), Notify::new());
        let router = Arc::new(Self { node, evaluator, peers, waiting, bell });
        for _ in 0..MESSAGES {
            let sender = Arc::clone(&router);
            tokio::spawn(router.node.guarded(async move { sender.send().await }));
        }
        router
    }

    /// Runs a request, retrying as long as it definitely had no effect. Returns the answer, and the index of an entry
    /// that includes its effects.
    pub(crate) async fn run(&self, kind: Kind, request: Bytes) -> Result<(Bytes, u64)> {
        let until = Instant::now() + PATIENCE;
        loop {
            let outcome = match self.node.leader() {
                None => Outcome::NotDone,
                Some((id, _)) if id == self.node.id() => self
                    .evaluator
                    .queue
                    .submit(kind, request.clone())
                    .await
                    .unwrap_or(Outcome::Unknown),
                Some(_) => {
                    let (answer, outcome) = oneshot::channel();
                    self.waiting.lock().push_back(((kind, request.clone()), answer));
                    self.bell.notify_one();
                    outcome.await.unwrap_or(Outcome::Unknown)
                }
            };
            match outcome {
                Outcome::Done(answer, index) => return Ok((answer, index)),
                Outcome::DiskLow => return Err(Error::DiskLow),
                Outcome::Unknown => return Err(unknown()),
                Outcome::NotDone if Instant::now() >= until => {
                    return Err(self.node.refusal());
                }
                Outcome::NotDone => sleep(PAUSE).await,
            }
        }
    }

    /// Sends waiting requests to the leader, in one message after another.
    async fn send(&self) {
        loop {
            let (mut requests, mut answers, mut len) = (Vec::new(), Vec::new(), 0);
            {
                let mut waiting = self.waiting.lock();
                while len < MESSAGE_LEN
                    && let Some((request, answer)) = waiting.pop_front()
                {
                    len += request.1.len();
                    requests.push(request);
                    answers.push(answer);
                }
            }
            if requests.is_empty() {
                self.bell.notified().await;
                continue;
            }
            // Another task takes the rest.
            self.bell.notify_one();
            let outcomes = self.ask(requests).await;
            let outcomes = outcomes.into_iter().chain(std::iter::repeat(Outcome::Unknown));
            for (answer, outcome) in answers.into_iter().zip(outcomes) {
                // The client may have left.
                let _ = answer.send(outcome);
            }
        }
    }

    /// Sends requests to the leader in one message. Missing outcomes are unknown.
    async fn ask(&self, requests: Vec<(Kind, Bytes)>) -> Vec<Outcome> {
        let not_done = vec![Outcome::NotDone; requests.len()];
        let (Some((id, address)), Some(cluster)) = (self.node.leader(), self.peers.cluster.get())
        else {
            return not_done;
        };
        if id == self.node.id() {
            return not_done;
        }
        let message = Message::Run { cluster: *cluster, requests };
        let mut asked = pin!(self.peers.ask(&address, &message));
        let until = Instant::now() + 2 * PATIENCE;
        loop {
            match timeout(LOOK_EVERY, &mut asked).await {
                Ok(Ok(Answer::Ran(outcomes))) => return outcomes,
                Ok(Ok(Answer::Refused(_)) | Err(Silence::Unreachable(_))) => return not_done,
                Ok(Ok(_) | Err(Silence::Lost(_))) => return Vec::new(),
                Err(_) => {
                    let leads = self.node.leader().is_some_and(|(now, _)| now == id);
                    if !leads || Instant::now() >= until {
                        return Vec::new();
                    }
                }
            }
        }
    }
}
