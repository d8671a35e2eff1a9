//! Recognizes a path that was meant as another place. As a directory beside the store, the archive or backup would be
//! lost with the store's disk.

use crate::backend::warn_once;
use crate::error::{Error, Result};
use std::path::Path;

/// Schemes that count even without a slash after their colon.
const SCHEMES: [&str; 13] =
    ["arn", "az", "b2", "file", "gcs", "gs", "http", "https", "minio", "r2", "s3", "s3a", "sftp"];

/// Describes the beginning of `text`, if it is not that of a local path.
fn odd_beginning(text: &str) -> Option<&'static str> {
    let text = text.to_ascii_lowercase();
    let first = text.split('/').next().unwrap_or_default();
    let is_remote = first.split_once(':').is_some_and(|(scheme, rest)| {
        let is_host = scheme.contains('@') && !rest.starts_with(|it: char| it.is_ascii_digit());
        rest.is_empty() || is_host || SCHEMES.contains(&scheme)
    });
    if text.starts_with(|it: char| it.is_whitespace() || "\"'`“”‘’<\\\u{feff}".contains(it))
    {
        Some("begins with a quote, a blank or a similar mark")
    } else if text.starts_with(['$', '%']) || first == "~" {
        Some("begins with a variable or ~ that no shell has replaced")
    } else if is_remote || text.starts_with("s3//") || text.starts_with("s3;//") {
        Some("resembles a URL, but a URL has a scheme, a colon and two slashes")
    } else {
        None
    }
}

/// Describes a part of a path or URL, if it seems to be left over from a file of settings.
pub(super) fn odd_part(part: &str) -> Option<&'static str> {
    if ["${", "$(", "{{"].iter().any(|mark| part.contains(mark)) {
        Some("has a variable that no shell has replaced")
    } else if part.ends_with(|it: char| it.is_whitespace() || it == '"') {
        Some("has a name that ends with a quote, a blank or a line break")
    } else {
        None
    }
}

/// Checks that `path` is meant as a local directory. Logs a warning if it seems not to be, but exists.
///
/// # Errors
/// [`Error::Options`] for a URL, also a misspelt or quoted one, and for a variable that was not replaced.
pub fn check_local(path: &Path) -> Result<()> {
    let whole = odd_beginning(&path.to_string_lossy()).map(|fault| (path, fault));
    let part = || {
        path.ancestors().find_map(|it| Some((it, odd_part(&it.file_name()?.to_string_lossy())?)))
    };
    let Some((odd, fault)) = whole.or_else(part) else { return Ok(()) };
    // The path may hold a password, so the messages do not repeat it.
    let reason = format!("the place of the archive or backup {fault}");
    if !odd.exists() {
        let advice = "give a directory, file:///path or s3://bucket/prefix. If you mean a local directory with this name, create it first";
        return Err(Error::Options { reason, advice });
    }
    warn_once(format!("{reason}; it is a local directory, and may share the disk of the store"));
    Ok(())
}
