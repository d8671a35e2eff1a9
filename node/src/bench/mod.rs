//! Benchmarks a machine and a directory.

mod args;
mod curve;
mod directory;
mod keys;
mod phase;
mod report;
mod run;

pub use args::BenchArgs;
pub use run::run;
