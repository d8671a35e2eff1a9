//! The bytes of a memtable's rows, in chunks that only grow at their end.

use slotcask_format::layer::rows::Row;
use slotcask_io::AlignedBuf;

/// A row's address has the number of its chunk above these bits, and its offset in units below.
const OFFSET_BITS: u32 = 18;
const UNIT: usize = 8;
const CHUNK_MAX: usize = UNIT << OFFSET_BITS;
/// Sequence (8 bytes), expiry time (8), previous version (4), length of the value (4) and of the
/// key (2).
const HEAD: usize = 26;
/// No previous version, or no value.
const NONE: u32 = u32::MAX;

/// A version of a row.
#[derive(Debug, Clone, Copy)]
pub(super) struct Stored<'a> {
    pub row: Row<'a>,
    pub sequence: u64,
    pub at: u32,
    /// Address of the version that this one has replaced.
    pub previous: Option<u32>,
}

#[derive(Debug, Default)]
pub(super) struct Arena {
    /// Full chunks are huge pages, because spills and gets read rows in no order.
    chunks: Vec<AlignedBuf>,
    /// Addresses ascend. All rows lie below this one, and no later row will.
    pub end: u32,
}

#[inline(always)]
fn field<const N: usize>(head: &[u8], at: usize) -> [u8; N] {
    head[at..at + N].try_into().expect("the slice has N bytes")
}

#[inline(always)]
const fn split(at: u32) -> (usize, usize) {
    ((at >> OFFSET_BITS) as usize, (at & ((1 << OFFSET_BITS) - 1)) as usize * UNIT)
}

impl Arena {
    /// Returns the address of the row, and the bytes that it has used up.
    #[inline]
    pub(super) fn push(&mut self, row: &Row<'_>, sequence: u64) -> (u32, u64) {
        let value = row.value.unwrap_or_default();
        let size = (HEAD + row.key.len() + value.len()).next_multiple_of(UNIT);
        let last =
            self.chunks.last().map_or((0, 0), |last| (last.len(), last.capacity().min(CHUNK_MAX)));
        let mut wasted = 0;
        if last.0 + size > last.1 {
            wasted = last.1.saturating_sub(last.0);
            self.chunks.push(AlignedBuf::on_huge_pages((2 * last.1).min(CHUNK_MAX).max(size)));
        }
        let number = self.chunks.len() - 1;
        let chunk = &mut self.chunks[number];
        let offset = chunk.len();
        chunk.set_len(offset + size);
        let (head, rest) = chunk[offset..].split_at_mut(HEAD);
        head[..8].copy_from_slice(&sequence.to_le_bytes());
        head[8..16].copy_from_slice(&row.expires_ms.to_le_bytes());
        head[16..20].copy_from_slice(&NONE.to_le_bytes());
        head[20..24].copy_from_slice(&row.value.map_or(NONE, |it| it.len() as u32).to_le_bytes());
        head[24..].copy_from_slice(&(row.key.len() as u16).to_le_bytes());
        let (key, rest) = rest.split_at_mut(row.key.len());
        key.copy_from_slice(row.key);
        rest[..value.len()].copy_from_slice(value);
        let at = (number << OFFSET_BITS) | (offset / UNIT);
        self.end = u32::try_from(at + 1).expect("a memtable is spilled long before it has 32 GiB");
        (self.end - 1, (size + wasted) as u64)
    }

    /// Notes that the row at `at` replaces the one at `previous`.
    pub(super) fn link(&mut self, at: u32, previous: u32) {
        let (chunk, offset) = split(at);
        self.chunks[chunk][offset + 16..offset + 20].copy_from_slice(&previous.to_le_bytes());
    }

    #[inline(always)]
    fn bytes(&self, at: u32) -> &[u8] {
        let (chunk, offset) = split(at);
        &self.chunks[chunk][offset..]
    }

    #[inline(always)]
    pub(super) fn prefetch(&self, at: u32) {
        self.bytes(at).iter().step_by(64).take(3).for_each(slotcask_io::prefetch);
    }

    #[inline(always)]
    pub(super) fn key(&self, at: u32) -> &[u8] {
        let (head, rest) = self.bytes(at).split_at(HEAD);
        &rest[..u16::from_le_bytes(field(head, 24)).into()]
    }

    #[inline(always)]
    pub(super) fn get(&self, at: u32) -> Stored<'_> {
        let (head, rest) = self.bytes(at).split_at(HEAD);
        let (key, rest) = rest.split_at(u16::from_le_bytes(field(head, 24)).into());
        let optional = |at| Some(u32::from_le_bytes(field(head, at))).filter(|it| *it != NONE);
        let value = optional(20).map(|len| &rest[..len as usize]);
        let row = Row { key, value, expires_ms: u64::from_le_bytes(field(head, 8)) };
        Stored { row, sequence: u64::from_le_bytes(field(head, 0)), at, previous: optional(16) }
    }
}
