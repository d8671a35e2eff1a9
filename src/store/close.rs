//! Closing a store: by a call, by the drop of its last handle, or from inside a waker.

use super::{NamedTable, Proxy, StoreInner};
use parking_lot::Mutex;
use slotcask_io::FileLock;
use slotcask_shard::{Error, Result, Shard, Worker};
use std::sync::Arc;

impl StoreInner {
    pub(super) fn close(&self) -> Result<()> {
        if slotcask_log::is_waking() {
            return Err(Error::Reentered);
        }
        self.proxy.as_ref().map_or_else(|| self.close_now(), Proxy::close)
    }

    /// As [`crate::Store::close`], but without the check for wakers.
    fn close_now(&self) -> Result<()> {
        if self.using.is_of_parent() {
            return Err(Error::Forked);
        }
        self.role.replicas.close();
        // A second caller waits here, and gets the result of the first.
        let mut closed_well = self.closed_well.lock();
        if self.using.end() {
            return if *closed_well { Ok(()) } else { Err(Error::Closed) };
        }
        stop_merges(&self.shards);
        // Watched tables log the keys of their expired rows, so this comes first.
        self.shards.iter().for_each(|shard| shard.expire_before_closing());
        self.watches.close();
        self.leases.stop();
        // Wait until any catalogue change or new epoch in progress is complete. Writers that have already passed the
        // `using` check are refused under the shard lock.
        let _catalogue = self.catalogue.lock();
        {
            let _epoch = self.epoch.lock();
            refuse_writers(&self.shards);
        }
        let first = end(&self.shards, &mut self.workers.lock(), &mut self.file_lock.lock());
        if self.read_only {
            let tables: Vec<_> = self.names.read().values().cloned().collect();
            tables.iter().for_each(NamedTable::release_layers);
        }
        self.cache_client().into_iter().for_each(slotcask_io::CacheClient::close);
        *closed_well = first.is_ok();
        first
    }
}

/// Stops merges, which would delay the closing.
fn stop_merges(shards: &[Arc<Shard>]) {
    for shard in shards {
        shard.stop_merges();
    }
}

fn refuse_writers(shards: &[Arc<Shard>]) {
    for shard in shards {
        shard.lock().state().refuse_writers();
    }
}

/// Stops the threads, closes the logs, and unlocks the directory. The caller must have called `refuse_writers`.
fn end(
    shards: &[Arc<Shard>],
    workers: &mut [Worker],
    file_lock: &mut Option<Box<dyn FileLock>>,
) -> Result<()> {
    for worker in workers {
        worker.stop();
    }
    let mut first = Ok(());
    for shard in shards {
        let result = shard.close();
        if first.is_ok() {
            first = result;
        }
    }
    *file_lock = None;
    first
}

fn say_unclean(result: Result<()>) {
    // `Closed` means that an earlier call of `close` has already returned the error.
    if let Err(error) = result
        && !matches!(error, Error::Closed)
    {
        tracing::error!(%error, "a store could not be closed cleanly; the next opening recovers it");
    }
}

impl StoreInner {
    /// Closes the store on another thread. This thread is inside a flush, and closing would wait for that flush.
    fn close_elsewhere(&mut self) {
        if self.using.is_over() {
            return;
        }
        if self.shards.is_empty() {
            // Read-only: closing does not wait.
            say_unclean(self.close_now());
            return;
        }
        self.leases.stop_alone();
        // Shared with the closure: if no thread can be started, dropping the closure must not drop these parts.
        let left = Arc::new(Mutex::new(Some(self.let_go())));
        let theirs = Arc::clone(&left);
        let thread = std::thread::Builder::new().name("slotcask-close".to_owned());
        let closing = thread.spawn(move || {
            let left = theirs.lock().take();
            if let Some(left) = left {
                left.close();
            }
        });
        if let Err(error) = closing
            && let Some(left) = left.lock().take()
        {
            left.abandon();
            // Log last, because a tracing subscriber may panic.
            tracing::error!(%error, "a store could not be closed: its directory stays locked until this process ends");
        }
    }

    /// Leaks the resources of the parent process instead of dropping them: locks, threads, and the rings and files of
    /// the disk.
    fn leave_to_parent(&mut self) {
        std::mem::forget(self.let_go());
        std::mem::forget((self.env.clone(), self.shelves.clone(), self.proxy.take()));
    }

    /// Takes the parts that must be closed out of the store, so that dropping the store does not close them.
    fn let_go(&mut self) -> Left {
        self.using.end();
        Left {
            shards: self.shards.clone(),
            workers: std::mem::take(self.workers.get_mut()),
            file_lock: self.file_lock.get_mut().take(),
        }
    }
}

/// The parts of a dropped store that must still be closed.
struct Left {
    shards: Vec<Arc<Shard>>,
    workers: Vec<Worker>,
    file_lock: Option<Box<dyn FileLock>>,
}

impl Left {
    fn close(mut self) {
        stop_merges(&self.shards);
        refuse_writers(&self.shards);
        say_unclean(end(&self.shards, &mut self.workers, &mut self.file_lock));
    }

    /// Shuts the store down without joining its threads. They stop by themselves, and no more writes are acknowledged.
    /// The directory stays locked, because a thread may be in the middle of a write.
    fn abandon(self) {
        // Leak the lock first, so that the directory stays locked even if a line below panics.
        std::mem::forget(self.file_lock);
        stop_merges(&self.shards);
        for shard in &self.shards {
            let cause =
                "the store was dropped by a waker, and no thread could be started to close it";
            shard.log.poison(cause);
        }
        self.workers.into_iter().for_each(Worker::stop_alone);
    }
}

impl Drop for StoreInner {
    fn drop(&mut self) {
        if self.using.is_of_parent() {
            return self.leave_to_parent();
        }
        if let Some(proxy) = self.proxy.take() {
            return proxy.end();
        }
        match slotcask_log::is_waking() {
            true => self.close_elsewhere(),
            false => say_unclean(self.close()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::{Options, TableOptions};
    use slotcask_io::sim::{SimOptions, env_of};
    use slotcask_io::{Clock, SimDisk};
    use std::time::Duration;

    const ROOT: &str = "/store";

    fn options() -> Options {
        Options::new().shards(2).segment_size(16 << 10).log_size(128 << 10)
    }

    #[test]
    fn a_store_that_nobody_can_close_keeps_its_directory() {
        let disk = SimDisk::new(SimOptions::default());
        let store = options().background(true).open_in(env_of(1, &disk), ROOT).unwrap();
        let table = store.create_table("t", TableOptions::fixed(1, 1)).unwrap();
        table.put([1], [1]).unwrap();
        drop(table);
        let mut store = slotcask_io::Handle::into_arc(store.inner.0);
        let left = Arc::get_mut(&mut store).unwrap().let_go();
        let shards = left.shards.clone();
        left.abandon();
        assert!(shards.iter().all(|shard| shard.log.poison_cause().is_some()));
        drop(store);
        let again = options().open_in(env_of(2, &disk), ROOT);
        assert!(matches!(again, Err(Error::Locked { .. })), "{again:?}");
        // The threads of the store end and drop their handles.
        let clock = slotcask_io::SystemClock::new();
        while shards.iter().any(|shard| Arc::strong_count(shard) > 1) {
            assert!(clock.monotonic() < Duration::from_secs(60), "the threads go on");
            std::thread::yield_now();
        }
    }
}
