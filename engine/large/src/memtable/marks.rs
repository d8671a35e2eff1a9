//! The range marks of a memtable. A snapshot shares them until the next range delete copies them.

use crate::layers::{containing, overlapping, probe};
use slotcask_format::span::KeySpan;
use std::sync::Arc;

/// Ascending ranges that do not overlap, each with the sequence of its newest range delete.
#[derive(Debug, Clone, Default)]
pub(crate) struct Marks(Vec<(Arc<KeySpan>, u64)>);

impl Marks {
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn insert(&mut self, span: KeySpan, sequence: u64) {
        let first = self.0.partition_point(|(mark, _)| !mark.ends_after(&span.start));
        let covered = self.within(&span);
        let before = covered.first().map(|(mark, older)| {
            (KeySpan { start: mark.start.clone(), end: Some(span.start.clone()) }, *older)
        });
        let after = covered
            .last()
            .zip(span.end.clone())
            .map(|((mark, older), start)| (KeySpan { start, end: mark.end.clone() }, *older));
        let replaced = first..first + covered.len();
        let parts = before.into_iter().chain([(span, sequence)]).chain(after);
        let parts = parts.filter(|(span, _)| !span.is_empty());
        self.0.splice(replaced, parts.map(|(span, sequence)| (Arc::new(span), sequence)));
    }

    fn within(&self, span: &KeySpan) -> &[(Arc<KeySpan>, u64)] {
        overlapping(&self.0, |(mark, _)| mark, span)
    }

    /// Sequence of the newest range delete that covers `key`.
    #[inline]
    pub(super) fn sequence_of(&self, key: &[u8]) -> Option<u64> {
        containing(&self.0, |(mark, _)| mark, key).map(|(_, sequence)| *sequence)
    }

    pub(super) fn has_newer(&self, span: &KeySpan, sequence: u64) -> bool {
        self.within(span).iter().any(|(_, own)| *own > sequence)
    }

    /// Returns whether a mark covers `key`, and a range around it with the same answer.
    pub(crate) fn probe(&self, key: &[u8]) -> (bool, KeySpan) {
        let (at, span) = probe(&self.0, |(mark, _)| mark, key);
        (at.is_some(), span)
    }

    /// Appends the parts of the marks that lie in `span`.
    pub(crate) fn marks_in(&self, span: &KeySpan, out: &mut Vec<KeySpan>) {
        for (mark, _) in self.within(span) {
            let mut mark = KeySpan::clone(mark);
            mark.clip(span);
            out.push(mark);
        }
    }
}
