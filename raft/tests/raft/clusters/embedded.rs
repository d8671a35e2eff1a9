//! A cluster as the store of a program.

use super::trio::{PATIENCE, RUNTIME, Skewed, Trio, addresses, options, settled, wait_for};
use slotcask::watch::Previous;
use slotcask::{Expiry, Store, WriteOptions};
use slotcask_raft::cluster::watch::EventKind;
use slotcask_raft::cluster::{Lock, leave};
use slotcask_raft::{Cluster, Error};
use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

/// A cluster of one member, whose leader never changes.
fn sole() -> (Cluster, tempfile::TempDir) {
    let (dir, own) = (tempfile::tempdir().unwrap(), addresses(1));
    let member = Cluster::open(dir.path().join("member"), &options(&own, &own[0])).unwrap();
    member.wait_ready(PATIENCE).unwrap();
    (member, dir)
}

#[test]
fn transactions_of_all_members_are_serializable() {
    let trio = Trio::new();
    let open = |at: usize| settled(|| trio.member(at).map::<u32, i64>("accounts")).unwrap();
    settled(|| open(0).put_many(&[(0, 50), (1, 50), (2, 0)])).unwrap();
    std::thread::scope(|scope| {
        for client in 0..6_u32 {
            let (member, accounts) = (trio.member(client as usize % 3), open(client as usize % 3));
            scope.spawn(move || {
                for round in 0..10 {
                    let (from, to) = ((client + round) % 3, (client + round + 1) % 3);
                    let moved = || {
                        member.transact(|tx| {
                            let all = tx.range(&accounts, .., usize::MAX)?;
                            assert_eq!(all.iter().map(|(_, amount)| amount).sum::<i64>(), 100);
                            tx.put(&accounts, &from, &(tx.get(&accounts, &from)?.unwrap() - 7))?;
                            tx.put(&accounts, &to, &(tx.get(&accounts, &to)?.unwrap() + 7))
                        })
                    };
                    settled(moved).unwrap();
                }
            });
        }
    });
    // A read on any member sees the last acknowledged write.
    let maps = [open(0), open(1), open(2)];
    for value in 0..12 {
        settled(|| maps[value as usize % 3].put(&9, &value)).unwrap();
        assert_eq!(settled(|| maps[(value as usize + 1) % 3].last()).unwrap(), Some((9, value)));
    }
    assert_eq!(trio.equal_rows(), 5);
}

#[test]
fn a_change_of_what_was_read_runs_the_closure_again() {
    let (member, _dir) = sole();
    let map = member.map::<u32, u32>("map").unwrap();
    map.put_many(&[(10, 0), (20, 0), (30, 0)]).unwrap();
    type Read<'a> = &'a dyn Fn(&slotcask_raft::cluster::Transaction) -> slotcask_raft::Result<()>;
    let runs = |read: Read<'_>, change: &(dyn Fn() + Sync)| {
        let mut runs = 0;
        let done = member.transact(|tx| {
            read(tx)?;
            runs += 1;
            if runs == 1 {
                // The thread of a closure cannot write beside its transaction.
                std::thread::scope(|scope| scope.spawn(change).join().unwrap());
            }
            tx.put(&map, &0, &runs)
        });
        done.map(|()| runs).unwrap()
    };
    let put = |key: u32| map.put(&key, &7).unwrap();
    assert_eq!(runs(&|tx| tx.get(&map, &10).map(drop), &|| put(10)), 2);
    assert_eq!(runs(&|tx| tx.get(&map, &11).map(drop), &|| put(11)), 2);
    assert_eq!(runs(&|tx| tx.get(&map, &10).map(drop), &|| put(12)), 1);
    assert_eq!(runs(&|tx| tx.range(&map, 13..19, 9).map(drop), &|| put(15)), 2);
    assert_eq!(runs(&|tx| tx.range(&map, 15.., 2).map(drop), &|| put(25)), 1);
    assert_eq!(runs(&|tx| tx.range(&map, 15.., 2).map(drop), &|| put(20)), 2);
    assert_eq!(runs(&|tx| tx.range_descending(&map, 1.., 1).map(drop), &|| put(40)), 2);
    assert_eq!(runs(&|tx| tx.range_descending(&map, 1.., 1).map(drop), &|| put(35)), 1);
    let expire = || assert!(map.expire_in(&30, HOUR).unwrap().is_some());
    assert_eq!(runs(&|tx| tx.expiry(&map, &30).map(drop), &expire), 2);
}

#[test]
fn a_write_beside_the_transaction_is_refused() {
    let (cluster, _dir) = sole();
    let map = settled(|| cluster.map::<String, u32>("map")).unwrap();
    let error = settled(|| cluster.transact(|_| map.put("key", &1))).unwrap_err();
    assert_matches!(error, Error::Store(slotcask::Error::InTransaction));
    assert_eq!(settled(|| map.get("key")).unwrap(), None);
}

#[test]
fn a_map_has_the_methods_of_a_store() {
    let (member, _dir) = sole();
    let map = member.map::<String, u32>("map").unwrap();
    assert!(map.put_if_absent("a", &1).unwrap() && !map.put_if_absent("a", &2).unwrap());
    map.put_with("b", &2, &WriteOptions::new().ttl(HOUR)).unwrap();
    assert_eq!(map.modify("b", 0, |value| *value += 1).unwrap(), 3);
    assert!(map.persist("b").unwrap().unwrap().left().is_some());
    assert_eq!(map.expiry("b").unwrap(), Some(Expiry::Never));
    map.put_many(&[("c1", 4), ("c2", 5), ("d", 6)]).unwrap();
    let found: Result<Vec<_>, _> = map.prefix("c").descending().collect();
    assert_eq!(found.unwrap(), [("c2".to_owned(), 5), ("c1".to_owned(), 4)]);
    assert_eq!(map.delete_range("c".."d").unwrap(), 2);
    assert_eq!(
        (map.pop_last().unwrap(), map.remove("a").unwrap()),
        (Some(("d".to_owned(), 6)), Some(1))
    );
    assert_eq!(map.len(), 1);
    // An error of the closure cancels its writes. Blocking calls also work on a runtime's thread.
    let canceled = member.transact(|tx| tx.put(&map, "e", &1).and(Err::<(), _>(Error::Stopped)));
    assert!(canceled.is_err());
    assert_eq!(RUNTIME.block_on(async { map.get("e") }).unwrap(), None);
    let refused = |error: Error, text: &str| assert!(error.to_string().contains(text), "{error}");
    refused(member.map::<String, u64>("map").unwrap_err(), "u32");
    refused(member.cask("raft-state").unwrap_err(), "raft-");
    refused(member.cask("").unwrap_err(), "1 to 255 bytes");
    refused(map.put(&"k".repeat(70_000), &1).unwrap_err(), "70000");
    refused(map.put_with("k", &1, &WriteOptions::new().deadline_ms(5)).unwrap_err(), "deadline");
    RUNTIME.block_on(async { member.stop() }).unwrap();
    refused(map.get("b").unwrap_err(), "was stopped");
}

#[test]
fn a_watch_reports_changes_with_their_previous_values() {
    let (member, _dir) = sole();
    let (table, other) = (member.cask("table").unwrap(), member.cask("other").unwrap());
    let mut watcher = member.watch("table").prefix("k").previous(true).start().unwrap();
    let written = member.transact(|tx| {
        tx.put(&other, "k0", "elsewhere")?;
        ["k1", "k2", "x"].iter().try_for_each(|key| tx.put(&table, *key, "old"))
    });
    written.unwrap();
    table.put_with("k1", "new", &WriteOptions::new().ttl(Duration::from_millis(30))).unwrap();
    let mut next = || {
        let event = watcher.recv_timeout(PATIENCE).unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let (what, previous) = match &event.kind {
            EventKind::Put { previous, .. } => ("put", previous),
            EventKind::Expire { previous, .. } => ("expire", previous),
            EventKind::Delete { previous, .. } => ("delete", previous),
            kind => return format!("{kind:?}"),
        };
        let previous = if let Previous::Value(value) = previous {
            text(value)
        } else {
            format!("{previous:?}")
        };
        format!("{what} {} {previous} {}", text(event.key().unwrap()), event.more)
    };
    let expected = [
        "Created",
        "put k1 Absent true",
        "put k2 Absent false",
        "put k1 old false",
        "expire k1 new false",
    ];
    assert_eq!(expected.map(|_| next()), expected);
    table.remove("k2").unwrap();
    assert_eq!(next(), "delete k2 old false");
    let foreign = member.watch("table").from("1-2-3".parse().unwrap()).start().unwrap_err();
    assert!(foreign.to_string().contains("another cluster"), "{foreign}");
    member.stop().unwrap();
    assert!(next().starts_with("Canceled"));
}

#[test]
fn values_from_before_a_restart_expire_with_an_event() {
    let (dir, own, clock) = (tempfile::tempdir().unwrap(), addresses(1), Arc::<Skewed>::default());
    let open = || Cluster::open(dir.path(), &options(&own, &own[0]).clock(clock.clone())).unwrap();
    let member = open();
    member.cask("table").unwrap().put_with("key", "", &WriteOptions::new().ttl(HOUR)).unwrap();
    drop(member);
    let member = open();
    let mut watcher = member.watch("table").start().unwrap();
    assert_eq!(watcher.recv().unwrap().kind, EventKind::Created);
    clock.1.store(2 * HOUR.as_millis() as i64, Ordering::Relaxed);
    let event = watcher.recv_timeout(PATIENCE).unwrap();
    assert_eq!(
        event.kind,
        EventKind::Expire { key: b"key"[..].into(), previous: Previous::NotAsked }
    );
    assert_eq!(member.status().expired, 1);
}

#[test]
fn values_end_with_their_lease() {
    let (member, dir) = sole();
    let (leases, hosts) = (member.leases(), member.cask("hosts").unwrap());
    let (lease, kept) = (leases.grant(HOUR).unwrap(), leases.grant(HOUR).unwrap());
    let with = |lease| WriteOptions::new().lease(lease);
    hosts
        .put_many_with(
            &[("attached", ""), ("detached", ""), ("moved", ""), ("updated", "")],
            &with(lease),
        )
        .unwrap();
    hosts.put("detached", "").unwrap();
    hosts.put_with("moved", "", &with(kept)).unwrap();
    hosts.update("updated", |_| Some(vec![1])).unwrap();
    let keys: Vec<_> = leases.keys(lease).unwrap().into_iter().map(|leased| leased.key).collect();
    assert_eq!(keys, [&b"attached"[..], b"updated"]);
    leases.revoke(lease).unwrap();
    let left: Vec<_> = hosts.iter().map(|pair| pair.unwrap().0).collect();
    assert_eq!(left, [&b"detached"[..], b"moved"]);
    for error in [
        leases.keep_alive(lease).unwrap_err(),
        hosts.put_with("late", "", &with(lease)).unwrap_err(),
    ] {
        assert_matches!(error, Error::Store(slotcask::Error::NoSuchLease { id }) if id == lease);
    }
    // A lock that is not renewed passes to the next candidate.
    let lock = |ttl| Lock::new(&hosts, "lock", ttl);
    let first = lock(Duration::from_millis(100)).try_acquire("first").unwrap().unwrap();
    let second = lock(HOUR).acquire("second", PATIENCE).unwrap();
    assert!(second.token() > first.token() && first.keep_alive().is_err());
    assert_eq!(lock(HOUR).holder().unwrap().as_deref(), Some(&b"second"[..]));
    drop(second);
    wait_for("one lease", || (leases.list().unwrap().len() == 1).then_some(()));
    // A plain store keeps the leases.
    member.stop().unwrap();
    leave(dir.path().join("member"), dir.path().join("plain")).unwrap();
    let store = Store::open(dir.path().join("plain")).unwrap();
    assert_eq!(store.leases().keys(kept).unwrap()[0].key, b"moved");
    assert_eq!(store.tables().unwrap().len(), 1);
}
