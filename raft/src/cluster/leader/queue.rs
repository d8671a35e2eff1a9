//! Requests that wait for the evaluator of the leader.

use crate::cluster::leader::evaluator::PATIENCE;
use crate::cluster::leader::job::{Job, Kind};
use crate::cluster::wire::message::Outcome;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, timeout};

/// No further request is added to a batch that has reached this size in bytes.
const REQUESTS_LEN: usize = 1 << 20;

#[derive(Debug)]
pub(crate) struct Request {
    pub job: Job,
    pub until: Instant,
    answer: Option<oneshot::Sender<Outcome>>,
}

impl Request {
    pub(crate) fn answer(&mut self, outcome: Outcome) {
        if let Some(answer) = self.answer.take() {
            // The client may have left.
            let _ = answer.send(outcome);
        }
    }
}

/// Answers the requests that have waited too long with `outcome`.
pub(crate) fn expire(requests: &mut [Request], outcome: &Outcome) {
    let now = Instant::now();
    let late = requests.iter_mut().filter(|request| request.until <= now);
    late.for_each(|request| request.answer(outcome.clone()));
}

#[derive(Debug, Default)]
pub(crate) struct Queue {
    waiting: Mutex<Waiting>,
    bell: Notify,
}

#[derive(Debug, Default)]
struct Waiting {
    /// One queue for each [`Kind`].
    requests: [VecDeque<Request>; 2],
    /// Number of active `close` and `pause` calls. All requests are refused while it is nonzero.
    refusals: usize,
    /// True after `close`.
    is_closed: bool,
}

/// The queue refuses requests until this is dropped.
pub(crate) struct Refusing<'a>(&'a Queue);

impl Drop for Refusing<'_> {
    fn drop(&mut self) {
        self.0.waiting.lock().refusals -= 1;
    }
}

impl Queue {
    pub(crate) fn submit(&self, job: Job) -> oneshot::Receiver<Outcome> {
        let ((answer, receiver), kind) = (oneshot::channel(), job.kind());
        let mut request = Request { job, until: Instant::now() + PATIENCE, answer: Some(answer) };
        let mut waiting = self.waiting.lock();
        if waiting.refusals > 0 {
            request.answer(Outcome::NotDone);
        } else {
            waiting.requests[kind as usize].push_back(request);
            self.bell.notify_one();
        }
        receiver
    }

    pub(crate) fn has(&self, kind: Kind) -> bool {
        !self.waiting.lock().requests[kind as usize].is_empty()
    }

    /// Waits for a request. Returns false if the timeout `within` passes first.
    pub(crate) async fn wait(&self, within: Duration) -> bool {
        while !self.has(Kind::Application) && !self.has(Kind::Own) {
            if timeout(within, self.bell.notified()).await.is_err() {
                return false;
            }
        }
        true
    }

    /// Refuses all waiting requests.
    pub(crate) fn refuse_all(&self) {
        let requests = std::mem::take(&mut self.waiting.lock().requests);
        requests.into_iter().flatten().for_each(|mut request| request.answer(Outcome::NotDone));
    }

    /// Refuses all waiting and future requests.
    pub(crate) fn close(&self) {
        self.waiting.lock().is_closed = true;
        self.refuse();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.waiting.lock().is_closed
    }

    fn refuse(&self) {
        self.waiting.lock().refusals += 1;
        self.refuse_all();
    }

    /// Refuses all requests until the returned guard is dropped.
    pub(crate) fn pause(&self) -> Refusing<'_> {
        self.refuse();
        Refusing(self)
    }

    /// Takes the requests of the next batch, without those whose clients have left.
    pub(crate) fn take(&self, kind: Kind, count_max: usize) -> Vec<Request> {
        let (mut batch, mut len) = (Vec::new(), 0);
        self.expire();
        let mut waiting = self.waiting.lock();
        while batch.len() < count_max && len < REQUESTS_LEN {
            let Some(request) = waiting.requests[kind as usize].pop_front() else { break };
            if request.answer.as_ref().is_some_and(|answer| !answer.is_closed()) {
                len += request.job.len();
                batch.push(request);
            }
        }
        batch
    }

    /// Refuses requests that have waited too long.
    pub(crate) fn expire(&self) {
        let now = Instant::now();
        for requests in &mut self.waiting.lock().requests {
            while requests.front().is_some_and(|request| request.until <= now)
                && let Some(mut request) = requests.pop_front()
            {
                request.answer(Outcome::NotDone);
            }
        }
    }

    /// Gives all waiting requests their whole timeout again.
    pub(crate) fn renew(&self) {
        let until = Instant::now() + PATIENCE;
        let mut waiting = self.waiting.lock();
        waiting.requests.iter_mut().flatten().for_each(|request| request.until = until);
    }

    /// Returns requests to the front, in their order.
    pub(crate) fn put_back(&self, kind: Kind, requests: Vec<Request>) {
        let mut waiting = self.waiting.lock();
        for mut request in requests.into_iter().rev() {
            if waiting.refusals > 0 {
                request.answer(Outcome::NotDone);
            } else {
                waiting.requests[kind as usize].push_front(request);
            }
        }
    }
}
