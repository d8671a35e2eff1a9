//! Single buffered puts into an empty store, and a sync of all its files. All engines get the same rows.

use super::Place;
use crate::args::Args;
use crate::bars::RAW;
use crate::engine::{Durability::Buffered, Engine, Outcome, Setup};
use crate::raw::log::RawLog;
use crate::report::Report;
use crate::workload::Size;

/// The cask rows of the group `loads` have this part of the keys of the group `cask-data`.
const CASK_PART: u64 = 4;
/// This many of the first rows are read back.
const CHECKED: u64 = 100;

fn load<E: Engine>(args: &Args, report: &mut Report, size: Size, keys: u64) -> Outcome<()> {
    let (place, engine) = Place::open::<E>(args, E::NAME, Setup::new(size.table(), Buffered))?;
    place.writes(&engine, report, &format!("new rows, {}", size.name), || {
        size.load(&engine, keys)
    })?;
    (0..keys.min(CHECKED)).try_for_each(|number| size.get::<E>(&engine.reader()?, number))?;
    engine.close()
}

/// Fixed rows.
pub fn fixed<E: Engine>(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    load::<E>(args, report, Size::FIXED, args.keys.div_ceil(2))
}

/// Values of 100 bytes and of 16 KiB.
pub fn cask<E: Engine>(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    [Size::SMALL, Size::LARGE]
        .into_iter()
        .try_for_each(|size| load::<E>(args, report, size, size.keys(args.keys) / CASK_PART))
}

/// Nanoseconds per row in which the raw log takes the bytes of `keys` rows.
fn raw(args: &Args, size: Size, keys: u64) -> Outcome<f64> {
    let place = Place::new(args, RAW)?;
    Ok(RawLog::create(&place.file("raw"))?.load(size.live_bytes(keys))? * size.live_bytes(1) as f64)
}

/// The raw log beside the group `loads`.
pub fn raw_large(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    let keys = Size::LARGE.keys(args.keys) / CASK_PART;
    report.add("new rows, 16 KiB", RAW, raw(args, Size::LARGE, keys)?);
    Ok(())
}

/// The raw log beside the group `cask-data`.
pub fn raw_cask(args: &Args, _: u64, report: &mut Report) -> Outcome<()> {
    for size in [Size::MEDIUM, Size::LARGE] {
        report.add(
            &format!("cask load {}", size.name),
            RAW,
            raw(args, size, size.keys(args.keys))?,
        );
    }
    Ok(())
}
