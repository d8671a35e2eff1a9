//! One step of the sweeper, as an evaluation. The commit validates that no head names the id, as for any command.

use super::View;
use crate::error::CommandError;
use crate::keyspace::build::RECORD_REST;
use crate::keyspace::owners::{Owner, owner_key, part_key};
use crate::keyspace::sweeper::bookmark;
use crate::keyspace::tables::Slot;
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
    pub const fn encode(self) -> u32 {
        match self {
            Self::From(at) => at,
            Self::Alive => u32::MAX - 1,
            Self::Gone => u32::MAX,
        }
    }

    /// Reverses [`Sweep::encode`].
    pub const fn decode(number: u32) -> Self {
        match u32::MAX - number {
            0 => Self::Gone,
            1 => Self::Alive,
            _ => Self::From(number),
        }
    }
}

impl View<'_> {
    /// Returns the extent of an id whose parts may be deleted, or else the end of its sweep.
    fn orphaned(&mut self, id: u64) -> Result<Result<Extent, Sweep>, Error> {
        let row = self.stored_in(Slot::META, &owner_key(id))?;
        let Some(Owner { extent, slot, key }) = row.as_deref().and_then(Owner::decode) else {
            return Ok(Err(Sweep::Gone));
        };
        // A build that ends after this look changes the owner row.
        let is_building = self.keyspace.owners.is_building(id);
        let is_alive =
            is_building || self.stored_in(slot, key)?.is_some_and(|it| Value::id_of(&it) == id);
        Ok(if is_alive { Err(Sweep::Alive) } else { Ok(extent) })
    }

    /// Writes the sweeper's bookmark, or deletes it if `row` is empty.
    pub fn put_bookmark(&mut self, row: &[u8]) -> Result<(), CommandError> {
        self.stage(Slot::META, bookmark::KEY, (!row.is_empty()).then(|| (row, WriteOptions::new())))
    }

    /// Deletes some parts of the ids that no head names, and then their owner rows. Advances the states.
    pub fn sweep(&mut self, sweeps: &mut [(u64, Sweep)]) -> Result<(), CommandError> {
        let Some(parts) = self.keyspace.find(Slot::PARTS)? else { return Ok(()) };
        let mut deletes = DELETES_MAX.min(self.keyspace.transaction_max() / (4 * RECORD_REST));
        let mut looks = LOOKS_MAX;
        for (id, sweep) in sweeps {
            let Sweep::From(mut at) = *sweep else { continue };
            let extent = match self.orphaned(*id) {
                Ok(Ok(extent)) => extent,
                Ok(Err(end)) => {
                    *sweep = end;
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
