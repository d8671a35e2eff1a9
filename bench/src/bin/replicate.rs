//! Replication on one machine. Measures how fast a new follower gets a table, compared with armdb's fixed replication
//! and with the writes that created the table, and how much a follower slows down writers.

#![forbid(unsafe_code)]

use armdb::fixed_replication::{FixedReplicationClient, FixedReplicationServer};
use armdb::{FixedConfig, FixedTree, ShutdownSignal};
use slotcask::{Follower, FollowerOptions, Leader, LeaderOptions, Store, Table, TableOptions};
use slotcask_bench::bars::{Better, OURS};
use slotcask_bench::measure::{median, rate_by_threads};
use slotcask_bench::workload::{KEYS, Key, SEED, row};
use slotcask_bench::{Outcome, results};
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

const ROUNDS: usize = 3;
const PATIENCE: Duration = Duration::from_secs(300);
/// Number of threads that write single synced rows, and how long they run.
const WRITERS: u64 = 64;
const TIME: Duration = Duration::from_secs(4);

fn leader(dir: &Path) -> Outcome<(Store, Table)> {
    let store = slotcask::Options::new().open(dir)?;
    let table = store.create_table("t", TableOptions::fixed(16, 64))?;
    Ok((store, table))
}

/// Starts a follower and waits until it has all rows. Returns the time that this took.
fn follow(store: &Store, dir: &Path) -> Outcome<(Leader, Follower, Duration)> {
    let serving = Leader::start(store, LeaderOptions::new("127.0.0.1:0".parse()?))?;
    let start = Instant::now();
    let follower = Follower::start(dir, serving.address().to_string(), FollowerOptions::new())?;
    if !follower.wait_until_current(PATIENCE) {
        return Err("the follower did not catch up".into());
    }
    Ok((serving, follower, start.elapsed()))
}

/// Seconds to write all rows, and seconds until a new follower has them durable.
fn catch_up(dir: &Path) -> Outcome<[f64; 2]> {
    let (store, table) = leader(&dir.join("leader"))?;
    let start = Instant::now();
    for first in (0..KEYS).step_by(1024) {
        let rows = first..KEYS.min(first + 1024);
        table.put_many(&rows.map(|number| row(number, 0)).collect::<Vec<_>>())?;
    }
    store.sync()?;
    let written = start.elapsed();
    let (serving, follower, copied) = follow(&store, &dir.join("copy"))?;
    let copy = follower.store().ok_or("the follower has no store")?;
    assert_eq!(copy.open_table("t")?.len(), KEYS);
    follower.stop();
    drop(serving);
    store.close()?;
    Ok([written.as_secs_f64(), copied.as_secs_f64()])
}

/// Returns the seconds until a new follower of armdb has all rows.
fn peer(dir: &Path) -> Outcome<f64> {
    type Tree = FixedTree<Key, 64>;
    // With `enable_fsync`, each put on the leader would wait for the disk.
    let config = |is_synced| FixedConfig::balanced().enable_fsync(is_synced).build();
    let leader = Arc::new(Tree::open(dir.join("leader"), config(false))?);
    for number in 0..KEYS {
        let (key, value) = row(number, 0);
        leader.put(&key, &value)?;
    }
    leader.flush()?;
    let address: SocketAddr = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    let signal = ShutdownSignal::new();
    let server =
        FixedReplicationServer::start(address, leader.fixed_engine_access(), signal.clone())?;
    let follower = Arc::new(Tree::open(dir.join("copy"), config(true))?);
    let start = Instant::now();
    let client = FixedReplicationClient::start(address, follower.clone(), signal.clone())?;
    while (follower.len() as u64) < KEYS {
        if start.elapsed() > PATIENCE {
            return Err("armdb's follower did not come".into());
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    follower.flush()?;
    let copied = start.elapsed();
    signal.shutdown();
    drop((client, server));
    Ok(copied.as_secs_f64())
}

/// Synced puts per second of many threads, without and with a follower.
fn writers(dir: &Path) -> Outcome<[f64; 2]> {
    let (store, table) = leader(&dir.join("leader"))?;
    let rate = || {
        rate_by_threads(WRITERS, SEED, TIME, |_, random| {
            let (key, value) = row(random.below(KEYS), 1);
            Ok(table.put(key, value)?)
        })
    };
    rate()?;
    let alone = rate()?;
    let (serving, follower, _) = follow(&store, &dir.join("copy"))?;
    let followed = rate()?;
    follower.stop();
    drop(serving);
    store.close()?;
    Ok([alone, followed])
}

fn main() -> Outcome<()> {
    let root =
        std::env::args_os().nth(1).map_or_else(|| PathBuf::from("replicate.tmp"), PathBuf::from);
    std::fs::create_dir(&root)?;
    let mut figures: [Vec<f64>; 5] = Default::default();
    let measured = (0..ROUNDS).try_for_each(|round| -> Outcome<()> {
        let dir = |name: &str| -> Outcome<PathBuf> {
            let dir = root.join(format!("{name}-{round}"));
            std::fs::create_dir(&dir)?;
            Ok(dir)
        };
        let [written, copied] = catch_up(&dir("ours")?)?;
        let [alone, followed] = writers(&dir("writers")?)?;
        let round = [written, copied, peer(&dir("armdb")?)?, alone, followed];
        println!("round {round:.2?}");
        figures.iter_mut().zip(round).for_each(|(all, figure)| all.push(figure));
        Ok(())
    });
    std::fs::remove_dir_all(&root)?;
    measured?;
    let [written, copied, theirs, alone, followed] = figures.each_ref().map(|all| median(all));
    println!(
        "{KEYS} rows of 16 and 64 bytes: written in {written:.2} s, copied to a new follower in {copied:.2} s, by armdb in {theirs:.2} s"
    );
    println!(
        "{WRITERS} threads write {:.0} synced rows a second, with a follower {:.0}",
        alone * 1e3,
        followed * 1e3
    );
    let copies = [(OURS, &figures[1][..]), ("armdb-fixedtree", &figures[2][..])];
    results::write(&[results::row(
        "replicate",
        "copy to a new follower",
        "s",
        Better::Lower,
        &copies,
    )])
}
