//! The two passes over a shard: the first finds the newest record of each key, the second emits these records.

use super::frames::Finder;
use super::out::Out;
use super::{GONE, Newest, Salvage};
use slotcask_cask::KeyHash;
use slotcask_format::range_delete::{RangeDelete, Removed};
use slotcask_format::record::{Record, RecordKind, SLOT_NONE};
use slotcask_format::schema::Ddl;
use slotcask_format::sorted::decode_load;
use slotcask_shard::Result;
use std::path::PathBuf;

/// First pass: finds the newest record of each key and slot.
pub struct First<'a> {
    pub found: &'a mut Salvage,
    pub at: u32,
    pub path: PathBuf,
    /// First sequence to ignore in this file. Records from there on were rewritten or dropped when the store was
    /// reopened.
    pub limit: u64,
}

impl Finder for First<'_> {
    fn record(&mut self, record: &Record<'_>, offset: u64) -> Result<bool> {
        let found = &mut *self.found;
        let Record { sequence, epoch, table, .. } = *record;
        if sequence >= self.limit || !found.holds(epoch, sequence) {
            return Ok(false);
        }
        found.last = found.last.max(sequence);
        let gone = Newest { sequence, file: GONE, offset: 0 };
        match record.kind {
            RecordKind::Put | RecordKind::Delete | RecordKind::Expire => {
                let file = if record.kind == RecordKind::Put { self.at } else { GONE };
                let newest = Newest { sequence, file, offset };
                if record.slot == SLOT_NONE {
                    let hash = KeyHash::of(found.context.hash_seed, record.key);
                    Salvage::note(&mut found.keys, (table, hash), newest);
                } else {
                    // All records of a large table share one slot, which the second pass ignores.
                    Salvage::note(&mut found.slots, (table, record.slot), newest);
                }
            }
            RecordKind::RangeDelete => match RangeDelete::decode(record.value) {
                Ok(RangeDelete { removed: Removed::Slots(slots), .. }) => {
                    for slot in slots {
                        Salvage::note(&mut found.slots, (table, slot.get()), gone);
                    }
                }
                Ok(RangeDelete { removed: Removed::Older, .. }) => {}
                Ok(RangeDelete { removed: Removed::Keys(marks), .. }) => {
                    for mark in marks {
                        let hash = KeyHash::of_mark(*mark);
                        Salvage::note(&mut found.keys, (table, hash), gone);
                    }
                }
                Err(reason) => self.damage(offset, &reason.to_string()),
            },
            RecordKind::CreateTable | RecordKind::DropTable | RecordKind::ClearTable => {
                match Ddl::decode(record.value) {
                    Ok(ddl) => found.changes.push((sequence, ddl)),
                    Err(reason) => self.damage(offset, &reason.to_string()),
                }
            }
            // The load record of a segment that has left the log names a listed file, or one that was merged since.
            RecordKind::Load if sequence < found.manifest.floor_sequence => {}
            // The manifest lists the files that were loaded into a large table.
            RecordKind::Load if record.value.is_empty() => {}
            RecordKind::Load => match decode_load(record.value) {
                Ok(file) => drop(found.loaded.insert(file.generation, file)),
                Err(reason) => self.damage(offset, &reason.to_string()),
            },
            RecordKind::Grow | RecordKind::Reset | RecordKind::Skip => {}
        }
        Ok(true)
    }

    fn damage(&mut self, offset: u64, reason: &str) {
        self.found.damage(&self.path, offset, reason);
    }
}

/// Second pass: emits the newest records.
pub struct Second<'a, 'o> {
    pub found: &'a Salvage,
    pub at: u32,
    pub is_there: &'a dyn Fn(u32) -> bool,
    pub out: &'a mut Out<'o>,
}

impl Finder for Second<'_, '_> {
    fn record(&mut self, record: &Record<'_>, offset: u64) -> Result<bool> {
        if self.found.is_live(record, self.at, offset) && (self.is_there)(record.table) {
            self.out.row(record)?;
        }
        Ok(true)
    }

    fn damage(&mut self, _offset: u64, _reason: &str) {}
}
