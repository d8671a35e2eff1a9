//! Replaces small files, and reads them without trust in their content.

use slotcask_format::file_name::{SUPERBLOCK, TEMPORARY};
use slotcask_format::{BLOCK_SIZE, Reason};
use slotcask_io::{AlignedBuf, Env, File, OpenMode};
use slotcask_shard::{Error, Result};
use std::path::{Path, PathBuf};

/// The replacement of a small file. A crash leaves the old content or the new one. All errors are the disk's.
#[derive(Debug)]
pub struct SmallFile<'a> {
    env: &'a Env,
    dir: &'a Path,
    name: &'a str,
}

impl<'a> SmallFile<'a> {
    /// Names the file.
    #[must_use]
    pub const fn new(env: &'a Env, dir: &'a Path, name: &'a str) -> Self {
        Self { env, dir, name }
    }

    /// Replaces the file durably with `blocks`, by the three steps below.
    pub fn replace(&self, blocks: &AlignedBuf) -> slotcask_io::Result<()> {
        self.remove_leftover()?;
        self.write(blocks)?;
        self.place()
    }

    /// Removes the temporary file of an interrupted replacement.
    pub fn remove_leftover(&self) -> slotcask_io::Result<()> {
        self.env.disk.remove_if_there(&self.temporary())
    }

    /// Writes and syncs the temporary file.
    pub fn write(&self, blocks: &AlignedBuf) -> slotcask_io::Result<()> {
        let file = self.env.disk.open(&self.temporary(), OpenMode::Create)?;
        file.write_at(0, blocks)?;
        file.sync()
    }

    /// Renames the temporary file over the file, durably.
    pub fn place(&self) -> slotcask_io::Result<()> {
        self.env.disk.rename(&self.temporary(), &self.dir.join(self.name))?;
        self.env.disk.sync_dir(self.dir)
    }

    pub(crate) fn temporary(&self) -> PathBuf {
        self.dir.join(format!("{}{TEMPORARY}", self.name))
    }
}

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
        // Zeros are what a failed disk or an interrupted copy leaves.
        Reason::Magic { found: 1.., .. }
            if path.file_name().is_some_and(|name| name == SUPERBLOCK) =>
        {
            let reason = format!(
                "the file {:?} is not slotcask's ({reason})",
                path.file_name().unwrap_or_default()
            );
            Error::NotAStore { path: path.parent().unwrap_or(path).to_owned(), reason }
        }
        // Only whole blocks were read.
        Reason::Short { found: 0, .. } => Error::corrupt(path, at, "the file has lost its end"),
        reason => Error::corrupt(path, at, reason.to_string()),
    }
}
