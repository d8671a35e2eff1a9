//! Makes a new store from an archive.

use crate::TableKind;
use crate::archive::options::RestoreOptions;
use crate::archive::reading::{Archive, PATIENCE};
use crate::archive::replay::Copy;
use crate::archive::succession::node_of;
use crate::driven;
use crate::options::Options;
use slotcask_archive::writer::take_over;
use slotcask_archive::{Error, Plan, Result, Survey, Time};
use slotcask_directory::{Target, WORK};
use slotcask_format::history::dated_epoch;
use slotcask_format::mutants;
use slotcask_io::Env;
use slotcask_shard::ClockMark;
use std::cell::Cell;
use std::path::Path;

/// The subdirectory in which the store is built.
pub const STAGED: &str = WORK;

/// Result of a restore.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestoreReport {
    /// The time that the new store shows. The newest state may also have the writes of the next milliseconds.
    pub time: Time,
    /// The time of the base that the restore began with.
    pub base: Time,
    /// Stored bytes of the objects that were read.
    pub bytes: u64,
    /// Rows of all tables.
    pub rows: u64,
    /// The store has a large table, whose rows are estimated.
    pub rows_estimated: bool,
    /// The first epoch of the new store. It is above all epochs and terms in the archive.
    pub epoch: u32,
}

/// A restore in progress.
pub struct Replay<'a> {
    /// The environment of the new store.
    pub env: &'a Env,
    /// Its directory.
    pub dir: &'a Path,
    /// The objects.
    pub plan: &'a Plan,
    /// Milliseconds to add to expiry times.
    pub delay_ms: u64,
    /// The first epoch of the new store must be higher.
    pub epoch: u32,
    /// Counts stored bytes as done. Fails if the caller has cancelled the restore.
    pub advance: &'a dyn Fn(u64) -> Result<()>,
    /// Options for opening the new store.
    pub options: &'a Options,
}

impl std::fmt::Debug for Replay<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Replay").field("dir", &self.dir).finish_non_exhaustive()
    }
}

impl Archive {
    /// Creates a store in the directory `path`, which is empty or missing. The store has every write that was durable at
    /// the time of the restore, and none that began later, unless it is the newest state. The archive of a cluster gives a
    /// plain store, which can found a new cluster.
    ///
    /// Epochs and fencing tokens of the new store are higher than all in the archive. Leases begin their full time
    /// again. If the newest base is damaged, the restore uses an older one and more log.
    ///
    /// # Errors
    /// [`Error::NotEmpty`], [`Error::OutOfRange`], [`Error::Missing`], [`Error::Damaged`]; errors of keys, of the back
    /// end, and of the new store. A failed restore removes its files. After a crash, call this again.
    pub fn restore(
        &self,
        path: impl AsRef<Path>,
        options: &RestoreOptions,
    ) -> Result<RestoreReport> {
        self.restore_in(self.store_options(options).env(), path.as_ref(), options)
    }

    /// As [`Archive::restore`], in another environment.
    #[doc(hidden)]
    pub fn restore_in(
        &self,
        env: Env,
        path: &Path,
        options: &RestoreOptions,
    ) -> Result<RestoreReport> {
        let env = &self.store_options(options).encrypting(env);
        let root = &*env.disk.absolute(path)?;
        if self.bucket.contains(root) {
            let reason = format!("{} lies inside the archive", path.display());
            return Err(Error::Options { reason, advice: "restore to another directory" });
        }
        let refusal = |error| match error {
            crate::Error::NotAStore { .. } => Error::NotEmpty { path: path.to_owned() },
            crate::Error::Locked { .. } => Error::Options {
                reason: format!("another process is writing to {}", path.display()),
                advice: "wait until it has ended, or restore to another directory",
            },
            error => error.into(),
        };
        let target = Target::begin(env, root).map_err(refusal)?.unmarked_on_failure();
        let (survey, plan) =
            Survey::for_restore(&self.reached()?.first_look(true), options.at, options.line)?;
        self.entries_of(&plan)?;
        if options.at.is_none() && options.line.is_none() {
            survey.warn_of_empty_line();
        }
        if options.takes_over {
            survey.warn_of_recent_writer()?;
        }
        if options
            .progress
            .as_ref()
            .is_some_and(|progress| !progress(0, plan.base_size() + plan.log_size()))
        {
            return Err(Error::Interrupted);
        }
        let report = self.build_from_any_base(env, target.dir(), (&survey, plan), options)?;
        if options.takes_over {
            if options.at.is_none() && options.line.is_none() {
                self.check_newest(report.time)?;
            }
            take_over(&self.bucket.patient(PATIENCE), node_of(env, target.dir())?)?;
        }
        target.publish().map_err(refusal)?;
        Ok(report)
    }

    /// Refuses a take-over that would drop writes from after the restored time.
    fn check_newest(&self, time: Time) -> Result<()> {
        if Survey::for_restore(&self.bucket.patient(PATIENCE), None, None)?.1.time == time {
            return Ok(());
        }
        Err(Error::Options {
            reason: format!(
                "{} has grown during the restore, so its writer still runs",
                self.url()
            ),
            advice: "stop that server, and restore again",
        })
    }

    fn store_options(&self, options: &RestoreOptions) -> Options {
        let with_keys = || self.keys.iter().cloned().fold(Options::new(), Options::encryption);
        options.store.clone().unwrap_or_else(with_keys)
    }

    /// Builds the store in `dir`. If the plan's base is lost, tries the earlier ones.
    pub(super) fn build_from_any_base(
        &self,
        env: &Env,
        dir: &Path,
        (survey, mut plan): (&Survey, Plan),
        options: &RestoreOptions,
    ) -> Result<RestoreReport> {
        let given = self.store_options(options);
        let store = Options::new().huge_pages(given.huge_pages).background(given.background);
        let ((highest, newest), now_ms) = (survey.highest(), env.clock.wall_ms());
        // Tokens of a restored store come from the clock, and this machine's clock may lag behind the archive's.
        let by_clock = if now_ms < newest.ms() { dated_epoch(newest.ms()) } else { 0 };
        let epoch = u32::try_from(highest).unwrap_or(u32::MAX).max(by_clock);
        let time_ms = plan.store_time()?.ms();
        let delay_ms = if options.extends_expiry { now_ms.saturating_sub(time_ms) } else { 0 };
        // Expiry times refer to the store's time, which stays ahead of a clock that was set back.
        let wall_ms = if options.extends_expiry { now_ms } else { plan.time.ms().min(now_ms) };
        let mark = Some(ClockMark { time_ms, wall_ms }).filter(|it| it.is_needed());
        loop {
            let (done, total) = (Cell::new(0), plan.base_size() + plan.log_size());
            let advance = |bytes: u64| {
                done.set(done.get() + bytes);
                let goes_on =
                    options.progress.as_ref().is_none_or(|progress| progress(done.get(), total));
                if goes_on { Ok(()) } else { Err(Error::Interrupted) }
            };
            let replay = Replay {
                env,
                dir,
                plan: &plan,
                delay_ms,
                epoch,
                advance: &advance,
                options: &store,
            };
            let error = match self.build(&replay) {
                Err(error) if error.is_loss() && done.get() < plan.base_size() => error,
                Err(error) => return Err(error),
                Ok(report) => {
                    mark.map(|mark| mark.create(env, dir)).transpose()?;
                    return Ok(report);
                }
            };
            let before = Time::from_ms(plan.base.time_ms.saturating_sub(1));
            let Ok(older) = survey.plan(options.at, options.line, Some(before)) else {
                return Err(error);
            };
            tracing::warn!(%error, "the restore starts again from an older base");
            env.disk.remove_dir_all(dir)?;
            plan = older;
        }
    }

    fn build(&self, replay: &Replay<'_>) -> Result<RestoreReport> {
        let (plan, entries) = (replay.plan, self.entries_of(replay.plan)?);
        Copy::begin(replay)?.fill(entries.is_none())?;
        let store = match entries {
            Some(entries) => entries.replay(replay)?,
            None => {
                let options = replay.options.clone().create(false).background(false);
                let store = options.open_in(replay.env.clone(), replay.dir)?;
                let repeats = mutants::active("epoch_repeats");
                driven::begin_epoch_above(&store, if repeats { 0 } else { replay.epoch })?;
                store
            }
        };
        let tables = store.tables()?;
        let rows_estimated = tables.iter().any(|table| table.kind == TableKind::Large);
        let (epoch, rows) = (store.history().last(), tables.iter().map(|table| table.len).sum());
        store.close()?;
        let (base, bytes) = (Time::from_ms(plan.base.time_ms), plan.base_size() + plan.log_size());
        Ok(RestoreReport { time: plan.time, base, bytes, rows, rows_estimated, epoch })
    }
}
