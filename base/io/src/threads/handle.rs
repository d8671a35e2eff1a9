//! A shared pointer that each thread can count on a cache line of its own.

use super::seats;
use std::fmt;
use std::ops::Deref;
use std::ptr::NonNull;
use std::sync::{Arc, OnceLock};

/// Number of seats whose counts are listed together.
const ROW: usize = 16;

/// Like an [`Arc`], for values that many threads hold for a short time. [`Handle::local`] returns a clone that is
/// counted with those of the same thread only. The value is dropped with its last handle of either kind.
///
/// Each count also has an `L`, for data of which each thread has its own.
pub struct Handle<T, L = ()> {
    /// The value of `count`. Reading it here saves a dependent load.
    value: NonNull<T>,
    count: Arc<Count<T, L>>,
}

/// The alignment keeps the counters of its `Arc` on a cache line of their own.
#[repr(align(64))]
struct Count<T, L> {
    value: Arc<T>,
    own: L,
    /// The counts of the seats. `None` in such a count: the references form no cycle.
    locals: Option<Locals<T, L>>,
}

type Locals<T, L> = OnceLock<Box<Row<T, L>>>;

#[repr(align(64))]
struct Row<T, L> {
    counts: [OnceLock<Arc<Count<T, L>>>; ROW],
    next: Locals<T, L>,
}

// SAFETY: `value` is only a copy of the pointer in `count`, so a handle is as thread-safe as `Arc<Count<T, L>>`.
unsafe impl<T: Send + Sync, L: Send + Sync> Send for Handle<T, L> {}
// SAFETY: as for `Send`.
unsafe impl<T: Send + Sync, L: Send + Sync> Sync for Handle<T, L> {}

impl<T, L: Default> Handle<T, L> {
    /// Creates the first handle of a value.
    pub fn new(value: T) -> Self {
        let (value, locals) = (Arc::new(value), Some(OnceLock::new()));
        let pointer = NonNull::from(&*value);
        Self { value: pointer, count: Arc::new(Count { value, own: L::default(), locals }) }
    }

    /// Returns a clone for use on this thread. It may move to another one. All further clones of it share its count, so
    /// hand out `clone` to code that may spread the handle over threads.
    #[inline(always)]
    #[must_use]
    pub fn local(&self) -> Self {
        let count = self.count.locals.as_ref().map_or(&self.count, |locals| {
            let known =
                locals.get().and_then(|row| row.counts.get(seats::number_if_seated())?.get());
            known.unwrap_or_else(|| self.count_of_seat(locals))
        });
        Self { value: self.value, count: Arc::clone(count) }
    }

    /// Returns whether a result of this handle's [`Handle::local`] on this thread still exists, or a clone of one.
    pub fn has_local(this: &Self) -> bool {
        // The list of seats and the new handle hold the count too.
        Arc::strong_count(&this.local().count) > 2
    }

    /// As [`Handle::has_local`], for any thread.
    pub fn has_locals(this: &Self) -> bool {
        let first = this.count.locals.as_ref().and_then(OnceLock::get);
        let counts = std::iter::successors(first, |row| row.next.get()).flat_map(|row| &row.counts);
        counts.filter_map(OnceLock::get).any(|count| Arc::strong_count(count) > 1)
    }

    /// Finds or creates the count of this thread's seat.
    #[inline(never)]
    fn count_of_seat<'a>(&self, mut locals: &'a Locals<T, L>) -> &'a Arc<Count<T, L>> {
        let new_row = || Row { counts: [const { OnceLock::new() }; ROW], next: OnceLock::new() };
        let new_count =
            || Count { value: Arc::clone(&self.count.value), own: L::default(), locals: None };
        let mut seat = seats::number();
        loop {
            let row = locals.get_or_init(|| Box::new(new_row()));
            match row.counts.get(seat) {
                Some(count) => return count.get_or_init(|| Arc::new(new_count())),
                None => (locals, seat) = (&row.next, seat - ROW),
            }
        }
    }
}

impl<T, L> Handle<T, L> {
    /// The data of this handle's count. For the result of [`Handle::local`], it is that of the thread.
    #[inline]
    pub fn own(this: &Self) -> &L {
        &this.count.own
    }

    /// Returns whether the value has another handle than this one, which must not be local.
    pub fn is_shared(this: &Self) -> bool
    where
        L: Default,
    {
        Arc::strong_count(&this.count) > 1 || Self::has_locals(this)
    }

    /// Returns whether two handles point to the same value.
    #[inline]
    pub fn ptr_eq(this: &Self, other: &Self) -> bool {
        this.value == other.value
    }

    /// Converts the handle to a plain shared pointer.
    pub fn into_arc(this: Self) -> Arc<T> {
        Arc::clone(&this.count.value)
    }
}

impl<T, L> Clone for Handle<T, L> {
    #[inline]
    fn clone(&self) -> Self {
        Self { value: self.value, count: Arc::clone(&self.count) }
    }
}

impl<T, L> Deref for Handle<T, L> {
    type Target = T;

    #[inline(always)]
    fn deref(&self) -> &T {
        // SAFETY: `value` points into the `Arc<T>` that `count` owns, so the value lives as long as `self`, and no one
        // can borrow it mutably.
        unsafe { self.value.as_ref() }
    }
}

impl<T: fmt::Debug, L> fmt::Debug for Handle<T, L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        T::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Barrier;

    #[test]
    fn the_value_is_dropped_with_its_last_handle_of_any_thread() {
        const THREADS: usize = 3 * ROW;
        let (alive, together) = (Arc::new(()), Barrier::new(THREADS));
        let first = Handle::<_>::new(Arc::clone(&alive));
        let take = || {
            let local = first.local();
            assert!(Arc::ptr_eq(&local.count, &first.local().count));
            assert!(Arc::ptr_eq(&local.count, &local.local().count));
            assert!(!Arc::ptr_eq(&local.count, &first.count) && Handle::ptr_eq(&local, &first));
            together.wait();
            local
        };
        let mut locals: Vec<_> = std::thread::scope(|scope| {
            let threads: Vec<_> = (0..THREADS).map(|_| scope.spawn(take)).collect();
            threads.into_iter().map(|thread| thread.join().unwrap()).collect()
        });
        locals.truncate(1);
        assert!(Handle::has_locals(&first));
        drop(first);
        assert!(Arc::ptr_eq(&locals[0], &alive) && Arc::strong_count(&alive) == 2);
        drop(locals);
        assert_eq!(Arc::strong_count(&alive), 1);
    }
}
