//! Watches of each kind of table, on a store and on its copies.

use super::copies::{archive, follow, restore};
use super::sample::{LATE_MS, PATIENCE, Rows, Sample, key, text, value, with_table};
use slotcask::archive::RestoreOptions;
use slotcask::watch::{EventKind, Position, Watcher};
use slotcask::{Error, Store, tools};

/// Applies events to `rows` until they equal `expected`. Panics if an event is missing.
fn replay(name: &str, mut watcher: Watcher, mut rows: Rows, expected: &Rows) {
    assert_ne!(rows, *expected);
    while rows != *expected {
        let event = watcher.recv_timeout(PATIENCE);
        let event = event.unwrap_or_else(|| panic!("{name}: {rows:?}, not {expected:?}"));
        assert!(!event.is_last(), "{name}: {event:?}");
        match &event.kind {
            // A large table reports no expiry.
            EventKind::Put { key, deadline_ms: Some(..LATE_MS), .. } if name == "large" => {
                rows.remove(&text(key));
            }
            EventKind::Put { key, value, deadline_ms, .. } => {
                rows.insert(text(key), (text(value), *deadline_ms));
            }
            _ => rows.retain(|key, _| !event.removes(key.as_bytes())),
        }
    }
}

/// Writes a round, and asserts that the events of `watched` lead from the old rows to the new ones.
fn watch_a_round(sample: &mut Sample, watched: &Store) {
    let watch = |name: &str| with_table!(watched, name, |table| table.watch().start().unwrap());
    let before = sample.expected.clone();
    let watchers: Vec<_> = before.keys().copied().map(watch).collect();
    sample.write();
    for ((name, rows), watcher) in before.into_iter().zip(watchers) {
        replay(name, watcher, rows, &sample.expected[name]);
    }
}

#[test]
fn events_report_all_puts_deletes_expiries_and_evictions() {
    for mut sample in Sample::both() {
        let store = sample.store.clone();
        watch_a_round(&mut sample, &store);
    }
}

#[test]
fn a_follower_has_the_events_of_all_tables() {
    for mut sample in Sample::both() {
        let (_leader, follower) = follow(&sample);
        watch_a_round(&mut sample, &follower.store().unwrap());
    }
}

/// Puts a row, and returns the position of its event.
fn position_of_put(store: &Store) -> Position {
    let table = store.open_cask("cask").unwrap();
    let mut watcher = table.watch().no_deletes().start().unwrap();
    table.put(key(0), value(0, 99)).unwrap();
    store.sync().unwrap();
    let mut events = std::iter::from_fn(|| watcher.recv_timeout(PATIENCE));
    events.find(|event| event.key().is_some()).unwrap().position
}

#[test]
fn a_backup_and_a_restore_refuse_the_positions_of_writes_that_they_lack() {
    let mut sample = Sample::new(3, None);
    archive(&sample).stop(PATIENCE).unwrap();
    sample.store.backup(sample.path("backup")).unwrap();
    let (position, expected) = (position_of_put(&sample.store), sample.expected.clone());
    restore(&sample, RestoreOptions::new());
    for name in ["backup", "restored"] {
        let copy = sample.open(name);
        let assert_refused = || {
            let watch = copy.open_cask("cask").unwrap().watch().from(position.clone());
            let error = watch.start().map(drop).expect_err(name);
            assert!(matches!(error, Error::Diverged { .. }), "{name}: {error}");
        };
        assert_refused();
        (sample.store, sample.expected) = (copy.clone(), expected.clone());
        watch_a_round(&mut sample, &copy);
        // Other records have the sequences of the position by now.
        assert_refused();
    }
}

#[test]
fn no_watch_continues_on_the_result_of_a_reshard_or_salvage() {
    let sample = Sample::new(1, None);
    let position = position_of_put(&sample.store);
    sample.store.close().unwrap();
    let (env, source) = (sample.options.env(), sample.path("store"));
    tools::reshard(&env, &source, &sample.path("resharded"), 1).unwrap();
    tools::salvage(&env, &source, &sample.path("salvaged")).unwrap();
    let [resharded, salvaged] = ["resharded", "salvaged"].map(|name| {
        let table = sample.open(name).open_cask("cask").unwrap();
        table.watch().from(position.clone()).start().map(drop).expect_err(name)
    });
    assert!(matches!(resharded, Error::Options { .. }), "{resharded}");
    assert!(matches!(salvaged, Error::Compacted { .. }), "{salvaged}");
}
