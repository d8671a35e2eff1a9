//! Carries the watch for another writer across restarts. A program whose runs are all shorter than a watch would otherwise
//! never archive again after a crash and a reboot.
//!
//! The name of an empty file has the end of the watched line, and the time at which the store first saw that end.

use crate::store::StoreInner;
use slotcask_format::file_name::ARCHIVE_WATCH;
use slotcask_io::OpenMode;

/// Returns the `now_ms` of the first call with this `end`, and forgets other ends.
pub(super) fn first_seen_ms(
    store: &StoreInner,
    end: &str,
    now_ms: u64,
) -> slotcask_io::Result<u64> {
    let (disk, prefix) = (&store.env.disk, format!("{ARCHIVE_WATCH}{end}-"));
    for entry in disk.list(&store.root)?.iter().filter(|it| it.name.starts_with(ARCHIVE_WATCH)) {
        match entry.name.strip_prefix(&prefix).and_then(|time| time.parse().ok()) {
            Some(time_ms) => return Ok(time_ms),
            None => disk.remove(&store.root.join(&entry.name))?,
        }
    }
    disk.open(&store.root.join(format!("{prefix}{now_ms}")), OpenMode::Create)?;
    Ok(now_ms)
}
