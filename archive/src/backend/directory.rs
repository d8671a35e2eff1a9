//! An archive in a directory. A put writes a temporary file, syncs it, and renames it.

use crate::backend::{Backend, Entry};
use crate::envelope::{OBJECT_SIZE_MAX, check_room};
use crate::error::{Error, Result};
use crate::names::{BASES, LINES, LOG};
use slotcask_format::BLOCK_SIZE;
use slotcask_io::{AlignedBuf, Env, File, IoError, IoErrorKind, OpenMode};
use std::path::{Path, PathBuf};

/// Suffix of a file whose put has not ended. Listings omit it.
const UNFINISHED: &str = ".unfinished";

/// Bytes to write or read at once.
const STEP: usize = 1 << 20;

/// An archive on a file system.
#[derive(Debug)]
pub struct Directory {
    env: Env,
    root: PathBuf,
    url: String,
}

impl Directory {
    /// Uses the directory `root` of `env`, whose disk must not encrypt. The first put creates the directory.
    ///
    /// # Errors
    /// If `root` is a file, or the working directory is unknown.
    pub fn new(env: Env, root: &Path) -> Result<Self> {
        let root: PathBuf = env.disk.absolute(root)?.components().collect();
        let url = root.display().to_string();
        if env.disk.stat(&root).is_ok_and(|found| found.is_some_and(|found| !found.is_dir)) {
            return Err(Error::Options {
                reason: format!("{url} is a file"),
                advice: "name a directory",
            });
        }
        Ok(Self { env, root, url })
    }

    fn failed(&self, action: &'static str, error: &IoError) -> Error {
        let advice = match error.kind {
            IoErrorKind::DiskFull => {
                "free some space there, or keep the archive for a shorter time"
            }
            _ => "check that the directory is mounted, and that this user may use it",
        };
        Error::Unavailable { action, url: self.url.clone(), reason: error.to_string(), advice }
    }

    /// Refuses a missing directory behind a broken link, whose target may have objects once it is mounted.
    fn check_links(&self, dir: &str) -> Result<()> {
        let path: PathBuf = self.root.join(dir).components().collect();
        let mut missing =
            path.ancestors().take_while(|it| !self.env.disk.is_simulated() && !it.exists());
        let Some(link) = missing.find(|it| it.is_symlink()) else { return Ok(()) };
        Err(Error::Unavailable {
            action: "list",
            url: self.url.clone(),
            reason: format!("{} is a broken link", link.display()),
            advice: "mount or create its target",
        })
    }

    /// Creates a directory and its missing parents durably.
    fn make_dir(&self, dir: &Path) -> slotcask_io::Result<()> {
        let Some(parent) = dir.parent() else { return Ok(()) };
        if self.env.disk.stat(dir)?.is_some() {
            return Ok(());
        }
        self.make_dir(parent)?;
        match self.env.disk.create_dir(dir) {
            Err(error) if error.kind != IoErrorKind::AlreadyExists => Err(error),
            _ => self.env.disk.sync_dir(parent),
        }
    }

    fn write(&self, name: &str, bytes: &[u8]) -> slotcask_io::Result<()> {
        let (disk, path) = (&self.env.disk, self.root.join(name));
        let dir = path.parent().unwrap_or(&self.root);
        // A disk that is not mounted leaves an empty directory. An object written there would be lost.
        if let [LOG | BASES, line, ..] = name.split('/').collect::<Vec<_>>()[..] {
            disk.open(&self.root.join(LINES).join(line), OpenMode::Read)?;
        }
        self.make_dir(dir)?;
        let mut random = [0; 8];
        self.env.entropy.fill(&mut random);
        let temporary =
            self.root.join(format!("{name}.{:x}{UNFINISHED}", u64::from_le_bytes(random)));
        let file = disk.open(&temporary, OpenMode::Create)?;
        let written = fill(&*file, bytes).and_then(|()| disk.rename(&temporary, &path));
        if written.is_err() {
            // Retention removes the file if this fails too.
            let _ = disk.remove(&temporary);
        }
        written.and_then(|()| disk.sync_dir(dir))
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>> {
        let failed = |error| self.failed("read", &error);
        let file = found(self.env.disk.open(&self.root.join(name), OpenMode::Read));
        let Some(file) = file.map_err(failed)? else { return Ok(None) };
        // The caller finds that a truncated object is damaged.
        let size =
            Some(file.size().map_err(failed)?).filter(|it| *it <= OBJECT_SIZE_MAX).unwrap_or(0);
        check_room(size)?;
        content_of(&*file, size as usize).map(Some).map_err(failed)
    }
}

fn content_of(file: &dyn File, size: usize) -> slotcask_io::Result<Vec<u8>> {
    let mut buffer =
        AlignedBuf::zeroed(size.min(STEP).next_multiple_of(BLOCK_SIZE).max(BLOCK_SIZE));
    let mut bytes = Vec::with_capacity(size);
    while bytes.len() < size {
        let len = (size - bytes.len()).min(buffer.len());
        match file.read_at(bytes.len() as u64, &mut buffer) {
            Err(error) if error.kind != IoErrorKind::UnexpectedEof => return Err(error),
            _ => bytes.extend_from_slice(&buffer[..len]),
        }
    }
    Ok(bytes)
}

fn fill(file: &dyn File, bytes: &[u8]) -> slotcask_io::Result<()> {
    let mut buffer = AlignedBuf::zeroed(bytes.len().min(STEP).next_multiple_of(BLOCK_SIZE));
    for (at, step) in bytes.chunks(STEP).enumerate() {
        buffer[..step.len()].copy_from_slice(step);
        file.write_at((at * STEP) as u64, &buffer[..step.len().next_multiple_of(BLOCK_SIZE)])?;
    }
    file.truncate(bytes.len() as u64)?;
    file.sync()
}

/// Turns a missing file into `None`.
fn found<T>(result: slotcask_io::Result<T>) -> slotcask_io::Result<Option<T>> {
    match result {
        Err(error) if error.kind == IoErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

impl Backend for Directory {
    fn url(&self) -> &str {
        &self.url
    }

    fn put(&self, objects: &[(&str, &[u8])]) -> Vec<Result<()>> {
        let put = |(name, bytes): &(&str, &[u8])| self.write(name, bytes);
        objects.iter().map(|it| put(it).map_err(|error| self.failed("write to", &error))).collect()
    }

    fn get(&self, names: &[&str]) -> Vec<Result<Option<Vec<u8>>>> {
        names.iter().map(|name| self.read(name)).collect()
    }

    fn list(&self, dir: &str) -> Result<Vec<Entry>> {
        let listed = found(self.env.disk.list(&self.root.join(dir)));
        let Some(entries) = listed.map_err(|error| self.failed("list", &error))? else {
            return self.check_links(dir).map(|()| Vec::new());
        };
        let whole = entries.into_iter().filter(|entry| !entry.name.ends_with(UNFINISHED));
        Ok(whole
            .map(|it| Entry { size: (!it.stat.is_dir).then_some(it.stat.len), name: it.name })
            .collect())
    }

    fn delete(&self, names: &[&str]) -> Result<()> {
        let mut dirs = Vec::new();
        let mut delete = || {
            for path in names.iter().map(|name| self.root.join(name)) {
                if found(self.env.disk.remove(&path))?.is_some() {
                    dirs.extend(path.parent().map(Path::to_owned));
                }
            }
            dirs.dedup();
            dirs.iter().try_for_each(|dir| self.env.disk.sync_dir(dir))
        };
        delete().map_err(|error| self.failed("delete from", &error))
    }

    fn tidy(&self, dir: &str) {
        if self.list(dir).is_ok_and(|entries| entries.is_empty()) {
            // An empty directory does no harm, and the next pass of retention tries again.
            let _ = self.env.disk.remove_dir_all(&self.root.join(dir));
        }
    }

    fn directory(&self) -> Option<&Path> {
        Some(&self.root)
    }
}
