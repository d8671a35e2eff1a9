//! The entry point for the fuzz target of objects.

use crate::envelope::{checksum, open, seal};
use crate::names::{LineId, NodeId};
use crate::objects::{Base, ChunkHead, Description, Floor, Kind, Line, Piece, PieceKind, Pieces};
use slotcask_format::history::History;
use slotcask_format::superblock::Superblock;
use slotcask_io::OsEntropy;

/// Feeds `bytes` to all decoders of objects. Returns whether one of them accepted the bytes.
///
/// # Panics
/// If a decoded object changes when it is encoded again.
#[must_use]
pub fn decode_any(bytes: &[u8]) -> bool {
    let mut object = bytes.to_vec();
    if object.len() > 8 {
        let sum = checksum("name", &object);
        object[..8].copy_from_slice(&sum.to_le_bytes());
    }
    let line =
        Line::decode(bytes).inspect(|it| assert_eq!(Line::decode(&it.encode()).as_ref(), Ok(it)));
    let base = Base::decode(bytes).inspect(|base| assert_eq!(base.encode(), bytes));
    let floor = Floor::decode(bytes).inspect(|floor| assert_eq!(floor.encode(), bytes));
    let chunk = ChunkHead::decode(bytes).and_then(|(_, pieces)| Piece::decode_all(pieces));
    let is_description = Description::decode(bytes).is_ok();
    open("name", object, None).is_ok()
        | is_description
        | line.is_ok()
        | base.is_ok()
        | floor.is_ok()
        | chunk.is_ok()
}

/// Returns a valid input of each kind, for a store with this superblock.
#[must_use]
pub fn samples(superblock: Superblock) -> Vec<Vec<u8>> {
    let (id, ends) =
        (LineId { number: 2, random: 7 }, vec![9; superblock.shard_count.get() as usize]);
    let (node, history) = (NodeId([2; 16]), vec![3; 20]);
    let line = Line {
        kind: Kind::Store,
        store: [1; 16],
        node,
        epoch: 4,
        time_ms: 5,
        taken_ms: 3,
        parent: Some(id),
        first: 6,
        history,
    };
    let tables = vec![(1, "table".to_owned())];
    let description =
        Description { superblock, history: History::default(), sequences: ends.clone(), tables };
    let base =
        Base { parts: [2, 1], ends: ends.clone(), description: vec![4; 9], ..Base::default() };
    let mut pieces = Pieces::default();
    pieces.push(&Piece {
        kind: PieceKind::Log,
        stream: 0,
        time_ms: 5,
        last: 9,
        bytes: &b"records ".repeat(9),
    });
    let chunk = ChunkHead { confirmed: 1, log_bytes: 2, fingerprint: 3, has_base: true, ends }
        .encode(&pieces);
    let (object, floor) =
        (seal("name", &chunk, None, &OsEntropy), Floor { line: id, base: 1, chunk: 2 });
    vec![line.encode(), description.encode(), base.encode(), floor.encode(), chunk, object]
}
