//! Fixed tables at a snapshot.

use crate::reentry::refuse_in_update;
use crate::table::{Iter, Route, Table};
use crate::view::TableView;
use slotcask_shard::Result;

impl TableView<Table> {
    /// Returns the value of `key`.
    ///
    /// # Errors
    /// As [`Table::get`]; [`crate::Error::SnapshotOver`], [`crate::Error::Reentered`].
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>> {
        let mut value = vec![0; self.table.shared.layout.value_len];
        Ok(self.get_into(key, &mut value)?.then_some(value))
    }

    /// Copies the value of `key` into `out`, which must have the length of the table's values. Returns false if the key
    /// is missing.
    ///
    /// # Errors
    /// As `get`, and [`crate::Error::ValueLength`].
    pub fn get_into(&self, key: impl AsRef<[u8]>, out: &mut [u8]) -> Result<bool> {
        let key = key.as_ref();
        self.table.check_key(key)?;
        self.table.check_value(out)?;
        self.check()?;
        self.copy_to(self.table.route(key), key, out)
    }

    pub(crate) fn copy_to(&self, route: Route, key: &[u8], out: &mut [u8]) -> Result<bool> {
        refuse_in_update()?;
        let Route { shard, hash } = route;
        let found = self.table.reader(shard).get(hash, key, out);
        if let Some((_, meta)) = found
            && self.snapshot.sees(shard, meta.sequence)
        {
            return Ok(self.snapshot.is_live(meta.deadline_ms));
        }
        let Some((shard, open)) = self.snapshot.changed_shard(shard) else { return Ok(false) };
        let past = shard.row_at(open, self.table.shared.id, hash, key)?;
        let past = past.filter(|(_, deadline_ms)| self.snapshot.is_live(*deadline_ms));
        if let Some((row, _)) = &past {
            out.copy_from_slice(&row[key.len()..]);
        }
        Ok(past.is_some())
    }

    /// The stored expiry time of `key`; `None` if it has no value.
    pub(crate) fn expires_ms(&self, key: &[u8]) -> Result<Option<Option<u64>>> {
        self.table.check_key(key)?;
        self.check()?;
        refuse_in_update()?;
        let Route { shard, hash } = self.table.route(key);
        let deadline_ms =
            match (self.table.reader(shard).contains(hash, key), self.snapshot.shard(shard)) {
                (Some(meta), _) if self.snapshot.sees(shard, meta.sequence) => {
                    Some(meta.deadline_ms)
                }
                (_, Some((shard, open))) => {
                    shard.row_at(open, self.table.shared.id, hash, key)?.map(|(_, at)| at)
                }
                (_, None) => None,
            };
        Ok(deadline_ms.filter(|at| self.snapshot.is_live(*at)).map(|at| (at != 0).then_some(at)))
    }

    /// Iterates over all pairs, in no particular order.
    #[must_use]
    pub fn iter(&self) -> Iter {
        Iter::new(self.table.clone(), Some(self.snapshot.clone()))
    }
}
