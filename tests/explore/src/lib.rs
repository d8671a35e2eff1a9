//! Exploration of slotcask by simulated power loss, media faults, failing calls, kills and planted bugs.
//! See `docs/internals/TESTING.md`.

#![forbid(unsafe_code)]

pub mod archives;
pub mod beside;
pub mod catalogue;
pub mod contents;
pub mod copies;
pub mod crash;
pub mod cuts;
pub mod damage;
pub mod encrypted;
pub mod interleave;
pub mod io_error;
pub mod kill;
pub mod killed;
pub mod lengths;
pub mod life;
pub mod manifest;
pub mod model;
pub mod mutants;
pub mod op;
pub mod pairs;
pub mod race;
pub mod reader;
pub mod replicate;
pub mod resurrect;
pub mod script;
pub mod suite;
pub mod tables;
pub mod verdict;
pub mod waves;

pub use slotcask_testing::random;
