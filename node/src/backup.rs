//! Backups. The backup directory gets its final name only when it is complete.

use crate::errors::{Exit, Failure};
use slotcask::{BackupReport, Error, Store, TableKind};
use std::fs::File;
use std::path::{Path, PathBuf};

/// Estimated bytes of a record in addition to key and value.
const RECORD_HEAD: u64 = 40;

/// Suffix of the directory of an unfinished backup.
const UNFINISHED: &str = ".unfinished";

/// Estimated size of the records of a backup in bytes.
pub fn size_of(store: &Store) -> Result<u64, Error> {
    let stats = store.stats()?;
    let casks: u64 = stats.shards.iter().map(|shard| shard.cask_live_bytes).sum();
    let fixed = stats.tables.iter().filter(|table| table.kind == TableKind::Fixed);
    let rows = fixed
        .map(|table| table.len * (table.key_len as u64 + table.value_len as u64 + RECORD_HEAD));
    let layers: u64 = stats.shards.iter().map(|shard| shard.large_bytes).sum();
    let large = stats.tables.iter().filter(|table| table.kind == TableKind::Large);
    let heads = large.map(|table| table.len * RECORD_HEAD);
    Ok(casks + layers + rows.chain(heads).sum::<u64>())
}

/// Backs `store` up to `to`, a new or empty directory. A new directory appears when the backup is complete. Removes the
/// files of a failed backup.
///
/// # Errors
/// Errors of the store, and of the creation of the directory.
pub fn make(
    store: &Store,
    to: &Path,
    progress: &(dyn Fn(u64) + Sync),
) -> Result<BackupReport, Failure> {
    into_place(to, |dir| store.backup_with(dir, progress).map_err(Failure::from))
}

/// Calls `fill` with a temporary directory, which is then renamed to `to`.
///
/// # Errors
/// Errors of `fill`, and an error if `to` is not empty.
pub fn into_place<T>(
    to: &Path,
    fill: impl FnOnce(&Path) -> Result<T, Failure>,
) -> Result<T, Failure> {
    if to.exists() {
        // `to` may be a mount point, which cannot be replaced by a rename.
        return fill(to);
    }
    let unfinished = unfinished(to)?;
    let name = unfinished.display().to_string();
    let failed = |error: std::io::Error| Failure::stream(&name, &error);
    if unfinished.exists() {
        return Err(Failure::new(
            Exit::Busy,
            format!("{name} exists: another process is writing to it, or was interrupted"),
            "if no process is writing to it, remove it and run this again",
        ));
    }
    let filled = fill(&unfinished).and_then(|filled| {
        std::fs::rename(&unfinished, to).map_err(failed)?;
        let parent = unfinished.parent().filter(|parent| !parent.as_os_str().is_empty());
        File::open(parent.unwrap_or(Path::new(".")))
            .and_then(|dir| dir.sync_all())
            .map_err(failed)?;
        Ok(filled)
    });
    if filled.is_err()
        && let Err(error) = std::fs::remove_dir_all(&unfinished)
        && error.kind() != std::io::ErrorKind::NotFound
    {
        tracing::warn!(dir = name, %error, "the remaining files of a failed backup take up space: remove this directory");
    }
    filled
}

fn unfinished(to: &Path) -> Result<PathBuf, Failure> {
    let Some(name) = to.file_name() else {
        let what = format!("{} is not a valid name for a new directory", to.display());
        return Err(Failure::usage(what, "name a directory that does not exist"));
    };
    let mut name = name.to_owned();
    name.push(UNFINISHED);
    Ok(to.with_file_name(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_appears_with_what_is_whole() {
        let dir = tempfile::tempdir().unwrap();
        let to = dir.path().join("backup");
        let other = dir.path().join("backup.unfinished");
        let failed = into_place(&to, |at| {
            std::fs::create_dir(at).unwrap();
            assert_eq!(at, other);
            Err::<(), _>(Failure::usage("no", "no"))
        });
        assert_eq!(failed.unwrap_err().what, "no");
        assert!(!to.exists() && !other.exists());
        into_place(&to, |at| std::fs::create_dir(at).map_err(|_| unreachable!())).unwrap();
        assert!(to.exists() && !other.exists());
        // The other directory may belong to a running backup.
        std::fs::create_dir(&other).unwrap();
        let taken = into_place(&dir.path().join("backup"), |at| Ok(at.to_owned())).unwrap();
        assert_eq!(taken, to);
        std::fs::remove_dir(&to).unwrap();
        let refused = into_place(&to, |_| Ok(())).unwrap_err();
        assert_eq!(refused.exit, Exit::Busy);
        assert!(other.exists());
    }
}
