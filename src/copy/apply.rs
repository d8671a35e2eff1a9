//! Applies records from another store's log, in order.

use crate::cask::CaskTable;
use crate::map::{MapTable, either};
use crate::store::{NamedTable, Store, StoreInner};
use crate::table::Table;
use crate::write::WriteTable;
use slotcask_format::record::{
    FLAG_BATCH, FLAG_BATCH_LAST, FLAG_LZ4, Record, RecordKind, deadline_of, decode, is_evicted,
};
use slotcask_format::{Reason, mutants};
use slotcask_shard::{Absent, Change, Error, Result, Step, TableRef, WaitPolicy};
use std::sync::Arc;

/// How applied records get their sequences.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sequences {
    /// Records keep their sequences, which must continue this log without a gap.
    #[cfg_attr(not(feature = "replication"), expect(dead_code, reason = "followers alone use it"))]
    Same,
    /// Like `Same`, but records after this sequence are skipped.
    UpTo(u64),
    /// Records get new sequences. Used for live records, which arrive in any order.
    Own,
}

impl Store {
    /// Applies whole batches to a shard of a copy. They are durable after the next sync of the shard's log.
    ///
    /// # Errors
    /// [`Error::Corrupt`] when the records are damaged or do not continue the log of the shard; [`Error::DiskFull`].
    pub(crate) fn apply(&self, shard: usize, records: &[u8], sequences: Sequences) -> Result<()> {
        let inner = &self.inner;
        let seed = inner.shards[shard].log.ident().record_seed();
        let corrupt = |reason: Reason| {
            let dir = &inner.shards[shard].log.ident().dir;
            Error::corrupt(dir, 0, format!("a record of another copy: {reason}"))
        };
        let (mut rest, mut batch) = (records, Vec::new());
        while !rest.is_empty() {
            let (record, size) = decode(seed, rest).map_err(corrupt)?;
            if matches!(sequences, Sequences::UpTo(last) if record.sequence > last) {
                break;
            }
            rest = &rest[size..];
            batch.push(record);
            if record.flags & FLAG_BATCH != 0 && record.flags & FLAG_BATCH_LAST == 0 {
                continue;
            }
            let next = inner.shards[shard].lock().next_sequence();
            if sequences != Sequences::Own && batch[0].sequence != next {
                let (what, found) = ("sequence", batch[0].sequence);
                return Err(corrupt(Reason::Mismatch { what, expected: next, found }));
            }
            match record.kind {
                RecordKind::CreateTable | RecordKind::DropTable | RecordKind::ClearTable => {
                    inner.apply_ddl(shard, &record)?;
                }
                _ => self.apply_batch(shard, &batch)?,
            }
            batch.clear();
        }
        Ok(())
    }

    fn apply_batch(&self, shard: usize, batch: &[Record<'_>]) -> Result<()> {
        let inner = &self.inner;
        let dir = &inner.shards[shard].log.ident().dir;
        let damaged =
            |reason: Reason| Error::corrupt(dir, 0, format!("a record of another copy: {reason}"));
        let tables: Vec<Option<MapTable>> =
            batch.iter().map(|record| inner.table_of(record.table)).collect();
        // Decompress before taking the lock, so that a batch cannot fail half-way.
        let mut unpacked = Vec::with_capacity(batch.len());
        for record in batch {
            let mut value = Vec::new();
            let is_packed = record.flags & FLAG_LZ4 != 0;
            if is_packed {
                slotcask_cask::decompress(record.value, &mut value).map_err(damaged)?;
            }
            unpacked.push(is_packed.then_some(value));
        }
        let steps = batch.iter().zip(&tables).zip(&unpacked).map(|((record, table), unpacked)| {
            let key =
                table.as_ref().map(|table| either!(table, table => table.locate(record.key).1));
            (key, change_of(record, unpacked.as_deref()))
        });
        let steps: Vec<Step<'_>> = steps.collect();
        let epoch = batch.iter().map(|record| record.epoch).max().unwrap_or(0);
        inner.accept(shard, WaitPolicy::Until(None), |guard| {
            if guard.epoch() < epoch {
                guard.set_epoch(epoch);
            }
            match (batch, &tables[..]) {
                ([record], [table]) if record.kind == RecordKind::RangeDelete => {
                    let table = table.as_ref().map(|table| match table {
                        MapTable::Fixed(table) => TableRef::Fixed(&table.shared),
                        MapTable::Cask(table) => TableRef::Cask(&table.shared),
                    });
                    guard.repeat_range_delete(table, record)
                }
                _ => guard.write_batch(&steps, Absent::Skipped).map(drop),
            }
        })
    }
}

impl StoreInner {
    /// The table with this id; `None` if it was dropped since.
    fn table_of(self: &Arc<Self>, id: u32) -> Option<MapTable> {
        let found = self.names.read().values().find(|table| table.id == id).cloned()?;
        Some(match found {
            NamedTable::Fixed(shared) => MapTable::Fixed(Table::new(self.clone(), shared)),
            NamedTable::Cask(shared) => MapTable::Cask(CaskTable::new(self.clone(), shared)),
        })
    }
}

/// Converts a record to a change. `unpacked` is its decompressed value, if it was compressed.
fn change_of<'a>(record: &Record<'a>, unpacked: Option<&'a [u8]>) -> Change<'a> {
    if is_evicted(record.extension) {
        return Change::evict(record.key);
    }
    if record.kind != RecordKind::Put {
        return Change::remove(record.key, record.kind);
    }
    let keeps = !mutants::active("copy_without_deadlines");
    let expires_ms = deadline_of(record.extension).ok().flatten().filter(|_| keeps);
    let packed = unpacked.map(|_| record.value);
    Change::put(record.key, unpacked.unwrap_or(record.value), packed, expires_ms)
}
