//! A bank with an archiver that lags, is killed, and is replaced by that of a follower, while the clock is set. Backups run
//! under load. At the end, the archive is restored to each second, and to each date of a change.

use super::Counts;
use super::bank::{Bank, SHARDS};
use crate::archives::follower::Follower;
use crate::archives::node::{Node, ROOT, Site, Verdict};
use crate::archives::steps::DAY;
use crate::archives::trial::ensure;
use crate::random::Random;
use slotcask::Store;
use slotcask::archive::{RestoreOptions, Time};
use slotcask::parts::Backup;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

/// Events of one simulation.
const STEPS: u64 = 80;

struct World<'a> {
    site: Site,
    random: Random,
    counts: &'a mut Counts,
    bank: Bank,
    follower: Option<Follower>,
    /// The milliseconds by which the clock is wrong.
    error_ms: i64,
}

pub(super) fn live(seed: u64, counts: &mut Counts) -> Verdict {
    let mut random = Random(seed);
    let mut site = Site::new(random.word(), SHARDS);
    site.tick = Duration::from_micros(random.below(3) * 150);
    site.settings.object_size = 128 << random.below(3);
    (site.settings.base_every, site.settings.keep) = (DAY, DAY);
    site.settings.base_after = u64::MAX;
    // Such a store gets its waves after its first base.
    site.independent = seed.is_multiple_of(2);
    let mut leader = site.create()?;
    drop(Bank::found(&leader.store)?);
    site.flush(&mut leader)?;
    site.independent = false;
    leader = site.open(leader.close()?)?;
    let bank = Bank::audit(&leader.store)?;
    let mut world = World { site, random, counts, bank, follower: None, error_ms: 0 };
    world.back_up(&leader).map_err(|what| format!("the first backup: {what}"))?;
    for step in 0..STEPS {
        leader = world.step(leader).map_err(|what| format!("step {step}: {what}"))?;
    }
    world.site.flush(&mut leader)?;
    ensure(world.restore(None)? == world.bank.count, "the newest time lacks writes")?;
    world.restore_all_times()
}

/// Returns the count of a copy's writes.
fn audit(copy: &Store) -> Verdict<u64> {
    let count = Bank::audit(copy)?.count;
    ensure(count == 0 || copy.has_waves(), "the copy has no waves")?;
    Ok(count)
}

impl World<'_> {
    fn step(&mut self, mut leader: Node) -> Verdict<Node> {
        self.site.clock.advance(Duration::from_millis(self.random.below(150)));
        match self.random.below(40) {
            0 => leader = self.restart(leader)?,
            1 => self.back_up(&leader).map_err(|what| format!("a backup: {what}"))?,
            2 => drop(leader.writer.want_base()),
            3..8 => drop(leader.bases.step()),
            8..18 => leader = self.upload(leader)?,
            _ => self.write(&leader.store)?,
        }
        match &mut self.follower {
            Some(follower) => follower.step(&mut self.site)?,
            None => self.follower = Some(Follower::new(&mut self.site, &leader.store)?),
        }
        Ok(leader)
    }

    /// Makes a few waves, and may leave one open.
    fn write(&mut self, store: &Store) -> Verdict {
        for _ in 0..self.random.below(4) {
            store.sync()?;
            self.bank.write(1 + self.random.below(3))?;
        }
        Ok(())
    }

    /// Lets the archiver take a step, which often ends within its round. The clock is then set, or the leader is lost.
    fn upload(&mut self, mut leader: Node) -> Verdict<Node> {
        leader.log.step();
        match self.random.below(6) {
            0 => return self.promote(leader),
            1..4 => {
                let error_ms = self.random.below(1200) as i64 - 600;
                let step_ms = error_ms - std::mem::replace(&mut self.error_ms, error_ms);
                self.site.clock.set_wall_ms(self.site.now().ms().saturating_add_signed(step_ms));
            }
            _ => {}
        }
        Ok(leader)
    }

    /// Checks the archive that a lost leader has left, and goes on with the next one.
    fn follow(&mut self, leader: Node) -> Verdict<Node> {
        self.restore(None).map_err(|what| format!("the archive of a lost leader: {what}"))?;
        self.bank = Bank::audit(&leader.store)?;
        Ok(leader)
    }

    fn restart(&mut self, leader: Node) -> Verdict<Node> {
        self.follower = None;
        let disk = leader.kill(Some(self.random.word()));
        let leader = self.site.open(disk)?;
        self.follow(leader)
    }

    fn promote(&mut self, leader: Node) -> Verdict<Node> {
        let Some(mut follower) = self.follower.take_if(|it| it.copy().is_some()) else {
            return Ok(leader);
        };
        (0..self.random.below(3)).try_for_each(|_| follower.step(&mut self.site))?;
        let (_, mut heir) = follower.promote(&mut self.site)?;
        drop(leader.kill(None));
        heir.log.step();
        self.counts.continued += u64::from(heir.status().base.is_some());
        self.follow(heir)
    }

    /// The shards of the backup take their steps in any order, between writes.
    fn back_up(&mut self, leader: &Node) -> Verdict {
        let path = format!("/backup{}", self.counts.backups);
        let (backup, mut parts) = Backup::begin(&leader.store, Path::new(&path))?;
        let mut expected = None;
        for is_last in [false, true] {
            let mut open = Vec::from_iter(0..parts.len());
            while !open.is_empty() {
                self.bank.write(self.random.below(2))?;
                let at = self.random.below(open.len() as u64) as usize;
                if backup.step(&mut parts[open[at]], 8 << 10)?.is_none() {
                    open.remove(at);
                }
            }
            if !is_last {
                backup.choose_moment(&mut parts);
                expected = Some(self.bank.count);
            }
        }
        backup.finish(&parts)?;
        let env = self.site.env(&leader.disk);
        let count = audit(&self.site.options().read_only(true).open_in(env, path)?)?;
        self.counts.backups += 1;
        ensure(Some(count) == expected, format!("it has {count} writes, not {expected:?}"))
    }

    /// Returns the count of the writes in a restore.
    fn restore(&mut self, at: Option<Time>) -> Verdict<u64> {
        let (disk, options) = (self.site.disk(), RestoreOptions::new());
        self.site.restore_to(&disk, at.into_iter().fold(options, RestoreOptions::at))?;
        self.counts.restores += 1;
        let env = self.site.env(&disk);
        audit(&self.site.options().read_only(true).open_in(env, ROOT)?)
    }

    fn restore_all_times(&mut self) -> Verdict {
        let (archive, mut times) = (self.site.archive()?, BTreeSet::new());
        let spans = archive.list()?.spans;
        for span in &spans {
            times.extend((span.from.ms()..span.to.ms()).step_by(1000).chain([span.to.ms()]));
        }
        archive.changes((Time::from_ms(0), None), None, &mut |change| {
            // A clock that is set back dates changes before their base, and so within a gap.
            let is_restorable = spans.iter().any(|it| (it.from..=it.to).contains(&change.time));
            times.extend(is_restorable.then_some(change.time.ms()));
            true
        })?;
        for at in times.into_iter().map(Time::from_ms) {
            self.restore(Some(at)).map_err(|what| format!("restore to {at}: {what}"))?;
        }
        Ok(())
    }
}
