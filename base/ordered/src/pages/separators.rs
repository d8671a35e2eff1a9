//! The separator keys between the children of an inner node.

use crate::keys::{Keys, common_len, prefetch_all, word_of};
use std::cmp::Ordering;

/// Minimum length of a common prefix. A shorter prefix is not worth the extra comparison.
const PREFIX_MIN: usize = 4;

/// Ascending separator keys. A search compares integers (`heads`), made from the eight bytes after
/// the prefix that all keys share.
#[derive(Debug, Default)]
pub(super) struct Separators {
    heads: Vec<u64>,
    prefix: usize,
    keys: Keys,
}

impl Separators {
    pub(super) fn get(&self, at: usize) -> Option<&[u8]> {
        (at < self.heads.len()).then(|| self.keys.get(at))
    }

    /// Returns the index of the child for `key`, which is the number of separators less than or equal to `key`.
    #[inline]
    pub(super) fn child_of(&self, key: &[u8]) -> usize {
        let (heads, prefix) = (&self.heads, self.prefix);
        prefetch_all(heads);
        if prefix > 0 {
            match key[..prefix.min(key.len())].cmp(&self.keys.get(0)[..prefix]) {
                Ordering::Less => return 0,
                Ordering::Greater => return heads.len(),
                Ordering::Equal => {}
            }
        }
        let wanted = word_of(&key[prefix..]);
        let mut high = heads.partition_point(|head| *head <= wanted);
        if high == 0 || heads[high - 1] < wanted {
            return high;
        }
        let mut low = heads.partition_point(|head| *head < wanted);
        while low < high {
            let middle = usize::midpoint(low, high);
            if self.keys.get(middle) <= key {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    /// Inserts a key, which must lie between its neighbours.
    pub(super) fn insert(&mut self, at: usize, key: &[u8]) {
        if key.get(..self.prefix) == self.get(0).map(|first| &first[..self.prefix]) && at > 0 {
            self.keys.insert(at, key);
            self.heads.insert(at, word_of(&key[self.prefix..]));
        } else {
            self.change(|keys| keys.insert(at, key));
        }
    }

    /// Changes the keys, which must still ascend afterwards.
    pub(super) fn change<T>(&mut self, f: impl FnOnce(&mut Keys) -> T) -> T {
        let result = f(&mut self.keys);
        let keys = &self.keys;
        let last = keys.len().checked_sub(1);
        let prefix = last.map_or(0, |last| common_len(keys.get(0), keys.get(last)));
        self.prefix = if prefix < PREFIX_MIN { 0 } else { prefix };
        self.heads.clear();
        self.heads.extend(keys.iter().map(|key| word_of(&key[self.prefix..])));
        result
    }

    pub(super) fn keys(&self) -> &Keys {
        &self.keys
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.keys.memory_bytes() + self.heads.capacity() * size_of::<u64>()
    }
}
