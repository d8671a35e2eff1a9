//! Copies the keys of Redis or Valkey to a server of slotcask, as a client of both.
//!
//! Every source first becomes local files (`download`, `parts`): a dump, and the logs of an append-only directory (`aof`).
//! They are verified (`check`), and other imports ruled out (`claim`), before the first key is written (`load`).
//! To follow a server, a thread stores its later commands on disk (`feed`), and the caller's thread reads them (`follow`).
//! The `sieve` decides about each key and command, `replay` translates, and `run` carries the decisions out.
//!
//! [`export`] fetches a dump from a server of slotcask, and [`copy`]
//! adds the keys of a dump to one that is in use.

#![forbid(unsafe_code)]

mod access;
pub mod aof;
mod check;
mod claim;
mod connection;
mod copy;
mod download;
mod error;
mod expiry;
mod export;
mod feed;
mod fields;
mod follow;
mod import;
mod limits;
mod load;
mod marks;
mod options;
mod parts;
mod progress;
pub mod replay;
mod run;
mod sieve;
mod slots;
mod target;
#[cfg(test)]
mod tests;

pub use check::{Contents, Dump, verify};
pub use connection::{ANSWER_WITHIN, Connect, Connection, Wire};
pub use copy::{Copied, CopyOptions, copy};
pub use download::spool;
pub use error::{Error, ImportError, OTHER_GROUP, Side, is_outage};
pub use export::{export, export_in, save};
pub use import::{Existing, Imported, Origin, Source, import, import_with};
pub use options::{ImportOptions, NameFilter, Report, Unsupported};
pub use progress::{Progress, Stage};
pub use slotcask_resp::client::Reply;
pub use slots::Share;
