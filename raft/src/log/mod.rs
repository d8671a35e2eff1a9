//! The Raft log: many groups in one log of `slotcask-log`, in a directory of its own.
//!
//! Entries, votes, truncations, purges and commits are stored as records. The current state of each group is in memory
//! behind the log's lock, with 8 bytes for each entry and a cache of the newest payloads. Opening the log rebuilds this
//! state from the records (`replay`). Segments that no group needs are freed (`reclaim`).
//!
//! Lock order: the upkeep lock, then the locks of the log, then those of the callbacks and of the threads' wakeups
//! (`Bell`).

mod cache;
mod config;
mod core;
pub(crate) mod directory;
mod dump;
mod flushes;
mod group;
mod index;
mod inspect;
mod open;
mod read;
mod reclaim;
mod replay;
mod stat;
mod worker;
mod write;

pub use config::RaftLogConfig;
pub use core::{Group, RaftLog};
pub use dump::{Dump, DumpedGroup};
pub use flushes::Callback;
pub use group::LogState;
pub use inspect::{Finding, inspect};
pub use stat::{Accesses, Stat};
#[cfg(feature = "openraft")]
pub(crate) use write::size_of_entry;
pub use write::{ENTRY_LEN_MAX, Written};
