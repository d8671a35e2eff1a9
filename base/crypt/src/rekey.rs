//! Rotation: wraps the key of each file in a directory with the user's first key.
//!
//! A rotation can be interrupted anywhere, and repeated. It writes one copy of a header at a time. It begins and ends
//! with files that each opening reads first, so a directory whose rotation is incomplete opens only with both keys.

use crate::disk::is_disposable;
use crate::header::{self, Copy, FileKey, Header};
use crate::keys::EncryptionKeys;
use slotcask_format::file_name::{HISTORY, LOCK, SUPERBLOCK, ShardFile, parse_shard_dir};
use slotcask_format::{BLOCK_SIZE, mutants};
use slotcask_io::{Env, File, IoError, IoErrorKind, OpenMode, Result};
use std::path::{Path, PathBuf};

/// Depth of the deepest directory with files: a shard of a store in a member's data. The limit ends cycles of links.
const DEPTH_MAX: usize = 6;
/// The files that make a directory a member, and a Raft log.
const MEMBER: &str = "member";
const RAFT_LOG: &str = "raft-log";

/// Result of a rotation.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RekeyReport {
    /// Files whose header was written.
    pub rewrapped: u64,
    /// Files that needed no change.
    pub unchanged: u64,
    /// Files without a usable header, which were left as they are: they are damaged, or are not slotcask's.
    pub skipped: Vec<PathBuf>,
}

/// Wraps the keys of all files in and below `root` with the first of `keys`, and repairs damaged copies of headers.
/// `env` must not encrypt. Locks each store and Raft log in the directory.
///
/// # Errors
/// Before any change, errors of the kinds `Locked`, `WrongKey` and `NotEncrypted`, and `NotFound` if `root` holds no
/// store, member or Raft log, or a part of it is on an absent device. Errors of the disk.
pub fn rekey(env: &Env, root: &Path, keys: &EncryptionKeys) -> Result<RekeyReport> {
    assert!(!env.disk.is_encrypted(), "a rotation needs the disk below the encryption");
    let has =
        |name: &str| matches!(env.disk.stat(&root.join(name)), Ok(Some(stat)) if !stat.is_dir);
    if ![SUPERBLOCK, MEMBER, RAFT_LOG].into_iter().any(has) {
        let why = "it holds no store, member of a cluster, or Raft log";
        return Err(IoError::new("rekey", root, IoErrorKind::NotFound, why));
    }
    let (mut locks, mut paths) = (Vec::new(), Vec::new());
    let mut dirs = vec![(root.to_owned(), 0)];
    while let Some((dir, depth)) = dirs.pop() {
        // The listing is final only under the lock.
        if env.disk.stat(&dir.join(LOCK))?.is_some() {
            locks.push(env.disk.lock(&dir.join(LOCK))?);
        }
        let entries = env.disk.list(&dir)?;
        let is_whole = entries.iter().any(|entry| [SUPERBLOCK, MEMBER].contains(&&*entry.name));
        for entry in entries {
            let (path, name) = (dir.join(&entry.name), entry.name.as_str());
            // Unlike the listing, `stat` follows a link.
            let stat = env.disk.stat(&path)?;
            let is_absent = match stat {
                None => is_part(name) || ShardFile::parse(name).is_some(),
                // An empty directory may be a mount point.
                Some(stat) => {
                    stat.is_dir && is_whole && has_files(name) && env.disk.list(&path)?.is_empty()
                }
            };
            if is_absent {
                let why = "its files are missing, and would keep the old key: mount their device";
                return Err(IoError::new("rekey", &path, IoErrorKind::NotFound, why));
            }
            let Some(stat) = stat else { continue };
            if !stat.is_dir {
                // Locks and sockets have no length.
                paths.extend((stat.len > 0).then(|| (rank(name), path)));
            } else if name != "lost+found"
                && depth < DEPTH_MAX
                && (entry.stat.is_dir || is_part(name))
            {
                dirs.push((path, depth + 1));
            }
        }
    }
    paths.sort();
    let (mut report, mut planned) = (RekeyReport::default(), Vec::new());
    for (_, path) in paths {
        let header = Header::read(&*env.disk.open(&path, OpenMode::Read)?, &path, keys)?;
        match header.key(&path) {
            Ok(Some(_)) => planned.push(path),
            // The next writer gives these files a new key.
            Ok(None) => report.unchanged += 1,
            Err(_) if is_disposable(&path) => report.unchanged += 1,
            Err(error) if error.kind == IoErrorKind::KeyDamaged => report.skipped.push(path),
            Err(error) => return Err(error),
        }
    }
    for path in planned {
        let file = env.disk.open(&path, OpenMode::ReadWrite)?;
        let header = Header::read(&*file, &path, keys)?;
        // An interrupted rotation may have left a copy unsynced.
        file.sync()?;
        match (&header.copies, header.key(&path)?) {
            ([Copy::Open(_, 0), Copy::Open(_, 0)], _) | (_, None) => report.unchanged += 1,
            (_, Some(key)) => {
                rewrap(env, &*file, &header, (keys, &key))?;
                report.rewrapped += 1;
            }
        }
    }
    Ok(report)
}

/// Returns whether a directory of this name belongs to a store or member. Other links may lead to other stores.
fn is_part(name: &str) -> bool {
    has_files(name) || name == "snapshots" || name.starts_with("store-")
}

/// Returns whether a store or member always has files in a directory of this name.
fn has_files(name: &str) -> bool {
    parse_shard_dir(name).is_some() || ["data", "log"].contains(&name)
}

/// The order of files. With only the old key, an opening fails at one of the first; with only the new key, at one of the
/// last.
fn rank(name: &str) -> u8 {
    match (name, ShardFile::parse(name)) {
        (MEMBER, _) => 0,
        (HISTORY, _) | (_, Some(ShardFile::Manifest(_))) => 1,
        (SUPERBLOCK, _) => 3,
        (RAFT_LOG, _) => 4,
        _ => 2,
    }
}

/// Writes one copy after the other, so that a crash leaves a usable one. Begins with a copy that is not usable.
fn rewrap(
    env: &Env,
    file: &dyn File,
    header: &Header,
    (keys, key): (&EncryptionKeys, &FileKey),
) -> Result<()> {
    let is_second_safe = header.copies[1].is_open() || mutants::active("rewrap_fixed_order");
    for copy in if is_second_safe { [0, 1] } else { [1, 0] } {
        file.write_at(copy * BLOCK_SIZE as u64, &header::block(keys, &*env.entropy, key))?;
        if !mutants::active("rewrap_without_sync") {
            file.sync()?;
        }
    }
    if mutants::active("rewrap_without_sync") { file.sync() } else { Ok(()) }
}
