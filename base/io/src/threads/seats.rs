//! The seats of the threads. A thread takes the lowest free seat at its first use, and frees it when it ends.
//!
//! Threads that find no free seat share one. That makes them slower, but not wrong.

use crossbeam::utils::CachePadded;
use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

const SEATS: usize = 512;
/// Number of locks that the threads of a seat can read at once without taking them.
const SLOTS: usize = 7;

struct Seat {
    slots: [AtomicUsize; SLOTS],
    is_taken: AtomicBool,
}

static ALL: [CachePadded<Seat>; SEATS] = [const {
    CachePadded::new(Seat {
        slots: [const { AtomicUsize::new(0) }; SLOTS],
        is_taken: AtomicBool::new(false),
    })
}; SEATS];
/// Number of seats that threads have ever used.
static USED: AtomicUsize = AtomicUsize::new(0);
/// Number of threads that found no free seat.
static GUESTS: AtomicUsize = AtomicUsize::new(0);

/// Stands in for the seat of a thread that has none yet. It has no free slot, so that thread takes the lock.
static FULL: CachePadded<Seat> = CachePadded::new(Seat {
    slots: [const { AtomicUsize::new(1) }; SLOTS],
    is_taken: AtomicBool::new(true),
});

/// Frees a seat when its thread ends.
struct Taken(Cell<Option<&'static Seat>>);

impl Drop for Taken {
    fn drop(&mut self) {
        self.0.get().into_iter().for_each(|seat| seat.is_taken.store(false, Ordering::Relaxed));
    }
}

thread_local! {
    /// These two have no destructor, so they are cheap to read, and the destructors of other thread-locals can read them.
    static NUMBER: Cell<usize> = const { Cell::new(SEATS) };
    static SEAT: Cell<&'static CachePadded<Seat>> = const { Cell::new(&FULL) };
    static TAKEN: Taken = const { Taken(Cell::new(None)) };
}

/// The number of this thread's seat. Takes a seat if the thread has none.
#[inline(always)]
pub(super) fn number() -> usize {
    match NUMBER.get() {
        number @ ..SEATS => number,
        _ => take(),
    }
}

#[cold]
#[inline(never)]
fn take() -> usize {
    let is_won = |seat: &CachePadded<Seat>| {
        !seat.is_taken.load(Ordering::Relaxed) && !seat.is_taken.swap(true, Ordering::Relaxed)
    };
    let own = TAKEN.try_with(|taken| {
        ALL.iter().position(is_won).inspect(|number| taken.0.set(Some(&ALL[*number])))
    });
    let number = match own {
        Ok(Some(number)) => number,
        Ok(None) => GUESTS.fetch_add(1, Ordering::Relaxed) % SEATS,
        // The thread is ending.
        Err(_) => 0,
    };
    // `SeqCst`, so that a writer that must see a slot of this thread also counts its seat.
    USED.fetch_max(number + 1, Ordering::SeqCst);
    NUMBER.set(number);
    SEAT.set(&ALL[number]);
    number
}

/// As [`number`], but returns a number above all seats if the thread has none.
#[inline(always)]
pub(super) fn number_if_seated() -> usize {
    NUMBER.get()
}

/// The slots of this thread.
#[inline(always)]
pub(super) fn own_slots() -> &'static [AtomicUsize] {
    &SEAT.get().slots
}

/// Number of seats that [`all_slots`] visits.
#[inline]
pub(super) fn used() -> usize {
    USED.load(Ordering::SeqCst)
}

/// The slots of all threads.
pub(super) fn all_slots() -> impl Iterator<Item = &'static AtomicUsize> {
    ALL[..used()].iter().flat_map(|seat| &seat.slots)
}
