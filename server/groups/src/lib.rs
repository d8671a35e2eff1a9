//! The ownership of Redis Cluster's hash slots among several Raft clusters, called **groups**.
//!
//! Each group keeps one [`State`] in its store, and changes it only by committing a [`Step`]. This crate has no threads,
//! clock or I/O: the server sends the steps, and a simulation loses, delays and repeats them.
//!
//! 1. A group serves a hash slot if its own [`Map`] names it. Entries about other groups are hints for `MOVED`.
//! 2. Only the owner's log gives a hash slot away, and with a higher epoch. Among hints, the higher epoch wins.
//! 3. A state belongs to one Raft cluster. A restore makes a new cluster, so the group serves nothing until a [`recovery`]
//!    has compared the epochs of all groups.
//! 4. A member that has started serves no hash slot until its [`Doubt`] is over.

#![forbid(unsafe_code)]

mod doubt;
pub mod hash_slot;
mod hash_slots;
mod map;
mod moves;
pub mod recovery;
mod refusal;
mod roster;
mod state;
mod step;
mod wire;

pub use doubt::Doubt;
pub use hash_slots::HashSlots;
pub use map::{GroupId, Map, Owner};
pub use moves::{Ended, Ending, Incoming, MoveId, Outgoing, Stage};
pub use refusal::Refusal;
pub use roster::{Group, Known, Node, Report, Standing};
pub use state::{Access, State, Use};
pub use step::{Context, Outcome, Step};
pub use wire::{Answer, Request, Row, Table};
