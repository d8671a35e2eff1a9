//! Tokens. Every member can verify them with the secret in the state, so a login writes nothing.
//!
//! A token is the lower-case hexadecimal form of these bytes:
//!
//! | bytes | content |
//! | --- | --- |
//! | 32 | HMAC-SHA-256 of the following bytes |
//! | 8 | revision of the users, big-endian |
//! | 8 | time of the login in milliseconds since 1970, big-endian |
//! | 1 to 255 | the user's name |

use crate::auth::rows::{AuthState, NAME_LEN_MAX};
use bytes::{Buf, BufMut};
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

/// The part of a token that only a member can compute.
pub type Signature = [u8; 32];

const HEAD_LEN: usize = size_of::<Signature>() + 16;
const DIGITS: &[u8; 16] = b"0123456789abcdef";

/// What a token claims.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token {
    /// The user.
    pub name: String,
    /// Revision of the users at the login; above 0.
    pub revision: u64,
    /// Time of the login in milliseconds since 1970.
    pub issued_ms: u64,
}

const fn nibble(digit: u8) -> Option<u8> {
    match digit {
        b'0'..=b'9' => Some(digit - b'0'),
        b'a'..=b'f' => Some(digit - b'a' + 10),
        _ => None,
    }
}

impl Token {
    fn claims(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(16 + self.name.len());
        bytes.put_u64(self.revision);
        bytes.put_u64(self.issued_ms);
        bytes.put_slice(self.name.as_bytes());
        bytes
    }

    fn mac(&self, auth: &AuthState) -> Hmac<Sha256> {
        let mac =
            Hmac::<Sha256>::new_from_slice(&auth.secret).expect("HMAC takes keys of any length");
        mac.chain_update(self.claims())
    }

    /// Returns the signed token.
    #[must_use]
    pub fn sign(&self, auth: &AuthState) -> String {
        let bytes = self.mac(auth).finalize().into_bytes().into_iter().chain(self.claims());
        let digits = bytes.flat_map(|byte| [byte >> 4, byte & 15]);
        digits.map(|digit| char::from(DIGITS[usize::from(digit)])).collect()
    }

    /// Decodes a token without verifying it.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<(Self, Signature)> {
        let (pairs, []) = text.as_chunks::<2>() else { return None };
        if !(HEAD_LEN + 1..=HEAD_LEN + NAME_LEN_MAX).contains(&pairs.len()) {
            return None;
        }
        let byte = |[high, low]: &[u8; 2]| Some(nibble(*high)? << 4 | nibble(*low)?);
        let bytes: Vec<u8> = pairs.iter().map(byte).collect::<Option<_>>()?;
        let (signature, mut rest) = bytes.split_first_chunk()?;
        let (revision, issued_ms) = (rest.get_u64(), rest.get_u64());
        let name = std::str::from_utf8(rest).ok()?.to_owned();
        (revision > 0).then_some((Self { name, revision, issued_ms }, *signature))
    }

    /// Returns whether authentication is enabled, and the token was signed since. Compares in constant time.
    #[must_use]
    pub fn is_signed(&self, signature: &Signature, auth: &AuthState) -> bool {
        auth.is_enabled && self.mac(auth).verify_slice(signature).is_ok()
    }
}
