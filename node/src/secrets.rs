//! The secrets of a cluster's members, and the passwords of etcd's users.
//!
//! Release 0.2.0 took quotes and byte order marks as part of a secret. Peers and stored passwords may still have that
//! spelling, so each reader returns it too.

use crate::errors::Failure;
use slotcask::{Secret, SecretError};
use slotcask_io::saved;
use slotcask_net::settings::{SecretLines, read_private};
use std::path::Path;

/// Derives the keys of one secret from those of its spellings that are long enough.
///
/// # Errors
/// If none is, or memory is short.
pub fn derive<'a>(spellings: impl IntoIterator<Item = &'a [u8]>) -> Result<Secret, SecretError> {
    let keys = spellings.into_iter().map(Secret::new);
    let keys = keys.filter(|key| !matches!(key, Err(SecretError::Short)));
    keys.reduce(|all, key| Ok(all?.or(&key?))).unwrap_or(Err(SecretError::Short))
}

/// Reads the secrets of a cluster, one for each line.
///
/// # Errors
/// If the file cannot be read, or a secret is too short.
pub fn of_members(path: &Path) -> Result<Vec<Secret>, Failure> {
    let name = path.display().to_string();
    read_private(path, &name, |file| {
        let SecretLines { secrets, doubt } = SecretLines::parse(file);
        let lines: Vec<_> = file.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).collect();
        // In UTF-16, a byte of another character can look like a line break. A number would then select a comment.
        let is_aligned = saved::decode(file).split(|byte| *byte == b'\n').count() == lines.len();
        let secret = |(number, meant): &(usize, Vec<u8>)| {
            let literal = lines.get(number - 1).copied().filter(|line| is_aligned && line != meant);
            derive(literal.into_iter().chain([&meant[..]])).map_err(|error| {
                let help = "make a secret with `openssl rand -hex 32`";
                Failure::usage(format!("{name}, line {number}: {error}"), help)
            })
        };
        let keys = secrets.iter().map(secret).collect::<Result<Vec<_>, _>>()?;
        let first = lines.iter().position(|line| !line.is_empty()).unwrap_or(0) + 1;
        let was_comment = secrets.first().is_some_and(|(number, _)| *number > first).then_some(
            "the file begins with a comment, which members of release 0.2.0 send as their secret. This member refuses them: upgrade as SECURITY.md describes. Otherwise, move the comment below the secret",
        );
        let several = (keys.len() > 1).then_some(
            "each line is a secret that admits members; keep only one, except during a rotation",
        );
        for warning in [doubt, was_comment, several].into_iter().flatten() {
            tracing::warn!("{name}: {warning}");
        }
        Ok(keys)
    })
}

/// A password of etcd's API.
pub struct Password {
    /// The password without comments, quotes and blanks.
    pub meant: String,
    /// The first line of its file, or the whole variable, if that differs.
    pub literal: Option<String>,
}

impl Password {
    /// Reads the first password in a file.
    ///
    /// # Errors
    /// If the file cannot be read, or has no text.
    pub fn read(path: &Path) -> Result<Self, Failure> {
        let name = path.display().to_string();
        read_private(path, &name, |file| {
            let line = str::from_utf8(file).ok().and_then(|text| text.lines().next());
            Self::parse(file, line.filter(|line| !line.is_empty()), &name).ok_or_else(|| {
                Failure::usage(format!("{name} has no password"), "write it in one line, as UTF-8")
            })
        })
    }

    /// Reads the password in a variable, if that is set.
    pub fn of_variable(name: &str) -> Option<Self> {
        let value = std::env::var(name).ok()?;
        Self::parse(value.as_bytes(), Some(&value), name)
    }

    fn parse(text: &[u8], literal: Option<&str>, name: &str) -> Option<Self> {
        let SecretLines { secrets, doubt } = SecretLines::parse(text);
        if let Some(doubt) = doubt {
            tracing::warn!("{name}: {doubt}");
        }
        let meant = secrets.first().and_then(|(_, it)| str::from_utf8(it).ok()).or(literal)?;
        let literal = literal.filter(|literal| *literal != meant).map(str::to_owned);
        Some(Self { meant: meant.to_owned(), literal })
    }
}
