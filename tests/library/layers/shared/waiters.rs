//! Hundreds of waiting futures take no threads, and delay no other future.

use super::db::backing::Pool;
use super::db::{Lock, Retry, Store};
use super::dropped::with_store;
use super::futures::run;
use super::moments::Task;
use super::{HOUR, PATIENCE, until};
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, RwLock};

const WAITERS: usize = 200;

/// Parks the futures, and then expects that `event` completes `served` of them, on a few threads.
fn herd<F: Future + Send>(
    (store, pool): (&Store, &Pool),
    futures: impl Iterator<Item = F>,
    event: impl FnOnce(),
    served: usize,
) {
    let map = store.map::<u8, u8>("other").unwrap();
    let mut tasks: Vec<_> = futures.map(|it| Task::new(it).parked(pool)).collect();
    run(map.put_async(&1, &1)).unwrap();
    event();
    let mut outputs = Vec::new();
    until("the served futures", || {
        tasks.retain_mut(|task| task.step().map(|output| outputs.push(output)).is_none());
        assert!(pool.threads() <= 12, "waiters have {} threads", pool.threads());
        outputs.len() >= served && pool.is_idle() && !tasks.iter().any(Task::is_woken)
    });
    assert_eq!(outputs.len(), served);
}

#[test]
fn workers_wait_without_threads() {
    with_store(|store, pool| {
        let queue = store.queue::<u8>("queue", Retry::attempts(1)).unwrap();
        let takes = (0..WAITERS)
            .map(|_| async { queue.take_async(1, HOUR, HOUR).await.unwrap().remove(0) });
        herd((store, pool), takes, || _ = queue.push(&1).unwrap(), 1);
    });
}

#[test]
fn candidates_for_a_lock_wait_without_threads() {
    with_store(|store, pool| {
        let lock = Lock::new(&store.cask("locks").unwrap(), "lock", HOUR);
        let held = lock.acquire("first", PATIENCE).unwrap();
        let candidates =
            (0..WAITERS).map(|_| async { lock.acquire_async("next", HOUR).await.unwrap() });
        herd((store, pool), candidates, || held.release().unwrap(), 1);
    });
}

#[test]
fn watchers_wait_without_threads() {
    with_store(|store, pool| {
        let map = store.map::<u8, u8>("map").unwrap();
        let changes = (0..WAITERS)
            .map(|_| async { map.watch().start().unwrap().recv_async().await.unwrap().unwrap() });
        herd((store, pool), changes, || map.put(&1, &1).unwrap(), WAITERS);
    });
}

#[test]
fn closures_that_block_stop_no_other_future() {
    with_store(|store, pool| {
        let (map, locks) = (store.map::<u8, u8>("map").unwrap(), store.cask("locks").unwrap());
        let (gate, began) = (Arc::new(RwLock::new(())), Arc::new(AtomicUsize::new(0)));
        let (lock, closed) = (Lock::new(&locks, "lock", HOUR), gate.write().unwrap());
        let _held = lock.acquire("holder", PATIENCE).unwrap();
        for waiter in 0..WAITERS {
            let (lock, gate, began) = (lock.clone(), Arc::clone(&gate), Arc::clone(&began));
            let waits = store.run_async(move |_| {
                began.fetch_add(1, SeqCst);
                if waiter % 2 == 0 {
                    drop(gate.read());
                }
                lock.acquire("waiter", HOUR).map(drop)
            });
            assert!(Task::new(waits).step().is_none());
        }
        run(map.remove_async(&1)).unwrap();
        until("all closures", || began.load(SeqCst) == WAITERS);
        store.close().unwrap();
        drop(closed);
        until("the end of the further threads", || pool.is_idle() && pool.threads() <= 64);
    });
}
