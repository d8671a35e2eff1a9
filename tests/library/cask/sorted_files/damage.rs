//! Damaged sorted files.

use super::{Rows, World, compare, load, options, ordered, pairs};
use crate::common::{ROOT, files_named};
use slotcask::Error;
use slotcask_format::sorted::{RowBlock, SORTED_DATA_OFFSET};
use std::ops::Range;
use std::path::PathBuf;

/// A closed store whose rows are all in one sorted file.
struct Loaded {
    world: World,
    rows: Rows,
    file: PathBuf,
    /// The offsets of the blocks with values, and of those of the key list.
    blocks: Vec<Range<u64>>,
    keys: Vec<Range<u64>>,
}

impl Loaded {
    fn new(count: u64) -> Self {
        let world = World::new(options(1).segment_size(4 << 20).log_size(24 << 20));
        let ((store, table), mut rows) = (world.create(&ordered()), Rows::new());
        load(&table, &mut rows, pairs(1, (0..count).rev(), 200));
        store.close().unwrap();
        let [file] = <[PathBuf; 1]>::try_from(world.sorted_files()).unwrap();
        let bytes = world.disk.read_all(&file).unwrap();
        let word = |at: u64| u32::from_le_bytes(*bytes[at as usize..].first_chunk().unwrap());
        let blocks = |mut at: u64, end: u32| {
            let mut blocks = Vec::new();
            while at < end.into() {
                blocks.push(at..at + RowBlock::size_for(word(at + 8) as usize) as u64);
                at = blocks[blocks.len() - 1].end;
            }
            blocks
        };
        let (rows_end, keys_end) = (word(40), word(48));
        let (blocks, keys) =
            (blocks(SORTED_DATA_OFFSET, rows_end), blocks(rows_end.into(), keys_end));
        Self { world, rows, file, blocks, keys }
    }

    /// Asserts that exactly the rows of one block are refused, and that tools report the block and save the others.
    fn assert_lost(&self, intact: &[u8], block: &Range<u64>) {
        let Self { world, rows, file, .. } = self;
        let bytes = &intact[block.start as usize..block.end as usize];
        let is_lost = |value: &[u8]| bytes.windows(value.len()).any(|found| found == value);
        let mut left = rows.clone();
        left.retain(|_, value| !is_lost(value));
        assert!(left.len() < rows.len());
        let checked = world.check();
        assert!(!checked.is_sound());
        assert!(checked.findings.iter().any(|it| it.path == *file && it.at == block.start));
        let (saved, findings) = world.salvage();
        assert!(saved == left, "{} rows of {} were saved", saved.len(), left.len());
        assert!(findings.iter().any(|finding| finding.path == *file), "{findings:?}");

        // With a cache, the opening reads values, and takes the keys from the list once it meets the damage.
        let options = world.options.clone().value_cache(8 << 20);
        let cached = World { options, ..world.on(world.disk.fork()) }.open_table().1;
        assert!(cached.scan().unwrap().keys().map(Result::unwrap).eq(rows.keys().cloned()));
        assert!(left.iter().all(|(key, value)| cached.get(key).unwrap().as_ref() == Some(value)));

        let (store, table) = world.open_table();
        for key in rows.keys() {
            match (table.get(key), left.get(key)) {
                (Ok(Some(found)), Some(value)) => assert!(found == *value),
                (Err(Error::Corrupt { .. }), None) => {}
                (found, _) => panic!("{}: {found:?}", key.escape_ascii()),
            }
        }
        let scanned: Result<Rows, _> = table.scan().unwrap().collect();
        assert!(matches!(scanned, Err(Error::Corrupt { .. })));
        let iterated: Result<Rows, _> = table.iter().collect();
        assert!(matches!(iterated, Err(Error::Corrupt { .. })));
        assert!(table.scan().unwrap().keys().map(Result::unwrap).eq(rows.keys().cloned()));
        // Once the lost rows are written again, the table is whole.
        for (key, value) in rows.iter().filter(|(key, _)| !left.contains_key(*key)) {
            table.put(key, value).unwrap();
        }
        assert!(table.scan().unwrap().map(Result::unwrap).eq(rows.clone()));
        store.close().unwrap();
        drop((store, table));
        assert!(world.open_table().1.scan().unwrap().map(Result::unwrap).eq(rows.clone()));
    }
}

#[test]
pub(super) fn a_damaged_block_fails_only_its_own_rows() {
    // In a value, in the checksum, and in the length.
    for within in [1000, 3, 9] {
        let loaded = Loaded::new(2500);
        let (disk, block) = (&loaded.world.disk, &loaded.blocks[7]);
        let intact = disk.read_all(&loaded.file).unwrap();
        disk.flip_bit(&loaded.file, 8 * (block.start + within));
        loaded.assert_lost(&intact, block);
    }
}

#[test]
pub(super) fn a_block_at_another_offset_is_refused() {
    let loaded = Loaded::new(2500);
    let (disk, from, to) = (&loaded.world.disk, &loaded.blocks[3], &loaded.blocks[7]);
    assert_eq!(from.end - from.start, to.end - to.start);
    let intact = disk.read_all(&loaded.file).unwrap();
    disk.write_raw(&loaded.file, to.start, &intact[from.start as usize..from.end as usize]);
    loaded.assert_lost(&intact, to);
}

#[test]
pub(super) fn a_damaged_key_list_loses_no_row() {
    let Loaded { world, rows, file, keys, .. } = Loaded::new(10_000);
    assert!(keys.len() > 1, "{keys:?}");
    for block in [&keys[0], &keys[keys.len() - 1]] {
        let world = world.on(world.disk.fork());
        world.disk.flip_bit(&file, 8 * (block.start + 30));
        let checked = world.check();
        assert!(checked.findings.iter().any(|it| it.path == file && it.at == block.start));
        assert!(world.salvage().0 == rows);
        assert!(world.open_table().1.scan().unwrap().map(Result::unwrap).eq(rows.clone()));
    }
}

#[test]
fn a_missing_or_damaged_hint_is_rebuilt() {
    let Loaded { world, rows, .. } = Loaded::new(2500);
    let [hint] = <[PathBuf; 1]>::try_from(files_named(&world.disk, 0, "hint")).unwrap();
    for is_missing in [true, false] {
        let damaged = world.on(world.disk.fork());
        match is_missing {
            true => damaged.disk.delete_file(&hint),
            false => damaged.disk.flip_bit(&hint, 8 * 5000),
        }
        let (store, table) = damaged.open_table();
        compare(&table, &rows);
        store.close().unwrap();
        assert!(damaged.disk.read_all(&hint) == world.disk.read_all(&hint));
    }
}

#[test]
fn a_damaged_header_or_a_cut_file_is_refused_and_salvaged() {
    let Loaded { world, rows, file, blocks, .. } = Loaded::new(2500);
    for is_cut in [false, true] {
        let world = world.on(world.disk.fork());
        match is_cut {
            true => world.disk.truncate(&file, blocks[blocks.len() / 2].start),
            false => world.disk.flip_bit(&file, 8 * 41),
        }
        assert!(!world.check().is_sound());
        let (saved, _) = world.salvage();
        assert!(saved.iter().all(|(key, value)| rows[key] == *value));
        assert!(saved.len() >= if is_cut { 1200 } else { 2500 }, "{} rows", saved.len());
        let opened = world.open_at(ROOT).map(drop);
        assert!(matches!(opened, Err(Error::Corrupt { .. })), "{opened:?}");
    }
}
