//! Outages of the back end, stops of the store, and the cost of waiting.

use super::{archived, churn, put, refusal, upload, value_at};
use slotcask::archive::parts::StoreBase;
use slotcask::archive::parts::writer::{BaseReader, Settings};
use slotcask::archive::{Error, Phase, RestoreOptions, Time};
use slotcask_explore::archives::{Node, Site};
use slotcask_io::{SimDisk, SimOptions};
use std::sync::Mutex;
use std::time::Duration;

fn disk_bytes(node: &Node) -> u64 {
    node.disk.files().iter().map(|(_, len)| len).sum()
}

#[test]
fn stall_is_reported() {
    let (mut site, mut node, first) = archived(2);
    site.memory.state().is_down = true;
    put(&node, "k", "second");
    churn(&node, 300);
    let second = site.now();
    site.pass(20_000, &mut [&mut node]);
    let status = node.status();
    assert_eq!((status.phase, status.restorable), (Phase::Stalled, Some(first)));
    assert!(matches!(status.error, Some(Error::Unavailable { .. })) && status.failures > 1);
    assert!(status.age >= Some(Duration::from_secs(20)) && status.backlog_bytes > 0, "{status:?}");

    site.memory.state().is_down = false;
    upload(&site, &mut node, "third");
    assert_eq!((node.status().phase, node.status().gaps), (Phase::Archiving, 0));
    assert_eq!(value_at(&mut site, Some(second)).unwrap(), "second");
}

#[test]
fn outage_spares_the_disk() {
    let (mut site, node, first) = archived(1);
    site.settings.backlog = 128 << 10;
    let mut node = site.open(node.close().unwrap()).unwrap();
    site.pass(2000, &mut [&mut node]);
    // A base is under way, and holds the log and the data files too.
    (0..40).for_each(|number| put(&node, &number.to_string(), &"y".repeat(1000)));
    node.writer.want_base();
    node.bases.step();
    site.memory.state().is_down = true;
    let (before, mut lost) = (disk_bytes(&node), first);
    for round in 0..60 {
        churn(&node, 40);
        while node.store.poll().unwrap() {}
        site.pass(500, &mut [&mut node]);
        assert!(
            disk_bytes(&node) < before + (512 << 10),
            "{} bytes after {before}",
            disk_bytes(&node)
        );
        lost = if round == 30 { site.now() } else { lost };
    }
    assert_eq!(node.status().gaps, 1);

    site.memory.state().is_down = false;
    upload(&site, &mut node, "second");
    assert_eq!(value_at(&mut site, None).unwrap(), "second");
    assert_eq!(value_at(&mut site, Some(first)).unwrap(), "first");
    assert!(matches!(
        refusal(&mut site, Some(lost)),
        Error::OutOfRange { before: Some(_), after: Some(_), .. }
    ));
}

#[test]
fn a_full_disk_shows_its_gap_during_the_outage() {
    let mut site = Site::new(1, 1);
    let disk = SimDisk::new(SimOptions { capacity_bytes: Some(1 << 20), ..SimOptions::default() });
    let mut node = site.open(disk).unwrap();
    upload(&site, &mut node, "first");
    site.memory.state().is_down = true;
    for _ in 0..40 {
        churn(&node, 10);
        while node.store.poll().unwrap() {}
        site.pass(500, &mut [&mut node]);
    }
    assert_eq!((node.status().gaps, node.status().backlog_bytes), (1, 0));
    site.memory.state().is_down = false;
    upload(&site, &mut node, "second");
    assert_eq!((&*value_at(&mut site, None).unwrap(), node.status().gaps), ("second", 1));
}

#[test]
fn short_segments_count_with_their_own_size() {
    let mut site = Site::new(1, 1);
    let (disk, options) = (site.disk(), site.options().segment_size(4 << 20).log_size(32 << 20));
    let store = options.open_in(site.env(&disk), "/store").unwrap();
    let mut node = site.serve(disk, store).unwrap();
    site.flush(&mut node).unwrap();
    site.memory.state().is_down = true;
    for _ in 0..10 {
        churn(&node, 10);
        node.store.merge().unwrap();
        site.pass(500, &mut [&mut node]);
    }
    let (backlog, used) = (node.status().backlog_bytes, disk_bytes(&node));
    assert!((1..used).contains(&backlog), "{backlog} of {used}");
}

/// A value of 500 bytes.
fn long(text: &str) -> String {
    text.repeat(500)
}

#[test]
fn a_stalled_base_lets_the_store_merge_and_continues() {
    let (mut site, mut node, _) = archived(1);
    (0..300).for_each(|number| put(&node, &number.to_string(), &long("a")));
    let wanted = node.writer.want_base();
    site.pass(100, &mut []);
    // The base reads most rows.
    node.bases.step();
    while site.memory.names("base/").len() < 10 {
        node.bases.step();
    }
    site.memory.state().is_down = true;
    (0..300)
        .filter(|number| number % 3 > 0)
        .for_each(|number| put(&node, &number.to_string(), &long("b")));
    churn(&node, 1);
    assert!(!node.store.merge().unwrap(), "the images hold the data files");
    site.pass(2000, &mut [&mut node]);
    // The merge moves rows that the base has read already to where it has yet to read.
    assert!(node.store.merge().unwrap());

    site.memory.state().is_down = false;
    site.pass(10_000, &mut [&mut node]);
    let (disk, base) =
        (site.disk(), node.status().base.filter(|base| base.ms() >= wanted).unwrap());
    site.memory.state().objects.retain(|name, _| !name.starts_with("log/"));
    site.restore_to(&disk, RestoreOptions::new().at(base)).unwrap();
    let table = site.open(disk).unwrap().store.open_cask("t").unwrap();
    for number in 0..300 {
        let expected = long(if number % 3 > 0 { "b" } else { "a" });
        assert_eq!(table.get(number.to_string()).unwrap().unwrap(), expected.as_bytes());
    }
}

/// A base that begins during a pause for merges reads no live records at first.
#[test]
fn a_base_can_pause_before_its_first_read() {
    let (_site, node, _) = archived(1);
    (0..300).for_each(|number| put(&node, &number.to_string(), &long("a")));
    let mut base = StoreBase::begin(&node.store).unwrap();
    (0..300).for_each(|number| put(&node, &number.to_string(), &long("b")));
    churn(&node, 1);
    assert!(!node.store.merge().unwrap(), "the images hold the data files");
    base.pause();
    assert!(node.store.merge().unwrap());
}

#[test]
fn a_long_base_needs_neither_its_whole_log_nor_all_garbage_on_the_disk() {
    let mut site = Site::new(1, 1);
    site.settings.backlog = 96 << 10;
    let mut node = site.create().unwrap();
    (0..3000).for_each(|number| put(&node, &number.to_string(), &long("a")));
    let (before, mut written) = (disk_bytes(&node), 0);
    while node.status().base.is_none() {
        churn(&node, 10);
        written += 10 << 10;
        while node.store.poll().unwrap() {}
        site.clock.advance(Duration::from_millis(300));
        node.writer.guard();
        node.log.step();
        node.bases.step();
        assert!(
            disk_bytes(&node) < before + (512 << 10),
            "{} bytes after {before}",
            disk_bytes(&node)
        );
        assert!(node.status().error.is_none() && written < 4 << 20, "{:?}", node.status());
    }
    assert!(written > 3 * site.settings.backlog, "{written}");
    assert_eq!(site.restore(None).unwrap().store.open_cask("t").unwrap().len(), 3004);
}

#[test]
fn damaged_log_is_followed_by_one_new_base() {
    let (mut site, node, _) = archived(1);
    put(&node, "k", "MARKER");
    put(&node, "k", "second");
    node.store.rotate().and_then(|()| node.store.checkpoint()).unwrap();
    let disk = node.close().unwrap();
    let mut node = site.open(disk.clone()).unwrap();
    for (path, _) in disk.files() {
        let found = disk.read_all(&path).unwrap().windows(6).position(|bytes| bytes == b"MARKER");
        found.into_iter().for_each(|at| disk.flip_bit(&path, at as u64 * 8));
    }
    site.flush(&mut node).unwrap();
    assert_eq!((node.status().gaps, site.memory.names("lines/").len()), (1, 3));
    assert_eq!(value_at(&mut site, None).unwrap(), "second");
}

#[test]
fn an_archive_that_vanishes_is_awaited_and_then_mended() {
    let (mut site, mut node, first) = archived(1);
    let whole = std::mem::take(&mut site.memory.state().objects);
    for round in 0..10 {
        put(&node, "k", &round.to_string());
        site.pass(1000, &mut [&mut node]);
    }
    assert_eq!((node.status().phase, site.memory.names("lines/").len()), (Phase::Stalled, 0));
    // The chunks that went into the empty place are lost when the archive returns.
    let orphans = std::mem::replace(&mut site.memory.state().objects, whole);
    site.flush(&mut node).unwrap();
    assert_eq!(value_at(&mut site, None).unwrap(), "9");
    assert_eq!(value_at(&mut site, Some(first)).unwrap(), "first");

    // After a restart, a new archive outranks such chunks.
    site.memory.state().objects = orphans;
    let mut node = site.open(node.close().unwrap()).unwrap();
    site.flush(&mut node).unwrap();
    assert_eq!(value_at(&mut site, None).unwrap(), "9");
}

#[test]
fn an_archiver_notices_a_lost_chunk() {
    for restarts in [false, true] {
        let (mut site, mut node, _) = archived(1);
        for round in 0..3 {
            upload(&site, &mut node, &round.to_string());
        }
        let chunks = site.memory.names("log/");
        site.memory.state().objects.remove(&chunks[chunks.len() - 2]);
        assert!(site.archive().unwrap().list().unwrap().troubles[0].is_loss());
        if restarts {
            node = site.open(node.close().unwrap()).unwrap();
        }
        site.pass(5000, &mut [&mut node]);
        assert_eq!((value_at(&mut site, None).unwrap().as_str(), node.status().gaps), ("2", 1));
        let archive = site.archive().unwrap();
        assert_eq!(archive.list().unwrap().spans.len(), 2);
        assert_eq!(
            archive.changes((Time::from_ms(0), None), None, &mut |_| true).unwrap().len(),
            2
        );
    }
}

#[test]
fn retention_spares_the_times_of_an_object_that_returns() {
    let (mut site, mut node, first) = archived(1);
    // This chunk records that a base has existed.
    upload(&site, &mut node, "second");
    let done = site.memory.names("base/").into_iter().find(|name| name.ends_with("done")).unwrap();
    let content = site.memory.state().objects.remove(&done).unwrap();
    let mut node = site.open(node.close().unwrap()).unwrap();
    site.pass(20_000, &mut [&mut node]);
    assert!(site.archive().unwrap().verify(&mut |_| true).unwrap().findings[0].is_loss());
    site.memory.state().objects.insert(done, content);
    assert_eq!(value_at(&mut site, Some(first)).unwrap(), "first");
}

#[test]
fn checkpoint_while_stopped() {
    let (mut site, node, first) = archived(2);
    // A command writes to the store while no archiver runs, and its checkpoint drops that log.
    let disk = node.close().unwrap();
    site.pass(1000, &mut []);
    let store =
        site.options().history_time(Duration::ZERO).open_in(site.env(&disk), "/store").unwrap();
    store.cask("t").unwrap().put("k", "offline").unwrap();
    store.rotate().and_then(|()| store.checkpoint()).and_then(|()| store.close()).unwrap();
    let offline = site.now();
    site.pass(1000, &mut []);

    let mut node = site.open(disk).unwrap();
    site.flush(&mut node).unwrap();
    assert_eq!(node.status().gaps, 1);
    assert_eq!(value_at(&mut site, None).unwrap(), "offline");
    assert_eq!(value_at(&mut site, Some(first)).unwrap(), "first");
    assert!(matches!(refusal(&mut site, Some(offline)), Error::OutOfRange { .. }));
}

#[test]
fn lost_answer_is_repeated() {
    for start in ["lines/", "log/", "base/"] {
        let mut site = Site::new(1, 2);
        site.memory.state().loses_answers = Some(start);
        let mut node = site.create().unwrap();
        put(&node, "k", "first");
        site.pass(5000, &mut [&mut node]);
        assert_eq!(node.status().phase, Phase::Stalled, "{start}");
        site.memory.state().loses_answers = None;
        upload(&site, &mut node, "second");
        assert_eq!(site.memory.state().rewritten, None);
        assert_eq!(value_at(&mut site, None).unwrap(), "second");
        assert!(site.archive().unwrap().verify(&mut |_| true).unwrap().findings.is_empty());
    }
}

#[test]
fn idle_requests_are_bounded() {
    let mut site = Site::new(1, 2);
    site.settings = Settings::default();
    let mut node = site.create().unwrap();
    upload(&site, &mut node, "first");
    site.pass(60_000, &mut [&mut node]);
    let before = site.memory.state().requests;
    site.pass(3_600_000, &mut [&mut node]);
    // One chunk and two listings in a minute, and one pass of retention.
    let requests = site.memory.state().requests - before;
    assert!((175..=200).contains(&requests), "{requests}");
    assert!(node.status().age <= Some(Duration::from_secs(62)));
}

#[test]
fn retention_beside_restore() {
    let mut site = Site::new(1, 1);
    (site.settings.grace, site.settings.object_size) = (Duration::from_secs(30), 256);
    let mut node = site.create().unwrap();
    (0..100).for_each(|number| put(&node, &number.to_string(), &"x".repeat(300)));
    let first = upload(&site, &mut node, "first");
    // While the restore reads its first object, its time leaves the kept window, and retention runs several times.
    let (beside, clock) = (Mutex::new(Some(node)), site.clock.clone());
    let options = RestoreOptions::new().at(first).progress(move |_, _| {
        if let Some(mut node) = beside.lock().unwrap().take() {
            for round in 0..250 {
                put(&node, "k", &round.to_string());
                clock.advance(Duration::from_millis(100));
                node.work();
            }
        }
        true
    });
    let disk = site.disk();
    site.restore_to(&disk, options).unwrap();
    assert_eq!(site.open(disk).unwrap().store.open_cask("t").unwrap().len(), 101);
    assert!(matches!(refusal(&mut site, Some(first)), Error::OutOfRange { before: None, .. }));
    assert_eq!(site.memory.state().deleted, 0);
}

#[test]
fn retention_bounds_the_archive_and_keeps_its_window() {
    let mut site = Site::new(1, 2);
    let (mut node, mut sizes) = (site.create().unwrap(), Vec::new());
    for round in 0..120 {
        put(&node, "k", &round.to_string());
        site.pass(1000, &mut [&mut node]);
        sizes.push(site.memory.names("").len());
        if round % 10 == 9 {
            node = site.open(node.close().unwrap()).unwrap();
        }
    }
    assert!(
        sizes[60..].iter().max() <= sizes[..60].iter().max().map(|max| max + 5).as_ref(),
        "{sizes:?}"
    );
    let oldest = Time::from_ms(site.now().ms() - 9900);
    assert_eq!(value_at(&mut site, Some(oldest)).unwrap(), "110");
}

#[test]
fn a_time_during_a_crash_has_the_last_acknowledged_write() {
    for power in [None, Some(1), Some(2)] {
        let (mut site, mut node, _) = archived(1);
        put(&node, "k", "last");
        // The second crash comes before the archiver has run.
        let mut down = Vec::new();
        for _ in 0..2 {
            let disk = node.kill(power);
            site.pass(300, &mut []);
            down.push(site.now());
            site.pass(300, &mut []);
            node = site.open(disk).unwrap();
        }
        site.flush(&mut node).unwrap();
        for time in down {
            assert_eq!(value_at(&mut site, Some(time)).unwrap(), "last", "{power:?}");
        }
    }
}
