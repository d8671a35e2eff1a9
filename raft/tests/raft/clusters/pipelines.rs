//! Over slow links, the leader compares transactions with the writes of batches that are not committed yet.

use super::trio::{Trio, settled};
use slotcask_testing::relays::Link;
use std::time::Duration;

#[test]
fn transactions_see_the_batches_under_way() {
    let trio = Trio::relayed();
    let leader = trio.member(trio.leader());
    let map = settled(|| leader.map::<u32, u32>("map")).unwrap();
    trio.relays().set(Link::Slow(Duration::from_millis(10)), |_, _| true);
    let append = |thread| {
        leader.transact(|tx| {
            // Odd threads find the next number by a range, and even ones by single keys.
            let mut next = 0;
            if thread % 2 == 1 {
                next = tx.range(&map, .., usize::MAX)?.len() as u32;
            }
            while thread % 2 == 0 && tx.get(&map, &next)?.is_some() {
                next += 1;
            }
            tx.put(&map, &next, &thread).map(|()| next)
        })
    };
    // An election may leave the outcome of a transaction unknown.
    let series = |thread| Vec::from_iter((0..8).filter_map(|_| append(thread).ok()));
    let mut taken = std::thread::scope(|scope| {
        let threads = [0, 1, 2, 3, 4, 5].map(|thread| scope.spawn(move || series(thread)));
        threads.map(|thread| thread.join().unwrap()).concat()
    });
    taken.sort_unstable();
    assert!(taken.len() > 24 && taken.is_sorted_by(|one, next| one < next), "{taken:?}");
}
