//! Reads the old map of a migration in parts. The map is frozen, so its rows can only expire.

use super::Running;
use crate::backing::{BYTES_MAX, Backing, Outcome, Placed, Rest, after, read_some};
use crate::options::WriteOptions;
use crate::table::Table;
use slotcask_format::slot::SlotKind;
use slotcask_typed::{AsKey, Key, ReadRows};
use std::ops::Bound::Unbounded;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// A row, with options that give another value its expiry time or lease.
pub(super) struct Row {
    pub key: Vec<u8>,
    pub value: Vec<u8>,
    pub life: WriteOptions,
}

/// The rows of one step.
pub(super) struct Part {
    pub rows: Vec<Row>,
    /// The position of the last row that was read so far: its key, or a [`Slot`].
    pub position: Option<Vec<u8>>,
    pub is_last: bool,
}

/// A position in an unordered table: a shard, its next slot, and a hash of the keys before that slot.
type Slot = (u32, u32, u64);

/// Reads up to `limit` rows after `position`. `transaction` is given if it can read all shards of the map.
pub(super) fn part<S: Backing>(
    old: &S,
    transaction: Option<&Running<S>>,
    position: Option<Vec<u8>>,
    limit: usize,
) -> Outcome<Part, S> {
    part_until(old, transaction, (position, None), limit)
}

/// As [`part`], without the rows after the position `end`.
pub(super) fn part_until<S: Backing>(
    old: &S,
    transaction: Option<&Running<S>>,
    (position, end): (Option<Vec<u8>>, Option<&[u8]>),
    limit: usize,
) -> Outcome<Part, S> {
    // The bytes of positions sort as the rows are read.
    let is_beyond = |position: &[u8]| end.is_some_and(|end| position > end);
    let span = (after(position.clone()), Unbounded);
    let mut part = Part { rows: Vec::new(), position: position.clone(), is_last: true };
    let mut bytes = 0;
    let mut add = |row: Row, position: Vec<u8>| {
        if is_beyond(&position) {
            part.is_last = true;
            return false;
        }
        bytes += row.key.len() + row.value.len();
        part.rows.push(row);
        part.position = Some(position);
        part.is_last = part.rows.len() < limit && bytes < BYTES_MAX;
        part.is_last
    };
    if let Some(table) = old.placed().and_then(Placed::unordered) {
        // The opening of a snapshot waits for the writers that came before the guard.
        old.own_snapshot(None)?;
        let from = position.map_or(Ok(Slot::default()), |it| Slot::of_bytes(&it));
        let from = from.map_err(|error| ReadRows::malformed(old, error))?;
        walk(&table, from, |row, slot| add(row, AsKey::<Slot>::to_bytes(&slot)));
        table.check_readable()?;
    } else if let Some(transaction) = transaction {
        let (rows, rest) = read_some(transaction, old, &span, limit)?;
        for (key, _) in rows {
            let found =
                transaction.with_reads(|backend, reads| old.living((backend, reads), &key))?;
            let Some((value, life)) = found else { continue };
            add(Row { key: key.clone(), value, life }, key);
        }
        part.is_last = rest == Rest::None;
        if let Rest::After(key) = rest {
            part.is_last = is_beyond(&key);
            part.position = Some(key);
        }
    } else {
        let snapshot = old.own_snapshot(None)?;
        for row in old.view(&snapshot).scan(span, false)? {
            let (key, value) = row?;
            let Some(life) = old.life_at(&snapshot, &key)? else { continue };
            if !add(Row { key: key.clone(), value, life }, key) {
                break;
            }
        }
    }
    Ok(part)
}

/// Returns whether the same rows still precede a stored position. A copy of a store may have its rows in other slots.
pub(super) fn is_valid(old: &impl Backing, position: &[u8]) -> bool {
    let Some(table) = old.placed().and_then(Placed::unordered) else { return true };
    let (Ok(stored), mut reached) = (Slot::of_bytes(position), Slot::default()) else {
        return false;
    };
    walk(&table, reached, |_, slot| {
        reached = slot;
        slot < stored
    });
    reached == stored
}

/// Passes the rows after a position to `f`, each with the position after it, until `f` returns false.
fn walk(table: &Table, (first, mut from, mut hash): Slot, mut f: impl FnMut(Row, Slot) -> bool) {
    let layout = table.shared.layout;
    let (mut key, mut value) = (vec![0; layout.key_len], vec![0; layout.value_len]);
    for (shard, reader) in (0..).zip(&table.shared.readers).skip(first as usize) {
        let (from, Some(reader)) = (std::mem::take(&mut from), reader) else { continue };
        for slot in from..reader.slot_count() {
            let meta = reader.read_slot(slot, &mut key, &mut value);
            let live = meta.filter(|meta| meta.kind == SlotKind::Live && !table.is_over(meta));
            let Some(meta) = live else { continue };
            let life = WriteOptions::ending(Some(meta.deadline_ms).filter(|at| *at != 0));
            hash = xxh3_64_with_seed(&key, hash);
            if !f(Row { key: key.clone(), value: value.clone(), life }, (shard, slot + 1, hash)) {
                return;
            }
        }
    }
}
