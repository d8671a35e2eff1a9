//! Changes to a store that joins or leaves a cluster. No other thread may use the store meanwhile.

use crate::cask::CaskOptions;
use crate::either::MapTable;
use crate::expiry::Expiry;
use crate::health::CLOCK_OFF_MS;
use crate::map::Map;
use crate::options::WriteOptions;
use crate::queue::QueueOf;
use crate::store::{FIXED_TYPES, Store, TYPES};
use slotcask_format::feature::Feature;
use slotcask_format::history::{Epoch, EpochKind};
use slotcask_format::schema::TableKind;
use slotcask_shard::Result;
use slotcask_typed::Key;

/// Returns whether the store began as a backup, a follower or another copy, so that its original may have had later writes.
///
/// # Errors
/// If the history of epochs cannot be written.
pub fn is_restored(store: &Store) -> Result<bool> {
    // Only the first opening recognises a backup, so record it for later ones.
    if store.inner.epoch.lock().pending == Some(EpochKind::Restored) {
        store.begin_epoch()?;
    }
    Ok(store.inner.began_as_copy())
}

/// Returns how far a plain store is ahead of the clock; 0 within the tolerance of clocks. A cluster follows the clock, so it
/// would delay the store's times by that much.
#[must_use]
pub fn lead_ms(store: &Store) -> u64 {
    let lead_ms = store.inner.timer.undriven_lead_ms(&store.inner.env);
    if lead_ms > CLOCK_OFF_MS as u64 { lead_ms } else { 0 }
}

/// Returns whether a time-driven store may have expiry times or jobs.
///
/// # Errors
/// Errors of the store.
pub fn has_times(store: &Store) -> Result<bool> {
    if super::next_expiry_ms(store).is_some() || store.requires(&Feature::FIELD_EXPIRY) {
        return Ok(true);
    }
    for table in store.tables()?.into_iter().filter(|table| table.len > 0) {
        if store.map_types(&table.name)?.is_some_and(|(key, _)| key == QueueOf::type_name()) {
            return Ok(true);
        }
        if table.kind == TableKind::Fixed && table.deadlines {
            let mut pairs = store.open_table(&table.name)?.iter();
            while pairs.next_ref()?.is_some() {
                if pairs.expiry() != Expiry::Never {
                    return Ok(true);
                }
            }
        }
    }
    Ok(false)
}

/// Begins an epoch above `number`. Later fencing tokens of the store are higher than all tokens of that epoch.
///
/// # Errors
/// If the history of epochs cannot be written.
pub fn begin_epoch_above(store: &Store, number: u32) -> Result<()> {
    let inner = &store.inner;
    let mut state = inner.epoch.lock();
    if state.history.last() < number {
        let mut id = [0; 16];
        inner.env.entropy.fill(&mut id);
        let cuts = inner.shards.iter().map(|shard| shard.lock().last_sequence()).collect();
        let (kind, time_ms) = (EpochKind::Restored, inner.env.clock.wall_ms());
        // This epoch has no records. It becomes durable together with the next one.
        state.history.epochs.push(Epoch { number, kind, id, time_ms, cuts });
    }
    state.inherited_ms = (u64::from(number) + 1) * 1000;
    state.pending.get_or_insert(EpochKind::Restored);
    drop(state);
    store.begin_epoch()
}

/// Replaces the fixed table of each map with an ordered cask table that has the same rows, expiry times and types.
/// Rows lose their leases. Call it inside [`writing`](super::writing). After an error or a crash, discard the store.
///
/// # Errors
/// Errors of the store.
pub fn move_maps_to_casks(store: &Store) -> Result<()> {
    // A cluster opens no fixed map, and members of 0.2.0 would count this hidden table in their digests.
    if store.named(FIXED_TYPES).is_ok() {
        store.inner.drop_alone(FIXED_TYPES)?;
    }
    for table in store.tables()?.into_iter().filter(|table| table.kind == TableKind::Fixed) {
        let Some((key_type, value_type)) = store.map_types(&table.name)? else { continue };
        // A rename would need a required feature, so the rows wait in memory, where they take less than the fixed table did.
        let (mut rows, mut deadlines) = (Vec::new(), Vec::new());
        let mut pairs = store.open_table(&table.name)?.iter();
        while let Some((key, value)) = pairs.next_ref()? {
            rows.extend_from_slice(key);
            rows.extend_from_slice(value);
            deadlines.push(pairs.expiry().deadline_ms());
        }
        drop(pairs);
        store.inner.drop_alone(&table.name)?;
        let cask = store.create_cask(&table.name, &CaskOptions::new().ordered(true))?;
        for (row, deadline) in rows.chunks(table.key_len + table.value_len).zip(deadlines) {
            let (key, value) = row.split_at(table.key_len);
            let options = WriteOptions::new();
            cask.put_with(key, value, &deadline.map_or(options, |at| options.deadline_ms(at)))?;
        }
        let types: Map<String, (u32, String, String)> =
            Map::new(MapTable::Cask(store.cask(TYPES)?));
        types.put(&table.name, &(cask.info().id, key_type, value_type))?;
    }
    Ok(())
}
