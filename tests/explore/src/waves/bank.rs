//! The writes of a life, and every state that they lead through.

#![expect(clippy::big_endian_bytes, reason = "keys must sort as their numbers do")]

use super::{Outcome, SHARDS};
use crate::random::Random;
use slotcask::{CaskOptions, Result, Store, TableOptions, Ticket};
use std::collections::BTreeMap;

const ACCOUNTS: u64 = 12;
const FEED_KEPT: u64 = 24;
/// The accounts are spread over a table of each kind. The notes lie on one shard, where range deletes are atomic.
const TABLES: [&str; 5] = ["fixed", "cask", "large", "feed", "notes"];

/// The first 8 bytes of each value, by table and key. Each table also has an entry of its own.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct State(BTreeMap<(String, Option<u64>), u64>);

/// A writer, with all states so far.
#[derive(Debug, Clone)]
pub struct Bank {
    states: Vec<State>,
}

fn word(bytes: &[u8]) -> u64 {
    u64::from_be_bytes(*bytes.first_chunk().expect("keys and values have 8 bytes"))
}

/// Runs `$body` with the table of an account.
macro_rules! with_table {
    ($store:expr, $account:expr, $table:ident => $body:expr) => {
        match $account % 3 {
            0 => $store.open_table("fixed").and_then(|$table| $body),
            1 => $store.open_cask("cask").and_then(|$table| $body),
            _ => $store.open_large("large").and_then(|$table| $body),
        }
    };
}

impl State {
    /// Reads a snapshot of a store.
    pub fn of(store: &Store) -> Result<Self> {
        let (snapshot, mut state) = (store.snapshot()?, Self::default());
        for name in store.tables()?.into_iter().map(|table| table.name) {
            let rows: Result<Vec<(Vec<u8>, Vec<u8>)>> = match name.as_str() {
                "fixed" => store.open_table(&name)?.at(&snapshot).scan()?.collect(),
                "large" => store.open_large(&name)?.at(&snapshot).scan()?.collect(),
                _ => store.open_cask(&name)?.at(&snapshot).scan()?.collect(),
            };
            state.0.extend(
                rows?.iter().map(|(key, value)| ((name.clone(), Some(word(key))), word(value))),
            );
            state.0.insert((name, None), 0);
        }
        Ok(state)
    }

    pub fn has_transfer(&self) -> bool {
        self.0.keys().any(|(table, key)| key.is_some() && TABLES[..3].contains(&table.as_str()))
    }

    fn set(&mut self, table: &str, key: u64, value: u64) {
        self.0.insert((table.to_owned(), Some(key)), value);
    }

    fn balance(&self, account: u64) -> u64 {
        self.0.get(&(TABLES[account as usize % 3].to_owned(), Some(account))).copied().unwrap_or(0)
    }
}

impl Bank {
    /// Creates the tables in an empty store.
    pub fn found(store: &Store) -> Result<Self> {
        let (mut bank, mut state) = (Self { states: vec![State::default()] }, State::default());
        for name in TABLES {
            let ordered = CaskOptions::new().ordered(true);
            match name {
                "fixed" => {
                    store.create_table(name, TableOptions::fixed(8, 8).ordered(true)).map(drop)
                }
                "large" => store.large(name).map(drop),
                "notes" => store.create_cask(name, &ordered.pinned(2)).map(drop),
                _ => store.create_cask(name, &ordered).map(drop),
            }?;
            state.0.insert((name.to_owned(), None), 0);
            bank.states.push(state.clone());
        }
        Ok(bank)
    }

    /// Index of the newest state.
    pub const fn last(&self) -> usize {
        self.states.len() - 1
    }

    /// Returns the index of the state of a store, which must be `least` or a later one.
    pub fn judge(&self, store: &Store, least: usize) -> Outcome<usize> {
        let state =
            State::of(store).map_err(|error| format!("the store cannot be read: {error}"))?;
        let money = (0..ACCOUNTS).map(|account| state.balance(account)).fold(0, u64::wrapping_add);
        match self.states.iter().rposition(|known| *known == state) {
            _ if money != 0 => Err(format!("the balances add up to {}", money.cast_signed())),
            None => Err(format!("a write is there without an earlier one: {state:?}")),
            Some(at) if at < least => {
                Err(format!("write {least} was acknowledged, but the last is {at}"))
            }
            Some(at) => Ok(at),
        }
    }

    /// Goes on from an earlier state, as a store does that has lost the later ones.
    pub fn from(&self, at: usize) -> Self {
        Self { states: self.states[..=at].to_vec() }
    }

    /// Makes a small transfer, and no upkeep.
    pub fn transfer(&mut self, store: &Store, random: &mut Random) -> Result<()> {
        let (id, mut state) = (self.states.len() as u64, self.states[self.last()].clone());
        transfer(store, &mut state, (id, &id.to_be_bytes()), random)?;
        self.states.push(state);
        Ok(())
    }

    /// Puts each key of the feed that does not lie on `shard`.
    pub fn put_beside(&mut self, store: &Store, shard: u32) -> Result<()> {
        let feed = store.open_cask("feed")?;
        for key in (0..FEED_KEPT).filter(|key| store.shard_of(&key.to_be_bytes()) != shard) {
            let (id, mut state) = (self.states.len() as u64, self.states[self.last()].clone());
            feed.put(key.to_be_bytes(), id.to_be_bytes())?;
            state.set("feed", key, id);
            self.states.push(state);
        }
        Ok(())
    }

    /// Makes one write, and sometimes some upkeep. Returns tickets, each of which acknowledges the write. A write that
    /// fails may survive, so its state counts too.
    pub fn write(&mut self, store: &Store, random: &mut Random) -> Result<Vec<Ticket>> {
        let tickets = || (0..SHARDS).map(|shard| store.accepted(shard)).collect::<Result<Vec<_>>>();
        let (before, mut state) = (tickets()?, self.states[self.last()].clone());
        let written = change(store, &mut state, self.states.len() as u64, random);
        self.states.push(state);
        written?;
        let changed = tickets()?
            .into_iter()
            .zip(before)
            .filter(|(now, then)| now.sequence() > then.sequence());
        let tickets: Vec<Ticket> = changed.map(|(now, _)| now).collect();
        match random.below(40) {
            0..4 => tickets.first().map_or(Ok(()), |ticket| ticket.clone().wait()),
            4..6 => store.poll().map(drop),
            6 => store.checkpoint(),
            7 => store.rotate(),
            _ => Ok(()),
        }?;
        Ok(tickets)
    }
}

/// Makes write number `id`, in the store and in `state`.
fn change(store: &Store, state: &mut State, id: u64, random: &mut Random) -> Result<()> {
    let mut value = id.to_be_bytes().to_vec();
    value.resize(8 + (random.below(6000) >> random.below(6)) as usize, 7);
    let (feed, notes, key) = (store.open_cask("feed")?, store.open_cask("notes")?, id % FEED_KEPT);
    match random.below(32) {
        0 => {
            let name = ("extra".to_owned(), None);
            if state.0.remove(&name).is_some() {
                return store.drop_table("extra");
            }
            state.0.insert(name, 0);
            store.create_cask("extra", &CaskOptions::new().ordered(true)).map(drop)
        }
        1 => {
            state.0.retain(|(table, row), _| table != "notes" || row.is_none_or(|row| row >= key));
            notes.delete_range(..key.to_be_bytes()).map(drop)
        }
        2..6 => {
            state.set("notes", key, id);
            notes.put(key.to_be_bytes(), value)
        }
        6..18 => {
            state.set("feed", key, id);
            feed.put(key.to_be_bytes(), value)
        }
        _ => transfer(store, state, (id, &value), random),
    }
}

/// Moves money between two accounts, and notes write `id` with its value in the feed.
fn transfer(
    store: &Store,
    state: &mut State,
    (id, value): (u64, &[u8]),
    random: &mut Random,
) -> Result<()> {
    let (feed, key) = (store.open_cask("feed")?, id % FEED_KEPT);
    let (from, amount) = (random.below(ACCOUNTS), 1 + random.below(100));
    // The first transfer spans shards, so that a store without waves gets them.
    let shard_of = |account: u64| store.shard_of(&account.to_be_bytes());
    let fits = |to: &u64| *to != from && (state.has_transfer() || shard_of(*to) != shard_of(from));
    let first = from + 1 + random.below(ACCOUNTS - 1);
    let to = (first..first + ACCOUNTS)
        .map(|to| to % ACCOUNTS)
        .find(fits)
        .expect("accounts lie on several shards");
    let moves = [(from, amount.wrapping_neg()), (to, amount)];
    for (account, amount) in moves {
        state.set(
            TABLES[account as usize % 3],
            account,
            state.balance(account).wrapping_add(amount),
        );
    }
    state.set("feed", key, id);
    store.transact(|transaction| {
        for (account, amount) in moves {
            let key = account.to_be_bytes();
            with_table!(store, account, table => {
                let balance = transaction.get(&table, &key)?.map_or(0, |bytes| word(&bytes));
                transaction.put(&table, &key, &balance.wrapping_add(amount).to_be_bytes())
            })?;
        }
        transaction.put(&feed, &key.to_be_bytes(), value)
    })
}
