//! The secret that clients send with `AUTH`. It comes from a file or the environment, never from the command line, and
//! is never printed.

use crate::Error;
use std::fmt;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use subtle::{Choice, ConstantTimeEq};

/// Environment variable for the secret.
pub const VARIABLE: &str = "SLOTCASK_SECRET";

/// Maximum bytes of a secret.
const LEN_MAX: usize = 512;

/// The secret. It is padded with zeros, so that the time of a comparison does not depend on its length.
pub struct Secret {
    bytes: [u8; LEN_MAX],
    len: usize,
}

impl Secret {
    fn new(secret: &[u8], place: &str) -> Result<Self, Error> {
        if secret.is_empty() || secret.len() > LEN_MAX {
            return Err(Error::invalid(
                format!("the secret in {place} has {} bytes", secret.len()),
                format!(
                    "a secret has 1 to {LEN_MAX} bytes; 32 random bytes as hex digits are a good choice"
                ),
            ));
        }
        let mut bytes = [0; LEN_MAX];
        bytes[..secret.len()].copy_from_slice(secret);
        Ok(Self { bytes, len: secret.len() })
    }

    /// Reads the secret from `file`, or from the environment if `file` is `None`. Returns `None` if there is no secret.
    ///
    /// # Errors
    /// If the file cannot be read, or the secret is invalid.
    pub fn find(file: Option<&Path>) -> Result<Option<Self>, Error> {
        let Some(path) = file else {
            let value = std::env::var_os(VARIABLE).filter(|value| !value.is_empty());
            return value.map(|value| Self::new(value.as_encoded_bytes(), VARIABLE)).transpose();
        };
        let name = path.display().to_string();
        let text = std::fs::read(path).map_err(|error| Error::Io(name.clone(), error))?;
        let mode = std::fs::metadata(path).map_or(0, |file| file.permissions().mode());
        if mode & 0o007 != 0 {
            tracing::warn!(
                file = name,
                "every user of this machine can read the secret: chmod 600"
            );
        }
        let line = text.strip_suffix(b"\n").unwrap_or(&text);
        Self::new(line.strip_suffix(b"\r").unwrap_or(line), &name).map(Some)
    }

    /// The bytes of the secret, to derive a key.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes[..self.len]
    }

    /// Compares in constant time.
    pub fn is(&self, given: &[u8]) -> bool {
        let mut bytes = [0; LEN_MAX];
        let len = given.len().min(LEN_MAX);
        bytes[..len].copy_from_slice(&given[..len]);
        let same_len: Choice = (self.len as u64).ct_eq(&(given.len() as u64));
        (same_len & self.bytes.ct_eq(&bytes)).into()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Secret")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compares_all_of_it() {
        let secret = Secret::new(b"abc", "a test").unwrap();
        assert!(secret.is(b"abc"));
        for wrong in [&b""[..], b"ab", b"abd", b"abc\0", &[b'a'; 600]] {
            assert!(!secret.is(wrong), "{}", wrong.escape_ascii());
        }
        assert_eq!(format!("{secret:?}"), "Secret");
        assert!(Secret::new(b"", "a test").is_err());
    }
}
