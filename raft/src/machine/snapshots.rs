//! The snapshots of a node. Each is a directory `image-0`, `image-1`, ... with the files of an image in `data`, and a
//! file `snapshot` that describes the image once it is complete.
//!
//! Directories are reused. A directory without a description is free, even if it has files.

use crate::error::{Error, Result};
use crate::log::directory::create_dir;
use crate::machine::files::{self, SMALL_LEN_MAX};
use crate::machine::meta::SnapshotMeta;
use parking_lot::Mutex;
use slotcask_io::Env;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

/// File that describes the snapshot.
const META: &str = "snapshot";
/// Directory of the image.
const DATA: &str = "data";

/// The snapshots of a node.
#[derive(Debug)]
pub(crate) struct Snapshots {
    env: Env,
    dir: PathBuf,
    /// Directories in use.
    held: Mutex<BTreeMap<u32, Weak<Slot>>>,
    /// Locked while descriptions are listed or one is removed. A list could otherwise miss both a new snapshot and the
    /// one that it replaces.
    listing: Mutex<()>,
}

/// A snapshot directory. It is reserved as long as this value exists.
#[derive(Debug, Default)]
pub(crate) struct Slot {
    dir: PathBuf,
}

impl Slot {
    /// Path of the image.
    pub(crate) fn data(&self) -> PathBuf {
        self.dir.join(DATA)
    }
}

impl Snapshots {
    /// Opens the snapshots below `dir`, which is created if necessary.
    pub(crate) fn open(env: &Env, dir: &Path) -> Result<Self> {
        let dir = env.disk.absolute(dir)?;
        create_dir(env, &dir)?;
        Ok(Self { env: env.clone(), dir, held: Mutex::default(), listing: Mutex::default() })
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    fn dir_of(&self, number: u32) -> PathBuf {
        self.dir.join(format!("image-{number}"))
    }

    /// Lists complete snapshots from old to new, with the numbers of their directories. Skips damaged descriptions;
    /// later snapshots replace them.
    pub(crate) fn list(&self) -> Result<Vec<(SnapshotMeta, u32)>> {
        let _whole = self.listing.lock();
        let mut found = Vec::new();
        for number in self.numbers()? {
            let dir = self.dir_of(number);
            let Some(bytes) = files::read_small(&self.env, &dir, META)? else { continue };
            match SnapshotMeta::decode(&bytes) {
                Ok(meta) => found.push((meta, number)),
                Err(reason) => {
                    tracing::warn!(%reason, path = %dir.display(), "a damaged snapshot is skipped")
                }
            }
        }
        found.sort_by_key(|(meta, number)| (meta.applied.last, meta.created_ms, *number));
        Ok(found)
    }

    /// Reserves the directory `number` against removal and reuse.
    pub(crate) fn hold(&self, number: u32) -> Arc<Slot> {
        let mut held = self.held.lock();
        if let Some(slot) = held.get(&number).and_then(Weak::upgrade) {
            return slot;
        }
        let slot = Arc::new(Slot { dir: self.dir_of(number) });
        held.insert(number, Arc::downgrade(&slot));
        slot
    }

    /// Returns whether `slot` is one of these directories.
    pub(crate) fn has(&self, slot: &Arc<Slot>) -> bool {
        self.held.lock().values().any(|held| held.as_ptr() == Arc::as_ptr(slot))
    }

    /// As [`Snapshots::hold`]; `None` if the directory is in use.
    fn hold_unused(&self, number: u32) -> Option<Arc<Slot>> {
        let mut held = self.held.lock();
        if held.get(&number).is_some_and(|slot| slot.strong_count() > 0) {
            return None;
        }
        let slot = Arc::new(Slot { dir: self.dir_of(number) });
        held.insert(number, Arc::downgrade(&slot));
        Some(slot)
    }

    /// Numbers of all directories.
    fn numbers(&self) -> Result<Vec<u32>> {
        let entries = self.env.disk.list(&self.dir)?;
        let number = |name: &str| name.strip_prefix("image-")?.parse().ok();
        Ok(entries.iter().filter_map(|entry| number(&entry.name)).collect())
    }

    /// Removes the files of snapshots that were never completed, except for those in use.
    #[cfg(feature = "openraft")]
    pub(crate) fn remove_unfinished(&self) -> Result<()> {
        for slot in self.numbers()?.into_iter().filter_map(|number| self.hold_unused(number)) {
            if self.env.disk.stat(&slot.dir.join(META))?.is_none()
                && !files::files_below(&self.env, &slot.dir)?.is_empty()
            {
                files::empty(&self.env, &slot.dir)?;
            }
        }
        Ok(())
    }

    /// Reserves an empty directory for a new snapshot.
    pub(crate) fn begin(&self) -> Result<Arc<Slot>> {
        let is_free = |number| self.list().map(|all| all.iter().all(|(_, taken)| *taken != number));
        let mut number = 0;
        let slot = loop {
            // Until the directory is reserved, another thread may complete a snapshot in it.
            if is_free(number)?
                && let Some(slot) = self.hold_unused(number)
                && is_free(number)?
            {
                break slot;
            }
            number += 1;
        };
        files::make_dir(&self.env, &slot.dir)?;
        // A backup refuses a directory that has the subdirectories of a killed one, without their files.
        self.env.disk.remove_dir_all(&slot.data())?;
        files::empty(&self.env, &slot.dir)?;
        files::make_dir(&self.env, &slot.data())?;
        self.env.disk.sync_dir(&slot.dir)?;
        self.env.disk.sync_dir(&self.dir)?;
        Ok(slot)
    }

    /// Writes the description of the image in `slot`, which completes the snapshot. The image must be durable.
    pub(crate) fn commit(&self, slot: &Slot, meta: &SnapshotMeta) -> Result<()> {
        let bytes = meta.encode();
        if bytes.len() as u64 > SMALL_LEN_MAX {
            let (size, max) = (bytes.len(), SMALL_LEN_MAX as usize);
            return Err(Error::TooLarge { what: "the description of a snapshot", size, max });
        }
        files::replace_small(&self.env, &slot.dir, META, &bytes)
    }

    /// Returns whether a snapshot is being created, sent or received.
    #[cfg(feature = "cluster")]
    pub(crate) fn is_busy(&self) -> bool {
        self.held.lock().values().any(|slot| slot.strong_count() > 0)
    }

    /// Removes these snapshots, except for those in use. Returns the number of removed ones.
    pub(crate) fn remove(&self, snapshots: &[(SnapshotMeta, u32)]) -> Result<usize> {
        let mut gone = 0;
        for (meta, number) in snapshots {
            // The reservation keeps a new snapshot out of the directory until it is empty.
            let Some(slot) = self.hold_unused(*number) else { continue };
            // Another thread may have removed the snapshot, and reused its directory.
            if !self.list()?.iter().any(|(now, at)| at == number && now.id == meta.id) {
                continue;
            }
            let dir = &slot.dir;
            // Remove `META` first: a directory without that file holds no snapshot, and can be reused.
            let listing = self.listing.lock();
            // A reader may have joined the reservation. A later one lists the snapshots again, and misses this one.
            if Arc::strong_count(&slot) > 1 {
                continue;
            }
            self.env.disk.remove(&dir.join(META))?;
            drop(listing);
            self.env.disk.sync_dir(dir)?;
            files::empty(&self.env, dir)?;
            gone += 1;
        }
        Ok(gone)
    }
}
