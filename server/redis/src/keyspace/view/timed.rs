//! Hashes whose fields expire. A hash without a live field is **spent**: the view hides it until the sweeper deletes it.

use super::View;
use crate::error::CommandError;
use crate::keyspace::locks::Name;
use crate::keyspace::tables::Slot;
use crate::keyspace::timers::Timer;
use crate::lanes::may_block;
use crate::types::value::lifetime;
use slotcask::{CaskTable, Error, Excerpt, WriteOptions};
use slotcask_collections::Hash;

impl<'a> View<'a> {
    /// See [`Keyspace::has_passed`](crate::Keyspace::has_passed).
    pub fn has_passed(&mut self, at_ms: u64) -> Result<bool, CommandError> {
        self.keyspace.has_passed(at_ms, self.now_ms()?)
    }

    /// The time that judges the fields of a head which [`View::stored`] has returned.
    #[inline]
    pub(super) fn time_of_reads(&self) -> u64 {
        let frozen = self.evaluation.frozen.as_ref().map(|frozen| frozen.time_ms());
        frozen.or(self.evaluation.now_ms).unwrap_or(0)
    }

    /// Returns the bytes of a key, unless they are a spent hash.
    #[inline]
    pub(super) fn unless_spent(
        &mut self,
        key: &[u8],
        stored: Option<Vec<u8>>,
    ) -> Result<Option<Vec<u8>>, Error> {
        let Some(lifetime) = stored.as_deref().and_then(lifetime) else { return Ok(stored) };
        if !lifetime.is_over(self.now_ms()?) {
            return Ok(stored);
        }
        self.evaluation.spent.insert((self.slot()?, key.to_vec()));
        Ok(None)
    }

    /// Returns whether a key may have been a spent hash, and has no value. Reads the value only if the key has a timer row.
    #[inline]
    pub fn is_spent(&mut self, key: &[u8]) -> Result<bool, Error> {
        let Some(meta) = self.table_of_timers()? else { return Ok(false) };
        let row = self.keyspace.timer_key(self.slot()?, key);
        let timer = self.stored_rows()?.excerpt((meta, &row), (0..0, may_block()), |_| ());
        let has_timer = match timer {
            Err(error) if error.is_corruption() => true,
            timer => timer.map_err(|error| self.repeat_if_over(error))?.is_some(),
        };
        let has_timer = has_timer || self.evaluation.uncommitted(meta, &row).is_some();
        Ok(has_timer && self.stored(key)?.is_none())
    }

    #[inline]
    fn table_of_timers(&self) -> Result<Option<&'a CaskTable>, Error> {
        if !self.keyspace.may_have_timed_hashes() || self.evaluation.is_emptied(Slot::META) {
            return Ok(None);
        }
        Ok(self.keyspace.find(Slot::META)?.map(|meta| &meta.cask))
    }

    /// Returns a test for the stored keys that a listing omits: spent hashes, and the keys of other groups. A key that cannot be
    /// read stays listed.
    pub(super) fn hidden_filter(&mut self) -> Result<impl Fn(&[u8]) -> bool + use<'a>, Error> {
        let (keyspace, slot) = (self.keyspace, self.slot()?);
        let state = match self.table_of_timers()?.zip(keyspace.find(slot)?) {
            Some((meta, table)) => Some((meta, &table.cask, self.stored_rows()?, self.now_ms()?)),
            None => None,
        };
        let ownership = keyspace.has_hash_slots().then(|| self.ownership()).transpose()?;
        Ok(move |key: &[u8]| {
            let foreign = &keyspace.ownership.foreign;
            if ownership.as_ref().is_some_and(|state| !keyspace.ownership.shows(state, key))
                || !foreign.is_empty() && foreign.has_key(key)
            {
                return true;
            }
            let Some((meta, table, rows, now_ms)) = &state else { return false };
            let is_over =
                |row: Excerpt<'_>| lifetime(row.bytes).is_some_and(|it| it.is_over(*now_ms));
            meta.size_on_disk(keyspace.timer_key(slot, key)) > 0
                && matches!(
                    rows.excerpt((table, key), (0..usize::MAX, true), is_over),
                    Ok(Some(true))
                )
        })
    }

    /// Deletes a spent hash before its key is written, so that the new value does not inherit the key's expiry time.
    #[inline]
    pub(super) fn remove_spent(&mut self, slot: Slot, key: &[u8]) -> Result<(), CommandError> {
        let spent = &mut self.evaluation.spent;
        if !spent.is_empty() && spent.remove(&(slot, key.to_vec())) {
            self.stage(slot, key, None)?;
            self.note_delete();
            self.in_db(self.mapping()?.db(slot), |view| view.notify(b'h', "hexpired", key));
        }
        Ok(())
    }

    /// Writes the timer row of a key that gets a hash with expiry times.
    pub(super) fn put_timer(&mut self, key: &[u8]) -> Result<(), CommandError> {
        self.writable(Slot::PARTS)?;
        self.keyspace.require_field_expiry()?;
        let timer = Timer { slot: self.slot()?, key: key.to_vec() };
        let row = self.keyspace.timer_key(timer.slot, key);
        self.stage(Slot::META, &row, Some((&timer.to_row(), WriteOptions::new())))
    }

    /// Prepares a changed hash for [`View::save`] or [`View::store`]: removes up to `count` expired fields, and writes
    /// the timer row if it is new. Returns the number of expired fields that the hash has lost.
    #[inline]
    pub fn settle_hash(
        &mut self,
        key: &[u8],
        hash: &mut Hash,
        count: usize,
    ) -> Result<usize, CommandError> {
        let news = hash.purge(count)?;
        if news.has_first_time {
            self.put_timer(key)?;
        }
        if news.expired > 0 {
            self.notify(b'h', "hexpired", key);
        }
        Ok(news.expired)
    }

    /// One step of the sweeper: removes up to `count` expired fields from each key, and the timer rows that are obsolete.
    /// Returns false if all keys are locked.
    pub fn expire_fields(&mut self, timers: &[Timer], count: usize) -> Result<bool, CommandError> {
        let (size_max, mut has_advanced) =
            (self.size() + self.keyspace.transaction_max() / 4, false);
        for Timer { slot, key } in timers {
            if self.size() > size_max {
                break;
            }
            // The holder of a lock may write a head again that has expired or was evicted meanwhile.
            let is_locked = !self.evaluation.is_exclusive
                && self.keyspace.locks.is_taken(Name::of(key))
                || !self.may_sweep(key)?;
            if !is_locked
                && !self
                    .in_db(self.mapping()?.db(*slot), |view| view.expire_fields_of(key, count))?
            {
                self.stage(Slot::META, &self.keyspace.timer_key(*slot, key), None)?;
            }
            has_advanced |= !is_locked;
        }
        Ok(has_advanced)
    }

    /// Returns whether the key still has fields with expiry times.
    fn expire_fields_of(&mut self, key: &[u8], count: usize) -> Result<bool, CommandError> {
        let slot = self.slot()?;
        let stored = self.stored_in(slot, key)?.unwrap_or_default();
        let Some(lifetime) = lifetime(&stored) else { return Ok(false) };
        if lifetime.is_over(self.now_ms()?) {
            self.evaluation.spent.remove(&(slot, key.to_vec()));
            self.stage(slot, key, None)?;
            self.note_delete();
            self.notify(b'h', "hexpired", key);
            self.notify(b'g', "del", key);
            return Ok(false);
        }
        let mut hash = self.open_or_new::<Hash>(key)?;
        let (removed, has_times) = (self.settle_hash(key, &mut hash, count)?, hash.has_times());
        if removed > 0 {
            self.save(key, hash, "")?;
        }
        Ok(has_times)
    }
}
