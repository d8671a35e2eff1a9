//! The workload of the index rows: users with a unique email address and a city, and the interface of their stores.

use crate::engine::{Durability, Outcome};
use crate::workload::{Random, mix};
use std::path::Path;

/// Number of different cities.
const CITIES: u64 = 1000;
/// Bytes of an email address.
pub const EMAIL_LEN: usize = 28;
/// Bytes of a city's name.
pub const CITY_LEN: usize = 8;
/// Bytes of the field without an index.
pub const PROFILE_LEN: usize = 64;

/// A row with two indexed fields.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[cfg_attr(feature = "peers", derive(rapira::Rapira))]
pub struct User {
    /// Has a unique index.
    pub email: String,
    /// Has an index.
    pub city: String,
    /// Has no index.
    pub profile: String,
}

impl User {
    /// User `id` after `updates` updates. Each update changes the email address and the city.
    #[must_use]
    pub fn new(id: u64, updates: u64) -> Self {
        Self {
            email: format!("{:016x}@example.org", mix(id | updates << 32)),
            city: city_name(city_number(id, updates)),
            profile: format!("{:016x}", mix(id)).repeat(PROFILE_LEN / 16),
        }
    }
}

fn city_number(id: u64, updates: u64) -> u64 {
    (mix(id) % CITIES + updates) % CITIES
}

fn city_name(number: u64) -> String {
    format!("city {number:03}")
}

/// A store of users by id, with a unique index of email addresses and an index of cities.
pub trait Users: Sized {
    /// Name of the engine in reports.
    const NAME: &'static str;

    /// Creates the store in the empty directory `dir`.
    fn open(dir: &Path, durability: Durability) -> Outcome<Self>;

    /// Stores a user and its index entries atomically. Returns false, and writes nothing, if another user has the
    /// email address.
    fn put(&self, id: u64, user: &User) -> Outcome<bool>;

    /// The user with this email address.
    fn by_email(&self, email: &str) -> Outcome<Option<(u64, User)>>;

    /// The ids of the users in a city, in any order.
    fn by_city(&self, city: &str) -> Outcome<Vec<u64>>;

    /// Makes all puts durable, or at least hands them to the file system.
    fn sync(&self) -> Outcome<()>;
}

/// The sequence of puts, and the state that a store must have after them.
#[derive(Debug)]
pub struct Puts {
    random: Random,
    /// The number of updates of each user, by id.
    updates: Vec<u64>,
}

impl Puts {
    /// Starts the sequence that `seed` gives.
    #[must_use]
    pub const fn new(seed: u64) -> Self {
        Self { random: Random::new(mix(seed)), updates: Vec::new() }
    }

    /// The next `2 * pairs` puts: inserts alternate with updates of random users.
    pub fn next(&mut self, pairs: u64) -> Vec<(u64, User)> {
        let mut puts = Vec::new();
        for _ in 0..pairs {
            let new = self.updates.len() as u64;
            self.updates.push(0);
            puts.push((new, User::new(new, 0)));
            let old = self.random.below(new + 1);
            self.updates[old as usize] += 1;
            puts.push((old, User::new(old, self.updates[old as usize])));
        }
        puts
    }

    /// Fails unless `users` refuses a duplicate address, finds each user by its present address and by no earlier one,
    /// and lists exactly the users of each city. There must have been a put.
    pub fn check(&self, users: &impl Users) -> Outcome<()> {
        if users.put(self.updates.len() as u64, &User::new(0, self.updates[0]))? {
            return Err("a duplicate email address was accepted".into());
        }
        let mut cities = vec![Vec::new(); CITIES as usize];
        for (id, &updates) in (0..).zip(&self.updates) {
            let user = User::new(id, updates);
            if users.by_email(&user.email)? != Some((id, user)) {
                return Err(format!("user {id} is not found by its email address").into());
            }
            for earlier in 0..updates {
                if users.by_email(&User::new(id, earlier).email)?.is_some() {
                    return Err(format!("user {id} is found by an earlier email address").into());
                }
            }
            cities[city_number(id, updates) as usize].push(id);
        }
        for (number, expected) in (0..).zip(cities) {
            let mut found = users.by_city(&city_name(number))?;
            found.sort_unstable();
            if found != expected {
                return Err(format!("the index lists other users for city {number}").into());
            }
        }
        Ok(())
    }
}
