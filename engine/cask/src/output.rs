//! A new data file on its way from a temporary name to its own.

use crate::CaskIdent;
use crate::error::Result;
use crate::hint_builder::HintBuilder;
use crate::hints::{Contents, open_data, write_hint};
use crate::load::FileFigures;
use crate::writer::Frame;
use slotcask_format::file_name::{MERGE_RESERVE, ShardFile, TEMPORARY};
use slotcask_format::manifest::DataFileState;
use slotcask_format::{BLOCK_SIZE, mutants};
use slotcask_io::{AlignedBuf, Env, File, OpenMode};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A complete and synced data file that the manifest does not list yet.
#[derive(Debug)]
pub struct Output {
    /// Frames that [`crate::Merge::take_frames`] has not returned yet.
    pub(crate) frames: Vec<Frame>,
    /// The manifest entry of the file.
    pub state: DataFileState,
    /// Statistics of the file.
    pub figures: FileFigures,
    /// Summary of its hint.
    pub contents: Contents,
    /// The file, open for reading.
    pub file: Arc<dyn File>,
}

/// An unfinished data file. Dropping it deletes the file.
#[derive(Debug)]
pub(crate) struct OutputFile {
    env: Env,
    ident: CaskIdent,
    /// `None` once the file has its own name.
    temporary: Option<PathBuf>,
    /// The file uses the space that is reserved for merges.
    reserved: bool,
    file: Arc<dyn File>,
}

impl OutputFile {
    /// Creates the file. With `reserved`, it takes the space reserved for merges on a full disk. The reserve file is
    /// renamed while in use, so that no other task can take the same space.
    pub(crate) fn create(
        env: &Env,
        ident: &CaskIdent,
        generation: u64,
        reserved: bool,
    ) -> Result<Self> {
        let path = ident.dir.join(format!("{}{TEMPORARY}", ShardFile::Data(generation).name()));
        let file = if reserved {
            env.disk.rename(&ident.dir.join(MERGE_RESERVE), &path)?;
            let opened = env.disk.open(&path, OpenMode::ReadWrite);
            opened.inspect_err(|_| give_reserve_back(env, ident, &path))?
        } else {
            env.disk.open(&path, OpenMode::Create)?
        };
        Ok(Self { env: env.clone(), ident: ident.clone(), temporary: Some(path), reserved, file })
    }

    pub(crate) const fn ident(&self) -> &CaskIdent {
        &self.ident
    }

    /// Writes `bytes` at `offset`, the end of the file's content so far.
    pub(crate) fn append(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        self.file.allocate(offset + bytes.len() as u64)?;
        Ok(self.file.write_at(offset, bytes)?)
    }

    /// Writes the header, syncs the file of `end` bytes, names it, and writes its hint. `checksum` is that of its last
    /// frame or block. The caller syncs the directory.
    pub(crate) fn finish(
        mut self,
        header: &[u8],
        listing: HintBuilder,
        (end, checksum): (u64, u64),
    ) -> Result<Output> {
        let mut block = AlignedBuf::zeroed(BLOCK_SIZE);
        block[..header.len()].copy_from_slice(header);
        self.file.write_at(0, &block)?;
        if self.reserved {
            // Removes unused space and its old contents.
            self.file.truncate(end)?;
        }
        if !mutants::active("merge_skips_sync") {
            self.file.sync()?;
        }
        let name = self.ident.dir.join(ShardFile::Data(listing.state().generation).name());
        self.temporary.iter().try_for_each(|path| self.env.disk.rename(path, &name))?;
        self.temporary = None;
        let (state, hint) = listing.finish(end, checksum);
        if let Err(error) = write_hint(&self.env, &self.ident, &state, &hint) {
            tracing::warn!(%error, "could not write a hint; the next opening rebuilds it");
        }
        let file = open_data(&self.env, &self.ident, &state).unwrap_or_else(|error| {
            tracing::warn!(%error, "could not reopen a data file; reads use the descriptor of its writer");
            self.file.clone()
        });
        let figures = FileFigures::of(state.generation, &hint.tables);
        Ok(Output {
            frames: Vec::new(),
            state,
            figures,
            contents: Contents::of(&hint.tables),
            file,
        })
    }
}

impl Drop for OutputFile {
    fn drop(&mut self) {
        let Some(path) = &self.temporary else { return };
        if self.reserved {
            give_reserve_back(&self.env, &self.ident, path);
        } else if let Err(error) = self.env.disk.remove(path) {
            tracing::warn!(%error, "could not remove an unfinished data file; the next opening removes it");
        }
    }
}

/// Renames the file back, so that it reserves the space again.
fn give_reserve_back(env: &Env, ident: &CaskIdent, temporary: &Path) {
    if let Err(error) = env.disk.rename(temporary, &ident.dir.join(MERGE_RESERVE)) {
        tracing::warn!(%error, "could not restore the space reserved for merges on a full disk");
    }
}
