//! What the verbs and the server share about archives: URLs, keys, times and failures.

use crate::errors::{Exit, Failure};
use crate::keys;
use slotcask::archive::parts::backend::check_local;
use slotcask::archive::{Archive, ArchiveOptions, Error, Time};
use slotcask_format::file_name::SUPERBLOCK;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// The key of an archive, if it differs from the store's.
#[derive(Debug, Clone, clap::Args)]
pub struct ArchiveKeyArgs {
    /// File with the keys of the archive [default: those of --key-file]
    #[arg(long, env = "SLOTCASK_ARCHIVE_KEY_FILE", value_name = "FILE")]
    pub archive_key_file: Option<PathBuf>,
}

impl ArchiveKeyArgs {
    /// Returns the options of the archive at `url`, with its keys.
    ///
    /// # Errors
    /// If the key file cannot be used.
    pub fn options(&self, url: &Path) -> Result<ArchiveOptions, Failure> {
        let own = self.archive_key_file.as_deref().map(keys::read).transpose()?;
        let keys = own.or_else(|| keys::given().cloned());
        Ok(keys.into_iter().fold(ArchiveOptions::new(url), ArchiveOptions::encryption))
    }

    /// Opens the archive of a store or a cluster for reading.
    ///
    /// # Errors
    /// If the URL, the variables of S3 or the key file cannot be used.
    pub fn open(&self, url: &Path) -> Result<Archive, Failure> {
        Ok(slotcask_raft::cluster::open_archive(&self.options(url)?)?)
    }
}

/// Returns whether `path` is meant as a URL. An earlier release may have made a local directory with such a name.
pub fn is_url(path: &Path) -> bool {
    check_local(path).is_err()
}

/// Returns whether `path` names an archive, as opposed to a backup in a directory.
pub fn is_archive(path: &Path) -> bool {
    is_url(path)
        || (["lines", "base"].iter().any(|name| path.join(name).is_dir())
            && !path.join(SUPERBLOCK).exists())
}

/// The time of this machine.
pub fn now() -> Time {
    SystemTime::now().into()
}

/// Parses a time with a zone, or one such as "10 minutes ago".
///
/// # Errors
/// A reason with examples.
pub fn parse_time(text: &str) -> Result<Time, String> {
    Time::parse(text, now()).map_err(|error| error.to_string())
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let text = error.to_string();
        let (what, advice) = text.rsplit_once("; ").unwrap_or((&text, "see the log"));
        let (exit, help) = match error {
            Error::Store(slotcask::Error::DiskFull { .. }) => {
                (Exit::Full, "make room, and run it again")
            }
            Error::Store(slotcask::Error::Io(error)) if error.is_out_of_resources() => {
                return Self::new(Exit::Full, error.to_string(), "make room, and run it again");
            }
            Error::Store(error) => return error.into(),
            Error::WrongKey { .. } => (
                Exit::Usage,
                "give its key with --key-file or --archive-key-file; after a change of the key, add the old one as a later line of that file",
            ),
            Error::KeyNeeded { .. } => {
                (Exit::Usage, "give its key with --key-file or --archive-key-file")
            }
            Error::NotEncrypted { .. } => (
                Exit::Usage,
                "to read it, leave out --key-file and --archive-key-file; `slotcask backup --new-key-file` then encrypts a restored store. To archive with a key, use a new URL",
            ),
            Error::Missing { .. } | Error::Damaged { .. } => (Exit::Corrupt, advice),
            Error::Interrupted => (Exit::Interrupted, advice),
            Error::Options { .. }
            | Error::Empty { .. }
            | Error::NewerFormat { .. }
            | Error::OutOfRange { .. }
            | Error::Taken { .. }
            | Error::NotEmpty { .. } => (Exit::Usage, advice),
            _ => (Exit::Io, advice),
        };
        Self::new(exit, what, help)
    }
}
