//! Locks and reference counts whose readers write no cache line that another thread writes.
//!
//! One line that all cores write limits them together to some million calls a second. Here each thread has a *seat*: a
//! number, and a cache line in which it announces the locks that it reads.

mod bias;
mod handle;
mod line;
mod lock;
mod seats;

pub use handle::Handle;
pub use line::ReaderLine;
pub use lock::{BiasedLock, ReadGuard, WriteGuard};

/// The primitives of [`bias`]. Its model in `tests/loom.rs` replaces this module.
mod sync {
    pub(super) use std::sync::atomic::{AtomicBool, AtomicU16, AtomicUsize, Ordering};

    /// Marks a place where `SeqCst` accesses order a store before a load. They need no fence.
    #[inline(always)]
    pub(super) const fn store_before_load() {}

    /// Waits for a reader. It usually needs under a microsecond, but it may have lost its core. A yield would then put
    /// the writer behind all other readers, so it sleeps.
    pub(super) fn pause(round: u32) {
        match round {
            ..200 => std::hint::spin_loop(),
            _ => std::thread::sleep(std::time::Duration::from_micros(20)),
        }
    }
}
