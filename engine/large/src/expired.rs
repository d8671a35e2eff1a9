//! Finds expired rows. It reads the memtables, and of the layers only the ranges of files that have such a row.

use crate::cursor::Cursor;
use crate::error::Result;
use crate::part::View;
use slotcask_format::span::KeySpan;

/// A search ends after this many keys, or after it has passed rows of this many bytes.
const KEYS_MAX: usize = 4096;
const BYTES_MAX: u64 = 2 << 20;
/// Bytes that a row counts beside its key and value.
const ROW_BYTES: usize = 32;

/// The result of [`View::expired`].
#[derive(Debug, Default)]
pub struct Expired {
    /// The keys whose newest rows have expired, ascending.
    pub keys: Vec<Vec<u8>>,
    /// No other row of the searched range expires earlier.
    pub next_ms: Option<u64>,
    /// Bytes of those other rows.
    pub passed: u64,
    /// The first key that was not searched.
    pub rest: Option<Vec<u8>>,
}

impl View {
    /// Searches the first rows from the key `start` on for those that have expired at `now_ms`.
    ///
    /// # Errors
    /// Fails if a block cannot be read.
    pub fn expired(&self, start: &[u8], now_ms: u64) -> Result<Expired> {
        let (mut span, mut found) =
            (KeySpan { start: start.to_vec(), end: None }, Expired::default());
        let mut note = |at_ms| found.next_ms = found.next_ms.into_iter().chain(at_ms).min();
        let mut needs_layers = false;
        for piece in self.layers().pieces().filter(|it| it.state.span.ends_after(start)) {
            let (own, first_ms) = (&piece.state.span, piece.state.first_expiry_ms);
            if !piece.has_expired(now_ms) {
                note(Some(first_ms).filter(|at_ms| *at_ms != 0));
                continue;
            }
            needs_layers |= own.contains(start);
            let end = if own.contains(start) { own.end.clone() } else { Some(own.start.clone()) };
            span.clip(&KeySpan { start: Vec::new(), end });
        }
        let layers = self.layers().origins().filter(|_| needs_layers);
        let mut cursor = Cursor::new(self.memtables().chain(layers), &span, false);
        let (mut rest, mut bytes) = (span.end.clone(), 0);
        while cursor.advance()? {
            let row = cursor.row();
            if found.keys.len() == KEYS_MAX || bytes >= BYTES_MAX {
                rest = Some(row.key.to_vec());
                break;
            }
            let size = (row.key.len() + row.value.map_or(0, <[u8]>::len) + ROW_BYTES) as u64;
            bytes += size;
            if row.value.is_some() && row.live(now_ms).is_none() {
                found.keys.push(row.key.to_vec());
            } else {
                note(row.expiry());
                found.passed += size;
            }
        }
        Ok(Expired { rest, ..found })
    }
}
