//! Accounts on all shards, and transfers between them. No crash and no follower may show half a transfer.

use super::Result;
use slotcask::{Map, Store};

const ACCOUNTS: u64 = 16;
const OPENING_BALANCE: i64 = 1000;

/// Each account has its balance, and the number of transfers from it.
fn accounts(store: &Store) -> slotcask::Result<Map<u64, (i64, u64)>> {
    store.map("accounts")
}

/// Opens the accounts, unless they exist.
pub(super) fn open(store: &Store) -> Result<()> {
    let accounts = accounts(store)?;
    Ok(store.transact(|tx| match tx.get(&accounts, &0)? {
        Some(_) => Ok(()),
        None => (0..ACCOUNTS).try_for_each(|id| tx.put(&accounts, &id, &(OPENING_BALANCE, 0))),
    })?)
}

/// Makes transfer number `n`. Most pairs of accounts lie on different shards.
pub(super) fn transfer(store: &Store, n: u64) -> slotcask::Result<()> {
    let (accounts, from) = (accounts(store)?, n % ACCOUNTS);
    let (to, amount) = ((from + 1 + n % (ACCOUNTS - 1)) % ACCOUNTS, 1 + n as i64 % 50);
    store.transact(|tx| {
        let payer = tx.get(&accounts, &from)?.unwrap_or_default();
        let payee = tx.get(&accounts, &to)?.unwrap_or_default();
        tx.put(&accounts, &from, &(payer.0 - amount, payer.1 + 1))?;
        tx.put(&accounts, &to, &(payee.0 + amount, payee.1))
    })
}

/// Checks that the balances add up. Returns their sum, and the number of transfers.
pub(crate) fn check(store: &Store) -> Result<(i64, u64)> {
    let (mut sum, mut transfers) = (0, 0);
    for row in accounts(store)?.at(&store.snapshot()?).iter() {
        let (_, (balance, count)) = row?;
        (sum, transfers) = (sum + balance, transfers + count);
    }
    let expected = ACCOUNTS as i64 * OPENING_BALANCE;
    if sum != expected {
        return Err(format!("the balances add up to {sum} instead of {expected}").into());
    }
    Ok((sum, transfers))
}
