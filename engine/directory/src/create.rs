//! Creates a store in an empty directory, and removes the files of an interrupted creation.

use crate::creation::Creation;
use crate::history::write_history;
use crate::look::{TEMPORARIES, entries_of, is_of_creation};
use crate::superblock::{lock_identity, write_superblock};
use slotcask_format::StoreId;
use slotcask_format::feature::Feature;
use slotcask_format::file_name::{HISTORY, shard_dir};
use slotcask_format::superblock::{
    FEATURE_COPY, FEATURE_TORN_PAGE_PROTECTION, FEATURES_NEW, Superblock,
};
use slotcask_io::{Env, IoErrorKind};
use slotcask_log::recovery::Opening;
use slotcask_log::{LogConfig, LogIdent};
use slotcask_shard::{Error, Result};
use std::path::{Path, PathBuf};
use zerocopy::FromZeros;
use zerocopy::little_endian::{U32, U64};

/// Removes the files of an interrupted creation. Other files are left alone.
pub fn sweep(env: &Env, root: &Path) -> Result<()> {
    let mut entries = entries_of(env, root)?;
    // Remove the history last. If neither the history nor a shard directory exists, `look` mistakes a leftover
    // temporary file for a foreign file.
    entries.sort_by_key(|entry| entry.name == HISTORY);
    for entry in entries {
        let path = root.join(&entry.name);
        if entry.stat.is_dir {
            for file in env.disk.list(&path)?.iter().filter(|file| is_of_creation(file)) {
                env.disk.remove(&path.join(&file.name))?;
            }
        } else if entry.name == HISTORY || TEMPORARIES.contains(&entry.name.as_str()) {
            env.disk.remove(&path)?;
        }
    }
    Ok(())
}

/// Creates `root` and its missing parent directories.
pub fn make_root(env: &Env, root: &Path) -> Result<()> {
    let mut missing: Vec<PathBuf> = Vec::new();
    let mut at = Some(root);
    while let Some(dir) = at.filter(|dir| !dir.as_os_str().is_empty()) {
        if env.disk.stat(dir)?.is_some() {
            break;
        }
        missing.push(dir.to_owned());
        at = dir.parent();
    }
    for dir in missing.iter().rev() {
        make_dir(env, dir)?;
    }
    Ok(())
}

fn make_dir(env: &Env, dir: &Path) -> Result<()> {
    match env.disk.create_dir(dir) {
        Err(error) if error.kind != IoErrorKind::AlreadyExists => return Err(error.into()),
        _ => {}
    }
    match dir.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        Some(parent) => Ok(env.disk.sync_dir(parent)?),
        None => Ok(env.disk.sync_dir(Path::new("."))?),
    }
}

/// Creates a store in `root`. The directory must exist, be locked, and have been cleaned by [`sweep`].
pub fn create(env: &Env, root: &Path, creation: &Creation) -> Result<Superblock> {
    let shards = creation.shards.unwrap_or(1);
    let (segment_size, segment_count) = creation.log_geometry(shards, env.disk.free_bytes(root))?;
    let mut superblock = Superblock::new_zeroed();
    env.entropy.fill(&mut superblock.store);
    env.entropy.fill(&mut superblock.node);
    env.entropy.fill(&mut superblock.secret);
    superblock.features_required = U64::new(FEATURES_NEW);
    if let Some(origin) = &creation.origin {
        (superblock.store, superblock.secret) = (origin.store, origin.secret);
        superblock.features_required = U64::new(FEATURE_COPY | FEATURES_NEW);
    }
    if creation.torn_page_protection == Some(true) {
        superblock.features_required =
            U64::new(superblock.features_required.get() | FEATURE_TORN_PAGE_PROTECTION);
    }
    if shards > 1 && !creation.lacks_waves {
        superblock.features_required |= Feature::WAVES.bit;
    }
    superblock.shard_count = U32::new(shards);
    superblock.shard_prefix_bits = U32::new(creation.shard_prefix_bits.unwrap_or(0));
    superblock.segment_size = U64::new(segment_size);
    superblock.segment_count = U32::new(segment_count);
    superblock.lock_identity = U64::new(lock_identity(env, root)?.unwrap_or(0));
    superblock.created_ms = U64::new(env.clock.wall_ms());
    superblock.seal();
    let store = StoreId(superblock.store);
    let config = LogConfig::new(segment_size, segment_count);
    for shard in 0..shards {
        let ident = LogIdent::new(root, store, shard as u8);
        make_dir(env, &root.join(shard_dir(shard as u8)))?;
        Opening::create(env, &ident, &config).map_err(|error| Error::of_log(error, shard))?;
    }
    let history = creation.origin.as_ref().map(|origin| origin.history.clone());
    write_history(env, root, store, &history.unwrap_or_default(), shards as u8)?;
    write_superblock(env, root, &superblock)?;
    Ok(superblock)
}
