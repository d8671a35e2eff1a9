//! Reads the keys of large records without their values, for an opening.
//!
//! The hint of a file tells where its records begin, so one small read finds each key. No checksum covers a key alone.
//! The key is therefore compared with its hash in the hint, and the expiry time is taken from the hint.

use crate::CaskIdent;
use crate::data::read_blocks;
use crate::error::Result;
use crate::hash::KeyHash;
use crate::hints::read_hint;
use crate::keydir::Keydir;
use crate::location::Location;
use slotcask_format::checksum::Seed;
use slotcask_format::hint::HintEntry;
use slotcask_format::manifest::DataFileState;
use slotcask_format::record::{RecordHeader, RecordKind, record_seed};
use slotcask_format::{BLOCK_SIZE, mutants, round_up};
use slotcask_io::{AlignedBuf, Env, File, FreeMemory, side_by_side};
use slotcask_ordered::Row;
use std::collections::BTreeMap;
use std::sync::Arc;
use zerocopy::FromBytes;

/// From this many bytes of file for each live record on, small reads take less time than reading the whole file.
const SPARSE_FROM: u64 = 24 << 10;
/// Maximum number of reads in flight, and minimum number of reads for each.
const THREADS_MAX: usize = 8;
const READS_MIN: usize = 16;
/// Free memory for each thread. The allocator reserves 64 MiB of addresses for its heap, and keeps them.
const FREE_PER_THREAD: u64 = 256 << 20;

/// A live row of an ordered table, without its value.
pub(crate) struct Head {
    pub table: u32,
    key: Box<[u8]>,
    expires_ms: Option<u64>,
}

impl Head {
    pub(crate) fn row(&self) -> Row<'_> {
        Row { key: &self.key, expires_ms: self.expires_ms, value: None }
    }
}

/// True if a file with this many live records should be read by [`read_heads`].
pub(crate) const fn is_sparse(state: &DataFileState, live_records: u64) -> bool {
    state.end / SPARSE_FROM >= live_records
}

/// Returns the live rows of the ordered tables in a file. Returns `None` if the hint is missing, or if a record cannot
/// be read or does not match it. The caller then reads the whole file, which names the damage.
///
/// # Errors
/// Same as [`read_hint`].
pub(crate) fn read_heads(
    (env, ident): (&Env, &CaskIdent),
    (state, file): (&DataFileState, &dyn File),
    hash_seed: u64,
    keydirs: &BTreeMap<u32, Arc<Keydir>>,
) -> Result<Option<Vec<Head>>> {
    let Some(hint) = read_hint(env, ident, state)? else { return Ok(None) };
    let mut live: Vec<(u32, &HintEntry)> = Vec::new();
    for (table, entries) in &hint {
        let Some(keydir) = keydirs.get(table).filter(|it| it.ordered().is_some()) else { continue };
        let is_live = |entry: &&HintEntry| {
            let at = Location::with_code(state.generation, offset_of(entry), entry.size_code);
            entry.kind == RecordKind::Put as u8 && at.is_some() && keydir.get(hash_of(entry)) == at
        };
        live.extend(entries.iter().filter(is_live).map(|entry| (*table, entry)));
    }
    live.sort_unstable_by_key(|(_, entry)| offset_of(entry));
    let seeds = (record_seed(ident.store, ident.shard), hash_seed);
    let allowed =
        FreeMemory::now().map_or(THREADS_MAX, |free| (free.bytes / FREE_PER_THREAD) as usize);
    let threads = allowed.clamp(1, THREADS_MAX);
    let parts = live.chunks(live.len().div_ceil(threads).max(READS_MIN)).collect();
    let heads = side_by_side(parts, |part: &[(u32, &HintEntry)]| {
        let mut buf = AlignedBuf::with_capacity(2 * BLOCK_SIZE);
        let heads =
            part.iter().map(|(table, entry)| read_head(file, &mut buf, seeds, *table, entry));
        heads.collect::<Option<Vec<Head>>>()
    });
    let parts: Option<Vec<Vec<Head>>> = heads.into_iter().collect();
    Ok(parts.map(|parts| parts.into_iter().flatten().collect()))
}

fn offset_of(entry: &HintEntry) -> u64 {
    u64::from(entry.offset_8.get()) * 8
}

fn hash_of(entry: &HintEntry) -> KeyHash {
    KeyHash { stripe: entry.stripe.get(), stored: entry.stored.get() }
}

fn read_head(
    file: &dyn File,
    buf: &mut AlignedBuf,
    (seed, hash_seed): (Seed, u64),
    table: u32,
    entry: &HintEntry,
) -> Option<Head> {
    let skip = offset_of(entry) as usize % BLOCK_SIZE;
    let read = |buf: &mut AlignedBuf, len: usize| {
        if buf.capacity() < skip + len {
            *buf = AlignedBuf::with_capacity(skip + len);
        }
        buf.set_len(round_up(skip + len));
        read_blocks(file, offset_of(entry) - skip as u64, buf).ok()
    };
    read(buf, RecordHeader::SIZE)?;
    let (header, _) = RecordHeader::read_from_prefix(buf.get(skip..)?).ok()?;
    let is_it = header.invalid(seed).is_none()
        && (header.table.get(), header.sequence.get()) == (table, entry.sequence.get());
    let start = RecordHeader::SIZE + usize::from(header.extension_len.get());
    let end = is_it.then_some(start + usize::from(header.key_len.get()))?;
    if skip + end > buf.len() {
        read(buf, end)?;
    }
    let key = buf.get(skip + start..skip + end)?;
    let is_intact =
        KeyHash::of(hash_seed, key) == hash_of(entry) || mutants::active("head_trusts_key");
    let expires_ms = Some(entry.deadline_ms.get()).filter(|at| *at != HintEntry::NO_DEADLINE);
    is_intact.then(|| Head { table, key: key.into(), expires_ms })
}
