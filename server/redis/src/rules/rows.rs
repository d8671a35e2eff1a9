//! The users in the store.
//!
//! A hidden table has a row for each user, and a row with a random stamp. Each change writes a new stamp as the last row of
//! its batch, so one read tells a server whether it has the current users.

use crate::rules::user::{self, Parsing, User};
use slotcask::{CaskOptions, CaskTable, Durability, Error, Store, WriteOptions};
use slotcask_format::bytes::{Reader, Writer};
use slotcask_format::superblock::REDIS_USERS_TABLE as TABLE;
use slotcask_io::{Entropy, OsEntropy};
use slotcask_raft::store::WriteSet;

/// Key of the stamp.
const STAMP: &[u8] = b"stamp";

/// The key of a user is this, followed by its name.
const USER: &[u8] = b"user ";

/// Version of a user's row.
const VERSION: u8 = 1;

/// The stamp of a store without users.
pub const NO_STAMP: u64 = 0;

/// The stamp in place of a damaged one.
const DAMAGED: u64 = 1;

/// A random number for a stamp or an id. It is none of the numbers with a meaning.
pub fn random() -> u64 {
    let mut bytes = [0; 8];
    OsEntropy.fill(&mut bytes);
    ordinary(u64::from_le_bytes(bytes))
}

/// The nearest stamp or id without a special meaning.
pub fn ordinary(number: u64) -> u64 {
    number.clamp(2, u64::MAX - 2)
}

/// Encodes a user: the version, its id, and its rules with their lengths.
pub fn encode(user: &User) -> Vec<u8> {
    let mut out = Writer::new();
    out.u8(VERSION).u64(user.id);
    user.describe().iter().for_each(|rule| _ = out.bytes(rule));
    out.finish()
}

/// Decodes the row of a user.
pub fn decode(name: &str, row: &[u8]) -> Option<User> {
    let (mut reader, mut rules) = (Reader::new(row), Vec::new());
    let (version, id) = (reader.u8().ok()?, reader.u64().ok()?);
    if version != VERSION
        || (id == 0) != (name == user::DEFAULT)
        || id >= super::DEFAULT_BY_PASSWORD
    {
        return None;
    }
    while reader.remaining() > 0 {
        rules.push(reader.bytes().ok()?);
    }
    let parsing = Parsing { is_stored: true, ..Parsing::default() };
    User::new(name, id, parsing).with(rules.into_iter(), parsing).ok()
}

/// Opens the table, if the store has it.
pub fn open(store: &Store) -> Result<Option<CaskTable>, Error> {
    match store.open_cask(TABLE) {
        Err(Error::NoSuchTable { .. }) => Ok(None),
        opened => opened.map(Some),
    }
}

/// Reads the stamp.
pub fn stamp(table: &CaskTable) -> Result<u64, Error> {
    match table.get_with(STAMP, |row| row.try_into().map_or(DAMAGED, u64::from_le_bytes)) {
        Err(Error::Corrupt { .. }) => Ok(DAMAGED),
        stamp => Ok(stamp?.unwrap_or(NO_STAMP)),
    }
}

/// Reads the names and rows of all users. A damaged row is empty, and so is a lost row of `default`.
pub fn all(table: &CaskTable) -> Result<Vec<(String, Vec<u8>)>, Error> {
    // The iteration skips a record with a damaged key, and `default` must not lose its limits that way.
    let (mut names, mut keys) = (vec![user::DEFAULT.to_owned()], table.iter());
    while let Some(key) = keys.next_key()? {
        let name = key.strip_prefix(USER).and_then(|name| user::check_name(name).ok());
        names.extend(name.filter(|name| *name != user::DEFAULT).map(str::to_owned));
    }
    let mut rows = Vec::new();
    // The first change writes the row of `default`.
    let is_changed = names.len() > 1 || stamp(table)? != NO_STAMP;
    for name in names {
        let row = match table.get([USER, name.as_bytes()].concat()) {
            Err(Error::Corrupt { .. }) => Some(Vec::new()),
            Ok(None) if name == user::DEFAULT && is_changed => Some(Vec::new()),
            row => row?,
        };
        rows.extend(row.map(|row| (name, row)));
    }
    Ok(rows)
}

/// The writes of one command. They take effect together.
#[derive(Default)]
pub struct Change(Vec<(Vec<u8>, Option<Vec<u8>>)>);

impl std::fmt::Debug for Change {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Change").field(&self.0.len()).finish()
    }
}

impl Change {
    pub fn put(&mut self, user: &User) {
        self.0.push(([USER, user.name.as_bytes()].concat(), Some(encode(user))));
    }

    /// Writes `user`, unless the change has a row for it.
    pub fn put_first(&mut self, user: &User) {
        let key = [USER, user.name.as_bytes()].concat();
        if self.0.iter().all(|(written, _)| *written != key) {
            self.0.insert(0, (key, Some(encode(user))));
        }
    }

    pub fn delete(&mut self, name: &str) {
        self.0.push(([USER, name.as_bytes()].concat(), None));
    }

    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Writes the change to the store of a single server. It is durable after the next sync.
    pub fn commit(&self, store: &Store) -> Result<(), Error> {
        // On one shard, the stamp becomes visible last, and the batch needs no waves.
        let options = CaskOptions::new();
        let options = if store.shard_count() > 1 { options.pinned(0) } else { options };
        let table = open(store)?.map_or_else(|| store.cask_or_create(TABLE, options), Ok)?;
        let mut batch = store.batch();
        for (key, row) in &self.0 {
            match row {
                Some(row) => batch.put(&table, key, row)?,
                None => batch.delete(&table, key)?,
            };
        }
        batch.put(&table, STAMP, random().to_le_bytes())?;
        batch.commit_with(&WriteOptions::new().durability(Durability::Buffered))
    }

    /// Adds the change to an entry of a cluster's log.
    pub fn add_to(&self, writes: &mut WriteSet) {
        if self.is_empty() {
            return;
        }
        writes.require_redis_users();
        for (key, row) in &self.0 {
            match row {
                Some(row) => writes.put(TABLE, key, row, None),
                None => writes.delete(TABLE, key),
            }
        }
        writes.put(TABLE, STAMP, &random().to_le_bytes(), None);
    }
}
