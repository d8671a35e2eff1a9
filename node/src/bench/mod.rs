//! Benchmarks a machine and a directory.

mod directory;
mod keys;
mod phase;
mod report;
mod run;

pub use run::run;
