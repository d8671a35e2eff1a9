//! A map of users with three indexes, random writes to it, and a check that does not trust the indexes.

use super::db::{Error, Index, IndexedMap, LeaseId, Result, Store, WriteOptions};
use std::collections::BTreeSet;
use std::time::Duration;

/// Email, city, and tags of one character each.
pub type User = (String, String, String);
pub type Users = IndexedMap<u32, User>;

pub const EMAIL: Index<User, String> = Index::unique("email", 1, |user| vec![user.0.clone()]);
pub const CITY: Index<User, String> = Index::new("city", 1, |user| vec![user.1.clone()]);
pub const TAG: Index<User, char> = Index::new("tag", 1, |user| user.2.chars().collect());

/// Number of ids. A build takes several steps for them.
pub const IDS: u64 = 700;

pub fn users(store: &Store) -> Result<Users> {
    store.indexed_map("users", &[&EMAIL, &CITY, &TAG])
}

pub fn user(email: &str, city: &str, tags: &str) -> User {
    (email.to_owned(), city.to_owned(), tags.to_owned())
}

/// A user whose email no other id gets from this function.
pub fn own_user(id: u32, variant: u64) -> User {
    let tags = ["", "a", "ab", "bcb"][variant as usize % 4];
    user(
        &format!("{id}-{}", variant % 3),
        ["Oslo", "Osl", "O\0", "Rome", ""][variant as usize % 5],
        tags,
    )
}

/// A write to the map.
#[derive(Debug, Clone)]
pub enum Write {
    /// With a time to live in milliseconds, unless that is 0.
    Put(u32, User, u64),
    PutLeased(u32, User),
    Move(u32, String),
    Remove(u32),
    Expire(u32, u64),
    /// Exchanges the values of two rows in a transaction.
    Swap(u32, u32),
    DeleteRange(u32, u32),
}

impl Write {
    /// `below` returns a random number below its argument. With `collides`, a row may ask for the email of another.
    pub fn random(below: &mut impl FnMut(u64) -> u64, collides: bool) -> Self {
        let (id, other, variant) = (below(IDS) as u32, below(IDS) as u32, below(60));
        match below(if collides { 13 } else { 10 }) {
            0..=2 => Self::Put(id, own_user(id, variant), 0),
            3 => Self::Put(id, own_user(id, variant), 1 + below(80)),
            4 => Self::PutLeased(id, own_user(id, variant)),
            5 | 6 => Self::Move(id, own_user(id, variant).1),
            7 => Self::Remove(id),
            8 => Self::Expire(id, below(2) * below(80)),
            9 => Self::DeleteRange(id, id + below(3) as u32),
            10 => Self::Swap(id, other),
            _ => Self::Put(id, own_user(other, variant), 0),
        }
    }

    /// Returns false if the write was refused as a duplicate, or because the lease has ended.
    pub fn apply(&self, store: &Store, users: &Users, lease: LeaseId) -> Result<bool> {
        let done = match self {
            Self::Put(id, user, 0) => users.put(id, user),
            Self::Put(id, user, ms) => {
                users.put_with(id, user, &WriteOptions::new().ttl(Duration::from_millis(*ms)))
            }
            Self::PutLeased(id, user) => {
                users.put_with(id, user, &WriteOptions::new().lease(lease))
            }
            Self::Move(id, city) => {
                users.update(id, |user| user.map(|user| (user.0, city.clone(), user.2))).map(drop)
            }
            Self::Remove(id) => users.remove(id).map(drop),
            Self::Expire(id, 0) => users.persist(id).map(drop),
            Self::Expire(id, ms) => users.expire_in(id, Duration::from_millis(*ms)).map(drop),
            Self::DeleteRange(from, to) => users.delete_range(*from..=*to).map(drop),
            Self::Swap(one, other) => store.transact(|tx| {
                let (Some(first), Some(second)) = (tx.get(users, one)?, tx.get(users, other)?)
                else {
                    return Ok(());
                };
                tx.delete(users, one)?;
                tx.put(users, other, &first)?;
                tx.put(users, one, &second)
            }),
        };
        match done {
            Err(Error::Duplicate { .. }) => Ok(false),
            Err(error)
                if matches!(super::plain(error.clone()), slotcask::Error::NoSuchLease { .. }) =>
            {
                Ok(false)
            }
            done => done.map(|()| true),
        }
    }
}

/// Checks that each index has exactly the rows of the map, at one snapshot. No lease may be ending.
pub fn check(store: &Store, users: &Users) -> Result<()> {
    let snapshot = store.snapshot()?;
    let rows: Vec<(u32, User)> = users.at(&snapshot).iter().collect::<Result<_>>()?;
    let sorted = |keys: fn(&User) -> Vec<String>| -> Vec<(u32, User)> {
        let entries =
            rows.iter().flat_map(|row| keys(&row.1).into_iter().map(move |key| (key, row)));
        entries.collect::<BTreeSet<_>>().into_iter().map(|(_, row)| row.clone()).collect()
    };
    let by_email = users.by(&EMAIL).at(&snapshot).iter().collect::<Result<Vec<_>>>()?;
    assert_eq!(by_email, sorted(|user| vec![user.0.clone()]), "the index of emails");
    let by_city = users.by(&CITY).at(&snapshot).iter().collect::<Result<Vec<_>>>()?;
    assert_eq!(by_city, sorted(|user| vec![user.1.clone()]), "the index of cities");
    let by_tag = users.by(&TAG).at(&snapshot).iter().collect::<Result<Vec<_>>>()?;
    assert_eq!(
        by_tag,
        sorted(|user| user.2.chars().map(String::from).collect()),
        "the index of tags"
    );
    // Lookups skip an entry without a row, but this reports it.
    users.verify_indexes().map(drop)
}
