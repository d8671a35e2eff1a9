//! A program is rolled back after its successor has changed the indexes, and is then rolled forward again.

use super::db::{Error, Index, Result, Store};
use super::users::{CITY, EMAIL, TAG, User, Users, check, own_user, user};
use super::{ids, open};
use slotcask::AnyIndex;
use slotcask::backing::{Backing, GuardKind};

const LOWER: Index<User, String> = Index::unique("email", 2, |user| vec![user.0.to_lowercase()]);

/// The calls of each start.
fn start(store: &Store, indexes: &[&dyn AnyIndex<User>]) -> Result<Users> {
    let users = store.indexed_map("users", indexes)?;
    users.drop_undeclared_indexes()?;
    users.build_indexes().map(|()| users)
}

#[test]
fn added_indexes_go_and_return_with_the_writes_in_between() {
    let (store, _dir) = open();
    let old = start(&store, &[&EMAIL]).unwrap();
    old.put_many(&Vec::from_iter((0..300).map(|id| (id, own_user(id, id.into()))))).unwrap();
    start(&store, &[&EMAIL, &TAG, &CITY]).unwrap();
    assert_eq!(old.index_names().unwrap(), ["city", "email", "tag"]);
    assert!(old.build_indexes().unwrap_err().to_string().contains("drop_undeclared_indexes"));
    assert_eq!(old.drop_undeclared_indexes().unwrap(), ["city", "tag"]);
    assert!(old.drop_undeclared_indexes().unwrap().is_empty());
    assert!(matches!(old.put(&1, &own_user(2, 2)), Err(Error::Duplicate { .. })));
    old.put(&1, &user("ann", "Bern", "z")).and_then(|()| old.remove(&2)).unwrap();
    check(&store, &start(&store, &[&EMAIL, &TAG, &CITY]).unwrap()).unwrap();

    // A still older program knows no index.
    let plain = store.map::<u32, User>("users").unwrap();
    assert!(plain.remove(&3).unwrap_err().to_string().contains("drop_undeclared_indexes"));
    assert_eq!(plain.drop_undeclared_indexes().unwrap(), ["city", "email", "tag"]);
    assert!(plain.index_names().unwrap().is_empty());
    plain.put(&4, &user("bob", "Bern", "")).and_then(|()| plain.remove(&3)).unwrap();
    let new = start(&store, &[&EMAIL, &TAG, &CITY]).unwrap();
    assert_eq!(ids(new.by(&CITY).all("Bern")), [1, 4]);
    check(&store, &new).unwrap();
}

#[test]
fn a_changed_index_returns_to_its_earlier_version() {
    let (store, _dir) = open();
    start(&store, &[&LOWER]).unwrap().put(&1, &user("A", "", "")).unwrap();
    let old = start(&store, &[&EMAIL]).unwrap();
    old.put(&2, &user("a", "", "")).unwrap();
    assert_eq!(ids(old.by(&EMAIL).all("A")), [1]);
    // A start that fails leaves the earlier version in force.
    assert!(matches!(start(&store, &[&LOWER]), Err(Error::Duplicate { .. })));
    assert!(matches!(old.put(&3, &user("a", "", "")), Err(Error::Duplicate { .. })));
    // This one leaves the later version half built.
    assert!(matches!(start(&store, &[&EMAIL, &LOWER]), Err(Error::Duplicate { .. })));
    assert_eq!(old.drop_undeclared_indexes().unwrap(), ["email"]);
    assert_eq!(old.verify_indexes().unwrap(), 2);
    old.remove(&2).unwrap();
    assert_eq!(ids(start(&store, &[&LOWER]).unwrap().by(&LOWER).all("a")), [1]);
}

#[test]
fn a_guard_goes_although_its_builder_died_before_the_first_index() {
    let (store, _dir) = open();
    let plain = store.map::<u32, User>("users").unwrap();
    plain.table().add_guard(GuardKind::Indexes, None).unwrap();
    assert!(matches!(plain.put(&1, &own_user(1, 0)), Err(Error::IndexNotDeclared { .. })));
    assert!(plain.drop_undeclared_indexes().unwrap().is_empty());
    plain.put(&1, &own_user(1, 0)).unwrap();
}
