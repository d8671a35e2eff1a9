//! Options of archives and restores.

use crate::EncryptionKeys;
use crate::archive::place::place_of;
use crate::options::Options;
use slotcask_archive::backend::{self, Backend};
use slotcask_archive::writer::{Settings, Source, Writer};
use slotcask_archive::{Bucket, Error, LineId, Result, Time};
use slotcask_io::Env;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The place of an archive, its key, and the settings of its archiver.
#[derive(Clone)]
pub struct ArchiveOptions {
    url: PathBuf,
    s3: Vec<(String, String)>,
    pub(super) keys: Option<EncryptionKeys>,
    pub(super) settings: Settings,
    backend: Option<Arc<dyn Backend>>,
    place: Option<u64>,
    is_required: bool,
}

impl ArchiveOptions {
    /// Uses the archive at `url`: a directory, `file:///path`, or with the cargo feature `s3`, `s3://bucket/prefix`.
    /// The usual `AWS_*` variables of the process configure S3.
    pub fn new(url: impl Into<PathBuf>) -> Self {
        Self {
            url: url.into(),
            s3: Vec::new(),
            keys: None,
            settings: Settings::default(),
            backend: None,
            place: None,
            is_required: false,
        }
    }

    /// Sets an `AWS_*` variable for this archive only, such as `AWS_ENDPOINT_URL` or `AWS_ACCESS_KEY_ID`.
    #[must_use]
    pub fn s3_variable(mut self, name: &str, value: impl Into<String>) -> Self {
        self.s3.push((name.to_ascii_uppercase(), value.into()));
        self
    }

    /// Encrypts the archive with the first of these keys, and reads it with any of them. An archiver uses the keys of
    /// its store by default.
    #[must_use]
    pub fn encryption(mut self, keys: EncryptionKeys) -> Self {
        self.keys = Some(keys);
        self
    }

    /// Sets the time between two uploads of the log, from 10 ms to an hour. The loss of the site loses about that much.
    /// Default: 1 second.
    #[must_use]
    pub const fn interval(mut self, interval: Duration) -> Self {
        self.settings.interval = interval;
        self
    }

    /// Sets how far back restores can go. The archiver deletes older objects. Default: 7 days.
    #[must_use]
    pub const fn keep(mut self, time: Duration) -> Self {
        self.settings.keep = time;
        self
    }

    /// Sets the bytes of disk that the store may spend on log that waits for its upload. Beyond that, the archive gets
    /// a gap and a new base. Default: 4 GiB.
    #[must_use]
    pub const fn backlog(mut self, bytes: u64) -> Self {
        self.settings.backlog = bytes;
        self
    }

    /// Never begins a new archive: the archiver stalls, and keeps the log, until the archive appears. Set this after the
    /// first run, because a wrong URL or a missing mount looks like an empty archive. Default: false.
    #[must_use]
    pub const fn required(mut self, yes: bool) -> Self {
        self.is_required = yes;
        self
    }

    /// Replaces all times and sizes, for tests.
    #[doc(hidden)]
    #[must_use]
    pub const fn settings(mut self, settings: Settings) -> Self {
        self.settings = settings;
        self
    }

    /// Replaces the back end, for tests.
    #[doc(hidden)]
    #[must_use]
    pub fn backend(mut self, backend: Arc<dyn Backend>) -> Self {
        self.backend = Some(backend);
        self
    }

    /// Replaces the hash of the machine and the volume, for tests.
    #[doc(hidden)]
    #[must_use]
    pub const fn place(mut self, place: u64) -> Self {
        self.place = Some(place);
        self
    }

    fn open_backend(&self) -> Result<Arc<dyn Backend>> {
        self.backend.clone().map_or_else(|| backend::open(&self.url, &self.s3), Ok)
    }

    /// Checks the URL, the settings and the variables of S3, without any request.
    ///
    /// # Errors
    /// [`Error::Options`].
    pub fn validate(&self) -> Result<()> {
        if !(Duration::from_millis(10)..=Duration::from_secs(3600))
            .contains(&self.settings.interval)
        {
            let reason = format!("the interval of the archive is {:?}", self.settings.interval);
            return Err(Error::Options { reason, advice: "give one from 10ms to 1h" });
        }
        self.open_backend().map(drop)
    }

    pub(super) fn bucket(&self, env: &Env) -> Result<Bucket> {
        Ok(Bucket::new(self.open_backend()?, self.keys.clone(), env.clone()))
    }

    /// Opens the archive of the store or member in `dir`, whose files `env` encrypts with `keys`, if at all.
    pub(super) fn bucket_for(
        &self,
        env: &Env,
        dir: &Path,
        keys: Option<&EncryptionKeys>,
    ) -> Result<Bucket> {
        let (backend, keys) = (self.open_backend()?, self.keys.as_ref().or(keys).cloned());
        if keys.is_none() && env.disk.is_encrypted() {
            let reason =
                "the store is encrypted, but its options have no key for the archive".to_owned();
            return Err(Error::Options {
                reason,
                advice: "give one with ArchiveOptions::encryption",
            });
        }
        if backend.directory().is_some_and(|archive| backend::lies_inside(env, archive, dir)) {
            let reason = format!("the archive {} lies inside the store", backend.url());
            return Err(Error::Options { reason, advice: "give it a directory on another disk" });
        }
        let place = self.place.unwrap_or_else(|| place_of(dir));
        Ok(Bucket::new(backend, keys, env.clone()).written_from(place).required(self.is_required))
    }

    /// Creates the archiver of `source`, without threads. The other arguments describe the source's files.
    #[doc(hidden)]
    pub fn writer(
        &self,
        source: Box<dyn Source>,
        env: &Env,
        dir: &Path,
        keys: Option<&EncryptionKeys>,
    ) -> Result<Arc<Writer>> {
        self.validate()?;
        Ok(Writer::new(self.bucket_for(env, dir, keys)?, source, self.settings))
    }
}

impl fmt::Debug for ArchiveOptions {
    /// Omits the variables of S3, which may hold credentials.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("ArchiveOptions");
        fields.field("url", &self.url).field("settings", &self.settings).finish_non_exhaustive()
    }
}

/// Gets the bytes that are done and their total. Returns whether to go on.
type Progress = Arc<dyn Fn(u64, u64) -> bool + Send + Sync>;

/// Options of [`Archive::restore`](super::Archive::restore).
#[derive(Clone, Default)]
pub struct RestoreOptions {
    pub(super) at: Option<Time>,
    pub(super) line: Option<LineId>,
    pub(super) extends_expiry: bool,
    pub(super) takes_over: bool,
    pub(super) store: Option<Options>,
    pub(super) progress: Option<Progress>,
}

impl RestoreOptions {
    /// Restores the newest time.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Restores this time, which may be a [`std::time::SystemTime`].
    #[must_use]
    pub fn at(mut self, time: impl Into<Time>) -> Self {
        self.at = Some(time.into());
        self
    }

    /// Follows this line to its end, even where a later writer has replaced it.
    #[must_use]
    pub const fn line(mut self, line: LineId) -> Self {
        self.line = Some(line);
        self
    }

    /// Gives each value the time to live that it had left at the restored time. By default, values keep their expiry
    /// times, so those that have passed since then are gone.
    #[must_use]
    pub const fn extend_expiry(mut self, yes: bool) -> Self {
        self.extends_expiry = yes;
        self
    }

    /// Gives the archive to the new store, or to the cluster that it founds. Stop the former writer first: a restore of
    /// the newest time fails if the archive grows meanwhile, but does not wait for an idle writer.
    #[must_use]
    pub const fn take_over(mut self, yes: bool) -> Self {
        self.takes_over = yes;
        self
    }

    /// Sets the keys of the new store, and how its files are accessed. Its shards and sizes are those of the archived
    /// store. By default, the new store has the keys of the archive.
    #[must_use]
    pub fn store(mut self, options: Options) -> Self {
        self.store = Some(options);
        self
    }

    /// Calls `progress` with the bytes that were read, and their total. If it returns false, the restore ends with
    /// [`Error::Interrupted`].
    #[must_use]
    pub fn progress(mut self, progress: impl Fn(u64, u64) -> bool + Send + Sync + 'static) -> Self {
        self.progress = Some(Arc::new(progress));
        self
    }
}

impl fmt::Debug for RestoreOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("RestoreOptions");
        fields.field("at", &self.at).field("line", &self.line).finish_non_exhaustive()
    }
}
