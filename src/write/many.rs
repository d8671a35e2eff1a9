//! Puts of many pairs, in groups that share a lock and whose memory accesses overlap.

use super::{Wait, WriteTable, put};
use crate::options::WriteOptions;
use crate::store::{StoreInner, release_all};
use slotcask_shard::{
    Change, HashedKey, Result, ShardGuard, WaitPolicy, WriteBlocked, try_lock_with_room,
};

/// Number of keys whose memory is prefetched together.
pub(crate) const GROUP: usize = slotcask_ordered::GROUP;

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
            let (shard, sequence) =
                put(table, key.as_ref(), value.as_ref(), options, Wait::Room(deadline))?;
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
