//! The group `large`: one table that is larger than memory, one engine at a time, each phase in a child process.

pub mod args;
pub mod child;
pub mod limit;
pub mod phases;
pub(crate) mod plan;
pub mod workload;
