//! Users in armdb: a map with a unique namespace and a secondary index, all written by one transaction.

use super::armdb_managed::{bitcask, fixed, open};
use crate::engine::{Durability, Outcome};
use crate::users::{CITY_LEN, EMAIL_LEN, PROFILE_LEN, User, Users};
use armdb::armour::Db;
use armdb::armour_core::{GetType, Typ};
use armdb::{
    CollectionMeta, DbError, DbResult, IndexTargets, NoHook, Projected, RapiraCodec, TtlHook,
    TypedMap, UniqueIndex, UniqueTargets, ZeroMap, ZeroTree,
};
use namespace::Emails;
use std::path::Path;
use std::sync::Arc;
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout};

type Id = [u8; 8];
type Email = [u8; EMAIL_LEN];
type City = [u8; CITY_LEN];
/// A city, followed by the id of a user.
type ResidentKey = [u8; CITY_LEN + size_of::<Id>()];
type Hook<Row> = TtlHook<Row, Projected<Id, Row>>;

/// The macro declares a public type without documentation; this module hides it.
mod namespace {
    armdb::unique_index!(Emails, key = super::Email, name = "emails");
}

/// The empty value of an entry in the index of cities.
#[derive(Clone, Copy, Default, PartialEq, FromBytes, IntoBytes, Immutable, KnownLayout)]
#[repr(C)]
struct Resident;

/// A [`User`] with fields of fixed length, which armdb reads without decoding.
#[derive(Clone, Copy, FromBytes, IntoBytes, Immutable, KnownLayout)]
#[repr(C)]
struct PlainUser {
    email: Email,
    city: City,
    profile: [u8; PROFILE_LEN],
}

macro_rules! collection {
    ($row:ident, $key:ty, $name:literal) => {
        impl GetType for $row {
            const TYPE: Typ = Typ::Custom(stringify!($row), &[]);
        }

        impl CollectionMeta for $row {
            type SelfId = $key;
            const NAME: &'static str = $name;
        }
    };
}

collection!(Resident, ResidentKey, "cities");
collection!(User, Id, "users");
collection!(PlainUser, Id, "users");

/// Converts a field to an array, because armdb's keys have a fixed length.
fn array<const LEN: usize>(field: &str) -> DbResult<[u8; LEN]> {
    field.as_bytes().try_into().map_err(|_| DbError::Client("a field has another length"))
}

/// The two indexes, and the database that holds them.
struct Indexes {
    emails: Arc<UniqueIndex<Emails>>,
    cities: Arc<ZeroTree<ResidentKey, 0, Resident, TtlHook<Resident, NoHook>>>,
    db: Db,
}

impl Indexes {
    fn open(dir: &Path, durability: Durability) -> Outcome<Self> {
        let db = open(dir, durability)?;
        let emails = db.open_unique_index::<Emails>(fixed(None))?;
        let cities = db.open_zero_tree::<Resident, 0, _>(bitcask(), NoHook, &[])?;
        Ok(Self { emails, cities, db })
    }

    /// Declares both indexes for rows with these fields.
    fn declare<Row: 'static>(
        &self,
        email: impl Fn(&Row) -> DbResult<Email> + Send + Sync + 'static,
        city: impl Fn(&Row) -> DbResult<City> + Send + Sync + 'static,
    ) -> Projected<Id, Row> {
        let (emails, cities) = (self.emails.clone(), self.cities.clone());
        let targets = IndexTargets::new().with_index(&cities);
        let by_city = Projected::new(targets, move |id: &Id, row: &Row, sink| {
            let mut key = [0; size_of::<ResidentKey>()];
            key[..CITY_LEN].copy_from_slice(&city(row)?);
            key[CITY_LEN..].copy_from_slice(id);
            sink.key(&cities, key)
        });
        let targets = UniqueTargets::new().with(&emails);
        by_city.and_unique(targets, move |_, row, sink| sink.claim(&emails, email(row)?))
    }

    fn by_email<Row: CollectionMeta<SelfId = Id>>(
        &self,
        email: &str,
        read: impl FnOnce(&Id) -> Outcome<User>,
    ) -> Outcome<Option<(u64, User)>> {
        let Some(owner) = self.emails.owner_of(&array(email)?) else { return Ok(None) };
        let id = owner.belongs_to::<Row>().ok_or("the owner of an email address is no user")?;
        Ok(Some((u64::from_le_bytes(id), read(&id)?)))
    }

    fn by_city(&self, city: &str) -> Outcome<Vec<u64>> {
        let entries = self.cities.prefix_iter(city.as_bytes());
        entries.map(|(key, _)| Ok(u64::from_le_bytes(key[CITY_LEN..].try_into()?))).collect()
    }
}

/// The result of [`Users::put`] for the result of a commit.
fn is_accepted(commit: DbResult<()>) -> Outcome<bool> {
    match commit {
        Err(DbError::UniqueViolation { .. }) => Ok(false),
        other => Ok(other.map(|()| true)?),
    }
}

/// Users with strings, decoded in memory.
pub struct ArmdbTypedMap {
    users: Arc<TypedMap<Id, User, RapiraCodec, Hook<User>>>,
    indexes: Indexes,
}

impl Users for ArmdbTypedMap {
    const NAME: &'static str = "armdb-typed";

    fn open(dir: &Path, durability: Durability) -> Outcome<Self> {
        let indexes = Indexes::open(dir, durability)?;
        let hook = indexes.declare::<User>(|user| array(&user.email), |user| array(&user.city));
        Ok(Self { users: indexes.db.open_typed_map(bitcask(), hook, &[])?, indexes })
    }

    fn put(&self, id: u64, user: &User) -> Outcome<bool> {
        is_accepted(self.indexes.db.tx().put(&self.users, &id.to_le_bytes(), user)?.commit())
    }

    fn by_email(&self, email: &str) -> Outcome<Option<(u64, User)>> {
        self.indexes.by_email::<User>(email, |id| Ok(User::clone(&*self.users.get_or_err(id)?)))
    }

    fn by_city(&self, city: &str) -> Outcome<Vec<u64>> {
        self.indexes.by_city(city)
    }

    /// `close` is armdb's barrier for all collections. The database remains usable.
    fn sync(&self) -> Outcome<()> {
        Ok(self.indexes.db.close()?)
    }
}

/// Users with fields of fixed length, in memory.
pub struct ArmdbZeroMap {
    users: Arc<ZeroMap<Id, { size_of::<PlainUser>() }, PlainUser, Hook<PlainUser>>>,
    indexes: Indexes,
}

impl Users for ArmdbZeroMap {
    const NAME: &'static str = "armdb-zero";

    fn open(dir: &Path, durability: Durability) -> Outcome<Self> {
        let indexes = Indexes::open(dir, durability)?;
        let hook = indexes.declare::<PlainUser>(|user| Ok(user.email), |user| Ok(user.city));
        Ok(Self { users: indexes.db.open_zero_map(bitcask(), hook, &[])?, indexes })
    }

    fn put(&self, id: u64, user: &User) -> Outcome<bool> {
        let (email, city) = (array(&user.email)?, array(&user.city)?);
        let user = PlainUser { email, city, profile: array(&user.profile)? };
        is_accepted(self.indexes.db.tx().put(&self.users, &id.to_le_bytes(), &user)?.commit())
    }

    fn by_email(&self, email: &str) -> Outcome<Option<(u64, User)>> {
        self.indexes.by_email::<PlainUser>(email, |id| {
            let PlainUser { email, city, profile } = self.users.get_or_err(id)?;
            let text = |field: &[u8]| String::from_utf8(field.to_vec());
            Ok(User { email: text(&email)?, city: text(&city)?, profile: text(&profile)? })
        })
    }

    fn by_city(&self, city: &str) -> Outcome<Vec<u64>> {
        self.indexes.by_city(city)
    }

    fn sync(&self) -> Outcome<()> {
        Ok(self.indexes.db.close()?)
    }
}
