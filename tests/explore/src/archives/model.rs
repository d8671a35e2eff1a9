//! The changes of a store with their times, and the states that a restore may therefore show.
//!
//! Each shard of a restore must have a prefix of its changes: all that were durable by the time of the restore, and none
//! that began later. All shards must have the same changes of the catalogue.

use crate::random::Random;
use slotcask::{CaskOptions, LargeOptions, Store, TableKind, TableOptions};
use slotcask_io::Clock;
use std::collections::BTreeMap;
use std::ops::Range;

/// Few names, so that new tables get the names of dropped ones.
const NAMES: [&str; 2] = ["x", "y"];

/// The store's clock and the wall clock differ by less than this many milliseconds.
const SLACK_MS: u64 = 2;

/// The rows of each table, on one shard.
type Tables = BTreeMap<String, BTreeMap<Vec<u8>, Vec<u8>>>;

#[derive(Debug, Clone)]
enum Change {
    /// An atomic write; `None` deletes.
    Rows(&'static str, Vec<(Vec<u8>, Option<Vec<u8>>)>),
    /// A range delete, on all shards.
    Range(&'static str, Range<Vec<u8>>),
    Create(&'static str),
    /// A new table with its rows, by shard.
    Load(&'static str, Vec<BTreeMap<Vec<u8>, Vec<u8>>>),
    Clear(&'static str),
    Drop(&'static str),
}

#[derive(Debug, Clone)]
struct Logged {
    change: Change,
    /// The shard's last sequence after the change.
    sequence: u64,
    began_ms: u64,
    /// `u64::MAX` until it is known to be durable.
    durable_ms: u64,
    /// The same for the follower's copy.
    copied_ms: u64,
}

/// The changes of one history, by shard.
#[derive(Debug, Clone)]
pub(super) struct Model(Vec<Vec<Logged>>);

impl Logged {
    const fn is_of_catalogue(&self) -> bool {
        !matches!(self.change, Change::Rows(..) | Change::Range(..))
    }

    fn apply(&self, shard: usize, tables: &mut Tables) {
        match &self.change {
            Change::Load(name, rows) => {
                drop(tables.insert((*name).to_owned(), rows[shard].clone()))
            }
            Change::Range(name, range) => {
                let table = tables.get_mut(*name).expect("rows follow the creation of their table");
                table.retain(|key, _| !range.contains(key));
            }
            Change::Create(name) | Change::Clear(name) => {
                drop(tables.insert((*name).to_owned(), BTreeMap::new()))
            }
            Change::Drop(name) => drop(tables.remove(*name)),
            Change::Rows(name, rows) => {
                let table = tables.get_mut(*name).expect("rows follow the creation of their table");
                for (key, value) in rows {
                    match value {
                        Some(value) => table.insert(key.clone(), value.clone()),
                        None => table.remove(key),
                    };
                }
            }
        }
    }
}

/// The last and the durable sequence of each shard.
pub(super) fn sequences(store: &Store) -> slotcask::Result<(Vec<u64>, Vec<u64>)> {
    Ok(store.stats()?.shards.iter().map(|it| (it.last_sequence, it.durable_sequence)).unzip())
}

impl Model {
    pub(super) fn new(shards: u32) -> Self {
        Self(vec![Vec::new(); shards as usize])
    }

    /// Makes a random change.
    pub(super) fn change(
        &mut self,
        store: &Store,
        random: &mut Random,
        clock: &dyn Clock,
        large: bool,
    ) -> slotcask::Result<()> {
        let (name, began_ms) = (NAMES[random.below(2) as usize], clock.wall_ms() - SLACK_MS);
        let kind =
            store.tables()?.into_iter().find(|table| table.name == name).map(|table| table.kind);
        let (mut shard, roll) = (None, random.below(40));
        let change = match kind {
            None if large && roll < 16 => load(store, name, random)?,
            None if large && roll < 32 => {
                store.create_large(name, &LargeOptions::new()).map(|_| Change::Create(name))?
            }
            Some(TableKind::Large) if roll >= 37 => {
                let first = random.below(48) as u8;
                let range = vec![first]..vec![first + 8];
                store.open_large(name)?.clear_range(range.clone())?;
                Change::Range(name, range)
            }
            None => {
                match roll % 3 {
                    0 => drop(store.create_table(name, TableOptions::fixed(8, 8))?),
                    ordered => {
                        drop(store.create_cask(name, &CaskOptions::new().ordered(ordered == 1))?)
                    }
                }
                Change::Create(name)
            }
            Some(_) if roll < 2 => store.drop_table(name).map(|()| Change::Drop(name))?,
            Some(_) if roll < 3 => store.clear_table(name).map(|()| Change::Clear(name))?,
            Some(kind) => {
                let mut keys = Vec::from_iter(
                    (0..=random.below(8)).map(|_| random.below(48).to_le_bytes().to_vec()),
                );
                let own = *shard.insert(store.shard_of(&keys[0]));
                keys.retain(|key| store.shard_of(key) == own);
                let len = if kind != TableKind::Fixed { 1 + random.below(40) as usize } else { 1 };
                let mut value =
                    || (random.below(5) > 0).then(|| random.word().to_le_bytes().repeat(len));
                let rows: Vec<_> = keys.into_iter().map(|key| (key, value())).collect();
                let mut batch = store.batch();
                for (key, value) in &rows {
                    match (kind, value) {
                        (TableKind::Cask, Some(value)) => {
                            batch.put(&store.open_cask(name)?, key, value)?
                        }
                        (TableKind::Cask, None) => batch.delete(&store.open_cask(name)?, key)?,
                        (TableKind::Large, Some(value)) => {
                            batch.put(&store.open_large(name)?, key, value)?
                        }
                        (TableKind::Large, None) => batch.delete(&store.open_large(name)?, key)?,
                        (_, Some(value)) => batch.put(&store.open_table(name)?, key, value)?,
                        (_, None) => batch.delete(&store.open_table(name)?, key)?,
                    };
                }
                batch.commit()?;
                Change::Rows(name, rows)
            }
        };
        for (at, (log, sequence)) in self.0.iter_mut().zip(sequences(store)?.0).enumerate() {
            if shard.is_none_or(|shard| shard as usize == at) {
                log.push(Logged {
                    change: change.clone(),
                    sequence,
                    began_ms,
                    durable_ms: u64::MAX,
                    copied_ms: u64::MAX,
                });
            }
        }
        Ok(())
    }

    /// Notes which changes are durable in `store` at `now_ms`. It is the follower's copy if `is_copy` is set.
    pub(super) fn look(
        &mut self,
        store: &Store,
        is_copy: bool,
        now_ms: u64,
    ) -> slotcask::Result<()> {
        for (log, durable) in self.0.iter_mut().zip(sequences(store)?.1) {
            for logged in log.iter_mut().filter(|logged| logged.sequence <= durable) {
                let time_ms = if is_copy { &mut logged.copied_ms } else { &mut logged.durable_ms };
                *time_ms = (*time_ms).min(now_ms + SLACK_MS);
            }
        }
        Ok(())
    }

    /// Forgets the follower's copy.
    pub(super) fn lose_copy(&mut self) {
        self.0.iter_mut().flatten().for_each(|logged| logged.copied_ms = u64::MAX);
    }

    /// The history of the promoted follower, which had the sequences up to `ends`. Its opening has completed a change of
    /// the catalogue that only some shards had, which gave the sequences `now`.
    pub(super) fn promoted(&self, ends: &[u64], now: &[u64]) -> Self {
        let mut next = self.cut(ends);
        let of_catalogue =
            |log: &[Logged]| Vec::from_iter(log.iter().filter(|it| it.is_of_catalogue()).cloned());
        let all =
            next.0.iter().map(|log| of_catalogue(log)).max_by_key(Vec::len).unwrap_or_default();
        for (log, sequence) in next.0.iter_mut().zip(now) {
            let missing = all[of_catalogue(log).len()..].iter();
            log.extend(missing.map(|it| Logged {
                sequence: *sequence,
                copied_ms: u64::MAX,
                ..it.clone()
            }));
            log.iter_mut().for_each(|logged| logged.durable_ms = logged.copied_ms);
        }
        next
    }

    /// The history up to the sequences `ends`, such as those that a recovery has found.
    pub(super) fn cut(&self, ends: &[u64]) -> Self {
        let cut = |(log, end): (&Vec<Logged>, &u64)| {
            Vec::from_iter(log.iter().filter(|it| it.sequence <= *end).cloned())
        };
        Self(self.0.iter().zip(ends).map(cut).collect())
    }

    /// A time at which a random change of the catalogue, or another change, was under way.
    pub(super) fn busy_time_ms(&self, random: &mut Random) -> Option<u64> {
        let of_catalogue = random.below(2) == 0;
        let recent = self.0[0].iter().rev().filter(|it| it.is_of_catalogue() == of_catalogue);
        Some(recent.take(1 + random.below(8) as usize).last()?.began_ms + random.below(12))
    }

    /// Checks the tables of a restore to `at_ms`. Returns `None` if they are wrong, and otherwise whether a shard lacks
    /// changes before the last one of the catalogue.
    pub(super) fn allows(&self, found: &[Tables], at_ms: u64) -> Option<bool> {
        let count = |is_in: &dyn Fn(&Logged) -> bool| {
            self.0[0].iter().filter(|it| it.is_of_catalogue() && is_in(it)).count()
        };
        let counts = 0..=count(&|it| it.began_ms <= at_ms);
        counts.rev().find_map(|count| {
            let mut splits = self
                .0
                .iter()
                .zip(found)
                .enumerate()
                .map(|(shard, (log, found))| allows((shard, log), count, found, at_ms));
            splits.try_fold(false, |any, split| Some(any | split?))
        })
    }
}

/// Creates a large table by a bulk load.
fn load(store: &Store, name: &'static str, random: &mut Random) -> slotcask::Result<Change> {
    let mut rows = vec![BTreeMap::new(); store.shard_count() as usize];
    let mut loader = store.loader(name, &LargeOptions::new())?;
    for key in (0..48_u64).step_by(2).map(u64::to_le_bytes) {
        let value = random.word().to_le_bytes().repeat(12);
        loader.push(key, &value)?;
        rows[store.shard_of(&key) as usize].insert(key.to_vec(), value);
    }
    loader.finish().map(|_| Change::Load(name, rows))
}

/// Checks one shard, which must have `count` changes of the catalogue.
fn allows(
    (shard, log): (usize, &[Logged]),
    count: usize,
    found: &Tables,
    at_ms: u64,
) -> Option<bool> {
    let least = log.iter().rposition(|it| it.durable_ms <= at_ms).map_or(0, |at| at + 1);
    let most = log.iter().take_while(|it| it.began_ms <= at_ms).count();
    let mut tables = Tables::new();
    let mut verdict = None;
    for len in 0..=most {
        let has = log[..len].iter().filter(|it| it.is_of_catalogue()).count();
        if len >= least && has <= count {
            let mut completed = tables.clone();
            log[len..]
                .iter()
                .filter(|it| it.is_of_catalogue())
                .take(count - has)
                .for_each(|it| it.apply(shard, &mut completed));
            verdict = (completed == *found).then_some(has < count).or(verdict);
        }
        log.get(len).into_iter().for_each(|logged| logged.apply(shard, &mut tables));
    }
    verdict
}

/// The tables of a store, by shard.
pub(super) fn contents(store: &Store) -> slotcask::Result<Vec<Tables>> {
    let mut shards = vec![Tables::new(); store.shard_count() as usize];
    for info in store.tables()? {
        let rows: slotcask::Result<Vec<(Vec<u8>, Vec<u8>)>> = match info.kind {
            TableKind::Cask => store.open_cask(&info.name)?.iter().collect(),
            TableKind::Large => store.open_large(&info.name)?.scan()?.collect(),
            _ => store.open_table(&info.name)?.iter().collect(),
        };
        let rows = rows?;
        for (at, tables) in shards.iter_mut().enumerate() {
            let own = rows.iter().filter(|(key, _)| store.shard_of(key) as usize == at);
            tables.insert(info.name.clone(), own.cloned().collect());
        }
    }
    Ok(shards)
}
