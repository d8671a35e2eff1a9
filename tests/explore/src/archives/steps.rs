//! Steps that the directed cases and the tests of archives share. Each panics if it fails.

use super::{Node, Site, Verdict};
use slotcask::archive::{Error, NodeId, Phase, Time};
use std::time::Duration;

/// A period that is longer than the directed cases.
pub const DAY: Duration = Duration::from_secs(86_400);

/// Writes a value, and makes it durable.
pub fn put(node: &Node, key: &str, value: &str) {
    node.store.cask("t").unwrap().put(key, value).unwrap();
    node.store.sync().unwrap();
}

/// The value of the key `k` in a restore to this time.
pub fn value_at(site: &mut Site, at: Option<Time>) -> Verdict<String> {
    let value = site.restore(at)?.store.open_cask("t")?.get("k")?;
    Ok(String::from_utf8(value.unwrap_or_default())?)
}

/// The error of a restore that must be refused.
pub fn refusal(site: &mut Site, at: Option<Time>) -> Error {
    let error = site.restore(at).err().expect("the restore is refused");
    *error.downcast().unwrap()
}

/// A site whose store has archived `k = first`, and the time of that state. It takes no further bases by itself.
pub fn archived(shards: u32) -> (Site, Node, Time) {
    let mut site = Site::new(1, shards);
    (site.settings.base_every, site.settings.keep) = (DAY, DAY);
    site.settings.base_after = u64::MAX;
    let mut node = site.create().unwrap();
    put(&node, "k", "first");
    let first = site.flush(&mut node).unwrap();
    (site, node, first)
}

/// Archives `k = 0` to `k = count - 1`, each in a chunk of its own. Returns their times.
pub fn count_up(site: &Site, node: &mut Node, count: usize) -> Vec<Time> {
    let archive = |number: usize| {
        put(node, "k", &number.to_string());
        site.flush(node).unwrap()
    };
    (0..count).map(archive).collect()
}

/// Verifies the archive, and returns its faults.
pub fn findings(site: &mut Site) -> Vec<Error> {
    site.archive().unwrap().verify(&mut |_| true).unwrap().findings
}

/// Runs the archiver of a store that the archive must refuse. Returns the id that a take-over needs.
pub fn refused(site: &Site, node: &mut Node, words: &str) -> NodeId {
    site.pass(10_000, &mut [node]);
    let status = node.status();
    assert_eq!(status.phase, Phase::Refused);
    match status.error {
        Some(Error::Taken { reason, node, .. }) if reason.contains(words) => node,
        other => panic!("{other:?}"),
    }
}

/// Gives the archive to a store that it has refused.
pub fn take_over(site: &mut Site, node: &mut Node) {
    let id = refused(site, node, "");
    site.archive().unwrap().take_over(id).unwrap();
    site.flush(node).unwrap();
}

/// Flips a bit in the first part of each base in `newest`, which counts from the newest one.
pub fn rot_bases(site: &Site, newest: std::ops::Range<usize>) {
    let names = site.memory.names("base/");
    let bases = Vec::from_iter(names.iter().rev().filter_map(|it| it.strip_suffix("done")));
    for base in &bases[newest] {
        site.memory.state().objects.get_mut(&format!("{base}00000000")).unwrap()[30] ^= 1;
    }
}
