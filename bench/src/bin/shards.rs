//! Measures a store with four shards: buffered and synced puts, a follower that catches up, and a synced transaction over
//! two shards. The first argument is a new directory; further ones choose measurements by name.
//!
//! The program uses nothing that 0.3.0 lacks, so that it also builds there. Run two such builds in turns.

#![forbid(unsafe_code)]

use slotcask::{Durability, Follower, FollowerOptions, Leader, LeaderOptions, Options, Store};
use slotcask_bench::{Outcome, measure::by_threads};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Measures in a new directory, and returns operations a second.
type Measurement = fn(&Path) -> Outcome<f64>;

const MEASUREMENTS: [(&str, Measurement); 7] = [
    ("buffered-1", |dir| puts(dir, Durability::Buffered, (1, 3_000_000))),
    ("buffered-4", |dir| puts(dir, Durability::Buffered, (4, 3_000_000))),
    ("put-many", put_many),
    ("synced-1", |dir| puts(dir, Durability::Sync, (1, 8_000))),
    ("synced-64", |dir| puts(dir, Durability::Sync, (64, 120_000))),
    ("catch-up", catch_up),
    ("transaction", transactions),
];

const SHARDS: u32 = 4;
const KEYS: u64 = 1 << 18;
const VALUE: [u8; 100] = [7; 100];
const PATIENCE: Duration = Duration::from_secs(120);

fn open(dir: &Path, durability: Durability) -> Outcome<Store> {
    Ok(Options::new().shards(SHARDS).durability(durability).open(dir.join("store"))?)
}

fn key(number: u64) -> [u8; 8] {
    (number % KEYS).wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes()
}

fn rate(count: u64, work: impl FnOnce() -> Outcome<()>) -> Outcome<f64> {
    let started = Instant::now();
    work().map(|()| count as f64 / started.elapsed().as_secs_f64())
}

/// Makes `count` puts on `threads` threads, and a final sync.
fn put_all(store: &Store, (threads, count): (u64, u64)) -> Outcome<()> {
    let table = &store.cask("rows")?;
    let own = |first| (first..count).step_by(threads as usize);
    by_threads(threads, |first| Ok(own(first).try_for_each(|n| table.put(key(n), VALUE))?))?;
    Ok(store.sync()?)
}

fn puts(dir: &Path, durability: Durability, (threads, count): (u64, u64)) -> Outcome<f64> {
    let store = open(dir, durability)?;
    put_all(&store, (threads, count / 10))?;
    rate(count, || put_all(&store, (threads, count)))
}

/// Puts to an ordered map, a hundred at a time.
fn put_many(dir: &Path) -> Outcome<f64> {
    let store = open(dir, Durability::Buffered)?;
    let map = store.map::<Vec<u8>, Vec<u8>>("rows")?;
    let pairs = Vec::from_iter((0..KEYS).map(|n| (key(n).to_vec(), VALUE.to_vec())));
    rate(8 * KEYS, || {
        (0..8).flat_map(|_| pairs.chunks(100)).try_for_each(|pairs| map.put_many(pairs))?;
        Ok(store.sync()?)
    })
}

/// A follower returns after its leader has taken many puts.
fn catch_up(dir: &Path) -> Outcome<f64> {
    const MISSED: u64 = 2_000_000;
    let options = Options::new().shards(SHARDS).history_size(1 << 30);
    let store = options.durability(Durability::Buffered).open(dir.join("store"))?;
    put_all(&store, (1, 1000))?;
    let leader = Leader::start(&store, LeaderOptions::new(([127, 0, 0, 1], 0).into()))?;
    let follow = || -> Outcome<Follower> {
        let address = leader.address().to_string();
        let follower = Follower::start(dir.join("copy"), &address, FollowerOptions::new())?;
        for shard in 0..SHARDS {
            if !follower.wait_for(shard, store.accepted(shard)?.sequence(), PATIENCE) {
                return Err(
                    format!("the follower does not catch up: {:?}", follower.status()).into()
                );
            }
        }
        Ok(follower)
    };
    follow()?.stop();
    put_all(&store, (1, MISSED))?;
    let mut follower = None;
    rate(MISSED, || follow().map(|it| follower = Some(it)))
}

/// Synced transfers between two rows on different shards.
fn transactions(dir: &Path) -> Outcome<f64> {
    let store = open(dir, Durability::Sync)?;
    let pinned = |shard| slotcask::CaskOptions::new().pinned(shard);
    let from = store.map_with::<u64, i64>("from", pinned(0))?;
    let to = store.map_with::<u64, i64>("to", pinned(1))?;
    let transfer = |_| {
        store.transact(|tx| {
            tx.put(&from, &1, &(tx.get(&from, &1)?.unwrap_or(0) - 1))?;
            tx.put(&to, &1, &(tx.get(&to, &1)?.unwrap_or(0) + 1))
        })
    };
    (0..500).try_for_each(transfer)?;
    rate(5_000, || Ok((0..5_000).try_for_each(transfer)?))
}

fn main() -> Outcome<()> {
    let mut arguments = std::env::args().skip(1);
    let dir = PathBuf::from(arguments.next().ok_or("usage: shards NEW_DIRECTORY [MEASUREMENT]..")?);
    let chosen = Vec::from_iter(arguments);
    if let Some(unknown) = chosen.iter().find(|name| MEASUREMENTS.iter().all(|(it, _)| it != name))
    {
        return Err(
            format!("{unknown:?} is none of {:?}", MEASUREMENTS.map(|(name, _)| name)).into()
        );
    }
    for (name, measure) in MEASUREMENTS {
        if chosen.is_empty() || chosen.iter().any(|it| it == name) {
            std::fs::create_dir(&dir)?;
            let rate = measure(&dir);
            std::fs::remove_dir_all(&dir)?;
            println!("{name} {:.0} a second", rate?);
        }
    }
    Ok(())
}
