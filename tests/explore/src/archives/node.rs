//! Simulated machines that share a clock and an object store, each with a store and the actors of its archiver.

use crate::archives::backend::Memory;
use crate::encrypted;
use crate::random::Random;
use slotcask::archive::parts::writer::{BaseWriter, LogWriter, Settings, Writer};
use slotcask::archive::parts::writer_of;
use slotcask::archive::{Archive, ArchiveOptions, RestoreOptions, Status, Time};
use slotcask::{Durability, EncryptionKeys, Options, Store};
use slotcask_io::sim::{CrashPlan, SimClock, env_of};
use slotcask_io::{Clock, Env, SimDisk, SimOptions};
use slotcask_testing::clocks::hook_clock;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The result of a simulation: a violation, or an unexpected error.
pub type Verdict<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// The directory of each machine's store.
pub(super) const ROOT: &str = "/store";

/// Settings with which bases and retention take seconds instead of days.
#[must_use]
pub const fn settings() -> Settings {
    Settings {
        interval: Duration::from_millis(300),
        idle_interval: Duration::from_secs(3),
        keep: Duration::from_secs(10),
        grace: Duration::from_secs(2),
        backlog: 1 << 30,
        base_every: Duration::from_secs(6),
        base_spacing: Duration::from_secs(2),
        base_after: 8 << 10,
        retain_every: Duration::from_secs(2),
        stall: Duration::from_millis(500),
        object_size: 2 << 10,
    }
}

/// The clock, the object store and the settings that all machines share.
pub struct Site {
    /// The clock of all machines.
    pub clock: Arc<SimClock>,
    /// The time by which each reading advances the clock.
    pub tick: Duration,
    /// The object store.
    pub memory: Arc<Memory>,
    /// The settings of new archivers.
    pub settings: Settings,
    /// The key of new stores, and of readers of the archive.
    pub keys: Option<EncryptionKeys>,
    /// The shards of new stores.
    pub shards: u32,
    /// Stores open with independent shards, as those of release 0.3.
    pub independent: bool,
    /// The machine and the volume of new archivers.
    pub place: u64,
    /// The source of seeds.
    pub random: Random,
}

/// A machine with an open store.
pub struct Node {
    /// Its disk.
    pub disk: SimDisk,
    /// Its store.
    pub store: Store,
    /// The shared state of its archiver.
    pub writer: Arc<Writer>,
    /// The actor for chunks.
    pub log: LogWriter,
    /// The actor for bases and retention.
    pub bases: BaseWriter,
}

impl Site {
    /// Creates a site without faults.
    #[must_use]
    pub fn new(seed: u64, shards: u32) -> Self {
        let (clock, memory, tick) = (Arc::default(), Arc::default(), Duration::ZERO);
        let keys = encrypted::options().encryption_keys().cloned();
        Self {
            clock,
            tick,
            memory,
            settings: settings(),
            keys,
            shards,
            independent: false,
            place: 0,
            random: Random(seed),
        }
    }

    /// The current time.
    #[must_use]
    pub fn now(&self) -> Time {
        Time::from_ms(self.clock.wall_ms())
    }

    /// Creates an empty disk.
    pub fn disk(&mut self) -> SimDisk {
        SimDisk::new(SimOptions { seed: self.random.word(), ..SimOptions::default() })
    }

    /// The environment of a new process.
    pub fn env(&mut self, disk: &SimDisk) -> Env {
        let (clock, tick) = (self.clock.clone(), self.tick);
        Env {
            // Each reading advances the clock, so that the shards flush one change at different times.
            clock: hook_clock(self.clock.clone(), move || clock.advance(tick)),
            ..env_of(self.random.word(), disk)
        }
    }

    /// The options of all stores. Their logs are so short that checkpoints soon drop what no reader keeps.
    #[must_use]
    pub fn options(&self) -> Options {
        let options =
            Options::new().background(false).huge_pages(false).lock_timeout(Duration::ZERO);
        let options = options
            .shards(self.shards)
            .independent_shards(self.independent)
            .segment_size(16 << 10)
            .log_size(u64::from(self.shards) << 17);
        let options = options.durability(Durability::Buffered).history_time(Duration::from_secs(1));
        self.keys.iter().cloned().fold(options, Options::encryption)
    }

    /// The options of the archive. They have no key, so an archiver takes that of its store.
    #[must_use]
    pub fn archive_options(&self) -> ArchiveOptions {
        ArchiveOptions::new("memory")
            .backend(self.memory.clone())
            .settings(self.settings)
            .place(self.place)
    }

    /// Opens the archive for reading.
    ///
    /// # Errors
    /// As [`Archive::open`].
    pub fn archive(&mut self) -> slotcask::archive::Result<Archive> {
        let (options, disk) = (self.archive_options(), self.disk());
        Archive::open_in(
            &self.env(&disk),
            &self.keys.iter().cloned().fold(options, ArchiveOptions::encryption),
        )
    }

    /// Opens or creates the store on `disk`, and begins its archiver.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn open(&mut self, disk: SimDisk) -> Verdict<Node> {
        let store = self.options().open_in(self.env(&disk), ROOT)?;
        self.serve(disk, store)
    }

    /// Creates a store on a new machine.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn create(&mut self) -> Verdict<Node> {
        let disk = self.disk();
        self.open(disk)
    }

    /// Begins the archiver of an open store.
    ///
    /// # Errors
    /// Errors of the options.
    pub fn serve(&self, disk: SimDisk, store: Store) -> Verdict<Node> {
        let writer = writer_of(&store, &self.archive_options())?;
        let (log, bases) = (LogWriter::new(writer.clone()), BaseWriter::new(writer.clone()));
        Ok(Node { disk, store, writer, log, bases })
    }

    /// Restores into the directory of a store on `disk`.
    ///
    /// # Errors
    /// As [`Archive::restore`].
    pub fn restore_to(
        &mut self,
        disk: &SimDisk,
        options: RestoreOptions,
    ) -> slotcask::archive::Result<Time> {
        let (env, options) = (self.env(disk), options.store(self.options()));
        Ok(self.archive()?.restore_in(env, Path::new(ROOT), &options)?.time)
    }

    /// Restores a time, by default the newest, to a new machine. Returns that machine, whose archiver has not run.
    ///
    /// # Errors
    /// As [`Archive::restore`], and errors of the new store.
    pub fn restore(&mut self, at: Option<Time>) -> Verdict<Node> {
        let disk = self.disk();
        self.restore_to(&disk, at.into_iter().fold(RestoreOptions::new(), RestoreOptions::at))?;
        self.open(disk)
    }

    /// Lets `millis` pass in steps of 100 ms, in which the archivers of `nodes` work.
    pub fn pass(&self, millis: u64, nodes: &mut [&mut Node]) {
        for _ in 0..millis.div_ceil(100) {
            self.clock.advance(Duration::from_millis(100));
            nodes.iter_mut().for_each(|node| node.work());
        }
    }

    /// Runs an archiver until the archive has all writes so far. Returns a time that has them, and no later ones.
    ///
    /// # Errors
    /// If that takes a minute.
    pub fn flush(&self, node: &mut Node) -> Verdict<Time> {
        let request = node.writer.want_chunk()?;
        for _ in 0..600 {
            self.pass(100, &mut [node]);
            if node.writer.has_reached(&request) {
                return Ok(node.status().restorable.ok_or("no time is restorable")?);
            }
        }
        Err(format!("the archive does not catch up: {:?}", node.status()).into())
    }
}

impl Node {
    /// Lets each actor work until it wants to wait.
    pub fn work(&mut self) {
        for _ in 0..100 {
            self.writer.guard();
            if !self.log.step().min(self.bases.step()).is_zero() {
                break;
            }
        }
    }

    /// The status of the archiver.
    #[must_use]
    pub fn status(&self) -> Status {
        self.writer.status()
    }

    /// Closes the store without a last upload. Returns its disk.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn close(self) -> Verdict<SimDisk> {
        self.writer.stop();
        self.store.close()?;
        Ok(self.disk)
    }

    /// Kills the process, or with a seed cuts the power. Returns the disk after that.
    #[must_use]
    pub fn kill(self, power: Option<u64>) -> SimDisk {
        let disk = self.disk.clone();
        let next = power
            .map_or_else(|| disk.after_kill(), |seed| disk.crash(&mut CrashPlan::random(seed)));
        disk.without_power(|| drop(self));
        next
    }
}
