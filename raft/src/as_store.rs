//! The names of the library `slotcask`, with a cluster in place of the store. To move a program to a cluster, import from
//! here, and change the call that opens it:
//!
//! ```
//! use slotcask_raft::as_store::{ClusterOptions, Map, Result, Secret, Store}; // was: use slotcask::{Map, Result, Store};
//!
//! fn count(store: &Store, visits: &Map<String, u64>) -> Result<()> {
//!     store.transact(|tx| tx.put(visits, "home", &(tx.get(visits, "home")?.unwrap_or(0) + 1)))
//! }
//!
//! # let dir = tempfile::tempdir().unwrap();
//! # let (path, addresses) = (dir.path(), ["127.0.0.1:0"]);
//! let secret = Secret::new(b"a secret that the members share").expect("long enough");
//! let store = Store::open(path, &ClusterOptions::new(addresses, secret))?; // was: Store::open(path)?
//! store.wait_ready(std::time::Duration::from_secs(60))?;
//! count(&store, &store.map("visits")?)?;
//! # Ok::<(), slotcask_raft::Error>(())
//! ```

pub use crate::cluster::{
    Batch, Cluster as Store, ClusterOptions, Held, IndexedMap, Job, Leases, Lock, Map, MapView,
    Queue, Snapshot, Transaction, watch,
};
pub use crate::error::{Error, Result};
#[doc(no_inline)]
pub use slotcask::*;

/// The changes of a cluster's map; see [`slotcask::Changes`].
pub type Changes<K, V> = slotcask_typed::Changes<K, V, crate::cluster::ClusterTable>;
