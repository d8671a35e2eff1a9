//! An account and a journal on each shard. Each write enters its number in a journal, and its number decides what else it
//! does. So the count of the entries decides the whole state.

use crate::archives::Verdict;
use crate::archives::trial::ensure;
use crate::random::Random;
use slotcask::{CaskOptions, CaskTable, Store};

/// The shards of a bank.
pub const SHARDS: u32 = 4;

const OPENING_BALANCE: i64 = 1000;

/// The writer of a store.
#[derive(Debug)]
pub struct Bank {
    store: Store,
    /// By shard. A table has the key `balance`, and the numbers of its journal.
    tables: Vec<CaskTable>,
    /// The number of the next write.
    pub count: u64,
}

/// The shard of a write's entry, and the payer, payee and amount if it is a transfer. The first write is one.
fn write_of(number: u64) -> (usize, Option<(usize, usize, i64)>) {
    let mut random = Random(number);
    let [entry, from, distance] = [4, 4, 3].map(|bound| random.below(bound) as usize);
    let transfer = (from, (from + 1 + distance) % 4, 1 + random.below(99) as i64);
    (entry, (number == 0 || random.below(2) == 0).then_some(transfer))
}

fn balance_in(value: Option<Vec<u8>>) -> i64 {
    value.and_then(|bytes| bytes.try_into().ok()).map_or(0, i64::from_le_bytes)
}

impl Bank {
    /// Opens the accounts in an empty store, durably, and without a write over several shards.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn found(store: &Store) -> Verdict<Self> {
        for shard in 0..SHARDS as u8 {
            let table = store.create_cask(&shard.to_string(), &CaskOptions::new().pinned(shard))?;
            table.put("balance", OPENING_BALANCE.to_le_bytes())?;
        }
        store.sync()?;
        Self::audit(store)
    }

    /// Reads all rows of a store.
    ///
    /// # Errors
    /// If they are not those of the first writes.
    pub fn audit(store: &Store) -> Verdict<Self> {
        let (mut tables, mut balances, mut numbers) = (Vec::new(), Vec::new(), Vec::new());
        for shard in 0..SHARDS {
            let table = store.open_cask(&shard.to_string())?;
            balances.push(balance_in(table.get("balance")?));
            for row in table.iter() {
                numbers.extend(row?.0.try_into().map(u64::from_le_bytes));
            }
            tables.push(table);
        }
        let is_conserved = balances.iter().sum::<i64>() == 4 * OPENING_BALANCE;
        ensure(is_conserved, format!("half a transfer: the balances are {balances:?}"))?;
        numbers.sort_unstable();
        if let Some((found, missing)) = numbers.iter().zip(0..).find(|(found, at)| *found != at) {
            return Err(format!("write {found} is there without write {missing}").into());
        }
        let (count, mut expected) = (numbers.len() as u64, [OPENING_BALANCE; 4]);
        for (from, to, amount) in (0..count).filter_map(|number| write_of(number).1) {
            expected[from] -= amount;
            expected[to] += amount;
        }
        ensure(balances == expected, format!("{count} writes do not give {balances:?}"))?;
        Ok(Self { store: store.clone(), tables, count })
    }

    /// Makes the next `count` writes.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn write(&mut self, count: u64) -> slotcask::Result<()> {
        for _ in 0..count {
            let (number, (entry, transfer)) = (self.count.to_le_bytes(), write_of(self.count));
            let (journal, note) = (&self.tables[entry], [self.count as u8; 200]);
            match transfer {
                None => journal.put(number, note)?,
                Some((from, to, amount)) => self.store.transact(|tx| {
                    for (table, gain) in [(&self.tables[from], -amount), (&self.tables[to], amount)]
                    {
                        let balance = balance_in(tx.get(table, "balance")?) + gain;
                        tx.put(table, "balance", &balance.to_le_bytes())?;
                    }
                    tx.put(journal, &number, &note)
                })?,
            }
            self.count += 1;
        }
        Ok(())
    }
}
