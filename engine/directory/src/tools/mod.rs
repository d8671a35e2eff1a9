//! Tools for the files of a closed store: check, dump and salvage.

mod check;
mod dump;
mod layers;
mod logs;
mod salvage;

pub use check::{CheckReport, FINDINGS_MAX, Finding, Severity, check, check_closed};
pub use dump::{dump_changes, dump_layers, dump_log, dump_manifest, dump_slots};
pub use logs::LogEnds;
pub use salvage::{Salvage, Tables, history_of};
mod keys;
pub use keys::check_keys;
