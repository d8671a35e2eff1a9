//! Finds the past changes of watched keys, so that their watchers need not read the changes of all other keys.
//!
//! A stream reads all changes instead if its own exceed `CHANGES_MAX`, or both `CHANGES_MIN` and a quarter of the
//! revisions since its start.

use crate::error::Result;
use crate::rows::{Position, State};
use crate::span::Span;
use crate::view::View;
use crate::watch::history::{Gathered, Revision};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Numbers of changes that a plan may always have, and that it never exceeds.
const CHANGES_MIN: usize = 1000;
const CHANGES_MAX: usize = 1 << 16;
/// Number of keys that a search may look at for each change that it may find. Keys are in memory.
const KEYS_PER_CHANGE: usize = 64;

/// The positions of all changes of some keys, from one revision to another.
#[derive(Debug)]
pub struct Plan {
    positions: Vec<Position>,
    upto: i64,
}

impl Plan {
    /// The last revision that the plan covers.
    #[must_use]
    pub const fn upto(&self) -> i64 {
        self.upto
    }
}

impl View<'_> {
    /// Finds the changes of the keys in `spans`, from the revision `from` to the current one. Returns `None` if they are
    /// so many that [`View::history`] is about as cheap. Check the result with [`View::verify`].
    ///
    /// # Errors
    /// Errors of the tables.
    pub fn plan<'s>(
        &self,
        spans: impl Iterator<Item = &'s Span>,
        from: i64,
    ) -> Result<Option<Plan>> {
        let (from, upto) = (from.max(1), self.revision());
        self.reads(from);
        let quarter = usize::try_from((upto - from) / 4).unwrap_or(0);
        let changes_max = quarter.clamp(CHANGES_MIN, CHANGES_MAX);
        // `reached` has changes whose predecessors are unknown, unless they are in `found`.
        let (mut found, mut reached) = (BTreeSet::new(), Vec::new());
        let (mut keys_left, mut fits) = (changes_max * KEYS_PER_CHANGE, true);
        for span in spans {
            self.each_latest(span, &mut |key, entry| {
                if entry.position.revision >= from {
                    reached.push(entry.position);
                    self.each_link(key, from, &mut |position, replaced| {
                        reached.extend(found.insert(position).then_some(replaced.position));
                        found.len() <= changes_max
                    })?;
                }
                keys_left -= 1;
                fits =
                    keys_left > 0 && found.len() <= changes_max && reached.len() <= 2 * changes_max;
                Ok(fits)
            })?;
            if !fits {
                return Ok(None);
            }
        }
        while !reached.is_empty() {
            reached.retain(|position| position.revision >= from && found.insert(*position));
            if found.len() > changes_max {
                return Ok(None);
            }
            let unread = reached.drain(..).map(|position| (position, 0)).collect();
            self.each_record(unread, &mut |_, _, record| {
                reached.push(record.previous);
                Ok(())
            })?;
        }
        let positions = found.into_iter().take_while(|it| it.revision <= upto).collect();
        Ok(Some(Plan { positions, upto }))
    }

    /// As [`View::history`], with only the changes of `plan`. The last revision may have no changes; it tells how far
    /// the result reaches.
    ///
    /// # Errors
    /// Errors of the tables.
    pub fn planned(&self, plan: &Plan, from: i64, size_max: usize) -> Result<Vec<Arc<Revision>>> {
        self.reads(from.max(0));
        let mut rest = &plan.positions[plan.positions.partition_point(|it| it.revision < from)..];
        let mut gathered = Gathered::default();
        while !rest.is_empty() {
            let last = gathered.last().filter(|_| gathered.size >= size_max);
            let count = rest.partition_point(|it| last.is_none_or(|last| it.revision == last));
            if count == 0 {
                return Ok(gathered.finish());
            }
            for record in self.records(rest[..count].iter().copied(), size_max)? {
                gathered.add(rest[0].revision, record);
                rest = &rest[1..];
            }
        }
        gathered.reach(plan.upto);
        Ok(gathered.finish())
    }

    /// Returns the first revision at or after `from` that changed a key of `spans`, or the next revision if there is
    /// none. Returns `from` if these keys have too many changes for a [`Plan`].
    ///
    /// # Errors
    /// Errors of the tables.
    pub fn next_change<'s>(&self, spans: impl Iterator<Item = &'s Span>, from: i64) -> Result<i64> {
        let Some(plan) = self.plan(spans, from)? else { return Ok(from) };
        let next = plan.positions.first().map_or(plan.upto + 1, |first| first.revision);
        // A compaction beyond `from` may have removed the last trace of a deleted key.
        Ok(if State::read(self.base)?.removable > from { from } else { next })
    }
}
