//! Notices copies that the current call would not write: the function, the old map or the new one has changed since.

use super::Running;
use super::read::{self, Row};
use super::run::{Convert, Run};
use crate::backing::{Backing, Outcome};
use slotcask_typed::BackendTable;

/// A resumed run converts this number of rows again.
pub(super) const SAMPLE_LEN: usize = 32;

/// Converts the first `count` rows of `old`, up to the position `end`.
pub(super) fn sample<S: Backing>(
    old: &S,
    near: Option<&Running<S>>,
    (count, end): (usize, &[u8]),
    convert: Convert<'_, S>,
) -> Outcome<Vec<Row>, S> {
    let (mut copies, mut position) = (Vec::new(), None);
    for _ in 0..count {
        let part = read::part(old, near, position, 1)?;
        position = part.position;
        // The bytes of positions sort as the rows are read.
        let is_copied = position.as_deref().is_some_and(|it| it <= end);
        let Some(row) = part.rows.first().filter(|_| is_copied) else { break };
        copies.extend(convert(row)?);
    }
    Ok(copies)
}

impl<R, S, T, W> Run<'_, R, S, T, W>
where
    R: Backing,
    S: Backing<Backend = R::Backend, Error = R::Error>,
    T: Backing<Backend = R::Backend, Error = R::Error>,
    W: BackendTable<R::Backend>,
{
    /// Returns whether the new map has the first of the copies before a position, as the function makes them now.
    pub(super) fn has_copies(
        &self,
        transaction: &Running<R>,
        (limit, end): (usize, &[u8]),
        convert: Convert<'_, R>,
    ) -> Outcome<bool, R> {
        let (near, rows) =
            (self.is_near(self.old).then_some(transaction), (limit.min(SAMPLE_LEN), end));
        // Keys or values that vary between two conversions prove nothing.
        let (first, second) =
            (sample(self.old, near, rows, convert)?, sample(self.old, near, rows, convert)?);
        let varies = first.iter().zip(&second).any(|(one, other)| one.value != other.value);
        for (row, _) in first.iter().zip(&second).filter(|(one, other)| one.key == other.key) {
            let found = self.copy_of(transaction, &row.key)?;
            if !found.map_or_else(|| self.is_cache(), |value| varies || value == row.value) {
                let name = self.new.name();
                let what = format!(
                    "has copied rows that {name:?} lacks, or that its function now converts otherwise"
                );
                return self.doubt(transaction, &what, &format!("clear {name:?}")).map(|()| false);
            }
        }
        Ok(true)
    }
}
