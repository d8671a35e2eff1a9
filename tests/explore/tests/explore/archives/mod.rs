//! Failures that users of other archivers have met, each in a simulation of its own.

mod by_hand;
mod losses;
mod mishaps;
mod outages;
mod retention;
mod successors;
mod waves;
mod writers;

use slotcask::archive::Time;
use slotcask_explore::archives::steps::{
    DAY, archived, count_up, findings, put, refusal, refused, take_over, value_at,
};
use slotcask_explore::archives::{self, Node, Site};

/// A site with one shard and the usual settings, and its new store.
fn created() -> (Site, Node) {
    let mut site = Site::new(1, 1);
    let node = site.create().unwrap();
    (site, node)
}

/// Writes a value to the key `k`, and archives it. Returns its time.
#[track_caller]
fn upload(site: &Site, node: &mut Node, value: &str) -> Time {
    put(node, "k", value);
    site.flush(node).unwrap()
}

/// Asks for a base, and lets a second pass.
fn take_base(site: &Site, node: &mut Node) {
    node.writer.want_base();
    site.pass(1000, &mut [node]);
}

/// Writes `count` values of 1 KiB over a few keys, so that the log grows and the live rows do not.
fn churn(node: &Node, count: usize) {
    (0..count).for_each(|number| put(node, &format!("churn{}", number % 4), &"x".repeat(1024)));
    node.store.rotate().and_then(|()| node.store.checkpoint()).unwrap();
}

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

#[test]
fn directed_cases_pass() {
    assert_eq!(archives::directed::run(), (8, None));
}
