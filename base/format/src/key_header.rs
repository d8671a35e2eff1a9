//! The header of an encrypted file. It holds the file's own key, wrapped by the user's key. Each of the first two blocks
//! of the file begins with a copy.

use crate::block::BLOCK_SIZE;
use crate::check;
use crate::checksum::Seed;
use crate::layout::layout;
use crate::reason::Reason;
use zerocopy::IntoBytes;
use zerocopy::little_endian::{U16, U32, U64};

/// Magic number of an encrypted file.
pub const KEY_MAGIC: u32 = u32::from_le_bytes(*b"SCEK");
/// AES-256-XTS for the blocks, and XChaCha20-Poly1305 for the file's key.
pub const CIPHER_XTS: u16 = 1;
/// Bytes of the blocks with the two copies. The file's content follows them.
pub const KEY_BLOCKS_SIZE: usize = 2 * BLOCK_SIZE;

layout! {
    /// The header of an encrypted file.
    KeyHeader = 120 {
        checksum: U64 = "XXH3-64 of bytes 8 to 120; seed: magic",
        magic: U32 = "`SCEK`",
        version: U16 = "format version",
        cipher: U16 = "1: AES-256-XTS, with a key wrapped by XChaCha20-Poly1305",
        nonce: [u8; 24] = "random nonce of the wrapping",
        wrapped: [u8; 64] = "the file's key, encrypted with the user's key",
        tag: [u8; 16] = "Poly1305 tag of the wrapped key and of bytes 8 to 16",
    }
}

impl KeyHeader {
    /// Creates a header without a key. The caller fills in the key and its tag, and seals the header.
    #[must_use]
    pub const fn new(nonce: [u8; 24]) -> Self {
        Self {
            checksum: U64::ZERO,
            magic: U32::new(KEY_MAGIC),
            version: U16::new(crate::FORMAT_VERSION),
            cipher: U16::new(CIPHER_XTS),
            nonce,
            wrapped: [0; 64],
            tag: [0; 16],
        }
    }

    /// The bytes that the tag authenticates beside the key.
    #[must_use]
    pub fn associated(&self) -> [u8; 8] {
        std::array::from_fn(|at| self.as_bytes()[8 + at])
    }

    /// Sets the checksum.
    pub fn seal(&mut self) {
        self.checksum = U64::new(Seed::header(KEY_MAGIC).checksum(&self.as_bytes()[8..]));
    }

    /// Reads one copy. The checksum tells damage from a wrong key, which only fails to match the tag.
    ///
    /// # Errors
    /// Fails if `bytes` does not start with a valid header.
    pub fn decode(bytes: &[u8]) -> Result<Self, Reason> {
        let (header, _) = check::front::<Self>(bytes)?;
        check::magic(KEY_MAGIC, header.magic.get())?;
        check::checksum("key of a file", Seed::header(KEY_MAGIC), header.as_bytes())?;
        check::version(header.version.get())?;
        match header.cipher.get() {
            CIPHER_XTS => Ok(header),
            found => Err(Reason::Unknown { what: "cipher", found: found.into() }),
        }
    }
}

/// Returns whether `front`, the first blocks of a file, has the magic of an encrypted file in either copy.
#[must_use]
pub fn is_encrypted(front: &[u8]) -> bool {
    let magic = KEY_MAGIC.to_le_bytes();
    front.chunks(BLOCK_SIZE).take(2).any(|block| block.get(8..12) == Some(&magic))
}
