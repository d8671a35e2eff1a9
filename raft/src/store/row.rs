//! The state row, which records the last applied entry. Each entry updates it in the same batch as its other writes.

use crate::error::{Error, Result};
use crate::ids::LogId;
use crate::machine::Applied;
use bytes::Bytes;
use slotcask::driven::RowWrite;
use slotcask::{Batch, CaskOptions, CaskTable, Store};
use slotcask_format::Reason;
use slotcask_format::bytes::{Reader, Writer};

/// Table of the state row. The table also has an empty row for each entry that had no effect, keyed by the entry's
/// index.
pub(crate) const TABLE: &str = "raft-state";
pub(crate) const KEY: &[u8] = b"applied";

/// Returns whether the store has a state row, as the backup of a member does.
#[cfg(feature = "cluster")]
pub(crate) fn has_entries(store: &Store) -> bool {
    store.open_cask(TABLE).is_ok()
}

/// Removes the state row, so that the store belongs to no group.
#[cfg(feature = "cluster")]
pub(crate) fn forget_entries(store: &Store) -> Result<()> {
    store.drop_table(TABLE).map_err(Error::machine)
}

/// The state row, with `N` numbers whose meaning the machine defines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Row<const N: usize> {
    pub applied: Applied,
    pub numbers: [u64; N],
}

/// The table of the state row; `None` in a read-only store.
#[derive(Debug)]
pub(crate) struct RowTable(Option<CaskTable>);

impl RowTable {
    /// Opens the table and reads the row. Creates the table in a `writable` store.
    pub(crate) fn open<const N: usize>(store: &Store, writable: bool) -> Result<(Self, Row<N>)> {
        let table = match store.open_cask(TABLE) {
            Err(slotcask::Error::NoSuchTable { .. }) if writable => {
                Some(store.create_cask(TABLE, &CaskOptions::new()).map_err(Error::machine)?)
            }
            Err(slotcask::Error::NoSuchTable { .. }) => None,
            opened => Some(opened.map_err(Error::machine)?),
        };
        let found = match &table {
            Some(table) => table.get(KEY).map_err(Error::machine)?,
            None => None,
        };
        let row = match found {
            Some(row) => Row::decode(&row)
                .map_err(|reason| Error::machine(format!("the row of the last entry: {reason}")))?,
            None => Row { applied: Applied::default(), numbers: [0; N] },
        };
        Ok((Self(table), row))
    }

    /// Adds the row to a batch.
    pub(crate) fn put<const N: usize>(&self, batch: &mut Batch, row: &Row<N>) -> Result<()> {
        let table = self.0.as_ref().expect("a store that is written to has the table");
        batch.put(table, KEY, row.encode()).map(drop).map_err(Error::machine)
    }

    /// The put of the state row, or of the mark of an entry without effect.
    pub(crate) fn write<'a>(&self, key: &'a [u8], value: &'a [u8]) -> RowWrite<'a> {
        let table = self.0.clone().expect("a store that is written to has the table");
        RowWrite { table, key, value: Some((value, None)) }
    }

    /// Returns whether an applied entry had no effect.
    pub(crate) fn is_void(&self, index: u64) -> Result<bool> {
        Ok(self.0.as_ref().map_or(Ok(false), |table| table.contains(index.to_le_bytes()))?)
    }
}

impl<const N: usize> Row<N> {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        let Applied { last, members } = &self.applied;
        out.u8(u8::from(last.is_some()) | u8::from(members.is_some()) << 1);
        for number in self.numbers {
            out.u64(number);
        }
        for id in [*last, members.as_ref().map(|(id, _)| *id)].map(Option::unwrap_or_default) {
            out.u64(id.term).u64(id.index);
        }
        out.bytes(members.as_ref().map_or(&[], |(_, members)| members));
        out.finish()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Reason> {
        let mut reader = Reader::new(bytes);
        let (there, mut numbers) = (reader.u8()?, [0; N]);
        for number in &mut numbers {
            *number = reader.u64()?;
        }
        let mut id = || Ok::<_, Reason>(LogId::new(reader.u64()?, reader.u64()?));
        let (last, at) = (id()?, id()?);
        let members = Bytes::copy_from_slice(reader.bytes()?);
        reader.finish()?;
        let applied = Applied {
            last: (there & 1 != 0).then_some(last),
            members: (there & 2 != 0).then_some((at, members)),
        };
        Ok(Self { applied, numbers })
    }
}
