//! Runs: puts or removals of one ordered cask table that change its pages as a group.
//!
//! A run logs the same records in the same flushes as single writes would. It leaves its changes to single writes while
//! the shard keeps previous versions for snapshots or watchers, because each version must be saved just before its row
//! changes.

use crate::apply::{Change, Row, ShardGuard, WriteBlocked};
use slotcask_cask::{KeyHash, Keydir, Location, Ordered};
use slotcask_format::mutants;
use slotcask_format::record::RecordKind;
use slotcask_ordered::{Direction, GROUP};

/// Fewer changes than this are faster one by one.
const RUN_MIN: usize = 4;

/// A change, and the hash of its key.
pub type Hashed<'a> = (KeyHash, &'a Change<'a>);

/// An ordered cask table that takes runs while the shard lock is held.
#[derive(Debug, Clone, Copy)]
pub struct Paged<'a> {
    table: u32,
    keydir: &'a Keydir,
    rows: Ordered<'a>,
}

impl ShardGuard<'_> {
    /// Returns the table of a row that was found under the same lock, if that table takes runs.
    #[inline]
    #[must_use]
    pub fn paged<'t>(&self, row: Row<'t>) -> Option<Paged<'t>> {
        let Row::Cask(table, keydir, _) = row else { return None };
        let is_alone = self.state_ref().past.is_none() || mutants::active("run_ignores_snapshots");
        keydir.ordered().filter(|_| is_alone).map(|rows| Paged { table, keydir, rows })
    }

    /// True if the open flush has room for all changes.
    fn has_room_for(&self, run: &[Hashed<'_>]) -> bool {
        self.has_unchecked_room(run.iter().map(|(_, change)| change.size).sum())
            && self.next_location(0).is_ok()
    }

    /// Applies up to [`GROUP`] puts. Returns false, and changes nothing, if the caller must write them one by one.
    #[inline]
    pub fn put_run(&mut self, table: Paged<'_>, run: &[Hashed<'_>]) -> bool {
        let is_fit = run.len() >= RUN_MIN && self.has_room_for(run);
        if is_fit {
            self.apply_puts(table, run, |_| 0);
        }
        is_fit
    }

    /// Applies those of up to [`GROUP`] removals for which `is_wanted` returns true. It receives the index of the
    /// removal, and the sequence of the value in the page. Returns false, and changes nothing, if the caller must write
    /// them one by one.
    #[inline]
    pub fn remove_run(
        &mut self,
        table: Paged<'_>,
        run: &[Hashed<'_>],
        is_wanted: impl FnMut(usize, Option<u64>) -> bool,
    ) -> bool {
        let is_fit = self.has_room_for(run);
        if is_fit {
            self.apply_removals(table, run, |_| 0, is_wanted);
        }
        is_fit
    }

    /// Removes the row at one end of a table, and returns the result of `read` for its key and value. If `read` fails,
    /// the row stays. Readers of the page wait while `read` runs. Returns `None` if the caller must search for the first live row, or read its value from the disk.
    ///
    /// # Errors
    /// The error of `read`.
    #[inline]
    pub fn pop_row<T>(
        &mut self,
        table: Paged<'_>,
        direction: Direction,
        read: impl FnOnce(&[u8], &[u8]) -> crate::Result<T>,
    ) -> Result<Option<T>, WriteBlocked> {
        let (shard, mut answer) = (self.shard, None);
        let old = table.rows.pop(direction, |hash, row| {
            let value = row.value?.bytes;
            let change = Change::remove(row.key, RecordKind::Delete);
            let is_live = row.expires_ms.is_none_or(|at| at > shard.timer.now_ms(&shard.env))
                || mutants::active("pop_takes_expired");
            if !is_live || !self.has_room_for(&[(hash, &change)]) {
                return None;
            }
            answer.insert(read(row.key, value)).as_ref().ok()?;
            Some(self.log_cask((table.table, table.keydir, hash), &change, 0))
        });
        old.into_iter().for_each(|old| self.state().usage.removed(old));
        Ok(answer.transpose()?)
    }

    /// Applies the changes of a batch from index `first` on as a run, as far as they form one. Returns their number.
    pub(super) fn apply_run(&mut self, planned: &[(Row<'_>, &Change<'_>)], first: usize) -> usize {
        let (row, change) = planned[first];
        let Some(table) = self.paged(row).filter(|_| planned.len() - first >= RUN_MIN) else {
            return 0;
        };
        let is_put = change.kind == RecordKind::Put;
        let alike = planned[first..].iter().map_while(|(row, next)| match row {
            Row::Cask(id, _, hash) if *id == table.table && next.kind == change.kind => {
                Some((*hash, *next))
            }
            _ => None,
        });
        let count = alike.clone().take(GROUP).count();
        if count < RUN_MIN {
            return 0;
        }
        let mut run = [(KeyHash { stripe: 0, stored: 0 }, change); GROUP];
        for (place, (hash, change)) in run.iter_mut().zip(alike) {
            table.keydir.prefetch_put(hash);
            *place = (hash, change);
        }
        let flags = |at: usize| Change::batch_flags(first + at, planned.len());
        match is_put {
            true => self.apply_puts(table, &run[..count], flags),
            false => self.apply_removals(table, &run[..count], flags, |_, _| true),
        }
        count
    }

    /// The caller has reserved room in the log. `flags` returns further flags for each record.
    #[inline]
    fn apply_puts(&mut self, table: Paged<'_>, run: &[Hashed<'_>], flags: impl Fn(usize) -> u8) {
        let (first, shard) = (self.next_sequence(), self.shard);
        let mut places: [Option<Location>; GROUP] = [None; GROUP];
        for (at, (hash, change)) in run.iter().enumerate() {
            places[at] = Some(self.log_cask((table.table, table.keydir, *hash), change, flags(at)));
        }
        let usage = &mut self.state().usage;
        table.rows.put_all(
            &shard.shelf.cache,
            (run.len(), |at| run[at].1.row(first + at as u64)),
            |at| (run[at].0, places[at].expect("the put was logged")),
            |old| usage.dead(old),
        );
        if table.keydir.is_over() {
            self.over = Some(table.table);
            self.state().due.note_over(table.table);
        }
    }

    /// Like [`ShardGuard::apply_puts`]; see [`ShardGuard::remove_run`] for `is_wanted`.
    #[inline]
    fn apply_removals(
        &mut self,
        table: Paged<'_>,
        run: &[Hashed<'_>],
        flags: impl Fn(usize) -> u8,
        mut is_wanted: impl FnMut(usize, Option<u64>) -> bool,
    ) {
        let mut dead: [Option<Location>; GROUP] = [None; GROUP];
        table.rows.remove_all(
            (run.len(), |at| (run[at].0, run[at].1.key)),
            |at, row| {
                let (hash, change) = run[at];
                let is_wanted = is_wanted(at, row.and_then(|row| Some(row.value?.sequence)));
                if is_wanted {
                    self.log_cask((table.table, table.keydir, hash), change, flags(at));
                }
                is_wanted
            },
            |at, old| dead[at] = Some(old),
        );
        dead.into_iter().flatten().for_each(|old| self.state().usage.removed(old));
    }
}
