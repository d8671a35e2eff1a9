//! Checks the golden frames by encoding and decoding them, and checks that `docs/internals/PROTOCOL.md` matches the code.

#![allow(clippy::disallowed_methods, reason = "a test reads the golden files with std::fs")]

use crate::samples::{Golden, dump, page};
use slotcask_replication::wire::{Frame, tables};
use std::path::PathBuf;

fn read(golden: &Golden, ending: &str) -> Vec<u8> {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("golden");
    let path = root.join(format!("{}_v1.{ending}", golden.name));
    std::fs::read(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[test]
fn this_build_writes_and_reads_the_same_frames() {
    for golden in crate::samples::all() {
        let file = read(&golden, "bin");
        assert!(file == golden.bytes, "{} differs from its file", golden.name);
        let (frame, size) = Frame::decode(&file).expect("golden frames are valid");
        assert_eq!(size, file.len(), "{}", golden.name);
        assert_eq!(frame.encode(), file, "{}", golden.name);
    }
}

/// Compares the decoded values. A round trip alone would pass if encoder and decoder swapped the same two fields.
#[test]
fn the_files_say_what_the_samples_say() {
    let decoded =
        |at: usize| Frame::decode(&read(&crate::samples::all()[at], "bin")).expect("valid").0;
    assert_eq!(decoded(0), crate::samples::sync_request());
    assert_eq!(decoded(1), crate::samples::shard_info());
    assert_eq!(decoded(3), crate::samples::slot_batch());
}

#[test]
fn dumps_stand_beside_the_files() {
    for golden in crate::samples::all() {
        let text = String::from_utf8(read(&golden, "txt")).expect("dumps are text");
        assert_eq!(text, dump::text(&golden), "run the example `protocol`");
    }
}

#[test]
fn every_layout_is_shown_and_has_no_gaps() {
    let goldens = crate::samples::all();
    for layout in tables() {
        let mut shown = goldens.iter().flat_map(|golden| &golden.parts);
        assert!(shown.any(|(_, part)| part.name == layout.name), "{} is not shown", layout.name);
        let end = layout.fields.iter().fold(0, |end, field| {
            assert_eq!(field.offset, end, "{}.{}", layout.name, field.name);
            end + field.size
        });
        assert_eq!(end, layout.size, "{}", layout.name);
    }
}

#[test]
fn the_page_is_rendered_from_the_code() {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../docs/internals/PROTOCOL.md");
    let text = std::fs::read_to_string(path).expect("docs/internals/PROTOCOL.md");
    let fresh =
        page::render(&text, &crate::samples::all()).expect("markers of docs/internals/PROTOCOL.md");
    let differs = text.lines().zip(fresh.lines()).find(|(old, new)| old != new);
    assert!(text == fresh, "run the example `protocol`; first difference: {differs:?}");
}
