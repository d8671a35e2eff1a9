//! Transfer of a snapshot in chunks.

use bytes::Bytes;
use slotcask_format::bytes::{Reader, Writer};
use slotcask_format::{BLOCK_SIZE, Reason, Seed, StoreId};

/// Maximum bytes of a snapshot in one chunk.
pub const CHUNK_LEN_MAX: usize = 1 << 20;

/// Consecutive bytes of a snapshot, all from one of its files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chunk {
    /// Id of the snapshot.
    pub snapshot: [u8; 16],
    /// Term of the leader that sends the chunk.
    pub term: u64,
    /// Offset of the bytes in the stream of all files.
    pub offset: u64,
    /// Number of bytes: whole blocks, except at the end of a file.
    pub len: u32,
    /// The bytes; empty if all are zero.
    pub data: Bytes,
    /// Low half of the XXH3-64 of all other fields.
    pub checksum: u32,
}

/// The receiver's answer to a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ack {
    /// Offset of the next chunk to send. After a damaged chunk, it is the offset of that chunk.
    pub next: u64,
    /// True if the receiver has the complete snapshot.
    pub complete: bool,
}

impl Chunk {
    /// Creates the chunk for `bytes`.
    #[must_use]
    pub fn new(snapshot: [u8; 16], term: u64, offset: u64, bytes: Bytes) -> Self {
        let len = u32::try_from(bytes.len()).expect("chunks are at most a mebibyte");
        let is_zero =
            bytes.chunks(BLOCK_SIZE).all(|block| *block == [0; BLOCK_SIZE][..block.len()]);
        let data = if is_zero { Bytes::new() } else { bytes };
        let mut chunk = Self { snapshot, term, offset, len, data, checksum: 0 };
        chunk.checksum = chunk.sum();
        chunk
    }

    fn sum(&self) -> u32 {
        let mut head = Writer::new();
        head.u64(self.term).u64(self.offset).u32(self.len);
        let head = Seed::store(StoreId(self.snapshot)).checksum(&head.finish());
        Seed::store(StoreId(self.snapshot)).at(head).checksum_32(&self.data)
    }

    /// Returns true if the checksum and the length are valid.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        let len = self.len as usize;
        (self.data.is_empty() || self.data.len() == len)
            && len <= CHUNK_LEN_MAX
            && self.checksum == self.sum()
    }

    /// Encodes the chunk, for transports without an encoding of their own.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.raw(&self.snapshot).u64(self.term).u64(self.offset).u32(self.len).u32(self.checksum);
        out.bytes(&self.data);
        out.finish()
    }

    /// Decodes a chunk. Call [`Chunk::is_whole`] to verify it.
    ///
    /// # Errors
    /// If there are too few or too many bytes.
    pub fn decode(bytes: &[u8]) -> Result<Self, Reason> {
        let mut reader = Reader::new(bytes);
        let chunk = Self {
            snapshot: reader.array()?,
            term: reader.u64()?,
            offset: reader.u64()?,
            len: reader.u32()?,
            checksum: reader.u32()?,
            data: Bytes::copy_from_slice(reader.bytes()?),
        };
        reader.finish()?;
        Ok(chunk)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flipped_bit_is_seen() {
        for bytes in [vec![0; 8192], vec![7; 4096]] {
            let chunk = Chunk::new([1; 16], 4, 4096, Bytes::from(bytes));
            let wire = chunk.encode();
            assert_eq!(Chunk::decode(&wire), Ok(chunk));
            for bit in 0..8 * wire.len().min(200) {
                let mut flipped = wire.clone();
                flipped[bit / 8] ^= 1 << (bit % 8);
                assert!(
                    Chunk::decode(&flipped).is_err()
                        || !Chunk::decode(&flipped).unwrap().is_whole(),
                    "bit {bit}"
                );
            }
        }
    }
}
