//! Reads the files of bbolt, such as the snapshots of etcd.
//!
//! A file has pages of one size. The first two describe it; the others form B+trees, one for each bucket and one that
//! lists the buckets. Only the first two have checksums, but a snapshot of etcd ends with the SHA-256 of all pages.
//!
//! The reader trusts nothing in the file. A scan reads each page at most once, and holds one leaf in memory.

#![forbid(unsafe_code)]

mod entries;
mod meta;
mod node;
#[doc(hidden)]
pub mod sample;

pub use entries::Entries;
pub use meta::is_bolt;

use meta::Meta;
use node::Node;
use sha2::{Digest, Sha256};
use std::collections::HashSet;
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};

/// Maximum bytes of a leaf or a branch. A leaf of etcd has at most four values that exceed a page.
pub const NODE_LEN_MAX: u64 = 128 << 20;
/// Bytes of the checksum at the end of a snapshot.
const CHECKSUM_LEN: u64 = 32;

/// Result with an [`Error`].
pub type Result<T> = std::result::Result<T, Error>;

/// Reason why a file cannot be read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The system could not read the file.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The file has another format.
    #[error("this file is not a bbolt database")]
    Foreign,
    /// The file has an unknown version of the format.
    #[error("this bbolt database has format {0}, and only format 2 is known")]
    Version(u32),
    /// The end of the file is missing.
    #[error("the file is cut short: it has {found} of at least {needed} bytes")]
    Cut {
        /// Length of the file.
        found: u64,
        /// Length that its first pages announce.
        needed: u64,
    },
    /// The SHA-256 at the end is not that of the pages.
    #[error("the file is damaged: its SHA-256 does not match")]
    Checksum,
    /// A page contradicts the format.
    #[error("page {page} is damaged: {reason}")]
    Damaged {
        /// Number of the page.
        page: u64,
        /// The contradiction.
        reason: &'static str,
    },
}

/// An open file.
#[derive(Debug)]
pub struct Bolt<R> {
    file: R,
    meta: Meta,
    has_checksum: bool,
}

impl<R: Read + Seek> Bolt<R> {
    /// Checks the first pages and the length. If the file ends with a SHA-256, reads all of it to verify that.
    ///
    /// # Errors
    /// See [`Error`].
    pub fn open(mut file: R) -> Result<Self> {
        let len = file.seek(SeekFrom::End(0))?;
        let meta = Meta::read(&mut file, len)?;
        // The file of a running etcd has whole pages, and may have unused ones at its end.
        let has_checksum = match len % meta.page_len {
            0 => false,
            CHECKSUM_LEN => true,
            rest if rest < CHECKSUM_LEN => {
                return Err(Error::Cut { found: len, needed: len - rest + CHECKSUM_LEN });
            }
            _ => {
                return Err(Error::Damaged {
                    page: len / meta.page_len,
                    reason: "it is incomplete",
                });
            }
        };
        if has_checksum {
            let (mut hasher, mut expected) = (Sha256::new(), [0; CHECKSUM_LEN as usize]);
            file.rewind()?;
            let mut pages = BufReader::with_capacity(1 << 18, (&mut file).take(len - CHECKSUM_LEN));
            while let bytes @ [_, ..] = pages.fill_buf()? {
                let len = bytes.len();
                hasher.update(bytes);
                pages.consume(len);
            }
            file.read_exact(&mut expected)?;
            if hasher.finalize()[..] != expected {
                return Err(Error::Checksum);
            }
        }
        Ok(Self { file, meta, has_checksum })
    }

    /// Returns whether a SHA-256 covers the file. Without it, only damage that breaks the structure is noticed.
    pub const fn has_checksum(&self) -> bool {
        self.has_checksum
    }

    /// Returns the entries of a bucket at the top level, in the order of their keys; `None` if there is no such bucket.
    ///
    /// # Errors
    /// [`Error::Damaged`], [`Error::Io`].
    pub fn bucket(&mut self, name: &[u8]) -> Result<Option<Entries<'_, R>>> {
        let mut buckets = Entries::at(&mut self.file, self.meta, self.meta.root);
        let (mut found, mut roots) = (None, HashSet::new());
        while let Some(entry) = buckets.advance()? {
            let root = entry.value.first_chunk().map_or(0, |root| u64::from_le_bytes(*root));
            if entry.is_bucket && root != 0 && !roots.insert(root) {
                return Err(Error::Damaged { page: root, reason: "two buckets begin at it" });
            }
            if entry.key == name {
                found = Some((entry.page, entry.is_bucket, entry.value.to_vec()));
            }
        }
        let Some((page, is_bucket, mut value)) = found else { return Ok(None) };
        // A bucket is the number of its root page, and a counter. A small one has the number 0, and its leaf follows.
        if !is_bucket || value.len() < 16 || (value.len() > 16 && number::<8>(&value, 0) != 0) {
            return Err(Error::Damaged { page, reason: "a bucket is malformed" });
        }
        Ok(Some(match number::<8>(&value, 0) {
            0 => Entries::of(&mut self.file, self.meta, Node::inline(page, value.split_off(16))?),
            root => Entries::at(&mut self.file, self.meta, root),
        }))
    }
}

/// Returns the little-endian number of `LEN` bytes at `at`. The caller has checked the bounds.
fn number<const LEN: usize>(bytes: &[u8], at: usize) -> u64 {
    let mut whole = [0; 8];
    whole[..LEN].copy_from_slice(&bytes[at..at + LEN]);
    u64::from_le_bytes(whole)
}

#[cfg(test)]
mod tests;
