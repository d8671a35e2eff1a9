//! Reads the entries of a few tables from a hint, for an opening that omits the others.
//!
//! One checksum covers the directory and all entries, so it cannot vouch for a part. The records do instead. Each wanted
//! entry must equal its record. One entry of each other table must too, which proves that the directory names the right
//! tables. The header has a checksum of its own, and gives the numbers of tables and entries.

use crate::CaskIdent;
use crate::data::read_record;
use crate::hash::KeyHash;
use crate::hints::OpenHint;
use crate::load::place;
use slotcask_format::BLOCK_SIZE;
use slotcask_format::hint::{HintEntry, HintHeader, HintTables};
use slotcask_format::record::{RecordKind, record_seed};
use slotcask_io::File;

/// Bytes that the check of an entry reads beside its record.
const CHECK_SIZE: usize = 3 * BLOCK_SIZE;
/// Of an omitted table, the shortest put among this many entries is checked.
const SAMPLE: usize = 64;

/// Returns the entries of the wanted tables. Returns `None` if the caller must read the whole hint: that is cheaper, a
/// wanted entry is no put, or something is damaged.
pub(crate) fn read_excerpt(
    ident: &CaskIdent,
    (hint, data): (&OpenHint, &dyn File),
    hash_seed: u64,
    is_wanted: impl Fn(u32) -> bool,
) -> Option<HintTables> {
    let (header, seed) = (&hint.header, record_seed(ident.store, ident.shard));
    let read = |at: usize, len: usize| {
        let (skip, bytes) = (at % BLOCK_SIZE, hint.read(at..at + len).ok()??);
        Some(bytes[skip..skip + len].to_vec())
    };
    let mut at = HintHeader::SIZE + header.directory_size();
    let mut budget = hint.size.checked_sub(header.tables.get() as usize * CHECK_SIZE)?;
    let directory = read(HintHeader::SIZE, header.directory_size())?;
    let directory = header.directory(&directory, hint.size).ok()?;
    let wanted: usize = directory.iter().filter(|it| is_wanted(it.0)).map(|it| it.1).sum();
    budget = budget.checked_sub(wanted * CHECK_SIZE)?;
    let is_put = |entry: &&HintEntry| entry.kind == RecordKind::Put as u8;
    let mut check = |table: u32, entry: &HintEntry| {
        let at = place(header.generation.get(), Some(entry).filter(is_put)?)?;
        budget = budget.checked_sub(at.size_max())?;
        let record = read_record(data, at, seed).ok()?;
        let KeyHash { stripe, stored } = KeyHash::of(hash_seed, record.key());
        let deadline_ms = record.deadline_ms().unwrap_or(HintEntry::NO_DEADLINE);
        let found = (record.table(), (stripe, stored, record.sequence()), deadline_ms);
        (found == (table, entry.rank(), entry.deadline_ms.get())).then_some(())
    };
    let mut tables = HintTables::new();
    for (table, count) in directory {
        let needed = if is_wanted(table) { count } else { count.min(SAMPLE) };
        let entries = header.entries_in(&read(at, needed * header.entry_size())?);
        at += count * header.entry_size();
        if is_wanted(table) {
            // An entry that occurs twice has replaced another.
            (count > 0 && entries.is_sorted_by(|a, b| a.rank() < b.rank())).then_some(())?;
            entries.iter().try_for_each(|entry| check(table, entry))?;
            tables.push((table, entries));
        } else {
            check(table, entries.iter().filter(is_put).min_by_key(|entry| entry.size_code)?)?;
        }
    }
    Some(tables)
}
