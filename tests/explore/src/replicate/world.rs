//! A simulation of four machines. One leads and the others follow, while faults of all kinds occur.

use super::link::{Link, Terms};
use super::machine::{Leads, Links, Machine, Process, SHARDS};
use super::truth::{Contents, Truth};
use super::writer::Writer;
use crate::random::Random;
use crate::tables::Tables;
use slotcask::{Error, Store};
use slotcask_replication::store::FollowerStore;
use std::time::Duration;

pub(super) const MACHINES: usize = 4;

/// Counters of events, which show whether a simulation tests enough.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Counts {
    /// Number of writes.
    pub written: u64,
    /// Number of loads that bypassed the log.
    pub loaded: u64,
    /// Number of comparisons of a follower with its leader's history.
    pub compared: u64,
    /// Number of connections.
    pub links: u64,
    /// Number of killed processes and power losses.
    pub deaths: u64,
    /// Number of promotions.
    pub promotions: u64,
    /// Number of promotions that first fetched records from other followers.
    pub joined: u64,
    /// Number of restored disks.
    pub restores: u64,
    /// Number of followers that stopped with a known error, and got the documented remedy.
    pub helped: u64,
}

impl Counts {
    /// Adds the counters of another simulation.
    pub const fn add(&mut self, other: &Self) {
        self.written += other.written;
        self.loaded += other.loaded;
        self.compared += other.compared;
        self.links += other.links;
        self.deaths += other.deaths;
        self.promotions += other.promotions;
        self.joined += other.joined;
        self.restores += other.restores;
        self.helped += other.helped;
    }
}

pub struct World {
    pub(super) random: Random,
    pub(super) now: u64,
    pub(super) machines: Vec<Machine>,
    pub(super) leader: usize,
    pub(super) links: Links,
    /// The shard whose connections no leader serves.
    pub(super) stalled: Option<u8>,
    /// The terms of all new connections, unless each has its own.
    pub(super) terms: Option<Terms>,
    pub(super) truth: Truth,
    pub(super) writer: Writer,
    tables: Tables,
    /// Set in every second simulation: followers do background work, and the leader's disk fails during changes of the
    /// catalogue.
    is_busy: bool,
    /// Number of followers that must have a write before it is acknowledged.
    pub(super) sync_replicas: usize,
    /// Last acknowledged sequence by shard.
    pub(super) acknowledged: Vec<u64>,
    /// A write failed, so a recovery may or may not find it.
    pub(super) is_unsure: bool,
    /// A disk was restored, so acknowledged writes may be lost, and histories may fork.
    pub(super) is_restored: bool,
    pub counts: Counts,
    /// Hash of all events.
    pub trace: u64,
    /// Log of events, for the analysis of a violation.
    pub events: Vec<String>,
}

pub(super) fn text(error: Error) -> String {
    error.to_string()
}

impl World {
    pub fn new(seed: u64, tables: Tables) -> Result<Self, String> {
        Self::with(seed, tables, |_| {})
    }

    /// As [`World::new`], with a change of each machine before it starts.
    pub fn with(seed: u64, tables: Tables, change: fn(&mut Machine)) -> Result<Self, String> {
        let mut random = Random(seed);
        let mut machines: Vec<Machine> =
            (0..MACHINES).map(|number| Machine::new(number, &mut random)).collect();
        machines.iter_mut().for_each(|machine| machine.is_independent = seed % 4 >= 2);
        machines.iter_mut().for_each(change);
        machines[0].lead().map_err(text)?;
        for machine in &mut machines[1..] {
            machine.follow(0).map_err(text)?;
        }
        let sync_replicas = 1 + random.below(2) as usize;
        let mut world = Self {
            random,
            now: 0,
            machines,
            leader: 0,
            links: Links::new(),
            stalled: None,
            terms: None,
            truth: Truth::default(),
            writer: Writer::default(),
            tables,
            is_busy: !seed.is_multiple_of(2),
            sync_replicas,
            acknowledged: vec![0; SHARDS as usize],
            is_unsure: false,
            is_restored: false,
            counts: Counts::default(),
            trace: 0,
            events: Vec::new(),
        };
        let store = world.leads().ok_or("nobody leads")?.store.clone();
        world.writer.furnish(&store).map_err(text)?;
        if tables == Tables::Large {
            super::writer_large::furnish(&store).map_err(text)?;
        }
        let ends = world.leads().ok_or("nobody leads")?.ends().map_err(text)?;
        world.truth.now = Contents::of(&store, false).map_err(text)?;
        world.truth.learn(&ends);
        Ok(world)
    }

    /// Returns the leader while its process runs.
    pub(super) fn leads(&self) -> Option<&Leads> {
        match &self.machines[self.leader].process {
            Process::Leads(leads) => Some(leads),
            _ => None,
        }
    }

    /// Lets time pass, and lets every machine act.
    pub fn tick(&mut self) -> Result<(), String> {
        let by = self.random.below(20_000);
        self.now += by;
        self.machines.iter_mut().for_each(|machine| machine.advance(by));
        let first = self.random.below(MACHINES as u64) as usize;
        for number in (first..MACHINES).chain(0..first) {
            let machine = &self.machines[number];
            if machine.paused_until > self.now {
                continue;
            }
            match machine.process {
                Process::Off(until) if until <= self.now => self.start(number)?,
                Process::Off(_) => {}
                Process::Leads(_) => {
                    self.serve(number)?;
                    self.look()?;
                }
                Process::Follows(_) => {
                    self.serve(number)?;
                    self.follow(number)?;
                }
            }
        }
        self.links.retain(|_, link| link.leader.is_some() || link.follower.is_some());
        self.trace = self.trace.rotate_left(5) ^ self.now;
        self.confirm()
    }

    /// Runs the leader's sessions on machine `number`.
    fn serve(&mut self, number: usize) -> Result<(), String> {
        let time = self.machines[number].time(self.now);
        let is_served = |(id, link): (&u64, &Link)| (link.between.1 == number).then_some(*id);
        let served: Vec<u64> = self.links.iter().filter_map(is_served).collect();
        for id in served {
            let Some(link) = self.links.get_mut(&id) else { continue };
            if self.stalled == Some(link.shard) {
                continue;
            }
            let known = link.who();
            for _ in 0..=self.random.below(4) {
                let goes_on = link.step_leader(&mut self.random, time)?;
                if number == self.leader {
                    let told = &mut self.machines[link.between.0].told[usize::from(link.shard)];
                    *told = link.told().max(*told);
                }
                if !goes_on {
                    break;
                }
            }
            let (who, shard) = (link.who(), link.shard);
            if who.is_some() && who != known {
                // A reconnected follower replaces its older connection.
                for (_, older) in self.links.range_mut(..id) {
                    if older.who() == who && older.shard == shard && older.between.1 == number {
                        older.up.close();
                        older.down.close();
                    }
                }
            }
        }
        Ok(())
    }

    /// Lets the leader do background work now and then.
    fn look(&mut self) -> Result<(), String> {
        let idle = self.random.below(8) == 0;
        let polled = self.leads().filter(|_| idle).map(|leads| leads.store.poll());
        match polled {
            Some(Ok(_)) => self.learn(),
            Some(Err(error)) => self.failed(error),
            None => Ok(()),
        }
    }

    /// Records the leader's current contents for its sequences.
    fn learn(&mut self) -> Result<(), String> {
        match self.leads().map(Leads::ends) {
            Some(Ok(ends)) => self.truth.learn(&ends),
            Some(Err(error)) => return self.failed(error),
            None => {}
        }
        Ok(())
    }

    fn follow(&mut self, number: usize) -> Result<(), String> {
        let time = self.machines[number].time(self.now);
        let mut process = std::mem::replace(&mut self.machines[number].process, Process::Off(0));
        let Process::Follows(follows) = &mut process else { return Ok(()) };
        let there = &self.machines[follows.leader];
        let (between, at) = ((number, there.number), there.time(self.now));
        let (made, terms) = (&mut self.counts.links, self.terms);
        let mut connect = |links: &mut Links, random: &mut Random, shard: u8| {
            let work = there.work(*made + 1)?;
            *made += 1;
            let mut terms = terms.unwrap_or_else(|| Terms::any(random));
            // A leader with waves refuses earlier releases before their sessions get a frame.
            terms.is_older &= there.is_independent;
            links.insert(*made, Link::new(between, shard, terms, work, at));
            Some(*made)
        };
        let went = follows.step(&mut self.links, &mut self.random, time, &mut connect);
        let mut trouble = follows.trouble.clone();
        if self.is_busy && self.random.below(8) == 0 {
            let polled = follows.dir.store().map(|store| store.poll());
            trouble = trouble.or(polled.and_then(Result::err).map(text));
        }
        for (shown, end) in self.machines[number].shown.iter_mut().zip(follows.dir.ends()) {
            *shown = end.max(*shown);
        }
        self.machines[number].process = process;
        went?;
        match trouble {
            Some(what) if !self.machines[number].is_faulty => {
                Err(format!("machine {number}, whose disk is well: {what}"))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn note(&mut self, what: String) {
        self.events.push(format!("{:.3} {what}", self.now as f64 / 1e6));
    }

    /// Handles an error of the leader's store. If its disk has faults, the leader starts again.
    fn failed(&mut self, error: Error) -> Result<(), String> {
        let (number, until) = (self.leader, self.now + self.random.below(2_000_000));
        if !self.machines[number].is_faulty {
            return Err(format!("the leader, whose disk is well: {error}"));
        }
        self.note(format!("the leader failed: {error}"));
        self.is_unsure = true;
        self.machines[number].may_have_failed_write = true;
        self.kill(number, until);
        Ok(())
    }

    pub(super) fn kill(&mut self, number: usize, until: u64) {
        let power = self.random.below(2) == 0;
        self.note(format!("machine {number} dies, power {power}"));
        self.machines[number].fail(&mut self.links, &mut self.random, power, until);
        self.counts.deaths += 1;
    }

    /// Writes, or causes a fault.
    pub fn happen(&mut self) -> Result<(), String> {
        let until = self.now + self.random.below(3_000_000);
        let number = self.random.below(MACHINES as u64) as usize;
        match self.random.below(256) {
            0..190 => return self.write(),
            190..210 => return self.compare(),
            210..225 => self.disturb(),
            225..229 => self.machines[number].paused_until = until,
            229..236 => self.kill(number, until),
            236..240 => {
                let (calls, forever) = (self.random.below(60), self.random.below(2) == 0);
                self.note(format!("disk {number} fails after {calls}, {forever}"));
                self.machines[number].have_fail(calls, forever, &mut self.random);
            }
            240..244 => {
                let minutes = self.random.below(120);
                self.machines[number].set_clock(Duration::from_secs(minutes * 60));
            }
            244..248 => self.machines[number].save(),
            248 => return self.restore(number),
            252 if self.is_busy => return self.cut_change(),
            249..252 => return self.fail_over(None),
            _ => {}
        }
        Ok(())
    }

    /// Fails the leader's disk during a change of the catalogue.
    pub(super) fn cut_change(&mut self) -> Result<(), String> {
        let Some(store) = self.leads().map(|leads| leads.store.clone()) else { return Ok(()) };
        let calls = self.random.below(12);
        self.machines[self.leader].have_fail(calls, true, &mut self.random);
        let changed = self.writer.change_catalogue(&store, &mut self.truth, &mut self.random);
        drop(store);
        match changed {
            Ok(()) => self.learn(),
            Err(error) => self.failed(error),
        }
    }

    /// Fills one table. With `may_change`, sometimes drops, creates or clears it instead.
    pub(super) fn churn(&mut self, may_change: bool) -> Result<(), String> {
        let store = self.leads().ok_or("nobody leads")?.store.clone();
        self.writer.churn(&store, &mut self.truth, &mut self.random, may_change).map_err(text)?;
        self.learn()
    }

    pub(super) fn write(&mut self) -> Result<(), String> {
        match self.tables == Tables::Large && self.random.below(3) > 0 {
            true => self.write_large(),
            false => self.write_with(Writer::write),
        }
    }

    pub(super) fn write_large(&mut self) -> Result<(), String> {
        self.write_with(Writer::write_large)
    }

    pub(super) fn write_with(
        &mut self,
        write: fn(&mut Writer, &Store, &mut Truth, &mut Random) -> Result<(), Error>,
    ) -> Result<(), String> {
        let Some(store) = self.leads().map(|leads| leads.store.clone()) else { return Ok(()) };
        let written = write(&mut self.writer, &store, &mut self.truth, &mut self.random);
        drop(store);
        self.counts.written += 1;
        match written {
            Ok(()) => self.learn(),
            Err(error) => self.failed(error),
        }
    }

    /// Sometimes opens the store of a leader that has just started again, and loads a row before it leads. The row
    /// bypasses the log, so followers need new copies.
    pub(super) fn load_alone(&mut self) -> Result<(), String> {
        if self.machines[self.leader].is_faulty || self.random.below(4) > 0 {
            return Ok(());
        }
        self.load_now()
    }

    /// As [`Self::load_alone`], but always. With large tables, loads a whole table.
    pub(super) fn load_now(&mut self) -> Result<(), String> {
        let machine = &mut self.machines[self.leader];
        let load = if self.tables == Tables::Large { Writer::load_large } else { Writer::load };
        machine.process = Process::Off(0);
        let load = |store: &Store| load(&mut self.writer, store, &mut self.truth, &mut self.random);
        machine.lead_after(load).map_err(text)?;
        self.counts.loaded = self.writer.loaded;
        self.note(format!("machine {} has loaded a row", self.leader));
        self.learn()
    }

    /// Disturbs a random connection.
    pub(super) fn disturb(&mut self) {
        let at = self.random.below(self.links.len() as u64) as usize;
        let Some(link) = self.links.values_mut().nth(at) else { return };
        match self.random.below(4) {
            0 => link.up.lose(),
            1 => link.down.lose(),
            _ => {
                link.up.cut(&mut self.random);
                link.down.cut(&mut self.random);
            }
        }
    }

    /// Checks that each shard of a follower is a prefix of its leader's history.
    pub(super) fn compare(&mut self) -> Result<(), String> {
        for machine in &mut self.machines {
            let Process::Follows(follows) = &machine.process else { continue };
            let Some(running) = &follows.running else { continue };
            // A former leader has undone its failed write once it follows on all shards.
            machine.may_have_failed_write &= machine.told.contains(&0);
            if machine.may_have_failed_write {
                continue;
            }
            let (Some(store), false) = (follows.dir.store(), running.target.is_new()) else {
                continue;
            };
            let held: Vec<_> = (0..SHARDS).map(|shard| running.target.held(shard as u8)).collect();
            if machine.is_faulty || held.iter().any(|shard| shard.catalogue != held[0].catalogue) {
                // A table may be dropped on one shard only.
                continue;
            }
            let found = contents(&store)?;
            for (shard, held) in held.iter().enumerate() {
                self.truth
                    .check(shard, held.applied, &found)
                    .map_err(|what| format!("machine {}: {what}", machine.number))?;
                self.trace ^= found.digest(shard);
            }
            self.counts.compared += 1;
        }
        Ok(())
    }
}

pub(super) fn contents(store: &Store) -> Result<Contents, String> {
    Contents::of(store, false).map_err(text)
}
