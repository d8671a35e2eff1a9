//! The workload of the queue rows: numbered jobs that pass through a queue, and the interface of queues.

use crate::engine::{Durability, Outcome};
use crate::values::{is_value_of, with_value};
use std::path::Path;
use std::time::Duration;

/// Bytes of a job's body.
pub const BODY_LEN: usize = 100;
/// Duration of a lease. No lease expires during a row.
pub const LEASE: Duration = Duration::from_secs(600);
/// Deliveries of a job before a queue gives up.
pub const ATTEMPTS: u16 = 5;

/// The body of a job.
pub type Body = [u8; BODY_LEN];

/// A store with one queue.
pub trait Jobs: Sized {
    /// Name of the engine in reports.
    const NAME: &'static str;

    /// Creates the store in the empty directory `dir`. The measured calls handle `batch` jobs each.
    fn open(dir: &Path, durability: Durability, batch: usize) -> Outcome<Self>;

    /// Adds jobs, with one sync if the store syncs.
    fn push(&self, bodies: &[Body]) -> Outcome<()>;

    /// Takes up to `count` jobs without waiting, passes their bodies to `each`, and acknowledges them in one commit.
    fn work(&self, count: usize, each: impl FnMut(&[u8]) -> Outcome<()>) -> Outcome<()>;

    /// Number of jobs that are not acknowledged, including leased ones.
    fn unfinished(&self) -> Outcome<u64>;

    /// Makes all writes durable, or at least hands them to the file system.
    fn sync(&self) -> Outcome<()>;
}

/// Pushes numbered jobs, and checks that each is delivered exactly once.
#[derive(Debug, Default)]
pub struct Ledger {
    /// Whether each job was delivered, by number.
    delivered: Vec<bool>,
    bodies: Vec<Body>,
}

impl Ledger {
    /// Pushes `count` new jobs.
    pub fn push(&mut self, queue: &impl Jobs, count: usize) -> Outcome<()> {
        self.bodies.resize(count, [0; BODY_LEN]);
        for body in &mut self.bodies {
            let number = self.delivered.len() as u64;
            with_value(number, 0, BODY_LEN, |value| body.copy_from_slice(value));
            self.delivered.push(false);
        }
        queue.push(&self.bodies)
    }

    /// Takes and acknowledges `count` jobs. Fails if the queue has fewer, or delivers a wrong one.
    pub fn work(&mut self, queue: &impl Jobs, count: usize) -> Outcome<()> {
        let mut taken = 0;
        queue.work(count, |body| {
            taken += 1;
            self.record(body)
        })?;
        if taken == count { Ok(()) } else { Err(format!("took {taken} of {count} jobs").into()) }
    }

    fn record(&mut self, body: &[u8]) -> Outcome<()> {
        let number = u64::from_le_bytes(*body.first_chunk().ok_or("a job is too short")?);
        match self.delivered.get_mut(number as usize) {
            Some(true) => Err(format!("job {number} was delivered twice").into()),
            Some(delivered) if is_value_of(body, number, BODY_LEN) => {
                *delivered = true;
                Ok(())
            }
            _ => Err(format!("job {number} was not pushed with this body").into()),
        }
    }

    /// Takes the remaining jobs. Fails unless all were delivered, and the queue is then empty.
    pub fn drain(mut self, queue: &impl Jobs) -> Outcome<()> {
        let left = self.delivered.iter().filter(|delivered| !**delivered).count();
        self.work(queue, left)?;
        match queue.unfinished()? {
            0 => Ok(()),
            count => Err(format!("{count} acknowledged jobs are still in the queue").into()),
        }
    }
}
