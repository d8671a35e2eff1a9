//! Whole, cut and damaged files.

use crate::sample::{self, Bucket};
use crate::{Bolt, Error, Result};
use std::collections::BTreeMap;
use std::io::Cursor;

const PAGE_LEN: usize = 256;

fn buckets() -> BTreeMap<&'static str, Bucket> {
    let pair = |at: u8| (vec![b'k', at], vec![at; if at == 7 { 3 * PAGE_LEN } else { at.into() }]);
    let bucket = |count| (0..count).map(pair).collect();
    [("deep", 20), ("empty", 0), ("inline", 2), ("leaf", 3), ("one", 1)]
        .map(|(name, count)| (name, bucket(count)))
        .into()
}

fn read(file: &[u8]) -> Result<BTreeMap<&'static str, Bucket>> {
    let (mut bolt, mut found) = (Bolt::open(Cursor::new(file))?, BTreeMap::<_, Bucket>::new());
    for name in ["absent", "deep", "empty", "inline", "leaf", "one"] {
        let Some(mut entries) = bolt.bucket(name.as_bytes())? else { continue };
        let bucket = found.entry(name).or_default();
        while let Some((key, value)) = entries.next_pair()? {
            bucket.insert(key.to_vec(), value.to_vec());
        }
    }
    Ok(found)
}

#[test]
fn files_are_read_with_a_checksum_or_unused_pages() {
    let file = sample::file(PAGE_LEN, &buckets());
    for file in [sample::with_checksum(&file), [&file[..], &[0; PAGE_LEN]].concat(), file] {
        assert_eq!(read(&file).unwrap(), buckets());
    }
}

#[test]
fn every_cut_is_refused_unless_it_removes_exactly_the_checksum() {
    let file = sample::with_checksum(&sample::file(PAGE_LEN, &buckets()));
    for len in (0..file.len()).filter(|len| *len != file.len() - 32) {
        match read(&file[..len]) {
            Err(Error::Foreign) if len < 20 => {}
            Err(Error::Cut { found, needed }) if found == len as u64 && needed > found => {}
            other => panic!("{len}: {other:?}"),
        }
    }
}

#[test]
fn a_flipped_bit_is_noticed_by_the_checksum_and_in_the_structure_without_it() {
    let whole = sample::with_checksum(&sample::file(PAGE_LEN, &buckets()));
    for at in 0..whole.len() {
        let mut file = whole.clone();
        file[at] ^= 1 << (at % 8);
        assert!(read(&file).is_err(), "{at}");
        if let Ok(found) = read(&file[..file.len() - 32]) {
            let is_whole = |(name, bucket): (_, &Bucket)| bucket.len() == buckets()[name].len();
            assert!(found.iter().all(is_whole), "{at}");
        }
    }
}

#[test]
fn a_branch_that_is_its_own_child_is_refused() {
    let mut file = sample::file(PAGE_LEN, &buckets());
    let branch = file.chunks_mut(PAGE_LEN).skip(2).find(|page| page[8..12] == [1, 0, 4, 0]);
    branch.unwrap().copy_within(..8, 24);
    assert!(read(&file).unwrap_err().to_string().contains("refers to it twice"));
}
