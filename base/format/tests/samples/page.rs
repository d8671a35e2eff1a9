//! The parts of `docs/internals/FORMAT.md` that are generated from the code.

use super::STORE;
use slotcask_format::checksum::Seed;
use slotcask_format::file_name::{DOUBLE_WRITE, HISTORY, LOCK, SUPERBLOCK, ShardFile, shard_dir};
use slotcask_format::slot::SlotLayout;
use slotcask_format::{block, flush, history, layer, layout, manifest, page_map, record, schema};
use slotcask_format::{segment, slot, slot_file, sorted, superblock};
use slotcask_testing::golden::{Goldens, dump};
use std::fmt::Write;

/// Returns the samples, and the generated parts of the page.
pub fn goldens() -> Goldens {
    let samples = super::all();
    let mut parts = vec![
        ("tree".to_owned(), tree()),
        ("limits".to_owned(), limits()),
        ("slots".to_owned(), slots()),
        ("seeds".to_owned(), seeds()),
    ];
    for layout in layout::tables() {
        parts.push((format!("layout:{}", layout.name), layout.markdown()));
    }
    parts.push(("goldens".to_owned(), dump::links(&samples, "base/format/golden")));
    let (root, page) = (env!("CARGO_MANIFEST_DIR"), "../../docs/internals/FORMAT.md");
    Goldens { root, page, example: "golden", samples, parts }
}

fn tree() -> String {
    let mut out = String::from("```text\n");
    let mut line = |depth: usize, name: &str, about: &str| {
        let name = format!("{}{name}", "  ".repeat(depth));
        let text = format!("{name:<34}{about}");
        writeln!(out, "{}", text.trim_end()).expect("writing to a string");
    };
    line(0, LOCK, "locked by the process that writes, shared by tools that keep writers out");
    line(0, SUPERBLOCK, "superblock, twice");
    line(0, HISTORY, "epochs of the store");
    line(0, "clock-TIME-WALL", "the store's time and the wall clock (only if they have differed)");
    line(0, "was-cluster", "empty; the store was made from a cluster");
    line(
        0,
        "archive-watch-LINE-CHUNK-WALL",
        "when an archiver first saw this end of a line that it watched",
    );
    line(0, &format!("{}/", shard_dir(0)), "one directory a shard, from 0");
    line(1, &ShardFile::Manifest(1).name(), "manifest, by generation");
    line(1, &ShardFile::Segment(1).name(), "log segment, by generation");
    line(1, &ShardFile::Spare(2).name(), "file that may become a segment, by number");
    line(1, &ShardFile::Slots(1).name(), "slot file, by table");
    line(1, &ShardFile::Map(1).name(), "page map, by table");
    line(
        1,
        &ShardFile::Data(3).name(),
        "data file of cask tables (frames or sorted), by generation",
    );
    line(1, &ShardFile::Hint(3).name(), "hint of a data file");
    line(1, &ShardFile::Layer(4).name(), "layer file of a large table, by generation");
    line(1, DOUBLE_WRITE, "double-write area (only with torn_page_protection)");
    let held = "holds space for a merge on a full disk (only with cask tables)";
    line(1, slotcask_format::file_name::MERGE_RESERVE, held);
    let held = "holds space for spills and merges (only with large tables)";
    line(1, slotcask_format::file_name::LARGE_RESERVE, held);
    line(1, &format!("*{}", ShardFile::Temporary.name()), "being made; removed at opening");
    line(0, &format!("{}/", shard_dir(1)), "");
    out.push_str("```\n");
    out
}

fn limits() -> String {
    let rows = [
        ("block", "`block::BLOCK_SIZE`", block::BLOCK_SIZE as u64),
        ("sector", "`block::SECTOR_SIZE`", block::SECTOR_SIZE as u64),
        ("shards", "`superblock::SHARD_COUNT_MAX`", u64::from(superblock::SHARD_COUNT_MAX)),
        (
            "bits of a key that choose its shard",
            "`superblock::SHARD_PREFIX_BITS_MAX`",
            u64::from(superblock::SHARD_PREFIX_BITS_MAX),
        ),
        ("smallest segment", "`superblock::SEGMENT_SIZE_MIN`", superblock::SEGMENT_SIZE_MIN),
        ("largest segment", "`superblock::SEGMENT_SIZE_MAX`", superblock::SEGMENT_SIZE_MAX),
        (
            "fewest segments of a log",
            "`superblock::SEGMENT_COUNT_MIN`",
            u64::from(superblock::SEGMENT_COUNT_MIN),
        ),
        ("flush of independent records", "`flush::FLUSH_SIZE_MAX`", flush::FLUSH_SIZE_MAX as u64),
        ("flush of one batch", "`flush::BATCH_LEN_MAX`", flush::BATCH_LEN_MAX as u64),
        ("key of a record", "`record::KEY_LEN_MAX`", record::KEY_LEN_MAX as u64),
        ("value of a record", "`record::VALUE_LEN_MAX`", record::VALUE_LEN_MAX as u64),
        ("extension of a record", "`record::EXTENSION_LEN_MAX`", record::EXTENSION_LEN_MAX as u64),
        ("key of a fixed table", "`schema::FIXED_KEY_LEN_MAX`", schema::FIXED_KEY_LEN_MAX.into()),
        (
            "value of a fixed table",
            "`schema::FIXED_VALUE_LEN_MAX`",
            schema::FIXED_VALUE_LEN_MAX.into(),
        ),
        ("name of a table", "`schema::TABLE_NAME_LEN_MAX`", schema::TABLE_NAME_LEN_MAX as u64),
        (
            "state in a manifest record",
            "`manifest::MANIFEST_STATE_LEN_MAX`",
            manifest::MANIFEST_STATE_LEN_MAX as u64,
        ),
        ("manifest file", "`manifest::MANIFEST_FILE_SIZE_MAX`", manifest::MANIFEST_FILE_SIZE_MAX),
        ("history file", "`history::HISTORY_FILE_SIZE_MAX`", history::HISTORY_FILE_SIZE_MAX),
        (
            "row of a sorted file, as a record",
            "`sorted::ROW_SIZE_MAX`",
            sorted::ROW_SIZE_MAX as u64,
        ),
        (
            "rows with values in a row block",
            "`sorted::BLOCK_ROWS_MAX`",
            sorted::BLOCK_ROWS_MAX as u64,
        ),
        ("body of a row block", "`sorted::ROW_BLOCK_LEN_MAX`", sorted::ROW_BLOCK_LEN_MAX as u64),
        ("row blocks with values begin below", "`sorted::ROWS_END_MAX`", sorted::ROWS_END_MAX),
        ("key of a large table", "`layer::LARGE_KEY_LEN_MAX`", layer::LARGE_KEY_LEN_MAX as u64),
        ("bound of a range of such keys", "`layer::BOUND_LEN_MAX`", layer::BOUND_LEN_MAX as u64),
        ("layer file", "`layer::LAYER_FILE_SIZE_MAX`", layer::LAYER_FILE_SIZE_MAX),
        (
            "rows in a block of a layer file",
            "`layer::rows::LAYER_BLOCK_ROWS_MAX`",
            layer::rows::LAYER_BLOCK_ROWS_MAX as u64,
        ),
        ("checksums in a map block", "`page_map::MAP_ENTRIES`", page_map::MAP_ENTRIES as u64),
        (
            "first flush in a segment",
            "`segment::SEGMENT_DATA_OFFSET`",
            segment::SEGMENT_DATA_OFFSET,
        ),
        (
            "first record in a manifest",
            "`manifest::MANIFEST_DATA_OFFSET`",
            manifest::MANIFEST_DATA_OFFSET,
        ),
        (
            "first page or map block in a file",
            "`slot_file::SLOT_FILE_DATA_OFFSET`",
            slot_file::SLOT_FILE_DATA_OFFSET,
        ),
    ];
    let mut out = String::from("| limit | constant | value |\n| --- | --- | ---: |\n");
    for (what, constant, value) in rows {
        writeln!(out, "| {what} | {constant} | {value} |").expect("writing to a string");
    }
    out
}

fn slots() -> String {
    let mut out = String::from(
        "| key | value | deadlines | slot | slots a page | page | unused in a page |\n\
         | ---: | ---: | --- | ---: | ---: | ---: | ---: |\n",
    );
    let tables = [
        (8, 8, false),
        (8, 20, true),
        (16, 100, false),
        (16, 1024, false),
        (16, 4056, false),
        (16, 4057, false),
        (32, 65_536, true),
    ];
    for (key_len, value_len, deadlines) in tables {
        let layout = SlotLayout::new(key_len, value_len, deadlines);
        let unused = layout.page_size - layout.slots_per_page * layout.slot_size;
        writeln!(
            out,
            "| {key_len} | {value_len} | {} | {} | {} | {} | {unused} |",
            if deadlines { "yes" } else { "no" },
            layout.slot_size,
            layout.slots_per_page,
            layout.page_size,
        )
        .expect("writing to a string");
    }
    out
}

/// Renders the checksum of empty input under each sample seed, so that other implementations can
/// test their seeds.
fn seeds() -> String {
    let (shard, table) = (super::SHARD, super::TABLE);
    let rows: [(&str, Seed); 9] = [
        ("store", Seed::store(STORE)),
        ("record header", record::record_seed(STORE, shard)),
        ("record body, sequence 101", record::record_seed(STORE, shard).at(101)),
        (
            "flush at 8192 of generation 5",
            flush::flush_seed(STORE, shard, super::GENERATION).at(super::FLUSH_OFFSET),
        ),
        (
            "manifest record at 4096 of generation 5",
            manifest::manifest_seed(STORE, shard, super::GENERATION).at(super::MANIFEST_OFFSET),
        ),
        ("slot 31 of table 7", slot::slot_seed(STORE, shard, table).at(super::SLOT.into())),
        ("map block 3 of table 7", page_map::map_seed(STORE, shard, table).at(3)),
        ("row block at 4096 of generation 5", super::sorted::seed().at(super::sorted::ROWS_AT)),
        ("layer block at 4096 of generation 5", super::layer::seed().at(4096)),
    ];
    let mut out = String::from("| seed | XXH3-64 of no bytes |\n| --- | --- |\n");
    for (name, seed) in rows {
        writeln!(out, "| {name} | {:016x} |", seed.checksum(b"")).expect("writing to a string");
    }
    out
}
