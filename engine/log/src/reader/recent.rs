//! Copies of the newest durable flushes, kept in memory while the log has readers.

use parking_lot::Mutex;
use slotcask_format::flush::FlushHeader;
use std::collections::VecDeque;
use std::sync::Arc;

/// Maximum bytes of records in memory. One flush gathers up to 512 KiB.
const RECENT_SIZE: usize = 4 << 20;

/// A flush in memory.
#[derive(Debug)]
pub(crate) struct Flush {
    pub header: FlushHeader,
    /// The records, and the position of their wave.
    pub body: Vec<u8>,
}

/// Copies of consecutive flushes, oldest first. Keeping the original buffers instead would take 512
/// KiB even for a small flush.
#[derive(Debug, Default)]
pub(crate) struct Recent {
    kept: Mutex<Kept>,
    /// Each reader and each hold owns a clone.
    interest: Arc<()>,
}

#[derive(Debug, Default)]
struct Kept {
    flushes: VecDeque<Arc<Flush>>,
    size: usize,
}

impl Recent {
    /// Keeps flushes in memory while the returned value exists.
    pub(crate) fn interest(&self) -> Arc<()> {
        self.interest.clone()
    }

    /// True while there are readers or holds.
    pub(crate) fn is_wanted(&self) -> bool {
        Arc::strong_count(&self.interest) > 1
    }

    /// Adds the next flush. Called before its records are marked durable, so that a reader finds
    /// every newly durable record here.
    pub(crate) fn add(&self, header: FlushHeader, body: &[u8]) {
        if body.is_empty() {
            return;
        }
        // Copied before taking the lock.
        let flush = Arc::new(Flush { header, body: body.to_vec() });
        let mut kept = self.kept.lock();
        kept.size += body.len();
        kept.flushes.push_back(flush);
        while kept.size > RECENT_SIZE {
            let Some(oldest) = kept.flushes.pop_front() else { break };
            kept.size -= oldest.body.len();
        }
    }

    /// Removes all flushes. Called when a flush is skipped for lack of readers, so that the list
    /// never has a gap.
    pub(crate) fn clear(&self) {
        let mut kept = self.kept.lock();
        if !kept.flushes.is_empty() {
            *kept = Kept::default();
        }
    }

    /// The flush that holds `sequence`.
    pub(crate) fn find(&self, sequence: u64) -> Option<Arc<Flush>> {
        let kept = self.kept.lock();
        let at = kept.flushes.partition_point(|flush| flush.header.next_sequence() <= sequence);
        let found = kept.flushes.get(at)?;
        (found.header.first_sequence.get() <= sequence).then(|| found.clone())
    }

    /// Last sequence in memory.
    pub(crate) fn last(&self) -> Option<u64> {
        Some(self.kept.lock().flushes.back()?.header.next_sequence() - 1)
    }
}
