//! Work that takes something for its future, such as jobs or a lock. If the future is dropped, the pool returns it.

use super::Pool;
use parking_lot::{Condvar, Mutex};
use slotcask_io::Process;
use slotcask_typed::{Work, offload};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Maximum wait of [`Pool::wait_undone`].
const UNDONE_WITHIN: Duration = Duration::from_secs(10);

/// Counts the dropped futures whose work is not undone yet.
#[derive(Default)]
pub(super) struct Debts {
    count: Mutex<usize>,
    is_paid: Condvar,
}

struct Debt(Arc<Debts>);

/// The result on its way from the work to the future. Its last owner undoes it, unless the future has taken it.
struct Parcel<T> {
    result: Mutex<Option<T>>,
    undo: fn(T),
    /// Set when the future is dropped.
    debt: OnceLock<Debt>,
}

/// The future's share of a parcel.
struct Share<'a, T: Send + 'static> {
    pool: &'a Pool,
    process: Process,
    parcel: Option<Arc<Parcel<T>>>,
}

impl Pool {
    /// As [`offload`]. If the future is dropped, either `f` never runs, or a thread of the pool passes its result to `undo`.
    pub(crate) async fn run_or_undo<T: Send + 'static, E: Send + 'static>(
        &self,
        spawn: impl FnOnce(Work) -> Result<(), E>,
        f: impl FnOnce() -> Result<T, E> + Send + 'static,
        undo: fn(T),
    ) -> Result<T, E> {
        let parcel = Arc::new(Parcel { result: Mutex::new(None), undo, debt: OnceLock::new() });
        let mut share =
            Share { pool: self, process: Process::this(), parcel: Some(Arc::clone(&parcel)) };
        let work = move || match parcel.debt.get() {
            Some(_) => Ok(()),
            None => f().map(|result| *parcel.result.lock() = Some(result)),
        };
        let done = offload(spawn, work).await;
        let result = share.parcel.take().and_then(|parcel| parcel.result.lock().take());
        done.map(|()| result.expect("the work runs unless its future is dropped"))
    }

    /// Waits until the work of all dropped futures is undone, for 10 seconds at most. Programs often drop their futures just
    /// before they close the store.
    pub fn wait_undone(&self) {
        let Debts { count, is_paid } = &*self.0.debts;
        is_paid.wait_while_for(&mut count.lock(), |count| *count > 0, UNDONE_WITHIN);
    }
}

impl<T: Send + 'static> Drop for Share<'_, T> {
    fn drop(&mut self) {
        let Some(parcel) = self.parcel.take() else { return };
        if !self.process.is_this() {
            // The result belongs to the parent of this forked child.
            return std::mem::forget(parcel);
        }
        let debts = &self.pool.0.debts;
        *debts.count.lock() += 1;
        parcel.debt.get_or_init(|| Debt(Arc::clone(debts)));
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
        *self.0.count.lock() -= 1;
        self.0.is_paid.notify_all();
    }
}
