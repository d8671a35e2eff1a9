//! The files of bbolt, read as snapshots of etcd.

use crate::target::Outcome;
use slotcask_bolt::{Bolt, sample};
use slotcask_etcd::copy::Backend;
use slotcask_mvcc::wire::{KeyValue, Message};
use std::io::Cursor;

const PAGE_LEN: usize = 128;

/// A scan ends, has its keys in order, and yields no more bytes than the file has.
pub fn target(data: &[u8]) -> Outcome {
    let Ok(mut bolt) = Bolt::open(Cursor::new(data)) else { return Outcome::Rejected };
    if let Ok(Some(mut entries)) = bolt.bucket(b"key") {
        let (mut last, mut len) = (Vec::new(), 0);
        while let Ok(Some((key, value))) = entries.next_pair() {
            len += key.len() + value.len();
            assert!(*key > *last && len <= data.len());
            last = key.to_vec();
        }
    }
    Backend::open(Cursor::new(data)).is_ok().into()
}

/// Files with an inline bucket of keys, and with a tree of two levels.
pub fn seeds() -> Vec<Vec<u8>> {
    let position = |revision: u8| [&[0; 7][..], &[revision, b'_'], &[0; 8]].concat();
    let change = |at: u8| {
        let (key, mod_revision) = (vec![b'a' + at % 3].into(), at.into());
        let kv =
            KeyValue { key, mod_revision, create_revision: 2, version: 1, ..Default::default() };
        ([&position(at)[..], if at == 6 { b"t" } else { b"" }].concat(), kv.encode_to_vec())
    };
    let file = |last| {
        let meta = [("finishedCompactRev", position(2)), ("storageVersion", b"3.6.0".to_vec())];
        let buckets = [
            ("key", (2..=last).map(change).collect()),
            ("meta", meta.map(|(name, value)| (name.into(), value)).into()),
            ("lease", [(vec![0, 0, 0, 0, 0, 0, 0, 7], vec![8, 7, 16, 60])].into()),
        ];
        sample::file(PAGE_LEN, &buckets.into())
    };
    vec![file(3), file(8)]
}

/// Repairs the checksums of the first two pages.
pub fn reseal(data: &mut [u8]) {
    sample::reseal(data, PAGE_LEN);
}
