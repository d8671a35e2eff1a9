//! Random writes to the leader. Each changes one shard, or all of them through the catalogue.

use super::truth::{TIMED, Truth};
use crate::random::Random;
use slotcask::changes::Next;
use slotcask::{
    CaskOptions, Compression, Durability, Result, Store, TableKind, TableOptions, WriteOptions,
};
use std::time::Duration;

/// Number of keys in each table.
const KEYS: u64 = 24;
/// Fixed tables with the lengths of their values.
const FIXED: [(&str, usize); 2] = [("a", 16), ("b", 300)];
const CASKS: [&str; 2] = ["c", "d"];

/// Generates writes. All values differ.
#[derive(Debug, Default)]
pub struct Writer {
    next: u64,
    /// Number of loads that bypassed the log.
    pub loaded: u64,
    /// The writes to large tables include no batches with other tables.
    pub is_large_only: bool,
}

fn key(random: &mut Random) -> [u8; 8] {
    random.below(KEYS).to_le_bytes()
}

impl Writer {
    /// Creates the tables that are never dropped.
    pub fn furnish(&mut self, store: &Store) -> Result<()> {
        for (name, len) in FIXED {
            store.create_table(name, TableOptions::fixed(8, len).ordered(name == "b"))?;
        }
        let packed = CaskOptions::new().compression(Compression::Lz4).ordered(true);
        store.create_cask(CASKS[0], &packed)?;
        store.create_cask(CASKS[1], &CaskOptions::new())?;
        store.create_cask(TIMED, &CaskOptions::new())?;
        store.create_table(&format!("{TIMED}-too"), TableOptions::fixed(8, 16).deadlines(true))?;
        Ok(())
    }

    pub(super) fn value(&mut self, len: usize) -> Vec<u8> {
        self.next += 1;
        let mut value = vec![self.next as u8; len];
        value[..8].copy_from_slice(&self.next.to_le_bytes());
        value
    }

    /// Makes a random change to `store`, and to its expected contents.
    pub fn write(&mut self, store: &Store, truth: &mut Truth, random: &mut Random) -> Result<()> {
        match random.below(64) {
            0..20 => self.put_fixed(store, truth, random),
            20..36 => self.put_cask(store, truth, random),
            36..42 => self.delete(store, truth, random),
            42..46 => self.batch(store, truth, random),
            46..48 => delete_range(store, truth, random),
            48..51 => self.put_timed(store, random),
            51 => self.change_catalogue(store, truth, random),
            52..57 => store.sync(),
            57 => store.checkpoint(),
            58 => store.rotate(),
            59 => store.merge().map(drop),
            60 => self.load(store, truth, random),
            _ => store.poll().map(drop),
        }
    }

    fn put_fixed(&mut self, store: &Store, truth: &mut Truth, random: &mut Random) -> Result<()> {
        let (name, len) = FIXED[random.below(2) as usize];
        let (key, value) = (key(random), self.value(len));
        let table = store.open_table(name)?;
        table.put_with(key, &value, &buffered())?;
        truth.now.change(store.shard_of(&key), name, &key, Some(&value));
        Ok(())
    }

    fn put_cask(&mut self, store: &Store, truth: &mut Truth, random: &mut Random) -> Result<()> {
        let name = CASKS[random.below(2) as usize];
        let len = if random.below(4) == 0 { 3000 } else { 60 };
        let (key, value) = (key(random), self.value(8 + random.below(len) as usize));
        store.open_cask(name)?.put_with(key, &value, &buffered())?;
        truth.now.change(store.shard_of(&key), name, &key, Some(&value));
        Ok(())
    }

    /// Loads one row, so that this is one change even if it goes through the log. The row is long enough for a sorted
    /// file, which it gets unless the store leads.
    pub fn load(&mut self, store: &Store, truth: &mut Truth, random: &mut Random) -> Result<()> {
        let (key, mut value) = (key(random), self.value(8));
        value.extend((0..520).flat_map(|_| random.word().to_le_bytes()));
        let (shard, table) = (store.shard_of(&key), store.open_cask(CASKS[0])?);
        table.load([(key, &value)])?;
        truth.now.change(shard, CASKS[0], &key, Some(&value));
        let mut changes = store.changes(shard, table.version(key)?.unwrap_or_default())?;
        self.loaded += u64::from(matches!(changes.read()?, Next::Gone { .. }));
        Ok(())
    }

    fn delete(&mut self, store: &Store, truth: &mut Truth, random: &mut Random) -> Result<()> {
        let (key, at) = (key(random), random.below(2) as usize);
        let name = if random.below(2) == 0 {
            store.open_table(FIXED[at].0)?.delete_with(key, &buffered())?;
            FIXED[at].0
        } else {
            store.open_cask(CASKS[at])?.delete_with(key, &buffered())?;
            CASKS[at]
        };
        truth.now.change(store.shard_of(&key), name, &key, None);
        Ok(())
    }

    /// A batch for both kinds of tables. Some keys occur several times.
    fn batch(&mut self, store: &Store, truth: &mut Truth, random: &mut Random) -> Result<()> {
        let first = key(random);
        let shard = store.shard_of(&first);
        let (a, c) = (store.open_table("a")?, store.open_cask("c")?);
        let (mut batch, mut changes) = (store.batch(), Vec::new());
        let more: Vec<_> = (0..random.below(8)).map(|_| key(random)).collect();
        for key in std::iter::once(first).chain(more) {
            if store.shard_of(&key) != shard {
                continue;
            }
            let value = (random.below(4) > 0).then(|| self.value(16));
            let is_fixed = random.below(2) == 0;
            match (&value, is_fixed) {
                (Some(value), true) => batch.put(&a, key, value)?,
                (Some(value), false) => batch.put(&c, key, value)?,
                (None, true) => batch.delete(&a, key)?,
                (None, false) => batch.delete(&c, key)?,
            };
            changes.push((if is_fixed { "a" } else { "c" }, key, value));
        }
        batch.commit_with(&buffered())?;
        for (table, key, value) in changes {
            truth.now.change(shard, table, &key, value.as_deref());
        }
        Ok(())
    }

    /// Puts a value that expires, or replaces one that would have expired.
    fn put_timed(&mut self, store: &Store, random: &mut Random) -> Result<()> {
        let (key, value) = (key(random), self.value(16));
        let options = match random.below(4) {
            0 => buffered(),
            _ => buffered().ttl(Duration::from_millis(1 + random.below(3_000))),
        };
        if random.below(2) == 0 {
            store.open_cask(TIMED)?.put_with(key, value, &options)
        } else {
            store.open_table(&format!("{TIMED}-too"))?.put_with(key, value, &options)
        }
    }

    /// Puts a row into one table, or creates the table. With `may_change`, sometimes drops or clears it instead.
    pub fn churn(
        &mut self,
        store: &Store,
        truth: &mut Truth,
        random: &mut Random,
        may_change: bool,
    ) -> Result<()> {
        let name = "churned";
        let kind = store.tables()?.iter().find(|info| info.name == name).map(|info| info.kind);
        match (kind, random.below(8)) {
            (None, 0..4) => drop(store.create_table(name, TableOptions::fixed(8, 16))?),
            (None, _) => drop(store.create_cask(name, &CaskOptions::new())?),
            (Some(_), change @ 0..3) if may_change => {
                if change == 0 { store.clear_table(name) } else { store.drop_table(name) }?;
                (0..store.shard_count()).for_each(|shard| truth.now.retain(shard, name, |_| false));
            }
            (Some(kind), _) => {
                // New keys, so that no later put replaces a lost row.
                let (key, value) = (random.word().to_le_bytes(), self.value(16));
                match kind {
                    TableKind::Cask => store.open_cask(name)?.put(key, &value)?,
                    _ => store.open_table(name)?.put(key, &value)?,
                }
                truth.now.change(store.shard_of(&key), name, &key, Some(&value));
                store.sync()?;
            }
        }
        Ok(())
    }

    /// Clears a table, or drops one and creates it again, possibly as the other kind.
    pub fn change_catalogue(
        &mut self,
        store: &Store,
        truth: &mut Truth,
        random: &mut Random,
    ) -> Result<()> {
        let all = [FIXED[0].0, FIXED[1].0, CASKS[0], CASKS[1]];
        let (name, extra) = (all[random.below(4) as usize], "extra");
        let has_extra = store.tables()?.into_iter().find(|info| info.name == extra);
        let gone = match (random.below(3), has_extra) {
            (0, _) => {
                store.clear_table(name)?;
                name
            }
            (_, Some(_)) => {
                store.drop_table(extra)?;
                extra
            }
            (_, None) => {
                let (key, value) = (key(random), self.value(16));
                if random.below(2) == 0 {
                    store.create_table(extra, TableOptions::fixed(8, 16))?.put(key, &value)?;
                } else {
                    store.create_cask(extra, &CaskOptions::new())?.put(key, &value)?;
                }
                truth.now.change(store.shard_of(&key), extra, &key, Some(&value));
                return Ok(());
            }
        };
        for shard in 0..store.shard_count() {
            truth.now.retain(shard, gone, |_| false);
        }
        Ok(())
    }
}

fn delete_range(store: &Store, truth: &mut Truth, random: &mut Random) -> Result<()> {
    let (from, name) = (key(random), if random.below(2) == 0 { "b" } else { "c" });
    let bounds = from..from.map(|byte| byte.saturating_add(3));
    let is_cask =
        store.tables()?.iter().any(|info| info.name == name && info.kind == TableKind::Cask);
    if is_cask {
        store.open_cask(name)?.delete_range_with(bounds.clone(), &buffered())?;
    } else {
        store.open_table(name)?.delete_range_with(bounds.clone(), &buffered())?;
    }
    for shard in 0..store.shard_count() {
        truth.now.retain(shard, name, |key| key < &bounds.start[..] || key >= &bounds.end[..]);
    }
    Ok(())
}

pub(super) fn buffered() -> WriteOptions {
    WriteOptions::new().durability(Durability::Buffered)
}
