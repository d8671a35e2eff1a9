//! Synced puts with a follower. Leader and follower share the process and the disk, and connect over loopback.

use super::Place;
use super::fixed::sync_puts;
use crate::args::Args;
use crate::bars::OURS;
use crate::engine::{Durability::Sync, Engine, Outcome, Setup, Table::Fixed};
use crate::engines::slotcask::{SlotcaskFixed, TABLE};
use crate::measure::median;
use crate::report::Report;
use crate::workload::{Key, Value, row};
use slotcask::{FixedMap, Follower, FollowerOptions, Leader, LeaderOptions};
use std::time::{Duration, Instant};

/// Longest wait for the follower.
const PATIENCE: Duration = Duration::from_secs(60);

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
    let options = LeaderOptions::new(([127, 0, 0, 1], 0).into());
    let follow = |options| {
        let leader = Leader::start(&engine.store, options)?;
        let address = leader.address().to_string();
        let follower = Follower::start(place.file("copy"), address, FollowerOptions::new())?;
        if !follower.wait_until_current(PATIENCE) {
            return Err("the follower did not catch up".into());
        }
        Outcome::Ok((follower, leader))
    };
    rates(report, "put without a follower")?;
    let pair = follow(options.clone())?;
    delays(args, &engine, &pair.0, report)?;
    drop(pair);
    let pair = follow(options.sync_replicas(1, PATIENCE))?;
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
            if start.elapsed() > PATIENCE {
                return Err("the follower did not show a put".into());
            }
            std::thread::yield_now();
        }
        shown.push(start.elapsed().as_secs_f64() * 1e6);
    }
    report.add_ours(["put returns", "follower shows a put"], [median(&returned), median(&shown)]);
    Ok(())
}
