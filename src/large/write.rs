//! Writes to large tables. A conditional write reads the value before it takes the shard lock, and
//! starts again if the key may have changed since.

use super::LargeTable;
use crate::options::WriteOptions;
use crate::store::StoreHandle;
use crate::write::{Decided, Decision, Seen, WriteTable, check_record};
use slotcask_format::schema::TableKind;
use slotcask_shard::{Error, HashedKey, KeySpan, Result, ShardGuard, TableHead, WaitPolicy};

impl LargeTable {
    /// Checks that a pair fits the table's limits and a log segment. Writes nothing.
    ///
    /// # Errors
    /// [`Error::KeyTooLong`], [`Error::ValueTooLong`].
    pub fn check_pair(&self, key: &[u8], value: &[u8]) -> Result<()> {
        self.check_lengths(key, Some(value))
    }
}

impl WriteTable for LargeTable {
    const KIND: TableKind = TableKind::Large;

    fn store(&self) -> &StoreHandle {
        &self.store
    }

    #[inline]
    fn head(&self) -> &TableHead {
        &self.shared
    }

    #[inline(always)]
    fn locate<'a>(&'a self, key: &'a [u8]) -> (usize, HashedKey<'a>) {
        (self.shard_of(key), HashedKey::Large(&self.shared))
    }

    fn prefetch_put(&self, _: usize, _: HashedKey<'_>) {}

    fn touch(&self, _: usize, _: HashedKey<'_>, _: &[u8]) {}

    #[inline]
    fn check_lengths(&self, key: &[u8], value: Option<&[u8]>) -> Result<()> {
        self.check_key(key)?;
        check_record(&self.store, &self.shared, key, value.unwrap_or_default())
    }

    /// Spills compress whole blocks.
    #[inline]
    fn pack(&self, _: &[u8]) -> Option<Vec<u8>> {
        None
    }

    fn expires_at(
        &self,
        options: &WriteOptions,
        now_ms: impl FnOnce() -> u64,
    ) -> Result<Option<u64>> {
        if options.lease_id().is_some() {
            let reason = format!(
                "the rows of the large table {:?} cannot belong to a lease; use a time to live, or a map",
                self.name()
            );
            return Err(Error::Options { option: "lease", reason });
        }
        options.vanishes_at(now_ms)
    }

    fn decide<T>(
        &self,
        key: &[u8],
        policy: WaitPolicy,
        mut f: impl FnMut(&mut ShardGuard<'_>, &Seen<'_>) -> Decision<T>,
    ) -> Result<Decided<T>> {
        self.check_key(key)?;
        self.store.check_writable("write")?;
        let (shard, span) = (self.shard_of(key), KeySpan::of_key(key));
        loop {
            let (found, sequence) = self.look(key, |found, sequence| {
                (found.map(|(value, at)| (value.to_vec(), at)), sequence)
            })?;
            let decided = self.store.accept(shard, policy, |guard| {
                let row = guard.find(HashedKey::Large(&self.shared))?;
                if self.part(shard).has_changed(&span, sequence) {
                    return Ok(None);
                }
                // The value may have expired since it was read.
                let live =
                    found.as_ref().filter(|(_, at)| at.is_none_or(|at| at > self.store.now_ms()));
                let (value, expires_ms) =
                    (live.map(|(value, _)| value.as_slice()), live.and_then(|(_, at)| *at));
                let (answer, written) = f(guard, &Seen { value, expires_ms, sequence, row })?;
                Ok(Some(Decided { answer, shard, sequence: written.unwrap_or(sequence) }))
            })?;
            if let Some(decided) = decided {
                return Ok(decided);
            }
            if let WaitPolicy::Until(deadline) = policy {
                self.store.check_in_time(deadline)?;
            }
        }
    }
}
