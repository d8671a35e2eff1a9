//! The future that waits for a lock of a store or of a cluster. The first in line watches the lock's key, and tries again
//! after each removal.

use crate::backing::{Backing, Outcome};
use crate::pool::{Lane, Terms};
use slotcask_shard::Error;
use slotcask_typed::{RowChange, RowWatcher, Watched, offload};
use std::task::{Context, Poll};
use std::time::Duration;

/// Pause after [`Attempt::Unanswered`], and after the end of a watch.
const AGAIN_AFTER: Duration = Duration::from_millis(100);

/// The result of an attempt to acquire a lock.
#[derive(Debug)]
pub enum Attempt<H> {
    /// The caller has the lock until it drops this.
    Won(H),
    /// Another holder has the lock.
    Lost,
    /// The cluster cannot decide at the moment.
    Unanswered,
}

fn terms<H>(lease: Duration) -> Terms<Attempt<H>> {
    Terms { lease, is_claim: |it| matches!(it, Attempt::Won(_)), undo: drop, order: None }
}

/// Runs `attempt` on another thread. If the future is dropped, the pool releases a lock that the attempt has won.
///
/// # Errors
/// Errors of `attempt`.
pub async fn try_lock<R: Backing, H: Send + 'static>(
    table: &R,
    ttl: Duration,
    attempt: impl Fn() -> Outcome<Option<H>, R> + Clone + Send + Sync + 'static,
) -> Outcome<Option<H>, R> {
    let attempt = move || Ok(attempt()?.map_or(Attempt::Lost, Attempt::Won));
    let result = table.pool().run_or_undo(|work| table.spawn(work), || attempt.clone(), terms(ttl));
    Ok(if let Some(Attempt::Won(held)) = result.await? { Some(held) } else { None })
}

/// Repeats `attempt`, which gets the remaining time, until it wins the lock that `key` represents in `table` for `ttl`.
///
/// # Errors
/// [`Error::TimedOut`]; errors of `attempt` and of watches.
pub async fn wait_for_lock<R: Backing, H: Send + 'static>(
    table: &R,
    key: &[u8],
    ttl: Duration,
    timeout: Duration,
    attempt: impl Fn(Duration) -> Outcome<Attempt<H>, R> + Clone + Send + Sync + 'static,
) -> Outcome<H, R> {
    let (pool, lane) = (table.pool(), Lane::of((table.name(), key)));
    let until = pool.now().saturating_add(timeout);
    let next_attempt = || {
        let (attempt, left) = (attempt.clone(), until.saturating_sub(pool.now()));
        move || attempt(left)
    };
    let first = pool.run_or_undo(|work| table.spawn(work), next_attempt, terms(ttl));
    if let Some(Attempt::Won(held)) = first.await? {
        return Ok(held);
    }
    let waiter = pool.waiter(lane);
    let won = async {
        'line: loop {
            waiter.turn().await;
            let (own, keys) = (table.clone(), Watched::Key(key.to_vec()));
            let mut changes =
                offload(|work| table.spawn(work), move || own.watch(keys, None)).await?;
            // The holder may have left before the watch began, so an attempt comes first.
            loop {
                let spawn = |work| Ok(pool.spawn_in(lane, work)?);
                match pool.run_or_undo(spawn, next_attempt, terms(ttl)).await? {
                    Some(Attempt::Won(held)) => return Ok::<_, R::Error>(held),
                    Some(Attempt::Lost) => {}
                    Some(Attempt::Unanswered) | None => break,
                }
                if !waiter.must_watch() {
                    continue 'line;
                }
                if !std::future::poll_fn(|context| poll_free(&mut changes, context)).await {
                    break;
                }
            }
            pool.until(pool.now() + AGAIN_AFTER, std::future::pending::<Outcome<(), R>>()).await?;
        }
    };
    pool.until(until, waiter.attend(won))
        .await?
        .ok_or_else(|| Error::TimedOut { accepted: false }.into())
}

/// Completes with true if the last change has removed the key, and with false if the watch has ended.
fn poll_free(changes: &mut impl RowWatcher, context: &mut Context<'_>) -> Poll<bool> {
    let mut is_free = false;
    while let Poll::Ready(change) = changes.poll_recv(context) {
        let Some(Ok(change)) = change else { return Poll::Ready(false) };
        is_free = !matches!(change, RowChange::Put { .. });
    }
    if is_free { Poll::Ready(true) } else { Poll::Pending }
}
