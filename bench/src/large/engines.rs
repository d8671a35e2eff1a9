//! The engines of the group `large`.

#[cfg(feature = "peers")]
mod fjall;
#[cfg(feature = "peers")]
mod lmdb;
#[cfg(feature = "peers")]
mod redb;
#[cfg(feature = "rocksdb")]
mod rocksdb;
mod slotcask;

use super::child::{Done, Task};
use super::engine::LargeEngine;
use super::phases;
use crate::engine::Outcome;

/// An engine without its type.
#[derive(Debug, Clone, Copy)]
pub struct Entry {
    /// See [`LargeEngine::NAME`].
    pub name: &'static str,
    /// See [`LargeEngine::LOADS_RANDOMLY`].
    pub loads_randomly: bool,
    /// Does the work of a child process.
    pub perform: fn(&Task) -> Outcome<Done>,
}

impl Entry {
    /// The entry of an engine.
    #[must_use]
    pub const fn of<E: LargeEngine>() -> Self {
        Self { name: E::NAME, loads_randomly: E::LOADS_RANDOMLY, perform: phases::perform::<E> }
    }
}

/// The engines that are built in, in the order of the run.
pub const ENGINES: &[Entry] = &[
    Entry::of::<slotcask::Slotcask>(),
    #[cfg(feature = "peers")]
    Entry::of::<fjall::Fjall>(),
    #[cfg(feature = "rocksdb")]
    Entry::of::<rocksdb::RocksDb>(),
    #[cfg(feature = "peers")]
    Entry::of::<lmdb::Lmdb>(),
    #[cfg(feature = "peers")]
    Entry::of::<redb::Redb>(),
];
