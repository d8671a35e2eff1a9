//! Copies and compares byte slices with words that other threads may access concurrently. The words
//! are relaxed atomics. A partial last word is padded with zeros.

use crate::sync::{AtomicU64, Ordering};
use std::mem::MaybeUninit;

/// Packs up to seven bytes into the low bytes of a word.
#[inline(always)]
fn tail_word(tail: &[u8]) -> u64 {
    let mut word = [0; 8];
    word[..tail.len()].copy_from_slice(tail);
    u64::from_le_bytes(word)
}

#[inline(always)]
fn whole_word(bytes: &[u8; 8]) -> u64 {
    u64::from_le_bytes(*bytes)
}

/// True when the words hold exactly these bytes.
#[inline(always)]
pub(crate) fn is_equal(words: &[AtomicU64], bytes: &[u8]) -> bool {
    let (whole, tail) = bytes.as_chunks::<8>();
    let (first, rest) = words.split_at(whole.len());
    // Avoid a branch per word: nearly every comparison is with the matching key.
    let mut differs = 0;
    for (word, bytes) in first.iter().zip(whole) {
        differs |= word.load(Ordering::Relaxed) ^ whole_word(bytes);
    }
    if !tail.is_empty() {
        differs |= rest[0].load(Ordering::Relaxed) ^ tail_word(tail);
    }
    differs == 0
}

/// Copies bytes into words; the rest of the last word becomes zero.
#[inline(always)]
pub(crate) fn store(words: &[AtomicU64], bytes: &[u8]) {
    let (whole, tail) = bytes.as_chunks::<8>();
    let (first, rest) = words.split_at(whole.len());
    for (word, bytes) in first.iter().zip(whole) {
        word.store(whole_word(bytes), Ordering::Relaxed);
    }
    if !tail.is_empty() {
        rest[0].store(tail_word(tail), Ordering::Relaxed);
    }
}

/// Sets words to zero.
#[inline]
pub(crate) fn zero(words: &[AtomicU64]) {
    for word in words {
        word.store(0, Ordering::Relaxed);
    }
}

/// Fills `bytes` from `words`.
#[inline(always)]
pub(crate) fn load(words: &[AtomicU64], bytes: &mut [MaybeUninit<u8>]) {
    let (lines, bytes) = bytes.as_chunks_mut::<64>();
    let (first, words) = words.split_at(8 * lines.len());
    for (words, bytes) in first.as_chunks::<8>().0.iter().zip(lines) {
        load_line(words, bytes);
    }
    let (pairs, bytes) = bytes.as_chunks_mut::<16>();
    let (first, words) = words.split_at(2 * pairs.len());
    for (words, bytes) in first.as_chunks::<2>().0.iter().zip(pairs) {
        load_pair(words, bytes);
    }
    let (whole, tail) = bytes.as_chunks_mut::<8>();
    let (first, rest) = words.split_at(whole.len());
    for (word, bytes) in first.iter().zip(whole) {
        load_word(word, bytes);
    }
    if !tail.is_empty() {
        let word = rest[0].load(Ordering::Relaxed).to_le_bytes();
        for (byte, from) in tail.iter_mut().zip(word) {
            byte.write(from);
        }
    }
}

#[inline(always)]
fn load_word(word: &AtomicU64, bytes: &mut [MaybeUninit<u8>; 8]) {
    // Write through a pointer, because mapping the array would compile to eight one-byte stores.
    let word = word.load(Ordering::Relaxed).to_le_bytes();
    // SAFETY: `bytes` is eight exclusively borrowed bytes. `[u8; 8]` has the same layout and an
    // alignment of 1.
    unsafe { bytes.as_mut_ptr().cast::<[u8; 8]>().write(word) };
}

/// Copies two words with one 16-byte store. Callers read the copy in 16-byte units, and the CPU
/// cannot forward two 8-byte stores to such a load. The load would stall until both stores reach
/// the cache, which happens only after the lookup's cache misses.
#[cfg(all(target_arch = "x86_64", not(loom), not(miri)))]
#[inline(always)]
fn load_pair(words: &[AtomicU64; 2], bytes: &mut [MaybeUninit<u8>; 16]) {
    use std::arch::x86_64::{__m128i, _mm_storeu_si128};
    let loaded: __m128i;
    // SAFETY: the instruction reads the 16 borrowed bytes of `words` into a declared output register. SSE2 is part of
    // x86-64. The writer may store to these words concurrently. The compiler treats the asm block as one opaque read,
    // and the CPU returns for each byte a value that was stored there. As with two separate loads, the two words may
    // come from different writes; the caller's version checks detect that. x86-64 does not reorder loads, and neither
    // does the compiler, because the block is volatile and may read any memory.
    unsafe {
        std::arch::asm!(
            "movdqu {loaded}, xmmword ptr [{words}]",
            words = in(reg) words.as_ptr(),
            loaded = lateout(xmm_reg) loaded,
            options(nostack, preserves_flags, readonly)
        );
    }
    // SAFETY: `bytes` is sixteen exclusively borrowed bytes, and the store needs no alignment.
    unsafe { _mm_storeu_si128(bytes.as_mut_ptr().cast(), loaded) };
}

#[cfg(not(all(target_arch = "x86_64", not(loom), not(miri))))]
#[inline(always)]
fn load_pair(words: &[AtomicU64; 2], bytes: &mut [MaybeUninit<u8>; 16]) {
    let (halves, _) = bytes.as_chunks_mut::<8>();
    for (word, bytes) in words.iter().zip(halves) {
        load_word(word, bytes);
    }
}

/// Like `load_pair`, but copies 64 bytes from one base address.
#[cfg(all(target_arch = "x86_64", not(loom), not(miri)))]
#[inline(always)]
fn load_line(words: &[AtomicU64; 8], bytes: &mut [MaybeUninit<u8>; 64]) {
    use std::arch::x86_64::{__m128i, _mm_storeu_si128};
    let (a, b, c, d): (__m128i, __m128i, __m128i, __m128i);
    // SAFETY: the instructions read the 64 borrowed bytes of `words` into declared output
    // registers. The rest of the argument is the same as in `load_pair`. No output can overwrite
    // the address before its last use, because the address is in a different register class.
    unsafe {
        std::arch::asm!(
            "movdqu {a}, xmmword ptr [{words}]",
            "movdqu {b}, xmmword ptr [{words} + 16]",
            "movdqu {c}, xmmword ptr [{words} + 32]",
            "movdqu {d}, xmmword ptr [{words} + 48]",
            words = in(reg) words.as_ptr(),
            a = lateout(xmm_reg) a,
            b = lateout(xmm_reg) b,
            c = lateout(xmm_reg) c,
            d = lateout(xmm_reg) d,
            options(nostack, preserves_flags, readonly)
        );
    }
    for (loaded, bytes) in [a, b, c, d].into_iter().zip(bytes.as_chunks_mut::<16>().0) {
        // SAFETY: `bytes` is sixteen exclusively borrowed bytes, and the store needs no alignment.
        unsafe { _mm_storeu_si128(bytes.as_mut_ptr().cast(), loaded) };
    }
}

#[cfg(not(all(target_arch = "x86_64", not(loom), not(miri))))]
#[inline(always)]
fn load_line(words: &[AtomicU64; 8], bytes: &mut [MaybeUninit<u8>; 64]) {
    let (quarters, _) = bytes.as_chunks_mut::<16>();
    for (words, bytes) in words.as_chunks::<2>().0.iter().zip(quarters) {
        load_pair(words, bytes);
    }
}

/// Views initialised bytes as a destination for [`load`].
#[inline(always)]
pub(crate) fn as_uninit(bytes: &mut [u8]) -> &mut [MaybeUninit<u8>] {
    let len = bytes.len();
    // SAFETY: `MaybeUninit<u8>` has the layout of `u8`, and the result borrows `bytes` exclusively.
    // No byte can become uninitialised: the slice never leaves this crate, where only `load` writes
    // to it, and `load` writes initialised bytes.
    unsafe { std::slice::from_raw_parts_mut(bytes.as_mut_ptr().cast(), len) }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn every_length_survives() {
        for len in 0..150_usize {
            let bytes: Vec<u8> = (1..=len as u8).collect();
            let words: Vec<_> = (0..len.div_ceil(8)).map(|_| AtomicU64::new(u64::MAX)).collect();
            store(&words, &bytes);
            assert!(is_equal(&words, &bytes));
            let mut out = vec![0; len];
            load(&words, as_uninit(&mut out));
            assert_eq!(out, bytes);
            for at in 0..len {
                let mut other = bytes.clone();
                other[at] ^= 0x80;
                assert!(!is_equal(&words, &other));
            }
            if len % 8 != 0 {
                assert_eq!(words[len / 8].load(Ordering::Relaxed) >> (len % 8 * 8), 0);
            }
        }
    }
}
