//! Media faults and direct inspection of the simulated disk. These methods are not events, and
//! injected faults do not affect them.

use super::block::SECTOR;
use super::content::Content;
use super::disk::SimDisk;
use super::file::FileState;
use super::names::{FileId, Node, normal, split};
use super::state::State;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The file that `path` names.
fn file_at(state: &State, path: &Path) -> FileId {
    match state.find(&normal(path)) {
        Ok(file) => file,
        Err(error) => panic!("{}: {error}", path.display()),
    }
}

/// These methods panic if the file does not exist or an offset lies beyond its end, because tests
/// know the stored data. They change both the durable and the current content; pending writes stay
/// pending.
impl SimDisk {
    fn damage(&self, path: &Path, range_end: u64, change: impl Fn(&mut Content)) {
        let mut state = self.state();
        let file = file_at(&state, path);
        let len = state.slot(file).state.live.len();
        assert!(range_end <= len, "{} ends at {len}, not at {range_end}", path.display());
        state.damage(file, change);
    }

    /// Flips one bit.
    pub fn flip_bit(&self, path: &Path, bit_offset: u64) {
        let offset = bit_offset / 8;
        self.damage(path, offset + 1, |content| {
            let mut byte = [0];
            // Pending writes may lie beyond the durable end.
            if content.read(offset, &mut byte) == 1 {
                content.write(offset, &[byte[0] ^ (1 << (bit_offset % 8))]);
            }
        });
    }

    /// Overwrites bytes, growing the file if needed.
    pub fn write_raw(&self, path: &Path, offset: u64, bytes: &[u8]) {
        self.damage(path, offset, |content| content.write(offset, bytes));
    }

    /// Reads bytes of the current content, at any offset.
    #[must_use]
    pub fn read_raw(&self, path: &Path, offset: u64, len: usize) -> Vec<u8> {
        let state = self.state();
        let content = &state.slot(file_at(&state, path)).state.live;
        let mut bytes = vec![0; len];
        let got = content.read(offset, &mut bytes);
        assert_eq!(got, len, "{} ends before", path.display());
        bytes
    }

    /// Copies one sector of 512 bytes over another, in the same or another file: a misdirected write.
    pub fn copy_sector(&self, from: &Path, from_sector: u64, to: &Path, to_sector: u64) {
        let sector = SECTOR as u64;
        let bytes = self.read_raw(from, from_sector * sector, SECTOR);
        self.damage(to, (to_sector + 1) * sector, |content| {
            content.write(to_sector * sector, &bytes);
        });
    }

    /// Fills one sector of 512 bytes with zeros.
    pub fn zero_sector(&self, path: &Path, sector: u64) {
        let offset = sector * SECTOR as u64;
        self.damage(path, offset + SECTOR as u64, |content| content.write(offset, &[0; SECTOR]));
    }

    /// Truncates a file to `len` bytes, which need not be whole blocks.
    pub fn truncate(&self, path: &Path, len: u64) {
        self.damage(path, len, |content| {
            if content.len() > len {
                content.resize(len);
            }
        });
    }

    /// Removes a file immediately and durably.
    pub fn delete_file(&self, path: &Path) {
        let mut state = self.state();
        let file = file_at(&state, path);
        let path = normal(path);
        state.damage_names(|names| {
            names.remove(&path, file);
        });
    }

    /// Durably creates or replaces a file with this content, along with its parent directories.
    /// Together with [`Self::read_all`], this can restore an older version of a file.
    pub fn put_file(&self, path: &Path, bytes: &[u8]) {
        let mut state = self.state();
        let path = normal(path);
        let mut content = Content::default();
        content.write(0, bytes);
        let file = state.add_file(FileState::settled(Arc::new(content), Arc::clone(&path)));
        state.damage_names(|names| {
            for (at, _) in path.match_indices('/') {
                names.insert(&path[..at], Node::Dir);
            }
            names.insert(&path, Node::File(file));
        });
    }

    /// Returns the absolute path and current size in bytes of every file, sorted by path.
    #[must_use]
    pub fn files(&self) -> Vec<(PathBuf, u64)> {
        let state = self.state();
        let with_len = |(path, file): (String, FileId)| {
            (Path::new("/").join(path), state.slot(file).state.live.len())
        };
        state.live.files().map(with_len).collect()
    }

    /// Returns the current content of a file, or `None` if it does not exist.
    #[must_use]
    pub fn read_all(&self, path: &Path) -> Option<Vec<u8>> {
        let state = self.state();
        let file = state.find(&normal(path)).ok()?;
        let content = &state.slot(file).state.live;
        let mut bytes = vec![0; usize::try_from(content.len()).expect("in memory")];
        content.read(0, &mut bytes);
        Some(bytes)
    }

    /// Returns the durable content of a file, or `None` if its name is not durable.
    #[must_use]
    pub fn read_durable(&self, path: &Path) -> Option<Vec<u8>> {
        let state = self.state();
        let path = normal(path);
        let Some(Node::File(file)) = state.durable.get(&path) else { return None };
        let content = &state.slot(file).state.durable;
        let mut bytes = vec![0; usize::try_from(content.len()).expect("in memory")];
        content.read(0, &mut bytes);
        Some(bytes)
    }

    /// Returns whether the directory exists.
    #[must_use]
    pub fn has_dir(&self, path: &Path) -> bool {
        let path = normal(path);
        let (dir, _) = split(&path);
        let state = self.state();
        state.live.dir(dir).is_some() && state.live.get(&path) == Some(Node::Dir)
    }
}
