//! Faults of a simulated cluster, and actions of its operators.

use super::life::{Cluster, MACHINES};
use std::collections::BTreeSet;
use std::time::Duration;

/// Timeout for a change of the members.
const PATIENCE: Duration = Duration::from_secs(3);

impl Cluster {
    /// Begins or ends a random fault.
    pub async fn step(&mut self) -> Result<(), String> {
        let number = self.random.below(MACHINES) as usize;
        match self.random.below(15) {
            0 | 1 => {
                self.tally.deaths += u64::from(self.machines[number].is_up());
                self.note(&format!("node {} is killed", number + 1));
                self.machines[number].die(None).await;
            }
            2 | 3 => {
                self.tally.power_losses += u64::from(self.machines[number].is_up());
                let seed = self.random.word();
                self.note(&format!("node {} loses its power", number + 1));
                self.machines[number].die(Some(seed)).await;
            }
            4..7 => self.start_all().await?,
            7 => {
                self.note("the network breaks");
                self.cut_off();
            }
            8 => {
                let (loss, delay_ms) = (self.random.below(200), 1 + self.random.below(100));
                let mut wires = self.network.wires();
                (wires.loss, wires.delay_ms) = (loss, delay_ms);
            }
            9 => {
                self.note("the network is mended");
                self.mend();
            }
            10 => {
                let node = self.network.wires().nodes.get(&(number as u64 + 1)).cloned();
                if let Some(node) = node {
                    // A node that has just failed cannot take a snapshot.
                    drop(node.snapshot().await);
                }
            }
            11 => {
                self.note("two nodes lose their link");
                let (one, other) = (number as u64 + 1, 1 + self.random.below(MACHINES));
                self.network.wires().cut.extend([(one, other), (other, one)]);
            }
            12 => {
                self.note("the network gets slow");
                let (rate, distance_ms) = (self.random.below(200_000), self.random.below(130));
                let mut wires = self.network.wires();
                wires.rates.insert(number as u64 + 1, 5000 + rate);
                wires.distance_ms = distance_ms;
            }
            13 => {
                self.note("the logs fill");
                if let Some(leader) = self.leader() {
                    super::troubles::stuff(&leader, 10 + self.random.below(30)).await;
                }
            }
            _ => self.change_members().await,
        }
        Ok(())
    }

    /// Starts all stopped machines.
    pub async fn start_all(&mut self) -> Result<(), String> {
        for at in 0..self.machines.len() {
            if !self.machines[at].is_up() {
                let id = at + 1;
                let started = self.machines[at].start().await;
                let with = started.map_err(|error| format!("node {id} does not start: {error}"))?;
                self.note(&format!("node {id} starts with {with}"));
            }
        }
        Ok(())
    }

    /// Restarts each node with a larger log that has stopped because elections have used up the room of a full one.
    /// Each vote takes at least a block, so the small segments of the simulation last for only a few elections.
    pub async fn enlarge_spent_logs(&mut self) -> Result<(), String> {
        for machine in &mut self.machines {
            let Some(node) = self.network.wires().nodes.get(&machine.id).cloned() else { continue };
            let (state, last) = (node.state(), node.log().state().last.unwrap_or_default());
            let is_spent = state.stopped.is_some_and(|reason| reason.contains("raise `size_max`"));
            if is_spent && state.term >= last.term + 4 {
                machine.die(None).await;
                machine.setup.log_size *= 2;
                machine.start().await.map_err(|error| error.to_string())?;
            }
        }
        Ok(())
    }

    /// Restarts each follower with a larger log that cannot hold the entries of earlier terms which the leader has yet to
    /// commit. Raft commits them only with an entry of the leader's own term, so no purge can make room for that one.
    pub async fn enlarge_outgrown_logs(&mut self) -> Result<(), String> {
        let Some(leader) = self.leader() else { return Ok(()) };
        let (state, last) = (leader.state(), leader.log().state().last.unwrap_or_default());
        let first = state.applied.map_or(0, |id| id.index + 1);
        let entries = leader.log().read(first..last.index + 1).map_err(|it| it.to_string())?;
        let inherited = entries.iter().filter(|entry| entry.id.term < state.term);
        let len: u64 = inherited.map(|entry| entry.payload.len() as u64).sum();
        for at in 0..self.machines.len() {
            let machine = &mut self.machines[at];
            let Some(node) = self.network.wires().nodes.get(&machine.id).cloned() else { continue };
            // The reserve, votes and the ends of segments take up to half of a small log.
            if node.state().purged >= state.applied && len > machine.setup.log_size / 2 {
                machine.die(None).await;
                machine.setup.log_size *= 2;
                machine.start().await.map_err(|error| error.to_string())?;
                self.note(&format!("node {} gets a log for {len} inherited bytes", at + 1));
            }
        }
        Ok(())
    }

    /// Restores the network.
    pub fn mend(&self) {
        let mut wires = self.network.wires();
        wires.cut.clear();
        wires.rates.clear();
        (wires.loss, wires.delay_ms, wires.distance_ms) = (0, 3, 0);
        wires.loses_heartbeats_of = None;
    }

    /// Cuts some nodes off from the others, sometimes in one direction only.
    fn cut_off(&mut self) {
        let is_inside: Vec<bool> = (0..MACHINES).map(|_| self.random.below(2) == 0).collect();
        let one_way = self.random.below(4) == 0;
        let mut wires = self.network.wires();
        for from in 1..=MACHINES {
            for to in 1..=MACHINES {
                let (inside, there) = (is_inside[from as usize - 1], is_inside[to as usize - 1]);
                if inside != there && (inside || !one_way) {
                    wires.cut.insert((from, to));
                }
            }
        }
    }

    /// Changes the voters. The change may fail at any point.
    async fn change_members(&mut self) {
        let voters: BTreeSet<u64> =
            std::iter::repeat_with(|| 1 + self.random.below(MACHINES)).take(4).collect();
        let Some(leader) = self.leader() else { return };
        let change = async {
            for id in &voters {
                if !leader.state().voters.contains(id) {
                    leader.add_learner(*id, &format!("node-{id}")).await?;
                }
            }
            leader.set_voters(voters.clone()).await
        };
        if let Ok(Ok(())) = tokio::time::timeout(PATIENCE, change).await {
            self.tally.changes_of_members += 1;
        }
    }
}
