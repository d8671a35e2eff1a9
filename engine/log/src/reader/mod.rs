//! Reads the durable records of a shard from any position while the log is being written.
//!
//! A [`Cursor`] holds the next sequence to read. [`crate::ShardLog::read_run`] returns the records
//! from there as a [`Run`]: whole, durable batches of one epoch. The newest flushes are read from
//! memory ([`recent`]), older ones from segments. The [`sequence_map`] maps sequences to segments.
//! It also hides the duplicates that a restart creates when it rewrites the last records of the
//! previous segment.
//!
//! Lock order: the locks of the sequence map, the recent flushes and the holds come last. None of
//! them is held during I/O.
//!
//! A segment may be reused while it is being read. Its checksums then fail, and the reader looks up
//! its sequence again. If no segment has the sequence any more, the reader gets `Gone` with the
//! oldest available sequence.

mod batches;
mod closed;
mod cursor;
mod holds;
mod hooks;
mod live;
mod position;
mod recent;
mod sequence_map;
mod source;
mod window;

pub use closed::ClosedLog;
pub use cursor::{Cursor, Gone, Run};
pub use holds::Hold;
pub use position::{Position, Standing};

pub(crate) use holds::Holds;
pub(crate) use hooks::Hooks;
pub(crate) use recent::Recent;
pub(crate) use sequence_map::SequenceMap;
pub(crate) use source::Source;
