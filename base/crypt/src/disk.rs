//! The disk that encrypts the files of another disk, and hides their headers.

use crate::file::{Buffers, EncryptedFile};
use crate::header::{self, FileKey, HIDDEN, Header};
use crate::keys::EncryptionKeys;
use slotcask_format::file_name::ShardFile;
use slotcask_format::mutants;
use slotcask_io::{
    AlignedBuf, DirEntry, Disk, Entropy, Env, File, FileLock, OpenMode, PinUser, Pins, Result, Stat,
};
use std::path::Path;
use std::sync::Arc;

#[derive(Debug)]
pub(crate) struct EncryptedDisk {
    disk: Arc<dyn Disk>,
    entropy: Arc<dyn Entropy>,
    keys: EncryptionKeys,
    buffers: Arc<Buffers>,
}

/// Returns whether the file only holds disk space, so that it can get a new key.
pub(crate) fn is_disposable(path: &Path) -> bool {
    let kind = path.file_name().and_then(|name| ShardFile::parse(name.to_str()?));
    kind.is_some_and(|kind| !kind.has_content())
}

impl EncryptedDisk {
    pub(crate) fn new(env: &Env, keys: EncryptionKeys) -> Self {
        Self { disk: env.disk.clone(), entropy: env.entropy.clone(), keys, buffers: Arc::default() }
    }

    /// Writes both copies of the header durably. The file must have no content that matters.
    fn begin(&self, file: &dyn File, key: &FileKey) -> Result<()> {
        let block = header::block(&self.keys, &*self.entropy, key);
        file.write_at(0, &AlignedBuf::copy_of(&block.repeat(2)))?;
        if mutants::active("header_not_synced") { Ok(()) } else { file.sync() }
    }

    fn create(&self, path: &Path) -> Result<EncryptedFile> {
        let (file, key) =
            (self.disk.open(path, OpenMode::Create)?, header::new_key(&*self.entropy));
        if let Err(error) = self.begin(&*file, &key) {
            // A failed creation leaves no file. If the removal fails too, the file is empty.
            let _ = self.disk.remove(path);
            return Err(error);
        }
        Ok(EncryptedFile::new(file, path, &key, None, self.buffers.clone()))
    }

    fn open_existing(&self, path: &Path, mode: OpenMode) -> Result<EncryptedFile> {
        let file = self.disk.open(path, mode)?;
        let header = Header::read(&*file, path, &self.keys)?;
        let (found, writes) = (header.key(path), mode == OpenMode::ReadWrite);
        let is_renewed =
            writes && is_disposable(path) && (found.is_err() || header.notice().is_some());
        let found = if is_renewed { found.unwrap_or(None) } else { found? };
        let is_trusted = found.is_some() && mutants::active("trust_found_header");
        let key = found.unwrap_or_else(|| header::new_key(&*self.entropy));
        if is_renewed || (writes && header.is_empty && !is_trusted) {
            // A killed process may have written the header without a sync. If it has truncated the file, the old content
            // must not return behind a torn header.
            file.sync()?;
            self.begin(&*file, &key)?;
        }
        Ok(EncryptedFile::new(file, path, &key, header.notice(), self.buffers.clone()))
    }
}

fn shown(stat: Stat) -> Stat {
    let is_same = stat.is_dir || mutants::active("stat_shows_header");
    Stat { len: if is_same { stat.len } else { stat.len.saturating_sub(HIDDEN) }, ..stat }
}

impl Disk for EncryptedDisk {
    fn wrapped(&self) -> Option<&dyn Disk> {
        Some(&*self.disk)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        Ok(Arc::new(match mode {
            OpenMode::Create => self.create(path)?,
            _ => self.open_existing(path, mode)?,
        }))
    }

    fn list(&self, dir: &Path) -> Result<Vec<DirEntry>> {
        let mut entries = self.disk.list(dir)?;
        entries.iter_mut().for_each(|entry| entry.stat = shown(entry.stat));
        Ok(entries)
    }

    fn stat(&self, path: &Path) -> Result<Option<Stat>> {
        Ok(self.disk.stat(path)?.map(shown))
    }

    fn create_dir(&self, dir: &Path) -> Result<()> {
        self.disk.create_dir(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.disk.rename(from, to)
    }

    fn remove(&self, path: &Path) -> Result<()> {
        self.disk.remove(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> Result<()> {
        self.disk.remove_dir_all(dir)
    }

    fn remove_dir(&self, dir: &Path) -> Result<()> {
        self.disk.remove_dir(dir)
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        self.disk.sync_dir(dir)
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

    fn is_encrypted(&self) -> bool {
        true
    }

    fn hidden_bytes(&self) -> u64 {
        if mutants::active("lend_without_header") { 0 } else { HIDDEN }
    }
}
