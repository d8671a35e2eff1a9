//! Where the objects of an archive lie.

mod directory;
mod ledger;
mod paths;
#[cfg(feature = "s3")]
mod s3;
mod spelling;

pub use directory::Directory;
pub(crate) use ledger::Ledger;
pub use paths::lies_inside;
// For its fuzz target.
#[cfg(feature = "s3")]
#[doc(hidden)]
pub use s3::check_listing;
pub use spelling::check_local;

use crate::error::{Error, Result};
use parking_lot::Mutex;
use slotcask_io::{Env, OsOptions};
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// An entry of a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The last part of the name.
    pub name: String,
    /// Bytes of an object; `None` for a directory.
    pub size: Option<u64>,
}

/// A store of objects. Names have parts that `/` separates. Each call blocks for a limited time, and may serve its
/// objects at once and in any order.
///
/// A put is atomic, and a listing shows all puts that were confirmed before it began. A request that has failed may
/// still take effect, at any later time. A confirmed one may take effect again, because a silent request is repeated.
pub trait Backend: Send + Sync + Debug {
    /// The URL of the archive, for messages.
    fn url(&self) -> &str;

    /// Stores objects durably. Returns one result for each.
    fn put(&self, objects: &[(&str, &[u8])]) -> Vec<Result<()>>;

    /// Reads objects. Returns one result for each; `None` if it does not exist. [`Error::Damaged`] concerns only its
    /// object, such as one in a cold storage class.
    fn get(&self, names: &[&str]) -> Vec<Result<Option<Vec<u8>>>>;

    /// Returns the objects and directories in `dir`, in any order. The root is "". A missing directory is empty.
    ///
    /// # Errors
    /// [`Error::Unavailable`].
    fn list(&self, dir: &str) -> Result<Vec<Entry>>;

    /// Removes objects, if they exist.
    ///
    /// # Errors
    /// [`Error::Unavailable`]. Some of the objects may be gone.
    fn delete(&self, names: &[&str]) -> Result<()>;

    /// Removes a directory if it has no objects. No archiver writes to it any more.
    fn tidy(&self, _dir: &str) {}

    /// Waits before a reader repeats a request.
    fn pause(&self, time: Duration) {
        std::thread::sleep(time);
    }

    /// The directory of an archive on a file system.
    fn directory(&self) -> Option<&Path> {
        None
    }
}

/// Returns the back end of a URL: a path, `file:///path` or `s3://bucket/prefix`. Makes no request. `settings` has
/// variables of S3, which take precedence over those of the process.
///
/// # Errors
/// [`Error::Options`].
pub fn open(url: &Path, settings: &[(String, String)]) -> Result<Arc<dyn Backend>> {
    let refuse = |reason: String, advice| Err(Error::Options { reason, advice });
    let text = url.to_string_lossy();
    let is_scheme =
        |scheme: &str| scheme.chars().all(|it| it.is_ascii_alphanumeric() || "+-.".contains(it));
    let path = match text.split_once("://").filter(|(scheme, _)| is_scheme(scheme)) {
        None if text.is_empty() => {
            return refuse("the URL of the archive is empty".to_owned(), FORMS);
        }
        None => url,
        Some(("file", path)) if path.starts_with('/') => Path::new(path),
        #[cfg(feature = "s3")]
        Some(("s3", rest)) => return Ok(Arc::new(s3::S3::open(rest, settings)?)),
        #[cfg(not(feature = "s3"))]
        Some(("s3", _)) => {
            let _ = settings;
            return refuse("this build cannot use S3".to_owned(), "turn on the cargo feature `s3`");
        }
        // The rest may hold a password.
        Some((scheme, _)) => {
            return refuse(format!("{scheme}://.. is no URL of an archive"), FORMS);
        }
    };
    check_local(path)?;
    // Objects have any length and are written once, so the page cache serves them best.
    let env = Env::system(OsOptions { direct: false, uring: false });
    Ok(Arc::new(Directory::new(env, path)?))
}

/// Logs a warning about a setting, unless this process has logged it. Programs open an archive many times.
fn warn_once(text: String) {
    static LOGGED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    if LOGGED.lock().insert(text.clone()) {
        tracing::warn!("{text}");
    }
}

const FORMS: &str = "give a directory, file:///path or s3://bucket/prefix. AWS_ENDPOINT_URL names another service with the API of S3";
