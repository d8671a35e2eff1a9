//! The text of a script, its checksum and its flags.

use sha1::{Digest, Sha1};
use std::fmt;

/// SHA-1 of a script, by which clients name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Sha([u8; 20]);

impl Sha {
    /// Computes the checksum.
    pub fn of(text: &[u8]) -> Self {
        Self(Sha1::digest(text).into())
    }

    /// Parses 40 hexadecimal digits.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut sha = [0; 20];
        if text.len() != 40 {
            return None;
        }
        for (byte, digits) in sha.iter_mut().zip(text.chunks(2)) {
            let digit = |at: usize| char::from(digits[at]).to_digit(16);
            *byte = (digit(0)? << 4 | digit(1)?) as u8;
        }
        Some(Self(sha))
    }
}

impl fmt::Display for Sha {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(formatter, "{byte:02x}"))
    }
}

/// The text and flags of a script.
#[derive(Debug)]
pub struct Script {
    /// The digest by which clients name the script.
    pub sha: Sha,
    /// The source, without the text of a `#!` line. That line's newline is kept, so that line numbers do not change.
    pub text: Vec<u8>,
    /// The first line has the flag `no-writes`.
    pub is_read_only: bool,
    /// The first line has the flag `allow-oom`. `None` if the script has no `#!` line.
    pub allows_oom: Option<bool>,
    /// The first line has the flag `no-cluster`.
    pub refuses_hash_slots: bool,
    /// The first line has the flag `allow-cross-slot-keys`, or the script has no `#!` line.
    pub may_cross_slots: bool,
}

impl Script {
    /// Reads the flags of a script from its first line, if that begins with `#!`.
    ///
    /// # Errors
    /// If the line is invalid, in the words of Redis.
    pub fn new(text: &[u8]) -> Result<Self, String> {
        let mut script = Self {
            sha: Sha::of(text),
            text: text.to_vec(),
            is_read_only: false,
            allows_oom: None,
            refuses_hash_slots: false,
            may_cross_slots: true,
        };
        if !text.starts_with(b"#!") {
            return Ok(script);
        }
        let end = text.iter().position(|byte| *byte == b'\n').ok_or("Invalid script shebang")?;
        let line = String::from_utf8_lossy(&text[..end]);
        let mut words = line.split_whitespace();
        match words.next() {
            Some("#!lua") => {}
            engine => {
                let engine = engine.unwrap_or_default();
                return Err(format!("Unexpected engine in script shebang: {engine}"));
            }
        }
        (script.allows_oom, script.may_cross_slots) = (Some(false), false);
        for word in words {
            let flags = word.strip_prefix("flags=");
            let flags = flags.ok_or_else(|| format!("Unknown lua shebang option: {word}"))?;
            for flag in flags.split(',').filter(|flag| !flag.is_empty()) {
                match flag {
                    "no-writes" => script.is_read_only = true,
                    "allow-oom" => script.allows_oom = Some(true),
                    "no-cluster" => script.refuses_hash_slots = true,
                    "allow-cross-slot-keys" => script.may_cross_slots = true,
                    // This flag lifts a limit that this server does not have.
                    "allow-stale" => {}
                    flag => return Err(format!("Unexpected flag in script shebang: {flag}")),
                }
            }
        }
        script.text.drain(..end);
        Ok(script)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn checksums_have_40_digits() {
        let sha = Sha::of(b"return 1+1");
        assert_eq!(sha.to_string(), "a27e7e8a43702b7046d4f6a7ccf5b60cef6b9bd9");
        assert_eq!(Sha::parse(b"A27E7E8A43702B7046D4F6A7CCF5B60CEF6B9BD9"), Some(sha));
        assert_eq!((Sha::parse(b"a27e"), Sha::parse(&[b'x'; 40])), (None, None));
    }

    #[test]
    fn flags_stand_in_the_first_line() {
        let script = Script::new(b"#!lua flags=no-writes,allow-stale\nreturn 1").unwrap();
        assert!(script.is_read_only && script.text == b"\nreturn 1");
        assert_eq!(script.allows_oom, Some(false));
        assert_eq!(Script::new(b"#!lua flags=allow-oom\n").unwrap().allows_oom, Some(true));
        assert_eq!(Script::new(b"return 1").unwrap().allows_oom, None);
        for (text, error) in [
            ("#!lua", "Invalid script shebang"),
            ("#!js\n", "Unexpected engine in script shebang: #!js"),
            ("#!lua name=a\n", "Unknown lua shebang option: name=a"),
            ("#!lua flags=what?\n", "Unexpected flag in script shebang: what?"),
        ] {
            assert_eq!(Script::new(text.as_bytes()).unwrap_err(), error);
        }
    }
}
