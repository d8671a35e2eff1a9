//! Replaces the store in a directory by a finished copy.
//!
//! The copy is built in the subdirectory `next`. Renaming `next` to `install` commits the replacement. If the process
//! ends before all files are moved, the next opening for writing completes the replacement.

use crate::look::LOST_AND_FOUND;
use slotcask_format::file_name::{LOCK, SUPERBLOCK};
use slotcask_format::mutants;
use slotcask_io::{DirEntry, Env, IoErrorKind, OpenMode};
use slotcask_shard::Result;
use std::path::{Path, PathBuf};

/// Directory of an unfinished copy.
pub const NEXT: &str = "next";
/// Directory of a committed copy whose files are being moved to the store's directory.
pub const INSTALL: &str = "install";
/// Directory of the replaced files, until they are removed.
pub const OLD: &str = "old";
/// Prefix of files that record the progress of an unfinished copy; the number of the shard follows.
pub const MARK: &str = "copy-of-shard-";
/// Prefix of directories that keep records which the leader does not have.
pub const ASIDE: &str = "aside-";
/// File in which a server records its last backup.
pub const LAST_BACKUP: &str = "last-backup";

/// True if `root` holds no store. Files of an interrupted copy may still be present.
pub fn is_vacant(env: &Env, root: &Path) -> Result<bool> {
    if env.disk.stat(root)?.is_none() {
        return Ok(true);
    }
    let has = |path: PathBuf| env.disk.stat(&path).map(|stat| stat.is_some());
    if has(root.join(OLD).join(SUPERBLOCK))?
        && !has(root.join(SUPERBLOCK))?
        && !has(root.join(INSTALL))?
    {
        // The removal of the old store was interrupted.
        remove_store(env, root, false)?;
    }
    Ok(env.disk.list(root)?.iter().all(|entry| is_left(&entry.name)))
}

/// True for directory entries that are not part of the store's own data.
fn is_left(name: &str) -> bool {
    [LOCK, NEXT, OLD, LOST_AND_FOUND].contains(&name)
        || name.starts_with(LAST_BACKUP)
        || name.starts_with(ASIDE)
}

/// Removes the closed store in `root`, but keeps the entries for which the function `is_left` returns true. Moves the
/// superblock first; without it, the directory holds no store.
///
/// If `empties` is true, truncates the files before their removal. This frees their space even if handles to the closed
/// store still hold the files open. None of the files may be mapped.
pub fn remove_store(env: &Env, root: &Path, empties: bool) -> Result<()> {
    let old = root.join(OLD);
    if env.disk.stat(&old)?.is_none() {
        env.disk.create_dir(&old)?;
        env.disk.sync_dir(root)?;
    }
    let (mut entries, mut is_held) = (env.disk.list(root)?, false);
    entries.sort_by_key(|entry| entry.name != SUPERBLOCK);
    for entry in entries.iter().filter(|entry| !is_left(&entry.name)) {
        move_away(env, &root.join(&entry.name), &old.join(&entry.name), &mut is_held)?;
        env.disk.sync_dir(&old)?;
        env.disk.sync_dir(root)?;
    }
    if empties {
        empty_files(env, &old)?;
    }
    Ok(env.disk.remove_dir_all(&old)?)
}

/// Renames a file or a directory of the old store, whose files a snapshot or another process may still have open.
///
/// Windows renames open files, but not their directory. Its entries then move one by one, and a repeated call goes on.
/// `is_held` notes such a refusal, because each takes a second.
fn move_away(env: &Env, from: &Path, to: &Path, is_held: &mut bool) -> Result<()> {
    let is_dir = |path| env.disk.stat(path).map(|stat| stat.is_some_and(|stat| stat.is_dir));
    if !is_dir(from)? || mutants::active("moves_open_directory") {
        return Ok(env.disk.rename(from, to)?);
    }
    if !is_dir(to)? {
        if !*is_held {
            match env.disk.rename(from, to) {
                Err(error) if error.kind == IoErrorKind::PermissionDenied => *is_held = true,
                renamed => return Ok(renamed?),
            }
        }
        env.disk.create_dir(to)?;
    }
    env.disk.sync_dir(to.parent().unwrap_or(to))?;
    for entry in env.disk.list(from)? {
        let (from, to) = (from.join(&entry.name), to.join(&entry.name));
        // After a power loss during a rename, a file may have both names.
        if entry.stat.is_dir || env.disk.stat(&to)? != Some(entry.stat) {
            move_away(env, &from, &to, is_held)?;
        }
    }
    env.disk.sync_dir(to)?;
    env.disk.remove_dir_all(from)?;
    Ok(env.disk.sync_dir(from.parent().unwrap_or(from))?)
}

/// Truncates all files, which frees their space even if handles to the closed store still hold the files open.
fn empty_files(env: &Env, dir: &Path) -> Result<()> {
    for entry in env.disk.list(dir)? {
        let path = dir.join(&entry.name);
        if entry.stat.is_dir {
            empty_files(env, &path)?;
        } else if entry.name != SUPERBLOCK {
            env.disk.open(&path, OpenMode::ReadWrite)?.truncate(0)?;
        }
    }
    Ok(())
}

/// Replaces the closed store in `root` by the closed store in `next`. With `aside`, keeps the old store and returns its
/// new path.
pub fn commit(env: &Env, root: &Path, aside: bool) -> Result<Option<PathBuf>> {
    let next = root.join(NEXT);
    let mut time_ms = env.clock.wall_ms();
    while env.disk.stat(&root.join(format!("{ASIDE}{time_ms}")))?.is_some() {
        time_ms += 1;
    }
    let aside = aside.then(|| format!("{ASIDE}{time_ms}"));
    if let Some(name) = &aside {
        env.disk.create_dir(&next.join(name))?;
        env.disk.sync_dir(&next)?;
    }
    env.disk.rename(&next, &root.join(INSTALL))?;
    env.disk.sync_dir(root)?;
    finish(env, root)?;
    Ok(aside.map(|name| root.join(name)))
}

/// True if a replacement was committed and is incomplete.
pub(super) fn is_pending(env: &Env, root: &Path) -> Result<bool> {
    let install = root.join(INSTALL);
    if env.disk.stat(&install)?.is_none() {
        return Ok(false);
    }
    Ok(env.disk.list(&install)?.iter().any(moves))
}

/// True for files of the copy that belong to the store; the other entries describe the replacement.
fn moves(entry: &DirEntry) -> bool {
    entry.name != LOCK && !entry.name.starts_with(ASIDE) && !entry.name.starts_with(MARK)
}

/// Completes a committed replacement, if there is one.
pub fn finish(env: &Env, root: &Path) -> Result<()> {
    let install = root.join(INSTALL);
    if env.disk.stat(&install)?.is_none() {
        return Ok(());
    }
    let (entries, mut is_held) = (env.disk.list(&install)?, false);
    let aside = entries.iter().find(|entry| entry.name.starts_with(ASIDE));
    let old = root.join(aside.map_or(OLD, |entry| entry.name.as_str()));
    for entry in entries.iter().filter(|entry| moves(entry)) {
        let (from, to) = (install.join(&entry.name), root.join(&entry.name));
        let own = old.join(&entry.name);
        // After a power loss during a rename, a file may have both names.
        let is_old = match env.disk.stat(&to)? {
            Some(stat) => stat.is_dir || stat != entry.stat && env.disk.stat(&own)?.is_none(),
            None => false,
        };
        if is_old {
            if env.disk.stat(&old)?.is_none() {
                env.disk.create_dir(&old)?;
                env.disk.sync_dir(root)?;
            }
            move_away(env, &to, &own, &mut is_held)?;
            env.disk.sync_dir(&old)?;
        }
        env.disk.rename(&from, &to)?;
        env.disk.sync_dir(root)?;
        // Renaming a file to another name of the same file removes neither name.
        env.disk.remove_if_there(&from)?;
    }
    // Make the removals durable. If a name in `install` came back after a power loss, the next opening would replace
    // the current file with that outdated version.
    env.disk.sync_dir(&install)?;
    Ok(())
}
