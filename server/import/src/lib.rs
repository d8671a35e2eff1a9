//! Copies the keys of Redis or Valkey to a server of slotcask, as a client of both.
//!
//! Every source first becomes a dump in a local file (`download`). That file is verified (`check`) before its first key is
//! written (`load`). To follow a server, a thread stores its later commands on disk (`feed`), and the caller's thread
//! translates (`replay`) and sends them (`follow`). [`export`] fetches a dump from a server of slotcask, and [`copy`]
//! adds the keys of a dump to one that is in use.

#![forbid(unsafe_code)]

mod check;
mod connection;
mod copy;
mod download;
mod error;
mod export;
mod feed;
mod follow;
mod import;
mod limits;
mod load;
mod progress;
pub mod replay;
mod target;
#[cfg(test)]
mod tests;

pub use check::{Contents, Dump, verify};
pub use connection::{ANSWER_WITHIN, Connect, Connection, Wire};
pub use copy::{Copied, CopyOptions, copy};
pub use download::spool;
pub use error::{Error, Side};
pub use export::{export, save};
pub use import::{Existing, Imported, Source, import};
pub use progress::{Progress, Stage};
pub use slotcask_resp::client::Reply;
