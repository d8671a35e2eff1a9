//! The groups `replication` and `replicate`: synced puts with a follower, and its first copy.
//!
//! Leader and follower share the process and the disk, and connect over loopback.

use super::Place;
use super::fixed::sync_puts;
use crate::args::Args;
use crate::bars::OURS;
use crate::engine::{Durability::Sync, Engine, Outcome, Setup, Table::Fixed};
use crate::engines::slotcask::{FOLLOWER_TIMEOUT, SlotcaskFixed, TABLE, follow, lead};
use crate::measure::{median, rate_by_threads};
use crate::report::Report;
use crate::workload::{Key, Size, Value, row};
use slotcask::{FixedMap, Follower};
use std::time::Instant;

const COPY: &str = "copy to a new follower";

/// Rates of puts without a follower and of puts that wait for one, and the time until a follower shows a put.
pub fn followed(args: &Args, round: u64, report: &mut Report) -> Outcome<()> {
    let (place, engine) = Place::open::<SlotcaskFixed>(args, "leader", Setup::new(Fixed, Sync))?;
    let rates = |report: &mut Report, name: &str| {
        sync_puts(args, &engine, 1, args.seed, args.warm_up())?;
        for (threads, writers) in [(1, "1 thread"), (64, "64 threads")] {
            let rate = sync_puts(args, &engine, threads, args.seed + round, args.slice / 2)?;
            report.add(&format!("{name}, {writers}"), OURS, rate);
        }
        Outcome::Ok(())
    };
    let start = |replicas| {
        let leader = lead(&engine.store, replicas)?;
        Outcome::Ok((follow(&place.file("copy"), leader.address())?, leader))
    };
    rates(report, "put without a follower")?;
    let pair = start(0)?;
    delays(args, &engine, &pair.0, report)?;
    drop(pair);
    let pair = start(1)?;
    rates(report, "put that waits for a follower")?;
    drop(pair);
    engine.close()
}

/// Puts one row after the other. Measures from the start of each put until it returns, and until a get from the
/// follower has its value.
fn delays(
    args: &Args,
    engine: &SlotcaskFixed,
    follower: &Follower,
    report: &mut Report,
) -> Outcome<()> {
    let store = follower.store().ok_or("the follower has no store")?;
    let copy = FixedMap::<Key, Value>::of(store.open_table(TABLE)?)?;
    let (mut returned, mut shown, begun) = (Vec::new(), Vec::new(), Instant::now());
    while shown.is_empty() || begun.elapsed() < args.slice {
        // No earlier put has this key.
        let (key, value) = row(args.keys + shown.len() as u64, 0);
        let start = Instant::now();
        engine.put(&key, &value)?;
        returned.push(start.elapsed().as_secs_f64() * 1e6);
        while copy.get(&key)? != Some(value) {
            if start.elapsed() > FOLLOWER_TIMEOUT {
                return Err("the follower did not show a put".into());
            }
            std::thread::yield_now();
        }
        shown.push(start.elapsed().as_secs_f64() * 1e6);
    }
    report.add_ours(["put returns", "follower shows a put"], [median(&returned), median(&shown)]);
    Ok(())
}

/// The time to write all rows, and the time until a new follower has them durable.
pub fn copy(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    let (place, engine) = Place::open::<SlotcaskFixed>(args, "leader", Setup::new(Fixed, Sync))?;
    let start = Instant::now();
    for first in (0..args.keys).step_by(1024) {
        let rows = (first..args.keys.min(first + 1024)).map(|number| row(number, 0));
        engine.table.put_many(&Vec::from_iter(rows))?;
    }
    engine.sync()?;
    let (written, leader, start) = (start.elapsed(), lead(&engine.store, 0)?, Instant::now());
    let follower = follow(&place.file("copy"), leader.address())?;
    let times = [written, start.elapsed()].map(|time| time.as_secs_f64());
    report.add_ours(["put_many before the copy", COPY], times);
    let copied = follower.store().ok_or("the follower has no store")?.open_table(TABLE)?.len();
    follower.stop();
    drop(leader);
    engine.close()?;
    if copied == args.keys { Ok(()) } else { Err(format!("the copy has {copied} rows").into()) }
}

/// The same copy by armdb's fixed replication.
#[cfg(feature = "peers")]
pub fn armdb(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    use crate::engines::armdb::ArmdbFixedTree;
    use armdb::fixed_replication::{FixedReplicationClient, FixedReplicationServer};
    use std::sync::Arc;

    let place = Place::new(args, ArmdbFixedTree::NAME)?;
    let open = |name, is_synced| {
        let config = armdb::FixedConfig::balanced().enable_fsync(is_synced).build();
        armdb::FixedTree::<Key, 64>::open(place.file(name), config).map(Arc::new)
    };
    // With `enable_fsync`, each put on the leader would wait for the disk.
    let leader = open("leader", false)?;
    for (key, value) in (0..args.keys).map(|number| row(number, 0)) {
        leader.put(&key, &value)?;
    }
    leader.flush()?;
    let address = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    let signal = armdb::ShutdownSignal::new();
    let server =
        FixedReplicationServer::start(address, leader.fixed_engine_access(), signal.clone())?;
    let (follower, start) = (open("copy", true)?, Instant::now());
    let client = FixedReplicationClient::start(address, follower.clone(), signal.clone())?;
    while (follower.len() as u64) < args.keys {
        if start.elapsed() > FOLLOWER_TIMEOUT {
            return Err("armdb's follower did not catch up".into());
        }
        std::thread::sleep(std::time::Duration::from_millis(5));
    }
    follower.flush()?;
    report.add(COPY, ArmdbFixedTree::NAME, start.elapsed().as_secs_f64());
    signal.shutdown();
    drop((client, server));
    Ok(())
}

/// Synced puts of 64 threads, without and with a follower that they do not wait for.
pub fn writers(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    let (place, engine) = Place::open::<SlotcaskFixed>(args, "leader", Setup::new(Fixed, Sync))?;
    let rate = || {
        rate_by_threads(64, args.seed, args.slice * 4, |_, random| {
            Size::FIXED.put(&engine, random.below(args.keys), 1)
        })
    };
    rate()?;
    report.add("put with a follower", "no follower", rate()?);
    let leader = lead(&engine.store, 0)?;
    let follower = follow(&place.file("copy"), leader.address())?;
    report.add("put with a follower", OURS, rate()?);
    follower.stop();
    drop(leader);
    engine.close()
}
