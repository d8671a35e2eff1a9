//! Slot tables: a model, concurrent readers, loading, and limits on memory.

mod common;
mod loading;
mod model;
mod promised_memory;
mod stress;
