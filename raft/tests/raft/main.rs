//! The Raft log, its state machines, and clusters.

#[path = "../common/mod.rs"]
mod common;

#[cfg(feature = "cluster")]
mod clusters;
mod crash;
mod document;
#[cfg(feature = "openraft")]
mod example_program;
#[cfg(feature = "cluster")]
mod example_web;
mod faults;
mod machine;
#[cfg(feature = "openraft")]
mod members;
mod mutants;
mod notes;
#[cfg(feature = "openraft")]
mod openraft_suite;
mod refusals;
#[cfg(feature = "cluster")]
mod simulation;
mod space;

use slotcask_testing::{alone, planted};
