//! Batches over several shards. The writer locks the shards in ascending order, finds room on all of them in one wave,
//! and only then changes any.

use crate::apply::{Absent, HashedKey, ShardGuard, Step, WriteBlocked};
use crate::error::Error;
use crate::shard::Shard;
use slotcask_format::mutants;

/// The index of a guard, and why its shard does not take its part.
pub type Blocked = (usize, WriteBlocked);

/// Applies the steps of each part to the shard of the guard with the same index, all in one wave. Parts may be empty.
///
/// # Errors
/// Returns [`Blocked`] if the batch must wait or is refused. Nothing has changed in that case.
pub fn write_spanning(
    guards: &mut [ShardGuard<'_>],
    parts: &[Vec<Step<'_>>],
) -> Result<(), Blocked> {
    in_one_wave(guards, |at, guard| match parts[at].is_empty() {
        true => Ok(false),
        false => guard.admit_batch(&parts[at], 0).map(|()| true),
    })?;
    let mut plans = Vec::with_capacity(parts.len());
    for (at, steps) in parts.iter().enumerate() {
        match guards[at].plan_batch(steps, Absent::Omitted) {
            Ok(planned) => plans.push(planned),
            Err(blocked) => {
                guards.iter_mut().zip(plans).for_each(|(guard, planned)| guard.unplan(planned));
                return Err((at, blocked));
            }
        }
    }
    let mark = |guards: &[ShardGuard<'_>]| {
        let written = guards.iter().zip(&plans).filter(|(_, planned)| !planned.is_empty());
        written.for_each(|(guard, _)| guard.shard.batch_mark.advance());
    };
    mark(guards);
    guards.iter_mut().zip(&plans).for_each(|(guard, planned)| guard.apply_planned(planned));
    mark(guards);
    Ok(())
}

/// Locks shards for puts of these sizes that readers and crashes must see together. Returns `None` unless that needs no
/// wait: all are free, and have the room in one wave.
pub fn try_lock_with_room<'a>(
    sizes: impl Iterator<Item = (&'a Shard, usize)>,
) -> Option<Vec<ShardGuard<'a>>> {
    let has_room = |guard: &ShardGuard<'_>, size| {
        guard.state_ref().accepts_records() && guard.has_unchecked_room(size)
    };
    let lock =
        |(shard, size): (&'a Shard, _)| shard.try_lock().filter(|guard| has_room(guard, size));
    let guards: Vec<_> = sizes.map(lock).collect::<Option<_>>()?;
    guards.windows(2).all(|pair| pair[0].wave() == pair[1].wave()).then_some(guards)
}

/// Calls `reserve` for each guard until all have their room in the same wave. It returns whether its shard needs any.
///
/// A flush that is too full ends the wave, so the shards before it start over. Other threads can end only as many waves
/// as their queues hold, because no wave is written while these locks are held.
pub(crate) fn in_one_wave(
    guards: &mut [ShardGuard<'_>],
    mut reserve: impl FnMut(usize, &mut ShardGuard<'_>) -> Result<bool, WriteBlocked>,
) -> Result<(), Blocked> {
    loop {
        let (mut first, mut is_one) = (None, true);
        for (at, guard) in guards.iter_mut().enumerate() {
            if reserve(at, guard).map_err(|blocked| (at, blocked))? {
                is_one &= *first.get_or_insert(guard.wave()) == guard.wave();
            }
        }
        if is_one || mutants::active("batch_spans_waves") {
            return Ok(());
        }
        // With this planted bug, no shard would ever leave its wave.
        if mutants::active("write_ignores_counter") {
            guards.iter_mut().for_each(|guard| guard.split_flush());
        }
    }
}

impl ShardGuard<'_> {
    /// Finds all that a follower's part of a wave needs: memory, slots, and room in one flush for `steps` and for `more`
    /// bytes of other records. Those may change large tables if `has_large` is set. While this guard is then
    /// [pinned](slotcask_log::Guard::pin), none of these writes waits.
    ///
    /// # Errors
    /// Returns [`WriteBlocked`] if the part must wait or is refused. Nothing has changed in that case.
    pub fn admit_part(
        &mut self,
        steps: &[Step<'_>],
        (more, has_large): (usize, bool),
    ) -> Result<(), WriteBlocked> {
        self.admit_batch(steps, more)?;
        if has_large {
            self.admit_large(false)?;
        }
        if steps.iter().any(|(key, _)| matches!(key, Some(HashedKey::Fixed(..)))) {
            match self.plan_batch(steps, Absent::Skipped) {
                Ok(planned) => self.unplan(planned),
                // A plan does not count the slots that the part frees, but the leader had enough.
                Err(WriteBlocked::Error(Error::SlotsExhausted { .. })) => {}
                Err(blocked) => return Err(blocked),
            }
        }
        Ok(())
    }
}
