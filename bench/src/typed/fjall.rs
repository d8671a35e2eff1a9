//! fjall's single-writer database. Only work that needs a transaction uses one.

use super::tables::{DUPLICATE, EMAIL, Id, Layout, NEWEST, Setup, Tables, bytes, found, id};
use crate::engine::{Durability, Outcome};
use fjall::{
    KeyspaceCreateOptions, PersistMode, Readable, SingleWriterTxDatabase, SingleWriterTxKeyspace,
    SingleWriterWriteTx,
};
use std::path::Path;

/// fjall advises a cache that holds the data, if they fit in memory. This is redb's default.
const CACHE: u64 = 1 << 30;

/// One database with its keyspaces.
pub struct Keyspaces {
    rows: SingleWriterTxKeyspace,
    /// Profiles or addresses.
    second: Option<SingleWriterTxKeyspace>,
    database: SingleWriterTxDatabase,
    /// The sync after each commit.
    persist: Option<PersistMode>,
}

impl Keyspaces {
    fn second(&self) -> Outcome<&SingleWriterTxKeyspace> {
        self.second.as_ref().ok_or_else(|| "the store has one keyspace".into())
    }

    fn write(
        &self,
        change: impl FnOnce(&mut SingleWriterWriteTx<'_>) -> Outcome<()>,
    ) -> Outcome<()> {
        let mut tx = self.database.write_tx().durability(self.persist);
        change(&mut tx)?;
        Ok(tx.commit()?)
    }

    fn load_into(&self, keyspace: &SingleWriterTxKeyspace, rows: &[(Id, Vec<u8>)]) -> Outcome<()> {
        let mut batch = self.database.inner().batch().durability(self.persist);
        for (id, value) in rows {
            batch.insert(keyspace.inner(), bytes(*id), value.as_slice());
        }
        Ok(batch.commit()?)
    }

    fn persist(&self) -> Outcome<()> {
        self.persist.map_or(Ok(()), |mode| Ok(self.database.persist(mode)?))
    }
}

impl Tables for Keyspaces {
    const NAME: &'static str = "fjall";

    fn open(dir: &Path, setup: Setup) -> Outcome<Self> {
        // The benchmark persists the journal itself. That saves a system call per buffered write.
        let builder = SingleWriterTxDatabase::builder(dir).manual_journal_persist(true);
        let database = builder.cache_size(CACHE).open()?;
        let options = || {
            let separation = (setup.layout == Layout::Blobs).then(Default::default);
            KeyspaceCreateOptions::default()
                .manual_journal_persist(true)
                .with_kv_separation(separation)
        };
        let rows = database.keyspace("rows", options)?;
        let second = setup.layout.has_second_table().then(|| database.keyspace("second", options));
        let persist = (setup.durability == Durability::Sync).then_some(PersistMode::SyncData);
        Ok(Self { rows, second: second.transpose()?, database, persist })
    }

    fn load(&self, rows: &[(Id, Vec<u8>)]) -> Outcome<()> {
        self.load_into(&self.rows, rows)
    }

    fn load_profiles(&self, profiles: &[(Id, Vec<u8>)]) -> Outcome<()> {
        self.load_into(self.second()?, profiles)
    }

    fn put_users(&self, users: &[(Id, Vec<u8>)]) -> Outcome<()> {
        let emails = self.second()?;
        self.write(|tx| {
            for (id, user) in users {
                let old = tx.get(&self.rows, bytes(*id))?;
                if old.as_ref().is_none_or(|old| old[EMAIL] != user[EMAIL]) {
                    if tx.contains_key(emails, &user[EMAIL])? {
                        return Err(DUPLICATE.into());
                    }
                    tx.insert(emails, &user[EMAIL], bytes(*id));
                    if let Some(old) = old {
                        tx.remove(emails, &old[EMAIL]);
                    }
                }
                tx.insert(&self.rows, bytes(*id), user.as_slice());
            }
            Ok(())
        })
    }

    fn put(&self, id: Id, value: &[u8]) -> Outcome<()> {
        self.rows.inner().insert(bytes(id), value)?;
        self.persist()
    }

    fn get(&self, id: Id, check: impl FnOnce(&[u8]) -> Outcome<()>) -> Outcome<()> {
        check(&found(self.rows.inner().get(bytes(id))?)?)
    }

    fn pop(&self, from: Id, check: impl FnOnce(&[u8]) -> Outcome<()>) -> Outcome<()> {
        let (key, job) = found(self.rows.inner().range(bytes(from)..).next())?.into_inner()?;
        self.rows.inner().remove(key)?;
        self.persist()?;
        check(&job)
    }

    fn feed(&self, user: u64, mut check: impl FnMut(&[u8]) -> Outcome<()>) -> Outcome<()> {
        check(&found(self.second()?.inner().get(bytes(user))?)?)?;
        let posts = self.rows.inner().range(bytes(id(user, 0))..bytes(id(user + 1, 0)));
        posts.rev().take(NEWEST).try_for_each(|post| check(&post.value()?))
    }

    fn snapshot(&self, group: u64, mut check: impl FnMut(&[u8]) -> Outcome<()>) -> Outcome<()> {
        let snapshot = self.database.read_tx();
        let mut rows = snapshot.range(&self.rows, bytes(id(group, 0))..bytes(id(group + 1, 0)));
        rows.try_for_each(|row| check(&row.value()?))
    }

    fn transfer(&self, ids: [Id; 2], change: impl Fn(Id, &mut [u8]) -> Outcome<()>) -> Outcome<()> {
        self.write(|tx| {
            for id in ids {
                let mut account = found(tx.get(&self.rows, bytes(id))?)?.to_vec();
                change(id, &mut account)?;
                tx.insert(&self.rows, bytes(id), account);
            }
            Ok(())
        })
    }

    fn by_email(&self, email: &str, check: impl FnOnce(&[u8]) -> Outcome<()>) -> Outcome<()> {
        let snapshot = self.database.read_tx();
        let key = found(snapshot.get(self.second()?, email)?)?;
        check(&found(snapshot.get(&self.rows, key)?)?)
    }

    fn sync(&self) -> Outcome<()> {
        Ok(self.database.persist(PersistMode::SyncData)?)
    }

    /// Dropping the database syncs its journal.
    fn close(self) -> Outcome<()> {
        Ok(())
    }
}
