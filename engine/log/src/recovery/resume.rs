//! Continues a closed log where it ends, without a write.
//!
//! After a crash, the last flush may not be durable, and parts of another may lie behind it. Such a log needs a new
//! segment ([`super::start`]). A closed log has neither, so its manifest, active segment and prepared segments serve again.

use crate::error::Result;
use crate::manifest::Manifest;
use crate::open_flush::Place;
use crate::recovery::opening::{Opening, manifest_size};
use crate::recovery::scan::ScanEnd;
use crate::segments::Prepared;
use crate::shard::ShardLog;
use slotcask_format::BLOCK_SIZE;
use slotcask_format::manifest::ManifestState;
use slotcask_format::segment::SEGMENT_DATA_OFFSET;
use slotcask_io::OpenMode;
use std::collections::VecDeque;

/// The files of a closed log, open for writing.
pub(super) struct Reopened {
    manifest: Manifest,
    place: Place,
    prepared: VecDeque<Prepared>,
}

impl Opening {
    /// Lets [`Opening::start`] continue a closed log in its last segment. That log refuses its first record with
    /// [`crate::Refusal::NoSegment`].
    pub const fn allow_resume(&mut self) {
        self.may_resume = true;
    }

    /// Opens the files of the log for writing. Returns `None` unless they are exactly as a closing leaves them.
    pub(super) fn reopen(&self, end: &ScanEnd) -> Result<Option<Reopened>> {
        let state = self.state();
        let Some(clean) = state.clean else { return Ok(None) };
        let (segment_size, step) = (self.config.segment_size, self.config.step_min());
        let used = self.segments.iter().take_while(|it| it.first_sequence.is_some()).count();
        let is_tidy = self.stale.is_empty()
            && self.uncut.is_empty()
            && self.leftovers.is_empty()
            && self.forgotten.is_empty()
            && self.segments.iter().map(|it| &it.generation).eq(&state.segments)
            && self.segments[used..].iter().all(|it| it.len >= step)
            && self.spares.iter().any(|spare| spare.len >= step);
        let ends_there = used == end.placed.len()
            && end.pending.is_empty()
            && end.ends.last_key_value() == Some((&clean.generation, &clean.offset));
        // A long segment has stayed for the log's readers. It may leave without the records of this run.
        let is_short = clean.offset <= self.config.short_size() + BLOCK_SIZE as u64;
        if !is_tidy || !ends_there || !is_short {
            return Ok(None);
        }
        let size = manifest_size(&self.config);
        let Some(manifest) = Manifest::resume(&self.env, &self.ident, &self.manifest, size)? else {
            return Ok(None);
        };
        let mut prepared = VecDeque::new();
        for found in &self.segments[used - 1..] {
            let file = self.env.disk.open(&found.path, OpenMode::ReadWrite)?;
            // The file may have been copied while the store was closed, which can lose reserved space.
            file.claim(0, found.len)?;
            let (generation, len, filled) = (found.generation, found.len, SEGMENT_DATA_OFFSET);
            prepared.push_back(Prepared { generation, file, len, filled });
        }
        let active = prepared.pop_front().map(|active| Place::at_front(&active, segment_size));
        let place = active.map(|place| Place { offset: clean.offset, ..place });
        let place = place.filter(|place| place.offset <= place.len);
        Ok(place.map(|place| Reopened { manifest, place, prepared }))
    }

    pub(super) fn resume<S>(&self, state: S, end: &ScanEnd, reopened: Reopened) -> ShardLog<S> {
        let Reopened { manifest, place, prepared } = reopened;
        let maintenance =
            self.maintenance(manifest, ManifestState { clean: None, ..self.state().clone() });
        let log = self.assemble(state, end, maintenance, (place, self.config.step_min()));
        prepared.into_iter().for_each(|segment| log.add_prepared(segment));
        tracing::debug!(shard = self.ident.shard, last = end.last_sequence, "log resumed");
        log
    }
}
