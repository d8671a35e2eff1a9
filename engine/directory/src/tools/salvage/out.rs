//! Encodes live records and passes them on in pieces.

use slotcask_format::checksum::Seed;
use slotcask_format::range_delete::{RangeDelete, Removed};
use slotcask_format::record::{FLAG_LZ4, Record, RecordKind, SLOT_NONE, deadline_extension};
use slotcask_format::schema::Ddl;
use slotcask_format::span::KeySpan;
use slotcask_large::Row;
use slotcask_shard::Result;

/// Bytes of records in a piece.
const PIECE: usize = 1 << 20;

/// Buffer of encoded records.
pub struct Out<'a> {
    records: Vec<u8>,
    seed: Seed,
    epoch: u32,
    /// Number of rows so far.
    pub rows: u64,
    take: &'a mut dyn FnMut(&[u8]) -> Result<()>,
}

/// A record without flags and extension. The new store chooses its sequence.
const fn plain<'a>(table: u32, kind: RecordKind, key: &'a [u8], value: &'a [u8]) -> Record<'a> {
    Record {
        sequence: 1,
        epoch: 0,
        table,
        slot: SLOT_NONE,
        kind,
        flags: 0,
        extension: &[],
        key,
        value,
    }
}

impl<'a> Out<'a> {
    pub fn new(seed: Seed, epoch: u32, take: &'a mut dyn FnMut(&[u8]) -> Result<()>) -> Self {
        Self { records: Vec::new(), seed, epoch, rows: 0, take }
    }

    /// Adds a live record.
    pub fn row(&mut self, record: &Record<'_>) -> Result<()> {
        self.rows += 1;
        self.push(&Record { flags: record.flags & FLAG_LZ4, slot: SLOT_NONE, ..*record })
    }

    /// Adds a put or delete of a large table.
    pub fn large_row(&mut self, table: u32, row: &Row<'_>) -> Result<()> {
        let Some(value) = row.value else {
            return self.push(&plain(table, RecordKind::Delete, row.key, &[]));
        };
        let deadline = row.expiry().map(deadline_extension);
        let extension = deadline.as_ref().map_or(&[][..], |bytes| &bytes[..]);
        self.push(&Record { extension, ..plain(table, RecordKind::Put, row.key, value) })
    }

    /// Adds a range delete of a large table.
    pub fn large_range(&mut self, table: u32, span: &KeySpan) -> Result<()> {
        let value = RangeDelete { end: span.end.as_deref(), removed: Removed::Older }.encode();
        self.push(&plain(table, RecordKind::RangeDelete, &span.start, &value))
    }

    /// Adds a change of the catalogue.
    pub fn change(&mut self, sequence: u64, ddl: &Ddl) -> Result<()> {
        let value = ddl.encode();
        let kind = ddl.action.record_kind();
        let (key, extension, flags) = (&[][..], &[][..], 0);
        let (epoch, table, slot) = (self.epoch, ddl.table, SLOT_NONE);
        self.push(&Record {
            sequence,
            epoch,
            table,
            slot,
            kind,
            flags,
            extension,
            key,
            value: &value,
        })
    }

    fn push(&mut self, record: &Record<'_>) -> Result<()> {
        let record = Record { epoch: self.epoch, ..*record };
        let start = self.records.len();
        self.records.resize(start + record.size(), 0);
        record.encode(self.seed, &mut self.records[start..]);
        if self.records.len() < PIECE { Ok(()) } else { self.give() }
    }

    /// Passes on the buffered records.
    pub fn give(&mut self) -> Result<()> {
        if !self.records.is_empty() {
            (self.take)(&self.records)?;
            self.records.clear();
        }
        Ok(())
    }
}
