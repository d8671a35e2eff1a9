//! AES-256-XTS (IEEE 1619) over blocks of 4096 bytes. The tweak is the number of the block in its file.
//!
//! XTS chains nothing, so the sectors of a torn block still decrypt. All masks of a block are computed first, so that
//! `aes` encrypts many pieces of 16 bytes at once.

use aes::Aes256;
use aes::cipher::{Array, BlockCipherDecrypt, BlockCipherEncrypt, KeyInit};
use slotcask_format::{BLOCK_SIZE, mutants};
use std::ops::Range;

/// The unit that a device writes atomically.
const SECTOR: usize = 512;

/// The cipher of one file.
pub(crate) struct Xts {
    data: Aes256,
    tweak: Aes256,
}

impl Xts {
    pub(crate) fn new(key: &[u8; 64]) -> Self {
        let half = |half: &[u8]| Aes256::new_from_slice(half).expect("a half has 32 bytes");
        Self { data: half(&key[..32]), tweak: half(&key[32..]) }
    }

    /// Computes the first masks of the block at `offset`.
    fn masks(&self, offset: u64, masks: &mut [u8]) {
        let mut first = Array(u128::from(offset / BLOCK_SIZE as u64).to_le_bytes());
        self.tweak.encrypt_block(&mut first);
        let mut mask = u128::from_le_bytes(first.0);
        for piece in masks.as_chunks_mut::<16>().0 {
            *piece = mask.to_le_bytes();
            // No branch, because the mask is secret.
            mask = (mask << 1) ^ u128::from(((mask >> 64) as i64 >> 63) as u64 & 0x87);
        }
    }

    /// Encrypts the blocks `plain`, which lie at `offset` of their file, into `out`.
    pub(crate) fn encrypt(&self, offset: u64, plain: &[u8], out: &mut [u8]) {
        assert!(plain.len() == out.len() && plain.len().is_multiple_of(BLOCK_SIZE));
        let mut masks = [0; BLOCK_SIZE];
        let blocks = plain.as_chunks::<BLOCK_SIZE>().0.iter().zip(out.as_chunks_mut().0);
        for (at, (plain, out)) in (offset..).step_by(BLOCK_SIZE).zip(blocks) {
            self.masks(at, &mut masks);
            let out: &mut [u8; BLOCK_SIZE] = out;
            out.iter_mut()
                .zip(plain)
                .zip(&masks)
                .for_each(|((out, byte), mask)| *out = byte ^ mask);
            self.data.encrypt_blocks(Array::slice_as_chunks_mut(out).0);
            xor(out, &masks);
        }
    }

    /// Decrypts blocks in place. A sector of zeros stays: it was reserved, and never written.
    pub(crate) fn decrypt(&self, offset: u64, bytes: &mut [u8]) {
        self.decrypt_part(offset, bytes, 0..u64::MAX);
    }

    /// Like [`Xts::decrypt`], but skips the sectors that have none of the file's offsets `wanted`.
    pub(crate) fn decrypt_part(&self, offset: u64, bytes: &mut [u8], wanted: Range<u64>) {
        let keeps_zeros = !mutants::active("zeros_decrypted");
        let mut masks = [0; BLOCK_SIZE];
        let blocks = bytes.as_chunks_mut::<BLOCK_SIZE>().0;
        for (at, block) in (offset..).step_by(BLOCK_SIZE).zip(blocks) {
            let within = |place: u64| place.saturating_sub(at).min(BLOCK_SIZE as u64) as usize;
            let from = within(wanted.start) / SECTOR * SECTOR;
            let to = within(wanted.end).next_multiple_of(SECTOR).max(from);
            let part = &mut block[from..to];
            let mut unwritten = [true; BLOCK_SIZE / SECTOR];
            for (unwritten, bytes) in unwritten.iter_mut().zip(part.as_chunks::<SECTOR>().0) {
                *unwritten = keeps_zeros && bytes[..8] == [0; 8] && *bytes == [0; SECTOR];
            }
            if !unwritten.contains(&false) {
                continue;
            }
            self.masks(at, &mut masks[..to]);
            xor(part, &masks[from..to]);
            self.data.decrypt_blocks(Array::slice_as_chunks_mut(part).0);
            xor(part, &masks[from..to]);
            let sectors = part.as_chunks_mut::<SECTOR>().0.iter_mut().zip(unwritten);
            sectors.filter(|(_, unwritten)| *unwritten).for_each(|(sector, _)| sector.fill(0));
        }
    }
}

fn xor(bytes: &mut [u8], masks: &[u8]) {
    bytes.iter_mut().zip(masks).for_each(|(byte, mask)| *byte ^= mask);
}
