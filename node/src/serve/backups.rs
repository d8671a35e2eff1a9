//! Backups requested by clients. Each is a store in a new subdirectory of `--backups`, or lies below its URL.

use crate::archive::is_url;
use crate::backup;
use crate::errors::Failure;
use crate::opening::environment;
use crate::serve::last_backup::LastBackup;
use crate::status::{Backup, NO_BACKUPS, OTHER_NAME, OUTSIDE_BACKUPS, Progress};
use crate::text::is_unprintable;
use parking_lot::Mutex;
use slotcask::archive::ArchiveOptions;
use slotcask::{Error, Store};
use slotcask_directory::Target;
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
    /// Directory of the server, which keeps the [`LastBackup`].
    home: PathBuf,
    /// Start of the server, in seconds since 1970.
    began_s: u64,
    last: Arc<Mutex<Last>>,
}

#[derive(Debug)]
struct Last {
    ended: LastBackup,
    running: Option<Arc<Run>>,
}

/// A running backup.
#[derive(Debug)]
struct Run {
    to: PathBuf,
    total: Option<u64>,
    copied: AtomicU64,
    began: Instant,
}

impl Run {
    /// The status now. `result` has the last sequences, once the backup has ended.
    fn status(&self, result: Option<&Result<Vec<u64>, Failure>>) -> Backup {
        let (bytes, total) =
            (self.copied.load(Ordering::Relaxed), self.total.filter(|_| result.is_none()));
        let failure = result.and_then(|result| result.as_ref().err());
        Backup {
            to: self.to.display().to_string(),
            running: result.is_none(),
            progress: Progress::new(bytes, total, self.began.elapsed().as_secs_f64()),
            sequences: result.and_then(|result| result.clone().ok()).unwrap_or_default(),
            error: failure.map(|failure| failure.what.clone()),
            exit_code: failure.map(|failure| failure.exit.code()),
            help: failure.map(|failure| failure.help.clone()),
        }
    }
}

impl Backups {
    /// Uses `dir` for backups. `home` is the directory of the server.
    pub fn new(dir: Option<PathBuf>, home: &Path) -> Self {
        if let Some(Err(error)) =
            dir.as_deref().filter(|dir| is_url(dir)).map(|url| ArchiveOptions::new(url).validate())
        {
            tracing::warn!("--backups: {error}");
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let ended = if dir.is_some() { LastBackup::load(home) } else { LastBackup::default() };
        let last = Arc::new(Mutex::new(Last { ended, running: None }));
        Self { dir, home: home.to_owned(), began_s: now.as_secs(), last }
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
        if let Some(name) = name.map(Path::new)
            && let Some(what) = url::describe(name).or_else(|| {
                is_url(name).then(|| "the name resembles a URL or a variable".to_owned())
            })
        {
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
        if let Err(Error::NotAStore { .. }) = Target::check(&environment(), &to) {
            return Err(format!("ERR {} exists already: {OTHER_NAME}", to.display()));
        }
        let mut parents = to.ancestors().skip(1).take_while(|parent| parent != dir);
        if let Some(other) = parents.find(|parent| parent.join(SUPERBLOCK).is_file()) {
            return Err(format!("ERR {} is a store: {OTHER_NAME}", other.display()));
        }
        let mut last = self.last.lock();
        if last.running.is_some() {
            return Err("ERR Background save already in progress".to_owned());
        }
        let (store, shared, path) = (store.clone(), Arc::clone(&self.last), to.clone());
        let (total, copied) = (backup::size_of(&store).ok(), AtomicU64::new(0));
        let run = Arc::new(Run { to: to.clone(), total, copied, began: Instant::now() });
        let (running, home, mut good_s) = (Arc::clone(&run), self.home.clone(), last.ended.good_s);
        let thread = std::thread::Builder::new().name("serve-backup".to_owned()).spawn(move || {
            LastBackup { good_s, newest: Some(run.status(None)) }.save(&home);
            let progress = |bytes| {
                // Several threads report their progress, in any order.
                run.copied.fetch_max(bytes, Ordering::Relaxed);
            };
            let result = match remote {
                Some(options) => store.backup_to(&options, &progress).map_err(Failure::from),
                None => std::fs::create_dir_all(path.parent().unwrap_or(&path))
                    .map_err(|error| Failure::at(&path, &error))
                    .and_then(|()| backup::make(&store, &path, &progress)),
            };
            match &result {
                Ok(report) => {
                    good_s = now.as_secs();
                    tracing::info!(to = %path.display(), bytes = report.bytes, "a backup was made");
                }
                Err(failure) => {
                    tracing::error!(to = %path.display(), error = %failure.what, "a backup failed");
                }
            }
            let result = result.map(|report| report.sequences);
            let ended = LastBackup { good_s, newest: Some(run.status(Some(&result))) };
            // Clients see the end only when a restart would report it too.
            ended.save(&home);
            *shared.lock() = Last { ended, running: None };
        });
        thread.map_err(|error| format!("ERR no thread for the backup: {error}"))?;
        last.running = Some(running);
        Ok(to)
    }

    /// Start of the last successful backup, in seconds since 1970; 0 for none.
    pub fn last(&self) -> u64 {
        self.last.lock().ended.good_s
    }

    /// As [`Backups::last`], but returns the server's start time before the first backup, as Redis does.
    pub fn last_or_start(&self) -> u64 {
        Some(self.last()).filter(|last| *last > 0).unwrap_or(self.began_s)
    }

    /// Status of the running backup, or else of the last one.
    pub fn status(&self) -> Option<Backup> {
        let last = self.last.lock();
        last.running.as_ref().map(|run| run.status(None)).or_else(|| last.ended.newest.clone())
    }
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
