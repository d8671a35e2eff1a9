//! All interleavings of the protocol of `BiasedLock`: no reader overlaps a writer, and readers see earlier writes.
//!
//! Loom has no `SeqCst` accesses, so the model cannot tell whether `bias.rs` and `seats.rs` still use them.
//!
//! Run with `RUSTFLAGS="--cfg loom" cargo test -p slotcask-io --test loom --release`.

#![cfg(loom)]

#[path = "../src/threads/bias.rs"]
mod bias;

mod sync {
    pub(crate) use loom::sync::atomic::{AtomicBool, AtomicU16, AtomicUsize, Ordering};

    /// Loom treats `SeqCst` accesses as `AcqRel`, and only its fences have the total order.
    pub(crate) fn store_before_load() {
        loom::sync::atomic::fence(Ordering::SeqCst);
    }

    pub(crate) fn pause(_round: u32) {
        loom::thread::yield_now();
    }
}

use bias::Bias;
use loom::cell::UnsafeCell;
use loom::sync::RwLock;
use loom::thread;
// Loom's `Arc` would abort the process when a failed model unwinds its other threads.
use std::sync::Arc;
use sync::{AtomicUsize, Ordering::SeqCst};

/// `BiasedLock` with two seats of one slot, whose bias begins at the first read. Loom fails if two accesses to `value`
/// are not ordered.
#[derive(Default)]
struct Lock {
    raw: RwLock<()>,
    bias: Bias,
    slots: [AtomicUsize; 2],
    /// Number of seats that a writer visits, as in `seats.rs`.
    used: AtomicUsize,
    value: UnsafeCell<u32>,
}

impl Lock {
    fn biased() -> Arc<Self> {
        let lock = Arc::new(Self::default());
        lock.take_seat(0);
        lock.read(0);
        lock
    }

    fn take_seat(&self, seat: usize) {
        self.used.fetch_max(seat + 1, SeqCst);
    }

    fn read(&self, seat: usize) {
        if let Some(slot) = self.bias.enter(|| &self.slots[seat..=seat]) {
            self.value.with(|_| ());
            return Bias::leave(slot);
        }
        let _raw = self.raw.read().unwrap();
        self.bias.note_read(1);
        self.value.with(|_| ());
    }

    fn write(&self, revokes: bool) {
        let _raw = self.raw.write().unwrap();
        if self.bias.was_read() && revokes {
            self.bias.revoke(|| self.slots[..self.used.load(SeqCst)].iter());
        }
        self.value.with_mut(|_| ());
    }
}

/// Two writes beside one reader on each of `seats`.
fn model(seats: &'static [usize], reads: usize, revokes: bool) {
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = Some(3);
    builder.check(move || {
        let lock = Lock::biased();
        let reader = |seat: &'static usize| {
            let lock = Arc::clone(&lock);
            thread::spawn(move || {
                lock.take_seat(*seat);
                (0..reads).for_each(|_| lock.read(*seat));
            })
        };
        let readers: Vec<_> = seats.iter().map(reader).collect();
        (0..2).for_each(|_| lock.write(revokes));
        readers.into_iter().for_each(|reader| reader.join().unwrap());
    });
}

#[test]
fn a_reader_begins_the_bias_again_between_writes() {
    model(&[0], 3, true);
}

#[test]
fn one_reader_uses_the_bias_that_another_has_begun() {
    model(&[0, 1], 1, true);
}

#[test]
fn two_readers_share_a_seat() {
    model(&[0, 0], 1, true);
}

#[test]
#[should_panic(expected = "Causality violation")]
fn the_model_catches_a_writer_that_ignores_the_bias() {
    model(&[0], 1, false);
}
