//! Operator mistakes. Each gets a clear error and loses no data.

use super::trio::{
    PATIENCE, RUNTIME, Trio, addresses, ask, counter, options, options_with, settled, start,
    wait_for,
};
use slotcask::{Secret, Store};
use slotcask_raft::cluster::{Change, leave};
use slotcask_raft::{Cluster, Error};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::time::Duration;

/// Waits until a member says why it is not ready.
#[track_caller]
fn waits_with(member: &Cluster, text: &str) {
    wait_for(text, || {
        let error = member.wait_ready(Duration::ZERO).unwrap_err();
        assert!(matches!(error, Error::NotReady { .. }), "{error}");
        error.to_string().contains(text).then_some(())
    });
}

#[test]
fn members_with_different_lists_found_no_cluster() {
    let (dir, all) = (tempfile::tempdir().unwrap(), addresses(3));
    let first = start(&dir.path().join("0"), &all[..2], &all[0]).unwrap();
    let second = start(&dir.path().join("1"), &all, &all[1]).unwrap();
    for member in [&first, &second] {
        let error = member.wait_ready(PATIENCE).unwrap_err();
        assert!(error.to_string().contains("give all members the same list"), "{error}");
        assert_eq!(member.status().cluster, None);
    }
}

#[test]
fn a_wrong_secret_is_named() {
    let (dir, all) = (tempfile::tempdir().unwrap(), addresses(2));
    let first = start(&dir.path().join("0"), &all, &all[0]).unwrap();
    let wrong = options_with(&all, &all[1], Secret::new(b"the secret of other tests").unwrap());
    let second = Cluster::open(dir.path().join("1"), &wrong).unwrap();
    for member in [&first, &second] {
        waits_with(member, "it has another cluster secret");
    }
}

#[test]
fn a_newer_format_is_named() {
    let (dir, newer) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let all = [addresses(1).remove(0), newer.local_addr().unwrap().to_string()];
    let member = start(dir.path(), &all, &all[0]).unwrap();
    newer.set_nonblocking(true).unwrap();
    wait_for("the format of the other member", || {
        if let Ok((mut stream, _)) = newer.accept() {
            // The member may have closed the connection already.
            drop(stream.write_all(&[99]).and_then(|()| stream.read_to_end(&mut Vec::new())));
        }
        member.status().warnings.concat().contains("it uses the cluster format 99").then_some(())
    });
    member.stop().unwrap();
    // The format version follows the magic of the file.
    let path = dir.path().join("member");
    let file = std::fs::OpenOptions::new().write(true).open(path).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, &[99], 4).unwrap();
    let error = start(dir.path(), &all, &all[0]).unwrap_err();
    assert!(error.to_string().contains("has the cluster format 99"), "{error}");
}

#[test]
fn a_second_cluster_on_the_same_address_is_named() {
    let mut trio = Trio::new();
    let [leader, taken, _] = trio.roles();
    let own = [trio.addresses[taken].clone()];
    let error = start(&trio.dir.path().join("second"), &own, &own[0]).unwrap_err();
    assert!(error.to_string().contains("end other processes that listen there"), "{error}");
    trio.stop(taken);
    // The second cluster begins with a store while the first one is down. An empty one would give way.
    let store = trio.dir.path().join("store");
    slotcask::Options::new().log_size(8 << 20).open(&store).unwrap().close().unwrap();
    let others = [leader, 3 - leader - taken];
    others.into_iter().for_each(|at| trio.stop(at));
    let second = start(&store, &own, &own[0]).unwrap();
    second.wait_ready(PATIENCE).unwrap();
    others.into_iter().for_each(|at| trio.start(at));
    wait_for("a warning", || {
        let warnings = trio.member(leader).status().warnings.concat();
        warnings.contains("belongs to another cluster").then_some(())
    });
    settled(|| ask(trio.member(leader), "first")).unwrap();
    assert_eq!(settled(|| ask(&second, "first")).unwrap(), "1");
    // A founder of a third cluster lists an address of the first cluster.
    let list = [addresses(1).remove(0), trio.addresses[leader].clone()];
    let third = start(&trio.dir.path().join("third"), &list, &list[0]).unwrap();
    waits_with(&third, "give a second cluster addresses of its own");
}

#[test]
fn a_member_that_was_removed_while_it_was_down_says_so() {
    let mut trio = Trio::new();
    let [leader, gone, _] = trio.roles();
    settled(|| ask(trio.member(leader), "kept")).unwrap();
    let kept = trio.values("kept")[0];
    trio.stop(gone);
    let remove = Change::Remove { address: trio.addresses[gone].clone() };
    RUNTIME.block_on(trio.member(leader).change(remove)).unwrap();
    trio.start(gone);
    let error = trio.member(gone).wait_ready(PATIENCE).unwrap_err();
    assert!(error.to_string().contains("it was removed from its cluster"), "{error}");
    trio.stop(gone);
    let plain = trio.dir.path().join("plain");
    leave(trio.dir_of(gone), &plain).unwrap();
    assert_eq!(counter(&Store::open(plain).unwrap(), b"kept"), kept);
}

#[test]
fn two_founders_with_stores_found_no_cluster() {
    let (dir, all) = (tempfile::tempdir().unwrap(), addresses(2));
    let open = |at: usize| {
        let path = dir.path().join(at.to_string());
        let store = slotcask::Options::new().log_size(8 << 20).open(&path).unwrap();
        store.cask("counters").unwrap().put("kept", "7").unwrap();
        store.close().unwrap();
        Cluster::open(path, &options(&all, &all[at])).unwrap()
    };
    let members = [open(0), open(1)];
    let error = members[0].wait_ready(PATIENCE).unwrap_err();
    assert!(error.to_string().contains("each hold a store"), "{error}");
    assert_eq!(counter(&Store::open(dir.path().join("1/before-cluster")).unwrap(), b"kept"), 7);
}

#[test]
fn a_directory_keeps_its_address() {
    let (dir, all) = (tempfile::tempdir().unwrap(), addresses(2));
    start(dir.path(), &all[..1], &all[0]).unwrap().stop().unwrap();
    let error = start(dir.path(), &all[1..], &all[1]).unwrap_err();
    assert!(error.to_string().contains("belongs to the member at"), "{error}");
}
