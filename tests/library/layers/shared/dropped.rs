//! A dropped future loses nothing. Each call of `each_moment` is the row of one future, with its invariant.

use super::db::backing::{Backing, Pool};
use super::db::{Job, Lock, MapChange, Queue, Retry, Store, WriteOptions};
use super::futures::run;
use super::moments::{Moment, Task, each_moment};
use super::users::{CITY, EMAIL, user, users};
use super::{HOUR, PATIENCE, open, plain, reopen, until};
use futures_core::Stream;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Waker};
use std::time::Duration;

pub fn with_store(test: impl FnOnce(&Store, &Pool)) {
    let (store, _dir) = open();
    test(&store, store.map::<u8, u8>("pool").unwrap().table().pool());
}

fn take(queue: &Queue<u32>) -> Vec<Job<u32>> {
    queue.take(9, HOUR, Duration::ZERO).unwrap()
}

/// Finishes `jobs` and the rest of the queue. Returns their bodies and attempts.
fn finish(queue: &Queue<u32>, jobs: Option<Vec<Job<u32>>>) -> Vec<(u32, u32)> {
    let jobs = jobs.into_iter().flatten().chain(take(queue));
    let done =
        jobs.map(|job| queue.ack(&job).map(|()| (job.body, job.attempt())).unwrap()).collect();
    assert_eq!((queue.len().unwrap(), queue.dead().count()), (0, 0), "a job is lost");
    done
}

#[test]
fn a_take_returns_its_jobs_with_their_attempts_and_order() {
    with_store(|store, pool| {
        let queue = store.queue("queue", Retry::attempts(1)).unwrap();
        let push = || {
            store
                .transact(|tx| (1..=3).try_for_each(|it: u32| tx.push(&queue, &it).map(drop)))
                .unwrap()
        };
        for waits in [false, true] {
            each_moment("src/queue/take.rs take_async", pool, |moment| {
                (!waits).then(push);
                let jobs =
                    moment.cut_beside(queue.take_async(2, HOUR, HOUR), || _ = waits.then(push));
                assert_eq!(finish(&queue, jobs.transpose().unwrap()), [(1, 1), (2, 1), (3, 1)]);
            });
        }
    });
}

#[test]
fn a_take_that_outlives_its_lease_leaves_no_dead_letter() {
    with_store(|store, pool| {
        let queue = store.queue("queue", Retry::attempts(1)).unwrap();
        until("a take that is done but unpolled", || {
            let id = queue.push(&1).unwrap();
            let mut late = Task::new(queue.take_async(1, Duration::from_millis(1), HOUR));
            let is_pending = late.step().is_none();
            until("the take", || pool.is_idle());
            until("a dead letter", || take(&queue).is_empty() && queue.dead().count() == 1);
            is_pending || !queue.discard(id).unwrap()
        });
        until("an idle pool", || pool.is_idle());
        assert_eq!(finish(&queue, None), [(1, 1)]);
    });
}

#[test]
fn a_close_returns_the_jobs_and_locks_of_dropped_futures() {
    let (store, dir) = open();
    let queue = |store: &Store| store.queue::<u32>("queue", Retry::attempts(1)).unwrap();
    let lock = |store: &Store| Lock::new(&store.cask("locks").unwrap(), "lock", HOUR);
    let (jobs, wanted, map) = (queue(&store), lock(&store), store.map::<u8, u8>("pool").unwrap());
    let mut tasks = None;
    until("futures that are done but unpolled", || {
        store.transact(|tx| (0..200).try_for_each(|it| tx.push(&jobs, &it).map(drop))).unwrap();
        let mut take = Task::new(jobs.take_async(200, HOUR, HOUR));
        let mut acquire = Task::new(wanted.acquire_async("", HOUR));
        let are_pending = take.step().is_none() && acquire.step().is_none();
        tasks = are_pending.then_some((take, acquire));
        until("an idle pool", || map.table().pool().is_idle());
        are_pending
    });
    drop(tasks);
    let store = reopen(&store, dir.path());
    assert_eq!(queue(&store).take(200, HOUR, Duration::ZERO).unwrap().len(), 200);
    assert_eq!(lock(&store).holder().unwrap(), None);
}

#[test]
fn a_worker_that_selects_between_two_queues_gets_every_job() {
    let (store, _dir) = open();
    let queues = ["mail", "bills"].map(|it| store.queue::<u32>(it, Retry::attempts(1)).unwrap());
    store
        .transact(|tx| (0..40).try_for_each(|it| tx.push(&queues[it as usize % 2], &it).map(drop)))
        .unwrap();
    let next = |_| {
        let mut takes = queues.each_ref().map(|it| Box::pin(it.take_async(1, HOUR, PATIENCE)));
        let first = poll_fn(|context| {
            let mut polls = takes.iter_mut().map(|take| take.as_mut().poll(context));
            polls.find(|poll| poll.is_ready()).unwrap_or(std::task::Poll::Pending)
        });
        run(first).unwrap().pop().expect("a job is lost").body
    };
    assert!((0..40).map(next).collect::<std::collections::BTreeSet<_>>().into_iter().eq(0..40));
}

#[test]
fn the_other_calls_of_a_queue_happen_once_and_leave_the_job_usable() {
    with_store(|store, pool| {
        let queue = store.queue("queue", Retry::attempts(2).backoff(Duration::ZERO, HOUR)).unwrap();
        let taken = || queue.push(&1).map(|_| take(&queue)).unwrap();
        each_moment("src/queue/mod.rs push_async", pool, |moment| {
            moment.cut(queue.push_async(&1));
            assert_eq!(finish(&queue, None).len(), usize::from(moment.is_polled()));
        });
        each_moment("src/queue/mod.rs push_after_async", pool, |moment| {
            moment.cut(queue.push_after_async(&1, Duration::ZERO));
            assert_eq!(finish(&queue, None).len(), usize::from(moment.is_polled()));
        });
        each_moment("src/queue/mod.rs ack_async", pool, |moment| {
            let jobs = taken();
            moment.cut(queue.ack_async(&jobs[0]));
            let left = finish(&queue, (!moment.is_polled()).then_some(jobs));
            assert_eq!(left.is_empty(), moment.is_polled());
        });
        each_moment("src/queue/mod.rs retry_async", pool, |moment| {
            let jobs = taken();
            moment.cut(queue.retry_async(&jobs[0]));
            let left = finish(&queue, (!moment.is_polled()).then_some(jobs));
            assert_eq!(left, [(1, 1 + u32::from(moment.is_polled()))]);
        });
        for extends_again in [false, true] {
            each_moment("src/queue/mod.rs extend_async", pool, |moment| {
                let mut jobs = taken();
                // The next calls race with the dropped ones.
                for hours in 2..5 {
                    moment.interrupt(queue.extend_async(&mut jobs[0], HOUR * hours), || ());
                }
                if extends_again {
                    queue.extend(&mut jobs[0], HOUR * 9).unwrap();
                }
                assert_eq!(finish(&queue, Some(jobs)), [(1, 1)]);
            });
        }
    });
}

#[test]
fn an_acquisition_leaves_neither_lock_nor_lease() {
    with_store(|store, pool| {
        let lock = Lock::new(&store.cask("locks").unwrap(), "lock", HOUR);
        let check = || {
            assert_eq!((lock.holder().unwrap(), store.leases().list().unwrap().len()), (None, 0))
        };
        let future = "src/lock.rs acquire_async, raft/src/cluster/embedded/leases.rs acquire_async";
        for waits in [false, true] {
            each_moment(future, pool, |moment| {
                let other = waits.then(|| lock.acquire("other", PATIENCE).unwrap());
                let release = || other.into_iter().for_each(|it| it.release().unwrap());
                if let Some(held) = moment.cut_beside(lock.acquire_async("me", HOUR), release) {
                    assert_eq!(lock.holder().unwrap().unwrap(), b"me");
                    held.unwrap().release().unwrap();
                }
                // A slow release of a cluster's dropped lock continues in the background.
                until("a free lock", || lock.holder().unwrap().is_none());
                check();
            });
        }
        // The wait ends with the holder's lease, at the timeout, and with the table.
        let brief = Lock::new(&store.cask("locks").unwrap(), "lock", Duration::from_millis(500));
        let _hung = brief.acquire("hung", PATIENCE);
        let _held = run(lock.acquire_async("me", HOUR)).unwrap();
        let late = run(lock.acquire_async("late", Duration::from_millis(20))).unwrap_err();
        assert!(matches!(plain(late), slotcask::Error::TimedOut { .. }));
        let mut last = Task::new(lock.acquire_async("last", HOUR)).parked(pool);
        store.drop_table("locks").unwrap();
        until("the end of the wait", || last.step().map(Result::unwrap_err).is_some());
    });
}

#[test]
fn a_write_happens_whole_once_it_is_polled() {
    with_store(|store, pool| {
        let (users, ann) = (users(store).unwrap(), || user("ann", "Oslo", ""));
        users.build_indexes().unwrap();
        let check = |is_there: bool| {
            assert_eq!(users.by(&EMAIL).get("ann").unwrap().is_some(), is_there);
            assert_eq!(users.remove(&1).unwrap().is_some(), is_there);
        };
        let writes = |future, write: &dyn Fn(&Moment<'_>) -> Option<()>| {
            each_moment(future, pool, |moment| {
                write(moment);
                check(moment.is_polled());
            });
        };
        writes("engine/typed/src/futures.rs put_async", &|at| at.cut(users.put_async(&1, &ann())));
        writes("engine/typed/src/futures.rs put_with_async", &|at| {
            at.cut(users.put_with_async(&1, &ann(), &WriteOptions::new().ttl(HOUR)))
        });
        writes("engine/typed/src/futures.rs run_async", &|at| {
            at.cut(users.run_async(move |own| own.put(&1, &ann())))
        });
        writes("src/transact.rs run_async, raft/src/cluster/embedded/store.rs run_async", &|at| {
            let own = users.clone();
            at.cut(store.run_async(move |_| own.put(&1, &ann())))
        });
        writes(
            "src/transact.rs transact_async, raft/src/cluster/embedded/store.rs transact_async",
            &|at| {
                let own = users.clone();
                at.cut(store.transact_async(move |tx| tx.put(&own, &1, &ann())))
            },
        );
        each_moment("engine/typed/src/futures.rs remove_async", pool, |moment| {
            users.put(&1, &ann()).unwrap();
            moment.cut(users.remove_async(&1));
            check(!moment.is_polled());
        });
    });
}

#[test]
fn updates_deletes_and_builds_happen_whole_once_they_are_polled() {
    with_store(|store, pool| {
        let (users, ann) = (users(store).unwrap(), || user("ann", "Oslo", ""));
        each_moment("src/index/futures.rs build_indexes_async", pool, |moment| {
            users.drop_index("email").unwrap();
            moment.cut(users.build_indexes_async());
            assert_eq!(users.by(&EMAIL).get("ann").is_ok(), moment.is_polled());
        });
        let check = |is_there: bool| {
            assert_eq!(users.by(&EMAIL).get("ann").unwrap().is_some(), is_there);
            assert_eq!(users.delete(&1).unwrap(), is_there);
        };
        each_moment("src/index/futures.rs run_indexed_async", pool, |moment| {
            moment.cut(
                users.run_indexed_async(move |own| own.put(&1, &ann()).and(own.verify_indexes())),
            );
            check(moment.is_polled());
        });
        each_moment("engine/typed/src/futures.rs update_async", pool, |moment| {
            moment.cut(users.update_async(&1, move |_| Some(ann())));
            check(moment.is_polled());
        });
        each_moment("engine/typed/src/futures.rs delete_async", pool, |moment| {
            users.put(&1, &ann()).unwrap();
            moment.cut(users.delete_async(&1));
            check(!moment.is_polled());
        });
    });
}

#[test]
fn the_other_futures_of_a_lock_leave_it_with_its_holder_or_free() {
    with_store(|store, pool| {
        let lock = Lock::new(&store.cask("locks").unwrap(), "lock", HOUR);
        let is_free =
            || lock.holder().unwrap().is_none() && store.leases().list().unwrap().is_empty();
        let future =
            "src/lock.rs try_acquire_async, raft/src/cluster/embedded/leases.rs try_acquire_async";
        each_moment(future, pool, |moment| {
            assert!(moment.cut(lock.try_acquire_async("me")).is_none_or(|held| held.is_some()));
            until("a free lock", is_free);
        });
        each_moment("src/lock.rs release_async", pool, |moment| {
            let released = moment.cut(lock.acquire("me", PATIENCE).unwrap().release_async());
            assert!(released.is_none() || is_free());
            until("a free lock", is_free);
        });
        let held = lock.acquire("me", PATIENCE).unwrap();
        each_moment("src/lock.rs keep_alive_async", pool, |moment| {
            assert!(moment.cut(held.keep_alive_async()).is_none_or(|ttl| ttl == HOUR));
            assert!(run(lock.try_acquire_async("other")).unwrap().is_none());
        });
        let future = "src/lock.rs holder_async, raft/src/cluster/embedded/leases.rs holder_async";
        each_moment(future, pool, |moment| {
            assert!(moment.cut(lock.holder_async()).is_none_or(|holder| holder.unwrap() == b"me"));
        });
        store.leases().revoke(held.lease()).unwrap();
        let lost = plain(run(held.keep_alive_async()).unwrap_err());
        assert!(matches!(lost, slotcask::Error::NoSuchLease { .. }), "{lost}");
    });
}

#[test]
fn a_read_leaves_no_snapshot() {
    with_store(|store, pool| {
        let users = users(store).unwrap();
        users.build_indexes().and_then(|()| users.put(&1, &user("ann", "Oslo", ""))).unwrap();
        let reads = |future, finds: &dyn Fn(&Moment<'_>) -> Option<bool>| {
            each_moment(future, pool, |moment| {
                assert_ne!(finds(moment), Some(false));
                until("the end of all snapshots", || super::snapshots(store) == 0);
            });
        };
        reads("engine/typed/src/futures.rs get_async", &|at| {
            Some(at.cut(users.get_async(&1))?.is_some())
        });
        reads("engine/typed/src/futures.rs collect_async", &|at| {
            Some(at.cut(users.range(..).collect_async(9))?.len() == 1)
        });
        reads("engine/typed/src/changes.rs scan_async", &|at| {
            Some(at.cut(users.watch().scan_async())?.0.len() == 1)
        });
        reads("src/index/lookup.rs get_async", &|at| {
            Some(at.cut(users.by(&EMAIL).get_async("ann"))?.is_some())
        });
        reads("src/index/lookup.rs collect_async", &|at| {
            Some(at.cut(users.by(&CITY).all("Oslo").collect_async(9))?.len() == 1)
        });
    });
}

#[test]
fn a_watch_reports_each_change_once() {
    with_store(|store, pool| {
        let map = store.map::<u32, u32>("map").unwrap();
        let mut changes = map.watch().start().unwrap();
        for future in
            ["engine/typed/src/changes.rs recv_async", "engine/typed/src/changes.rs Changes"]
        {
            each_moment(future, pool, |moment| {
                let put = || map.put(&moment.number, &0).unwrap();
                let change = if future.ends_with("recv_async") {
                    moment
                        .interrupt(changes.recv_async(), put)
                        .unwrap_or_else(|| run(changes.recv_async()))
                } else {
                    let next = poll_fn(|context| Pin::new(&mut changes).poll_next(context));
                    moment.interrupt(next, put).unwrap_or_else(|| changes.recv_timeout(PATIENCE))
                };
                assert!(
                    matches!(change, Some(Ok(MapChange::Put { key, .. })) if key == moment.number)
                );
            });
        }
    });
}

/// Polls a future once, and waits for its work. Returns `None` if that poll completes it.
fn unfetched<F: Future>(pool: &Pool, future: F) -> Option<Pin<Box<F>>> {
    let mut future = Box::pin(future);
    let is_pending = future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending();
    until("an idle pool", || pool.is_idle());
    is_pending.then_some(future)
}

#[test]
fn a_claim_that_lapses_unpolled_is_not_delivered() {
    with_store(|store, pool| {
        let (lease, locks) = (Duration::from_millis(500), store.cask("locks").unwrap());
        let brief = Lock::new(&locks, "lock", lease);
        let late = (0..99).find_map(|_| unfetched(pool, brief.acquire_async("late", lease)));
        let _held = Lock::new(&locks, "lock", HOUR).acquire("other", PATIENCE).unwrap();
        assert!(matches!(plain(run(late.unwrap()).unwrap_err()), slotcask::Error::TimedOut { .. }));

        until("a take that is done but unpolled", || {
            let queue = store.queue::<u32>("queue", Retry::attempts(3)).unwrap();
            queue.push(&1).unwrap();
            let late = unfetched(pool, queue.take_async(1, lease, PATIENCE));
            assert_eq!(queue.take(1, HOUR, PATIENCE).unwrap()[0].body, 1);
            let Some(late) = late else { return false };
            queue.push(&2).unwrap();
            assert_eq!(run(late).unwrap()[0].body, 2);
            true
        });
    });
}

#[test]
fn a_take_does_not_overtake_the_jobs_of_a_dropped_one() {
    with_store(|store, pool| {
        let queue = store.queue::<u32>("queue", Retry::attempts(1)).unwrap();
        store.transact(|tx| (0..20).try_for_each(|it| tx.push(&queue, &it).map(drop))).unwrap();
        for next in 0..20 {
            if unfetched(pool, queue.take_async(1, HOUR, HOUR)).is_none() {
                continue;
            }
            let jobs = match next % 2 {
                0 => queue.take(1, HOUR, PATIENCE),
                _ => run(queue.take_async(1, HOUR, PATIENCE)),
            };
            assert_eq!(jobs.unwrap()[0].body, next);
        }
    });
}
