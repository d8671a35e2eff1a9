//! One job or one free lock wakes a few waiters, however many there are, and none is forgotten.

use super::open;
use slotcask::{Lock, Options, Retry, Store};
use slotcask_io::{Env, SimDisk, SimOptions, sim::env_of};
use slotcask_testing::wait::waker;
use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::mpsc::{Receiver, channel};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);
const WAITERS: usize = 40;

/// An executor that notes which futures were woken.
struct Tasks<'a, T> {
    futures: Vec<Option<Pin<Box<dyn Future<Output = T> + 'a>>>>,
    wakers: Vec<Waker>,
    rung: Receiver<usize>,
    woken: BTreeSet<usize>,
}

impl<'a, T> Tasks<'a, T> {
    /// Polls the futures until all of them wait.
    fn waiting<F: Future<Output = T> + 'a>(make: impl Fn() -> F) -> Self {
        let (bell, rung) = channel();
        let futures = (0..WAITERS).map(|_| Some(Box::pin(make()) as _)).collect();
        let bells = (0..WAITERS).map(|at| (at, bell.clone()));
        let wakers = bells.map(|(at, bell)| waker(move || _ = bell.send(at))).collect();
        let mut tasks = Self { futures, wakers, rung, woken: BTreeSet::new() };
        tasks.wakers.iter().for_each(Waker::wake_by_ref);
        assert!(tasks.run(Duration::from_millis(300)).is_none());
        tasks.woken.clear();
        tasks
    }

    /// Returns the next result, or `None` after `quiet` without a wake-up.
    fn run(&mut self, quiet: Duration) -> Option<T> {
        loop {
            let at = self.rung.recv_timeout(quiet).ok()?;
            let Some(future) = &mut self.futures[at] else { continue };
            self.woken.insert(at);
            if let Poll::Ready(result) =
                future.as_mut().poll(&mut Context::from_waker(&self.wakers[at]))
            {
                self.futures[at] = None;
                return Some(result);
            }
        }
    }

    fn next(&mut self) -> T {
        self.run(Duration::from_secs(30)).expect("a wake-up is lost")
    }
}

/// A pause of the test's own thread looks like a blocked executor, which wakes all waiters. So one
/// of several rounds must succeed. The disk is simulated, because a slow sync is such a pause, and a busy disk has them in
/// every round.
fn assert_wakes_few(round: impl Fn(&Store) -> usize) {
    let options = Options::new().log_size(16 << 20);
    let mut woken = (0..5).map(|_| {
        let env =
            Env { disk: env_of(1, &SimDisk::new(SimOptions::default())).disk, ..options.env() };
        round(&options.clone().open_in(env, "/store").unwrap())
    });
    assert!(woken.any(|woken| woken <= WAITERS / 4));
}

#[test]
fn new_delayed_retried_and_abandoned_jobs_wake_few_workers() {
    assert_wakes_few(|store| {
        let short = Duration::from_millis(20);
        let queue = store.queue::<u64>("jobs", Retry::attempts(9).backoff(short, short)).unwrap();
        let mut tasks = Tasks::waiting(|| queue.take_async(1, HOUR, HOUR));
        queue.push(&1).unwrap();
        let job = tasks.next().unwrap().remove(0);
        queue.retry(&job).unwrap();
        let mut job = tasks.next().unwrap().remove(0);
        queue.extend(&mut job, short).unwrap();
        assert_eq!(tasks.next().unwrap()[0].attempt(), 3);
        queue.push_after(&2, short).unwrap();
        assert_eq!(tasks.next().unwrap()[0].body, 2);
        tasks.woken.len()
    });
}

#[test]
fn a_free_lock_wakes_few_futures() {
    assert_wakes_few(|store| {
        let lock = Lock::new(&store.cask("locks").unwrap(), "report", HOUR);
        let held = lock.acquire("first", HOUR).unwrap();
        let mut tasks = Tasks::waiting(|| lock.acquire_async("task", HOUR));
        drop(held);
        (0..3).for_each(|_| drop(tasks.next().unwrap()));
        tasks.woken.len()
    });
}

#[test]
fn dropped_and_unpolled_futures_pass_their_turn_on() {
    let (store, _dir) = open();
    let queue = store.queue::<u64>("jobs", Retry::attempts(3)).unwrap();
    let mut tasks = Tasks::waiting(|| queue.take_async(1, HOUR, HOUR));
    queue.push(&1).unwrap();
    tasks.futures[1..].fill_with(|| None);
    assert_eq!(tasks.next().unwrap()[0].body, 1);

    let _unpolled = Tasks::waiting(|| queue.take_async(1, HOUR, HOUR));
    queue.push_after(&2, Duration::from_millis(50)).unwrap();
    assert_eq!(queue.take(1, HOUR, Duration::from_secs(30)).unwrap()[0].body, 2);
}

#[test]
fn threads_that_time_out_leave_a_burst_to_the_others() {
    let (store, _dir) = open();
    let queue = store.queue::<u64>("jobs", Retry::attempts(3)).unwrap();
    let take = |wait| queue.take(1, HOUR, wait).unwrap().pop().map(|job| job.body);
    std::thread::scope(|scope| {
        let brief = [(); 4].map(|()| scope.spawn(|| take(Duration::from_millis(100))));
        let long = [(); 16].map(|()| scope.spawn(|| take(Duration::from_secs(60))));
        assert!(brief.into_iter().all(|thread| thread.join().unwrap().is_none()));
        store.transact(|tx| (0..16).try_for_each(|n| tx.push(&queue, &n).map(drop))).unwrap();
        let taken: BTreeSet<_> = long.into_iter().filter_map(|it| it.join().unwrap()).collect();
        assert!(taken.into_iter().eq(0..16));
    });
}
