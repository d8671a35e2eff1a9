//! The prefixes of clients that track with `BCAST`.

use crate::client::pushes::Key;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The trackers of each prefix.
#[derive(Debug, Default)]
pub struct Prefixes(BTreeMap<Key, BTreeSet<u64>>);

impl Prefixes {
    /// Number of prefixes.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Adds a tracker.
    pub fn add(&mut self, prefix: &Key, tracker: u64) {
        self.0.entry(Key::clone(prefix)).or_default().insert(tracker);
    }

    /// Removes a tracker.
    pub fn remove(&mut self, prefix: &[u8], tracker: u64) {
        if let Some(trackers) = self.0.get_mut(prefix) {
            trackers.remove(&tracker);
            if trackers.is_empty() {
                self.0.remove(prefix);
            }
        }
    }

    /// The trackers of a prefix.
    pub fn trackers(&self, prefix: &[u8]) -> impl Iterator<Item = u64> {
        self.0.get(prefix).into_iter().flatten().copied()
    }

    /// Calls `found` with each prefix of `key`, longest first.
    pub fn of_key(&self, mut key: &[u8], mut found: impl FnMut(&Key)) {
        // No prefix of the key is longer than its common part with the nearest entry before it.
        while let Some((nearest, _)) =
            self.0.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()
        {
            let mut len = nearest.iter().zip(key).take_while(|(one, other)| one == other).count();
            if len == nearest.len() {
                found(nearest);
                let Some(shorter) = len.checked_sub(1) else { return };
                len = shorter;
            }
            key = &key[..len];
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_finds_exactly_the_prefixes_of_a_key() {
        // All words of up to three letters `a` and `b`.
        let word = |number: u32| -> Vec<u8> {
            (0..number.ilog2()).map(|at| b'a' + (number >> at & 1) as u8).collect()
        };
        for chosen in (0..1_u32 << 15).step_by(7) {
            let (mut prefixes, mut all) = (Prefixes::default(), Vec::new());
            for number in (1..16).rev().filter(|number| chosen >> (number - 1) & 1 == 1) {
                prefixes.add(&word(number).into(), 1);
                all.push(word(number));
            }
            for key in (1..32).map(word) {
                let mut found = Vec::new();
                prefixes.of_key(&key, |prefix| found.push(prefix.to_vec()));
                assert!(found.iter().eq(all.iter().filter(|prefix| key.starts_with(prefix))));
            }
        }
    }
}
