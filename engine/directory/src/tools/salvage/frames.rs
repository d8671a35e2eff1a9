//! Finds the intact records in a damaged log segment or data file.
//!
//! A valid flush header gives the offset of the next header, and each record has its own checksums. So only the damaged
//! records themselves are lost. After a damaged header, the search tries every offset up to the next valid header.
//!
//! A reused log segment has old records after its last flush. A record in that area is accepted only if its sequence is
//! higher than those of the preceding records, and its epoch is not older than theirs. The epoch excludes records that
//! a later opening discarded, which may have high sequences.

use slotcask_cask::{Intact, intact_rows};
use slotcask_format::checksum::Seed;
use slotcask_format::flush::{BATCH_LEN_MAX, FLUSH_RESTART, FlushHeader};
use slotcask_format::record::{self, Record};
use slotcask_format::segment::SEGMENT_DATA_OFFSET;
use slotcask_format::{BLOCK_SIZE, Reason, round_up};
use slotcask_io::{AlignedBuf, File};
use slotcask_shard::Result;
use zerocopy::FromBytes;

/// Bytes that are read at once where no valid header gives a length.
const PART: u64 = 64 << 20;

/// A segment of the log, or a data file.
#[derive(Debug, Clone, Copy)]
pub struct Frames<'a> {
    pub file: &'a dyn File,
    pub generation: u64,
    /// End of the last flush of a data file; length of a log segment.
    pub end: u64,
    /// Full size of a log segment; `None` for a data file.
    pub segment_size: Option<u64>,
    /// The file has blocks of rows instead of flushes.
    pub is_sorted: bool,
    /// End of the log before this file.
    pub before: End,
    /// Seeds of the file's flush checksums and of the shard's record checksums.
    pub flushes: Seed,
    pub records: Seed,
}

/// Receives the records of a file.
pub trait Finder {
    /// Receives an intact record and its offset. Returns false if the record is ignored.
    fn record(&mut self, record: &Record<'_>, offset: u64) -> Result<bool>;
    /// Notes damage at an offset.
    fn damage(&mut self, offset: u64, reason: &str);
}

/// The last sequence and the epoch at the end of some flushes. Records that follow must be newer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct End {
    pub last: u64,
    /// Lowest epoch of the following records.
    pub epoch: u32,
}

impl End {
    fn behind(header: &FlushHeader) -> Self {
        // The first record after a restart begins an epoch.
        let is_restart = header.flags.get() & FLUSH_RESTART != 0;
        Self { last: header.next_sequence() - 1, epoch: header.epoch.get() + u32::from(is_restart) }
    }
}

/// Summary of the headers in a log segment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Told {
    /// First sequence of the first flush.
    pub first: Option<u64>,
    /// Set if the first flush was written by recovery, which rewrote the records that it accepted. Records in older
    /// files are invalid from this sequence on.
    pub restart: Option<u64>,
    /// Highest sequence that was known to be durable.
    pub durable: u64,
    /// Newest manifest record that was known to be durable.
    pub manifest: u64,
    /// Newest epoch.
    pub epoch: u32,
    pub end: End,
    /// The file was truncated.
    pub is_cut: bool,
}

impl Frames<'_> {
    /// Summarizes the headers of a log segment.
    pub fn tell(&self) -> Told {
        let mut told = Told { end: self.before, ..Told::default() };
        let mut buf = AlignedBuf::zeroed(BLOCK_SIZE);
        let whole = self.segment_size.unwrap_or(self.end);
        let mut offset = SEGMENT_DATA_OFFSET;
        while offset < self.end {
            let Some(header) = self.header(offset, self.end, &mut buf) else {
                told.is_cut = self.header(offset, whole, &mut buf).is_some();
                match self.next_header(offset, &mut buf) {
                    Some(next) => offset = next,
                    None => return told,
                }
                continue;
            };
            if offset == SEGMENT_DATA_OFFSET && header.flags.get() & FLUSH_RESTART != 0 {
                told.restart = Some(header.next_sequence());
            }
            told.first.get_or_insert(header.first_sequence.get());
            told.durable = told.durable.max(header.durable_sequence.get());
            told.manifest = told.manifest.max(header.manifest_sequence.get());
            told.epoch = told.epoch.max(header.epoch.get());
            told.end = End::behind(&header);
            offset += header.size() as u64;
        }
        told.is_cut = self.end < whole;
        told
    }

    /// Passes all intact records to `finder`. Unreadable blocks count as damage.
    ///
    /// # Errors
    /// Errors of `finder`.
    pub fn walk(&self, finder: &mut impl Finder) -> Result<()> {
        if self.is_sorted {
            return intact_rows((self.file, self.end), (self.records, self.generation), |found| {
                match found {
                    Intact::Row(row, position) => drop(finder.record(row, position)?),
                    Intact::Damage(offset, reason) => finder.damage(offset, reason),
                }
                Ok(())
            });
        }
        let (mut end, mut offset) = (self.before, SEGMENT_DATA_OFFSET);
        let mut buf = AlignedBuf::zeroed(BLOCK_SIZE);
        while offset < self.end {
            let Some(header) = self.header(offset, self.end, &mut buf) else {
                let next = self.next_header(offset, &mut buf);
                self.look(offset, next, end, finder)?;
                offset = next.unwrap_or(self.end);
                continue;
            };
            let size = header.size() as u64;
            if buf.capacity() < header.size() {
                buf = AlignedBuf::with_capacity(header.size());
            }
            let is_read = self.read(offset, size, &mut buf);
            let body = &buf[FlushHeader::SIZE..header.size()];
            let length = header.length.get() as usize;
            let at = offset + FlushHeader::SIZE as u64;
            if !is_read || !header.body_is_valid(self.flushes, body) {
                let places = self.damaged(&body[..length]);
                for (within, reason) in &places {
                    finder.damage(at + within, &format!("a record is damaged: {reason}"));
                }
                if places.is_empty() {
                    finder.damage(offset, "a flush is damaged; its records are intact");
                }
            }
            self.pieces(&body[..length], at, End::default(), finder)?;
            end = End::behind(&header);
            offset += size;
        }
        Ok(())
    }

    /// Fills `buf` from the file. Unreadable blocks are filled with zeros, and the result is then false.
    fn read(&self, offset: u64, size: u64, buf: &mut AlignedBuf) -> bool {
        buf.set_len(size as usize);
        if self.file.read_at(offset, buf).is_ok() {
            return true;
        }
        let mut block = AlignedBuf::zeroed(BLOCK_SIZE);
        for (at, part) in buf.chunks_mut(BLOCK_SIZE).enumerate() {
            match self.file.read_at(offset + (at * BLOCK_SIZE) as u64, &mut block) {
                Ok(()) => part.copy_from_slice(&block[..part.len()]),
                Err(_) => part.fill(0),
            }
        }
        false
    }

    fn header(&self, offset: u64, end: u64, buf: &mut AlignedBuf) -> Option<FlushHeader> {
        self.read(offset, BLOCK_SIZE as u64, buf);
        let (header, _) = FlushHeader::read_from_prefix(buf).ok()?;
        let invalid = header.invalid(self.flushes, self.generation, offset, end);
        invalid.is_none().then_some(header)
    }

    fn next_header(&self, offset: u64, buf: &mut AlignedBuf) -> Option<u64> {
        let mut next = offset + BLOCK_SIZE as u64;
        while next < self.end {
            if self.header(next, self.end, buf).is_some() {
                return Some(next);
            }
            next += BLOCK_SIZE as u64;
        }
        None
    }

    /// Searches for records between a damaged header and the next valid header. If there is no such header, searches
    /// towards the end of the file.
    fn look(
        &self,
        from: u64,
        next: Option<u64>,
        before: End,
        finder: &mut impl Finder,
    ) -> Result<()> {
        let is_tail = self.segment_size.is_some() && next.is_none();
        if !is_tail {
            finder.damage(
                from,
                "no valid flush begins here; intact records up to the next one are kept",
            );
        }
        let end = match next {
            Some(next) => next,
            // At most one flush was being written.
            None if is_tail => self.end.min(from + round_up(BATCH_LEN_MAX + BLOCK_SIZE) as u64),
            None => self.end,
        };
        let (mut at, mut buf, mut any) = (from, AlignedBuf::zeroed(BLOCK_SIZE), false);
        while at < end {
            let size = PART.min(end - at);
            if buf.capacity() < size as usize {
                buf = AlignedBuf::with_capacity(size as usize);
            }
            self.read(at, size, &mut buf);
            let before = if is_tail { before } else { End::default() };
            any |= self.pieces(&buf[..size as usize], at, before, finder)?;
            at += size;
        }
        if is_tail && any {
            finder.damage(
                from,
                "the last flush is damaged or incomplete; its intact records are kept",
            );
        }
        Ok(())
    }

    /// Lists the damaged places in the records of a flush, with the reasons. A damaged record header hides the start of
    /// the next record, so everything up to the next valid header counts as one place.
    fn damaged(&self, records: &[u8]) -> Vec<(u64, Reason)> {
        let (mut at, mut places, mut is_lost) = (0, Vec::new(), false);
        while at < records.len() {
            let rest = &records[at..];
            let header = record::decode_vouched(self.records, rest);
            if (header.is_ok() || !is_lost)
                && let Err(reason) = record::decode(self.records, rest)
            {
                places.push((at as u64, reason));
            }
            is_lost = header.is_err();
            at += header.map_or(8, |(_, size)| size);
        }
        places
    }

    /// Passes the intact records in `bytes` that are newer than `before` to `finder`. Returns true if the finder
    /// accepted any.
    fn pieces(
        &self,
        bytes: &[u8],
        offset: u64,
        before: End,
        finder: &mut impl Finder,
    ) -> Result<bool> {
        let is_newer =
            |record: &Record<'_>| record.sequence > before.last && record.epoch >= before.epoch;
        let (mut at, mut any) = (0, false);
        while at < bytes.len() {
            match record::decode(self.records, &bytes[at..]) {
                Ok((record, size)) => {
                    if is_newer(&record) {
                        any |= finder.record(&record, offset + at as u64)?;
                    }
                    at += size;
                }
                // A damaged value may contain copies of other records. Skip the damaged record by the length in its
                // header, if the header itself is intact.
                Err(_) => match record::decode_vouched(self.records, &bytes[at..]) {
                    Ok((record, size)) if is_newer(&record) => at += size,
                    _ => at += 8,
                },
            }
        }
        Ok(any)
    }
}
