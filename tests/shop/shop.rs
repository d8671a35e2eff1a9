//! The tables and their transactions. An order is placed, then shipped by a worker, and forgotten when it is old.

use slotcask::{
    CaskOptions, Compression, Durability, Index, IndexedMap, Job, LargeMap, LargeOptions,
    LargeTable, Map, Queue, Result, Retry, Store, Table, TableOptions, WriteOptions,
};
use std::time::Duration;

pub const CUSTOMERS: u32 = 4;
/// Shipped orders that stay for each customer.
const KEPT: u64 = 500;

/// A customer, and the number of the order from 1 on.
pub type OrderId = (u32, u64);
/// The code of an order, and its article.
pub type Order = (u64, u8);

pub const CODE: Index<Order, u64> = Index::unique("code", 1, |order| vec![order.0]);
pub const ARTICLE: Index<Order, u8> = Index::new("article", 1, |order| vec![order.1]);

pub fn order_of((customer, number): OrderId) -> Order {
    // An odd factor maps different ids to different codes.
    let code = (u64::from(customer) << 48 | number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (code, (code >> 60) as u8)
}

/// Up to 8 KiB, of which compression saves a part.
pub fn receipt_of(id: OrderId) -> Vec<u8> {
    let code = order_of(id).0;
    (0..code >> 54).flat_map(|at| code.wrapping_mul(at % 700).to_le_bytes()).collect()
}

pub fn count_of(row: Option<impl AsRef<[u8]>>) -> u64 {
    row.map_or(0, |row| u64::from_le_bytes(row.as_ref().try_into().expect("a fixed length")))
}

#[derive(Clone)]
pub struct Shop {
    store: Store,
    /// Counts of orders by customer.
    pub placed: Map<u32, u64>,
    pub shipped: Table,
    pub forgotten: Map<u32, u64>,
    pub open: IndexedMap<OrderId, Order>,
    pub jobs: Queue<OrderId>,
    pub ledger: IndexedMap<OrderId, Order, LargeTable>,
    pub receipts: LargeMap<OrderId, Vec<u8>>,
    /// Rows that expire, on all shards.
    pub sessions: Map<OrderId, Vec<u8>>,
}

impl Shop {
    pub fn open(store: &Store) -> Result<Self> {
        let pinned = CaskOptions::new().pinned(0);
        let compressed = LargeOptions::new().pinned(0).compression(Compression::Lz4);
        Ok(Self {
            store: store.clone(),
            placed: store.map_with("placed", &pinned)?,
            shipped: store.table_or_create("shipped", TableOptions::fixed(4, 8).pinned(0))?,
            forgotten: store.map_with("forgotten", &pinned)?,
            open: store.indexed_map("open", &[&CODE, &ARTICLE])?,
            jobs: store.queue("jobs", Retry::attempts(1000))?,
            ledger: store.indexed_large_map("ledger", &[&CODE, &ARTICLE])?,
            receipts: store.large_map_with("receipts", compressed)?,
            sessions: store.map("sessions")?,
        })
    }

    /// Places the customer's next order, and returns its number.
    pub fn order(&self, customer: u32) -> Result<u64> {
        self.store.transact(|tx| {
            let number = tx.get(&self.placed, &customer)?.unwrap_or(0) + 1;
            let id = (customer, number);
            tx.put(&self.placed, &customer, &number)?;
            tx.put(&self.open, &id, &order_of(id))?;
            tx.push(&self.jobs, &id)?;
            Ok(number)
        })
    }

    pub fn ship(&self, jobs: &[Job<OrderId>]) -> Result<()> {
        self.store.transact(|tx| {
            for job in jobs {
                let id = job.body;
                tx.ack(job)?;
                tx.delete(&self.open, &id)?;
                tx.put(&self.ledger, &id, &order_of(id))?;
                tx.put(&self.receipts, &id, &receipt_of(id))?;
                let customer = &id.0.to_le_bytes()[..];
                let count = count_of(tx.get(&self.shipped, customer)?);
                tx.put(&self.shipped, customer, &(count + 1).to_le_bytes()[..])?;
            }
            Ok(())
        })?;
        let brief =
            WriteOptions::new().ttl(Duration::from_secs(5)).durability(Durability::Buffered);
        jobs.iter()
            .try_for_each(|job| self.sessions.put_with(&job.body, &receipt_of(job.body), &brief))
    }

    /// Removes the customer's oldest orders: from the ledger row by row, and their receipts as a range.
    pub fn forget(&self, customer: u32) -> Result<()> {
        let until = self.placed.get(&customer)?.unwrap_or(0).saturating_sub(KEPT);
        let last = self.store.transact(|tx| {
            let mut last = tx.get(&self.forgotten, &customer)?.unwrap_or(0);
            let until = until.min(last + 200);
            while last < until && tx.get(&self.ledger, &(customer, last + 1))?.is_some() {
                last += 1;
                tx.delete(&self.ledger, &(customer, last))?;
            }
            tx.put(&self.forgotten, &customer, &last)?;
            Ok(last)
        })?;
        self.receipts.clear_range((customer, 0)..=(customer, last))
    }
}
