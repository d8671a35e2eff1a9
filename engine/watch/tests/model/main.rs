//! Random histories with slow watchers, restarts, promotions that lose changes, and discarded history. The test
//! compares the events of each watcher with the true history. It checks the guarantees that etcd checks of its watches:
//! ordered, unique, atomic, reliable, resumable, bookmarkable, previous value, filter.
//!
//! `SLOTCASK_WATCH_EVENTS` sets the minimum number of compared events.

#[path = "../common/mod.rs"]
mod common;

mod client;

use client::{Checked, Client};
use common::{Done, Random, Store};
use slotcask_testing::planted;
use slotcask_watch::{Ask, CancelReason, Hub, KeyRange, Scope};
use std::time::Duration;

const EVENTS: u64 = 150_000;
const SHARDS: u8 = 3;
const TABLES: u64 = 3;

struct Life {
    random: Random,
    store: Store,
    hub: Hub<Store>,
    clients: Vec<Client>,
    told: [u64; 4],
}

fn key(random: &mut Random) -> Vec<u8> {
    (0..random.below(4)).map(|_| b'a' + random.below(3) as u8).collect()
}

impl Life {
    fn begin(seed: u64) -> Self {
        let store = Store::new(SHARDS);
        let hub = store.hub(1000);
        Self { random: Random(seed), store, hub, clients: Vec::new(), told: [0; 4] }
    }

    /// Returns a random change to one key, a range or a whole table on `shard`.
    fn change(&mut self, shard: u8) -> (u32, Done) {
        let random = &mut self.random;
        let table = 1 + random.below(TABLES) as u32;
        let own = |random: &mut Random| loop {
            let key = key(random);
            if self.store.shard_of(&key) == shard {
                return key;
            }
        };
        let done = match random.below(40) {
            0..26 => {
                let value = random.below(u64::MAX).to_le_bytes();
                Done::Put(own(random), value[..random.below(9) as usize].to_vec())
            }
            26..33 => Done::Delete(own(random)),
            33..35 => Done::Expire(own(random)),
            35..37 => Done::ExpireUnnamed(vec![own(random)]),
            _ => {
                // A store logs no empty range.
                let (one, mut other) = (key(random), key(random));
                other.push(b'a');
                Done::DeleteRange(one.clone().min(other.clone()), one.max(other))
            }
        };
        (table, done)
    }

    fn write(&mut self) {
        for _ in 0..self.random.below(30) {
            let shard = self.random.below(u64::from(SHARDS)) as u8;
            let len = if self.random.below(4) == 0 { 1 + self.random.below(7) } else { 1 };
            let batch: Vec<(u32, Done)> = (0..len).map(|_| self.change(shard)).collect();
            self.store.append(shard, &batch);
        }
        if self.random.below(12) == 0 {
            let table = 1 + self.random.below(TABLES) as u32;
            for shard in 0..SHARDS {
                self.store.append(shard, &[(table, Done::Clear)]);
            }
        }
    }

    fn watch(&mut self) -> Checked {
        let random = &mut self.random;
        let scope = match random.below(4) {
            0 => Scope::Key(key(random).into()),
            1 => Scope::Range(KeyRange::within::<Vec<u8>>(&(key(random)..key(random)))),
            _ => Scope::Range(KeyRange::prefix(&key(random))),
        };
        let mut ask = Ask::new(1 + random.below(TABLES) as u32, scope);
        ask.previous = random.below(2) == 0;
        ask.puts = random.below(5) != 0;
        ask.deletes = random.below(5) != 0;
        ask.events_max = 1 + random.below(20) as usize;
        ask.progress = Some(Duration::from_millis(random.below(50))).filter(|at| !at.is_zero());
        self.clients.push(Client::begin(&mut self.hub, &self.store, ask)?);
        Ok(())
    }

    fn restart(&mut self, lost: u64) -> Checked {
        self.hub.close(&CancelReason::StoreClosed);
        for client in &mut self.clients {
            // Some clients take the remaining events, others die with the process.
            let count = self.random.below(40);
            client.take(&self.store, &mut self.random, count)?;
            client.leave();
        }
        self.store.restart(lost);
        self.hub = self.store.hub(1000);
        Ok(())
    }

    /// Removes old records from the log.
    fn compact(&mut self) {
        for log in &mut self.store.0.lock().logs {
            let to = log.durable.saturating_sub(self.random.below(60)).max(1);
            let first = log.entries.get(to as usize - 1).map_or(1, |entry| entry.batch.0);
            log.oldest = log.oldest.max(first);
        }
    }

    fn step(&mut self) -> Checked {
        match self.random.below(64) {
            0..16 => self.write(),
            16..28 => self.store.flush(),
            28..32 if self.clients.len() < 24 => self.watch()?,
            32..34 => self.compact(),
            34 => self.restart(0)?,
            35 => {
                let lost = self.random.below(12);
                self.restart(lost)?;
            }
            36 => {
                let at = self.random.below(self.clients.len().max(1) as u64) as usize;
                if let Some(client) = self.clients.get_mut(at) {
                    client.leave();
                }
            }
            37 if self.random.below(12) == 0 => {
                // The drop reaches the shards one after the other.
                let drop_table = [(3, Done::Drop)];
                for shard in 0..SHARDS {
                    self.store.append(shard, &drop_table);
                    self.hub.advance();
                    self.store.flush();
                }
                self.settle()?;
                self.clients.retain(|client| client.ask.table != 3);
            }
            _ => {
                self.store.0.lock().now += Duration::from_millis(7);
                for _ in 0..self.random.below(4) {
                    self.hub.advance();
                }
            }
        }
        for at in 0..self.clients.len() {
            let client = &mut self.clients[at];
            if client.watcher.is_none() && !client.over && self.random.below(4) == 0 {
                client.resume(&mut self.hub, &self.store)?;
            }
            let count = self.random.below(4) * self.random.below(6);
            client.take(&self.store, &mut self.random, count)?;
        }
        Ok(())
    }

    /// All clients receive the remaining events.
    fn settle(&mut self) -> Checked {
        self.store.flush();
        for _ in 0..100_000 {
            let mut done = self.hub.advance();
            for client in &mut self.clients {
                if client.watcher.is_none() && !client.over {
                    client.resume(&mut self.hub, &self.store)?;
                    done = true;
                }
                let told = client.told;
                client.take(&self.store, &mut self.random, 5)?;
                done |= client.told > told || client.watcher.is_none() && !client.over;
            }
            if !done {
                return self.clients.iter().try_for_each(|client| client.complete(&self.store));
            }
        }
        Err("the watchers never come to an end".to_owned())
    }

    fn run(&mut self) -> Checked {
        for _ in 0..600 {
            self.step()?;
        }
        self.settle()?;
        for client in &self.clients {
            self.told[0] += client.told;
            self.told[1] += client.compacted;
            self.told[2] += client.diverged;
            self.told[3] += client.known_before;
        }
        Ok(())
    }
}

#[test]
fn watchers_are_told_what_happened() {
    let asked = std::env::var("SLOTCASK_WATCH_EVENTS").ok();
    let events = asked.map_or(EVENTS, |events| events.parse().unwrap());
    let mut told = [0; 4];
    for seed in 0.. {
        planted::begin_case();
        let mut life = Life::begin(seed);
        life.run().unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        told.iter_mut().zip(life.told).for_each(|(sum, own)| *sum += own);
        if told[0] >= events && seed >= 20 {
            break;
        }
    }
    let [events, compacted, diverged, before] = told;
    println!(
        "{events} events, {compacted} times compacted, {diverged} times diverged, {before} values before"
    );
    assert!(compacted > 0 && diverged > 0 && before > 0, "{told:?}");
}

planted::searches! {
    watchers_are_told_what_happened {
        "watch_drops_when_full" => "was told instead of",
        "watch_resumes_too_late" => "was told instead of",
        "watch_repeats_batch" => "an event of shards []",
        "watch_splits_batch" => "a batch came in parts",
        "watch_begins_late" => "was told instead of",
        "watch_skips_what_is_gone" => "progress to",
        "watch_progress_of_those_behind" => "progress to",
        "watch_ends_at_first_drop" => "was never told",
        "watch_range_delete_misses_ranges" => "was told instead of",
        "watch_remembers_cleared" => "is not what Entry",
        "watch_queue_without_end" => "events wait where",
    }
}
