//! Positions of an unfinished copy, from which it continues after a restart.

use slotcask_directory::swap::MARK;
use slotcask_format::file_name::TEMPORARY;
use slotcask_format::{BLOCK_SIZE, round_up};
use slotcask_io::{AlignedBuf, Env, OpenMode};
use slotcask_replication::wire::{Frame, ImageMark};
use slotcask_shard::Result;
use std::path::{Path, PathBuf};

fn path(root: &Path, shard: usize) -> PathBuf {
    root.join(format!("{MARK}{shard}"))
}

/// Durably saves a shard's position in its image, in a file of one block. To resume the copy, the follower sends this
/// position to the leader. `last_live`, the position after the last live records, follows it in the file.
pub(super) fn write(
    env: &Env,
    root: &Path,
    shard: usize,
    mark: &ImageMark,
    last_live: Option<ImageMark>,
) -> Result<()> {
    let path = path(root, shard);
    let temporary = path.with_extension(&TEMPORARY[1..]);
    if env.disk.stat(&temporary)?.is_some() {
        env.disk.remove(&temporary)?;
    }
    let mut bytes = Frame::Resume(*mark).encode();
    bytes.extend(last_live.into_iter().flat_map(|mark| Frame::Resume(mark).encode()));
    bytes.resize(round_up(bytes.len()), 0);
    let file = env.disk.open(&temporary, OpenMode::Create)?;
    file.write_at(0, &AlignedBuf::copy_of(&bytes))?;
    file.sync()?;
    env.disk.rename(&temporary, &path)?;
    Ok(env.disk.sync_dir(root)?)
}

/// Returns the saved position of a shard and the position after its last live records, each if there is one.
pub(super) fn read(env: &Env, root: &Path, shard: usize) -> Result<[Option<ImageMark>; 2]> {
    let path = path(root, shard);
    if env.disk.stat(&path)?.is_none_or(|stat| stat.len < BLOCK_SIZE as u64) {
        return Ok([None; 2]);
    }
    let mut bytes = AlignedBuf::zeroed(BLOCK_SIZE);
    env.disk.open(&path, OpenMode::Read)?.read_at(0, &mut bytes)?;
    let mut rest = &bytes[..];
    Ok([(); 2].map(|()| {
        let Ok((Frame::Resume(mark), size)) = Frame::decode(rest) else { return None };
        rest = &rest[size..];
        Some(mark)
    }))
}
