//! Operations on the large tables `l` and `m`. A memtable takes about twenty of their rows, and a file ten.

use super::{A_VALUE, Life, cask_key, cask_value, durable, key_bytes, map};
use crate::model::{Model, value};
use crate::op::LargeOp;
use slotcask::{Compression, LargeOptions, LargeTable, Result};
use std::collections::BTreeMap;
use std::ops::Range;

/// The keys that fill the oldest layer of table `l`.
const BASE: Range<u64> = 100..140;

/// Returns the value for a number in a large table.
pub(crate) fn large_value(n: u64) -> Vec<u8> {
    value(n, 24 + (n as usize * 37) % 200)
}

fn options(compresses: bool) -> LargeOptions {
    LargeOptions::new().compression(if compresses { Compression::Lz4 } else { Compression::None })
}

impl Life {
    /// Creates table `l` with a layer of several files, so that a few small layers can lie above it.
    pub(super) fn furnish_large(&mut self, model: &mut Model) -> Result<()> {
        model.accept(|state| state.l = Some(BTreeMap::new()));
        self.store()?.create_large("l", &options(false))?;
        model.acknowledge();
        (0..3).chain(BASE).try_for_each(|key| self.large_put(model, key))?;
        self.store()?.checkpoint()?;
        self.store()?.merge().map(drop)
    }

    pub(super) fn run_large(&mut self, op: LargeOp, model: &mut Model) -> Result<()> {
        let fresh = 1000 + self.next;
        match op {
            LargeOp::Put => self.large_put(model, fresh),
            LargeOp::Overwrite => {
                [1, 125].into_iter().try_for_each(|key| self.large_put(model, key))
            }
            LargeOp::Fill => {
                let first = self.next;
                (first..first + 36)
                    .try_for_each(|at| self.large_put(model, BASE.start + at * 7 % 48))
            }
            LargeOp::Erase => [2, 130, 999].into_iter().try_for_each(|key| self.erase(model, key)),
            LargeOp::Delete => {
                [0, 135].into_iter().try_for_each(|key| self.large_delete(model, key))
            }
            LargeOp::RangeDelete => {
                let (table, range) = (self.large()?, b"1".to_vec()..b"114".to_vec());
                model.accept(|state| {
                    map(state, "l").retain(|key, _| !range.contains(&cask_key(*key)))
                });
                self.removed(table.clear_range_with(range, &durable()).map(|()| 0), model)
            }
            LargeOp::Batch => self.large_batch(model, fresh),
            LargeOp::Expire => self.expire(model, "l"),
            LargeOp::Clear => {
                model.accept(|state| state.l = Some(BTreeMap::new()));
                self.store()?.clear_table("l")?;
                model.acknowledge();
                Ok(())
            }
            LargeOp::Drop => {
                model.accept(|state| state.l = None);
                self.store()?.drop_table("l")?;
                model.acknowledge();
                model.accept(|state| state.l = Some(BTreeMap::new()));
                self.store()?.create_large("l", &options(true))?;
                model.acknowledge();
                self.large_put(model, 2)
            }
            LargeOp::Load => self.large_load(model),
            LargeOp::Abandon => {
                // A loader writes its first files after 32 KiB.
                let mut loader = self.store()?.loader("abandoned", &options(false))?;
                (10..16).try_for_each(|key| loader.push(cask_key(key), value(key, 7000)))
            }
        }
    }

    fn large(&self) -> Result<LargeTable> {
        self.store()?.open_large("l")
    }

    fn large_put(&mut self, model: &mut Model, key: u64) -> Result<()> {
        let (n, table) = (self.number(), self.large()?);
        model.accept(|state| {
            map(state, "l").insert(key, n);
        });
        table.write(cask_key(key), large_value(n)).map(drop).inspect_err(|_| model.refuse())
    }

    fn erase(&self, model: &mut Model, key: u64) -> Result<()> {
        let table = self.large()?;
        model.accept(|state| {
            map(state, "l").remove(&key);
        });
        table.erase(cask_key(key)).inspect_err(|_| model.refuse())
    }

    fn large_delete(&self, model: &mut Model, key: u64) -> Result<()> {
        let (table, mut was_there) = (self.large()?, false);
        model.accept(|state| was_there = map(state, "l").remove(&key).is_some());
        if table.delete(cask_key(key)).inspect_err(|_| model.refuse())? != was_there {
            model.contradict(format!(
                "the delete of key {key} of table l did not return {was_there}"
            ));
        }
        Ok(())
    }

    fn large_batch(&mut self, model: &mut Model, key: u64) -> Result<()> {
        let (n, store) = (self.number(), self.store()?);
        let (a, c, l) = (store.open_table("a")?, store.open_cask("c")?, self.large()?);
        let mut batch = store.batch();
        batch.put(&l, cask_key(key), large_value(n))?;
        batch.put(&a, key_bytes(&a, key), value(n, A_VALUE))?;
        batch.delete(&l, cask_key(121))?;
        batch.put(&c, cask_key(key), cask_value(n))?;
        batch.put(&l, cask_key(1), large_value(n))?;
        model.accept(|state| {
            for name in ["a", "c", "l"] {
                map(state, name).insert(key, n);
            }
            map(state, "l").remove(&121);
            map(state, "l").insert(1, n);
        });
        self.commit(batch, model)
    }

    /// Replaces table `m`. The model has no state with a part of its rows.
    fn large_load(&mut self, model: &mut Model) -> Result<()> {
        if model.last().m.is_some() {
            model.accept(|state| state.m = None);
            self.store()?.drop_table("m")?;
            model.acknowledge();
        }
        let rows: BTreeMap<u64, u64> = (100..125).map(|key| (key, self.number())).collect();
        let mut loader = self.store()?.loader("m", &options(self.next.is_multiple_of(2)))?;
        rows.iter().try_for_each(|(key, n)| loader.push(cask_key(*key), large_value(*n)))?;
        model.accept(|state| state.m = Some(rows));
        loader.finish()?;
        model.acknowledge();
        Ok(())
    }
}
