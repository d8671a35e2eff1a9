//! Compares the entries of indexes with their rows.

use super::entries::{Indexes, SeenRows};
use super::stored::{State, Stored, mark_of};
use super::table::IndexedTable;
use crate::backing::{Backing, Outcome};
use crate::options::WriteOptions;
use slotcask_shard::Error;
use slotcask_typed::{ReadRows, span_of_prefix};

/// In a store, a lease removes its rows and their entries one after another.
fn is_leased(life: Option<WriteOptions>) -> bool {
    life.is_some_and(|life| life.lease_id().is_some())
}

impl<R: Backing> IndexedTable<R> {
    /// Compares all rows and entries of each declared index, and returns the number of entries. With a `sample`, it only looks
    /// for the entries of that many rows, and passes over rows that cannot be decoded.
    pub(super) fn verify(&self, sample: Option<usize>) -> Outcome<u64, R> {
        let (snapshot, mut count) = (self.rows().snapshot()?, 0);
        let known = self.known_at(&snapshot)?;
        for declared in &self.0.declared.indexes {
            let stored = known.list.iter().find(|it| it.is(declared) && it.state == State::Built);
            match known.guard.as_ref().zip(stored) {
                Some((guard, index)) => count += self.compare(&snapshot, guard, index, sample)?,
                None if self.has_later_version(declared.name, declared.version) => {}
                None => {
                    let table = self.rows().name().to_owned();
                    return Err(Error::IndexBuilding { table, index: declared.name.into() }.into());
                }
            }
        }
        Ok(count)
    }

    fn compare(
        &self,
        snapshot: &R::Snapshot,
        guard: &R,
        index: &Stored,
        sample: Option<usize>,
    ) -> Outcome<u64, R> {
        let (rows, entries) = (self.rows().view(snapshot), guard.view(snapshot));
        let at = self.declaration_of(index)?;
        let indexes = Indexes::one(index, at);
        let entries_of = |row: &[u8], value: &[u8]| {
            let found = indexes.entries(&self.0.declared, row, value);
            found.map_err(|error| rows.malformed(error))
        };
        let differs = |row: &[u8], what: &str, entry: &[u8]| {
            let declared = &self.0.declared;
            let (row, key) = ((declared.show_row)(row), (declared.indexes[at].show)(&entry[1..]));
            Err(self.changed(&index.name, format!("row {row} {what} {key}")).into())
        };
        let mut count = 0;
        for pair in rows.scan_all(false)?.take(sample.unwrap_or(usize::MAX)) {
            let (row, value) = pair?;
            let life = self.rows().life_at(snapshot, &row)?;
            let own = entries_of(&row, &value);
            let own = if sample.is_some() { own.unwrap_or_default() } else { own? };
            for (entry, _) in own.iter() {
                if entries.get_with(entry, |owner| owner == row)? != Some(true) {
                    if !is_leased(life) {
                        return differs(&row, "has no entry for the key", entry);
                    }
                } else if guard.life_at(snapshot, entry)?.map(|it| it.vanish)
                    != life.map(|it| it.vanish)
                {
                    return differs(&row, "expires at another time than its entry for", entry);
                } else {
                    count += 1;
                }
            }
        }
        // The rows have found `count` distinct entries. Only if the index has more, the rows must be read again.
        let all = || entries.scan(span_of_prefix(vec![index.number]), false);
        if sample.is_some() || all()?.try_fold(0, |all, pair| pair.map(|_| all + 1))? == count {
            return Ok(count);
        }
        let mut seen = SeenRows::default();
        for pair in all()? {
            let (entry, row) = pair?;
            let own = || {
                let own = rows.get_with(&row, |value| entries_of(&row, value))?;
                own.unwrap_or_else(|| Ok(Default::default()))
            };
            if !seen.has((&row, &entry), own)?
                && !is_leased(guard.life_at(snapshot, &entry)?)
                && entries.get_with(&mark_of(&row), |_| ())?.is_none()
            {
                return differs(&row, "has an entry for a key that it lacks,", &entry);
            }
        }
        Ok(count)
    }
}
