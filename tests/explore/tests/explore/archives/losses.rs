//! Lost, damaged and foreign objects, wrong keys, and restores that cannot finish.

use super::{archived, count_up, findings, refusal, value_at};
use slotcask::WriteOptions;
use slotcask::archive::{Error, Listing, RestoreOptions, Time};
use slotcask_explore::archives::Site;
use slotcask_io::sim::{CrashPlan, Fault, FaultError, OpFilter, OpKind};
use slotcask_io::{Disk, SimDisk};
use std::path::Path;
use std::time::Duration;

#[test]
fn no_lost_object_lets_an_older_state_pass_for_the_newest() {
    let (mut site, mut node, _) = archived(2);
    for _ in 0..2 {
        count_up(&site, &mut node, 2);
        node = site.open(node.close().unwrap()).unwrap();
    }
    count_up(&site, &mut node, 3);
    // Nothing can prove that the very last chunk has existed.
    site.flush(&mut node).unwrap();
    let whole = site.memory.state().objects.clone();
    let last = site.memory.names("log/").pop().unwrap();
    for name in whole.keys().filter(|name| **name != last && !name.starts_with("retired/")) {
        for is_missing in [true, false] {
            let mut objects = whole.clone();
            objects.get_mut(name).unwrap()[30] ^= 1;
            objects.retain(|other, _| !is_missing || other != name);
            site.memory.state().objects = objects;
            assert!(refusal(&mut site, None).is_loss(), "{name}");
            assert!(!findings(&mut site).is_empty(), "{name}");
        }
    }
}

#[test]
fn changes_that_end_at_a_lost_chunk_are_an_error() {
    let (mut site, mut node, first) = archived(1);
    let times = count_up(&site, &mut node, 6);
    let lost = site.memory.names("log/").into_iter().nth_back(2).unwrap();
    site.memory.state().objects.remove(&lost);
    let archive = site.archive().unwrap();
    let future = Time::from_ms(site.now().ms() + 1000);
    for (to, is_whole) in
        [(Some(times[2]), true), (Some(times[4]), false), (Some(future), false), (None, false)]
    {
        let mut count = 0;
        let read = archive.changes((first, to), None, &mut |_| {
            count += 1;
            true
        });
        assert_eq!((count, read.is_ok()), (3, is_whole), "{to:?}");
    }
}

#[test]
fn a_lost_base_costs_its_times_but_not_their_changes() {
    let (mut site, mut node, first) = archived(1);
    count_up(&site, &mut node, 1);
    let part = site.memory.names("base/").remove(0);
    let wanted = node.writer.want_base();
    site.pass(1000, &mut [&mut node]);
    site.memory.state().objects.remove(&part);
    assert!(refusal(&mut site, Some(first)).is_loss());
    let archive = site.archive().unwrap();
    let Listing { spans, troubles, .. } = archive.list().unwrap();
    assert!(spans.len() == 1 && spans[0].from.ms() >= wanted, "{spans:?}");
    assert!(troubles.len() == 1 && troubles[0].to_string().contains(&part), "{troubles:?}");
    let mut count = 0;
    let read = archive.changes((first, None), None, &mut |_| {
        count += 1;
        true
    });
    assert_eq!((count, read.unwrap().len()), (1, 1));
}

#[test]
fn base_restores_alone() {
    let (mut site, mut node, _) = archived(3);
    count_up(&site, &mut node, 2);
    node.writer.want_base();
    site.pass(1000, &mut [&mut node]);
    site.memory.state().objects.retain(|name, _| !name.starts_with("log/"));
    let base = node.status().base;
    assert_eq!(value_at(&mut site, base).unwrap(), "1");
    assert!(matches!(refusal(&mut site, None), Error::Missing { before, .. } if before == base));
}

#[test]
fn a_damaged_base_is_replaced_by_an_older_one() {
    let (mut site, mut node, _) = archived(2);
    node.writer.want_base();
    count_up(&site, &mut node, 3);
    let parts = site.memory.names(&format!("base/{}/00000002/0", node.status().line.unwrap()));
    site.memory.state().objects.get_mut(&parts[0]).unwrap()[70] ^= 1;
    assert_eq!(value_at(&mut site, None).unwrap(), "2");
    site.memory.state().objects.remove(&parts[0]);
    assert_eq!(value_at(&mut site, None).unwrap(), "2");
    assert!(matches!(findings(&mut site)[..], [Error::Missing { .. }]));
}

#[test]
fn restore_overwrites_nothing() {
    let (mut site, node, _) = archived(1);
    let disk = node.close().unwrap();
    let other = site.disk();
    other.create_dir(Path::new("/store")).unwrap();
    other.put_file(Path::new("/store/notes"), &[1; 4096]);
    for disk in [disk, other] {
        let before = disk.image_hash();
        assert!(matches!(
            site.restore_to(&disk, RestoreOptions::new()),
            Err(Error::NotEmpty { .. })
        ));
        assert_eq!(disk.image_hash(), before);
    }
}

#[test]
fn a_restore_is_complete_or_leaves_no_store() {
    let (mut site, mut node, _) = archived(2);
    count_up(&site, &mut node, 3);
    let disk = site.disk();
    site.restore_to(&disk, RestoreOptions::new()).unwrap();
    let value_on = |site: &mut Site, disk: &SimDisk| {
        let store = site.options().create(false).open_in(site.env(disk), "/store").ok()?;
        Some(store.open_cask("t").unwrap().get("k").unwrap().unwrap())
    };
    let calls = disk.io_count();
    for call in (0..calls).filter(|call| call % 7 == 0 || calls - call < 20) {
        let disk = site.disk();
        disk.stop_after(call);
        let is_done = site.restore_to(&disk, RestoreOptions::new()).is_ok();
        let value = value_on(&mut site, &disk.crash(&mut CrashPlan::random(call)));
        assert!(
            value.as_deref() == Some(b"2") || (value.is_none() && !is_done),
            "power cut at call {call}"
        );
    }
    let writes = disk.op_count(OpFilter::Kind(OpKind::Write));
    for call in (0..writes).step_by(5) {
        let disk = site.disk();
        disk.inject(Fault::forever(OpFilter::Kind(OpKind::Write), call, FaultError::Enospc));
        match site.restore_to(&disk, RestoreOptions::new()) {
            Err(Error::Store(_)) => assert_eq!(disk.files(), [], "full disk at write {call}"),
            // The store can do without some of its last writes.
            Ok(_) if call > writes / 2 => {
                disk.clear_faults();
                assert_eq!(value_on(&mut site, &disk).unwrap(), b"2");
            }
            other => panic!("full disk at write {call}: {other:?}"),
        }
    }
    let disk = site.disk();
    let cancelled =
        site.restore_to(&disk, RestoreOptions::new().progress(|done, total| done < total));
    assert!(matches!(cancelled, Err(Error::Interrupted)) && disk.files().is_empty());
}

#[test]
fn expiry_times_stay_unless_they_are_extended() {
    let (mut site, mut node, _) = archived(1);
    let table = node.store.cask("t").unwrap();
    let for_seconds = |seconds| WriteOptions::new().ttl(Duration::from_secs(seconds));
    table
        .put_with("gone", "v", &for_seconds(1))
        .and_then(|()| table.put_with("base", "v", &for_seconds(60)))
        .unwrap();
    node.writer.want_base();
    site.pass(2000, &mut [&mut node]);
    let lease = node.store.leases().grant(Duration::from_secs(60)).unwrap();
    table.put_with("leased", "v", &WriteOptions::new().lease(lease)).unwrap();
    table.put_with("log", "v", &for_seconds(60)).unwrap();
    site.flush(&mut node).unwrap();
    site.clock.advance(Duration::from_secs(3600));
    for (extends, expected) in
        [(false, [false, false, false, true]), (true, [false, true, true, true])]
    {
        let disk = site.disk();
        site.restore_to(&disk, RestoreOptions::new().extend_expiry(extends)).unwrap();
        let store = site.open(disk).unwrap().store;
        let there = || {
            ["gone", "base", "log", "leased"]
                .map(|key| store.open_cask("t").unwrap().contains(key).unwrap())
        };
        assert_eq!(there(), expected);
        site.clock.advance(Duration::from_secs(61));
        while store.poll().unwrap() {}
        assert_eq!(there(), [false; 4]);
    }
}
