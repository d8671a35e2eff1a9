//! Linearizable reads on any member, without the leader's evaluator.
//!
//! The reads that wait on a member share one round. The member asks the leader for a read index: the last batch, after a
//! majority has confirmed the leader. Once the member has applied that batch, it opens one snapshot between two entries, and
//! each reader uses it on its own thread.
//!
//! The snapshot has the time of its last entry. A value that has expired since then is in doubt: a running batch may still
//! prolong it, and the clock of the next leader may be behind. A reader that meets such a value settles its reading, which
//! makes the leader log the removal first.

use crate::cluster::leader::evaluator::PATIENCE;
use crate::cluster::leader::job::Job;
use crate::cluster::member::Member;
use crate::cluster::options::SHARED;
use crate::cluster::router::{Router, Trip};
use crate::cluster::wire::message::Outcome;
use crate::cluster::wire::request::{Request, decode_answer};
use crate::error::{Error, Result};
use parking_lot::Mutex;
use slotcask::{Snapshot, Store};
use slotcask_format::bytes::Reader;
use slotcask_format::mutants;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep, timeout};

/// A member lags if it needs longer to apply the batch of a read index.
const LAG_MAX: Duration = Duration::from_millis(250);
/// Interval of checks for readers that have waited too long, and pause after a failed round.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// Maximum time for which a thread of the runtime waits for the end of an entry without passing on its other tasks.
const MOMENT: Duration = Duration::from_micros(500);

/// A member's store between two entries, with all writes that were acknowledged before
/// [`Cluster::read`](crate::Cluster::read) was called. Cheap to clone. Drop it soon: the store keeps each row that is
/// replaced meanwhile.
#[derive(Debug, Clone)]
pub struct Reading {
    store: Store,
    snapshot: Snapshot,
    /// Index of the first entry that the snapshot lacks.
    pub(crate) end: u64,
    time_ms: u64,
    is_settled: bool,
}

impl Reading {
    /// The store that the snapshot belongs to.
    #[must_use]
    pub const fn store(&self) -> &Store {
        &self.store
    }

    /// The rows to read.
    #[must_use]
    pub const fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// The time of the cluster when the leader was confirmed, in milliseconds since 1970.
    #[must_use]
    pub const fn time_ms(&self) -> u64 {
        self.time_ms
    }

    /// Returns whether all values of the snapshot are live. Otherwise it may show values that have expired by
    /// [`Reading::time_ms`]. Before you use such a value, or its absence, call [`Cluster::settle`](crate::Cluster::settle).
    #[must_use]
    pub const fn is_settled(&self) -> bool {
        self.is_settled
    }
}

impl crate::Cluster {
    /// The time of the cluster in milliseconds since 1970, as far as this member knows it. No other member is asked.
    #[must_use]
    pub fn time_ms(&self) -> u64 {
        self.link.member.time_ms()
    }
}

/// The leader's answer to a round.
#[derive(Debug, Clone, Copy)]
struct ReadIndex {
    index: u64,
    /// The leader's time; `None` if the entries up to `index` have removed all expired values.
    time_ms: Option<u64>,
}

#[derive(Debug)]
struct Waiter {
    answer: oneshot::Sender<Result<Reading>>,
    /// Time at which the wait for a leader ends.
    until: Instant,
    /// False if the reader would rather ask the leader than wait for a member that lags.
    is_patient: bool,
}

/// Answers the waiters for which `is_meant` returns true, and removes them.
fn answer(waiters: &mut Vec<Waiter>, is_meant: impl Fn(&Waiter) -> bool, result: &Result<Reading>) {
    for waiter in waiters.extract_if(.., |waiter| is_meant(waiter)) {
        // The reader may have left.
        drop(waiter.answer.send(result.clone()));
    }
}

/// The readers that wait for the next round.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    waiting: Mutex<Vec<Waiter>>,
    bell: Notify,
    /// The task that runs the rounds has ended.
    is_closed: AtomicBool,
    /// The last round has waited longer than [`LAG_MAX`] for its entries.
    lags: AtomicBool,
}

/// Releases the readers when the runtime ends.
struct Rounds(Arc<Router>);

impl Drop for Rounds {
    fn drop(&mut self) {
        self.0.reads.is_closed.store(true, Ordering::SeqCst);
        self.0.reads.waiting.lock().clear();
    }
}

impl Router {
    /// Joins the next round. The future needs no runtime.
    pub(crate) fn read(&self, is_patient: bool) -> impl Future<Output = Result<Reading>> + use<> {
        let (answer, reading) = oneshot::channel();
        let mut waiting = self.reads.waiting.lock();
        if !self.reads.is_closed.load(Ordering::SeqCst) {
            waiting.push(Waiter { answer, until: Instant::now() + PATIENCE, is_patient });
            self.reads.bell.notify_one();
        }
        async move { reading.await.unwrap_or(Err(Error::Stopped)) }
    }

    /// Makes the leader log the removal of all expired values, and returns a reading after that entry.
    pub(crate) async fn settle(self: Arc<Self>, is_patient: bool) -> Result<Reading> {
        let (_, index) = self.run(Trip::Repeated, Job::Own(Request::Barrier.into())).await?;
        let (answer, reading) = oneshot::channel();
        let waiters = vec![Waiter { answer, until: Instant::now(), is_patient }];
        self.finish(ReadIndex { index, time_ms: None }, waiters).await;
        reading.await.unwrap_or(Err(Error::Stopped))
    }

    /// Returns the task that runs one round after another.
    pub(super) fn rounds(self: Arc<Self>) -> impl Future<Output = ()> {
        let rounds = Rounds(self);
        async move {
            let (router, mut waiters) = (&rounds.0, Vec::new());
            loop {
                // A reader must not use a read index that was requested before it arrived.
                waiters.append(&mut router.reads.waiting.lock());
                waiters.retain(|waiter| !waiter.answer.is_closed());
                if waiters.is_empty() {
                    router.reads.bell.notified().await;
                    continue;
                }
                let Some(index) = router.round(&mut waiters).await else {
                    sleep(LOOK_EVERY).await;
                    continue;
                };
                let finished = Arc::clone(router).finish(index, std::mem::take(&mut waiters));
                if router.node.handler().machine().has_applied(index.index) {
                    finished.await;
                } else {
                    tokio::spawn(router.node.guarded(finished));
                }
            }
        }
    }

    /// Asks the leader for a read index. Meanwhile refuses the readers that have waited too long.
    async fn round(&self, waiters: &mut Vec<Waiter>) -> Option<ReadIndex> {
        let mut asked = pin!(self.read_index());
        loop {
            let outcome = timeout(LOOK_EVERY, &mut asked).await;
            if let Ok(Outcome::Done(body, index)) = outcome {
                // A leader of an earlier release refuses the request, but only after a batch that removes expired values.
                let body = decode_answer(&body).ok().and_then(|answer| answer.ok());
                let time_ms = body.and_then(|body| Reader::new(&body).u64().ok());
                return Some(ReadIndex { index, time_ms });
            }
            let now = Instant::now();
            answer(waiters, |waiter| waiter.until <= now, &Err(Error::NotLeader { leader: None }));
            if outcome.is_ok() || waiters.is_empty() {
                return None;
            }
        }
    }

    /// Waits until this member has applied the batch of a read index, and gives the readers their snapshot.
    async fn finish(self: Arc<Self>, read: ReadIndex, mut waiters: Vec<Waiter>) {
        let (handler, ReadIndex { index, time_ms }) = (self.node.handler(), read);
        let (machine, lags) = (handler.machine(), &self.reads.lags);
        let late = || Err(Error::TimedOut { index, last: handler.last_applied() });
        let mut is_late = false;
        if !machine.has_applied(index) && !mutants::active("member_reads_before_applying") {
            if lags.load(Ordering::Relaxed) {
                answer(&mut waiters, |waiter| !waiter.is_patient, &late());
            }
            is_late = timeout(LAG_MAX, machine.until_applied(index)).await.is_err();
        }
        lags.store(is_late, Ordering::Relaxed);
        if is_late {
            answer(&mut waiters, |waiter| !waiter.is_patient, &late());
            if waiters.is_empty() || timeout(PATIENCE, machine.until_applied(index)).await.is_err()
            {
                return answer(&mut waiters, |_| true, &late());
            }
        }
        let moment = machine.moment(MOMENT).transpose();
        let moment = moment.or_else(|| block_in_place(|| machine.moment(PATIENCE)).transpose());
        let Some(moment) = moment else { return answer(&mut waiters, |_| true, &late()) };
        let reading = moment.map(|moment| {
            let has_expired = |time_ms| moment.next_expiry_ms.is_some_and(|next| next <= time_ms);
            let is_settled =
                !time_ms.is_some_and(has_expired) || mutants::active("member_reads_expired");
            let time_ms = time_ms.or_else(|| self.evaluator.time_ms()).unwrap_or(0);
            let time_ms = time_ms.max(moment.time_ms);
            Reading {
                store: moment.store,
                snapshot: moment.snapshot,
                end: moment.end,
                time_ms,
                is_settled,
            }
        });
        answer(&mut waiters, |_| true, &reading);
    }
}

impl Member {
    /// Returns an error if the leader is known to have another value of a shared setting, and so may answer differently.
    pub(crate) fn check_settings(&self) -> Result<()> {
        let heard = self.heard.lock();
        let differs = |name: &String, theirs: &String| {
            name.starts_with(SHARED) && self.labels.get(name).is_some_and(|own| own != theirs)
        };
        let mut others = heard
            .iter()
            .filter(|(_, heard)| heard.labels.iter().any(|(name, theirs)| differs(name, theirs)));
        if others.any(|(id, _)| self.node.leader().is_some_and(|(leader, _)| leader == *id)) {
            let reason = "a shared setting differs from that of the leader".to_owned();
            return Err(Error::NotReady { reason });
        }
        Ok(())
    }
}
