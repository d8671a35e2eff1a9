//! Checks the headers of an encrypted store's files.

use crate::tools::check::{Finding, Severity};
use slotcask_format::file_name::{HISTORY, SUPERBLOCK, ShardFile, shard_dir};
use slotcask_io::{Env, IoErrorKind, OpenMode};
use slotcask_shard::Result;
use std::path::Path;

/// Opens each file of the store in `root`, and returns a notice for each header that has only one usable copy.
///
/// # Errors
/// `WrongKey` if no key fits a file with content, because a reader would take that file for damaged. Its readers report
/// a file's other errors.
pub fn check_keys(env: &Env, root: &Path, shards: u32) -> Result<Vec<Finding>> {
    if !env.disk.is_encrypted() {
        return Ok(Vec::new());
    }
    let mut paths = vec![root.join(SUPERBLOCK), root.join(HISTORY)];
    for dir in (0..shards).map(|number| root.join(shard_dir(number as u8))) {
        let entries = env.disk.list(&dir).unwrap_or_default();
        let names = entries.iter().map(|entry| &entry.name);
        let with_content =
            names.filter(|name| ShardFile::parse(name).is_some_and(ShardFile::has_content));
        paths.extend(with_content.map(|name| dir.join(name)));
    }
    let mut notices = Vec::new();
    for path in paths {
        match env.disk.open(&path, OpenMode::Read) {
            Ok(file) => notices.extend(file.notice().map(|reason| Finding {
                severity: Severity::Notice,
                path,
                at: 0,
                reason: reason.to_owned(),
            })),
            Err(error) if error.kind == IoErrorKind::WrongKey => return Err(error.into()),
            Err(_) => {}
        }
    }
    Ok(notices)
}
