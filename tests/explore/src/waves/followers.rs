//! A leader, its follower, and a follower of that one. The shards' connections have different speeds, and break. The
//! followers crash, and the first is promoted at some moment.

mod revivals;

pub use revivals::{revive_on_follower, revive_on_leader};

use super::bank::{Bank, State};
use super::{Outcome, SHARDS, tune};
use crate::random::Random;
use crate::replicate::link::{Link, Terms};
use crate::replicate::machine::{Links, Machine, Process};
use slotcask::{Error, Store};
use slotcask_replication::end::SessionEnd;

/// Microseconds of one round.
const ROUND: u64 = 2_000;

struct World {
    machines: Vec<Machine>,
    /// The machine that each one follows; its own number for the leader.
    leaders: [usize; 3],
    links: Links,
    made: u64,
    now: u64,
    bank: Bank,
    /// Writes, each with a shard that it has changed and its sequence there.
    writes: Vec<(usize, u32, u64)>,
    /// The last write that each machine has acknowledged as durable.
    acknowledged: [usize; 3],
    judged: u64,
    /// The leader begins without waves, so its shards have an order only from the first transfer on.
    is_earlier: bool,
}

fn told(error: Error) -> String {
    error.to_string()
}

fn store_of(machine: &Machine) -> Option<Store> {
    match &machine.process {
        Process::Leads(leads) => Some(leads.store.clone()),
        Process::Follows(follows) => follows.dir.store(),
        Process::Off(_) => None,
    }
}

impl World {
    fn write(&mut self, leader: usize, random: &mut Random) -> Outcome<()> {
        let store = store_of(&self.machines[leader]).expect("it leads");
        let tickets = self.bank.write(&store, random).map_err(told)?;
        self.writes.extend(tickets.iter().map(|it| (self.bank.last(), it.shard(), it.sequence())));
        Ok(())
    }

    /// Lets the sessions take some steps, but not those of the shard `slow`.
    fn round(&mut self, slow: Option<u8>, random: &mut Random) -> Outcome<()> {
        self.now += ROUND;
        self.machines.iter_mut().for_each(|machine| machine.advance(ROUND));
        self.links.retain(|_, link| link.follower.is_some());
        for link in self.links.values_mut().filter(|link| Some(link.shard) != slow) {
            let (follower, leader) = link.between;
            for _ in 0..random.below(8) {
                link.step_leader(random, self.machines[leader].time(self.now))?;
            }
            let has = |(_, shard, sequence): &&(_, _, _)| {
                *shard == u32::from(link.shard) && *sequence <= link.told()
            };
            let last = self.writes.iter().rfind(has).map_or(0, |(at, ..)| *at);
            self.acknowledged[follower] = self.acknowledged[follower].max(last);
        }
        for (at, leader) in self.leaders.into_iter().enumerate().filter(|(at, leader)| at != leader)
        {
            let [machine, source] =
                self.machines.get_disjoint_mut([at, leader]).expect("they differ");
            let (time, made) = (machine.time(self.now), &mut self.made);
            let Process::Follows(follows) = &mut machine.process else { continue };
            follows.step(&mut self.links, random, time, &mut |links, random, shard| {
                *made += 1;
                let terms = Terms {
                    has_receipts: random.below(2) == 0,
                    ..Terms::near(200 << random.below(8))
                };
                links.insert(
                    *made,
                    Link::new(
                        (at, leader),
                        shard,
                        terms,
                        source.work(*made)?,
                        source.time(time.world),
                    ),
                );
                Some(*made)
            })?;
            let mut ends =
                follows.running.iter().flat_map(|it| &it.shards).flat_map(|it| &it.last_end);
            if let Some(end) = ends.find(|end| matches!(end, SessionEnd::Protocol(_))) {
                return Err(format!("a session of machine {at} has ended: {end}"));
            }
        }
        Ok(())
    }

    /// Returns the last write that a machine shows, if it has a copy.
    fn judge(&mut self, at: usize) -> Outcome<Option<usize>> {
        let Some(store) = store_of(&self.machines[at]) else { return Ok(None) };
        if self.is_earlier && !State::of(&store).map_err(told)?.has_transfer() {
            return Ok(None);
        }
        self.judged += 1;
        let shown = self.bank.judge(&store, self.acknowledged[at]);
        shown.map(Some).map_err(|what| format!("machine {at}: {what}"))
    }

    /// Crashes a follower during its next steps, and starts it again.
    fn crash(&mut self, at: usize, random: &mut Random) -> Outcome<()> {
        let calls = self.machines[at].disk.io_count();
        self.machines[at].disk.stop_after(calls + random.below(6));
        for _ in 0..10 {
            self.round(None, random)?;
        }
        let power = random.below(4) > 0;
        self.machines[at].fail(&mut self.links, random, power, 0);
        self.machines[at].follow(self.leaders[at]).map_err(told)?;
        self.judge(at).map(drop).map_err(|what| format!("after a crash: {what}"))
    }

    /// Runs with writes and faults, and then until the followers have all.
    fn live(&mut self, leader: usize, random: &mut Random) -> Outcome<()> {
        self.trouble(leader, random)?;
        store_of(&self.machines[leader]).expect("it leads").sync().map_err(told)?;
        for _ in 0..600 {
            (0..50).try_for_each(|_| self.round(None, random))?;
            let shown = [self.judge(0)?, self.judge(1)?, self.judge(2)?];
            if shown.iter().all(|shown| *shown == Some(self.bank.last())) {
                return Ok(());
            }
        }
        Err("the followers do not catch up".to_owned())
    }

    fn trouble(&mut self, leader: usize, random: &mut Random) -> Outcome<()> {
        let mut slow = None;
        for _ in 0..250 {
            let follower = (leader + 1 + random.below(2) as usize) % 3;
            match random.below(100) {
                0..30 => self.write(leader, random)?,
                30..36 => slow = Some(random.below(2 * u64::from(SHARDS)) as u8),
                36 if self.leaders.iter().all(|it| *it != follower) => {
                    self.crash(follower, random)?
                }
                37..70 => _ = self.judge(follower)?,
                _ => {}
            }
            self.round(slow, random)?;
        }
        Ok(())
    }
}

/// Starts the leader, and creates its tables.
fn begin(is_earlier: bool, leaders: [usize; 3], random: &mut Random) -> Outcome<World> {
    let mut machines = Vec::from_iter((0..3).map(|number| Machine::new(number, random)));
    for machine in &mut machines {
        // A follower's flushes are smaller than the parts that it gets.
        (machine.tune, machine.history_limit) = (|options| tune(options).flush_size(4 << 10), None);
    }
    machines[0].tune = tune;
    if is_earlier {
        machines[0].is_independent = true;
        machines[0].lead().map_err(told)?;
        machines[0].stop(&mut Links::new());
        machines[0].is_independent = false;
    }
    machines[0].lead().map_err(told)?;
    let bank = Bank::found(&store_of(&machines[0]).expect("it leads")).map_err(told)?;
    let (links, writes) = (Links::new(), Vec::new());
    Ok(World {
        machines,
        leaders,
        links,
        made: 0,
        now: 0,
        bank,
        writes,
        acknowledged: [0; 3],
        judged: 0,
        is_earlier,
    })
}

/// Runs one life. Returns the number of judged states.
pub fn follow(random: &mut Random) -> Outcome<u64> {
    let (is_earlier, leaders) = (random.below(3) == 0, [0, 0, random.below(2) as usize]);
    let mut world = begin(is_earlier, leaders, random)?;
    (0..if is_earlier { 0 } else { random.below(40) }).try_for_each(|_| world.write(0, random))?;
    (1..3).try_for_each(|at| world.machines[at].follow(leaders[at])).map_err(told)?;
    (0..if is_earlier { 300 } else { 0 }).try_for_each(|_| world.round(None, random))?;
    world.live(0, random)?;

    world.trouble(0, random)?;
    world.machines[0].fail(&mut world.links, random, true, 0);
    world.machines[2].stop(&mut world.links);
    world.machines[1].promote(&mut world.links).map_err(told)?;
    let kept =
        world.judge(1).map_err(|what| format!("after the promotion: {what}"))?.expect("it leads");
    // The others may be ahead of the new leader, and show that until they have met it.
    (world.leaders, world.acknowledged) = ([1; 3], [0; 3]);
    world.writes.retain(|(at, ..)| *at <= kept);
    for at in [0, 2] {
        world.machines[at].follow(1).map_err(told)?;
    }
    for _ in 0..600 {
        (0..50).try_for_each(|_| world.round(None, random))?;
        if [world.judge(0)?, world.judge(2)?] == [Some(kept); 2] {
            world.bank = world.bank.from(kept);
            return world.live(1, random).map(|()| world.judged);
        }
    }
    Err("the followers do not join the promoted one".to_owned())
}
