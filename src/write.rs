//! Puts, for all kinds of tables.
//!
//! A put checks the pair, changes the table under the shard lock ([`ShardGuard::write`]), and then waits for the
//! requested durability.

use crate::options::WriteOptions;
use crate::store::{StoreHandle, StoreInner, release_all};
use slotcask_format::record::RecordKind;
use slotcask_format::record::record_size;
use slotcask_format::schema::{TableKind, TableSchema};
use slotcask_shard::EXTENSION_ROOM;
use slotcask_shard::{
    Change, Error, HashedKey, Result, Row, ShardGuard, TableHead, WaitPolicy, WriteBlocked,
    try_lock_with_room,
};
use std::time::Duration;

/// Number of keys whose memory is prefetched together.
pub(crate) const GROUP: usize = slotcask_ordered::GROUP;

/// Current value of a key, read under the shard lock. Expired values count as missing.
pub(crate) struct Seen<'a> {
    pub value: Option<&'a [u8]>,
    pub expires_ms: Option<u64>,
    /// Sequence that must be durable before replying: the sequence of the value's record or, for a missing key, the
    /// shard's last sequence.
    pub sequence: u64,
    pub row: Row<'a>,
}

impl Seen<'_> {
    /// Expiry time of a value that replaces this one. `new_ms` is the expiry time from the options.
    #[inline]
    pub(crate) fn expiry_after(&self, options: &WriteOptions, new_ms: Option<u64>) -> Option<u64> {
        if options.keeps_ttl && self.value.is_some() { self.expires_ms } else { new_ms }
    }
}

/// The result of a conditional write, and the sequence that must be durable before returning it.
pub(crate) struct Decided<T> {
    pub answer: T,
    pub shard: usize,
    pub sequence: u64,
}

impl<T> Decided<T> {
    /// Waits for the durability that the options or the store require, then returns the result.
    #[inline]
    pub(crate) fn finish(
        self,
        store: &StoreInner,
        options: &WriteOptions,
        deadline: Option<Duration>,
    ) -> Result<T> {
        store.finish(self.shard, self.sequence, options, deadline)?;
        Ok(self.answer)
    }
}

/// Result of the closure that [`WriteTable::decide`] calls: an answer, and the sequence of the record if one was
/// written. `Err` means that the write cannot proceed yet.
pub(crate) type Decision<T> = std::result::Result<(T, Option<u64>), WriteBlocked>;

/// Any kind of table, for writes.
pub(crate) trait WriteTable {
    const KIND: TableKind;

    fn store(&self) -> &StoreHandle;
    fn head(&self) -> &TableHead;
    /// Returns the shard of a key, and the hashed key for lookups on that shard.
    fn locate<'a>(&'a self, key: &'a [u8]) -> (usize, HashedKey<'a>);
    /// Prefetches the memory for a put of a key.
    fn prefetch_put(&self, shard: usize, key: HashedKey<'_>);
    /// Prefetches the memory whose address depends on the result of [`WriteTable::prefetch_put`].
    fn prefetch_more(&self, _shard: usize, _key: HashedKey<'_>) {}
    /// Reads the memory that a put of a key will change, without the shard lock.
    fn touch(&self, shard: usize, hashed: HashedKey<'_>, key: &[u8]);
    /// Returns an error if the key or value has an invalid length. For a delete, `value` is `None`.
    fn check_lengths(&self, key: &[u8], value: Option<&[u8]>) -> Result<()>;
    /// Returns an error if the expected value of a compare-and-swap has a length that the table cannot store.
    fn check_expected(&self, _value: &[u8]) -> Result<()> {
        Ok(())
    }
    /// Returns the current value of a key, compressed, with the sequence of its record; `None` if the table has no
    /// compression.
    fn pack_current(&self, _key: &[u8]) -> Result<Option<(u64, Option<Vec<u8>>)>> {
        Ok(None)
    }
    /// Maximum size of a record with this key; `None` if that depends on the value.
    fn record_size_max(&self, _key: &[u8]) -> Option<usize> {
        None
    }

    /// Calls `f` under the shard lock with the current value of a key.
    fn decide<T>(
        &self,
        key: &[u8],
        policy: WaitPolicy,
        f: impl FnMut(&mut ShardGuard<'_>, &Seen<'_>) -> Decision<T>,
    ) -> Result<Decided<T>>;

    /// Deletes a key. The answer is whether it existed.
    fn delete_accept(&self, key: &[u8], policy: WaitPolicy) -> Result<Decided<bool>> {
        let delete = Change::remove(key, RecordKind::Delete);
        self.decide(key, policy, |guard, seen| match seen.value {
            None => Ok((false, None)),
            Some(_) => Ok((true, Some(guard.write(seen.row, &delete)?))),
        })
    }

    /// Compresses a value, if the table uses compression and the result is shorter. Where possible, callers do this
    /// before taking the shard lock.
    #[inline]
    fn pack(&self, value: &[u8]) -> Option<Vec<u8>> {
        // No check of the algorithm is needed: a table with an unsupported compression cannot be opened.
        self.head().schema.compression.as_ref()?;
        slotcask_cask::compress(value)
    }

    /// Expiry time of a value that is written at `now_ms` with these options.
    fn expires_at(
        &self,
        options: &WriteOptions,
        now_ms: impl FnOnce() -> u64,
    ) -> Result<Option<u64>> {
        let schema = &self.head().schema;
        if options.vanish.is_some() && schema.kind == TableKind::Fixed && !schema.deadlines {
            return Err(without_deadlines(schema, options));
        }
        options.vanishes_at(now_ms)
    }

    /// Expiry time of a value that is written now with these options.
    #[inline]
    fn expires_ms(&self, options: &WriteOptions) -> Result<Option<u64>> {
        self.expires_at(options, || self.store().now_ms())
    }
}

/// Checks that a pair of any length fits its table and a log segment.
#[inline(always)]
pub(crate) fn check_record(
    store: &StoreInner,
    table: &TableHead,
    key: &[u8],
    value: &[u8],
) -> Result<()> {
    let max = table.schema.value_len as usize;
    let size = record_size(EXTENSION_ROOM, key.len(), value.len());
    if value.len() <= max && size <= store.batch_len_max {
        return Ok(());
    }
    // Record sizes are multiples of 8 bytes.
    let log_max = store.batch_len_max / 8 * 8;
    let table = table.schema.name.clone();
    match log_max.checked_sub(record_size(EXTENSION_ROOM, 0, 0) + key.len()) {
        Some(room) => Err(Error::ValueTooLong { table, max: max.min(room), found: value.len() }),
        None => {
            let max = log_max - record_size(EXTENSION_ROOM, 0, 0);
            Err(Error::KeyTooLong { table, max, found: key.len() })
        }
    }
}

#[cold]
fn without_deadlines(schema: &TableSchema, options: &WriteOptions) -> Error {
    let reason = format!(
        "the slots of table {:?} have no room for a deadline; create a table with TableOptions::deadlines, or a cask table",
        schema.name
    );
    let option = if options.lease_id().is_some() { "lease" } else { "ttl" };
    Error::Options { option, reason }
}

/// Stores a pair. Returns its shard and sequence.
#[inline]
pub(crate) fn put<T: WriteTable>(
    table: &T,
    key: &[u8],
    value: &[u8],
    options: &WriteOptions,
    policy: WaitPolicy,
) -> Result<(usize, u64)> {
    if options.keeps_ttl {
        return put_keeping(table, key, value, options, policy);
    }
    let store = table.store();
    table.check_lengths(key, Some(value))?;
    store.check_writable("put")?;
    let expires = options.vanish.is_some();
    let expires_ms = if expires { table.expires_ms(options)? } else { None };
    let packed = table.pack(value);
    let change = Change::put(key, value, packed.as_deref(), expires_ms);
    let (bytes, (shard, key)) = (key, table.locate(key));
    let _lease = if expires { store.attach(options, || shard)? } else { None };
    // The prefetch overlaps with appending the record.
    table.prefetch_put(shard, key);
    let touch = || table.touch(shard, key, bytes);
    Ok((shard, store.accept_put(T::KIND, (shard, key, &change), policy, touch)?))
}

/// Stores a value that keeps the expiry time of the previous value.
#[cold]
fn put_keeping<T: WriteTable>(
    table: &T,
    key: &[u8],
    value: &[u8],
    options: &WriteOptions,
    policy: WaitPolicy,
) -> Result<(usize, u64)> {
    table.check_lengths(key, Some(value))?;
    let (new_ms, packed) = (table.expires_ms(options)?, table.pack(value));
    let decided = table.decide(key, policy, |guard, seen| {
        let expires_ms = seen.expiry_after(options, new_ms);
        let change = Change::put(key, value, packed.as_deref(), expires_ms);
        Ok(((), Some(guard.write(seen.row, &change)?)))
    })?;
    Ok((decided.shard, decided.sequence))
}

/// A pair waiting to be stored, with its shard; `None` once it is stored.
type Staged<'a> = Option<(usize, HashedKey<'a>, Change<'a>)>;

/// Stores many pairs in their order, then waits for the durability of all.
pub(crate) fn put_many<T: WriteTable, K: AsRef<[u8]>, V: AsRef<[u8]>>(
    table: &T,
    pairs: &[(K, V)],
    options: &WriteOptions,
) -> Result<()> {
    let store = table.store();
    let deadline = store.deadline(options);
    let policy = WaitPolicy::Until(deadline);
    let mut last = vec![None; store.shards.len()];
    if options.keeps_ttl || options.lease_id().is_some() {
        for (key, value) in pairs {
            let (shard, sequence) = put(table, key.as_ref(), value.as_ref(), options, policy)?;
            last[shard] = Some(sequence);
        }
        return store.finish_all(&last, options, deadline);
    }
    for (key, value) in pairs {
        table.check_lengths(key.as_ref(), Some(value.as_ref()))?;
    }
    store.check_writable("put")?;
    let expires_ms = table.expires_ms(options)?;
    for group in pairs.chunks(GROUP) {
        let mut packed = [const { None }; GROUP];
        for (packed, (_, value)) in packed.iter_mut().zip(group) {
            *packed = table.pack(value.as_ref());
        }
        let mut staged: [Staged<'_>; GROUP] = [None; GROUP];
        for ((staged, (key, value)), packed) in staged.iter_mut().zip(group).zip(&packed) {
            let (shard, hashed) = table.locate(key.as_ref());
            table.prefetch_put(shard, hashed);
            let change = Change::put(key.as_ref(), value.as_ref(), packed.as_deref(), expires_ms);
            *staged = Some((shard, hashed, change));
        }
        for (shard, key, _) in staged.iter().flatten() {
            table.prefetch_more(*shard, *key);
        }
        if store.shards.len() > 1 {
            put_by_shard(store, &mut staged, &mut last, policy)?;
        }
        for first in 0..GROUP {
            if let Some((shard, ..)) = staged[first] {
                let write = |guard: &mut ShardGuard<'_>| put_staged(guard, shard, &mut staged);
                last[shard] = Some(store.accept(shard, policy, write)?);
            }
        }
    }
    store.finish_all(&last, options, deadline)
}

/// Stores a group of a cask table shard by shard, which lets the pairs form runs. Nobody sees that order, because all their
/// shards are locked, and in one wave. Leaves the group to the caller if that needs a wait.
#[inline(never)]
fn put_by_shard(
    store: &StoreInner,
    group: &mut [Staged<'_>; GROUP],
    last: &mut [Option<u64>],
    policy: WaitPolicy,
) -> Result<()> {
    if !matches!(group[0], Some((_, HashedKey::Cask(..), _))) {
        return Ok(());
    }
    let shard_of = |staged: &Staged<'_>| staged.map(|(shard, ..)| shard);
    // The sort is stable, so the later of two pairs with one key stays.
    let mut order: [usize; GROUP] = std::array::from_fn(|at| at);
    order.sort_by_key(|at| shard_of(&group[*at]));
    let parts = order.chunk_by(|one, other| shard_of(&group[*one]) == shard_of(&group[*other]));
    let sizes = parts.filter_map(|part| {
        let size = part.iter().filter_map(|at| Some(group[*at].as_ref()?.2.size())).sum();
        Some((&*store.shards[shard_of(&group[part[0]])?], size))
    });
    let Some(mut guards) = try_lock_with_room(sizes) else { return Ok(()) };
    *group = order.map(|at| group[at]);
    for guard in &mut guards {
        let shard = usize::from(guard.shard().number);
        guard.pin(true);
        let stored = put_staged(guard, shard, group);
        guard.pin(false);
        // With its room, only a refusal stops a put to a cask table. The caller meets that again.
        let Ok(sequence) = stored else { break };
        last[shard] = Some(sequence);
    }
    release_all(guards, policy)
}

/// Stores the next pairs of a group, as far as they belong to `shard`. Returns the last sequence.
fn put_staged(
    guard: &mut ShardGuard<'_>,
    shard: usize,
    group: &mut [Staged<'_>; GROUP],
) -> std::result::Result<u64, WriteBlocked> {
    let is_stored = put_run(guard, shard, group)?;
    for staged in group {
        match staged {
            Some((at, ..)) if *at != shard => break,
            Some((_, key, change)) if !is_stored => _ = guard.write(guard.find(*key)?, change)?,
            _ => {}
        }
        *staged = None;
    }
    Ok(guard.last_sequence())
}

/// Stores the next pairs of a group that belong to `shard` as a run. Returns false if they must be stored one by one.
#[inline]
fn put_run(
    guard: &mut ShardGuard<'_>,
    shard: usize,
    group: &[Staged<'_>; GROUP],
) -> std::result::Result<bool, WriteBlocked> {
    let pairs = group.iter().flatten().take_while(|(at, ..)| *at == shard);
    let Some((_, key @ HashedKey::Cask(_, hash), change)) = pairs.clone().next() else {
        return Ok(false);
    };
    let Some(table) = guard.paged(guard.find(*key)?) else { return Ok(false) };
    let (mut run, mut count) = ([(*hash, change); GROUP], 0);
    for (_, key, change) in pairs {
        if let HashedKey::Cask(_, hash) = key {
            run[count] = (*hash, change);
            count += 1;
        }
    }
    Ok(guard.put_run(table, &run[..count]))
}
