//! Tracks keys that were missing when a client ran `WATCH` on them.
//!
//! `EXEC` compares the versions of watched keys. A missing key has no version, so a put followed by a delete would go
//! unnoticed. Commits therefore count the puts of these keys. Usually there are few such keys, or none.

use crate::keyspace::tables::Slot;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// All watched keys that had no value.
#[derive(Debug, Default)]
pub struct AbsentKeys {
    len: AtomicUsize,
    keys: Mutex<BTreeMap<(Slot, Vec<u8>), Puts>>,
}

#[derive(Debug, Default)]
struct Puts {
    watchers: usize,
    count: u64,
}

/// A watched key. Dropping it ends the watch.
#[derive(Debug)]
pub struct AbsentKey {
    all: Arc<AbsentKeys>,
    key: (Slot, Vec<u8>),
    /// Number of puts when the watch began.
    count: u64,
}

impl AbsentKeys {
    /// Begins to count the puts of a key. Puts of commits that are already in progress may go uncounted.
    pub fn watch(self: &Arc<Self>, slot: Slot, key: &[u8]) -> AbsentKey {
        let (mut keys, key) = (self.keys.lock(), (slot, key.to_vec()));
        let puts = keys.entry(key.clone()).or_default();
        puts.watchers += 1;
        let count = puts.count;
        self.len.store(keys.len(), Ordering::SeqCst);
        AbsentKey { all: Arc::clone(self), key, count }
    }

    /// Returns whether no key is watched.
    pub fn is_empty(&self) -> bool {
        self.len.load(Ordering::SeqCst) == 0
    }

    /// Counts a put that is about to be committed.
    pub fn count(&self, slot: Slot, key: &[u8]) {
        if !self.is_empty()
            && let Some(puts) = self.keys.lock().get_mut(&(slot, key.to_vec()))
        {
            puts.count += 1;
        }
    }
}

impl AbsentKey {
    /// The key.
    pub fn key(&self) -> &[u8] {
        &self.key.1
    }

    /// Returns whether the key may have been put since the watch began. `all` is the set of the current store; the
    /// result is true if the store has been replaced since.
    pub fn was_put(&self, all: &Arc<AbsentKeys>) -> bool {
        let is_known = Arc::ptr_eq(&self.all, all);
        !is_known || self.all.keys.lock().get(&self.key).is_none_or(|puts| puts.count != self.count)
    }
}

impl Drop for AbsentKey {
    fn drop(&mut self) {
        let mut keys = self.all.keys.lock();
        if let Some(puts) = keys.get_mut(&self.key) {
            puts.watchers -= 1;
            if puts.watchers == 0 {
                keys.remove(&self.key);
            }
        }
        self.all.len.store(keys.len(), Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn puts_count_while_a_key_is_watched() {
        let keys = Arc::<AbsentKeys>::default();
        let first = keys.watch(Slot::FIRST, b"a");
        keys.count(Slot::FIRST, b"b");
        assert!(!first.was_put(&keys) && first.was_put(&Arc::default()));
        keys.count(Slot::FIRST, b"a");
        let second = keys.watch(Slot::FIRST, b"a");
        assert_eq!((first.was_put(&keys), second.was_put(&keys)), (true, false));
        drop(first);
        assert!(!keys.is_empty());
        drop(second);
        assert!(keys.is_empty() && keys.keys.lock().is_empty());
    }
}
