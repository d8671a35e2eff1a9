//! Rounds: the writes that arrive together share one sync and one outcome.
//!
//! The first connection with a write starts a task on its loop, which leads rounds until none is left. A round
//!
//! 1. lets the other connections run the commands that they have received,
//! 2. runs the short writes of the posted connections, from all loops, in shared commits (`shares`),
//! 3. syncs, on the loop if few other clients would wait, and
//! 4. returns the connections to their tasks, which send the answers.
//!
//! A write that has run alone joins only the sync.

use super::shares::{self, Budget};
use super::{Connection, Flow};
use crate::backend::durable::{self, Outcome};
use crate::connection::outbox::Span;
use crate::server::Server;
use parking_lot::{Mutex, MutexGuard};
use slotcask_format::mutants;
use std::collections::VecDeque;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use tokio::sync::oneshot;
use tokio::task::{spawn_blocking, yield_now};

/// Number of times to yield before a round begins. First the connections run the commands that they have received, and then
/// those that have arrived meanwhile.
const YIELDS: usize = 2;

/// If more bytes for each writer have arrived since the last round, the loop probably has work during a sync.
const QUIET_BYTES: u64 = 2 << 10;

/// The sync of a round that has written more bytes takes too long for the loop.
const BRIEF_BYTES: usize = 256 << 10;

/// Readers are counted up to this number, so that loops without writers share no counter.
const READERS_MAX: usize = 1024;

/// A connection whose task waits for its return.
pub(super) struct Post {
    pub connection: Box<Connection>,
    back: oneshot::Sender<Box<Connection>>,
}

/// The rounds of a server.
#[derive(Default)]
pub struct Rounds {
    next: Mutex<Next>,
    /// Groups of answers that have needed no sync, since the last round.
    readers: AtomicUsize,
    /// The server's count of received bytes at the last round.
    received: AtomicU64,
}

#[derive(Default)]
struct Next {
    is_led: bool,
    posts: VecDeque<Post>,
    written: Option<Written>,
}

/// Accepted writes whose answers wait.
#[derive(Default)]
struct Written {
    /// Number of groups of answers.
    writers: usize,
    outcome: Arc<Outcome>,
}

/// Runs the next commands of a connection in a round.
pub(super) async fn post(server: &Arc<Server>, connection: Box<Connection>) -> Box<Connection> {
    let (back, returned) = oneshot::channel();
    {
        let mut next = server.rounds.next.lock();
        next.posts.push_back(Post { connection, back });
        ensure_leader(server, next);
    }
    // A panic of the round was reported, and ends its connections.
    returned.await.unwrap_or_else(|_| std::panic::resume_unwind(Box::new(())))
}

/// Returns the outcome for which a group of answers must wait, if there are writes among them.
#[inline]
pub(super) fn outcome_for(server: &Arc<Server>, spans: &[Span]) -> Option<Arc<Outcome>> {
    let rounds = &server.rounds;
    if spans.is_empty() {
        if rounds.readers.load(Relaxed) < READERS_MAX {
            rounds.readers.fetch_add(1, Relaxed);
        }
        return None;
    }
    let mut next = rounds.next.lock();
    let written = next.written.get_or_insert_default();
    written.writers += 1;
    let outcome = Arc::clone(&written.outcome);
    ensure_leader(server, next);
    Some(outcome)
}

fn ensure_leader(server: &Arc<Server>, mut next: MutexGuard<'_, Next>) {
    if !std::mem::replace(&mut next.is_led, true) {
        drop(next);
        tokio::spawn(lead(Arc::clone(server)));
    }
}

async fn lead(server: Arc<Server>) {
    loop {
        // A round panics if the system refuses its thread.
        let _ = tokio::spawn(round(Arc::clone(&server))).await;
        let mut next = server.rounds.next.lock();
        if next.posts.is_empty() && next.written.is_none() {
            next.is_led = false;
            return;
        }
    }
}

async fn round(server: Arc<Server>) {
    for _ in 0..YIELDS {
        yield_now().await;
    }
    let posts = std::mem::take(&mut server.rounds.next.lock().posts);
    let (mut done, size) = if !posts.is_empty() && server.has_backpressure() {
        // The commit may pause, and earlier writes must not wait for it.
        sync(&server, false).await;
        let server = Arc::clone(&server);
        spawn_blocking(move || run(&server, posts)).await.unwrap_or_default()
    } else {
        run(&server, posts)
    };
    let may_block =
        size <= BRIEF_BYTES && done.iter().all(|post| post.connection.flow != Flow::Run);
    let give_back = |post: Post| drop(post.back.send(post.connection));
    // The others have nothing to do before the outcome, so one wake-up serves them.
    done.extract_if(.., |post| !post.connection.only_awaits_outcome()).for_each(give_back);
    sync(&server, may_block).await;
    done.into_iter().for_each(give_back);
}

/// Runs the commands of posted connections, and returns these with the written bytes. Those that it does not reach are first
/// in the next round.
fn run(server: &Arc<Server>, posts: VecDeque<Post>) -> (Vec<Post>, usize) {
    let (mut done, mut budget) = (Vec::with_capacity(posts.len()), Budget::new(server));
    // Their tasks decide whether the commands of ended connections still run.
    let is_ended = |post: &Post| post.connection.client.ended() != post.connection.ended;
    let mut posts = Vec::from(posts);
    done.extend(posts.extract_if(.., |post| is_ended(post)));
    let (mut unreached, mut posts) = (posts.len(), VecDeque::from(posts));
    while !posts.is_empty() && !budget.is_spent() {
        // A pipeline needs a further commit for the writes after a read.
        let run = || shares::run(server, posts.make_contiguous(), &mut budget);
        let count = catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|_| {
            posts.iter_mut().for_each(|post| post.connection.abandon());
            posts.len()
        });
        unreached = unreached.saturating_sub(count);
        for _ in 0..count {
            match posts.pop_front() {
                Some(post) if post.connection.flow == Flow::Post => posts.push_back(post),
                post => done.extend(post),
            }
        }
    }
    for mut post in posts.drain(unreached..) {
        post.connection.push_written();
        post.connection.flow = Flow::Run;
        done.push(post);
    }
    let mut next = server.rounds.next.lock();
    posts.append(&mut next.posts);
    next.posts = posts;
    (done, budget.written)
}

/// Syncs the accepted writes. Returns when that has ended on this loop, or has begun beside it. `may_block` tells that the
/// round was small, and that its connections have no commands left.
async fn sync(server: &Arc<Server>, may_block: bool) {
    let written = server.rounds.next.lock().written.take();
    let Some(Written { writers, outcome }) = written else { return };
    if mutants::active("round_answers_before_sync") {
        return outcome.set(Ok(()));
    }
    let (rounds, received) = (&server.rounds, server.counters.received_bytes.load(Relaxed));
    let arrived = received - rounds.received.swap(received, Relaxed);
    let is_quiet = rounds.readers.swap(0, Relaxed) <= writers
        && may_block
        && arrived <= QUIET_BYTES * writers as u64
        && rounds.next.lock().posts.is_empty();
    if is_quiet
        && let Some(synced) = durable::sync_on_loop(server).await
        && server.replicas.is_none()
    {
        return outcome.set(synced);
    }
    let server = Arc::clone(server);
    tokio::spawn(async move { outcome.set(durable::sync_beside(&server).await) });
}

impl Connection {
    /// After a panic, it is unknown which of the unqueued answers hold.
    pub(super) fn abandon(&mut self) {
        self.replies.truncate(0);
        (self.spans, self.flow) = (Vec::new(), Flow::Close);
    }

    fn only_awaits_outcome(&self) -> bool {
        matches!(self.flow, Flow::Read(_)) && self.outbox.has_only_one_batch()
    }
}

impl fmt::Debug for Rounds {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Rounds").finish_non_exhaustive()
    }
}
