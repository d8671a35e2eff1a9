//! Single keys are linearizable: the histories of real threads, with new segments and checkpoints in between.

use crate::common::{b, number, real_store};
use slotcask::{Durability, Options, Table, TableOptions};
use slotcask_testing::history::{Action, Event, is_linearizable};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

const KEYS: u64 = 3;

/// A value with two equal halves, which differ after a torn read.
fn pair(n: u64) -> [u8; 200] {
    std::array::from_fn(|at| n.to_le_bytes()[at % 8])
}

fn whole(value: Vec<u8>) -> u64 {
    let n = number(&value[..8]);
    assert_eq!(value, pair(n), "a read was torn");
    n
}

fn act(table: &Table, key: u64, choice: u64, unique: u64) -> Action {
    let key = b(key);
    match choice % 8 {
        0..=2 => Action::Read(table.get(key).unwrap().map(whole)),
        3 | 4 => {
            table.put(key, pair(unique)).unwrap();
            Action::Write(unique)
        }
        5 if table.delete(key).unwrap() => Action::Delete,
        5 => Action::Read(None),
        6 => {
            let expected = table.get(key).unwrap().map(whole);
            let new = (!choice.is_multiple_of(3)).then_some(unique);
            let answer = table
                .compare_and_swap(
                    key,
                    expected.map(pair).as_ref().map(|value| &value[..]),
                    new.map(pair).as_ref().map(|value| &value[..]),
                )
                .unwrap();
            let Err(found) = answer else { return Action::Swap(expected, new) };
            let found = found.map(whole);
            assert_ne!(found, expected, "a swap of the expected value has failed");
            Action::Read(found)
        }
        _ if table.put_if_absent(key, pair(unique)).unwrap() => Action::Swap(None, Some(unique)),
        _ => Action::Exists,
    }
}

#[test]
fn histories_of_four_threads_are_linearizable() {
    for (round, durability) in
        [Durability::Buffered, Durability::Buffered, Durability::Sync].into_iter().enumerate()
    {
        let (_dir, store) = real_store(
            Options::new()
                .shards(1)
                .segment_size(32 << 10)
                .log_size(6 * (32 << 10))
                .durability(durability)
                .huge_pages(false),
        );
        let table = store.create_table("t", TableOptions::fixed(8, 200)).unwrap();
        let clock = AtomicU64::new(1);
        let stop = AtomicBool::new(false);
        let operations = if durability == Durability::Sync { 300 } else { 4000 };
        let histories: Vec<Vec<(u64, Event)>> = std::thread::scope(|scope| {
            scope.spawn(|| {
                while !stop.load(Ordering::Relaxed) {
                    store.checkpoint().unwrap();
                    std::thread::yield_now();
                }
            });
            let threads: Vec<_> = (0..4_u64)
                .map(|thread| {
                    let (table, clock) = (table.clone(), &clock);
                    scope.spawn(move || {
                        let mut random = fastrand::Rng::with_seed(4 * round as u64 + thread);
                        let mut history = Vec::new();
                        for n in 0..operations {
                            let key = random.u64(..KEYS);
                            let unique = thread * 1_000_000 + n + 1;
                            let called = clock.fetch_add(1, Ordering::SeqCst);
                            let action = act(&table, key, random.u64(..), unique);
                            let returned = clock.fetch_add(1, Ordering::SeqCst);
                            history.push((key, Event { called, returned, action }));
                        }
                        history
                    })
                })
                .collect();
            let ended: Vec<_> = threads.into_iter().map(|thread| thread.join()).collect();
            stop.store(true, Ordering::Relaxed);
            ended.into_iter().map(|history| history.expect("a thread failed")).collect()
        });
        assert!(store.stats().unwrap().shards[0].checkpoints > 0);
        for key in 0..KEYS {
            let of_key = histories.iter().flatten().filter(|(of, _)| *of == key);
            let mut history: Vec<Event> = of_key.map(|(_, event)| *event).collect();
            let now = clock.fetch_add(2, Ordering::SeqCst);
            let last = table.get(b(key)).unwrap().map(whole);
            history.push(Event { called: now, returned: now + 1, action: Action::Read(last) });
            assert!(is_linearizable(&history), "round {round}, key {key}");
        }
    }
}
