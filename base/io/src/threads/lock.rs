//! A read-write lock for data that many threads read, and few write.

use super::bias::Bias;
use super::line::ReaderLine;
use super::seats;
use parking_lot::RawRwLock;
use parking_lot::lock_api::RawRwLock as _;
use std::cell::UnsafeCell;
use std::fmt;
use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};
use std::sync::atomic::AtomicUsize;

/// The bias begins after this many reads without a write, plus some for each seat. The next writer visits all seats,
/// and the reads before the bias pay for that.
const READS_MIN: usize = 16;
const READS_PER_SEAT: usize = 2;

/// A read-write lock without poisoning. After some reads without a write, further readers write only to a cache line of
/// their own thread, until the next write. Between frequent writes it works like a plain lock.
///
/// A thread must not read a lock twice at once, because a waiting writer blocks the second read.
pub struct BiasedLock<T> {
    raw: RawRwLock,
    bias: Bias,
    line: ReaderLine,
    value: UnsafeCell<T>,
}

// SAFETY: the guards give `&T` to many threads or `&mut T` to one, as those of any read-write lock.
unsafe impl<T: Send + Sync> Sync for BiasedLock<T> {}

/// Shared access to the value of a [`BiasedLock`].
#[must_use]
pub struct ReadGuard<'a, T> {
    lock: &'a BiasedLock<T>,
    /// The slot that announces this reader; `None` if it holds the raw lock.
    slot: Option<&'static AtomicUsize>,
    on_its_thread: PhantomData<*const ()>,
}

/// Exclusive access to the value of a [`BiasedLock`].
#[must_use]
pub struct WriteGuard<'a, T> {
    lock: &'a BiasedLock<T>,
    on_its_thread: PhantomData<*const ()>,
}

impl<T> BiasedLock<T> {
    /// Creates an unlocked lock.
    pub fn new(value: T) -> Self {
        let (bias, line) = Default::default();
        Self { raw: RawRwLock::INIT, bias, line, value: UnsafeCell::new(value) }
    }

    /// Waits until no thread writes, and returns shared access.
    #[inline(always)]
    pub fn read(&self) -> ReadGuard<'_, T> {
        let slot = self.bias.enter(seats::own_slots);
        if slot.is_none() {
            lock_shared(&self.raw, &self.line, &self.bias);
        }
        ReadGuard { lock: self, slot, on_its_thread: PhantomData }
    }

    /// As [`BiasedLock::read`], for a thread that is about to write. It does not count towards the bias.
    #[inline(always)]
    pub fn read_before_write(&self) -> ReadGuard<'_, T> {
        self.raw.lock_shared();
        ReadGuard { lock: self, slot: None, on_its_thread: PhantomData }
    }

    /// Waits until no other thread reads or writes, and returns exclusive access.
    #[inline(always)]
    pub fn write(&self) -> WriteGuard<'_, T> {
        self.raw.lock_exclusive();
        if self.bias.was_read() {
            revoke(&self.bias);
        }
        WriteGuard { lock: self, on_its_thread: PhantomData }
    }

    /// The value, without locking.
    #[inline]
    pub const fn get_mut(&mut self) -> &mut T {
        self.value.get_mut()
    }

    /// Returns the value.
    pub fn into_inner(self) -> T {
        self.value.into_inner()
    }
}

#[inline]
fn lock_shared(raw: &RawRwLock, line: &ReaderLine, bias: &Bias) {
    seats::number();
    if !raw.try_lock_shared() {
        line.wait(|| raw.try_lock_shared().then_some(()), || raw.lock_shared());
    }
    bias.note_read((READS_MIN + READS_PER_SEAT * seats::used()) as u16);
}

#[inline(never)]
fn revoke(bias: &Bias) {
    bias.revoke(seats::all_slots);
}

impl<T> Deref for ReadGuard<'_, T> {
    type Target = T;

    #[inline(always)]
    fn deref(&self) -> &T {
        // SAFETY: no `WriteGuard` exists. This guard either holds the raw lock, or its slot has the lock's id and it
        // saw the bias afterwards. `write` then waits for the slot, as `bias.rs` shows. The id is the lock's address,
        // which cannot change while the guard borrows the lock.
        unsafe { &*self.lock.value.get() }
    }
}

impl<T> Drop for ReadGuard<'_, T> {
    #[inline(always)]
    fn drop(&mut self) {
        match self.slot {
            Some(slot) => Bias::leave(slot),
            // SAFETY: a guard without a slot holds the raw lock, which `read` took on this thread.
            None => unsafe { self.lock.raw.unlock_shared() },
        }
    }
}

impl<T> Deref for WriteGuard<'_, T> {
    type Target = T;

    #[inline(always)]
    fn deref(&self) -> &T {
        // SAFETY: see `deref_mut`.
        unsafe { &*self.lock.value.get() }
    }
}

impl<T> DerefMut for WriteGuard<'_, T> {
    #[inline(always)]
    fn deref_mut(&mut self) -> &mut T {
        // SAFETY: no other guard exists. This one holds the raw lock exclusively, and `write` has ended the bias and
        // waited for its readers. Only a holder of the raw lock can begin the bias again.
        unsafe { &mut *self.lock.value.get() }
    }
}

impl<T> Drop for WriteGuard<'_, T> {
    #[inline(always)]
    fn drop(&mut self) {
        // SAFETY: the guard holds the raw lock, which `write` took on this thread.
        unsafe { self.lock.raw.unlock_exclusive() }
    }
}

impl<T: Default> Default for BiasedLock<T> {
    fn default() -> Self {
        Self::new(T::default())
    }
}

impl<T> From<T> for BiasedLock<T> {
    fn from(value: T) -> Self {
        Self::new(value)
    }
}

impl<T> fmt::Debug for BiasedLock<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BiasedLock").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

    fn biased<T>(value: T) -> BiasedLock<T> {
        let lock = BiasedLock::new(value);
        assert!((0..2000).any(|_| lock.read().slot.is_some()), "reads begin the bias");
        lock
    }

    #[test]
    fn a_writer_waits_for_a_reader_that_has_bypassed_the_lock() {
        let (lock, has_left) = (biased(0), AtomicBool::new(false));
        let reading = lock.read();
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                *lock.write() = 1;
                has_left.load(SeqCst)
            });
            while !lock.raw.is_locked() && !writer.is_finished() {
                std::thread::yield_now();
            }
            (0..1000).for_each(|_| std::thread::yield_now());
            assert_eq!(*reading, 0);
            has_left.store(true, SeqCst);
            drop(reading);
            assert!(writer.join().unwrap());
        });
        assert!(lock.read().slot.is_none(), "a write ends the bias");
    }

    #[test]
    fn a_reader_without_a_free_slot_takes_the_lock() {
        let locks: Vec<_> = (0..12).map(biased).collect();
        let guards: Vec<_> = locks.iter().map(BiasedLock::read).collect();
        assert!(guards.iter().map(|guard| **guard).eq(0..12));
        assert!(guards[11].slot.is_none() && locks[11].raw.is_locked());
        drop(guards);
        locks.iter().for_each(|lock| *lock.write() = 0);
    }

    #[test]
    fn more_threads_than_seats_never_see_half_of_a_write() {
        const THREADS: usize = 600;
        let (lock, all_seated) = (BiasedLock::new((0, 0)), Barrier::new(THREADS));
        let work = || {
            seats::number();
            all_seated.wait();
            for _ in 0..3000 {
                let pair = lock.read();
                assert_eq!(pair.0, pair.1);
            }
            let mut pair = lock.write();
            pair.0 += 1;
            std::thread::yield_now();
            pair.1 += 1;
        };
        std::thread::scope(|scope| (0..THREADS).for_each(|_| _ = scope.spawn(work)));
        assert_eq!(lock.into_inner(), (THREADS, THREADS));
    }
}
