//! A temporary dump, encrypted with a key that exists only in memory, so that no plain value reaches the disk.

use slotcask::EncryptionKeys;
use slotcask_import::Dump;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Write};

/// Maximum bytes of a block. In the file, it follows its length and its tag.
const BLOCK_SIZE: usize = 64 << 10;

/// An unlinked file. Write and flush it before the first pass.
pub struct Scratch {
    file: File,
    key: EncryptionKeys,
    /// Plain bytes in the file.
    size: u64,
    block: Vec<u8>,
}

/// The key serves one file, so the offset of a block is a unique nonce.
fn nonce(offset: u64) -> [u8; 24] {
    let mut nonce = [0; 24];
    nonce[..8].copy_from_slice(&offset.to_le_bytes());
    nonce
}

impl Scratch {
    pub fn new() -> io::Result<Self> {
        let (file, mut key) = (tempfile::tempfile()?, [0; 32]);
        File::open("/dev/urandom")?.read_exact(&mut key)?;
        Ok(Self { file, key: EncryptionKeys::new(key), size: 0, block: Vec::new() })
    }
}

impl Write for Scratch {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.block.len() == BLOCK_SIZE {
            self.flush()?;
        }
        self.block.write(&bytes[..bytes.len().min(BLOCK_SIZE - self.block.len())])
    }

    fn flush(&mut self) -> io::Result<()> {
        let mut block = std::mem::take(&mut self.block);
        let Some(last) = block.len().checked_sub(1) else { return Ok(()) };
        let tag = self.key.seal(nonce(self.size), &[], &mut block);
        self.size += block.len() as u64;
        self.file.write_all(&[&(last as u16).to_le_bytes()[..], &tag, &block].concat())
    }
}

impl Dump for Scratch {
    fn pass(&self) -> io::Result<(Box<dyn Read + '_>, u64)> {
        let (input, _) = self.file.pass()?;
        Ok((Box::new(Pass { scratch: self, input, offset: 0, block: VecDeque::new() }), self.size))
    }
}

struct Pass<'a> {
    scratch: &'a Scratch,
    input: Box<dyn Read + 'a>,
    offset: u64,
    block: VecDeque<u8>,
}

impl Read for Pass<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        if self.block.is_empty() && self.offset < self.scratch.size {
            let mut head = [0; 18];
            self.input.read_exact(&mut head)?;
            let [low, high, tag @ ..] = head;
            let mut block = vec![0; usize::from(u16::from_le_bytes([low, high])) + 1];
            self.input.read_exact(&mut block)?;
            if !self.scratch.key.unseal((nonce(self.offset), tag), &[], &mut block) {
                return Err(io::Error::other("the temporary file is damaged"));
            }
            self.offset += block.len() as u64;
            self.block = block.into();
        }
        self.block.read(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_pass_shows_the_plain_bytes() {
        let (mut scratch, plain) = (Scratch::new().unwrap(), b"a secret value".repeat(10_000));
        scratch.write_all(&plain).and_then(|()| scratch.flush()).unwrap();
        let read = |dump: &dyn Dump| {
            let mut bytes = Vec::new();
            dump.pass().unwrap().0.read_to_end(&mut bytes).unwrap();
            bytes
        };
        assert!(!read(&scratch.file).windows(8).any(|it| it == b"a secret"));
        assert!(read(&scratch) == plain);
    }
}
