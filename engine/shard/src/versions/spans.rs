//! Ranges of keys, and sets of such ranges.

use slotcask_format::span::{KeySpan, rank};
use std::collections::BTreeMap;
use std::ops::Bound::{self, Included, Unbounded};

/// Estimated bytes of a span in a set, without its two keys.
const SPAN_SIZE: usize = 96;

/// A set of keys, stored as ranges that neither overlap nor touch.
#[derive(Debug, Default)]
pub struct KeySpans {
    /// The end of each range, by its start.
    ends: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
    size: usize,
}

impl KeySpans {
    /// Adds a range, and joins it with its neighbours.
    pub fn insert(&mut self, mut span: KeySpan) {
        if span.is_empty() {
            return;
        }
        while let Some((start, end)) = self.last(span.end.as_deref().map_or(Unbounded, Included))
            && end.is_none_or(|end| end >= span.start.as_slice())
        {
            let (start, end) = (start.to_vec(), end.map(<[u8]>::to_vec));
            self.ends.remove(&start);
            self.size -= SPAN_SIZE + start.len() + end.as_ref().map_or(0, Vec::len);
            span.start = span.start.min(start);
            if rank(end.as_deref()) > rank(span.end.as_deref()) {
                span.end = end;
            }
        }
        self.size += SPAN_SIZE + span.start.len() + span.end.as_ref().map_or(0, Vec::len);
        self.ends.insert(span.start, span.end);
    }

    /// The last range whose start lies within `to`.
    fn last(&self, to: Bound<&[u8]>) -> Option<(&[u8], Option<&[u8]>)> {
        let (start, end) = self.ends.range::<[u8], _>((Unbounded, to)).next_back()?;
        Some((start, end.as_deref()))
    }

    /// Returns whether a range contains `key`.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        self.last(Included(key)).is_some_and(|(_, end)| end.is_none_or(|end| key < end))
    }

    /// Shortens `span` so that it begins outside the set. If `descending` is set, the span begins at its end.
    fn skip(&self, span: &mut KeySpan, descending: bool) {
        if descending {
            if let Some((start, end)) = self.last(span.bounds().1)
                && rank(end) >= rank(span.end.as_deref())
            {
                span.end = Some(start.to_vec());
            }
            return;
        }
        match self.last(Included(&span.start)) {
            Some((_, None)) => span.end = Some(Vec::new()),
            Some((_, Some(end))) if end > span.start.as_slice() => span.start = end.to_vec(),
            _ => {}
        }
    }

    /// Removes and returns the first part of `rest` that lies outside the set; `None` if there is none.
    pub fn next_outside(&self, rest: &mut KeySpan, descending: bool) -> Option<KeySpan> {
        self.skip(rest, descending);
        if rest.is_empty() {
            return None;
        }
        let mut part = rest.clone();
        if descending {
            if let Some((_, Some(end))) = self.last(rest.bounds().1) {
                part.start = end.max(&rest.start).to_vec();
            }
            rest.end = Some(part.start.clone());
            return Some(part);
        }
        match self.ends.range::<[u8], _>(rest.bounds()).next() {
            Some((start, _)) => (part.end, rest.start) = (Some(start.clone()), start.clone()),
            None => rest.end = Some(Vec::new()),
        }
        Some(part)
    }

    /// Estimated bytes in memory.
    pub(super) const fn size(&self) -> usize {
        self.size
    }

    /// Returns the ranges in ascending order.
    pub(super) fn into_spans(self) -> impl Iterator<Item = KeySpan> {
        self.ends.into_iter().map(|(start, end)| KeySpan { start, end })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All spans whose ends are keys below 5, or missing.
    fn spans() -> Vec<KeySpan> {
        let ends = || (0..5).map(|end| Some(vec![end])).chain([None]);
        (0..5)
            .flat_map(|start| ends().map(move |end| KeySpan { start: vec![start], end }))
            .collect()
    }

    fn keys(span: &KeySpan) -> Vec<u8> {
        (span.start[0]..span.end.as_ref().map_or(6, |end| end[0])).collect()
    }

    #[test]
    fn the_parts_outside_a_set_have_exactly_the_other_keys() {
        let all = spans();
        for (one, other) in all.iter().flat_map(|one| all.iter().map(move |other| (one, other))) {
            let mut set = KeySpans::default();
            set.insert(one.clone());
            set.insert(other.clone());
            let has = |key: &u8| keys(one).contains(key) || keys(other).contains(key);
            assert!((0..6).all(|key| set.contains(&[key]) == has(&key)), "{set:?}");
            for (span, descending) in all.iter().flat_map(|span| [(span, false), (span, true)]) {
                let mut rest = span.clone();
                let parts = std::iter::from_fn(|| set.next_outside(&mut rest, descending));
                let mut parts: Vec<_> = parts.map(|part| keys(&part)).collect();
                if descending {
                    parts.reverse();
                }
                let expected: Vec<u8> = keys(span).into_iter().filter(|key| !has(key)).collect();
                assert_eq!(parts.concat(), expected, "{span:?} outside {set:?}");
            }
        }
    }
}
