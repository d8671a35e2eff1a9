//! Gaps: key ranges that a scan at a snapshot skips, because all their keys are newer than the snapshot.
//!
//! Before a writer adds a key to an ordered table, it looks up the key's two neighbours. The tree has no key between
//! them. So any key in this gap that an open snapshot sees has been removed, and is in the `removed` set of a view. Scans
//! add those keys anyway, and can ignore the tree within the gap, however many keys arrive there later.
//!
//! Gaps only save time, so writers record a sample of them, in bounded memory.

use crate::versions::{KeySpan, KeySpans, Past, View};
use std::ops::Range;

/// The inserts outside known gaps that always record their gap. Scans step over the few earlier ones quickly.
const ALWAYS: Range<u64> = 32..2048;
/// One in 2^`SAMPLE_BITS` of the later inserts records its gap.
const SAMPLE_BITS: u32 = 4;
/// Bytes of a table's gaps in one view, beyond which the view accepts only gaps at the ends of the table.
const SIZE_MAX: usize = 1 << 20;

impl View {
    pub(super) fn add_gap(&mut self, table: u32, gap: KeySpan) {
        let gaps = self.gaps.entry(table).or_default();
        if gaps.size() < SIZE_MAX || gap.start.is_empty() || gap.end.is_none() {
            gaps.insert(gap);
        }
    }
}

impl Past {
    /// May record the gap in which `key` is about to be inserted. `find` returns that gap.
    pub(crate) fn note_inserted(
        &mut self,
        table: u32,
        key: &[u8],
        find: impl FnOnce() -> Option<KeySpan>,
    ) {
        let Some(newest) = self.reader_of_keys(self.views.len(), table) else { return };
        let view = &mut self.views[newest];
        if view.gaps.get(&table).is_some_and(|gaps: &KeySpans| gaps.contains(key)) {
            return;
        }
        self.inserts += 1;
        // The multiplication spreads the samples, so that they do not follow a periodic workload.
        let is_sample =
            self.inserts.wrapping_mul(0x9e37_79b9_7f4a_7c15).leading_zeros() >= SAMPLE_BITS;
        let is_due = ALWAYS.contains(&self.inserts) || self.inserts >= ALWAYS.end && is_sample;
        if is_due && let Some(gap) = find() {
            view.add_gap(table, gap);
        }
    }
}
