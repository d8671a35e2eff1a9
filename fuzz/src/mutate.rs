//! Mutates inputs in place. Allocates only when an input grows.

use fastrand::Rng;
use slotcask_format::layout::Layout;

/// Maximum length of an input.
const LEN_MAX: usize = 64 << 10;
/// In inputs longer than this, most mutations hit the first bytes, where the numbers are.
const FRONT: usize = 384;

/// Applies one to four mutations to `data`. Some copy bytes from `other`.
pub fn mutate(rng: &mut Rng, data: &mut Vec<u8>, other: &[u8], layout: Option<&Layout>) {
    let rounds = 1 + rng.usize(..4);
    for _ in 0..rounds {
        let fields = layout.filter(|layout| data.len() >= layout.size);
        match fields {
            Some(layout) if rng.bool() => change_field(rng, data, layout),
            _ => change(rng, data, other),
        }
    }
}

fn change_field(rng: &mut Rng, data: &mut [u8], layout: &Layout) {
    let field = &layout.fields[rng.usize(..layout.fields.len())];
    let value = number(rng, data.len());
    let bytes = &mut data[field.offset..field.offset + field.size];
    match rng.usize(..4) {
        0 => add(rng, bytes),
        1 => {
            let at = rng.usize(..bytes.len());
            bytes[at] ^= 1 << rng.usize(..8);
        }
        _ => put(bytes, value),
    }
}

fn change(rng: &mut Rng, data: &mut Vec<u8>, other: &[u8]) {
    if data.is_empty() {
        data.push(rng.u8(..));
        return;
    }
    let len = data.len();
    let at = position(rng, len);
    let near = (1 + rng.usize(..32)).min(len - at);
    match rng.usize(..16) {
        0..=2 => data[at] ^= 1 << rng.usize(..8),
        // File names have decimal numbers, so replace a digit by a digit.
        3 if data[at].is_ascii_digit() => data[at] = b'0' + rng.u8(..10),
        3 | 4 => data[at] = rng.u8(..),
        5 => put(&mut data[at..at + 1], number(rng, len)),
        6 => put(&mut data[at..(at + 2).min(len)], number(rng, len)),
        7 | 8 => put(&mut data[at..(at + 4).min(len)], number(rng, len)),
        9 | 10 => put(&mut data[at..(at + 8).min(len)], number(rng, len)),
        11 => add(rng, &mut data[at..(at + 4).min(len)]),
        12 => data[at..at + near].fill(0),
        13 => {
            let from = position(rng, len).min(len - near);
            data.copy_within(from..from + near, at);
        }
        14 => {
            let end = (at + near).min(other.len());
            if at < end {
                data[at..end].copy_from_slice(&other[at..end]);
            }
        }
        _ => resize(rng, data, at, near),
    }
}

/// Truncates or extends the input, or inserts or removes bytes.
fn resize(rng: &mut Rng, data: &mut Vec<u8>, at: usize, near: usize) {
    match rng.usize(..8) {
        0 => data.truncate(at),
        1 | 2 if data.len() + near <= LEN_MAX => data.resize(data.len() + near, 0),
        3 | 4 if data.len() + near <= LEN_MAX => {
            let byte = rng.u8(..);
            data.splice(at..at, std::iter::repeat_n(byte, near));
        }
        5 => data.truncate(data.len() - near),
        _ => {
            data.drain(at..at + near);
        }
    }
}

fn position(rng: &mut Rng, len: usize) -> usize {
    if len > FRONT && rng.u8(..8) != 0 { rng.usize(..FRONT) } else { rng.usize(..len) }
}

fn put(bytes: &mut [u8], value: u64) {
    let value = value.to_le_bytes();
    let len = bytes.len().min(8);
    bytes[..len].copy_from_slice(&value[..len]);
}

/// Adds or subtracts a small number.
fn add(rng: &mut Rng, bytes: &mut [u8]) {
    let mut word = [0; 8];
    let len = bytes.len().min(8);
    word[..len].copy_from_slice(&bytes[..len]);
    let step = 1 + rng.u64(..16);
    let value = u64::from_le_bytes(word);
    let value = if rng.bool() { value.wrapping_add(step) } else { value.wrapping_sub(step) };
    put(bytes, value);
}

/// Returns a boundary value, of the kind that code often handles wrongly.
fn number(rng: &mut Rng, len: usize) -> u64 {
    match rng.usize(..8) {
        0 => rng.u64(..16),
        1 => u64::MAX - rng.u64(..3),
        2 => (len as u64).wrapping_add(rng.u64(..17)).wrapping_sub(8),
        3 => 4096_u64.wrapping_mul(rng.u64(..5)),
        4 => (1 << rng.usize(..64)) - 1,
        5 => rng.u64(..) >> rng.usize(..64),
        _ => 1 << rng.usize(..64),
    }
}
