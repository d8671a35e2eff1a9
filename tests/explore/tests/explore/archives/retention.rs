//! An archiver reads the bases that it keeps before it gives up older ones, and at no other time.

use super::{DAY, archived, count_up, put, value_at};
use slotcask::archive::{Error, RestoreOptions};
use slotcask_explore::archives::steps::rot_bases;
use slotcask_explore::archives::{Node, Operation, Site};
use std::time::Duration;

/// An archive with four bases, and a new archiver that keeps a second. Its newest value is 1.
fn outdated() -> (Site, Node) {
    let (mut site, mut node, _) = archived(1);
    for _ in 0..3 {
        node.writer.want_base();
        site.pass(1000, &mut [&mut node]);
        count_up(&site, &mut node, 2);
    }
    (site.settings.keep, site.settings.grace) = (Duration::from_secs(1), DAY);
    // Under a clock that stands, the first new base would end before the time at which it was wanted.
    site.tick = Duration::from_micros(300);
    let node = site.open(node.close().unwrap()).unwrap();
    (site, node)
}

fn bases(site: &Site) -> usize {
    site.memory.names("base/").iter().filter(|it| it.ends_with("done")).count()
}

/// Lets time pass, in which a get of a part would fail. Returns whether the archiver has tried one.
fn reads_parts(site: &Site, node: &mut Node) -> bool {
    let (mut parts, failures) = (site.memory.names("base/"), node.status().failures);
    parts.retain(|name| !name.ends_with("done"));
    site.memory.state().unreadable = parts;
    site.pass(10_000, &mut [node]);
    site.memory.state().unreadable.clear();
    node.status().failures > failures && !node.status().error.is_some_and(|it| it.is_loss())
}

#[test]
fn damage_is_reported_and_gets_one_new_base() {
    for rotten in [0..1, 1..2, 0..2] {
        let (mut site, mut node) = outdated();
        rot_bases(&site, rotten);
        site.pass(1000, &mut [&mut node]);
        assert!(matches!(node.status().error, Some(Error::Damaged { .. })));
        site.pass(10_000, &mut [&mut node]);
        assert_eq!((bases(&site), node.status().gaps), (5, 0));
        let oldest = site.archive().unwrap().list().unwrap().spans[0].from;
        value_at(&mut site, Some(oldest)).unwrap();
        assert_eq!(value_at(&mut site, None).unwrap(), "1");
        assert!(!reads_parts(&site, &mut node), "each pass reads the damage again");
    }
}

#[test]
fn a_damaged_chunk_of_the_newest_state_gets_a_new_base() {
    let (mut site, mut node) = outdated();
    let chunk = site.memory.names("log/").into_iter().nth_back(1).unwrap();
    site.memory.state().objects.get_mut(&chunk).unwrap()[30] ^= 1;
    site.pass(1000, &mut [&mut node]);
    assert!(node.status().error.is_some_and(|it| it.to_string().contains(&chunk)));
    assert_eq!((value_at(&mut site, None).unwrap().as_str(), node.status().gaps), ("1", 1));
}

#[test]
fn only_a_pass_that_gives_up_a_base_reads() {
    let (mut site, mut node) = outdated();
    assert!(reads_parts(&site, &mut node) && site.memory.names("retired/").is_empty());
    site.pass(3000, &mut [&mut node]);
    assert_eq!(site.memory.names("retired/").len(), 1);
    assert!(!reads_parts(&site, &mut node));
    node = site.open(node.close().unwrap()).unwrap();
    assert!(!reads_parts(&site, &mut node));
}

#[test]
fn a_wanted_base_interrupts_the_reading() {
    let (site, mut node) = outdated();
    site.pass(100, &mut []);
    node.log.step();
    let writer = node.writer.clone();
    site.memory.state().delay = Some(Box::new(move || _ = writer.want_base()));
    node.bases.step();
    assert!(site.memory.names("retired/").is_empty() && node.status().error.is_none());
    site.pass(1000, &mut [&mut node]);
    assert_eq!((bases(&site), site.memory.names("retired/").len()), (5, 1));
}

#[test]
fn an_archive_that_appears_beside_a_new_one_is_not_deleted() {
    let (mut site, old, _) = archived(1);
    let (line, hidden) = (old.status().line, std::mem::take(&mut site.memory.state().objects));
    site.settings = slotcask_explore::archives::settings();
    let mut empty = site.create().unwrap();
    site.flush(&mut empty).unwrap();
    // The second line outranks that of the hidden archive.
    empty = site.open(empty.close().unwrap()).unwrap();
    site.flush(&mut empty).unwrap();
    site.memory.state().objects.extend(hidden);
    for _ in 0..40 {
        put(&empty, "k", "other");
        site.pass(1000, &mut [&mut empty]);
    }
    let disk = site.disk();
    site.restore_to(&disk, RestoreOptions::new().line(line.unwrap())).unwrap();
    assert!(empty.status().error.is_some_and(|it| it.to_string().contains("two stores")));
}

#[test]
fn a_full_archive_reads_again_before_it_deletes_without_a_mark() {
    let (mut site, node) = outdated();
    let size = site.memory.state().size();
    (site.memory.state().denies, site.settings.grace) =
        (Some(Operation::Put), Duration::from_secs(5));
    let mut node = site.open(node.close().unwrap()).unwrap();
    site.pass(2000, &mut [&mut node]);
    assert!(site.memory.state().size() < size, "retention has not begun to make room");
    rot_bases(&site, 0..2);
    site.pass(10_000, &mut [&mut node]);
    assert_eq!(value_at(&mut site, None).unwrap(), "1");
}
