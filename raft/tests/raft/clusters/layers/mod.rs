//! Indexes, queues, migrations, renames and futures on a cluster.

mod dropped;
mod failures;
#[path = "../../../../../tests/library/layers/shared/mod.rs"]
mod shared;
#[path = "../../../../../tests/library/layers/shared/values.rs"]
mod shared_values;
mod tables;

use super::trio::{PATIENCE, options, sole as open};
use slotcask_raft::as_store as db;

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
