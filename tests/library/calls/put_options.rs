//! Each put of a batch or transaction can have its own options: a time to live, an expiry time, `keep_ttl`, or a lease.

use crate::common::{both_kinds, for_both, ttl};
use slotcask::{Durability, Error, Expiry, TableOptions, WriteOptions};
use std::time::Duration;

fn left(expiry: Option<Expiry>) -> Option<u64> {
    Some(expiry?.left().map_or(0, |left| left.as_secs()))
}

#[test]
fn puts_of_a_batch_expire_each_by_itself() {
    let world = both_kinds(1);
    let keep = WriteOptions::new().keep_ttl();
    for_both!(world, table => {
        table.put_with([3], [0], &ttl(30)).unwrap();
        let mut batch = world.store.batch();
        batch.put(&table, [0], [1]).unwrap();
        batch.put_with(&table, [1], [1], &ttl(10)).unwrap();
        batch.put_with(&table, [2], [1], &WriteOptions::new()).unwrap();
        batch.put_with(&table, [3], [1], &keep).unwrap();
        // `keep_ttl` sees the earlier writes of the same batch.
        batch.put_with(&table, [4], [0], &ttl(40)).unwrap();
        batch.put_with(&table, [4], [1], &keep).unwrap();
        batch.put_with(&table, [5], [0], &ttl(40)).unwrap();
        batch.delete(&table, [5]).unwrap();
        batch.put_with(&table, [5], [1], &ttl(50).keep_ttl()).unwrap();
        batch.commit_with(&ttl(20)).unwrap();
        let seen = |key: u8| (table.get([key]).unwrap(), left(table.expiry([key]).unwrap()));
        for (key, seconds) in [(0, 20), (1, 10), (2, 0), (3, 30), (4, 40), (5, 50)] {
            assert_eq!(seen(key), (Some(vec![1]), Some(seconds)), "key {key}");
        }
        // A batch committed with `keep_ttl` keeps the expiry times of all keys.
        let mut batch = world.store.batch();
        for key in 0..7 {
            batch.put(&table, [key], [2]).unwrap();
        }
        batch.commit_with(&keep).unwrap();
        assert_eq!((seen(1), seen(2)), ((Some(vec![2]), Some(10)), (Some(vec![2]), Some(0))));
        world.clock.advance(Duration::from_secs(25));
        assert_eq!((seen(0), seen(3), seen(6)), ((None, None), (Some(vec![2]), Some(5)), (Some(vec![2]), Some(0))));
    });
}

#[test]
fn a_transaction_reads_and_sets_expiry_times() {
    let world = both_kinds(1);
    let keep = WriteOptions::new().keep_ttl();
    for_both!(world, table => {
        table.put_with([1], [0], &ttl(30)).unwrap();
        let mut runs = 0;
        let seen = world.store.transact_with(&ttl(20), |tx| {
            runs += 1;
            let first = tx.expiry(&table, &[1][..])?;
            if runs == 1 {
                // Changing only the expiry time also causes a conflict.
                let other = || table.expire_in([1], Duration::from_secs(60));
                std::thread::scope(|scope| scope.spawn(other).join().unwrap())?;
            }
            tx.put_with(&table, &[1][..], &[1][..], &keep)?;
            tx.put(&table, &[2][..], &[1][..])?;
            tx.put_with(&table, &[3][..], &[1][..], &WriteOptions::new())?;
            let mut seen = vec![left(first)];
            for key in 1..5 {
                seen.push(left(tx.expiry(&table, &[key][..])?));
            }
            Ok(seen)
        });
        assert_eq!(seen.unwrap(), [Some(60), Some(60), Some(20), Some(0), None]);
        assert_eq!(runs, 2);
        let after: Vec<_> = (1..5).map(|key| left(table.expiry([key]).unwrap())).collect();
        assert_eq!(after, [Some(60), Some(20), Some(0), None]);
    });
}

/// Each put with `keep_ttl` inherits the expiry time of the previous put, unless a delete came in between.
#[test]
fn a_transaction_keeps_expiry_times_over_several_puts() {
    let world = both_kinds(1);
    let (keep, keep_or) = (WriteOptions::new().keep_ttl(), ttl(40).keep_ttl());
    for_both!(world, table => {
        table.put_with([1], [0], &ttl(30)).unwrap();
        let seen = world.store.transact(|tx| {
            let mut seen = Vec::new();
            for options in [Some(&keep), Some(&keep_or), None, Some(&keep_or), Some(&keep), None, Some(&keep)] {
                match options {
                    Some(options) => tx.put_with(&table, &[1][..], &[1][..], options)?,
                    None => tx.delete(&table, &[1][..])?,
                }
                seen.push(left(tx.expiry(&table, &[1][..])?));
            }
            Ok(seen)
        });
        let expected = [Some(30), Some(30), None, Some(40), Some(40), None, Some(0)];
        assert_eq!(seen.unwrap(), expected);
        assert_eq!(left(table.expiry([1]).unwrap()), Some(0));
    });
}

#[test]
fn typed_maps_take_them_too() {
    let world = both_kinds(1);
    let (numbers, texts) = (
        world.store.map::<u64, u64>("numbers").unwrap(),
        world.store.map::<String, String>("texts").unwrap(),
    );
    let mut batch = world.store.batch();
    numbers.put_in_with(&mut batch, &1, &1, &ttl(10)).unwrap();
    texts.put_in_with(&mut batch, "a", "b", &ttl(10)).unwrap();
    batch.commit().unwrap();
    let both = world.store.transact(|tx| {
        tx.put_with(&numbers, &2, &2, &ttl(20))?;
        tx.put_with(&texts, "b", "b", &ttl(20))?;
        Ok((left(tx.expiry(&numbers, &1)?), left(tx.expiry(&texts, "b")?)))
    });
    assert_eq!(both.unwrap(), (Some(10), Some(20)));
    world.clock.advance(Duration::from_secs(15));
    assert_eq!((numbers.get(&1).unwrap(), numbers.get(&2).unwrap()), (None, Some(2)));
    assert_eq!((texts.get("a").unwrap(), texts.get("b").unwrap().as_deref()), (None, Some("b")));
}

#[test]
fn puts_go_with_their_leases() {
    let world = both_kinds(1);
    let leases = world.store.leases();
    for_both!(world, table => {
        let (first, second) = (leases.grant(Duration::from_secs(60)).unwrap(), leases.grant(Duration::from_secs(60)).unwrap());
        world.store.transact(|tx| {
            tx.put_with(&table, &[1][..], &[1][..], &WriteOptions::new().lease(first))?;
            tx.put_with(&table, &[2][..], &[1][..], &WriteOptions::new().lease(second))?;
            tx.put(&table, &[3][..], &[1][..])
        }).unwrap();
        leases.revoke(first).unwrap();
        let there: Vec<bool> = (1..4).map(|key| table.contains([key]).unwrap()).collect();
        assert_eq!(there, [false, true, true]);
        // If a lease is missing, no part of the batch is written.
        let mut batch = world.store.batch();
        batch.put(&table, [4], [1]).unwrap();
        batch.put_with(&table, [5], [1], &WriteOptions::new().lease(first)).unwrap();
        assert!(matches!(batch.commit(), Err(Error::NoSuchLease { id }) if id == first));
        assert!(!table.contains([4]).unwrap());
    });
}

#[test]
fn options_that_a_put_cannot_have_are_refused_at_once() {
    let world = both_kinds(1);
    let plain = world.store.create_table("plain", TableOptions::fixed(1, 1)).unwrap();
    let cask = world.store.open_cask("c").unwrap();
    let mut batch = world.store.batch();
    let refused = |error: Error| match error {
        Error::Options { option, .. } => option,
        error => panic!("{error}"),
    };
    assert_eq!(refused(batch.put_with(&plain, [1], [1], &ttl(1)).unwrap_err()), "ttl");
    let sync = WriteOptions::new().durability(Durability::Sync);
    assert_eq!(refused(batch.put_with(&cask, [1], [1], &sync).unwrap_err()), "durability");
    let hasty = WriteOptions::new().timeout(Duration::from_secs(1));
    assert_eq!(refused(batch.put_with(&cask, [1], [1], &hasty).unwrap_err()), "timeout");
    let error = batch.put_with(&cask, [1], [1], &ttl(0)).unwrap_err();
    assert!(matches!(error, Error::Deadline { .. }), "{error}");
    assert!(batch.is_empty());
}

/// A value may expire before its transaction commits.
#[test]
fn a_value_whose_time_passes_before_the_commit_expires_with_it() {
    let world = both_kinds(1);
    for_both!(world, table => {
        table.put_with([0], [0], &ttl(1)).unwrap();
        let soon = table.expiry([0]).unwrap().and_then(|expiry| expiry.deadline_ms()).unwrap();
        let mut batch = world.store.batch();
        batch.put_with(&table, [1], [1], &WriteOptions::new().deadline_ms(soon)).unwrap();
        batch.put(&table, [2], [2]).unwrap();
        world.clock.advance(Duration::from_secs(2));
        batch.commit().unwrap();
        assert_eq!((table.get([1]).unwrap(), table.get([2]).unwrap()), (None, Some(vec![2])));
    });
}

/// A large transaction finds its own writes through an index, a small one by linear search.
#[test]
fn large_transactions_read_what_they_wrote() {
    let world = both_kinds(1);
    let map = world.store.map::<u64, u64>("m").unwrap();
    let sum = world.store.transact(|tx| {
        for round in 1..4 {
            for key in 0..50 {
                let before = tx.get(&map, &key)?;
                assert_eq!(before, (round > 1).then_some(round - 1), "key {key}");
                tx.put(&map, &key, &round)?;
            }
        }
        tx.delete(&map, &7)?;
        assert_eq!((tx.get(&map, &7)?, tx.get(&map, &99)?), (None, None));
        Ok(tx.range(&map, .., 100)?.iter().map(|(_, value)| value).sum::<u64>())
    });
    assert_eq!((sum.unwrap(), map.len()), (49 * 3, 49));
}
