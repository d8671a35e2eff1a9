//! Finds the append-only files of Redis that have writes which a dump lacks.

use crate::errors::Failure;
use std::fs::Metadata;
use std::path::{Path, PathBuf};

/// How to import all writes.
pub const REPLAY: &str =
    "start redis-server on its data with `--appendonly yes`, and import from its address";

/// The files in `dir` whose names have this start and end, and that are not empty.
fn logs(dir: &Path, start: &str, end: &str) -> impl Iterator<Item = (PathBuf, Metadata)> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter_map(move |entry| {
        entry.file_name().to_str()?.strip_prefix(start)?.strip_suffix(end)?;
        Some((entry.path(), entry.path().metadata().ok().filter(|it| it.len() > 0)?))
    })
}

/// The append-only files in a directory of Redis, or in its append-only directory.
pub fn files_in(dir: &Path) -> Vec<(PathBuf, Metadata)> {
    logs(dir, "", ".aof").chain(logs(&dir.join("appendonlydir"), "", "")).collect()
}

/// Refuses the base of an append-only directory that has later writes. Returns a warning for another dump if an
/// append-only file beside it is newer.
pub fn check(dump: &Path) -> Result<Option<String>, Failure> {
    // The import reports a missing file.
    let Ok(dump) = dump.canonicalize() else { return Ok(None) };
    let Some((dir, name)) = dump.parent().zip(dump.file_name()) else { return Ok(None) };
    if let Some(numbered) = name.to_string_lossy().strip_suffix(".base.rdb") {
        let start = numbered.trim_end_matches(|it: char| it.is_ascii_digit());
        return logs(dir, start, ".incr.aof").next().map_or(Ok(None), |(log, _)| {
            Err(Failure::usage(
                format!("the dump lacks the writes in the append-only file {}", log.display()),
                format!(
                    "{REPLAY}. To import only the older state, copy the dump to another directory"
                ),
            ))
        });
    }
    let saved_at = dump.metadata().and_then(|it| it.modified()).ok();
    let newer = files_in(dir).into_iter().find(|(_, log)| log.modified().ok() > saved_at);
    Ok(newer.map(|(log, _)| {
        format!(
            "warning: the append-only file {} is newer than the dump: to get its writes, {REPLAY}",
            log.display()
        )
    }))
}
