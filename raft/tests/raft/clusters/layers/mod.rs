//! Indexes, queues, migrations, renames and futures on a cluster.

mod dropped;
mod failures;
#[path = "../../../../../tests/library/layers/shared/mod.rs"]
mod shared;
#[path = "../../../../../tests/library/layers/shared/values.rs"]
mod shared_values;
mod tables;

use super::trio::{PATIENCE, addresses, options};
use slotcask_raft::as_store as db;

/// A cluster of one member.
fn open() -> (db::Store, tempfile::TempDir) {
    let (dir, own) = (tempfile::tempdir().unwrap(), addresses(1));
    let member = db::Store::open(dir.path(), &options(&own, &own[0])).unwrap();
    member.wait_ready(PATIENCE).unwrap();
    (member, dir)
}

fn reopen(member: &db::Store, dir: &std::path::Path) -> db::Store {
    let own = [member.status().members.remove(0).address];
    member.close().unwrap();
    let member = db::Store::open(dir, &options(&own, &own[0])).unwrap();
    member.wait_ready(PATIENCE).unwrap();
    member
}

fn snapshots(member: &db::Store) -> usize {
    member.store().stats().unwrap().snapshots.count
}

fn plain(error: db::Error) -> slotcask::Error {
    error.into()
}
