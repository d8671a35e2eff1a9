//! Writes and syncs one wave. Only the holder of the flush role calls this.

use super::{Member, Waves};
use crate::commit::PANICKED;
use crate::open_flush::OpenFlush;
use crate::shard::ShardLog;
use parking_lot::{Condvar, Mutex};
use slotcask_format::mutants;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// After its own part, the holder of the role looks this often whether the others are synced, before it sleeps. That takes
/// about 100 µs. The other threads began a wake-up later, and a second wake-up would add a sixth to a lone transaction.
const LOOKS: u32 = 400;
/// Spins between two looks.
const SPINS: u32 = 16;
/// The holder sleeps at once if a part has more records: its writers need the core.
const SPINS_UP_TO: u32 = 4;

/// The parts of the wave in flight that wait for a thread. The holder of the role writes those that no other one takes.
pub(super) struct Parts {
    /// By shard.
    offered: Vec<Mutex<Option<OpenFlush>>>,
    /// Number of offered parts that are not synced yet.
    pending: Mutex<usize>,
    synced: Condvar,
}

impl Parts {
    pub(super) fn new(shards: usize) -> Self {
        let offered = std::iter::repeat_with(Mutex::default).take(shards).collect();
        Self { offered, pending: Mutex::new(0), synced: Condvar::new() }
    }

    /// Waits until all offered parts are synced. Sleeps only after this number of looks.
    fn await_synced(&self, looks: u32) {
        for _ in (0..looks).take_while(|_| *self.pending.lock() > 0) {
            (0..SPINS).for_each(|_| std::hint::spin_loop());
        }
        self.synced.wait_while(&mut self.pending.lock(), |pending| *pending > 0);
    }
}

/// Poisons all logs if its thread panics, and counts an offered part as done.
struct Flushing<'a, S> {
    waves: &'a Waves<S>,
    is_offered: bool,
}

impl<S> Drop for Flushing<'_, S> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.waves.poison(&PANICKED.into());
        }
        if self.is_offered {
            *self.waves.parts.pending.lock() -= 1;
            self.waves.parts.synced.notify_one();
        }
    }
}

impl<S> Waves<S> {
    /// Ends the oldest wave that is not durable, and makes it durable. A failure poisons all logs.
    pub(super) fn flush(&self, own: &ShardLog<S>) {
        let members = Vec::from_iter(self.members());
        if members.len() < self.shards.len() {
            return self.poison(&"the store was dropped".into());
        }
        // The role alone knows of a panic of its holder between two waves.
        if let Some(cause) = self.commit.poison_cause() {
            if !own.commit.is_poisoned() {
                own.poison(cause);
            }
            return;
        }
        let _flushing = Flushing { waves: self, is_offered: false };
        let mut wave = self.commit.durable() + 1;
        let Some((mut parts, mut position)) = self.take(wave, &members) else { return };
        if mutants::active("next_wave_does_not_wait")
            && let Some((more, later)) = self.take(wave + 1, &members)
        {
            parts.extend(more);
            (wave, position) = (wave + 1, later);
        }
        self.time_ms.fetch_max(own.now_ms(), Ordering::Relaxed);
        let logs = || members.iter().map(|member| member.log()).zip(&*position);
        if mutants::active("ack_before_sync") {
            logs().for_each(|(log, last)| log.advance(*last));
        }
        self.write_all(parts, own);
        if !self.commit.is_poisoned() {
            logs().for_each(|(log, last)| log.advance(*last));
            *self.position.lock() = position;
            self.commit.advance(wave);
        }
    }

    /// Ends `wave`, and returns its parts and its position; `None` if the logs are poisoned.
    fn take<'a>(&self, wave: u64, members: &'a [Arc<dyn Member<S>>]) -> Option<Taken<'a, S>> {
        self.commit.begin(wave);
        let is_cut_short = self.counter.end(wave);
        let mut parts = Vec::new();
        for (member, (_, taken)) in members.iter().zip(&self.shards) {
            if let Some(part) = member.log().take_part(wave, is_cut_short) {
                taken.store(part.last_sequence(), Ordering::Release);
                parts.push((&**member, part));
            }
        }
        // A follower may have failed in the middle of a part while this thread waited for that shard's lock.
        if self.commit.is_poisoned() {
            return None;
        }
        self.begun.store(wave, Ordering::Release);
        let taken = self.shards.iter().map(|(_, taken)| taken.load(Ordering::Relaxed));
        let position: Arc<[u64]> = taken.collect();
        for (_, part) in &parts {
            // An opening cannot drop a flush without records, so that must not depend on the other parts.
            let durable = (part.count == 0).then(|| self.position.lock().clone());
            part.append_position(&durable.unwrap_or_else(|| named(&position, &parts)));
        }
        Some((parts, position))
    }

    /// Writes and syncs the parts of a wave, on the threads of their shards if those run.
    fn write_all(&self, mut parts: Vec<Part<'_, S>>, own: &ShardLog<S>) {
        let is_small = parts.iter().all(|(_, part)| part.count <= SPINS_UP_TO);
        let here = parts.iter().position(|(member, _)| std::ptr::eq(member.log(), own));
        let Some(first) = (!parts.is_empty()).then(|| parts.remove(here.unwrap_or(0))) else {
            return;
        };
        let (mut kept, mut offered) = (vec![first], Vec::new());
        for (member, part) in parts {
            let slot = &self.parts.offered[usize::from(member.log().ident.shard)];
            *self.parts.pending.lock() += 1;
            *slot.lock() = Some(part);
            if member.call_writer() {
                offered.push(member);
            } else if let Some(part) = slot.lock().take() {
                *self.parts.pending.lock() -= 1;
                kept.push((member, part));
            }
        }
        let write = |(member, part): &Part<'_, S>| self.write(member.log(), part);
        let written = Vec::from_iter(kept.iter().map(write));
        for ((member, part), written) in kept.into_iter().zip(written) {
            member.log().finish_part(part, written);
        }
        // A thread that has not woken by now is slower than this one.
        offered.into_iter().for_each(|member| _ = self.write_offered(member.log()));
        self.parts.await_synced(if is_small { LOOKS } else { 0 });
    }

    fn write(&self, log: &ShardLog<S>, part: &OpenFlush) -> Written {
        let is_shared = !mutants::active("parts_have_own_times");
        let time_ms = if is_shared { self.time_ms.load(Ordering::Relaxed) } else { log.now_ms() };
        log.write_flush(part, time_ms)
    }

    /// Writes and syncs the offered part of `log`. Returns false if there is none.
    fn write_offered(&self, log: &ShardLog<S>) -> bool {
        let part = self.parts.offered[usize::from(log.ident.shard)].lock().take();
        let Some(part) = part else { return false };
        let _flushing = Flushing { waves: self, is_offered: true };
        let written = self.write(log, &part);
        log.finish_part(part, written);
        true
    }
}

/// A shard with its flush of a wave.
type Part<'a, S> = (&'a dyn Member<S>, OpenFlush);

/// The parts of a wave, and its position.
type Taken<'a, S> = (Vec<Part<'a, S>>, Arc<[u64]>);

type Written = Result<crate::flush::Sent, slotcask_io::IoError>;

/// The position as the parts name it.
fn named<S>(position: &Arc<[u64]>, parts: &[Part<'_, S>]) -> Arc<[u64]> {
    if !mutants::active("position_names_only_parts") {
        return Arc::clone(position);
    }
    let has_part = |at| parts.iter().any(|(it, _)| usize::from(it.log().ident.shard) == at);
    position.iter().enumerate().map(|(at, last)| if has_part(at) { *last } else { 0 }).collect()
}

impl<S> ShardLog<S> {
    /// Writes and syncs this log's part of the wave in flight, unless another thread has taken it. See
    /// [`Member::call_writer`].
    pub fn write_part(&self) {
        if self.waves.get().is_some_and(|waves| waves.write_offered(self)) {
            self.files.images().settle();
        }
    }

    /// Takes the log's part of `wave`, which has ended. `is_cut_short` tells that no full flush has ended it.
    fn take_part(&self, wave: u64, is_cut_short: bool) -> Option<OpenFlush> {
        let writer = &mut self.lock().locked.writer;
        let skips = !is_cut_short && mutants::active("wave_skips_open_flushes");
        let open =
            writer.open_flush.as_ref().filter(|it| it.count > 0 && it.wave <= wave && !skips);
        if let Some(size) = open.map(OpenFlush::size) {
            if size >= self.config.gather_size / 2 && !is_cut_short {
                writer.stream.count(size);
            }
            writer.close_gather();
        }
        let part = (writer.queue.front()?.wave <= wave).then(|| writer.take_queued())??;
        // A small part alone ends no stream: another shard may have reached the end of its file.
        if is_cut_short {
            writer.stream.interrupt(self.config.stream_size());
        }
        Some(part)
    }

    fn finish_part(&self, part: OpenFlush, written: Written) {
        if self.sync_flush(&part, written) {
            if mutants::active("part_is_durable_alone") {
                self.advance(part.last_sequence());
            }
            self.release_flush(part);
        }
    }
}
