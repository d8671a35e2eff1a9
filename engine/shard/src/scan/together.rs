//! Refills the streams of a scan so that they show all shards at one moment.
//!
//! Otherwise a shard that was copied later could yield a new key, while an older copy of another shard lacks a key that
//! was written before it.
//!
//! Each stream notes its table's count of changes on its shard. A copy stays valid as long as that count is the same,
//! so a scan of an unchanged table copies each key once. After a change, the scan copies the changed shards again from
//! its position. Each such refill follows a chunk that was read to its end, so the cost stays linear.

use super::{CHUNK_FEWEST, Cursor, Stream};
use crate::between_writes::between_writes_trying;
use crate::shard::Shard;
use std::sync::Arc;

/// Number of attempts to confirm the copies without the shard locks. Each copies the shards that have changed again.
const ATTEMPTS: u32 = 2;
/// A thread that must not lock gives up after this many attempts. It holds a shard lock, which soon stops most writers.
const ATTEMPTS_UNLOCKED: u32 = 1000;

/// How a scan deals with the writers of its shards.
#[derive(Debug, Clone, Copy)]
pub enum Writers<'a> {
    /// The scan copies each shard on its own. For callers that have a snapshot, or detect changes themselves.
    Ignored,
    /// The scan copies the shards between writes, and may take their locks. The slice has all shards of the store.
    Of(&'a [Arc<Shard>]),
    /// This thread may hold a shard lock. The scan ends early if the table changes during all attempts to copy it; see
    /// [`Cursor::is_disturbed`].
    Unstoppable,
}

impl Cursor {
    /// Refills the streams if one has run dry. They continue after the last key of `merged`.
    #[inline(never)]
    pub(super) fn fill_together(&mut self, writers: Writers<'_>) {
        let Some(dry) = self.streams.iter().position(Stream::is_dry) else { return };
        let key_of = |(stream, at)| self.streams[stream as usize].chunk.keys.get(at as usize);
        let last = self.merged.last().map(|place: &(u32, u32)| key_of(*place).to_vec());
        let last = last.as_deref();
        for number in 0..self.streams.len() {
            self.streams[number].next_len = self.next_len(number, last.is_none());
        }
        // An unchanged shard still shows the moment of the other streams.
        if last.is_some() && self.is_current(dry) {
            self.copy(dry, last, self.streams[dry].next_len);
            if self.is_current(dry) {
                return;
            }
        }
        // A stream that would soon run dry is refilled now, because its refill may discard the copies of the others.
        for stream in &mut self.streams {
            if stream.has_more && stream.left() <= stream.chunk.len() / 2 {
                stream.changes = None;
            }
        }
        match writers {
            Writers::Of(shards) => self.copy_between_writes(last, shards),
            _ => self.copy_unlocked(last),
        }
    }

    /// Number of keys for the next copy of a stream. It follows the keys that were used, so that a shard whose keys lie
    /// far ahead costs little.
    fn next_len(&self, number: usize, is_first: bool) -> usize {
        let stream = &self.streams[number];
        match stream.chunk.len() - stream.left() {
            0 if !is_first => CHUNK_FEWEST,
            used => self.chunk_len(used),
        }
    }

    pub(super) fn copy_between_writes(&mut self, last: Option<&[u8]>, shards: &[Arc<Shard>]) {
        // Copy first, so that writers of other tables have only a short check to disturb or to wait for. If a shard
        // changes during its own copy, further attempts without the locks would be wasted.
        let count = self.streams.len();
        let is_calm = (0..count).all(|number| !self.renew(number, last) || self.is_current(number));
        let mut members = [0_u8; 256];
        members.iter_mut().zip(&self.streams).for_each(|(it, stream)| *it = stream.shard as u8);
        // A read-only store has no running shards.
        let shards =
            members[..count].iter().filter_map(|it| Some(&**shards.get(usize::from(*it))?));
        between_writes_trying(if is_calm { ATTEMPTS } else { 0 }, shards, || {
            self.renew_all(last);
        });
    }

    fn copy_unlocked(&mut self, last: Option<&[u8]>) {
        for _ in 0..ATTEMPTS_UNLOCKED {
            // All copies were current at the start of a pass that finds no change.
            if !self.renew_all(last) {
                return;
            }
            // Short copies need shorter gaps between writes.
            self.streams.iter_mut().for_each(|it| it.next_len = it.next_len.div_ceil(2));
        }
        self.is_disturbed = true;
        self.streams.iter_mut().for_each(|it| (it.low, it.has_more) = (it.high, false));
    }

    /// Returns whether the table has not changed on the shard of a stream since its copy.
    fn is_current(&self, number: usize) -> bool {
        let stream = &self.streams[number];
        stream.changes == Some(self.sources.changes(stream.shard))
    }

    /// Copies a stream again unless it is current. Returns whether it did.
    fn renew(&mut self, number: usize, last: Option<&[u8]>) -> bool {
        let stream = &mut self.streams[number];
        let now = self.sources.changes(stream.shard);
        let is_outdated = stream.changes.replace(now) != Some(now);
        if is_outdated {
            self.copy(number, last, self.streams[number].next_len);
        }
        is_outdated
    }

    /// Returns whether any stream was outdated.
    fn renew_all(&mut self, last: Option<&[u8]>) -> bool {
        (0..self.streams.len()).fold(false, |any, number| self.renew(number, last) | any)
    }
}
