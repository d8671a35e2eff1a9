//! Queues: order, leases, retries, dead letters and waiting.

use super::db::{Error, Job, Map, Queue, Result, Retry, Store, WriteOptions};
use super::{HOUR, PATIENCE, open, plain};
use std::time::Duration;

const MOMENT: Duration = Duration::from_millis(1);
const NOW: Duration = Duration::ZERO;

fn bodies(jobs: &[Job<u32>]) -> Vec<u32> {
    jobs.iter().map(|job| job.body).collect()
}

#[test]
fn jobs_come_in_order_once_they_are_due() {
    let (store, _dir) = open();
    let queue = store.queue::<u32>("queue", Retry::attempts(3)).unwrap();
    queue.push_after(&99, HOUR).unwrap();
    // The jobs do not get the time to live of the transaction's other values.
    store
        .transact_with(&WriteOptions::new().ttl(MOMENT), |tx| {
            (0..5).try_for_each(|n| tx.push(&queue, &n).map(drop))
        })
        .unwrap();
    let cancelled = store.transact(|tx| tx.push(&queue, &7).map(|_| tx.rollback()));
    queue.push_after(&5, MOMENT * 30).and(cancelled).unwrap();
    let mut jobs = queue.take(3, HOUR, NOW).unwrap();
    assert_eq!((bodies(&jobs), queue.len().unwrap()), (vec![0, 1, 2], 7));
    while jobs.len() < 6 {
        jobs.extend(queue.take(9, HOUR, PATIENCE).unwrap());
    }
    assert_eq!(bodies(&jobs), [0, 1, 2, 3, 4, 5]);
    assert!(
        jobs[..5].is_sorted_by_key(Job::id) && queue.take(9, HOUR, MOMENT * 5).unwrap().is_empty()
    );
    jobs.iter().for_each(|job| queue.ack(job).unwrap());
    assert!(matches!(queue.ack(&jobs[0]), Err(Error::JobLost { .. })));
    assert_eq!((queue.len().unwrap(), queue.is_empty().unwrap()), (1, false));
    let refusals = [
        queue.take(0, HOUR, NOW).err(),
        queue.take(1, NOW, NOW).err(),
        store.queue::<u32>("q", Retry::attempts(0)).err(),
    ];
    assert!(
        refusals
            .into_iter()
            .all(|it| matches!(plain(it.unwrap()), slotcask::Error::Options { .. }))
    );
    let other = store.map::<u32, u32>("queue").unwrap_err();
    assert!(matches!(plain(other), slotcask::Error::SchemaMismatch { .. }));
}

#[test]
pub fn a_late_acknowledgement_writes_nothing() {
    let (store, _dir) = open();
    let (queue, done) = (
        store.queue::<u32>("queue", Retry::attempts(9)).unwrap(),
        store.map::<u32, u32>("done").unwrap(),
    );
    let id = queue.push(&1).unwrap();
    let mut late = queue.take(1, MOMENT, NOW).unwrap().remove(0);
    let mut job = queue.take(1, HOUR, PATIENCE).unwrap().remove(0);
    assert_eq!((late.id(), job.id(), job.attempt()), (id, id, 2));
    let finish = |job: &Job<u32>| {
        store.transact(|tx| tx.put(&done, &job.attempt(), &0).and_then(|()| tx.ack(job)))
    };
    for refusal in [finish(&late), queue.retry(&late).map(drop), queue.extend(&mut late, HOUR)] {
        assert!(matches!(refusal, Err(Error::JobLost { attempt: 1, .. })), "{refusal:?}");
    }
    queue.extend(&mut job, HOUR * 2).unwrap();
    finish(&job).unwrap();
    assert!(done.keys().map(Result::unwrap).eq([2]) && queue.is_empty().unwrap());
}

#[test]
fn a_job_that_fails_or_kills_its_workers_becomes_a_dead_letter() {
    let (store, _dir) = open();
    let queue = store.queue::<u32>("queue", Retry::attempts(2).backoff(MOMENT, HOUR)).unwrap();
    let failing = queue.push(&1).unwrap();
    for expected in [true, false] {
        assert_eq!(queue.retry(&queue.take(1, HOUR, PATIENCE).unwrap()[0]).unwrap(), expected);
    }
    let killing = queue.push(&2).unwrap();
    (0..2).for_each(|_| assert_eq!(bodies(&queue.take(1, MOMENT, PATIENCE).unwrap()), [2]));
    super::until("the last lease", || {
        queue.take(1, HOUR, MOMENT).unwrap().is_empty() && queue.is_empty().unwrap()
    });
    let dead: Vec<_> =
        queue.dead().map(Result::unwrap).map(|it| (it.id, it.attempts, it.body)).collect();
    assert_eq!((dead, queue.len().unwrap()), (vec![(failing, 2, 1), (killing, 2, 2)], 0));
    assert!(
        queue.discard(killing).unwrap()
            && !queue.revive(killing).unwrap()
            && queue.revive(failing).unwrap()
    );
    let job = queue.take(9, HOUR, NOW).unwrap().remove(0);
    assert_eq!((job.id(), job.attempt(), queue.dead().count()), (failing, 1, 0));
    // The back-off holds the job back.
    let slow = store.queue::<u32>("slow", Retry::attempts(9).backoff(HOUR, HOUR)).unwrap();
    slow.push(&3).and_then(|_| slow.retry(&slow.take(1, MOMENT, NOW)?[0])).unwrap();
    assert!(slow.take(1, HOUR, MOMENT * 5).unwrap().is_empty());
}

#[test]
fn a_push_wakes_a_waiting_worker_and_so_does_a_close() {
    let (store, _dir) = open();
    let queue = store.queue::<u32>("queue", Retry::attempts(1)).unwrap();
    let (taken, takes) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        scope.spawn(|| (0..21).for_each(|_| taken.send(queue.take(1, HOUR, HOUR)).unwrap()));
        for number in 0..20 {
            queue.push(&number).unwrap();
            assert_eq!(bodies(&takes.recv_timeout(PATIENCE).unwrap().unwrap()), [number]);
        }
        store.close().unwrap();
        assert!(takes.recv_timeout(PATIENCE).unwrap().is_err());
    });
}

/// Takes jobs until `is_over`, and counts each in `done`. Whenever `dies` says so, it drops its jobs, or keeps them to finish
/// them after its next take, when their lease may have ended.
pub fn work(
    store: &Store,
    mut dies: impl FnMut() -> u64,
    is_over: impl Fn() -> bool,
) -> Result<()> {
    let (queue, done) = jobs_and_counts(store)?;
    let mut late = Vec::new();
    while !is_over() {
        let fate = dies();
        let lease = if fate < 2 { MOMENT } else { Duration::from_secs(3) };
        let mut jobs = queue.take(100, lease, MOMENT * 50)?;
        match fate {
            0 => continue,
            1 => std::mem::swap(&mut jobs, &mut late),
            _ => {}
        }
        store.transact(|tx| {
            jobs.iter().try_for_each(|job| match tx.ack(job) {
                Err(Error::JobLost { .. }) => Ok(()),
                acked => acked.and_then(|()| {
                    tx.put(&done, &job.body, &(tx.get(&done, &job.body)?.unwrap_or(0) + 1))
                }),
            })
        })?;
    }
    Ok(())
}

pub fn jobs_and_counts(store: &Store) -> Result<(Queue<u32>, Map<u32, u32>)> {
    Ok((store.queue("jobs", Retry::attempts(u32::MAX))?, store.map("done")?))
}

/// Adds the jobs with the bodies below `count`.
pub fn push_jobs(store: &Store, count: u32) {
    let (queue, _) = jobs_and_counts(store).unwrap();
    for first in (0..count).step_by(1000) {
        let numbers = first..count.min(first + 1000);
        store
            .transact(|tx| numbers.clone().try_for_each(|it| tx.push(&queue, &it).map(drop)))
            .unwrap();
    }
}

/// Checks that each of these jobs has had its effect once.
pub fn check_jobs(store: &Store, count: u32) {
    let (queue, done) = jobs_and_counts(store).unwrap();
    assert!(done.iter().map(Result::unwrap).eq((0..count).map(|number| (number, 1))));
    assert_eq!((queue.len().unwrap(), queue.dead().count()), (0, 0));
}
