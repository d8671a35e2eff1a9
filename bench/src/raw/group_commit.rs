//! A bare group-commit loop: threads append 120-byte records to a buffer under a mutex. One of the waiting threads
//! writes the buffer with O_DIRECT and syncs it, while the next buffer fills.
//!
//! Invariants
//!  - at most one flush is in flight. `gathering` is the number of the next flush.
//!  - a thread waits on the condition variable of its own flush's parity, so the end of a flush wakes only the threads
//!    of that flush. Before them, one thread of the next flush is woken to lead it.

use super::disk::BLOCK;
use super::log::RawLog;
use crate::engine::Outcome;
use slotcask_io::AlignedBuf;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

/// Size of a record: the log bytes of a put in the workload.
pub const RECORD_SIZE: usize = 120;
/// Maximum bytes of one flush. Additional threads would wait for the next one.
const BUFFER_SIZE: usize = 1 << 20;

struct State {
    buffer: AlignedBuf,
    spare: Option<AlignedBuf>,
    used: usize,
    /// Number of the flush that is collecting records.
    gathering: u64,
    /// Flushes up to this number are on the device.
    durable: u64,
    flushing: bool,
    /// Number of threads that wait for the flush that is collecting records.
    waiting: usize,
}

/// A log without a file format.
pub struct GroupCommit<'a> {
    file: &'a RawLog,
    state: Mutex<State>,
    parity: [Condvar; 2],
}

impl<'a> GroupCommit<'a> {
    /// Creates a log that appends to `file`.
    #[must_use]
    pub fn new(file: &'a RawLog) -> Self {
        Self {
            file,
            state: Mutex::new(State {
                buffer: AlignedBuf::zeroed(BUFFER_SIZE),
                spare: Some(AlignedBuf::zeroed(BUFFER_SIZE)),
                used: 0,
                gathering: 1,
                durable: 0,
                flushing: false,
                waiting: 0,
            }),
            parity: [Condvar::new(), Condvar::new()],
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends a record; returns when it is on the device.
    ///
    /// # Panics
    /// When more threads append at once than a buffer holds records.
    pub fn append(&self, record: &[u8; RECORD_SIZE]) -> Outcome<()> {
        let mut state = self.lock();
        let used = state.used;
        state.buffer[used..used + RECORD_SIZE].copy_from_slice(record);
        state.used += RECORD_SIZE;
        let mine = state.gathering;
        while state.flushing && state.durable < mine {
            state.waiting += usize::from(state.gathering == mine);
            state = self.parity[(mine % 2) as usize]
                .wait(state)
                .unwrap_or_else(PoisonError::into_inner);
        }
        if state.durable >= mine { Ok(()) } else { self.flush(state) }
    }

    fn flush(&self, mut state: MutexGuard<'_, State>) -> Outcome<()> {
        let spare = state.spare.take().expect("one flush is in flight at a time");
        let buffer = std::mem::replace(&mut state.buffer, spare);
        let len = state.used.next_multiple_of(BLOCK);
        let mine = state.gathering;
        state.used = 0;
        state.gathering += 1;
        state.waiting = 0;
        state.flushing = true;
        drop(state);
        let written = self.file.append(&buffer[..len]);
        let mut state = self.lock();
        state.spare = Some(buffer);
        state.flushing = false;
        state.durable = mine;
        let next_waits = state.waiting > 0;
        drop(state);
        if next_waits {
            self.parity[((mine + 1) % 2) as usize].notify_one();
        }
        self.parity[(mine % 2) as usize].notify_all();
        written
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_thread_gets_through() {
        let dir = tempfile::tempdir().unwrap();
        let file = RawLog::create(&dir.path().join("log")).unwrap();
        let log = GroupCommit::new(&file);
        std::thread::scope(|scope| {
            for thread in 0..8_u8 {
                let log = &log;
                scope.spawn(move || {
                    for _ in 0..50 {
                        log.append(&[thread; RECORD_SIZE]).unwrap();
                    }
                });
            }
        });
        let state = log.lock();
        assert_eq!((state.used, state.flushing, state.durable + 1), (0, false, state.gathering));
    }
}
