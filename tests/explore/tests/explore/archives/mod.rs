//! Failures that users of other archivers have met, each in a simulation of its own, and the planted bugs of archives.

mod losses;
mod outages;
mod writers;

use slotcask::archive::{Error, Time};
use slotcask_explore::archives::{self, Node, Site, Verdict};

/// Writes a value, and makes it durable.
fn put(node: &Node, key: &str, value: &str) {
    node.store.cask("t").unwrap().put(key, value).unwrap();
    node.store.sync().unwrap();
}

/// Writes `count` values of 1 KiB over a few keys, so that the log grows and the live rows do not.
fn churn(node: &Node, count: usize) {
    (0..count).for_each(|number| put(node, &format!("churn{}", number % 4), &"x".repeat(1024)));
    node.store.rotate().and_then(|()| node.store.checkpoint()).unwrap();
}

/// The value of the key `k` in a restore to this time.
fn value_at(site: &mut Site, at: Option<Time>) -> Verdict<String> {
    let value = site.restore(at)?.store.open_cask("t")?.get("k")?;
    Ok(String::from_utf8(value.unwrap_or_default())?)
}

/// The error of a restore that must be refused.
fn refusal(site: &mut Site, at: Option<Time>) -> Error {
    let error = site.restore(at).err().expect("the restore is refused");
    *error.downcast().unwrap()
}

/// A site whose store has archived `k = first`, and the time of that state. It takes no further bases by itself.
fn archived(shards: u32) -> (Site, Node, Time) {
    let mut site = Site::new(1, shards);
    (site.settings.base_every, site.settings.keep) = (DAY, DAY);
    site.settings.base_after = u64::MAX;
    let mut node = site.create().unwrap();
    put(&node, "k", "first");
    let first = site.flush(&mut node).unwrap();
    (site, node, first)
}

const DAY: std::time::Duration = std::time::Duration::from_secs(86_400);

#[test]
fn restores_equal_the_model() {
    let (counts, violation) = archives::run(4, 1, false);
    assert_eq!(violation, None);
    let archives::Counts { restores, kills, promotions, faults, deleted, .. } = counts;
    assert!(
        [restores, kills, promotions, faults, deleted].iter().all(|count| *count > 0),
        "{counts:?}"
    );
}

/// In the log of a base, one shard can be many changes of the catalogue ahead of another.
#[test]
fn a_shard_that_lags_in_a_base_brings_no_dropped_table_back() {
    let (mut site, mut node, _) = archived(2);
    let store = node.store.clone();
    let fill = |name: &str, shard: u32, count: usize| {
        let keys = (0_u32..).map(u32::to_le_bytes).filter(|key| store.shard_of(key) == shard);
        let table = store.cask(name).unwrap();
        keys.take(count).for_each(|key| table.put(key, [7; 1000]).unwrap());
        store.sync().unwrap();
    };
    // The first step reads nearly all live records, so the log of the base has the later writes.
    fill("t", 0, 40);
    node.writer.want_base();
    site.pass(100, &mut []);
    node.bases.step();
    // The shards take turns after each MiB.
    fill("t", 1, 3300);
    fill("x", 1, 1200);
    store.drop_table("x").unwrap();
    fill("x", 0, 3500);
    let written = site.now();
    site.pass(5000, &mut [&mut node]);
    assert!(node.status().base > Some(written));
    assert_eq!(site.restore(None).unwrap().store.open_cask("x").unwrap().len(), 3500);
}

#[cfg(slotcask_mutants)]
#[test]
fn planted_bugs_of_archives_are_caught() {
    use slotcask_format::mutants::{ARCHIVE, pick};
    let simulation = || assert_eq!(archives::run(200, 1, false).1, None);
    for (name, _) in ARCHIVE.iter().filter(|(name, _)| *name != "archive_uncommitted_entry") {
        let test: fn() = match *name {
            "restore_without_barriers" => a_shard_that_lags_in_a_base_brings_no_dropped_table_back,
            "hole_is_the_end" => losses::hole_is_refused,
            "archive_in_plain" => losses::an_encrypted_store_has_an_encrypted_archive,
            "claim_without_listing" => writers::one_of_two_rivals_wins,
            "epoch_repeats" => writers::epochs_never_repeat,
            _ => simulation,
        };
        pick(Some(name));
        let is_caught = std::panic::catch_unwind(test).is_err();
        pick(None);
        assert!(is_caught, "{name}");
    }
}
