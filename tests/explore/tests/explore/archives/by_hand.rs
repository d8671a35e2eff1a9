//! Pruning by hand, and the times for which keys are needed.

use super::{DAY, archived, count_up, findings, refusal, take_base, value_at};
use slotcask::EncryptionKeys;
use slotcask::archive::{Error, KeyNeed, PruneOptions, Pruned, Time};
use slotcask_explore::archives::{Node, Operation, Site};
use std::cell::{Cell, RefCell};
use std::time::Duration;

/// An archive with five bases in three lines. Its newest value is 1.
fn aged() -> (Site, Node, Time) {
    let (mut site, mut node, first) = archived(1);
    for round in 0..4 {
        if round % 2 == 1 {
            node = site.open(node.close().unwrap()).unwrap();
        }
        count_up(&site, &mut node, 2);
        take_base(&site, &mut node);
    }
    (site, node, first)
}

fn all() -> PruneOptions {
    PruneOptions::new().keep(Duration::ZERO).grace(Duration::ZERO)
}

/// Prunes, and compares the result with a dry run and with the stored bytes.
fn prune(site: &mut Site, options: PruneOptions) -> Pruned {
    site.pass(100, &mut []);
    let (archive, before) = (site.archive().unwrap(), site.memory.state().objects.clone());
    let size = || -> u64 {
        let state = site.memory.state();
        let objects = state.objects.iter().filter(|it| !it.0.starts_with("retired/"));
        objects.map(|it| it.1.len() as u64).sum()
    };
    let (planned, old_size) = (archive.prune(&options.dry_run(true), &|_| true).unwrap(), size());
    assert!(site.memory.state().objects == before);
    let pruned = archive.prune(&options, &|_| true).unwrap();
    assert_eq!((&pruned, &pruned.spans), (&planned, &archive.list().unwrap().spans));
    assert_eq!(
        (pruned.deleted_bytes, pruned.kept_bytes + pruned.retired_bytes),
        (old_size - size(), size())
    );
    pruned
}

fn assert_whole(site: &mut Site) {
    assert_eq!(value_at(site, None).unwrap(), "1");
    assert_eq!(format!("{:?}", findings(site)), "[]");
}

#[test]
fn retired_times_can_return_for_a_day() {
    let (mut site, mut node, first) = aged();
    assert_eq!(prune(&mut site, all().grace(DAY)).deleted_objects, 0);
    assert!(matches!(refusal(&mut site, Some(first)), Error::OutOfRange { .. }));
    assert_eq!(prune(&mut site, PruneOptions::new().keep(DAY)).retired_bytes, 0);
    assert_eq!(value_at(&mut site, Some(first)).unwrap(), "first");

    let retired = prune(&mut site, all().grace(DAY));
    assert_eq!(retired.deletable_at.unwrap().ms(), site.now().ms() + 86_400_000);
    // The archiver uploads its log, but makes no pass of its own.
    let mut upload_after = |site: &Site, time| {
        site.clock.advance(time);
        node.writer.want_chunk().unwrap();
        (0..10).for_each(|_| _ = node.log.step());
    };
    upload_after(&site, DAY - Duration::from_secs(10));
    assert_eq!(prune(&mut site, PruneOptions::new()).deleted_objects, 0);
    upload_after(&site, Duration::from_secs(20));
    assert_eq!(prune(&mut site, PruneOptions::new()).deleted_bytes, retired.retired_bytes);
    assert_eq!(site.memory.names("base/").iter().filter(|it| it.ends_with("done")).count(), 2);
    assert_whole(&mut site);
}

#[test]
fn a_clock_that_is_ahead_deletes_no_kept_time() {
    let (mut site, _node, first) = aged();
    site.clock.advance(30 * DAY);
    assert_eq!(prune(&mut site, all().keep(7 * DAY)).deleted_objects, 0);
    assert_eq!(value_at(&mut site, Some(first)).unwrap(), "first");
}

#[test]
fn a_clock_that_is_ahead_ends_no_grace_period() {
    let (mut site, ..) = aged();
    let retired = prune(&mut site, all().grace(DAY));
    site.clock.advance(2 * DAY);
    assert_eq!(prune(&mut site, PruneOptions::new()), retired);
    let at_once = PruneOptions::new().grace(Duration::ZERO);
    assert_eq!(prune(&mut site, at_once).deleted_bytes, retired.retired_bytes);
}

#[test]
fn refused_puts_leave_the_archive_whole() {
    let (mut site, ..) = aged();
    site.memory.state().denies = Some(Operation::Put);
    let archive = site.archive().unwrap();
    let failure = |options| archive.prune(&options, &|_| true).unwrap_err().to_string();
    let (gentle, forced) = (failure(all().grace(DAY)), failure(all()));
    assert_whole(&mut site);
    assert!(gentle.contains("--now") && !gentle.contains("were deleted"), "{gentle}");
    assert!(forced.contains("were deleted"), "{forced}");
}

#[test]
fn one_failed_request_ends_no_run() {
    for operation in [Operation::Delete, Operation::Put] {
        let (mut site, ..) = aged();
        let is_put = operation == Operation::Put;
        site.memory.state().silence = Some((operation, Box::new(|| ())));
        prune(&mut site, if is_put { all().grace(DAY) } else { all() });
        assert!(site.memory.state().silence.is_none());
    }
}

/// The archiver keeps a day, so its passes withdraw the mark.
#[test]
fn an_archiver_may_run_at_any_step() {
    for (step, is_killed) in (1..).flat_map(|step| [(step, false), (step, true)]) {
        let (mut site, node, _) = aged();
        let (archive, node, steps) = (site.archive().unwrap(), RefCell::new(node), Cell::new(0));
        let pruned = archive.prune(&all(), &|_| {
            steps.set(steps.get() + 1);
            if steps.get() == step {
                site.pass(2500, &mut [&mut node.borrow_mut()]);
            }
            !is_killed || steps.get() < step
        });
        if steps.get() < step {
            return assert!(step > 5);
        }
        assert_eq!(pruned.map(|it| it.retired_bytes).ok(), (!is_killed).then_some(0));
        let mut node = node.into_inner();
        site.pass(2500, &mut [&mut node]);
        assert_whole(&mut site);
        assert!(node.status().error.is_none() && node.status().gaps == 0);
    }
}

#[test]
fn failed_and_late_requests_lose_nothing() {
    for seed in 0..12 {
        let (mut site, ..) = aged();
        site.memory.state().random.0 = seed;
        site.memory.state().faults = 25;
        drop(site.archive().unwrap().prune(&all(), &|_| true));
        assert!(site.memory.state().faulty > 0);
        site.memory.state().faults = 0;
        assert_eq!(value_at(&mut site, None).unwrap(), "1");
        site.archive().unwrap().prune(&all(), &|_| true).unwrap();
        assert_whole(&mut site);
    }
}

#[test]
fn a_full_archive_gets_room() {
    let (mut site, ..) = aged();
    let size = site.memory.state().size();
    site.memory.state().capacity = Some(size);
    assert!(prune(&mut site, all()).deleted_bytes > 0);
    assert_whole(&mut site);
}

#[test]
fn the_last_complete_base_stays() {
    let (mut site, ..) = aged();
    for done in site.memory.names("base/").iter().rev().filter(|it| it.ends_with("done")).take(2) {
        site.memory.state().objects.remove(&done.replace("done", "00000000")).unwrap();
    }
    assert!(prune(&mut site, all()).deleted_bytes > 0);
    assert_eq!(value_at(&mut site, None).unwrap(), "1");
}

#[test]
fn a_restore_fails_without_a_key_exactly_in_its_spans() {
    let keys = [1, 2, 3].map(|byte| EncryptionKeys::new([byte; 32]));
    let (mut site, mut times) = (Site::new(1, 1), Vec::new());
    (site.settings.base_every, site.settings.keep) = (DAY, DAY);
    let (mut disk, mut file) = (site.disk(), EncryptionKeys::new([0; 32]));
    for key in &keys {
        file = key.or(&file);
        site.keys = Some(file.clone());
        let mut node = site.open(disk).unwrap();
        times.extend(count_up(&site, &mut node, 2));
        take_base(&site, &mut node);
        times.extend(count_up(&site, &mut node, 2));
        disk = node.close().unwrap();
    }
    // The report needs no part of a base.
    let parts = site.memory.names("base/").into_iter().filter(|it| !it.ends_with("done"));
    site.memory.state().unreadable = parts.collect();
    let uses = site.archive().unwrap().keys().unwrap();
    site.memory.state().unreadable.clear();
    let needs = Vec::from_iter(uses.iter().map(|it| it.need));
    assert_eq!(needs, [KeyNeed::Current, KeyNeed::Needed, KeyNeed::Needed, KeyNeed::Unused]);
    for (used, other) in [(&uses[1], &keys[0]), (&uses[2], &keys[1])] {
        site.keys = Some(keys[2].or(other));
        for time in &times {
            let is_needed = used.spans.iter().any(|it| (it.from..=it.to).contains(time));
            assert_eq!(site.restore(Some(*time)).is_err(), is_needed, "{time} {used:?}");
        }
        let missing = site.archive().unwrap().keys().unwrap().remove(2);
        assert_eq!((missing.number, &missing.lines), (None, &used.lines));
    }
    // The mark gets the key of the archiver, whatever the order of the pruner's keys.
    site.keys = Some(EncryptionKeys::new([9; 32]).or(&file));
    prune(&mut site, all().grace(DAY));
    site.keys = Some(file.or(&keys[2]));
    let uses = site.archive().unwrap().keys().unwrap();
    assert_eq!((uses[2].need, uses[4].need), (KeyNeed::Retired, KeyNeed::Current));
}

/// Cuts the parts of the bases in `newest`, which counts from the newest one, to `len` bytes.
fn cut_bases(site: &Site, newest: std::ops::Range<usize>, len: usize) {
    let names = site.memory.names("base/");
    let bases = Vec::from_iter(names.iter().rev().filter_map(|it| it.strip_suffix("done")));
    for base in &bases[newest] {
        for part in names.iter().filter(|it| it.starts_with(base) && !it.ends_with("done")) {
            site.memory.state().objects.get_mut(part).unwrap().truncate(len);
        }
    }
}

#[test]
fn an_older_base_replaces_one_with_an_empty_part() {
    let (mut site, ..) = aged();
    cut_bases(&site, 0..2, 0);
    assert_eq!(value_at(&mut site, None).unwrap(), "1");
}

#[test]
fn the_reported_times_outlast_damaged_bases() {
    for (bases, len) in [(0..2, 61), (1..2, 61), (0..2, 0)] {
        let (mut site, ..) = aged();
        cut_bases(&site, bases, len);
        let pruned = prune(&mut site, all());
        assert!(pruned.deleted_bytes > 0);
        assert_eq!(value_at(&mut site, None).unwrap(), "1");
        value_at(&mut site, Some(pruned.spans[0].from)).unwrap();
    }
}

#[test]
fn a_damaged_newest_state_is_not_pruned() {
    let (mut site, mut node, first) = aged();
    count_up(&site, &mut node, 2);
    let last = site.memory.names("log/").pop().unwrap();
    site.memory.state().objects.get_mut(&last).unwrap().pop();
    assert!(site.archive().unwrap().prune(&all(), &|_| true).unwrap_err().is_loss());
    assert_eq!(value_at(&mut site, Some(first)).unwrap(), "first");
}

#[test]
fn an_archiver_keeps_the_base_before_those_with_empty_parts() {
    let (mut site, node, _) = aged();
    cut_bases(&site, 0..2, 0);
    site.settings.keep = Duration::from_secs(1);
    // Under a clock that stands, the first new base would end before the time at which it was wanted.
    site.tick = Duration::from_micros(300);
    let mut node = site.open(node.close().unwrap()).unwrap();
    site.pass(10_000, &mut [&mut node]);
    // The last whole base, the two damaged ones, and a new one.
    assert_eq!(site.memory.names("base/").iter().filter(|it| it.ends_with("done")).count(), 4);
    assert_eq!((value_at(&mut site, None).unwrap().as_str(), node.status().gaps), ("1", 0));
}

#[test]
fn objects_that_the_time_to_keep_protects_are_not_reported_as_retired() {
    let (mut site, ..) = aged();
    // This leaves log before the oldest base.
    let oldest = site.memory.names("base/").into_iter().find(|it| it.ends_with("done")).unwrap();
    site.memory.state().objects.remove(&oldest);
    prune(&mut site, all().grace(DAY));
    for grace in [DAY, Duration::ZERO] {
        assert_eq!(prune(&mut site, all().keep(7 * DAY).grace(grace)).deletable_at, None);
    }
}
