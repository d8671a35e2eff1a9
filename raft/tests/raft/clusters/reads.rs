//! Reads on any member are linearizable, wait for no batch, and never change the member's store.

use super::trio::{PATIENCE, RUNTIME, Skewed, Trio, addresses, options, settled, wait_for};
use crate::planted;
use bytes::Bytes;
use slotcask::{CacheLimits, Store, WriteOptions};
use slotcask_raft::cluster::{Application, ClusterOptions, Evaluated, Running};
use slotcask_raft::{Cluster, Error};
use slotcask_testing::relays::Link;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::runtime::Builder;

/// An application whose batches last until the test drops its sender. The request `read` is never answered.
struct Gate {
    entered: Sender<()>,
    opens: Mutex<Receiver<()>>,
    /// Dropped with the future of the request `read`.
    reading: Mutex<Option<Sender<()>>>,
    /// A request that ends in `once` has had its failure.
    has_failed: AtomicBool,
}

impl Application for Gate {
    fn run(&self, _: &Store, requests: &[Bytes], _: usize) -> Evaluated {
        assert!(requests != ["panic in the batch"], "a planned panic");
        self.entered.send(()).unwrap();
        self.opens.lock().unwrap().recv().unwrap_err();
        Evaluated { answers: requests.to_vec(), ..Evaluated::default() }
    }

    fn read(&self, request: &Bytes) -> Option<Running> {
        let fault = match request.strip_suffix(b" once") {
            Some(fault) if !self.has_failed.swap(true, Ordering::Relaxed) => fault,
            _ => request,
        };
        assert!(fault != b"panic", "a planned panic");
        if fault == b"panic in the future" {
            return Some(Box::pin(async { panic!("a planned panic") }));
        }
        if fault == b"fail" {
            return Some(Box::pin(async { Err(Error::Stopped) }));
        }
        let reading = self.reading.lock().unwrap().take_if(|_| request == "read")?;
        self.entered.send(()).unwrap();
        Some(Box::pin(async move {
            let _reading = reading;
            std::future::pending().await
        }))
    }
}

/// A cluster of one member. The gate opens before the member stops.
struct Gated {
    opens: Option<Sender<()>>,
    member: Cluster,
    entered: Receiver<()>,
    reading: Receiver<()>,
    _dir: tempfile::TempDir,
}

fn gated(change: impl FnOnce(ClusterOptions) -> ClusterOptions) -> Gated {
    let (dir, own) = (tempfile::tempdir().unwrap(), addresses(1));
    let ((enters, entered), (opens, opened), (reads, reading)) = (channel(), channel(), channel());
    let gate = Gate {
        entered: enters,
        opens: opened.into(),
        reading: Some(reads).into(),
        has_failed: false.into(),
    };
    let member = Cluster::start(dir.path(), &change(options(&own, &own[0])), Arc::new(gate));
    let member = member.unwrap();
    member.wait_ready(PATIENCE).unwrap();
    Gated { opens: Some(opens), member, entered, reading, _dir: dir }
}

#[test]
fn the_store_of_a_member_refuses_every_change() {
    let Gated { member, .. } = &gated(|options| options);
    let (store, names) = (member.store(), member.map::<String, u64>("names").unwrap());
    names.put("ann", &1).unwrap();
    let (table, stale) = (store.cask("names").unwrap(), store.map::<String, u64>("names").unwrap());
    let changes = [
        store.map::<u64, u64>("hits").map(drop),
        store.cask("new").map(drop),
        stale.put("bob", &2),
        stale.pop_first().map(drop),
        table.delete("ann").map(drop),
        store.transact(|tx| tx.put(&stale, "bob", &2)),
        store.leases().grant(PATIENCE).map(drop),
        store.clear_table("names"),
        store.drop_table("names"),
        store.close(),
    ];
    for (at, change) in changes.iter().enumerate() {
        assert!(matches!(change, Err(slotcask::Error::ClusterMember { .. })), "{at}: {change:?}");
    }
    table.set_limits(CacheLimits::new().rows_max(1));
    names.put("bob", &2).unwrap();
    member.map::<u64, u64>("hits").unwrap().put(&1, &5).unwrap();
    assert_eq!((stale.get("ann").unwrap(), stale.get("bob").unwrap()), (Some(1), Some(2)));
}

#[test]
fn a_member_that_lacks_a_write_does_not_read_without_it() {
    let trio = Trio::relayed();
    let [leader, behind, _] = trio.roles();
    let map = settled(|| trio.member(leader).cask("table")).unwrap();
    settled(|| map.put("key", "old")).unwrap();
    let read = || {
        let reading = RUNTIME.block_on(trio.member(behind).read())?;
        Ok(reading.store().open_cask("table")?.at(reading.snapshot()).get("key")?)
    };
    settled(|| trio.member(behind).cask("table")?.get("key")).unwrap();
    trio.relays().set(Link::Cut, |_, to| to == behind);
    settled(|| map.put("key", "new")).unwrap();
    let found = read();
    trio.relays().heal();
    // After an unplanned election, the member may have fetched the write as the leader.
    assert!(!matches!(&found, Ok(value) if *value != Some(b"new".into())), "{found:?}");
    assert_eq!(settled(read).unwrap().unwrap(), b"new");
}

#[test]
fn a_read_hides_a_value_only_after_its_removal_is_logged() {
    let clock = Arc::<Skewed>::default();
    let Gated { member, .. } = &gated(|options| options.clock(clock.clone()));
    let (table, hour) = (member.cask("table").unwrap(), Duration::from_secs(3600));
    for round in 1..=20 {
        planted::begin_case();
        table.put_with("key", "", &WriteOptions::new().ttl(hour)).unwrap();
        assert!(table.expiry("key").unwrap().unwrap().left().unwrap() <= hour);
        clock.1.fetch_add(2 * hour.as_millis() as i64, Ordering::Relaxed);
        assert_eq!(table.get("key").unwrap(), None);
        assert_eq!(member.status().expired, round);
    }
}

#[test]
fn a_panic_in_a_read_is_an_error_for_its_caller() {
    let gated = gated(|options| options);
    for request in ["panic", "panic in the future", "panic in the batch"] {
        for run in [Cluster::run, Cluster::run_read, Cluster::run_quick] {
            let error = RUNTIME.block_on(run(&gated.member, request)).unwrap_err();
            let is_named = error.to_string().contains("panic");
            assert!(matches!(error, Error::Consensus { .. }) && is_named, "{request}: {error}");
        }
    }
}

/// `run_read` runs in a task of the member, as do the requests of followers.
#[test]
fn the_leader_survives_a_panic_in_a_read() {
    let mut gated = gated(|options| options);
    gated.opens.take();
    assert_eq!(RUNTIME.block_on(gated.member.run_read("panic once")).unwrap(), "panic once");
}

#[test]
fn a_request_that_is_awaited_late_is_still_retried() {
    let mut gated = gated(|options| options);
    gated.opens.take();
    let late = gated.member.run("fail once");
    // This request uses up the time for retries.
    let refused = RUNTIME.block_on(gated.member.run("fail"));
    assert!(matches!(refused, Err(Error::NotLeader { .. })), "{refused:?}");
    assert_eq!(RUNTIME.block_on(late).unwrap(), "fail once");
}

#[test]
fn a_refused_request_that_is_awaited_after_its_timeout_is_still_retried() {
    let mut gated = gated(|options| options.request_timeout(Duration::from_secs(4)));
    gated.opens.take();
    wait_for("the lead", || gated.member.leads_in());
    let late = gated.member.run("fail once");
    // This request lasts until its timeout.
    RUNTIME.block_on(gated.member.run("read")).unwrap_err();
    assert_eq!(RUNTIME.block_on(late).unwrap(), "fail once");
}

#[test]
fn a_read_without_a_majority_ignores_the_paused_clock_of_its_caller() {
    let mut trio = Trio::new();
    (1..3).for_each(|at| trio.stop(at));
    let paused = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    paused.block_on(tokio::time::advance(100 * PATIENCE));
    let _inside = paused.enter();
    let (mut read, mut context) = (trio.member(0).read(), Context::from_waker(Waker::noop()));
    let refused = wait_for("the end of the read", || match read.as_mut().poll(&mut context) {
        Poll::Ready(result) => Some(result.map(drop)),
        Poll::Pending => None,
    });
    assert!(matches!(refused, Err(Error::NotLeader { .. })), "{refused:?}");
}

#[test]
fn timeouts_ignore_the_paused_clock_of_a_caller() {
    let gated = gated(|options| options.request_timeout(Duration::from_millis(200)));
    let paused = Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    let _inside = paused.enter();
    // The first request may come before the member leads, and then uses no shared timer.
    for _ in 0..3 {
        paused.block_on(gated.member.run("long")).unwrap_err();
    }
    let mut context = Context::from_waker(Waker::noop());
    wait_for("a request with a timeout of its own", || {
        gated.member.run("long").as_mut().poll(&mut context).is_pending().then_some(())
    });
}

#[test]
fn reads_do_not_wait_for_a_running_batch() {
    let mut gated = gated(|options| options);
    let map = gated.member.map::<u32, u32>("map").unwrap();
    map.put(&1, &2).unwrap();
    let long = gated.member.run("long");
    gated.entered.recv_timeout(PATIENCE).unwrap();
    assert_eq!((map.get(&1).unwrap(), map.first().unwrap()), (Some(2), Some((1, 2))));
    assert!(map.expiry(&1).unwrap().is_some() && map.len() == 1);
    gated.opens.take();
    assert_eq!(RUNTIME.block_on(long).unwrap(), "long");
}

#[test]
fn the_wait_for_a_busy_leader_has_a_limit() {
    let gated = gated(|options| options.request_timeout(Duration::from_millis(200)));
    let error = RUNTIME.block_on(gated.member.run("long")).unwrap_err();
    assert!(error.to_string().contains("did not answer in time"), "{error}");
}

#[test]
fn a_dropped_future_ends_its_task() {
    let gated = gated(|options| options.request_timeout(10 * PATIENCE));
    let running = gated.member.run("read");
    gated.entered.recv_timeout(PATIENCE).unwrap();
    drop(running);
    assert_eq!(gated.reading.recv_timeout(PATIENCE), Err(RecvTimeoutError::Disconnected));
}

#[test]
fn a_read_of_a_stopped_member_ends() {
    let Gated { member, .. } = &gated(|options| options);
    member.stop().unwrap();
    assert!(matches!(RUNTIME.block_on(member.read()), Err(Error::Stopped)));
}

planted::searches! {
    the_store_of_a_member_refuses_every_change {
        "member_store_takes_writes" => "0: Ok(())",
    }
    a_member_that_lacks_a_write_does_not_read_without_it {
        "member_reads_before_applying" => "!matches!(&found",
    }
    a_read_hides_a_value_only_after_its_removal_is_logged {
        "member_reads_expired" => "left: Some([])" | "status().expired",
    }
}
