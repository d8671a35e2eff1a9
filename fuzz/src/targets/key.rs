//! The header of an encrypted file, and the user's files of keys and secrets.

use crate::place::{kind_seed, seal_front};
use crate::target::Outcome;
use slotcask::EncryptionKeys;
use slotcask_format::key_header::{KEY_MAGIC, KeyHeader, is_encrypted};
use zerocopy::IntoBytes;

/// An accepted header equals the input, marks its file as encrypted, and does not change when it is sealed again.
pub fn header(data: &[u8]) -> Outcome {
    let is_marked = is_encrypted(data);
    let Ok(header) = KeyHeader::decode(data) else { return Outcome::Rejected };
    assert!(is_marked && data.starts_with(header.as_bytes()));
    let mut again = header;
    again.seal();
    assert_eq!(again, header);
    Outcome::Accepted
}

/// Repairs the checksum of a header.
pub fn reseal(data: &mut [u8]) {
    seal_front(kind_seed(KEY_MAGIC), data, KeyHeader::SIZE);
}

/// Key files with one key, with comments and two keys, and in UTF-16.
pub fn files() -> Vec<Vec<u8>> {
    let (new, old) = ("0aF9".repeat(16), "12".repeat(32));
    let wide = format!("\u{feff}'{new}'\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    vec![wide, new.clone().into_bytes(), format!("# new\r\n{new}\r\n\n  {old}\n").into_bytes()]
}

/// Each secret is within one line, and an accepted file admits its spellings, but no empty password.
pub fn secrets(data: &[u8]) -> Outcome {
    let lines = slotcask_net::settings::SecretLines::parse(data).secrets;
    assert!(lines.iter().all(|(_, secret)| !secret.is_empty() && !secret.contains(&b'\n')));
    let Ok(secret) = slotcask_net::Secret::parse(data, "a file") else { return Outcome::Rejected };
    assert!(secret.spellings().all(|spelling| secret.is(spelling)) && !secret.is(b""));
    Outcome::Accepted
}

/// The case of the digits in an accepted key file does not matter, and each of its keys has 64 of them.
pub fn file(data: &[u8]) -> Outcome {
    let Ok(keys) = EncryptionKeys::parse(data) else { return Outcome::Rejected };
    assert!(data.iter().filter(|byte| byte.is_ascii_hexdigit()).count() >= 64);
    assert_eq!(EncryptionKeys::parse(data.to_ascii_uppercase()), Ok(keys));
    Outcome::Accepted
}
