//! Checks the golden frames by encoding and decoding them, and checks that `docs/internals/PROTOCOL.md` matches the code.

use crate::samples::page::goldens;
use slotcask_replication::wire::{Frame, tables};

#[test]
fn this_build_writes_and_reads_the_same_frames() {
    let goldens = goldens();
    for golden in &goldens.samples {
        let file = goldens.read(golden.name, "bin");
        assert!(file == golden.bytes, "{} differs from its file", golden.name);
        let (frame, size) = Frame::decode(&file).expect("golden frames are valid");
        assert_eq!(size, file.len(), "{}", golden.name);
        assert_eq!(frame.encode(), file, "{}", golden.name);
    }
}

/// Compares the decoded values. A round trip alone would pass if encoder and decoder swapped the same two fields.
#[test]
fn the_files_say_what_the_samples_say() {
    let goldens = goldens();
    let decoded =
        |at: usize| Frame::decode(&goldens.read(goldens.samples[at].name, "bin")).expect("valid").0;
    assert_eq!(decoded(0), crate::samples::sync_request());
    assert_eq!(decoded(1), crate::samples::shard_info());
    assert_eq!(decoded(3), crate::samples::slot_batch());
}

#[test]
fn dumps_stand_beside_the_files() {
    goldens().assert_dumps();
}

#[test]
fn every_layout_is_shown_and_has_no_gaps() {
    goldens().assert_layouts(tables());
}

#[test]
fn the_page_is_rendered_from_the_code() {
    goldens().assert_page();
}
