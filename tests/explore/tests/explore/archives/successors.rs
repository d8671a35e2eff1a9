//! An empty machine replaces the writer of an archive only after its end, and has its newest state.

use super::{archived, count_up, put, refused, value_at};
use slotcask::EncryptionKeys;
use slotcask::archive::parts::{Report, Successor};
use slotcask::archive::{Error, Phase, RestoreOptions, Result};
use slotcask_explore::archives::{Node, Site};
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
    let new = start(&mut site, |_| {}).unwrap();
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
