//! Writes files for tests and fuzz targets.

use crate::meta::{FIELDS_LEN, MAGIC, VERSION, checksum};
use crate::node::{BRANCH, BUCKET, ELEMENT_LEN, HEADER_LEN, LEAF};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// The keys and values of a bucket.
pub type Bucket = BTreeMap<Vec<u8>, Vec<u8>>;

/// Elements of each node. So few make deep trees.
const FAN_OUT: usize = 4;

/// In a branch, the value is the number of the child.
type Pair = (Vec<u8>, Vec<u8>);

fn node(page: u64, kind: u64, flags: u64, pairs: &[Pair]) -> Vec<u8> {
    let mut bytes = [page, kind | (pairs.len() as u64) << 16].map(u64::to_le_bytes).concat();
    let mut data = Vec::<u8>::new();
    for (at, (key, value)) in pairs.iter().enumerate() {
        let offset = (pairs.len() - at) * ELEMENT_LEN + data.len();
        let words = [flags as usize, offset, key.len(), value.len()];
        let words = words.map(|word| (word as u32).to_le_bytes()).concat();
        data.extend(key);
        if kind == LEAF {
            bytes.extend(words);
            data.extend(value);
        } else {
            bytes.extend(words[4..12].iter().chain(value));
        }
    }
    [bytes, data].concat()
}

/// Appends a tree, and returns the number of its root.
fn tree(file: &mut Vec<u8>, page_len: usize, flags: u64, mut pairs: Vec<Pair>) -> Vec<u8> {
    let mut kind = LEAF;
    loop {
        let mut append = |pairs: &[Pair]| {
            let page = (file.len() / page_len) as u64;
            let mut bytes = node(page, kind, flags, pairs);
            let count = bytes.len().div_ceil(page_len);
            bytes.resize(count * page_len, 0);
            bytes[12..16].copy_from_slice(&(count as u32 - 1).to_le_bytes());
            file.extend(bytes);
            page.to_le_bytes().to_vec()
        };
        if pairs.len() <= FAN_OUT {
            return append(&pairs);
        }
        pairs = pairs.chunks(FAN_OUT).map(|pairs| (pairs[0].0.clone(), append(pairs))).collect();
        kind = BRANCH;
    }
}

/// Returns a file with these buckets, without a SHA-256. Buckets with up to two entries are inline.
#[must_use]
pub fn file(page_len: usize, buckets: &BTreeMap<&str, Bucket>) -> Vec<u8> {
    let (mut file, mut listed) = (vec![0; 2 * page_len], Vec::new());
    for (name, bucket) in buckets {
        let pairs: Vec<Pair> = bucket.clone().into_iter().collect();
        let value = match pairs.len() {
            0..=2 => [vec![0; 16], node(0, LEAF, 0, &pairs)],
            _ => [tree(&mut file, page_len, 0, pairs), vec![0; 8]],
        };
        listed.push((name.as_bytes().to_vec(), value.concat()));
    }
    let (root, pages) = (tree(&mut file, page_len, BUCKET, listed), file.len() / page_len);
    for page in 0..2 {
        // The first page has the earlier transaction, and no valid root.
        let root = if page == 0 { &[0; 8][..] } else { &root };
        let header = [page as u64, 4].map(u64::to_le_bytes).concat();
        let format = [VERSION, page_len as u32, 0].map(u32::to_le_bytes).concat();
        let rest = [0, u64::MAX, pages as u64, page as u64].map(u64::to_le_bytes).concat();
        let meta = [&header[..], &MAGIC, &format, root, &rest].concat();
        file[page * page_len..][..meta.len()].copy_from_slice(&meta);
    }
    reseal(&mut file, page_len);
    file
}

/// Repairs the checksums of the first two pages.
pub fn reseal(file: &mut [u8], page_len: usize) {
    for page in file.chunks_exact_mut(page_len).take(2) {
        let (fields, rest) = page[HEADER_LEN..].split_at_mut(FIELDS_LEN);
        rest[..8].copy_from_slice(&checksum(fields).to_le_bytes());
    }
}

/// Appends the SHA-256, as etcd does to a snapshot.
#[must_use]
pub fn with_checksum(file: &[u8]) -> Vec<u8> {
    [file, &Sha256::digest(file)[..]].concat()
}
