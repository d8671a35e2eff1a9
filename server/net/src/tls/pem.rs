//! Reads certificates and private keys from PEM files. Errors say how to convert files of other formats.

use super::advice::OTHER_KEY;
use super::curves::signing_key;
use super::x509::{Leaf, Serial, revoked};
use crate::shell_word;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{Error, InconsistentKeys};
use slotcask_io::saved;
use std::fmt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Maximum size of a PEM file in bytes. A bundle of all public CA certificates needs a quarter of it.
const LEN_MAX: usize = 1 << 20;

/// First byte of a sequence in DER, with which certificates, keys and PKCS#12 files begin.
const SEQUENCE: u8 = 0x30;

/// First byte of a number in DER.
const INTEGER: u8 = 0x02;

/// The cryptography for all connections.
#[expect(
    deprecated,
    reason = "providers with post-quantum key exchange do not build with cargo alone"
)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// A PEM file, and the option that names it.
#[derive(Debug, Clone)]
pub struct PemFile {
    option: &'static str,
    path: PathBuf,
}

impl fmt::Display for PemFile {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.option, self.path.display())
    }
}

impl PemFile {
    /// The file at `path`, which `option` names.
    pub fn new(option: &'static str, path: &Path) -> Self {
        Self { option, path: path.to_owned() }
    }

    /// Reads all certificates in the file.
    ///
    /// # Errors
    /// If the file cannot be read, or has none.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, crate::Error> {
        let bytes = self.read()?;
        let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&bytes).collect();
        match found {
            Ok(found) if !found.is_empty() => Ok(found),
            _ => Err(self.lacks("certificate", &bytes)),
        }
    }

    /// Reads the private key in the file.
    ///
    /// # Errors
    /// If the file cannot be read, or has none.
    pub fn key(&self) -> Result<PrivateKeyDer<'static>, crate::Error> {
        let bytes = self.read()?;
        PrivateKeyDer::from_pem_slice(&bytes).map_err(|_| self.lacks("private key", &bytes))
    }

    /// Reads the certificates that the revocation lists in the file name. The file may also be one list in DER.
    ///
    /// # Errors
    /// If the file cannot be read, or has no list.
    pub fn revoked(&self) -> Result<Vec<Serial>, crate::Error> {
        let bytes = self.read()?;
        let lists = CertificateRevocationListDer::pem_slice_iter(&bytes);
        let lists: Option<Vec<_>> = lists.map(|list| revoked(&list.ok()?)).collect();
        let found = match lists {
            Some(lists) if lists.is_empty() => revoked(&bytes),
            lists => lists.map(|lists| lists.concat()),
        };
        found.ok_or_else(|| {
            let help =
                "name a file that `openssl ca -gencrl` or `cfssl gencrl | base64 -d` has written";
            crate::Error::invalid(format!("{self} has no complete revocation list"), help)
        })
    }

    /// Returns a value that changes when the file is written or replaced; `None` if it is missing, or no regular file.
    pub fn stamp(&self) -> Option<[i64; 4]> {
        let file = self.path.metadata().ok().filter(std::fs::Metadata::is_file)?;
        Some([file.ino().cast_signed(), file.len().cast_signed(), file.ctime(), file.ctime_nsec()])
    }

    fn read(&self) -> Result<Vec<u8>, crate::Error> {
        let help = "name a PEM file: text that begins with -----BEGIN";
        let file = crate::settings::read(&self.path, &self.to_string(), LEN_MAX, help)?;
        let text = saved::decode(&file);
        let lines: Vec<_> = saved::lines(&text).map(|(_, line)| line).collect();
        let is_pem = lines.iter().any(|line| line.starts_with(b"-----BEGIN"));
        Ok(if is_pem { lines.join(&b'\n') } else { file.to_vec() })
    }

    /// Builds the error for a file that does not contain the `wanted` item.
    fn lacks(&self, wanted: &str, bytes: &[u8]) -> crate::Error {
        let file = shell_word(&self.path.to_string_lossy());
        let has = |text: &[u8]| bytes.windows(text.len()).any(|window| window == text);
        let key_of = format!("openssl pkey -in {file} -out key.pem");
        let (found, help) = match content(bytes) {
            Some([INTEGER, 1, 3, ..]) => {
                let command = match wanted {
                    "certificate" => format!("openssl pkcs12 -in {file} -nokeys -out cert.pem"),
                    _ => format!("openssl pkcs12 -in {file} -nocerts -nodes -out key.pem"),
                };
                ("is a PKCS#12 file", format!("convert it: {command}"))
            }
            Some([INTEGER, ..]) => {
                ("is a key in the format DER", format!("convert it: {key_of} -inform DER"))
            }
            Some([SEQUENCE, ..]) => (
                "is a certificate in the format DER",
                format!("convert it: openssl x509 -inform DER -in {file} -out cert.pem"),
            ),
            _ if wanted != "certificate" && has(b"ENCRYPTED") => (
                "has a private key with a passphrase",
                format!("take the passphrase off, and protect the file instead: {key_of}"),
            ),
            _ if has(b"-----BEGIN") => (
                match wanted {
                    "certificate" => "has no complete certificate",
                    _ => "has no complete private key",
                },
                "certificates and keys have options of their own: check that each names its file"
                    .to_owned(),
            ),
            _ => ("is no PEM file", "name a text file that begins with -----BEGIN".to_owned()),
        };
        crate::Error::invalid(format!("{self} {found}"), help)
    }
}

/// Returns the content of the sequence with which `bytes` begin, if they are DER.
fn content(bytes: &[u8]) -> Option<&[u8]> {
    match bytes {
        [SEQUENCE, len, rest @ ..] if *len >= 0x80 => rest.get(usize::from(len & 0x7f)..),
        [SEQUENCE, _, rest @ ..] => Some(rest),
        _ => None,
    }
}

/// Reads a certificate with its chain, and its private key.
///
/// # Errors
/// If a file is unsuitable, or the key is not that of the certificate.
pub fn identity(certificate: &PemFile, key: &PemFile) -> Result<CertifiedKey, crate::Error> {
    let chain = certificate.certificates()?;
    let signer = signing_key(&key.key()?).ok_or_else(|| {
        crate::Error::invalid(format!("{key} has a key of a kind that is not supported"), OTHER_KEY)
    })?;
    let leaf = Leaf::of(&chain[0]).der.into_owned();
    match CertifiedKey::new(vec![leaf], Arc::clone(&signer)).keys_match() {
        Ok(()) | Err(Error::InconsistentKeys(InconsistentKeys::Unknown)) => {
            Ok(CertifiedKey::new(chain, signer))
        }
        Err(Error::InconsistentKeys(_)) => Err(crate::Error::invalid(
            format!("{key} is not the key of {certificate}"),
            "name the key that was made with the certificate; in a file with several certificates, that one comes first",
        )),
        Err(error) => Err(crate::Error::invalid(
            format!("{certificate}: {error}"),
            "get the certificate again, without critical extensions of its own; `openssl x509 -noout -text -in FILE` shows them",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_say_how_to_convert_a_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let file = PemFile::new("--tls-key-file", &path);
        let locked =
            "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n";
        for (bytes, what, help) in [
            (&[0x30, 0x82, 9, 9, 2, 1, 3][..], "is a PKCS#12 file", "openssl pkcs12 -in "),
            (&[0x30, 0x82, 9, 9, 2, 1, 0], "is a key in the format DER", "-inform DER"),
            (&[0x30, 0x82, 9, 9, 0x30, 1], "is a certificate in the format DER", "openssl x509 "),
            (&[0x30, 9, 0x30], "is a certificate in the format DER", "openssl x509 "),
            (locked.as_bytes(), "a private key with a passphrase", "openssl pkey -in "),
            (
                b"-----BEGIN CERTIFICATE-----\n",
                "has no complete private key",
                "each names its file",
            ),
            (b"", "is no PEM file", "-----BEGIN"),
            (&[0x30], "is no PEM file", "-----BEGIN"),
            (&[0x30, 0xff, 1], "is no PEM file", "-----BEGIN"),
            (&[b'x'; (1 << 20) + 1], "has more than 1024 KiB", "-----BEGIN"),
        ] {
            std::fs::write(&path, bytes).unwrap();
            let failure = file.key().unwrap_err();
            let text = failure.to_string();
            assert!(text.starts_with("--tls-key-file "), "{text}");
            assert!(text.contains(what), "{what}: {text}");
            assert!(failure.help().contains(help), "{what}: {}", failure.help());
        }
    }
}
