//! Reads, writes and rebuilds hints.

use crate::CaskIdent;
use crate::data::{Frames, name_of, path_of, walk};
use crate::error::{CaskError, Result};
use crate::hint_builder::{Hint, HintBuilder};
use slotcask_format::file_name::{ShardFile, TEMPORARY};
use slotcask_format::hint::{HintBytes, HintEntry, HintHeader, HintIdent, HintTables, decode_hint};
use slotcask_format::hint_keys::{decode_keys, encode_keys, keys_size};
use slotcask_format::manifest::{DataFileState, DataOrigin};
use slotcask_format::record::Record;
use slotcask_format::{BLOCK_SIZE, Reason, round_up};
use slotcask_io::{AlignedBuf, Env, File, IoError, IoErrorKind, OpenMode, check_memory};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Bytes of a hint to write at once; a multiple of the block size.
const PIECE_SIZE: usize = 512 << 10;
/// Memory limits are checked each time a hint that is being rebuilt has grown by this many bytes.
const CHECK_SIZE: usize = 1 << 20;
const WHAT: &str = "the hint of a data file";

/// A summary of a hint that stays in memory, so that merges know which hints to read. It must come from a hint that was
/// just built, or whose checksum was verified: a missing table would let a merge drop deletes that are needed.
#[derive(Debug, Clone)]
pub struct Contents {
    /// The tables with records in the file, in ascending order.
    pub tables: Arc<[u32]>,
    /// Number of entries: one for each put, and one for each key that a record removes.
    pub entries: u64,
}

impl Contents {
    /// Summarizes a hint.
    #[must_use]
    pub fn of(hint: &HintTables) -> Self {
        Self::of_counts(hint.iter().map(|(table, entries)| (*table, entries.len())))
    }

    /// `counts` has each table with its number of entries, in any order.
    pub fn of_counts(counts: impl Iterator<Item = (u32, usize)>) -> Self {
        let (mut tables, counts): (Vec<u32>, Vec<usize>) = counts.unzip();
        tables.sort_unstable();
        Self { tables: tables.into(), entries: counts.iter().sum::<usize>() as u64 }
    }
}

/// The identity that the hint of a data file must have.
#[must_use]
pub fn hint_of(ident: &CaskIdent, file: &DataFileState) -> HintIdent {
    HintIdent {
        store: ident.store,
        shard: ident.shard,
        generation: file.generation,
        data_end: file.end,
        data_checksum: file.frame_checksum,
    }
}

/// Reads the hint of a data file. Returns `None` if the hint is missing or damaged, and logs a warning for a damaged
/// hint.
///
/// # Errors
/// Fails if there are no file descriptors or too little memory left, or if permissions are missing.
pub fn read_hint(env: &Env, ident: &CaskIdent, file: &DataFileState) -> Result<Option<HintTables>> {
    let Some(hint) = OpenHint::of(env, ident, file, OpenMode::Read)? else { return Ok(None) };
    check_memory(WHAT, 3 * hint.size as u64)?;
    let Some(bytes) = hint.read(0..hint.size)? else { return Ok(None) };
    Ok(decode_hint(&hint_of(ident, file), &bytes).inspect_err(|why| damaged(&hint.path, why)).ok())
}

pub(crate) fn damaged(path: &Path, reason: &Reason) {
    tracing::warn!(path = %path.display(), %reason, "rebuilding a damaged hint");
}

/// An open hint with a valid header.
pub(crate) struct OpenHint {
    pub path: PathBuf,
    pub file: Arc<dyn File>,
    pub header: HintHeader,
    /// The first block.
    pub first: AlignedBuf,
    /// Bytes of the hint, and of its file with the key list.
    pub size: usize,
    end: usize,
}

impl OpenHint {
    /// Returns `None` if the hint is missing, or has an impossible size or a damaged header.
    pub(crate) fn of(
        env: &Env,
        ident: &CaskIdent,
        data: &DataFileState,
        mode: OpenMode,
    ) -> Result<Option<Self>> {
        let path = ident.dir.join(ShardFile::Hint(data.generation).name());
        let opened = match env.disk.open(&path, mode) {
            Err(error) if error.kind == IoErrorKind::NotFound => return Ok(None),
            opened => opened.and_then(|hint| Ok((hint.size()?, hint))),
        };
        let Some((size, file)) = unless_unreadable(&path, opened)? else { return Ok(None) };
        // The size is bounded by the records of the file and the keys that its range deletes removed.
        let size_max = (data.records + 64) * 2 * HintEntry::SIZE as u64 + data.end * 4 + (1 << 20);
        if size == 0 || size > size_max || !size.is_multiple_of(4096) {
            tracing::warn!(path = %path.display(), size, "rebuilding a hint of an impossible size");
            return Ok(None);
        }
        let mut first = AlignedBuf::zeroed(BLOCK_SIZE);
        if unless_unreadable(&path, file.read_at(0, &mut first))?.is_none() {
            return Ok(None);
        }
        let header = HintHeader::decode(&hint_of(ident, data), &first);
        let header = header.inspect_err(|reason| damaged(&path, reason)).ok();
        // The directory of a hint that is cut off does not fit its size.
        let (end, size) = (size as usize, |header: &HintHeader| header.size().min(size) as usize);
        Ok(header.map(|header| Self { path, file, size: size(&header), header, first, end }))
    }

    /// Reads the blocks that have these bytes. Returns `None` if they are unreadable.
    pub(crate) fn read(&self, bytes: Range<usize>) -> Result<Option<AlignedBuf>> {
        if bytes.end <= BLOCK_SIZE {
            return Ok(Some(AlignedBuf::copy_of(&self.first)));
        }
        let start = bytes.start / BLOCK_SIZE * BLOCK_SIZE;
        let mut blocks = AlignedBuf::zeroed(round_up(bytes.end) - start);
        let read = unless_unreadable(&self.path, self.file.read_at(start as u64, &mut blocks))?;
        Ok(read.map(|()| blocks))
    }
}

/// Reads the key list behind the hint of a data file, unverified. Returns `None` if there is none, or no valid hint.
/// An unreadable list comes as zeros, which never decode.
pub(crate) fn read_keys(
    env: &Env,
    ident: &CaskIdent,
    data: &DataFileState,
) -> Result<Option<AlignedBuf>> {
    let hint = OpenHint::of(env, ident, data, OpenMode::Read)?;
    let Some(hint) = hint.filter(|hint| hint.size < hint.end) else { return Ok(None) };
    check_memory("the keys of a data file", (hint.end - hint.size) as u64)?;
    let keys = hint.read(hint.size..hint.end)?;
    Ok(Some(keys.unwrap_or_else(|| AlignedBuf::zeroed(BLOCK_SIZE))))
}

/// Returns why the key list behind the hint of a data file is invalid, if it is.
///
/// # Errors
/// Same as [`read_hint`].
pub fn check_hint_keys(
    env: &Env,
    ident: &CaskIdent,
    data: &DataFileState,
) -> Result<Option<Reason>> {
    let keys = read_keys(env, ident, data)?;
    Ok(keys.and_then(|keys| decode_keys(&hint_of(ident, data), &keys).err()))
}

/// Logs a read error of the device, and returns `None` for it: the hint can be rebuilt from the data file.
pub(crate) fn unless_unreadable<T>(
    path: &Path,
    result: std::result::Result<T, IoError>,
) -> Result<Option<T>> {
    use IoErrorKind::{KeyDamaged, Other, UnexpectedEof};
    match result {
        Err(error) if matches!(error.kind, Other | UnexpectedEof | KeyDamaged) => {
            tracing::warn!(path = %path.display(), %error, "rebuilding a hint that cannot be read");
            Ok(None)
        }
        result => Ok(Some(result?)),
    }
}

/// Writes the hint of a data file. The caller syncs the directory.
///
/// # Errors
/// Fails on I/O errors. The unfinished file is removed now or at the next opening.
pub fn write_hint(
    env: &Env,
    ident: &CaskIdent,
    file: &DataFileState,
    Hint { tables, keys }: &Hint,
) -> Result<()> {
    let of_file = hint_of(ident, file);
    let hint = HintBytes::of(&of_file, tables);
    let mut piece = AlignedBuf::zeroed(hint.size().min(PIECE_SIZE));
    let name = ShardFile::Hint(file.generation).name();
    let temporary = ident.dir.join(format!("{name}{TEMPORARY}"));
    let mut written = |keys: &[u8]| -> Result<()> {
        env.disk.remove_if_there(&temporary)?;
        let out = env.disk.open(&temporary, OpenMode::Create)?;
        let keys_size = if keys.is_empty() { 0 } else { keys_size(keys.len()) };
        out.allocate((hint.size() + keys_size) as u64)?;
        hint.write_in(&mut piece, |offset, bytes| out.write_at(offset, bytes))?;
        if keys_size > 0 {
            let mut list = AlignedBuf::zeroed(keys_size);
            encode_keys(&of_file, keys, &mut list);
            out.write_at(hint.size() as u64, &list)?;
        }
        out.sync()?;
        Ok(())
    };
    let result = match written(keys) {
        // A nearly full disk may have room for the entries alone.
        Err(error) if error.is_out_of_resources() && !keys.is_empty() => written(&[]),
        result => result,
    };
    if let Err(error) = result {
        let _ = env.disk.remove(&temporary);
        return Err(error);
    }
    env.disk.rename(&temporary, &ident.dir.join(name))?;
    Ok(())
}

/// Rebuilds the hint of a data file from the records for which `holds` returns true. `buf` is the
/// working memory.
///
/// # Errors
/// Fails like [`walk`], or if a limit leaves too little memory.
pub fn rebuild_hint(
    ident: &CaskIdent,
    frames: Frames<'_>,
    buf: &mut AlignedBuf,
    hash_seed: u64,
    mut holds: impl FnMut(&Record<'_>) -> bool,
    is_ordered: impl Fn(u32) -> bool,
) -> Result<(DataFileState, Hint)> {
    let mut listing = HintBuilder::new(frames.generation, frames.origin);
    // A sorted file has a key list of its own. The answer for the last table saves most lookups.
    let lists_keys = |table| (table, frames.origin != DataOrigin::Sorted && is_ordered(table));
    let (mut checked, mut last) = (0, lists_keys(0));
    let walked = walk(ident, frames, buf, |record, offset, _| {
        if listing.size() > checked + CHECK_SIZE {
            checked = listing.size();
            // Finishing the hint copies its entries.
            check_memory(WHAT, (checked + checked / 8 + CHECK_SIZE) as u64)?;
        }
        if holds(record) {
            last = if last.0 == record.table { last } else { lists_keys(record.table) };
            listing.add(record, offset, record.size(), hash_seed, last.1)?;
        }
        Ok(())
    })?;
    Ok(listing.finish(frames.end, walked.frame_checksum))
}

/// Deletes a data file and its hint.
///
/// # Errors
/// Fails on I/O errors. Missing files are not an error.
pub fn remove_data(env: &Env, ident: &CaskIdent, file: &DataFileState) -> Result<()> {
    remove_hint(env, ident, file.generation)?;
    remove(env, ident, name_of(file.generation, file.origin))
}

/// Deletes the hint of a data file.
///
/// # Errors
/// Same as [`remove_data`].
pub fn remove_hint(env: &Env, ident: &CaskIdent, generation: u64) -> Result<()> {
    remove(env, ident, ShardFile::Hint(generation))
}

fn remove(env: &Env, ident: &CaskIdent, file: ShardFile) -> Result<()> {
    match env.disk.remove(&ident.dir.join(file.name())) {
        Err(error) if error.kind != IoErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}

/// Opens a data file.
///
/// # Errors
/// [`CaskError::Corrupt`](crate::CaskError::Corrupt) if the file is missing. Also returns I/O errors.
pub fn open_data(env: &Env, ident: &CaskIdent, file: &DataFileState) -> Result<Arc<dyn File>> {
    let path = path_of(ident, file.generation, file.origin);
    let mode = if ident.map { OpenMode::Map } else { OpenMode::Pooled };
    match env.disk.open(&path, mode) {
        Ok(file) => Ok(file),
        Err(error) if error.kind == IoErrorKind::NotFound => Err(CaskError::corrupt(
            &path,
            0,
            "the manifest lists this data file, but it is missing: put it back, or restore the store",
        )),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_format::StoreId;
    use slotcask_io::SimDisk;
    use slotcask_io::sim::{SimOptions, env_of};

    #[test]
    fn a_hint_of_many_pieces_is_read_again() {
        let env = env_of(1, &SimDisk::new(SimOptions::default()));
        let dir = Path::new("/shard").to_owned();
        env.disk.create_dir(&dir).unwrap();
        let ident = CaskIdent { store: StoreId([3; 16]), shard: 0, dir, map: false };
        let entry = |number: u64| HintEntry {
            stored: (number << 20).into(),
            sequence: number.into(),
            deadline_ms: HintEntry::NO_DEADLINE.into(),
            offset_8: (number as u32).into(),
            stripe: 0.into(),
            kind: 1,
            size_code: 4,
        };
        let tables: HintTables = vec![(1, (1..50_000).map(entry).collect())];
        let file = DataFileState {
            generation: 4,
            origin: DataOrigin::Merged,
            end: 1 << 24,
            frame_checksum: 11,
            records: 50_000,
            sequence_min: 1,
            sequence_max: 50_000,
            epoch_min: 1,
            epoch_max: 1,
        };
        assert!(HintBytes::of(&hint_of(&ident, &file), &tables).size() > 3 * PIECE_SIZE);
        write_hint(&env, &ident, &file, &Hint { tables: tables.clone(), keys: vec![] }).unwrap();
        assert!(read_hint(&env, &ident, &file).unwrap() == Some(tables));
    }
}
