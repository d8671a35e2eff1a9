//! The server's archiver: its options, its start in each role, and its status and metrics.

use crate::archive::ArchiveKeyArgs;
use crate::errors::{Exit, Failure};
use crate::serve::args::ServeArgs;
use crate::serve::member::Member;
use crate::serve::metrics::Restarting;
use crate::serve::startup::Startup;
use crate::status::Archive;
use crate::text::{parse_duration, parse_size};
use metrics::gauge;
use parking_lot::Mutex;
use slotcask::Store;
use slotcask::archive::parts::{BEGINS_EMPTY, Report};
use slotcask::archive::{ArchiveOptions, Archiver, Error, Phase, Status, Time};
use slotcask_directory::{Target, WORK};
use slotcask_raft::cluster::{Cluster, ClusterOptions, restore_if_empty};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// How long the start of a server waits for the archive to accept or refuse its store.
const VERDICT_WITHIN: Duration = Duration::from_secs(2);

/// The same wait before a server creates a store, which may be one that has lost its disk.
const NEW_VERDICT_WITHIN: Duration = Duration::from_secs(10);

/// The same wait with `--restore-if-empty`, beyond the intervals of a watch for a clone, and the time between two looks.
const ACCEPTED_WITHIN: Duration = Duration::from_secs(300);
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// Interval of log lines about the progress of a restore.
const LOG_EVERY: Duration = Duration::from_secs(10);

/// An empty file in the directory of a server that has run with an archive. The name sorts after `history`, so that all
/// releases still recognize a store that has lost its superblock.
const ARCHIVED: &str = "was-archived";
/// An empty file beside it that keeps the problem `archive_new` through restarts, until one has `--archive-required`.
const ARCHIVED_ANEW: &str = "was-archived-anew";

/// Maximum wait for the last upload before a change of role, or a stop that should not wait.
pub const BRIEFLY: Duration = Duration::from_millis(500);

/// The same wait of a member, which holds up the cluster's writes until it has handed over.
const MEMBER_UPLOADS_FOR: Duration = Duration::from_secs(5);

/// The options of `serve` for the archive.
#[derive(Debug, Clone, clap::Args)]
pub struct ArchiveArgs {
    /// Directory or s3://bucket/prefix of a continuous archive, which restores any second; see
    /// docs/operating/ARCHIVE.md. Give it to all followers and members too
    #[arg(long, env = "SLOTCASK_ARCHIVE", value_name = "URL")]
    pub archive: Option<PathBuf>,
    /// Time between two uploads to the archive, from 10ms to 1h
    #[arg(long, env = "SLOTCASK_ARCHIVE_INTERVAL", value_name = "TIME", default_value = "1s", value_parser = parse_duration)]
    pub archive_interval: Duration,
    /// How far back restores can go
    #[arg(long, env = "SLOTCASK_ARCHIVE_KEEP", value_name = "TIME", default_value = "7d", value_parser = parse_duration)]
    pub archive_keep: Duration,
    /// Disk space for log that waits for its upload. Beyond it, the archive gets a gap and a new base
    #[arg(long, env = "SLOTCASK_ARCHIVE_BACKLOG", value_name = "SIZE", default_value = "4G", value_parser = parse_size)]
    pub archive_backlog: u64,
    /// Restore an empty directory from the archive once its last writer has ended, and serve only as its writer
    #[arg(long, env = "SLOTCASK_RESTORE_IF_EMPTY")]
    pub restore_if_empty: bool,
    /// Never begin a new archive or an empty store, and fail a stop whose last upload fails. Add it after the first start
    #[arg(long, env = "SLOTCASK_ARCHIVE_REQUIRED")]
    pub archive_required: bool,
    /// The key of the archive
    #[command(flatten)]
    pub key: ArchiveKeyArgs,
}

impl ArchiveArgs {
    /// Returns the checked options of the archive, if the server has one.
    ///
    /// # Errors
    /// If the URL, the variables of S3 or the key file cannot be used.
    pub fn options(&self) -> Result<Option<ArchiveOptions>, Failure> {
        if (self.restore_if_empty || self.archive_required) && self.archive.is_none() {
            let what = match self.restore_if_empty {
                true => "--restore-if-empty has no archive to restore",
                false => "--archive-required has no archive",
            };
            return Err(Failure::usage(what, "give --archive URL"));
        }
        let Some(url) = &self.archive else { return Ok(None) };
        let options = self.key.options(url)?.interval(self.archive_interval);
        let options = options.keep(self.archive_keep).backlog(self.archive_backlog);
        options.validate()?;
        Ok(Some(options.required(self.archive_required)))
    }
}

/// The archiver of the server, across its roles.
#[derive(Debug, Default)]
pub struct Archiving {
    pub options: Option<ArchiveOptions>,
    /// `--restore-if-empty`: another server may replace this one, which therefore serves only as the archive's writer.
    restores: bool,
    is_required: bool,
    /// The path of [`ARCHIVED`].
    mark: PathBuf,
    /// The server has had an archive before, or follows a leader that should have begun it.
    expects_archive: bool,
    /// `--restore-if-empty` has found nothing to restore.
    began_empty: Arc<AtomicBool>,
    /// The file [`ARCHIVED_ANEW`] exists.
    is_marked_new: AtomicBool,
    /// The error of the last upload before the latest stop.
    unsent: Mutex<Option<Error>>,
    interval: Duration,
    step: Arc<Mutex<Option<String>>>,
    /// A member starts its archiver itself.
    member: Option<Arc<Member>>,
    current: Mutex<Option<Arc<Archiver>>>,
    has_started: AtomicBool,
    /// The server has created its store, and the archive has not accepted that yet.
    is_on_trial: AtomicBool,
    late_refusal: OnceLock<Error>,
}

impl Archiving {
    /// Prepares the archiver. `member` has got the same options.
    pub fn new(
        args: &ServeArgs,
        options: Option<ArchiveOptions>,
        member: Option<Arc<Member>>,
    ) -> Arc<Self> {
        let anew = args.dir.join(ARCHIVED_ANEW);
        if args.archive.archive_required {
            drop(std::fs::remove_file(&anew));
        }
        if options.is_none() && args.dir.join(ARCHIVED).exists() {
            tracing::warn!(
                "this server has had an archive, and now lacks --archive; if that is intended, remove the file {ARCHIVED} from its directory"
            );
        }
        Arc::new(Self {
            options,
            is_marked_new: anew.exists().into(),
            restores: args.archive.restore_if_empty,
            is_required: args.archive.archive_required,
            mark: args.dir.join(ARCHIVED),
            expects_archive: args.leader_addr.is_some() || args.dir.join(ARCHIVED).exists(),
            interval: args.archive.archive_interval,
            member,
            ..Self::default()
        })
    }

    /// The step of `--restore-if-empty` that keeps the server from serving, with its progress.
    pub fn restoring(&self) -> Option<String> {
        self.step.lock().clone()
    }

    /// Returns a function that sets [`Archiving::restoring`], and logs it at intervals.
    pub fn report(&self) -> Report {
        let (shown, logged) = (Arc::clone(&self.step), Mutex::new(Instant::now()));
        let began_empty = Arc::clone(&self.began_empty);
        Arc::new(move |step| {
            began_empty.fetch_or(step == BEGINS_EMPTY, Ordering::Relaxed);
            *shown.lock() = Some(step.to_owned());
            let mut logged = logged.lock();
            if logged.elapsed() >= LOG_EVERY {
                *logged = Instant::now();
                tracing::info!("{step}");
            }
            true
        })
    }

    /// Clears [`Archiving::restoring`].
    pub fn end_report(&self) {
        *self.step.lock() = None;
    }

    /// Restores or checks the directory of a server that will lead, if it has no store.
    ///
    /// # Errors
    /// If the restore fails, or the server would begin empty beside the archive of another store.
    pub fn prepare(&self, dir: &Path) -> Result<(), Failure> {
        let Some(options) = self.options.as_ref().filter(|_| self.restores) else {
            return self.check_new(dir);
        };
        restore_if_empty(options, dir, &crate::keys::options(), &self.report())?;
        self.end_report();
        Ok(())
    }

    /// Removes the interrupted restore of a server that follows now.
    ///
    /// # Errors
    /// If that restore still runs; errors of the disk.
    pub fn discard_restore(&self, dir: &Path) -> Result<(), Failure> {
        if !self.restores || !dir.join(WORK).exists() {
            return Ok(());
        }
        match Target::begin(&crate::opening::environment(), dir) {
            Err(slotcask::Error::NotAStore { .. }) => Ok(()),
            // A target without files leaves an empty directory.
            target => Ok(target?.publish()?),
        }
    }

    /// As [`Archiving::prepare`], for a member that would found an empty cluster. Returns whether it has restored a store.
    ///
    /// # Errors
    /// As [`Archiving::prepare`].
    pub fn found(
        &self,
        cluster: &Cluster,
        options: &ClusterOptions,
        dir: &Path,
    ) -> Result<bool, Failure> {
        if self.restores {
            return Ok(cluster.restore(options, self.report())?);
        }
        self.check_new(dir)?;
        cluster.found_empty();
        Ok(false)
    }

    /// Asks the archive before a leader creates a store in `dir`, so that a refusal leaves `dir` ready for a restore.
    ///
    /// # Errors
    /// If `dir` has no store, and the archive has a writer or is required.
    fn check_new(&self, dir: &Path) -> Result<(), Failure> {
        let is_new = !dir.join(slotcask_format::file_name::SUPERBLOCK).exists();
        let Some(options) = self.options.as_ref().filter(|_| is_new) else { return Ok(()) };
        if self.is_required {
            return Err(Failure::usage(
                format!("{} has no store, and --archive-required creates none", dir.display()),
                "after a lost disk, add --restore-if-empty. For a new store, start once without --archive-required",
            ));
        }
        self.is_on_trial.store(true, Ordering::Relaxed);
        let archive = slotcask::archive::Archive::open(options)?;
        let (url, (sender, answer)) = (archive.url().to_owned(), std::sync::mpsc::channel());
        // Without a thread there is no answer, as in an outage.
        drop(std::thread::Builder::new().spawn(move || drop(sender.send(archive.has_writer()))));
        match answer.recv_timeout(NEW_VERDICT_WITHIN) {
            Ok(Ok(false)) => {}
            Ok(Ok(true)) => {
                return Err(Failure::usage(
                    format!(
                        "{} has no store, and {url} is the archive of another store or cluster",
                        dir.display()
                    ),
                    "after a lost disk, add --restore-if-empty, or run `slotcask restore URL DIR --take-over` on an empty directory. Give a new store another URL, or create it with `slotcask create`: its start then prints the command for a take-over",
                ));
            }
            Ok(Err(error)) if error.is_refusal() => return Err(error.into()),
            _ => tracing::warn!(
                url,
                "the archive cannot be read, and the server creates an empty store. It ends if the archive belongs to another one"
            ),
        }
        Ok(())
    }

    /// Returns the archive's first verdict on a new store, if that is a refusal that came too late for the start. With
    /// `--restore-if-empty`, returns the refusal of a server that another one has replaced.
    pub fn late_refusal(&self) -> Option<&Error> {
        let replaced = self.restores.then(|| self.status()).flatten().filter(|it| it.is_replaced);
        if let Some(refusal) = replaced.and_then(|status| status.error) {
            self.late_refusal.get_or_init(|| {
                tracing::error!("another server has the archive, so this one ends. Its directory may have writes that the other one lacks: keep it");
                refusal
            });
        }
        if let Some(status) =
            self.is_on_trial.load(Ordering::Relaxed).then(|| self.status()).flatten()
        {
            if status.line.is_some() || status.phase == Phase::Standby {
                self.is_on_trial.store(false, Ordering::Relaxed);
            } else if let Some(refusal) = status.error.filter(Error::is_refusal) {
                self.late_refusal.get_or_init(|| refusal);
            }
        }
        self.late_refusal.get()
    }

    /// Starts archiving the store of a new role.
    ///
    /// # Errors
    /// If the archive refuses the store at the start of the server. Later refusals only show in the status, because a
    /// promoted server must go on serving.
    pub fn play(&self, store: &Store, startup: &mut Startup<'_>) -> Result<(), Failure> {
        // A follower may be replacing its files. Without the mark, only the log reports a new archive.
        if self.options.is_some() && !store.is_copy() {
            drop(std::fs::File::create(&self.mark));
        }
        let (Some(options), None) = (&self.options, &self.member) else { return Ok(()) };
        let archiver = match Archiver::start(store, options) {
            // The follower has replaced its copy meanwhile.
            Err(Error::Store(slotcask::Error::Closed)) => return Ok(()),
            archiver => Arc::new(archiver?),
        };
        *self.current.lock() = Some(Arc::clone(&archiver));
        match self.has_started.swap(true, Ordering::Relaxed) {
            true => Ok(()),
            false if self.restores => startup.open(|| self.await_line(&archiver)),
            false => Ok(archiver.wait_started(VERDICT_WITHIN)?),
        }
    }

    /// Waits until the archive has accepted the store. Nothing else shows that no other server has replaced this one.
    fn await_line(&self, archiver: &Archiver) -> Result<(), Failure> {
        let (began, report) = (Instant::now(), self.report());
        loop {
            let status = archiver.status();
            if status.line.is_some() || status.phase == Phase::Standby {
                self.end_report();
                return Ok(());
            }
            let cause = match status.error {
                Some(refusal) if status.phase == Phase::Refused => return Err(refusal.into()),
                error => error.map(|error| format!(": {error}")).unwrap_or_default(),
            };
            if began.elapsed() >= ACCEPTED_WITHIN + 2 * self.interval {
                return Err(Failure::new(
                    Exit::Io,
                    format!("the archive has not accepted this store{cause}"),
                    "if no other server has replaced this one, start it without --restore-if-empty",
                ));
            }
            report(&format!(
                "waiting until the archive accepts this store (--restore-if-empty){cause}"
            ));
            std::thread::sleep(LOOK_EVERY);
        }
    }

    /// Uploads the rest, for at most `within`. Drop the result after the store is closed, so that the store keeps the log
    /// that was not uploaded.
    pub fn stop(&self, within: Duration) -> Option<Arc<Archiver>> {
        let archiver = self.current.lock().take();
        let unsent = archiver.as_ref().and_then(|archiver| archiver.stop(within).err());
        if let Some(error) = unsent.as_ref().filter(|error| !error.is_refusal()) {
            tracing::warn!(%error, "the next leader, or the next start, uploads the rest");
        }
        *self.unsent.lock() = unsent;
        archiver
    }

    /// Makes the last upload of a member with a required archive, whose own stop would only log a failure. No other
    /// member may be left to upload the rest.
    pub fn stop_member(&self) {
        if self.is_required && self.member.is_some() {
            *self.unsent.lock() = self.with(|it| it.stop(MEMBER_UPLOADS_FOR)).and_then(Result::err);
        }
    }

    /// Checks the last [`Archiving::stop`].
    ///
    /// # Errors
    /// If the archive is required, and lacks writes.
    pub fn check_stop(&self) -> Result<(), Failure> {
        self.unsent.lock().take().filter(|_| self.is_required).map_or(Ok(()), |it| Err(it.into()))
    }

    fn with<T>(&self, f: impl FnOnce(&Archiver) -> T) -> Option<T> {
        let own = self.current.lock().clone();
        own.as_deref().or_else(|| self.member.as_ref()?.cluster()?.archiver()).map(f)
    }

    /// The status of the archiver, if there is one. Its archive counts as new only where an older one was likely.
    pub fn status(&self) -> Option<Status> {
        let mut status = self.with(Archiver::status)?;
        if (status.is_new && self.expects_archive || self.began_empty.load(Ordering::Relaxed))
            && !self.is_marked_new.swap(true, Ordering::Relaxed)
        {
            drop(std::fs::File::create(self.mark.with_file_name(ARCHIVED_ANEW)));
        }
        status.is_new = self.is_marked_new.load(Ordering::Relaxed);
        Some(status)
    }

    /// Asks for a new base if `url` is the server's archive. Returns the time that the base must reach.
    pub fn begin_base(&self, url: &str) -> Option<Time> {
        self.with(|it| (Path::new(&it.status().url) == Path::new(url)).then(|| it.begin_base()))?
    }

    /// Sets the metrics.
    pub fn gather(&self, counters: &Restarting) {
        let Some(status) = self.status() else { return };
        let seconds = |time: Option<Time>| time.map_or(0.0, |time| time.ms() as f64 / 1000.0);
        gauge!("slotcask_archive_leading").set(f64::from(u8::from(status.phase != Phase::Standby)));
        gauge!("slotcask_archive_age_seconds").set(status.age.unwrap_or_default().as_secs_f64());
        gauge!("slotcask_archive_base_timestamp_seconds").set(seconds(status.base));
        gauge!("slotcask_archive_failed").set(f64::from(u8::from(status.error.is_some())));
        gauge!("slotcask_archive_backlog_bytes").set(status.backlog_bytes as f64);
        counters.count_all("slotcask_archive_uploaded_bytes_total", status.uploaded_bytes);
        counters.count_all("slotcask_archive_gaps_total", status.gaps);
    }
}

impl From<Status> for Archive {
    fn from(status: Status) -> Self {
        Self {
            url: status.url,
            state: status.phase.name().to_owned(),
            line: status.line.map(|line| line.to_string()),
            restorable: status.restorable.map(|time| time.to_string()),
            age_seconds: status.age.map(|age| age.as_secs_f64()),
            base: status.base.map(|time| time.to_string()),
            backlog_bytes: status.backlog_bytes,
            uploaded_bytes: status.uploaded_bytes,
            gaps: status.gaps,
            new: status.is_new,
            error: status.error.map(|error| error.to_string()),
        }
    }
}
