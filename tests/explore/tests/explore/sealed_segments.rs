//! Segments of large values must become data files, because several planted bugs only have an effect there.
//! Loads and merges must write sorted files, or the explorations would never meet one.

use slotcask_explore::crash::Script;
use slotcask_explore::cuts::end_of;
use slotcask_explore::op::Op;
use slotcask_explore::tables::Tables;
use slotcask_format::file_name::ShardFile;
use slotcask_io::sim::Profile;
use std::collections::BTreeSet;

#[test]
fn a_segment_of_large_values_becomes_a_data_file() {
    let script =
        Script { seed: 1, ops: vec![Op::Rotate, Op::CaskFill, Op::Seal], tables: Tables::Cask };
    let (cut, _life) = end_of(&script, Profile::Sector512, false).unwrap();
    let files: BTreeSet<String> = cut.disk.files().iter().map(|(path, _)| name_of(path)).collect();
    let has_hint = |name: &&String| match ShardFile::parse(name) {
        Some(ShardFile::Segment(generation)) => files.contains(&ShardFile::Hint(generation).name()),
        _ => false,
    };
    assert_eq!(files.iter().filter(has_hint).count(), 1, "{files:?}");
}

#[test]
fn loads_and_merges_write_sorted_files() {
    use Op::{CaskFill, CaskLoad, CaskOverwrite, Merge, Rotate, Seal};
    let sorted = |ops: &[Op]| -> Vec<String> {
        let script = Script { seed: 1, ops: ops.to_vec(), tables: Tables::Cask };
        let (cut, _life) = end_of(&script, Profile::Sector512, false).unwrap();
        let mut files = cut.disk.files();
        files.retain(|(path, len)| *len >= 12 && cut.disk.read_raw(path, 8, 4) == b"SCSO");
        files.iter().map(|(path, _)| name_of(path)).collect()
    };
    let (loaded, merged) = (sorted(&[CaskLoad]), sorted(&[CaskLoad, CaskOverwrite, Merge]));
    assert!(loaded.len() == 1 && !merged.is_empty() && !merged.contains(&loaded[0]), "{merged:?}");
    assert!(!sorted(&[Rotate, CaskFill, Seal, Merge]).is_empty());
}

fn name_of(path: &std::path::Path) -> String {
    path.file_name().expect("it is a file").to_string_lossy().into_owned()
}
