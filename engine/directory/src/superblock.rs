//! Writes the superblock, and reads the identity of the lock file. That identity ties the superblock to its directory.

use crate::files::{SmallFile, read_front, refuse};
use slotcask_format::file_name::{LOCK, SUPERBLOCK};
use slotcask_format::superblock::{SUPERBLOCK_FILE_SIZE, Superblock};
use slotcask_io::{AlignedBuf, Env, OpenMode};
use slotcask_shard::Result;
use std::path::Path;

/// Replaces the superblock durably.
pub fn write_superblock(env: &Env, root: &Path, superblock: &Superblock) -> Result<()> {
    prepare_superblock(env, root, superblock)?;
    place_superblock(env, root)
}

/// Adds a required feature to the superblock of an open store, durably.
pub fn require_feature(env: &Env, root: &Path, feature: u64) -> Result<()> {
    let path = root.join(SUPERBLOCK);
    let bytes = read_front(&*env.disk.open(&path, OpenMode::Read)?, SUPERBLOCK_FILE_SIZE as u64)?;
    let (mut superblock, _) =
        Superblock::decode_file(&bytes).map_err(|reason| refuse(&path, 0, reason))?;
    superblock.features_required = (superblock.features_required.get() | feature).into();
    superblock.seal();
    write_superblock(env, root, &superblock)
}

/// Writes the superblock under its temporary name. The directory is not a store until [`place_superblock`] is called.
pub fn prepare_superblock(env: &Env, root: &Path, superblock: &Superblock) -> Result<()> {
    let file = SmallFile::new(env, root, SUPERBLOCK);
    file.remove_leftover()?;
    Ok(file.write(&AlignedBuf::copy_of(&superblock.encode_file()))?)
}

/// Renames a prepared superblock to its final name, durably.
pub fn place_superblock(env: &Env, root: &Path) -> Result<()> {
    Ok(SmallFile::new(env, root, SUPERBLOCK).place()?)
}

/// Inode of the lock file, if it exists. In a copied directory, the lock file has a different inode.
pub fn lock_identity(env: &Env, root: &Path) -> Result<Option<u64>> {
    Ok(env.disk.stat(&root.join(LOCK))?.map(|stat| stat.identity))
}
