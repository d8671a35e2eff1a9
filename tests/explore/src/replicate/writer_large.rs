//! Random writes to the large tables of the leader. Each is one change of each shard that it touches.

use super::truth::{TIMED, Truth};
use super::writer::{Writer, buffered};
use crate::random::Random;
use slotcask::changes::Next;
use slotcask::{Compression, LargeOptions, Result, Store};
use std::time::Duration;

const TABLES: [&str; 2] = ["l", "l-packed"];
/// Prefix of the names of loaded tables.
const LOADED: &str = "loaded-";

/// Some keys begin with zeros, and some share the bytes at which a copy resumes.
fn key(random: &mut Random) -> [u8; 8] {
    let n = random.below(60) as u8;
    [n / 20, 0, n / 4 % 5, 0, 0, 0, n % 4, 0]
}

fn timed() -> String {
    format!("{TIMED}-large")
}

pub(super) fn furnish(store: &Store) -> Result<()> {
    store.create_large(TABLES[0], &LargeOptions::new())?;
    store.create_large(TABLES[1], &LargeOptions::new().compression(Compression::Lz4))?;
    store.create_large(&timed(), &LargeOptions::new()).map(drop)
}

impl Writer {
    /// Makes a random change to a large table, and to its expected contents.
    pub fn write_large(
        &mut self,
        store: &Store,
        truth: &mut Truth,
        random: &mut Random,
    ) -> Result<()> {
        let (name, key) = (TABLES[random.below(3) as usize / 2], key(random));
        let (table, shard) = (store.open_large(name)?, store.shard_of(&key));
        let value = self.value(8 + random.below(500) as usize);
        match random.below(64) {
            0..30 => {
                table.put(key, &value)?;
                truth.now.change(shard, name, &key, Some(&value));
            }
            roll @ 30..38 => {
                if roll % 2 == 0 { table.erase(key) } else { table.delete(key).map(drop) }?;
                truth.now.change(shard, name, &key, None);
            }
            38..44 if !self.is_large_only => {
                let mut batch = store.batch();
                batch.put(&table, key, &value)?;
                batch.put(&store.open_table("a")?, key, value[..8].repeat(2))?;
                batch.put(&store.open_cask("d")?, key, &value)?;
                batch.commit()?;
                truth.now.change(shard, name, &key, Some(&value));
                truth.now.change(shard, "a", &key, Some(&value[..8].repeat(2)));
                truth.now.change(shard, "d", &key, Some(&value));
            }
            44..47 => {
                let range = key.to_vec()..vec![key[0], 0, key[2] + 2];
                table.clear_range(range.clone())?;
                let stays = |key: &[u8]| !range.contains(&key.to_vec());
                (0..store.shard_count()).for_each(|shard| truth.now.retain(shard, name, stays));
            }
            47..52 => {
                let ttl = Duration::from_millis(1 + random.below(3_000));
                let options = if random.below(3) == 0 { buffered() } else { buffered().ttl(ttl) };
                store.open_large(&timed())?.put_with(key, value, &options)?;
            }
            52 => {
                let loaded = store.tables()?.into_iter().find(|info| info.name.starts_with(LOADED));
                let Some(loaded) = loaded else { return self.load_large(store, truth, random) };
                store.drop_table(&loaded.name)?;
                (0..store.shard_count())
                    .for_each(|shard| truth.now.retain(shard, &loaded.name, |_| false));
            }
            53 if random.below(2) == 0 => {
                store.clear_table(name)?;
                (0..store.shard_count()).for_each(|shard| truth.now.retain(shard, name, |_| false));
            }
            53..58 => store.checkpoint()?,
            58 => drop(store.merge()?),
            _ => store.sync()?,
        }
        Ok(())
    }

    /// Loads a new table. Its rows bypass the log unless the store leads.
    pub fn load_large(
        &mut self,
        store: &Store,
        truth: &mut Truth,
        random: &mut Random,
    ) -> Result<()> {
        let (name, from) = (format!("{LOADED}{:x}", random.word()), store.accepted(0)?.sequence());
        let rows: Vec<_> =
            (0..24_u64).map(|n| (n.swap_bytes().to_le_bytes(), self.value(200))).collect();
        let mut loader = store.loader(&name, &LargeOptions::new())?;
        rows.iter().try_for_each(|(key, value)| loader.push(key, value))?;
        loader.finish()?;
        for (key, value) in &rows {
            truth.now.change(store.shard_of(key), &name, key, Some(value));
        }
        let mut changes = store.changes(0, from + 1)?;
        self.loaded += u64::from(matches!(changes.read()?, Next::Gone { .. }));
        Ok(())
    }
}
