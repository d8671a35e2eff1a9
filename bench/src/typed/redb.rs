//! redb. Each call is one transaction, with `Durability::None` if it is buffered. Reads borrow from the cache.

use super::tables::{DUPLICATE, EMAIL, Id, NEWEST, Setup, Tables, found, id};
use crate::engine::{Durability, Outcome};
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction};
use std::path::Path;

type Rows = TableDefinition<'static, Id, &'static [u8]>;

const ROWS: Rows = TableDefinition::new("rows");
const PROFILES: Rows = TableDefinition::new("profiles");
const EMAILS: TableDefinition<'static, &[u8], Id> = TableDefinition::new("emails");

/// One database. The load creates its tables.
pub struct Redb {
    database: Database,
    durability: redb::Durability,
}

impl Redb {
    fn write(&self, change: impl FnOnce(&WriteTransaction) -> Outcome<()>) -> Outcome<()> {
        let mut tx = self.database.begin_write()?;
        tx.set_durability(self.durability)?;
        change(&tx)?;
        Ok(tx.commit()?)
    }

    fn load_into(&self, table: Rows, rows: &[(Id, Vec<u8>)]) -> Outcome<()> {
        self.write(|tx| {
            let mut table = tx.open_table(table)?;
            rows.iter()
                .try_for_each(|(id, value)| Ok(table.insert(id, value.as_slice()).map(drop)?))
        })
    }
}

impl Tables for Redb {
    const NAME: &'static str = "redb";

    fn open(dir: &Path, setup: Setup) -> Outcome<Self> {
        let durability = match setup.durability {
            Durability::Buffered => redb::Durability::None,
            Durability::Sync => redb::Durability::Immediate,
        };
        Ok(Self { database: Database::create(dir.join("bench.redb"))?, durability })
    }

    fn load(&self, rows: &[(Id, Vec<u8>)]) -> Outcome<()> {
        self.load_into(ROWS, rows)
    }

    fn load_profiles(&self, profiles: &[(Id, Vec<u8>)]) -> Outcome<()> {
        self.load_into(PROFILES, profiles)
    }

    fn put_users(&self, users: &[(Id, Vec<u8>)]) -> Outcome<()> {
        self.write(|tx| {
            let mut rows = tx.open_table(ROWS)?;
            for (id, user) in users {
                let old = rows.insert(id, user.as_slice())?;
                if old.as_ref().is_none_or(|old| old.value()[EMAIL] != user[EMAIL]) {
                    let mut emails = tx.open_table(EMAILS)?;
                    if emails.insert(&user[EMAIL], id)?.is_some() {
                        return Err(DUPLICATE.into());
                    }
                    if let Some(old) = old {
                        emails.remove(&old.value()[EMAIL])?;
                    }
                }
            }
            Ok(())
        })
    }

    fn put(&self, id: Id, value: &[u8]) -> Outcome<()> {
        self.write(|tx| Ok(tx.open_table(ROWS)?.insert(id, value).map(drop)?))
    }

    fn get(&self, id: Id, check: impl FnOnce(&[u8]) -> Outcome<()>) -> Outcome<()> {
        let rows = self.database.begin_read()?.open_table(ROWS)?;
        check(found(ReadableTable::get(&rows, id)?)?.value())
    }

    fn pop(&self, _: Id, check: impl FnOnce(&[u8]) -> Outcome<()>) -> Outcome<()> {
        self.write(|tx| check(found(tx.open_table(ROWS)?.pop_first()?)?.1.value()))
    }

    fn feed(&self, user: u64, mut check: impl FnMut(&[u8]) -> Outcome<()>) -> Outcome<()> {
        let tx = self.database.begin_read()?;
        let (profiles, rows) = (tx.open_table(PROFILES)?, tx.open_table(ROWS)?);
        check(found(ReadableTable::get(&profiles, user)?)?.value())?;
        let posts = ReadableTable::range(&rows, id(user, 0)..id(user + 1, 0))?;
        posts.rev().take(NEWEST).try_for_each(|post| check(post?.1.value()))
    }

    fn snapshot(&self, group: u64, mut check: impl FnMut(&[u8]) -> Outcome<()>) -> Outcome<()> {
        let rows = self.database.begin_read()?.open_table(ROWS)?;
        ReadableTable::range(&rows, id(group, 0)..id(group + 1, 0))?
            .try_for_each(|row| check(row?.1.value()))
    }

    fn transfer(&self, ids: [Id; 2], change: impl Fn(Id, &mut [u8]) -> Outcome<()>) -> Outcome<()> {
        self.write(|tx| {
            let mut rows = tx.open_table(ROWS)?;
            for id in ids {
                let mut account = found(rows.get(id)?)?.value().to_vec();
                change(id, &mut account)?;
                rows.insert(id, account.as_slice())?;
            }
            Ok(())
        })
    }

    fn by_email(&self, email: &str, check: impl FnOnce(&[u8]) -> Outcome<()>) -> Outcome<()> {
        let tx = self.database.begin_read()?;
        let (emails, rows) = (tx.open_table(EMAILS)?, tx.open_table(ROWS)?);
        let id = found(ReadableTable::get(&emails, email.as_bytes())?)?.value();
        check(found(ReadableTable::get(&rows, id)?)?.value())
    }

    /// A durable commit also makes all earlier ones durable.
    fn sync(&self) -> Outcome<()> {
        Ok(self.database.begin_write()?.commit()?)
    }

    fn close(self) -> Outcome<()> {
        if matches!(self.durability, redb::Durability::None) { self.sync() } else { Ok(()) }
    }
}
