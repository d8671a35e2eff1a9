//! The indexes of a map as any handle sees them. A plain handle is one that declares none.

use super::declared::Declarations;
use super::stored::State;
use super::table::IndexedTable;
use crate::backing::{Backing, Failure, Outcome};
use crate::either::MapTable;
use crate::large::LargeTable;
use slotcask_shard::{Error, Result};
use slotcask_typed::IndexRows;
use std::collections::BTreeSet;

/// Returns a handle of the table that declares no index.
pub fn without_indexes<R: Backing>(rows: &R) -> IndexedTable<R> {
    IndexedTable::new(rows.clone(), Declarations::none())
}

impl<R: Backing> IndexRows for IndexedTable<R> {
    fn index_names(&self) -> Outcome<Vec<String>, R> {
        let known = self.current()?;
        let used = known.list.iter().filter(|index| index.state != State::Retired);
        Ok(Vec::from_iter(used.map(|index| index.name.clone()).collect::<BTreeSet<_>>()))
    }

    fn drop_undeclared_indexes(&self) -> Outcome<Vec<String>, R> {
        // An earlier version stays, because a unique one refuses duplicates until the build has replaced it.
        let is_undeclared =
            |index: &_| !self.is_outdated(index) && self.declaration_of(index).is_err();
        let known = self.current()?;
        let mut used = known.list.iter().filter(|index| index.state != State::Retired).peekable();
        // The usual call writes nothing.
        if known.guard.is_none() || used.peek().is_some() && !used.any(is_undeclared) {
            return Ok(Vec::new());
        }
        // Only writers need to declare all indexes.
        let only_reads =
            |it: &Error| matches!(it, Error::NotLeader { .. } | Error::ReadOnly { .. });
        match self.drop_indexes(is_undeclared) {
            Err(error) if error.of_store().is_some_and(only_reads) => Ok(Vec::new()),
            dropped => dropped,
        }
    }
}

macro_rules! plain {
    ($table:ty) => {
        impl IndexRows for $table {
            fn index_names(&self) -> Result<Vec<String>> {
                without_indexes(self).index_names()
            }

            fn drop_undeclared_indexes(&self) -> Result<Vec<String>> {
                without_indexes(self).drop_undeclared_indexes()
            }
        }
    };
}

plain!(MapTable);
plain!(LargeTable);
