//! Drops and renames of tables.
//!
//! Records name a table by its id, but a program resumes a watch on whichever table has the name by then. The earlier table's
//! rows are gone, and no record of the new id says so. If the new table was created since the position, after any drop, its
//! creation is reported as a clear. If a rename has given it the name, the watch ends.

use crate::change::Filter;
use crate::event::{CancelReason, EventKind};
use crate::hub::Hub;
use crate::position::Place;
use crate::register::{ALL_TABLES, Ask};
use crate::source::Source;
use crate::watching::Unit;
use slotcask_format::mutants;

/// What a watcher has seen of drops and renames.
#[derive(Debug)]
pub(crate) struct Drops {
    /// For a watch from a position: the last sequence of each shard when it began. Otherwise empty.
    resumed_at: Vec<u64>,
    /// The shards on which its table has lost its name.
    ended_on: Vec<u8>,
}

impl Drops {
    pub(crate) fn new(ask: &Ask, source: &impl Source) -> Self {
        let resumes = ask.from.is_some() && !ask.from_oldest && ask.table != ALL_TABLES;
        let shards = (0..source.ident().routing.shard_count).filter(|_| resumes);
        Self { resumed_at: shards.map(|it| source.accepted(it)).collect(), ended_on: Vec::new() }
    }

    /// Returns whether a watch from `places` could miss a drop that this watcher has passed, but not reported yet.
    pub(crate) fn hides_removal(&self, filter: &Filter, places: &[Place]) -> bool {
        let mut shards = places.iter().zip(&self.resumed_at);
        !self.ended_on.is_empty() || filter.creation && shards.any(|(at, end)| at.sequence < *end)
    }
}

impl<S: Source> Hub<S> {
    /// Passes a watcher over the record in `unit`, which drops its table or moves those in `renamed`.
    pub(crate) fn pass_drop(&mut self, id: u32, unit: Unit<'_>, renamed: &[u32]) {
        let watching = self.watchers[id as usize].as_mut().filter(|it| it.is_live(unit.shard));
        let Some(watching) = watching else { return };
        let drops = &mut watching.drops;
        let is_past = drops.resumed_at.get(usize::from(unit.shard)) >= Some(&unit.first());
        watching.filter.creation |= is_past && watching.filter.deletes;
        let is_renamed = renamed.contains(&watching.table);
        let is_own = is_renamed || unit.changes[0].table == watching.table;
        // A replaced table is renamed first, and then dropped.
        if !is_own || drops.ended_on.contains(&unit.shard) {
            return;
        }
        drops.ended_on.push(unit.shard);
        let is_last = watching.only.is_some() || drops.ended_on.len() == self.live.len();
        // The position may lie after a past rename on the other shards.
        if is_last || is_past && is_renamed || mutants::active("watch_ends_at_first_drop") {
            self.end(id, EventKind::Canceled { reason: CancelReason::TableDropped });
        }
    }
}
