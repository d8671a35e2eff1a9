//! Copies of a store: followers and backups. Both first apply the source's live records, then its log in order.
//!
//! A copy has the same sequences and epochs as its source, but assigns its own slots. Its records, including catalogue
//! changes, take the normal write path (`slotcask_shard`). A flag in the superblock marks a copy; only its follower may
//! write to it.

mod apply;
mod backup;
#[cfg(feature = "replication")]
mod complete;
mod epochs;
#[cfg(feature = "replication")]
mod extra;
#[cfg(feature = "replication")]
mod holds;
mod image;
#[cfg(any(feature = "archive", feature = "replication"))]
mod known;
#[cfg(feature = "replication")]
mod marks;
#[cfg(feature = "replication")]
mod place;
#[cfg(feature = "replication")]
mod sending;
#[cfg(feature = "replication")]
mod source;
mod steps;
#[cfg(feature = "replication")]
mod target;
#[cfg(feature = "replication")]
mod time;
#[cfg(feature = "replication")]
mod unfinished;
#[cfg(feature = "replication")]
mod waves;

pub(crate) use apply::Sequences;
pub use backup::BackupReport;
pub(crate) use backup::begin_copy;
#[cfg(feature = "replication")]
use backup::give_away;
#[cfg(feature = "replication")]
pub use source::ReplicaReader;
#[cfg(feature = "replication")]
pub use steps::{Backup, BackupPart};
#[cfg(feature = "replication")]
pub(crate) use target::follower_of;
#[cfg(feature = "replication")]
pub use target::{CopyOutcome, ReplicaWriter};
