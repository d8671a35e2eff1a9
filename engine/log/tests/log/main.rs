//! The log: recovery, readers, history and space.

mod common;
mod history;
mod reader;
mod recovery_document;
mod recovery_rows;
mod rest;
mod skipped;
mod space;
