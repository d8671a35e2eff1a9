//! Reads the files of large tables for a check or a salvage.

use crate::tools::check::Finding;
use slotcask_format::span::KeySpan;
use slotcask_large::{Home, LargeError, Piece, Row, verify};
use slotcask_shard::Result;
use std::path::Path;

/// What [`read_file`] has found besides the rows.
pub(super) struct Verified {
    /// The range marks; `None` if the index is damaged.
    pub marks: Option<Vec<KeySpan>>,
    /// Each damaged place, once.
    pub findings: Vec<Finding>,
}

/// A finding in the large table with this name.
pub(super) fn damage_in(table: &str, (path, at): (&Path, u64), reason: &str) -> Finding {
    Finding::damage(path, at, format!("large table {table:?}: {reason}"))
}

/// Reads a whole file of the table with the name `table`, and passes its readable rows to `row`.
///
/// # Errors
/// Errors of `row`, and lack of memory.
pub(super) fn read_file(
    home: &Home,
    (table, piece): (&str, &Piece),
    row: &mut dyn FnMut(Row<'_>) -> Result<()>,
) -> Result<Verified> {
    let (path, size) = (home.path(piece.state.generation), piece.file.size);
    let finding = |at, reason: &str| damage_in(table, (&path, at), reason);
    let mut findings = Vec::new();
    match home.settings.env.disk.stat(&path) {
        Ok(None) => {
            findings.push(finding(0, "the manifest lists this file, but it is missing"));
            return Ok(Verified { marks: None, findings });
        }
        Ok(Some(stat)) if stat.len < size => {
            let reason = format!("the file has {} of its {size} bytes", stat.len);
            findings.push(finding(stat.len, &reason));
        }
        // The reads report other errors.
        _ => {}
    }
    let marks = verify(piece, row, &mut |error| {
        let found = match error {
            LargeError::Corrupt { offset, reason, .. } => finding(offset, &reason),
            error => finding(0, &error.to_string()),
        };
        if findings.last().is_none_or(|last| (last.at, &last.reason) != (found.at, &found.reason)) {
            findings.push(found);
        }
    })?;
    Ok(Verified { marks, findings })
}
