//! armdb's two kinds of queues: with bodies in fixed slots, and with bodies in a bitcask.

use super::armdb_managed::{bitcask, fixed, open};
use crate::engine::{Durability, Outcome};
use crate::jobs::{ATTEMPTS, Body, Jobs, LEASE};
use armdb::armour::Db;
use armdb::{Queue, QueueConfig};
use std::path::Path;
use std::sync::Arc;

/// The macro declares public types without documentation; this module hides them.
mod kinds {
    armdb::queue!(FixedMail, payload = super::Body, name = "mail");
    armdb::queue!(VarMail, payload = Vec<u8>, name = "mail", var);
}

/// Leases bypass the transaction log, so only the threshold of the slots can sync them. With a threshold of one batch,
/// each call of `lease` syncs once. Commits do not check the threshold.
fn config(durability: Durability, batch: usize) -> Outcome<QueueConfig> {
    let sync_after = (durability == Durability::Sync).then_some(u32::try_from(batch)?);
    let config = QueueConfig::balanced().max_attempts(ATTEMPTS);
    Ok(config.header_config(fixed(sync_after)).payload_config(bitcask()).build()?)
}

macro_rules! jobs {
    ($(#[$doc:meta])* $engine:ident($spec:ty), $name:literal, $payload:expr) => {
        $(#[$doc])*
        pub struct $engine {
            queue: Arc<Queue<$spec>>,
            db: Db,
            durability: Durability,
        }

        impl Jobs for $engine {
            const NAME: &'static str = $name;

            fn open(dir: &Path, durability: Durability, batch: usize) -> Outcome<Self> {
                let db = open(dir, durability)?;
                Ok(Self { queue: db.open_queue(config(durability, batch)?)?, db, durability })
            }

            /// Buffered pushes bypass the transaction log. Synced pushes share one sync of it.
            fn push(&self, bodies: &[Body]) -> Outcome<()> {
                let mut payloads = bodies.iter().map($payload);
                if self.durability == Durability::Buffered {
                    return Ok(payloads.try_for_each(|body| self.queue.push(body, None).map(drop))?);
                }
                let tx = payloads.try_fold(self.db.tx(), |tx, body| tx.push(&self.queue, body, None))?;
                Ok(tx.commit()?)
            }

            fn work(&self, count: usize, mut each: impl FnMut(&[u8]) -> Outcome<()>) -> Outcome<()> {
                let mut tx = self.db.tx();
                for job in self.queue.lease(count, Some(LEASE))? {
                    each(job.payload())?;
                    tx = tx.ack(&self.queue, job.token())?;
                }
                Ok(tx.commit()?)
            }

            fn unfinished(&self) -> Outcome<u64> {
                Ok(self.queue.len() + self.queue.dead_len())
            }

            /// `close` is armdb's barrier for all collections. The database remains usable.
            fn sync(&self) -> Outcome<()> {
                Ok(self.db.close()?)
            }
        }
    };
}

jobs!(
    /// Each job in a slot of about 4 KiB, written in place.
    ArmdbFixedQueue(kinds::FixedMail),
    "armdb-queue",
    |body| *body
);
jobs!(
    /// Headers in slots, bodies in a bitcask.
    ArmdbVarQueue(kinds::VarMail),
    "armdb-varqueue",
    |body| body.to_vec()
);
