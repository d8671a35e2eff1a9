//! LZ4 compression of values. Without the feature `lz4`, nothing is compressed, and compressed values are refused.
//!
//! Writers compress a value before they take the shard lock, and keep the result only if it is shorter. A flag in the
//! record marks a compressed value. Readers decompress a value once, into the cache. Merges copy records without
//! decompressing them.

use slotcask_format::Reason;
use slotcask_format::compressed::split;
#[cfg(feature = "lz4")]
use slotcask_format::mutants;
use slotcask_format::record::{FLAG_LZ4, Record, deadline_of};
use slotcask_ordered::{Row, Value};

/// Whether this build supports LZ4.
pub const HAS_LZ4: bool = cfg!(feature = "lz4");

/// Values shorter than this are not compressed, because they never shrink.
#[cfg(feature = "lz4")]
const LEN_MIN: usize = 16;

/// Compresses `value` into its stored form. Returns `None` if that would not be shorter.
#[cfg(feature = "lz4")]
#[must_use]
pub fn compress(value: &[u8]) -> Option<Vec<u8>> {
    use slotcask_format::compressed::CompressedHeader;
    use slotcask_format::record::VALUE_LEN_MAX;
    if value.len() < LEN_MIN || value.len() > VALUE_LEN_MAX {
        return None;
    }
    let at = CompressedHeader::SIZE;
    let mut stored = vec![0; at + lz4_flex::block::get_maximum_output_size(value.len())];
    let len = lz4_flex::block::compress_into(value, &mut stored[at..]).ok()?;
    if at + len >= value.len() {
        return None;
    }
    CompressedHeader::new(value.len()).write(&mut stored);
    stored.truncate(at + len);
    Some(stored)
}

/// Never compresses: this build does not support LZ4.
#[cfg(not(feature = "lz4"))]
#[must_use]
pub fn compress(_value: &[u8]) -> Option<Vec<u8>> {
    None
}

/// Returns the record with its value decompressed, using `value` as the buffer if needed. Returns
/// `None` if decompression fails.
#[must_use]
pub fn uncompressed<'a>(record: &Record<'a>, value: &'a mut Vec<u8>) -> Option<Record<'a>> {
    if record.flags & FLAG_LZ4 == 0 {
        return Some(*record);
    }
    decompress(record.value, value).ok()?;
    Some(Record { value, flags: record.flags & !FLAG_LZ4, ..*record })
}

/// Converts a put of an ordered table to a row, using `value` as the decompression buffer. The row
/// has no value if the value is too large for a page, or if the record is invalid (a later read
/// reports the error).
#[must_use]
pub fn row_of<'a>(record: &Record<'a>, value: &'a mut Vec<u8>) -> Row<'a> {
    let expires_ms = deadline_of(record.extension);
    let len = match record.flags & FLAG_LZ4 {
        0 => Ok(record.value.len()),
        _ => split(record.value).map(|(len, _)| len),
    };
    value.clear();
    let fits = expires_ms.is_ok() && len.is_ok_and(|len| Row::fits(record.key.len(), len));
    let whole = if fits { uncompressed(record, value) } else { None };
    let value = whole.map(|whole| Value { sequence: record.sequence, bytes: whole.value });
    Row { key: record.key, expires_ms: expires_ms.ok().flatten(), value }
}

/// Like [`decompress`], for a block of a sorted file. Refuses more than `max` bytes before it allocates them. Works
/// without the feature `lz4` too, because openings and merges must read the files that other tables share.
pub(crate) fn decompress_block(stored: &[u8], max: usize, out: &mut Vec<u8>) -> Result<(), Reason> {
    match split(stored)? {
        (len, _) if len > max => {
            Err(Reason::Range { what: "bytes of an LZ4 block", found: len as u64, max: max as u64 })
        }
        _ if HAS_LZ4 => decompress(stored, out),
        (len, block) => expand(block, len, out)
            .ok_or(Reason::Unknown { what: "LZ4 block", found: block.len() as u64 }),
    }
}

/// Appends the `len` bytes of an LZ4 block to `out`, slowly but without a dependency.
fn expand(mut block: &[u8], len: usize, out: &mut Vec<u8>) -> Option<()> {
    let (start, end) = (out.len(), out.len() + len);
    // A length of 15 continues in further bytes, up to the first one below 255.
    let length = |block: &mut &[u8], first: u8| {
        let (mut length, mut goes_on) = (usize::from(first), first == 15);
        while goes_on {
            let more = *block.split_off_first()?;
            (length, goes_on) = (length + usize::from(more), more == u8::MAX);
        }
        Some(length)
    };
    loop {
        let token = *block.split_off_first()?;
        let count = length(&mut block, token >> 4).filter(|count| out.len() + count <= end)?;
        out.extend_from_slice(block.split_off(..count)?);
        if block.is_empty() {
            return (out.len() == end).then_some(());
        }
        let back = usize::from(u16::from_le_bytes(block.split_off(..2)?.try_into().ok()?));
        let count = 4 + length(&mut block, token & 15)?;
        if back == 0 || back > out.len() - start || out.len() + count > end {
            return None;
        }
        (0..count).for_each(|_| out.push(out[out.len() - back]));
    }
}

/// Appends the value that `stored` contains to `out`.
///
/// # Errors
/// Fails if `stored` is not a valid compressed value. `out` may then have grown by up to the
/// maximum length of a value.
#[cfg(feature = "lz4")]
pub fn decompress(stored: &[u8], out: &mut Vec<u8>) -> Result<(), Reason> {
    let (raw_len, block) = split(stored)?;
    let at = out.len();
    out.reserve_exact(raw_len);
    out.resize(at + raw_len, 0);
    match lz4_flex::block::decompress_into(block, &mut out[at..]) {
        Ok(len) if len == raw_len || mutants::active("believe_compressed_length") => Ok(()),
        Ok(len) => {
            let (expected, found) = (raw_len as u64, len as u64);
            Err(Reason::Mismatch { what: "bytes of an LZ4 block", expected, found })
        }
        Err(_) => Err(Reason::Unknown { what: "LZ4 block", found: block.len() as u64 }),
    }
}

/// Fails for every compressed value.
///
/// # Errors
/// Always fails, because this build does not support LZ4.
#[cfg(not(feature = "lz4"))]
pub fn decompress(stored: &[u8], _out: &mut Vec<u8>) -> Result<(), Reason> {
    let (raw_len, _) = split(stored)?;
    let what = "compression: this build of slotcask is without its feature `lz4`, a value of bytes";
    Err(Reason::Unknown { what, found: raw_len as u64 })
}

#[cfg(all(test, feature = "lz4"))]
mod tests {
    use super::*;
    use slotcask_format::compressed::LZ4_RATIO_MAX;

    fn back(stored: &[u8]) -> Result<Vec<u8>, Reason> {
        let mut out = b"before".to_vec();
        decompress(stored, &mut out)?;
        Ok(out.split_off(6))
    }

    #[test]
    fn what_is_compressed_comes_back_and_is_shorter() {
        for len in [16, 17, 100, 4096, 1 << 20, 16 << 20] {
            let value: Vec<u8> = (0..len).map(|at| (at / 50 % 7) as u8).collect();
            match compress(&value) {
                Some(stored) => {
                    assert!(stored.len() < value.len());
                    assert_eq!(back(&stored), Ok(value));
                }
                None => assert!(len < 20, "{len}"),
            }
        }
    }

    #[test]
    fn what_does_not_shrink_is_left() {
        let mut word = 1_u64;
        let noise: Vec<u8> = std::iter::repeat_with(|| {
            word = word.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (word >> 56) as u8
        })
        .take(5000)
        .collect();
        assert_eq!(compress(&noise), None);
        assert_eq!(compress(b""), None);
        assert_eq!(compress(&[7; 8]), None);
    }

    #[test]
    fn blocks_expand_without_the_library_as_with_it() {
        let text: Vec<u8> =
            (0..3000_u32).flat_map(|at| (at * at % 97).to_string().into_bytes()).collect();
        let noise: Vec<u8> =
            (0..400_u32).map(|at| (at.wrapping_mul(at * 2_654_435) >> 7) as u8).collect();
        for value in [text, vec![0; 70_000], [&noise[..], &[1; 900], &noise[..]].concat()] {
            let stored = compress(&value).unwrap();
            let expanded = |block: &[u8]| {
                let mut out = b"before".to_vec();
                expand(block, value.len(), &mut out).map(|()| out.split_off(6))
            };
            assert_eq!(expanded(&stored[4..]), Some(value.clone()));
            for at in 4..stored.len() {
                assert_eq!(expanded(&stored[4..at]), None, "cut at {at}");
                let mut damaged = stored.clone();
                damaged[at] ^= 1 << (at % 8);
                assert_eq!(expanded(&damaged[4..]), back(&damaged).ok(), "damage at {at}");
            }
        }
    }

    #[test]
    fn a_block_written_by_hand_is_read() {
        let golden = include_bytes!("../../../base/format/golden/compressed_value_v1.bin");
        assert_eq!(back(golden), Ok(b"slotcask".repeat(8)));
    }

    #[test]
    fn lengths_that_lie_are_refused() {
        let stored = compress(&[9; 1000]).unwrap();
        let with = |len: u32| {
            let mut stored = stored.clone();
            stored[..4].copy_from_slice(&len.to_le_bytes());
            back(&stored)
        };
        let block = (stored.len() - 4) as u32;
        assert!(with(1000).is_ok());
        for len in [0, 1, 999, 1001, block * LZ4_RATIO_MAX as u32 + 1, 16 << 20, u32::MAX] {
            assert!(with(len).is_err(), "{len}");
        }
        for len in 0..stored.len() {
            assert!(back(&stored[..len]).is_err(), "cut at {len}");
        }
    }
}
