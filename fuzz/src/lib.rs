//! Fuzz targets for all decoders of slotcask, and a seeded smoke run of them. `.ci/fuzz` runs the same targets under
//! libFuzzer, with coverage feedback.
//!
//! A target decodes arbitrary bytes. It asserts the properties of all accepted inputs: encoding them again gives the
//! same bytes, sizes are bounded by the input, and nothing panics. Both fuzzers mutate seeds, and then usually
//! repair their checksums. Otherwise nearly all inputs would fail at a checksum, and the code behind it would not run.
//!
//! Canaries are targets with a planted panic, which only a mutated input with repaired checksums reaches. The smoke run
//! must find all of them.
//!
//! To add a target, write `run`, `seeds` and, for formats with checksums, `reseal`; then add an entry to [`TARGETS`].
//! Inputs that once failed are kept in `found/`, in a folder with the name of their target.

#![forbid(unsafe_code)]

mod canary;
mod lines;
mod mutate;
mod packed;
mod panics;
mod place;
mod run;
mod target;
pub mod targets;

pub use canary::CANARIES;
pub use run::{Failure, replay, smoke};
pub use target::{Outcome, TARGETS, Target, find};
