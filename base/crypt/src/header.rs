//! The two hidden blocks of a file. Each has the file's key, wrapped by the user's key.
//!
//! Both blocks are synced before the file grows. So a file that ends within them is empty, and a longer one without a
//! valid copy is damaged.

use crate::keys::EncryptionKeys;
use chacha20poly1305::{AeadInOut, KeyInit, XChaCha20Poly1305};
use slotcask_format::key_header::{KEY_BLOCKS_SIZE, KeyHeader};
use slotcask_format::{BLOCK_SIZE, Reason, mutants};
use slotcask_io::{AlignedBuf, Entropy, File, IoError, IoErrorKind, Result};
use std::path::Path;
use zerocopy::IntoBytes;
use zeroize::Zeroizing;

/// Bytes in front of a file's content.
pub(crate) const HIDDEN: u64 = KEY_BLOCKS_SIZE as u64;

/// The key of one file.
pub(crate) type FileKey = Zeroizing<[u8; 64]>;

/// Offsets and magics of the files that make a directory a store, a Raft log or a member. In plain, these files are so
/// short that they would look empty.
const PLAIN: [(usize, &[u8]); 3] = [(8, b"SCAS"), (8, b"SCRL"), (0, b"SCID")];

/// Creates a random key.
pub(crate) fn new_key(entropy: &dyn Entropy) -> FileKey {
    let mut key = Zeroizing::new([0; 64]);
    if !mutants::active("same_file_key") {
        entropy.fill(&mut *key);
    }
    key
}

/// Creates one block of a header, in which the first of `keys` wraps `key`.
pub(crate) fn block(keys: &EncryptionKeys, entropy: &dyn Entropy, key: &FileKey) -> AlignedBuf {
    let mut nonce = [0; 24];
    entropy.fill(&mut nonce);
    let mut header = KeyHeader::new(nonce);
    header.wrapped = **key;
    let (cipher, associated) =
        (XChaCha20Poly1305::new((&keys.all()[0]).into()), header.associated());
    let tag =
        cipher.encrypt_inout_detached(&nonce.into(), &associated, (&mut header.wrapped[..]).into());
    header.tag = tag.expect("a key is short enough").into();
    header.seal();
    let mut block = AlignedBuf::zeroed(BLOCK_SIZE);
    block[..KeyHeader::SIZE].copy_from_slice(header.as_bytes());
    block
}

/// The state of one copy.
pub(crate) enum Copy {
    /// The user's key with this index unwraps it.
    Open(FileKey, usize),
    /// It is whole, and no key fits.
    Foreign,
    /// It is damaged, or was never written.
    Damaged,
}

impl Copy {
    pub(crate) fn of(header: &KeyHeader, keys: &EncryptionKeys) -> Self {
        let unwrap = |(index, user): (usize, &[u8; 32])| {
            let mut key = Zeroizing::new(header.wrapped);
            let (nonce, tag) = (header.nonce.into(), header.tag.into());
            let cipher = XChaCha20Poly1305::new(user.into());
            let opened = cipher.decrypt_inout_detached(
                &nonce,
                &header.associated(),
                (&mut key[..]).into(),
                &tag,
            );
            opened.ok().map(|()| Self::Open(key, index))
        };
        keys.all().iter().enumerate().find_map(unwrap).unwrap_or(Self::Foreign)
    }

    pub(crate) const fn is_open(&self) -> bool {
        matches!(self, Self::Open(..))
    }
}

/// The header that a file has.
pub(crate) struct Header {
    pub(crate) copies: [Copy; 2],
    /// The file ends within its hidden blocks.
    pub(crate) is_empty: bool,
}

impl Header {
    /// Reads and unwraps both copies.
    ///
    /// # Errors
    /// Errors of the disk, and of the kinds `NotEncrypted` and `NewerCipher`.
    pub(crate) fn read(file: &dyn File, path: &Path, keys: &EncryptionKeys) -> Result<Self> {
        let len = file.size()?;
        let mut blocks = AlignedBuf::zeroed(len.min(HIDDEN) as usize / BLOCK_SIZE * BLOCK_SIZE);
        if !blocks.is_empty() {
            file.read_at(0, &mut blocks)?;
        }
        let mut copies = [Copy::Damaged, Copy::Damaged];
        let read = if mutants::active("one_header") { 1 } else { 2 };
        for (copy, block) in copies.iter_mut().zip(blocks.chunks(BLOCK_SIZE)).take(read) {
            match KeyHeader::decode(block) {
                Ok(header) => *copy = Copy::of(&header, keys),
                Err(reason @ (Reason::Version { .. } | Reason::Unknown { .. })) => {
                    let kind = IoErrorKind::NewerCipher;
                    return Err(IoError::new("open", path, kind, reason.to_string()));
                }
                Err(_) => {}
            }
        }
        let is_plain =
            |block: &[u8]| PLAIN.iter().any(|(at, magic)| block[*at..].starts_with(magic));
        if matches!(copies, [Copy::Damaged, Copy::Damaged])
            && blocks.chunks(BLOCK_SIZE).any(is_plain)
        {
            let why = "it is not encrypted, but a key was given";
            return Err(IoError::new("open", path, IoErrorKind::NotEncrypted, why));
        }
        Ok(Self { copies, is_empty: len <= HIDDEN && !mutants::active("torn_header_is_damage") })
    }

    /// Returns the file's key, or `None` for an empty file without one.
    ///
    /// # Errors
    /// Errors of the kinds `WrongKey` and `KeyDamaged`.
    pub(crate) fn key(&self, path: &Path) -> Result<Option<FileKey>> {
        let refuse = |kind, why: &str| Err(IoError::new("open", path, kind, why));
        match &self.copies {
            // A write for another file has hit one copy, and nothing tells which.
            [Copy::Open(first, _), Copy::Open(second, _)] if first != second && !self.is_empty => {
                refuse(IoErrorKind::KeyDamaged, "the two copies of the file's key differ")
            }
            [Copy::Open(key, _), _] | [_, Copy::Open(key, _)] => Ok(Some(key.clone())),
            _ if self.is_empty => Ok(None),
            [Copy::Damaged, Copy::Damaged] => {
                refuse(IoErrorKind::KeyDamaged, "both copies of the file's key are damaged")
            }
            _ => refuse(IoErrorKind::WrongKey, "it is encrypted with a key that was not given"),
        }
    }

    /// Describes a copy that cannot be used.
    pub(crate) fn notice(&self) -> Option<&'static str> {
        let unusable = self.copies.iter().find(|copy| !copy.is_open() && !self.is_empty)?;
        Some(match unusable {
            Copy::Foreign => {
                "one copy of the file's key needs another key; `slotcask rekey` completes the rotation"
            }
            _ => "one copy of the file's key is damaged; `slotcask rekey` repairs it",
        })
    }
}
