//! An embedded key-value store: sorted maps in memory or on disk, spread over shards, each with its own log.
//!
//! ```
//! use slotcask::Store;
//!
//! # let directory = tempfile::tempdir().unwrap();
//! # let path = directory.path().join("accounts");
//! let store = Store::open(path)?; // a directory, created if missing
//! let ages = store.map::<String, u32>("ages")?; // also created if missing
//! ages.put("ann", &41)?; // durable when this returns
//! assert_eq!(ages.get("ann")?, Some(41));
//! store.close()?;
//! # Ok::<(), slotcask::Error>(())
//! ```
//!
//! Choose one of four calls. Their maps share the methods of [`Map`], such as `get`, `put`, `update`, `remove`, `range`
//! and `watch`. The [`guide`] lists them, with the few differences.
//!
//! | the keys | without indexes | with indexes, to find rows by their fields |
//! | --- | --- | --- |
//! | fit in memory | [`Store::map`] | [`Store::indexed_map`] |
//! | do not fit | [`Store::large_map`] | [`Store::indexed_large_map`] |
//!
//! `map` gives rows fixed slots if key and value have a constant size of at most 64 bytes together. These rows stay in
//! memory, are read without a lock, and are never compacted. For a struct, use [`Plain`]: add the crate `zerocopy` 0.8
//! with its feature `derive`, and derive `FromBytes`, `IntoBytes` and `Immutable` on a `#[repr(C)]` type.
//!
//! | you want | begin with |
//! | --- | --- |
//! | atomic writes to several keys | [`Store::transact`], [`Store::batch`] |
//! | jobs for workers | [`Store::queue`] |
//! | to change a map's rows, types or kind | [`Store::migrate`], [`Store::migrate_rows`], [`Store::rename_table`] |
//! | to choose sizes, memory, durability | [`Options`], [`WriteOptions`] |
//! | notifications of changes | `map.watch()`, a [`MapWatch`] |
//! | keys that expire with their owner's lease, locks | [`Leases`], [`Lock`] |
//! | a live copy on another machine | [`Leader`], [`Options::leader_addr`], and the page on [`followers`] |
//! | to know whether the store needs attention | [`Store::health`] |
//! | a backup, a check, a repair | [`Store::backup`], [`tools`] |
//! | to restore any second, from a directory or S3 | the module `archive`, behind the feature of that name |
//! | raw bytes, or rows without an order | [`Store::cask`], [`Store::fixed_map`], [`Store::table_or_create`], [`Store::large`] |

// The layers, from the bottom up. A module imports only from its own layer and from lower ones.
// `tests/library/calls/layer_rule.rs` checks this list, and names the exceptions.
//
// 1. Settings and checks: `options`, `expiry`, `stats`, `health`, `error_fuse`, `reentry`, `guard`, `pool`.
// 2. The open store: `store`, `encryption`, `ticket`, `snapshot`, and the writes of all tables, `write` and `conditional`.
// 3. Tables of bytes: `table`, `cask`, `large`, `either`, `view`, `reads`, `ordered`, `live`, `watch`, `observe`, and their common methods, `api`.
// 4. Atomic writes: `batch`, `transact`.
// 5. Typed tables and leases: `map`, `fixed_map`, `lease`.
// 6. Shared with clusters: `backing`, and on it `index`, `queue`, `migrate`, `lock`.
// 7. Work on whole stores: `copy`, `leader`, `follower`, `changes`, `driven`, `tools`, `archive`.

#![forbid(unsafe_code)]

mod api;
#[cfg(feature = "archive")]
pub mod archive;
#[doc(hidden)]
pub mod backing;
mod batch;
mod cask;
#[doc(hidden)]
pub mod changes;
mod conditional;
mod copy;
#[doc(hidden)]
pub mod driven;
mod either;
mod encryption;
mod error_fuse;
mod expiry;
mod fixed_map;
#[cfg(feature = "replication")]
mod follower;
mod guard;
mod health;
mod index;
mod large;
#[cfg(feature = "replication")]
mod leader;
mod lease;
mod live;
mod lock;
mod map;
mod migrate;
#[doc(hidden)]
pub mod observe;
mod options;
mod ordered;
mod pool;
mod queue;
mod reads;
mod reentry;
mod snapshot;
mod stats;
mod store;
mod table;
mod ticket;
pub mod tools;
mod transact;
mod view;
pub mod watch;
mod write;

pub use batch::{Batch, BatchTable};
pub use cask::{CaskIter, CaskOptions, CaskTable, Compression, KeyPages};
pub use copy::BackupReport;
pub use either::MapTable;
pub use expiry::Expiry;
pub use fixed_map::{FixedKey, FixedMap, FixedMapIter, FixedValue, MapRange};
#[cfg(feature = "replication")]
pub use follower::{
    CopyProgress, Follower, FollowerOptions, FollowerShard, FollowerState, FollowerStatus,
    LeaderAnswer, PromotionLoss, aside,
};
pub use health::{Health, Problem, Verdict};
pub use index::{AnyIndex, By, Found, Index, IndexedMap, IndexedTable};
pub use large::{LargeOptions, LargeRange, LargeStats, LargeTable, LargeView, Loader};
#[cfg(feature = "replication")]
pub use leader::{
    FollowerId, FollowerProgress, ImageProgress, Leader, LeaderOptions, Replicated, Secret,
    SecretError, SyncLevel,
};
pub use lease::{LeasedKey, Leases};
pub use lock::{Held, Lock};
pub use map::{Changes, LargeChanges, LargeMap, LargeMapView, Map, MapTableView, MapView};
pub use queue::{DeadLetter, Job, Queue, Retry};
#[doc(hidden)]
pub use {index::recode_index_list, map::MapWatcher};
/// Leader, follower and backup without threads and connections, for simulations.
#[cfg(feature = "replication")]
#[doc(hidden)]
pub mod parts {
    pub use crate::copy::{Backup, BackupPart, CopyOutcome, ReplicaReader, ReplicaWriter};
    pub use crate::follower::CopyDir;
}
pub use options::{
    ADDRESS_SPACE_DEFAULT, Durability, LOCK_TIMEOUT_DEFAULT, Options, SCRUB_RATE_DEFAULT,
    SLOT_COUNT_MAX_DEFAULT, SNAPSHOT_SIZE_DEFAULT, TableOptions, VALUE_CACHE_DEFAULT, WriteOptions,
};
pub use ordered::{Keys, OrderedTable, Page, Range};
#[doc(inline)]
pub use slotcask_cask::{CacheLimits, Eviction};
#[cfg(feature = "encryption")]
#[doc(inline)]
pub use slotcask_crypt::{EncryptionKeys, InvalidKeys};
#[doc(inline)]
pub use slotcask_directory::LOG_SIZE_DEFAULT;
pub use slotcask_format::history::{Epoch, EpochKind, History};
pub use slotcask_format::schema::{Placement, TableKind};
pub use slotcask_format::{LeaseId, StoreId};
pub use slotcask_lease::{FencingToken, Lease};
#[doc(inline)]
pub use slotcask_shard::TableInfo;
pub use slotcask_shard::{
    Error, RecoveryReport, Result, ScrubReport, ShardRecovery, ShardStats, SnapshotStats,
};
#[cfg(feature = "serde")]
#[doc(inline)]
pub use slotcask_typed::Serde;
#[doc(inline)]
pub use slotcask_typed::{
    AsKey, AsValue, Key, KeyPrefix, KeyRange, Keys as MapKeys, MapChange, MapWatch, OwnKey, Pairs,
    Place, Plain, PlainKey, Removed, TransactTable, Value,
};
pub use snapshot::Snapshot;
pub use stats::Stats;
pub use store::Store;
pub use table::{Iter, Table};
pub use ticket::Ticket;
pub use transact::Transaction;
pub use view::TableView;
/// The crate with the traits that the types of [`FixedMap`] and [`Plain`] implement.
pub use zerocopy;
#[doc(hidden)]
pub use {
    batch::Savepoint,
    slotcask_cask::{CachedRecord, Excerpt},
    slotcask_shard::{at_one_time, without_disk_waits},
};

/// Runs the examples of the front page as tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct FrontPage;

/// Runs the examples of the manual as tests. Each page has its own item, so that a failure names its file and line.
#[cfg(doctest)]
mod manual {
    #[doc = include_str!("../docs/library/ASYNC.md")]
    struct Async;
    #[doc = include_str!("../docs/library/CACHE.md")]
    struct Cache;
    #[doc = include_str!("../docs/library/COORDINATION.md")]
    struct Coordination;
    #[doc = include_str!("../docs/library/INDEXES.md")]
    struct Indexes;
    #[doc = include_str!("../docs/library/LARGE.md")]
    struct Large;
    #[doc = include_str!("../docs/library/LEASES.md")]
    struct Leases;
    #[cfg(feature = "serde")]
    #[doc = include_str!("../docs/library/MIGRATIONS.md")]
    struct Migrations;
    #[doc = include_str!("../docs/library/QUEUES.md")]
    struct Queues;
    #[cfg(feature = "serde")]
    #[doc = include_str!("../docs/library/SERDE.md")]
    struct Serde;
    #[doc = include_str!("../docs/library/TABLES.md")]
    struct Tables;
}

#[cfg(any(doc, doctest))]
// Markdown uses the first definition of a link. These definitions replace the links of the page, which are relative to
// `docs/`.
#[doc = "[async]: crate::Store::run_async"]
#[doc = "[indexes]: crate::Store::indexed_map"]
#[doc = "[large]: crate::Store::large_map"]
#[doc = "[migrations]: crate::Store::migrate"]
#[doc = "[queues]: crate::Store::queue"]
#[doc = "[followers]: crate::followers"]
#[doc = "[leases]: crate::Leases"]
#[doc = "[serde]: crate::Value"]
#[doc = "[tables]: crate::CaskTable"]
#[doc = "[watches]: crate::MapWatch"]
#[doc = "[backup]: crate::Store::backup"]
#[doc = "[crash]: crate::Durability"]
#[doc = "[error]: crate::Error"]
#[doc = "[salvage]: crate::tools::salvage"]
#[doc = "[segment]: crate::Options::log_size"]
#[doc = "[sizes]: crate::Options\n\n"]
#[doc = include_str!("../docs/library/GUIDE.md")]
pub mod guide {}

#[cfg(all(any(doc, doctest), feature = "replication"))]
#[doc = "[replication]: crate::LeaderOptions::sync_replicas"]
#[doc = "[failover]: crate::aside\n\n"]
#[doc = include_str!("../docs/library/FOLLOWERS.md")]
pub mod followers {}

const fn assert_send_sync<T: Send + Sync>() {}
const _: () = {
    assert_send_sync::<Store>();
    assert_send_sync::<Table>();
    assert_send_sync::<CaskTable>();
    assert_send_sync::<LargeTable>();
    assert_send_sync::<LargeRange>();
    assert_send_sync::<FixedMap<u64, u64>>();
    assert_send_sync::<Map<u64, String>>();
    assert_send_sync::<Snapshot>();
    assert_send_sync::<Ticket>();
    assert_send_sync::<Error>();
};
