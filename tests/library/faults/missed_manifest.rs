//! A listing is not atomic. If the writer replaces the manifest meanwhile, it may show neither the old nor the new one.
//! It may also be older than the segments that the manifest lists.

use crate::common::{ROOT, assert_says, b, table, tiny};
use slotcask::Store;
use slotcask_io::sim::env_of;
use slotcask_io::{Env, SimDisk, SimOptions};
use slotcask_testing::disk::{Call, hook_disk};
use std::sync::atomic::{AtomicU64, Ordering};

/// Omits files with this `prefix` from shard listings, except from one listing in `every`.
fn missing(env: Env, prefix: &'static str, every: u64) -> Env {
    let listings = AtomicU64::new(1);
    hook_disk(env, move |call, dir| {
        if let Call::Listed(entries) = call
            && dir.ends_with("shard-000")
            && !listings.fetch_add(1, Ordering::Relaxed).is_multiple_of(every)
        {
            entries.retain(|entry| !entry.name.starts_with(prefix));
        }
        Ok(())
    })
}

/// Writes one row, and opens a reader while the writer is still open.
fn reader_that_sees_one_listing_of(every: u64, prefix: &'static str) -> slotcask::Result<Store> {
    let disk = SimDisk::new(SimOptions::default());
    let writer = tiny(1).open_in(env_of(1, &disk), ROOT)?;
    table(&writer, "t").put(b(1), b(2))?;
    writer.checkpoint()?;
    tiny(1).read_only(true).open_in(missing(env_of(2, &disk), prefix, every), ROOT)
}

#[test]
fn a_reader_takes_no_missed_file_for_damage() {
    for (every, prefix) in [(2, "manifest-0"), (5, "manifest-0"), (u64::MAX, "log-")] {
        let reader = reader_that_sees_one_listing_of(every, prefix).unwrap();
        assert_eq!(reader.open_table("t").unwrap().get(b(1)).unwrap().unwrap(), b(2));
    }
}

#[test]
fn a_manifest_that_stays_missing_is_damage() {
    let error = reader_that_sees_one_listing_of(u64::MAX, "manifest-0").unwrap_err();
    assert_says(&error, &["the manifest is missing"]);
}
