//! The filter of a layer file has all its keys, and few others.

use slotcask_format::Reason;
use slotcask_format::layer::filter::{Filter, filter_hash};
use std::ops::Range;
use xxhash_rust::xxh3::xxh3_64_with_seed;

fn hashes(numbers: Range<u64>) -> Vec<u64> {
    numbers.map(|number| filter_hash(&number.to_le_bytes())).collect()
}

#[test]
fn a_filter_has_all_its_keys() {
    for count in [0, 1, 49, 50, 51, 1000, 20_000] {
        let hashes = [hashes(0..count), vec![0, u64::MAX]].concat();
        for bits in [0, 1, 10, 12] {
            let filter = Filter::decode(Filter::build(&hashes, bits).body()).expect("it was built");
            assert_eq!(filter.body().len(), 64 * (hashes.len() * bits).div_ceil(512).max(1));
            assert!(hashes.iter().all(|hash| filter.may_have(*hash)), "{count} keys, {bits} bits");
        }
    }
    assert!(!Filter::build(&[], 10).may_have(filter_hash(b"")));
}

#[test]
fn false_hits_have_the_documented_rates() {
    let (present, absent) = (hashes(0..100_000), hashes(100_000..500_000));
    for (bits, percent) in [(10, 1.05), (12, 0.44)] {
        let filter = Filter::build(&present, bits);
        let hits = absent.iter().filter(|hash| filter.may_have(**hash)).count();
        let found = 100.0 * hits as f64 / absent.len() as f64;
        println!("{bits} bits per key: {found:.3} % false hits");
        assert!((found / percent - 1.0).abs() < 0.03, "{bits} bits: {found} %");
    }
}

#[test]
fn a_key_sets_the_documented_bits() {
    for key in [&b""[..], b"user:1", b"user:2", &[0xff; 1024]] {
        let hash = xxh3_64_with_seed(key, u32::from_le_bytes(*b"SCLA").into());
        let (line, mixed) =
            (((hash >> 32) * 7) >> 32, hash.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 16);
        let word = |at: u64| u64::from(at / 8 == line) << ((mixed >> (6 * (at % 8))) & 63);
        let expected: Vec<u8> = (0..7 * 8).flat_map(|at| word(at).to_le_bytes()).collect();
        assert_eq!(Filter::build(&[filter_hash(key)], 7 * 512).body(), expected);
    }
}

#[test]
fn a_filter_is_whole_lines() {
    for len in [0, 1, 63, 65, 127] {
        let unknown = Reason::Unknown { what: "length of a filter", found: len as u64 };
        assert_eq!(Filter::decode(&vec![0xff; len]), Err(unknown));
    }
}
