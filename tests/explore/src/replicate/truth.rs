//! The contents of each shard of the leader, by sequence.

use slotcask::{Error, Store, TableKind};
use slotcask_format::checksum::route_hash;
use std::collections::BTreeMap;

/// Rows by table.
type Tables = BTreeMap<String, BTreeMap<Vec<u8>, Vec<u8>>>;

/// Prefix of tables whose values expire. The clocks of the machines differ, so these are compared only at the end.
pub const TIMED: &str = "timed";

/// Current contents of a store by shard.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Contents(Vec<Tables>);

impl Contents {
    /// Reads all tables of a store. With `timed`, includes those whose values expire.
    pub fn of(store: &Store, timed: bool) -> Result<Self, Error> {
        let mut shards = vec![Tables::new(); store.shard_count() as usize];
        for info in store.tables()? {
            if info.name.starts_with(TIMED) && !timed {
                continue;
            }
            let mut take = |(key, value): (Vec<u8>, Vec<u8>)| {
                let shard = &mut shards[store.shard_of(&key) as usize];
                shard.entry(info.name.clone()).or_default().insert(key, value);
            };
            if info.kind == TableKind::Large {
                for pair in store.open_large(&info.name)?.scan()? {
                    take(pair?);
                }
            } else if info.kind == TableKind::Cask {
                for pair in store.open_cask(&info.name)?.iter() {
                    take(pair?);
                }
            } else {
                for pair in store.open_table(&info.name)?.iter() {
                    take(pair?);
                }
            }
        }
        Ok(Self(shards))
    }

    /// Puts a value, or deletes the key.
    pub fn change(&mut self, shard: u32, table: &str, key: &[u8], value: Option<&[u8]>) {
        let tables = &mut self.0[shard as usize];
        match value {
            Some(value) => {
                tables.entry(table.to_owned()).or_default().insert(key.to_vec(), value.to_vec());
            }
            None => self.retain(shard, table, |held| held != key),
        }
    }

    /// Deletes the keys of a table for which `stays` returns false.
    pub fn retain(&mut self, shard: u32, table: &str, stays: impl Fn(&[u8]) -> bool) {
        let tables = &mut self.0[shard as usize];
        if let Some(rows) = tables.get_mut(table) {
            rows.retain(|key, _| stays(key));
            if rows.is_empty() {
                tables.remove(table);
            }
        }
    }

    /// Returns a hash of the contents of a shard.
    pub fn digest(&self, shard: usize) -> u64 {
        let mut digest = 0_u64;
        for (table, rows) in &self.0[shard] {
            for (key, value) in rows {
                for part in [table.as_bytes(), key, value] {
                    digest = digest.rotate_left(7) ^ route_hash(part);
                }
            }
        }
        digest
    }

    /// Describes the first difference between two shards.
    pub fn difference(&self, other: &Self, shard: usize) -> String {
        let rows = |tables: &Tables| -> BTreeMap<(String, Vec<u8>), Vec<u8>> {
            let of = |(name, rows): (&String, &BTreeMap<Vec<u8>, Vec<u8>>)| {
                let name = name.clone();
                let row = move |(key, value): (&Vec<u8>, &Vec<u8>)| {
                    ((name.clone(), key.clone()), value.clone())
                };
                rows.iter().map(row).collect::<Vec<_>>()
            };
            tables.iter().flat_map(of).collect()
        };
        let (here, there) = (rows(&self.0[shard]), rows(&other.0[shard]));
        let keys = here.keys().chain(there.keys());
        let differs = |name: &&(String, Vec<u8>)| here.get(*name) != there.get(*name);
        let first =
            |value: Option<&Vec<u8>>| value.map(|value| value[..value.len().min(8)].to_vec());
        keys.min_by_key(|name| (!differs(name), (*name).clone())).map_or_else(
            || "none".to_owned(),
            |name| {
                format!(
                    "{name:?} is {:?} here, {:?} there",
                    first(here.get(name)),
                    first(there.get(name))
                )
            },
        )
    }
}

/// Hashes of each shard by sequence, for the recorded sequences.
type Digests = Vec<BTreeMap<u64, u64>>;

/// The histories of all leaders.
#[derive(Debug, Default)]
pub struct Truth {
    /// Current contents of the leader.
    pub now: Contents,
    digests: Digests,
    /// Histories that a later leader did not continue to their end. Some copies may still have them.
    former: Vec<Digests>,
}

impl Truth {
    /// Records the current contents for the sequences `ends`.
    pub fn learn(&mut self, ends: &[u64]) {
        self.digests.resize(ends.len(), BTreeMap::from([(0, 0)]));
        for (shard, end) in ends.iter().enumerate() {
            let digest = self.now.digest(shard);
            self.digests[shard].insert(*end, digest);
        }
    }

    /// Checks that `found` equals the contents of a leader's shard at `sequence`.
    pub fn check(&self, shard: usize, sequence: u64, found: &Contents) -> Result<(), String> {
        let digest = found.digest(shard);
        let all = std::iter::once(&self.digests).chain(&self.former);
        if all.into_iter().any(|digests| was(&digests[shard], sequence, digest)) {
            return Ok(());
        }
        let was = |digests: &Digests| {
            let held = digests[shard].iter().filter(|(_, known)| **known == digest);
            held.map(|(sequence, _)| *sequence).collect::<Vec<_>>()
        };
        let all: Vec<_> = std::iter::once(&self.digests).chain(&self.former).map(was).collect();
        let end = self.digests[shard].last_key_value().map_or(0, |(last, _)| *last);
        let difference = found.difference(&self.now, shard);
        Err(format!(
            "shard {shard} at {sequence} is not what the leader's was, which ends at {end} and was so at {all:?}: {difference}"
        ))
    }

    /// Continues with a new leader, whose store has the contents `found` and ends at `ends`. Later records are removed
    /// from the history.
    pub fn lead(&mut self, found: Contents, ends: &[u64]) {
        self.former.push(self.digests.clone());
        for (digests, end) in self.digests.iter_mut().zip(ends) {
            digests.split_off(&(end + 1));
        }
        self.now = found;
        self.learn(ends);
    }
}

/// Returns whether a shard had these contents at `sequence`. Two recorded sequences are separated by one change, and
/// possibly by records without an effect.
fn was(digests: &BTreeMap<u64, u64>, sequence: u64, digest: u64) -> bool {
    let before = digests.range(..=sequence).next_back();
    let behind = digests.range(sequence..).next();
    behind.is_some() && before.into_iter().chain(behind).any(|(_, known)| *known == digest)
}
