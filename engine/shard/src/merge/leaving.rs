//! Segments that leave the log at a checkpoint: they become data files, or their records are copied.

use crate::error::{Error, Result};
use crate::merge::{DepartingSegments, ShardView};
use crate::shard::{Shard, Upkeep};
use slotcask_cask::{Contents, FileFigures, Input, Merge, Merged, MovesRead, Other, View};
use slotcask_format::manifest::{DataFileState, DataOrigin, ManifestState};
use slotcask_format::mutants;
use slotcask_format::record::Record;
use slotcask_log::LeavingSegment;

/// A segment becomes a data file unchanged if at least this share of it is live, in thousandths.
const KEEP_PERMILLE: u64 = 500;

impl Shard {
    /// Turns the segments before `redo`, the checkpoint's redo point, into data files or copies
    /// their live records. All files are written before the checkpoint commits. The caller holds
    /// the upkeep lock. Calls `between` between steps.
    pub(crate) fn leave_log(
        &self,
        redo: u64,
        upkeep: &mut Upkeep,
        between: &mut dyn FnMut(),
    ) -> Result<DepartingSegments> {
        let mut leaving = DepartingSegments::default();
        let mut inputs = Vec::new();
        let segments = self.log.leaving(redo).map_err(|error| Error::of_log(error, self.id()))?;
        leaving.data.extend(self.loads_in(&segments));
        for segment in segments {
            let LeavingSegment { generation, end, checksum } = segment;
            let Some(file) = self.log.files().get_with_images(generation) else { continue };
            let used = self.lock().state_ref().usage.of(generation);
            let drops = mutants::active("evacuation_drops_tombstones") && used.live_records == 0;
            if used.records == 0 || drops {
                leaving.gone.push(generation);
                continue;
            }
            let input = Input { generation, origin: DataOrigin::Sealed, end, file };
            if used.live_bytes * 1000 >= end * KEEP_PERMILLE || self.is_copied() {
                leaving.data.push(self.seal(&input, checksum)?);
                if self.log.is_streaming() {
                    between();
                }
            } else {
                inputs.push((input, checksum));
            }
        }
        if inputs.is_empty() {
            return Ok(leaving);
        }
        let made = match mutants::active("evacuation_ignores_new_files") {
            true => &[],
            false => leaving.data.as_slice(),
        };
        let is_merged = |file: &&DataFileState| {
            mutants::active("evacuation_ignores_merge")
                && upkeep.merge.as_ref().is_some_and(|merge| merge.inputs.contains(file))
        };
        // The inputs of a running merge count among the files that may need tombstones. They exist
        // until that merge commits, and the records that it has copied may be dead by then.
        let data = self.log.data_files();
        let others = self.others(data.iter().filter(|file| !is_merged(file)).chain(made));
        let (inputs, checksums): (Vec<Input>, Vec<Option<u64>>) = inputs.into_iter().unzip();
        let mut read = inputs.clone();
        upkeep.choice.hindering = self.omit_dead(&mut read, &others);
        match self.evacuate(read, others, upkeep, between) {
            Ok(Some(merged)) => {
                leaving.gone.extend(inputs.iter().map(|input| input.generation));
                leaving.data.extend(merged.outputs.iter().map(|output| output.state));
                leaving.merged = merged;
            }
            Err(error)
                if !error.is_out_of_resources() && !matches!(error, Error::Memory { .. }) =>
            {
                return Err(error);
            }
            // The copy had no space or no memory, or was cancelled. Keep the segments as data files instead,
            // which needs no extra space.
            Err(_) | Ok(None) => {
                for (input, checksum) in inputs.iter().zip(checksums) {
                    leaving.data.push(self.seal(input, checksum)?);
                }
            }
        }
        leaving.data.sort_unstable_by_key(|file| file.generation);
        Ok(leaving)
    }

    /// The sorted files whose load records leave the log with these segments.
    fn loads_in(&self, segments: &[LeavingSegment]) -> Vec<DataFileState> {
        let guard = self.lock();
        let last = segments.last().filter(|_| !mutants::active("load_not_listed"));
        let stays = last.and_then(|last| guard.segments().find(|(it, _)| *it > last.generation));
        let floor = stays.map_or(0, |(_, first)| first);
        let loaded = guard.state_ref().loaded.iter();
        loaded.filter(|(sequence, _)| *sequence < floor).map(|(_, file)| *file).collect()
    }

    /// Creates the manifest entry and the hint of a segment that becomes a data file. Uses the
    /// in-memory hint if there is one, and reads the segment otherwise. `checksum` is the header
    /// checksum of the segment's last frame, if known.
    fn seal(&self, input: &Input, checksum: Option<u64>) -> Result<DataFileState> {
        let seen = self.see();
        let view = ShardView { shard: self, seen: &seen };
        let ident = self.cask_ident();
        let listing = self.lock().state().usage.take_listing(input.generation);
        let noted = listing.filter(|listing| seen.holds_all(self.number, listing)).zip(checksum);
        let (state, hint) = match noted {
            Some((listing, checksum)) => listing.finish(input.end, checksum),
            None => {
                let (mut buf, seed) = (slotcask_cask::small_walk_buffer(), self.hash_seed);
                let holds = |record: &Record<'_>| view.holds(record);
                slotcask_cask::rebuild_hint(
                    &ident,
                    input.frames(),
                    &mut buf,
                    seed,
                    holds,
                    |table| view.is_ordered(table),
                )
                .map_err(|error| Error::of_cask(error, self.id()))?
            }
        };
        let ordered = hint.tables.iter().filter(|(table, _)| view.is_ordered(*table));
        let sortable = ordered.map(|(_, entries)| FileFigures::sortable(entries)).sum();
        self.lock().state().usage.set_sortable(input.generation, sortable);
        let contents = Contents::of(&hint.tables);
        self.lock().state().usage.set_contents(input.generation, contents);
        if let Err(error) = slotcask_cask::write_hint(&self.env, &ident, &state, &hint) {
            // The next opening rebuilds the hint.
            tracing::warn!(%error, "could not write a hint; the next opening rebuilds it");
        }
        Ok(state)
    }

    /// Copies the needed records of segments that leave the log. Returns `None` if this was cancelled.
    fn evacuate(
        &self,
        inputs: Vec<Input>,
        others: Vec<Other>,
        upkeep: &Upkeep,
        between: &mut dyn FnMut(),
    ) -> Result<Option<Merged>> {
        let (ident, (limits, sorted)) = (self.cask_ident(), self.limits(upkeep));
        let mut merge = Merge::new(&self.env, &ident, inputs, others, limits)
            .with_sorted_files(sorted)
            .carrying(!self.log.is_refused());
        // The flushes of a stream make the steps that long anyway.
        if self.options.background && self.log.is_streaming() {
            self.enlarge_pieces(&mut merge);
        }
        let seen = self.see();
        let view = ShardView { shard: self, seen: &seen };
        while merge.step(&view).map_err(|error| Error::of_cask(error, self.id()))? {
            self.keep_copies(&mut merge);
            if self.gives_up(&merge) {
                return Ok(None);
            }
            // On a full disk, prepare no segments, so that the copies get the remaining space.
            if self.log.is_refused() { self.flush_between() } else { between() }
        }
        self.keep_copies(&mut merge);
        self.settle_log()?;
        Ok(Some(merge.finish()))
    }

    /// Adds the segments that become data files to the manifest.
    pub(crate) fn list_leaving(&self, leaving: &DepartingSegments, manifest: &mut ManifestState) {
        manifest.data.extend(leaving.data.iter().copied());
        manifest.data.sort_unstable_by_key(|file| file.generation);
    }

    /// Points the keydirs to the new locations of the records. Called once the manifest is durable.
    pub(crate) fn left_log(&self, leaving: &DepartingSegments) {
        self.open_outputs(&leaving.merged);
        self.tell_moves(&leaving.merged, &mut MovesRead::default(), usize::MAX);
        self.tell_vanished(&leaving.merged);
        self.note_merged(&leaving.merged);
        for file in leaving.data.iter().filter(|file| file.origin == DataOrigin::Sealed) {
            self.log.cut_data(file);
            // Reopen the file as a data file. A segment holds its descriptor permanently, which
            // would not scale to an unlimited number of data files.
            match slotcask_cask::open_data(&self.env, &self.cask_ident(), file) {
                Ok(open) => self.log.files().replace(file.generation, open),
                Err(error) => {
                    tracing::warn!(%error, "could not reopen a data file; reads use the descriptor of its segment");
                }
            }
        }
        let mut guard = self.lock();
        guard.state().loaded.retain(|(_, file)| !leaving.data.contains(file));
        let usage = &mut guard.state().usage;
        leaving.gone.iter().for_each(|generation| usage.forget(*generation));
        usage.judge(&leaving.merged.outputs, leaving.merged.is_carried);
    }

    /// Cleans up after a failed checkpoint: deletes the files written for segments that now stay in
    /// the log.
    pub(crate) fn leave_failed(&self, leaving: &DepartingSegments) {
        if self.log.poison_cause().is_some() {
            // The manifest may already list the files.
            return;
        }
        for output in &leaving.merged.outputs {
            if let Err(error) =
                slotcask_cask::remove_data(&self.env, &self.cask_ident(), &output.state)
            {
                tracing::warn!(%error, "could not remove an output of a merge; the next opening removes it");
            }
        }
        // Also delete the hints already written for segments that would have become data files.
        for file in leaving.data.iter().filter(|file| file.origin == DataOrigin::Sealed) {
            let ident = self.cask_ident();
            if let Err(error) = slotcask_cask::remove_hint(&self.env, &ident, file.generation) {
                tracing::warn!(%error, "could not remove the hint of a segment; the next opening removes it");
            }
        }
    }
}
