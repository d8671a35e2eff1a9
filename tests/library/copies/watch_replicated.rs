//! Watches on followers, also while a follower is copied again from its leader, and after its promotion.

use crate::common::copies::{follow_to_end, lead};
use crate::common::real_store;
use slotcask::watch::{CancelReason, Event, EventKind, Previous, Watcher};
use slotcask::{CaskOptions, Error, Options, Table, TableOptions, WriteOptions};
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(60);

fn options() -> Options {
    Options::new().shards(2).log_size(8 << 20)
}

fn put(table: &Table, numbers: std::ops::Range<u64>) {
    numbers.for_each(|number| table.put(number.to_le_bytes(), [0]).expect("a write"));
}

/// Receives `count` numbers.
fn take(watcher: &mut Watcher, count: usize) -> Vec<u64> {
    let mut numbers = Vec::new();
    while numbers.len() < count {
        let event: Event = watcher.recv_timeout(PATIENCE).expect("an event");
        match &event.kind {
            EventKind::Put { key, .. } => {
                numbers.push(u64::from_le_bytes(key[..].try_into().expect("a number")));
            }
            EventKind::Created => {}
            kind => panic!("{kind:?}"),
        }
    }
    numbers.sort_unstable();
    numbers
}

#[test]
fn a_position_holds_on_another_copy_and_after_its_promotion() {
    let (dir, store) = real_store(options());
    let table = store.create_table("t", TableOptions::fixed(8, 1)).expect("a table");
    let leader = lead(&store);
    let follower = follow_to_end(dir.path().join("copy"), &leader, options());
    let of_copy = follower.store().expect("a copy").open_table("t").expect("its table");
    let (mut here, mut there) = (table.watch().start().unwrap(), of_copy.watch().start().unwrap());
    put(&table, 0..50);
    assert!(take(&mut here, 50).into_iter().eq(0..50));
    assert!(take(&mut there, 30).len() == 30);
    // A position from the follower is valid on the leader, and the other way round. No event is repeated.
    put(&table, 50..60);
    let mut rest = take(&mut table.watch().from(there.position()).start().unwrap(), 30);
    rest.extend(take(&mut of_copy.watch().from(here.position()).start().unwrap(), 10));
    assert_eq!((rest.len(), rest.iter().filter(|number| **number >= 50).count()), (40, 20));
    let token = here.position().to_string();
    assert!(follower.wait_until_current(PATIENCE));
    leader.stop();
    store.close().expect("closed");
    let promoted = follower.promote().expect("a store");
    let ended = std::iter::from_fn(|| there.recv()).last().expect("a last event");
    assert_eq!(ended.kind, EventKind::Canceled { reason: CancelReason::StoreClosed });
    let table = promoted.open_table("t").expect("its table");
    put(&table, 60..70);
    let mut again = table.watch().from(token.parse().unwrap()).start().unwrap();
    assert!(take(&mut again, 20).into_iter().eq(50..70));
}

#[test]
fn a_copy_that_lacks_what_was_told_says_so() {
    let (dir, store) = real_store(options());
    let table = store.create_table("t", TableOptions::fixed(8, 1)).expect("a table");
    put(&table, 0..20);
    let leader = lead(&store);
    let follower = follow_to_end(dir.path().join("copy"), &leader, options());
    leader.stop();
    let mut watcher = table.watch().start().unwrap();
    put(&table, 20..40);
    assert!(take(&mut watcher, 20).into_iter().eq(20..40));
    let promoted = follower.promote().expect("a store");
    let table = promoted.open_table("t").expect("its table");
    put(&table, 100..110);
    let Err(Error::Diverged { common }) = table.watch().from(watcher.position()).start() else {
        panic!("changes that were told are not there, and nobody says so");
    };
    let mut again = table.watch().from(common).start().unwrap();
    assert!(take(&mut again, 10).into_iter().eq(100..110));
}

#[test]
fn a_follower_reports_expired_keys_as_its_leader_does() {
    let (dir, store) = real_store(options());
    let fixed = TableOptions::fixed(1, 1).deadlines(true);
    let fixed = store.create_table("fixed", fixed).expect("a table");
    let cask = store.create_cask("cask", &CaskOptions::new()).expect("a table");
    let leader = lead(&store);
    let follower = follow_to_end(dir.path().join("copy"), &leader, options());
    let copy = follower.store().expect("a copy");
    let watches = [
        (fixed.watch(), copy.open_table("fixed").expect("its table").watch()),
        (cask.watch(), copy.open_cask("cask").expect("its table").watch()),
    ];
    let watchers = watches.map(|(here, there)| {
        [here, there].map(|watch| watch.previous(true).start().expect("a watcher"))
    });
    let soon = WriteOptions::new().ttl(Duration::from_millis(1));
    fixed.put_with([7], [1], &soon).expect("a write");
    cask.put_with([7], [1], &soon).expect("a write");
    for mut watcher in watchers.into_iter().flatten() {
        let mut events = std::iter::from_fn(|| watcher.recv_timeout(PATIENCE));
        let is_earlier =
            |kind: &EventKind| matches!(kind, EventKind::Created | EventKind::Put { .. });
        let event = events.find(|event| !is_earlier(&event.kind)).expect("a third event");
        let kind = event.kind;
        let EventKind::Expire { key, previous: Previous::Value(value) } = &kind else {
            panic!("{kind:?}");
        };
        assert_eq!((&key[..], &value[..]), (&[7][..], &[1][..]));
    }
}

#[test]
fn a_follower_learns_expired_keys_of_a_leader_without_watchers() {
    let (dir, store) = real_store(options());
    let cask = store.create_cask("cask", &CaskOptions::new()).expect("a table");
    let leader = lead(&store);
    let follower = follow_to_end(dir.path().join("copy"), &leader, options());
    let there = follower.store().expect("a copy").open_cask("cask").expect("its table");
    let mut watcher = there.watch().start().expect("a watcher");
    cask.put_with("key", "", &WriteOptions::new().ttl(Duration::from_millis(1))).expect("a write");
    let mut kinds = std::iter::from_fn(|| watcher.recv_timeout(PATIENCE)).map(|event| event.kind);
    let kind = kinds.find(|kind| !matches!(kind, EventKind::Created | EventKind::Put { .. }));
    assert!(matches!(&kind, Some(EventKind::Expire { key, .. }) if key[..] == *b"key"), "{kind:?}");
}

#[test]
fn quiet_watchers_resume_on_a_promoted_copy_that_lacks_only_other_changes() {
    let (dir, store) = real_store(options());
    let table = store.create_table("t", TableOptions::fixed(8, 1)).expect("a table");
    let (other, leader) = (store.cask("other").unwrap(), lead(&store));
    let follower = follow_to_end(dir.path().join("copy"), &leader, options());
    let copy = follower.store().expect("a copy");
    let quiet = [&store, &copy].map(|it| it.open_table("t").unwrap().watch().start().unwrap());
    let mut busy =
        [&store, &copy].map(|it| it.open_cask("other").unwrap().watch().start().unwrap());
    let early = table.watch().start().unwrap().position();
    let write = |count: u64, busy: &mut [Watcher]| {
        for number in 0..count {
            other.put((number % 16).to_le_bytes(), vec![7; 100_000]).unwrap();
            busy.iter_mut().for_each(|watcher| drop(take(watcher, 1)));
        }
    };
    write(200, &mut busy);
    leader.stop();
    write(4, &mut busy[..1]);
    let table = follower.promote().expect("a store").open_table("t").expect("its table");
    put(&table, 0..10);
    assert!(matches!(table.watch().from(early).start(), Err(Error::Compacted { .. })));
    for watcher in quiet {
        let mut again = table.watch().from(watcher.position()).start().unwrap();
        assert!(take(&mut again, 10).into_iter().eq(0..10));
    }
}
