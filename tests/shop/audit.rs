//! Checks that all tables of a store or copy agree with each other.

use crate::shop::{ARTICLE, CODE, CUSTOMERS, Order, OrderId, Shop, count_of, order_of, receipt_of};
use slotcask::{Result, Store};

type Rows = Vec<(OrderId, Order)>;

fn sorted(rows: impl Iterator<Item = Result<(OrderId, Order)>>) -> Result<Rows> {
    let mut rows = rows.collect::<Result<Rows>>()?;
    rows.sort_unstable();
    Ok(rows)
}

/// Panics if a snapshot is inconsistent. Returns its counts in JSON.
pub fn audit(store: &Store) -> Result<String> {
    let (shop, now) = (Shop::open(store)?, &store.snapshot()?);
    let (open, ledger) = (sorted(shop.open.at(now).iter())?, sorted(shop.ledger.at(now).iter())?);
    assert_eq!(sorted(shop.open.by(&CODE).at(now).iter())?, open);
    assert_eq!(sorted(shop.open.by(&ARTICLE).at(now).iter())?, open);
    assert_eq!(sorted(shop.ledger.by(&CODE).at(now).iter())?, ledger);
    assert_eq!(sorted(shop.ledger.by(&ARTICLE).at(now).iter())?, ledger);
    let (mut counts, mut expected) = (Vec::new(), Rows::new());
    for customer in 0..CUSTOMERS {
        let placed = shop.placed.at(now).get(&customer)?.unwrap_or(0);
        let shipped = count_of(shop.shipped.at(now).get(customer.to_le_bytes())?);
        let forgotten = shop.forgotten.at(now).get(&customer)?.unwrap_or(0);
        let waiting = open.iter().filter(|(id, _)| id.0 == customer).count() as u64;
        assert_eq!(shipped + waiting, placed, "each order of {customer} is shipped once, or waits");
        let ids = (forgotten + 1..=placed).map(|number| (customer, number));
        expected.extend(ids.map(|id| (id, order_of(id))));
        counts.push(placed);
    }
    assert_eq!(sorted(open.iter().chain(&ledger).copied().map(Ok))?, expected);
    for (id, _) in &ledger {
        assert!(shop.receipts.at(now).get(id)? == Some(receipt_of(*id)), "the receipt of {id:?}");
    }
    for row in shop.sessions.at(now).iter() {
        let (id, value) = row?;
        assert!(value == receipt_of(id), "the session of {id:?}");
    }
    // The server that created the store wrote each key as its own value.
    let mut inherited = 0;
    for row in store.open_cask("keys")?.iter() {
        let (key, value) = row?;
        assert_eq!(key[..], value[..]);
        inherited += 1;
    }
    let (open, jobs) = (open.len(), shop.jobs.len()?);
    Ok(format!(r#"{{"placed":{counts:?},"open":{open},"jobs":{jobs},"inherited":{inherited}}}"#))
}
