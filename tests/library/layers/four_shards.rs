//! The generic tests of indexes, queues, migrations and futures expect the same on four shards.

#[path = "shared/mod.rs"]
#[expect(clippy::duplicate_mod, reason = "the same tests run on another store")]
#[expect(dead_code, reason = "other tests use the helpers of the first instance")]
mod shared;

use super::{db, plain, reopen, snapshots};

fn open() -> (db::Store, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    (db::Options::new().shards(4).log_size(64 << 20).open(dir.path().join("store")).unwrap(), dir)
}
