//! Declared indexes: lookups, builds, guards and versions.

use super::db::{Error, Index, WriteOptions};
use super::users::{CITY, EMAIL, TAG, User, check, own_user, user, users};
use super::{HOUR, ids, open, plain};
use std::ops::Bound::{Excluded, Unbounded};

#[test]
fn lookups_find_rows_by_key_range_and_prefix() {
    let (store, _dir) = open();
    let users = users(&store).unwrap();
    users.put(&1, &user("ann", "Oslo", "ab")).unwrap();
    assert!(matches!(users.by(&EMAIL).get("ann"), Err(Error::IndexBuilding { .. })));
    users.build_indexes().unwrap();
    let more =
        [(2, user("bob", "Osl", "bb")), (3, user("cy", "Oslo", "")), (4, user("di", "O\0", "c"))];
    users.put_many(&more).unwrap();
    let (email, city, tag) = (users.by(&EMAIL), users.by(&CITY), users.by(&TAG));
    assert_eq!(email.get("bob").unwrap(), Some(more[0].clone()));
    assert_eq!(email.get("bo").unwrap(), None);
    assert_eq!(ids(city.all("Oslo")), [1, 3]);
    assert_eq!(ids(city.all("Osl")), [2]);
    assert_eq!(ids(city.prefix("Osl").rev()), [3, 1, 2]);
    assert_eq!(ids(city.prefix("O\0")), [4]);
    assert_eq!(ids(city.range("O".."Oslo")), [4, 2]);
    assert_eq!(ids(city.range("Osl"..="Oslo")), [2, 1, 3]);
    assert_eq!(ids(city.range((Excluded("Osl"), Unbounded))), [1, 3]);
    assert_eq!(ids(city.range("P".."A")), [0; 0]);
    assert_eq!(ids(tag.iter()), [1, 1, 2, 4]);
    let found = store.transact(|tx| {
        tx.put(&users, &0, &user("ed", "Oslo", ""))?;
        tx.delete(&users, &1)?;
        let all = tx.find_all(&city, "Oslo", 9)?.into_iter().map(|row| row.0).collect::<Vec<_>>();
        Ok((all, tx.find(&email, "ann")?, tx.find_range(&city, .., 2)?.len()))
    });
    assert_eq!(found.unwrap(), (vec![0, 3], None, 2));
    check(&store, &users).unwrap();
    assert_eq!(users.verify_indexes().unwrap(), 4 + 4 + 2);
}

#[test]
pub fn a_duplicate_names_both_rows_and_writes_nothing() {
    let (store, _dir) = open();
    let users = users(&store).unwrap();
    users.put_many(&(0..600).map(|id| (id, own_user(id, 0))).collect::<Vec<_>>()).unwrap();
    users.put(&500, &own_user(3, 0)).unwrap();
    let Err(Error::Duplicate { key, owner, row, .. }) = users.build_indexes() else {
        panic!("built")
    };
    assert_eq!([&*key, &*owner, &*row], ["\"3-0\"", "3", "500"]);
    // The build has passed these rows, so only the writers can maintain their entries.
    users.put(&7, &user("new", "Rome", "x")).unwrap();
    users.remove(&8).unwrap();
    // The other row of the duplicate goes, and the entry stays with its owner.
    users.remove(&500).unwrap();
    users.build_indexes().unwrap();
    check(&store, &users).unwrap();
    store
        .transact(|tx| {
            assert!(matches!(
                tx.put(&users, &9, &user("new", "", "")),
                Err(Error::Duplicate { .. })
            ));
            tx.put(&users, &10, &user("other", "", ""))
        })
        .unwrap();
    assert_eq!(users.get(&9).unwrap(), Some(own_user(9, 0)));
    check(&store, &users).unwrap();
}

#[test]
fn no_other_handle_writes_past_an_index() {
    let (store, _dir) = open();
    let early = store.map::<u32, User>("users").unwrap();
    let (users, ann) = (users(&store).unwrap(), user("ann", "Oslo", ""));
    early.put(&1, &ann).unwrap();
    users.build_indexes().unwrap();
    let (bytes, bob) = (store.cask("users").unwrap(), user("bob", "Rome", ""));
    let partly = store.indexed_map::<u32, User>("users", &[&EMAIL]).unwrap();
    let mut batch = store.batch();
    early.put_in(&mut batch, &2, &bob).unwrap();
    let refusals = [
        early.put(&2, &bob),
        early.put_many(&[(2, bob.clone())]),
        early.remove(&1).map(drop),
        early.pop_first().map(drop),
        early.update(&1, |_| None).map(drop),
        early.expire_in(&1, HOUR).map(drop),
        early.delete_range(..).map(drop),
        early.retain(|_, _| false).map(drop),
        early.clear(),
        store.clear_table("users"),
        store.clear_table("slotcask.indexes/users"),
        bytes.put("key", "value"),
        batch.commit(),
        partly.put(&2, &bob),
        partly.build_indexes(),
        store.transact(|tx| tx.put(&early, &2, &bob)),
        store.transact(|tx| {
            tx.put(&users, &3, &user("cy", "", "")).and_then(|()| tx.put(&early, &2, &bob))
        }),
        store.transact(|tx| {
            tx.put(&early, &2, &bob).and_then(|()| tx.put(&users, &3, &user("cy", "", "")))
        }),
    ];
    for (at, refusal) in refusals.into_iter().enumerate() {
        assert!(matches!(refusal, Err(Error::IndexNotDeclared { .. })), "{at}: {refusal:?}");
    }
    assert_eq!((early.len(), partly.by(&EMAIL).get("ann").unwrap()), (1, Some((1, ann))));
    let reserved = store.map::<u8, u8>("slotcask.indexes/other").unwrap_err();
    assert!(matches!(plain(reserved), slotcask::Error::Schema { .. }));
    check(&store, &users).unwrap();

    assert!(partly.drop_index("city").unwrap() && partly.drop_index("tag").unwrap());
    partly.put(&2, &bob).unwrap();
    assert!(early.put(&3, &bob).is_err() && !partly.drop_index("tag").unwrap());
    assert!(partly.drop_index("email").unwrap());
    early.put(&3, &user("cy", "", "")).unwrap();
    users.build_indexes().unwrap();
    check(&store, &users).unwrap();
}

#[test]
fn a_changed_function_needs_a_new_version() {
    const CHANGED: Index<User, String> = Index::new("city", 1, |user| vec![user.1.to_uppercase()]);
    const UNIQUE: Index<User, String> = Index::unique("city", 1, |user| vec![user.1.clone()]);
    const NEXT: Index<User, String> = Index::new("city", 2, |user| vec![user.1.to_uppercase()]);
    let (store, _dir) = open();
    let with = |indexes: &[&dyn slotcask::AnyIndex<User>]| {
        store.indexed_map::<u32, User>("users", indexes).unwrap()
    };
    let (old, both, new) = (with(&[&CITY]), with(&[&CITY, &NEXT]), with(&[&NEXT]));
    old.build_indexes().unwrap();
    old.put(&1, &user("ann", "Oslo", "")).unwrap();
    assert!(matches!(with(&[&CHANGED]).build_indexes(), Err(Error::IndexChanged { .. })));
    assert!(matches!(with(&[&UNIQUE]).put(&2, &user("", "", "")), Err(Error::IndexChanged { .. })));
    assert!(store.indexed_map::<u32, User>("users", &[&CITY, &CHANGED]).is_err());

    both.put(&2, &user("bob", "Rome", "")).unwrap();
    both.build_indexes().unwrap();
    assert_eq!(
        (ids(both.by(&CITY).all("Rome")), ids(both.by(&NEXT).all("ROME"))),
        (vec![2], vec![2])
    );
    new.build_indexes().unwrap();
    new.put(&3, &user("cy", "rome", "")).unwrap();
    both.build_indexes().unwrap();
    assert_eq!((ids(new.by(&NEXT).all("ROME")), new.verify_indexes().unwrap()), (vec![2, 3], 3));
    assert!(matches!(old.build_indexes(), Err(Error::IndexNotDeclared { .. })));
    // The list and three entries: those of the old version are gone.
    let guard = store.tables().unwrap().into_iter().find(|it| it.name == "slotcask.indexes/users");
    assert_eq!(guard.unwrap().len, 4);
}

#[test]
fn a_unique_index_stays_until_its_next_version_is_built() {
    const LOWER: Index<User, String> =
        Index::unique("email", 2, |user| vec![user.0.to_lowercase()]);
    let (store, _dir) = open();
    let [old, new] =
        [&EMAIL, &LOWER].map(|it| store.indexed_map::<u32, User>("users", &[it]).unwrap());
    old.build_indexes().unwrap();
    old.put_many(&[(1, user("A", "", "")), (2, user("a", "", "")), (3, user("z", "", ""))])
        .unwrap();
    assert!(matches!(new.build_indexes(), Err(Error::Duplicate { .. })));
    assert!(matches!(new.put(&4, &user("z", "", "")), Err(Error::IndexNotDeclared { .. })));
    assert!(matches!(old.put(&4, &user("z", "", "")), Err(Error::Duplicate { .. })));
    old.remove(&2).and_then(|_| new.build_indexes()).unwrap();
    assert!(matches!(new.put(&4, &user("Z", "", "")), Err(Error::Duplicate { .. })));
    assert!(matches!(old.by(&EMAIL).get("z"), Err(Error::IndexNotDeclared { .. })));
    assert_eq!(new.verify_indexes().unwrap(), 2);
}

#[test]
pub fn entries_have_the_expiry_time_or_lease_of_their_row() {
    let (store, _dir) = open();
    let (users, lease) = (users(&store).unwrap(), store.leases().grant(HOUR).unwrap());
    let (leased, timed) = (WriteOptions::new().lease(lease), WriteOptions::new().ttl(HOUR));
    users.put_with(&1, &user("ann", "Oslo", "a"), &leased).unwrap();
    users.put_with(&2, &user("bob", "Oslo", "a"), &timed).unwrap();
    users.build_indexes().unwrap();
    users.put_with(&3, &user("cy", "Oslo", "a"), &leased).unwrap();
    users.put_with(&4, &user("di", "Oslo", "a"), &leased).unwrap();
    store.transact_with(&timed, |tx| tx.put(&users, &5, &user("ed", "Oslo", "a"))).unwrap();
    for id in [1, 2] {
        users.update(&id, |old| old.map(|old| (old.0, "Rome".to_owned(), old.2))).unwrap();
    }
    users.persist(&4).unwrap();
    users.expire_in(&5, HOUR * 2).unwrap();
    check(&store, &users).unwrap();
    store.leases().revoke(lease).unwrap();
    assert_eq!(ids(users.by(&TAG).iter()), [2, 4, 5]);
    users.put(&6, &user("ann", "", "")).unwrap();
    check(&store, &users).unwrap();
}

#[test]
fn a_write_whose_entry_is_too_long_commits_nothing() {
    let (store, _dir) = open();
    let users = users(&store).unwrap();
    users.build_indexes().unwrap();
    let long = user("ann", &"x".repeat(70_000), "");
    let swallowed = store.transact(|tx| Ok(tx.put(&users, &1, &long).is_err()));
    assert!(matches!(plain(swallowed.unwrap_err()), slotcask::Error::KeyTooLong { .. }));
    assert!(users.is_empty());
}

#[test]
fn threads_that_replace_an_index_together_keep_the_new_one() {
    let (store, _dir) = open();
    for round in 0..10 {
        let name = format!("users-{round}");
        let old = store.indexed_map::<u32, User>(&name, &[&CITY]).unwrap();
        old.put(&1, &own_user(1, 0)).and_then(|()| old.build_indexes()).unwrap();
        let new = store.indexed_map::<u32, User>(&name, &[&EMAIL]).unwrap();
        let replace = || new.drop_index("city").and_then(|_| new.build_indexes()).unwrap();
        std::thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(replace))));
        assert_eq!(new.verify_indexes().unwrap(), 1);
    }
}

#[test]
fn bulk_removals_take_the_entries_along() {
    let (store, _dir) = open();
    let users = users(&store).unwrap();
    users.build_indexes().unwrap();
    users.put_many(&(0..700).map(|id| (id, own_user(id, id.into()))).collect::<Vec<_>>()).unwrap();
    assert_eq!(users.retain(|id, _| id % 2 == 0).unwrap(), 350);
    assert_eq!(users.delete_range(..100).unwrap(), 50);
    assert_eq!(users.pop_last().unwrap().unwrap().0, 698);
    check(&store, &users).unwrap();
    users.clear().unwrap();
    assert_eq!((users.len(), users.verify_indexes().unwrap()), (0, 0));
    store.drop_table("users").unwrap();
    store.map::<u8, u8>("users").unwrap().put(&1, &1).unwrap();
    assert!(store.tables().unwrap().iter().all(|table| !table.name.contains("indexes")));
}
