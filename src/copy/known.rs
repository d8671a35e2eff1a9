//! Skips records that an interrupted copy already has.

use crate::cask::CaskTable;
use crate::store::{NamedTable, Store};
use crate::table::Table;
use slotcask_format::record::{Record, RecordKind, decode};
use slotcask_shard::Result;

impl Store {
    /// Returns the records whose keys this shard does not have yet. A resumed image may repeat live records, and each
    /// applied record consumes a sequence. Repeats could push the shard past the sequence at which the leader's log
    /// continues.
    ///
    /// A resumed image also has the rows of large tables that were created after its beginning, because such rows have
    /// no sequences. They are left out: the log creates these tables, and has all their rows.
    pub(crate) fn without_known(&self, shard: usize, records: &[u8]) -> Result<Vec<u8>> {
        let seed = self.inner.shards[shard].log.ident().record_seed();
        let (mut rest, mut new) = (records, Vec::with_capacity(records.len()));
        let mut table_last = self.inner.shards[shard].lock().state_ref().catalogue.table_last;
        while !rest.is_empty() {
            let (record, size) =
                decode(seed, rest).map_err(|it| self.inner.bad_record(shard, it))?;
            if record.kind.is_ddl() {
                table_last = table_last.max(record.table);
            }
            if record.table <= table_last && !self.has(shard, &record) {
                new.extend_from_slice(&rest[..size]);
            }
            rest = &rest[size..];
        }
        Ok(new)
    }

    /// Returns the log records in `records` that follow the shard's last sequence.
    #[cfg(feature = "replication")]
    pub(super) fn behind_end<'r>(&self, shard: usize, records: &'r [u8]) -> Result<&'r [u8]> {
        let at = &self.inner.shards[shard];
        let (last, seed) = (at.lock().last_sequence(), at.log.ident().record_seed());
        let mut rest = records;
        while !rest.is_empty() {
            let (record, size) =
                decode(seed, rest).map_err(|it| self.inner.bad_record(shard, it))?;
            if record.sequence > last {
                break;
            }
            rest = &rest[size..];
        }
        Ok(rest)
    }

    fn has(&self, shard: usize, record: &Record<'_>) -> bool {
        if record.kind != RecordKind::Put {
            return false;
        }
        let inner = &self.inner;
        match inner.table_on(shard, record.table) {
            Some(NamedTable::Fixed(shared)) => {
                let hash = Table::new(inner.clone(), shared).route(record.key).hash;
                let guard = inner.shards[shard].lock();
                let table = guard.state_ref().table_ref(record.table);
                table.is_some_and(|table| table.find(hash, record.key).is_some())
            }
            Some(NamedTable::Cask(shared)) => {
                let table = CaskTable::new(inner.clone(), shared);
                table.keydir(shard).get(table.route(record.key).hash).is_some()
            }
            // A second put of a row uses no sequence there.
            Some(NamedTable::Large(_)) | None => false,
        }
    }
}
