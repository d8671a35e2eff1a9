//! Expiry of the values of cask tables.

use crate::cask::read::Found;
use crate::cask::shared::CaskTable;
use crate::expiry::Expiry;
use crate::store::Entry;
use slotcask_shard::Result;

impl CaskTable {
    /// Returns when the value of `key` expires, or `None` if there is no value. Costs as much as
    /// [`CaskTable::contains`].
    ///
    /// # Errors
    /// As [`CaskTable::get`].
    pub fn expiry(&self, key: impl AsRef<[u8]>) -> Result<Option<Expiry>> {
        if self.store.gate().is_some() {
            return self.forward(|table| table.expiry(key));
        }
        let deadline_ms =
            self.excerpt(key.as_ref(), 0..0, true, |found| found.head.deadline_ms())?;
        Ok(deadline_ms.map(|deadline_ms| Expiry::of(deadline_ms, || self.store.now_ms())))
    }

    /// Estimates the number of values that have an expiry time. A value that was overwritten or deleted may count until its
    /// former expiry time.
    #[must_use]
    pub fn expiring_len(&self) -> u64 {
        if let Some(table) = self.behind(Entry::New) {
            return table.expiring_len();
        }
        let listed = self.store.shards.iter().map(|shard| shard.cask_deadlines(self.shared.id));
        listed.sum::<u64>().min(self.len())
    }

    /// Returns whether a record has expired.
    pub(super) fn is_over(&self, found: &Found) -> bool {
        found.record.deadline_ms().is_some_and(|deadline| deadline <= self.store.now_ms())
    }
}
