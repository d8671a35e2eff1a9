//! The library, as a program uses it.

mod calls;
mod cask;
mod common;
#[cfg(feature = "replication")]
mod copies;
#[cfg(feature = "encryption")]
mod encryption;
mod faults;
mod large;
mod layers;
mod models;
#[cfg(all(feature = "archive", feature = "replication"))]
mod pairs;
mod processes;
mod searches;

#[cfg(unix)]
use slotcask_testing::skip;
use slotcask_testing::{alone, planted};
