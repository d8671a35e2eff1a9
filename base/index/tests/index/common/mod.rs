//! Helpers shared by the tests of this crate.
#![allow(dead_code)]

use slotcask_format::slot::SlotKind;
use slotcask_index::SlotMeta;

/// A simple hash that spreads keys well enough for tests.
pub fn hash(bytes: &[u8]) -> u64 {
    let mut hash = 0x9e37_79b9_7f4a_7c15_u64;
    for chunk in bytes.chunks(8) {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        hash = (hash ^ u64::from_le_bytes(word)).wrapping_mul(0xd6e8_feb8_6659_fd93);
        hash ^= hash >> 32;
    }
    hash.wrapping_mul(0xd6e8_feb8_6659_fd93) ^ (hash >> 29)
}

/// Returns the metadata of a live slot.
pub fn live(sequence: u64) -> SlotMeta {
    SlotMeta { sequence, epoch: 1, kind: SlotKind::Live, deadline_ms: 0 }
}

/// Returns the metadata of a slot that is no longer live.
pub fn gone(sequence: u64, kind: SlotKind) -> SlotMeta {
    SlotMeta { sequence, epoch: 1, kind, deadline_ms: 0 }
}
