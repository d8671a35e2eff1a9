//! Data shared by all handles of a table.

use crate::error::Error;
use crate::scan_lengths::ScanLength;
use parking_lot::Mutex;
use slotcask_cask::{CacheLimits, Keydir};
use slotcask_fixed::{SlotBudget, SlotReader};
use slotcask_format::schema::{Placement, TableKind, TableSchema};
use slotcask_format::slot::SlotLayout;
use slotcask_large::Part;
use slotcask_ordered::Order;
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

/// Properties and current size of a table.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableInfo {
    /// Id of the table. Never reused in a store.
    pub id: u32,
    /// Name of the table.
    pub name: String,
    /// The kind of the table.
    pub kind: TableKind,
    /// How the table's keys are distributed over the shards.
    pub placement: Placement,
    /// Key length in bytes.
    pub key_len: usize,
    /// Value length in bytes.
    pub value_len: usize,
    /// Whether values can have an expiry time.
    pub deadlines: bool,
    /// Whether the table keeps its keys sorted.
    pub ordered: bool,
    /// Maximum number of slots on all shards.
    pub slot_count_max: u32,
    /// Size of a slot in bytes.
    pub slot_size: usize,
    /// Number of keys; see [`TableInfo::is_len_estimated`].
    pub len: u64,
    /// `len` is only an estimate, as for all large tables.
    pub is_len_estimated: bool,
    /// Memory of slots, index and sorted keys in bytes.
    pub memory_bytes: u64,
    /// Name of the compression of the values of a cask table, if there is one.
    pub compression: Option<String>,
}

/// Space for a record's extension, which holds the expiry time.
pub const EXTENSION_ROOM: usize = 16;

/// A handle to the shared data of a table, with each thread's guess at the length of its next scan.
pub type TableHandle<T> = slotcask_io::Handle<T, ScanLength>;

/// The common part of both kinds of tables.
#[derive(Debug)]
pub struct TableHead {
    /// Id of the table. Never reused in a store.
    pub id: u32,
    /// The schema of the table.
    pub schema: TableSchema,
    /// The table was dropped, renamed, or cleared on some shards only. Its handles can no longer be used.
    dropped: AtomicBool,
    /// See [`TableHead::bar`].
    pub(crate) bar: AtomicU32,
    /// The error that interrupted a clear or a rename.
    interrupted: OnceLock<String>,
}

impl TableHead {
    fn new(id: u32, schema: TableSchema) -> Self {
        Self {
            id,
            schema,
            dropped: AtomicBool::new(false),
            bar: AtomicU32::new(0),
            interrupted: OnceLock::new(),
        }
    }

    /// Makes calls on the table's handles fail, after a drop or a rename.
    pub fn retire(&self) {
        self.dropped.store(true, Ordering::Release);
    }

    /// As [`TableHead::retire`], after a change that only some shards have logged. The calls return `cause`.
    pub fn interrupt(&self, cause: &str) {
        let _ = self.interrupted.set(cause.to_owned());
        self.retire();
    }

    /// Returns whether calls on the table's handles must fail with [`TableHead::gone`].
    #[inline]
    pub fn is_retired(&self, order: Ordering) -> bool {
        self.dropped.load(order)
    }

    /// The error for a table that was dropped, or cleared on some shards only.
    #[cold]
    pub fn gone(&self) -> Error {
        match self.interrupted.get() {
            Some(cause) => Error::CatalogueInterrupted { cause: cause.clone() },
            None => Error::TableDropped { table: self.schema.name.clone() },
        }
    }

    fn info(&self, len: u64, memory_bytes: u64) -> TableInfo {
        let schema = &self.schema;
        TableInfo {
            id: self.id,
            name: schema.name.clone(),
            kind: schema.kind,
            placement: schema.placement,
            key_len: schema.key_len as usize,
            value_len: schema.value_len as usize,
            deadlines: schema.deadlines || schema.kind != TableKind::Fixed,
            ordered: schema.ordered,
            slot_count_max: schema.slot_count_max,
            slot_size: 0,
            len,
            is_len_estimated: schema.kind == TableKind::Large,
            memory_bytes,
            compression: schema.compression.clone(),
        }
    }
}

/// Data shared by all handles of a fixed table.
#[derive(Debug)]
pub struct TableShared {
    head: TableHead,
    /// Layout of the slots.
    pub layout: SlotLayout,
    /// Slot budget of all shards.
    pub budget: SlotBudget,
    /// Slot readers by shard; `None` if the table has no slots on a shard.
    pub readers: Vec<Option<Arc<SlotReader>>>,
    /// Sorted keys by shard, in an ordered table.
    pub orders: Vec<Option<Arc<Order>>>,
}

impl Deref for TableShared {
    type Target = TableHead;

    #[inline]
    fn deref(&self) -> &TableHead {
        &self.head
    }
}

impl TableShared {
    /// Creates the shared data of a fixed table.
    pub fn new(
        id: u32,
        schema: TableSchema,
        budget: SlotBudget,
        readers: Vec<Option<Arc<SlotReader>>>,
        orders: Vec<Option<Arc<Order>>>,
    ) -> Self {
        let layout = SlotLayout::of(&schema);
        Self { head: TableHead::new(id, schema), layout, budget, readers, orders }
    }

    /// Number of keys on all shards.
    pub fn key_count(&self) -> u64 {
        self.readers.iter().flatten().map(|reader| reader.len()).sum()
    }

    /// Properties and current size of the table.
    pub fn info(&self) -> TableInfo {
        let slots: u64 = self.readers.iter().flatten().map(|reader| reader.memory_bytes()).sum();
        let orders: u64 = self.orders.iter().flatten().map(|order| order.memory_bytes()).sum();
        let info = self.head.info(self.key_count(), slots + orders);
        TableInfo { slot_size: self.layout.slot_size, ..info }
    }
}

/// Data shared by all handles of a cask table.
#[derive(Debug)]
pub struct CaskShared {
    head: TableHead,
    /// Keydirs by shard; `None` if the table has no keys on a shard.
    pub keydirs: Vec<Option<Arc<Keydir>>>,
    limits: Mutex<CacheLimits>,
}

impl Deref for CaskShared {
    type Target = TableHead;

    #[inline]
    fn deref(&self) -> &TableHead {
        &self.head
    }
}

impl CaskShared {
    /// Creates the shared data of a cask table.
    pub fn new(id: u32, schema: TableSchema, keydirs: Vec<Option<Arc<Keydir>>>) -> Self {
        let mut limits = CacheLimits::new();
        (limits.rows_max, limits.size_max) = (schema.rows_max, schema.size_max);
        let (head, has_limits) = (TableHead::new(id, schema), limits != CacheLimits::new());
        let shared = Self { head, keydirs, limits: Mutex::default() };
        if has_limits {
            shared.set_limits(limits);
        }
        shared
    }

    /// The limits of a table that serves as a cache.
    pub fn limits(&self) -> CacheLimits {
        *self.limits.lock()
    }

    /// Changes the limits. Each shard gets an equal part.
    pub fn set_limits(&self, limits: CacheLimits) {
        let mut current = self.limits.lock();
        let part = limits.part(self.keydirs.iter().flatten().count() as u64);
        self.keydirs.iter().flatten().for_each(|keydir| keydir.set_limits(part));
        *current = limits;
    }

    /// Size of the live records on all shards: see [`CacheLimits`].
    pub fn size(&self) -> u64 {
        self.keydirs.iter().flatten().map(|keydir| keydir.size()).sum()
    }

    /// Number of keys on all shards.
    pub fn key_count(&self) -> u64 {
        self.keydirs.iter().flatten().map(|keydir| keydir.len()).sum()
    }

    /// Properties and current size of the table.
    pub fn info(&self) -> TableInfo {
        let memory = self.keydirs.iter().flatten().map(|keydir| keydir.memory_bytes()).sum();
        self.head.info(self.key_count(), memory)
    }
}

/// Data shared by all handles of a large table.
#[derive(Debug)]
pub struct LargeShared {
    head: TableHead,
    /// The parts by shard; `None` if the table has no keys on a shard.
    pub parts: Vec<Option<Arc<Part>>>,
}

impl Deref for LargeShared {
    type Target = TableHead;

    #[inline]
    fn deref(&self) -> &TableHead {
        &self.head
    }
}

impl LargeShared {
    /// Creates the shared data of a large table.
    pub fn new(id: u32, schema: TableSchema, parts: Vec<Option<Arc<Part>>>) -> Self {
        Self { head: TableHead::new(id, schema), parts }
    }

    /// The sum of [`Part::estimated_len`] over all shards.
    pub fn estimated_len(&self) -> u64 {
        self.parts.iter().flatten().map(|part| part.estimated_len()).sum()
    }

    /// Properties and current size of the table.
    pub fn info(&self) -> TableInfo {
        let memory = self.parts.iter().flatten().map(|part| part.memory_bytes()).sum();
        self.head.info(self.estimated_len(), memory)
    }
}
