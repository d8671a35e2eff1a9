//! Finds the rows that expire first. It reads the memtables, and of the layers only the ranges of files with such a row.

use crate::cursor::Cursor;
use crate::error::Result;
use crate::part::View;
use slotcask_format::span::KeySpan;

/// A search ends after this many keys, or after it has passed rows of this many bytes.
const KEYS_MAX: usize = 4096;
const BYTES_MAX: u64 = 2 << 20;
/// Bytes that a row counts beside its key and value.
const ROW_BYTES: usize = 32;

/// The result of [`View::expiring`].
#[derive(Debug, Default)]
pub struct Expiring {
    /// The expiry times and keys of the newest rows, ascending by key.
    pub rows: Vec<(u64, Vec<u8>)>,
    /// Bytes of the searched rows that have not expired.
    pub passed: u64,
    /// The first key that was not searched.
    pub rest: Option<Vec<u8>>,
}

impl View {
    /// Searches the first rows from the key `start` on for those that have expired at `now_ms`, or expire before `end_ms`.
    ///
    /// # Errors
    /// Fails if a block cannot be read.
    pub fn expiring(&self, start: &[u8], (now_ms, end_ms): (u64, u64)) -> Result<Expiring> {
        let is_wanted = |at_ms: u64| at_ms != 0 && (at_ms <= now_ms || at_ms < end_ms);
        let (mut span, mut needs_layers) = (KeySpan { start: start.to_vec(), end: None }, false);
        let files = self.layers().pieces().map(|piece| &piece.state);
        for file in files.filter(|it| it.span.ends_after(start) && is_wanted(it.first_expiry_ms)) {
            let has_start = file.span.contains(start);
            let end = if has_start { file.span.end.clone() } else { Some(file.span.start.clone()) };
            span.clip(&KeySpan { start: Vec::new(), end });
            needs_layers |= has_start;
        }
        let layers = self.layers().origins().filter(|_| needs_layers);
        let mut cursor = Cursor::new(self.memtables().chain(layers), &span, false);
        let (mut found, mut bytes) = (Expiring { rest: span.end, ..Expiring::default() }, 0);
        while cursor.advance()? {
            let row = cursor.row();
            if found.rows.len() == KEYS_MAX || bytes >= BYTES_MAX {
                found.rest = Some(row.key.to_vec());
                break;
            }
            let size = (row.key.len() + row.value.map_or(0, <[u8]>::len) + ROW_BYTES) as u64;
            bytes += size;
            found.passed += if (1..=now_ms).contains(&row.expires_ms) { 0 } else { size };
            if is_wanted(row.expires_ms) {
                found.rows.push((row.expires_ms, row.key.to_vec()));
            }
        }
        Ok(found)
    }
}
