//! A program with a plain large map starts after a power loss has ended its successor, or its own last start.

use crate::common::{crash, reopen, store};
use slotcask::{Index, LargeMap, Result, Store};

const LOW: Index<u32, u8> = Index::new("low", 1, |value| vec![*value as u8]);

fn start_old(store: &Store) -> Result<LargeMap<u32, u32>> {
    let map = store.large_map("map")?;
    map.drop_undeclared_indexes().map(|_| map)
}

fn start_new(store: &Store) -> Result<u64> {
    let map = store.indexed_large_map::<u32, u32>("map", &[&LOW])?;
    map.drop_undeclared_indexes()?;
    map.build_indexes().and_then(|()| map.verify_indexes())
}

#[test]
fn both_programs_start_wherever_the_power_fails() {
    let (store, first) = store(1, 1);
    start_old(&store).unwrap().put_many(&Vec::from_iter((0..300).zip(0..))).unwrap();
    store.close().unwrap();
    for calls in 0.. {
        let disk = first.fork();
        let store = reopen(&disk, 1).unwrap();
        disk.stop_after(disk.io_count() + calls);
        let is_complete = start_new(&store).and_then(|_| start_old(&store)).is_ok();
        let store = reopen(&crash(&disk), 1).unwrap();
        let old = start_old(&store).unwrap();
        old.put(&1, &9).and_then(|()| old.remove(&2)).unwrap();
        assert_eq!(start_new(&store).unwrap(), 299);
        if is_complete {
            break;
        }
    }
}

#[cfg(feature = "serde")]
#[test]
fn an_update_by_the_old_program_erases_new_fields() {
    use serde::{Deserialize, Serialize};
    use slotcask::Serde;

    #[derive(Serialize, Deserialize)]
    struct User {
        age: u8,
        #[serde(default)]
        city: String,
    }
    let (store, _disk) = store(1, 1);
    let new = store.map::<u8, Serde<User>>("users").unwrap();
    new.put(&1, &User { age: 41, city: "Oslo".to_owned() }).unwrap();
    {
        #[derive(Serialize, Deserialize)]
        struct User {
            age: u8,
        }
        store.map::<u8, Serde<User>>("users").unwrap().update(&1, |user| user).unwrap();
    }
    assert_eq!(new.get(&1).unwrap().unwrap().city, "");
}
