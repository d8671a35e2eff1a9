//! Roles of the machines: restarts, promotions, restored disks, and the acknowledged writes.

use super::machine::{Leads, Machine, Process, SHARDS};
use super::world::{MACHINES, World, contents, text};
use slotcask_replication::progress::SyncLevel;

/// Maximum number of steps for a copy to get the records of another one.
const TAKE_TICKS: u32 = 2_000;

impl World {
    /// Starts the process of a machine again.
    pub(super) fn start(&mut self, number: usize) -> Result<(), String> {
        let opened = if number == self.leader {
            self.machines[number].lead()
        } else {
            self.machines[number].follow(self.leader)
        };
        if let Err(error) = opened {
            if !self.machines[number].is_faulty {
                return Err(format!("machine {number} does not start again: {error}"));
            }
            self.is_unsure |= number == self.leader;
            self.kill(number, self.now + 1_000_000);
            return Ok(());
        }
        self.note(format!("machine {number} starts, {} leads", self.leader));
        if number == self.leader {
            return self.begin_to_lead(&[]).and_then(|()| self.load_alone());
        }
        let machine = &self.machines[number];
        let Process::Follows(follows) = &machine.process else { return Ok(()) };
        let ends = follows.dir.ends();
        for (shard, told) in machine.told.iter().enumerate() {
            let end = ends.get(shard).copied().unwrap_or(0);
            if end < *told {
                return Err(format!(
                    "machine {number} said to have {told} of shard {shard} durable, and started again with {end}"
                ));
            }
        }
        Ok(())
    }

    /// Kills the process of a machine or cuts its power, and starts it again at once. A leader loads nothing.
    pub(super) fn restart(&mut self, number: usize) -> Result<(), String> {
        self.kill(number, self.now);
        if number != self.leader {
            return self.start(number);
        }
        self.machines[number].lead().map_err(text)?;
        self.begin_to_lead(&[])
    }

    /// Checks a newly opened leader's store, and continues its history. `followed` are the ends of a follower before its
    /// promotion. A promotion logs the drop of an unfinished load, and may reuse the sequence of the load's rename.
    fn begin_to_lead(&mut self, followed: &[u64]) -> Result<(), String> {
        let leads = self.leads().ok_or("nobody leads")?;
        let (found, ends) = (contents(&leads.store)?, leads.ends().map_err(text)?);
        self.note(format!("machine {} leads from {ends:?} on", self.leader));
        for (shard, end) in ends.iter().enumerate() {
            if *end < self.acknowledged[shard] {
                let lost = self.acknowledged[shard];
                return Err(format!(
                    "shard {shard} had {lost} acknowledged, its leader ends at {end}"
                ));
            }
            // A write that a follower has only received survives its promotion.
            if followed.get(shard).is_some_and(|received| end < received) {
                return Err(format!("a follower had {followed:?}, and leads from {ends:?} on"));
            }
            if !self.is_unsure {
                let check = |end: u64| self.truth.check(shard, end, &found);
                let followed = followed.get(shard).filter(|it| *it + 1 == *end);
                check(*end)
                    .or_else(|what| followed.and_then(|it| check(*it).ok()).ok_or(what))
                    .map_err(|what| format!("the leader: {what}"))?;
            }
        }
        self.is_unsure = false;
        self.machines[self.leader].may_have_failed_write = false;
        self.truth.lead(found, &ends);
        Ok(())
    }

    /// Records which writes are acknowledged, because enough followers have them durable.
    pub(super) fn confirm(&mut self) -> Result<(), String> {
        let Some(leads) = self.leads() else { return Ok(()) };
        let (progress, mut confirmed) = (leads.progress.clone(), Vec::new());
        for one in progress.list() {
            let shard = usize::from(one.shard);
            for sequence in [one.durable, one.applied] {
                if sequence > self.acknowledged[shard]
                    && progress.count(&[(one.shard, sequence)]) >= self.sync_replicas
                {
                    confirmed.push((shard, sequence));
                }
            }
            let counted = progress.count_at(&[(one.shard, one.applied)], SyncLevel::Received);
            let shows = |machine: &&Machine| machine.shown[shard] >= one.applied;
            let have = self.machines.iter().filter(shows).count();
            if one.applied > 0 && have < counted && !self.is_restored {
                let sequence = one.applied;
                return Err(format!(
                    "{sequence} of shard {shard} counts as received by {counted} followers, and {have} show it"
                ));
            }
        }
        for (shard, sequence) in confirmed {
            self.acknowledged[shard] = self.acknowledged[shard].max(sequence);
            let have =
                self.machines.iter().filter(|machine| machine.told[shard] >= sequence).count();
            if have < self.sync_replicas && !self.is_restored {
                let (wanted, told) =
                    (self.sync_replicas, self.machines.iter().map(|one| &one.told));
                let (told, said) = (told.collect::<Vec<_>>(), progress.list());
                let said: Vec<_> =
                    said.iter().map(|one| (one.follower, one.shard, one.durable)).collect();
                return Err(format!(
                    "{sequence} of shard {shard} was acknowledged for {wanted} followers, and {have} have it: {told:?}, {said:?}"
                ));
            }
        }
        Ok(())
    }

    /// Kills or stops the leader, and promotes `chosen`, or else the most advanced follower. All others follow it.
    pub(super) fn fail_over(&mut self, chosen: Option<usize>) -> Result<(), String> {
        for number in 0..MACHINES {
            if let Process::Off(_) = self.machines[number].process {
                self.start(number)?;
            }
        }
        let mut next: Option<(u64, usize)> = None;
        for machine in &self.machines {
            if let Process::Follows(follows) = &machine.process
                && follows.dir.store().is_some()
                // A follower that never acknowledged a write may be incomplete.
                && machine.told.iter().all(|told| *told > 0)
                && !machine.is_faulty
            {
                let ends = follows.dir.ends();
                let has_all = ends.iter().zip(&self.acknowledged).all(|(end, told)| end >= told);
                if has_all {
                    next = next.max(Some((ends.iter().sum(), machine.number)));
                }
            }
        }
        let next = match chosen.or(next.map(|(_, next)| next)) {
            Some(next) => next,
            None => match self.join()? {
                Some(next) => next,
                None => return Ok(()),
            },
        };
        if chosen.is_some() {
            // From here on, earlier acknowledgements do not count.
            self.acknowledged.fill(0);
        }
        let former = self.leader;
        let before = self.ends()?;
        if self.random.below(2) == 0 || self.leads().is_none() {
            self.kill(former, self.now + self.random.clone().below(2_000_000));
        } else {
            // After a clean stop, all its records are durable. Its disk may have failed.
            let is_clean = self.machines[former].stop(&mut self.links);
            let Process::Follows(follows) = &self.machines[next].process else { return Ok(()) };
            let ends = follows.dir.ends();
            let has_more = before.iter().zip(&ends).any(|(before, end)| before > end);
            self.machines[former].had_more |= has_more && is_clean && !self.is_restored;
        }
        let followed = match &self.machines[next].process {
            Process::Follows(follows) => follows.dir.ends(),
            _ => Vec::new(),
        };
        self.machines[next].promote(&mut self.links).map_err(text)?;
        self.leader = next;
        self.note(format!("machine {next} was promoted in place of {former}"));
        self.counts.promotions += 1;
        for machine in &mut self.machines {
            machine.told.fill(0);
            if let Process::Follows(_) = machine.process {
                machine.stop(&mut self.links);
            }
        }
        self.begin_to_lead(&followed)
    }

    /// Prepares a promotion when no follower has all acknowledged writes: one follower fetches the missing records from
    /// the others. Returns that follower, or `None` if it cannot get them all, for example because the logs no longer
    /// hold them. In that case the old leader must come back.
    fn join(&mut self) -> Result<Option<usize>, String> {
        let can_lead = |machine: &Machine| match &machine.process {
            Process::Follows(follows) => {
                follows.dir.store().is_some()
                    && machine.told.iter().all(|told| *told > 0)
                    && !machine.is_faulty
            }
            _ => false,
        };
        let able = self.machines.iter().filter(|machine| can_lead(machine));
        let able: Vec<usize> = able.map(|machine| machine.number).collect();
        let Some((next, siblings)) = able.split_first().filter(|(_, others)| !others.is_empty())
        else {
            return Ok(None);
        };
        self.kill(self.leader, u64::MAX);
        let mut has_all = true;
        for sibling in siblings {
            has_all &= self.take(*next, *sibling)?;
        }
        let ends = self.copy_ends(*next);
        has_all &= ends.iter().zip(&self.acknowledged).all(|(end, told)| end >= told);
        self.note(format!("machine {next} took from {siblings:?}: {has_all}"));
        if has_all {
            self.counts.joined += 1;
            return Ok(Some(*next));
        }
        self.machines[*next].stop(&mut self.links);
        self.machines[self.leader].process = Process::Off(self.now);
        Ok(None)
    }

    /// Lets the copy of machine `next` follow that of `sibling` until it has all its records. Returns false if that
    /// fails.
    fn take(&mut self, next: usize, sibling: usize) -> Result<bool, String> {
        self.machines[next].stop(&mut self.links);
        self.machines[next].follow(sibling).map_err(text)?;
        for _ in 0..TAKE_TICKS {
            self.tick()?;
            let Process::Follows(follows) = &self.machines[next].process else { return Ok(false) };
            if follows.running.as_ref().is_some_and(|running| running.target.is_new()) {
                return Ok(false);
            }
            let (has, there) = (self.copy_ends(next), self.copy_ends(sibling));
            if !there.is_empty() && has.iter().zip(&there).all(|(has, there)| has >= there) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the last sequence of each shard of a copy.
    fn copy_ends(&self, number: usize) -> Vec<u64> {
        match &self.machines[number].process {
            Process::Follows(follows) => follows.dir.ends(),
            _ => Vec::new(),
        }
    }

    /// Restores an earlier copy of the disk of machine `number`.
    pub(super) fn restore(&mut self, number: usize) -> Result<(), String> {
        if !self.machines[number].can_restore(number == self.leader) {
            return Ok(());
        }
        let Some(saved) = self.machines[number].saved.take() else { return Ok(()) };
        self.kill(number, self.now);
        self.note(format!("machine {number} gets an old disk"));
        self.machines[number].disk = saved;
        // Its earlier acknowledgements do not count any more.
        self.links.retain(|_, link| link.between.0 != number);
        if number == self.leader {
            self.machines.iter_mut().for_each(|machine| machine.told.fill(0));
        }
        self.machines[number].told.fill(0);
        self.machines.iter_mut().for_each(|machine| machine.had_more = false);
        self.acknowledged.fill(0);
        self.is_restored = true;
        self.counts.restores += 1;
        Ok(())
    }

    /// Returns the last sequence of each shard of the leader.
    pub(super) fn ends(&self) -> Result<Vec<u64>, String> {
        self.leads()
            .map_or(Ok(vec![0; SHARDS as usize]), |leads: &Leads| leads.ends().map_err(text))
    }
}
