//! The disk of a writer. It hides the files that are [kept](KeptFiles) for readers from the rest of the engine.
//!
//! | call | if a reader needs the file | on a full disk |
//! | --- | --- | --- |
//! | remove | succeeds, and keeps the file | |
//! | rename | fails with the kind `Locked`, because the new name would let the file be overwritten | frees kept files |
//! | truncate | succeeds, and leaves the length | |
//! | create, allocate, claim, write | | frees kept files |
//! | free bytes | | counts kept files as free |

use super::kept_files::{FileId, KeptFiles, id_of};
use slotcask_io::{
    Arrived, DirEntry, Disk, File, FileLock, IoError, IoErrorKind, OpenMode, Result, Stat, Write,
};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct KeepingDisk(pub Arc<KeptFiles>);

impl KeepingDisk {
    fn disk(&self) -> &dyn Disk {
        &*self.0.env.disk
    }
}

impl Disk for KeepingDisk {
    fn wrapped(&self) -> Option<&dyn Disk> {
        Some(self.disk())
    }

    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        if mode == OpenMode::Create {
            self.0.vacate(path)?;
        }
        let mut file = self.0.with_room(|| self.disk().open(path, mode))?;
        if matches!(mode, OpenMode::Create | OpenMode::ReadWrite) {
            file = Arc::new(WrittenFile { file, id: id_of(path), kept: Arc::clone(&self.0) });
        }
        self.0.note_opened(path, &file);
        Ok(file)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        if id_of(from).is_some_and(|id| self.0.is_read(id)) {
            let message = "another process reads this file";
            return Err(IoError::new("rename", from, IoErrorKind::Locked, message));
        }
        self.0.vacate(to)?;
        let renamed = self.0.with_room(|| self.disk().rename(from, to));
        renamed.map(|()| self.0.note_moved(from, Some(to)))
    }

    fn remove(&self, path: &Path) -> Result<()> {
        if self.0.keep(path)? {
            return Ok(());
        }
        self.disk().remove(path).map(|()| self.0.note_moved(path, None))
    }

    fn free_bytes(&self, dir: &Path) -> Option<u64> {
        Some(self.disk().free_bytes(dir)? + self.0.bytes())
    }

    fn list(&self, dir: &Path) -> Result<Vec<DirEntry>> {
        self.disk().list(dir)
    }

    fn stat(&self, path: &Path) -> Result<Option<Stat>> {
        self.disk().stat(path)
    }

    fn create_dir(&self, dir: &Path) -> Result<()> {
        self.disk().create_dir(dir)
    }

    fn remove_dir_all(&self, dir: &Path) -> Result<()> {
        self.disk().remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        self.disk().sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn FileLock>> {
        self.disk().lock(path)
    }

    fn lock_shared(&self, path: &Path) -> Result<Box<dyn FileLock>> {
        self.disk().lock_shared(path)
    }
}

/// A file that is open for writing.
#[derive(Debug)]
struct WrittenFile {
    file: Arc<dyn File>,
    id: Option<FileId>,
    kept: Arc<KeptFiles>,
}

impl File for WrittenFile {
    fn write_at(&self, offset: u64, data: &[u8]) -> Result<()> {
        self.kept.with_room(|| self.file.write_at(offset, data))
    }

    fn write_many(&self, writes: &[Write<'_>]) -> Result<()> {
        self.kept.with_room(|| self.file.write_many(writes))
    }

    fn allocate(&self, size: u64) -> Result<()> {
        self.kept.with_room(|| self.file.allocate(size))
    }

    fn claim(&self, offset: u64, len: u64) -> Result<()> {
        self.kept.with_room(|| self.file.claim(offset, len))
    }

    fn truncate(&self, size: u64) -> Result<()> {
        // The next opening truncates a data file that is longer than its manifest says.
        if self.id.is_some_and(|id| self.kept.is_read_from(id, size)) {
            return Ok(());
        }
        self.file.truncate(size)
    }

    fn read_at(&self, offset: u64, buf: &mut [u8]) -> Result<()> {
        self.file.read_at(offset, buf)
    }

    fn read_part(&self, offset: u64, buf: &mut [u8], wanted: Range<u64>) -> Result<()> {
        self.file.read_part(offset, buf, wanted)
    }

    fn read_in_pieces(
        &self,
        offset: u64,
        buf: &mut [u8],
        piece_len: usize,
        arrived: &mut Arrived<'_>,
    ) -> Result<()> {
        self.file.read_in_pieces(offset, buf, piece_len, arrived)
    }

    fn sync(&self) -> Result<()> {
        self.file.sync()
    }

    fn size(&self) -> Result<u64> {
        self.file.size()
    }

    fn notice(&self) -> Option<&'static str> {
        self.file.notice()
    }
}
