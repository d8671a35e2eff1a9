//! The disk abstraction that the engine uses for all file access.
//!
//! Rules for every implementation:
//!  - Offsets and lengths are multiples of the block size (4096 bytes), and buffers are aligned to
//!    it ([`crate::AlignedBuf`]), so that any file can be opened with O_DIRECT. Implementations
//!    assert this.
//!  - After a failed write, the contents of its range are unspecified.
//!  - Written bytes are durable after [`File::sync`]. File names are durable after
//!    [`Disk::sync_dir`] on their directory.
//!  - Interrupted and short system calls are retried internally; callers never see them.

use crate::error::Result;
use std::fmt::Debug;
use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// How to open a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OpenMode {
    /// Read an existing file.
    Read,
    /// Read an existing file through the descriptor pool. The file's length must not change. The
    /// disk may close the descriptor between reads and reopen it by name, so there can be more such
    /// files than descriptors. The file stays readable if it is removed or renamed through this
    /// disk.
    Pooled,
    /// Like `Pooled`, but memory-mapped if the disk supports it. If the file shrinks or the device
    /// fails a read, the process may be killed.
    Map,
    /// Read and write an existing file.
    ReadWrite,
    /// Create a file for reading and writing. It must not exist yet.
    Create,
}

/// Metadata of a file or directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stat {
    /// Size in bytes.
    pub len: u64,
    /// True for a directory.
    pub is_dir: bool,
    /// The inode number, which distinguishes the file from its copies.
    pub identity: u64,
}

/// An entry of a directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DirEntry {
    /// The file name, without the directory. Invalid UTF-8 is converted lossily.
    pub name: String,
    /// The entry's metadata.
    pub stat: Stat,
}

/// One write of [`File::write_many`].
#[derive(Debug, Clone, Copy)]
pub struct Write<'a> {
    /// Offset in the file in bytes.
    pub offset: u64,
    /// The bytes to write: whole blocks, in a block-aligned buffer.
    pub data: &'a [u8],
}

/// Callback that receives the bytes that have arrived so far.
pub type Arrived<'a> = dyn FnMut(&mut [u8]) -> ControlFlow<()> + 'a;

/// A held lock on a file; released when dropped (and by the kernel when the process ends).
pub trait FileLock: Send + Sync + Debug {
    /// Returns a handle for verifying the locked path. The handle does not keep the lock alive.
    fn name(&self) -> Arc<dyn LockedName>;
}

impl<T: FileLock + ?Sized> FileLock for Arc<T> {
    fn name(&self) -> Arc<dyn LockedName> {
        (**self).name()
    }
}

/// The pins of one user of a directory: numbers below 2^62 that it holds, and that the other users can test. Any number
/// of users may pin the same number, so no call waits or is refused. Pins are not stored, and need no write permission.
/// They end when this value is dropped, or with its process.
pub trait Pins: FileLock {
    /// Adds these numbers.
    ///
    /// # Errors
    /// Returns the operating system's error.
    fn pin(&self, numbers: Range<u64>) -> Result<()>;

    /// Removes these numbers.
    ///
    /// # Errors
    /// Returns the operating system's error.
    fn unpin(&self, numbers: Range<u64>) -> Result<()>;

    /// Returns whether another user has pinned one of these numbers, none of which this user may have pinned.
    ///
    /// # Errors
    /// Returns the operating system's error.
    fn is_pinned(&self, numbers: Range<u64>) -> Result<bool>;
}

/// The role of a user of [`Pins`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PinUser {
    /// Holds the lock of the directory.
    Writer,
    /// Reads files that the writer may truncate. The disk maps no further file, because that would kill the process.
    Reader,
}

/// The path of a locked file, used to detect that the file was moved or replaced.
pub trait LockedName: Send + Sync + Debug {
    /// Checks that the path still refers to the file that was locked.
    ///
    /// # Errors
    /// Fails with kind `Moved` if the path refers to another file or to none. Otherwise returns the operating system's
    /// error.
    fn verify(&self) -> Result<()>;

    /// Checks that `dir` is still the same directory as at the first call with this path. `dir` is the lock's directory
    /// or a subdirectory of it, and the check applies while the lock is held. No-op on disks whose directories cannot
    /// be moved externally.
    ///
    /// # Errors
    /// Same as [`LockedName::verify`].
    fn verify_dir(&self, _dir: &Path) -> Result<()> {
        Ok(())
    }
}

/// A file system: opens files, and changes and syncs directories.
pub trait Disk: Send + Sync + Debug {
    /// Opens a file.
    ///
    /// # Errors
    /// Returns the operating system's error, typically of kind `NotFound`, `AlreadyExists`,
    /// `PermissionDenied` or `NoDescriptors`.
    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>>;

    /// Returns the entries of a directory, sorted by name.
    ///
    /// # Errors
    /// Returns the operating system's error.
    fn list(&self, dir: &Path) -> Result<Vec<DirEntry>>;

    /// Returns the metadata of `path`; `None` if it does not exist.
    ///
    /// # Errors
    /// Returns the operating system's error.
    fn stat(&self, path: &Path) -> Result<Option<Stat>>;

    /// Creates a directory. Its parent must exist.
    ///
    /// # Errors
    /// Returns the operating system's error.
    fn create_dir(&self, dir: &Path) -> Result<()>;

    /// Renames a file, replacing an existing one, or a directory. Windows refuses with the kind `PermissionDenied` if
    /// the directory has open files, and on some file systems if the replaced file is open.
    ///
    /// # Errors
    /// Returns the operating system's error.
    fn rename(&self, from: &Path, to: &Path) -> Result<()>;

    /// Removes a file. Open handles can still read it.
    ///
    /// # Errors
    /// Returns the operating system's error, or kind `NoDescriptors` if too many removed files are
    /// still open.
    fn remove(&self, path: &Path) -> Result<()>;

    /// Removes a directory and its contents, if it exists. After an error or a power loss, some of
    /// the contents may remain.
    ///
    /// # Errors
    /// Returns the operating system's error.
    fn remove_dir_all(&self, dir: &Path) -> Result<()>;

    /// Removes a directory if it is empty; no-op otherwise.
    ///
    /// # Errors
    /// Returns the operating system's error.
    fn remove_dir(&self, dir: &Path) -> Result<()> {
        if self.list(dir)?.is_empty() { self.remove_dir_all(dir) } else { Ok(()) }
    }

    /// Makes the names in `dir` durable.
    ///
    /// # Errors
    /// Returns the operating system's error.
    fn sync_dir(&self, dir: &Path) -> Result<()>;

    /// Takes an exclusive lock on the file `path`, creating the file if necessary.
    ///
    /// # Errors
    /// Fails with kind `Locked` if the file is already locked, or with the operating system's
    /// error.
    fn lock(&self, path: &Path) -> Result<Box<dyn FileLock>>;

    /// The disk that this one wraps, if any. By default, that disk answers [`Disk::absolute`] and the questions about
    /// sizes and features.
    fn wrapped(&self) -> Option<&dyn Disk> {
        None
    }

    /// Makes `path` independent of the working directory.
    ///
    /// # Errors
    /// Fails if the working directory cannot be determined.
    fn absolute(&self, path: &Path) -> Result<PathBuf> {
        self.wrapped().map_or_else(|| Ok(path.to_owned()), |disk| disk.absolute(path))
    }

    /// Takes a shared lock on the existing file `path`, which excludes [`Disk::lock`]. A disk
    /// without shared locks takes an exclusive one.
    ///
    /// # Errors
    /// Fails like [`Disk::lock`], or with kind `NotFound` if the file does not exist.
    fn lock_shared(&self, path: &Path) -> Result<Box<dyn FileLock>> {
        self.lock(path)
    }

    /// Becomes a user of the pins of `dir`. Returns `None` if the disk or its file system has none.
    ///
    /// # Errors
    /// Returns the operating system's error.
    fn pins(&self, _dir: &Path, _user: PinUser) -> Result<Option<Arc<dyn Pins>>> {
        Ok(None)
    }

    /// Returns the size of the file system of `dir` in bytes, if known.
    fn size_bytes(&self, dir: &Path) -> Option<u64> {
        self.wrapped()?.size_bytes(dir)
    }

    /// Returns the free bytes on the file system of `dir`, if known.
    fn free_bytes(&self, dir: &Path) -> Option<u64> {
        self.wrapped()?.free_bytes(dir)
    }

    /// Describes each feature that this disk lacks (O_DIRECT, io_uring, ...) in one sentence, with
    /// advice.
    fn fallbacks(&self) -> Vec<String> {
        self.wrapped().map_or_else(Vec::new, Disk::fallbacks)
    }

    /// Returns whether this disk encrypts its files.
    fn is_encrypted(&self) -> bool {
        self.wrapped().is_some_and(Disk::is_encrypted)
    }

    /// Returns whether the files exist only in a simulation.
    fn is_simulated(&self) -> bool {
        self.wrapped().is_some_and(Disk::is_simulated)
    }

    /// Bytes that each file takes on the device beyond its size.
    fn hidden_bytes(&self) -> u64 {
        self.wrapped().map_or(0, Disk::hidden_bytes)
    }
}

impl dyn Disk + '_ {
    /// Removes a file if it exists.
    ///
    /// # Errors
    /// Same as [`Disk::remove`].
    pub fn remove_if_there(&self, path: &Path) -> Result<()> {
        self.stat(path)?.map_or(Ok(()), |_| self.remove(path))
    }
}

/// An open file. All methods may be called from several threads.
pub trait File: Send + Sync + Debug {
    /// Fills `buf` from `offset`.
    ///
    /// # Errors
    /// Fails with kind `UnexpectedEof` if the file is too short; `buf` then starts with the bytes
    /// up to the end of the file. Otherwise returns the operating system's error.
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> Result<()>;

    /// Like [`File::read_at`], but only the bytes at the file's offsets `wanted` must be right. An
    /// encrypted file leaves the others encrypted.
    ///
    /// # Errors
    /// Same as [`File::read_at`].
    fn read_part(&self, offset: u64, buf: &mut [u8], _wanted: Range<u64>) -> Result<()> {
        self.read_at(offset, buf)
    }

    /// Fills `buf` from `offset` in pieces of `piece_len` bytes, a multiple of the block size.
    /// After each piece, calls `arrived` with the part of `buf` filled so far, while reading ahead
    /// if the disk supports it. If `arrived` returns `Break`, the read stops and the rest of `buf`
    /// is unspecified.
    ///
    /// # Errors
    /// Same as [`File::read_at`]. An error is returned only after all earlier pieces were
    /// delivered.
    fn read_in_pieces(
        &self,
        offset: u64,
        buf: &mut [u8],
        piece_len: usize,
        arrived: &mut Arrived<'_>,
    ) -> Result<()>;

    /// Writes all of `data` at `offset`.
    ///
    /// # Errors
    /// Returns the operating system's error.
    fn write_at(&self, offset: u64, data: &[u8]) -> Result<()>;

    /// Performs all writes in any order, concurrently if the disk supports it. Returns when all are
    /// done.
    ///
    /// # Errors
    /// Returns the first error. Any of the writes may then have happened.
    fn write_many(&self, writes: &[Write<'_>]) -> Result<()>;

    /// Makes all writes durable, with the size needed to read them. On Windows, the file must be open for writing.
    ///
    /// # Errors
    /// Returns the operating system's error. After a failure, a later successful sync does not make
    /// the earlier writes durable.
    fn sync(&self) -> Result<()>;

    /// Size in bytes.
    ///
    /// # Errors
    /// Returns the operating system's error.
    fn size(&self) -> Result<u64>;

    /// Extends the file to at least `size` bytes and reserves disk space for all of it. New bytes
    /// read as zeros. Do not call this while another thread writes beyond the end of the file,
    /// because a failure truncates the file to its previous size.
    ///
    /// # Errors
    /// Fails with kind `DiskFull` or `FileTooLarge` if there is no room. The existing contents are
    /// unchanged.
    fn allocate(&self, size: u64) -> Result<()>;

    /// Ensures that overwriting `len` existing bytes at `offset` needs no new disk space. This
    /// matters if a reflink copy shares the file's blocks. Call it before any overwrite that must
    /// not fail.
    ///
    /// # Errors
    /// Fails with kind `DiskFull` if there is no room. Nothing has changed in that case.
    fn claim(&self, _offset: u64, _len: u64) -> Result<()> {
        Ok(())
    }

    /// Truncates the file to `size` bytes, which need not be whole blocks, and frees the rest. A
    /// crash before the next sync may restore the old length. Do not call this while other threads
    /// access bytes beyond `size`.
    ///
    /// # Errors
    /// Returns the operating system's error.
    fn truncate(&self, size: u64) -> Result<()>;

    /// Describes damage that the opening of the file found and could do without.
    fn notice(&self) -> Option<&'static str> {
        None
    }
}
