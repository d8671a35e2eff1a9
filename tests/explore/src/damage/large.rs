//! Damage in layer files. An opening reads none of them, so each read must notice the damage by itself.

use crate::life::{cask_key, large_value};
use crate::model::State;
use crate::op::{LargeOp, Op};
use crate::verdict::open_store;
use slotcask::{Error, Store};
use slotcask_format::layer::LayerBlockHeader;
use slotcask_io::SimDisk;
use std::ops::Range;

/// Gives table `l` several layers, whose newer rows, deletes and range marks hide older rows.
pub(super) const LAYERS: &[Op] = &[
    Op::Large(LargeOp::Load),
    Op::Large(LargeOp::Fill),
    Op::Large(LargeOp::Fill),
    Op::Checkpoint,
    Op::Merge,
    Op::Large(LargeOp::Overwrite),
    Op::Large(LargeOp::Erase),
    Op::Checkpoint,
    Op::Large(LargeOp::Delete),
    Op::Large(LargeOp::Batch),
];

/// Checks that each read returns the expected row or reports damage, also after a merge.
pub(super) fn probe(damaged: &SimDisk, expected: &State) -> Result<(), String> {
    let disk = damaged.fork();
    let Ok(store) = open_store(&disk, crate::life::options(false)) else { return Ok(()) };
    let probed = read(&store, expected).and_then(|()| match store.merge() {
        Ok(_) | Err(Error::Corrupt { .. }) => {
            read(&store, expected).map_err(|what| format!("after a merge: {what}"))
        }
        Err(error) => Err(format!("a merge: {error}")),
    });
    disk.stop_after(0);
    probed
}

fn read(store: &Store, expected: &State) -> Result<(), String> {
    for (name, rows) in [("l", &expected.l), ("m", &expected.m)] {
        let Some(rows) = rows else { continue };
        let table = store.open_large(name).map_err(|error| error.to_string())?;
        for key in (0..3).chain(100..150).chain(rows.range(150..).map(|(key, _)| *key)) {
            match table.get(cask_key(key)) {
                Ok(found) if found == rows.get(&key).map(|n| large_value(*n)) => {}
                Err(Error::Corrupt { .. }) => {}
                found => {
                    return Err(format!("a get of key {key} of table {name} returns {found:?}"));
                }
            }
        }
    }
    Ok(())
}

/// Lists the pairs of blocks of equal size in a layer file. Each would pass for the other, but for its offset.
pub(super) fn equal_blocks(file: &[u8]) -> Vec<(Range<usize>, Range<usize>)> {
    let (mut blocks, mut at) = (Vec::new(), 0);
    while let Some(header) = file.get(at..at + LayerBlockHeader::SIZE) {
        let length = u32::from_le_bytes([header[8], header[9], header[10], header[11]]) as usize;
        let end =
            at + header.len() + length + usize::from(u16::from_le_bytes([header[12], header[13]]));
        blocks.extend((end <= file.len()).then_some(at..end));
        at = end;
    }
    let pairs =
        blocks.iter().flat_map(|one| blocks.iter().map(move |other| (one.clone(), other.clone())));
    pairs.filter(|(one, other)| one.start < other.start && one.len() == other.len()).collect()
}
