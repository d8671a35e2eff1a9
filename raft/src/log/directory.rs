//! The directory of a Raft log: its creation, lock and identity.

use crate::error::{Error, Result};
use crate::format::{IDENTITY_FILE, IDENTITY_FILE_SIZE, Identity};
use crate::log::config::RaftLogConfig;
use slotcask_directory::SmallFile;
use slotcask_format::file_name::{LOCK, SUPERBLOCK, ShardFile};
use slotcask_format::{BLOCK_SIZE, StoreId, key_header};
use slotcask_io::{AlignedBuf, Env, FileLock, IoErrorKind, OpenMode};
use slotcask_log::recovery::Opening;
use slotcask_log::{LogConfig, LogIdent};
use std::path::Path;
use zerocopy::IntoBytes;

/// Extensions of the files of other logs: raft-log and etcd, raft-engine, RocksDB, LMDB.
const FOREIGN: [&str; 4] = ["wal", "raftlog", "sst", "mdb"];

/// Creates the directory if it does not exist.
pub(crate) fn create_dir(env: &Env, dir: &Path) -> Result<()> {
    match env.disk.create_dir(dir) {
        Ok(()) => {
            let parent = dir.parent().filter(|parent| !parent.as_os_str().is_empty());
            Ok(env.disk.sync_dir(parent.unwrap_or(Path::new(".")))?)
        }
        Err(error) if error.kind == IoErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Locks the directory, exclusively or shared with other readers.
pub(crate) fn lock(env: &Env, dir: &Path, to_write: bool) -> Result<Box<dyn FileLock>> {
    let path = dir.join(LOCK);
    let lock = if to_write { env.disk.lock(&path) } else { env.disk.lock_shared(&path) };
    lock.map_err(|error| match error.kind {
        IoErrorKind::Locked => Error::Locked { path: dir.to_owned() },
        _ => error.into(),
    })
}

/// Reads the identity of the log in `dir`; `None` if there is no log.
pub(crate) fn identity(env: &Env, dir: &Path) -> Result<Option<Identity>> {
    let path = dir.join(IDENTITY_FILE);
    let file = match env.disk.open(&path, OpenMode::Read) {
        Err(error) if error.kind == IoErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let len = (file.size()?.min(IDENTITY_FILE_SIZE as u64) as usize) / BLOCK_SIZE * BLOCK_SIZE;
    let mut bytes = AlignedBuf::zeroed(len);
    file.read_at(0, &mut bytes)?;
    match Identity::decode(&bytes) {
        Ok(identity) => Ok(Some(identity)),
        Err(_) if key_header::is_encrypted(&bytes) => {
            Err(slotcask::Error::KeyNeeded { path }.into())
        }
        Err(reason) => Err(Error::Corrupt { path, reason: reason.to_string() }),
    }
}

/// Returns true for a file of another log or store. Creating an empty log beside such files could silently discard
/// votes and entries that are still needed.
fn is_foreign(name: &str) -> bool {
    let parsed = ShardFile::parse(name);
    let is_ours =
        matches!(parsed, Some(ShardFile::Segment(_) | ShardFile::Slots(_) | ShardFile::Data(_)));
    let extension = Path::new(name).extension().and_then(|extension| extension.to_str());
    name == SUPERBLOCK || is_ours || extension.is_some_and(|found| FOREIGN.contains(&found))
}

/// Creates a log in `dir`. Repeats an interrupted creation.
pub(crate) fn create(env: &Env, dir: &Path, config: &RaftLogConfig) -> Result<Identity> {
    let of_log = config.of_log(config.segment_size)?;
    if let Some(found) = env.disk.list(dir)?.into_iter().find(|entry| is_foreign(&entry.name)) {
        let reason = format!(
            "it holds `{}` of another log or store, and no file `{IDENTITY_FILE}`: put that file back, or choose an empty directory and give the node a new id",
            found.name
        );
        return Err(Error::Corrupt { path: dir.to_owned(), reason });
    }
    let mut id = StoreId([0; 16]);
    env.entropy.fill(&mut id.0);
    let identity = Identity::new(id, config.segment_size, env.clock.wall_ms());
    Opening::create(env, &ident(dir, &identity), &of_log)?;
    let mut bytes = AlignedBuf::zeroed(IDENTITY_FILE_SIZE);
    for copy in [0, BLOCK_SIZE] {
        bytes[copy..copy + Identity::SIZE].copy_from_slice(identity.as_bytes());
    }
    SmallFile::new(env, dir, IDENTITY_FILE).replace(&bytes)?;
    Ok(identity)
}

/// Identity of the underlying log.
pub(crate) fn ident(dir: &Path, identity: &Identity) -> LogIdent {
    LogIdent { store: StoreId(identity.id), shard: 0, dir: dir.to_owned() }
}

/// Reads the directory and its manifest.
pub(crate) fn read(
    env: &Env,
    dir: &Path,
    identity: &Identity,
    config: &LogConfig,
) -> Result<Opening> {
    Ok(Opening::read(env, &ident(dir, identity), config)?)
}
