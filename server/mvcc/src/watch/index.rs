//! Finds the watchers of a key.

use crate::span::Span;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// Maps watched keys to items. Single keys and prefixes are found by hash; other ranges by linear search.
#[derive(Debug)]
pub struct Index<T> {
    keys: HashMap<Bytes, BTreeSet<T>>,
    /// Watched prefixes, grouped by length.
    prefixes: BTreeMap<usize, HashMap<Bytes, BTreeSet<T>>>,
    ranges: HashMap<Span, BTreeSet<T>>,
}

impl<T> Default for Index<T> {
    fn default() -> Self {
        Self { keys: HashMap::new(), prefixes: BTreeMap::new(), ranges: HashMap::new() }
    }
}

fn prefix_of(span: &Span) -> Option<&Bytes> {
    match span {
        Span::Range(from, to) if Span::prefix_end(from) == *to => Some(from),
        _ => None,
    }
}

fn remove<K: std::hash::Hash + Eq, T: Ord>(map: &mut HashMap<K, BTreeSet<T>>, key: &K, item: &T) {
    if map.get_mut(key).is_some_and(|items| items.remove(item) && items.is_empty()) {
        map.remove(key);
    }
}

impl<T: Ord> Index<T> {
    /// Adds an item.
    pub fn insert(&mut self, span: &Span, item: T) {
        let items = match (span, prefix_of(span)) {
            (Span::Key(key), _) => self.keys.entry(key.clone()).or_default(),
            (_, Some(prefix)) => {
                self.prefixes.entry(prefix.len()).or_default().entry(prefix.clone()).or_default()
            }
            _ => self.ranges.entry(span.clone()).or_default(),
        };
        items.insert(item);
    }

    /// Removes an item that was added with `span`.
    pub fn remove(&mut self, span: &Span, item: &T) {
        match (span, prefix_of(span)) {
            (Span::Key(key), _) => remove(&mut self.keys, key, item),
            (_, Some(prefix)) => {
                let of_len = self.prefixes.entry(prefix.len()).or_default();
                remove(of_len, prefix, item);
                if of_len.is_empty() {
                    self.prefixes.remove(&prefix.len());
                }
            }
            _ => remove(&mut self.ranges, span, item),
        }
    }

    /// Returns the items that watch `key`, as one set for each span.
    pub fn find<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a BTreeSet<T>> {
        let prefixes = self.prefixes.range(..=key.len());
        let prefixes = prefixes.filter_map(|(len, prefixes)| prefixes.get(&key[..*len]));
        let ranges = self.ranges.iter().filter(|(span, _)| span.contains(key));
        self.keys.get(key).into_iter().chain(prefixes).chain(ranges.map(|(_, items)| items))
    }
}
