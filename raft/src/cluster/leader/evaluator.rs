//! Runs requests on the leader.
//!
//! Queued requests form a batch. They run in order on the state after the previous batch, and see each other's writes.
//! Their writes become one entry, and the answers are sent once that entry is applied. Meanwhile the next batch runs on top
//! of these [uncommitted](Uncommitted) writes; the [pipeline](super::pipeline) voids it if they are lost. If another entry
//! was applied first, every member discards the batch, and its requests run again.
//!
//! All requests of a batch see the same time. The entry first deletes the values that have expired by that time, so a
//! later leader never returns a value that a read already found expired.
//!
//! Read indexes, and requests that the application answers with [`Application::read`], bypass the batches.

use crate::cluster::clocks::Clocks;
use crate::cluster::leader::application::{Application, Evaluated, Route};
use crate::cluster::leader::batch::Batch;
use crate::cluster::leader::job::{Job, Kind};
use crate::cluster::leader::lessor::Lessor;
use crate::cluster::leader::pipeline::{Pipeline, Ran};
use crate::cluster::leader::queue::{Queue, Request};
use crate::cluster::leader::tables::guarded_in;
use crate::cluster::leader::uncommitted::Uncommitted;
use crate::cluster::wire::message::Outcome;
use crate::cluster::wire::request::{Answer, READ_INDEX};
use crate::consensus::Node;
use crate::consensus::wire::Wire;
use crate::error::{Error, Result};
use crate::store::{Head, Stamp, TableMachine, WriteSet};
use bytes::Bytes;
use parking_lot::Mutex;
use slotcask::driven;
use slotcask_format::field::{Field, Protocol};
use slotcask_format::mutants;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

/// Maximum number of requests in a batch.
const REQUESTS_MAX: usize = 4096;
/// Maximum wait of a request for a leader or its majority. The time in which the leader runs other requests does not count.
pub(crate) const PATIENCE: Duration = Duration::from_secs(5);
/// Interval of checks for timed-out requests, expired values and leases, and free disk space.
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Maximum interval in milliseconds between entries that advance the stores' time, while any value has an expiry.
const TICK_MS: u64 = 1000;
/// A batch stops deleting expired values once the deletes reach this size in bytes.
const REMOVALS_SIZE: usize = 512 << 10;
/// Bytes reserved for the header of an entry.
const ROOM_FOR_HEAD: usize = 64;

/// State of a batch after its requests have run.
#[derive(Debug, PartialEq, Eq)]
enum Start {
    UnderWay,
    /// Its requests are back in the queue, because they cannot run on uncommitted writes.
    Waits,
    /// It was not proposed, and its requests have errors or run again.
    Dropped,
}

/// Runs client requests while this member is the leader.
pub struct Evaluator {
    node: Arc<Node<TableMachine>>,
    application: Arc<dyn Application>,
    route: Option<Route>,
    pub(crate) queue: Queue,
    /// Held while batches run or are under way, and during a leadership transfer.
    pub(crate) turn: tokio::sync::Mutex<()>,
    run: u64,
    /// Source of cluster time; `None` to use the local clock.
    clocks: Option<Arc<Clocks>>,
    /// Free bytes of the disk below which writes are refused.
    disk_reserve: u64,
    space: Mutex<Space>,
}

/// Free space on the member's disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Space {
    #[default]
    Enough,
    /// Below the reserve: the leader accepts only deletes.
    Low,
    /// Below a quarter of the reserve: the leader writes nothing.
    None,
}

/// State of a leader that has applied all earlier entries.
struct Leading {
    term: u64,
    lessor: Lessor,
}

impl Evaluator {
    /// Creates the evaluator of a node. `run` is a random number that no other evaluator has had.
    pub fn new(
        node: Arc<Node<TableMachine>>,
        application: Arc<dyn Application>,
        run: u64,
    ) -> Arc<Self> {
        Self::of_member(node, (application, None), run, None, 0)
    }

    pub(crate) fn of_member(
        node: Arc<Node<TableMachine>>,
        (application, route): (Arc<dyn Application>, Option<Route>),
        run: u64,
        clocks: Option<Arc<Clocks>>,
        disk_reserve: u64,
    ) -> Arc<Self> {
        let (queue, turn, space) = Default::default();
        Arc::new(Self { node, application, route, queue, turn, run, clocks, disk_reserve, space })
    }

    /// Runs a request if this member leads.
    ///
    /// # Errors
    /// [`Error::NotLeader`]: the request had no effect. [`Error::Consensus`]: it may have been applied, or may still be.
    pub async fn ask(&self, request: Bytes) -> Result<Bytes> {
        match self.queue.submit(Job::Application(request)).await.unwrap_or(Outcome::Unknown) {
            Outcome::Done(answer, _) => Ok(answer),
            Outcome::NotDone => Err(Error::NotLeader { leader: self.node.state().leader }),
            Outcome::DiskLow => Err(Error::DiskLow),
            Outcome::Unknown => Err(unknown()),
        }
    }

    /// Starts a request of any member. Dropping the receiver cancels a request that has not run yet.
    pub(crate) fn submit(self: &Arc<Self>, job: Job) -> oneshot::Receiver<Outcome> {
        let evaluator = Arc::clone(self);
        let read = match &job {
            Job::Encoded(bytes) if bytes[..] == [READ_INDEX] => {
                return beside(self.node.guarded(async move { evaluator.read_index().await }));
            }
            Job::Application(bytes) => catch_unwind(AssertUnwindSafe(|| match &self.route {
                Some(route) if route.takes(bytes) => route.extension.read(bytes),
                _ => self.application.read(bytes),
            })),
            _ => Ok(None),
        };
        // As in a batch, a panic of the application fails only the request, here and in its future. A client could
        // otherwise stop each leader in turn.
        let Ok(read) = read else { return beside(async { Outcome::Unknown }) };
        let Some((read, term)) = read.and_then(|read| Some((read, self.node.leads_in()?))) else {
            return self.queue.submit(job);
        };
        beside(async move {
            match read.await {
                // The answer may depend on state that only the leader has.
                Ok(answer) if evaluator.node.leads_in() == Some(term) => {
                    Outcome::Done(answer, evaluator.node.handler().machine().last_batch())
                }
                _ => Outcome::NotDone,
            }
        })
    }

    /// Confirms that this member leads. Answers with the time of the cluster, and with the last batch as the index.
    pub(crate) async fn read_index(&self) -> Outcome {
        let is_confirmed = matches!(timeout(PATIENCE, self.node.confirm()).await, Ok(Ok(())));
        // A member that has yielded to another cluster still leads its own.
        let Some(time_ms) = self.time_ms().filter(|_| is_confirmed && !self.queue.is_closed())
        else {
            return Outcome::NotDone;
        };
        let answer = Answer::Ok(Wire::encode(&time_ms)).encode();
        Outcome::Done(answer.into(), self.node.handler().machine().last_batch())
    }

    /// Runs requests until the future is dropped. The future blocks its thread while requests read the disk.
    pub async fn serve(&self) {
        let (mut leading, mut number, mut last) = (None::<Leading>, 0, Kind::Own);
        let (mut space, mut looked) = (self.measure_space(), Instant::now());
        let (machine, mut expired) = (self.node.handler().machine(), 0);
        let (mut pipeline, mut turn) = (Pipeline::default(), None);
        loop {
            let is_ahead = !pipeline.is_empty();
            if is_ahead && !pipeline.wait(&self.queue).await {
                continue;
            }
            let mut has_requests = true;
            if !is_ahead {
                if pipeline.reopen(&self.queue) {
                    // The store may have other leases by now, or their holders could not renew them. Reload them.
                    leading = None;
                }
                drop(turn.take());
                // After a batch that has removed expired values, others may be left.
                let has_backlog = std::mem::replace(&mut expired, machine.expired()) != expired
                    && machine.next_expiry_ms().is_some_and(|next_ms| next_ms <= machine.time_ms());
                let pause = if has_backlog { Duration::ZERO } else { LOOK_EVERY };
                has_requests = self.queue.wait(pause).await;
                turn = Some(self.turn.lock().await);
            }
            if looked.elapsed() >= LOOK_EVERY {
                (space, looked) = (self.measure_space(), Instant::now());
            }
            let term = self.node.leads_in();
            let is_new = leading.as_ref().map(|leading| leading.term) != term;
            if is_ahead && (is_new || space != Space::Enough) {
                pipeline.close();
                continue;
            }
            if is_new {
                leading = self.begin(term).await;
            }
            let (Some(state), Some(time_ms)) = (&mut leading, self.time_ms()) else {
                self.queue.refuse_all();
                continue;
            };
            let time_ms = pipeline.last().map_or(time_ms, |(_, last_ms)| last_ms.max(time_ms));
            let uncommitted =
                is_ahead.then(|| pipeline.uncommitted(&machine.store(), time_ms)).flatten();
            if is_ahead && uncommitted.is_none() {
                pipeline.close();
                continue;
            }
            let may_write = space != Space::None;
            let ends_leases = may_write && state.lessor.due().is_some();
            if !has_requests && !ends_leases && (!may_write || !self.is_due(time_ms)) {
                continue;
            }
            // Alternate between the two kinds of requests.
            let has_own = ends_leases || self.queue.has(Kind::Own);
            let is_others_turn =
                self.queue.has(Kind::Application) && (last == Kind::Own || !has_own);
            let kind = if is_others_turn { Kind::Application } else { Kind::Own };
            // When disk space is low, run one request per batch, so that reads do not fail together with refused
            // writes. For the same reason, expired leases end in a batch without requests.
            let count_max = match space {
                Space::Enough => REQUESTS_MAX,
                _ if ends_leases && kind == Kind::Own => 0,
                _ => 1,
            };
            let batch = self.queue.take(kind, count_max);
            if is_ahead && batch.is_empty() && !(ends_leases && kind == Kind::Own) {
                // The clients have left.
                last = kind;
                continue;
            }
            number += 1;
            let stamp = Stamp { run: self.run, number };
            let time_ms = may_write.then_some(time_ms);
            let start =
                self.run((kind, batch), (&mut pipeline, uncommitted), state, stamp, time_ms);
            match start {
                Start::UnderWay => state.lessor.commit(),
                // A client can repeat a batch that is dropped without end, so it must not restart the leases.
                Start::Waits | Start::Dropped => state.lessor.undo(),
            }
            // Requests that wait keep their turn.
            last = if start == Start::Waits { last } else { kind };
        }
    }

    /// Waits until this leader has applied the entries of earlier terms, and resets all leases to their full time to
    /// live.
    async fn begin(&self, term: Option<u64>) -> Option<Leading> {
        let term = term?;
        self.confirm_in_time().await.then_some(())?;
        let lessor = Lessor::of(&self.node.handler().machine().store());
        let lessor = lessor.inspect_err(|why| tracing::error!(?why, "the leases cannot be read"));
        Some(Leading { term, lessor: lessor.ok()? })
    }

    /// The time of the cluster; `None` until most voters have reported their clocks.
    pub(crate) fn time_ms(&self) -> Option<u64> {
        let (handler, last_ms) = (self.node.handler(), self.node.handler().machine().time_ms());
        match &self.clocks {
            Some(clocks) => clocks.read(last_ms).map(|(time_ms, _)| time_ms),
            None => Some(handler.place().0.clock.wall_ms().max(last_ms)),
        }
    }

    /// Maximum size of the writes of a batch.
    pub(crate) fn room(&self) -> usize {
        let size_max = self.node.handler().machine().batch_size_max();
        size_max.min(self.node.command_len_max()) - ROOM_FOR_HEAD
    }

    /// Returns whether the stores need an entry with the time `time_ms`.
    fn is_due(&self, time_ms: u64) -> bool {
        let machine = self.node.handler().machine();
        let tick_ms = machine.time_ms().saturating_add(TICK_MS);
        machine.next_expiry_ms().is_some_and(|next_ms| next_ms.min(tick_ms) <= time_ms)
    }

    /// Returns whether the free space was below the reserve at the last measurement.
    pub(crate) fn is_disk_low(&self) -> bool {
        *self.space.lock() != Space::Enough
    }

    fn measure_space(&self) -> Space {
        let ((env, dir), reserve) = (self.node.handler().place(), self.disk_reserve);
        let space = match env.disk.free_bytes(dir) {
            Some(free) if free < reserve / 4 => Space::None,
            Some(free) if free < reserve => Space::Low,
            _ => Space::Enough,
        };
        match (std::mem::replace(&mut *self.space.lock(), space), space) {
            (Space::Enough, Space::Low | Space::None) => tracing::error!(
                reserve,
                "the disk is nearly full: while this member leads, writes are refused"
            ),
            (Space::Low | Space::None, Space::Enough) => tracing::info!("the disk has room again"),
            _ => {}
        }
        space
    }

    /// Runs a batch at `time_ms`, and adds it to the pipeline. If `time_ms` is `None`, the batch must not write.
    fn run(
        &self,
        (kind, mut batch): (Kind, Vec<Request>),
        (pipeline, uncommitted): (&mut Pipeline, Option<Uncommitted>),
        leading: &mut Leading,
        stamp: Stamp,
        time_ms: Option<u64>,
    ) -> Start {
        let (machine, ahead) = (self.node.handler().machine(), uncommitted.as_ref());
        let after = pipeline.last().map_or_else(|| machine.stamp(), |(stamp, _)| stamp);
        let (store, may_write) = (machine.store(), time_ms.is_some());
        let time_ms = time_ms.unwrap_or_else(|| machine.time_ms());
        let head = Head { after, stamp, term: leading.term, time_ms };
        let is_written =
            |table: &str, key: &[u8]| ahead.is_some_and(|it| it.get(table, key).is_some());
        let mut writes =
            machine.removals_except(time_ms, if may_write { REMOVALS_SIZE } else { 0 }, is_written);
        // The room is constant, so that the size limit of a write set does not depend on how many values expire.
        let room = self.room();
        let jobs = batch.iter().map(|request| &request.job);
        let run = || match kind {
            Kind::Application if batch.is_empty() => Evaluated::default(),
            Kind::Application => {
                let requests: Vec<_> = jobs.map(Job::bytes).collect();
                let (context, application) = ((&store, head.term), &*self.application);
                match &self.route {
                    Some(route) if requests.iter().all(|request| route.takes(request)) => {
                        let mut writes = WriteSet::new();
                        let answers = route.extend(context, ahead, &requests, &mut writes, room);
                        // Unanswered requests run again, so their writes must not be kept.
                        match answers.len() < requests.len() {
                            true => Evaluated::default(),
                            false => Evaluated { answers, writes },
                        }
                    }
                    Some(route) if requests.iter().any(|request| route.takes(request)) => {
                        route.run_on(application, context, ahead, &requests, room)
                    }
                    _ => application.run_on(&store, ahead, &requests, room),
                }
            }
            Kind::Own => Batch::new(&store, &mut leading.lessor, (head.term, time_ms), room)
                .on(ahead)
                .run(jobs, !may_write),
        };
        let began = Instant::now();
        let run = || driven::ahead(time_ms, || driven::opening(run));
        let evaluated = catch_unwind(AssertUnwindSafe(run));
        // A long batch is no sign of a lost majority.
        if began.elapsed() > LOOK_EVERY {
            let until = Instant::now() + PATIENCE;
            batch.iter_mut().for_each(|request| request.until = until);
            self.queue.renew();
        }
        let refuse = |mut batch: Vec<Request>, outcome: Outcome| {
            batch.iter_mut().for_each(|request| request.answer(outcome.clone()));
            Start::Dropped
        };
        // The panic was logged when it happened.
        let Ok(evaluated) = evaluated else { return refuse(batch, Outcome::Unknown) };
        let mut answers = evaluated.answers;
        let is_unanswered = answers.is_empty() && !batch.is_empty();
        if is_unanswered && !evaluated.writes.is_preparation {
            if ahead.is_none() {
                return refuse(batch, Outcome::NotDone);
            }
            self.queue.put_back(kind, batch);
            pipeline.close();
            return Start::Waits;
        }
        // If a preparation fails, the first request gets the error.
        self.queue.put_back(kind, batch.split_off(answers.len().max(1).min(batch.len())));
        if evaluated.writes.is_alone {
            // Reads hide the expired values until the next batch removes them.
            writes = WriteSet::new();
        }
        if is_unanswered || evaluated.writes.is_barrier {
            pipeline.close();
        }
        let (size, removed) = (evaluated.writes.size(), writes.size());
        if size <= room && size + removed > room {
            // The write set and the deletes of expired values do not fit together. Propose only the deletes, and rerun the
            // requests.
            answers.clear();
            pipeline.fail();
        } else {
            writes.append(evaluated.writes);
        }
        let command = if writes.is_empty() && !(may_write && self.is_due(time_ms)) {
            if ahead.is_none() && machine.stamp() != after {
                // Another entry was applied while the requests read.
                self.queue.put_back(kind, batch);
                pipeline.fail();
                return Start::Dropped;
            }
            None
        } else if size > room {
            tracing::error!(size, room, "a batch is too large, and was dropped");
            return refuse(batch, Outcome::Unknown);
        } else if !may_write || writes.takes_space() && self.is_disk_low() {
            return refuse(batch, Outcome::DiskLow);
        } else if self.node.is_nearly_full() {
            // The requests are repeated until old entries are purged.
            pipeline.fail();
            return refuse(batch, Outcome::NotDone);
        } else {
            Some(writes.encode(head))
        };
        let unchecked = command.as_ref().filter(|_| kind != Kind::Own && store.has_guards());
        if let Some(table) = unchecked.and_then(|command| guarded_in(&store, command)) {
            tracing::error!(
                table,
                "the application wrote to a guarded table; its batch was dropped"
            );
            return refuse(batch, Outcome::Unknown);
        }
        pipeline.push(&self.node, Ran { kind, head, requests: batch, answers, command });
        Start::UnderWay
    }

    /// Returns whether a majority confirms this leader within [`PATIENCE`]. A new leader must commit an entry first, which
    /// takes long while a follower catches up. Meanwhile refuses the requests that have waited too long.
    async fn confirm_in_time(&self) -> bool {
        if mutants::active("stuck_leader_holds_requests") {
            return self.node.confirm().await.is_ok();
        }
        let mut confirmed = pin!(timeout(PATIENCE, self.node.confirm()));
        loop {
            if let Ok(confirmed) = timeout(LOOK_EVERY, &mut confirmed).await {
                return matches!(confirmed, Ok(Ok(())));
            }
            self.queue.expire();
        }
    }
}

/// Runs `work` as a task, until it ends or the receiver is dropped.
fn beside(work: impl Future<Output = Outcome> + Send + 'static) -> oneshot::Receiver<Outcome> {
    let (mut answer, receiver) = oneshot::channel();
    tokio::spawn(async move {
        tokio::select! {
            biased;
            // The client may have left.
            outcome = work => drop(answer.send(outcome)),
            () = answer.closed() => {}
        }
    });
    receiver
}

pub(crate) fn unknown() -> Error {
    let reason = "the leader was lost, or did not answer in time: the request may have been applied, or may still be";
    Error::Consensus { action: "run a request", reason: reason.to_owned() }
}

impl fmt::Debug for Evaluator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Evaluator").field("node", &self.node).finish_non_exhaustive()
    }
}
