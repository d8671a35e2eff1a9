//! The file in a server's directory that keeps the status of its backups across a restart.
//!
//! The directory for backups cannot hold it: that may be full, absent, a URL, or shared by several servers.

use crate::errors::Exit;
use crate::opening::environment;
use crate::status::Backup;
use serde::{Deserialize, Serialize};
use slotcask_directory::SmallFile;
use slotcask_directory::swap::LAST_BACKUP;
use slotcask_format::BLOCK_SIZE;
use slotcask_io::{AlignedBuf, OpenMode};
use std::path::Path;

/// Maximum number of bytes that are read.
const SIZE_MAX: u64 = 64 << 10;

/// Content of the file, as JSON. Spaces fill its last block.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct LastBackup {
    /// Start of the last successful backup, in seconds since 1970; 0 for none.
    pub good_s: u64,
    /// The newest backup.
    pub newest: Option<Backup>,
}

impl LastBackup {
    /// Reads the file in `dir`. A backup that was running counts as failed. An unreadable file only causes a warning.
    pub fn load(dir: &Path) -> Self {
        let mut last = Self::read(&dir.join(LAST_BACKUP)).unwrap_or_else(|error| {
            tracing::warn!(%error, "could not read the status of the last backup; the next backup replaces it");
            Self::default()
        });
        if let Some(backup) = last.newest.as_mut().filter(|backup| backup.running) {
            (backup.running, backup.progress.total_bytes) = (false, None);
            backup.error = Some("the server ended during the backup".to_owned());
            backup.exit_code = Some(Exit::Interrupted.code());
            backup.help = Some("make another backup, and remove the files of this one".to_owned());
        }
        last
    }

    /// Replaces the file in `dir` durably. A failure only causes a warning.
    pub fn save(&self, dir: &Path) {
        if let Err(error) = self.write(dir) {
            tracing::warn!(%error, "could not record the status of the backup; a restart forgets it");
        }
    }

    fn read(path: &Path) -> Result<Self, Box<dyn std::error::Error>> {
        let disk = environment().disk;
        if disk.stat(path)?.is_none() {
            return Ok(Self::default());
        }
        let file = disk.open(path, OpenMode::Read)?;
        let blocks = file.size()?.min(SIZE_MAX) as usize / BLOCK_SIZE;
        let mut bytes = AlignedBuf::zeroed(blocks.max(1) * BLOCK_SIZE);
        file.read_at(0, &mut bytes)?;
        Ok(serde_json::from_slice(&bytes)?)
    }

    fn write(&self, dir: &Path) -> Result<(), Box<dyn std::error::Error>> {
        let mut bytes = serde_json::to_vec(self)?;
        bytes.resize(bytes.len().next_multiple_of(BLOCK_SIZE), b' ');
        Ok(SmallFile::new(&environment(), dir, LAST_BACKUP)
            .replace(&AlignedBuf::copy_of(&bytes))?)
    }
}
