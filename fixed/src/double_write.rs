//! The double-write area, one file per shard. Each batch of pages is written here and synced before
//! it is written in place, so that a page torn by a power failure can be restored.
//!
//! The area always holds the last batch that was written on its shard, for any of the tables. States after a crash:
//!
//! | time of the crash | double-write area | slot file | recovery |
//! | --- | --- | --- | --- |
//! | while the area was written | no complete batch | the previous batch is synced | does nothing |
//! | after only the area was synced | complete | old, new or torn pages | restores torn pages; redo updates old ones |
//! | after the pages were synced | complete | all pages are new | does nothing, as no slot is damaged |
//! | later, after a page has decayed | complete | new, but damaged | restores the page's last version from the area |
//! | while recovery restores pages | complete | as above, or torn by the restore | restores the pages again |
//! | while recovery erases the area | complete or empty | restored and synced | has nothing to restore |
//!
//! Two rules make this safe. First, a page without damaged slots is never replaced, because it may
//! be newer than the area. Second, the area is never older than a damaged page: every in-place
//! write follows a write to the area, and every writable opening erases the area after restoring
//! from it. An old batch therefore never survives a period in which pages are written without
//! protection.
//!
//! Recovery does not consult the page map, because the batch may belong to an uncommitted
//! checkpoint that the map does not cover.

use crate::error::{Corruption, FixedError, Result};
use crate::files::Place;
use crate::options::{FixedOptions, ShardIdent};
use slotcask_format::double_write::{
    DoubleWrite, DoubleWriteHeader, decode, double_write_seed, encode_index, index_size,
};
use slotcask_format::file_name::ShardFile;
use slotcask_format::manifest::TableState;
use slotcask_format::mutants;
use slotcask_format::slot::{SlotLayout, decode_slot, slot_seed};
use slotcask_format::{BLOCK_SIZE, Reason, Seed};
use slotcask_io::{AlignedBuf, Env, File, IoErrorKind, OpenMode, Write};
use std::path::Path;
use std::sync::Arc;
use zerocopy::FromBytes;

/// Maximum area size to read in bytes; far larger than any batch.
const AREA_LEN_MAX: u64 = 1 << 30;

/// The area, open for writing.
#[derive(Debug)]
pub(crate) struct Area {
    file: Arc<dyn File>,
    seed: Seed,
}

impl Area {
    /// Creates the area if the options request protection. Allocates space for one batch, so that a checkpoint cannot
    /// run out of space for the area.
    pub(crate) fn prepare(place: &Place, options: &FixedOptions) -> Result<()> {
        if !options.torn_page_protection {
            return Ok(());
        }
        let (env, dir, layout) = (&place.env, place.dir(), &place.layout);
        let path = dir.join(ShardFile::DoubleWrite.name());
        let (file, made) = match env.disk.open(&path, OpenMode::ReadWrite) {
            Ok(file) => (file, false),
            Err(error) if error.kind == IoErrorKind::NotFound => {
                (env.disk.open(&path, OpenMode::Create)?, true)
            }
            Err(error) => return Err(error.into()),
        };
        let pages = (options.batch_bytes / layout.page_size).max(1);
        file.allocate((index_size(pages) + pages * layout.page_size) as u64)?;
        if made {
            file.sync()?;
            env.disk.sync_dir(dir)?;
        }
        Ok(())
    }

    /// Opens the area that [`Area::prepare`] has made.
    pub(crate) fn open(place: &Place) -> Result<Self> {
        let path = place.dir().join(ShardFile::DoubleWrite.name());
        let file = place.env.disk.open(&path, OpenMode::ReadWrite)?;
        Ok(Self { file, seed: double_write_seed(place.ident.store, place.ident.shard) })
    }

    /// Writes and syncs a batch. The pages of the previous batch must be durable in place.
    pub(crate) fn write(
        &self,
        table: u32,
        batch: u64,
        page_size: usize,
        pages: &[u32],
        images: &[u8],
    ) -> Result<()> {
        let index = encode_index(self.seed, table, batch, page_size, pages, images);
        let index = AlignedBuf::copy_of(&index);
        let offset = index.len() as u64;
        self.file
            .write_many(&[Write { offset: 0, data: &index }, Write { offset, data: images }])?;
        self.file.sync()?;
        Ok(())
    }
}

/// Result of [`restore_double_write`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Restored {
    /// Number of pages in the area.
    pub pages_found: u32,
    /// Number of damaged pages that were restored.
    pub pages_restored: u32,
}

/// Restores the torn pages of a shard from its double-write area, syncs them, and erases the area. Call this once per
/// shard before its tables are written, even if protection is off, because protection may have been on before the
/// crash. `tables` are the tables in the manifest. The call can be repeated after a crash at any point.
///
/// # Errors
/// Fails with [`FixedError::Corrupt`] if the area is complete but does not match these tables. Can also fail with
/// [`FixedError::Io`] or [`FixedError::Newer`].
pub fn restore_double_write(
    env: &Env,
    dir: &Path,
    ident: ShardIdent,
    tables: &[TableState],
) -> Result<Restored> {
    let mut restored = Restored::default();
    let Some((area, bytes)) = read_area(env, dir, OpenMode::ReadWrite, None)? else {
        return Ok(restored);
    };
    if let Some(batch) = decode_area(dir, ident, &bytes)? {
        restored.pages_found = batch.pages.len() as u32;
        if let Some(state) = tables.iter().find(|state| state.table == batch.table) {
            let place = Place::new(env, dir, ident, state.table, SlotLayout::of(&state.schema));
            restored.pages_restored = restore(&place, &batch)?;
        }
    }
    if bytes[..bytes.len().min(BLOCK_SIZE)].iter().any(|byte| *byte != 0) {
        area.write_at(0, &AlignedBuf::zeroed(BLOCK_SIZE))?;
        area.sync()?;
    }
    Ok(restored)
}

fn restore(place: &Place, batch: &DoubleWrite<'_>) -> Result<u32> {
    let file = match place.env.disk.open(&place.slots_path, OpenMode::ReadWrite) {
        Ok(file) => file,
        // Loading reports the missing file.
        Err(error) if error.kind == IoErrorKind::NotFound => return Ok(0),
        Err(error) => return Err(error.into()),
    };
    let page_size = page_size_of(place, batch)?;
    let size = file.size()?;
    let mut page_bytes = AlignedBuf::zeroed(page_size);
    let mut restored = 0;
    for (page, image) in batch.pages.iter().zip(batch.images.chunks_exact(page_size)) {
        let offset = place.page_offset(*page);
        if offset + page_size as u64 > size {
            continue;
        }
        file.read_at(offset, &mut page_bytes)?;
        if has_bad_slot(place, *page, &page_bytes) {
            page_bytes.copy_from_slice(image);
            file.write_at(offset, &page_bytes)?;
            restored += 1;
        }
    }
    // Synced even if no page was restored: a killed process may have written the pages without a sync, and the area is
    // erased next.
    if restored > 0 || !mutants::active("trust_found_pages") {
        file.sync()?;
    }
    Ok(restored)
}

fn page_size_of(place: &Place, batch: &DoubleWrite<'_>) -> Result<usize> {
    let expected = place.layout.page_size;
    if batch.page_size != expected {
        let (expected, found) = (expected as u64, batch.page_size as u64);
        let reason =
            Reason::Mismatch { what: "page size in the double-write area", expected, found };
        return Err(place.bad_slots("file", 0u64, reason).into());
    }
    Ok(expected)
}

fn has_bad_slot(place: &Place, page: u32, bytes: &[u8]) -> bool {
    let layout = &place.layout;
    let seed = slot_seed(place.ident.store, place.ident.shard, place.table);
    let first = page.wrapping_mul(layout.slots_per_page as u32);
    let slots = bytes.chunks_exact(layout.slot_size).take(layout.slots_per_page);
    slots.zip(0..).any(|(slot, at)| decode_slot(seed, first.wrapping_add(at), slot).is_err())
}

/// One table's pages from the double-write area. They replace torn pages in memory, without writing
/// to disk.
#[derive(Debug, Default)]
pub(crate) struct Overlay {
    bytes: Option<AlignedBuf>,
    /// Page numbers, with the offsets of their images in `bytes`.
    pages: Vec<(u32, usize)>,
}

impl Overlay {
    /// Reads the pages of one table from the area.
    pub(crate) fn read(place: &Place) -> Result<Self> {
        let (env, dir) = (&place.env, place.dir());
        let Some((_, bytes)) = read_area(env, dir, OpenMode::Read, Some(place.table))? else {
            return Ok(Self::default());
        };
        let mut pages = Vec::new();
        if let Some(batch) = decode_area(dir, place.ident, &bytes)?
            && batch.table == place.table
        {
            let page_size = page_size_of(place, &batch)?;
            let from = index_size(batch.pages.len());
            pages = batch
                .pages
                .iter()
                .enumerate()
                .map(|(at, page)| (*page, from + at * page_size))
                .collect();
            pages.sort_unstable();
        }
        Ok(Self { bytes: Some(bytes), pages })
    }

    /// Replaces the pages with damaged slots in `run`, which begins with page `first`. Returns the
    /// number of replaced pages.
    pub(crate) fn apply(&self, place: &Place, first: u32, run: &mut [u8]) -> u32 {
        let Some(bytes) = &self.bytes else { return 0 };
        let page_size = place.layout.page_size;
        let end = first + (run.len() / page_size) as u32;
        let from = self.pages.partition_point(|(page, _)| *page < first);
        let mut restored = 0;
        for (page, at) in self.pages[from..].iter().take_while(|(page, _)| *page < end) {
            let target = &mut run[(page - first) as usize * page_size..][..page_size];
            if has_bad_slot(place, *page, target) {
                target.copy_from_slice(&bytes[*at..at + page_size]);
                restored += 1;
            }
        }
        restored
    }
}

/// Reads the area; `None` if it is missing, or if its batch belongs to another table than `table`.
fn read_area(
    env: &Env,
    dir: &Path,
    mode: OpenMode,
    table: Option<u32>,
) -> Result<Option<(Arc<dyn File>, AlignedBuf)>> {
    let path = dir.join(ShardFile::DoubleWrite.name());
    let file = match env.disk.open(&path, mode) {
        Ok(file) => file,
        Err(error) if error.kind == IoErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    let blocks = file.size()?.min(AREA_LEN_MAX) / BLOCK_SIZE as u64;
    if blocks == 0 {
        return Ok(None);
    }
    let mut bytes = AlignedBuf::zeroed(BLOCK_SIZE);
    file.read_at(0, &mut bytes)?;
    if let (Some(table), Ok((header, _))) = (table, DoubleWriteHeader::read_from_prefix(&bytes))
        && header.table.get() != table
    {
        return Ok(None);
    }
    // Usually the area was erased, and its first block is enough to know that.
    if bytes.iter().any(|byte| *byte != 0) && blocks > 1 {
        bytes = AlignedBuf::zeroed(blocks as usize * BLOCK_SIZE);
        file.read_at(0, &mut bytes)?;
    }
    Ok(Some((file, bytes)))
}

/// Returns the complete batch of an area, or `None` if there is none, which is normal.
fn decode_area<'a>(
    dir: &Path,
    ident: ShardIdent,
    bytes: &'a [u8],
) -> Result<Option<DoubleWrite<'a>>> {
    match decode(double_write_seed(ident.store, ident.shard), bytes) {
        Ok(batch) => {
            if batch.pages.windows(2).all(|pair| pair[0] < pair[1]) {
                return Ok(Some(batch));
            }
            Err(FixedError::Corrupt(Corruption {
                what: "double-write area",
                path: dir.join(ShardFile::DoubleWrite.name()),
                table: batch.table,
                shard: ident.shard,
                at: batch.batch,
                reason: "its page numbers do not ascend".to_owned(),
            }))
        }
        Err(reason @ Reason::Version { .. }) => Err(FixedError::Newer {
            path: dir.join(ShardFile::DoubleWrite.name()),
            reason: reason.to_string(),
        }),
        Err(_) => Ok(None),
    }
}
