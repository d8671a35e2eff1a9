//! Operations under the shard lock: reserving room and appending records.

use crate::changes::Changes;
use crate::error::{Cause, Refusal};
use crate::open_flush::{OpenFlush, Place};
use crate::shard::{Locked, ShardLog, Writer};
use parking_lot::MutexGuard;
use slotcask_format::flush::{FLUSH_CLOSE, FLUSH_IDLE, FlushHeader, position_len};
use slotcask_format::mutants;
use slotcask_format::record::{Record, RecordKind};
use slotcask_format::round_up;
use slotcask_format::segment::SEGMENT_DATA_OFFSET;
use std::sync::atomic::Ordering;

/// Writers are throttled once the log is this full, in thousandths of the capacity for ordinary
/// writes.
pub const PACE_FROM_PERMILLE: u32 = 850;

/// Guard of the shard lock.
pub struct Guard<'a, S> {
    pub(crate) log: &'a ShardLog<S>,
    pub(crate) locked: MutexGuard<'a, Locked<S>>,
    pub(crate) _held: crate::lock_order::Held,
}

/// Whether a write may use the last prepared segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Urgency {
    /// An ordinary write, which must not use the last prepared segment.
    Normal,
    /// An operation that frees space, such as a delete or a checkpoint. It may use the last
    /// prepared segment.
    Reserve,
}

impl<S> Guard<'_, S> {
    /// The state that the lock protects.
    #[inline]
    pub fn state(&mut self) -> &mut S {
        &mut self.locked.state
    }

    /// The state that the lock protects, read-only.
    #[inline]
    #[must_use]
    pub fn state_ref(&self) -> &S {
        &self.locked.state
    }

    /// The changes of the state.
    #[inline]
    #[must_use]
    pub fn changes(&self) -> &Changes {
        &self.log.changes
    }

    /// Sequence of the next record.
    #[inline]
    #[must_use]
    pub fn next_sequence(&self) -> u64 {
        self.locked.writer.next_sequence
    }

    /// Sequence of the last appended record.
    #[inline]
    #[must_use]
    pub fn last_sequence(&self) -> u64 {
        self.locked.writer.next_sequence - 1
    }

    /// Epoch of the records that are being appended; 0 before the first.
    #[inline]
    #[must_use]
    pub fn epoch(&self) -> u32 {
        self.locked.writer.epoch
    }

    /// Begins an epoch. All later records belong to it.
    ///
    /// # Panics
    /// Panics if `epoch` is not above the current one. Opening a store prevents this by rejecting a
    /// log that is ahead of the epoch history (see [`crate::recovery::ScanReport::epoch`]).
    pub fn set_epoch(&mut self, epoch: u32) {
        let so_far = self.locked.writer.epoch;
        assert!(
            epoch > so_far,
            "epoch {epoch} begins, and epoch {so_far} was not refused by the opening"
        );
        self.locked.writer.epoch = epoch;
        // All records of a flush belong to the same epoch.
        self.locked.writer.close_gather();
    }

    /// Returns the log position: bytes appended since opening, including the open flush. A finished
    /// segment counts with its full size.
    #[must_use]
    pub fn position(&self) -> u64 {
        let writer = &self.locked.writer;
        writer.position + writer.open_flush.as_ref().map_or(0, |open| open.size() as u64)
    }

    /// Reserves room for records with a total of `size` bytes, all in one flush. After `Ok`, appending them cannot
    /// fail.
    ///
    /// # Errors
    /// Returns a [`Refusal`] if there is no room or the shard is poisoned. Nothing has changed in
    /// that case.
    ///
    /// # Panics
    /// Panics if `size` exceeds [`Guard::batch_len_max`]; callers check that first.
    #[inline]
    pub fn reserve(&mut self, size: usize, urgency: Urgency) -> Result<(), Refusal> {
        if self.log.commit.is_poisoned() {
            return Err(self.poisoned());
        }
        if let Some(open) = &self.locked.writer.open_flush
            && open.fits(size, self.locked.writer.flush_size)
            && self.locked.writer.is_current(open)
        {
            return Ok(());
        }
        self.reserve_slowly(size, urgency)
    }

    /// True if [`Guard::reserve`] would succeed within the open flush, and the flush would stay within `len` bytes.
    #[inline]
    #[must_use]
    pub fn has_room(&self, size: usize, len: usize) -> bool {
        let writer = &self.locked.writer;
        let fits = |open: &OpenFlush| open.fits(size, len.min(writer.flush_size));
        !self.log.commit.is_poisoned()
            && writer.open_flush.as_ref().is_some_and(|open| fits(open) && writer.is_current(open))
    }

    /// Maximum bytes of records in one flush.
    #[must_use]
    pub fn batch_len_max(&self) -> usize {
        match self.locked.writer.wave_shards() {
            0 => self.log.config.batch_len_max(),
            shards => self.log.config.wave_len_max(shards),
        }
    }

    /// Generation and offset of the next record. The caller must have reserved room for it.
    ///
    /// # Panics
    /// Panics if no room was reserved.
    #[inline]
    #[must_use]
    pub fn next_place(&self) -> (u64, u64) {
        let open = self.locked.writer.open_flush.as_ref().expect("room was reserved");
        (open.generation, open.end_offset())
    }

    /// Returns the generation and offset of the end of the log. Later records are written at or
    /// after this offset, or in other files.
    #[must_use]
    pub fn end_place(&self) -> (u64, u64) {
        let writer = &self.locked.writer;
        let gathered = writer.open_flush.as_ref().map(|open| (open.generation, open.end_offset()));
        gathered.unwrap_or((writer.place.generation, writer.place.offset))
    }

    /// Appends a record and returns its sequence. The caller must have reserved room for it.
    ///
    /// # Panics
    /// Panics if no room was reserved.
    #[inline(always)]
    pub fn append(&mut self, record: Append<'_>) -> u64 {
        let writer = &mut self.locked.writer;
        let sequence = writer.next_sequence;
        let record = Record {
            sequence,
            epoch: writer.epoch,
            table: record.table,
            slot: record.slot,
            kind: record.kind,
            flags: record.flags,
            extension: record.extension,
            key: record.key,
            value: record.value,
        };
        let open = writer.open_flush.as_mut().expect("room was reserved");
        open.append(self.log.record_seed, &record);
        writer.next_sequence = sequence + 1;
        sequence
    }

    /// Counts the last `size` bytes of records as cacheable. A flush stays in memory after it is
    /// written if most of its bytes are cacheable.
    #[inline]
    pub fn note_cacheable(&mut self, size: usize) {
        if let Some(open) = &mut self.locked.writer.open_flush {
            open.cacheable += size;
        }
    }

    /// True until a resumed log has been woken for its first record.
    #[must_use]
    pub fn is_dormant(&self) -> bool {
        self.locked.writer.is_dormant
    }

    /// Returns whether writers will be refused once the open flush is full.
    #[must_use]
    pub fn is_queue_full(&self) -> bool {
        self.locked.writer.queued_bytes >= self.log.config.queue_size_max
    }

    fn poisoned(&self) -> Refusal {
        let cause = self.log.poison_cause().unwrap_or_else(|| Cause::from("unknown"));
        Refusal::Poisoned(cause)
    }

    #[cold]
    fn reserve_slowly(&mut self, size: usize, urgency: Urgency) -> Result<(), Refusal> {
        let config = &self.log.config;
        assert!(size <= self.batch_len_max(), "{size} bytes were not refused by name");
        let is_pinned = self.is_pinned();
        let writer = &mut self.locked.writer;
        if is_pinned {
            let fits = writer.open_flush.as_mut().is_some_and(|open| open.fits_grown(size));
            return if fits { Ok(()) } else { Err(Refusal::QueueFull) };
        }
        if std::mem::take(&mut writer.is_resting) {
            self.log.kick();
        }
        if writer.is_dormant {
            writer.turned_away = true;
            return Err(Refusal::NoSegment);
        }
        if writer.queued_bytes >= config.queue_size_max {
            return Err(Refusal::QueueFull);
        }
        let whole = FlushHeader::SIZE + size + position_len(writer.wave_shards());
        let needed = round_up(whole);
        // The flush must fit in the spare segment, because the next opening may have to rewrite it
        // there.
        if needed > writer.flush_max() {
            return Err(writer.want(needed));
        }
        // A batch larger than the usual flush size gets a flush of its own.
        let wave = writer.current_wave();
        if let Some(open) = &mut writer.open_flush
            && open.count == 0
            && open.fits_grown(size)
        {
            open.wave = wave;
            return Ok(());
        }
        // Size that the open flush would have if it were closed now.
        let closing = match &writer.open_flush {
            Some(open) if open.count > 0 || open.flags != 0 => open.size(),
            _ => 0,
        };
        let rolls = needed + closing > writer.place.room();
        if rolls && writer.can_grow_for(closing + needed) {
            return Err(writer.want(needed));
        }
        if rolls {
            let keep = usize::from(urgency == Urgency::Normal);
            let keep = if mutants::active("spend_the_reserve") { 0 } else { keep };
            if writer.prepared.len() <= keep {
                writer.turned_away = true;
                return Err(Refusal::NoSegment);
            }
        }
        let is_cacheable = writer.open_flush.as_ref().is_none_or(OpenFlush::is_cacheable);
        // A small flush whose wave another thread has ended is no sign of load, and that thread sees to the wave.
        let is_overtaken = closing < config.gather_size / 2
            && writer.open_flush.as_ref().is_some_and(|open| open.count > 0 && open.wave != wave);
        writer.close_gather();
        if rolls {
            writer.roll(self.log);
        }
        let filled = if is_overtaken { 0 } else { closing };
        writer.flush_size = self.log.next_flush_size(writer, filled, is_cacheable);
        self.log.note_fill(writer);
        let size = writer.flush_size.max(needed);
        let mut open = writer.begin_flush(size, writer.flush_max());
        open.reserve_position(writer.wave_shards());
        writer.open_flush = Some(open);
        let has_full = !writer.queue.is_empty() && !is_overtaken;
        if let Some(on_full) = self.log.on_full.get().filter(|_| has_full) {
            on_full();
        }
        if has_full || rolls || writer.grows_soon() {
            self.log.kick();
        }
        Ok(())
    }

    /// Lets the shard's thread sleep until the next write wakes it. Returns false if records still need a flush, or the
    /// proof of their flush.
    pub fn rest_until_write(&mut self) -> bool {
        let last = self.last_sequence();
        let writer = &mut self.locked.writer;
        writer.is_resting = self.log.durable() >= last && writer.proven >= last;
        if writer.is_resting {
            // Without an open flush, a write takes the slow path.
            writer.close_gather();
        }
        writer.is_resting
    }

    /// Appends an empty flush, whose header proves that the flush before it is durable. Returns false if there is
    /// nothing to prove, or no room.
    pub fn append_idle_flush(&mut self, flag: u16) -> bool {
        let last = self.last_sequence();
        let writer = &mut self.locked.writer;
        if self.log.commit.is_poisoned()
            || writer.open_flush.as_ref().is_some_and(|open| open.count > 0)
        {
            return false;
        }
        if flag == FLUSH_IDLE && writer.proven >= last {
            return false;
        }
        writer.close_gather();
        let size = round_up(FlushHeader::SIZE);
        if writer.place.room() < size {
            if writer.can_grow_for(size) {
                writer.want(size);
                return false;
            }
            // Idle flushes must not use the last prepared segment, which is reserved for operations that free space. A
            // closing flush may use it.
            if writer.prepared.len() <= usize::from(flag == FLUSH_IDLE) {
                return false;
            }
            writer.roll(self.log);
        }
        let mut open = writer.begin_flush(self.log.config.gather_size, writer.flush_max());
        open.flags = flag;
        if flag == FLUSH_CLOSE {
            // The segment with the last part may have left the log, and an opening compares the shards by it.
            open.reserve_position(writer.wave_shards());
        }
        writer.open_flush = Some(open);
        writer.close_gather();
        true
    }

    /// Closes the open flush, so that the next record starts a new one.
    pub fn split_flush(&mut self) {
        self.locked.writer.close_gather();
    }

    /// Closes the open flush and the active segment, so that the next flush starts a new segment. Returns false if
    /// fewer than two segments are prepared.
    pub fn rotate(&mut self) -> bool {
        let writer = &mut self.locked.writer;
        if writer.prepared.len() < 2 {
            return false;
        }
        writer.close_gather();
        if writer.place.offset > SEGMENT_DATA_OFFSET {
            writer.roll(self.log);
        }
        self.log.note_fill(&self.locked.writer);
        true
    }

    /// Skips sequences: the next record gets sequence `next` and starts a new segment. This leaves a gap in the log.
    /// Before the log is read, a checkpoint must remove the records that precede the gap. Returns false if fewer than
    /// two segments are prepared.
    ///
    /// # Panics
    /// Panics if any record is not yet durable, or if `next` is below the next sequence.
    pub fn skip_to(&mut self, next: u64) -> bool {
        let writer = &mut self.locked.writer;
        debug_assert!(writer.wave.is_none(), "only unfinished copies skip, and they flush alone");
        assert!(next >= writer.next_sequence && self.log.durable() + 1 == writer.next_sequence);
        if writer.prepared.len() < 2 {
            return false;
        }
        writer.close_gather();
        (writer.next_sequence, writer.proven) = (next, next - 1);
        self.log.commit.advance(next - 1);
        writer.roll(self.log);
        true
    }

    /// The segments of the log with their first sequences, oldest first.
    pub fn segments(&self) -> impl Iterator<Item = (u64, u64)> + '_ {
        self.locked.writer.placed.iter().copied()
    }

    /// Wakes the shard's thread to look for work.
    pub fn kick(&self) {
        self.log.kick();
    }

    /// Returns how often [`ShardLog::prepare`] has made room. A refused write can be retried once
    /// this count has increased.
    #[must_use]
    pub fn made(&self) -> u64 {
        self.locked.writer.made
    }

    /// Number of segments that are ready for flushes.
    #[must_use]
    pub fn prepared(&self) -> usize {
        self.locked.writer.prepared.len()
    }
}

/// A record to append. The log assigns sequence and epoch.
#[derive(Debug, Clone, Copy)]
pub struct Append<'a> {
    /// Table id, or 0 if the record belongs to no table.
    pub table: u32,
    /// Slot number, or [`slotcask_format::record::SLOT_NONE`].
    pub slot: u32,
    /// The kind of change.
    pub kind: RecordKind,
    /// Batch flags.
    pub flags: u8,
    /// Optional fields, encoded as tag-length-value items.
    pub extension: &'a [u8],
    /// The record's key.
    pub key: &'a [u8],
    /// The record's value, as stored.
    pub value: &'a [u8],
}

impl Writer {
    /// Moves the open flush to the queue, and ends its wave. The next flush begins after it.
    pub(crate) fn close_gather(&mut self) {
        let Some(open) = self.open_flush.take() else { return };
        if open.count == 0 && open.flags == 0 {
            self.files.images().remove(open.into_image());
            return;
        }
        if let Some(wave) = &self.wave
            && !mutants::active("full_buffer_keeps_wave")
        {
            wave.counter.end(open.wave);
        }
        let size = open.size();
        self.place.offset += size as u64;
        self.position += size as u64;
        self.queued_bytes += size;
        // The header of this flush will carry a watermark that covers all earlier records.
        self.proven = open.first_sequence - 1;
        self.queue.push_back(open);
    }

    /// Continues in the next prepared segment.
    fn roll<S>(&mut self, log: &ShardLog<S>) {
        let segment_size = log.config.segment_size;
        let next = self.prepared.pop_front().expect("callers look first");
        self.position += segment_size - self.place.offset;
        log.files.set_sequences(next.generation, self.next_sequence..=u64::MAX);
        log.trail.lock().push(next.generation, self.next_sequence);
        self.ends.insert(self.place.generation, self.place.offset);
        self.placed.push_back((next.generation, self.next_sequence));
        self.place = Place::at_front(&next, segment_size);
    }

    /// Begins a flush at the current end of the log, in a buffer of `size` bytes.
    pub(crate) fn begin_flush(&self, size: usize, size_max: usize) -> OpenFlush {
        let (images, sequence) = (self.files.images(), self.next_sequence);
        let mut open = OpenFlush::begin(images, size, &self.place, size_max, sequence, self.epoch);
        open.wave = self.current_wave();
        open
    }
}

impl<S> ShardLog<S> {
    pub(crate) fn note_fill(&self, writer: &Writer) {
        let used = writer.used_bytes(self.config.segment_size);
        let permille = used.saturating_mul(1000) / self.config.capacity_of_writes();
        let permille = u32::try_from(permille).unwrap_or(u32::MAX);
        self.fill.store(permille, Ordering::Relaxed);
        if permille > PACE_FROM_PERMILLE || self.behind_permille() > 0 {
            let weight = writer.flush_size / self.config.gather_size;
            self.pace_weight.store(weight as u32, Ordering::Relaxed);
            self.pace_anew.store(true, Ordering::Relaxed);
            self.pace_due.store(true, Ordering::Relaxed);
        }
    }
}
