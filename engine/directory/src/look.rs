//! Recognizes the content of a directory: a store, an interrupted creation, no files, or foreign files.
//!
//! A creation renames the superblock into place last, so a directory without a superblock holds no store. An
//! interrupted creation leaves only these files: a lock file, a history without epochs, and shard directories with a
//! first manifest. Any other file means that a store lost its superblock, that a copy is incomplete, or that the
//! directory belongs to another program. Such a directory is never changed.

use crate::files::{read_front, refuse};
use crate::swap::is_pending;
use crate::unfinished::{refusal, refuse_unfinished};
use slotcask_format::file_name::{
    HISTORY, LOCK, SUPERBLOCK, ShardFile, TEMPORARY, parse_shard_dir,
};
use slotcask_format::history::History;
use slotcask_format::superblock::{SUPERBLOCK_FILE_SIZE, Superblock};
use slotcask_format::{Reason, key_header};
use slotcask_io::{DirEntry, Env, OpenMode};
use slotcask_log::recovery::FIRST_MANIFEST;
use slotcask_shard::{Error, Result};
use std::path::Path;

/// Content of a directory.
#[derive(Debug)]
pub enum Found {
    /// No files except perhaps a lock file; the directory itself may be missing.
    Nothing,
    /// An interrupted creation.
    HalfCreated,
    /// A store. The reason is set if one copy of its superblock is damaged.
    Store(Box<Superblock>, Option<Reason>),
}

impl Found {
    /// The superblock, and the reason if one of its copies is damaged.
    ///
    /// # Errors
    /// [`Error::HalfCreated`] or [`Error::NotAStore`] if there is no store.
    pub fn store(self, root: &Path) -> Result<(Box<Superblock>, Option<Reason>)> {
        let path = root.to_owned();
        match self {
            Self::Store(superblock, damage) => Ok((superblock, damage)),
            Self::HalfCreated => Err(Error::HalfCreated { path }),
            Self::Nothing => Err(Error::NotAStore { path, reason: "there is no store".to_owned() }),
        }
    }
}

/// Examines `root` without changing it. If the caller does not hold the lock, the result may be outdated at once.
pub fn look(env: &Env, root: &Path) -> Result<Found> {
    let not_ours =
        |reason: &str| Err(Error::NotAStore { path: root.to_owned(), reason: reason.to_owned() });
    refuse_unfinished(env, root)?;
    match env.disk.stat(root)? {
        None => return Ok(Found::Nothing),
        Some(stat) if !stat.is_dir => return not_ours("this is a file, not a directory"),
        Some(_) => {}
    }
    let entries = entries_of(env, root)?;
    if is_pending(env, root)? {
        return not_ours(
            "installing a new copy of the leader's store was interrupted; open it for writing once to complete the installation",
        );
    }
    let path = root.join(SUPERBLOCK);
    if entries.iter().any(|entry| entry.name == SUPERBLOCK && !entry.stat.is_dir) {
        let file = env.disk.open(&path, OpenMode::Read)?;
        // Decode before checking the length, so that a foreign file is reported as such.
        let (found, max) = (file.size()?, SUPERBLOCK_FILE_SIZE as u64);
        let bytes = read_front(file.as_ref(), max)?;
        return match Superblock::decode_file(&bytes) {
            Ok(_) if found > max => {
                let what = "bytes of the file";
                Err(refuse(&path, 0, Reason::Range { what, found, max }))
            }
            Ok((superblock, damage)) => Ok(Found::Store(Box::new(superblock), damage)),
            Err(_) if key_header::is_encrypted(&bytes) => Err(Error::KeyNeeded { path }),
            Err(reason) => Err(refuse(&path, 0, reason)),
        };
    }
    // Only a lock file: a creation may be about to begin.
    if entries.iter().all(|entry| entry.name == LOCK && !entry.stat.is_dir) {
        return Ok(Found::Nothing);
    }
    let lost = |what: &str| {
        // A `reshard` of 0.2.0 kept the superblock under its temporary name until the end.
        if entries.iter().any(|entry| entry.name.strip_suffix(TEMPORARY) == Some(SUPERBLOCK)) {
            return Err(refusal(root, None, false));
        }
        let reason =
            format!("the superblock is missing, but {what}: put it back, or finish copying");
        Err(Error::corrupt(&path, 0, reason))
    };
    let mut is_begun = false;
    for entry in &entries {
        let name = entry.name.as_str();
        match (entry.stat.is_dir, name) {
            // The lock file is the first file of a creation. An attempt to open a missing store may create it too.
            (false, LOCK) => {}
            (false, HISTORY) => match read_epochs(env, &root.join(name))? {
                Some(0) => is_begun = true,
                Some(_) => return lost("the history has epochs"),
                None => return not_ours("its file \"history\" is not the history of a store"),
            },
            (false, _) if TEMPORARIES.contains(&name) => {}
            (true, _) if parse_shard_dir(name).is_some() => {
                is_begun = true;
                for file in env.disk.list(&root.join(name))? {
                    if is_of_creation(&file) {
                        continue;
                    }
                    if !file.stat.is_dir && ShardFile::parse(&file.name).is_some() {
                        return lost(&format!("{name} holds {:?}", file.name));
                    }
                    return not_ours(&format!(
                        "{name} contains {:?}, which belongs to no store",
                        file.name
                    ));
                }
            }
            _ => return not_ours(&format!("it contains {name:?}, which belongs to no store")),
        }
    }
    if let Some(other) = entries.iter().find(|entry| entry.name != LOCK).filter(|_| !is_begun) {
        return not_ours(&format!("it contains {:?}, but no other file of a store", other.name));
    }
    Ok(Found::HalfCreated)
}

/// Lists a store's directory, except `lost+found`.
pub(super) fn entries_of(env: &Env, root: &Path) -> Result<Vec<DirEntry>> {
    let mut entries = env.disk.list(root)?;
    entries.retain(|entry| !(entry.stat.is_dir && entry.name == LOST_AND_FOUND));
    Ok(entries)
}

/// Directory in which the repair tools of ext4 and xfs put orphaned files. It exists at the root of a new file system.
pub const LOST_AND_FOUND: &str = "lost+found";

/// Names of the temporary files that are written and then renamed while a store is created.
pub(super) const TEMPORARIES: [&str; 2] = ["store.tmp", "history.tmp"];

/// True for a file that is written to a shard's directory while the store is created.
pub(super) fn is_of_creation(file: &DirEntry) -> bool {
    let manifest = ShardFile::Manifest(FIRST_MANIFEST).name();
    !file.stat.is_dir
        && file.name.strip_prefix(&manifest).is_some_and(|end| end.is_empty() || end == TEMPORARY)
}

/// Number of epochs in a history file; `None` if the file is not a history.
fn read_epochs(env: &Env, path: &Path) -> Result<Option<u32>> {
    let file = env.disk.open(path, OpenMode::Read)?;
    let bytes = read_front(file.as_ref(), file.size()?.min(1 << 20))?;
    Ok(History::count_in(&bytes))
}

/// As [`look`], for a caller without the lock. Returns `None` if a lock file exists, because then only the lock's
/// holder can examine the directory safely.
pub fn look_before_lock(env: &Env, root: &Path) -> Result<Option<Found>> {
    let found = look(env, root);
    // Check for the lock file after examining the directory: any creation that began earlier has made its lock file by
    // now.
    if matches!(env.disk.stat(&root.join(LOCK)), Ok(Some(_))) {
        return Ok(None);
    }
    found.map(Some)
}
