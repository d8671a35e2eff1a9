//! Outages of the back end, stops of the store, and the cost of waiting.

use super::{archived, churn, put, refusal, value_at};
use slotcask::archive::parts::writer::Settings;
use slotcask::archive::{Error, Phase, RestoreOptions, Time};
use slotcask_explore::archives::{Node, Site};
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
    put(&node, "k", "third");
    site.flush(&mut node).unwrap();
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
    put(&node, "k", "second");
    site.flush(&mut node).unwrap();
    assert_eq!(value_at(&mut site, None).unwrap(), "second");
    assert_eq!(value_at(&mut site, Some(first)).unwrap(), "first");
    assert!(matches!(
        refusal(&mut site, Some(lost)),
        Error::OutOfRange { before: Some(_), after: Some(_), .. }
    ));
}

#[test]
fn a_stalled_base_lets_the_store_merge_and_continues() {
    let (mut site, mut node, _) = archived(2);
    let fill = |node: &Node, value: &str, step| {
        (0..200).step_by(step).for_each(|it| put(node, &it.to_string(), value))
    };
    fill(&node, &"a".repeat(500), 1);
    let wanted = node.writer.want_base();
    site.pass(100, &mut []);
    for _ in 0..3 {
        node.bases.step();
    }
    site.memory.state().is_down = true;
    fill(&node, &"b".repeat(500), 2);
    churn(&node, 1);
    assert!(!node.store.merge().unwrap(), "the images hold the data files");
    site.pass(2000, &mut [&mut node]);
    assert!(node.store.merge().unwrap());

    site.memory.state().is_down = false;
    site.pass(10_000, &mut [&mut node]);
    let base = node.status().base.filter(|base| base.ms() >= wanted).unwrap();
    let table = site.restore(Some(base)).unwrap().store.open_cask("t").unwrap();
    for number in 0..200 {
        let expected = if number % 2 == 0 { "b" } else { "a" }.repeat(500);
        assert_eq!(table.get(number.to_string()).unwrap().unwrap(), expected.as_bytes());
    }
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
        put(&node, "k", "second");
        site.flush(&mut node).unwrap();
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
    put(&node, "k", "first");
    site.flush(&mut node).unwrap();
    site.pass(60_000, &mut [&mut node]);
    let before = site.memory.state().requests;
    site.pass(3_600_000, &mut [&mut node]);
    // One chunk and one listing in a minute, and one pass of retention.
    let requests = site.memory.state().requests - before;
    assert!((118..=135).contains(&requests), "{requests}");
    assert!(node.status().age <= Some(Duration::from_secs(62)));
}

#[test]
fn retention_beside_restore() {
    let mut site = Site::new(1, 1);
    (site.settings.grace, site.settings.object_size) = (Duration::from_secs(30), 256);
    let mut node = site.create().unwrap();
    (0..100).for_each(|number| put(&node, &number.to_string(), &"x".repeat(300)));
    put(&node, "k", "first");
    let first = site.flush(&mut node).unwrap();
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
