//! Moves a part to a buffer of another size.

use super::{IN_MAIN, Part, SLOTS_MIN, SLOTS_SHARE, Slot, capacity_of, rings_in};
use crate::cache::ring::{Header, size_of_entry};
use crate::location::Location;
use slotcask_io::PageBuf;

/// A record counts as at least this many bytes, because the number of slots is limited too.
const ENTRY_SIZE_MIN: usize = 128;

impl Part {
    /// Bytes of the buffer, which the rings divide.
    pub(in crate::cache) fn buffer_size(&self) -> usize {
        self.small.size() + self.main.size()
    }

    /// True if a new record of `len` bytes may evict another.
    #[inline]
    pub(in crate::cache) fn is_full_for(&self, len: usize) -> bool {
        // A new record can push all of the small ring into the main ring.
        !self.main.has_room(self.small.size() + size_of_entry(len))
            || !self.main.can_hold(size_of_entry(len))
            || !self.has_slot() && self.more_slots().is_none()
    }

    /// Removes the records of all files whose generation `keeps` rejects. Returns the bytes of the others.
    pub(in crate::cache) fn retain(&mut self, mut keeps: impl FnMut(u64) -> bool) -> usize {
        let Some(buf) = self.buf.as_deref() else { return 0 };
        let (mut live, mut dead) = (0, Vec::new());
        for header in self.slots.iter().filter_map(Slot::offset).map(|at| Header::read(buf, at)) {
            if Location::from_bits(header.at).is_some_and(|at| keeps(at.generation())) {
                live += header.size().max(ENTRY_SIZE_MIN);
            } else {
                dead.push(header.hash);
            }
        }
        for hash in dead {
            self.find(hash).into_iter().for_each(|(slot, ..)| self.empty(slot));
        }
        live
    }

    /// Moves the records to the main ring of a new buffer, after evicting those that do not fit. A buffer of the same
    /// size must have room for all records. Without a buffer, the part becomes empty.
    pub(in crate::cache) fn move_to(&mut self, buf: Option<PageBuf>) {
        let Some(mut buf) = buf else {
            return std::mem::take(self).buf.into_iter().for_each(PageBuf::release);
        };
        let (capacity, (small, mut main)) = (capacity_of(buf.len()), rings_in(buf.len()));
        let slots_max = (capacity / SLOTS_SHARE / (size_of::<Slot>() + 4)).max(SLOTS_MIN);
        if buf.len() < self.buffer_size() {
            for round in 0.. {
                let fits = self.small.used() + self.main.used() <= main.size()
                    && self.len * 5 <= slots_max * super::FULL;
                // Each record that was read may stay for three turns of the main ring.
                let may_stay = round < 4 * self.slots.len();
                if fits || !(self.leave_small(false) || self.leave_main(may_stay)) {
                    break;
                }
            }
        }
        if let Some(old) = self.buf.take() {
            // The records keep their read counts, but not their order.
            for slot in &mut self.slots {
                let Some(offset) = slot.offset() else { continue };
                let header = Header::read(&old, offset);
                *slot.tag.get_mut() |= IN_MAIN;
                let to = main.push(&mut buf, header);
                buf[to..to + header.size()].copy_from_slice(&old[offset..offset + header.size()]);
                slot.point_to(to);
            }
            old.release();
        }
        (self.capacity, self.buf, self.small, self.main) = (capacity, Some(buf), small, main);
        if self.slots.len() > slots_max {
            self.resize_slots(slots_max);
        }
    }
}
