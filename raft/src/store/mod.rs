//! Slotcask stores as state machines, each with a row for the last applied entry. [`StoreMachine`] runs commands on every
//! member; [`TableMachine`] applies the writes of commands that the leader has run.

mod command;
mod digest;
mod directory;
#[cfg(feature = "cluster")]
mod lineage;
mod live;
mod machine;
mod progress;
pub(crate) mod row;
mod tables;
mod writes;

#[cfg(feature = "cluster")]
pub(crate) use directory::{current_dir, first_dir, has_stores, select_first};
#[cfg(feature = "cluster")]
pub(crate) use lineage::{former_members, is_restored, mark_restored, retire_members};
#[cfg(feature = "cluster")]
pub(crate) use row::{forget_entries, has_entries};

pub use command::{
    Command, Expected, KEY_LEN_MAX, Operation, Payload, Query, Reply, VALUE_LEN_MAX,
};
pub use digest::Digest;
pub use machine::StoreMachine;
#[cfg(feature = "archive")]
pub(crate) use tables::Replayed;
pub use tables::TableMachine;
pub use writes::{Head, Stamp, Write, WriteSet, Writes};
