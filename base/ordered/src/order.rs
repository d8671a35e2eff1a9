//! The sorted keys of a fixed table: a B+tree behind a read-write lock.

use crate::load::Slots;
use crate::scan::{Chunk, Direction};
use crate::tree::Tree;
use slotcask_io::{BiasedLock, NoMemory};
use std::fmt;
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering};

/// The keys of one fixed table on one shard, in byte order.
///
/// Writers also hold the shard lock, which keeps the tree consistent with the hash index. Readers
/// hold the tree's lock only while they copy a chunk of keys.
pub struct Order {
    tree: BiasedLock<Tree>,
    changes: AtomicU64,
}

impl Order {
    /// Creates an empty tree. `width` is the length of all keys, or 0 if it varies.
    #[must_use]
    pub fn new(width: usize) -> Self {
        Self { tree: BiasedLock::new(Tree::new(width)), changes: AtomicU64::new(0) }
    }

    /// Number of insertions, removals and clears so far. Each counts under the lock of the tree.
    #[must_use]
    #[inline]
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Counts a change and makes it. Not an atomic increment, because the lock excludes other writers.
    #[inline]
    fn change<T>(&self, change: impl FnOnce(&mut Tree) -> T) -> T {
        let mut tree = self.tree.write();
        self.changes.store(self.changes.load(Ordering::Relaxed) + 1, Ordering::Release);
        change(&mut tree)
    }

    /// Replaces the contents with the `len` keys of `slots`, which are sorted on `threads` threads.
    ///
    /// # Errors
    /// Fails if a limit leaves too little memory.
    ///
    /// # Panics
    /// Panics if two keys are equal.
    pub fn load(&self, slots: &impl Slots, len: usize, threads: usize) -> Result<(), NoMemory> {
        let width = self.tree.read().width;
        *self.tree.write() = Tree::of_slots(slots, (len, width), threads)?;
        Ok(())
    }

    /// Adds a key, or changes the slot of an existing one.
    pub fn insert(&self, key: &[u8], slot: u32) {
        self.change(|tree| tree.insert(key, slot));
    }

    /// Removes a key. Returns true if it existed.
    pub fn remove(&self, key: &[u8]) -> bool {
        self.change(|tree| tree.remove(key))
    }

    /// Removes all keys.
    pub fn clear(&self) {
        self.change(|tree| *tree = Tree::new(tree.width));
    }

    /// Creates an empty chunk for keys of this table.
    #[must_use]
    pub fn chunk(&self) -> Chunk {
        Chunk::new(self.tree.read().width)
    }

    /// Appends the first `max` keys of a range to `chunk`, or the last `max` if `direction` is
    /// descending. The chunk is in ascending order in both cases. An ascending read ends early when
    /// the keys reach [`crate::CHUNK_BYTES_MAX`] bytes.
    pub fn read(
        &self,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        direction: Direction,
        max: usize,
        chunk: &mut Chunk,
    ) {
        self.tree.read().read(from, to, direction, max, chunk);
    }

    /// Number of keys.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.tree.read().len
    }

    /// True if there are no keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Allocated memory in bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        self.tree.read().memory_bytes() as u64
    }
}

impl fmt::Debug for Order {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Order").field("len", &self.len()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn agree(order: &Order, model: &BTreeMap<Vec<u8>, u32>, from: &[u8], to: &[u8]) {
        order.tree.read().check();
        assert_eq!(order.len(), model.len() as u64);
        let ranges = [
            (Bound::Unbounded, Bound::Unbounded),
            (Bound::Included(from), Bound::Excluded(to)),
            (Bound::Excluded(from), Bound::Included(to)),
            (Bound::Included(from), Bound::Unbounded),
        ];
        for (low, high) in ranges {
            let inside = |key: &[u8]| {
                (match low {
                    Bound::Included(low) => key >= low,
                    Bound::Excluded(low) => key > low,
                    Bound::Unbounded => true,
                }) && (match high {
                    Bound::Included(high) => key <= high,
                    Bound::Excluded(high) => key < high,
                    Bound::Unbounded => true,
                })
            };
            let expected: Vec<_> = model.iter().filter(|(key, _)| inside(key)).collect();
            for direction in [Direction::Ascending, Direction::Descending] {
                for max in [3, 70, usize::MAX >> 1] {
                    let mut chunk = order.chunk();
                    order.read(low, high, direction, max, &mut chunk);
                    assert_eq!(chunk.len(), expected.len().min(max));
                    let first = match direction {
                        Direction::Ascending => 0,
                        Direction::Descending => expected.len().saturating_sub(max),
                    };
                    let expected = expected[first..].iter().take(max);
                    for (at, (key, slot)) in expected.enumerate() {
                        assert_eq!(chunk.keys.get(at), key.as_slice());
                        assert_eq!(chunk.slots[at], **slot);
                    }
                }
            }
        }
    }

    fn key() -> impl Strategy<Value = Vec<u8>> {
        prop_oneof![
            proptest::collection::vec(0_u8..3, 0..5),
            (0_u16..600).prop_map(|number| format!("user:{number:04}").into_bytes()),
            (0_u8..4, 300_usize..900).prop_map(|(byte, len)| vec![byte; len]),
        ]
    }

    proptest! {
        #[test]
        fn it_is_as_a_map(
            steps in proptest::collection::vec((0_u8..20, key(), key(), any::<u32>()), 1..900),
            loaded in proptest::collection::btree_map(key(), any::<u32>(), 0..300),
        ) {
            let mut builder = crate::load::Builder::new(0);
            loaded.iter().for_each(|(key, slot)| builder.push(key, *slot));
            let order = Order { tree: BiasedLock::new(builder.finish()), changes: 0.into() };
            let mut model = loaded;
            agree(&order, &model, b"user:0100", b"user:0300");
            for (step, key, other, slot) in steps {
                match step {
                    0 => {
                        let (from, to) = (key.clone().min(other.clone()), key.max(other));
                        model.retain(|key, _| *key < from || *key >= to || !order.remove(key));
                        agree(&order, &model, &from, &to);
                    }
                    1..8 => assert_eq!(order.remove(&key), model.remove(&key).is_some()),
                    _ => {
                        order.insert(&key, slot);
                        model.insert(key, slot);
                    }
                }
            }
            agree(&order, &model, b"user:0200", b"user:0250");
        }
    }

    #[test]
    fn keys_of_16_bytes_take_40_bytes_at_most() {
        let mut number = 1_u64;
        for random in [false, true] {
            for churn in [false, true] {
                let order = Order::new(16);
                let mut keys = Vec::new();
                for count in 0..100_000_u64 {
                    number = number.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                    let head = if random { number.swap_bytes() } else { count };
                    let mut key = [0; 16];
                    key[..8].copy_from_slice(&head.swap_bytes().to_le_bytes());
                    order.insert(&key, 7);
                    keys.push(key);
                }
                if churn {
                    for key in keys.iter().filter(|key| key[7] % 4 != 0) {
                        order.remove(key);
                    }
                }
                order.tree.read().check();
                let each = order.memory_bytes() as f64 / order.len() as f64;
                assert!(each <= 40.0, "{each:.1} bytes a key, random {random}, churn {churn}");
                println!("{each:.1} bytes a key, random {random}, churn {churn}");
            }
        }
    }

    #[test]
    fn a_tree_that_was_emptied_takes_keys_again() {
        let order = Order::new(0);
        for round in 0..3 {
            for number in 0..5000_u32 {
                order.insert(format!("{number:07}").as_bytes(), 0);
            }
            for number in 0..5000_u32 {
                order.remove(format!("{number:07}").as_bytes());
            }
            assert!(order.is_empty(), "round {round}");
            order.tree.read().check();
        }
        assert!(order.memory_bytes() < 100_000, "{}", order.memory_bytes());
    }
}
