//! Finds the append-only files of Redis, and the writes which a dump lacks.

use crate::errors::Failure;
use std::fs::Metadata;
use std::path::{Path, PathBuf};

/// The files in `dir` whose names have this start and end, and that are not empty.
fn logs(dir: &Path, start: &str, end: &str) -> impl Iterator<Item = (PathBuf, Metadata)> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter_map(move |entry| {
        entry.file_name().to_str()?.strip_prefix(start)?.strip_suffix(end)?;
        Some((entry.path(), entry.path().metadata().ok().filter(|it| it.len() > 0)?))
    })
}

/// The append-only files in a directory of Redis, or in its append-only directory.
fn files_in(dir: &Path) -> Vec<(PathBuf, Metadata)> {
    logs(dir, "", ".aof").chain(logs(&dir.join("appendonlydir"), "", "")).collect()
}

/// Returns the manifest, or else the single append-only file, in an append-only directory or in a directory of Redis.
pub fn find(dir: &Path) -> Result<PathBuf, Failure> {
    // Redis ignores the temporary files of a rewrite, and a part without its manifest lacks writes.
    let is_whole = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        !name.starts_with("temp-") && !name.ends_with(".incr.aof") && !name.ends_with(".base.aof")
    };
    let what = format!("{} is a directory", dir.display());
    for (dir, end) in [(dir, ".manifest"), (&dir.join("appendonlydir"), ".manifest"), (dir, ".aof")]
    {
        match &logs(dir, "", end).map(|it| it.0).filter(is_whole).collect::<Vec<_>>()[..] {
            [] => {}
            [path] => return Ok(path.clone()),
            _ => {
                return Err(Failure::usage(
                    format!("{what} with several {end} files"),
                    "name one of them",
                ));
            }
        }
    }
    Err(Failure::usage(
        format!("{what} without a manifest of append-only files"),
        "name a dump such as dump.rdb, or a running Redis server",
    ))
}

/// Returns a warning if Redis has saved a dump after its last write to the directory of a manifest.
pub fn newer_dump(manifest: &Path) -> Option<String> {
    let manifest = manifest.canonicalize().ok()?;
    let dir = manifest.parent()?;
    let written_at = logs(dir, "", "").filter_map(|(_, it)| it.modified().ok()).max()?;
    let (dump, _) =
        logs(dir.parent()?, "", ".rdb").find(|(_, it)| it.modified().ok() > Some(written_at))?;
    Some(format!(
        "warning: {} is newer than the append-only files: if Redis ran with `appendonly no`, import that dump",
        dump.display()
    ))
}

/// Refuses an increment of an append-only directory, and a base that has later writes.
/// Returns a warning for another dump if an
/// append-only file beside it is newer.
pub fn check(dump: &Path) -> Result<Option<String>, Failure> {
    // The import reports a missing file.
    let Ok(dump) = dump.canonicalize() else { return Ok(None) };
    let Some((dir, name)) = dump.parent().zip(dump.file_name()) else { return Ok(None) };
    let name = name.to_string_lossy();
    if name.ends_with(".incr.aof") {
        return Err(Failure::usage(
            "the file has only the writes since the last rewrite",
            "import its directory",
        ));
    }
    if let Some(numbered) = name.strip_suffix(".base.rdb").or(name.strip_suffix(".base.aof")) {
        let start = numbered.trim_end_matches(|it: char| it.is_ascii_digit());
        return logs(dir, start, ".incr.aof").next().map_or(Ok(None), |(log, _)| {
            Err(Failure::usage(
                format!("the dump lacks the writes in the append-only file {}", log.display()),
"import its directory. To import only the older state, copy the dump to another directory",
            ))
        });
    }
    // Other logs beside a log belong to other servers.
    if name.ends_with(".aof") {
        return Ok(None);
    }
    let saved_at = dump.metadata().and_then(|it| it.modified()).ok();
    let newer = files_in(dir).into_iter().find(|(_, log)| log.modified().ok() > saved_at);
    Ok(newer.map(|(log, _)| {
        format!(
            "warning: the append-only file {} is newer than the dump: to get its writes, import its directory",
            log.display()
        )
    }))
}
