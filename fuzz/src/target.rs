//! The type of a target, and the list of all targets.

use crate::targets::{
    archive, bolt, compressed, double_write, etcd, extension, file_name, flush, frame, groups,
    hint, hint_keys, history, inspected, key, layer, layer_file, log_scan, lua, manifest, page_map,
    raft, range_delete, rdb, reader, record, schema, segment, slot, slot_file, slot_load, sorted,
    sorted_file, superblock, typed_key,
};
use slotcask_format::layout::Layout;
use slotcask_raft::fuzzing as cluster;
use slotcask_redis::fuzzing as server;
use slotcask_replication::wire;

/// Result of decoding an input. The fuzzer continues from accepted inputs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The input was refused.
    Rejected,
    /// The input was decoded completely, and all properties hold.
    Accepted,
}

impl From<bool> for Outcome {
    fn from(is_accepted: bool) -> Self {
        if is_accepted { Self::Accepted } else { Self::Rejected }
    }
}

/// One decoder under test.
#[derive(Debug, Clone, Copy)]
pub struct Target {
    /// Name for `.ci/fuzz`, and of the files in `seeds/` and `found/`.
    pub name: &'static str,
    /// Decodes arbitrary bytes and asserts their properties. A panic is a failure.
    pub run: fn(&[u8]) -> Outcome,
    /// Valid inputs from which to start.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Repairs all checksums, as far as the lengths in the input are valid.
    pub reseal: Option<fn(&mut [u8])>,
    /// Layout at the front of the input. The fuzzer mutates its fields as numbers.
    pub layout: Option<Layout>,
}

impl Target {
    /// Creates a target without checksums and layout.
    const fn new(
        name: &'static str,
        run: fn(&[u8]) -> Outcome,
        seeds: fn() -> Vec<Vec<u8>>,
    ) -> Self {
        Self { name, run, seeds, reseal: None, layout: None }
    }

    const fn with_reseal(self, reseal: fn(&mut [u8])) -> Self {
        Self { reseal: Some(reseal), ..self }
    }

    const fn with_layout(self, layout: Layout) -> Self {
        Self { layout: Some(layout), ..self }
    }
}

/// Seeds from golden files.
macro_rules! golden {
    ($($name:literal),*) => {
        || vec![$(include_bytes!(concat!("../golden/format/", $name, "_v1.bin")).to_vec()),*]
    };
}

/// Creates a target for the payload of one kind of frame.
macro_rules! payload {
    ($name:literal, $kind:ident, $layout:ident) => {
        Target {
            name: $name,
            run: |data| frame::payload(wire::FrameKind::$kind, data),
            seeds: || frame::payloads(wire::FrameKind::$kind),
            reseal: None,
            layout: Some(wire::$layout::LAYOUT),
        }
    };
}

/// Creates a target without checksums, whose seeds are the lines of a file in `seeds/`.
macro_rules! listed {
    ($name:literal, $run:expr) => {
        Target {
            name: $name,
            run: |data| $run(data).into(),
            seeds: || crate::lines::inputs(include_str!(concat!("../seeds/", $name, ".txt"))),
            reseal: None,
            layout: None,
        }
    };
}

/// All targets.
pub const TARGETS: &[Target] = &[
    Target::new(
        "record",
        record::target,
        golden!("record", "load_record", "large_record", "large_load_record"),
    )
    .with_reseal(record::reseal)
    .with_layout(slotcask_format::record::RecordHeader::LAYOUT),
    Target::new("extension", extension::target, golden!("extension")),
    Target::new("compressed_value", compressed::target, compressed::seeds)
        .with_layout(slotcask_format::compressed::CompressedHeader::LAYOUT),
    Target::new("flush", flush::target, golden!("flush", "wave_flush"))
        .with_reseal(flush::reseal)
        .with_layout(slotcask_format::flush::FlushHeader::LAYOUT),
    Target::new("segment_header", segment::target, golden!("segment_header"))
        .with_reseal(segment::reseal)
        .with_layout(slotcask_format::segment::SegmentHeader::LAYOUT),
    Target::new("manifest_header", manifest::header, golden!("manifest_header"))
        .with_reseal(manifest::reseal_header)
        .with_layout(slotcask_format::manifest::ManifestHeader::LAYOUT),
    Target::new("manifest_record", manifest::record, golden!("manifest_record"))
        .with_reseal(manifest::reseal_record)
        .with_layout(slotcask_format::manifest::ManifestRecordHeader::LAYOUT),
    Target::new(
        "manifest_state",
        manifest::state,
        golden!(
            "manifest_state",
            "manifest_data",
            "manifest_history",
            "manifest_retention",
            "manifest_sorted",
            "manifest_large"
        ),
    ),
    Target::new(
        "schema",
        schema::schema,
        golden!("schema", "cask_schema", "compressed_schema", "ordered_schema", "large_schema"),
    ),
    Target::new(
        "range_delete",
        range_delete::target,
        golden!("range_delete", "range_delete_slots", "range_delete_large"),
    )
    .with_layout(slotcask_format::range_delete::RangeDeleteHeader::LAYOUT),
    Target { name: "ddl", run: schema::ddl, seeds: golden!("ddl"), reseal: None, layout: None },
    Target::new("slot", slot::target, slot::seeds)
        .with_reseal(slot::reseal)
        .with_layout(slotcask_format::slot::SlotHeader::LAYOUT),
    Target::new("slot_file_header", slot_file::slots, golden!("slot_file_header"))
        .with_reseal(slot_file::reseal_slots)
        .with_layout(slotcask_format::slot_file::SlotFileHeader::LAYOUT),
    Target::new("map_file_header", slot_file::map, golden!("map_file_header"))
        .with_reseal(slot_file::reseal_map)
        .with_layout(slotcask_format::slot_file::SlotFileHeader::LAYOUT),
    Target::new("page_map_block", page_map::target, golden!("page_map_block"))
        .with_reseal(page_map::reseal)
        .with_layout(slotcask_format::page_map::MapBlockHeader::LAYOUT),
    Target::new("double_write", double_write::target, golden!("double_write"))
        .with_reseal(double_write::reseal)
        .with_layout(slotcask_format::double_write::DoubleWriteHeader::LAYOUT),
    Target::new("hint", hint::target, golden!("hint", "sorted_hint", "short_hint"))
        .with_reseal(hint::reseal)
        .with_layout(slotcask_format::hint::HintHeader::LAYOUT),
    Target::new("hint_keys", hint_keys::target, golden!("hint_keys"))
        .with_reseal(hint_keys::reseal)
        .with_layout(slotcask_format::hint_keys::HintKeysHeader::LAYOUT),
    Target::new("sorted_header", sorted::header, golden!("sorted_header"))
        .with_reseal(sorted::reseal_header)
        .with_layout(slotcask_format::sorted::SortedHeader::LAYOUT),
    Target::new("row_block", sorted::block, sorted::block_seeds)
        .with_reseal(sorted::reseal_block)
        .with_layout(slotcask_format::sorted::RowBlockHeader::LAYOUT),
    Target::new("rows", sorted::rows, sorted::block_seeds).with_reseal(sorted::reseal_block),
    Target { name: "load", run: sorted::load, seeds: golden!("load"), reseal: None, layout: None },
    Target::new("sorted_file", sorted_file::target, sorted_file::seeds)
        .with_reseal(sorted_file::reseal),
    Target::new("layer_block", layer::block, layer::block_seeds)
        .with_reseal(layer::reseal_block)
        .with_layout(slotcask_format::layer::LayerBlockHeader::LAYOUT),
    Target::new("layer_rows", layer::rows, layer::row_seeds),
    Target::new("layer_index", layer::index, layer::index_seeds),
    Target::new("layer_filter", layer::filter, layer::filter_seeds),
    Target::new("layer_state", layer::state, layer::state_seeds),
    Target::new("layer_file", layer_file::target, layer_file::seeds)
        .with_reseal(layer_file::reseal),
    Target::new("superblock", superblock::target, superblock::seeds)
        .with_reseal(superblock::reseal)
        .with_layout(slotcask_format::superblock::Superblock::LAYOUT),
    Target::new("key_header", key::header, golden!("key_header"))
        .with_reseal(key::reseal)
        .with_layout(slotcask_format::key_header::KeyHeader::LAYOUT),
    Target::new("secret_file", key::secrets, key::files),
    Target { name: "key_file", run: key::file, seeds: key::files, reseal: None, layout: None },
    Target::new("history", history::target, golden!("history"))
        .with_reseal(history::reseal)
        .with_layout(slotcask_format::history::HistoryHeader::LAYOUT),
    Target::new("file_name", file_name::target, file_name::seeds),
    Target::new("reader", reader::target, reader::seeds),
    Target::new("log_scan", log_scan::target, log_scan::seeds).with_reseal(log_scan::reseal),
    Target::new("slot_load", slot_load::target, slot_load::seeds).with_reseal(slot_load::reseal),
    Target::new("frame", frame::target, frame::seeds)
        .with_reseal(frame::reseal)
        .with_layout(wire::FrameHeader::LAYOUT),
    payload!("sync_request", SyncRequest, SyncPayload),
    payload!("shard_info", ShardInfo, InfoHeader),
    payload!("ack", Ack, AckPayload),
    payload!("slot_batch", SlotBatch, BatchHeader),
    payload!("error", Error, ErrorHeader),
    Target::new("batch_records", frame::records, frame::runs)
        .with_reseal(frame::reseal_records)
        .with_layout(slotcask_format::record::RecordHeader::LAYOUT),
    Target::new("typed_key", typed_key::target, typed_key::seeds),
    Target::new("serde_value", typed_key::serde_value, typed_key::serde_values),
    Target::new("index_list", typed_key::index_list, typed_key::index_lists),
    listed!("resp", server::resp),
    listed!("restore", rdb::payload),
    listed!("rdb", rdb::file),
    listed!("redis_stream", rdb::commands),
    listed!("redis_aof", rdb::append_only),
    listed!("stored_value", server::stored_value),
    listed!("hyperloglog", server::hyperloglog),
    listed!("collection", slotcask_collections::fuzzing::collection),
    listed!("forwarded", server::forwarded),
    listed!("notes", server::notes),
    listed!("receipt", server::receipt),
    listed!("bookmark", server::bookmark),
    listed!("group_step", groups::step),
    listed!("user_row", server::user_row),
    listed!("user_file", server::user_file),
    listed!("inspected", inspected::inspected),
    listed!("cjson", lua::cjson),
    listed!("cmsgpack", lua::cmsgpack),
    listed!("struct", lua::structs),
    listed!("lua_pattern", lua::pattern),
    listed!("lua_script", lua::script),
    listed!("raft_log", raft::log),
    Target::new("raft_file", |data| cluster::file(data).into(), raft::file_seeds)
        .with_reseal(raft::reseal_file),
    listed!("member_message", cluster::member_message),
    Target::new(
        "archive_object",
        |data| slotcask::archive::parts::fuzzing::decode_any(data).into(),
        archive::seeds,
    ),
    listed!("archive_text", archive::text),
    listed!("s3_listing", archive::listing),
    listed!("write_set", cluster::write_set),
    listed!("etcd_rows", etcd::rows),
    listed!("etcd_snapshot", etcd::snapshot),
    listed!("etcd_json", |data| slotcask_etcd::check_json(data) > 0),
    Target::new("bbolt", bolt::target, bolt::seeds).with_reseal(bolt::reseal),
    listed!("etcd_token", etcd::token),
    listed!("etcd_users", etcd::users),
];

/// Returns the target or canary with this name.
#[must_use]
pub fn find(name: &str) -> Option<Target> {
    TARGETS.iter().chain(crate::CANARIES).find(|target| target.name == name).copied()
}
