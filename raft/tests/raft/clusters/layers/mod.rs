//! Indexes, queues, migrations, renames and futures on a cluster.

mod failures;
#[path = "../../../../../tests/common/layers/mod.rs"]
mod shared;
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

fn plain(error: db::Error) -> slotcask::Error {
    error.into()
}
