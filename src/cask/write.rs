//! Writes to cask tables. A conditional write reads the value before it takes the shard lock, and starts again if the
//! key has changed since.

use crate::cask::shared::CaskTable;
use crate::store::StoreHandle;
use crate::write::check_record;
use crate::write::{Decided, Decision, Seen, WriteTable};
use slotcask_cask::CacheKey;
use slotcask_format::schema::TableKind;
use slotcask_shard::{HashedKey, Result, ShardGuard, TableHead, WaitPolicy};

impl WriteTable for CaskTable {
    const KIND: TableKind = TableKind::Cask;

    fn store(&self) -> &StoreHandle {
        &self.store
    }

    #[inline]
    fn head(&self) -> &TableHead {
        &self.shared
    }

    #[inline(always)]
    fn locate<'a>(&'a self, key: &'a [u8]) -> (usize, HashedKey<'a>) {
        let route = self.route(key);
        (route.shard, HashedKey::Cask(&self.shared, route.hash))
    }

    #[inline(always)]
    fn prefetch_put(&self, shard: usize, key: HashedKey<'_>) {
        if let HashedKey::Cask(table, hash) = key {
            self.keydir(shard).prefetch_put(hash);
            self.store.shelves[shard].cache.prefetch(CacheKey::new(table.id, hash));
        }
    }

    #[inline(never)]
    fn touch(&self, shard: usize, hashed: HashedKey<'_>, key: &[u8]) {
        if let HashedKey::Cask(_, hash) = hashed {
            let keydir = self.keydir(shard);
            keydir.ordered().into_iter().for_each(|rows| rows.warm(key));
            std::hint::black_box(keydir.get(hash));
        }
    }

    #[inline]
    fn check_lengths(&self, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        self.check_key(key)?;
        check_record(&self.store, &self.shared, key, value.unwrap_or_default())
    }

    fn pack_current(&self, key: &[u8]) -> Result<Option<(u64, Option<Vec<u8>>)>> {
        if self.shared.schema.compression.is_none() {
            return Ok(None);
        }
        let found = self.find_checked(key)?;
        Ok(found.map(|found| (found.record.sequence(), self.pack(found.record.value()))))
    }

    fn decide<T>(
        &self,
        key: &[u8],
        policy: WaitPolicy,
        mut f: impl FnMut(&mut ShardGuard<'_>, &Seen<'_>) -> Decision<T>,
    ) -> Result<Decided<T>> {
        self.check_key(key)?;
        self.check_readable()?;
        self.store.check_writable("write")?;
        let route = self.route(key);
        let (shard, keydir) = (route.shard, self.keydir(route.shard));
        loop {
            let before = keydir.get(route.hash);
            let found = self.find(route, key)?;
            // The keydir must still point to the record that was read. If the read found no value, the keydir entry
            // must be the same as before the read.
            let at = found.as_ref().map_or(before, |found| Some(found.at));
            let decided = self.store.accept(shard, policy, |guard| {
                let row = guard.find(HashedKey::Cask(&self.shared, route.hash))?;
                if keydir.get(route.hash) != at {
                    return Ok(None);
                }
                // The value may have expired since it was read.
                let live = found.as_ref().filter(|found| !self.is_over(found));
                let last = guard.last_sequence();
                let seen = Seen {
                    value: live.map(|found| found.record.value()),
                    expires_ms: live.and_then(|found| found.record.deadline_ms()),
                    sequence: live.map_or(last, |found| found.record.sequence()),
                    row,
                };
                let (answer, written) = f(guard, &seen)?;
                let sequence = written.unwrap_or_else(|| match live {
                    Some(found) => self.store.shards[shard].durable_from(found.at, seen.sequence),
                    None => last,
                });
                Ok(Some(Decided { answer, shard, sequence }))
            })?;
            // No answer means that another writer changed the key first. Read the new value.
            if let Some(decided) = decided {
                return Ok(decided);
            }
        }
    }
}
