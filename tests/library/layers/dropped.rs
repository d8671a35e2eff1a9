//! The dropped futures that only a store has, and the scan that requires a row for each public future.

use super::shared::dropped::with_store;
use super::shared::moments::each_moment;
use super::shared::until;
use futures_core::Stream;
use slotcask::watch::{Event, EventKind};
use std::future::poll_fn;
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll};

/// The files with the rows.
const ROWS: [&str; 3] = [
    "tests/library/layers/shared/dropped.rs",
    "tests/library/layers/dropped.rs",
    "raft/tests/raft/clusters/layers/dropped.rs",
];

/// Parts from which the futures of stores and clusters are built. Their users have the rows.
const PARTS: [&str; 8] = [
    "src/pool/alarms.rs sleep",
    "engine/typed/src/futures.rs offload",
    "src/lock/waiting.rs try_lock",
    "src/lock/waiting.rs wait_for_lock",
    "raft/src/consensus/",
    "raft/src/cluster/gate.rs",
    "raft/src/cluster/leader/evaluator.rs",
    "raft/src/cluster/upkeep.rs",
];

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|it: char| !it.is_alphanumeric() && it != '_').filter(|it| !it.is_empty())
}

/// The public functions of `source` that return or poll a future, and its types that are one.
fn futures_in(source: &str) -> Vec<String> {
    let is_future = |word: &str| word.ends_with("Future") || word == "Stream" || word == "Poll";
    let code = source.lines().map(str::trim).filter(|it| !it.starts_with(['/', '#']));
    // A `Running` with a lifetime is a guard.
    let code = code.collect::<Vec<_>>().join(" ").replace("Running<'", "");
    let name = |head: &str| {
        if let Some((start, rest)) = head.split_once(" fn ") {
            let result = rest.split_once("->").map_or("", |it| it.1);
            let is_one = start.ends_with("async")
                || words(result).any(|it| is_future(it) || it == "Running");
            let is_public = start.rsplit(';').next()?.trim_start().split(' ').any(|it| it == "pub");
            return words(rest).next().filter(|_| is_public && is_one).map(str::to_owned);
        }
        let (of, name) = head.rsplit_once("impl")?.1.split_once(" for ")?;
        words(name).next().filter(|_| words(of).last().is_some_and(is_future)).map(str::to_owned)
    };
    code.split(['{', '}']).filter_map(name).collect()
}

fn scan(root: &Path, path: &str, found: &mut Vec<String>) {
    if let Ok(entries) = std::fs::read_dir(root.join(path)) {
        for entry in entries {
            scan(root, &format!("{path}/{}", entry.unwrap().file_name().display()), found);
        }
    } else if path.ends_with(".rs") && path.contains("src/") {
        let source = std::fs::read_to_string(root.join(path)).unwrap();
        found.extend(futures_in(&source).iter().map(|name| format!("{path} {name}")));
    }
}

#[test]
fn every_public_future_has_a_row() {
    let canary = "pub async fn a() {} pub fn b(\n_: [u8; 1],\n) -> impl Future<Output = ()> {} pub fn c() -> Running {}
        impl<T> IntoFuture for D<T> {} pub(crate) async fn e() {} pub fn f() -> u8 {}";
    assert_eq!(futures_in(canary), ["a", "b", "c", "D"]);
    let (root, mut found) = (Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."), Vec::new());
    for folder in ["src", "base", "engine", "fixed", "archive", "replication", "raft"] {
        scan(&root, folder, &mut found);
    }
    let text = ROWS.map(|file| std::fs::read_to_string(root.join(file)).unwrap()).concat();
    let is_row = |it: &&str| {
        it.contains("src/")
            && it.split(' ').next().is_some_and(|file| file != *it && file.ends_with(".rs"))
    };
    let mut rows: Vec<_> = text.split('"').flat_map(|it| it.split(", ")).filter(is_row).collect();
    found.retain(|future| {
        let row = rows.iter().position(|row| row == future).map(|at| rows.swap_remove(at));
        row.is_none() && !PARTS.iter().any(|part| future.starts_with(part))
    });
    assert!(found.is_empty(), "call `each_moment` for {found:?} in one of {ROWS:?}");
    assert!(rows.is_empty(), "the scan did not find {rows:?}");
}

#[test]
fn a_ticket_leaves_its_write() {
    with_store(|store, pool| {
        let map = store.map::<u32, u32>("map").unwrap();
        each_moment("src/ticket.rs Ticket", pool, |moment| {
            let ticket = map.write(&1, &moment.number).unwrap();
            moment.cut(ticket.clone());
            until("a durable write", || slotcask::Ticket::poll(&ticket).unwrap());
            assert_eq!(map.get(&1).unwrap(), Some(moment.number));
        });
    });
}

#[test]
fn a_wait_for_a_position_can_be_repeated() {
    with_store(|store, pool| {
        each_moment("src/store/position.rs wait_for_async", pool, |moment| {
            store.map::<u32, u32>("map").unwrap().put(&1, &moment.number).unwrap();
            let position = store.position().unwrap();
            moment.cut(store.wait_for_async(&position, super::shared::HOUR));
            store.wait_for(&position, std::time::Duration::ZERO).unwrap();
        });
    });
}

#[test]
fn a_watch_of_a_table_reports_each_event_once() {
    type Next = fn(&mut slotcask::watch::Watcher, &mut Context<'_>) -> Poll<Option<Event>>;
    let rows: [(&str, Next); 3] = [
        ("engine/watch/src/watcher.rs poll_recv", |it, context| it.poll_recv(context)),
        ("engine/watch/src/watcher.rs Watcher", |it, context| Pin::new(it).poll_next(context)),
        ("engine/watch/src/watcher.rs Receiver", |it, context| {
            Pin::new(&mut **it).poll_next(context)
        }),
    ];
    with_store(|store, pool| {
        let table = store.cask("table").unwrap();
        let mut watcher = table.watch().start().unwrap();
        watcher.recv().expect("the start of the watch");
        for (future, next) in rows {
            each_moment(future, pool, |moment| {
                let own = [moment.number as u8];
                let event = moment.interrupt(poll_fn(|it| next(&mut watcher, it)), || {
                    table.put(own, "").unwrap()
                });
                let event = event.unwrap_or_else(|| watcher.recv_timeout(super::shared::PATIENCE));
                assert!(
                    matches!(event.unwrap().kind, EventKind::Put { key, .. } if key[..] == own)
                );
            });
        }
    });
}

#[cfg(feature = "replication")]
mod with_followers {
    use super::super::shared::HOUR;
    use super::super::shared::moments::Task;
    use super::{each_moment, until, with_store};
    use slotcask::{Error, Follower, FollowerOptions, Leader, LeaderOptions, Options, Retry};
    use std::time::Duration;

    fn options() -> LeaderOptions {
        LeaderOptions::new(([127, 0, 0, 1], 0).into())
    }

    #[test]
    fn a_wait_for_a_follower_leaves_the_other_waiters() {
        with_store(|store, pool| {
            let (map, dir) = (store.map::<u8, u8>("map").unwrap(), tempfile::tempdir().unwrap());
            let leader = Leader::start(store, options()).unwrap();
            let small = FollowerOptions::new().store(Options::new().log_size(16 << 20));
            let _follower =
                Follower::start(dir.path().join("copy"), leader.address().to_string(), small)
                    .unwrap();
            each_moment("replication/src/progress/waiters.rs Replicated", pool, |moment| {
                let last = map.write(&1, &1).unwrap();
                let next = || leader.replicated(last.shard(), last.sequence() + 1, 1);
                let mut others: Vec<_> = (0..200).map(|_| Task::new(next())).collect();
                others.retain_mut(|task| task.step().is_none());
                moment.interrupt(next(), || map.put(&1, &2).unwrap());
                until("the other waiters", || {
                    others.retain_mut(|task| task.step().is_none());
                    others.is_empty()
                });
                assert_eq!(pool.threads(), 0);
            });
        });
    }

    #[test]
    fn a_take_that_lacks_its_followers_uses_no_attempt() {
        with_store(|store, _| {
            let queue = store.queue::<u8>("queue", Retry::attempts(1)).unwrap();
            queue.push(&1).unwrap();
            let leader =
                Leader::start(store, options().sync_replicas(1, Duration::from_millis(1))).unwrap();
            let take = || queue.take(1, HOUR, Duration::ZERO);
            assert!(matches!(take(), Err(Error::NotEnoughReplicas { .. })));
            drop(leader);
            assert_eq!(take().unwrap().pop().map(|job| job.attempt()), Some(1));
        });
    }
}
