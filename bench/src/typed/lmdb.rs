//! LMDB, using heed. Each call is one transaction, and reads borrow from the map.

use super::tables::{DUPLICATE, EMAIL, Id, NEWEST, Setup, Tables, bytes, found, id};
use crate::engine::{Durability, Outcome};
use crate::engines::lmdb::{MAP_SIZE, write};
use slotcask_bench_lmdb::heed::{self, CommitOrAbort, Env};
use slotcask_bench_lmdb::{Table, open};
use std::ops::Bound::{Excluded, Included};
use std::path::Path;

/// One environment with its tables.
pub struct Databases {
    env: Env,
    rows: Table,
    /// Profiles or addresses.
    second: Option<Table>,
    syncs: bool,
}

impl Databases {
    fn second(&self) -> Outcome<Table> {
        self.second.ok_or_else(|| "the store has one table".into())
    }

    fn load_into(&self, table: Table, rows: &[(Id, Vec<u8>)]) -> Outcome<()> {
        write(&self.env, |tx| {
            rows.iter().try_for_each(|(id, value)| Ok(table.put(tx, &bytes(*id), value)?))
        })
    }
}

impl Tables for Databases {
    const NAME: &'static str = "lmdb";

    fn open(dir: &Path, setup: Setup) -> Outcome<Self> {
        let syncs = setup.durability == Durability::Sync;
        let env = open(dir, MAP_SIZE, syncs)?;
        // The commit writes nothing if the tables exist.
        let tables = env.create_databases_and_commit(env.write_txn()?, |opener, tx| {
            let rows = opener.create_database(tx, Some("rows"))?;
            let second =
                setup.layout.has_second_table().then(|| opener.create_database(tx, Some("second")));
            heed::Result::Ok(CommitOrAbort::<_, ()>::Commit((rows, second.transpose()?)))
        })?;
        let (rows, second) = tables.unwrap_commit();
        Ok(Self { env, rows, second, syncs })
    }

    fn load(&self, rows: &[(Id, Vec<u8>)]) -> Outcome<()> {
        self.load_into(self.rows, rows)
    }

    fn load_profiles(&self, profiles: &[(Id, Vec<u8>)]) -> Outcome<()> {
        self.load_into(self.second()?, profiles)
    }

    fn put_users(&self, users: &[(Id, Vec<u8>)]) -> Outcome<()> {
        let emails = self.second()?;
        write(&self.env, |tx| {
            for (id, user) in users {
                let old = self.rows.get(tx, &bytes(*id))?;
                if old.is_none_or(|old| old[EMAIL] != user[EMAIL]) {
                    if let Some(old) = old.map(|old| old[EMAIL].to_vec()) {
                        emails.delete(tx, &old)?;
                    }
                    if emails.get_or_put(tx, &user[EMAIL], &bytes(*id))?.is_some() {
                        return Err(DUPLICATE.into());
                    }
                }
                self.rows.put(tx, &bytes(*id), user)?;
            }
            Ok(())
        })
    }

    fn put(&self, id: Id, value: &[u8]) -> Outcome<()> {
        write(&self.env, |tx| Ok(self.rows.put(tx, &bytes(id), value)?))
    }

    fn get(&self, id: Id, check: impl FnOnce(&[u8]) -> Outcome<()>) -> Outcome<()> {
        let tx = self.env.read_txn()?;
        check(found(self.rows.get(&tx, &bytes(id))?)?)
    }

    fn pop(&self, _: Id, check: impl FnOnce(&[u8]) -> Outcome<()>) -> Outcome<()> {
        write(&self.env, |tx| {
            let (key, job) = found(self.rows.first(tx)?)?;
            let key: [u8; size_of::<Id>()] = key.try_into()?;
            check(job)?;
            self.rows.delete(tx, &key)?;
            Ok(())
        })
    }

    fn feed(&self, user: u64, mut check: impl FnMut(&[u8]) -> Outcome<()>) -> Outcome<()> {
        let (tx, from, to) = (self.env.read_txn()?, bytes(id(user, 0)), bytes(id(user + 1, 0)));
        check(found(self.second()?.get(&tx, &bytes(user))?)?)?;
        let posts = self.rows.rev_range(&tx, &(Included(&from[..]), Excluded(&to[..])))?;
        posts.take(NEWEST).try_for_each(|post| check(post?.1))
    }

    fn snapshot(&self, group: u64, mut check: impl FnMut(&[u8]) -> Outcome<()>) -> Outcome<()> {
        let (tx, from, to) = (self.env.read_txn()?, bytes(id(group, 0)), bytes(id(group + 1, 0)));
        let mut rows = self.rows.range(&tx, &(Included(&from[..]), Excluded(&to[..])))?;
        rows.try_for_each(|row| check(row?.1))
    }

    fn transfer(&self, ids: [Id; 2], change: impl Fn(Id, &mut [u8]) -> Outcome<()>) -> Outcome<()> {
        write(&self.env, |tx| {
            for id in ids {
                let mut account = found(self.rows.get(tx, &bytes(id))?)?.to_vec();
                change(id, &mut account)?;
                self.rows.put(tx, &bytes(id), &account)?;
            }
            Ok(())
        })
    }

    fn by_email(&self, email: &str, check: impl FnOnce(&[u8]) -> Outcome<()>) -> Outcome<()> {
        let tx = self.env.read_txn()?;
        let key = found(self.second()?.get(&tx, email.as_bytes())?)?;
        check(found(self.rows.get(&tx, key)?)?)
    }

    fn sync(&self) -> Outcome<()> {
        Ok(self.env.force_sync()?)
    }

    fn close(self) -> Outcome<()> {
        if !self.syncs {
            self.sync()?;
        }
        self.env.prepare_for_closing().wait();
        Ok(())
    }
}
