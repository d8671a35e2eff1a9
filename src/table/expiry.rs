//! Expiry of the values of fixed tables.
//!
//! A change of the expiry time logs a put of the same value, because logs, slots and data files have no separate record
//! kind for such a change. After a crash, the value has the old or the new expiry time. The clock of the store never
//! goes back (see [`slotcask_shard::Timer`]).

use crate::expiry::Expiry;
use crate::store::readable;
use crate::table::Table;
use slotcask_fixed::SlotMeta;
use slotcask_format::mutants;
use slotcask_shard::Result;

impl Table {
    /// Returns when the value of `key` expires, or `None` if there is no value.
    ///
    /// # Errors
    /// As [`Table::get`].
    pub fn expiry(&self, key: impl AsRef<[u8]>) -> Result<Option<Expiry>> {
        let key = key.as_ref();
        self.check_key(key)?;
        readable!(self, table => table.expiry(key));
        let route = self.route(key);
        let meta = self.reader(route.shard).contains(route.hash, key);
        let live = meta.filter(|meta| !self.is_over(meta));
        Ok(live.map(|meta| self.expiry_of(&meta)))
    }

    /// Returns whether a value has expired. Reads no clock if the value has no expiry time.
    #[inline(always)]
    pub(crate) fn is_over(&self, meta: &SlotMeta) -> bool {
        self.is_over_by(meta.deadline_ms)
    }

    /// Returns whether the expiry time `deadline_ms` has passed. 0 means no expiry.
    #[inline(always)]
    pub(crate) fn is_over_by(&self, deadline_ms: u64) -> bool {
        deadline_ms != 0 && self.is_past(deadline_ms)
    }

    #[inline(never)]
    fn is_past(&self, deadline_ms: u64) -> bool {
        deadline_ms <= self.store.now_ms() && !mutants::active("expired_is_visible")
    }

    /// Expiry of an existing value.
    pub(crate) fn expiry_of(&self, meta: &SlotMeta) -> Expiry {
        let deadline_ms = Some(meta.deadline_ms).filter(|deadline| *deadline != 0);
        Expiry::of(deadline_ms, || self.store.now_ms())
    }
}
