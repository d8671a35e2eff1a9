//! The replication protocol: its frames, its sessions, and a simulated network.

#[path = "../samples/mod.rs"]
mod samples;

mod bad_input;
mod common;
mod decisions;
mod features;
mod following;
mod golden;
mod secret;
mod simulation;
mod streams;
