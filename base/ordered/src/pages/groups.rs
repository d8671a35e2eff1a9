//! Changes of several rows under one lock of the tree.
//!
//! A group first finds all of its pages and requests their memory, so that the waits overlap. It then changes the rows
//! in their order. Neighbouring keys share the search for their page, and its lock.

use super::node::Node;
use super::page::Page;
use super::row::Row;
use super::table::{Pages, Sizes, has_shrunk, sizes_of};
use crate::keys::compare;
use crate::scan::Direction;
use slotcask_format::mutants;
use slotcask_io::BiasedLock;
use slotcask_io::prefetch;
use std::ptr;

/// Maximum number of rows in a group.
pub const GROUP: usize = 32;

/// The page of each row of a group; `None` if it has not been found yet.
type Located<'a> = [Option<&'a BiasedLock<Page>>; GROUP];

fn ascend<'k>(count: usize, key: impl Fn(usize) -> &'k [u8]) -> bool {
    (1..count).all(|at| compare(key(at - 1), key(at)).is_lt())
}

/// Finds the pages of ascending keys, with one descent for each page.
#[inline]
fn locate_ascending<'k>(
    root: &Node,
    rows: std::ops::Range<usize>,
    key: impl Fn(usize) -> &'k [u8],
) -> Located<'_> {
    let (mut pages, mut last) = ([None; GROUP], None);
    for at in rows {
        let is_within = |(_, end): &(_, Option<&[u8]>)| {
            end.is_none_or(|end| compare(key(at), end).is_lt())
                || mutants::active("group_stays_on_page")
        };
        let (page, _) =
            *last.insert(last.filter(is_within).unwrap_or_else(|| root.page_and_end(key(at))));
        prefetch(page);
        pages[at] = Some(page);
    }
    pages
}

/// Finds the pages of keys in any order. Requests their entries, and room for `size` bytes of a new row.
#[inline]
fn locate<'k>(
    root: &Node,
    count: usize,
    key: impl Fn(usize) -> &'k [u8],
    size: impl Fn(usize) -> usize,
) -> Located<'_> {
    let mut pages = [None; GROUP];
    for (at, page) in pages[..count].iter_mut().enumerate() {
        prefetch(*page.insert(root.page_of(key(at))));
    }
    pages
        .iter()
        .flatten()
        .enumerate()
        .for_each(|(at, page)| page.read_before_write().prefetch_for(size(at)));
    pages
}

fn is_on(pages: &Located<'_>, at: usize, page: &BiasedLock<Page>) -> bool {
    pages.get(at).copied().flatten().is_some_and(|other| ptr::eq(other, page))
}

fn add(sum: &mut Sizes, sizes: Sizes) {
    *sum = (sum.0 + sizes.0, sum.1 + sizes.1);
}

impl Pages {
    /// Like [`Pages::put`] for each of up to [`GROUP`] rows, in order. `then` also receives the index of the row.
    #[inline]
    pub fn put_all(&self, rows: &[Row<'_>], mut then: impl FnMut(usize, bool)) {
        let key = |at: usize| rows[at].key;
        let (ascends, mut next) = (ascend(rows.len(), key), 0);
        while next < rows.len() {
            let (root, mut before, mut after) = (self.shared(), (0, 0), (0, 0));
            let pages = match (ascends, next) {
                (true, _) => locate_ascending(&root, next..rows.len(), key),
                (false, 0) => locate(&root, rows.len(), key, |at| rows[at].size()),
                // A split has moved pages, but their memory is still near.
                (false, _) => [None; GROUP],
            };
            'pages: while next < rows.len() {
                let lock = pages[next].unwrap_or_else(|| root.page_of(key(next)));
                let (mut page, mut appends) = (lock.write(), false);
                loop {
                    let row = &rows[next];
                    let found = if appends { Err(page.len()) } else { page.search(row.key) };
                    appends = ascends && found == Err(page.len());
                    let old = sizes_of(found.ok().map(|at| page.row(at)).as_ref());
                    if !page.put(found, row) {
                        break 'pages;
                    }
                    add(&mut before, old);
                    add(&mut after, sizes_of(Some(row)));
                    then(next, found.is_ok());
                    next += 1;
                    if !is_on(&pages, next, lock) {
                        break;
                    }
                }
            }
            self.count(before, after);
            drop(root);
            if let Some(row) = rows.get(next) {
                self.put_splitting(row, |had_row| then(next, had_row));
                next += 1;
            }
        }
    }

    /// Passes the row of each of up to [`GROUP`] keys to `each`, in order, under the lock of its page. Removes the row
    /// if `each` returns true.
    #[inline]
    pub fn remove_all<'k>(
        &self,
        count: usize,
        key: impl Fn(usize) -> &'k [u8],
        mut each: impl FnMut(usize, Option<Row<'_>>) -> bool,
    ) {
        let (root, mut gone, mut next) = (self.shared(), (0, 0), 0);
        let pages = match ascend(count, &key) {
            true => locate_ascending(&root, 0..count, &key),
            false => {
                let pages = locate(&root, count, &key, |_| 0);
                let found = pages.iter().flatten().enumerate();
                found.for_each(|(at, page)| page.read_before_write().prefetch_found(key(at)));
                pages
            }
        };
        // Bit n is set if the page of key n should join a neighbour.
        let mut sparse = 0_u64;
        while let Some(lock) = pages.get(next).copied().flatten() {
            let mut page = lock.write();
            let used = page.used();
            while is_on(&pages, next, lock) {
                let found = page.search(key(next)).ok();
                let row = found.map(|at| page.row(at));
                let sizes = sizes_of(row.as_ref());
                if let (true, Some(at)) = (each(next, row), found) {
                    add(&mut gone, sizes);
                    page.remove(at);
                }
                next += 1;
            }
            sparse |= u64::from(has_shrunk(used, page.used())) << (next - 1);
        }
        self.count(gone, (0, 0));
        drop(root);
        self.join_pages((0..count).filter(|at| sparse >> at & 1 == 1).map(key));
    }

    /// Passes the first row in `direction` and the key after it to `take`, under the lock of their page. Removes the row
    /// if `take` returns true. Does nothing if the page at that end is empty.
    #[inline]
    pub fn pop(&self, direction: Direction, take: impl FnOnce(Row<'_>, Option<&[u8]>) -> bool) {
        let nth = |page: &Page, nth: usize| match direction {
            Direction::Ascending => Some(nth).filter(|nth| *nth < page.len()),
            Direction::Descending => page.len().checked_sub(nth + 1),
        };
        let root = self.shared();
        let (lock, neighbour) = root.edge(direction);
        // The neighbour is locked alone, because readers lock two pages in descending order.
        if let Some(neighbour) = neighbour.filter(|_| lock.read().len() <= 2) {
            let neighbour = neighbour.read();
            (0..2)
                .filter_map(|at| nth(&neighbour, at))
                .for_each(|at| neighbour.prefetch_row(at, 4));
        }
        let mut page = lock.write();
        let Some(at) = nth(&page, 0) else { return };
        nth(&page, 2).into_iter().for_each(|soon| page.prefetch_row(soon, 4));
        let row = page.row(at);
        let (sizes, last) = (sizes_of(Some(&row)), (page.len() == 1).then(|| row.key.to_vec()));
        if !take(row, nth(&page, 1).map(|next| page.row(next).key)) {
            return;
        }
        page.remove(at);
        self.count(sizes, (0, 0));
        drop(page);
        drop(root);
        // The page is not joined earlier, because the next pops empty it.
        self.join_pages(last.as_deref().into_iter());
    }
}
