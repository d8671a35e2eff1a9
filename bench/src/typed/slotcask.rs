//! slotcask's typed maps, as the guide teaches them. Only the durability and `--shards` are set.

use super::tables::{EMAIL, FIXED_LEN, Id, Layout, NEWEST, Setup, Tables, found};
use crate::bars::OURS;
use crate::engine::Outcome;
use slotcask::{Index, IndexedMap, LargeMap, Map, Options, Store};
use std::path::Path;

/// Group and member.
type Key = (u32, u32);

const BY_EMAIL: Index<Vec<u8>, String> =
    Index::unique("email", 1, |user| vec![String::from_utf8_lossy(&user[EMAIL]).into_owned()]);
const OTHER_LAYOUT: &str = "the store has other maps than this call needs";

enum Rows {
    Fixed(Map<Key, [u8; FIXED_LEN]>),
    Cask(Map<Key, Vec<u8>>),
    /// Posts and profiles.
    Feed(Map<Key, Vec<u8>>, Map<u64, Vec<u8>>),
    LargeFeed(LargeMap<Key, Vec<u8>>, LargeMap<u64, Vec<u8>>),
    Indexed(IndexedMap<Key, Vec<u8>>),
}

/// One store with its maps.
pub struct Maps {
    rows: Rows,
    store: Store,
}

/// Evaluates `$call` for whichever of these variants the store has, with names for its maps.
macro_rules! on {
    ($maps:expr, $($variant:ident)|+, $fields:tt => $call:expr) => {
        match &$maps.rows {
            $(Rows::$variant $fields => $call,)+
            _ => return Err(OTHER_LAYOUT.into()),
        }
    };
}

const fn key(id: Id) -> Key {
    ((id >> 32) as u32, id as u32)
}

fn keyed(rows: &[(Id, Vec<u8>)]) -> Vec<(Key, &[u8])> {
    rows.iter().map(|(id, value)| (key(*id), value.as_slice())).collect()
}

impl Tables for Maps {
    const NAME: &'static str = OURS;
    const SYNCS_ITSELF: bool = true;

    fn open(dir: &Path, setup: Setup) -> Outcome<Self> {
        let store = Options::new().durability(setup.durability).shards(setup.shards).open(dir)?;
        let rows = match setup.layout {
            Layout::Fixed => Rows::Fixed(store.map("rows")?),
            Layout::Cask | Layout::Blobs => Rows::Cask(store.map("rows")?),
            Layout::Feed => Rows::Feed(store.map("rows")?, store.map("profiles")?),
            Layout::LargeFeed => {
                Rows::LargeFeed(store.large_map("rows")?, store.large_map("profiles")?)
            }
            Layout::Indexed => {
                let users = store.indexed_map("rows", &[&BY_EMAIL])?;
                users.drop_undeclared_indexes()?;
                users.build_indexes()?;
                Rows::Indexed(users)
            }
        };
        Ok(Self { rows, store })
    }

    fn load(&self, rows: &[(Id, Vec<u8>)]) -> Outcome<()> {
        if let Rows::Fixed(map) = &self.rows {
            let fixed = |(key, value): (Key, &[u8])| Ok((key, <[u8; FIXED_LEN]>::try_from(value)?));
            return Ok(
                map.put_many(&keyed(rows).into_iter().map(fixed).collect::<Outcome<Vec<_>>>()?)?
            );
        }
        Ok(on!(self, Cask | Feed | LargeFeed, (map, ..) => map.put_many(&keyed(rows)))?)
    }

    fn load_profiles(&self, rows: &[(Id, Vec<u8>)]) -> Outcome<()> {
        Ok(on!(self, Feed | LargeFeed, (_, profiles) => profiles.put_many(rows))?)
    }

    fn put_users(&self, rows: &[(Id, Vec<u8>)]) -> Outcome<()> {
        Ok(on!(self, Indexed, (users) => match rows {
            [(id, user)] => users.put(&key(*id), user),
            _ => users.put_many(&keyed(rows)),
        })?)
    }

    fn put(&self, id: Id, value: &[u8]) -> Outcome<()> {
        Ok(on!(self, Cask | Feed | LargeFeed, (map, ..) => map.put(&key(id), value))?)
    }

    fn get(&self, id: Id, check: impl FnOnce(&[u8]) -> Outcome<()>) -> Outcome<()> {
        match &self.rows {
            Rows::Fixed(map) => check(&found(map.get(&key(id))?)?),
            _ => {
                on!(self, Cask | Feed | LargeFeed | Indexed, (map, ..) => check(&found(map.get(&key(id))?)?))
            }
        }
    }

    fn pop(&self, _: Id, check: impl FnOnce(&[u8]) -> Outcome<()>) -> Outcome<()> {
        on!(self, Cask, (jobs) => check(&found(jobs.pop_first()?)?.1))
    }

    fn feed(&self, user: u64, mut check: impl FnMut(&[u8]) -> Outcome<()>) -> Outcome<()> {
        on!(self, Feed | LargeFeed, (posts, profiles) => {
            check(&found(profiles.get(&user)?)?)?;
            posts.prefix(&(user as u32,)).rev().take(NEWEST).try_for_each(|post| check(&post?.1))
        })
    }

    fn snapshot(&self, group: u64, mut check: impl FnMut(&[u8]) -> Outcome<()>) -> Outcome<()> {
        let snapshot = self.store.snapshot()?;
        on!(self, Fixed | Cask, (map) => {
            map.at(&snapshot).prefix(&(group as u32,)).try_for_each(|row| check(&row?.1))
        })
    }

    fn transfer(&self, ids: [Id; 2], change: impl Fn(Id, &mut [u8]) -> Outcome<()>) -> Outcome<()> {
        // The inner result is that of the checks. A failed one ends the run, so it needs no rollback.
        on!(self, Fixed | Cask, (map) => self.store.transact(|tx| {
            for id in ids {
                let changed = found(tx.get(map, &key(id))?)
                    .and_then(|mut account| change(id, &mut account).map(|()| account));
                match changed {
                    Ok(account) => tx.put(map, &key(id), &account)?,
                    Err(error) => return Ok(Err(error)),
                }
            }
            Ok(Ok(()))
        })?)
    }

    fn by_email(&self, email: &str, check: impl FnOnce(&[u8]) -> Outcome<()>) -> Outcome<()> {
        on!(self, Indexed, (users) => check(&found(users.by(&BY_EMAIL).get(email)?)?.1))
    }

    fn sync(&self) -> Outcome<()> {
        Ok(self.store.sync()?)
    }

    fn settle(&self) -> Outcome<()> {
        // A large map is meant for rows on disk, but this one is small enough to stay in its memtable.
        if matches!(self.rows, Rows::LargeFeed(..)) {
            self.store.checkpoint()?;
        }
        self.sync()
    }

    fn close(self) -> Outcome<()> {
        Ok(self.store.close()?)
    }
}
