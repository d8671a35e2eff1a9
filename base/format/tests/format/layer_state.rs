//! Large tables in manifests, schemas and range deletes.

use crate::samples::layer::{large, manifest, schema, span};
use crate::samples::{golden, manifest_history};
use slotcask_format::Reason;
use slotcask_format::layer::state::{FileState, LargeState};
use slotcask_format::manifest::ManifestState;
use slotcask_format::range_delete::{RangeDelete, Removed};
use slotcask_format::schema::{TableKind, TableSchema};

/// The name of the broken rule.
fn rule<T: std::fmt::Debug>(result: Result<T, Reason>) -> &'static str {
    match result {
        Err(
            Reason::Range { what, .. }
            | Reason::Unknown { what, .. }
            | Reason::Mismatch { what, .. },
        ) => what,
        other => panic!("{other:?}"),
    }
}

fn with(tables: &[LargeState]) -> ManifestState {
    ManifestState { large: tables.into(), ..manifest() }
}

#[test]
fn layers_come_back_beside_other_fields_and_without_their_table() {
    let empty = LargeState { table: u32::MAX, spilled: 103, layers: Vec::new() };
    let state = ManifestState { large: [large(), empty].into(), ..manifest_history() };
    assert_eq!(ManifestState::decode(&state.encode()), Ok(state));
}

#[test]
fn a_file_takes_its_minimum_size_and_its_bounds() {
    let mut fewer = large();
    fewer.layers[0].files.pop();
    let difference = manifest().encode().len() - with(&[fewer]).encode().len();
    assert_eq!(difference, FileState::SIZE_MIN + 2);
}

#[test]
fn files_that_no_store_writes_are_refused() {
    type Spoil = fn(&mut FileState);
    let cases: [(&str, Spoil); 11] = [
        ("size of a layer file", |file| file.size = (1 << 30) + 4096),
        ("bytes behind the last block of a layer file", |file| file.size += 512),
        ("offset of a filter", |file| file.filter_offset = file.size),
        ("offset of a filter", |file| file.filter_offset = u32::MAX),
        ("offset of an index", |file| file.index_offset = file.filter_offset),
        ("deletes of a layer file", |file| file.deletes = file.rows + 1),
        ("generation of a layer file", |file| file.generation = 6),
        // The newer layer has this generation.
        ("place of layer file", |file| file.generation = 5),
        ("place of layer file", |file| file.span.start = b"l\xff".to_vec()),
        ("empty ranges", |file| file.span = span(b"z", Some(b"z"))),
        ("bytes of a bound", |file| file.span.end = Some(vec![b'z'; 1026])),
    ];
    for (expected, spoil) in cases {
        let mut table = large();
        spoil(&mut table.layers[0].files[1]);
        assert_eq!(rule(ManifestState::decode(&with(&[table]).encode())), expected);
    }
}

#[test]
fn tables_ascend_and_have_spilled_only_durable_records() {
    let table = |table, spilled| LargeState { table, spilled, layers: Vec::new() };
    let decode = |tables: &[LargeState]| rule(ManifestState::decode(&with(tables).encode()));
    assert_eq!(decode(&[table(0, 1)]), "order of large table");
    assert_eq!(decode(&[table(2, 1), table(2, 1)]), "order of large table");
    assert_eq!(decode(&[table(1, u64::MAX)]), "spilled sequence");
    let invalid = |spilled| {
        let state = ManifestState { generation_last: 7, ..with(&[table(1, spilled)]) };
        state.invalid()
    };
    assert_eq!(invalid(103), None);
    let mismatch = Reason::Mismatch { what: "durable sequence", expected: 104, found: 103 };
    assert_eq!(invalid(104), Some(mismatch));
}

#[test]
fn counts_and_marks_are_not_believed() {
    let field = with(&[]).encode().len() + 6;
    let cases = [(12, 4, "layers"), (24, 4, "layer files"), (60, 1, "mark of a clipped file")];
    for (at, len, expected) in cases {
        let mut bytes = manifest().encode();
        bytes[field + at..][..len].fill(0xff);
        assert_eq!(rule(ManifestState::decode(&bytes)), expected);
    }
}

#[test]
fn a_large_table_is_ordered_has_short_keys_and_is_no_cache() {
    let decode = |schema: TableSchema| TableSchema::decode(&schema.encode());
    let compressed = TableSchema { compression: Some("lz4".to_owned()), ..schema() };
    assert_eq!(decode(compressed.clone()), Ok(compressed));
    assert_eq!(rule(decode(TableSchema { key_len: 1025, ..schema() })), "key length");
    let unordered = TableSchema { ordered: false, ..schema() };
    assert_eq!(rule(decode(unordered)), "large tables without order");
    assert!(decode(TableSchema { rows_max: Some(5), ..schema() }).is_err());
    assert_eq!([3, 4].map(TableKind::from_u8), [Some(TableKind::Large), None]);
}

#[test]
fn a_range_delete_of_a_large_table_lists_nothing() {
    for end in [None, Some(&b"end"[..])] {
        let range = RangeDelete { end, removed: Removed::Older };
        assert_eq!(RangeDelete::decode(&range.encode()), Ok(range));
    }
    let bytes = golden("range_delete_large").bytes;
    let with = |at: usize, byte| {
        let mut bytes = bytes.clone();
        bytes[at] = byte;
        rule(RangeDelete::decode(&bytes))
    };
    assert_eq!(with(0, 1), "range delete count");
    assert_eq!([1, 2].map(|kind| with(7, kind)), ["range delete count"; 2]);
    assert_eq!(with(7, 4), "range delete kind");
    assert!(RangeDelete::decode(&[&bytes[..], &[0; 4]].concat()).is_err());
}
