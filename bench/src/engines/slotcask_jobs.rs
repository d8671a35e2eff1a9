//! A queue of slotcask.

use super::slotcask::open_one_shard;
use crate::bars::OURS;
use crate::engine::{Durability, Outcome};
use crate::jobs::{ATTEMPTS, Body, Jobs, LEASE};
use slotcask::{Queue, Retry, Store};
use std::path::Path;
use std::time::Duration;

/// One store with one queue of byte strings.
pub struct SlotcaskQueue {
    store: Store,
    queue: Queue<Vec<u8>>,
}

impl Jobs for SlotcaskQueue {
    const NAME: &'static str = OURS;

    fn open(dir: &Path, durability: Durability, _batch: usize) -> Outcome<Self> {
        let store = open_one_shard(dir, durability)?;
        Ok(Self { queue: store.queue("mail", Retry::attempts(ATTEMPTS.into()))?, store })
    }

    fn push(&self, bodies: &[Body]) -> Outcome<()> {
        if let [body] = bodies {
            self.queue.push(body)?;
            return Ok(());
        }
        Ok(self.store.transact(|tx| {
            bodies.iter().try_for_each(|body| tx.push(&self.queue, body).map(drop))
        })?)
    }

    fn work(&self, count: usize, mut each: impl FnMut(&[u8]) -> Outcome<()>) -> Outcome<()> {
        let jobs = self.queue.take(count, LEASE, Duration::ZERO)?;
        jobs.iter().try_for_each(|job| each(&job.body))?;
        if let [job] = &jobs[..] {
            return Ok(self.queue.ack(job)?);
        }
        Ok(self.store.transact(|tx| jobs.iter().try_for_each(|job| tx.ack(job)))?)
    }

    fn unfinished(&self) -> Outcome<u64> {
        Ok(self.queue.len()? + self.queue.dead().count() as u64)
    }

    fn sync(&self) -> Outcome<()> {
        Ok(self.store.sync()?)
    }
}
