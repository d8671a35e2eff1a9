//! Canaries: targets with a planted panic, one for each way in which the fuzzer must change an input to reach deep
//! code. A panic needs a valid input that differs from all seeds in one number.

use crate::place::{FLUSH_OFFSET, GENERATION, MANIFEST_OFFSET, SEGMENT_SIZE, SHARD, STORE};
use crate::target::{Outcome, Target};
use crate::targets;
use slotcask_format::double_write::{decode, double_write_seed};
use slotcask_format::file_name::ShardFile;
use slotcask_format::flush::{FlushHeader, flush_seed};
use slotcask_format::manifest::{ManifestState, decode_record, manifest_seed};
use slotcask_format::record::{self, RecordKind, record_seed};
use slotcask_format::schema::TableSchema;
use slotcask_format::superblock::{SHARD_COUNT_MAX, Superblock};
use slotcask_replication::wire::Frame;
use zerocopy::FromBytes;

/// All canaries. A fuzzer that misses one of them does not test the code behind that kind of checksum.
pub const CANARIES: &[Target] = &[
    like("schema", "canary_item", item),
    like("file_name", "canary_text", text),
    like("superblock", "canary_header", header),
    like("record", "canary_length", length),
    like("flush", "canary_nested", nested),
    like("manifest_record", "canary_state", state),
    like("double_write", "canary_count", count),
    like("log_scan", "canary_log", log),
    like("slot_load", "canary_load", load),
    like("frame", "canary_frame", frame),
];

/// Creates a canary with the seeds and the checksum repair of the target `of`.
const fn like(of: &str, name: &'static str, run: fn(&[u8]) -> Outcome) -> Target {
    let mut at = 0;
    while at < crate::TARGETS.len() {
        let target = crate::TARGETS[at];
        if equal(target.name, of) {
            return Target { name, run, ..target };
        }
        at += 1;
    }
    panic!("no target has this name")
}

const fn equal(left: &str, right: &str) -> bool {
    let (left, right) = (left.as_bytes(), right.as_bytes());
    let mut at = 0;
    while at < left.len() && at < right.len() && left[at] == right[at] {
        at += 1;
    }
    at == left.len() && at == right.len()
}

/// Canary for a format without a checksum: one number must change.
fn item(data: &[u8]) -> Outcome {
    let Ok(schema) = TableSchema::decode(data) else { return Outcome::Rejected };
    assert!(schema.key_len != 4096, "canary");
    Outcome::Accepted
}

/// Canary for text: one digit must be replaced by another.
fn text(data: &[u8]) -> Outcome {
    let file = std::str::from_utf8(data).ok().and_then(ShardFile::parse);
    assert!(!matches!(file, Some(ShardFile::Map(table)) if table % 100 == 31), "canary");
    targets::file_name::target(data)
}

/// Canary for a header with one checksum: a number must reach its limit.
fn header(data: &[u8]) -> Outcome {
    let Ok((block, None)) = Superblock::decode_file(data) else { return Outcome::Rejected };
    assert!(block.shard_count.get() != SHARD_COUNT_MAX, "canary");
    Outcome::Accepted
}

/// Canary for two checksums, where a length determines the range of the second.
fn length(data: &[u8]) -> Outcome {
    let Ok((record, _)) = record::decode(record_seed(STORE, SHARD), data) else {
        return Outcome::Rejected;
    };
    assert!(record.value.len() != 19, "canary");
    Outcome::Accepted
}

/// Canary for nested checksums: those of the records, of the body around them, and of the header.
fn nested(data: &[u8]) -> Outcome {
    let seed = flush_seed(STORE, SHARD, GENERATION);
    let Ok((header, _)) = FlushHeader::read_from_prefix(data) else { return Outcome::Rejected };
    if header.invalid(seed, GENERATION, FLUSH_OFFSET, SEGMENT_SIZE).is_some() {
        return Outcome::Rejected;
    }
    let Some(body) = data.get(FlushHeader::SIZE..header.size()) else { return Outcome::Rejected };
    if !header.body_is_valid(seed, body) {
        return Outcome::Rejected;
    }
    let mut rest = &body[..header.length.get() as usize];
    for _ in 0..header.count.get() {
        let Ok((record, size)) = record::decode_vouched(record_seed(STORE, SHARD), rest) else {
            return Outcome::Rejected;
        };
        assert!(record.kind != RecordKind::Skip, "canary");
        rest = &rest[size..];
    }
    Outcome::Accepted
}

/// Canary for a manifest state, which has no checksum of its own. Its record has two checksums.
fn state(data: &[u8]) -> Outcome {
    let seed = manifest_seed(STORE, SHARD, GENERATION);
    let Ok((_, bytes, _)) = decode_record(seed, MANIFEST_OFFSET, data) else {
        return Outcome::Rejected;
    };
    let Ok(state) = ManifestState::decode(bytes) else { return Outcome::Rejected };
    assert!(state.table_last != u32::MAX, "canary");
    Outcome::Accepted
}

/// Canary for a count that determines the range of two checksums.
fn count(data: &[u8]) -> Outcome {
    let Ok(area) = decode(double_write_seed(STORE, SHARD), data) else { return Outcome::Rejected };
    assert!(area.pages.len() != 1, "canary");
    Outcome::Accepted
}

/// Canary for a whole log: the manifest lists segments, which hold flushes with records. Checksums refer to each other.
fn log(data: &[u8]) -> Outcome {
    let Ok((_, seen, _)) = targets::log_scan::open(&targets::log_scan::disk_of(data)) else {
        return Outcome::Rejected;
    };
    // Each opening is slow, so any byte above 127 triggers the panic, not just one value.
    assert!(seen.0.iter().all(|(_, key)| key.first().is_none_or(u8::is_ascii)), "canary");
    Outcome::Accepted
}

/// Canary for a frame, in which one checksum covers both the header and the payload.
fn frame(data: &[u8]) -> Outcome {
    let Ok((frame, _)) = Frame::decode(data) else { return Outcome::Rejected };
    assert!(!matches!(frame, Frame::Ack(ack) if ack.room == u32::MAX), "canary");
    Outcome::Accepted
}

/// Canary for a slot under three levels of checksums: slot, page map, and the map's root in the manifest.
fn load(data: &[u8]) -> Outcome {
    let Some(table) = targets::slot_load::load(data) else { return Outcome::Rejected };
    let reader = table.reader();
    for slot in 0..reader.slot_count() {
        let meta = reader.read_slot(slot, &mut [0; 8], &mut [0; 20]);
        assert!(meta.is_none_or(|meta| meta.deadline_ms == 0), "canary");
    }
    Outcome::Accepted
}
