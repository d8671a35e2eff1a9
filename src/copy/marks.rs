//! Positions of an unfinished copy, from which it continues after a restart.

use slotcask_directory::SmallFile;
use slotcask_directory::swap::MARK;
use slotcask_format::BLOCK_SIZE;
use slotcask_format::file_name::LOCK;
use slotcask_io::{AlignedBuf, Env, OpenMode};
use slotcask_replication::wire::{Frame, ImageMark};
use slotcask_shard::Result;
use std::path::Path;

/// Offset of the nonce in a shard's file.
const NONCE_AT: usize = BLOCK_SIZE - size_of::<u64>();

/// The progress of a shard, which is saved in a file of one block.
#[derive(Debug, Clone, Copy)]
pub(super) struct Saved {
    /// Position in the image. To resume the copy, the follower sends it to the leader.
    pub mark: ImageMark,
    /// Position after the last live records.
    pub last_live: Option<ImageMark>,
    /// Nonce of the id under which the leader keeps its log for this copy. It changes if the directory is copied.
    pub nonce: Option<u64>,
}

fn name(shard: usize) -> String {
    format!("{MARK}{shard}")
}

fn lock_identity(env: &Env, root: &Path) -> Result<u64> {
    Ok(env.disk.stat(&root.join(LOCK))?.map_or(0, |lock| lock.identity))
}

/// Durably saves the progress of a shard.
pub(super) fn write(env: &Env, root: &Path, shard: usize, saved: &Saved) -> Result<()> {
    let name = name(shard);
    let file = SmallFile::new(env, root, &name);
    file.remove_leftover()?;
    let marks = std::iter::once(saved.mark).chain(saved.last_live);
    let mut bytes: Vec<u8> = marks.flat_map(|mark| Frame::Resume(mark).encode()).collect();
    bytes.resize(NONCE_AT, 0);
    let lock = lock_identity(env, root)?;
    bytes.extend(saved.nonce.map_or(0, |nonce| nonce ^ lock).to_le_bytes());
    file.write(&AlignedBuf::copy_of(&bytes))?;
    Ok(file.place()?)
}

/// Returns the saved progress of a shard, or `None` if there is none.
pub(super) fn read(env: &Env, root: &Path, shard: usize) -> Result<Option<Saved>> {
    let path = root.join(name(shard));
    if env.disk.stat(&path)?.is_none_or(|stat| stat.len < BLOCK_SIZE as u64) {
        return Ok(None);
    }
    let mut bytes = AlignedBuf::zeroed(BLOCK_SIZE);
    env.disk.open(&path, OpenMode::Read)?.read_at(0, &mut bytes)?;
    let resume = |at: usize| match Frame::decode(&bytes[at..]) {
        Ok((Frame::Resume(mark), size)) => Some((mark, size)),
        _ => None,
    };
    let Some((mark, size)) = resume(0) else { return Ok(None) };
    let (last_live, lock) = (resume(size).map(|(mark, _)| mark), lock_identity(env, root)?);
    let nonce = bytes.last_chunk().map(|last| u64::from_le_bytes(*last));
    let nonce = nonce.filter(|nonce| *nonce != 0).map(|nonce| nonce ^ lock);
    Ok(Some(Saved { mark, last_live, nonce }))
}
