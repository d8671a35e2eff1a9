//! Users in slotcask: with declared indexes, and with three maps that a hand-written transaction maintains.

use super::slotcask::open_one_shard;
use crate::bars::OURS;
use crate::engine::{Durability, Outcome};
use crate::users::{User, Users};
use slotcask::{Error, Index, IndexedMap, Map, Serde, Store};
use std::path::Path;

const EMAIL: Index<User, String> = Index::unique("email", 1, |user| vec![user.email.clone()]);
const CITY: Index<User, String> = Index::new("city", 1, |user| vec![user.city.clone()]);

/// A map with two declared indexes.
pub struct Declared {
    store: Store,
    users: IndexedMap<u64, Serde<User>>,
}

impl Users for Declared {
    const NAME: &'static str = OURS;

    fn open(dir: &Path, durability: Durability) -> Outcome<Self> {
        let store = open_one_shard(dir, durability)?;
        let users = store.indexed_map::<u64, Serde<User>>("users", &[&EMAIL, &CITY])?;
        users.build_indexes()?;
        Ok(Self { store, users })
    }

    fn put(&self, id: u64, user: &User) -> Outcome<bool> {
        match self.users.put(&id, user) {
            Err(Error::Duplicate { .. }) => Ok(false),
            other => Ok(other.map(|()| true)?),
        }
    }

    fn by_email(&self, email: &str) -> Outcome<Option<(u64, User)>> {
        Ok(self.users.by(&EMAIL).get(email)?)
    }

    fn by_city(&self, city: &str) -> Outcome<Vec<u64>> {
        self.users.by(&CITY).all(city).map(|row| Ok(row?.0)).collect()
    }

    fn sync(&self) -> Outcome<()> {
        Ok(self.store.sync()?)
    }
}

/// Three plain maps.
pub struct ByHand {
    store: Store,
    users: Map<u64, Serde<User>>,
    emails: Map<String, u64>,
    cities: Map<(String, u64), ()>,
}

impl Users for ByHand {
    const NAME: &'static str = OURS;

    fn open(dir: &Path, durability: Durability) -> Outcome<Self> {
        let store = open_one_shard(dir, durability)?;
        let (users, emails) = (store.map("users")?, store.map("emails")?);
        Ok(Self { users, emails, cities: store.map("cities")?, store })
    }

    fn put(&self, id: u64, user: &User) -> Outcome<bool> {
        Ok(self.store.transact(|tx| {
            let old = tx.get(&self.users, &id)?;
            let old = old.as_ref();
            if old.is_none_or(|old| old.email != user.email) {
                if tx.get(&self.emails, &user.email)?.is_some() {
                    return Ok(false);
                }
                if let Some(old) = old {
                    tx.delete(&self.emails, &old.email)?;
                }
                tx.put(&self.emails, &user.email, &id)?;
            }
            if old.is_none_or(|old| old.city != user.city) {
                if let Some(old) = old {
                    tx.delete(&self.cities, &(old.city.as_str(), id))?;
                }
                tx.put(&self.cities, &(user.city.as_str(), id), &())?;
            }
            tx.put(&self.users, &id, user)?;
            Ok(true)
        })?)
    }

    fn by_email(&self, email: &str) -> Outcome<Option<(u64, User)>> {
        let Some(id) = self.emails.get(email)? else { return Ok(None) };
        Ok(Some((id, self.users.get(&id)?.ok_or("an email address has no user")?)))
    }

    fn by_city(&self, city: &str) -> Outcome<Vec<u64>> {
        self.cities.prefix(&(city,)).map(|entry| Ok(entry?.0.1)).collect()
    }

    fn sync(&self) -> Outcome<()> {
        Ok(self.store.sync()?)
    }
}
