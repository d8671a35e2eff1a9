//! Expiry and eviction in watched cask tables. Watchers need the key itself, so each row is read
//! and its removal is logged in a separate record.

use crate::apply::{Row, WriteBlocked};
use crate::expiry::RemovalCause;
use crate::shard::Shard;
use slotcask_cask::{KeyPlace, Keydir};
use std::sync::Arc;

/// Number of keys to remove while holding the shard lock.
const KEYS_PER_HOLD: usize = 16;

impl Shard {
    /// Removes each key and logs the removal. Returns the number of removed keys, and the entries whose rows could not
    /// be read. The caller removes the unread entries by hash.
    pub(super) fn remove_named(
        &self,
        table: u32,
        keydir: &Arc<Keydir>,
        due: &[KeyPlace],
        cause: RemovalCause,
    ) -> std::result::Result<(usize, Vec<KeyPlace>), WriteBlocked> {
        let mut count = 0;
        let (mut named, mut unread) = (Vec::new(), Vec::new());
        for listed in due {
            // Done without the lock, because it reads from disk.
            let Some(at) = keydir.get(listed.hash()).filter(|at| listed.is_at(*at)) else {
                continue;
            };
            match self.shelf.read_uncached(at) {
                Ok(Some(record)) if record.table() == table => {
                    named.push((listed.hash(), at, record.key().to_vec()));
                }
                // A merge has moved the record, and has listed its new location.
                Ok(None) => {}
                Ok(Some(_)) | Err(_) => unread.push(*listed),
            }
        }
        for keys in named.chunks(KEYS_PER_HOLD) {
            let mut guard = self.lock();
            for (hash, at, key) in keys {
                let state = guard.state_ref();
                if state.closed || !state.has_cask(table) {
                    return Ok((count, Vec::new()));
                }
                // The key may have been put again.
                if keydir.get(*hash) == Some(*at) {
                    guard.write(Row::Cask(table, keydir, *hash), &cause.change(key))?;
                    count += 1;
                }
            }
        }
        Ok((count, unread))
    }
}
