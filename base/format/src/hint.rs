//! The hint of a data file: an index of its cask records by key hash, so that opening a store need
//! not read the records.
//!
//! A hint is derived data. If it is missing, damaged, or belongs to another data file, it is
//! rebuilt from the file.
//!
//! Invariants:
//!  - A hint lists every put, delete and expiry of a cask table in the file, live or dead. It lists
//!    a range delete once for each removed key.
//!  - Tables are sorted by id, and each table's entries by (stripe, stored, sequence).
//!
//! A hint is written with [short entries](ShortEntry) if they can express all of its entries. In its file, a
//! [key list](crate::hint_keys) may follow it.

use crate::block::{BLOCK_SIZE, round_up};
use crate::bytes::Reader;
use crate::check;
use crate::checksum::{Seed, StoreId};
use crate::layout::layout;
use crate::reason::Reason;
use crate::record::RecordKind;
use xxhash_rust::xxh3::Xxh3;
use zerocopy::IntoBytes;
use zerocopy::little_endian::{U16, U32, U64};

/// Magic number of a hint.
pub const HINT_MAGIC: u32 = u32::from_le_bytes(*b"SCHN");
/// Magic number of a hint with short entries.
pub const SHORT_HINT_MAGIC: u32 = u32::from_le_bytes(*b"SCHS");
/// Number of keydir stripes. Entries are sorted by stripe first.
pub const HINT_STRIPES: u16 = 1024;

layout! {
    /// Header of a hint. The directory of tables follows, then the entries, then zero padding to a
    /// whole block.
    HintHeader = 80 {
        checksum: U64 = "XXH3-64 of bytes 8 to 80; seed: store, shard, generation",
        magic: U32 = "`SCHN`, or `SCHS` with short entries",
        version: U16 = "format version",
        shard: U16 = "shard",
        store: [u8; 16] = "store id",
        generation: U64 = "generation of the data file",
        data_end: U64 = "offset behind the last frame of the data file",
        data_checksum: U64 = "checksum of the header of that frame",
        body_checksum: U64 = "XXH3-64 of everything behind the header up to the padded end; same seed",
        entries: U64 = "entries",
        tables: U32 = "tables in the directory",
        reserved: U32 = "zero",
    }
}

layout! {
    /// One table in the directory of a hint.
    HintTable = 16 {
        table: U32 = "table",
        reserved: U32 = "zero",
        entries: U64 = "its entries; they follow those of the tables before",
    }
}

layout! {
    /// The hint entry for one record of a data file.
    HintEntry = 32 {
        stored: U64 = "64 bits of the hash of the key",
        sequence: U64 = "sequence",
        deadline_ms: U64 = "when a put vanishes, milliseconds since 1970; 2^64 - 1 for never",
        offset_8: U32 = "offset of the record in the data file, in units of 8 bytes",
        stripe: U16 = "10 more bits of the hash",
        kind: u8 = "kind of the record: 1 put, 2 delete, 3 range delete (one entry for each key that it removed), 4 expire",
        size_code: u8 = "size of the record, rounded up as in a keydir",
    }
}

layout! {
    /// The hint entry for a put without an expiry time in a sorted file.
    ShortEntry = 20 {
        stored: U64 = "64 bits of the hash of the key",
        offset_8: U32 = "position of the row, in units of 8",
        stripe: U16 = "10 more bits of the hash",
        size_code: u8 = "size code of the row",
        sequence: [u8; 5] = "sequence, in 40 bits",
    }
}

impl ShortEntry {
    fn of(entry: &HintEntry) -> Option<Self> {
        let HintEntry { stored, offset_8, stripe, size_code, .. } = *entry;
        let [a, b, c, d, e, 0, 0, 0] = entry.sequence.get().to_le_bytes() else { return None };
        let short = Self { stored, offset_8, stripe, size_code, sequence: [a, b, c, d, e] };
        (size_code >= crate::sorted::ROW_CODE_MIN && short.entry() == *entry).then_some(short)
    }

    #[inline]
    fn entry(&self) -> HintEntry {
        let Self { stored, offset_8, stripe, size_code, sequence: [a, b, c, d, e] } = *self;
        let sequence = U64::from_bytes([a, b, c, d, e, 0, 0, 0]);
        let (deadline_ms, kind) = (U64::new(HintEntry::NO_DEADLINE), RecordKind::Put as u8);
        HintEntry { stored, sequence, deadline_ms, offset_8, stripe, kind, size_code }
    }

    /// The complete short entries in `bytes`, in their long form.
    pub fn widen(bytes: &[u8]) -> impl Iterator<Item = HintEntry> {
        let entries = bytes.as_chunks::<{ Self::SIZE }>().0.iter();
        entries.map(|bytes| Self::entry(zerocopy::transmute_ref!(bytes)))
    }
}

/// Returns the entries of all tables in their short form, if there are any and all have that form.
fn shortened(tables: &[(u32, Vec<HintEntry>)]) -> Option<Vec<ShortEntry>> {
    let all: Option<Vec<_>> = tables.iter().flat_map(|(_, it)| it).map(ShortEntry::of).collect();
    all.filter(|all| !all.is_empty())
}

impl HintEntry {
    /// The `deadline_ms` of a record that never expires.
    pub const NO_DEADLINE: u64 = u64::MAX;

    /// Sort key of the entries of a table.
    #[must_use]
    #[inline]
    pub fn rank(&self) -> (u16, u64, u64) {
        (self.stripe.get(), self.stored.get(), self.sequence.get())
    }
}

/// Identifies the data file that a hint belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HintIdent {
    /// Id of the store.
    pub store: StoreId,
    /// Number of the shard.
    pub shard: u8,
    /// Generation of the data file.
    pub generation: u64,
    /// Offset after the file's last frame.
    pub data_end: u64,
    /// Header checksum of the file's last frame.
    pub data_checksum: u64,
}

/// Entries by table.
pub type HintTables = Vec<(u32, Vec<HintEntry>)>;

pub(crate) fn seed(ident: &HintIdent) -> Seed {
    Seed::store(ident.store)
        .narrow(HINT_MAGIC, u64::from(ident.shard))
        .narrow(HINT_MAGIC, ident.generation)
}

/// An encoded hint, padded to whole blocks. It borrows long entries, so that writing the hint needs no second copy of
/// them.
#[derive(Debug)]
pub struct HintBytes<'a> {
    /// Header, list of tables, and the entries if they are short.
    front: Vec<u8>,
    tables: &'a [(u32, Vec<HintEntry>)],
    size: usize,
}

impl<'a> HintBytes<'a> {
    /// Encodes the header and the directory for these tables.
    ///
    /// # Panics
    /// Panics if tables or entries are not sorted.
    #[must_use]
    pub fn of(ident: &HintIdent, tables: &'a [(u32, Vec<HintEntry>)]) -> Self {
        assert!(tables.is_sorted_by(|a, b| a.0 < b.0));
        let mut front = vec![0; HintHeader::SIZE];
        for (table, entries) in tables {
            assert!(entries.is_sorted_by_key(HintEntry::rank));
            let head = HintTable {
                table: U32::new(*table),
                reserved: U32::ZERO,
                entries: U64::new(entries.len() as u64),
            };
            front.extend_from_slice(head.as_bytes());
        }
        let count: usize = tables.iter().map(|(_, entries)| entries.len()).sum();
        let (magic, long, len) = match shortened(tables) {
            Some(short) => {
                front.extend_from_slice(short.as_bytes());
                (SHORT_HINT_MAGIC, &[][..], front.len())
            }
            None => (HINT_MAGIC, tables, front.len() + count * HintEntry::SIZE),
        };
        let mut hint = Self { front, tables: long, size: round_up(len) };
        let seed = seed(ident);
        let body = hint.parts().enumerate();
        let body = body.map(|(n, part)| if n == 0 { &part[HintHeader::SIZE..] } else { part });
        let mut header = HintHeader {
            checksum: U64::ZERO,
            magic: U32::new(magic),
            version: U16::new(crate::FORMAT_VERSION),
            shard: U16::new(u16::from(ident.shard)),
            store: ident.store.0,
            generation: U64::new(ident.generation),
            data_end: U64::new(ident.data_end),
            data_checksum: U64::new(ident.data_checksum),
            body_checksum: U64::new(seed.checksum_of_parts(body)),
            entries: U64::new(count as u64),
            tables: U32::new(tables.len() as u32),
            reserved: U32::ZERO,
        };
        header.checksum = U64::new(seed.checksum(&header.as_bytes()[8..]));
        hint.front[..HintHeader::SIZE].copy_from_slice(header.as_bytes());
        hint
    }

    /// Returns the size of the hint in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.size
    }

    /// Returns the bytes of the hint as consecutive slices.
    fn parts(&self) -> impl Iterator<Item = &[u8]> {
        let entries: usize = self.tables.iter().map(|(_, entries)| entries.len()).sum();
        let padding = self.size - self.front.len() - entries * HintEntry::SIZE;
        std::iter::once(self.front.as_slice())
            .chain(self.tables.iter().map(|(_, entries)| entries.as_bytes()))
            .chain(std::iter::once(&[0; BLOCK_SIZE][..padding]))
    }

    /// Passes the hint to `write` in consecutive chunks, each with its offset. `piece` is the
    /// buffer, and its length sets the chunk size.
    ///
    /// # Errors
    /// Returns the first error of `write`.
    ///
    /// # Panics
    /// Panics if `piece` is empty.
    pub fn write_in<E>(
        &self,
        piece: &mut [u8],
        mut write: impl FnMut(u64, &[u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        assert!(!piece.is_empty());
        let (mut offset, mut used) = (0, 0);
        for mut part in self.parts() {
            while !part.is_empty() {
                let (now, later) = part.split_at(part.len().min(piece.len() - used));
                piece[used..used + now.len()].copy_from_slice(now);
                (used, part) = (used + now.len(), later);
                if used == piece.len() {
                    write(offset, piece)?;
                    (offset, used) = (offset + used as u64, 0);
                }
            }
        }
        if used == 0 { Ok(()) } else { write(offset, &piece[..used]) }
    }
}

/// Encodes a hint, padded to whole blocks.
///
/// # Panics
/// Panics if tables or entries are not sorted.
#[must_use]
pub fn encode_hint(ident: &HintIdent, tables: &[(u32, Vec<HintEntry>)]) -> Vec<u8> {
    HintBytes::of(ident, tables).parts().collect::<Vec<_>>().concat()
}

/// Reads the hint of a data file.
///
/// # Errors
/// Fails if `bytes` is not a valid hint of the data file `ident`.
pub fn decode_hint(ident: &HintIdent, bytes: &[u8]) -> Result<HintTables, Reason> {
    let header = HintHeader::decode(ident, bytes)?;
    let body = &bytes[HintHeader::SIZE..];
    let mut checksum = HintChecksum::new(ident, &header);
    checksum.add(body);
    checksum.check(&[])?;
    let directory = header.directory(body, bytes.len())?;
    let mut reader = Reader::new(body);
    reader.raw(header.directory_size())?;
    let mut tables: HintTables = Vec::new();
    for (table, count) in directory {
        let entries = header.entries_in(reader.raw(count * header.entry_size())?);
        check_entries(&entries, ident.data_end)?;
        tables.push((table, entries));
    }
    checksum.check(reader.raw(reader.remaining())?)?;
    Ok(tables)
}

/// Checks consecutive entries of one table, in the hint of a data file that ends at `data_end`.
///
/// # Errors
/// Fails if the entries are not sorted, or if one of them is impossible.
pub fn check_entries(entries: &[HintEntry], data_end: u64) -> Result<(), Reason> {
    let fits = |entry: &HintEntry| {
        let (offset, is_row) =
            (u64::from(entry.offset_8.get()) * 8, entry.size_code >= crate::sorted::ROW_CODE_MIN);
        entry.stripe.get() < HINT_STRIPES
            && matches!(entry.kind, 1..=4)
            && (offset < data_end || is_row && crate::sorted::block_of(offset).0 < data_end)
    };
    if !entries.is_sorted_by_key(HintEntry::rank) || !entries.iter().all(fits) {
        let count = entries.len() as u64;
        return Err(Reason::Range { what: "hint entry", found: count, max: count });
    }
    Ok(())
}

/// Verifies the bytes after the header of a hint, which may arrive in parts.
pub struct HintChecksum {
    hash: Xxh3,
    expected: u64,
}

impl HintChecksum {
    /// Begins the checksum of the hint with this header.
    #[must_use]
    pub fn new(ident: &HintIdent, header: &HintHeader) -> Self {
        Self { hash: seed(ident).hasher(), expected: header.body_checksum.get() }
    }

    /// Adds the next bytes.
    pub fn add(&mut self, bytes: &[u8]) {
        self.hash.update(bytes);
    }

    /// Checks the hint after all its bytes were added. `padding` holds the bytes after the last entry.
    ///
    /// # Errors
    /// Fails if the checksum differs, or if the padding is not zero.
    pub fn check(&self, padding: &[u8]) -> Result<(), Reason> {
        if self.hash.digest() != self.expected && !crate::mutants::active("believe_hint") {
            return Err(Reason::Checksum { what: "hint" });
        }
        check::zero("hint padding", padding)
    }
}

impl HintHeader {
    /// Reads the header at the start of `bytes`.
    ///
    /// # Errors
    /// Fails if it is not a valid header of a hint of the data file `ident`.
    pub fn decode(ident: &HintIdent, bytes: &[u8]) -> Result<Self, Reason> {
        let (header, _) = check::front::<Self>(bytes)?;
        header.check(ident).map(|()| header)
    }

    /// True if the entries are [short](ShortEntry).
    #[must_use]
    pub fn is_short(&self) -> bool {
        self.magic.get() == SHORT_HINT_MAGIC
    }

    /// Size of an entry in bytes.
    #[must_use]
    pub fn entry_size(&self) -> usize {
        if self.is_short() { ShortEntry::SIZE } else { HintEntry::SIZE }
    }

    /// The entries in `bytes`, in their long form.
    #[must_use]
    pub fn entries_in(&self, bytes: &[u8]) -> Vec<HintEntry> {
        if self.is_short() {
            return ShortEntry::widen(bytes).collect();
        }
        bytes.as_chunks().0.iter().map(|it: &[u8; 32]| zerocopy::transmute!(*it)).collect()
    }

    /// Size of the hint in bytes, as the header claims. Further bytes of its file are a key list.
    #[must_use]
    pub fn size(&self) -> u64 {
        let entries = self.entries.get().saturating_mul(self.entry_size() as u64);
        let len = entries.saturating_add((Self::SIZE + self.directory_size()) as u64);
        len.checked_next_multiple_of(BLOCK_SIZE as u64).unwrap_or(u64::MAX)
    }

    /// Size of the directory of tables in bytes, as the header claims.
    #[must_use]
    pub fn directory_size(&self) -> usize {
        self.tables.get() as usize * HintTable::SIZE
    }

    /// Reads the directory at the start of `bytes`: each table with its number of entries. `size` is the size of the
    /// whole hint.
    ///
    /// # Errors
    /// Fails if the directory is invalid, or if its entries and their padding do not fill the hint.
    pub fn directory(&self, bytes: &[u8], size: usize) -> Result<Vec<(u32, usize)>, Reason> {
        let (mut reader, mut counts, mut sum) = (Reader::new(bytes), Vec::new(), 0_u64);
        for _ in 0..self.tables.get() {
            let (head, _) = check::front::<HintTable>(reader.raw(HintTable::SIZE)?)?;
            let before = counts.last().map_or(0, |(table, _)| *table);
            if head.table.get() <= before || head.reserved.get() != 0 {
                return Err(Reason::range("hint table", head.table.get(), u32::MAX));
            }
            sum = sum.saturating_add(head.entries.get());
            counts.push((head.table.get(), head.entries.get() as usize));
        }
        let room = size.saturating_sub(Self::SIZE + self.directory_size());
        let expected = self.entries.get();
        if sum != expected || sum > (room / self.entry_size()) as u64 {
            return Err(Reason::Mismatch { what: "hint entries", expected, found: sum });
        }
        if !size.is_multiple_of(BLOCK_SIZE) || room - sum as usize * self.entry_size() >= BLOCK_SIZE
        {
            return Err(Reason::Reserved { what: "hint padding" });
        }
        Ok(counts)
    }

    fn check(&self, ident: &HintIdent) -> Result<(), Reason> {
        if self.magic.get() != HINT_MAGIC && !self.is_short() {
            return Err(Reason::Magic { expected: HINT_MAGIC, found: self.magic.get() });
        }
        check::checksum("hint header", seed(ident), self.as_bytes())?;
        check::version(self.version.get())?;
        check::zero("hint header", self.reserved.as_bytes())?;
        check::store(ident.store, self.store)?;
        check::equal("shard", ident.shard.into(), self.shard.get())?;
        check::equal("hint generation", ident.generation, self.generation.get())?;
        if crate::mutants::active("hint_of_another_file") {
            return Ok(());
        }
        check::equal("data file end", ident.data_end, self.data_end.get())?;
        check::equal("data file checksum", ident.data_checksum, self.data_checksum.get())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entries(count: u64) -> Vec<HintEntry> {
        let entry = |number: u64| HintEntry {
            stored: U64::new(number << 20),
            sequence: U64::new(number),
            deadline_ms: U64::new(HintEntry::NO_DEADLINE),
            offset_8: U32::new(number as u32),
            stripe: U16::ZERO,
            kind: 1,
            size_code: 4,
        };
        (1..=count).map(entry).collect()
    }

    #[test]
    fn pieces_of_any_size_make_the_same_hint() {
        let ident = HintIdent {
            store: StoreId([7; 16]),
            shard: 1,
            generation: 9,
            data_end: 1 << 20,
            data_checksum: 5,
        };
        for counts in [&[][..], &[1], &[300, 0, 41], &[126, 1000]] {
            let tables: HintTables =
                (1..).zip(counts).map(|(table, count)| (table, entries(*count))).collect();
            let whole = encode_hint(&ident, &tables);
            assert!(whole.len().is_multiple_of(BLOCK_SIZE));
            assert_eq!(decode_hint(&ident, &whole), Ok(tables.clone()));
            let hint = HintBytes::of(&ident, &tables);
            assert_eq!(hint.size(), whole.len());
            for piece in [1, 100, BLOCK_SIZE, 3 * BLOCK_SIZE, whole.len(), 1 << 20] {
                let mut written = Vec::new();
                let write = |offset: u64, bytes: &[u8]| {
                    assert_eq!(offset, written.len() as u64);
                    written.extend_from_slice(bytes);
                    Ok::<(), ()>(())
                };
                hint.write_in(&mut vec![0xee; piece], write).unwrap();
                assert!(written == whole, "{counts:?} in pieces of {piece}");
            }
            let failed =
                hint.write_in(&mut [0; 64], |at, _| if at == 64 { Err(at) } else { Ok(()) });
            assert_eq!(failed, Err(64));
        }
    }
}
