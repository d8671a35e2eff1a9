//! Slot tables: a model, concurrent readers, loading, and limits on memory.

#[path = "../../../../tests/common/alone.rs"]
mod alone;

mod common;
mod loading;
mod model;
mod promised_memory;
mod stress;
