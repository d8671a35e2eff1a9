//! The served keys in a store that no server has open, for the verbs of the command line.

mod check;
mod family;
mod plain;

pub use check::{Fault, Finding, Report};
pub use family::{Family, holds_no_keys, maps_databases};
pub use plain::{Plain, type_of_head};
