//! Calls that need little of a long value read little of it, and never return damaged bytes.

use crate::common::{ROOT, Random, reads_during, tiny};
use slotcask::{CaskOptions, CaskTable, Error, Expiry, Store, WriteOptions};
use slotcask_io::sim::env_of;
use slotcask_io::{SimDisk, SimOptions};
use std::ops::Range;
use std::time::Duration;

/// Too long for one part of the cache, and a tenth of the whole cache.
const LEN: usize = 3 << 20;

fn open(disk: &SimDisk) -> Store {
    let options = tiny(1).segment_size(8 << 20).log_size(48 << 20).value_cache(36 << 20);
    options.open_in(env_of(1, disk), ROOT).unwrap()
}

/// Writes a value under the keys `plain` and `expiring`, and opens the store again.
fn cold(options: &CaskOptions, value: &[u8]) -> (SimDisk, Store, CaskTable) {
    let disk = SimDisk::new(SimOptions::default());
    let store = open(&disk);
    let table = store.create_cask("t", options).unwrap();
    table.put("plain", value).unwrap();
    table.put_with("expiring", value, &WriteOptions::new().ttl(Duration::from_secs(9999))).unwrap();
    store.close().unwrap();
    drop((store, table));
    let store = open(&disk);
    let table = store.open_cask("t").unwrap();
    (disk, store, table)
}

fn value() -> Vec<u8> {
    let mut random = Random(1);
    (0..LEN / 8).flat_map(|_| random.below(u64::MAX).to_le_bytes()).collect()
}

fn range(table: &CaskTable, key: &str, range: Range<usize>) -> slotcask::Result<Vec<u8>> {
    Ok(table.excerpt(key.as_bytes(), range, true, |found| found.bytes.to_vec())?.unwrap())
}

/// Flips a bit in each copy of `bytes` on the disk.
fn damage(disk: &SimDisk, bytes: &[u8]) {
    for (path, _) in disk.files() {
        let file = disk.read_all(&path).unwrap();
        for at in
            (0..file.len()).filter(|at| file[*at] == bytes[0] && file[*at..].starts_with(bytes))
        {
            disk.flip_bit(&path, 8 * at as u64);
        }
    }
}

#[test]
fn the_cache_keeps_a_value_that_is_a_small_share_of_it() {
    let value = value();
    #[cfg_attr(not(feature = "lz4"), expect(unused_mut))]
    let mut cases = vec![(CaskOptions::new(), value.clone())];
    #[cfg(feature = "lz4")]
    cases.push((
        CaskOptions::new().compression(slotcask::Compression::Lz4),
        value[..512].repeat(LEN / 512),
    ));
    for (options, value) in cases {
        let (disk, store, table) = cold(&options, &value);
        let expiry = table.expiry("expiring").unwrap();
        assert!(matches!(expiry, Some(Expiry::At { .. })), "{expiry:?}");
        let again = reads_during(&disk, || {
            assert!(table.get("expiring").unwrap().unwrap() == value);
            assert!(table.get_many(&["expiring"]).unwrap()[0].as_ref() == Some(&value));
            assert_eq!(table.expiry("expiring").unwrap(), expiry);
            assert_eq!(table.value_len("expiring").unwrap(), Some(LEN));
            assert_eq!(range(&table, "expiring", 16_000..40_000).unwrap(), value[16_000..40_000]);
            assert_eq!(range(&table, "expiring", LEN - 3..LEN + 9).unwrap(), value[LEN - 3..]);
        });
        assert_eq!(again, 0);
        let snapshot = store.snapshot().unwrap();
        table.put("expiring", "short").unwrap();
        assert_eq!(range(&table, "expiring", 1..3).unwrap(), b"ho");
        let past = table.at(&snapshot).excerpt(b"expiring", 1..3, true, |it| it.bytes.to_vec());
        assert_eq!(past.unwrap().unwrap(), value[1..3]);
    }
}

#[test]
fn presence_and_length_need_only_the_start_and_damaged_bytes_are_refused() {
    let value = value();
    let (disk, _store, table) = cold(&CaskOptions::new(), &value);
    damage(&disk, &value[LEN / 2..][..16]);
    let first = reads_during(&disk, || {
        assert!(table.contains("plain").unwrap());
        assert_eq!(table.value_len("plain").unwrap(), Some(LEN));
        assert_eq!(table.expiry("plain").unwrap(), Some(Expiry::Never));
    });
    assert_eq!(first, 1);
    assert!(matches!(range(&table, "plain", 0..1), Err(Error::Corrupt { .. })));
    assert!(matches!(table.expiry("expiring"), Err(Error::Corrupt { .. })));
}

#[test]
fn single_pieces_are_read_and_verified_after_the_first_read() {
    // Too long for the cache.
    let value = value().repeat(2);
    let (disk, _store, table) = cold(&CaskOptions::new(), &value);
    assert_eq!(range(&table, "plain", 0..9).unwrap(), value[..9]);
    damage(&disk, &value[LEN / 2..][..16]);
    for wanted in [100_000..140_000, 2 * LEN - 5..2 * LEN] {
        let read =
            || assert_eq!(range(&table, "plain", wanted.clone()).unwrap(), value[wanted.clone()]);
        assert_eq!((reads_during(&disk, read), reads_during(&disk, read)), (1, 0));
    }
    assert!(matches!(range(&table, "plain", LEN / 2..LEN / 2 + 1), Err(Error::Corrupt { .. })));
}
