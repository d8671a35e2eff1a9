//! Raw loops that do only the unavoidable work of an engine, to show the limits of the machine.

pub mod arena;
pub mod disk;
pub mod group_commit;
pub mod log;
