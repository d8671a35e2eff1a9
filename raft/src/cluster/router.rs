//! Routes requests to the current leader.

use crate::cluster::leader::evaluator::{Evaluator, PATIENCE, unknown};
use crate::cluster::leader::job::{Job, Kind};
use crate::cluster::peers::{Peers, Silence};
use crate::cluster::reads::Reads;
use crate::cluster::timers::Timers;
use crate::cluster::wire::message::{Answer, Message, Outcome};
use crate::cluster::wire::request::READ_INDEX;
use crate::cluster::{Running, Task};
use crate::consensus::Node;
use crate::error::{Error, Result, failed};
use crate::store::TableMachine;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::time::{Instant, sleep, timeout};

/// Maximum number of request messages in flight in each lane. Further requests are batched into the next message.
const MESSAGES: usize = 4;
/// Maximum number of reads in flight that have a message of their own.
const ALONE_MAX: usize = 32;
/// No further request is added to a message that has reached this size in bytes.
const MESSAGE_LEN: usize = 1 << 20;
/// Pause before a request that had no effect is sent again.
const PAUSE: Duration = Duration::from_millis(20);
/// Interval of checks that the target of a request is still the leader.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// Interval at which a leader must prove that it can be reached, while an answer is overdue.
const PROVE_EVERY: Duration = Duration::from_secs(1);

/// Number of attempts in a row with an unknown outcome, after which a healthy leader's application gets the blame.
const UNKNOWN_MAX: u32 = 8;
/// The leader reports a panic as an unknown outcome, which members of all releases understand.
const HAS_FAILED: &str = "the leader was lost or late, or its application panicked (see its log): the request may have been applied, or may still be";
const KEEPS_FAILING: &str = "the leader is up, but failed each attempt of this request: look for a panic of the application in the leader's log";

/// How a request travels to the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Trip {
    /// In a message with other requests, and at most once.
    Once,
    /// In a message with other requests, and again if the answer is lost.
    Repeated,
    /// In a message of its own, and again if the answer is lost.
    Alone,
    /// As [`Trip::Repeated`], but only with other requests that need no batch.
    Quick,
}

type Waiting = ((Kind, Bytes), oneshot::Sender<Outcome>);

/// Requests that share messages. The leader answers a message when all its requests are done.
#[derive(Debug, Default)]
struct Lane {
    waiting: Mutex<VecDeque<Waiting>>,
    bell: Notify,
}

/// Sends requests to the leader, or to the evaluator of this member if it leads.
#[derive(Debug)]
pub(crate) struct Router {
    pub(super) node: Arc<Node<TableMachine>>,
    pub(super) evaluator: Arc<Evaluator>,
    pub(super) reads: Reads,
    peers: Arc<Peers>,
    /// The second lane is for [`Trip::Quick`].
    lanes: [Lane; 2],
    alone: Semaphore,
    /// Limit the time of a request.
    timers: Timers,
}

impl Router {
    /// Starts the tasks that send requests. They end with the runtime.
    pub(crate) fn start(
        node: Arc<Node<TableMachine>>,
        evaluator: Arc<Evaluator>,
        peers: Arc<Peers>,
        limit: Duration,
    ) -> Arc<Self> {
        let ((lanes, reads), alone) = (Default::default(), Semaphore::new(ALONE_MAX));
        let timers = Timers::new(limit);
        let router = Arc::new(Self { node, evaluator, reads, peers, lanes, alone, timers });
        tokio::spawn(router.node.guarded(Arc::clone(&router).rounds()));
        for lane in (0..router.lanes.len()).flat_map(|lane| [lane; MESSAGES]) {
            let sender = Arc::clone(&router);
            tokio::spawn(
                router.node.guarded(async move { sender.send(&sender.lanes[lane]).await }),
            );
        }
        router
    }

    /// Runs a request, retrying as long as it definitely had no effect. Returns the answer, and the index of an entry
    /// that includes its effects.
    pub(crate) fn run(&self, trip: Trip, job: Job) -> impl Future<Output = Result<(Bytes, u64)>> {
        self.resume(trip, job, Instant::now(), None)
    }

    /// Hands a request to the evaluator of this member from the calling thread. Unlike [`Router::run`], this needs no task
    /// unless the attempt fails. With many clients, waking such tasks would cost a third of the writes.
    pub(crate) fn run_here(self: Arc<Self>, runtime: Handle, job: Job) -> Running {
        // Tokio reads the clock of the current runtime, and the caller's may be paused.
        let inside = runtime.enter();
        let late = self.timers.start(Instant::now());
        let submitted = self.evaluator.submit(job.clone());
        drop(inside);
        Box::pin(async move {
            let awaited = {
                let _inside = runtime.enter();
                Instant::now()
            };
            let first = tokio::select! {
                biased;
                outcome = submitted => outcome.unwrap_or(Outcome::Unknown),
                () = late => return Err(unknown()),
            };
            if let Outcome::Done(answer, _) = first {
                return Ok(answer);
            }
            let task = {
                let node = Arc::clone(&self.node);
                let rest = async move { self.resume(Trip::Once, job, awaited, Some(first)).await };
                Task(runtime.spawn(node.guarded(rest)))
            };
            Ok(task.result("run a request").await?.0)
        })
    }

    /// As [`Router::run`], for a request that may have had a `first` attempt. No retry runs before the request is
    /// `awaited`, so the limits for retries count from then.
    async fn resume(
        &self,
        trip: Trip,
        job: Job,
        awaited: Instant,
        mut first: Option<Outcome>,
    ) -> Result<(Bytes, u64)> {
        let (until, mut encoded) = (awaited + PATIENCE, None);
        let (is_own, mut unknowns) = (job.kind() == Kind::Own, 0);
        let retried = async {
            loop {
                let outcome = match self.node.leader() {
                    _ if first.is_some() => first.take(),
                    None => Some(Outcome::NotDone),
                    Some((id, _)) if id == self.node.id() => {
                        self.evaluator.submit(job.clone()).await.ok()
                    }
                    Some(_) => {
                        let bytes = encoded.get_or_insert_with(|| job.bytes()).clone();
                        self.forward(trip, (job.kind(), bytes)).await
                    }
                };
                let (outcome, is_late) =
                    (outcome.unwrap_or(Outcome::Unknown), Instant::now() >= until);
                unknowns = if matches!(outcome, Outcome::Unknown) { unknowns + 1 } else { 0 };
                let keeps_failing = unknowns >= if is_late { 2 } else { UNKNOWN_MAX };
                if keeps_failing && !is_own && self.has_leader().await {
                    return Err(failed("run a request", KEEPS_FAILING));
                }
                match outcome {
                    Outcome::Done(answer, index) => return Ok((answer, index)),
                    Outcome::DiskLow => return Err(Error::DiskLow),
                    Outcome::Unknown if trip == Trip::Once => {
                        return Err(if is_own {
                            unknown()
                        } else {
                            failed("run a request", HAS_FAILED)
                        });
                    }
                    _ if is_late => return Err(self.node.refusal()),
                    Outcome::NotDone | Outcome::Unknown => sleep(PAUSE).await,
                }
            }
        };
        let left = self.timers.limit.saturating_sub(awaited.elapsed());
        timeout(left, retried).await.unwrap_or_else(|_| Err(unknown()))
    }

    /// Returns whether a majority confirms a leader that this member can reach.
    async fn has_leader(&self) -> bool {
        // The box keeps the futures of all requests small.
        matches!(timeout(PROVE_EVERY, Box::pin(self.read_index())).await, Ok(Outcome::Done(..)))
    }

    /// Passes a request to another member, which leads. `None` if the outcome is unknown.
    async fn forward(&self, trip: Trip, request: (Kind, Bytes)) -> Option<Outcome> {
        if trip == Trip::Alone {
            let _permit = self.alone.acquire().await;
            return self.ask(vec![request]).await.pop();
        }
        let (answer, outcome) = oneshot::channel();
        let lane = &self.lanes[usize::from(trip == Trip::Quick)];
        lane.waiting.lock().push_back((request, answer));
        lane.bell.notify_one();
        outcome.await.ok()
    }

    /// Sends waiting requests to the leader, in one message after another.
    async fn send(&self, lane: &Lane) {
        loop {
            let (mut requests, mut answers, mut len) = (Vec::new(), Vec::new(), 0);
            {
                let mut waiting = lane.waiting.lock();
                while len < MESSAGE_LEN
                    && let Some((request, answer)) = waiting.pop_front()
                {
                    if answer.is_closed() {
                        continue;
                    }
                    len += request.1.len();
                    requests.push(request);
                    answers.push(answer);
                }
            }
            if requests.is_empty() {
                lane.bell.notified().await;
                continue;
            }
            // Another task takes the rest.
            lane.bell.notify_one();
            let outcomes = self.ask(requests).await;
            let outcomes = outcomes.into_iter().chain(std::iter::repeat(Outcome::Unknown));
            for (answer, outcome) in answers.into_iter().zip(outcomes) {
                // The client may have left.
                let _ = answer.send(outcome);
            }
        }
    }

    /// Asks the leader for a read index, without waiting for other requests.
    pub(super) async fn read_index(&self) -> Outcome {
        if self.node.leads_in().is_some() {
            return self.evaluator.read_index().await;
        }
        let asked = self.exchange(vec![(Kind::Own, Bytes::from_static(&[READ_INDEX]))]);
        timeout(PATIENCE, asked)
            .await
            .ok()
            .and_then(|mut all| all.pop())
            .unwrap_or(Outcome::NotDone)
    }

    /// Sends requests to the leader in one message. Waits for a busy leader as long as it answers read indexes. Missing
    /// outcomes are unknown.
    async fn ask(&self, requests: Vec<(Kind, Bytes)>) -> Vec<Outcome> {
        let lost = async {
            sleep(PATIENCE).await;
            let mut proved = Instant::now();
            while proved.elapsed() < PATIENCE {
                if matches!(self.read_index().await, Outcome::Done(..)) {
                    proved = Instant::now();
                }
                sleep(PROVE_EVERY.min(PATIENCE.saturating_sub(proved.elapsed()))).await;
            }
        };
        tokio::select! {
            outcomes = self.exchange(requests) => outcomes,
            _ = timeout(self.timers.limit, lost) => Vec::new(),
        }
    }

    /// Sends one message, and waits for its answer until another member leads.
    async fn exchange(&self, requests: Vec<(Kind, Bytes)>) -> Vec<Outcome> {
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
        loop {
            match timeout(LOOK_EVERY, &mut asked).await {
                Ok(Ok(Answer::Ran(outcomes))) => return outcomes,
                Ok(Ok(Answer::Refused(_)) | Err(Silence::Unreachable(_))) => return not_done,
                Ok(Ok(_) | Err(Silence::Lost(_))) => return Vec::new(),
                Err(_) if self.node.leader().is_some_and(|(now, _)| now == id) => {}
                Err(_) => return Vec::new(),
            }
        }
    }
}
