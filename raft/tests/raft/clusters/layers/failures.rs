//! Writers, builders and workers on all members, while one member after another stops and starts again.

use super::super::trio::{Trio, settled, wait_for};
use super::shared::queues::{check_jobs, jobs_and_counts, push_jobs, work};
use super::shared::users::{IDS, Write, check, own_user, users};
use slotcask_raft::{Cluster, Error, Result};
use slotcask_testing::random::number_in;
use std::sync::RwLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;

fn random(seed: u64) -> impl FnMut(u64) -> u64 {
    let mut state = seed << 16;
    move |bound| {
        state += 1;
        xxhash_rust::xxh3::xxh3_64(&state.to_le_bytes()) % bound
    }
}

/// Accepts the errors that a stopped member or a lost leader causes.
fn survive(result: Result<()>) {
    use slotcask::Error::{Closed, SnapshotOver};
    match result {
        Ok(())
        | Err(
            Error::Stopped
            | Error::Consensus { .. }
            | Error::NotLeader { .. }
            | Error::TimedOut { .. },
        ) => {}
        Err(Error::Store(Closed | SnapshotOver { .. })) => {}
        Err(error) => panic!("{error}"),
    }
}

/// The members that threads use, and a flag that ends these threads when the test ends or fails.
struct Running<'a>(&'a RwLock<Trio>, &'a AtomicBool);

impl Running<'_> {
    fn restart(&self, at: usize, meanwhile: impl FnOnce()) {
        self.0.write().unwrap().stop(at);
        meanwhile();
        self.0.write().unwrap().start(at);
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.1.store(true, Relaxed);
    }
}

/// The member `at`, or the next one if that is stopped.
fn member(trio: &RwLock<Trio>, at: u64) -> Cluster {
    let members = &trio.read().unwrap().members;
    members.iter().cycle().skip(at as usize).flatten().next().unwrap().clone()
}

#[test]
fn indexes_and_rows_agree_on_all_members() {
    let (trio, seed) = (RwLock::new(Trio::new()), number_in("SLOTCASK_SEED").unwrap_or(1));
    let (is_over, is_built, writes) =
        (AtomicBool::new(false), AtomicBool::new(false), AtomicU64::new(0));
    let first = member(&trio, 0);
    let lease = settled(|| first.leases().grant(Duration::from_secs(3600))).unwrap();
    let rows: Vec<_> = (0..IDS as u32).map(|id| (id, own_user(id, 0))).collect();
    settled(|| users(&first)?.put_many(&rows)).unwrap();
    let build = |at| {
        wait_for("a build", || {
            let built = users(&member(&trio, at)).and_then(|map| map.build_indexes());
            survive(built.clone());
            built.ok()
        })
    };
    std::thread::scope(|scope| {
        let running = Running(&trio, &is_over);
        for at in 0..3 {
            let (trio, is_over, is_built, writes) = (&trio, &is_over, &is_built, &writes);
            scope.spawn(move || {
                let mut below = random(seed * 3 + at);
                while !is_over.load(Relaxed) {
                    let member = member(trio, at);
                    survive(users(&member).and_then(|map| {
                        (0..10).try_for_each(|_| {
                            Write::random(&mut below, is_built.load(Relaxed))
                                .apply(&member, &map, lease)?;
                            writes.fetch_add(1, Relaxed);
                            Ok(())
                        })
                    }));
                }
            });
        }
        for round in 0..3 {
            let builders = [0, 1].map(|at| scope.spawn(move || build(round + at)));
            let stopped = if round == 1 { trio.read().unwrap().leader() } else { round as usize };
            // The first guard needs to hear from all members.
            wait_for("the guard", || {
                member(&trio, stopped as u64).store().has_guards().then_some(())
            });
            running.restart(stopped, || builders.into_iter().for_each(|it| it.join().unwrap()));
            is_built.store(true, Relaxed);
            let enough = writes.load(Relaxed) + 100;
            wait_for("more writes", || (writes.load(Relaxed) > enough).then_some(()));
            for member in (0..3).map(|at| member(&trio, at)) {
                settled(|| check(&member, &users(&member)?)).unwrap();
            }
            settled(|| users(&member(&trio, 0))?.drop_index(["city", "tag"][round as usize % 2]))
                .unwrap();
        }
    });
    build(0);
    let last = member(&trio, 2);
    settled(|| last.leases().revoke(lease)).unwrap();
    settled(|| check(&last, &users(&last)?)).unwrap();
    assert!(trio.read().unwrap().equal_rows() > IDS / 2);
}

/// `SLOTCASK_JOBS` sets the number of jobs.
#[test]
fn each_job_has_its_effect_exactly_once() {
    let (trio, is_over) = (RwLock::new(Trio::new()), AtomicBool::new(false));
    let (count, seed) =
        (number_in("SLOTCASK_JOBS").unwrap_or(3000), number_in("SLOTCASK_SEED").unwrap_or(1));
    push_jobs(&member(&trio, 0), count as u32);
    let done = || member(&trio, 0).store().open_cask("done").map_or(0, |table| table.len());
    std::thread::scope(|scope| {
        let running = Running(&trio, &is_over);
        for worker in 0..8 {
            let (trio, is_over, mut below) = (&trio, &is_over, random(seed * 8 + worker));
            scope.spawn(move || {
                while !is_over.load(Relaxed) {
                    survive(work(&member(trio, worker), || below(10), || is_over.load(Relaxed)));
                }
            });
        }
        let (mut below, parts) = (random(seed), 3 + count / 5000);
        for part in 1..=parts {
            let stopped =
                if part % 2 == 1 { trio.read().unwrap().leader() } else { below(3) as usize };
            running.restart(stopped, || {
                wait_for("more jobs", || (done() >= count * part / parts).then_some(()))
            });
        }
    });
    let member = member(&trio, 1);
    settled(|| jobs_and_counts(&member)).unwrap();
    check_jobs(&member, count as u32);
    trio.read().unwrap().equal_rows();
}
