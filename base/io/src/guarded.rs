//! A disk wrapper that detects when a store's directory is moved or replaced.
//!
//! Paths are resolved on every use. If an open store's directory is moved and another store takes
//! its place, the same paths lead to the other store's files. Before each operation by path, the
//! wrapper therefore checks that the lock file is still the one that was locked. It also checks
//! that the path's directory is the same as at its first use, because a subdirectory can be
//! replaced on its own. Open files need no check: they are unaffected by a move.
//!
//! After a mismatch, the store stops writing. All acknowledged writes went to the open files, and
//! are therefore in the moved directory.

use crate::disk::{DirEntry, Disk, File, FileLock, LockedName, OpenMode, PinUser, Pins, Stat};
use crate::error::{IoError, IoErrorKind, Result};
use std::fmt;
use std::path::Path;
use std::sync::{Arc, OnceLock};

/// Callback for when the directory is found to be moved or replaced.
type Lost = Box<dyn Fn(&IoError) + Send + Sync>;

/// A disk that opens files and changes directories only while the lock file and the directories are
/// unchanged. Otherwise operations fail with kind `Moved`.
///
/// A move between the check and the operation is detected when that operation fails, or else by the next operation.
pub struct GuardedDisk {
    disk: Arc<dyn Disk>,
    name: Arc<dyn LockedName>,
    lost: OnceLock<Lost>,
}

impl GuardedDisk {
    /// Wraps `disk`, guarded by the file that `lock` has locked. The wrapper does not keep the lock
    /// alive.
    #[must_use]
    pub fn new(disk: Arc<dyn Disk>, lock: &dyn FileLock) -> Self {
        Self { disk, name: lock.name(), lost: OnceLock::new() }
    }

    /// Registers `lost` to be called whenever a move is detected. The callback runs on the detecting thread, which may
    /// hold locks. Only the first registration has an effect.
    pub fn when_lost(&self, lost: impl Fn(&IoError) + Send + Sync + 'static) {
        let _ = self.lost.set(Box::new(lost));
    }

    /// Verifies `dir`, then runs `call`, which uses paths in `dir`.
    fn within<T>(&self, dir: &Path, call: impl FnOnce() -> Result<T>) -> Result<T> {
        self.verify(dir)?;
        call().map_err(|error| match self.verify(dir) {
            // The call failed because the directory was moved after the check.
            Err(moved) if moved.kind == IoErrorKind::Moved => moved,
            _ => error,
        })
    }

    fn verify(&self, dir: &Path) -> Result<()> {
        self.name.verify().and_then(|()| self.name.verify_dir(dir)).inspect_err(|error| {
            if error.kind == IoErrorKind::Moved
                && let Some(lost) = self.lost.get()
            {
                lost(error);
            }
        })
    }
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(path)
}

impl fmt::Debug for GuardedDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GuardedDisk")
            .field("disk", &self.disk)
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

impl Disk for GuardedDisk {
    fn wrapped(&self) -> Option<&dyn Disk> {
        Some(&*self.disk)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        self.within(parent(path), || self.disk.open(path, mode))
    }

    fn list(&self, dir: &Path) -> Result<Vec<DirEntry>> {
        self.disk.list(dir)
    }

    fn stat(&self, path: &Path) -> Result<Option<Stat>> {
        self.disk.stat(path)
    }

    fn create_dir(&self, dir: &Path) -> Result<()> {
        self.within(parent(dir), || self.disk.create_dir(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        let rename = || self.within(parent(from), || self.disk.rename(from, to));
        if parent(from) == parent(to) { rename() } else { self.within(parent(to), rename) }
    }

    fn remove(&self, path: &Path) -> Result<()> {
        self.within(parent(path), || self.disk.remove(path))
    }

    fn remove_dir_all(&self, dir: &Path) -> Result<()> {
        self.within(parent(dir), || self.disk.remove_dir_all(dir))
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        self.within(dir, || self.disk.sync_dir(dir))
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn FileLock>> {
        self.disk.lock(path)
    }

    fn lock_shared(&self, path: &Path) -> Result<Box<dyn FileLock>> {
        self.disk.lock_shared(path)
    }

    fn pins(&self, dir: &Path, user: PinUser) -> Result<Option<Arc<dyn Pins>>> {
        self.disk.pins(dir, user)
    }
}
