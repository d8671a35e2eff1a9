//! The blocks of layer files: round trips, wrong places and hostile lengths.

use crate::samples::layer::seed;
use crate::samples::{GENERATION, SHARD, STORE, decode, golden};
use slotcask_format::layer::{Block, BlockKind, decode_block, encode_block, layer_seed};
use slotcask_format::{Reason, StoreId};

#[test]
fn blocks_of_every_kind_and_length_come_back() {
    for kind in [BlockKind::Rows, BlockKind::PackedRows, BlockKind::Index, BlockKind::Filter] {
        for (len, padding) in [(0, 0), (1, 0), (4080, 0), (3, 256), (70_000, u16::MAX)] {
            let (body, mut bytes) = (vec![0xab; len], b"before".to_vec());
            encode_block((seed(), 77), kind, &body, padding, &mut bytes);
            let size = 16 + len + usize::from(padding);
            assert_eq!(bytes[6 + 16 + len..], vec![0; padding.into()]);
            bytes.extend_from_slice(b"behind");
            let block = decode_block((seed(), 77), &bytes[6..]);
            assert_eq!(block, Ok(Block { kind, body: &body, size }));
        }
    }
}

#[test]
fn a_block_is_valid_in_one_place() {
    let bytes = golden("layer_rows").bytes;
    assert!(decode_block((seed(), 0), &bytes).is_ok());
    for place in [
        (seed(), 1),
        (seed(), 4096),
        (layer_seed(STORE, SHARD, GENERATION + 1), 0),
        (layer_seed(STORE, SHARD + 1, GENERATION), 0),
        (layer_seed(StoreId([1; 16]), SHARD, GENERATION), 0),
    ] {
        assert_eq!(decode_block(place, &bytes), Err(Reason::Checksum { what: "block of a layer" }));
    }
}

#[test]
fn lengths_and_kinds_under_a_valid_checksum_are_checked() {
    let with = |at: usize, field: &[u8]| {
        let mut bytes = golden("layer_rows").bytes;
        bytes[at..][..field.len()].copy_from_slice(field);
        decode::seal("layer_rows", &mut bytes);
        decode::decode("layer_rows", &bytes)
    };
    let expected = 16 + u64::from(u32::MAX) + u64::from(u16::MAX);
    assert_eq!(with(8, &[0xff; 6]), Err(Reason::Short { expected, found: 64 }));
    for kind in [0, 5, 255] {
        let unknown = Reason::Unknown { what: "kind of block", found: kind.into() };
        assert_eq!(with(14, &[kind]), Err(unknown));
    }
}
