//! Work that takes something for its future, such as jobs or a lock. If the future is dropped, or is polled after
//! the lease has ended, the pool returns it.

use super::{Lane, Pool};
use parking_lot::{Condvar, Mutex};
use slotcask_io::{Clock, Process};
use slotcask_typed::{Work, offload};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Maximum wait of [`Pool::wait_undone`].
const UNDONE_WITHIN: Duration = Duration::from_secs(10);
/// Time for a future to fetch a result whose lease is shorter than the work. Another try would fare no better.
const FETCHED_WITHIN: Duration = Duration::from_millis(10);
/// The store rounds its time down to this, so a lease can end that much earlier than by the monotonic clock.
const TICK: Duration = Duration::from_millis(1);

/// The terms on which work takes something.
pub(crate) struct Terms<T> {
    pub lease: Duration,
    /// Returns whether a result holds anything.
    pub is_claim: fn(&T) -> bool,
    pub undo: fn(T),
    /// The work begins after the dropped futures of this lane are undone.
    pub order: Option<Lane>,
}

/// The dropped futures whose work is not undone yet.
#[derive(Default)]
pub(super) struct Debts {
    open: Mutex<BTreeSet<DebtId>>,
    next: AtomicU64,
    is_paid: Condvar,
}

/// [`Terms::order`], and a serial number.
type DebtId = (Option<Lane>, u64);

struct Debt(Arc<Debts>, DebtId);

impl Debts {
    /// Waits for the debts of a lane whose numbers are below `end`.
    fn wait(&self, lane: Lane, end: u64) {
        let earlier = (Some(lane), 0)..(Some(lane), end);
        let is_owing = |open: &mut BTreeSet<_>| open.range(earlier.clone()).next().is_some();
        self.is_paid.wait_while_for(&mut self.open.lock(), is_owing, UNDONE_WITHIN);
    }
}

/// The result on its way from the work to the future. Its last owner undoes it, unless the future has taken it.
struct Parcel<T> {
    result: Mutex<Option<T>>,
    undo: fn(T),
    /// The work has begun, or will never begin. The work and the drop of the future race to set this.
    is_decided: AtomicBool,
    /// Set when the future is dropped after its work has begun.
    debt: OnceLock<Debt>,
}

/// The future's share of a parcel.
struct Share<'a, T: Send + 'static> {
    pool: &'a Pool,
    process: Process,
    order: Option<Lane>,
    parcel: Option<Arc<Parcel<T>>>,
}

impl Pool {
    /// As [`offload`], for the work that `next` returns. If the future is dropped, either the work never runs, or a thread of
    /// the pool undoes it. A claim that lapses before the future fetches it is undone and made anew. Returns `None` if that
    /// one lapses too.
    pub(crate) async fn run_or_undo<T: Send + 'static, E: Send + 'static, F>(
        &self,
        spawn: impl Fn(Work) -> Result<(), E>,
        next: impl Fn() -> F,
        Terms { lease, is_claim, undo, order }: Terms<T>,
    ) -> Result<Option<T>, E>
    where
        F: FnOnce() -> Result<T, E> + Send + 'static,
    {
        let (result, is_decided, debt) = Default::default();
        let parcel = Arc::new(Parcel { result, undo, is_decided, debt });
        let mut share = Share { pool: self, process: Process::this(), order, parcel: Some(parcel) };
        for is_first in [true, false] {
            let parcel = share.parcel.clone().expect("only a return takes the parcel");
            let (f, pool, debts) = (next(), Arc::clone(&self.0), self.0.debts.next.load(Relaxed));
            let work = move || {
                let lapsed = parcel.result.lock().take();
                lapsed.into_iter().for_each(undo);
                order.into_iter().for_each(|lane| pool.debts.wait(lane, debts));
                if is_first && parcel.is_decided.swap(true, Relaxed) || parcel.debt.get().is_some()
                {
                    return Ok(None);
                }
                let end = pool.clock.monotonic().saturating_add(lease.saturating_sub(TICK));
                let (result, now) = (f()?, pool.clock.monotonic());
                let end = is_claim(&result).then_some(if is_first || now < end {
                    end
                } else {
                    now + FETCHED_WITHIN
                });
                *parcel.result.lock() = Some(result);
                Ok(end)
            };
            let end = offload(&spawn, work).await;
            if !matches!(end, Ok(Some(end)) if end <= self.now()) {
                let result = share.parcel.take().and_then(|parcel| parcel.result.lock().take());
                return end.map(|_| result);
            }
        }
        Ok(None)
    }

    /// As [`Pool::wait_undone`], for the futures with this [`Terms::order`] that are dropped by now.
    pub(crate) fn wait_undone_in(&self, lane: Lane) {
        let end = self.0.debts.next.load(Relaxed);
        if end > 0 {
            self.0.debts.wait(lane, end);
        }
    }

    /// Waits until the work of all dropped futures is undone, for 10 seconds at most. Programs often drop their futures just
    /// before they close the store.
    pub fn wait_undone(&self) {
        let Debts { open, is_paid, .. } = &*self.0.debts;
        is_paid.wait_while_for(&mut open.lock(), |open| !open.is_empty(), UNDONE_WITHIN);
    }
}

impl<T: Send + 'static> Drop for Share<'_, T> {
    fn drop(&mut self) {
        let Some(parcel) = self.parcel.take() else { return };
        if !self.process.is_this() {
            // The result belongs to the parent of this forked child.
            return std::mem::forget(parcel);
        }
        if !parcel.is_decided.swap(true, Relaxed) {
            return;
        }
        let debts = &self.pool.0.debts;
        let id = (self.order, debts.next.fetch_add(1, Relaxed));
        debts.open.lock().insert(id);
        parcel.debt.get_or_init(|| Debt(Arc::clone(debts), id));
        // If the system refuses a thread, this one drops the parcel.
        drop(self.pool.spawn(Box::new(move || drop(parcel))));
    }
}

impl<T> Drop for Parcel<T> {
    fn drop(&mut self) {
        self.result.get_mut().take().into_iter().for_each(self.undo);
    }
}

impl Drop for Debt {
    fn drop(&mut self) {
        self.0.open.lock().remove(&self.1);
        self.0.is_paid.notify_all();
    }
}
