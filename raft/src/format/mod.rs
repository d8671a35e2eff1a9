//! Formats of the Raft log, on top of those of `slotcask-format`. `docs/internals/FORMAT.md` has the tables.
//!
//! Each record is a put: its table is the group, its key a [`CommandHeader`].

mod command;
mod identity;
mod state;

pub use command::{Command, CommandHeader, Kind};
pub use identity::{IDENTITY_FILE, IDENTITY_FILE_SIZE, Identity};
pub use state::{StateBody, decode_state, encode_state};

/// All layouts, in the order of `docs/internals/FORMAT.md`.
#[must_use]
pub fn tables() -> Vec<slotcask_format::layout::Layout> {
    vec![Identity::LAYOUT, CommandHeader::LAYOUT, StateBody::LAYOUT]
}
