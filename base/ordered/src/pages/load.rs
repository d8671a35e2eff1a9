//! Adds many rows to a table when a store is opened.
//!
//! Rows are sorted in batches, and each batch is packed into full pages: a run. The merge of the runs fills the pages
//! of the table, with the memory of the pages that it has read.

use super::node::Node;
use super::page::{FILL, Moved, PAGE_SIZE, Page};
use super::row::{Row, Value, take};
use super::table::Pages;
use crate::keys::separator;
use crate::sorted::{Tournament, same_len, sorted};
use slotcask_io::Block;
use slotcask_io::{NoMemory, check_memory};
use std::collections::VecDeque;

/// Number of pages of a table that lie on the heap instead of in the pool.
const HEAP_PAGES: usize = 32;
/// Value length that marks a row whose value is not cached.
const NO_VALUE: u16 = u16::MAX;
/// Bytes that sorting takes for each row.
const SORT_SIZE: usize = 16;
/// Memory limits are checked each time this many pages were filled.
const PAGES_PER_CHECK: usize = 128;
const WHAT: &str = "the sorted keys of a table";

/// Rows in any order, with less than 4 GiB in total.
#[derive(Debug, Default)]
pub struct Batch {
    /// Packed rows. Each holds the key, the expiry time if there is one, and the sequence and value if the value is
    /// cached.
    bytes: Vec<u8>,
    places: Vec<Place>,
}

/// Position of a row in a batch.
#[derive(Debug, Clone, Copy)]
struct Place {
    at: u32,
    key_len: u16,
    value_len: u16,
    expires: bool,
}

/// Ascending rows, in pages that are not empty.
#[derive(Debug)]
pub struct Run(VecDeque<Page>);

impl Batch {
    /// Adds a row, whose value must [fit](Row::fits). Returns the bytes of memory that the row takes until its batch
    /// is sorted.
    pub fn push(&mut self, row: &Row<'_>) -> usize {
        let at = self.bytes.len();
        self.places.push(Place {
            at: at as u32,
            key_len: row.key.len() as u16,
            value_len: row.value.map_or(NO_VALUE, |value| value.bytes.len() as u16),
            expires: row.expires_ms.is_some(),
        });
        self.bytes.extend_from_slice(row.key);
        if let Some(expires_ms) = row.expires_ms {
            self.bytes.extend_from_slice(&expires_ms.to_le_bytes());
        }
        if let Some(value) = row.value {
            self.bytes.extend_from_slice(&value.sequence.to_le_bytes());
            self.bytes.extend_from_slice(value.bytes);
        }
        self.bytes.len() - at + size_of::<Place>() + SORT_SIZE
    }

    fn key(&self, number: usize) -> &[u8] {
        let place = self.places[number];
        &self.bytes[place.at as usize..][..place.key_len.into()]
    }

    fn row(&self, number: usize) -> Row<'_> {
        let place = self.places[number];
        let (key, mut rest) = self.bytes[place.at as usize..].split_at(place.key_len.into());
        let expires_ms = place.expires.then(|| u64::from_le_bytes(take(&mut rest)));
        let value = (place.value_len != NO_VALUE).then(|| {
            let sequence = u64::from_le_bytes(take(&mut rest));
            Value { sequence, bytes: &rest[..place.value_len.into()] }
        });
        Row { key, expires_ms, value }
    }
}

/// Position of the next row of a run.
#[derive(Clone, Copy, Default)]
struct Next {
    page: usize,
    row: usize,
}

impl Run {
    #[inline]
    fn row(&self, next: Next) -> Option<Row<'_>> {
        Some(self.0.get(next.page)?.row(next.row))
    }

    fn first_and_last(&self) -> impl Iterator<Item = &[u8]> {
        let last = self.0.back().map(|page| page.row(page.len() - 1));
        self.row(Next::default()).into_iter().chain(last).map(|row| row.key)
    }
}

impl Pages {
    /// Sorts a batch for [`Pages::load`]. `is_small` tells that all tables together have few rows.
    #[must_use]
    pub fn sort(&self, batch: &Batch, is_small: bool) -> Run {
        let order = sorted(batch.places.len(), |at| batch.key(at));
        let mut sorted = order.map(|at| batch.row(at)).peekable();
        let (mut pages, mut rows) = (VecDeque::new(), Vec::new());
        while sorted.peek().is_some() {
            let mut size = 0;
            while let Some(row) = sorted.next_if(|row| size + row.size() <= PAGE_SIZE) {
                size += row.size();
                rows.push(row.into());
            }
            let mut page = match sorted.peek() {
                Some(_) => self.new_page(is_small),
                None => Page::new(Block::on_heap([])),
            };
            page.fill(&rows);
            rows.clear();
            pages.push_back(page);
        }
        Run(pages)
    }

    /// Adds the rows of `runs`. Their keys must differ from each other and from the keys of the table. No other thread
    /// may use the table meanwhile.
    ///
    /// # Errors
    /// Fails if a limit leaves too little memory. The table has then lost its rows.
    ///
    /// # Panics
    /// Panics if two keys are equal.
    pub fn load(&self, mut runs: Vec<Run>) -> Result<(), NoMemory> {
        let mut present = VecDeque::new();
        std::mem::take(&mut *self.exclusive()).into_pages(&mut present);
        runs.push(Run(present));
        let same = same_len(runs.iter().flat_map(Run::first_and_last));
        let mut next = vec![Next::default(); runs.len()];
        let mut merge =
            Tournament::new(runs.len(), same, |run| Some(runs[run].row(next[run])?.key));
        let (mut pages, mut sizes, mut last) = (Vec::new(), (0, 0), Vec::new());
        // The runs that have finished a page, once for each page.
        let mut finished = Vec::new();
        let mut count = 0;
        while let Some(first) = runs[merge.first()].row(next[merge.first()]) {
            if pages.len() % PAGES_PER_CHECK == 1 {
                let pooled = self.budget.growth_for(PAGES_PER_CHECK * PAGE_SIZE);
                check_memory(WHAT, pooled + (2 * size_of_val(&*pages)) as u64)?;
            }
            let before = if pages.is_empty() { &[] } else { separator(&last, first.key) }.to_vec();
            let (mut rows, mut size) = (Vec::<Moved<'_>>::with_capacity(count), 0);
            let mut previous = (!pages.is_empty()).then_some(&last[..]);
            let is_last = loop {
                let run = merge.first();
                let Some(row) = runs[run].row(next[run]) else { break true };
                if size + row.size() > FILL {
                    break false;
                }
                assert!(previous.replace(row.key) < Some(row.key), "keys to be loaded ascend");
                size += row.size();
                sizes = (sizes.0 + row.value_size(), sizes.1 + row.long_size());
                rows.push(row.into());
                let (page, at) = (&runs[run].0[next[run].page], &mut next[run]);
                at.row += 1;
                if at.row == page.len() {
                    *at = Next { page: at.page + 1, row: 0 };
                    finished.push(run);
                } else if at.row + 4 < page.len() {
                    page.prefetch_row(at.row + 4, 1);
                }
                merge.advance(|run| Some(runs[run].row(next[run])?.key));
            };
            let mut page = match pages.is_empty() && is_last {
                true => Page::new(Block::on_heap([])),
                false => self.new_page(pages.len() < HEAP_PAGES),
            };
            page.fill(&rows);
            count = rows.len();
            last = rows[count - 1].row.key.to_vec();
            pages.push((before, page));
            for run in finished.drain(..) {
                runs[run].0.pop_front();
                next[run].page -= 1;
            }
        }
        self.replace(Node::load(pages), sizes, || {});
        Ok(())
    }
}
