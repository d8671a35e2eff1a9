//! One part of the cache: a hash table of slots, two ring buffers of records, and the eviction
//! policy.
//!
//! The policy is S3-FIFO (Yang et al., "FIFO queues are all you need for cache eviction", SOSP 2023). New records enter
//! a small ring. At the end of the small ring, a record that was read moves to the main ring. An unread record is
//! evicted and leaves a *mark* (a ghost entry), which admits the record directly to the main ring the next time. The
//! main ring reinserts a record once for each read, up to three times. While the main ring has free space, all records
//! move into it.
//!
//! Invariants:
//!  - Each slot lies at or after its home position, with no empty slot in between (linear probing).
//!  - Each slot points to an entry in one of the rings. An entry without a slot is dead.

mod resize;

use super::ring::{Header, Ring, size_of_entry};
use crate::location::Location;
use crate::record::{CachedRecord, RecordImage};
use slotcask_format::record::Record;
use slotcask_io::PageBuf;
use std::sync::atomic::{AtomicU32, Ordering};

/// The lowest bits of a tag hold the number of reads and the ring. The other bits come from the hash.
const READS: u32 = 0b011;
const IN_MAIN: u32 = 0b100;
const NOTES: u32 = READS | IN_MAIN;
/// Size of the small ring, as a percentage of both rings.
const SMALL_PERCENT: usize = 10;
/// Slots and marks take one eighth of the capacity.
const SLOTS_SHARE: usize = 8;
/// A part whose buffer was refused turns away this many records, because each request reads the memory limits.
const SKIPPED_MAX: u16 = 4096;
const SLOTS_MIN: usize = 16;
/// The hash table grows above a load of `FULL` records per 5 slots.
const FULL: usize = 4;
/// Maximum number of reinsertions before a record is evicted regardless of its reads. This bounds
/// the time of an insert.
const ROUNDS_MAX: usize = 64;
/// Request huge pages after the rings have used this much memory.
const HUGE_FROM: usize = 512 << 10;
/// Records of at least this size are cached only when read, not when written: the copy would cost
/// the writer more than it saves the reader.
pub(super) const LARGE: usize = 256 << 10;

#[derive(Debug, Default)]
pub(super) struct Slot {
    tag: AtomicU32,
    /// Offset of the entry in units of 8 bytes, plus one; 0 for an empty slot.
    entry: u32,
}

#[derive(Debug, Default)]
pub(super) struct Part {
    capacity: usize,
    /// Allocated at the first insert, or by [`Part::move_to`] in a part that began without capacity.
    buf: Option<PageBuf>,
    /// Number of records to turn away before `buf` is requested again.
    skipped: u16,
    /// Huge pages may still be requested. Cleared after the request.
    may_be_huge: bool,
    slots: Vec<Slot>,
    len: usize,
    small: Ring,
    main: Ring,
    /// Marks of hashes that were evicted from the small ring. Each mark holds some bits of a hash; 0 for none.
    left: Vec<u32>,
}

/// The data of a new entry.
#[derive(Clone, Copy)]
enum Image<'a> {
    Bytes(&'a [u8]),
    Written(&'a Record<'a>),
}

/// Returns the home position of a tag (where probing starts) in a table of `places` slots.
#[inline]
fn home(tag: u32, places: usize) -> usize {
    ((u64::from(tag & !NOTES) * places as u64) >> 32) as usize
}

/// The slot at which the search for a hash begins.
#[inline]
pub(super) fn home_of(hash: u64, slots: usize) -> usize {
    home(tag_of(hash), slots)
}

/// The bits of a hash that determine its home.
#[inline]
fn tag_of(hash: u64) -> u32 {
    (hash >> 32) as u32 & !NOTES
}

/// The capacity of a part, including its slots, with a buffer of `size` bytes.
pub(super) const fn capacity_of(size: usize) -> usize {
    size + size / (SLOTS_SHARE - 1)
}

/// The small and the main ring in a buffer of `size` bytes.
fn rings_in(size: usize) -> (Ring, Ring) {
    let small = size * SMALL_PERCENT / 100 / 8 * 8;
    (Ring::new(0, small), Ring::new(small, size - small))
}

/// The bits of a hash that a mark stores.
fn mark(hash: u64) -> u32 {
    hash as u32 | 1
}

impl Slot {
    #[inline]
    fn tag(&self) -> u32 {
        self.tag.load(Ordering::Relaxed)
    }

    #[inline]
    fn offset(&self) -> Option<usize> {
        Some((self.entry.checked_sub(1)? as usize) * 8)
    }

    fn point_to(&mut self, offset: usize) {
        self.entry = (offset / 8) as u32 + 1;
    }
}

impl Image<'_> {
    fn len(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::Written(record) => RecordImage::len_of(record),
        }
    }

    fn write(&self, to: &mut [u8]) {
        match self {
            Self::Bytes(bytes) => to.copy_from_slice(bytes),
            Self::Written(record) => RecordImage::write(record, to),
        }
    }
}

impl Part {
    pub(super) fn new(capacity: u64, huge_pages: bool) -> Self {
        // Offsets are stored in 32 bits, in units of 8 bytes.
        let capacity = usize::try_from(capacity).unwrap_or(usize::MAX).min(16 << 30);
        Self { capacity, may_be_huge: huge_pages, ..Self::default() }
    }

    /// Bytes in use.
    pub(super) fn bytes(&self) -> u64 {
        let slots = self.slots.len() * size_of::<Slot>() + self.left.len() * size_of::<u32>();
        (self.small.used() + self.main.used() + slots) as u64
    }

    /// Returns the bytes of memory that have been touched.
    #[inline]
    pub(super) fn memory(&self) -> usize {
        let slots = self.slots.len() * (size_of::<Slot>() + size_of::<u32>());
        self.small.touched() + self.main.touched() + slots
    }

    #[inline]
    fn next(&self, at: usize) -> usize {
        if at + 1 == self.slots.len() { 0 } else { at + 1 }
    }

    /// Finds the slot of a hash, with the offset and header of its entry.
    #[inline]
    fn find(&self, hash: u64) -> Option<(usize, usize, Header)> {
        let buf = self.buf.as_deref()?;
        let tag = tag_of(hash);
        let mut at = home(tag, self.slots.len());
        // Terminates, because some slots are always empty.
        while let Some(offset) = self.slots.get(at)?.offset() {
            if (self.slots[at].tag() ^ tag) & !NOTES == 0 {
                let header = Header::read(buf, offset);
                if header.hash == hash {
                    return Some((at, offset, header));
                }
            }
            at = self.next(at);
        }
        None
    }

    pub(super) fn slots(&self) -> &[Slot] {
        &self.slots
    }

    /// Returns the record of a hash, if its location is `at`.
    #[inline]
    pub(super) fn get(&self, hash: u64, at: Location) -> Option<RecordImage<'_>> {
        let (slot, offset, header) = self.find(hash)?;
        if header.at != at.bits() {
            return None;
        }
        let tag = &self.slots[slot].tag;
        let noted = tag.load(Ordering::Relaxed);
        if noted & READS < READS {
            // Not an atomic increment: with concurrent reads, one may not be counted.
            tag.store(noted + 1, Ordering::Relaxed);
        }
        self.image(offset, &header)
    }

    /// Adds a record that was read from disk. No-op if a writer has cached a newer record of the
    /// same key in the meantime.
    pub(super) fn insert(&mut self, hash: u64, at: Location, record: &CachedRecord) {
        let there = self.find(hash).and_then(|(_, offset, header)| self.image(offset, &header));
        if there.is_some_and(|there| there.sequence() > record.sequence()) {
            return;
        }
        self.keep(hash, at, Image::Bytes(record.image().bytes()));
    }

    /// Adds a record that was just written. Replaces the previous record of the same key.
    pub(super) fn write(&mut self, hash: u64, at: Location, record: &Record<'_>) {
        let image = Image::Written(record);
        if image.len() < LARGE || self.find(hash).is_some() {
            self.keep(hash, at, image);
            self.prefetch_oldest();
        }
    }

    /// Adds a record to the main ring if no eviction is needed. Replaces the previous record of the
    /// same key.
    pub(super) fn fill(&mut self, hash: u64, at: Location, record: &Record<'_>) {
        let image = Image::Written(record);
        if let Some((slot, _, header)) = self.find(hash) {
            if header.len as usize == image.len() {
                self.keep(hash, at, image);
                return;
            }
            self.empty(slot);
        }
        let is_room = self.is_ready()
            && self.main.has_room(size_of_entry(image.len()))
            && (self.has_slot() || self.more_slots().is_some());
        if is_room && self.make_slot() {
            self.admit(hash, at, image, IN_MAIN);
        }
    }

    /// Adds a record from the log's memory. Replaces an older record of the same key. Evicts other records only if this
    /// record was read.
    pub(super) fn write_evicted(
        &mut self,
        hash: u64,
        at: Location,
        record: &Record<'_>,
        was_read: bool,
    ) {
        let image = Image::Written(record);
        if self.find(hash).is_some() {
            self.keep(hash, at, image);
        } else if !was_read {
            self.fill(hash, at, record);
        } else if self.is_ready()
            && self.main.can_hold(size_of_entry(image.len()))
            && self.make_slot()
        {
            self.admit(hash, at, image, IN_MAIN);
        }
    }

    /// Replaces the record of a key, if the part has one.
    pub(super) fn refresh(&mut self, hash: u64, at: Location, record: &Record<'_>) {
        if self.find(hash).is_some() {
            self.keep(hash, at, Image::Written(record));
        }
    }

    /// Prefetches the slots and marks of the records that the next insert evicts.
    #[inline]
    fn prefetch_oldest(&self) {
        let Some(buf) = self.buf.as_deref() else { return };
        for header in [self.small.oldest(buf), self.main.oldest(buf)].into_iter().flatten() {
            let at = home(tag_of(header.hash), self.slots.len());
            if let (Some(slot), Some(mark)) = (self.slots.get(at), self.left.get(at)) {
                slotcask_io::prefetch(slot);
                slotcask_io::prefetch(mark);
            }
        }
    }

    /// Moves the entry of a hash from location `from` to location `to`. Replaces the record if
    /// `written` is given.
    pub(super) fn follow(
        &mut self,
        hash: u64,
        from: Location,
        to: Location,
        written: Option<&Record<'_>>,
    ) {
        let Some((_, offset, header)) = self.find(hash) else { return };
        if header.at != from.bits() {
            return;
        }
        match written {
            None => {
                if let Some(buf) = &mut self.buf {
                    Header { at: to.bits(), ..header }.write(buf, offset);
                }
            }
            Some(record) => self.keep(hash, to, Image::Written(record)),
        }
    }

    /// The record of an entry.
    #[inline]
    fn image(&self, offset: usize, header: &Header) -> Option<RecordImage<'_>> {
        let start = offset + Header::SIZE;
        Some(RecordImage::new(&self.buf.as_deref()?[start..start + header.len as usize]))
    }

    fn keep(&mut self, hash: u64, at: Location, image: Image<'_>) {
        let size = size_of_entry(image.len());
        if let Some((slot, offset, header)) = self.find(hash) {
            if header.len as usize == image.len() {
                let Some(buf) = &mut self.buf else { return };
                Header { at: at.bits(), ..header }.write(buf, offset);
                let start = offset + Header::SIZE;
                image.write(&mut buf[start..start + image.len()]);
                return;
            }
            let notes = self.slots[slot].tag() & NOTES;
            self.empty(slot);
            let notes = if self.small.can_hold(size) { notes } else { notes | IN_MAIN };
            self.admit(hash, at, image, notes);
            return;
        }
        if !self.is_ready() || !self.main.can_hold(size) || !self.make_slot() {
            return;
        }
        let marks = self.left.len();
        let is_back = match self.left.get_mut(home(tag_of(hash), marks)) {
            Some(known) if *known == mark(hash) => {
                *known = 0;
                true
            }
            _ if !self.small.can_hold(size) && self.main.has_room(size) => true,
            // A record that is too large for the small ring evicts others only when it is read for the second time.
            Some(known) if !self.small.can_hold(size) => {
                *known = mark(hash);
                return;
            }
            _ => false,
        };
        self.admit(hash, at, image, if is_back { IN_MAIN } else { 0 });
    }

    /// Allocates the buffer at the first call. Returns false if that fails.
    fn is_ready(&mut self) -> bool {
        if self.buf.is_none() && self.capacity > 0 && !self.skips() {
            self.skip_long();
            let size = (self.capacity - self.capacity / SLOTS_SHARE) / 8 * 8;
            self.buf = if size == 0 { None } else { PageBuf::new(size) };
            (self.small, self.main) = rings_in(size);
        }
        self.buf.is_some()
    }

    /// Puts off the next request for memory by `count` records.
    pub(super) fn skip(&mut self, count: u16) {
        self.skipped = count;
    }

    /// As [`Part::skip`], after the system has refused memory.
    pub(super) fn skip_long(&mut self) {
        self.skip(SKIPPED_MAX);
    }

    /// Counts a record. Returns true while requests for memory are put off.
    pub(super) fn skips(&mut self) -> bool {
        let skips = self.skipped > 0;
        self.skipped -= u16::from(skips);
        skips
    }

    /// Adds an entry, if a ring can hold it. The caller has made sure of a free slot.
    fn admit(&mut self, hash: u64, at: Location, image: Image<'_>, notes: u32) {
        let size = size_of_entry(image.len());
        if !self.make_room(notes, size) {
            return;
        }
        let header = Header::new(hash, at.bits(), image.len() as u32);
        let ring = if notes & IN_MAIN == 0 { &mut self.small } else { &mut self.main };
        let Some(buf) = &mut self.buf else { return };
        let offset = ring.push(buf, header);
        let start = offset + Header::SIZE;
        image.write(&mut buf[start..start + image.len()]);
        let mut slot = Slot { tag: AtomicU32::new(tag_of(hash) | notes), entry: 0 };
        slot.point_to(offset);
        self.place(slot);
        self.len += 1;
        let touched = self.small.touched() + self.main.touched();
        if self.may_be_huge && touched >= HUGE_FROM {
            self.may_be_huge = false;
            let used = self.small.size() + self.main.touched();
            if let Some(buf) = &mut self.buf {
                buf.use_huge_pages(used);
            }
        }
    }

    /// True if the hash table has room for one more record.
    fn has_slot(&self) -> bool {
        (self.len + 1) * 5 <= self.slots.len() * FULL
    }

    /// Returns the number of slots after the next growth, or `None` if the hash table has reached its maximum size.
    fn more_slots(&self) -> Option<usize> {
        let count = (self.slots.len() / 4 * 5).max(self.slots.len() + SLOTS_MIN);
        let bytes = count * (size_of::<Slot>() + size_of::<u32>());
        (bytes <= (self.capacity / SLOTS_SHARE).max(SLOTS_MIN * 12)).then_some(count)
    }

    /// Makes sure that there is a free slot.
    fn make_slot(&mut self) -> bool {
        if self.has_slot() {
            return true;
        }
        let Some(count) = self.more_slots() else {
            // The slots have reached their maximum size: evict a record, even if the rings have space.
            let before = self.len;
            for round in 0.. {
                let share = (self.small.used() + self.main.used()) * SMALL_PERCENT / 100;
                let small_first = self.small.used() > share;
                let went = match small_first && self.leave_small(false) {
                    true => true,
                    false => self.leave_main(round < ROUNDS_MAX) || self.leave_small(false),
                };
                if self.len < before || !went {
                    break;
                }
            }
            return self.len < before;
        };
        self.resize_slots(count);
        true
    }

    fn resize_slots(&mut self, count: usize) {
        let mut more = Vec::new();
        more.reserve_exact(count);
        more.resize_with(count, Slot::default);
        for slot in std::mem::replace(&mut self.slots, more) {
            if slot.entry != 0 {
                self.place(slot);
            }
        }
        let marks = std::mem::replace(&mut self.left, vec![0; count]);
        // A mark does not store the hash bits that determine its position, so scale its old
        // position instead.
        for (at, mark) in marks.iter().enumerate().filter(|(_, mark)| **mark != 0) {
            self.left[at * count / marks.len()] = *mark;
        }
    }

    /// Inserts a slot at the first free position from its home on.
    fn place(&mut self, slot: Slot) {
        let mut at = home(slot.tag(), self.slots.len());
        while self.slots[at].entry != 0 {
            at = self.next(at);
        }
        self.slots[at] = slot;
    }

    /// Clears a slot, and moves the following slots back towards their homes.
    fn empty(&mut self, mut at: usize) {
        self.slots[at] = Slot::default();
        self.len -= 1;
        let count = self.slots.len();
        let mut next = self.next(at);
        while self.slots[next].entry != 0 {
            let from = home(self.slots[next].tag(), count);
            // Move the slot back unless its home lies (cyclically) between `at` and the slot.
            if (next + count - from) % count >= (next + count - at) % count {
                self.slots.swap(at, next);
                at = next;
            }
            next = self.next(next);
        }
    }

    /// Evicts records until a ring has `size` free bytes. Returns false if it can never hold that much.
    fn make_room(&mut self, notes: u32, size: usize) -> bool {
        let in_main = notes & IN_MAIN != 0;
        let can_hold = if in_main { self.main.can_hold(size) } else { self.small.can_hold(size) };
        for round in 0.. {
            let ring = if in_main { &self.main } else { &self.small };
            if !can_hold || ring.has_room(size) {
                break;
            }
            let went =
                if in_main { self.leave_main(round < ROUNDS_MAX) } else { self.leave_small(true) };
            if !went {
                break;
            }
        }
        can_hold && if in_main { &self.main } else { &self.small }.has_room(size)
    }

    /// The slot that points to an entry.
    fn slot_of(&self, offset: usize, header: &Header) -> Option<usize> {
        let found = self.find(header.hash).filter(|(_, found, _)| *found == offset);
        found.map(|(slot, ..)| slot)
    }

    /// Removes the oldest entry of the small ring. Returns false if the ring is empty. The entry
    /// moves to the main ring if it was read, or if that ring has free space and `may_go_on` is
    /// set.
    fn leave_small(&mut self, may_go_on: bool) -> bool {
        let popped = self.buf.as_deref().and_then(|buf| self.small.pop(buf));
        let Some((offset, header)) = popped else { return false };
        let Some(slot) = self.slot_of(offset, &header) else { return true };
        let was_read = self.slots[slot].tag() & READS > 0;
        let goes_on = may_go_on && self.main.has_room(header.size())
            || was_read && self.make_room(IN_MAIN, header.size());
        // `make_room` may have moved the slots.
        let slot = self.slot_of(offset, &header);
        let (Some(slot), Some(buf)) = (slot, &mut self.buf) else { return true };
        if goes_on {
            let to = self.main.push(buf, header);
            let start = offset + Header::SIZE;
            buf.copy_within(start..start + header.len as usize, to + Header::SIZE);
            let slot = &mut self.slots[slot];
            slot.tag.store(tag_of(header.hash) | IN_MAIN, Ordering::Relaxed);
            slot.point_to(to);
            return true;
        }
        self.empty(slot);
        let marks = self.left.len();
        if let Some(place) = self.left.get_mut(home(tag_of(header.hash), marks)) {
            *place = mark(header.hash);
        }
        true
    }

    /// Evicts the oldest entry of the main ring, or reinserts it if it was read and `may_stay` is
    /// set. Returns false if the ring is empty.
    fn leave_main(&mut self, may_stay: bool) -> bool {
        let popped = self.buf.as_deref().and_then(|buf| self.main.pop(buf));
        let Some((offset, header)) = popped else { return false };
        let Some(slot) = self.slot_of(offset, &header) else { return true };
        let Some(buf) = &mut self.buf else { return false };
        let tag = self.slots[slot].tag();
        // Reinsertion may wrap around to the start of the ring, so check that there is room.
        if may_stay && tag & READS > 0 && self.main.has_room(header.size()) {
            // The target lies before the source, or at the start of the ring, so writing the header does not overwrite
            // the data.
            let to = self.main.push(buf, header);
            let start = offset + Header::SIZE;
            buf.copy_within(start..start + header.len as usize, to + Header::SIZE);
            let slot = &mut self.slots[slot];
            slot.tag.store(tag - 1, Ordering::Relaxed);
            slot.point_to(to);
            return true;
        }
        self.empty(slot);
        true
    }
}

#[cfg(test)]
mod tests;
