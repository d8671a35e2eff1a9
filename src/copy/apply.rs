//! Applies records from another store's log, in order.

use crate::either::{AnyTable, any};
use crate::expiry::delayed;
use crate::large::LargeTable;
use crate::store::{Store, StoreHandle, finds_tables_by_name};
use crate::write::WriteTable;
use slotcask_format::record::{
    FLAG_BATCH, FLAG_BATCH_LAST, FLAG_LZ4, Record, RecordKind, deadline_of, decode, is_evicted,
};
use slotcask_format::{Reason, mutants};
use slotcask_shard::{
    Absent, Change, Error, Result, ShardGuard, Step, TableRef, WaitPolicy, WriteBlocked,
};
use slotcask_shard::{row_of, span_of};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;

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
    /// Like `Own`, for the end of a log that is saved without its changes of the catalogue. Records of tables that
    /// were dropped since have no effect.
    Aside,
}

/// Tables of a shard by id; `None` for records without effect.
pub(super) type Tables = BTreeMap<u32, Option<AnyTable>>;

impl Store {
    /// Applies whole batches to a shard of a copy. They are durable after the next sync of the shard's log.
    ///
    /// # Errors
    /// [`Error::Corrupt`] when the records are damaged, do not continue the log of the shard, end inside a batch,
    /// or belong to a table that the shard lacks; [`Error::DiskFull`].
    pub(crate) fn apply(&self, shard: usize, records: &[u8], sequences: Sequences) -> Result<()> {
        self.apply_later(shard, records, sequences, 0)
    }

    /// As [`Store::apply`], but values expire `delay_ms` later.
    pub(crate) fn apply_later(
        &self,
        shard: usize,
        records: &[u8],
        sequences: Sequences,
        delay_ms: u64,
    ) -> Result<()> {
        let inner = &self.inner;
        let seed = inner.shards[shard].log.ident().record_seed();
        let corrupt = |reason: Reason| inner.bad_record(shard, reason);
        let (mut rest, mut batch, mut tables) = (records, Vec::new(), Tables::new());
        let keeps_sequences = !matches!(sequences, Sequences::Own | Sequences::Aside);
        while !rest.is_empty() {
            let (record, size) = decode(seed, rest).map_err(corrupt)?;
            if matches!(sequences, Sequences::UpTo(last) if record.sequence > last) {
                break;
            }
            rest = &rest[size..];
            batch.push(record);
            if is_open(&record) {
                continue;
            }
            let next = inner.shards[shard].lock().next_sequence();
            if keeps_sequences && batch[0].sequence != next {
                let (what, found) = ("sequence", batch[0].sequence);
                return Err(corrupt(Reason::Mismatch { what, expected: next, found }));
            }
            match record.kind {
                kind if kind.is_ddl() => {
                    tables.clear();
                    inner.apply_ddl(shard, &record)?;
                }
                _ => {
                    inner.find_tables(shard, &batch, sequences, &mut tables)?;
                    match (tables.get(&record.table), sequences) {
                        (Some(Some(AnyTable::Large(table))), Sequences::Own)
                            if record.kind == RecordKind::Put && record.flags == 0 =>
                        {
                            self.apply_unlogged((shard, table), &record, delay_ms)?
                        }
                        _ => self.apply_batch(shard, &batch, &tables, delay_ms)?,
                    }
                }
            }
            batch.clear();
        }
        if !batch.is_empty() {
            let (what, found) = ("records of an unfinished batch", batch.len() as u64);
            return Err(corrupt(Reason::Mismatch { what, expected: 0, found }));
        }
        Ok(())
    }

    /// Adds a live row to a large table. It goes to a layer without passing the log, and uses no sequence.
    fn apply_unlogged(
        &self,
        (shard, table): (usize, &LargeTable),
        record: &Record<'_>,
        delay_ms: u64,
    ) -> Result<()> {
        let mut row = row_of(record).map_err(|reason| self.inner.bad_record(shard, reason))?;
        if row.expires_ms != 0 {
            row.expires_ms = delayed(row.expires_ms, delay_ms);
        }
        let last = self.inner.accept(shard, WaitPolicy::Until(None), |guard| {
            guard.put_unlogged(&table.shared, &row).map(|()| guard.last_sequence())
        })?;
        self.inner.shards[shard].log.bar_readers_through(last);
        Ok(())
    }

    fn apply_batch(
        &self,
        shard: usize,
        batch: &[Record<'_>],
        tables: &Tables,
        delay_ms: u64,
    ) -> Result<()> {
        let checked = Checked::new(&self.inner, shard, batch, tables)?;
        let steps = checked.steps(delay_ms);
        self.inner.accept(shard, WaitPolicy::Until(None), |guard| {
            checked.set_epoch(guard);
            checked.write(guard, &steps, 0..batch.len())
        })
    }
}

/// Whole batches of a shard that no longer can fail for their content.
pub(super) struct Checked<'a> {
    records: &'a [Record<'a>],
    /// By record: its table, and its value if that was compressed.
    tables: Vec<Option<&'a AnyTable>>,
    unpacked: Vec<Option<Vec<u8>>>,
}

impl<'a> Checked<'a> {
    /// Checks and decompresses records before the lock is taken, so that a batch cannot fail half-way.
    pub(super) fn new(
        store: &StoreHandle,
        shard: usize,
        records: &'a [Record<'a>],
        tables: &'a Tables,
    ) -> Result<Self> {
        let table_of = |record: &Record<'_>| {
            tables.get(&record.table).filter(|_| has_table(record)).and_then(Option::as_ref)
        };
        let tables: Vec<Option<&AnyTable>> = records.iter().map(table_of).collect();
        let unpack = |(record, table): (&Record<'_>, &Option<&AnyTable>)| {
            match (table, record.kind) {
                (Some(AnyTable::Large(_)), RecordKind::RangeDelete) => span_of(record).map(drop)?,
                (Some(AnyTable::Large(_)), _) => row_of(record).map(drop)?,
                _ => {}
            }
            let mut value = Vec::new();
            let is_packed = record.flags & FLAG_LZ4 != 0;
            if is_packed {
                slotcask_cask::decompress(record.value, &mut value)?;
            }
            Ok(is_packed.then_some(value))
        };
        // Collecting results would grow the list in steps.
        let mut unpacked = Vec::with_capacity(records.len());
        for value in records.iter().zip(&tables).map(unpack) {
            unpacked.push(value.map_err(|reason: Reason| store.bad_record(shard, reason))?);
        }
        Ok(Self { records, tables, unpacked })
    }

    /// One step for each record. Values expire `delay_ms` later.
    pub(super) fn steps(&self, delay_ms: u64) -> Vec<Step<'_>> {
        let all = self.records.iter().zip(&self.tables).zip(&self.unpacked);
        let steps = all.map(|((record, table), unpacked)| {
            let table = table.filter(|_| record.kind != RecordKind::RangeDelete);
            let key = table.map(|table| any!(table, table => table.locate(record.key).1));
            (key, change_of(record, unpacked.as_deref(), delay_ms))
        });
        steps.collect()
    }

    /// What the range deletes need besides their steps: bytes of log, and whether they change a large table.
    #[cfg(feature = "replication")]
    pub(super) fn beyond_steps(&self) -> (usize, bool) {
        let all = self.records.iter().zip(&self.tables);
        let ranges = all.filter(|(record, _)| record.kind == RecordKind::RangeDelete);
        ranges.fold((0, false), |(len, has_large), (record, table)| {
            let more = record.size() - slotcask_format::record::record_size(0, record.key.len(), 0);
            (len + more, has_large || matches!(table, Some(AnyTable::Large(_))))
        })
    }

    /// Makes the shard log in the epoch of the records.
    pub(super) fn set_epoch(&self, guard: &mut ShardGuard<'_>) {
        let epoch = self.records.iter().map(|record| record.epoch).max().unwrap_or(0);
        if guard.epoch() < epoch {
            guard.set_epoch(epoch);
        }
    }

    /// The indexes of the records of each batch.
    #[cfg(feature = "replication")]
    pub(super) fn batches(&self) -> impl Iterator<Item = Range<usize>> {
        let ends = self.records.iter().enumerate().filter(|(_, record)| !is_open(record));
        ends.scan(0, |first, (last, _)| Some(std::mem::replace(first, last + 1)..last + 1))
    }

    /// Applies one batch. `steps` are those of all records.
    pub(super) fn write(
        &self,
        guard: &mut ShardGuard<'_>,
        steps: &[Step<'_>],
        batch: Range<usize>,
    ) -> std::result::Result<(), WriteBlocked> {
        match (&self.records[batch.clone()], &self.tables[batch.clone()]) {
            ([record], [table]) if record.kind == RecordKind::RangeDelete => {
                let table = match table {
                    Some(AnyTable::Fixed(table)) => Some(TableRef::Fixed(&table.shared)),
                    Some(AnyTable::Cask(table)) => Some(TableRef::Cask(&table.shared)),
                    Some(AnyTable::Large(table)) => {
                        let span = span_of(record).expect("the span was checked");
                        return guard.clear_range(&table.shared, &span).map(drop);
                    }
                    None => None,
                };
                guard.repeat_range_delete(table, record)
            }
            ([record], _) if record.kind == RecordKind::Skip && record.table != 0 => {
                guard.log_unnamed(record.table)
            }
            _ => guard.write_batch(&steps[batch], Absent::Skipped).map(drop),
        }
    }
}

/// Returns whether the batch of this record goes on after it.
pub(super) const fn is_open(record: &Record<'_>) -> bool {
    record.flags & FLAG_BATCH != 0 && record.flags & FLAG_BATCH_LAST == 0
}

impl StoreHandle {
    /// Adds the tables of these records to `tables`.
    pub(super) fn find_tables(
        &self,
        shard: usize,
        records: &[Record<'_>],
        sequences: Sequences,
        tables: &mut Tables,
    ) -> Result<()> {
        for record in records.iter().filter(|record| has_table(record)) {
            if let Entry::Vacant(entry) = tables.entry(record.table) {
                entry.insert(self.table_of(shard, record, sequences)?);
            }
        }
        Ok(())
    }

    /// Returns the table of a record; `None` if the record has no effect. A missing table is an error, because the
    /// copy would silently lack its rows.
    fn table_of(
        &self,
        shard: usize,
        record: &Record<'_>,
        sequences: Sequences,
    ) -> Result<Option<AnyTable>> {
        Ok(Some(match self.table_on(shard, record.table) {
            Some(table) => AnyTable::new(self, table),
            None if sequences == Sequences::Aside => return Ok(None),
            None if finds_tables_by_name() => return Ok(None),
            None => {
                let Record { sequence, table, .. } = record;
                let reason = format!(
                    "record {sequence} of another copy belongs to table {table}, which this shard lacks: make the copy again"
                );
                return Err(Error::corrupt(&self.shards[shard].log.ident().dir, 0, reason));
            }
        }))
    }
}

/// Returns false for records that only occupy a sequence.
const fn has_table(record: &Record<'_>) -> bool {
    // A reader of the log meets a load record only if its table was dropped later.
    !matches!(
        record.kind,
        RecordKind::Skip | RecordKind::Grow | RecordKind::Reset | RecordKind::Load
    )
}

/// Converts a record to a change. `unpacked` is its decompressed value, if it was compressed.
fn change_of<'a>(record: &Record<'a>, unpacked: Option<&'a [u8]>, delay_ms: u64) -> Change<'a> {
    if is_evicted(record.extension) {
        return Change::evict(record.key);
    }
    if record.kind != RecordKind::Put {
        return Change::remove(record.key, record.kind);
    }
    let keeps = !mutants::active("copy_without_deadlines");
    let expires_ms = deadline_of(record.extension).ok().flatten().filter(|_| keeps);
    let expires_ms = expires_ms.map(|at| delayed(at, delay_ms));
    let packed = unpacked.map(|_| record.value);
    Change::put(record.key, unpacked.unwrap_or(record.value), packed, expires_ms)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copy::begin_copy;
    use crate::options::Options;
    use slotcask_directory::look;
    use slotcask_io::{SimOptions, sim_env};
    use std::path::Path;

    #[test]
    fn records_that_a_copy_would_lose_are_refused() {
        let (env, _disk) = sim_env(1, SimOptions::default());
        let options = Options::new().segment_size(16 << 10).log_size(128 << 10).background(false);
        let store = options.shards(1).open_in(env.clone(), "/store").unwrap();
        let table = store.cask("t").unwrap();
        let mut batch = store.batch();
        batch.put(&table, "a", "1").unwrap();
        batch.put(&table, "b", "2").unwrap();
        batch.commit().unwrap();
        let log = &store.inner.shards[0].log;
        let (mut cursor, mut records) = (log.cursor(1).unwrap(), Vec::new());
        while log.read_run(&mut cursor, 1 << 20, &mut records).unwrap().is_some() {}
        let size = |bytes| decode(log.ident().record_seed(), bytes).unwrap().1;
        let (creation, rows) = records.split_at(size(&records));

        let (superblock, _) = look(&env, store.path()).unwrap().store(store.path()).unwrap();
        let to = Path::new("/copy");
        let copy = begin_copy(&env, to, &superblock, store.history(), Options::new()).unwrap();
        let refusal = |records| copy.apply(0, records, Sequences::Own).unwrap_err().to_string();
        assert!(refusal(rows).contains("table 1, which this shard lacks"));
        copy.apply(0, creation, Sequences::Own).unwrap();
        assert!(refusal(creation).contains("table 1 is created twice"));
        assert!(refusal(&rows[..size(rows)]).contains("unfinished batch"));
        copy.apply(0, rows, Sequences::Own).unwrap();
        assert_eq!(copy.open_cask("t").unwrap().len(), 2);
    }
}
