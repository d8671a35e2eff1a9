//! Log and state machine behind openraft's storage traits. This module changes with each openraft release.

mod log_store;
mod machine;
mod members;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod sim;
mod types;

pub use log_store::LogStore;
pub use machine::{Machine, SnapshotBody, SnapshotMaker};
pub(crate) use machine::{members_of, off_thread};
#[cfg(feature = "cluster")]
pub(crate) use members::sole_member;
pub use types::{Answer, Proposal, TypeConfig};
pub(crate) use types::{entry_from, entry_of, id_from, id_of, vote_from, vote_of};
