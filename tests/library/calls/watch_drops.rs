//! A mirror of a map follows a watch, live or from a saved position. Whatever removes the map's rows, the mirror ends up
//! equal to the map, or gets an error.

use crate::common::{ROOT, timed_world, tiny};
use slotcask::watch::Position;
use slotcask::{CaskOptions, Changes, Map, MapChange, Result, Store, WriteOptions};
use slotcask_io::sim::SimClock;
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

type Rows = BTreeMap<u32, u32>;

fn open(shards: u32) -> (Store, Arc<SimClock>) {
    let (env, _disk, clock) = timed_world(1);
    let options = tiny(shards).history_size(8 << 20);
    (options.open_in(env, ROOT).unwrap(), clock)
}

fn prices(store: &Store) -> Map<u32, u32> {
    store.map("prices").unwrap()
}

/// Fills the map, and returns its rows and their watch.
fn mirror(store: &Store) -> (Rows, Changes<u32, u32>) {
    prices(store).put_many(&Vec::from_iter((0..20).map(|key| (key, key)))).unwrap();
    let (rows, changes) = prices(store).watch().scan().unwrap();
    (Rows::from_iter(rows), changes)
}

/// Takes the changes that the store has now, by turns through the blocking call and the future.
fn drain(store: &Store, changes: &mut Changes<u32, u32>) -> Vec<Result<MapChange<u32, u32>>> {
    store.sync().unwrap();
    while store.poll().unwrap() {}
    let mut context = Context::from_waker(Waker::noop());
    let next = |turn: u32| match turn % 2 {
        0 => changes.recv_timeout(Duration::ZERO),
        _ => match pin!(changes.recv_async()).poll(&mut context) {
            Poll::Ready(change) => change,
            Poll::Pending => None,
        },
    };
    (0..).map_while(next).collect()
}

/// Applies the changes to `rows`. Returns `None` if the program was told to read again.
fn follow(store: &Store, mut rows: Rows, changes: Result<Changes<u32, u32>>) -> Option<Rows> {
    for change in drain(store, &mut changes.ok()?) {
        match change.ok()? {
            MapChange::Put { key, value } => _ = rows.insert(key, value),
            MapChange::Delete { key } | MapChange::Expire { key } => _ = rows.remove(&key),
            MapChange::Removed(keys) => rows.retain(|key, _| !keys.contains(key)),
            MapChange::Unnamed | MapChange::Reread => return None,
            _ => {}
        }
    }
    Some(rows)
}

fn migrate(store: &Store, f: fn(u32, u32) -> Option<(u32, u32)>) -> Result<()> {
    let open = |name: &str| store.map::<u32, u32>(name);
    store.migrate_in_place("001", "prices", open, open, f).map(drop)
}

#[test]
fn no_change_of_the_catalogue_leaves_a_row_in_the_mirror() {
    type Removal = fn(&Store) -> Result<()>;
    let removals: [(&str, Removal); 8] = [
        ("drop", |store| store.drop_table("prices")),
        ("clear", |store| store.clear_table("prices")),
        ("rename away", |store| store.rename_table("prices", "old")),
        ("replace", |store| {
            store.map::<u32, u32>("import").and_then(|_| store.rename_table("import", "prices"))
        }),
        ("migrate", |store| migrate(store, |key, value| (key < 5).then_some((key, value)))),
        ("merge", |store| migrate(store, |key, value| Some((key % 5, value)))),
        ("drop and pin", |store| {
            store.drop_table("prices")?;
            store.map_with::<u32, u32>("prices", CaskOptions::new().pinned(1)).map(drop)
        }),
        ("drop and load", |store| {
            store.drop_table("prices")?;
            store.map_with::<u32, u32>("prices", CaskOptions::new())?.load([(1, 1)]).map(drop)
        }),
    ];
    // With another watcher that lags, the shared read meets the change after the watch has resumed.
    for (shards, is_live) in [(1, true), (1, false), (4, true), (4, false)] {
        for (name, remove) in removals {
            let (store, _) = open(shards);
            let (rows, live) = mirror(&store);
            let (position, live) = (live.position(), is_live.then_some(live));
            remove(&store).and_then(|()| prices(&store).put(&3, &33)).unwrap();
            let expected: Rows = prices(&store).iter().map(Result::unwrap).collect();
            let resumed = prices(&store).watch().from(position).start();
            for changes in [resumed].into_iter().chain(live.map(Ok)) {
                let found = follow(&store, rows.clone(), changes);
                assert!(found.as_ref().is_none_or(|it| *it == expected), "{name}: {found:?}");
            }
        }
    }
}

#[test]
fn a_watch_goes_on_with_the_new_map_and_reports_no_other_drop() {
    let (store, _) = open(4);
    let (rows, position) = (mirror(&store).0, mirror(&store).1.position());
    store.cask("other").and_then(|_| store.drop_table("other")).unwrap();
    let resume = || prices(&store).watch().from(position.clone()).start();
    assert!(drain(&store, &mut resume().unwrap()).is_empty());
    store.drop_table("prices").and_then(|()| prices(&store).put(&3, &33)).unwrap();
    assert_eq!(follow(&store, rows, resume()), Some(Rows::from([(3, 33)])));
}

#[test]
fn no_progress_passes_a_rename_before_the_watch_has_ended() {
    for shards in [1, 4] {
        let (store, clock) = open(shards);
        let (rows, _) = mirror(&store);
        let mut changes = prices(&store).watch().progress(Duration::from_secs(1)).start().unwrap();
        let mut saved: Position = changes.position();
        store.map::<u32, u32>("import").unwrap();
        store.rename_table("import", "prices").unwrap();
        while !changes.has_ended() {
            clock.advance(Duration::from_secs(1));
            store.poll().unwrap();
            if let Some(Ok(MapChange::Progress)) = changes.recv_timeout(Duration::ZERO) {
                saved = changes.position();
            }
        }
        assert_eq!(follow(&store, rows, prices(&store).watch().from(saved).start()), None);
    }
}

#[test]
fn a_merge_reports_the_expired_rows_that_it_drops() {
    let (store, clock) = open(1);
    let map = store.map_with::<u32, u32>("prices", CaskOptions::new()).unwrap();
    // The dead records make the merge worth its while.
    (0..100).for_each(|value| map.put(&1, &value).unwrap());
    map.put_with(&2, &2, &WriteOptions::new().ttl(Duration::from_secs(1))).unwrap();
    let (rows, position) = map.watch().scan().map(|(rows, it)| (rows, it.position())).unwrap();
    store.poll().and_then(|_| store.rotate()).and_then(|()| store.checkpoint()).unwrap();
    clock.advance(Duration::from_secs(2));
    assert!(store.merge().unwrap());
    let found = follow(&store, Rows::from_iter(rows), map.watch().from(position).start());
    assert_eq!(found, Some(Rows::from([(1, 99)])));
}

#[test]
fn the_error_of_a_resumed_watch_advises_against_its_position() {
    let (store, _) = open(1);
    let position = mirror(&store).1.position();
    migrate(&store, |key, value| Some((key, value))).unwrap();
    let mut resumed = prices(&store).watch().from(position).start().unwrap();
    let error = drain(&store, &mut resumed).into_iter().find_map(Result::err).unwrap();
    assert!(error.to_string().contains("without a position"), "{error}");
}
