//! One step of the sweeper, as an evaluation. The commit validates the owner row, and that a missing key is still missing.

use super::View;
use crate::error::CommandError;
use crate::keyspace::build::RECORD_REST;
use crate::keyspace::locks::Name;
use crate::keyspace::owners::{Owner, owner_key, part_key};
use crate::keyspace::tables::{BOOKMARK_KEY, Slot};
use crate::types::value::Value;
use slotcask::{Error, WriteOptions};
use slotcask_collections::Extent;
use slotcask_format::mutants;

/// Maximum number of deletes in a step.
const DELETES_MAX: usize = 2048;

/// Maximum number of parts whose existence a step checks.
const LOOKS_MAX: usize = 64 << 10;

/// The state of an id's sweep.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sweep {
    /// The parts before this index in the id's extent are deleted.
    From(u32),
    /// A head names the id, or a build is writing it.
    Alive,
    /// The id has no owner row, or that row or the head is damaged.
    Gone,
}

impl Sweep {
    /// The state as a number, for requests to the leader.
    pub const fn number(self) -> u32 {
        match self {
            Self::From(at) => at,
            Self::Alive => u32::MAX - 1,
            Self::Gone => u32::MAX,
        }
    }

    /// Reverses [`Sweep::number`].
    pub const fn of_number(number: u32) -> Self {
        match u32::MAX - number {
            0 => Self::Gone,
            1 => Self::Alive,
            _ => Self::From(number),
        }
    }
}

impl View<'_> {
    /// Returns the extent of an id whose parts may be deleted, or else the next state of its sweep, which has reached `at`.
    fn orphaned(&mut self, id: u64, at: u32) -> Result<Result<Extent, Sweep>, Error> {
        let row = self.stored_in(Slot::META, &owner_key(id))?;
        let Some(Owner { extent, slot, key }) = row.as_deref().and_then(Owner::decode) else {
            return Ok(Err(Sweep::Gone));
        };
        // A build that ends after this look changes the owner row.
        if self.keyspace.owners.is_building(id) {
            return Ok(Err(Sweep::Alive));
        }
        if !self.may_sweep(key)? {
            return Ok(Err(Sweep::From(0)));
        }
        // A cluster's leader has neither conflicts nor locks, and must see its pending writes.
        if !self.evaluation.is_exclusive {
            if self.is_replaced(id, (slot, key), row.as_deref())? {
                return Ok(Ok(extent));
            }
            if self.keyspace.locks.is_taken(Name::of(key)) {
                return Ok(Err(Sweep::From(at)));
            }
        }
        let is_alive = self.stored_in(slot, key)?.is_some_and(|it| Value::id_of(&it) == id);
        Ok(if is_alive { Err(Sweep::Alive) } else { Ok(extent) })
    }

    /// Returns whether the key in the owner row `row` has another value than the id, whose build must have ended. No head can
    /// name the id again then, so the commit need not validate the key, which may be busy. A missing key proves less: it may
    /// have expired under a lock.
    fn is_replaced(
        &self,
        id: u64,
        (slot, key): (Slot, &[u8]),
        row: Option<&[u8]>,
    ) -> Result<bool, Error> {
        let table = self.keyspace.find(slot)?.filter(|table| table.cask.size_on_disk(key) > 0);
        let Some(table) = table else { return Ok(false) };
        // Both rows must belong to one moment, because `RENAME` changes both.
        let snapshot = self.keyspace.store().snapshot()?;
        let owner = self.keyspace.existing(Slot::META)?.cask.at(&snapshot).get(owner_key(id))?;
        let head = table.cask.at(&snapshot).get(key)?;
        Ok(owner.as_deref() == row && head.is_some_and(|it| Value::id_of(&it) != id))
    }

    /// Writes the sweeper's bookmark, or deletes it if `row` is empty.
    pub fn put_bookmark(&mut self, row: &[u8]) -> Result<(), CommandError> {
        self.stage(Slot::META, BOOKMARK_KEY, (!row.is_empty()).then(|| (row, WriteOptions::new())))
    }

    /// Deletes some parts of the ids that no head names, and then their owner rows. Advances the states, except
    /// those of locked keys.
    pub fn sweep(&mut self, sweeps: &mut [(u64, Sweep)]) -> Result<(), CommandError> {
        let Some(parts) = self.keyspace.find(Slot::PARTS)? else { return Ok(()) };
        let mut deletes = DELETES_MAX.min(self.keyspace.transaction_max() / (4 * RECORD_REST));
        let mut looks = LOOKS_MAX;
        for (id, sweep) in sweeps {
            let Sweep::From(mut at) = *sweep else { continue };
            let extent = match self.orphaned(*id, at) {
                Ok(Ok(extent)) => extent,
                Ok(Err(next)) => {
                    *sweep = next;
                    continue;
                }
                // A damaged row must not stop the sweeps of other ids.
                Err(error) if error.is_corruption() => {
                    *sweep = Sweep::Gone;
                    continue;
                }
                Err(error) => return Err(error.into()),
            };
            while let Some(number) = extent.number(at as usize) {
                if deletes == 0 || looks == 0 {
                    if mutants::active("sweep_owner_first") {
                        self.stage(Slot::META, &owner_key(*id), None)?;
                    }
                    *sweep = Sweep::From(at);
                    return Ok(());
                }
                let key = part_key(*id, number);
                if parts.cask.size_on_disk(key) > 0 {
                    self.stage(Slot::PARTS, &key, None)?;
                    deletes -= 1;
                }
                (at, looks) = (at + 1, looks - 1);
            }
            self.stage(Slot::META, &owner_key(*id), None)?;
            (*sweep, deletes) = (Sweep::Gone, deletes.saturating_sub(1));
        }
        Ok(())
    }
}
