//! Recognizes the directory of a running or interrupted [`Target`](crate::Target), and the marks of release 0.2.0.

use slotcask_format::file_name::{HISTORY, LOCK, SUPERBLOCK, UNFINISHED, parse_shard_dir};
use slotcask_io::{DirEntry, Env};
use slotcask_shard::{Error, Result};
use std::path::{Path, PathBuf};

/// Name of the work directory inside a target. Release 0.2.0 knows this name, and refuses it too.
pub const WORK: &str = "unfinished-restore";
/// Suffix of the work directory beside a missing target.
const BESIDE: &str = ".unfinished";
/// File of a work directory that the running command locks.
pub(crate) const RUNNING: &str = "running.lock";
/// Subdirectory of a work directory that holds the new store.
pub(crate) const PARTIAL: &str = "partial-store";
/// Subdirectory of a work directory with an empty file for each name that moves to the target.
pub(crate) const MOVED: &str = "moved";

/// Returns whether `name` has the form of a work directory.
#[must_use]
pub fn is_work_name(name: &str) -> bool {
    name == WORK || name.ends_with(BESIDE)
}

/// Path of the work directory beside `root`.
pub(crate) fn beside(root: &Path) -> Option<PathBuf> {
    let mut name = root.file_name()?.to_owned();
    name.push(BESIDE);
    Some(root.with_file_name(name))
}

/// Refuses a directory that an import, a restore or a backup has not completed. `root` may be missing.
///
/// # Errors
/// [`Error::NotAStore`].
pub fn refuse_unfinished(env: &Env, root: &Path) -> Result<()> {
    let has = |path: PathBuf| matches!(env.disk.stat(&path), Ok(Some(_)));
    let absolute = env.disk.absolute(root)?;
    // A command opens its own partial store, while it holds the lock.
    let partial = absolute.ancestors().filter(|dir| dir.ends_with(PARTIAL));
    let is_abandoned =
        |work: &&Path| has(work.join(RUNNING)) && env.disk.lock_shared(&work.join(RUNNING)).is_ok();
    if let Some(work) = partial.filter_map(Path::parent).find(is_abandoned) {
        return Err(refusal(root, Some(work), true));
    }
    if has(root.join(SUPERBLOCK)) {
        return Ok(());
    }
    if has(root.join(UNFINISHED)) {
        return Err(refusal(root, None, false));
    }
    if has(root.join(RUNNING)) {
        return Err(refusal(root, None, true));
    }
    if has(root.join(WORK)) {
        return Err(refusal(root, None, is_reusable(env, &root.join(WORK))));
    }
    let Some(work) = beside(&absolute).filter(|work| has(work.clone())) else { return Ok(()) };
    let is_of_store =
        |name: &str| [LOCK, HISTORY, PARTIAL].contains(&name) || parse_shard_dir(name).is_some();
    let is_begun = env.disk.list(&work).is_ok_and(|all| all.iter().any(|it| is_of_store(&it.name)));
    let is_reusable = is_reusable(env, &work);
    if is_begun || is_reusable {
        return Err(refusal(root, Some(&work), is_reusable));
    }
    Ok(())
}

/// Returns whether `work` is a work directory without other files, which a command may empty. Its lock is the first entry
/// and the last, so files without it belong to a user, or to a command of 0.2.0 that may still run.
pub(crate) fn is_reusable(env: &Env, work: &Path) -> bool {
    let is_lock = |entry: &DirEntry| entry.name == RUNNING && is_empty_file(entry);
    let is_own = |entry: &DirEntry| {
        is_lock(entry) || (entry.stat.is_dir && [PARTIAL, MOVED].contains(&&*entry.name))
    };
    let Ok(entries) = env.disk.list(work) else { return false };
    entries.is_empty() || (entries.iter().any(is_lock) && entries.iter().all(is_own))
}

/// Returns whether `entry` can be a lock file.
pub(crate) const fn is_empty_file(entry: &DirEntry) -> bool {
    !entry.stat.is_dir && entry.stat.len == 0
}

/// The error for an unfinished `root`. `work` is the work directory, if that lies outside.
pub(crate) fn refusal(root: &Path, work: Option<&Path>, is_reusable: bool) -> Error {
    let (holder, remove) = match work {
        Some(work) => (work.display().to_string(), "remove that directory"),
        None => ("it".to_owned(), "empty the directory"),
    };
    let step = match is_reusable {
        true => format!("repeat that command, or {remove}"),
        false => format!("{remove}, and repeat that command"),
    };
    let reason = format!(
        "{holder} holds an import, a restore or a backup that is not complete; if none is running, {step}"
    );
    Error::NotAStore { path: root.to_owned(), reason }
}
