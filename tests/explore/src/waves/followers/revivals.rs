//! A dropped part comes back. An opening reuses the newest segment if that has no records, although its restart flush
//! voids the part. If a kill interrupts that opening, the next one finds the part again, beside later writes of the
//! other shards. That takes three crashes at chosen moments, which random lives do not reach.

use super::{World, begin, store_of, told};
use crate::random::Random;
use crate::waves::Outcome;
use slotcask_io::SimDisk;
use slotcask_io::sim::CrashPlan;
use std::sync::{Arc, Mutex};

const LEADER: usize = 0;
const FOLLOWER: usize = 1;
/// The third machine stays off.
const LEADERS: [usize; 3] = [LEADER, LEADER, 2];

/// The unsynced parts on a disk, by shard: the shard's directory, and the index of the write.
fn parts_on(disk: &SimDisk) -> Vec<(String, usize)> {
    let pending = disk.pending_summary();
    let writes = pending.writes.iter().enumerate();
    let mut parts = Vec::from_iter(
        writes.filter_map(|(at, write)| Some((write.path.split_once("log-")?.0.to_owned(), at))),
    );
    parts.sort();
    parts
}

/// The disk when all parts of its last wave with several are written, and none is synced.
fn last_wave(cuts: &[SimDisk]) -> Option<&SimDisk> {
    let len = |disk: &SimDisk| parts_on(disk).len();
    let is_peak = |it: &&[SimDisk]| len(&it[1]) > len(&it[0]).max(1) && len(&it[1]) > len(&it[2]);
    cuts.windows(3).rfind(is_peak).map(|it| &it[1])
}

impl World {
    /// A leader whose segments are filled to different degrees. A part that begins a segment never comes back.
    fn used(random: &mut Random) -> Outcome<Self> {
        let mut world = begin(false, LEADERS, random)?;
        (0..=random.below(8)).try_for_each(|_| world.transfers(1, random))?;
        Ok(world)
    }

    /// Returns a machine's disk before each event of `work`.
    fn cuts(
        &mut self,
        at: usize,
        work: impl FnOnce(&mut Self) -> Outcome<()>,
    ) -> Outcome<Vec<SimDisk>> {
        let cuts = Arc::new(Mutex::new(Vec::new()));
        let own = Arc::clone(&cuts);
        self.machines[at].disk.watch(move |disk| own.lock().unwrap().push(disk));
        work(self)?;
        self.machines[at].disk.unwatch();
        Ok(std::mem::take(&mut *cuts.lock().unwrap()))
    }

    /// Kills a machine, and gives it this disk.
    fn put_back(&mut self, at: usize, disk: SimDisk, random: &mut Random) {
        self.machines[at].fail(&mut self.links, random, false, 0);
        (self.machines[at].disk, self.acknowledged[at]) = (disk, 0);
    }

    fn open(&mut self, at: usize) -> Outcome<()> {
        let machine = &mut self.machines[at];
        if at == LEADER { machine.lead() } else { machine.follow(LEADER) }.map_err(told)
    }

    /// Makes durable transfers, which are one wave.
    fn transfers(&mut self, count: usize, random: &mut Random) -> Outcome<()> {
        let store = store_of(&self.machines[LEADER]).expect("it leads");
        (0..count).try_for_each(|_| self.bank.transfer(&store, random)).map_err(told)?;
        store.sync().map_err(told)
    }

    /// Runs until the follower has all writes, durably.
    fn catch_up(&mut self, random: &mut Random) -> Outcome<()> {
        for _ in 0..600 {
            (0..50).try_for_each(|_| self.round(None, random))?;
            if self.judge(FOLLOWER)? == Some(self.bank.last()) {
                return (0..50).try_for_each(|_| self.round(None, random));
            }
        }
        Err("the follower does not catch up".to_owned())
    }

    /// Opens this disk, and judges what a kill at each event of that opening leaves. Write `least` must survive.
    fn interrupt(
        &mut self,
        at: usize,
        disk: SimDisk,
        least: usize,
        random: &mut Random,
    ) -> Outcome<u64> {
        self.put_back(at, disk, random);
        for cut in self.cuts(at, |world| world.open(at))? {
            self.put_back(at, cut.after_kill(), random);
            self.acknowledged[at] = least;
            let judged = self.open(at).and_then(|()| self.judge(at));
            judged.map_err(|what| format!("after an interrupted opening: {what}"))?;
        }
        Ok(self.judged)
    }
}

/// The other shards of a leader reach the position of the dropped part with new writes. The epoch must have erased it.
pub fn revive_on_leader(random: &mut Random) -> Outcome<u64> {
    let mut world = World::used(random)?;
    let before = world.bank.clone();
    let cuts = world.cuts(LEADER, |world| world.transfers(1, random))?;
    let Some(wave) = last_wave(&cuts) else { return Ok(0) };
    world.put_back(LEADER, wave.crash(&mut CrashPlan::keep_only(parts_on(wave)[0].1)), random);
    world.open(LEADER)?;
    let store = store_of(&world.machines[LEADER]).expect("it leads");
    let dropped = store.recovery().shards.iter().find(|shard| shard.truncated_flushes > 0);
    let dropped = dropped.ok_or("the opening reports no dropped part")?.shard;
    world.bank = before;
    world.bank.put_beside(&store, dropped).and_then(|()| store.sync()).map_err(told)?;
    drop(store);
    world.interrupt(LEADER, world.machines[LEADER].disk.after_kill(), world.bank.last(), random)
}

/// A follower begins no epoch. Its other shards reach the position of the dropped part in a later wave, which is
/// incomplete too. So the opening must drop that wave, and then test the part again.
pub fn revive_on_follower(random: &mut Random) -> Outcome<u64> {
    let mut world = World::used(random)?;
    world.open(FOLLOWER)?;
    world.catch_up(random)?;
    world.transfers(4, random)?;
    world.catch_up(random)?;
    let least = world.bank.last();
    world.transfers(1, random)?;
    let cuts = world.cuts(FOLLOWER, |world| world.catch_up(random))?;
    let Some(wave) = last_wave(&cuts) else { return Ok(0) };
    let (shard, part) = parts_on(wave).swap_remove(0);
    world.put_back(FOLLOWER, wave.crash(&mut CrashPlan::keep_only(part)), random);
    world.transfers(8, random)?;
    world.open(FOLLOWER)?;
    let cuts = world.cuts(FOLLOWER, |world| world.catch_up(random))?;
    let Some(wave) = last_wave(&cuts) else { return Ok(0) };
    let Some((_, part)) = parts_on(wave).into_iter().find(|(it, _)| *it == shard) else {
        return Ok(0);
    };
    world.interrupt(FOLLOWER, wave.crash(&mut CrashPlan::drop_only(part)), least, random)
}
