//! Interrupts changes of the catalogue over two shards at every call. A table must exist on both shards or on neither.

use slotcask::{LargeOptions, Options, Store, TableKind, TableOptions};
use slotcask_io::sim::{CrashPlan, env_of};
use slotcask_io::{SimDisk, SimOptions};
use std::panic::{AssertUnwindSafe, catch_unwind};

const ROOT: &str = "/s";
/// Rows of the loaded table. They fill several files on each shard.
const LOADED: u8 = 40;

fn options() -> Options {
    Options::new()
        .shards(2)
        // With waves, no crash leaves a change on only some shards.
        .independent_shards(true)
        .segment_size(32 << 10)
        .log_size(384 << 10)
        .background(false)
        .huge_pages(false)
}

fn live(disk: &SimDisk) -> slotcask::Result<()> {
    let store = options().open_in(env_of(1, disk), ROOT)?;
    for name in ["one", "two"] {
        let table = store.create_table(name, TableOptions::fixed(8, 8))?;
        for key in 0..4_u64 {
            table.put(key.to_le_bytes(), [1; 8])?;
        }
    }
    store.clear_table("one")?;
    store.drop_table("two")?;
    store.create_cask("three", &slotcask::CaskOptions::new())?;
    store.close()
}

fn live_large(disk: &SimDisk) -> slotcask::Result<()> {
    let store = options().open_in(env_of(1, disk), ROOT)?;
    for name in ["one", "two"] {
        let table = store.large(name)?;
        (0..4_u64).try_for_each(|key| table.put(key.to_le_bytes(), [1; 8]))?;
    }
    store.checkpoint()?;
    store.clear_table("one")?;
    store.drop_table("two")?;
    let mut loader = store.loader("loaded", &LargeOptions::new())?;
    (0..LOADED).try_for_each(|key| loader.push([key], [key; 200]))?;
    loader.finish()?;
    store.rename_table("loaded", "loaded and renamed")?;
    store.close()
}

/// Returns the number of openings and the first violation.
#[must_use]
pub fn run(large: bool) -> (u64, Option<String>) {
    let live = if large { live_large } else { live };
    let whole = SimDisk::new(SimOptions::default());
    if let Err(error) = live(&whole) {
        return (0, Some(format!("the life without faults failed: {error}")));
    }
    let mut opened = 0;
    for stop in 0..whole.io_count() {
        let disk = SimDisk::new(SimOptions::default());
        disk.stop_after(stop);
        let _ = live(&disk);
        for mut plan in [CrashPlan::keep_all(), CrashPlan::keep_none(), CrashPlan::random(stop)] {
            opened += 1;
            let judged = catch_unwind(AssertUnwindSafe(|| judge(&disk.crash(&mut plan))));
            if let Err(what) = judged.unwrap_or_else(|_| Err("a panic".to_owned())) {
                return (
                    opened,
                    Some(format!("two shards, cut at event {stop}, {plan:?}: {what}")),
                );
            }
        }
    }
    (opened, None)
}

/// Every table must accept keys of both shards.
fn judge(disk: &SimDisk) -> Result<(), String> {
    let text = |error: slotcask::Error| error.to_string();
    let store = options().open_in(env_of(2, disk), ROOT).map_err(text)?;
    for info in store.tables().map_err(text)? {
        if info.name.starts_with("loaded") && !is_whole(&store, &info.name).map_err(text)? {
            return Err(format!("table {} differs from the rows that were loaded", info.name));
        }
        for key in 100..116_u64 {
            let key = key.to_le_bytes();
            let found = if info.kind == TableKind::Cask {
                let table = store.open_cask(&info.name).map_err(text)?;
                table.put(key, [2; 8]).and_then(|()| table.get(key))
            } else if info.kind == TableKind::Large {
                let table = store.open_large(&info.name).map_err(text)?;
                table.put(key, [2; 8]).and_then(|()| table.get(key))
            } else {
                let table = store.open_table(&info.name).map_err(text)?;
                table.put(key, [2; 8]).and_then(|()| table.get(key))
            };
            let found = found.map_err(|error| format!("table {}: {error}", info.name))?;
            if found.as_deref() != Some(&[2; 8][..]) {
                return Err(format!("table {} does not give back what was put", info.name));
            }
        }
    }
    Ok(())
}

fn is_whole(store: &Store, name: &str) -> slotcask::Result<bool> {
    let rows = store.open_large(name)?.scan()?.collect::<slotcask::Result<Vec<_>>>()?;
    Ok(rows.into_iter().eq((0..LOADED).map(|key| (vec![key], vec![key; 200]))))
}
