//! The two files of a table on a shard, the slot file and the page map: names, headers and sizes.
//!
//! A table keeps no file open, so a store can have more tables than descriptors. Each job opens the
//! files, and syncs its writes through the same descriptor: a later one might not report their loss.

use crate::error::{Corruption, FixedError, Result};
use crate::options::ShardIdent;
use slotcask_format::file_name::ShardFile;
use slotcask_format::page_map::{MAP_ENTRIES, map_block_offset};
use slotcask_format::slot::SlotLayout;
use slotcask_format::slot_file::{
    MAP_FILE_MAGIC, SLOT_FILE_DATA_OFFSET, SLOT_FILE_MAGIC, SlotFileHeader,
};
use slotcask_format::{BLOCK_SIZE, Reason};
use slotcask_io::{AlignedBuf, Env, File, IoErrorKind, OpenMode};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use zerocopy::IntoBytes;

/// The identity and file paths of a table on a shard. Also builds its corruption errors.
#[derive(Debug)]
pub(crate) struct Place {
    pub(crate) env: Env,
    pub(crate) ident: ShardIdent,
    pub(crate) table: u32,
    pub(crate) layout: SlotLayout,
    pub(crate) slots_path: PathBuf,
    pub(crate) map_path: PathBuf,
}

impl Place {
    pub(crate) fn new(
        env: &Env,
        dir: &Path,
        ident: ShardIdent,
        table: u32,
        layout: SlotLayout,
    ) -> Self {
        let slots_path = dir.join(ShardFile::Slots(table).name());
        let map_path = dir.join(ShardFile::Map(table).name());
        Self { env: env.clone(), ident, table, layout, slots_path, map_path }
    }

    /// Directory of the shard.
    pub(crate) fn dir(&self) -> &Path {
        self.slots_path.parent().unwrap_or(Path::new(""))
    }

    pub(crate) fn open_slots(&self, mode: OpenMode) -> Result<Arc<dyn File>> {
        Ok(self.env.disk.open(&self.slots_path, mode)?)
    }

    /// Offset of a page in the slot file.
    pub(crate) fn page_offset(&self, page: u32) -> u64 {
        SLOT_FILE_DATA_OFFSET + u64::from(page) * self.layout.page_size as u64
    }

    /// Size of a map file for this number of pages.
    pub(crate) fn map_size(pages: u32) -> u64 {
        map_block_offset(pages.div_ceil(MAP_ENTRIES as u32), 0)
    }

    /// Number of pages that both files have room for, given their sizes.
    pub(crate) fn pages_within(&self, slots_size: u64, map_size: u64) -> u32 {
        let slots = slots_size.saturating_sub(SLOT_FILE_DATA_OFFSET) / self.layout.page_size as u64;
        let blocks = map_size.saturating_sub(SLOT_FILE_DATA_OFFSET)
            / map_block_offset(1, 0).abs_diff(map_block_offset(0, 0));
        u32::try_from(slots.min(blocks * MAP_ENTRIES as u64)).unwrap_or(u32::MAX)
    }

    fn corruption(&self, path: &Path, what: &'static str, at: u64, reason: String) -> Corruption {
        let (table, shard) = (self.table, self.ident.shard);
        Corruption { what, path: path.to_owned(), table, shard, at, reason }
    }

    /// An error about the slot file.
    pub(crate) fn bad_slots(
        &self,
        what: &'static str,
        at: impl Into<u64>,
        reason: impl ToString,
    ) -> Corruption {
        self.corruption(&self.slots_path, what, at.into(), reason.to_string())
    }

    /// An error about the page map.
    pub(crate) fn bad_map(
        &self,
        what: &'static str,
        at: impl Into<u64>,
        reason: impl ToString,
    ) -> Corruption {
        self.corruption(&self.map_path, what, at.into(), reason.to_string())
    }

    fn header(&self, magic: u32) -> SlotFileHeader {
        SlotFileHeader::new(magic, self.ident.store, self.ident.shard, self.table, &self.layout)
    }
}

/// The open files of a table.
#[derive(Debug)]
pub(crate) struct Files {
    pub(crate) slots: Arc<dyn File>,
    pub(crate) map: Arc<dyn File>,
}

impl Files {
    /// Creates both files with their headers, and syncs them and their directory. Existing files are deleted first:
    /// they are left from a crash before the table's creation was committed.
    pub(crate) fn create(place: &Place) -> Result<Self> {
        let env = &place.env;
        let make = |path: &Path, magic: u32| -> Result<Arc<dyn File>> {
            env.disk.remove_if_there(path)?;
            let file = env.disk.open(path, OpenMode::Create)?;
            let mut blocks = AlignedBuf::zeroed(2 * BLOCK_SIZE);
            let header = place.header(magic);
            for block in blocks.as_chunks_mut::<BLOCK_SIZE>().0 {
                block[..SlotFileHeader::SIZE].copy_from_slice(header.as_bytes());
            }
            file.write_at(0, &blocks)?;
            file.sync()?;
            Ok(file)
        };
        let slots = make(&place.slots_path, SLOT_FILE_MAGIC)?;
        let map = make(&place.map_path, MAP_FILE_MAGIC)?;
        env.disk.sync_dir(place.dir())?;
        Ok(Self { slots, map })
    }

    /// Opens both files and checks that they belong to this table. Also returns the number of damaged header copies.
    pub(crate) fn open(place: &Place, writable: bool) -> Result<(Self, u32)> {
        let mode = if writable { OpenMode::ReadWrite } else { OpenMode::Read };
        let mut damaged = 0;
        let mut open = |path: &Path, magic: u32| -> Result<Arc<dyn File>> {
            let file = match place.env.disk.open(path, mode) {
                Ok(file) => file,
                Err(error) if error.kind == IoErrorKind::NotFound => {
                    let reason = "the file is missing".to_owned();
                    return Err(place.corruption(path, "file", 0, reason).into());
                }
                Err(error) => return Err(error.into()),
            };
            damaged += check_header(&*file, path, &place.header(magic), magic, place)?;
            Ok(file)
        };
        let files = Self {
            slots: open(&place.slots_path, SLOT_FILE_MAGIC)?,
            map: open(&place.map_path, MAP_FILE_MAGIC)?,
        };
        Ok((files, damaged))
    }

    /// Opens the files of a loaded table for writing. `slots` is the slot file, if it is open.
    pub(crate) fn reopen(place: &Place, slots: Option<Arc<dyn File>>) -> Result<Self> {
        Ok(Self {
            slots: slots.map_or_else(|| place.open_slots(OpenMode::ReadWrite), Ok)?,
            map: place.env.disk.open(&place.map_path, OpenMode::ReadWrite)?,
        })
    }

    /// Allocates space for `pages` pages in both files and syncs their sizes, so that no used page
    /// lies beyond the end of a file after a crash.
    pub(crate) fn allocate(&self, place: &Place, pages: u32) -> Result<()> {
        self.slots.allocate(place.page_offset(pages))?;
        self.map.allocate(Place::map_size(pages))?;
        self.slots.sync()?;
        self.map.sync()?;
        Ok(())
    }

    /// Number of pages that both files have room for.
    pub(crate) fn pages_allocated(&self, place: &Place) -> Result<u32> {
        Ok(place.pages_within(self.slots.size()?, self.map.size()?))
    }
}

/// Checks both copies of the header; one valid copy is enough. Returns the number of damaged copies.
fn check_header(
    file: &dyn File,
    path: &Path,
    expected: &SlotFileHeader,
    magic: u32,
    place: &Place,
) -> Result<u32> {
    if file.size()? < SLOT_FILE_DATA_OFFSET {
        let reason = format!("the file is shorter than its header, {SLOT_FILE_DATA_OFFSET} bytes");
        return Err(place.corruption(path, "header", 0, reason).into());
    }
    let mut blocks = AlignedBuf::zeroed(SLOT_FILE_DATA_OFFSET as usize);
    file.read_at(0, &mut blocks)?;
    let mut good = 0;
    let mut bad = None;
    for block in blocks.as_chunks::<BLOCK_SIZE>().0 {
        match SlotFileHeader::decode(magic, block) {
            Ok(header) => match header.foreign(expected) {
                None => good += 1,
                Some(reason) => {
                    let (path, reason) = (path.to_owned(), reason.to_string());
                    return Err(FixedError::Foreign { path, reason });
                }
            },
            Err(reason @ Reason::Version { .. }) => {
                return Err(FixedError::Newer {
                    path: path.to_owned(),
                    reason: reason.to_string(),
                });
            }
            Err(reason) => bad = Some(reason),
        }
    }
    match bad {
        Some(reason) if good == 0 => {
            Err(place.corruption(path, "header", 0, reason.to_string()).into())
        }
        _ => Ok(2 - good),
    }
}

/// Returns whether the table's slot file or page map exists.
///
/// # Errors
/// [`FixedError::Io`] when the disk fails.
pub fn has_files(env: &Env, dir: &Path, table: u32) -> Result<bool> {
    for file in [ShardFile::Slots(table), ShardFile::Map(table)] {
        if env.disk.stat(&dir.join(file.name()))?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Deletes the files of a dropped table, if they exist. The caller syncs the directory.
///
/// # Errors
/// [`FixedError::Io`] when the disk fails.
pub fn remove_files(env: &Env, dir: &Path, table: u32) -> Result<()> {
    for file in [ShardFile::Slots(table), ShardFile::Map(table)] {
        env.disk.remove_if_there(&dir.join(file.name()))?;
    }
    Ok(())
}
