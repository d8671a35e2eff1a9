//! An empty machine replaces the writer of an archive only after its end, and has its newest state.

use super::{archived, count_up, put, refused, take_over, upload, value_at};
use slotcask::EncryptionKeys;
use slotcask::archive::parts::{Report, Successor};
use slotcask::archive::{Error, NodeId, Phase, RestoreOptions, Result};
use slotcask_explore::archives::{Node, Operation, Site};
use slotcask_io::{Clock, Disk, SimDisk};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// Returns the start of a server on `disk`. Each of its steps takes 100 ms, and calls `meanwhile`.
fn starter<F: FnMut(&str) + Send + 'static>(
    site: &mut Site,
    disk: &SimDisk,
    meanwhile: F,
) -> impl FnOnce() -> Result<()> + Send + use<F> {
    let (options, dir, clock) = (site.options(), Path::new("/store"), site.clock.clone());
    let (env, meanwhile) = (options.encrypting(site.env(disk)), Mutex::new(meanwhile));
    let successor = Successor::new(&site.archive_options(), (&env, dir, site.keys.as_ref()), None);
    let report: Report = Arc::new(move |step| {
        clock.advance(Duration::from_millis(100));
        meanwhile.lock().unwrap()(step);
        true
    });
    move || successor?.fill(dir, &options, &report)
}

/// Starts a server on a new disk. A failure must leave no store.
fn start(site: &mut Site, meanwhile: impl FnMut(&str) + Send + 'static) -> Result<Node> {
    let disk = site.disk();
    let filled = starter(site, &disk, meanwhile)();
    assert_eq!(disk.stat(Path::new("/store/store")).unwrap().is_some(), filled.is_ok());
    filled.map(|()| site.open(disk).unwrap())
}

/// Checks that the archive accepts the store. Returns its value.
fn served(site: &mut Site, mut node: Node) -> String {
    put(&node, "other", "");
    site.flush(&mut node).unwrap();
    value_at(site, None).unwrap()
}

fn assert_runs<T>(started: Result<T>) {
    let error = started.err().expect("a running writer was displaced");
    assert!(error.to_string().contains("still runs"), "{error}");
}

#[test]
fn a_silent_writer_is_replaced_and_learns_of_it() {
    let (mut site, mut old, _) = archived(2);
    let mut new = start(&mut site, |_| {}).unwrap();
    // A server serves from its claim on, before its first upload.
    new.log.step();
    put(&old, "k", "cut off");
    refused(&site, &mut old, "was given");
    assert!(old.status().is_replaced);
    assert_eq!(served(&mut site, new), "first");
}

#[test]
fn an_idle_writer_stays_whatever_its_interval_and_the_clock() {
    for (interval_ms, jump_ms) in [(300, 0), (300, 86_400_000), (20_000, 0)] {
        let mut site = Site::new(1, 1);
        site.settings.base_every = super::DAY;
        let usual =
            std::mem::replace(&mut site.settings.interval, Duration::from_millis(interval_ms));
        let mut old = site.create().unwrap();
        site.pass(interval_ms * 6, &mut [&mut old]);
        site.settings.interval = usual;
        site.clock.set_wall_ms(site.clock.wall_ms() + jump_ms);
        assert_runs(start(&mut site, move |_| old.work()));
    }
}

#[test]
fn a_slow_writer_stays_before_its_chunks_show_its_interval() {
    for interval in [2900, 20_000].map(Duration::from_millis) {
        let mut site = Site::new(1, 1);
        site.settings.base_every = super::DAY;
        let usual = std::mem::replace(&mut site.settings.interval, interval);
        let mut old = site.create().unwrap();
        site.pass(500, &mut [&mut old]);
        site.settings.interval = usual;
        assert_runs(start(&mut site, move |_| old.work()));
    }
}

#[test]
fn a_writer_that_returns_before_the_take_over_stays() {
    for moment in ["planning", "restoring", "taking over"] {
        let (mut site, old, _) = archived(1);
        put(&old, "k", "later");
        let (old, mut is_back) = (Arc::new(Mutex::new(old)), false);
        let returning = Arc::clone(&old);
        assert_runs(start(&mut site, move |step| {
            is_back |= step.starts_with(moment);
            if is_back {
                returning.lock().unwrap().work();
            }
        }));
        site.flush(&mut old.lock().unwrap()).unwrap();
        assert_eq!(value_at(&mut site, None).unwrap(), "later");
    }
}

#[test]
fn a_last_upload_during_the_restore_is_restored_too() {
    for moment in ["restoring", "taking over"] {
        let (mut site, old, _) = archived(1);
        put(&old, "k", "last");
        let mut old = Some(old);
        let new = start(&mut site, move |step| {
            old.take_if(|_| step.starts_with(moment)).iter_mut().for_each(Node::work);
        });
        assert_eq!(served(&mut site, new.unwrap()), "last");
    }
}

#[test]
fn an_outage_does_not_count_as_silence() {
    let (mut site, mut old, _) = archived(1);
    let (memory, mut steps) = (site.memory.clone(), 0);
    assert_runs(start(&mut site, move |_| {
        steps += 1;
        memory.state().is_down = (3..100).contains(&steps);
        if steps > 125 {
            old.work();
        }
    }));
}

#[test]
fn one_of_two_successors_wins() {
    for mut site in [Site::new(1, 1), archived(1).0] {
        // The rival takes over between the last listing of the first successor and its put.
        let disk = site.disk();
        let mut rival = Some(starter(&mut site, &disk, |_| {}));
        site.memory.before_puts(move |_| rival.take().into_iter().for_each(|it| it().unwrap()));
        let (clock, memory) = (site.clock.clone(), site.memory.clone());
        let (mut other, mut winner) = (Site { clock, memory, ..Site::new(2, 1) }, None);
        assert_runs(start(&mut site, move |_| {
            if disk.stat(Path::new("/store/store")).unwrap().is_some() {
                let winner = winner.get_or_insert_with(|| other.open(disk.clone()).unwrap());
                winner.work();
                assert!(winner.status().line.is_some());
            }
        }));
    }
}

#[test]
fn a_kill_at_any_step_is_harmless() {
    let (mut site, ..) = archived(1);
    let (disk, images) = (site.disk(), Arc::new(Mutex::new(Vec::new())));
    let (seen, kept, memory) = (disk.clone(), Arc::clone(&images), site.memory.clone());
    let mut last = String::new();
    let keep = move |step: &str| {
        if std::mem::replace(&mut last, step.to_owned()) != step {
            kept.lock().unwrap().push((seen.after_kill(), memory.state().objects.clone()));
        }
    };
    starter(&mut site, &disk, keep)().unwrap();
    let (mut images, taken) = (images.lock().unwrap(), site.memory.state().objects.clone());
    let unpublished = images.last().unwrap().0.after_kill();
    images.extend([unpublished, disk, site.disk()].map(|disk| (disk, taken.clone())));
    for (disk, objects) in images.drain(..) {
        site.memory.state().objects = objects;
        starter(&mut site, &disk, |_| {})().unwrap();
        let node = site.open(disk).unwrap();
        assert_eq!(served(&mut site, node), "first");
    }
}

#[test]
fn a_writer_without_a_base_blocks_no_successor() {
    for (mut site, value) in [(Site::new(1, 1), ""), (archived(1).0, "first")] {
        site.memory.state().refuses = |name| name.ends_with("done");
        for _ in 0..2 {
            let mut node = start(&mut site, |_| {}).unwrap();
            put(&node, "k", "never restorable");
            site.pass(1000, &mut [&mut node]);
            assert_eq!(node.status().phase, Phase::Stalled);
        }
        site.memory.state().refuses = |_| false;
        let node = start(&mut site, |_| {}).unwrap();
        assert_eq!(served(&mut site, node), value);
    }
}

#[test]
fn an_unreadable_archive_is_not_empty() {
    let (mut site, mut old, _) = archived(1);
    count_up(&site, &mut old, 2);
    let whole = site.memory.state().objects.clone();
    for lost in [&["lines"][..], &["lines", "log"], &["lines", "base"], &["base"], &["log"]] {
        for is_damaged in [false, true] {
            let mut objects = whole.clone();
            for name in lost.iter().flat_map(|dir| site.memory.names(dir)) {
                objects.remove(&name);
                objects.extend(is_damaged.then(|| (name, b"damage".to_vec())));
            }
            site.memory.state().objects = objects.clone();
            let error = start(&mut site, |_| {}).err();
            assert!(error.as_ref().is_some_and(Error::is_loss), "{lost:?}: {error:?}");
            assert!(std::mem::replace(&mut site.memory.state().objects, whole.clone()) == objects);
        }
    }
    site.keys = Some(EncryptionKeys::new([9; 32]));
    assert!(start(&mut site, |_| {}).is_err_and(|error| error.is_refusal()));
    site.memory.state().is_down = true;
    assert!(matches!(start(&mut site, |_| {}), Err(Error::Unavailable { .. })));
}

#[test]
fn a_take_over_by_hand_drops_no_later_upload() {
    let (mut site, old, _) = archived(1);
    put(&old, "k", "later");
    site.pass(1000, &mut []);
    let (disk, old, options) =
        (site.disk(), Mutex::new(old), RestoreOptions::new().take_over(true));
    let beside = options.clone().progress(move |_, _| {
        old.lock().unwrap().work();
        true
    });
    assert_runs(site.restore_to(&disk, beside));
    site.restore_to(&disk, options).unwrap();
    let node = site.open(disk).unwrap();
    assert_eq!(served(&mut site, node), "later");
}

/// The archive as the founder of a cluster sees it, whose store is on `disk`.
fn founder(site: &mut Site, disk: &SimDisk) -> Successor {
    let env = site.options().encrypting(site.env(disk));
    let files = (&env, Path::new("/store"), site.keys.as_ref());
    Successor::new(&site.archive_options(), files, None).unwrap()
}

#[test]
fn an_unused_take_over_yields_to_the_writer() {
    for restarts in [false, true] {
        let (mut site, mut old, _) = archived(1);
        let mut new = start(&mut site, |_| {}).unwrap();
        if restarts {
            old = site.open(old.close().unwrap()).unwrap();
        }
        // The writer's new line decides, even without data.
        site.memory.state().refuses = |name| name.starts_with("log");
        site.pass(1000, &mut [&mut old]);
        assert!(!old.status().is_replaced);
        refused(&site, &mut new, "restored or copied");
        site.memory.state().refuses = |_| false;
        put(&old, "k", "later");
        assert_eq!(served(&mut site, old), "later");
    }
}

#[test]
fn an_unused_take_over_does_not_undo_one_by_hand() {
    let (mut site, mut old, _) = archived(1);
    site.archive().unwrap().take_over(NodeId([7; 16])).unwrap();
    start(&mut site, |_| {}).unwrap();
    refused(&site, &mut old, "was given");
}

#[test]
fn the_late_line_of_a_loser_does_not_end_the_winner() {
    for (place, old_wins) in (0..4).flat_map(|place| [(place, false), (place, true)]) {
        let (mut site, old, _) = archived(1);
        let old = site.open(old.close().unwrap()).unwrap();
        // The place decides the order of two lines with one number.
        site.place = place;
        let new = start(&mut site, |_| {}).unwrap();
        let (mut winner, mut loser) = if old_wins { (old, new) } else { (new, old) };
        let before = site.memory.state().objects.clone();
        loser.log.step();
        let late = std::mem::replace(&mut site.memory.state().objects, before);
        site.flush(&mut winner).unwrap();
        site.memory.state().objects.extend(late);
        assert_eq!(served(&mut site, winner), "first");
    }
}

#[test]
fn a_founder_displaces_the_writer_only_when_it_passes_the_take_over_on() {
    let (mut site, mut old, _) = archived(1);
    let writer = site.archive().unwrap().list().unwrap().lines[0].node;
    let disk = start(&mut site, |_| {}).unwrap().close().unwrap();
    let founder = founder(&mut site, &disk);
    founder.check_owner(writer).unwrap();
    founder.pass_on(Path::new("/store"), NodeId([7; 16])).unwrap();
    assert!(founder.check_owner(writer).is_err());
    refused(&site, &mut old, "was given");
}

#[test]
fn a_founder_needs_no_deletes() {
    let (mut site, ..) = archived(1);
    let disk = start(&mut site, |_| {}).unwrap().close().unwrap();
    site.memory.state().denies = Some(Operation::Delete);
    founder(&mut site, &disk).pass_on(Path::new("/store"), NodeId([7; 16])).unwrap();
}

#[test]
fn the_watch_outlasts_the_pause_of_a_writer_after_a_silent_outage() {
    // A second stands for 20 with the default settings.
    let cases =
        [("waiting 2 s", 3000, 6000), ("waiting 1 s", 700, 1500), ("restoring", 4000, 3000)];
    let displaces = |&(moment, outage_ms, pause_ms): &(&'static str, u64, u64)| {
        let (mut site, mut old, _) = archived(1);
        let (memory, clock, mut back_ms) = (site.memory.clone(), site.clock.clone(), None);
        let started = start(&mut site, move |step| {
            if back_ms.is_none() && step.starts_with(moment) {
                back_ms = Some(clock.wall_ms() + outage_ms + pause_ms);
                let (clock, outage) = (clock.clone(), Duration::from_millis(outage_ms));
                memory.state().delay = Some(Box::new(move || clock.advance(outage)));
            }
            if back_ms.is_some_and(|back_ms| clock.wall_ms() >= back_ms) {
                old.work();
            }
        });
        !started.is_err_and(|error| error.to_string().contains("still runs"))
    };
    assert_eq!(Vec::from_iter(cases.into_iter().filter(displaces)), []);
}

#[test]
fn one_failed_request_does_not_discard_a_long_restore() {
    let (mut site, ..) = archived(1);
    let (memory, clock, mut restores) = (site.memory.clone(), site.clock.clone(), 0);
    let new = start(&mut site, move |step| {
        restores += usize::from(step.starts_with("planning"));
        assert!(restores <= 1);
        if step.starts_with("restoring") {
            clock.advance(Duration::from_secs(400));
            memory.state().silence = Some((Operation::List, Box::new(|| {})));
        }
    });
    assert_eq!(served(&mut site, new.unwrap()), "first");
}

#[test]
fn a_restore_under_a_clock_that_is_ahead_refuses_no_promotion() {
    let (mut site, ..) = archived(1);
    site.clock.set_wall_ms(site.clock.wall_ms() + 86_400_000);
    let mut new = start(&mut site, |_| {}).unwrap();
    site.flush(&mut new).unwrap();
    site.clock.set_wall_ms(site.clock.wall_ms() - 86_400_000);
    site.pass(10_000, &mut [&mut new]);
    let mut promoted = site.promote_follower_of(&new).unwrap();
    site.flush(&mut promoted).unwrap();
}

#[test]
fn a_writer_learns_that_its_clone_has_replaced_it() {
    let (mut site, mut old, _) = archived(1);
    site.place += 1;
    let mut clone = site.open(old.disk.after_kill()).unwrap();
    site.flush(&mut clone).unwrap();
    refused(&site, &mut old, "clone");
    assert!(old.status().is_replaced);
}

#[test]
fn two_stores_succeed_one_whose_clock_was_ahead() {
    let (mut site, ..) = archived(1);
    site.clock.set_wall_ms(site.clock.wall_ms() - 86_400_000);
    for value in ["second", "third"] {
        let mut other = site.create().unwrap();
        put(&other, "k", value);
        take_over(&mut site, &mut other);
    }
    let new = start(&mut site, |_| {}).unwrap();
    assert_eq!(served(&mut site, new), "third");
}

#[test]
fn an_offer_is_void_once_the_writer_has_archived_more() {
    let (mut site, mut old, _) = archived(1);
    let before = site.memory.state().objects.clone();
    let mut new = start(&mut site, |_| {}).unwrap();
    // The writer uploads, and ends before it has seen the offer.
    let offered = std::mem::replace(&mut site.memory.state().objects, before);
    upload(&site, &mut old, "later");
    site.memory.state().objects.extend(offered);
    refused(&site, &mut new, "restored or copied");
    assert_eq!(value_at(&mut site, None).unwrap(), "later");
}

#[test]
fn an_offer_is_void_once_the_writer_has_completed_a_base() {
    let (mut site, ..) = archived(1);
    let before = site.memory.state().objects.clone();
    site.memory.state().objects.retain(|name, _| !name.ends_with("done"));
    let mut empty = start(&mut site, |_| {}).unwrap();
    site.memory.state().objects.extend(before);
    refused(&site, &mut empty, "another store");
    assert_eq!(value_at(&mut site, None).unwrap(), "first");
}

#[test]
fn only_the_last_offer_of_an_archive_without_a_base_admits_its_cluster() {
    for mut site in [Site::new(1, 1), archived(1).0] {
        site.memory.state().objects.retain(|name, _| !name.ends_with("done"));
        let disks = [(); 2].map(|()| start(&mut site, |_| {}).unwrap().close().unwrap());
        let (lines, founder) =
            (site.archive().unwrap().list().unwrap().lines, founder(&mut site, &disks[0]));
        let offers = lines.last_chunk::<2>().unwrap().each_ref();
        assert_eq!(offers.map(|it| founder.check_owner(it.node).is_ok()), [false, true]);
    }
}

#[test]
fn the_late_take_over_of_a_losing_founder_does_not_end_the_winner() {
    for place in 0..8 {
        let (mut site, old, _) = archived(1);
        let mut old = site.open(old.close().unwrap()).unwrap();
        site.place = place;
        let disk = start(&mut site, |_| {}).unwrap().close().unwrap();
        let founder = founder(&mut site, &disk);
        let pass_on = || founder.pass_on(Path::new("/store"), NodeId([7; 16]));
        let before = site.memory.state().objects.clone();
        pass_on().unwrap();
        let late = std::mem::replace(&mut site.memory.state().objects, before);
        upload(&site, &mut old, "later");
        site.memory.state().objects.extend(late);
        assert!(matches!(pass_on(), Err(Error::Taken { .. })), "{place}");
        assert_eq!(served(&mut site, old), "later");
    }
}

#[test]
fn a_loser_does_not_win_by_its_line_before_the_first_upload() {
    for (place, old_wins) in (0..4).flat_map(|place| [(place, false), (place, true)]) {
        let (mut site, old, _) = archived(1);
        let old = site.open(old.close().unwrap()).unwrap();
        site.place = place;
        let new = start(&mut site, |_| {}).unwrap();
        let (mut winner, mut loser) = if old_wins { (old, new) } else { (new, old) };
        let before = site.memory.state().objects.clone();
        loser.log.step();
        let mut loser = site.open(loser.close().unwrap()).unwrap();
        let late = std::mem::replace(&mut site.memory.state().objects, before);
        winner.log.step();
        site.memory.state().objects.extend(late);
        loser.log.step();
        assert_eq!((winner.status().line.is_some(), loser.status().line), (true, None));
    }
}
