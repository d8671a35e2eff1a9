//! Golden files must decode to the same values as before, and encode to the same bytes.

#![allow(clippy::disallowed_methods, reason = "a test reads the golden files with std::fs")]

use crate::samples::{Golden, decode, dump, page};
use slotcask_format::layout;
use std::path::PathBuf;

fn path(name: &str, ending: &str) -> PathBuf {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("golden");
    root.join(format!("{name}_v1.{ending}"))
}

fn read(golden: &Golden, ending: &str) -> Vec<u8> {
    let path = path(golden.name, ending);
    std::fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[test]
fn this_build_writes_the_same_bytes() {
    for golden in crate::samples::all() {
        assert!(read(&golden, "bin") == golden.bytes, "{} differs from its file", golden.name);
    }
}

#[test]
fn this_build_reads_the_same_values() {
    for golden in crate::samples::all() {
        let file = decode::decode(golden.name, &read(&golden, "bin"));
        let sample = decode::decode(golden.name, &golden.bytes).expect("samples are valid");
        assert_eq!(file.as_ref(), Ok(&sample), "{}", golden.name);
    }
}

/// Checks the decoded values themselves. A round trip alone would miss two fields that both encoder
/// and decoder swap.
#[test]
fn the_files_say_what_the_samples_say() {
    let text = |name: &str| {
        let bytes = std::fs::read(path(name, "bin")).expect("golden file");
        decode::decode(name, &bytes).expect("golden files are valid")
    };
    assert_eq!(text("history"), format!("{:?}", crate::samples::history()));
    assert_eq!(text("manifest_state"), format!("{:?}", crate::samples::manifest_state()));
    assert_eq!(text("schema"), format!("{:?}", crate::samples::schema()));
    assert_eq!(text("ddl"), format!("{:?}", crate::samples::ddl()));
    assert_eq!(text("extension"), format!("{:?}", Some(crate::samples::TIME_MS)));
    assert_eq!(text("record"), format!("{:?}", (crate::samples::put(), 80)));
    assert_eq!(text("superblock"), format!("{:?}", crate::samples::superblock()));
    assert_eq!(text("sorted_header"), format!("{:?}", crate::samples::sorted::header()));
    assert_eq!(text("load"), format!("{:?}", crate::samples::sorted::loaded()));
    assert_eq!(text("manifest_sorted"), format!("{:?}", crate::samples::sorted::manifest()));
    assert_eq!(text("layer_index"), format!("{:?}", crate::samples::layer::index()));
    assert_eq!(text("manifest_large"), format!("{:?}", crate::samples::layer::manifest()));
    assert_eq!(text("large_schema"), format!("{:?}", crate::samples::layer::schema()));
    assert!(text("range_delete_large").contains("removed: Older"));
    assert!(text("load_record").contains("kind: Load"));
    assert!(text("double_write").contains("table: 7, batch: 6, page_size: 4096, pages: [4, 11]"));
    assert!(text("page_map_block").contains(&format!("{:?}", crate::samples::MAP_CHECKSUMS)));
    assert!(text("wave_flush").contains("Some([7, 250, 103])"));
    let flush = text("flush");
    assert_eq!(flush.matches("Record {").count(), 3, "{flush}");
    assert!(flush.contains(&format!("{:?}", crate::samples::put())));
    let slots = text("slot");
    assert!(slots.contains("Live") && slots.contains("Tombstone") && slots.contains("Free"));
}

#[test]
fn dumps_stand_beside_the_files() {
    for golden in crate::samples::all() {
        let text = String::from_utf8(read(&golden, "txt")).expect("dumps are text");
        assert_eq!(text, dump::text(&golden), "run the example `golden`");
    }
}

#[test]
fn every_layout_has_a_golden_file() {
    let goldens = crate::samples::all();
    for layout in layout::tables() {
        let shown = goldens.iter().flat_map(|golden| &golden.parts);
        assert!(
            shown.into_iter().any(|(_, part)| part.name == layout.name),
            "{} stands in no golden file",
            layout.name
        );
    }
}

#[test]
fn layouts_have_no_gaps() {
    for layout in layout::tables() {
        let mut end = 0;
        for field in layout.fields {
            assert_eq!(field.offset, end, "{}.{}", layout.name, field.name);
            end += field.size;
        }
        assert_eq!(end, layout.size, "{}", layout.name);
    }
}

#[test]
fn the_page_is_rendered_from_the_code() {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../docs/internals/FORMAT.md");
    let text = std::fs::read_to_string(path).expect("docs/internals/FORMAT.md");
    let fresh =
        page::render(&text, &crate::samples::all()).expect("markers of docs/internals/FORMAT.md");
    let differs = text.lines().zip(fresh.lines()).find(|(old, new)| old != new);
    assert!(text == fresh, "run the example `golden`; first difference: {differs:?}");
}
