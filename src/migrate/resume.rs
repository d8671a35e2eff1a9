//! Notices copies that the current call would not write: the function, the old map or the new one has changed since.
//!
//! A resumed run converts the copied rows again, and compares them. It cannot look for the copy of a row that the
//! function now leaves out, so it compares the number of such rows.

use super::Running;
use super::read::{self, Row};
use super::run::{Convert, Cursor, Run};
use crate::backing::{Backing, Outcome, SOON, step};
use slotcask_typed::BackendTable;

/// A walk over the rows before a cursor.
#[derive(Clone)]
pub(super) struct Comparison {
    position: Option<Vec<u8>>,
    end: Vec<u8>,
    /// Number of further rows that the function may leave out.
    left_out: u64,
}

/// The result of a step of a [`Comparison`].
pub(super) enum Compared {
    Alike,
    Different,
    SoFar(Comparison),
}

impl Comparison {
    pub(super) const fn new(end: Vec<u8>, left_out: u64) -> Self {
        Self { position: None, end, left_out }
    }

    /// Compares up to `limit` rows. `is_copied` returns `None` for a row that is left out.
    pub(super) fn step<S: Backing>(
        mut self,
        (old, near): (&S, Option<&Running<S>>),
        limit: usize,
        mut is_copied: impl FnMut(&Row) -> Outcome<Option<bool>, S>,
    ) -> Outcome<Compared, S> {
        let part = read::part_until(old, near, (self.position, Some(&self.end)), limit)?;
        for row in &part.rows {
            match is_copied(row)? {
                Some(true) => {}
                None if self.left_out > 0 => self.left_out -= 1,
                _ => return Ok(Compared::Different),
            }
        }
        self.position = part.position;
        Ok(if part.is_last { Compared::Alike } else { Compared::SoFar(self) })
    }
}

impl<R, S, T, W> Run<'_, R, S, T, W>
where
    R: Backing,
    S: Backing<Backend = R::Backend, Error = R::Error>,
    T: Backing<Backend = R::Backend, Error = R::Error>,
    W: BackendTable<R::Backend>,
{
    /// Compares the copies of earlier calls. If they differ, reports that, and makes the run start over.
    pub(super) fn compare_copies(&self, convert: Convert<'_, R>) -> Outcome<(), R> {
        let mut last = None;
        while let Compared::SoFar(next) = step(&self.guard, &SOON, |transaction, limit| {
            // Once another caller has completed the migration, the program may change the new map.
            if self.is_complete(transaction)? {
                return Ok(Compared::Alike);
            }
            let comparison = match last.clone() {
                Some(comparison) => comparison,
                None => match self.cursor(transaction, None, true)? {
                    Cursor { position: Some(end), left_out, .. } => Comparison::new(end, left_out),
                    _ => return Ok(Compared::Alike),
                },
            };
            let old = (self.old, self.is_near(self.old).then_some(transaction));
            let compared =
                comparison.step(old, limit, |row| self.is_copied(transaction, row, convert))?;
            if matches!(compared, Compared::Different) {
                let name = self.new.name();
                let what = format!(
                    "has copied rows that {name:?} lacks, or that its function now converts otherwise"
                );
                self.doubt(transaction, &what, &format!("clear {name:?}"))?;
                self.save(transaction, &Cursor::default())?;
            }
            Ok(compared)
        })? {
            last = Some(next);
        }
        Ok(())
    }

    /// Returns whether the new map has a row as the function converts it now; `None` if the function leaves it out.
    fn is_copied(
        &self,
        transaction: &Running<R>,
        row: &Row,
        convert: Convert<'_, R>,
    ) -> Outcome<Option<bool>, R> {
        let Some(copy) = convert(row)? else { return Ok(None) };
        let found = self.copy_of(transaction, &copy.key)?;
        // Outside the transaction, the row may have expired between the two reads.
        let may_expire =
            row.life.vanish.is_some() && !(self.is_near(self.old) && self.is_near(self.new));
        let is_alike = match &found {
            Some(value) => *value == copy.value,
            None => self.is_cache() || may_expire && !self.old.has(&row.key)?,
        };
        // Keys or values that vary between two conversions prove nothing.
        let varies =
            |again: Row| again.key != copy.key || found.is_some() && again.value != copy.value;
        Ok(Some(is_alike || convert(row)?.is_some_and(varies)))
    }
}
