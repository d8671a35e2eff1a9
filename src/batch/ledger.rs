//! The size of a transaction's writes, its savepoints, and the removal of writes that later ones have replaced.
//!
//! A transaction keeps replaced writes while they are small, so that watchers see each step. Beyond [`KEPT_MAX`] it
//! drops them, and costs only the last value of each key. Writes before the newest open savepoint are never dropped,
//! because an undo may need them.

use super::{Batch, Operation};
use crate::either::{AnyTable, any};
use crate::options::WriteOptions;
use slotcask_format::record::{deadline_extension, record_size};
use slotcask_shard::{Error, Result};

/// Maximum bytes of replaced writes that a transaction commits.
const KEPT_MAX: usize = 64 << 10;
/// Maximum bytes of a record in addition to its key and value.
const RECORD_REST: usize = 72;
/// A compaction moves each write, which takes about as long as copying this many bytes.
const MOVE_COST: usize = 256;

/// Size of some writes.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Size {
    count: usize,
    /// Bytes of the records, without the expiry times that `keep_ttl` may add.
    records: usize,
    /// Upper bound on the bytes of the records without compression.
    plain: usize,
}

impl Size {
    const fn add(&mut self, other: Self) {
        self.count += other.count;
        self.records += other.records;
        self.plain += other.plain;
    }

    const fn remove(&mut self, other: Self) {
        self.count -= other.count;
        self.records -= other.records;
        self.plain -= other.plain;
    }
}

/// The writes since the newest open savepoint.
#[derive(Debug, Clone, Copy, Default)]
struct Level {
    /// Index of the first write.
    first: usize,
    /// The writes of this level that later ones have replaced.
    replaced: Size,
}

/// A position in the writes of a transaction. The default is the beginning.
#[derive(Debug, Clone, Copy, Default)]
pub struct Savepoint {
    len: usize,
    outer: Level,
}

/// The accounts of a transaction's batch.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    /// Options of the puts without their own.
    pub common: WriteOptions,
    all: Size,
    replaced: Size,
    level: Level,
    /// Bytes by which the writes may exceed a batch before the commit.
    excess: usize,
}

impl Operation {
    fn size(&self, common: &WriteOptions) -> Size {
        let options = self.options.as_ref().unwrap_or(common);
        let expires = self.value.is_some() && options.vanish.is_some() && !options.keeps_ttl;
        let extension_len = if expires { deadline_extension(0).len() } else { 0 };
        let len = self.value.as_ref().map_or(0, Vec::len);
        let stored_len = self.packed.as_ref().map_or(len, Vec::len);
        let records = record_size(extension_len, self.key.len(), stored_len);
        Size { count: 1, records, plain: RECORD_REST + self.key.len() + len }
    }
}

impl Ledger {
    /// Counts a write that is about to follow `earlier`.
    pub(super) fn add(&mut self, operation: &Operation, earlier: &[Operation]) {
        self.all.add(operation.size(&self.common));
        if let Some(at) = operation.replaces {
            let size = earlier[at].size(&self.common);
            self.replaced.add(size);
            if at >= self.level.first {
                self.level.replaced.add(size);
            }
        }
    }

    /// Takes back the newest write. The caller resets the level.
    pub(super) fn remove(&mut self, operation: &Operation, earlier: &[Operation]) {
        self.all.remove(operation.size(&self.common));
        if let Some(at) = operation.replaces {
            self.replaced.remove(earlier[at].size(&self.common));
        }
    }
}

impl Batch {
    /// Makes this empty batch hold the writes of a transaction with these options.
    pub(crate) fn of_transaction(self, common: &WriteOptions) -> Self {
        Self { ledger: Some(Ledger { common: *common, ..Ledger::default() }), ..self }
    }

    /// Refuses a write if the last values of the transaction's keys would no longer fit into one batch.
    pub(super) fn check_size(&self, operation: &Operation) -> Result<()> {
        let Some(Ledger { common, all, replaced, excess, .. }) = &self.ledger else {
            return Ok(());
        };
        let freed = operation.replaces.map_or(0, |at| self.operations[at].size(common).records);
        let found = all.records - replaced.records - freed + operation.size(common).records;
        let max = self.store.batch_len_max;
        if found > max + excess { Err(Error::BatchTooLarge { found, max }) } else { Ok(()) }
    }

    /// Lets the writes exceed a batch by `excess` bytes. The commit still refuses them then.
    pub(crate) fn allow_excess(&mut self, excess: usize) {
        self.ledger.iter_mut().for_each(|ledger| ledger.excess = excess);
    }

    /// Upper bounds on the bytes of the uncompressed records: of all writes, and of the last write to each key.
    pub(crate) fn plain_sizes(&self) -> (usize, usize) {
        let sizes = |ledger: &Ledger| (ledger.all.plain, ledger.all.plain - ledger.replaced.plain);
        self.ledger.as_ref().map_or((0, 0), sizes)
    }

    /// Opens a savepoint.
    pub(crate) fn mark(&mut self) -> Savepoint {
        let len = self.operations.len();
        Savepoint { len, outer: self.begin_level(len) }
    }

    /// Discards the writes after a savepoint, which stays open.
    pub(crate) fn undo(&mut self, savepoint: Savepoint) {
        while self.operations.len() > savepoint.len {
            self.pop();
        }
        self.begin_level(savepoint.len);
    }

    /// Closes a savepoint, and keeps the writes after it.
    pub(crate) fn release(&mut self, savepoint: Savepoint) {
        let Some(Ledger { common, level, .. }) = &mut self.ledger else { return };
        *level = savepoint.outer;
        let replaced = self.operations[savepoint.len..].iter().filter_map(|write| write.replaces);
        for at in replaced {
            if at >= level.first {
                level.replaced.add(self.operations[at].size(common));
            }
        }
        self.compact_if_due();
    }

    /// Begins a level without replaced writes. Returns the previous level.
    fn begin_level(&mut self, first: usize) -> Level {
        let level = Level { first, replaced: Size::default() };
        self.ledger.as_mut().map_or(level, |ledger| std::mem::replace(&mut ledger.level, level))
    }

    /// Drops replaced writes once they outweigh the work of dropping them.
    pub(super) fn compact_if_due(&mut self) {
        let Some(Ledger { level: Level { first, replaced }, .. }) = &self.ledger else { return };
        let weight = replaced.plain + 2 * MOVE_COST * replaced.count;
        if replaced.plain > KEPT_MAX && weight > MOVE_COST * (self.operations.len() - first) {
            self.compact();
        }
    }

    /// Drops the replaced writes since the newest open savepoint, unless they are small and the batch has room for them.
    pub(crate) fn settle(&mut self) {
        let Some(Ledger { all, level: Level { replaced, .. }, .. }) = &self.ledger else { return };
        let is_tight = all.plain > self.store.batch_len_max / 2;
        if replaced.plain > KEPT_MAX || is_tight && replaced.count > 0 {
            self.compact();
        }
    }

    fn compact(&mut self) {
        self.retain(|_, _| true);
    }

    /// Drops the replaced writes since the newest open savepoint, and those whose table and key `is_kept` refuses.
    pub(crate) fn retain(&mut self, is_kept: impl Fn(&str, &[u8]) -> bool) {
        let first = self.ledger.as_ref().map_or(0, |ledger| ledger.level.first);
        let mut is_replaced = vec![false; self.operations.len() - first];
        let mut kept = Vec::new();
        while self.operations.len() > first
            && let Some(operation) = self.pop()
        {
            if let Some(at) = operation.replaces.and_then(|at| at.checked_sub(first)) {
                is_replaced[at] = true;
            }
            if !is_replaced[self.operations.len() - first]
                && is_kept(any!(&operation.table, table => table.name()), &operation.key)
            {
                kept.push(operation);
            }
        }
        self.begin_level(first);
        for mut operation in kept.into_iter().rev() {
            operation.replaces = self.newest_of(operation.table.id(), &operation.key);
            self.push(operation);
        }
    }
}
