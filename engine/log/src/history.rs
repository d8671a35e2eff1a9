//! Kept history: segments that have left the log and can still be read by followers and watches.
//!
//! The manifest lists these segments, so they survive a restart. The history has no gaps: removing
//! a segment also removes all older ones. Segments that serve as data files of cask tables do not
//! count against the history limit. Once a merge no longer needs such a file, it becomes ordinary
//! history.
//!
//! | file | kept as history |
//! | --- | --- |
//! | a segment that is a data file | yes, at no cost |
//! | an input of a merge | yes, except on a full disk |
//! | the output of a merge | no: it holds only some of the records |
//!
//! On a full disk, the oldest history of any shard is removed to make space for a new segment, the
//! next opening's spare, the growth of a table, or a merge. A `Hold` delays this.

use crate::error::{LogError, Result};
use crate::keeping::Keeping;
use crate::segments::Maintenance;
use crate::shard::ShardLog;
use slotcask_format::kept::KeptSegment;
use slotcask_format::manifest::ManifestState;
use slotcask_format::mutants;
use slotcask_io::IoErrorKind;
use std::collections::BTreeSet;

/// True if the segment is a data file of cask tables in this state.
pub(crate) fn is_data(state: &ManifestState, generation: u64) -> bool {
    state.data.binary_search_by_key(&generation, |file| file.generation).is_ok()
}

/// True if the segment is kept history.
pub(crate) fn is_history(state: &ManifestState, generation: u64) -> bool {
    state.history.binary_search_by_key(&generation, |kept| kept.generation).is_ok()
}

/// Number of segments that are kept only as history.
pub(crate) fn own_count(state: &ManifestState) -> usize {
    state.history.iter().filter(|kept| !is_data(state, kept.generation)).count()
}

/// Moves the segments in `left` (generation and first sequence) from the log to the history.
/// `state.floor_sequence` must already be the first sequence that stays in the log.
pub(crate) fn append(state: &mut ManifestState, left: &[(u64, u64)]) {
    for (at, &(generation, first_sequence)) in left.iter().enumerate() {
        let next = left.get(at + 1).map_or(state.floor_sequence, |(_, first)| *first);
        // Skip a segment whose records were all rewritten in the next one. This happens when two
        // openings in a row are killed.
        if first_sequence < next {
            state.history.push(KeptSegment { generation, first_sequence });
        }
    }
}

/// The limit of the kept history.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limit {
    /// Maximum number of segments that are not also data files.
    pub segments: usize,
    /// Sequences from here on are kept regardless of `segments`; `u64::MAX` if there are none.
    pub kept: u64,
}

/// Removes the oldest segments of the history that exceed `limit`.
pub(crate) fn trim(state: &mut ManifestState, limit: Limit) {
    let (mut own, mut gone) = (own_count(state), 0);
    while gone < state.history.len() && (own > limit.segments || limit.segments == 0) {
        let next = state.history.get(gone + 1);
        if next.map_or(state.floor_sequence, |next| next.first_sequence) > limit.kept {
            break;
        }
        own -= usize::from(!is_data(state, state.history[gone].generation));
        gone += 1;
    }
    state.history.drain(..gone);
}

/// Segments that the log, the history and the data files no longer use, so that their files can be recycled. `left` are
/// the segments that have just left the log.
pub(crate) fn released(before: &ManifestState, left: &[u64], after: &ManifestState) -> Vec<u64> {
    let kept = before.history.iter().map(|kept| kept.generation);
    let is_free = |generation: &u64| {
        !is_history(after, *generation)
            && !is_data(before, *generation)
            && !is_data(after, *generation)
    };
    kept.chain(left.iter().copied()).filter(is_free).collect()
}

/// Returns whether the error is a full disk, which removing history could resolve.
pub(crate) fn would_help(error: &LogError) -> bool {
    matches!(error, LogError::Io(error) if error.kind == IoErrorKind::DiskFull)
}

impl Maintenance {
    /// Returns a copy of the manifest state without the oldest history-only segment, and that
    /// segment's generation. Returns `None` if there is no such segment or a reader holds it.
    /// `held` is the oldest sequence that readers hold.
    pub(crate) fn without_oldest_history(&self, held: u64) -> Option<(ManifestState, u64)> {
        let history = &self.state.history;
        let at = history.iter().position(|kept| !is_data(&self.state, kept.generation))?;
        let next =
            history.get(at + 1).map_or(self.state.floor_sequence, |kept| kept.first_sequence);
        // Keydirs still point to this file until its merge has ended.
        if next > held || self.merging.contains(&history[at].generation) {
            return None;
        }
        let mut state = self.state.clone();
        state.history.drain(..=at);
        Some((state, history[at].generation))
    }
}

impl<S> ShardLog<S> {
    /// Keeps all records that can be read now, regardless of the history limit. Only a full disk removes them. After
    /// the returned value is dropped, the next checkpoint trims the history again.
    #[must_use]
    pub fn keep_all(&self) -> Keeping {
        self.keep_from(0)
    }

    /// Like [`ShardLog::keep_all`], but keeps only the records from sequence `from` on.
    #[must_use]
    pub fn keep_from(&self, from: u64) -> Keeping {
        self.keeps.keep(from)
    }

    /// Ends the time after the opening in which the whole log is kept.
    pub fn end_history_time(&self) {
        self.keeps.keep_all_for(std::time::Duration::ZERO);
    }

    /// Frees the oldest segment of the history. Returns false if there is none, or if a reader holds it and `even_held`
    /// is false.
    ///
    /// # Errors
    /// Same as [`ShardLog::commit_state`].
    pub fn give_up_history(&self, even_held: bool) -> Result<bool> {
        // Delete the file instead of turning it into a spare: the caller needs the space.
        self.give_up_one(&mut self.lock_maintenance(), even_held, true)
    }

    /// Removes the oldest segment from the history, or from that of another shard if this one has none. The file becomes
    /// a spare unless it `deletes`. Returns false if there is no such segment.
    pub(crate) fn give_up_one(
        &self,
        maintenance: &mut Maintenance,
        even_held: bool,
        deletes: bool,
    ) -> Result<bool> {
        let held = if even_held { u64::MAX } else { self.holds.oldest() };
        let Some((state, generation)) = maintenance.without_oldest_history(held) else {
            return Ok(self.take_history_of_peer());
        };
        self.finish_commit(maintenance, state)?;
        maintenance.shared.extend(deletes.then_some(generation));
        self.recycle(maintenance, generation);
        tracing::info!(shard = self.ident.shard, generation, "removed old history to free space");
        Ok(true)
    }

    /// Like [`ShardLog::commit_state`], for an `edit` that removes merged files from the list of data files. If
    /// `as_history` is set, merged files that were log segments stay as kept history, within the history limit. The
    /// caller must call [`ShardLog::take_back`] for each merged file once no keydir points to it.
    ///
    /// # Errors
    /// Same as [`ShardLog::commit_state`].
    pub fn commit_merge(
        &self,
        as_history: bool,
        edit: impl FnOnce(&mut ManifestState),
    ) -> Result<()> {
        let mut maintenance = self.lock_maintenance();
        self.check_poison()?;
        let mut state = maintenance.state.clone();
        edit(&mut state);
        state.durable_sequence = state.durable_sequence.max(self.durable());
        let before = maintenance.state.data.iter().map(|file| file.generation);
        let merged: BTreeSet<u64> =
            before.filter(|generation| !is_data(&state, *generation)).collect();
        let is_merged = |kept: &KeptSegment| merged.contains(&kept.generation);
        if !as_history && let Some(last) = state.history.iter().rposition(is_merged) {
            state.history.drain(..=last);
        }
        self.trim(&mut maintenance, &mut state);
        let kept = state.history.iter().filter(|kept| is_merged(kept));
        let merging: Vec<u64> = kept.map(|kept| kept.generation).collect();
        let free = released(&maintenance.state, &[], &state);
        self.finish_commit(&mut maintenance, state)?;
        maintenance.merging.extend(merging);
        self.give_free(&mut maintenance, &free);
        Ok(())
    }

    /// Hands a merged input file back to the log as history. Returns false if the history does not
    /// need the file, in which case the caller deletes it.
    pub fn take_back(&self, generation: u64) -> bool {
        let mut maintenance = self.lock_maintenance();
        let takes = maintenance.merging.remove(&generation);
        if takes {
            self.files.remove(generation);
            maintenance.shared.insert(generation);
        }
        takes
    }

    /// Recycles segments that neither the log nor the history uses. Skips inputs of a running merge, to which keydirs
    /// may still point: the merge deletes them itself when [`ShardLog::take_back`] returns false.
    pub(crate) fn give_free(&self, maintenance: &mut Maintenance, free: &[u64]) {
        for generation in free {
            let is_merging = maintenance.merging.remove(generation);
            if !is_merging || mutants::active("checkpoint_frees_merged") {
                self.recycle(maintenance, *generation);
            }
        }
    }

    /// Keeps the file of a segment that moved from the log to the history. From now on only log readers open it.
    pub(crate) fn keep_file(&self, maintenance: &mut Maintenance, generation: u64) {
        if self.files.remove(generation) {
            maintenance.shared.insert(generation);
        }
    }

    /// Removes segments that are no longer kept from the readers' sequence map. Called after the
    /// manifest is durable and before any file is changed.
    pub(crate) fn forget_gone(&self, state: &ManifestState) {
        let oldest = state.history.first().map(|kept| kept.generation);
        if let Some(oldest) = oldest.or(state.segments.first().copied()) {
            self.trail.lock().forget_before(oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_format::manifest::{DataFileState, DataOrigin};

    fn data(generation: u64) -> DataFileState {
        DataFileState {
            generation,
            origin: DataOrigin::Sealed,
            end: 0,
            frame_checksum: 0,
            records: 0,
            sequence_min: 0,
            sequence_max: 0,
            epoch_min: 0,
            epoch_max: 0,
        }
    }

    const fn limit(segments: usize) -> Limit {
        Limit { segments, kept: u64::MAX }
    }

    fn keep(state: &mut ManifestState, left: &[(u64, u64)], limit: Limit) {
        append(state, left);
        trim(state, limit);
    }

    fn generations(state: &ManifestState) -> Vec<u64> {
        state.history.iter().map(|kept| kept.generation).collect()
    }

    #[test]
    fn data_files_cost_history_nothing() {
        let mut state = ManifestState { floor_sequence: 60, ..ManifestState::default() };
        state.data = vec![data(2), data(4)];
        keep(&mut state, &[(1, 10), (2, 20), (3, 30), (4, 40), (5, 50)], limit(2));
        assert_eq!(generations(&state), [2, 3, 4, 5]);
        // A merge has replaced the data files.
        state.data.clear();
        trim(&mut state, limit(2));
        assert_eq!(generations(&state), [4, 5]);
        trim(&mut state, limit(0));
        assert_eq!(generations(&state), []);
    }

    #[test]
    fn a_segment_that_a_restart_repeats_is_no_history() {
        let mut state = ManifestState { floor_sequence: 60, ..ManifestState::default() };
        keep(&mut state, &[(1, 10), (2, 20), (3, 20), (4, 60)], limit(9));
        assert_eq!(generations(&state), [1, 3]);
    }

    #[test]
    fn files_are_free_when_nobody_has_a_use_for_them() {
        let mut before = ManifestState { floor_sequence: 60, ..ManifestState::default() };
        before.data = vec![data(2)];
        keep(&mut before, &[(1, 10), (2, 20), (3, 30)], limit(9));
        let mut after = before.clone();
        after.floor_sequence = 80;
        keep(&mut after, &[(4, 60), (5, 70)], limit(9));
        after.history.drain(..4);
        // The merge deletes segment 2 itself.
        assert_eq!(released(&before, &[4, 5], &after), [1, 3, 4]);
    }

    #[test]
    fn what_is_kept_stays_beyond_the_limit() {
        let mut state = ManifestState { floor_sequence: 50, ..ManifestState::default() };
        state.data = vec![data(3)];
        let kept = |kept| Limit { segments: 0, kept };
        keep(&mut state, &[(1, 10), (2, 20), (3, 30), (4, 40)], kept(25));
        assert_eq!(generations(&state), [2, 3, 4]);
        trim(&mut state, kept(40));
        assert_eq!(generations(&state), [4]);
        trim(&mut state, limit(0));
        assert_eq!(generations(&state), []);
    }
}
