//! The dropped futures that only a cluster has, on its leader and on a follower.

use super::super::trio::{PATIENCE, RUNTIME, Trio, settled, wait_for};
use super::shared::moments::{Moment, each_moment};
use slotcask::backing::Pool;
use slotcask_raft::cluster::watch::EventKind;
use slotcask_raft::cluster::{Change, Running};
use std::future::poll_fn;

/// Drops one call, and returns the result of the next. An unplanned election may fail either.
fn again<T>(moment: &Moment<'_>, call: impl Fn() -> Running<T>) -> T {
    drop(moment.interrupt(call(), || ()));
    settled(|| RUNTIME.block_on(call())).unwrap()
}

#[test]
fn a_request_runs_at_most_once_and_holds_up_no_other() {
    // These futures run on the member's runtime.
    let (trio, pool) = (Trio::new(), &Pool::default());
    for at in trio.roles().into_iter().take(2) {
        let member = trio.member(at);
        each_moment("raft/src/cluster/mod.rs run", pool, |moment| {
            let name = format!("once {at} {}", moment.number);
            let is_done =
                moment.interrupt(member.run(name.clone()), || ()).is_some_and(|it| it.is_ok());
            settled(|| RUNTIME.block_on(member.run("next"))).unwrap();
            assert!(trio.values(&name).iter().all(|it| (u64::from(is_done)..=1).contains(it)));
        });
        each_moment("raft/src/cluster/neighbours.rs run_at", pool, |moment| {
            let address = trio.member((at + 1) % 3).status().address;
            assert!(!again(moment, || member.run_at(&address, "passed".into())).is_empty());
        });
        each_moment("raft/src/cluster/neighbours.rs report_at", pool, |moment| {
            let (id, address) = (member.id().unwrap(), trio.member((at + 1) % 3).status().address);
            let within = std::time::Duration::from_secs(60);
            assert!(again(moment, || member.report_at(id, &address, within)).1 > 0, "its clock");
        });
        each_moment("raft/src/cluster/mod.rs run_read", pool, |moment| {
            assert!(!again(moment, || member.run_read("read")).is_empty());
        });
        each_moment("raft/src/cluster/mod.rs run_quick", pool, |moment| {
            assert!(!again(moment, || member.run_quick("quick")).is_empty());
        });
        each_moment("raft/src/cluster/mod.rs read", pool, |moment| {
            drop(again(moment, || member.read()))
        });
        each_moment("raft/src/cluster/mod.rs settle", pool, |moment| {
            assert!(again(moment, || member.settle()).is_settled());
        });
        wait_for("the end of all snapshots", || (super::snapshots(member) == 0).then_some(()));
        each_moment("raft/src/cluster/mod.rs copies", pool, |moment| {
            drop(moment.interrupt(member.copies(2, PATIENCE), || ()));
            wait_for("two copies", || {
                RUNTIME.block_on(member.copies(2, PATIENCE)).ok().filter(|it| *it == 2)
            });
        });
    }
    for asked in 0..2 {
        // Each comparison keeps a snapshot for a minute, so this row follows the count of snapshots.
        each_moment("raft/src/cluster/mod.rs compare", pool, |moment| {
            drop(moment.interrupt(trio.member(trio.roles()[asked]).compare(), || ()));
            trio.equal_rows();
        });
        each_moment("raft/src/cluster/mod.rs change", pool, |moment| {
            let roles = trio.roles();
            let (member, address) = (trio.member(roles[asked]), trio.addresses[roles[2]].clone());
            drop(moment.interrupt(member.change(Change::Lead { address }), || ()));
            settled(|| RUNTIME.block_on(member.run("next"))).unwrap();
            trio.lead(roles[2]);
        });
    }
}

#[test]
fn a_watch_of_a_table_reports_each_event_once() {
    super::shared::dropped::with_store(|member, pool| {
        let table = member.cask("table").unwrap();
        let mut watcher = member.watch("table").start().unwrap();
        watcher.recv().expect("the start of the watch");
        each_moment("raft/src/cluster/watch/watcher.rs poll_recv", pool, |moment| {
            let own = vec![moment.number as u8];
            let event = moment
                .interrupt(poll_fn(|it| watcher.poll_recv(it)), || table.put(&own, "").unwrap());
            let event = event.unwrap_or_else(|| watcher.recv_timeout(PATIENCE));
            assert!(
                matches!(event.unwrap().kind, EventKind::Put { key, .. } if key[..] == own[..])
            );
        });
    });
}
