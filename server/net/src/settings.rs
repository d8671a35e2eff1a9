//! Reads the files that options name, and finds the secrets in them.

use crate::Error;
use parking_lot::Mutex;
use slotcask_io::saved;
use std::collections::BTreeSet;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// Maximum bytes of a file of secrets or keys.
const PRIVATE_SIZE_MAX: usize = 64 << 10;

/// Reads a file once, so that it can be a pipe. Errors call it `name`.
///
/// # Errors
/// If the file cannot be read, or has more than `size_max` bytes, for which `help` is the advice.
pub fn read(
    path: &Path,
    name: &str,
    size_max: usize,
    help: &str,
) -> Result<Zeroizing<Vec<u8>>, Error> {
    // The buffer never grows, which would leave copies in freed memory.
    let mut bytes = Zeroizing::new(Vec::with_capacity(size_max + 1));
    std::fs::File::open(path)
        .and_then(|file| file.take(size_max as u64 + 1).read_to_end(&mut bytes))
        .map_err(|error| Error::Io(name.to_owned(), error))?;
    if bytes.len() > size_max {
        let what = format!("{name} has more than {} KiB", size_max >> 10);
        return Err(Error::invalid(what, help));
    }
    Ok(bytes)
}

/// Reads a file of secrets or keys with `parse`. If it is valid, warns if other users can read it.
///
/// # Errors
/// Those of [`read`] and `parse`.
pub fn read_private<T, E: From<Error>>(
    path: &Path,
    name: &str,
    parse: impl FnOnce(&[u8]) -> Result<T, E>,
) -> Result<T, E> {
    let parsed = parse(&read(
        path,
        name,
        PRIVATE_SIZE_MAX,
        "name a file with one secret or key in each line",
    )?)?;
    // A command reads its secret again for each connection.
    static WARNED: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
    if path.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o007 != 0)
        && WARNED.lock().insert(path.to_owned())
    {
        tracing::warn!(file = %path.display(), "every user of this machine can read the secret: chmod 600");
    }
    Ok(parsed)
}

/// The secrets in a file or variable, one for each line.
pub struct SecretLines {
    /// Each secret without quotes and blanks, after the number of its line.
    pub secrets: Vec<(usize, Vec<u8>)>,
    /// A likely mistake, and its remedy. It quotes nothing.
    pub doubt: Option<&'static str>,
}

impl SecretLines {
    /// Skips empty lines and comments. If only comments exist, they are secrets that begin like comments.
    pub fn parse(file: &[u8]) -> Self {
        let text = saved::decode(file);
        let (skipped, mut kept): (Vec<_>, Vec<_>) =
            saved::lines(&text).partition(|(_, line)| is_public(line));
        let is_unclear =
            kept.len() + skipped.len() > 1 && skipped.iter().any(|(_, line)| is_word(line));
        if kept.is_empty() {
            let has_word = skipped.iter().any(|(_, line)| is_word(line));
            kept.extend(skipped.into_iter().filter(|(_, line)| !has_word || is_word(line)));
        }
        let secrets: Vec<_> =
            kept.into_iter().map(|(at, line)| (at, saved::unquote(line).to_vec())).collect();
        let unclear = is_unclear.then_some(
            "a word after # may be a comment or a secret; if it is a secret, put it in quotes, or else add a blank after #",
        );
        let doubt = secrets.iter().find_map(|(_, secret)| doubt(secret)).or(unclear);
        Self { secrets, doubt }
    }
}

/// Returns whether a line is a comment, or the frame of a PEM file.
fn is_public(line: &[u8]) -> bool {
    let is_frame = line.starts_with(b"-----BEGIN ") || line.starts_with(b"-----END ");
    (saved::is_comment(line) || is_frame) && !is_binary(line)
}

fn is_binary(line: &[u8]) -> bool {
    line.iter().any(|byte| byte.is_ascii_control() && *byte != b'\t')
}

/// Returns whether a line is neither a sentence nor a rule such as `#####`.
fn is_word(line: &[u8]) -> bool {
    !line.iter().any(u8::is_ascii_whitespace) && line.iter().any(u8::is_ascii_alphanumeric)
}

fn doubt(secret: &[u8]) -> Option<&'static str> {
    let names = [&b"SLOTCASK_"[..], b"export ", b"requirepass "];
    let is_unfilled =
        matches!(secret, b"\"\"" | b"''" | [b'$' | b'{', b'{', .., b'}'] | [b'$', b'(', .., b')']);
    if is_unfilled || is_public(secret) && !is_word(secret) {
        Some(
            "the secret looks like a comment or placeholder, which others can guess; replace it as SECURITY.md describes",
        )
    } else if is_binary(secret) {
        Some("the secret has control characters; `openssl rand -hex 32` makes one without them")
    } else if secret.windows(2).any(|pair| matches!(pair, b" #" | b"\t#")) {
        Some("the text after # is part of the secret; a comment needs a line of its own")
    } else if names.iter().any(|name| secret.starts_with(name)) {
        Some("the name of the setting is part of the secret; write only the value")
    } else {
        None
    }
}
