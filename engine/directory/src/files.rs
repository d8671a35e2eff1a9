//! Reads small files with untrusted content.

use slotcask_format::file_name::SUPERBLOCK;
use slotcask_format::{BLOCK_SIZE, Reason};
use slotcask_io::{AlignedBuf, File};
use slotcask_shard::{Error, Result};
use std::path::Path;

/// Reads a whole small file. `path` is for the error text.
///
/// # Errors
/// [`Error::Corrupt`] if the file is longer than `size_max`. The limit keeps a damaged length from causing a large
/// allocation.
pub(crate) fn read_whole(file: &dyn File, path: &Path, size_max: u64) -> Result<AlignedBuf> {
    let found = file.size()?;
    if found > size_max {
        let what = "bytes of the file";
        return Err(refuse(path, 0, Reason::Range { what, found, max: size_max }));
    }
    read_front(file, size_max)
}

/// Reads whole blocks from the front of a file, up to `size_max` bytes.
pub(crate) fn read_front(file: &dyn File, size_max: u64) -> Result<AlignedBuf> {
    let size = file.size()?.min(size_max);
    let whole = usize::try_from(size).unwrap_or(usize::MAX) / BLOCK_SIZE * BLOCK_SIZE;
    let mut bytes = AlignedBuf::zeroed(whole.max(BLOCK_SIZE));
    if whole == 0 {
        bytes.set_len(0);
    } else {
        file.read_at(0, &mut bytes)?;
    }
    Ok(bytes)
}

/// Converts the reason why a file was rejected into an error.
pub(crate) fn refuse(path: &Path, at: u64, reason: Reason) -> Error {
    match reason {
        Reason::Version { .. } | Reason::Unknown { what: "required features", .. } => {
            Error::NewerFormat { path: path.to_owned(), reason: reason.to_string() }
        }
        Reason::Magic { .. } if path.file_name().is_some_and(|name| name == SUPERBLOCK) => {
            let reason = format!(
                "the file {:?} is not slotcask's ({reason})",
                path.file_name().unwrap_or_default()
            );
            Error::NotAStore { path: path.parent().unwrap_or(path).to_owned(), reason }
        }
        reason => Error::corrupt(path, at, reason.to_string()),
    }
}
