//! Tools for stores that are not open for writing: check, dump, repair.

#[cfg(feature = "encryption")]
mod rekey;
mod repair;
mod reshard;
mod salvage;

use slotcask_io::{Env, OsOptions};
use slotcask_shard::Result;
use std::path::Path;

pub use repair::{RepairPlan, repair};
pub use reshard::{ReshardOptions, ReshardReport, reshard, reshard_with};
pub use salvage::{SalvageReport, salvage};
#[doc(inline)]
pub use slotcask_directory::tools::{
    CheckReport, Finding, Severity, check, dump_changes, dump_layers, dump_log, dump_manifest,
    dump_slots,
};
#[cfg(feature = "encryption")]
pub use {rekey::rekey, slotcask_crypt::RekeyReport};

/// Verifies every file of the store in the directory `path`, as [`check`] does. For an encrypted store, call [`check`]
/// with [`crate::Options::env`].
///
/// # Errors
/// As [`check`].
pub fn check_store(path: impl AsRef<Path>) -> Result<CheckReport> {
    check(&Env::system(OsOptions::default()), path.as_ref(), &mut |_, _| {})
}
