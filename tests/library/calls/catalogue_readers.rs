//! Reads of the catalogue do not wait for a change of the catalogue, which may itself wait for a merge. At every disk
//! call of a change, another thread lists the tables. It sees a new table only when it is complete, and a dropped table
//! not at all.

use crate::common::{b, store};
use slotcask::{CaskOptions, Error, Store, TableOptions};
use std::sync::mpsc::channel;
use std::time::Duration;

/// Timeout that detects a blocked reader.
const PATIENCE: Duration = Duration::from_secs(60);

/// Names of all tables, and of those that can be opened.
type Seen = (Vec<String>, Vec<String>);

fn look(store: &Store) -> Seen {
    let names = store.tables().unwrap().into_iter().map(|table| table.name).collect();
    let opens = |name: &&str| {
        let error = match store.open_table(name) {
            Err(Error::TableKind { .. }) => store.open_cask(name).map(drop).err(),
            opened => opened.map(drop).err(),
        };
        assert!(error.is_none() || matches!(error, Some(Error::NoSuchTable { .. })), "{error:?}");
        error.is_none()
    };
    let opened = ["cask", "fixed", "new"].iter().filter(|name| opens(name));
    (names, opened.map(|name| (*name).to_owned()).collect())
}

fn all(names: &[&str]) -> Seen {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    (names.clone(), names)
}

/// Runs `change` on a store with two tables, once for each of its disk calls. At that call, another thread runs `look`.
/// Returns all results of `look`.
fn at_every_call(change: impl Fn(&Store)) -> Vec<Seen> {
    let mut seen = Vec::new();
    loop {
        let (store, disk) = store(90, 2);
        let fixed = store.create_table("fixed", TableOptions::fixed(8, 8)).unwrap();
        let cask = store.create_cask("cask", &CaskOptions::new()).unwrap();
        for key in 0..10 {
            fixed.put(b(key), b(key)).unwrap();
            cask.put(b(key), b(key)).unwrap();
        }
        let (tell, hear) = channel();
        let reader = store.clone();
        disk.pause_at(disk.calls() + seen.len() as u64, move || {
            let (answer, answered) = channel();
            #[expect(clippy::disallowed_methods, reason = "a reader that waits is not waited for")]
            std::thread::spawn(move || answer.send(look(&reader)));
            tell.send(answered.recv_timeout(PATIENCE)).unwrap();
        });
        change(&store);
        if disk.unpause() {
            return seen;
        }
        seen.push(hear.recv().unwrap().expect("a reader waits for a change"));
    }
}

#[test]
fn readers_do_not_wait_for_changes() {
    let (before, with_new) = (all(&["cask", "fixed"]), all(&["cask", "fixed", "new"]));
    let created: [fn(&Store); 2] = [
        |store| drop(store.create_table("new", TableOptions::fixed(8, 8)).unwrap()),
        |store| drop(store.create_cask("new", &CaskOptions::new()).unwrap()),
    ];
    for create in created {
        let change = |store: &Store| {
            create(store);
            assert_eq!(look(store), with_new);
        };
        let seen = at_every_call(change);
        assert!(!seen.is_empty());
        // The table appears only after the last disk call.
        assert!(seen.iter().all(|seen| *seen == before), "{seen:?}");
    }
    for (dropped, left) in [("cask", "fixed"), ("fixed", "cask")] {
        let change = |store: &Store| {
            store.drop_table(dropped).unwrap();
            assert_eq!(look(store), all(&[left]));
        };
        let seen = at_every_call(change);
        let gone = seen.iter().position(|seen| *seen != before).unwrap_or(seen.len());
        assert!(gone > 0 && seen[gone..].iter().all(|seen| *seen == all(&[left])), "{seen:?}");
        let seen = at_every_call(|store| store.clear_table(dropped).unwrap());
        assert!(!seen.is_empty() && seen.iter().all(|seen| *seen == before), "{seen:?}");
    }
}
