//! Operations on the whole store: time, upkeep, restarts and limits.

use super::any::{Any, Kind, on};
use super::life::{Life, Weighted, weights};
use super::model::{Row, Rows, TICK, ticks_of};
use crate::common::crash;
use slotcask::Result;
use slotcask_io::SimDisk;

/// Adds the operations that a kill may interrupt. They need a large table, and their weights add up to 800.
pub fn with_atomic_writes(others: Vec<Weighted>) -> Vec<Weighted> {
    let atomic: Vec<Weighted> = weights! {
        480: put, 64: erase, 48: delete, 32: update, 28: delete_narrow_range, 4: delete_range,
        48: pop, 64: batch, 1: clear, 8: checkpoint, 2: merge, 21: poll,
    };
    [atomic, others].concat()
}

impl Life {
    pub fn tick(&mut self) -> Result<()> {
        self.clock.advance(TICK);
        for at in 0..self.models.len() {
            let mut expired = Vec::new();
            for (key, row) in &mut self.models[at] {
                row.ticks = row.ticks.map(|left| left - 1);
                expired.extend((row.ticks == Some(0)).then(|| key.clone()));
            }
            self.at = at;
            expired.iter().for_each(|key| drop(self.set(key, None)));
        }
        Ok(())
    }

    pub fn poll(&mut self) -> Result<()> {
        self.store.poll().map(drop)
    }

    pub fn sync(&mut self) -> Result<()> {
        self.store.sync()
    }

    pub fn rotate(&mut self) -> Result<()> {
        self.store.rotate()
    }

    pub fn checkpoint(&mut self) -> Result<()> {
        self.store.checkpoint()
    }

    pub fn merge(&mut self) -> Result<()> {
        self.store.merge().map(drop)
    }

    fn restart(&mut self, disk: SimDisk) -> Result<()> {
        (self.snapshots, self.scans, self.transaction) = Default::default();
        (self.store, self.tables) = self.workload.open(self.random.u64(..), &disk, &self.clock);
        self.disk = disk;
        Ok(())
    }

    pub fn reopen(&mut self) -> Result<()> {
        self.store.close()?;
        self.restart(self.disk.clone())
    }

    /// Loses all that was not synced.
    pub fn cut_power(&mut self) -> Result<()> {
        self.restart(crash(&self.disk))
    }

    /// Writes until the process is killed or loses its power. The last change must be whole or missing on each shard,
    /// with its expiry times. All earlier ones must exist, so the store needs durable writes.
    pub fn kill(&mut self) -> Result<()> {
        self.disk.stop_after(self.disk.io_count() + self.random.u64(..60));
        let before = loop {
            let before = self.models.clone();
            if self.draw(&with_atomic_writes(Vec::new())).is_err() {
                break before;
            }
        };
        let disk = if self.random.bool() { crash(&self.disk) } else { self.disk.after_kill() };
        self.restart(disk)?;
        let found: Vec<Rows> = self.tables.iter().map(read_rows).collect::<Result<_>>()?;
        for shard in 0..self.store.shard_count() {
            let part = |models: &[Rows]| {
                let mut models = models.to_vec();
                let is_here = |key: &Vec<u8>, _: &mut Row| self.store.shard_of(key) == shard;
                models.iter_mut().for_each(|rows| rows.retain(is_here));
                models
            };
            if part(&found) != part(&self.models) {
                assert_eq!(part(&found), part(&before), "shard {shard} after a kill");
            }
        }
        self.models = found;
        Ok(())
    }

    pub fn check_limits(&mut self) -> Result<()> {
        let shards = self.store.stats()?.shards;
        assert!(shards.iter().all(|shard| shard.log_bytes <= shard.log_capacity));
        let cached: u64 = shards.iter().map(|shard| shard.cache_bytes).sum();
        assert!(cached <= self.workload.cache_max, "{cached} bytes are cached");
        Ok(())
    }

    /// Valid after a checkpoint and a merge.
    pub fn check_estimate(&mut self) -> Result<()> {
        let estimate = on!(Large: self.pick(Kind::is_large), table => table.estimated_len());
        assert_eq!(estimate, self.rows().len() as u64, "one layer has only live rows");
        Ok(())
    }
}

fn read_rows(table: &Any) -> Result<Rows> {
    let with_expiry = |pair: Result<_>| {
        let (key, value) = pair?;
        let expiry = on!(table, table => table.expiry(&key))?.unwrap();
        Ok((key, Row { value, ticks: ticks_of(expiry) }))
    };
    table.iter(None).map(with_expiry).collect()
}
