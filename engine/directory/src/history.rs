//! The file that holds the history of epochs.

use crate::files::{SmallFile, read_whole, refuse};
use slotcask_format::StoreId;
use slotcask_format::file_name::HISTORY;
use slotcask_format::history::{HISTORY_FILE_SIZE_MAX, History};
use slotcask_io::{AlignedBuf, Env, IoErrorKind, OpenMode};
use slotcask_shard::{Error, Result};
use std::path::Path;

/// Replaces the history file.
pub fn write_history(
    env: &Env,
    root: &Path,
    store: StoreId,
    history: &History,
    shards: u8,
) -> Result<()> {
    let file = SmallFile::new(env, root, HISTORY);
    file.remove_leftover()?;
    let bytes = AlignedBuf::copy_of(&history.encode_file(store, shards));
    if bytes.len() as u64 > HISTORY_FILE_SIZE_MAX {
        let reason = format!("the history of epochs is longer than {HISTORY_FILE_SIZE_MAX} bytes");
        return Err(Error::Limit { reason });
    }
    if let Err(error) = file.write(&bytes) {
        let _ = env.disk.remove(&file.temporary());
        return Err(Error::of_io(error, 0));
    }
    Ok(file.place()?)
}

/// Reads the history file.
pub fn read_history(env: &Env, root: &Path, store: StoreId, shards: u8) -> Result<History> {
    let path = root.join(HISTORY);
    let file = env.disk.open(&path, OpenMode::Read).map_err(|error| match error.kind {
        IoErrorKind::NotFound => Error::corrupt(&path, 0, "the history of epochs is missing"),
        _ => error.into(),
    })?;
    let bytes = read_whole(file.as_ref(), &path, HISTORY_FILE_SIZE_MAX)?;
    History::decode_file(&bytes, store, shards).map_err(|reason| refuse(&path, 0, reason))
}
