//! The batches that have run, and wait for a majority.
//!
//! Each has a task that sends its answers, so a long batch never delays those of earlier ones. A lone batch gets its task
//! only when the next one begins, which spares a single client two changes of thread.
//!
//! A batch with writes names its predecessor's stamp, and is void on every member unless that one was applied. A batch
//! without writes waits for its predecessor here. After a failure no batch begins until all have ended; the void ones then
//! run again, in order.

use crate::cluster::Task;
use crate::cluster::leader::evaluator::{LOOK_EVERY, PATIENCE};
use crate::cluster::leader::job::Kind;
use crate::cluster::leader::queue::{Queue, Request, expire};
use crate::cluster::leader::uncommitted::{Layer, Uncommitted};
use crate::cluster::wire::message::Outcome;
use crate::consensus::Node;
use crate::error::Error;
use crate::store::{Head, Stamp, TableMachine};
use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt, pending, ready};
use slotcask::Store;
use slotcask_format::mutants;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::unconstrained;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// Maximum number of batches under way.
const BATCHES_MAX: usize = 16;
/// No further batch begins while the entries under way have this size in bytes.
const BATCHES_LEN: usize = 8 << 20;
/// Batches are spaced so that this number begins in the time of one commit. A burst of requests would otherwise take all
/// places, and make the next request wait for a whole commit.
const BATCHES_PER_COMMIT: u32 = 8;
/// Minimum time between batches under way. If commits take less, one batch at a time serves more requests.
const GAP_MIN: Duration = Duration::from_millis(1);

/// Outcome of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// With the index of an entry that includes its effects.
    Applied(u64),
    /// The state that its requests have read is not the one before it.
    Void,
    NotDone,
    Unknown,
}

/// A batch that has run.
pub(super) struct Ran {
    pub kind: Kind,
    pub head: Head,
    pub requests: Vec<Request>,
    /// Empty if the requests must run again after the entry.
    pub answers: Vec<Bytes>,
    /// `None` if the batch needs no entry.
    pub command: Option<Bytes>,
}

struct UnderWay {
    kind: Kind,
    began: Instant,
    command: Option<Bytes>,
    /// The writes of `command`, once a later batch has needed them.
    layer: Option<Arc<Layer>>,
    /// Returns the requests that must run again.
    end: BoxFuture<'static, (Fate, Vec<Request>)>,
    /// Until it has a task, `end` advances only in [`Pipeline::wait`].
    has_task: bool,
}

impl UnderWay {
    fn spawn(&mut self) {
        if !std::mem::replace(&mut self.has_task, true) {
            let end = std::mem::replace(&mut self.end, Box::pin(pending()));
            let mut task = Task(tokio::spawn(end));
            self.end =
                Box::pin(async move { (&mut task.0).await.unwrap_or((Fate::Unknown, Vec::new())) });
        }
    }
}

#[derive(Default)]
pub(super) struct Pipeline {
    batches: VecDeque<UnderWay>,
    /// The stamp that the state has after these batches, and the time of the last one.
    last: Option<(Stamp, u64)>,
    /// Whether the last batch was applied.
    verdict: Option<oneshot::Receiver<bool>>,
    /// No batch may begin until these have ended.
    is_closed: bool,
    has_failed: bool,
    /// The requests to run again, oldest first.
    returned: Vec<(Kind, Vec<Request>)>,
    /// Duration of the last commit.
    took: Duration,
}

impl Pipeline {
    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// The stamp and the time on which the next batch builds; `None` for those of the store.
    pub(super) const fn last(&self) -> Option<(Stamp, u64)> {
        self.last
    }

    /// Makes the next batch wait for all earlier ones.
    pub(super) const fn close(&mut self) {
        self.is_closed = true;
    }

    /// As [`Pipeline::close`], and makes [`Pipeline::reopen`] report a failure.
    pub(super) const fn fail(&mut self) {
        (self.is_closed, self.has_failed) = (true, true);
    }

    /// Begins anew after all batches have ended. Returns whether one has failed.
    pub(super) fn reopen(&mut self, queue: &Queue) -> bool {
        let ended = std::mem::replace(self, Self { took: self.took, ..Self::default() });
        let renews = !ended.has_failed && !ended.returned.is_empty();
        ended
            .returned
            .into_iter()
            .rev()
            .for_each(|(kind, requests)| queue.put_back(kind, requests));
        if renews {
            // The time of a preparation is no sign of a lost majority.
            queue.renew();
        }
        ended.has_failed
    }

    /// Waits briefly while batches are under way. Returns true if there are requests, and the next batch may begin.
    pub(super) async fn wait(&mut self, queue: &Queue) -> bool {
        let len: usize = self.batches.iter().flat_map(|it| &it.command).map(Bytes::len).sum();
        let has_room = !self.is_closed && self.batches.len() < BATCHES_MAX && len < BATCHES_LEN;
        let gap = GAP_MIN.max(self.took / BATCHES_PER_COMMIT).min(LOOK_EVERY);
        let Some(due) = self.batches.back().map(|newest| newest.began + gap) else { return false };
        let next = async {
            if !has_room {
                sleep(LOOK_EVERY).await;
            }
            let may_begin = has_room && queue.wait(LOOK_EVERY).await;
            if may_begin && Instant::now() < due {
                sleep_until(due).await;
            }
            may_begin
        };
        let (fate, requests) = tokio::select! {
            biased;
            ended = &mut self.batches[0].end => ended,
            may_begin = next => {
                self.batches[0].spawn();
                queue.expire();
                self.returned.iter_mut().for_each(|(_, it)| expire(it, &Outcome::NotDone));
                return may_begin;
            }
        };
        if let Some(UnderWay { kind, began, .. }) = self.batches.pop_front() {
            self.took = began.elapsed();
            self.returned.extend((!requests.is_empty()).then_some((kind, requests)));
        }
        if !matches!(fate, Fate::Applied(_)) {
            self.fail();
        }
        false
    }

    /// Returns the writes under way, or `None` if a batch with the time `time_ms` must wait until the store has them.
    pub(super) fn uncommitted(&mut self, store: &Store, time_ms: u64) -> Option<Uncommitted> {
        // The majority may be lost. Requests that stay in the queue can be repeated safely.
        if self.batches.front()?.began.elapsed() > 3 * self.took + LOOK_EVERY {
            return None;
        }
        let mut layers = Vec::with_capacity(self.batches.len());
        for UnderWay { command, layer, .. } in &mut self.batches {
            if let (Some(command), None) = (command, &layer) {
                *layer = Some(Arc::new(Layer::of(store, command)?));
            }
            layers.extend(layer.clone());
        }
        // Only the store lists the expired values that an entry must remove.
        layers.iter().all(|layer| layer.expires_ms > time_ms).then_some(Uncommitted(layers))
    }

    /// Proposes the writes of a batch, or confirms its reads.
    pub(super) fn push(&mut self, node: &Arc<Node<TableMachine>>, ran: Ran) {
        let Ran { kind, head, mut requests, answers, command } = ran;
        let (verdict, next) = oneshot::channel();
        let before = self.verdict.replace(next);
        let (mut fate, late, stamp): (BoxFuture<'static, _>, _, _) = match command.clone() {
            Some(command) => {
                (Box::pin(propose(Arc::clone(node), command)), Outcome::Unknown, head.stamp)
            }
            None => (
                Box::pin(confirm(Arc::clone(node), head.term, before)),
                Outcome::NotDone,
                head.after,
            ),
        };
        // Tasks begin in any order, so the entry gets its place in the log here.
        if let Some(known) = unconstrained(&mut fate).now_or_never() {
            fate = Box::pin(ready(known));
        }
        let end = Box::pin(node.guarded(async move {
            // Without a majority this may take long, and the clients get errors meanwhile.
            let fate = loop {
                match timeout(LOOK_EVERY, &mut fate).await {
                    Ok(fate) => break fate,
                    Err(_) => expire(&mut requests, &late),
                }
            };
            let _ = verdict.send(matches!(fate, Fate::Applied(_)));
            (fate, answer(requests, answers, fate))
        }));
        self.last = Some((stamp, head.time_ms));
        let mut batch =
            UnderWay { kind, began: Instant::now(), command, layer: None, end, has_task: false };
        if !self.is_empty() {
            batch.spawn();
        }
        self.batches.push_back(batch);
    }
}

/// Answers the requests of a batch, or returns them if they must run again.
fn answer(mut requests: Vec<Request>, answers: Vec<Bytes>, fate: Fate) -> Vec<Request> {
    let mut answers = answers.into_iter();
    requests.retain_mut(|request| {
        request.answer(match (fate, answers.next()) {
            (Fate::Applied(index), Some(answer)) => Outcome::Done(answer, index),
            (Fate::Applied(_) | Fate::Void, _) => return true,
            (Fate::NotDone, _) => Outcome::NotDone,
            (Fate::Unknown, _) => Outcome::Unknown,
        });
        false
    });
    requests
}

async fn propose(node: Arc<Node<TableMachine>>, command: Bytes) -> Fate {
    match node.propose_valid(command).await {
        Ok((reply, index)) if reply == TableMachine::APPLIED => Fate::Applied(index),
        Ok((reply, _)) if reply == TableMachine::VOID => Fate::Void,
        Err(Error::NotLeader { .. } | Error::LostLog { .. } | Error::LogFull) => Fate::NotDone,
        Ok(_) => Fate::Unknown,
        Err(error) => {
            tracing::warn!(%error, "it is unknown whether a batch was applied");
            Fate::Unknown
        }
    }
}

/// Confirms that this member still leads in `term`, and that the batch `before`, whose writes were read, is applied.
async fn confirm(
    node: Arc<Node<TableMachine>>,
    term: u64,
    before: Option<oneshot::Receiver<bool>>,
) -> Fate {
    if !matches!(timeout(PATIENCE, node.confirm()).await, Ok(Ok(()))) {
        return Fate::NotDone;
    }
    let is_founded = match before {
        Some(before) if !mutants::active("reader_ignores_predecessor") => before.await == Ok(true),
        _ => true,
    };
    match is_founded && node.leads_in() == Some(term) {
        true => Fate::Applied(node.handler().machine().last_batch()),
        false => Fate::Void,
    }
}
