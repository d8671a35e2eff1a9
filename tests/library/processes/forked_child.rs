//! A process forks while a store is open. In the child, all calls return an error, and dropping the handles does not
//! affect the parent. The store stays open and locked in the parent, and loses no write.
//!
//! Each test has its own process, because a child would inherit the locks and descriptors of other tests.

use crate::alone::alone;
use crate::common::{b, table};
use slotcask::{CaskOptions, CaskTable, Error, Options, Store, Table};
use slotcask_io::ForkedChild;
use std::io::{Read, Write};
use std::path::Path;
use std::time::Duration;

fn options(threads: bool) -> Options {
    Options::new().shards(2).log_size(4 << 20).background(threads).huge_pages(false)
}

/// Handles of a store.
struct Held {
    store: Store,
    fixed: Table,
    cask: CaskTable,
}

fn held(dir: &Path, threads: bool) -> Held {
    let store = options(threads).open(dir).unwrap();
    let (fixed, cask) = (table(&store, "f"), store.create_cask("c", &CaskOptions::new()).unwrap());
    fixed.put(b(1), b(1)).unwrap();
    cask.put("a", "1").unwrap();
    Held { store, fixed, cask }
}

fn is_forked<T>(answer: slotcask::Result<T>) -> bool {
    matches!(answer, Err(Error::Forked))
}

/// Returns whether every fallible call is refused.
fn all_are_refused(held: &Held) -> bool {
    let Held { store, fixed, cask } = held;
    let mut batch = store.batch();
    let answers = [
        is_forked(batch.put(fixed, b(2), b(2))),
        is_forked(fixed.put(b(1), b(2))),
        is_forked(fixed.get(b(1))),
        is_forked(fixed.delete(b(1))),
        is_forked(cask.put("a", "2")),
        is_forked(cask.get("a")),
        is_forked(cask.contains("a")),
        is_forked(cask.get_durable("a")),
        is_forked(cask.put_if_absent("b", "2")),
        cask.iter().next().is_some_and(is_forked),
        fixed.iter().next().is_some_and(is_forked),
        is_forked(batch.commit()),
        is_forked(store.create_table("g", slotcask::TableOptions::fixed(1, 1))),
        is_forked(store.open_table("f")),
        is_forked(store.tables()),
        is_forked(store.stats()),
        is_forked(store.sync()),
        is_forked(store.checkpoint()),
        is_forked(store.poll()),
        is_forked(store.close()),
    ];
    let all = answers.iter().all(|refused| *refused);
    if !all {
        eprintln!("refused in the child: {answers:?}");
    }
    all
}

#[test]
fn a_forked_child_touches_nothing_of_an_open_store() {
    alone(|| {
        for threads in [true, false] {
            let dir = tempfile::tempdir().unwrap();
            let held = held(dir.path(), threads);
            let ticket = held.fixed.write(b(7), b(7)).unwrap();
            let ours = (&held, &ticket);
            let child = ForkedChild::run(move || {
                let (held, ticket) = ours;
                is_forked(ticket.clone().wait())
                    && is_forked(ticket.poll())
                    && all_are_refused(held)
            });
            assert!(child.unwrap().wait().unwrap(), "a call was answered in the child");

            // Drop the child's copies of the handles.
            let mut held = Some((held, ticket));
            let child = ForkedChild::run(|| {
                drop(held.take());
                true
            });
            assert!(child.unwrap().wait().unwrap(), "dropping the handles failed");
            let (held, ticket) = held.unwrap();

            let child = ForkedChild::run(|| {
                let again = options(false).lock_timeout(Duration::ZERO).open(dir.path());
                matches!(again, Err(Error::Locked { .. }))
            });
            assert!(child.unwrap().wait().unwrap(), "another process got the store");

            ticket.wait().unwrap();
            for n in 10..500 {
                held.fixed.put(b(n), b(n)).unwrap();
                held.cask.put(b(n), b(n)).unwrap();
            }
            held.store.close().unwrap();
            drop(held);
            let store = options(false).open(dir.path()).unwrap();
            assert!(store.recovery().clean);
            assert_eq!(store.open_table("f").unwrap().len(), 492);
            assert_eq!(store.open_cask("c").unwrap().len(), 491);
        }
    });
}

/// A child inherits all descriptors, and a file stays locked until the last one is closed.
#[test]
fn a_child_that_lives_on_does_not_keep_the_lock_of_its_parent() {
    alone(|| {
        let dir = tempfile::tempdir().unwrap();
        let (mut told, tell) = std::io::pipe().unwrap();
        let (mut answered, mut answer) = std::io::pipe().unwrap();
        let mut tell = Some(tell);
        let parent = ForkedChild::run(|| {
            let held = held(dir.path(), true);
            // Enough writes to start io_uring, which also refers to the lock file.
            let pairs: Vec<_> = (0..50_000).map(|n| (b(n), b(n))).collect();
            held.fixed.put_many(&pairs).unwrap();
            held.store.checkpoint().unwrap();
            let child = ForkedChild::run(|| {
                // Keep running until the test has opened the store.
                drop(tell.take());
                told.read(&mut [0]).is_ok() && answer.write_all(b"!").is_ok()
            });
            // End like a killed process, without closing the store.
            std::mem::forget(held);
            child.is_ok()
        });
        assert!(parent.unwrap().wait().unwrap());
        let store = options(false).lock_timeout(Duration::from_secs(60)).open(dir.path()).unwrap();
        assert!(!store.recovery().clean);
        assert_eq!(store.open_cask("c").unwrap().get("a").unwrap().unwrap(), b"1");
        drop(tell);
        drop(answer);
        let mut lived = [0];
        assert_eq!(
            answered.read(&mut lived).unwrap(),
            1,
            "the child ended before the store was opened"
        );
        assert_eq!(&lived, b"!");
    });
}
