//! The secret that clients send with `AUTH`. It comes from a file or the environment, never from the command line, and
//! is never printed.

use crate::Error;
use crate::settings::{SecretLines, read_private};
use std::fmt;
use std::path::Path;
use subtle::{Choice, ConstantTimeEq};

/// Environment variable for the secret.
pub const VARIABLE: &str = "SLOTCASK_SECRET";

/// Maximum bytes of a secret.
const LEN_MAX: usize = 512;

/// The secret, in up to two spellings: the text as it is, and without its comments, quotes and blanks. Clients that
/// read the same file, and servers of release 0.2.0, use the first.
pub struct Secret {
    /// Bytes and length. They are padded with zeros, so that the time of a comparison does not depend on the length.
    spellings: Vec<([u8; LEN_MAX], usize)>,
    doubt: Option<String>,
}

fn padded(text: &[u8]) -> ([u8; LEN_MAX], usize) {
    let (mut bytes, len) = ([0; LEN_MAX], text.len().min(LEN_MAX));
    bytes[..len].copy_from_slice(&text[..len]);
    (bytes, text.len())
}

impl Secret {
    fn new(text: &[u8], place: &str) -> Result<Self, Error> {
        Self::spelled(text, &SecretLines::parse(text), place)
    }

    fn spelled(literal: &[u8], lines: &SecretLines, place: &str) -> Result<Self, Error> {
        let (meant, doubt) = match &lines.secrets[..] {
            [] => (literal, Some("the secret is blank; make one with `openssl rand -hex 32`")),
            [(_, meant)] => (&meant[..], lines.doubt),
            _ => (
                literal,
                Some(
                    "all lines together are one secret; a second secret belongs in --other-secret-file",
                ),
            ),
        };
        let fitting = [literal, meant].into_iter().filter(|it| (1..=LEN_MAX).contains(&it.len()));
        let mut spellings: Vec<_> = fitting.map(padded).collect();
        spellings.dedup();
        if spellings.is_empty() {
            return Err(Error::invalid(
                format!("the secret in {place} has {} bytes", meant.len()),
                format!(
                    "a secret has 1 to {LEN_MAX} bytes; 32 random bytes as hex digits are a good choice"
                ),
            ));
        }
        Ok(Self { spellings, doubt: doubt.map(|doubt| format!("{place}: {doubt}")) })
    }

    /// Reads the content of a file. Messages call it `name`.
    ///
    /// # Errors
    /// If the secret is empty or too long.
    pub fn parse(file: &[u8], name: &str) -> Result<Self, Error> {
        let line = file.strip_suffix(b"\n").unwrap_or(file);
        Self::spelled(line.strip_suffix(b"\r").unwrap_or(line), &SecretLines::parse(file), name)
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
        read_private(path, &name, |file| Self::parse(file, &name)).map(Some)
    }

    /// Logs a warning if the secret is probably not the intended one.
    pub fn warn_of_doubt(&self) {
        if let Some(doubt) = &self.doubt {
            tracing::warn!("{doubt}");
        }
    }

    /// The bytes of the first spelling.
    pub fn bytes(&self) -> &[u8] {
        self.spellings().next().unwrap_or_default()
    }

    /// The spellings, in the order in which a client tries them.
    pub fn spellings(&self) -> impl Iterator<Item = &[u8]> {
        self.spellings.iter().map(|(bytes, len)| &bytes[..*len])
    }

    /// Compares with each spelling in constant time.
    pub fn is(&self, given: &[u8]) -> bool {
        let given = padded(given);
        let each =
            self.spellings.iter().map(|(bytes, len)| len.ct_eq(&given.1) & bytes.ct_eq(&given.0));
        each.fold(Choice::from(0), |any, is_equal| any | is_equal).into()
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
