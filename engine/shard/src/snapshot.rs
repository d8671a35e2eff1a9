//! Reads the [versions](crate::versions) that snapshots need.

mod held;
mod read;

pub use read::{OpenFiles, PastRow};
