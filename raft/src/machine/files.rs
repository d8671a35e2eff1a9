//! Lists, copies and empties directories.

use crate::error::{Error, Result};
use crate::machine::meta::{ImageFile, is_name};
use slotcask_directory::SmallFile;
use slotcask_format::file_name::LOCK;
use slotcask_format::{BLOCK_SIZE, Seed, StoreId, round_up};
use slotcask_io::{AlignedBuf, Env, File, IoErrorKind, OpenMode};
use std::path::Path;
use std::sync::Arc;

/// Bytes copied at once.
const PIECE: u64 = 1 << 20;
/// Maximum length of a small file in bytes.
pub(crate) const SMALL_LEN_MAX: u64 = 16 << 20;

/// Pads the bytes of a small file with zeros to whole blocks.
pub(crate) fn padded(bytes: &[u8]) -> AlignedBuf {
    let mut padded = AlignedBuf::zeroed(round_up(bytes.len()));
    padded[..bytes.len()].copy_from_slice(bytes);
    padded
}

/// Reads a small file, which may end with zeros. `None` if it does not exist.
pub(crate) fn read_small(env: &Env, dir: &Path, name: &str) -> Result<Option<AlignedBuf>> {
    let path = dir.join(name);
    if env.disk.stat(&path)?.is_none() {
        return Ok(None);
    }
    let file = match env.disk.open(&path, OpenMode::Read) {
        // Another thread has just removed it.
        Err(error) if error.kind == IoErrorKind::NotFound => return Ok(None),
        opened => opened?,
    };
    let len = file.size()?.min(SMALL_LEN_MAX) as usize / BLOCK_SIZE * BLOCK_SIZE;
    let mut bytes = AlignedBuf::zeroed(len);
    file.read_at(0, &mut bytes)?;
    Ok(Some(bytes))
}

/// Replaces a small file atomically and durably, by renaming a temporary file over it.
pub(crate) fn replace_small(env: &Env, dir: &Path, name: &str, bytes: &[u8]) -> Result<()> {
    Ok(SmallFile::new(env, dir, name).replace(&padded(bytes))?)
}

/// Creates a directory if it does not exist.
pub(crate) fn make_dir(env: &Env, dir: &Path) -> Result<()> {
    match env.disk.create_dir(dir) {
        Err(error) if error.kind == IoErrorKind::AlreadyExists => Ok(()),
        made => Ok(made?),
    }
}

/// Names and lengths of all files below `dir`, sorted by name. Skips lock files.
pub(crate) fn files_below(env: &Env, dir: &Path) -> Result<Vec<(String, u64)>> {
    let mut files = Vec::new();
    let mut dirs = vec![String::new()];
    while let Some(below) = dirs.pop() {
        for entry in env.disk.list(&dir.join(&below))? {
            let name = if below.is_empty() {
                entry.name.clone()
            } else {
                format!("{below}/{}", entry.name)
            };
            if entry.stat.is_dir {
                dirs.push(name);
            } else if entry.name != LOCK {
                files.push((name, entry.stat.len));
            }
        }
    }
    files.sort();
    Ok(files)
}

/// Removes all files below `dir`, and keeps the directories for reuse.
pub(crate) fn empty(env: &Env, dir: &Path) -> Result<()> {
    if env.disk.stat(dir)?.is_none() {
        return Ok(());
    }
    for (name, _) in files_below(env, dir)? {
        env.disk.remove(&dir.join(name))?;
    }
    let lock = dir.join(LOCK);
    if env.disk.stat(&lock)?.is_some() {
        env.disk.remove(&lock)?;
    }
    Ok(env.disk.sync_dir(dir)?)
}

/// Lists the files of an image with their checksums.
pub(crate) fn describe(env: &Env, dir: &Path) -> Result<Vec<ImageFile>> {
    let describe = |(name, len): (String, u64)| {
        if !is_name(&name) {
            return Err(Error::machine(format!(
                "an image cannot have a file {name:?}: names have letters, digits, `-`, `_` and `.`, do not begin with a dot, and are at most 3 directories deep"
            )));
        }
        let file = env.disk.open(&dir.join(&name), OpenMode::Read)?;
        Ok(ImageFile { name, len, checksum: checksum(&*file, len, |_, _| Ok(()))? })
    };
    files_below(env, dir)?.into_iter().map(describe).collect()
}

/// Reads `len` bytes from `offset`, which must be a multiple of the block size. Reads whole blocks, and tolerates a
/// file that ends within the last one.
pub(crate) fn read(file: &dyn File, offset: u64, len: usize, buf: &mut AlignedBuf) -> Result<()> {
    buf.set_len(round_up(len));
    match file.read_at(offset, buf) {
        Err(error)
            if error.kind == IoErrorKind::UnexpectedEof && file.size()? == offset + len as u64 => {}
        read => read?,
    }
    buf.set_len(len);
    Ok(())
}

/// Truncates a file that was written in whole blocks to `len` bytes, and syncs it.
pub(crate) fn finish(file: &dyn File, len: u64) -> Result<()> {
    file.sync()?;
    if !len.is_multiple_of(BLOCK_SIZE as u64) {
        file.truncate(len)?;
        file.sync()?;
    }
    Ok(())
}

/// Computes the checksum of a file. Passes each piece with its offset to `piece`.
pub(crate) fn checksum(
    file: &dyn File,
    len: u64,
    mut piece: impl FnMut(u64, &[u8]) -> Result<()>,
) -> Result<u64> {
    let seed = Seed::store(StoreId([0; 16]));
    let mut buf = AlignedBuf::with_capacity(len.clamp(1, PIECE) as usize);
    let (mut offset, mut sum) = (0, seed.checksum(&[]));
    while offset < len {
        let there = (len - offset).min(PIECE) as usize;
        read(file, offset, there, &mut buf)?;
        // Chain the checksums of the pieces, because a file may be larger than the memory.
        sum = seed.at(sum).checksum(&buf);
        piece(offset, &buf)?;
        offset += there as u64;
    }
    Ok(sum)
}

/// Creates a file of `len` bytes below `root`, and its parent directories.
pub(crate) fn make_file(env: &Env, root: &Path, name: &str, len: u64) -> Result<Arc<dyn File>> {
    let parts: Vec<&str> = name.split('/').collect();
    let mut dir = root.to_owned();
    for part in &parts[..parts.len() - 1] {
        dir.push(part);
        make_dir(env, &dir)?;
    }
    let file = env.disk.open(&root.join(name), OpenMode::Create)?;
    file.allocate(round_up(len as usize) as u64)?;
    Ok(file)
}

/// Syncs the directories of all files below `root`, so that their names are durable.
pub(crate) fn sync_names(env: &Env, root: &Path, files: &[ImageFile]) -> Result<()> {
    let dirs =
        files.iter().flat_map(|file| file.name.match_indices('/').map(|(at, _)| &file.name[..at]));
    let dirs: std::collections::BTreeSet<&str> = dirs.collect();
    for dir in dirs {
        env.disk.sync_dir(&root.join(dir))?;
    }
    Ok(env.disk.sync_dir(root)?)
}

/// Copies the files of an image to `to` durably, and verifies their checksums.
pub(crate) fn copy(env: &Env, from: &Path, files: &[ImageFile], to: &Path) -> Result<()> {
    for file in files {
        let path = from.join(&file.name);
        let source = env.disk.open(&path, OpenMode::Read)?;
        let copy = make_file(env, to, &file.name, file.len)?;
        let found = checksum(&*source, file.len, |offset, piece| {
            Ok(copy.write_at(offset, &padded(piece))?)
        })?;
        if found != file.checksum {
            let reason =
                "its checksum has changed since the snapshot was made: take another snapshot"
                    .to_owned();
            return Err(Error::Corrupt { path, reason });
        }
        finish(&*copy, file.len)?;
    }
    sync_names(env, to, files)
}
