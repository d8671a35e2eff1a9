//! Writes the golden files, their dumps, and the rendered parts of `docs/internals/FORMAT.md`:
//! `cargo run -p slotcask-format --example golden`.
//!
//! The program rewrites only the files that differ, and prints their names. Never change the bytes
//! of a released version: add a new version instead.

#[path = "../tests/samples/mod.rs"]
mod samples;

fn main() {
    samples::page::goldens().write();
}
