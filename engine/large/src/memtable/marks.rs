//! The range marks of a memtable, in an AVL tree that never changes. A new mark copies one path, so
//! a view keeps the marks of its moment with one pointer.

use slotcask_format::span::{KeySpan, rank};
use std::sync::Arc;

/// Bytes of a mark and its node in memory, without the keys.
const MARK_BYTES: u64 = 224;

/// A range without older rows.
#[derive(Debug)]
pub(crate) struct Mark {
    pub span: KeySpan,
    /// The mark hides the rows of its memtable below this address.
    pub below: u32,
    /// Sequence of the newest range delete in the range, or 0.
    pub sequence: u64,
}

impl Mark {
    pub(super) fn bytes(&self) -> u64 {
        MARK_BYTES + (self.span.start.len() + self.span.end.as_ref().map_or(0, Vec::len)) as u64
    }

    fn with(&self, start: &[u8], end: Option<&[u8]>) -> Arc<Self> {
        let span = KeySpan { start: start.to_vec(), end: end.map(<[u8]>::to_vec) };
        Arc::new(Self { span, ..*self })
    }
}

/// Ascending marks that do not overlap.
#[derive(Debug, Clone, Default)]
pub(crate) struct Marks(Option<Arc<Node>>);

#[derive(Debug)]
struct Node {
    left: Marks,
    mark: Arc<Mark>,
    right: Marks,
    height: u8,
    /// The highest sequence and the bytes of all marks of the subtree.
    newest: u64,
    bytes: u64,
}

impl Marks {
    pub(crate) const fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.0.as_ref().map_or(0, |node| node.bytes)
    }

    fn height(&self) -> u8 {
        self.0.as_ref().map_or(0, |node| node.height)
    }

    fn newest(&self) -> u64 {
        self.0.as_ref().map_or(0, |node| node.newest)
    }

    fn node(left: Self, mark: Arc<Mark>, right: Self) -> Self {
        let height = left.height().max(right.height()) + 1;
        let newest = mark.sequence.max(left.newest()).max(right.newest());
        let bytes = mark.bytes() + left.bytes() + right.bytes();
        Self(Some(Arc::new(Node { left, mark, right, height, newest, bytes })))
    }

    fn parts(&self) -> (Self, Arc<Mark>, Self) {
        let node = self.0.as_ref().expect("the higher of two trees has a node");
        (node.left.clone(), Arc::clone(&node.mark), node.right.clone())
    }

    /// As [`Marks::join`], for trees whose heights differ by 2 at most.
    fn balanced(left: Self, mark: Arc<Mark>, right: Self) -> Self {
        if left.height() > right.height() + 1 {
            let (outer, top, inner) = left.parts();
            if outer.height() >= inner.height() {
                return Self::node(outer, top, Self::node(inner, mark, right));
            }
            let (low, middle, high) = inner.parts();
            Self::node(Self::node(outer, top, low), middle, Self::node(high, mark, right))
        } else if right.height() > left.height() + 1 {
            let (inner, top, outer) = right.parts();
            if outer.height() >= inner.height() {
                return Self::node(Self::node(left, mark, inner), top, outer);
            }
            let (low, middle, high) = inner.parts();
            Self::node(Self::node(left, mark, low), middle, Self::node(high, top, outer))
        } else {
            Self::node(left, mark, right)
        }
    }

    /// The marks of `left`, then `mark`, then those of `right`.
    fn join(left: Self, mark: Arc<Mark>, right: Self) -> Self {
        if left.height() > right.height() + 1 {
            let (outer, top, inner) = left.parts();
            Self::balanced(outer, top, Self::join(inner, mark, right))
        } else if right.height() > left.height() + 1 {
            let (inner, top, outer) = right.parts();
            Self::balanced(Self::join(left, mark, inner), top, outer)
        } else {
            Self::node(left, mark, right)
        }
    }

    /// The parts of the marks below `key`.
    fn before(&self, key: &[u8]) -> Self {
        let Some(Node { left, mark, right, .. }) = self.0.as_deref() else { return Self(None) };
        if mark.span.start.as_slice() >= key {
            left.before(key)
        } else if mark.span.ends_after(key) {
            Self::join(left.clone(), mark.with(&mark.span.start, Some(key)), Self(None))
        } else {
            Self::join(left.clone(), Arc::clone(mark), right.before(key))
        }
    }

    /// The parts of the marks from `key` on.
    fn from(&self, key: &[u8]) -> Self {
        let Some(Node { left, mark, right, .. }) = self.0.as_deref() else { return Self(None) };
        if !mark.span.ends_after(key) {
            right.from(key)
        } else if mark.span.start.as_slice() < key {
            Self::join(Self(None), mark.with(key, mark.span.end.as_deref()), right.clone())
        } else {
            Self::join(left.from(key), Arc::clone(mark), right.clone())
        }
    }

    /// Returns the marks with `mark`, which replaces the others in its range.
    pub(super) fn with(&self, mark: Mark) -> Self {
        let after = mark.span.end.as_ref().map(|end| self.from(end)).unwrap_or_default();
        Self::join(self.before(&mark.span.start), Arc::new(mark), after)
    }

    /// The last mark that meets a condition, and the first one that does not.
    #[inline]
    fn around(&self, is_before: impl Fn(&KeySpan) -> bool) -> (Option<&Mark>, Option<&Mark>) {
        let (mut tree, mut found) = (self, (None, None));
        while let Some(Node { left, mark, right, .. }) = tree.0.as_deref() {
            if is_before(&mark.span) {
                (tree, found.0) = (right, Some(&**mark));
            } else {
                (tree, found.1) = (left, Some(&**mark));
            }
        }
        found
    }

    /// The mark that covers `key`.
    #[inline]
    pub(super) fn covering(&self, key: &[u8]) -> Option<&Mark> {
        self.around(|mark| !mark.ends_after(key)).1.filter(|mark| mark.span.start.as_slice() <= key)
    }

    /// The mark that covers the first keys of `span`, in the direction of a scan.
    #[inline]
    pub(crate) fn at_edge(&self, span: &KeySpan, descending: bool) -> Option<&Mark> {
        if !descending {
            return self.covering(&span.start);
        }
        let last = self.around(|mark| span.ends_after(&mark.start)).0;
        last.filter(|mark| rank(mark.span.end.as_deref()) >= rank(span.end.as_deref()))
    }

    /// Returns whether a mark covers `key`, and a range around it with the same answer.
    pub(crate) fn probe(&self, key: &[u8]) -> (bool, KeySpan) {
        match self.around(|mark| !mark.ends_after(key)) {
            (_, Some(mark)) if mark.span.contains(key) => (true, mark.span.clone()),
            (before, next) => {
                let start = before.and_then(|mark| mark.span.end.clone()).unwrap_or_default();
                (false, KeySpan { start, end: next.map(|mark| mark.span.start.clone()) })
            }
        }
    }

    /// Calls `each` with the marks that share keys with `span` and have at least this sequence, in
    /// ascending order, until it returns false. Returns whether it never did.
    pub(crate) fn all(
        &self,
        (span, sequence): (&KeySpan, u64),
        each: &mut impl FnMut(&Mark) -> bool,
    ) -> bool {
        let Some(node) = self.0.as_ref().filter(|node| node.newest >= sequence) else {
            return true;
        };
        let Node { left, mark, right, .. } = &**node;
        let (is_late, is_early) =
            (!span.ends_after(&mark.span.start), !mark.span.ends_after(&span.start));
        (is_early || left.all((span, sequence), each))
            && (is_early || is_late || mark.sequence < sequence || each(mark))
            && (is_late || right.all((span, sequence), each))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn assert_balanced(marks: &Marks) {
        if let Some(node) = &marks.0 {
            assert!(node.left.height().abs_diff(node.right.height()) <= 1);
            [&node.left, &node.right].into_iter().for_each(assert_balanced);
        }
    }

    #[test]
    fn each_key_has_its_newest_mark_and_the_tree_stays_balanced() {
        let (mut marks, mut model, mut random) = (Marks::default(), [0; 256], 1_u32);
        for sequence in 1..=2000 {
            random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            let start = (random >> 24) as u8;
            let len = 1 + (random >> 16) as u8 % if sequence % 64 == 0 { 255 } else { 3 };
            let span =
                KeySpan { start: vec![start], end: start.checked_add(len).map(|end| vec![end]) };
            let covered = usize::from(start)..(usize::from(start) + usize::from(len)).min(256);
            let newest = model[covered.clone()].iter().copied().max().unwrap();
            assert!(marks.all((&span, newest + 1), &mut |_| false));
            assert!(newest == 0 || !marks.all((&span, newest), &mut |_| false));
            model[covered].fill(sequence);
            marks = marks.with(Mark { span, below: 0, sequence });
            assert_balanced(&marks);
            let found = |key: u8| marks.covering(&[key]).map_or(0, |mark| mark.sequence);
            assert!((0..=255).map(found).eq(model));
        }
    }
}
