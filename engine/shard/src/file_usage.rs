//! Counts the live and dead records of each file, under the shard lock.

use slotcask_cask::{Contents, FileFigures, HintBuilder, Keydir, Listed, Location, Other, Output};
use slotcask_format::manifest::{DataFileState, DataOrigin};
use slotcask_format::mutants;
use slotcask_format::record::RecordKind;
use std::collections::{BTreeMap, BTreeSet};

/// The in-memory hint of a segment may take at most 1/`LISTING_PART` of the size of the segment's
/// records. Beyond that, the hint is discarded and later built by reading the segment.
const LISTING_PART: u64 = 16;
/// The same while merges need the device. It covers records from 128 bytes on.
const LISTING_PART_SMALL: u64 = 4;
/// Bytes that an in-memory hint may take in addition to that share.
const LISTING_MIN: u64 = 1 << 10;

/// Statistics of the cask records in one file. All sizes are rounded up as in
/// [`Location::size_max`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FileUse {
    /// Total size of all records.
    pub bytes: u64,
    /// Total size of the live records.
    pub live_bytes: u64,
    /// Number of records.
    pub records: u64,
    /// Number of live records, to which a keydir points.
    pub live_records: u64,
    /// Number of deletes and expiries.
    pub tombstones: u64,
    /// Total size of the deletes and expiries.
    pub tombstone_bytes: u64,
}

/// Totals of the cask records in all files of a shard.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CaskBytes {
    pub files: u64,
    pub live: u64,
    /// Bytes that merges can free.
    pub dead: u64,
    /// Bytes that merges cannot free: tombstones that are still needed, and dead bytes in
    /// unreadable files.
    pub pinned: u64,
}

/// The statistics and merge state of one file.
#[derive(Debug, Default)]
struct Counted {
    used: FileUse,
    /// Value of [`FileUsage::gone_bytes`] when the file's tombstones were last found to be needed.
    judged: u64,
    /// Number of dead puts in all data files at that time. `None` if no merge has checked the tombstones since the
    /// opening.
    judged_beside: Option<u64>,
    /// Summary of the hint of a data file.
    contents: Option<Contents>,
    /// Total size of the puts of ordered tables that a sorted file could hold. Known once a segment has left the log.
    sortable: u64,
    /// Bit `id % 64` is set for each table with a tombstone that [`FileUsage::add`] has counted, and all bits after any other.
    removed_from: u64,
    /// A merge could not read the file.
    unreadable: bool,
    /// The in-memory hint of a segment, built from the records appended since the store was opened.
    listing: Option<Box<HintBuilder>>,
    /// The in-memory hint was discarded because it was too large relative to the records.
    unlisted: bool,
}

/// Statistics of all files of a shard, by generation.
#[derive(Debug, Default)]
pub struct FileUsage {
    files: BTreeMap<u64, Counted>,
    /// Total size of the records in all deleted files.
    gone_bytes: u64,
    /// Total size of the records that have died since the opening, with those that it has replayed.
    pub(crate) died_bytes: u64,
    /// The part of them whose rows were removed, plus the removed rows of fixed tables.
    pub(crate) removed_bytes: u64,
    /// [`LISTING_PART_SMALL`] applies.
    lists_small: bool,
}

/// Estimates which tombstones of the data files are still needed.
pub(crate) struct Needs<'a> {
    usage: &'a FileUsage,
    without_need: BTreeSet<u64>,
    /// Size of all files.
    size: u64,
    dead_puts: u64,
    removed_keys: u64,
}

impl Needs<'_> {
    /// Returns how many of `bytes`, which a file spends on tombstones, count as needed.
    pub(crate) fn part(&self, generation: u64, bytes: u64) -> u64 {
        let Some(file) = self.usage.files.get(&generation) else { return 0 };
        if self.usage.gone_bytes - file.judged >= self.size / 2
            || self.without_need.contains(&generation)
        {
            return 0;
        }
        // Each needed tombstone has a dead put of its own. This bound needs no state from before the opening, so
        // tombstones that were carried forward cannot pile up.
        let is_checked = file.judged_beside.is_some_and(|before| before <= 2 * self.dead_puts);
        if is_checked || file.contents.is_none() || self.removed_keys <= self.dead_puts {
            return bytes;
        }
        (u128::from(bytes) * u128::from(self.dead_puts) / u128::from(self.removed_keys)) as u64
    }
}

const fn table_bit(table: u32) -> u64 {
    1 << (table % u64::BITS)
}

impl Counted {
    fn puts(&self) -> u64 {
        self.used.records - self.used.tombstones
    }

    /// Number of keys that the tombstones name.
    fn removed_keys(&self) -> u64 {
        let listed = self.contents.as_ref().map_or(0, |it| it.entries.saturating_sub(self.puts()));
        listed.max(self.used.tombstones)
    }

    #[inline]
    fn count(&mut self, kind: RecordKind, at: Location, table: Option<u32>) {
        let (file, size) = (&mut self.used, at.size_max() as u64);
        file.bytes += size;
        file.records += 1;
        if kind == RecordKind::Put {
            file.live_bytes += size;
            file.live_records += 1;
        } else {
            file.tombstones += 1;
            file.tombstone_bytes += size;
            self.removed_from |= table.map_or(u64::MAX, table_bit);
        }
    }

    #[inline]
    fn list(&mut self, listed: &Listed<'_>, lists_small: bool) {
        match listed.kind != RecordKind::Put && mutants::active("listing_omits_deletes") {
            _ if self.unlisted => {}
            true => self.list_within_limit(&Listed { hashes: &[], ..*listed }, lists_small),
            false => self.list_within_limit(listed, lists_small),
        }
    }

    fn list_within_limit(&mut self, listed: &Listed<'_>, lists_small: bool) {
        let new = || Box::new(HintBuilder::new(listed.at.generation(), DataOrigin::Sealed));
        let listing = self.listing.get_or_insert_with(new);
        // A range delete can name millions of keys.
        let bytes = listing.bytes_with(listed) as u64;
        let exceeds = |part| bytes > self.used.bytes / part + LISTING_MIN;
        if exceeds(LISTING_PART) && (!lists_small || exceeds(LISTING_PART_SMALL)) {
            (self.listing, self.unlisted) = (None, true);
        } else {
            listing.list(listed);
        }
    }
}

impl FileUsage {
    /// Adds a log record to its segment's in-memory hint. The record must have been counted
    /// already.
    pub(crate) fn list(&mut self, listed: &Listed<'_>) {
        let Some(file) = self.files.get_mut(&listed.at.generation()) else { return };
        file.list(listed, self.lists_small);
    }

    /// Sets whether segments of small records get an in-memory hint. If not, discards the hints that they have.
    pub(crate) fn list_small_records(&mut self, yes: bool) {
        if !std::mem::replace(&mut self.lists_small, yes) || yes {
            return;
        }
        for file in self.files.values_mut() {
            let size_max = file.used.bytes / LISTING_PART + LISTING_MIN;
            file.unlisted |= file.listing.take_if(|it| it.size() as u64 > size_max).is_some();
        }
    }

    /// Takes the in-memory hint of a segment. Returns `None` unless the hint covers all of the
    /// segment's records.
    pub(crate) fn take_listing(&mut self, generation: u64) -> Option<HintBuilder> {
        let file = self.files.get_mut(&generation)?;
        let listing = file.listing.take()?;
        let is_whole = listing.state().records == file.used.records;
        (is_whole || mutants::active("believe_part_of_listing")).then_some(*listing)
    }

    /// Counts a new record: a live put, or a record that removes keys.
    pub(crate) fn count(&mut self, kind: RecordKind, at: Location) {
        self.files.entry(at.generation()).or_default().count(kind, at, None);
    }

    /// Counts a new log record, and adds it to its segment's in-memory hint.
    #[inline]
    pub(crate) fn add(&mut self, listed: &Listed<'_>) {
        let file = self.files.entry(listed.at.generation()).or_default();
        file.count(listed.kind, listed.at, Some(listed.table));
        file.list(listed, self.lists_small);
    }

    /// Counts a record as dead.
    pub(crate) fn dead(&mut self, at: Location) {
        self.died_bytes += at.size_max() as u64;
        let file = &mut self.files.entry(at.generation()).or_default().used;
        file.live_bytes = file.live_bytes.saturating_sub(at.size_max() as u64);
        file.live_records = file.live_records.saturating_sub(1);
    }

    /// Counts a record as dead, because its row was removed.
    pub(crate) fn removed(&mut self, at: Location) {
        self.removed_bytes += at.size_max() as u64;
        self.dead(at);
    }

    /// Counts a live record as moved to another file. The totals of the new file already include
    /// the record.
    pub(crate) fn moved(&mut self, from: Location, to: Location) {
        self.dead(from);
        let file = &mut self.files.entry(to.generation()).or_default().used;
        file.live_bytes += to.size_max() as u64;
        file.live_records += 1;
    }

    /// Removes all keys of a keydir, and counts their records as dead.
    pub(crate) fn forget_keys(&mut self, keydir: &Keydir) {
        let mut places = Vec::new();
        for stripe in keydir.stripes() {
            keydir.places_of(stripe, &mut places);
            places.drain(..).for_each(|(at, _)| self.removed(at));
        }
        keydir.clear();
    }

    /// Statistics of a file.
    pub(crate) fn of(&self, generation: u64) -> FileUse {
        self.files.get(&generation).map(|file| file.used).unwrap_or_default()
    }

    /// Adds a file. Its tombstones initially count as needed.
    pub(crate) fn set(&mut self, generation: u64, used: FileUse) {
        let judged = self.gone_bytes;
        self.files.insert(generation, Counted { used, judged, ..Counted::default() });
    }

    /// Adds a file of a bulk load, all of whose rows are live.
    pub(crate) fn add_loaded(&mut self, output: &Output) {
        let FileFigures { bytes, records, .. } = output.figures;
        let live = FileUse { live_bytes: bytes, live_records: records, ..FileUse::default() };
        self.set(output.state.generation, FileUse { bytes, records, ..live });
        self.set_contents(output.state.generation, output.contents.clone());
    }

    /// Records the summary of a file's hint.
    pub(crate) fn set_contents(&mut self, generation: u64, contents: Contents) {
        self.files.entry(generation).or_default().contents = Some(contents);
    }

    /// A data file, as a merge of other files must know it.
    pub(crate) fn other(&self, state: &DataFileState) -> Other {
        let contents = self.files.get(&state.generation).and_then(|file| file.contents.clone());
        Other { state: *state, contents }
    }

    /// True unless the tombstones of a file surely name no key of `other`.
    pub(crate) fn may_hide(&self, generation: u64, other: &Other) -> bool {
        let Some(file) = self.files.get(&generation) else { return true };
        let tables = |it: &Contents| it.tables.iter().fold(0, |all, table| all | table_bit(*table));
        let named = file.contents.as_ref().map_or(file.removed_from, tables);
        file.used.tombstones > 0 && named & other.contents.as_ref().map_or(u64::MAX, tables) != 0
    }

    /// Number of keys that the tombstones of a file name.
    pub(crate) fn removed_keys(&self, generation: u64) -> u64 {
        self.files.get(&generation).map_or(0, Counted::removed_keys)
    }

    /// Number of files, with the segments of the log.
    pub(crate) fn len(&self) -> usize {
        self.files.len()
    }

    /// Records the total size of a file's puts that a sorted file could hold.
    pub(crate) fn set_sortable(&mut self, generation: u64, bytes: u64) {
        self.files.entry(generation).or_default().sortable = bytes;
    }

    /// True for a former segment that is mostly rows of ordered tables, at least `size_min` bytes of them.
    pub(crate) fn is_unsorted(&self, file: &DataFileState, size_min: u64) -> bool {
        let is_due =
            |it: &Counted| !it.unreadable && it.sortable >= size_min.max(it.used.bytes / 2);
        file.origin == DataOrigin::Sealed && self.files.get(&file.generation).is_some_and(is_due)
    }

    /// Removes a deleted file.
    pub(crate) fn forget(&mut self, generation: u64) {
        let gone = self.files.remove(&generation);
        self.gone_bytes += gone.map_or(0, |file| file.used.bytes);
    }

    /// Records that a merge has written these files. Unless it has carried their tombstones, it found them to be needed.
    pub(crate) fn judge(&mut self, outputs: &[Output], is_carried: bool) {
        if outputs.iter().all(|output| output.figures.tombstones == 0) {
            return;
        }
        let beside = (!is_carried).then(|| self.dead_puts());
        for output in outputs {
            if let Some(file) = self.files.get_mut(&output.state.generation) {
                (file.judged, file.judged_beside) = (self.gone_bytes, beside);
            }
        }
    }

    fn data(&self) -> impl Iterator<Item = &Counted> {
        self.files.values().filter(|file| file.contents.is_some())
    }

    fn dead_puts(&self) -> u64 {
        self.data().map(|file| file.puts().saturating_sub(file.used.live_records)).sum()
    }

    /// Prepares the estimates for the data files `data`. `size` is the amount of data that tombstones may refer to.
    pub(crate) fn needs(&self, data: &[DataFileState], size: u64) -> Needs<'_> {
        Needs {
            usage: self,
            without_need: self.without_need(data),
            size,
            dead_puts: self.dead_puts(),
            removed_keys: self.data().map(Counted::removed_keys).sum(),
        }
    }

    /// Marks a file as unreadable, which excludes it from merges until the next opening.
    pub(crate) fn set_unreadable(&mut self, generation: u64) {
        self.files.entry(generation).or_default().unreadable = true;
    }

    /// True if a merge could not read the file.
    pub(crate) fn is_unreadable(&self, generation: u64) -> bool {
        self.files.get(&generation).is_some_and(|file| file.unreadable)
    }

    /// Returns the data files whose tombstones are not needed, because no older file contains a
    /// put. This check works without any state from before the store was opened.
    fn without_need(&self, data: &[DataFileState]) -> BTreeSet<u64> {
        let mut oldest_first: Vec<&DataFileState> = data.iter().collect();
        oldest_first.sort_unstable_by_key(|file| file.sequence_min);
        let has_deletes_only = |file: &&DataFileState| {
            self.of(file.generation).tombstones >= file.records
                && !self.is_unreadable(file.generation)
        };
        let mut found = BTreeSet::new();
        let mut rest = oldest_first.as_slice();
        while let Some(first) = rest.first() {
            // Group the files whose sequence ranges overlap, such as the outputs of one merge.
            let mut newest = first.sequence_max;
            let within = |file: &&&DataFileState| {
                let is_within = file.sequence_min <= newest;
                newest = newest.max(file.sequence_max);
                is_within
            };
            let count = rest.iter().take_while(within).count();
            let (group, behind) = rest.split_at(count);
            let deletes_only = group.iter().all(has_deletes_only);
            // A tombstone is not needed for puts in its own file, because a merge drops them
            // together.
            if deletes_only || (count == 1 && !self.is_unreadable(first.generation)) {
                found.extend(group.iter().map(|file| file.generation));
            }
            if !deletes_only {
                break;
            }
            rest = behind;
        }
        found
    }

    /// Returns the totals of all files. `data` lists the data files among them.
    pub(crate) fn bytes(&self, data: &[DataFileState]) -> CaskBytes {
        let needs = self.needs(data, self.files.values().map(|file| file.used.bytes).sum());
        self.files.iter().fold(CaskBytes::default(), |sum, (generation, file)| {
            let left = file.used.bytes.saturating_sub(file.used.live_bytes);
            let pinned = match file.unreadable {
                true => left,
                false => needs.part(*generation, file.used.tombstone_bytes.min(left)),
            };
            CaskBytes {
                files: sum.files + 1,
                live: sum.live + file.used.live_bytes,
                dead: sum.dead + left - pinned,
                pinned: sum.pinned + pinned,
            }
        })
    }

    /// All files with their statistics.
    pub(crate) fn all(&self) -> impl Iterator<Item = (u64, FileUse)> + '_ {
        self.files.iter().map(|(generation, file)| (*generation, file.used))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_not_live_is_dead_or_pinned() {
        let at = |generation, offset, size| Location::new(generation, offset, size).unwrap();
        let mut usage = FileUsage::default();
        for offset in [0, 64, 128, 192] {
            usage.count(RecordKind::Put, at(1, offset, 64));
        }
        usage.dead(at(1, 0, 64));
        usage.count(RecordKind::Delete, at(2, 0, 40));
        usage.count(RecordKind::Put, at(2, 40, 64));
        assert_eq!(usage.bytes(&[]), CaskBytes { files: 2, live: 256, dead: 64, pinned: 40 });
        // The space of an unreadable file cannot be freed.
        usage.set_unreadable(1);
        assert_eq!(usage.bytes(&[]), CaskBytes { files: 2, live: 256, dead: 0, pinned: 104 });
        // The removed file may have held the put that the delete refers to.
        usage.forget(1);
        assert_eq!(usage.bytes(&[]), CaskBytes { files: 1, live: 64, dead: 40, pinned: 0 });
    }

    #[test]
    fn deletes_are_for_puts_of_older_files() {
        let at = |generation| Location::new(generation, 0, 64).unwrap();
        let file = |generation, records, sequence_min, sequence_max| DataFileState {
            generation,
            origin: DataOrigin::Sealed,
            end: 4096,
            records,
            sequence_min,
            sequence_max,
            epoch_max: 1,
            epoch_min: 1,
            frame_checksum: 0,
        };
        let mut usage = FileUsage::default();
        usage.count(RecordKind::Delete, at(3));
        usage.count(RecordKind::Delete, at(4));
        usage.count(RecordKind::Put, at(5));
        usage.count(RecordKind::Delete, at(6));
        let data = [file(6, 1, 40, 49), file(3, 1, 10, 19), file(5, 1, 30, 39), file(4, 1, 20, 29)];
        // The put in the third file is older than the delete in the last one.
        assert_eq!(usage.without_need(&data), BTreeSet::from([3, 4, 5]));
        // The delete may refer to an uncounted record, which was void or belongs to another table.
        let more = [file(3, 2, 10, 19), file(4, 1, 20, 29)];
        assert_eq!(usage.without_need(&more), BTreeSet::from([3]));
        let mixed = [file(3, 1, 10, 25), file(4, 1, 20, 29), file(6, 1, 30, 39)];
        assert_eq!(usage.without_need(&mixed), BTreeSet::from([3, 4, 6]));
        let mixed = [file(3, 1, 10, 25), file(5, 1, 20, 29), file(6, 1, 30, 39)];
        assert_eq!(usage.without_need(&mixed), BTreeSet::new());
        usage.set_unreadable(3);
        assert_eq!(usage.without_need(&data), BTreeSet::new());
    }
}
