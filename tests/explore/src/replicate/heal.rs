//! After the last fault, all followers must become equal to the leader, or report the action that they need.

use super::machine::{Machine, Process, SHARDS, history};
use super::truth::Contents;
use super::world::{World, text};
use slotcask_replication::end::SessionEnd;
use slotcask_replication::store::FollowerStore;
use slotcask_replication::wire::ErrorCode;
use std::time::Duration;

/// Maximum time until all followers are equal to the leader, in microseconds. A follower notices a silent connection
/// after 15 s, and a copy in small, delayed pieces can take as long again.
const HEALED_WITHIN: u64 = 45_000_000;
/// Maximum number of operator interventions for stopped followers. After each one, another follower may find that its
/// history differs from the leader's.
const HELPED_MAX: u32 = 6;

impl World {
    /// Waits until all stores are equal. Applies the documented remedy to stopped followers.
    pub fn heal(&mut self) -> Result<(), String> {
        for number in 0..self.machines.len() {
            self.machines[number].paused_until = 0;
            if self.machines[number].is_faulty {
                self.is_unsure |= number == self.leader;
                self.kill(number, self.now);
            }
        }
        for _ in 0..HELPED_MAX {
            let late = self.settle()?;
            let Some(late) = late else { return self.compare_all() };
            if !self.help()? {
                return Err(format!("{} s after the last fault {late}", HEALED_WITHIN / 1_000_000));
            }
        }
        Err(format!("followers were helped {HELPED_MAX} times, and do not follow"))
    }

    /// Lets time pass until all followers have all records. Returns a description of one that does not.
    pub(super) fn settle(&mut self) -> Result<Option<String>, String> {
        let healed = self.now;
        loop {
            for _ in 0..20 {
                self.tick()?;
            }
            if let Some(leads) = self.leads() {
                leads.store.sync().map_err(text)?;
            }
            let ends = self.ends()?;
            let late = self.machines.iter().find_map(|machine| late(machine, &ends));
            if late.is_none() || self.now > healed + HEALED_WITHIN {
                return Ok(late);
            }
        }
    }

    /// Performs the documented action for the first stopped follower. Returns false if there is none.
    fn help(&mut self) -> Result<bool, String> {
        let stopped = self.machines.iter().find_map(|machine| {
            let Process::Follows(follows) = &machine.process else { return None };
            let shards = &follows.running.as_ref()?.shards;
            let end = shards.iter().find_map(|shard| shard.stopped.clone())?;
            Some((machine.number, end))
        });
        let Some((number, end)) = stopped else { return Ok(false) };
        self.counts.helped += 1;
        let Process::Follows(follows) = &self.machines[number].process else { return Ok(false) };
        let own = follows.running.as_ref().map(|running| history(&running.target.history()));
        let leader = self.leads().map(super::machine::Leads::history);
        self.note(format!("machine {number} stopped: {end}\n      {own:?}\n      {leader:?}"));
        match &end {
            SessionEnd::Told(error) | SessionEnd::Refused(error) if self.is_restored => {
                let is_better = self.random.below(2) == 0;
                match error.code {
                    ErrorCode::FollowerAhead if is_better => self.fail_over(Some(number))?,
                    ErrorCode::FollowerAhead | ErrorCode::ForkedHistory => {
                        self.machines[number].empty(&mut self.links);
                        self.links.retain(|_, link| link.between.0 != number);
                    }
                    _ => return Err(format!("machine {number} stopped: {end}")),
                }
            }
            _ => return Err(format!("machine {number} stopped: {end}")),
        }
        Ok(true)
    }

    /// Checks that all stores are equal after all expiry times have passed.
    fn compare_all(&mut self) -> Result<(), String> {
        self.compare()?;
        for machine in &mut self.machines {
            machine.wait(Duration::from_secs(100 * 86_400));
        }
        let store = self.leads().ok_or("nobody leads")?.store.clone();
        let expected = Contents::of(&store, true).map_err(text)?;
        let tables = store.tables().map_err(text)?.len();
        for machine in &self.machines {
            let Process::Follows(follows) = &machine.process else { continue };
            if machine.had_more && !machine.has_aside() {
                return Err(format!("machine {} lost what it had alone", machine.number));
            }
            let copy = follows.dir.store().ok_or("a copy was there")?;
            let found = Contents::of(&copy, true).map_err(text)?;
            if found != expected || copy.tables().map_err(text)?.len() != tables {
                let differ = |shard| found.difference(&expected, shard);
                let number = machine.number;
                return Err(format!("machine {number} differs: {}, {}", differ(0), differ(1)));
            }
        }
        Ok(())
    }
}

/// Describes why a machine does not have all records.
fn late(machine: &Machine, ends: &[u64]) -> Option<String> {
    let number = machine.number;
    let follows = match &machine.process {
        Process::Follows(follows) => follows,
        Process::Leads(_) => return None,
        Process::Off(_) => return Some(format!("machine {number} is off")),
    };
    let Some(running) = &follows.running else {
        return Some(format!("machine {number} rests: {:?}", follows.trouble));
    };
    if running.target.is_new() {
        let ends: Vec<_> = running.shards.iter().map(|shard| shard.last_end.clone()).collect();
        return Some(format!("machine {number} has no copy yet: {ends:?}"));
    }
    // A shard that was refused may end at the leader's sequence by chance.
    if let Some(end) = running.shards.iter().find_map(|shard| shard.stopped.as_ref()) {
        return Some(format!("machine {number} has stopped: {end}"));
    }
    (0..SHARDS as usize).find_map(|shard| {
        let (has, end) = (follows.dir.ends()[shard], ends[shard]);
        let last: Vec<_> =
            running.shards.iter().map(|shard| (shard.link, shard.last_end.as_ref())).collect();
        (has != end)
            .then(|| format!("machine {number} has {has} of {end} in shard {shard}: {last:?}"))
    })
}
