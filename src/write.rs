//! The put, for all kinds of tables: check, lock, append, update, wait.

mod many;
mod table;

pub(crate) use many::{GROUP, put_many};
pub(crate) use table::{Decided, Decision, Seen, WriteTable, check_record};

use crate::options::WriteOptions;
use slotcask_shard::{Change, Result, WaitPolicy};
use std::time::Duration;

/// What a put waits for. A time of the store's monotonic clock limits the wait.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Wait {
    /// Room in the log, and then the durability that the options or the store require.
    Durability(Option<Duration>),
    /// Room in the log.
    Room(Option<Duration>),
    /// Nothing: without room, the put fails.
    Nothing,
}

/// Stores a pair. Returns its shard and sequence.
#[inline]
pub(crate) fn put<T: WriteTable>(
    table: &T,
    key: &[u8],
    value: &[u8],
    options: &WriteOptions,
    wait: Wait,
) -> Result<(usize, u64)> {
    let store = table.store();
    let policy = match wait {
        Wait::Durability(deadline) | Wait::Room(deadline) => WaitPolicy::Until(deadline),
        Wait::Nothing => WaitPolicy::None,
    };

    // Check the pair, and do all work that needs no lock.
    table.check_lengths(key, Some(value))?;
    let (shard, sequence) = if options.keeps_ttl {
        put_keeping(table, key, value, options, policy)?
    } else {
        store.check_writable("put")?;
        let expires = options.vanish.is_some();
        let expires_ms = if expires { table.expires_ms(options)? } else { None };
        let packed = table.pack(value);
        let change = Change::put(key, value, packed.as_deref(), expires_ms);
        let (shard, hashed) = table.locate(key);
        let _lease = if expires { store.attach(options, || shard)? } else { None };
        // The prefetch overlaps with appending the record.
        table.prefetch_put(shard, hashed);

        // Lock the shard.
        let guard = store.shards[shard].lock_in_turn(policy, || table.touch(shard, hashed, key));

        // Append the record to the log, and update the table. Without room, nothing changes: the writer waits without the
        // lock, and tries again.
        let sequence = store.accept_locked(guard, policy, move |guard| {
            let row = guard.find(hashed)?;
            guard.write_inline(row, &change)
        })?;
        (shard, sequence)
    };

    // Wait for the flush, and for the followers.
    if let Wait::Durability(deadline) = wait {
        store.finish(shard, sequence, options, deadline)?;
    }
    Ok((shard, sequence))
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
    let (new_ms, packed) = (table.expires_ms(options)?, table.pack(value));
    let decided = table.decide(key, policy, |guard, seen| {
        let expires_ms = seen.expiry_after(options, new_ms);
        let change = Change::put(key, value, packed.as_deref(), expires_ms);
        Ok(((), Some(guard.write(seen.row, &change)?)))
    })?;
    Ok((decided.shard, decided.sequence))
}
