//! Updates keydirs from log records, for writes and for recovery.

use crate::file_usage::FileUsage;
use slotcask_cask::{Cache, KeyHash, Keydir, Location, Removal};
use slotcask_format::range_delete::RangeDelete;
use slotcask_format::record::{RecordKind, is_evicted};
use slotcask_ordered::Row;

/// Applies the put, delete or expiry record at `at` to a keydir, and updates the file statistics.
/// `row` is called only for ordered tables.
#[inline(always)]
pub(crate) fn follow_record<'a>(
    (keydir, cache): (&Keydir, &Cache),
    usage: &mut FileUsage,
    (kind, hash, at): (RecordKind, KeyHash, Location),
    row: impl FnOnce() -> Row<'a>,
) {
    usage.count(kind, at);
    follow_key((keydir, cache), usage, (kind, hash, at), row);
}

/// Like [`follow_record`], for a record that the statistics have counted.
#[inline(always)]
pub(crate) fn follow_key<'a>(
    (keydir, cache): (&Keydir, &Cache),
    usage: &mut FileUsage,
    (kind, hash, at): (RecordKind, KeyHash, Location),
    row: impl FnOnce() -> Row<'a>,
) {
    let old = match (keydir.ordered(), kind == RecordKind::Put) {
        (None, true) => keydir.put(hash, at),
        (None, false) => keydir.remove(hash),
        (Some(rows), true) => rows.put(cache, hash, at, row()),
        (Some(rows), false) => rows.remove(hash, row().key),
    };
    match old {
        Some(old) if kind == RecordKind::Put => usage.dead(old),
        Some(old) => usage.removed(old),
        None => {}
    }
}

/// Applies the range delete or expiry record at `at` to a keydir. Only the keys that the record
/// lists by hash are removed: other keys in the range were written later. `from` and `extension`
/// are the record's key and extension.
pub(crate) fn follow_range_delete(
    keydir: &Keydir,
    usage: &mut FileUsage,
    (from, extension, range): (&[u8], &[u8], &RangeDelete<'_>),
    hashes: impl Iterator<Item = KeyHash>,
    at: Location,
) {
    usage.count(RecordKind::RangeDelete, at);
    let Some(rows) = keydir.ordered() else {
        return hashes.filter_map(|hash| keydir.remove(hash)).for_each(|old| usage.removed(old));
    };
    let removal = match range.is_expiry(from) {
        true if is_evicted(extension) => Removal::Evicted,
        true => Removal::Expired,
        false => Removal::Range(from, range.end),
    };
    rows.remove_hashes(hashes, removal, |old| usage.removed(old));
}
