//! Indexes, queues, migrations, renames and futures on a store.

#[cfg(feature = "replication")]
mod copies;
mod dropped;
mod edges;
mod fixed_maps;
mod four_shards;
mod many_keys;
mod migrations;
mod model;
mod planted;
mod renames;
mod roll_backs;
mod shared;
#[cfg(feature = "serde")]
#[path = "shared/values.rs"]
mod shared_values;
mod unique_lookups;
#[cfg(feature = "serde")]
mod values;
mod vocabulary;
mod wake_ups;
mod workers;

#[cfg(feature = "replication")]
pub use shared::futures::run;
pub use shared::until;

use slotcask as db;

fn open() -> (db::Store, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    (db::Options::new().log_size(16 << 20).open(dir.path().join("store")).unwrap(), dir)
}

fn reopen(store: &db::Store, dir: &std::path::Path) -> db::Store {
    store.close().and_then(|()| db::Store::open(dir.join("store"))).unwrap()
}

fn snapshots(store: &db::Store) -> usize {
    store.stats().unwrap().snapshots.count
}

const fn plain(error: db::Error) -> db::Error {
    error
}
