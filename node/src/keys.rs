//! The keys of `--key-file`. They apply to every store, follower, backup and member that the process opens or creates.

use crate::errors::Failure;
use slotcask::{EncryptionKeys, Options};
use slotcask_net::settings::read_private;
use std::path::Path;
use std::sync::OnceLock;

static KEYS: OnceLock<EncryptionKeys> = OnceLock::new();

/// Reads the key file of this process, if it has one.
///
/// # Errors
/// As [`read`].
pub fn adopt(file: Option<&Path>) -> Result<(), Failure> {
    if let Some(keys) = file.map(read).transpose()? {
        KEYS.get_or_init(|| keys);
    } else if std::env::var_os("SLOTCASK_KEY_FILE").is_some() {
        tracing::warn!("SLOTCASK_KEY_FILE is empty, so new stores are not encrypted");
    }
    Ok(())
}

/// The keys of this process.
pub fn given() -> Option<&'static EncryptionKeys> {
    KEYS.get()
}

/// The default options of a store, with the keys of this process. All verbs begin with these options.
pub fn options() -> Options {
    given().cloned().into_iter().fold(Options::new(), Options::encryption)
}

/// Reads a key file once, so that it can be a pipe.
///
/// # Errors
/// If the file cannot be read, or is no list of keys. No message quotes its content.
pub fn read(path: &Path) -> Result<EncryptionKeys, Failure> {
    if path.to_str().is_some_and(|text| EncryptionKeys::parse(text).is_ok()) && !path.exists() {
        return Err(Failure::usage(
            "a key was given in the place of its file",
            "write the key to a file, and name that file",
        ));
    }
    let name = format!("the key file {}", path.display());
    read_private(path, &name, |text| parse(text, &name))
}

fn parse(text: &[u8], name: &str) -> Result<EncryptionKeys, Failure> {
    if text.windows(10).any(|bytes| bytes == b"-----BEGIN") {
        let help = "--key-file encrypts files; give the key of a certificate with --tls-key-file or --etcd-key-file";
        return Err(Failure::usage(format!("{name} is a PEM file"), help));
    }
    EncryptionKeys::parse(text).map_err(|error| {
        let text = error.to_string();
        let (what, help) =
            text.split_once("; ").unwrap_or((&text, "see docs/operating/ENCRYPTION.md"));
        Failure::usage(format!("{name}: {what}"), help)
    })
}
