//! Founding, and changes of the members.

use super::trio::{PATIENCE, RUNTIME, Trio, addresses, ask, settled, start, wait_for};
use slotcask::Options;
use slotcask_raft::Error;
use slotcask_raft::cluster::{Change, Cluster};
use slotcask_testing::relays::Link;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

const CLIENTS: usize = 6;

#[test]
fn counters_survive_a_change_of_the_leader() {
    let mut trio = Trio::new();
    let (done, unknown, stop) = (AtomicU64::new(0), AtomicU64::new(0), AtomicBool::new(false));
    let gone = trio.leader();
    let leaving = trio.members[gone].take().unwrap();
    std::thread::scope(|scope| {
        let members: Vec<&Cluster> = trio.members.iter().flatten().collect();
        for client in 0..CLIENTS {
            let (member, done, unknown, stop) =
                (members[client % members.len()], &done, &unknown, &stop);
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    match ask(member, "shared") {
                        Ok(_) => done.fetch_add(1, Ordering::Relaxed),
                        Err(Error::NotLeader { .. }) => 0,
                        Err(_) => unknown.fetch_add(1, Ordering::Relaxed),
                    };
                }
            });
        }
        let more = || {
            let before = done.load(Ordering::Relaxed);
            wait_for("answers", || (done.load(Ordering::Relaxed) > before + 100).then_some(()));
        };
        more();
        leaving.stop().unwrap();
        more();
        stop.store(true, Ordering::Relaxed);
    });
    trio.start(gone);
    trio.member(gone).wait_ready(PATIENCE).unwrap();
    let (done, unknown) = (done.into_inner(), unknown.into_inner());
    let last: u64 = wait_for("an answer", || {
        let answer = ask(trio.member(gone), "shared").ok()?;
        Some(std::str::from_utf8(&answer).unwrap().parse().unwrap())
    });
    assert!((done + 1..=done + unknown + 1).contains(&last), "{last}: {done}, {unknown} unknown");
    assert_eq!(trio.values("shared"), [last; 3]);
}

#[test]
fn an_interrupted_removal_is_not_undone_by_the_next_change() {
    let trio = Trio::relayed();
    settled(|| ask(trio.member(0), "first")).unwrap();
    trio.values("first");
    let [leader, second, third] = trio.roles();
    let leader = trio.member(leader);
    let remove = |at: usize| leader.change(Change::Remove { address: trio.addresses[at].clone() });
    trio.relays().set(Link::Slow(Duration::from_millis(40)), |_, _| true);
    let (before, (last, _)) = (leader.status(), leader.log_state());
    let interrupted = remove(third);
    // The caller leaves before the removal is committed.
    wait_for("the first entry", || (leader.log_state().0 > last).then_some(()));
    drop(interrupted);
    trio.relays().heal();
    settled(|| RUNTIME.block_on(remove(second))).unwrap();
    let after = wait_for("the second removal", || {
        Some(leader.status())
            .filter(|it| it.members.iter().all(|it| it.address != trio.addresses[second]))
    });
    // An unplanned election may discard the first entry.
    assert!(after.members.len() == 1 || after.term > before.term, "{after:?}");
}

#[test]
fn a_member_without_its_directory_is_replaced() {
    let mut trio = Trio::new();
    ask(trio.member(0), "kept").unwrap();
    // The empty member asks the first address in its list, which is not the leader.
    let mut order = [0, 1, 2];
    order.sort_unstable_by_key(|at| &trio.addresses[*at]);
    let [_, lost, leader] = order;
    let lead = Change::Lead { address: trio.addresses[leader].clone() };
    let change = || RUNTIME.block_on(trio.member(0).change(lead.clone())).ok();
    wait_for("the last member to lead", change);
    let old = trio.member(lost).status().id;
    trio.stop(lost);
    std::fs::remove_dir_all(trio.dir_of(lost)).unwrap();
    trio.start(lost);
    wait_for("a new member that votes", || {
        let members = trio.member(lost).status().members;
        let voters: Vec<u64> =
            members.iter().filter(|member| member.votes).map(|member| member.id).collect();
        (voters.len() == 3 && !voters.contains(&old)).then_some(())
    });
    // The new member is needed for a majority now.
    let next = (lost + 1) % 3;
    trio.stop(next);
    let second = wait_for("a majority", || ask(trio.member(lost), "kept").ok());
    assert_eq!(second, "2");
    assert_eq!(trio.values("kept"), [2; 2]);
}

#[test]
fn a_removal_that_leaves_no_majority_is_refused() {
    let mut trio = Trio::new();
    let [leader, running, stopped] = trio.roles();
    trio.stop(stopped);
    let remove = |at: usize| Change::Remove { address: trio.addresses[at].clone() };
    wait_for("a refusal", || {
        let error = RUNTIME.block_on(trio.member(leader).change(remove(running))).unwrap_err();
        error.to_string().contains("would have no majority").then_some(())
    });
    settled(|| ask(trio.member(leader), "count")).unwrap();
}

#[test]
fn members_are_added_and_removed() {
    let mut trio = Trio::new();
    assert_eq!(ask(trio.member(0), "kept").unwrap(), "1");
    let change = |member: &Cluster, change| RUNTIME.block_on(member.change(change));
    let address = addresses(1).remove(0);
    let add = |votes| Change::Add { address: address.clone(), votes };
    let error = change(trio.member(1), add(true)).unwrap_err();
    assert!(error.to_string().contains("start it first"), "{error}");
    let dir = trio.dir.path().join("new");
    let new = start(&dir, &trio.addresses[..1], &address).unwrap();
    change(trio.member(1), add(false)).unwrap();
    new.wait_ready(PATIENCE).unwrap();
    let votes = |member: &Cluster| {
        let members = member.status().members;
        members.iter().filter(|member| member.votes).count()
    };
    assert_eq!((votes(&new), new.status().members.len()), (3, 4));
    change(trio.member(2), add(true)).unwrap();
    change(trio.member(2), add(true)).unwrap();
    change(trio.member(0), Change::Lead { address: address.clone() }).unwrap();
    wait_for("the new leader", || new.status().is_leader().then_some(()));
    assert_eq!(votes(&new), 4);
    for at in 0..2 {
        change(&new, Change::Remove { address: trio.addresses[at].clone() }).unwrap();
        trio.stop(at);
    }
    assert_eq!(ask(trio.member(2), "kept").unwrap(), "2");
    // Remove the leader itself.
    change(&new, Change::Remove { address }).unwrap();
    assert_eq!(wait_for("the last member", || ask(trio.member(2), "kept").ok()), "3");
    assert!(trio.member(2).status().is_leader());
    let last = Change::Remove { address: trio.addresses[2].clone() };
    let error = change(trio.member(2), last).unwrap_err();
    assert!(error.to_string().contains("the last voter cannot be removed"), "{error}");
}

#[test]
fn the_store_of_one_founder_becomes_the_first_state() {
    let trio = Trio::unstarted();
    // Give the store to the member with the highest address, which would not otherwise found the cluster.
    let at = (0..3).max_by_key(|at| &trio.addresses[*at]).unwrap();
    let store = Options::new().shards(2).log_size(8 << 20).open(trio.dir_of(at)).unwrap();
    let pairs: Vec<_> = (0..50).map(|number| (format!("name {number}"), number)).collect();
    store.map::<String, u32>("ages").unwrap().put_many(&pairs).unwrap();
    let error = start(&trio.dir_of(at), &trio.addresses, &trio.addresses[at]).unwrap_err();
    assert!(matches!(error, Error::Locked { .. }), "{error}");
    store.close().unwrap();
    let mut trio = trio.started();
    let original =
        Options::new().create(false).open(trio.dir_of(at).join("before-cluster")).unwrap();
    assert_eq!(original.map::<String, u32>("ages").unwrap().len(), 50);
    let other = (at + 1) % 3;
    let error = settled(|| trio.member(other).map::<String, u64>("ages")).unwrap_err();
    assert!(error.to_string().contains("u32"), "{error}");
    assert!(trio.equal_rows() >= 50);
    trio.stop(at);
    let ages = settled(|| trio.member(other).map::<String, u32>("ages")).unwrap();
    assert_eq!(settled(|| ages.get("name 7")).unwrap(), Some(7));
    trio.start(at);
    trio.equal_rows();
}
