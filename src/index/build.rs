//! Builds and removes indexes while the map is in use.
//!
//! A build first creates the guard, and then adds the index to the list. From that commit on, each write maintains the
//! index. The build then adds the entries of the older rows, in steps that commit together with their cursor. It ends at
//! the row that was the last one after that commit, so writers that append cannot keep it running.

use super::entries::Indexes;
use super::stored::{self, LIST, State, Stored};
use super::table::{IndexedTable, Known, is_too_long};
use crate::backing::{Backing, Failure, GuardKind, Outcome, Rest, SOON, after, read_some, step};
use crate::options::WriteOptions;
use slotcask_format::mutants;
use slotcask_shard::Error;
use slotcask_typed::{ReadRows, Transaction, span_of_prefix};
use std::collections::BTreeSet;
use std::ops::Bound::Included;
use std::sync::Arc;

/// Number of rows and entries that each call of `build_indexes` compares.
const SAMPLE: usize = 64;
/// Number of runs of a change whose guard keeps being dropped.
const TRIES: usize = 4;

impl<R: Backing> IndexedTable<R> {
    pub(super) fn build(&self) -> Outcome<(), R> {
        self.declare()?;
        let known = self.current()?;
        for index in known.list.iter().filter(|index| index.state == State::Building) {
            let filled = self.fill(index);
            let is_duplicate = filled.as_ref().is_err_and(R::Error::is_duplicate);
            // Otherwise no handle with only one of the two versions could correct the rows.
            if is_duplicate
                && known.list.iter().any(|it| it.name == index.name && self.is_outdated(it))
            {
                self.set_state(index, State::Retired)?;
            }
            filled?;
        }
        self.declare()?;
        self.verify(Some(SAMPLE))?;
        self.beside_drops(|| self.remove_leftovers())
    }

    /// Makes the list what this handle declares, and removes the entries of the indexes that this retires.
    fn declare(&self) -> Outcome<(), R> {
        self.beside_drops(|| {
            while let known = self.current()?
                && self.with_declared(&known.list)? != known.list
            {
                known.closed_guard().map_or(Ok(()), R::drop_guard)?;
                self.rows().add_guard(GuardKind::Indexes, None)?;
                self.change_list(|list| self.with_declared(list).map(|new| *list = new))?;
            }
            self.sweep()
        })
    }

    /// Returns whether this handle declares only later versions of a stored index.
    pub(super) fn is_outdated(&self, index: &Stored) -> bool {
        index.state != State::Retired
            && self.0.declared.position(&index.name, index.version).is_none()
            && self.has_later_version(&index.name, index.version)
    }

    fn set_state(&self, index: &Stored, state: State) -> Outcome<(), R> {
        self.change_list(|list| {
            list.iter_mut().filter(|it| *it == index).for_each(|it| it.state = state);
            Ok(())
        })
    }

    /// Removes the indexes that `which` selects, and returns their names.
    pub(super) fn drop_indexes(&self, which: impl Fn(&Stored) -> bool) -> Outcome<Vec<String>, R> {
        let mut names = BTreeSet::new();
        self.beside_drops(|| {
            self.change_list(|list| {
                names.clear();
                for index in list.iter_mut().filter(|it| it.state != State::Retired && which(it)) {
                    index.state = State::Retired;
                    names.insert(index.name.clone());
                }
                // The entries go with the guard.
                if list.iter().all(|it| it.state == State::Retired) {
                    list.clear();
                }
                Ok(())
            })
        })?;
        self.beside_drops(|| {
            self.sweep()?;
            self.current()?.closed_guard().map_or(Ok(()), R::drop_guard)
        })?;
        Ok(Vec::from_iter(names))
    }

    /// Runs `f`, and again if another caller has dropped the guard under it.
    fn beside_drops(&self, mut f: impl FnMut() -> Outcome<(), R>) -> Outcome<(), R> {
        for _ in 1..TRIES {
            match f().as_ref().map_err(|error| (error, error.of_store())) {
                Err((_, Some(Error::TableDropped { .. } | Error::SnapshotOver { .. }))) => {}
                result => return result.copied().map_err(|(error, _)| error.clone()),
            }
            // A dropped guard keeps its name until the drop is durable, so wait for the end of that.
            self.rows().placed().into_iter().for_each(|it| drop(it.store().catalogue.lock()));
        }
        f()
    }

    pub(super) fn current(&self) -> Outcome<Arc<Known<R>>, R> {
        self.known_at(&self.rows().snapshot()?)
    }

    /// Returns the list as this handle declares it.
    fn with_declared(&self, list: &[Stored]) -> Result<Vec<Stored>, Error> {
        let has_successor = |old: &Stored| {
            list.iter().any(|it| {
                it.state == State::Built && it.name == old.name && it.version > old.version
            })
        };
        let (declared, mut list) = (&self.0.declared.indexes, list.to_vec());
        for index in list.iter_mut().filter(|index| index.state != State::Retired) {
            if !self.is_outdated(index) {
                self.declaration_of(index)?;
            } else if !index.is_unique || index.state != State::Built || has_successor(index) {
                // A unique index stays until its successor can refuse all duplicates.
                index.state = State::Retired;
            }
        }
        // An earlier version is declared only so that this handle can write until a later one has replaced it.
        for index in declared {
            let covers = |it: &Stored| {
                it.state != State::Retired && it.name == index.name && it.version >= index.version
            };
            if list.iter().any(covers) || self.has_later_version(index.name, index.version) {
                continue;
            }
            let Some(number) = (1..u8::MAX).find(|n| list.iter().all(|it| it.number != *n)) else {
                let reason = "the map has 254, counting those that are being removed".to_owned();
                return Err(Error::Options { option: "indexes", reason });
            };
            list.push(Stored {
                number,
                token: self.rows().random(),
                state: State::Building,
                name: index.name.to_owned(),
                version: index.version,
                is_unique: index.is_unique,
                key_type: index.key_type.clone(),
            });
        }
        Ok(list)
    }

    pub(super) fn has_later_version(&self, name: &str, version: u32) -> bool {
        self.0.declared.indexes.iter().any(|it| it.name == name && it.version > version)
    }

    /// Changes the list in a transaction. No-op for a map without a guard, or whose guard waits for its drop.
    fn change_list(
        &self,
        mut f: impl FnMut(&mut Vec<Stored>) -> Result<(), Error>,
    ) -> Outcome<(), R> {
        self.rows().transact(&WriteOptions::new(), |transaction| {
            transaction.with_reads(|backend, reads| {
                let known = self.known_in((backend, reads))?;
                let (Some(guard), mut list) = (&known.guard, known.list.clone()) else {
                    return Ok(());
                };
                f(&mut list)?;
                // A builder may have died before it wrote its first list. An empty list then closes its guard, which
                // bars only handles without indexes. Other handles leave it to the builder, who may be alive.
                let closes = known.bytes.is_none() && self.0.declared.indexes.is_empty();
                if list == known.list && !closes || known.closed_guard().is_some() {
                    return Ok(());
                }
                guard.pass_as_guard(backend)?;
                let is_building = |old: &Stored| list.contains(old) && old.state == State::Building;
                for index in
                    known.list.iter().filter(|it| it.state == State::Building && !is_building(it))
                {
                    guard.stage_passing(backend, &index.cursor_key(), None, None)?;
                }
                guard.stage_passing(backend, LIST, Some(&stored::encode(&list)), None)
            })
        })
    }

    /// Returns the guard, with a pass for it, if the list still has this index in this state.
    pub(super) fn guard_of(
        &self,
        transaction: &Transaction<R::Backend>,
        index: &Stored,
    ) -> Outcome<Option<R>, R> {
        transaction.with_reads(|backend, reads| {
            let known = self.known_in((backend, reads))?;
            let guard = known.guard.clone().filter(|_| known.list.contains(index));
            guard.iter().try_for_each(|guard| guard.pass_as_guard(backend))?;
            Ok(guard)
        })
    }

    /// Adds the entries of all rows, and marks the index as built.
    fn fill(&self, index: &Stored) -> Outcome<(), R> {
        let rows = self.rows();
        let indexes = Indexes::one(index, self.declaration_of(index)?);
        let last = rows.scan_keys(Some((after(None), after(None))), true)?.next().transpose()?;
        if let Some((last, _)) = last {
            while step(rows, &SOON, |it, limit| {
                self.fill_some(it, (index, &indexes), &last, limit)
            })? {}
        }
        self.set_state(index, State::Built)
    }

    /// Adds the entries of the rows after the cursor, up to `last`. Returns whether more may follow.
    fn fill_some(
        &self,
        transaction: &Transaction<R::Backend>,
        (index, indexes): (&Stored, &Indexes),
        last: &[u8],
        limit: usize,
    ) -> Outcome<bool, R> {
        let Some(guard) = self.guard_of(transaction, index)? else { return Ok(false) };
        let rows = self.rows();
        let cursor = transaction.get_row(&guard, &index.cursor_key())?;
        let (found, rest) =
            read_some(transaction, rows, &(after(cursor), Included(last.to_vec())), limit)?;
        transaction.with_reads(|backend, reads| {
            for (row, _) in &found {
                let Some((value, life)) = rows.living((backend, reads), row)? else { continue };
                let life =
                    if mutants::active("entry_outlives_row") { WriteOptions::new() } else { life };
                let entries =
                    indexes.entries(&self.0.declared, row, &value).map_err(|mut error| {
                        error.reason += &format!(" (row {})", (self.0.declared.show_row)(row));
                        ReadRows::malformed(rows, error)
                    })?;
                let staged = entries.iter().try_for_each(|entry| {
                    self.check_free((backend, reads), (&guard, indexes), entry, row)?;
                    guard.stage_passing(backend, entry.0, Some(row), Some(&life))
                });
                if staged.as_ref().is_err_and(is_too_long) {
                    let row = (self.0.declared.show_row)(row);
                    tracing::warn!(?index.name, ?row, "an index key is too long; correct or remove the row, and build again");
                }
                staged?;
            }
            let Rest::After(cursor) = &rest else { return Ok(false) };
            guard.stage_passing(backend, &index.cursor_key(), Some(cursor), None).map(|()| true)
        })
    }

    /// Removes the entries of the retired indexes, and then takes these off the list.
    fn sweep(&self) -> Outcome<(), R> {
        for index in self.current()?.list.iter().filter(|index| index.state == State::Retired) {
            let mut span = span_of_prefix(vec![index.number]);
            while let Rest::After(key) = step(self.rows(), &SOON, |transaction, limit| {
                let Some(guard) = self.guard_of(transaction, index)? else { return Ok(Rest::None) };
                let (entries, rest) = read_some(transaction, &guard, &span, limit)?;
                transaction.with_backend(|backend| {
                    entries
                        .iter()
                        .try_for_each(|(key, _)| guard.stage_passing(backend, key, None, None))
                })?;
                Ok(rest)
            })? {
                span.0 = after(Some(key));
            }
            self.change_list(|list| {
                list.retain(|it| it != index);
                Ok(())
            })?;
        }
        Ok(())
    }
}
