//! Leases run out while a leader refuses requests.

use super::trio::{PATIENCE, RUNTIME, addresses, options, settled, wait_for};
use slotcask::WriteOptions;
use slotcask_io::{Env, OsOptions};
use slotcask_raft::{Cluster, Error};
use std::assert_matches;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

#[test]
fn refused_writes_keep_no_lease_alive() {
    let (dir, own) = (tempfile::tempdir().unwrap(), addresses(1));
    let start = |reserve| {
        let options = options(&own, &own[0]).disk_reserve(reserve);
        let member = Cluster::open(dir.path().join("member"), &options).unwrap();
        member.wait_ready(PATIENCE).unwrap();
        member
    };
    let member = start(0);
    let hosts = settled(|| member.cask("hosts")).unwrap();
    let long = member.leases().grant(HOUR).unwrap();
    wait_for("a key with a lease", || {
        let short = member.leases().grant(Duration::from_millis(500)).unwrap();
        hosts.put_with("one", "up", &WriteOptions::new().lease(short)).ok()
    });
    member.stop().unwrap();
    drop((hosts, member));

    let member = start(2 * Env::system(OsOptions::default()).disk.free_bytes(dir.path()).unwrap());
    let hosts = member.store().open_cask("hosts").unwrap();
    let write = || {
        assert_matches!(settled(|| member.leases().grant(HOUR)).unwrap_err(), Error::DiskLow);
        hosts.get("one").unwrap().is_none().then_some(())
    };
    wait_for("the end of the short lease", write);
    let leases = settled(|| member.leases().list()).unwrap();
    let long_ones = leases.iter().filter(|lease| lease.ttl == HOUR).map(|lease| lease.id);
    assert_eq!(long_ones.collect::<Vec<_>>(), [long]);
}

#[test]
fn unanswered_requests_keep_no_lease_alive() {
    let (dir, own) = (tempfile::tempdir().unwrap(), addresses(1));
    let member = Cluster::open(dir.path(), &options(&own, &own[0])).unwrap();
    member.wait_ready(PATIENCE).unwrap();
    let hosts = settled(|| member.cask("hosts")).unwrap();
    wait_for("a key with a lease", || {
        let lease = member.leases().grant(Duration::from_secs(2)).unwrap();
        hosts.put_with("one", "up", &WriteOptions::new().lease(lease)).ok()
    });
    wait_for("the end of the lease", || {
        // This member has no application, so it repeats the request until it gives up.
        assert_matches!(RUNTIME.block_on(member.run("request")), Err(Error::NotLeader { .. }));
        settled(|| hosts.get("one")).unwrap().is_none().then_some(())
    });
}
