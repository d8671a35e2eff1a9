//! Repairs damage that can be fixed without losing data.

use crate::options::Options;
use crate::store::Store;
use slotcask_directory::tools::{Severity, check_closed};
use slotcask_directory::{
    SharedLock, keep_closed, lock, look, look_before_lock, undisturbed, verify_identity,
    write_superblock,
};
use slotcask_format::file_name::SUPERBLOCK;
use slotcask_io::{Env, FileLock};
use slotcask_shard::{Error, Result};
use std::path::Path;
use std::time::Duration;

/// The repairs that [`repair`] plans or has done.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct RepairPlan {
    /// Description of each repair; empty if none is needed.
    pub actions: Vec<String>,
    /// Damage that cannot be repaired without a copy of the data. Restore the store or the shard from a backup.
    pub beyond_repair: Vec<String>,
}

/// Repairs a store. With `plan_only`, only lists the needed repairs. A damaged copy of the superblock is replaced by
/// the other copy. A store that was not closed cleanly is recovered and closed. Acknowledged data is never dropped:
/// damage whose repair would drop such data is listed in `beyond_repair`. Keeps the store locked until the end.
///
/// # Errors
/// [`Error::Locked`], without waiting, if the store is open. With `plan_only`, a store that is open for reading is
/// accepted. A plan made without write permission also returns this error if the store was written to during the check.
///
/// [`Error::LockMissing`], and errors when there is no store or the disk fails.
pub fn repair(env: &Env, root: &Path, plan_only: bool) -> Result<RepairPlan> {
    let held = if plan_only {
        keep_closed(env, root)?
    } else {
        // Do not create a lock file in a directory without a store, or for a store that has lost its lock file.
        if let Some(found) = look_before_lock(env, root)? {
            found.store(root)?;
            return Err(Error::LockMissing { path: root.to_owned() });
        }
        Some(lock(env, root, Duration::ZERO)?)
    };
    match held.map(SharedLock::new) {
        Some(lock) => mend(env, root, plan_only, Some(lock)),
        None => undisturbed(env, root, || mend(env, root, true, None)),
    }
}

/// Implements [`repair`]. The lock `held` keeps other processes from opening the store for writing.
fn mend(env: &Env, root: &Path, plan_only: bool, held: Option<SharedLock>) -> Result<RepairPlan> {
    let mut plan = RepairPlan::default();
    let open = |options: Options| {
        let lock = held.clone().map(|lock| Box::new(lock) as Box<dyn FileLock>);
        Store::open_locked(env.clone(), root, options.background(false), lock)
    };
    let (superblock, damage) = look(env, root)?.store(root)?;
    // A copied directory can be read, but must be adopted before it is written to.
    verify_identity(env, root, &superblock)?;
    let report = check_closed(env, root, &mut |_, _| {})?;
    for finding in report.findings.iter().filter(|finding| finding.severity == Severity::Damage) {
        plan.beyond_repair.push(format!(
            "{} at {}: {}",
            finding.path.display(),
            finding.at,
            finding.reason
        ));
    }
    if let Some(reason) = &damage {
        let path = root.join(SUPERBLOCK);
        plan.actions
            .push(format!("write {} again from its intact copy ({reason})", path.display()));
        if !plan_only {
            write_superblock(env, root, &superblock)?;
        }
    }
    if plan.beyond_repair.is_empty() {
        let store = open(Options::new().read_only(true))?;
        let recovery = store.recovery();
        let is_whole =
            recovery.clean && recovery.shards.iter().all(|shard| shard.ddl_completed == 0);
        store.close()?;
        if !is_whole {
            plan.actions.push("recover the store from its log and close it cleanly".to_owned());
            if !plan_only {
                open(Options::new().create(false))?.close()?;
            }
        }
    }
    Ok(plan)
}
