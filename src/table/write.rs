//! Writes to fixed tables. Values are in memory, so conditional writes compare them under the shard lock.

use crate::store::StoreHandle;
use crate::table::Table;
use crate::write::{Decided, Decision, Seen, WriteTable};
use slotcask_format::record::{RecordKind, record_size};
use slotcask_format::schema::TableKind;
use slotcask_shard::{
    Change, EXTENSION_ROOM, HashedKey, Result, Row, ShardGuard, TableHead, WaitPolicy, index_hash,
};

impl WriteTable for Table {
    const KIND: TableKind = TableKind::Fixed;

    fn store(&self) -> &StoreHandle {
        &self.store
    }

    #[inline]
    fn head(&self) -> &TableHead {
        &self.shared
    }

    #[inline(always)]
    fn locate<'a>(&'a self, key: &'a [u8]) -> (usize, HashedKey<'a>) {
        let shard = self.store.route(&self.shared.schema.placement, key);
        (shard, HashedKey::Fixed(&self.shared, index_hash(self.store.hash_seed, key), key))
    }

    #[inline(always)]
    fn prefetch_put(&self, shard: usize, key: HashedKey<'_>) {
        if let HashedKey::Fixed(_, hash, _) = key {
            self.reader(shard).prefetch(hash);
        }
    }

    #[inline]
    fn prefetch_more(&self, shard: usize, key: HashedKey<'_>) {
        if let HashedKey::Fixed(_, hash, _) = key {
            self.reader(shard).prefetch_slot(hash);
        }
    }

    #[inline(never)]
    fn touch(&self, shard: usize, hashed: HashedKey<'_>, key: &[u8]) {
        if let HashedKey::Fixed(_, hash, _) = hashed {
            self.reader(shard).prefetch_slot(hash);
            std::hint::black_box(self.reader(shard).contains(hash, key));
        }
    }

    #[inline]
    fn check_lengths(&self, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        let layout = &self.shared.layout;
        if key.len() == layout.key_len && value.is_none_or(|value| value.len() == layout.value_len)
        {
            return Ok(());
        }
        self.check_key(key)?;
        value.map_or(Ok(()), |value| self.check_value(value))
    }

    fn check_expected(&self, value: &[u8]) -> Result<()> {
        self.check_value(value)
    }

    fn record_size_max(&self, key: &[u8]) -> Option<usize> {
        let extension = if self.shared.schema.deadlines { EXTENSION_ROOM } else { 0 };
        Some(record_size(extension, key.len(), self.shared.layout.value_len))
    }

    #[inline]
    fn decide<T>(
        &self,
        key: &[u8],
        policy: WaitPolicy,
        mut f: impl FnMut(&mut ShardGuard<'_>, &Seen<'_>) -> Decision<T>,
    ) -> Result<Decided<T>> {
        self.check_key(key)?;
        self.check_readable()?;
        self.store.check_writable("write")?;
        let (shard, hashed) = self.locate(key);
        let mut value = vec![0; self.shared.layout.value_len];
        self.store.accept(shard, policy, |guard| {
            let row = guard.find(hashed)?;
            let Row::Fixed(at, _, found) = row else { unreachable!("a row of a fixed table") };
            // Puts reuse the slot of an expired value.
            let live = found.filter(|meta| !self.is_over(meta));
            if live.is_some()
                && let Some(slots) = guard.state_ref().table_ref(self.shared.id)
            {
                slots.value_of(at.slot, &mut value);
            }
            let seen = Seen {
                value: live.map(|_| value.as_slice()),
                expires_ms: live.map(|meta| meta.deadline_ms).filter(|at| *at != 0),
                sequence: live.map_or_else(|| guard.last_sequence(), |meta| meta.sequence),
                row,
            };
            let (answer, written) = f(guard, &seen)?;
            Ok(Decided { answer, shard, sequence: written.unwrap_or(seen.sequence) })
        })
    }

    /// Deletes a key without reading its value.
    fn delete_accept(&self, key: &[u8], policy: WaitPolicy) -> Result<Decided<bool>> {
        self.check_key(key)?;
        self.check_readable()?;
        self.store.check_writable("delete")?;
        let (shard, hashed) = self.locate(key);
        let (answer, sequence) = self.store.accept(shard, policy, |guard| {
            let row = guard.find(hashed)?;
            match row {
                Row::Fixed(_, _, Some(meta)) if !self.is_over(&meta) => {
                    let delete = Change::remove(key, RecordKind::Delete);
                    Ok((true, guard.write(row, &delete)?))
                }
                // Deleting a missing key writes nothing, but must wait for all earlier records: one of them may have
                // removed the key.
                _ => Ok((false, guard.last_sequence())),
            }
        })?;
        Ok(Decided { answer, shard, sequence })
    }
}
