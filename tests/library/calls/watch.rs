//! Guarantees of watches, one per test. Several tests cover mistakes of other systems: slow watchers that lose events,
//! progress events that do not advance, a gap between a scan and its watch, heartbeats that push events out of the
//! buffer, and wrong previous values after conditional writes.

use crate::common::{ROOT, World, crash, tiny};
use slotcask::watch::{CancelReason, Event, EventKind, Position, Previous, Receiver, Watcher};
use slotcask::{CaskOptions, Error, Options, Store, TableOptions, WriteOptions};
use slotcask_io::sim::env_of;
use slotcask_io::{SimDisk, SimOptions};
use slotcask_testing::wait::waker;
use std::task::{Context, Poll};
use std::time::Duration;

/// Polls the store until it has no work left, and returns all events.
fn drain(store: &Store, watcher: &mut Receiver) -> Vec<Event> {
    let mut events = Vec::new();
    loop {
        let done = store.poll().unwrap();
        let before = events.len();
        events.extend(std::iter::from_fn(|| watcher.try_next()));
        if let Some(EventKind::Canceled { reason: CancelReason::Failed(reason) }) =
            events.last().map(|event: &Event| &event.kind)
        {
            panic!("{reason}");
        }
        if !done && events.len() == before {
            return events;
        }
    }
}

fn text(event: &Event) -> String {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let key = text(event.key().unwrap_or_default());
    match &event.kind {
        EventKind::Put { value, .. } => format!("put {key} {}", text(value)),
        EventKind::Delete { .. } => format!("delete {key}"),
        EventKind::Expire { .. } => format!("expire {key}"),
        EventKind::DeleteRange { range } => format!("range {}", text(&range.start)),
        EventKind::Canceled { reason } => format!("canceled {reason:?}"),
        kind => format!("{kind:?}").to_lowercase(),
    }
}

fn texts(store: &Store, watcher: &mut Receiver) -> Vec<String> {
    drain(store, watcher).iter().map(text).collect()
}

#[test]
fn both_kinds_of_tables_tell_what_happens() {
    let world = World::new(tiny(1)).run();
    let store = &world.store;
    let options = TableOptions::fixed(2, 1).ordered(true).deadlines(true);
    let fixed = store.create_table("f", options).unwrap();
    let cask = store.create_cask("c", &CaskOptions::new().ordered(true)).unwrap();
    let short = WriteOptions::new().ttl(Duration::from_secs(2));
    let (mut of_fixed, mut of_cask) =
        (fixed.watch().start().unwrap(), cask.watch().start().unwrap());
    macro_rules! change {
        ($table:expr) => {
            $table.put("a1", "1").unwrap();
            $table.put_with("a2", "2", &short).unwrap();
            $table.delete("a1").unwrap();
            $table.put("b1", "3").unwrap();
            $table.delete_range("b".."c").unwrap();
        };
    }
    change!(fixed);
    change!(cask);
    let mut before = texts(store, &mut of_fixed);
    world.clock.advance(Duration::from_secs(5));
    before.extend(texts(store, &mut of_fixed));
    store.clear_table("f").unwrap();
    store.clear_table("c").unwrap();
    before.extend(texts(store, &mut of_fixed));
    let expected = [
        "created",
        "put a1 1",
        "put a2 2",
        "delete a1",
        "put b1 3",
        "range b",
        "expire a2",
        "clear",
    ];
    assert_eq!(before, expected);
    assert_eq!(texts(store, &mut of_cask), expected);
    store.drop_table("f").unwrap();
    assert_eq!(texts(store, &mut of_fixed), ["canceled TableDropped"]);
    assert!(of_fixed.has_ended() && of_fixed.recv().is_none());
    store.close().unwrap();
    assert_eq!(text(&of_cask.recv().unwrap()), "canceled StoreClosed");
    assert!(matches!(cask.watch().start(), Err(Error::Closed)));
}

#[test]
fn keys_ranges_and_filters() {
    let world = World::new(tiny(3)).run();
    let (store, cask) = (&world.store, world.store.cask("c").unwrap());
    let watches = [
        cask.watch().key("ab"),
        cask.watch().prefix("a"),
        cask.watch().range("ab"..="b"),
        cask.watch().no_puts(),
        cask.watch().prefix("b").no_deletes(),
    ];
    let mut watchers = watches.map(|watch| watch.start().unwrap());
    for key in ["a", "ab", "b", "c"] {
        cask.put(key, "").unwrap();
        cask.delete(key).unwrap();
    }
    let told = watchers.each_mut().map(|watcher| {
        let mut texts = texts(store, watcher);
        // Events of different shards have no common order.
        texts.retain(|text| text != "created");
        texts.iter_mut().for_each(|text| *text = text.replace("put ", "+").replace("delete ", "-"));
        texts.sort();
        texts.join(",").replace(' ', "")
    });
    assert_eq!(told, ["+ab,-ab", "+a,+ab,-a,-ab", "+ab,+b,-ab,-b", "-a,-ab,-b,-c", "+b"]);
}

/// A slow watcher gets all events, although its buffer is smaller.
#[test]
fn a_slow_watcher_loses_nothing() {
    let world = World::new(tiny(1).history_size(16 << 20)).run();
    let (store, cask) = (&world.store, world.store.cask("c").unwrap());
    let mut watcher = cask.watch().buffer(3, 100).start().unwrap();
    for number in 0..600 {
        cask.put("k", format!("{number}")).unwrap();
        store.poll().unwrap();
        assert!(watcher.waiting() <= 3);
    }
    let told = texts(store, &mut watcher);
    let expected = (0..600).map(|number| format!("put k {number}"));
    assert!(told[1..].iter().cloned().eq(expected), "{} events, {:?}", told.len(), told.last());
}

/// Progress events follow the log, also without events for the watcher.
#[test]
fn progress_goes_on_with_the_log_and_takes_no_room() {
    let world = World::new(tiny(1)).run();
    let (store, cask) = (&world.store, world.store.cask("c").unwrap());
    let watch = cask.watch().key("quiet").buffer(1, 1).progress(Duration::from_secs(1));
    let mut watcher = watch.start().unwrap();
    let mut last = watcher.position();
    assert_eq!(texts(store, &mut watcher), ["created"]);
    for _ in 0..3 {
        cask.put("other", "").unwrap();
        world.clock.advance(Duration::from_secs(2));
        let events = drain(store, &mut watcher);
        assert!(!events.is_empty() && events.iter().all(|event| event.kind == EventKind::Progress));
        assert!(watcher.position() != last);
        last = watcher.position();
    }
    // No progress is reported while events wait in the buffer.
    cask.put("quiet", "1").unwrap();
    for _ in 0..5 {
        world.clock.advance(Duration::from_secs(2));
        store.poll().unwrap();
    }
    assert_eq!(text(&watcher.try_next().unwrap()), "put quiet 1");
    watcher.ask_progress();
    store.poll().unwrap();
    assert_eq!(watcher.try_next().unwrap().kind, EventKind::Progress);
}

/// A watch that continues after a crash misses no event and repeats none.
#[test]
fn a_watch_goes_on_after_a_crash_without_gap_or_repetition() {
    let options = tiny(2).history_size(1 << 20);
    let world = World::new(options.clone()).run();
    let cask = world.store.cask("c").unwrap();
    let mut watcher = cask.watch().start().unwrap();
    for number in 0..20 {
        cask.put(format!("{number}"), "").unwrap();
    }
    let before: Vec<Event> = drain(&world.store, &mut watcher).into_iter().take(8).collect();
    let token = before[7].position.to_string();
    let store = options.open_in(env_of(2, &crash(&world.disk)), ROOT).unwrap();
    let cask = store.open_cask("c").unwrap();
    cask.put("20", "").unwrap();
    let mut again = cask.watch().from(token.parse().unwrap()).start().unwrap();
    let after = drain(&store, &mut again);
    let mut keys: Vec<u32> = before
        .iter()
        .chain(&after)
        .filter_map(|event| event.key())
        .map(|key| String::from_utf8_lossy(key).parse().unwrap())
        .collect();
    keys.sort_unstable();
    assert!(keys.into_iter().eq(0..=20));
}

/// Previous values include those written by a compare-and-swap.
#[test]
fn previous_values_are_right_after_conditional_writes() {
    let world = World::new(tiny(1)).run();
    let store = &world.store;
    let fixed = store.create_table("f", TableOptions::fixed(1, 1)).unwrap();
    let cask = world.store.cask("c").unwrap();
    macro_rules! check {
        ($table:expr) => {{
            $table.put("k", "0").unwrap();
            let mut watcher = $table.watch().previous(true).start().unwrap();
            let mut silent = $table.watch().start().unwrap();
            $table.compare_and_swap("k", Some(b"0"), Some(b"1")).unwrap().unwrap();
            $table.put("k", "2").unwrap();
            $table.update("k", |_| Some(b"3".to_vec())).unwrap();
            $table.delete("k").unwrap();
            $table.put("k", "4").unwrap();
            let previous = |event: &Event| match &event.kind {
                EventKind::Put { previous, .. } | EventKind::Delete { previous, .. } => {
                    previous.clone()
                }
                _ => Previous::Unavailable,
            };
            let told: Vec<Previous> =
                drain(store, &mut watcher)[1..].iter().map(previous).collect();
            let value = |text: &str| Previous::Value(text.as_bytes().into());
            assert_eq!(told, [value("0"), value("1"), value("2"), value("3"), Previous::Absent]);
            assert!(
                drain(store, &mut silent)[1..]
                    .iter()
                    .map(previous)
                    .all(|at| at == Previous::NotAsked)
            );
        }};
    }
    check!(fixed);
    check!(cask);
}

#[test]
fn what_has_left_the_log_is_said() {
    let world = World::new(tiny(1)).run();
    let (store, cask) = (&world.store, world.store.cask("c").unwrap());
    let mut slow = cask.watch().buffer(1, 1).start().unwrap();
    let start = slow.position();
    let fill = || {
        for number in 0..400 {
            cask.put("k", [number as u8; 500]).unwrap();
            store.poll().unwrap();
        }
    };
    fill();
    fill();
    let Err(Error::Compacted { oldest }) = cask.watch().from(start).start() else {
        panic!("the log keeps more than it may")
    };
    assert!(cask.watch().from(oldest).start().is_ok());
    let events = drain(store, &mut slow);
    let last = &events.last().unwrap().kind;
    let EventKind::Compacted { oldest } = last else { panic!("{last:?}") };
    let mut again = cask.watch().from(oldest.clone()).start().unwrap();
    assert!(drain(store, &mut again).len() > 1);
    assert!(drain(store, &mut cask.watch().from_oldest().start().unwrap()).len() > 1);
}

#[test]
fn what_cannot_be_watched_is_refused_by_name() {
    let world = World::new(tiny(1).watchers_max(2)).run();
    let (store, cask) = (&world.store, world.store.cask("c").unwrap());
    let fixed = store.create_table("f", TableOptions::fixed(2, 1)).unwrap();
    let first = cask.watch().start().unwrap();
    let second = fixed.watch().start().unwrap().into_receiver();
    assert!(matches!(cask.watch().start(), Err(Error::TooManyWatchers { max: 2 })));
    drop(second);
    assert!(cask.watch().start().is_ok());
    assert!(matches!(fixed.watch().key("abc").start(), Err(Error::KeyLength { .. })));
    let refused = fixed.watch().buffer(0, 1).start();
    assert!(matches!(refused, Err(Error::Options { option: "buffer", .. })));
    let other = tiny(1).open_in(env_of(77, &SimDisk::new(SimOptions::default())), ROOT).unwrap();
    let elsewhere = other.cask("c").unwrap().watch().from(first.position()).start();
    assert!(matches!(elsewhere, Err(Error::Options { option: "from", .. })), "{elsewhere:?}");
    assert!("nonsense".parse::<Position>().is_err());
    let inside = cask.update("k", |_| {
        assert!(matches!(fixed.watch().start(), Err(Error::Reentered)));
        None
    });
    inside.unwrap();
}

#[test]
fn futures_are_woken() {
    let world = World::new(tiny(1)).run();
    let (store, cask) = (&world.store, world.store.cask("c").unwrap());
    let mut watcher = cask.watch().start().unwrap();
    assert_eq!(texts(store, &mut watcher), ["created"]);
    let (bell, rung) = std::sync::mpsc::channel();
    let waker = waker(move || _ = bell.send(()));
    let mut context = Context::from_waker(&waker);
    assert!(watcher.poll_recv(&mut context).is_pending());
    cask.put("k", "").unwrap();
    store.poll().unwrap();
    assert_eq!(rung.try_iter().count(), 1);
    assert!(matches!(watcher.poll_recv(&mut context), Poll::Ready(Some(_))));
}

/// The watch begins exactly where the scan ended, so that no change is lost in between.
#[test]
fn a_scan_and_its_watch_have_no_gap_beside_writers() {
    let dir = tempfile::tempdir().unwrap();
    let options =
        Options::new().shards(2).log_size(64 << 20).durability(slotcask::Durability::Buffered);
    let store = options.open(dir.path()).unwrap();
    let cask = store.cask("c").unwrap();
    let write = |writer: u64| {
        let mut random = fastrand::Rng::with_seed(writer);
        for _ in 0..20_000 {
            let word = random.u64(..);
            let key = format!("{}{}", writer % 2, word >> 56);
            if word >> 50 & 3 == 0 {
                cask.delete(key).unwrap();
            } else {
                cask.put(key, word.to_le_bytes()).unwrap();
            }
        }
    };
    let follow = |prefix: &str| -> (slotcask::watch::Pairs, Watcher) {
        let (mut pairs, mut watcher) = cask.scan_and_watch(prefix).unwrap();
        // Follow the changes until each writer has put its last key.
        let mut left = 2;
        pairs.retain(|key, _| {
            left -= usize::from(key.ends_with(b"end"));
            !key.ends_with(b"end")
        });
        while left > 0 {
            let event = watcher.recv().unwrap();
            match &event.kind {
                EventKind::Put { key, .. } if key.ends_with(b"end") => left -= 1,
                EventKind::Put { key, value, .. } => {
                    drop(pairs.insert(key.to_vec(), value.to_vec()))
                }
                EventKind::Delete { key, .. } => {
                    assert!(pairs.remove(&**key).is_some(), "a delete was told twice");
                }
                EventKind::Created => {}
                kind => panic!("{kind:?}"),
            }
        }
        (pairs, watcher)
    };
    std::thread::scope(|scope| {
        let writers: Vec<_> = (0..4).map(|writer| scope.spawn(move || write(writer))).collect();
        let followers: Vec<_> = ["0", "1"].map(|prefix| scope.spawn(move || follow(prefix))).into();
        writers.into_iter().for_each(|writer| writer.join().unwrap());
        for key in ["0-end", "0+end", "1-end", "1+end"] {
            cask.put(key, "").unwrap();
        }
        for (prefix, follower) in ["0", "1"].iter().zip(followers) {
            let (mut pairs, mut watcher) = follower.join().unwrap();
            // The other shard may have more events.
            store.sync().unwrap();
            watcher.ask_progress();
            loop {
                let event = watcher.recv().unwrap();
                match &event.kind {
                    EventKind::Progress => break,
                    EventKind::Put { key, value, .. } => {
                        drop(pairs.insert(key.to_vec(), value.to_vec()))
                    }
                    EventKind::Delete { key, .. } => drop(pairs.remove(&**key)),
                    kind => panic!("{kind:?}"),
                }
            }
            let all = cask.iter().map(Result::unwrap);
            let expected =
                all.filter(|(key, _)| key.starts_with(prefix.as_bytes()) && !key.ends_with(b"end"));
            let expected: slotcask::watch::Pairs = expected.collect();
            assert!(pairs == expected, "{} keys, not {}", pairs.len(), expected.len());
        }
    });
    // Closing the store ends all watches.
    let mut last = cask.watch().start().unwrap();
    store.close().unwrap();
    let ends = std::iter::from_fn(|| last.recv()).last().unwrap();
    assert_eq!(ends.kind, EventKind::Canceled { reason: CancelReason::StoreClosed });
}
