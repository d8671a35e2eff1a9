//! The user's keys.

use crate::disk::EncryptedDisk;
use slotcask_io::{Env, saved};
use std::fmt;
use std::sync::Arc;
use zeroize::Zeroizing;

/// Bytes of a key.
const KEY_LEN: usize = 32;

/// The keys of an encrypted store. The first one encrypts new files; all of them decrypt.
///
/// A key is 32 random bytes, not a password. Clones share their memory, which is wiped when the last one is dropped.
/// `Debug` shows only the number of keys.
#[derive(Clone, PartialEq, Eq)]
pub struct EncryptionKeys(Arc<Zeroizing<Vec<[u8; KEY_LEN]>>>);

/// Why a text is no list of keys. No message quotes the text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidKeys {
    /// The text has no key.
    #[error("it has no key; `openssl rand -hex 32` prints a new one")]
    Empty,
    /// A line is not a key.
    #[error(
        "line {line} is not a key; a key has 64 hex digits, as `openssl rand -hex 32` prints them"
    )]
    Malformed {
        /// Number of the line, from 1.
        line: usize,
    },
    /// The text has more than [`EncryptionKeys::PARSED_MAX`] keys.
    #[error(
        "it has more than {} keys; after a rotation of all stores and backups, remove the old keys",
        EncryptionKeys::PARSED_MAX
    )]
    TooMany,
}

impl EncryptionKeys {
    /// Maximum number of keys that [`EncryptionKeys::parse`] accepts.
    pub const PARSED_MAX: usize = 64;

    /// Creates a list with one key.
    #[must_use]
    pub fn new(key: [u8; KEY_LEN]) -> Self {
        Self(Arc::new(Zeroizing::new(vec![key])))
    }

    /// Adds the keys of `older`, which then decrypt only.
    #[must_use]
    pub fn or(&self, older: &Self) -> Self {
        Self(Arc::new(Zeroizing::new([self.all(), older.all()].concat())))
    }

    /// Returns each key as a list of its own, in order.
    pub fn each(&self) -> impl Iterator<Item = Self> {
        self.all().chunks(1).map(|key| Self(Arc::new(Zeroizing::new(key.to_vec()))))
    }

    /// Reads the content of a key file: one key of 64 hex digits in each line. Skips empty lines, and lines that begin
    /// with `#`. A key may be in quotes. The text is UTF-8 or UTF-16, with or without a byte order mark.
    ///
    /// # Errors
    /// [`InvalidKeys`].
    pub fn parse(text: impl AsRef<[u8]>) -> Result<Self, InvalidKeys> {
        // The vector never grows, which would leave copies in freed memory.
        let mut keys = Zeroizing::new(Vec::with_capacity(Self::PARSED_MAX));
        let text = Zeroizing::new(saved::decode(text.as_ref()));
        for (line, digits) in saved::lines(&text).filter(|(_, line)| !saved::is_comment(line)) {
            if keys.len() == Self::PARSED_MAX {
                return Err(InvalidKeys::TooMany);
            }
            keys.push(from_hex(saved::unquote(digits)).ok_or(InvalidKeys::Malformed { line })?);
        }
        if keys.is_empty() { Err(InvalidKeys::Empty) } else { Ok(Self(Arc::new(keys))) }
    }

    /// Returns `env` with a disk that encrypts all files with these keys. An environment that encrypts already stays as
    /// it is.
    #[must_use]
    pub fn wrap(&self, env: Env) -> Env {
        if env.disk.is_encrypted() {
            return env;
        }
        Env { disk: Arc::new(EncryptedDisk::new(&env, self.clone())), ..env }
    }

    pub(crate) fn all(&self) -> &[[u8; KEY_LEN]] {
        &self.0
    }
}

fn from_hex(digits: &[u8]) -> Option<[u8; KEY_LEN]> {
    if digits.len() != 2 * KEY_LEN {
        return None;
    }
    let value = |digit: u8| char::from(digit).to_digit(16);
    let mut key = [0; KEY_LEN];
    for (byte, pair) in key.iter_mut().zip(digits.as_chunks::<2>().0) {
        *byte = (value(pair[0])? << 4 | value(pair[1])?) as u8;
    }
    Some(key)
}

impl fmt::Debug for EncryptionKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EncryptionKeys").field("count", &self.0.len()).finish_non_exhaustive()
    }
}
