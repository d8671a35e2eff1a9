//! Opens a Raft log.

use crate::error::{Error, Result};
use crate::format::Command;
use crate::ids::GroupId;
use crate::log::cache::Cache;
use crate::log::config::RaftLogConfig;
use crate::log::core::{Core, Logs, RaftLog};
use crate::log::directory;
use crate::log::index::Place;
use crate::log::replay::Replay;
use crate::log::worker::Bell;
use crate::log::write::join;
use parking_lot::Mutex;
use slotcask_format::record::Record;
use slotcask_io::{Env, GuardedDisk, OsOptions, Process};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

impl RaftLog {
    /// Opens the log in `dir`, or creates it.
    ///
    /// # Errors
    /// [`Error::Locked`] if it is already open, [`Error::Corrupt`] if its files contradict each other. Nothing has
    /// changed then.
    pub fn open(dir: impl AsRef<Path>, config: RaftLogConfig) -> Result<Self> {
        Self::open_in(Env::system(OsOptions::default()), dir, config)
    }

    /// As [`RaftLog::open`], in an environment of your own, such as a simulated one.
    ///
    /// # Errors
    /// As [`RaftLog::open`].
    pub fn open_in(env: Env, dir: impl AsRef<Path>, config: RaftLogConfig) -> Result<Self> {
        let env = config.encrypting(env);
        let dir = env.disk.absolute(dir.as_ref())?;
        config.of_log(config.segment_size)?;
        directory::create_dir(&env, &dir)?;
        let lock = directory::lock(&env, &dir, true)?;
        let guarded = Arc::new(GuardedDisk::new(env.disk.clone(), &*lock));
        let env = Env { disk: guarded.clone(), ..env };
        let identity = match directory::identity(&env, &dir)? {
            Some(identity) => identity,
            None => directory::create(&env, &dir, &config)?,
        };
        let of_log = config.of_log(identity.segment_size.get())?;
        let mut opening = directory::read(&env, &dir, &identity, &of_log)?;
        let mut replay = Replay::new(&dir);
        let report = opening.scan(opening.state().redo_sequence, &mut replay)?;
        let groups = replay.finish()?;
        tracing::debug!(
            row = report.row.name,
            last = report.last_sequence,
            groups = groups.len(),
            "Raft log read"
        );
        let cache = Cache::new(config.cache_items_max, config.cache_size_max);
        let logs = Logs { groups, cache, closed: false };
        let mut open = None;
        let log = opening.start_with(logs, &mut |logs, record, generation, offset| {
            let place = Place { generation, offset, size: record.size() };
            if let Some(place) = join(&mut open, record, place) {
                moved(logs, record, place);
            }
        })?;
        if log.lock().epoch() == 0 {
            log.lock().set_epoch(1);
        }
        let core = Core {
            env,
            dir,
            config,
            log,
            flushes: Arc::default(),
            upkeep: Mutex::new(()),
            purged: AtomicBool::new(true),
            accesses: Default::default(),
            flush_bell: Arc::<Bell>::default(),
            upkeep_bell: Arc::<Bell>::default(),
            process: Process::this(),
            lock: Mutex::new(Some(lock)),
        };
        let flushes = Arc::clone(&core.flushes);
        core.log.on_durable(move |durable| flushes.reached(durable));
        let bell = Arc::clone(&core.upkeep_bell);
        core.log.set_kick(move || bell.ring(true));
        core.prepare().or_else(|error| match &error {
            // A full disk does not prevent the opening; writers report it.
            Error::Io(io) if io.is_out_of_resources() => Ok(()),
            _ => Err(error),
        })?;
        let log = Self::new(core)?;
        let core = Arc::downgrade(&log.core);
        guarded.when_lost(move |error| {
            if let Some(core) = core.upgrade()
                && core.log.poison_cause().is_none()
            {
                core.log.poison(error.to_string());
            }
        });
        Ok(log)
    }
}

/// Updates the location of a record of the last flush, which recovery rewrites.
fn moved(logs: &mut Logs, record: &Record<'_>, place: Place) {
    let group = logs.of(GroupId(record.table));
    match Command::decode(record.key) {
        Ok(Command::Entry(id) | Command::Moved(id)) if group.entries.id(id.index) == Some(id) => {
            group.entries.set_place(id.index, place);
        }
        Ok(Command::State) => group.stated = place.generation,
        _ => {}
    }
}
