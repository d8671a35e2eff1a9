//! A watcher that has missed nothing resumes, although writes to other tables have pushed its last change out of the log.

use crate::common::{reopen, store};
use slotcask::watch::{EventKind, Position, Watch, Watcher};
use slotcask::{Error, MapChange, Store, TableOptions};
use std::task::{Context, Waker};
use std::time::Duration;

fn deliver(store: &Store) {
    for _ in 0..8 {
        store.poll().unwrap();
    }
}

/// Writes more than the log holds.
fn fill(store: &Store) {
    let other = store.cask("other").unwrap();
    for number in 0..150 * store.shard_count() {
        other.put((number % 64).to_le_bytes(), [7; 2000]).unwrap();
        store.poll().unwrap();
    }
    deliver(store);
}

fn as_text(position: &Position) -> Position {
    let parsed: Position = position.to_string().parse().unwrap();
    assert_eq!((position, position.to_string()), (&parsed, parsed.to_string()));
    parsed
}

fn values(store: &Store, watcher: &mut Watcher) -> Vec<u8> {
    deliver(store);
    let values = std::iter::from_fn(|| watcher.try_next()).filter_map(|event| match event.kind {
        EventKind::Put { value, .. } => Some(value[0]),
        EventKind::Created => None,
        kind => panic!("{kind:?}"),
    });
    values.collect()
}

/// Puts a value into the table of this kind, and returns a watch of it.
fn put(store: &Store, kind: &str, value: u8) -> Watch {
    macro_rules! put {
        ($table:expr) => {{
            let table = $table.unwrap();
            table.put("k", [value]).unwrap();
            table.watch()
        }};
    }
    match kind {
        "fixed" => put!(store.open_table(kind)),
        "large" => put!(store.large(kind)),
        "key" => put!(store.cask(kind)).key("k"),
        _ => put!(store.cask(kind)),
    }
}

#[test]
fn every_kind_of_table_resumes_after_a_restart() {
    let kinds = ["fixed", "large", "key", "cask"];
    for (kind, shards) in kinds.into_iter().flat_map(|kind| [(kind, 1), (kind, 3)]) {
        let (store, disk) = store(1, shards);
        store.create_table("fixed", TableOptions::fixed(1, 1)).unwrap();
        let mut watcher = put(&store, kind, 0).start().unwrap();
        drop(put(&store, kind, 1));
        assert_eq!(values(&store, &mut watcher), [1]);
        let early = watcher.position();
        fill(&store);
        store.close().unwrap();
        let store = reopen(&disk, shards).unwrap();
        let (position, end) = (watcher.position(), watcher.try_next().unwrap());
        assert_eq!(position.to_string(), end.position.to_string());
        let mut again = put(&store, kind, 2).from(as_text(&position)).start().unwrap();
        assert_eq!(values(&store, &mut again), [2]);
        let refused = put(&store, kind, 3).from(early).start();
        assert!(matches!(refused, Err(Error::Compacted { .. })), "{refused:?}");
    }
}

#[test]
fn a_typed_watch_resumes_while_its_future_waits() {
    let (store, _disk) = store(1, 1);
    let map = store.map::<u64, u64>("map").unwrap();
    let mut changes = map.watch().start().unwrap();
    let mut next = Box::pin(changes.recv_async());
    assert!(next.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    fill(&store);
    drop(next);
    let mut again = map.watch().from(changes.position()).start().unwrap();
    map.put(&2, &2).unwrap();
    deliver(&store);
    let change = again.recv_timeout(Duration::ZERO);
    assert!(matches!(change, Some(Ok(MapChange::Put { key: 2, .. }))), "{change:?}");
}

#[test]
fn the_positions_before_and_of_an_event_cover_the_quiet_shards() {
    let (store, _disk) = store(1, 3);
    let mut watcher = put(&store, "cask", 0).start().unwrap();
    assert!(values(&store, &mut watcher).is_empty());
    fill(&store);
    let (first, second) = (put(&store, "cask", 1), put(&store, "cask", 2));
    deliver(&store);
    let (before, event) = (watcher.position(), watcher.try_next().unwrap());
    assert_eq!(values(&store, &mut first.from(before).start().unwrap()), [1, 2]);
    assert_eq!(values(&store, &mut second.from(as_text(&event.position)).start().unwrap()), [2]);
}

#[test]
fn a_position_never_passes_a_change_that_was_not_taken() {
    // The change waits in the queue, or the full queue has refused it.
    for room in [100, 1] {
        let (store, _disk) = store(1, 1);
        let watcher = put(&store, "cask", 0).buffer(room, 1 << 20).start().unwrap();
        let watch = put(&store, "cask", 1);
        fill(&store);
        let refused = watch.from(watcher.position()).start();
        assert!(matches!(refused, Err(Error::Compacted { .. })), "{refused:?}");
    }
}

#[test]
fn a_watch_of_other_changes_learns_that_it_has_missed_them() {
    let (store, _disk) = store(1, 1);
    let (table, quiet) = (store.cask("cask").unwrap(), store.cask("quiet").unwrap());
    let watches =
        [quiet.watch(), table.watch().key("a"), table.watch().prefix("a"), table.watch().no_puts()];
    let watchers = watches.map(|watch| watch.start().unwrap());
    table.put("k", "missed").unwrap();
    fill(&store);
    for watcher in watchers {
        let refused = table.watch().from(as_text(&watcher.position())).start();
        assert!(matches!(refused, Err(Error::Compacted { .. })), "{refused:?}");
    }
}

#[test]
fn the_position_of_a_watcher_equals_that_of_its_last_event() {
    let (store, _disk) = store(1, 1);
    let mut watcher = put(&store, "cask", 0).start().unwrap();
    let event = watcher.try_next().unwrap();
    fill(&store);
    assert_eq!(watcher.position(), event.position);
}
