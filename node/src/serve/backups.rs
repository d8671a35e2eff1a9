//! Backups requested by clients. Each is a store in a new subdirectory of `--backups`, or lies below its URL.

use crate::archive::is_url;
use crate::backup;
use crate::errors::Failure;
use crate::status::{Backup, NO_BACKUPS, OTHER_NAME, OUTSIDE_BACKUPS, Progress};
use crate::text::is_unprintable;
use parking_lot::Mutex;
use slotcask::Store;
use slotcask::archive::ArchiveOptions;
use slotcask_foreign::url;
use slotcask_format::file_name::SUPERBLOCK;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// Directory for backups, and the result of the last one.
#[derive(Debug, Clone)]
pub struct Backups {
    dir: Option<PathBuf>,
    /// Start of the server, in seconds since 1970.
    began_s: u64,
    last: Arc<Mutex<Last>>,
}

#[derive(Debug, Default)]
struct Last {
    /// Start of the last successful backup, in seconds since 1970.
    good_s: u64,
    run: Option<Run>,
}

/// A running or completed backup.
#[derive(Debug)]
struct Run {
    to: PathBuf,
    total: Option<u64>,
    copied: Arc<AtomicU64>,
    began: Instant,
    ended: Option<Ended>,
}

#[derive(Debug)]
struct Ended {
    after_s: f64,
    result: Result<Vec<u64>, Failure>,
}

impl Backups {
    /// Uses `dir` for backups.
    pub fn new(dir: Option<PathBuf>) -> Self {
        if let Some(Err(error)) =
            dir.as_deref().filter(|dir| is_url(dir)).map(|url| ArchiveOptions::new(url).validate())
        {
            tracing::warn!("--backups: {error}");
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Self { dir, began_s: now.as_secs(), last: Arc::default() }
    }

    /// Begins a backup on its own thread, and returns its directory. If `name` is `None`, the directory is named after
    /// the time.
    ///
    /// # Errors
    /// The error to send to the client.
    pub fn begin(&self, store: &Store, name: Option<&str>) -> Result<PathBuf, String> {
        let Some(dir) = &self.dir else {
            return Err(format!("ERR {NO_BACKUPS}"));
        };
        // Clients must not choose where the server writes, so a URL must lie below the server's own.
        let inside = |name| {
            Path::new(name).strip_prefix(dir).ok().and_then(Path::to_str).filter(|_| is_url(dir))
        };
        let name = name.map(|name| inside(name).unwrap_or(name));
        if let Some(what) = name.and_then(|name| url::describe(Path::new(name))) {
            return Err(format!("ERR {what}: give a name or URL below {OUTSIDE_BACKUPS}"));
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let to = match name {
            Some(name) => below(dir, name)?,
            None => dir.join(format!("backup-{}", now.as_millis())),
        };
        let remote = is_url(dir).then(|| ArchiveOptions::new(&to));
        remote
            .iter()
            .try_for_each(ArchiveOptions::validate)
            .map_err(|error| format!("ERR {error}"))?;
        if is_taken(&to) {
            return Err(format!("ERR {} exists already: {OTHER_NAME}", to.display()));
        }
        let mut parents = to.ancestors().skip(1).take_while(|parent| parent != dir);
        if let Some(other) = parents.find(|parent| parent.join(SUPERBLOCK).is_file()) {
            return Err(format!("ERR {} is a store: {OTHER_NAME}", other.display()));
        }
        let mut last = self.last.lock();
        if last.run.as_ref().is_some_and(|run| run.ended.is_none()) {
            return Err("ERR Background save already in progress".to_owned());
        }
        let (store, shared, path) = (store.clone(), Arc::clone(&self.last), to.clone());
        let copied = Arc::new(AtomicU64::new(0));
        let (total, count) = (backup::size_of(&store).ok(), Arc::clone(&copied));
        let thread = std::thread::Builder::new().name("serve-backup".to_owned()).spawn(move || {
            let progress = |bytes| {
                // Several threads report their progress, in any order.
                count.fetch_max(bytes, Ordering::Relaxed);
            };
            let result = match remote {
                Some(options) => store.backup_to(&options, &progress).map_err(Failure::from),
                None => std::fs::create_dir_all(path.parent().unwrap_or(&path))
                    .map_err(|error| Failure::stream(&path.display().to_string(), &error))
                    .and_then(|()| backup::make(&store, &path, &progress)),
            };
            let mut last = shared.lock();
            match &result {
                Ok(report) => {
                    last.good_s = now.as_secs();
                    tracing::info!(to = %path.display(), bytes = report.bytes, "a backup was made");
                }
                Err(failure) => {
                    tracing::error!(to = %path.display(), error = %failure.what, "a backup failed");
                }
            }
            if let Some(run) = &mut last.run {
                let result = result.map(|report| report.sequences);
                run.ended = Some(Ended { after_s: run.began.elapsed().as_secs_f64(), result });
            }
        });
        thread.map_err(|error| format!("ERR no thread for the backup: {error}"))?;
        last.run = Some(Run { to: to.clone(), total, copied, began: Instant::now(), ended: None });
        Ok(to)
    }

    /// Start of the last successful backup, in seconds since 1970; 0 for none.
    pub fn last(&self) -> u64 {
        self.last.lock().good_s
    }

    /// As [`Backups::last`], but returns the server's start time before the first backup, as Redis does.
    pub fn last_or_start(&self) -> u64 {
        Some(self.last()).filter(|last| *last > 0).unwrap_or(self.began_s)
    }

    /// Status of the running backup, or else of the last one.
    pub fn status(&self) -> Option<Backup> {
        let last = self.last.lock();
        let run = last.run.as_ref()?;
        let bytes = run.copied.load(Ordering::Relaxed);
        let elapsed =
            run.ended.as_ref().map_or_else(|| run.began.elapsed().as_secs_f64(), |end| end.after_s);
        let total = run.total.filter(|_| run.ended.is_none());
        let result = run.ended.as_ref().map(|ended| &ended.result);
        let failure = result.and_then(|result| result.as_ref().err());
        Some(Backup {
            to: run.to.display().to_string(),
            running: run.ended.is_none(),
            progress: Progress::new(bytes, total, elapsed),
            sequences: result.and_then(|result| result.clone().ok()).unwrap_or_default(),
            error: failure.map(|failure| failure.what.clone()),
            exit_code: failure.map(|failure| failure.exit.code()),
            help: failure.map(|failure| failure.help.clone()),
        })
    }
}

/// Returns true if `to` exists and is not an empty directory.
fn is_taken(to: &Path) -> bool {
    std::fs::read_dir(to).map_or_else(|_| to.exists(), |mut entries| entries.next().is_some())
}

/// Returns the directory `name` in `dir`. Refuses paths outside, because clients must not choose where the server
/// writes.
fn below(dir: &Path, name: &str) -> Result<PathBuf, String> {
    if name.contains(is_unprintable) {
        return Err(format!("ERR the name has a control character: {OTHER_NAME}"));
    }
    let path = dir.join(name);
    let inside = path.strip_prefix(dir).ok().filter(|rest| {
        let mut parts = rest.components();
        parts.clone().next().is_some() && parts.all(|part| matches!(part, Component::Normal(_)))
    });
    let refusal = || format!("ERR {name} is not below {}, {OUTSIDE_BACKUPS}", dir.display());
    inside.map(|rest| dir.join(rest)).ok_or_else(refusal)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backups_stay_below_their_directory() {
        let dir = Path::new("/var/backups");
        for (name, path) in
            [("monday", "/var/backups/monday"), ("/var/backups/a/b", "/var/backups/a/b")]
        {
            assert_eq!(below(dir, name), Ok(PathBuf::from(path)));
        }
        for name in ["", ".", "..", "../x", "a/../../x", "/etc/x", "/var/backups", "/var/backupsx"]
        {
            assert!(below(dir, name).is_err(), "{name}");
        }
    }
}
