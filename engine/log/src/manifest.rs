//! The manifest file of a shard: reading, appending and replacing it.
//!
//! A *mark* is a last record that says whether the log is closed. It adds only facts that a crash may lose, and no other
//! file names its number. So the next mark overwrites it, and a torn one leaves the state of a crash before the closing.

use crate::config::LogIdent;
use crate::error::{LogError, Result};
use crate::segments::lending;
use slotcask_format::check::{at_most, equal};
use slotcask_format::checksum::Seed;
use slotcask_format::file_name::{ShardFile, TEMPORARY};
use slotcask_format::manifest::{
    MANIFEST_DATA_OFFSET, MANIFEST_FILE_SIZE_MAX, ManifestHeader, ManifestRecordHeader,
    ManifestState, NUMBER_MAX, decode_record, encode_record, manifest_seed,
};
use slotcask_format::{BLOCK_SIZE, Reason, mutants};
use slotcask_io::{AlignedBuf, Env, File, IoErrorKind, OpenMode};
use std::path::PathBuf;
use std::sync::Arc;
use zerocopy::IntoBytes;

/// File name of the previous manifest. Its space is reused for the next manifest, so that a shard can replace its
/// manifest even on a full disk.
pub(crate) const MANIFEST_SPARE: &str = "manifest-spare.tmp";

/// The current manifest, open for appending.
#[derive(Debug)]
pub(crate) struct Manifest {
    file: Arc<dyn File>,
    generation: u64,
    seed: Seed,
    offset: u64,
    size: u64,
    size_min: u64,
    /// Size of the last record.
    pub record_size: u64,
    /// Number and checksum of the last record, not counting a mark.
    pub sequence: u64,
    previous: u64,
    /// The mark at `offset`.
    mark: Option<Mark>,
}

#[derive(Debug, Clone, Copy)]
struct Mark {
    size: u64,
    checksum: u64,
    is_closed: bool,
}

/// Result of reading a manifest.
#[derive(Debug, Clone)]
pub struct ManifestScan {
    /// Generation of the file.
    pub generation: u64,
    /// Path of the file.
    pub path: PathBuf,
    /// State in the last valid record.
    pub state: ManifestState,
    /// Number of the last valid record.
    pub sequence: u64,
    /// Checksum of the last valid record.
    pub checksum: u64,
    /// Offset after the last valid record.
    pub end: u64,
    /// Offset of the last valid record, and the checksum of the one before it. `None` if it is the first of its file.
    last: Option<(u64, u64)>,
    /// True when the last valid record is followed by an incomplete one.
    pub torn: bool,
    /// Older manifests that still exist.
    pub older: Vec<PathBuf>,
}

/// Receives each valid record: header, offset and state.
pub(crate) type Listener<'a> = dyn FnMut(&ManifestRecordHeader, u64, &ManifestState) + 'a;

impl ManifestScan {
    /// Reads the newest manifest of a shard. `generations` are those found in its directory.
    ///
    /// # Errors
    /// [`LogError::Corrupt`] when there is no manifest, or a valid record follows a damaged one.
    pub fn read(env: &Env, ident: &LogIdent, generations: &[u64]) -> Result<Self> {
        Self::read_with(env, ident, generations, &mut |_, _, _| {})
    }

    /// Reads the last valid record of the newest manifest, skipping any damage before it. Returns
    /// `None` if no record is valid. Salvage uses this when [`ManifestScan::read`] fails; it works
    /// because each record holds the complete state.
    #[must_use]
    pub fn read_past_damage(env: &Env, ident: &LogIdent, generations: &[u64]) -> Option<Self> {
        let generation = *generations.iter().max()?;
        let path = ident.dir.join(ShardFile::Manifest(generation).name());
        let file = env.disk.open(&path, OpenMode::Read).ok()?;
        let size = file.size().ok()?.min(MANIFEST_FILE_SIZE_MAX) as usize;
        let mut bytes = AlignedBuf::zeroed(size / BLOCK_SIZE * BLOCK_SIZE);
        file.read_at(0, &mut bytes).ok()?;
        let seed = manifest_seed(ident.store, ident.shard, generation);
        (MANIFEST_DATA_OFFSET as usize..bytes.len()).step_by(BLOCK_SIZE).rev().find_map(|at| {
            let (header, state, size) = decode_record(seed, at as u64, &bytes[at..]).ok()?;
            let state =
                ManifestState::decode(state).ok().filter(|state| state.invalid().is_none())?;
            let (sequence, end, path) = (header.sequence.get(), (at + size) as u64, path.clone());
            let (checksum, last, older) = (header.checksum.get(), None, Vec::new());
            Some(Self {
                generation,
                path,
                state,
                sequence,
                checksum,
                end,
                last,
                torn: false,
                older,
            })
        })
    }

    pub(crate) fn read_with(
        env: &Env,
        ident: &LogIdent,
        generations: &[u64],
        listener: &mut Listener<'_>,
    ) -> Result<Self> {
        let path_of = |generation| ident.dir.join(ShardFile::Manifest(generation).name());
        let Some(&generation) = generations.iter().max() else {
            return Err(LogError::corrupt(
                &ident.dir,
                0,
                "the manifest is missing: it was removed, or the shard's directory was replaced",
            ));
        };
        let path = path_of(generation);
        let file = env.disk.open(&path, OpenMode::Read)?;
        let found = file.size()?;
        if found > MANIFEST_FILE_SIZE_MAX {
            let what = "bytes of a manifest file";
            let reason = Reason::Range { what, found, max: MANIFEST_FILE_SIZE_MAX };
            return Err(LogError::corrupt(&path, 0, reason.to_string()));
        }
        let size = found / BLOCK_SIZE as u64 * BLOCK_SIZE as u64;
        let mut bytes = AlignedBuf::zeroed(usize::try_from(size).unwrap_or(usize::MAX));
        file.read_at(0, &mut bytes)?;
        let bad = |at: u64, reason: Reason| match reason {
            Reason::Version { supported, found } => {
                LogError::Newer { path: path.clone(), found, supported }
            }
            reason => LogError::corrupt(&path, at, reason.to_string()),
        };
        ManifestHeader::decode(&bytes, ident.store, ident.shard, generation)
            .map_err(|reason| bad(0, reason))?;
        let seed = manifest_seed(ident.store, ident.shard, generation);
        let mut offset = MANIFEST_DATA_OFFSET as usize;
        let mut last: Option<(ManifestRecordHeader, ManifestState)> = None;
        let (mut stopped, mut last_offset) = (None, 0);
        while offset < bytes.len() {
            match decode_record(seed, offset as u64, &bytes[offset..]) {
                Ok((header, state, size)) => {
                    let state = next_state(last.as_ref().map(|(last, _)| last), &header, state)
                        .map_err(|reason| bad(offset as u64, reason))?;
                    listener(&header, offset as u64, &state);
                    (last, last_offset) = (Some((header, state)), offset as u64);
                    offset += size;
                }
                Err(reason @ Reason::Version { .. }) => return Err(bad(offset as u64, reason)),
                Err(reason) => {
                    stopped = Some(reason);
                    break;
                }
            }
        }
        let Some((header, state)) = last else {
            let reason =
                stopped.map_or_else(|| "it is empty".to_owned(), |reason| reason.to_string());
            return Err(LogError::corrupt(&path, MANIFEST_DATA_OFFSET, reason));
        };
        // At most one record is in flight, so a later valid record proves that the damaged record had been durable.
        let mut beyond = offset + BLOCK_SIZE;
        while beyond < bytes.len() {
            if decode_record(seed, beyond as u64, &bytes[beyond..]).is_ok() {
                let reason = stopped.map_or_else(String::new, |reason| reason.to_string());
                return Err(LogError::corrupt(
                    &path,
                    offset as u64,
                    format!("{reason}, yet a valid record stands behind it at {beyond}"),
                ));
            }
            beyond += BLOCK_SIZE;
        }
        // Compares whole blocks, which is much faster than a loop over bytes.
        let rest = &bytes[offset.min(bytes.len())..];
        let torn = rest.chunks(BLOCK_SIZE).any(|block| *block != [0; BLOCK_SIZE][..block.len()]);
        let older = generations
            .iter()
            .filter(|other| **other != generation)
            .map(|other| path_of(*other))
            .collect();
        Ok(Self {
            generation,
            sequence: header.sequence.get(),
            checksum: header.checksum.get(),
            end: offset as u64,
            last: (last_offset > MANIFEST_DATA_OFFSET)
                .then(|| (last_offset, header.previous.get())),
            torn,
            older,
            state,
            path,
        })
    }
}

/// Size of the record for this state.
fn record_len(state: &ManifestState) -> u64 {
    slotcask_format::round_up(ManifestRecordHeader::SIZE + state.encode().len()) as u64
}

impl Manifest {
    /// Creates the manifest file `generation`, which becomes the newest. Its first record has the
    /// number `sequence` and holds `state`.
    ///
    /// # Errors
    /// Fails on I/O errors. Existing manifests are unchanged.
    pub(crate) fn create(
        env: &Env,
        ident: &LogIdent,
        generation: u64,
        sequence: u64,
        state: &ManifestState,
        size_min: u64,
    ) -> Result<Self> {
        // The next state may need one block more.
        let room = record_len(state) + BLOCK_SIZE as u64;
        Self::create_named(env, ident, generation, sequence, state, (size_min, room))
            .map_err(|(error, _)| error)
    }

    /// Continues the manifest of a closed log, without writing to it. Returns `None` if it must be replaced instead.
    pub(crate) fn resume(
        env: &Env,
        ident: &LogIdent,
        scan: &ManifestScan,
        size_min: u64,
    ) -> Result<Option<Self>> {
        let is_whole = scan.state.clean.is_some() && !scan.torn && scan.older.is_empty();
        let Some((offset, previous)) = scan.last.filter(|_| is_whole) else { return Ok(None) };
        let file = env.disk.open(&scan.path, OpenMode::ReadWrite)?;
        let size = file.size()? / BLOCK_SIZE as u64 * BLOCK_SIZE as u64;
        file.claim(0, size)?;
        let record_size = scan.end - offset;
        Ok(Some(Self {
            file,
            generation: scan.generation,
            seed: manifest_seed(ident.store, ident.shard, scan.generation),
            offset,
            size,
            size_min,
            record_size,
            sequence: scan.sequence - 1,
            previous,
            mark: Some(Mark { size: record_size, checksum: scan.checksum, is_closed: true }),
        }))
    }

    /// Like [`Manifest::create`]. The `bool` returned with an error is true if the new file may already have its final
    /// name. The next opening may then use it, so the previous manifest must not be appended to.
    fn create_named(
        env: &Env,
        ident: &LogIdent,
        generation: u64,
        sequence: u64,
        state: &ManifestState,
        (size_min, room): (u64, u64),
    ) -> std::result::Result<Self, (LogError, bool)> {
        let path = ident.dir.join(ShardFile::Manifest(generation).name());
        let temporary = path.with_extension(TEMPORARY.trim_start_matches('.'));
        let seed = manifest_seed(ident.store, ident.shard, generation);
        let (record, checksum) =
            encode_record(seed, MANIFEST_DATA_OFFSET, sequence, 0, &state.encode());
        let len = BLOCK_SIZE + record.len();
        let size_least = len as u64 + room;
        // Each opening reads the whole file, so that of a small state stays small.
        let size = size_min.min(8 * len as u64).max(4 * len as u64).max(size_least);
        // Writes the whole file, because a recycled one still holds old records.
        let whole = |size: u64| {
            let mut bytes = AlignedBuf::zeroed(size as usize);
            let header = ManifestHeader::new(ident.store, ident.shard, generation);
            bytes[..ManifestHeader::SIZE].copy_from_slice(header.as_bytes());
            bytes[BLOCK_SIZE..len].copy_from_slice(&record);
            bytes
        };
        let spare = ident.dir.join(MANIFEST_SPARE);
        let recycled = |fits: &dyn Fn(u64) -> bool| -> Result<Option<(Arc<dyn File>, u64)>> {
            match env.disk.open(&spare, OpenMode::ReadWrite) {
                Ok(file) => {
                    let found = file.size()? / BLOCK_SIZE as u64 * BLOCK_SIZE as u64;
                    if found > MANIFEST_FILE_SIZE_MAX || !fits(found) {
                        return Ok(None);
                    }
                    file.write_at(0, &whole(found))?;
                    file.sync()?;
                    Ok(Some((file, found)))
                }
                Err(error) if error.kind == IoErrorKind::NotFound => Ok(None),
                Err(error) => Err(error.into()),
            }
        };
        let written = |size: u64| -> Result<(Arc<dyn File>, u64)> {
            env.disk.remove_if_there(&temporary)?;
            let file = env.disk.open(&temporary, OpenMode::Create)?;
            file.allocate(size)?;
            file.write_at(0, &whole(size))?;
            file.sync()?;
            Ok((file, size))
        };
        let harmless = |error: LogError| (error, false);
        let ((file, size), made) = match recycled(&|found| found == size).map_err(harmless)? {
            Some(file) => (file, &spare),
            None => match written(size) {
                Ok(file) => (file, &temporary),
                Err(error) => {
                    // No manifest refers to this file. If the removal fails, the next opening removes the file.
                    let _ = env.disk.remove(&temporary);
                    if !error.is_out_of_resources() {
                        return Err(harmless(error));
                    }
                    // On a full disk, accept a smaller file as long as the next state fits. As a
                    // last resort, borrow from the merge reserve: merges free more space than a
                    // manifest takes.
                    match recycled(&|found| found >= size_least).map_err(harmless)? {
                        Some(file) => (file, &spare),
                        None => {
                            let file = lending(env, ident, size_least, || written(size_least));
                            let remove = |error| {
                                let _ = env.disk.remove(&temporary);
                                harmless(error)
                            };
                            (file.map_err(remove)?, &temporary)
                        }
                    }
                }
            },
        };
        env.disk.rename(made, &path).map_err(|error| {
            let named = !error.is_out_of_resources();
            (error.into(), named)
        })?;
        env.disk.sync_dir(&ident.dir).map_err(|error| (error.into(), true))?;
        Ok(Self {
            file,
            generation,
            seed,
            offset: len as u64,
            size,
            size_min,
            record_size: record.len() as u64,
            sequence,
            previous: checksum,
            mark: None,
        })
    }

    /// True while the file says that the log is closed.
    pub(crate) fn is_closed(&self) -> bool {
        self.mark.is_some_and(|mark| mark.is_closed)
    }

    /// True when `state` does not fit after the last record.
    pub(crate) fn is_full_for(&self, state: &ManifestState) -> bool {
        let kept = self.mark.filter(|mark| !mark.is_closed).map_or(0, |mark| mark.size);
        self.offset + kept + record_len(state) > self.size
    }

    /// Replaces this manifest with a new file that begins with the current `state` and has room for `next`. The `bool`
    /// returned with an error is true if the failure may have damaged the log. The caller must then poison the shard.
    pub(crate) fn replace(
        &mut self,
        env: &Env,
        ident: &LogIdent,
        state: &ManifestState,
        next: &ManifestState,
    ) -> std::result::Result<(), (LogError, bool)> {
        let sizes = (self.size_min, record_len(next));
        let old = ident.dir.join(ShardFile::Manifest(self.generation).name());
        let generation = self.generation + 1;
        *self = Self::create_named(env, ident, generation, self.sequence, state, sizes)?;
        // The old manifest is already superseded. If the rename fails, the next opening renames the file. The directory
        // is synced, because the file must be overwritten only under its new name.
        if let Err(error) = env.disk.rename(&old, &ident.dir.join(MANIFEST_SPARE)) {
            tracing::warn!(%error, "could not recycle the previous manifest; the next opening retries");
        }
        env.disk.sync_dir(&ident.dir).map_err(|error| (error.into(), true))
    }

    /// Appends `state` and syncs. The caller has checked that it fits. After an error the shard must be poisoned.
    pub(crate) fn append(&mut self, state: &ManifestState) -> Result<()> {
        // The mark of a closing is overwritten, because the process that wrote it may not have synced it.
        if let Some(mark) = self.mark.take_if(|mark| !mark.is_closed) {
            self.pass(mark);
        }
        let record = self.write(state)?;
        self.pass(record);
        Ok(())
    }

    /// Like [`Manifest::append`], for a mark.
    pub(crate) fn mark(&mut self, state: &ManifestState) -> Result<()> {
        self.mark = Some(self.write(state)?);
        Ok(())
    }

    /// Writes and syncs the next record. Zeros cover the rest of a longer mark, which would look like a torn record.
    fn write(&mut self, state: &ManifestState) -> Result<Mark> {
        let (mut bytes, checksum) = encode_record(
            self.seed,
            self.offset,
            self.sequence + 1,
            self.previous,
            &state.encode(),
        );
        self.record_size = bytes.len() as u64;
        let covered = self.mark.take().map_or(0, |mark| mark.size);
        bytes.resize(self.record_size.max(covered) as usize, 0);
        self.file.write_at(self.offset, &AlignedBuf::copy_of(&bytes))?;
        if state.clean.is_some() || covered == 0 || !mutants::active("waking_skips_sync") {
            self.file.sync()?;
        }
        Ok(Mark { size: self.record_size, checksum, is_closed: state.clean.is_some() })
    }

    /// Moves the end of the manifest behind a record.
    const fn pass(&mut self, record: Mark) {
        self.offset += record.size;
        self.sequence += 1;
        self.previous = record.checksum;
    }
}

/// Checks that the record with `header` follows the record `last`, and returns its valid state.
fn next_state(
    last: Option<&ManifestRecordHeader>,
    header: &ManifestRecordHeader,
    state: &[u8],
) -> std::result::Result<ManifestState, Reason> {
    let number = header.sequence.get();
    at_most("manifest record number", number, NUMBER_MAX)?;
    let (sequence, previous) =
        last.map_or((number, 0), |last| (last.sequence.get() + 1, last.checksum.get()));
    equal("manifest record number", sequence, number)?;
    equal("checksum of the record before", previous, header.previous.get())?;
    let state = ManifestState::decode(state)?;
    state.invalid().map_or(Ok(state), Err)
}
