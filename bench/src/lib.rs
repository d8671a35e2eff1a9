//! Benchmarks of slotcask, and comparisons with its peers. `bench/README.md` explains each row.
//!
//! `engine.rs` contains the trait for engines, `rows.rs` the table of measurements, and `bars.rs` the rows of the
//! report. Tests run the rows only with small sizes, and assert nothing about times; the report judges those.

#![forbid(unsafe_code)]

mod args;
pub mod bars;
pub mod child;
pub mod compare;
pub mod costs;
mod earlier;
pub mod engine;
pub mod engines;
mod headline;
pub mod jobs;
pub mod large;
pub mod machine;
pub mod measure;
mod ratio;
pub mod raw;
mod report;
pub mod rows;
pub mod soak;
pub mod typed;
pub mod users;
mod values;
pub mod workload;

pub use engine::{Engine, Failure, Outcome, Setup};
