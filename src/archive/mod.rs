//! A continuous archive in a directory or in S3, and restores to any moment. Needs the cargo feature `archive`, or `s3`.
//!
//! An [`Archiver`] uploads a base of the store, and then its log once a second. Writers never wait for it. An
//! [`Archive`] reads what was uploaded, on any machine.
//!
//! ```
//! use slotcask::archive::{Archive, ArchiveOptions, Archiver, RestoreOptions};
//! use slotcask::{Options, Store};
//! use std::time::Duration;
//! # let directory = tempfile::tempdir()?;
//! # let [path, url, new] = ["db", "archive", "new"].map(|name| directory.path().join(name));
//! let minute = Duration::from_secs(60);
//!
//! // With `history_time`, the archive continues without a gap after a crash.
//! let store = Options::new().history_time(minute).open(&path)?;
//! let options = ArchiveOptions::new(&url); // a directory, or "s3://bucket/prefix"
//! let archiver = Archiver::start(&store, &options)?;
//! store.end_history_time(); // the archiver keeps its own log from here on
//!
//! store.map::<u64, String>("names")?.put(&1, "Ann")?;
//! let before = archiver.flush(minute)?;
//! store.drop_table("names")?; // the mistake
//! archiver.stop(minute)?;
//!
//! Archive::open(&options)?.restore(&new, &RestoreOptions::new().at(before))?;
//! let names = Store::open(&new)?.map::<u64, String>("names")?;
//! assert_eq!(names.get(&1)?.as_deref(), Some("Ann"));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! A restore to a time has every write that was durable by then, and none that began later.

mod archiver;
mod base;
mod changes;
mod dating;
mod options;
mod place;
mod reading;
mod replay;
mod restore;
mod source;
mod standing;
mod succession;
mod watched;

pub use archiver::Archiver;
pub use changes::{Change, ChangeKind};
pub use options::{ArchiveOptions, RestoreOptions};
pub use reading::Archive;
pub use restore::RestoreReport;
#[doc(inline)]
pub use slotcask_archive::writer::{Phase, Status};
#[doc(inline)]
pub use slotcask_archive::{
    BaseInfo, Error, InvalidTime, KeyNeed, KeyUse, Kind, LineId, LineInfo, Listing, NodeId,
    PruneOptions, Pruned, Result, Span, Time, Verification,
};

/// The parts for clusters and for simulations.
#[doc(hidden)]
pub mod parts {
    pub use super::base::StoreBase;
    pub use super::reading::Entries;
    pub use super::restore::{Replay, STAGED};
    pub use super::source::writer_of;
    pub use super::succession::{BEGINS_EMPTY, Report, Successor};
    pub use slotcask_archive::*;
}
