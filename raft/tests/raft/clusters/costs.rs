//! Transactions, expiring keys and timeouts of a member stay within their limits.

use super::trio::{PATIENCE, SEGMENT, Trio, settled, sole};
use slotcask::Options;
use slotcask_io::sim::{OpFilter, OpKind, env_of};
use slotcask_io::{SimDisk, SimOptions};
use slotcask_raft::cluster::Lock;
use slotcask_raft::machine::StateMachine;
use slotcask_raft::store::{Head, Payload, Stamp, TableMachine, Write, WriteSet, Writes};
use slotcask_raft::{Entry, Error, LogId};
use std::collections::BTreeMap;
use std::time::Duration;

#[test]
fn pops_and_ranges_of_a_transaction_agree_with_a_model() {
    let (member, _dir) = sole();
    let (map, mut stored) = (member.map::<u8, u8>("map").unwrap(), BTreeMap::new());
    let mut random = 1_u64;
    let mut below = move |end: u8| {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (random >> 33) as u8 % end
    };
    for round in 0..40 {
        let rows: Vec<_> = (0..20).map(|_| (below(40), round)).collect();
        map.put_many(&rows).unwrap();
        stored.extend(rows);
        let committed = member.transact(|tx| {
            let mut model = stored.clone();
            for _ in 0..40 {
                let (key, start, limit) = (below(40), below(3) * 10, usize::from(below(4)));
                match below(40) {
                    0 => {
                        tx.rollback();
                        model.clone_from(&stored);
                    }
                    1..8 => assert_eq!(tx.pop_first(&map)?, model.pop_first()),
                    8..14 => assert_eq!(tx.pop_last(&map)?, model.pop_last()),
                    14..20 => {
                        tx.put(&map, &key, &99)?;
                        model.insert(key, 99);
                    }
                    20..26 => {
                        tx.delete(&map, &key)?;
                        model.remove(&key);
                    }
                    choice => {
                        let within = model.iter().filter(|(at, _)| (start..key).contains(at));
                        let mut expected: Vec<_> = within.map(|(at, it)| (*at, *it)).collect();
                        let found = if choice % 2 == 0 {
                            tx.range(&map, start..key, limit)?
                        } else {
                            expected.reverse();
                            tx.range_descending(&map, start..key, limit)?
                        };
                        expected.truncate(limit);
                        assert_eq!(found, expected, "{start}..{key}, {limit}");
                    }
                }
            }
            Ok(model)
        });
        stored = committed.unwrap();
        assert_eq!(map.iter().collect::<Result<BTreeMap<_, _>, _>>().unwrap(), stored);
    }
}

#[test]
fn a_transaction_is_refused_at_the_write_that_passes_its_limit() {
    let (member, _dir) = sole();
    let (map, mut count) = (member.map::<u64, Vec<u8>>("map").unwrap(), 0);
    let error = member.transact(|tx| {
        (0..2 * SEGMENT / 1000).try_for_each(|key| {
            count += 1;
            tx.put(&map, &key, &vec![0; 1000])
        })
    });
    assert!(matches!(error, Err(Error::TooLarge { .. })) && count < SEGMENT / 1000, "{count}");
    // Repeated reads and writes of one key count once.
    let (table, key) = (member.cask("table").unwrap(), vec![7; 50_000]);
    let repeated = member.transact(|tx| {
        (0..600).try_for_each(|_| tx.get(&table, &key).and_then(|_| tx.put(&table, "copy", &key)))
    });
    repeated.unwrap();
}

#[test]
fn calls_of_leases_and_locks_end_at_their_timeout() {
    let mut trio = Trio::new();
    let (hour, moment) = (Duration::from_secs(3600), Duration::from_millis(50));
    let locks = settled(|| trio.member(0).cask("locks")).unwrap();
    let lease = settled(|| trio.member(0).leases().grant(hour)).unwrap();
    [1, 2].into_iter().for_each(|at| trio.stop(at));
    let lock = Lock::new(&locks, "lock", hour).timeout(moment);
    let leases = trio.member(0).leases().timeout(moment);
    let calls = [
        lock.acquire("me", moment).map(drop),
        lock.try_acquire("me").map(drop),
        lock.holder().map(drop),
        leases.grant(hour).map(drop),
        leases.keep_alive(lease).map(drop),
        leases.keys(lease).map(drop),
        leases.list().map(drop),
        leases.revoke(lease),
    ];
    for (at, call) in calls.iter().enumerate() {
        let timed_out = matches!(call, Err(Error::Store(slotcask::Error::TimedOut { .. })));
        assert!(timed_out, "{at}: {call:?}");
    }
}

#[test]
fn threads_in_line_for_a_lock_time_out_or_get_their_turn() {
    let (member, _dir) = sole();
    let lock = Lock::new(&member.cask("locks").unwrap(), "lock", PATIENCE);
    let held = lock.acquire("first", PATIENCE).unwrap();
    let acquire = |timeout| lock.acquire("thread", timeout).map(|held| held.token());
    std::thread::scope(|scope| {
        let brief = [(); 4].map(|()| scope.spawn(|| acquire(Duration::from_millis(200))));
        let long = [(); 12].map(|()| scope.spawn(|| acquire(PATIENCE)));
        for error in brief.map(|thread| thread.join().unwrap().unwrap_err()) {
            assert!(matches!(error, Error::Store(slotcask::Error::TimedOut { .. })), "{error}");
        }
        drop(held);
        let mut tokens = long.map(|thread| thread.join().unwrap().unwrap());
        tokens.sort();
        assert!(tokens.is_sorted_by(|one, next| one < next));
    });
}

const KEYS: u64 = 3000;
const START_MS: u64 = 1_800_000_000_000;

/// Applies a batch, and returns the keys that it removes as expired.
fn apply(machine: &TableMachine, writes: WriteSet, time_ms: u64) -> Vec<u64> {
    let after = machine.stamp();
    let head = Head { after, stamp: Stamp { run: 1, number: after.number + 1 }, term: 1, time_ms };
    let command = writes.encode(head);
    let payload = Payload::Command(command.clone()).encode();
    machine.apply(&[Entry::new(LogId::new(1, after.number + 1), payload)]).unwrap();
    let expired = |write: Write<'_>| match write {
        Write::Expire { key } => String::from_utf8_lossy(key).parse().ok(),
        _ => None,
    };
    Writes::decode(&command).unwrap().writes.into_iter().filter_map(expired).collect()
}

/// Fills a machine, opens it again, and returns it with the number of disk reads of the opening.
fn reopened(expires_ms: impl Fn(u64) -> Option<u64>) -> (TableMachine, u64) {
    let disk = SimDisk::new(SimOptions::default());
    let options = Options::new().log_size(1 << 20).background(false);
    let open = || TableMachine::open(&env_of(1, &disk), "/machine", options.clone()).unwrap();
    let machine = open();
    for first in (0..KEYS).step_by(20) {
        let mut writes = WriteSet::new();
        for key in first..first + 20 {
            writes.put("table", key.to_string().as_bytes(), &[0; 2000], expires_ms(key));
        }
        apply(&machine, writes, START_MS);
    }
    machine.close().unwrap();
    drop(machine);
    let reads = || disk.op_count(OpFilter::Kind(OpKind::Read));
    let before = reads();
    (open(), reads() - before)
}

#[test]
fn expiring_keys_are_listed_without_their_rows_and_removed_on_time() {
    let deadline_ms = |key: u64| START_MS + 1 + key * 1_000_003;
    let ((_, plain), (machine, read)) =
        (reopened(|_| None), reopened(|key| Some(deadline_ms(key))));
    assert!(read <= plain + 4, "{read} reads, and {plain} without expiry");
    // Key 0 no longer expires, and key 1 does so later.
    let mut writes = WriteSet::new();
    writes.put("table", b"0", b"", None);
    writes.put("table", b"1", b"", Some(deadline_ms(KEYS)));
    apply(&machine, writes, START_MS);
    machine.store().merge().unwrap();
    assert!(machine.removals(deadline_ms(2) - 1, usize::MAX).is_empty());
    assert_eq!(machine.next_expiry_ms(), Some(deadline_ms(2)));
    let (now_ms, mut removed) = (deadline_ms(KEYS - 1), Vec::new());
    while machine.next_expiry_ms().is_some_and(|next_ms| next_ms <= now_ms) {
        // The keys of a batch that is not applied stay listed.
        assert!(!machine.removals(now_ms, usize::MAX).is_empty());
        removed.extend(apply(&machine, machine.removals(now_ms, usize::MAX), now_ms));
        // Neither the store's upkeep nor a merge removes a key without an entry.
        machine.store().poll().unwrap();
        machine.store().merge().unwrap();
    }
    assert!(removed.iter().copied().eq(2..KEYS), "{} keys", removed.len());
    assert_eq!(machine.next_expiry_ms(), Some(deadline_ms(KEYS)));
    assert_eq!(machine.store().open_cask("table").unwrap().len(), 2);
}
