//! Helpers that the tests of several crates share.

#![forbid(unsafe_code)]

pub mod addresses;
pub mod alone;
pub mod clocks;
pub mod disk;
pub mod files;
pub mod golden;
pub mod history;
pub mod planted;
pub mod random;
pub mod relays;
pub mod schema;
pub mod skip;
pub mod wait;
