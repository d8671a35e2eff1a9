//! Reads and writes of single rows in the pages of a table.

use super::budget::{Budget, charged};
use super::node::{Node, Siblings};
use super::page::{FILL, Found, PAGE_SIZE, Page};
use super::row::Row;
use slotcask_io::{BiasedLock, Block, ReadGuard, WriteGuard};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Number of pages that one eviction step sweeps.
const PAGES_PER_STEP: usize = 8;

/// The rows of one table on one shard, in the byte order of their keys. May be shared by threads.
pub struct Pages {
    root: BiasedLock<Node>,
    pub(super) budget: Arc<Budget>,
    /// Bytes of the values and their sequences.
    values: AtomicUsize,
    /// Bytes of the keys that lie outside the pages.
    long: AtomicUsize,
}

/// Bytes that a row adds to [`Pages::values`] and [`Pages::long`].
pub(super) type Sizes = (usize, usize);

#[inline]
pub(super) fn sizes_of(row: Option<&Row<'_>>) -> Sizes {
    row.map_or((0, 0), |row| (row.value_size(), row.long_size()))
}

impl Pages {
    /// Creates a table without rows, whose values count against `budget`.
    #[must_use]
    pub fn new(budget: &Arc<Budget>) -> Arc<Self> {
        let (root, values, long) = Default::default();
        let pages = Arc::new(Self { root, budget: Arc::clone(budget), values, long });
        budget.add(&pages);
        pages
    }

    #[inline]
    pub(super) fn shared(&self) -> ReadGuard<'_, Node> {
        self.root.read()
    }

    pub(super) fn exclusive(&self) -> WriteGuard<'_, Node> {
        self.root.write()
    }

    /// Updates the totals after a change of a row, under the same lock.
    #[inline]
    pub(super) fn count(&self, before: Sizes, after: Sizes) {
        if after.0 != before.0 {
            self.values.fetch_add(after.0.wrapping_sub(before.0), Relaxed);
            self.budget.values.fetch_add(after.0.wrapping_sub(before.0), Relaxed);
        }
        if after.1 != before.1 {
            self.long.fetch_add(after.1.wrapping_sub(before.1), Relaxed);
        }
    }

    /// Allocates a page. Small tables use the heap, because the pool allocates a whole huge page at
    /// once.
    pub(super) fn new_page(&self, is_small: bool) -> Page {
        Page::new(match is_small {
            true => Block::on_heap(vec![0; PAGE_SIZE]),
            false => self.budget.pool.take(),
        })
    }

    /// Passes the row of `key` to `f`, under the lock of its page.
    #[inline]
    pub fn get<T>(&self, key: &[u8], f: impl FnOnce(Option<Row<'_>>) -> T) -> T {
        let root = self.shared();
        let page = root.page_of(key).read();
        let at = page.search(key).ok();
        f(at.map(|at| {
            page.mark(at..at + 1);
            page.row(at)
        }))
    }

    /// Brings the memory that a put of `key` will change into the processor's cache.
    pub fn warm(&self, key: &[u8]) {
        let root = self.shared();
        let page = root.page_of(key).read_before_write();
        if page.search(key).is_err() {
            page.prefetch_for(64);
        }
    }

    /// Adds or replaces a row, whose value must [fit](Row::fits). The callback `then` runs before any reader sees the
    /// change. Its argument is true if a row was replaced.
    #[inline]
    pub fn put<T>(&self, row: &Row<'_>, then: impl FnOnce(bool) -> T) -> T {
        self.put_if(row, |_| true, then).expect("the put has no condition")
    }

    /// Puts an evicted value back. If the stored row has no value and the callback `stands` returns true, `row`
    /// replaces the stored row. The callback runs under the page's lock.
    pub fn restore(&self, row: &Row<'_>, stands: impl Fn() -> bool) {
        self.put_if(row, |old| old.is_some_and(|old| old.value.is_none()) && stands(), |_| ());
    }

    #[inline]
    fn put_if<T>(
        &self,
        row: &Row<'_>,
        allows: impl Fn(Option<&Row<'_>>) -> bool,
        then: impl FnOnce(bool) -> T,
    ) -> Option<T> {
        debug_assert!(row.value.is_none_or(|value| Row::fits(row.key.len(), value.bytes.len())));
        {
            let root = self.shared();
            let mut page = root.page_of(row.key).write();
            let (found, before) = find(&page, row, &allows)?;
            if page.put(found, row) {
                self.count(before, sizes_of(Some(row)));
                return Some(then(found.is_ok()));
            }
        }
        self.split_if(row, allows, then)
    }

    /// Like [`Pages::put`], for a row whose page is full.
    pub(super) fn put_splitting<T>(&self, row: &Row<'_>, then: impl FnOnce(bool) -> T) -> T {
        self.split_if(row, |_| true, then).expect("the put has no condition")
    }

    fn split_if<T>(
        &self,
        row: &Row<'_>,
        allows: impl Fn(Option<&Row<'_>>) -> bool,
        then: impl FnOnce(bool) -> T,
    ) -> Option<T> {
        let mut root = self.exclusive();
        let is_small = root.is_small();
        let (found, before) = root.change(row.key, |mut siblings, at| {
            let page = siblings.page(at);
            let (found, before) = find(page, row, allows)?;
            if !page.put(found, row) {
                let mut right = self.new_page(is_small);
                let separator = page.split(found, row, &mut right);
                siblings.insert(at + 1, &separator, right);
            }
            Some((found, before))
        })?;
        self.count(before, sizes_of(Some(row)));
        Some(then(found.is_ok()))
    }

    /// Removes the row of `key`. The callback `then` runs before any reader sees the change. Its argument is true if
    /// the row existed.
    #[inline]
    pub fn remove<T>(&self, key: &[u8], then: impl FnOnce(bool) -> T) -> T {
        let (result, is_sparse) = {
            let root = self.shared();
            let mut page = root.page_of(key).write();
            let Ok(at) = page.search(key) else { return then(false) };
            self.count(sizes_of(Some(&page.row(at))), (0, 0));
            let before = page.used();
            page.remove(at);
            (then(true), has_shrunk(before, page.used()))
        };
        self.join_pages(is_sparse.then_some(key).into_iter());
        result
    }

    /// Removes the pages of these keys if they are empty, and joins small ones with a neighbour.
    #[inline]
    pub(super) fn join_pages<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) {
        let mut root = None;
        keys.for_each(|key| root.get_or_insert_with(|| self.exclusive()).change(key, join));
    }

    /// Removes all rows. The callback `then` runs before any reader sees the change.
    pub fn clear(&self, then: impl FnOnce()) {
        self.replace(Node::default(), (0, 0), then);
    }

    pub(super) fn replace(&self, new: Node, sizes: Sizes, then: impl FnOnce()) {
        let mut root = self.exclusive();
        let old = std::mem::replace(&mut *root, new);
        self.count((self.values.load(Relaxed), self.long.load(Relaxed)), sizes);
        then();
        drop(root);
        drop(old);
    }

    /// Sweeps up to [`PAGES_PER_STEP`] pages, starting with the page of `key`, and evicts their
    /// unread values. Returns a key of the next page, if there is one.
    pub(super) fn evict_from(&self, key: &[u8]) -> Option<Vec<u8>> {
        if self.values.load(Relaxed) == 0 {
            return None;
        }
        self.exclusive().change(key, |mut siblings, mut at| {
            for step in 1.. {
                self.count((siblings.page(at).evict(), 0), (0, 0));
                if at > 0 && is_to_pack(&mut siblings, at - 1) && siblings.pack(at - 1) {
                    at -= 1;
                }
                if step == PAGES_PER_STEP || at + 1 == siblings.len() {
                    break;
                }
                at += 1;
            }
            siblings.end_of(at).map(<[u8]>::to_vec)
        })
    }

    /// Allocated memory in bytes, without the part that the budget counts.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        let (all, values) = (self.shared().memory_bytes(), self.values.load(Relaxed));
        // The keys' memory is the total minus the memory charged for values. That estimate is too low if pages are
        // fuller than the budget assumes, so apply a lower bound.
        let keys = all.saturating_sub(charged(values)).max(all.saturating_sub(values) / 2);
        (keys + self.long.load(Relaxed)) as u64
    }
}

/// Finds the place of a row in its page, and the sizes of the row that it replaces. Returns `None` unless `allows`
/// accepts that row.
#[inline]
fn find(
    page: &Page,
    row: &Row<'_>,
    allows: impl Fn(Option<&Row<'_>>) -> bool,
) -> Option<(Found, Sizes)> {
    let found = page.search(row.key);
    let old = found.ok().map(|at| page.row(at));
    allows(old.as_ref()).then(|| (found, sizes_of(old.as_ref())))
}

/// True if removals have taken a page below a size at which it tries to join a neighbour.
#[inline]
pub(super) fn has_shrunk(before: usize, used: usize) -> bool {
    [PAGE_SIZE / 4, PAGE_SIZE / 16, 1].into_iter().any(|size| before >= size && used < size)
}

/// Returns whether page `left` should take rows from its right neighbour. Well-filled pages are packed only if all
/// their rows fit in one page; otherwise each pack would leave a sparse page that triggers another pack.
fn is_to_pack(siblings: &mut Siblings<'_>, left: usize) -> bool {
    let (a, b) = (siblings.page(left).used(), siblings.page(left + 1).used());
    a + b <= FILL || a.min(b) < PAGE_SIZE / 8 * 3 && a.max(b) < PAGE_SIZE / 16 * 13
}

/// Removes a page that is empty, or joins it with a neighbour if both are small.
fn join(mut siblings: Siblings<'_>, at: usize) {
    if siblings.page(at).len() == 0 {
        return siblings.remove(at);
    }
    for left in at.saturating_sub(1)..(at + 1).min(siblings.len() - 1) {
        if siblings.page(left).used() + siblings.page(left + 1).used() <= PAGE_SIZE / 4 * 3 {
            siblings.pack(left);
            return;
        }
    }
}

impl Drop for Pages {
    fn drop(&mut self) {
        self.budget.values.fetch_sub(*self.values.get_mut(), Relaxed);
    }
}

impl fmt::Debug for Pages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pages").field("values", &self.values).finish_non_exhaustive()
    }
}
