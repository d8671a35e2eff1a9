//! Encodes live records and passes them on in pieces.

use slotcask_format::checksum::Seed;
use slotcask_format::record::{FLAG_LZ4, Record, SLOT_NONE};
use slotcask_format::schema::Ddl;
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

impl<'a> Out<'a> {
    pub fn new(seed: Seed, epoch: u32, take: &'a mut dyn FnMut(&[u8]) -> Result<()>) -> Self {
        Self { records: Vec::new(), seed, epoch, rows: 0, take }
    }

    /// Adds a live record.
    pub fn row(&mut self, record: &Record<'_>) -> Result<()> {
        self.rows += 1;
        self.push(&Record { flags: record.flags & FLAG_LZ4, slot: SLOT_NONE, ..*record })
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
