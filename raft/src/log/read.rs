//! Reads entries from memory, from pending flushes, or from segments.

use crate::error::{Error, Result};
use crate::format::Command;
use crate::ids::{Entry, GroupId, LogId};
use crate::log::core::{Core, Group};
use crate::log::index::Place;
use crate::log::write::continues;
use bytes::Bytes;
use slotcask_format::BLOCK_SIZE;
use slotcask_format::file_name::ShardFile;
use slotcask_format::record::decode;
use slotcask_io::AlignedBuf;
use std::ops::Range;
use std::sync::atomic::Ordering;

/// Bytes per read of consecutive entries.
const READ_LEN: usize = 1 << 20;

/// The payload of a cached entry, or the location of an uncached one.
enum Found {
    Cached(Bytes),
    At(Place),
}

impl Group {
    /// Returns the entries in an index range.
    ///
    /// # Errors
    /// [`Error::IndexNotFound`] if one is missing, [`Error::Corrupt`] if one is damaged.
    pub fn read(&self, range: Range<u64>) -> Result<Vec<Entry>> {
        self.read_up_to(range, usize::MAX)
    }

    /// Returns the first entries in an index range, up to `max` bytes of payload, but at least one.
    ///
    /// # Errors
    /// As [`Group::read`].
    pub fn read_up_to(&self, range: Range<u64>, max: usize) -> Result<Vec<Entry>> {
        self.log.core.read(self.id, range, max)
    }

    /// Returns the id of the entry at `index`, without reading its payload.
    #[must_use]
    pub fn log_id(&self, index: u64) -> Option<LogId> {
        let guard = self.log.core.log.lock();
        guard.state_ref().groups.get(&self.id)?.entries.id(index)
    }

    /// Index of the first entry, or of the next one if there is none.
    #[must_use]
    pub fn first_index(&self) -> u64 {
        let guard = self.log.core.log.lock();
        let group = guard.state_ref().groups.get(&self.id);
        group.map_or(0, |group| match group.state.last {
            Some(last) if group.entries.is_empty() => last.index + 1,
            _ => group.entries.first(),
        })
    }
}

/// Part of a segment in memory.
struct Piece {
    generation: u64,
    start: u64,
    bytes: AlignedBuf,
}

impl Piece {
    fn get(&self, place: Place) -> Option<&[u8]> {
        let at = usize::try_from(place.offset.checked_sub(self.start)?).ok()?;
        (self.generation == place.generation).then(|| self.bytes.get(at..at + place.size))?
    }
}

impl Core {
    /// As [`Group::read_up_to`].
    pub(crate) fn read(&self, group: GroupId, range: Range<u64>, max: usize) -> Result<Vec<Entry>> {
        let found = self.find(group, range, max)?;
        let missed = found.iter().filter(|(_, found)| matches!(found, Found::At(_))).count();
        self.accesses.hits.fetch_add((found.len() - missed) as u64, Ordering::Relaxed);
        self.accesses.misses.fetch_add(missed as u64, Ordering::Relaxed);
        let mut piece = Piece { generation: 0, start: 0, bytes: AlignedBuf::with_capacity(0) };
        let places: Vec<Option<Place>> = found
            .iter()
            .map(|(_, found)| if let Found::At(place) = found { Some(*place) } else { None })
            .collect();
        let mut entries = Vec::with_capacity(found.len());
        for (at, (id, found)) in found.into_iter().enumerate() {
            let payload = match found {
                Found::Cached(payload) => payload,
                Found::At(_) => self.read_entry(group, id, &places[at..], &mut piece)?,
            };
            entries.push(Entry { id, payload });
        }
        Ok(entries)
    }

    fn find(&self, group: GroupId, range: Range<u64>, max: usize) -> Result<Vec<(LogId, Found)>> {
        let guard = self.log.lock();
        let logs = guard.state_ref();
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let Some(found_in) = logs.groups.get(&group) else {
            return Err(Error::IndexNotFound { index: range.start, first: 0, end: 0 });
        };
        let mut left = max;
        let mut found = Vec::new();
        for index in range {
            let (Some(id), Some(place)) =
                (found_in.entries.id(index), found_in.entries.place(index))
            else {
                return Err(found_in.not_found(index));
            };
            let (len, entry) = match logs.cache.get(group, index) {
                Some(payload) => (payload.len(), Found::Cached(payload.clone())),
                None => (place.size, Found::At(place)),
            };
            if len > left && !found.is_empty() {
                break;
            }
            left = left.saturating_sub(len);
            found.push((id, entry));
        }
        Ok(found)
    }

    /// Reads the payload at `places[0]`. The other locations are the caller's next reads, and are used for read-ahead.
    fn read_entry(
        &self,
        group: GroupId,
        id: LogId,
        places: &[Option<Place>],
        piece: &mut Piece,
    ) -> Result<Bytes> {
        let mut place = places[0].expect("the caller looked");
        let mut unflushed = Vec::new();
        loop {
            if self.log.read_unflushed(place.generation, place.offset, place.size, &mut unflushed) {
                return self.payload(group, id, place, &unflushed);
            }
            if piece.get(place).is_some() || self.fill(piece, place, places)? {
                let bytes = piece.get(place).expect("it was read");
                return self.payload(group, id, place, bytes);
            }
            // The segment has left the log, because the entry was rewritten or purged.
            let guard = self.log.lock();
            let group = guard.state_ref().groups.get(&group).expect("groups stay");
            place = match group.entries.place(id.index) {
                Some(now) if group.entries.id(id.index) == Some(id) && now != place => now,
                _ => return Err(group.not_found(id.index)),
            };
        }
    }

    /// Reads the entry at `place` into `piece`, together with following entries that are nearby and on disk. Skips
    /// flushes in progress, which may be only partly visible. Returns false if the segment was removed.
    fn fill(&self, piece: &mut Piece, place: Place, places: &[Option<Place>]) -> Result<bool> {
        let Some(file) = self.log.files().get(place.generation) else { return Ok(false) };
        let block = BLOCK_SIZE as u64;
        let start = place.offset / block * block;
        let mut end = place.offset + place.size as u64;
        for next in places.iter().flatten() {
            let next_end = next.offset + next.size as u64;
            let is_near = next.generation == place.generation && next.offset >= place.offset;
            if !is_near || next.offset > end + block || next_end - start > READ_LEN as u64 {
                break;
            }
            if next.offset > place.offset && self.is_unflushed(*next) {
                break;
            }
            end = end.max(next_end);
        }
        let mut bytes = AlignedBuf::zeroed((end - start).next_multiple_of(block) as usize);
        file.read_at(start, &mut bytes)?;
        self.accesses.reads.fetch_add(1, Ordering::Relaxed);
        *piece = Piece { generation: place.generation, start, bytes };
        Ok(true)
    }

    /// True while the flush with this entry is not written completely.
    fn is_unflushed(&self, place: Place) -> bool {
        self.log.read_unflushed(place.generation, place.offset, 0, &mut Vec::new())
    }

    /// Decodes the payload from the records of an entry, and checks them against the index.
    fn payload(&self, group: GroupId, id: LogId, place: Place, mut bytes: &[u8]) -> Result<Bytes> {
        let mut joined = Vec::new();
        let reason = loop {
            let (record, size) = match decode(self.log.ident().record_seed(), bytes) {
                Ok(decoded) => decoded,
                Err(reason) => break reason.to_string(),
            };
            match Command::decode(record.key) {
                Ok(Command::Entry(found) | Command::Moved(found))
                    if found == id && record.table == group.0 =>
                {
                    if continues(&record) {
                        joined.extend_from_slice(record.value);
                        bytes = &bytes[size..];
                    } else if joined.is_empty() {
                        return Ok(Bytes::copy_from_slice(record.value));
                    } else {
                        joined.extend_from_slice(record.value);
                        return Ok(joined.into());
                    }
                }
                found => {
                    break format!(
                        "expected {id} of group {}, found {found:?} of group {}",
                        group.0, record.table
                    );
                }
            }
        };
        let path = self.dir.join(ShardFile::Segment(place.generation).name());
        let reason =
            format!("{reason}, at byte {}: restore this node from its peers", place.offset);
        Err(Error::Corrupt { path, reason })
    }
}
