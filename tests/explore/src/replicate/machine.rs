//! A simulated machine: its disk, its clock, and a process that leads or follows.

use super::link::{Link, Time};
use crate::random::Random;
use slotcask::parts::{CopyDir, CopyOutcome, ReplicaReader, ReplicaWriter};
use slotcask::{Durability, Error, Options, Store};
use slotcask_format::file_name::SUPERBLOCK;
use slotcask_format::history::History;
use slotcask_io::sim::{CrashPlan, Fault, FaultError, OpFilter, SimClock, env_of};
use slotcask_io::{Clock, Disk, Env, SimDisk, SimOptions};
use slotcask_replication::end::SessionEnd;
use slotcask_replication::progress::Progress;
use slotcask_replication::reconnect::Reconnect;
use slotcask_replication::store::LeaderStore;
use slotcask_replication::work::{FollowerWork, LeaderWork};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const ROOT: &str = "/s";
pub const SHARDS: u32 = 2;

/// A simulated machine.
pub struct Machine {
    pub number: usize,
    pub disk: SimDisk,
    clock: Arc<SimClock>,
    /// Speed of its clock in percent of the simulation's time.
    rate: u64,
    /// Microseconds that have passed on its clock.
    own: u64,
    history_size: u64,
    /// Most machines keep no log for their followers, so that new copies are frequent.
    pub history_limit: Option<u64>,
    /// Its store has no waves, like those of earlier releases.
    pub is_independent: bool,
    /// Changes the options of its store.
    pub tune: fn(Options) -> Options,
    openings: u64,
    seed: u64,
    /// Calls of its disk may fail.
    pub is_faulty: bool,
    /// An earlier copy of its disk.
    pub saved: Option<SimDisk>,
    /// The machine had more records than the leader that replaced it, and must set them aside.
    pub had_more: bool,
    /// A write failed while this machine was the leader. Its store may contain that write, which is in no recorded
    /// history.
    pub may_have_failed_write: bool,
    /// Last acknowledged durable sequence, by shard.
    pub told: Vec<u64>,
    /// The highest sequence that readers of its copy have seen, by shard.
    pub shown: Vec<u64>,
    /// The machine is paused until this time.
    pub paused_until: u64,
    pub process: Process,
}

/// The process on a machine.
pub enum Process {
    /// The process is down until this time.
    Off(u64),
    Leads(Leads),
    Follows(Box<Follows>),
}

/// A leader's store with the progress of its followers.
pub struct Leads {
    pub store: Store,
    source: Arc<ReplicaReader>,
    pub progress: Arc<Progress>,
}

/// A follower's copy with its sessions.
pub struct Follows {
    pub dir: CopyDir,
    pub leader: usize,
    pub running: Option<Running>,
    /// Pause after the next failure. `at` is the end of the current pause.
    rest: Reconnect,
    at: u64,
    /// Last local error.
    pub trouble: Option<String>,
}

/// A copy whose shards have sessions.
pub struct Running {
    pub target: Arc<ReplicaWriter>,
    work: FollowerWork,
    pub shards: Vec<Shard>,
}

/// Sessions of a shard.
#[derive(Default)]
pub struct Shard {
    pub link: Option<u64>,
    reconnect: Reconnect,
    at: u64,
    /// Reason for the end of the last session.
    pub last_end: Option<SessionEnd>,
    /// Error after which the shard does not reconnect by itself.
    pub stopped: Option<SessionEnd>,
}

/// The connections of the simulation.
pub type Links = std::collections::BTreeMap<u64, Link>;

impl Leads {
    pub fn new(store: Store) -> Result<Self, Error> {
        let source = Arc::new(ReplicaReader::new(&store)?);
        Ok(Self { store, source, progress: Arc::default() })
    }

    /// Describes its epochs for messages.
    pub fn history(&self) -> String {
        history(&LeaderStore::history(&*self.source))
    }

    /// Returns the last sequence of each shard.
    pub fn ends(&self) -> Result<Vec<u64>, Error> {
        (0..SHARDS).map(|shard| Ok(self.store.accepted(shard)?.sequence())).collect()
    }
}

impl Machine {
    pub fn new(number: usize, random: &mut Random) -> Self {
        let seed = random.word();
        Self {
            number,
            disk: SimDisk::new(SimOptions { seed, ..SimOptions::default() }),
            clock: Arc::default(),
            rate: 95 + random.below(11),
            own: 0,
            history_size: random.below(3) * (64 << 10),
            history_limit: (!seed.is_multiple_of(3)).then_some(0),
            is_independent: false,
            tune: |options| options,
            openings: 0,
            seed,
            is_faulty: false,
            saved: None,
            had_more: false,
            may_have_failed_write: false,
            told: vec![0; SHARDS as usize],
            shown: vec![0; SHARDS as usize],
            paused_until: 0,
            process: Process::Off(0),
        }
    }

    pub fn advance(&mut self, by: u64) {
        let own = by * self.rate / 100;
        self.own += own;
        self.clock.advance(Duration::from_micros(own));
    }

    pub const fn time(&self, world: u64) -> Time {
        Time { world, own: self.own }
    }

    /// Returns the leader's side of a new session, or `None` without a store. Copies can have followers too.
    pub fn work(&self, number: u64) -> Option<LeaderWork> {
        let (source, progress) = match &self.process {
            Process::Leads(leads) => (leads.source.clone(), leads.progress.clone()),
            Process::Follows(follows) => {
                (Arc::new(ReplicaReader::new(&follows.dir.store()?).ok()?), Arc::default())
            }
            Process::Off(_) => return None,
        };
        Some(LeaderWork::new(source, progress, self.clock.clone(), number))
    }

    fn env(&mut self) -> Env {
        self.openings += 1;
        Env { clock: self.clock.clone(), ..env_of(self.seed ^ self.openings, &self.disk) }
    }

    fn options(&self) -> Options {
        let options = crate::life::base_options()
            .shards(SHARDS)
            .independent_shards(self.is_independent)
            .segment_size(32 << 10)
            .log_size(384 << 10)
            .history_size(self.history_size)
            .history_limit(self.history_limit)
            .background(false)
            .huge_pages(false)
            .durability(Durability::Buffered)
            .lock_timeout(Duration::ZERO);
        (self.tune)(options)
    }

    /// Kills the machine's process, or cuts its power. Pending effects of the process are lost. The process restarts at
    /// `until`.
    pub fn fail(&mut self, links: &mut Links, random: &mut Random, power: bool, until: u64) {
        let next = if power {
            self.disk.crash(&mut CrashPlan::random(random.word()))
        } else {
            self.disk.after_kill()
        };
        for link in links.values_mut() {
            let (leads, follows) = (link.between.1 == self.number, link.between.0 == self.number);
            if (leads && link.leader.is_some()) || (follows && link.follower.is_some()) {
                if power {
                    link.up.lose();
                    link.down.lose();
                } else if leads {
                    link.down.close();
                } else {
                    link.up.close();
                }
            }
            if leads {
                link.leader = None;
            }
            if follows {
                link.follower = None;
            }
        }
        let process = std::mem::replace(&mut self.process, Process::Off(until));
        self.disk.without_power(|| drop(process));
        next.clear_faults();
        self.disk = next;
        self.is_faulty = false;
    }

    /// Stops its process, which starts again at once. Returns whether a leader's store was closed cleanly.
    pub fn stop(&mut self, links: &mut Links) -> bool {
        for link in links.values_mut().filter(|link| link.between.1 == self.number) {
            link.down.close();
            link.leader = None;
        }
        match std::mem::replace(&mut self.process, Process::Off(0)) {
            // The next opening recovers a store that was not closed cleanly.
            Process::Leads(leads) => return leads.store.close().is_ok(),
            Process::Follows(follows) => follows.stop(links),
            Process::Off(_) => {}
        }
        false
    }

    /// Promotes its copy to a leader's store.
    pub fn promote(&mut self, links: &mut Links) -> Result<(), Error> {
        let process = std::mem::replace(&mut self.process, Process::Off(0));
        let Process::Follows(mut follows) = process else { return Ok(()) };
        follows.end(links);
        follows.dir.close();
        self.process = Process::Leads(Leads::new(follows.dir.promote()?)?);
        Ok(())
    }

    /// Replaces its disk with an empty one, so that it must follow from the beginning.
    pub fn empty(&mut self, links: &mut Links) {
        self.stop(links);
        self.disk = SimDisk::new(SimOptions { seed: self.seed, ..SimOptions::default() });
        self.told.fill(0);
        self.had_more = false;
    }

    /// Fails a disk call after `calls` calls, or with `forever` all calls from then on.
    pub fn have_fail(&mut self, calls: u64, forever: bool, random: &mut Random) {
        let error = if random.below(2) == 0 { FaultError::Eio } else { FaultError::Enospc };
        let fault = if forever { Fault::forever } else { Fault::once };
        self.disk.inject(fault(OpFilter::Events, calls, error));
        self.is_faulty = true;
    }

    /// Sets its clock forward or back by `by`.
    pub fn set_clock(&mut self, by: Duration) {
        let wall = self.clock.wall_ms();
        let by = by.as_millis() as u64;
        self.clock.set_wall_ms(if self.openings.is_multiple_of(2) { wall + by } else { wall - by });
    }

    /// Returns whether it has set a former store aside.
    pub fn has_aside(&self) -> bool {
        let names = self.disk.list(Path::new(ROOT)).unwrap_or_default();
        names.iter().any(|entry| entry.name.starts_with("aside-"))
    }

    /// Advances its clock while nothing else happens.
    pub fn wait(&self, by: Duration) {
        self.clock.advance(by);
    }

    /// Returns whether the earlier copy of its disk can be restored. For a leader, the copy must have a store.
    pub fn can_restore(&self, leads: bool) -> bool {
        let store = Path::new(ROOT).join(SUPERBLOCK);
        let has_store = |disk: &SimDisk| matches!(disk.stat(&store), Ok(Some(_)));
        self.saved.as_ref().is_some_and(|disk| !leads || has_store(disk))
    }

    /// Saves a copy of its disk in the state after a power loss.
    pub fn save(&mut self) {
        self.saved = Some(self.disk.crash(&mut CrashPlan::keep_all()));
    }

    /// Opens or creates its store as a leader.
    pub fn lead(&mut self) -> Result<(), Error> {
        self.lead_after(|_| Ok(()))
    }

    /// Like [`Self::lead`], but first passes the store to `alone`, while it has no followers.
    pub fn lead_after(
        &mut self,
        alone: impl FnOnce(&Store) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let env = self.env();
        // A restored disk may contain a follower's copy.
        let store = self.options().promote_copy(true).open_in(env, ROOT)?;
        alone(&store)?;
        self.process = Process::Leads(Leads::new(store)?);
        Ok(())
    }

    /// Follows machine `leader` with its current store.
    pub fn follow(&mut self, leader: usize) -> Result<(), Error> {
        let env = self.env();
        let dir = CopyDir::open(env, Path::new(ROOT), self.options(), &leader.to_string())?;
        self.process = Process::Follows(Box::new(Follows::new(dir, leader)));
        Ok(())
    }
}

/// Describes epochs by number, id, kind and cuts.
pub fn history(history: &History) -> String {
    let epoch = |epoch: &slotcask_format::history::Epoch| {
        format!("{}:{:02x} {:?} {:?}", epoch.number, epoch.id[0], epoch.kind, epoch.cuts)
    };
    let epochs: Vec<String> = history.epochs.iter().map(epoch).collect();
    epochs.join(", ")
}

impl Follows {
    pub fn new(dir: CopyDir, leader: usize) -> Self {
        Self { dir, leader, running: None, rest: Reconnect::default(), at: 0, trouble: None }
    }

    /// Ends its sessions.
    pub fn end(&mut self, links: &mut Links) {
        if let Some(running) = self.running.take() {
            running.hang_up(links);
            // The next new copy replaces leftovers of this one.
            let _ = self.dir.turned(&running.target, CopyOutcome::Stop);
        }
    }

    fn stop(mut self, links: &mut Links) {
        self.end(links);
        self.dir.close();
    }

    /// Performs all due steps. `connect` makes connections, and returns `None` if the leader is unreachable.
    pub fn step(
        &mut self,
        links: &mut Links,
        random: &mut Random,
        time: Time,
        connect: &mut dyn FnMut(&mut Links, &mut Random, u8) -> Option<u64>,
    ) -> Result<(), String> {
        if self.running.is_none() && self.at <= time.own {
            match self.dir.target() {
                Ok(target) => {
                    let work = FollowerWork::new(target.clone());
                    let shards = (0..work.shard_count()).map(|_| Shard::default()).collect();
                    self.running = Some(Running { target, work, shards });
                }
                Err(error) => self.rest(Some(error), random, time),
            }
        }
        let Some(running) = &mut self.running else { return Ok(()) };
        for shard in 0..running.shards.len() {
            running.step(shard as u8, links, random, time, connect)?;
            if let Some(turn) = running.target.turned() {
                self.turn(turn, links, random, time);
                return Ok(());
            }
        }
        let all = usize::from(running.work.shard_count());
        if running.shards.len() < all {
            running.shards.resize_with(all, Shard::default);
        }
        Ok(())
    }

    fn turn(&mut self, turn: CopyOutcome, links: &mut Links, random: &mut Random, time: Time) {
        let Some(running) = self.running.take() else { return };
        running.hang_up(links);
        match self.dir.turned(&running.target, turn) {
            Err(error) => self.rest(Some(error), random, time),
            Ok(()) if running.target.is_new() && turn != CopyOutcome::Complete => {
                self.rest(None, random, time);
            }
            Ok(()) => (self.rest, self.trouble) = (Reconnect::default(), None),
        }
    }

    fn rest(&mut self, error: Option<Error>, random: &mut Random, time: Time) {
        let wait = self.rest.wait(false, random.word() as u32);
        self.at = time.own + wait.as_micros() as u64;
        self.trouble = error.map(|error| error.to_string());
    }
}

impl Running {
    fn step(
        &mut self,
        shard: u8,
        links: &mut Links,
        random: &mut Random,
        time: Time,
        connect: &mut dyn FnMut(&mut Links, &mut Random, u8) -> Option<u64>,
    ) -> Result<(), String> {
        let at = &mut self.shards[usize::from(shard)];
        let Some(number) = at.link else {
            if at.stopped.is_none() && at.at <= time.own {
                at.link = connect(links, random, shard);
                if at.link.is_none() {
                    let wait = at.reconnect.wait(false, random.word() as u32);
                    at.at = time.own + wait.as_micros() as u64;
                }
            }
            return Ok(());
        };
        let Some(link) = links.get_mut(&number) else { return Err("a link was lost".to_owned()) };
        for _ in 0..=random.below(4) {
            match link.step_follower(random, time, &self.work)? {
                super::link::Step::Went => {}
                super::link::Step::Waits => break,
                super::link::Step::Ended { healthy, end } => {
                    self.work.leave(shard);
                    let wait = at.reconnect.wait(healthy, random.word() as u32);
                    (at.link, at.at) = (None, time.own + wait.as_micros() as u64);
                    at.last_end = Some(end.clone());
                    at.stopped = (!end.may_retry()).then_some(end);
                    break;
                }
            }
        }
        Ok(())
    }

    /// Closes all its connections.
    pub fn hang_up(&self, links: &mut Links) {
        for number in self.shards.iter().filter_map(|shard| shard.link) {
            if let Some(link) = links.get_mut(&number) {
                link.up.close();
                link.follower = None;
            }
        }
    }
}
