//! Copies and successors of a store: backups and first copies during changes of the catalogue, writes that must wait for
//! followers, fencing tokens across restores, and expiry across openings with a wrong clock.

mod backups;
mod clocks;
mod large;
mod tokens;
mod waits;

use crate::random::Random;
use crate::replicate;
use slotcask::{Options, Store};
use slotcask_io::sim::{CrashPlan, SimClock, env_of};
use slotcask_io::{Env, SimDisk, SimOptions};
use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

/// The end of a simulation: a violation or an unexpected error of the store.
type Verdict<T = ()> = Result<T, Box<dyn Error>>;

/// A kind of simulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Scenario {
    /// The shards of a backup take turns in random order, while tables are created, cleared and dropped.
    Backups,
    /// The same for the first copies of followers, with lost connections and kills.
    FirstCopies,
    /// Followers must pass a change of the catalogue during which their leader failed.
    CutChanges,
    /// One shard falls behind the other, and a follower behind the copy that is then promoted.
    Lagging,
    /// Streams over a long, narrow link, through a barrier and through crashes.
    LongLinks,
    /// No durable write may succeed while its followers confirm nothing.
    Waits,
    /// Fencing tokens must grow through restarts, restores and reshards.
    Tokens,
    /// Values must expire by the true time, whatever the clock showed earlier.
    Clocks,
    /// As `backups`, with large tables that spill, merge and are loaded.
    LargeBackups,
    /// Followers copy large tables that change meanwhile, and copy again after a bulk load.
    LargeCopies,
}

impl Scenario {
    /// The kinds with large tables.
    pub const LARGE: [Self; 2] = [Self::LargeBackups, Self::LargeCopies];
    /// All other kinds, the quickest first.
    pub const ALL: [Self; 8] = [
        Self::Waits,
        Self::Clocks,
        Self::Tokens,
        Self::Backups,
        Self::CutChanges,
        Self::FirstCopies,
        Self::Lagging,
        Self::LongLinks,
    ];

    /// Runs a simulation for each of `seeds` seeds from `first` on. Returns the first violation.
    #[must_use]
    pub fn run(self, seeds: u64, first: u64) -> Option<String> {
        (first..first + seeds).find_map(|seed| {
            let verdict = match self {
                Self::Backups => backups::live(seed, false),
                Self::LargeBackups => backups::live(seed, true),
                Self::LargeCopies => replicate::large_copies(seed).map_err(Into::into),
                Self::FirstCopies => replicate::first_copies(seed).map_err(Into::into),
                Self::CutChanges => replicate::cut_changes(seed).map_err(Into::into),
                Self::Lagging => replicate::lagging(seed).map_err(Into::into),
                Self::LongLinks => replicate::long_links(seed).map_err(Into::into),
                Self::Waits => waits::live(seed),
                Self::Tokens => tokens::live(seed),
                Self::Clocks => clocks::live(seed),
            };
            verdict.err().map(|what| format!("{self:?}, seed {seed}: {what}"))
        })
    }
}

/// Runs the scenarios with large tables, or the others. Returns the first violation.
#[must_use]
pub fn run(seeds: u64, first: u64, large: bool) -> Option<String> {
    let scenarios: &[Scenario] = if large { &Scenario::LARGE } else { &Scenario::ALL };
    scenarios.iter().find_map(|scenario| scenario.run(seeds, first))
}

/// A simulated machine.
struct Rig {
    random: Random,
    disk: SimDisk,
    clock: Arc<SimClock>,
}

impl Rig {
    fn new(seed: u64) -> Self {
        let disk = SimDisk::new(SimOptions { seed, ..SimOptions::default() });
        Self { random: Random(seed), disk, clock: Arc::default() }
    }

    fn env(&mut self) -> Env {
        Env { clock: self.clock.clone(), ..env_of(self.random.word(), &self.disk) }
    }

    fn create(&mut self, path: &str, shards: u32) -> slotcask::Result<Store> {
        let log_size = u64::from(shards) * (512 << 10);
        options().shards(shards).segment_size(32 << 10).log_size(log_size).open_in(self.env(), path)
    }

    fn open(&mut self, path: &str) -> slotcask::Result<Store> {
        options().create(false).open_in(self.env(), path)
    }

    /// Closes the store, or cuts the power.
    fn end(&mut self, store: Store) -> slotcask::Result<()> {
        if self.random.below(2) == 0 {
            return store.close();
        }
        let next = self.disk.crash(&mut CrashPlan::random(self.random.word()));
        self.disk.without_power(|| drop(store));
        self.disk = next;
        Ok(())
    }
}

fn options() -> Options {
    Options::new().background(false).huge_pages(false).lock_timeout(Duration::ZERO)
}
