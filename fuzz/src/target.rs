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
    Target {
        name: "record",
        run: record::target,
        seeds: golden!("record", "load_record", "large_record", "large_load_record"),
        reseal: Some(record::reseal),
        layout: Some(slotcask_format::record::RecordHeader::LAYOUT),
    },
    Target {
        name: "extension",
        run: extension::target,
        seeds: golden!("extension"),
        reseal: None,
        layout: None,
    },
    Target {
        name: "compressed_value",
        run: compressed::target,
        seeds: compressed::seeds,
        reseal: None,
        layout: Some(slotcask_format::compressed::CompressedHeader::LAYOUT),
    },
    Target {
        name: "flush",
        run: flush::target,
        seeds: golden!("flush", "wave_flush"),
        reseal: Some(flush::reseal),
        layout: Some(slotcask_format::flush::FlushHeader::LAYOUT),
    },
    Target {
        name: "segment_header",
        run: segment::target,
        seeds: golden!("segment_header"),
        reseal: Some(segment::reseal),
        layout: Some(slotcask_format::segment::SegmentHeader::LAYOUT),
    },
    Target {
        name: "manifest_header",
        run: manifest::header,
        seeds: golden!("manifest_header"),
        reseal: Some(manifest::reseal_header),
        layout: Some(slotcask_format::manifest::ManifestHeader::LAYOUT),
    },
    Target {
        name: "manifest_record",
        run: manifest::record,
        seeds: golden!("manifest_record"),
        reseal: Some(manifest::reseal_record),
        layout: Some(slotcask_format::manifest::ManifestRecordHeader::LAYOUT),
    },
    Target {
        name: "manifest_state",
        run: manifest::state,
        seeds: golden!(
            "manifest_state",
            "manifest_data",
            "manifest_history",
            "manifest_retention",
            "manifest_sorted",
            "manifest_large"
        ),
        reseal: None,
        layout: None,
    },
    Target {
        name: "schema",
        run: schema::schema,
        seeds: golden!(
            "schema",
            "cask_schema",
            "compressed_schema",
            "ordered_schema",
            "large_schema"
        ),
        reseal: None,
        layout: None,
    },
    Target {
        name: "range_delete",
        run: range_delete::target,
        seeds: golden!("range_delete", "range_delete_slots", "range_delete_large"),
        reseal: None,
        layout: Some(slotcask_format::range_delete::RangeDeleteHeader::LAYOUT),
    },
    Target { name: "ddl", run: schema::ddl, seeds: golden!("ddl"), reseal: None, layout: None },
    Target {
        name: "slot",
        run: slot::target,
        seeds: slot::seeds,
        reseal: Some(slot::reseal),
        layout: Some(slotcask_format::slot::SlotHeader::LAYOUT),
    },
    Target {
        name: "slot_file_header",
        run: slot_file::slots,
        seeds: golden!("slot_file_header"),
        reseal: Some(slot_file::reseal_slots),
        layout: Some(slotcask_format::slot_file::SlotFileHeader::LAYOUT),
    },
    Target {
        name: "map_file_header",
        run: slot_file::map,
        seeds: golden!("map_file_header"),
        reseal: Some(slot_file::reseal_map),
        layout: Some(slotcask_format::slot_file::SlotFileHeader::LAYOUT),
    },
    Target {
        name: "page_map_block",
        run: page_map::target,
        seeds: golden!("page_map_block"),
        reseal: Some(page_map::reseal),
        layout: Some(slotcask_format::page_map::MapBlockHeader::LAYOUT),
    },
    Target {
        name: "double_write",
        run: double_write::target,
        seeds: golden!("double_write"),
        reseal: Some(double_write::reseal),
        layout: Some(slotcask_format::double_write::DoubleWriteHeader::LAYOUT),
    },
    Target {
        name: "hint",
        run: hint::target,
        seeds: golden!("hint", "sorted_hint", "short_hint"),
        reseal: Some(hint::reseal),
        layout: Some(slotcask_format::hint::HintHeader::LAYOUT),
    },
    Target {
        name: "hint_keys",
        run: hint_keys::target,
        seeds: golden!("hint_keys"),
        reseal: Some(hint_keys::reseal),
        layout: Some(slotcask_format::hint_keys::HintKeysHeader::LAYOUT),
    },
    Target {
        name: "sorted_header",
        run: sorted::header,
        seeds: golden!("sorted_header"),
        reseal: Some(sorted::reseal_header),
        layout: Some(slotcask_format::sorted::SortedHeader::LAYOUT),
    },
    Target {
        name: "row_block",
        run: sorted::block,
        seeds: sorted::block_seeds,
        reseal: Some(sorted::reseal_block),
        layout: Some(slotcask_format::sorted::RowBlockHeader::LAYOUT),
    },
    Target {
        name: "rows",
        run: sorted::rows,
        seeds: sorted::block_seeds,
        reseal: Some(sorted::reseal_block),
        layout: None,
    },
    Target { name: "load", run: sorted::load, seeds: golden!("load"), reseal: None, layout: None },
    Target {
        name: "sorted_file",
        run: sorted_file::target,
        seeds: sorted_file::seeds,
        reseal: Some(sorted_file::reseal),
        layout: None,
    },
    Target {
        name: "layer_block",
        run: layer::block,
        seeds: layer::block_seeds,
        reseal: Some(layer::reseal_block),
        layout: Some(slotcask_format::layer::LayerBlockHeader::LAYOUT),
    },
    Target {
        name: "layer_rows",
        run: layer::rows,
        seeds: layer::row_seeds,
        reseal: None,
        layout: None,
    },
    Target {
        name: "layer_index",
        run: layer::index,
        seeds: layer::index_seeds,
        reseal: None,
        layout: None,
    },
    Target {
        name: "layer_filter",
        run: layer::filter,
        seeds: layer::filter_seeds,
        reseal: None,
        layout: None,
    },
    Target {
        name: "layer_state",
        run: layer::state,
        seeds: layer::state_seeds,
        reseal: None,
        layout: None,
    },
    Target {
        name: "layer_file",
        run: layer_file::target,
        seeds: layer_file::seeds,
        reseal: Some(layer_file::reseal),
        layout: None,
    },
    Target {
        name: "superblock",
        run: superblock::target,
        seeds: superblock::seeds,
        reseal: Some(superblock::reseal),
        layout: Some(slotcask_format::superblock::Superblock::LAYOUT),
    },
    Target {
        name: "key_header",
        run: key::header,
        seeds: golden!("key_header"),
        reseal: Some(key::reseal),
        layout: Some(slotcask_format::key_header::KeyHeader::LAYOUT),
    },
    Target {
        name: "secret_file",
        run: key::secrets,
        seeds: key::files,
        reseal: None,
        layout: None,
    },
    Target { name: "key_file", run: key::file, seeds: key::files, reseal: None, layout: None },
    Target {
        name: "history",
        run: history::target,
        seeds: golden!("history"),
        reseal: Some(history::reseal),
        layout: Some(slotcask_format::history::HistoryHeader::LAYOUT),
    },
    Target {
        name: "file_name",
        run: file_name::target,
        seeds: file_name::seeds,
        reseal: None,
        layout: None,
    },
    Target {
        name: "reader",
        run: reader::target,
        seeds: reader::seeds,
        reseal: None,
        layout: None,
    },
    Target {
        name: "log_scan",
        run: log_scan::target,
        seeds: log_scan::seeds,
        reseal: Some(log_scan::reseal),
        layout: None,
    },
    Target {
        name: "slot_load",
        run: slot_load::target,
        seeds: slot_load::seeds,
        reseal: Some(slot_load::reseal),
        layout: None,
    },
    Target {
        name: "frame",
        run: frame::target,
        seeds: frame::seeds,
        reseal: Some(frame::reseal),
        layout: Some(wire::FrameHeader::LAYOUT),
    },
    payload!("sync_request", SyncRequest, SyncPayload),
    payload!("shard_info", ShardInfo, InfoHeader),
    payload!("ack", Ack, AckPayload),
    payload!("slot_batch", SlotBatch, BatchHeader),
    payload!("error", Error, ErrorHeader),
    Target {
        name: "batch_records",
        run: frame::records,
        seeds: frame::runs,
        reseal: Some(frame::reseal_records),
        layout: Some(slotcask_format::record::RecordHeader::LAYOUT),
    },
    Target {
        name: "typed_key",
        run: typed_key::target,
        seeds: typed_key::seeds,
        reseal: None,
        layout: None,
    },
    Target {
        name: "serde_value",
        run: typed_key::serde_value,
        seeds: typed_key::serde_values,
        reseal: None,
        layout: None,
    },
    Target {
        name: "index_list",
        run: typed_key::index_list,
        seeds: typed_key::index_lists,
        reseal: None,
        layout: None,
    },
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
    Target {
        name: "raft_file",
        run: |data| cluster::file(data).into(),
        seeds: raft::file_seeds,
        reseal: Some(raft::reseal_file),
        layout: None,
    },
    listed!("member_message", cluster::member_message),
    Target {
        name: "archive_object",
        run: |data| slotcask::archive::parts::fuzzing::decode_any(data).into(),
        seeds: archive::seeds,
        reseal: None,
        layout: None,
    },
    listed!("archive_text", archive::text),
    listed!("s3_listing", archive::listing),
    listed!("write_set", cluster::write_set),
    listed!("etcd_rows", etcd::rows),
    listed!("etcd_snapshot", etcd::snapshot),
    listed!("etcd_json", |data| slotcask_etcd::check_json(data) > 0),
    Target {
        name: "bbolt",
        run: bolt::target,
        seeds: bolt::seeds,
        reseal: Some(bolt::reseal),
        layout: None,
    },
    listed!("etcd_token", etcd::token),
    listed!("etcd_users", etcd::users),
];

/// Returns the target or canary with this name.
#[must_use]
pub fn find(name: &str) -> Option<Target> {
    TARGETS.iter().chain(crate::CANARIES).find(|target| target.name == name).copied()
}
