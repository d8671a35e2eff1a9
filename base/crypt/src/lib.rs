//! Encryption at rest: a disk that encrypts the files of another disk, so that no format above it changes.
//!
//! Each file has a random key. AES-256-XTS encrypts its blocks (`xts.rs`). The user's key wraps the file's key, which
//! lies in two hidden blocks at the front of the file (`header.rs`). No file depends on another one, so files can be
//! renamed, copied and removed freely.

#![forbid(unsafe_code)]

mod disk;
mod file;
mod header;
mod keys;
mod messages;
mod rekey;
#[cfg(test)]
mod tests;
mod xts;

pub use keys::{EncryptionKeys, InvalidKeys};
pub use rekey::{RekeyReport, rekey};
