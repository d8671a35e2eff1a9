//! Wrong clocks, clones, and buckets that are full or deny requests.

use super::{
    archived, count_up, created, findings, put, refusal, refused, take_base, take_over, upload,
    value_at,
};
use slotcask::archive::parts::writer::Settings;
use slotcask::archive::{Phase, RestoreOptions, Time};
use slotcask_explore::archives::mishaps::{MISHAPS, run};
use slotcask_explore::archives::{Node, Operation, Site};
use std::time::Duration;

const YEAR_MS: i64 = 365 * 86_400_000;

fn move_clock(site: &Site, by_ms: i64) {
    site.clock.set_wall_ms(site.now().ms().saturating_add_signed(by_ms));
}

/// Restarts the store with a clock that was moved.
fn restart(site: &mut Site, node: Node, by_ms: i64) -> Node {
    let disk = node.close().unwrap();
    move_clock(site, by_ms);
    site.open(disk).unwrap()
}

/// Writes 16 KB that do not compress.
fn noise(site: &mut Site, node: &Node) {
    for key in 0..10 {
        let value = String::from_iter((0..100).map(|_| format!("{:x}", site.random.word())));
        put(node, &key.to_string(), &value);
    }
}

#[test]
fn the_archive_recovers_from_each_mishap() {
    let first_violation = |mishap| (1..=3).find_map(|seed| run(seed, &[mishap]).err());
    let violations = Vec::from_iter(MISHAPS.into_iter().filter_map(first_violation));
    assert!(violations.is_empty(), "{violations:#?}");
}

#[test]
fn a_time_that_two_clocks_have_shown_needs_its_line() {
    let (mut site, mut node, first) = archived(1);
    site.pass(20_000, &mut [&mut node]);
    count_up(&site, &mut node, 1);
    site.pass(20_000, &mut [&mut node]);
    count_up(&site, &mut node, 1);
    let right = node.status().line.unwrap();
    node = restart(&mut site, node, -10_000);
    let twice = upload(&site, &mut node, "behind");
    let text = refusal(&mut site, Some(twice)).to_string();
    assert!(text.contains("clock") && text.contains(&right.to_string()), "{text}");
    let (disk, archive) = (site.disk(), site.archive().unwrap());
    site.restore_to(&disk, RestoreOptions::new().at(twice).line(right)).unwrap();
    let table = site.open(disk).unwrap().store.open_cask("t").unwrap();
    assert_eq!(table.get("k").unwrap().unwrap(), b"0");
    assert!(archive.list().unwrap().spans.iter().all(|it| !(it.from..=it.to).contains(&twice)));
    let mut count = 0;
    let read = archive.changes((first, None), None, &mut |_| {
        count += 1;
        true
    });
    assert_eq!((read.unwrap().len(), count), (2, 2));
}

#[test]
fn retention_keeps_its_window_and_removes_the_times_of_a_wrong_clock() {
    for by_ms in [YEAR_MS, -YEAR_MS] {
        let (mut site, mut node) = created();
        for by_ms in [by_ms, -by_ms] {
            count_up(&site, &mut node, 2);
            node = restart(&mut site, node, by_ms);
        }
        for round in 0..30 {
            put(&node, "k", &round.to_string());
            site.pass(1000, &mut [&mut node]);
        }
        assert_eq!(site.memory.names("lines/").len(), 1);
        let oldest = Time::from_ms(site.now().ms() - 9900);
        assert_eq!(value_at(&mut site, Some(oldest)).unwrap(), "20");
    }
}

#[test]
fn log_that_has_waited_through_a_wrong_clock_gets_no_wrong_time() {
    let (mut site, mut node, first) = archived(1);
    site.pass(10_000, &mut []);
    for by_ms in [YEAR_MS, -YEAR_MS] {
        put(&node, "k", "later");
        node = restart(&mut site, node, by_ms);
    }
    let last = site.flush(&mut node).unwrap();
    assert!(last <= site.now());
    assert_eq!(value_at(&mut site, Some(last)).unwrap(), "later");
    let between = value_at(&mut site, Some(Time::from_ms(first.ms() + 5000)));
    assert!(between.ok().is_none_or(|value| value == "first"));
}

#[test]
fn starts_with_several_wrong_clocks_delete_no_history() {
    let (mut site, mut node, first) = archived(1);
    (site.settings.keep, site.settings.grace) = (7 * super::DAY, super::DAY);
    (0..3).for_each(|_| take_base(&site, &mut node));
    for by_days in [400, 2, 30, -432] {
        node = restart(&mut site, node, by_days * 86_400_000);
        count_up(&site, &mut node, 1);
        site.pass(5000, &mut [&mut node]);
    }
    assert_eq!(value_at(&mut site, Some(first)).unwrap(), "first");
}

#[test]
fn a_program_that_runs_briefly_each_day_deletes_its_old_bases() {
    let (mut site, mut node, _) = archived(1);
    (site.settings.keep, site.settings.grace) = (super::DAY, super::DAY);
    for _ in 0..12 {
        node = restart(&mut site, node, 86_400_000);
        count_up(&site, &mut node, 1);
        site.pass(3000, &mut [&mut node]);
    }
    let bases = site.memory.names("base/").iter().filter(|name| name.ends_with("/done")).count();
    assert!(bases <= 7, "{bases}");
}

#[test]
fn log_that_has_waited_through_a_step_of_the_clock_gets_no_wrong_time() {
    for (by_ms, restarts) in (0..3).flat_map(|restarts| [(-30_000, restarts), (30_000, restarts)]) {
        let (mut site, mut node, _) = archived(1);
        site.memory.state().is_down = true;
        site.pass(40_000, &mut [&mut node]);
        let before = site.now();
        site.pass(1000, &mut [&mut node]);
        put(&node, "k", "waited");
        site.pass(1000, &mut [&mut node]);
        let after = site.now();
        site.pass(40_000, &mut [&mut node]);
        move_clock(&site, by_ms);
        let stepped = site.now();
        site.pass(1000, &mut [&mut node]);
        put(&node, "k", "last");
        for _ in 0..restarts {
            node = restart(&mut site, node, 0);
        }
        site.memory.state().is_down = false;
        site.flush(&mut node).unwrap();
        for (at, right) in [(before, "first"), (after, "waited"), (stepped, "waited")] {
            let found = value_at(&mut site, Some(at)).ok();
            assert!(found.as_ref().is_none_or(|it| it == right), "{by_ms}, {restarts}: {found:?}");
        }
        assert_eq!(value_at(&mut site, None).unwrap(), "last");
    }
}

#[test]
fn a_backup_keeps_the_times_to_live_of_a_store_that_is_ahead() {
    for is_closed in [false, true] {
        let (mut site, node) = created();
        move_clock(&site, -YEAR_MS);
        let options = slotcask::WriteOptions::new().ttl(Duration::from_secs(60));
        node.store.cask("t").unwrap().put_with("k", "v", &options).unwrap();
        let (mut store, disk) = (node.store.clone(), node.disk.clone());
        if is_closed {
            node.close().unwrap();
        }
        site.clock.advance(Duration::from_secs(30));
        if is_closed {
            store = site.options().keep_time().open_in(site.env(&disk), store.path()).unwrap();
        }
        store.backup_to(&site.archive_options(), &|_| {}).unwrap();
        assert!(findings(&mut site).is_empty());
        let table = site.restore(None).unwrap().store.open_cask("t").unwrap();
        for (after_s, is_there) in [(20, true), (11, false)] {
            site.clock.advance(Duration::from_secs(after_s));
            assert_eq!(table.contains("k").unwrap(), is_there, "{is_closed}");
        }
    }
}

#[test]
fn a_step_of_the_clock_and_a_later_outage_cause_no_gap() {
    for (by_ms, is_idle) in [(30_000, false), (-30_000, true)] {
        let (mut site, mut node, _) = archived(1);
        move_clock(&site, by_ms);
        site.pass(40_000, &mut [&mut node]);
        site.memory.state().is_down = true;
        if is_idle {
            // Only chunks without records have the new offset.
            put(&node, "k", "waited");
        }
        node = restart(&mut site, node, 0);
        put(&node, "k", "waited");
        site.pass(1000, &mut [&mut node]);
        let after = site.now();
        site.pass(20_000, &mut [&mut node]);
        site.memory.state().is_down = false;
        site.flush(&mut node).unwrap();
        assert_eq!(node.status().gaps, 0, "{by_ms}");
        assert_eq!(value_at(&mut site, Some(after)).unwrap(), "waited");
    }
}

#[test]
fn a_restore_keeps_the_times_to_live_of_a_store_that_is_ahead() {
    for (extends, left_s) in [(false, 30), (true, 60)] {
        let (mut site, mut node, _) = archived(1);
        move_clock(&site, -YEAR_MS);
        let options = slotcask::WriteOptions::new().ttl(Duration::from_secs(60));
        node.store.cask("t").unwrap().put_with("k", "v", &options).unwrap();
        site.flush(&mut node).unwrap();
        site.clock.advance(Duration::from_secs(30));
        let disk = site.disk();
        site.restore_to(&disk, RestoreOptions::new().extend_expiry(extends)).unwrap();
        let store = site.open(disk).unwrap().store;
        for (after_s, is_there) in [(left_s - 10, true), (11, false)] {
            site.clock.advance(Duration::from_secs(after_s));
            assert_eq!(store.open_cask("t").unwrap().contains("k").unwrap(), is_there);
        }
    }
}

#[test]
fn a_restore_keeps_the_times_to_live_of_an_archive_that_is_ahead() {
    for extends in [false, true] {
        let (mut site, mut node, _) = archived(1);
        let options = slotcask::WriteOptions::new().ttl(Duration::from_secs(60));
        node.store.cask("t").unwrap().put_with("k", "v", &options).unwrap();
        site.flush(&mut node).unwrap();
        move_clock(&site, -YEAR_MS);
        let disk = site.disk();
        site.restore_to(&disk, RestoreOptions::new().extend_expiry(extends)).unwrap();
        let store = site.open(disk).unwrap().store;
        for is_there in [true, false] {
            assert_eq!(store.open_cask("t").unwrap().contains("k").unwrap(), is_there);
            site.clock.advance(Duration::from_secs(61));
        }
    }
}

#[test]
fn expiry_times_are_extended_by_the_clock_of_their_store() {
    for by_ms in [YEAR_MS, -YEAR_MS] {
        let (mut site, mut node, _) = archived(1);
        move_clock(&site, by_ms);
        let options = slotcask::WriteOptions::new().ttl(Duration::from_secs(60));
        node.store.cask("t").unwrap().put_with("k", "v", &options).unwrap();
        site.flush(&mut node).unwrap();
        move_clock(&site, 2 * YEAR_MS);
        let disk = site.disk();
        site.restore_to(&disk, RestoreOptions::new().extend_expiry(true)).unwrap();
        let store = site.open(disk).unwrap().store;
        for is_there in [true, false] {
            assert_eq!(store.open_cask("t").unwrap().contains("k").unwrap(), is_there);
            site.clock.advance(Duration::from_secs(61));
        }
    }
}

#[test]
fn another_store_takes_over_after_a_clock_that_was_ahead() {
    let (mut site, mut node, _) = archived(1);
    for by_ms in [YEAR_MS, -YEAR_MS] {
        node = restart(&mut site, node, by_ms);
        count_up(&site, &mut node, 1);
    }
    let mut other = site.create().unwrap();
    put(&other, "k", "other");
    take_over(&mut site, &mut other);
    assert_eq!(value_at(&mut site, None).unwrap(), "other");
}

#[test]
fn a_clone_outwaits_an_outage_and_needs_a_take_over() {
    let mut site = Site::new(1, 1);
    site.settings = Settings::default();
    let mut node = site.create().unwrap();
    count_up(&site, &mut node, 1);
    site.place += 1;
    let mut clone = site.open(node.disk.after_kill()).unwrap();
    put(&clone, "k", "clone");
    for (is_down, millis) in [(false, 1000), (true, 100_000), (false, 70_000)] {
        site.memory.state().is_down = is_down;
        // The clone is the first to notice each change.
        site.pass(3000, &mut [&mut clone]);
        site.pass(millis, &mut [&mut clone, &mut node]);
    }
    drop(node);
    site.pass(100_000, &mut [&mut clone]);
    refused(&site, &mut clone, "is a clone");
    assert_eq!(value_at(&mut site, None).unwrap(), "0");
    take_over(&mut site, &mut clone);
    assert_eq!(value_at(&mut site, None).unwrap(), "clone");
}

#[test]
fn brief_runs_after_a_crash_and_a_reboot_archive_again() {
    let (mut site, node, _) = archived(1);
    site.settings = Settings::default();
    site.place += 1;
    let mut node = site.open(node.kill(None)).unwrap();
    for (pause_ms, archives) in [(20_000, false), (60_000, false), (0, true)] {
        put(&node, "k", "brief");
        site.pass(5000, &mut [&mut node]);
        assert_eq!(node.status().phase == Phase::Archiving, archives, "{:?}", node.status());
        let disk = node.close().unwrap();
        site.pass(pause_ms, &mut []);
        node = site.open(disk).unwrap();
    }
    assert_eq!(value_at(&mut site, None).unwrap(), "brief");
}

#[test]
fn the_restarts_of_a_clone_do_not_end_its_watch() {
    let (mut site, node, _) = archived(1);
    site.settings = Settings::default();
    let mut node = restart(&mut site, node, 0);
    count_up(&site, &mut node, 1);
    site.place += 1;
    let mut disk = node.disk.after_kill();
    for _ in 0..5 {
        let mut clone = site.open(disk).unwrap();
        site.pass(1000, &mut [&mut clone, &mut node]);
        assert_eq!(clone.status().line, None);
        disk = clone.close().unwrap();
        site.pass(40_000, &mut [&mut node]);
    }
}

#[test]
fn a_corrected_clock_does_not_end_the_watch_of_a_clone() {
    let takes_archive = |by_ms: &i64| {
        let (mut site, node, _) = archived(1);
        site.settings = Settings::default();
        let mut node = restart(&mut site, node, 0);
        count_up(&site, &mut node, 1);
        site.place += 1;
        move_clock(&site, *by_ms);
        let mut clone = site.open(node.disk.after_kill()).unwrap();
        site.pass(1000, &mut [&mut clone]);
        move_clock(&site, -by_ms);
        if *by_ms < 0 {
            clone = restart(&mut site, clone, 0);
        }
        site.pass(200_000, &mut [&mut clone, &mut node]);
        clone.status().line.is_some() || node.status().phase != Phase::Archiving
    };
    assert_eq!(Vec::from_iter([YEAR_MS, -YEAR_MS].into_iter().filter(takes_archive)), [0_i64; 0]);
}

#[test]
fn a_bucket_without_room_for_a_line_or_a_mark_recovers() {
    let (mut site, mut node) = created();
    noise(&mut site, &node);
    (0..3).for_each(|_| take_base(&site, &mut node));
    let size = site.memory.state().size();
    site.memory.state().capacity = Some(size);
    (site.settings.keep, site.settings.base_every) = (Duration::from_secs(1), super::DAY);
    node = restart(&mut site, node, 0);
    site.pass(1500, &mut [&mut node]);
    assert_eq!(site.memory.state().deleted, 0, "the grace period has not passed");
    count_up(&site, &mut node, 2);
    assert_eq!(value_at(&mut site, None).unwrap(), "1");
    assert!(findings(&mut site).is_empty());
}

#[test]
fn a_full_bucket_recovers_although_each_start_is_brief() {
    let (mut site, mut node) = created();
    noise(&mut site, &node);
    (0..6).for_each(|_| take_base(&site, &mut node));
    let size = site.memory.state().size();
    // There is room for lines and marks, but not for the next writes.
    site.memory.state().capacity = Some(size + 3000);
    (site.settings.keep, site.settings.grace) = (Duration::from_secs(1), super::DAY);
    for days in [0, 2] {
        node = restart(&mut site, node, days * 86_400_000);
        noise(&mut site, &node);
        site.pass(4000, &mut [&mut node]);
    }
    count_up(&site, &mut node, 2);
    assert_eq!(value_at(&mut site, None).unwrap(), "1");
}

#[test]
fn the_parts_of_an_interrupted_base_make_room_for_the_next_one() {
    let (mut site, mut node, first) = archived(1);
    noise(&mut site, &node);
    site.memory.state().refuses = |name| name.ends_with("/done");
    take_base(&site, &mut node);
    node = site.open(node.kill(None)).unwrap();
    site.memory.state().refuses = |_| false;
    let size = site.memory.state().size();
    site.memory.state().capacity = Some(size + 5000);
    let wanted = Time::from_ms(node.writer.want_base());
    site.pass(10_000, &mut [&mut node]);
    assert!(node.status().base >= Some(wanted), "{:?}", node.status());
    assert_eq!(value_at(&mut site, Some(first)).unwrap(), "first");
}

#[test]
fn a_base_that_loses_parts_during_its_upload_is_taken_again() {
    let (mut site, mut node) = created();
    put(&node, "k", "first");
    node.log.step();
    node.bases.step();
    let part = site.memory.names("base/").remove(0);
    site.memory.state().objects.remove(&part);
    site.flush(&mut node).unwrap();
    assert!(findings(&mut site).is_empty());
}

#[test]
fn a_damaged_line_shows_in_the_status_of_its_writer() {
    let (site, mut node, _) = archived(1);
    let line = site.memory.names("lines/").remove(0);
    site.memory.state().objects.insert(line, b"text".to_vec());
    site.pass(3000, &mut [&mut node]);
    assert!(node.status().error.is_some_and(|error| error.is_loss()));
}

#[test]
fn a_named_line_restores_retired_times() {
    let (mut site, mut node, first) = archived(1);
    let line = node.status().line.unwrap();
    (0..3).for_each(|_| take_base(&site, &mut node));
    site.settings.keep = Duration::from_secs(1);
    node = restart(&mut site, node, 0);
    site.pass(500, &mut [&mut node]);
    assert!(refusal(&mut site, Some(first)).to_string().contains("its oldest time"));
    let disk = site.disk();
    assert_eq!(site.restore_to(&disk, RestoreOptions::new().at(first).line(line)).unwrap(), first);
}

#[test]
fn denied_puts_cause_few_listings() {
    let (mut site, node, _) = archived(1);
    site.settings = Settings::default();
    site.memory.state().denies = Some(Operation::Put);
    let mut node = restart(&mut site, node, 0);
    site.pass(120_000, &mut [&mut node]);
    let before = site.memory.state().listings;
    site.pass(120_000, &mut [&mut node]);
    let listings = site.memory.state().listings - before;
    assert!(listings <= 45 && node.status().phase == Phase::Stalled, "{listings}");
    site.memory.state().denies = None;
    site.flush(&mut node).unwrap();
}

#[test]
fn a_running_restore_outlasts_the_bases_that_a_full_bucket_gives_up() {
    let (mut site, mut node, _) = archived(1);
    let oldest = site.memory.names("base/");
    put(&node, "k", "later");
    (0..4).for_each(|_| take_base(&site, &mut node));
    let (at, memory) = (site.flush(&mut node).unwrap(), site.memory.clone());
    let options = RestoreOptions::new().at(at).progress(move |_, _| {
        memory
            .state()
            .objects
            .retain(|name, _| !name.starts_with("base/") || oldest.contains(name));
        true
    });
    let disk = site.disk();
    assert_eq!(site.restore_to(&disk, options).unwrap(), at);
    let table = site.open(disk).unwrap().store.open_cask("t").unwrap();
    assert_eq!(table.get("k").unwrap().unwrap(), b"later");
}

#[test]
fn one_failed_mark_deletes_no_base() {
    let (mut site, mut node, _) = archived(1);
    (0..4).for_each(|_| take_base(&site, &mut node));
    let bases = site.memory.names("base/");
    (site.settings.keep, site.settings.base_every) = (Duration::from_secs(1), super::DAY);
    site.memory.state().refuses = |name| name.starts_with("retired/");
    node = restart(&mut site, node, 0);
    node.log.step();
    node.bases.step();
    assert!(node.status().error.is_some());
    assert_eq!(site.memory.names("base/"), bases);
    site.pass(500, &mut [&mut node]);
    assert!(site.memory.names("base/").len() < bases.len(), "lasting failures must make room");
}
