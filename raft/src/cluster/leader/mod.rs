//! The leader's part of a write: it queues the requests of all members, runs them in batches, and proposes their writes.

pub(crate) mod application;
pub(crate) mod batch;
pub(crate) mod evaluator;
pub(crate) mod job;
pub(crate) mod lessor;
pub(crate) mod overlay;
mod pipeline;
mod queue;
pub(crate) mod tables;
pub(crate) mod uncommitted;
