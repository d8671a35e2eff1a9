//! Index of watched prefixes: one hash lookup per distinct prefix length, regardless of the number of prefixes.

use std::collections::HashMap;
use std::sync::Arc;

/// Maximum number of distinct prefix lengths. Beyond this, prefixes of a new length are indexed as ranges.
const LENGTHS_MAX: usize = 8;

/// Watchers by prefix, grouped by the length of the prefix.
#[derive(Debug, Default)]
pub(crate) struct Prefixes(Vec<(usize, OfLength)>);

type OfLength = HashMap<Arc<[u8]>, Vec<u32>>;

impl Prefixes {
    /// Adds a watcher; returns false if the prefix would exceed the limit of distinct lengths.
    pub(crate) fn insert(&mut self, prefix: &Arc<[u8]>, id: u32) -> bool {
        let at = match self.0.iter().position(|(len, _)| *len == prefix.len()) {
            Some(at) => at,
            None if self.0.len() == LENGTHS_MAX => return false,
            None => {
                self.0.push((prefix.len(), HashMap::new()));
                self.0.len() - 1
            }
        };
        self.0[at].1.entry(prefix.clone()).or_default().push(id);
        true
    }

    /// Removes a watcher; returns false if it is not in this index.
    pub(crate) fn remove(&mut self, prefix: &[u8], id: u32) -> bool {
        let Some(at) = self.0.iter().position(|(len, _)| *len == prefix.len()) else {
            return false;
        };
        let watched = &mut self.0[at].1;
        let Some(by) = watched.get_mut(prefix) else { return false };
        let before = by.len();
        by.retain(|by| *by != id);
        let is_found = by.len() < before;
        if by.is_empty() {
            watched.remove(prefix);
        }
        if watched.is_empty() {
            self.0.swap_remove(at);
        }
        is_found
    }

    /// Calls `found` with each watcher of a prefix of `key`.
    #[inline]
    pub(crate) fn containing(&self, key: &[u8], found: &mut impl FnMut(u32)) {
        for (len, watched) in &self.0 {
            if let Some(by) = key.get(..*len).and_then(|prefix| watched.get(prefix)) {
                by.iter().for_each(|id| found(*id));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(prefixes: &Prefixes, key: &str) -> Vec<u32> {
        let mut found = Vec::new();
        prefixes.containing(key.as_bytes(), &mut |id| found.push(id));
        found.sort_unstable();
        found
    }

    #[test]
    fn a_key_finds_all_of_its_prefixes() {
        let mut prefixes = Prefixes::default();
        for (id, prefix) in ["", "a", "ab", "ab", "b"].into_iter().enumerate() {
            assert!(prefixes.insert(&prefix.as_bytes().into(), id as u32));
        }
        assert_eq!(found(&prefixes, "abc"), [0, 1, 2, 3]);
        assert_eq!(found(&prefixes, "a"), [0, 1]);
        assert_eq!(found(&prefixes, ""), [0]);
        assert!(prefixes.remove(b"ab", 3) && !prefixes.remove(b"ab", 3));
        assert!(!prefixes.remove(b"abc", 2));
        assert_eq!(found(&prefixes, "abc"), [0, 1, 2]);
        assert!(prefixes.remove(b"ab", 2));
        assert_eq!(prefixes.0.len(), 2, "a length that nobody asks for costs nothing");
    }

    #[test]
    fn there_are_few_lengths() {
        let mut prefixes = Prefixes::default();
        let text = "long enough for all of them";
        let taken = (0..20).filter(|len| prefixes.insert(&text.as_bytes()[..*len].into(), 1));
        assert_eq!(taken.count(), LENGTHS_MAX);
    }
}
