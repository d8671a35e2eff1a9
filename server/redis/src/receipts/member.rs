//! The receipts of this member's clients, from the attempt until the leader has run the verdict.

use crate::backend::format::{Answer, Head, Kind};
use crate::receipts::{Id, LEASE, LOOK_EVERY, VERDICTS_MAX, Verdict, send};
use crate::waiters::Waiters;
use parking_lot::{Condvar, Mutex};
use slotcask_raft::Cluster;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

/// Verdicts wait this long for an attempt that carries them, and for each other.
const GATHER: Duration = Duration::from_millis(5);

/// Age at which a lease is renewed. Nearly all receipts end earlier.
const RENEW_AFTER: Duration = Duration::from_secs(1);

/// Maximum wait for the answer to a renewal.
const RENEWED_WITHIN: Duration = Duration::from_secs(2);

/// Maximum wait of a stopping server for its last verdicts.
const DRAINED_WITHIN: Duration = Duration::from_secs(5);

/// The open receipts of this process.
#[derive(Debug, Default)]
pub struct Receipts {
    open: Mutex<Open>,
    has_verdicts: Notify,
    has_ended: Condvar,
}

#[derive(Debug, Default)]
struct Open {
    count: u64,
    /// The beginning of each lease.
    leases: HashMap<Id, Instant>,
    /// Verdicts stay here until the leader has answered.
    verdicts: Vec<(Id, Verdict)>,
    /// Number of the first verdicts that are on their way.
    sent: usize,
}

/// The receipt that an attempt may get. Dropping it returns the elements.
#[derive(Debug)]
pub struct Held {
    pub id: Id,
    waiters: Arc<Waiters>,
    verdict: Option<Verdict>,
}

impl Held {
    /// Begins a lease. Call it before the attempt is sent.
    pub fn new(waiters: &Arc<Waiters>) -> Self {
        let mut open = waiters.receipts.open.lock();
        open.count += 1;
        let id = Id::from(waiters.member) << 64 | Id::from(open.count);
        open.leases.insert(id, Instant::now());
        Self { id, waiters: Arc::clone(waiters), verdict: Some(Verdict::Return) }
    }

    /// Takes a waiting confirmation, for an attempt to carry. A busy worker thus needs no further entries of the log. Dropping
    /// the result makes it wait again.
    pub fn to_confirm(waiters: &Arc<Waiters>) -> Option<Self> {
        let open = &mut *waiters.receipts.open.lock();
        let is_waiting = open.verdicts.len() > open.sent;
        let (id, verdict) = open.verdicts.pop_if(|it| is_waiting && it.1 == Verdict::Confirm)?;
        Some(Self { id, waiters: Arc::clone(waiters), verdict: Some(verdict) })
    }

    /// Returns whether a leader may have returned the elements, or may soon. That never changes back.
    pub fn has_lapsed(&self) -> bool {
        let open = self.waiters.receipts.open.lock();
        open.leases.get(&self.id).is_none_or(|since| since.elapsed() >= LEASE)
    }

    /// Notes that the answer has reached the socket.
    pub fn confirm(mut self) {
        self.verdict = Some(Verdict::Confirm);
    }

    /// Notes that the leader has written no receipt, or has deleted it.
    pub fn forget(mut self) {
        self.verdict = None;
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        let receipts = &self.waiters.receipts;
        let mut open = receipts.open.lock();
        // An attempt may run after its `Return`. Without renewals, that receipt expires.
        if self.verdict != Some(Verdict::Confirm) {
            open.leases.remove(&self.id);
        }
        if let Some(verdict) = self.verdict {
            open.verdicts.push((self.id, verdict));
            receipts.has_verdicts.notify_one();
        }
        receipts.has_ended.notify_all();
    }
}

impl Receipts {
    /// Blocks until all receipts have ended, for at most [`DRAINED_WITHIN`].
    pub fn drain(&self) {
        let mut open = self.open.lock();
        let is_open = |open: &mut Open| !open.leases.is_empty() || !open.verdicts.is_empty();
        self.has_ended.wait_while_for(&mut open, is_open, DRAINED_WITHIN);
        let count = open.verdicts.iter().filter(|(_, it)| *it == Verdict::Confirm).count();
        if count > 0 {
            tracing::warn!(count, "no leader has confirmed blocking pops, which may be repeated");
        }
    }
}

/// Sends all verdicts, each until a leader has run it.
pub(super) async fn send_verdicts(link: (&Cluster, &Waiters)) {
    let receipts = &link.1.receipts;
    loop {
        if receipts.open.lock().verdicts.is_empty() {
            receipts.has_verdicts.notified().await;
            continue;
        }
        sleep(GATHER).await;
        let sent = {
            let mut open = receipts.open.lock();
            open.sent = open.verdicts.len().min(VERDICTS_MAX);
            open.verdicts[..open.sent].to_vec()
        };
        if sent.is_empty() {
            continue;
        }
        let answer = send(link, &sent).await;
        if let Some((done, has_succeeded)) = answer {
            let Open { leases, verdicts, .. } = &mut *receipts.open.lock();
            if has_succeeded {
                verdicts.drain(..done).for_each(|(id, _)| _ = leases.remove(&id));
            } else {
                // The leader has an earlier release, or a key is damaged. Expiry stands in for a `Return`.
                verdicts.retain(|(_, verdict)| *verdict == Verdict::Confirm);
            }
            receipts.has_ended.notify_all();
        }
        receipts.open.lock().sent = 0;
        if answer.is_none_or(|(_, has_succeeded)| !has_succeeded) {
            sleep(LOOK_EVERY).await;
        }
    }
}

/// Renews the leases that wait for a slow client, or for a busy leader.
pub(super) async fn renew((cluster, waiters): (&Cluster, &Waiters)) {
    let open = &waiters.receipts.open;
    loop {
        sleep(LOOK_EVERY).await;
        let now = Instant::now();
        let is_due = |(id, since): (&Id, &Instant)| (*since + RENEW_AFTER <= now).then_some(*id);
        let ids: Vec<_> = open.lock().leases.iter().filter_map(is_due).collect();
        if ids.is_empty() {
            continue;
        }
        let request = Head { kind: Kind::Renew(ids.clone()), ..Head::default() }.encode();
        if let Ok(Ok(answer)) = timeout(RENEWED_WITHIN, cluster.run_quick(request)).await
            && Answer::decode(&answer).is_ok_and(|answer| answer.replies.is_empty())
        {
            let leases = &mut open.lock().leases;
            for id in ids {
                if let Some(since) = leases.get_mut(&id).filter(|since| since.elapsed() < LEASE) {
                    *since = now;
                }
            }
        }
    }
}
