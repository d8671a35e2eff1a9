//! Golden files must decode to the same values as before, and encode to the same bytes.

use crate::samples::decode;
use crate::samples::page::goldens;
use slotcask_format::layout;

#[test]
fn this_build_writes_the_same_bytes() {
    let goldens = goldens();
    for golden in &goldens.samples {
        assert!(
            goldens.read(golden.name, "bin") == golden.bytes,
            "{} differs from its file",
            golden.name
        );
    }
}

#[test]
fn this_build_reads_the_same_values() {
    let goldens = goldens();
    for golden in &goldens.samples {
        let file = decode::decode(golden.name, &goldens.read(golden.name, "bin"));
        let sample = decode::decode(golden.name, &golden.bytes).expect("samples are valid");
        assert_eq!(file.as_ref(), Ok(&sample), "{}", golden.name);
    }
}

/// Checks the decoded values themselves. A round trip alone would miss two fields that both encoder
/// and decoder swap.
#[test]
fn the_files_say_what_the_samples_say() {
    let goldens = goldens();
    let text =
        |name| decode::decode(name, &goldens.read(name, "bin")).expect("golden files are valid");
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
    goldens().assert_dumps();
}

#[test]
fn every_layout_is_shown_and_has_no_gaps() {
    goldens().assert_layouts(layout::tables());
}

#[test]
fn the_page_is_rendered_from_the_code() {
    goldens().assert_page();
}
