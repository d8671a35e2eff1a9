//! The latency of synced puts while another thread loads the same shard at full speed.

use super::Place;
use crate::args::Args;
use crate::engine::{Durability::Sync, Engine, Outcome, Setup, Table::Cask};
use crate::engines::slotcask::{SlotcaskCask, buffered};
use crate::measure::beside;
use crate::report::Report;
use crate::values::with_value;
use crate::workload::{Size, key};
use hdrhistogram::Histogram;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

/// Number of time slices that the synced puts take.
const SLICES: u32 = 4;

/// One thread makes synced puts, one after the other. The other has been loading values of 1 KiB for a while.
pub fn synced_puts(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    let setup = Setup { shards: Some(1), ..Setup::new(Cask, Sync) };
    let (_place, engine) = Place::open::<SlotcaskCask>(args, "slotcask-beside-load", setup)?;
    let load = |number| {
        with_value(number, 0, Size::MEDIUM.len, |value| {
            engine.table.put_with(key(number), value, &buffered())
        })
    };
    let mut times = Histogram::<u64>::new(3)?;
    beside(
        |stop| Ok((0..).take_while(|_| !stop.load(Relaxed)).try_for_each(load)?),
        || {
            std::thread::sleep(args.warm_up());
            let start = Instant::now();
            while times.is_empty() || start.elapsed() < args.slice * SLICES {
                let put = Instant::now();
                Size::SMALL.put(&engine, 1 << 40, 0)?;
                times.record(put.elapsed().as_micros() as u64)?;
            }
            Ok(())
        },
    )?;
    let micros = [0.5, 0.999].map(|share| times.value_at_quantile(share) as f64);
    report.add_ours(["sync put beside a load, p50", "sync put beside a load, p99.9"], micros);
    engine.close()
}
