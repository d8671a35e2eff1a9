//! The directory in which a verb makes a store from other data.

use crate::errors::{Exit, Failure};
use crate::opening::{environment, patiently};
use slotcask::Error;
use slotcask_directory::Target;
use std::path::Path;
use std::time::Duration;

/// Calls `fill` with an empty directory, and then publishes the closed store in it as `to`. If `to` is missing, it
/// appears only then.
///
/// # Errors
/// Errors of `fill`, and of [`Target`].
pub fn into_place<T>(
    to: &Path,
    fill: impl FnOnce(&Path) -> Result<T, Failure>,
) -> Result<T, Failure> {
    if to.is_symlink() && !to.exists() {
        let what = format!("{} is a link to a missing directory", to.display());
        return Err(Failure::usage(what, "create or mount that directory"));
    }
    complete(Target::begin_unseen(&environment(), to), to, fill)
}

/// As [`into_place`], for a verb that can also add to a store. If `to` has files, `fill` gets that directory.
///
/// # Errors
/// As [`into_place`].
pub fn into_store<T>(
    to: &Path,
    wait: Duration,
    fill: impl FnOnce(&Path) -> Result<T, Failure>,
) -> Result<T, Failure> {
    match patiently(wait, || Target::begin_unseen(&environment(), to)) {
        Err(Error::NotAStore { .. }) => fill(to),
        target => complete(target, to, fill),
    }
}

fn complete<T>(
    target: Result<Target, Error>,
    to: &Path,
    fill: impl FnOnce(&Path) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let target = target.map_err(|error| refusal(error, to))?;
    let filled = fill(target.dir()).map_err(|failure| name_full_disk(failure, target.dir(), to))?;
    target.publish().map_err(|error| refusal(error, to))?;
    Ok(filled)
}

fn refusal(error: Error, to: &Path) -> Failure {
    match error {
        Error::Locked { .. } => Failure::new(
            Exit::Busy,
            format!("another process is writing to {}", to.display()),
            "wait until it has ended, or name another directory",
        ),
        // The name of the work directory is taken.
        Error::NotAStore { path, reason } if !to.exists() => Failure::new(
            Exit::Busy,
            format!("{}: {reason}", path.display()),
            "if no process is writing to it, remove it and run this again",
        ),
        Error::NotAStore { reason, .. } => Failure::usage(
            format!("{}: {reason}", to.display()),
            "files are not overwritten: name a new or empty directory",
        ),
        error @ Error::DiskFull { .. } => no_room(&error.into(), to),
        error => error.into(),
    }
}

/// Blames the target `to` if a file below `dir` found no room. The usual message is about a store in use.
pub fn name_full_disk(failure: Failure, dir: &Path, to: &Path) -> Failure {
    // The library's error has the file only in its text.
    let is_below =
        |dir: std::path::PathBuf| failure.what.contains(&*dir.join("").to_string_lossy());
    if failure.exit == Exit::Full && std::path::absolute(dir).is_ok_and(is_below) {
        return no_room(&failure, to);
    }
    failure
}

fn no_room(failure: &Failure, to: &Path) -> Failure {
    let cause = failure.what.rsplit(": ").next().unwrap_or_default();
    Failure::new(
        Exit::Full,
        format!("there is no room for the copy in {}: {cause}", to.display()),
        "the source is unharmed. Make room there (disk, quota, ulimit -f, ulimit -n) or use another disk, and run it again",
    )
}
