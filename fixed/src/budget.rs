//! The slot limit of a table, shared by its shards.

use slotcask_format::schema::TableSchema;
use slotcask_format::slot::SlotLayout;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A shard takes at most 1/`GRANTS_MIN` of a table's slots at once. Otherwise a few shards with one
/// key each could exhaust a small table.
const GRANTS_MIN: u32 = 64;

/// Counts the slots that the shards of a table have taken, so that they never exceed `slot_count_max` in total. Clones
/// share the count. Usable from any thread.
///
/// A shard takes slots in *grants* of one page, or less in small tables. One shard may therefore
/// run out of slots while another still has up to one grant unused.
#[derive(Debug, Clone)]
pub struct SlotBudget(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    slot_count_max: u32,
    grant: u32,
    taken: AtomicU64,
}

impl SlotBudget {
    /// Creates the budget of a table with this schema.
    #[must_use]
    pub fn new(schema: &TableSchema) -> Self {
        let page = SlotLayout::of(schema).slots_per_page as u32;
        let grant = page.min(schema.slot_count_max / GRANTS_MIN).max(1);
        Self(Arc::new(Inner {
            slot_count_max: schema.slot_count_max,
            grant,
            taken: AtomicU64::new(0),
        }))
    }

    /// Number of slots taken by all shards.
    #[must_use]
    pub fn taken(&self) -> u64 {
        self.0.taken.load(Ordering::Relaxed)
    }

    /// Maximum number of slots of all shards.
    #[must_use]
    pub fn slot_count_max(&self) -> u32 {
        self.0.slot_count_max
    }

    /// Takes a grant and returns its size; the last grant may be smaller, and 0 means that none is left.
    pub(crate) fn take(&self) -> u32 {
        let max = u64::from(self.0.slot_count_max);
        let grant = u64::from(self.0.grant);
        let before = self.0.taken.try_update(Ordering::Relaxed, Ordering::Relaxed, |taken| {
            (taken < max).then(|| max.min(taken + grant))
        });
        before.map_or(0, |taken| (max - taken).min(grant) as u32)
    }

    /// Takes `count` slots that are already in use on disk, even beyond the maximum.
    pub(crate) fn take_used(&self, count: u32) {
        self.0.taken.fetch_add(u64::from(count), Ordering::Relaxed);
    }

    /// Returns `count` slots to the budget.
    pub(crate) fn give_back(&self, count: u32) {
        let before = self.0.taken.fetch_sub(u64::from(count), Ordering::Relaxed);
        assert!(before >= u64::from(count), "more slots given back than were taken");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_testing::schema::fixed_schema;

    #[test]
    fn gives_exactly_the_maximum() {
        for max in [1, 63, 64, 100, 1000, 4001] {
            let budget = SlotBudget::new(&fixed_schema(16, 64, max));
            let mut total = 0;
            loop {
                let grant = budget.take();
                if grant == 0 {
                    break;
                }
                total += grant;
            }
            assert_eq!(total, max);
            budget.give_back(1);
            assert_eq!(budget.take(), 1);
        }
    }

    #[test]
    fn more_in_use_than_allowed_leaves_nothing() {
        let budget = SlotBudget::new(&fixed_schema(16, 64, 10));
        budget.take_used(12);
        assert_eq!(budget.take(), 0);
    }
}
