//! Writes the golden frames, their dumps, and the rendered parts of `docs/internals/PROTOCOL.md`:
//! `cargo run -p slotcask-replication --example protocol`.
//!
//! It rewrites only files that differ, and prints their names. The bytes of a released version must never change: add a
//! version instead.

#[path = "../tests/samples/mod.rs"]
mod samples;

fn main() {
    samples::page::goldens().write();
}
