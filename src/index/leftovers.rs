//! Entries that a writer could not remove, because it could not decode the old value of their row.
//!
//! Finding them takes a pass over all entries. So the writer only marks the row, and the next build removes the entries
//! of all marked rows in one pass. Lookups skip them meanwhile.

use super::entries::{Indexes, SeenRows};
use super::stored::{MARKS, State, Stored, mark_of};
use super::table::IndexedTable;
use crate::backing::{Backing, Outcome, Rest, SOON, after, read_some, step};
use slotcask_typed::{ReadRows, span_of_prefix};
use std::collections::BTreeMap;

type Marks = BTreeMap<Vec<u8>, Vec<u8>>;

impl<R: Backing> IndexedTable<R> {
    /// Removes the entries that marked rows lack, and then the marks.
    pub(super) fn remove_leftovers(&self) -> Outcome<(), R> {
        let snapshot = self.rows().snapshot()?;
        let known = self.known_at(&snapshot)?;
        let Some(guard) = &known.guard else { return Ok(()) };
        let mut marks: Marks = guard
            .view(&snapshot)
            .scan(span_of_prefix(MARKS.to_vec()), false)?
            .collect::<Result<_, _>>()?;
        drop(snapshot);
        for index in known.list.iter().filter(|index| index.state != State::Retired) {
            self.remove_marked(index, &mut marks)?;
        }
        let mut marks = Vec::from_iter(marks);
        while !marks.is_empty() {
            let left = step(self.rows(), &SOON, |transaction, limit| {
                let left = marks.len().saturating_sub(limit);
                for (mark, token) in &marks[left..] {
                    // A new token means that the row has left further entries.
                    if transaction.get_row(guard, mark)?.as_ref() == Some(token) {
                        transaction.with_backend(|backend| {
                            guard.pass_as_guard(backend)?;
                            guard.stage_passing(backend, mark, None, None)
                        })?;
                    }
                }
                Ok(left)
            })?;
            marks.truncate(left);
        }
        Ok(())
    }

    /// Cleans one index. Removes from `marks` the rows that it must leave to a later build.
    fn remove_marked(&self, index: &Stored, marks: &mut Marks) -> Outcome<(), R> {
        let mut span = span_of_prefix(vec![index.number]);
        while !marks.is_empty() {
            let indexes = Indexes::one(index, self.declaration_of(index)?);
            let rest = step(self.rows(), &SOON, |transaction, limit| {
                let Some(guard) = self.guard_of(transaction, index)? else {
                    marks.clear();
                    return Ok(Rest::None);
                };
                let (entries, rest) = read_some(transaction, &guard, &span, limit)?;
                let mut seen = SeenRows::default();
                for (entry, row) in entries {
                    let mark = mark_of(&row);
                    if !marks.contains_key(&mark) {
                        continue;
                    }
                    // The error is `None` for a row that cannot be decoded.
                    let own = || match transaction.get_row(self.rows(), &row).map_err(Some)? {
                        Some(value) => {
                            indexes.entries(&self.0.declared, &row, &value).or(Err(None))
                        }
                        None => Ok(Default::default()),
                    };
                    match seen.has((&row, &entry), own) {
                        Ok(true) => {}
                        Err(None) => drop(marks.remove(&mark)),
                        Err(Some(error)) => return Err(error),
                        Ok(false) => transaction.with_backend(|backend| {
                            guard.stage_passing(backend, &entry, None, None)
                        })?,
                    }
                }
                Ok(rest)
            })?;
            let Rest::After(key) = rest else { break };
            span.0 = after(Some(key));
        }
        Ok(())
    }
}
