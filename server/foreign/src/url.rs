//! Recognizes a URL in the place of a path. The system would take `s3://b/x` for the local path `s3:/b/x`.

use std::path::Path;

/// Advice for a URL in the place of a path.
pub const LOCAL_ONLY: &str = "name a local path; only backups and archives may lie in S3";

/// Describes `path` if it is a URL. The description has only the scheme, because the rest may hold a password.
pub fn describe(path: &Path) -> Option<String> {
    let text = path.to_string_lossy();
    let (scheme, _) = text.split_once("://")?;
    // Files of variables often keep quotes and blanks.
    let scheme = scheme.trim_start_matches(['"', '\'', ' ', '\t', '\u{feff}']);
    let is_scheme = scheme.starts_with(|first: char| first.is_ascii_alphabetic())
        && scheme.chars().all(|it| it.is_ascii_alphanumeric() || "+-.".contains(it));
    is_scheme.then(|| format!("{scheme}://.. is a URL, and not a local path"))
}
