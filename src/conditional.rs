//! Writes that depend on the current value of a key, for both kinds of tables.
//!
//! [`WriteTable::decide`] reads the value under the shard lock. With `Sync`, even a conditional write that changes
//! nothing waits until the value that it read is durable, so that no crash undoes its result.

use crate::expiry::Expiry;
use crate::options::WriteOptions;
use crate::reentry::{Closure, ReentryGuard};
use crate::write::{Decided, Decision, Seen, WriteTable};
use slotcask_format::mutants;
use slotcask_format::record::RecordKind;
use slotcask_lease::FencingToken;
use slotcask_log::Urgency;
use slotcask_shard::{Change, Result, ShardGuard, WaitPolicy, WriteBlocked};
use std::time::Duration;

/// Returns the epoch and sequence of the write, or `None` if the key exists.
pub(crate) fn put_if_absent<T: WriteTable>(
    table: &T,
    key: &[u8],
    value: &[u8],
    options: &WriteOptions,
) -> Result<Option<FencingToken>> {
    table.check_lengths(key, Some(value))?;
    let (expires_ms, packed) = (table.expires_ms(options)?, table.pack(value));
    let change = Change::put(key, value, packed.as_deref(), expires_ms);
    decide_durably(table, key, options, |guard, seen| {
        if seen.value.is_some() {
            return Ok((None, None));
        }
        let sequence = guard.write(seen.row, &change)?;
        Ok((Some(FencingToken { epoch: guard.epoch(), sequence }), Some(sequence)))
    })
}

/// Result of a compare-and-swap. On a mismatch, `Err` contains the current value.
pub(crate) type Swapped = std::result::Result<(), Option<Vec<u8>>>;

pub(crate) fn compare_and_swap<T: WriteTable>(
    table: &T,
    key: &[u8],
    expected: Option<&[u8]>,
    new: Option<&[u8]>,
    options: &WriteOptions,
) -> Result<Swapped> {
    expected.map_or(Ok(()), |value| table.check_expected(value))?;
    new.map_or(Ok(()), |value| table.check_lengths(key, Some(value)))?;
    let (new_ms, packed) = (table.expires_ms(options)?, new.and_then(|value| table.pack(value)));
    decide_durably(table, key, options, |guard, seen| {
        if seen.value != expected {
            return Ok((Err(seen.value.map(<[u8]>::to_vec)), None));
        }
        let expires_ms = seen.expiry_after(options, new_ms);
        Ok((Ok(()), replace(guard, key, seen, (new, packed.as_deref()), expires_ms)?))
    })
}

#[inline]
pub(crate) fn update<T: WriteTable>(
    table: &T,
    key: &[u8],
    options: &WriteOptions,
    mut f: impl FnMut(Option<&[u8]>) -> Result<Option<Vec<u8>>>,
) -> Result<Option<Vec<u8>>> {
    let new_ms = table.expires_ms(options)?;
    decide_durably(table, key, options, |guard, seen| {
        // Reserve the room first, so that `f` runs only once unless the table must grow.
        if let Some(size) = table.record_size_max(key) {
            guard.reserve(size, Urgency::Normal)?;
        }
        let new = {
            let _mark = ReentryGuard::set(Closure::Update);
            f(seen.value)?
        };
        new.as_deref().map_or(Ok(()), |value| table.check_lengths(key, Some(value)))?;
        let packed = new.as_deref().and_then(|value| table.pack(value));
        let expires_ms = seen.expiry_after(options, new_ms);
        let put = (new.as_deref(), packed.as_deref());
        let written = replace(guard, key, seen, put, expires_ms)?;
        Ok((new, written))
    })
}

/// Deletes a key, and returns the result of `read` for its value. If `read` fails, the key stays. The caller must wait
/// for durability.
pub(crate) fn take<T: WriteTable, A>(
    table: &T,
    key: &[u8],
    deadline: Option<Duration>,
    mut read: impl FnMut(&[u8]) -> Result<A>,
) -> Result<Decided<Option<A>>> {
    let delete = Change::remove(key, RecordKind::Delete);
    table.decide(key, WaitPolicy::Until(deadline), |guard, seen| {
        let Some(value) = seen.value else { return Ok((None, None)) };
        let answer = {
            let _mark = ReentryGuard::set(Closure::Update);
            read(value)?
        };
        Ok((Some(answer), Some(guard.write(seen.row, &delete)?)))
    })
}

/// Sets or removes the expiry time of a key. Returns the previous expiry.
pub(crate) fn set_expiry<T: WriteTable>(
    table: &T,
    key: &[u8],
    options: &WriteOptions,
) -> Result<Option<Expiry>> {
    let expires_ms = table.expires_ms(options)?;
    let mut packed = table.pack_current(key)?;
    decide_durably(table, key, &WriteOptions::default(), |guard, seen| {
        let Some(value) = seen.value else { return Ok((None, None)) };
        let before = Some(Expiry::of(seen.expires_ms, || table.store().now_ms()));
        let stays = expires_ms.is_none() && mutants::active("deadline_not_cleared");
        if seen.expires_ms == expires_ms || stays {
            return Ok((before, None));
        }
        // Compress under the lock only if the value has changed since it was compressed.
        if packed.as_ref().is_none_or(|(sequence, _)| *sequence != seen.sequence) {
            packed = Some((seen.sequence, table.pack(value)));
        }
        let packed = packed.as_ref().and_then(|(_, packed)| packed.as_deref());
        let change = Change::put(key, value, packed, expires_ms);
        Ok((before, Some(guard.write(seen.row, &change)?)))
    })
}

/// Runs [`WriteTable::decide`], then waits for the requested durability.
#[inline(always)]
fn decide_durably<T: WriteTable, A>(
    table: &T,
    key: &[u8],
    options: &WriteOptions,
    f: impl FnMut(&mut ShardGuard<'_>, &Seen<'_>) -> Decision<A>,
) -> Result<A> {
    let store = table.store();
    let deadline = store.deadline(options);
    let lease = store.attach(options, || table.locate(key).0)?;
    let decided = table.decide(key, WaitPolicy::Until(deadline), f)?;
    drop(lease);
    decided.finish(store, options, deadline)
}

/// Puts a value, given with its compressed form, or deletes the key. Writes nothing if neither the value nor its expiry
/// time changes.
#[inline]
fn replace(
    guard: &mut ShardGuard<'_>,
    key: &[u8],
    seen: &Seen<'_>,
    (new, packed): (Option<&[u8]>, Option<&[u8]>),
    expires_ms: Option<u64>,
) -> std::result::Result<Option<u64>, WriteBlocked> {
    let change = match (new, seen.value) {
        (None, None) => return Ok(None),
        (Some(new), Some(old)) if new == old && expires_ms == seen.expires_ms => return Ok(None),
        (Some(new), _) => Change::put(key, new, packed, expires_ms),
        (None, Some(_)) => Change::remove(key, RecordKind::Delete),
    };
    guard.write(seen.row, &change).map(Some)
}
