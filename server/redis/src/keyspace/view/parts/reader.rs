//! Reads the parts of an open collection. Parts that are not in memory are fetched together, if the collection names
//! them in advance, or once a command has read a share of all parts singly.

use crate::keyspace::build::Build;
use crate::keyspace::owners::part_key;
use crate::keyspace::view::excerpts::Stored;
use crate::keyspace::view::open::OpenParts;
use crate::lanes::may_block;
use slotcask::{CachedRecord, CaskTable, Error, Excerpt, Transaction};
use slotcask_collections::{self as collections, Source, Summary};
use slotcask_raft::cluster::Uncommitted;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

/// Number of parts after which a command moves to a thread that may block.
const READS_MAX: u32 = 1024;

/// Maximum bytes of one fetch. A collection holds at most one and a half times as much.
const FETCH_MAX: usize = 64 << 20;

/// After single reads of 1/`SINGLE_PART` of its parts, and of at least this many, a collection fetches the others. It
/// may spend as many reads again, and [`FETCHED_PER_READ`] bytes for each.
const SINGLE_PART: usize = 32;
const FETCHED_PER_READ: usize = 32 << 10;

/// The parts of a collection as an evaluation sees them.
pub(super) struct Reader {
    /// `None` if the head has no parts.
    pub rows: Option<Rows>,
    pub may_split: bool,
}

pub(super) struct Rows {
    pub table: CaskTable,
    pub summary: Summary,
    pub open: Option<OpenParts>,
    pub pending: Option<Rc<Transaction>>,
    pub uncommitted: Option<Uncommitted>,
    pub build: Option<Arc<Build>>,
    pub stored: Stored,
    pub fetched: Fetched,
}

/// The reads of a collection so far.
#[derive(Default)]
pub(super) struct Fetched {
    reads: Cell<u32>,
    /// Number of parts that were read singly from the disk.
    misses: Cell<usize>,
    /// Whether any part has come from the disk.
    is_cold: Cell<bool>,
    /// Stored parts by number, which the value cache may not keep, and their bytes.
    parts: RefCell<BTreeMap<u32, CachedRecord>>,
    size: Cell<usize>,
}

impl Fetched {
    fn keep(&self, number: u32, record: CachedRecord) {
        self.size.set(self.size.get() + record.value().len());
        self.parts.borrow_mut().insert(number, record);
    }
}

impl Rows {
    /// If the evaluation or an uncommitted batch has changed a part, calls `f` with it. The inner `None` stands for a deleted part.
    pub(super) fn pending<T>(&self, number: u32, f: impl Fn(&[u8]) -> T) -> Option<Option<T>> {
        let pass = |part: &Option<Vec<u8>>| part.as_deref().map(&f);
        if let Some(open) = self.open.as_ref().and_then(|all| all.borrow().get(&number).map(pass)) {
            return Some(open);
        }
        let key = part_key(self.summary.id, number);
        let staged = self.pending.as_ref().and_then(|pending| {
            pending.with_backend(|all| Some(all.staged(&self.table, &key)?.map(&f)))
        });
        let earlier = || {
            Some(self.uncommitted.as_ref()?.get(self.table.name(), &key)?.map(|(part, _)| f(part)))
        };
        staged.or_else(|| self.build.as_ref()?.changes.get(&number).map(pass)).or_else(earlier)
    }

    /// The id under which the unchanged parts are stored, if there are any.
    pub(super) fn stored_id(&self) -> Option<u64> {
        self.build.as_ref().map_or(Some(self.summary.id), |build| build.base)
    }

    /// Returns the length of a part, and a range of it. Parts need no validation at the commit: each change of a part
    /// also changes the head.
    fn read(&self, number: u32, range: Range<usize>) -> Result<Option<(usize, Vec<u8>)>, Error> {
        let fetched = &self.fetched;
        if fetched.reads.replace(fetched.reads.get().saturating_add(1)) > READS_MAX && !may_block()
        {
            return Err(Error::WouldBlock);
        }
        let cut = |part: &[u8]| {
            (
                part.len(),
                part.get(range.start..range.end.min(part.len())).unwrap_or_default().to_vec(),
            )
        };
        if let Some(pending) = self.pending(number, cut) {
            return Ok(pending);
        }
        let Some(id) = self.stored_id() else { return Ok(None) };
        if let Some(record) = fetched.parts.borrow().get(&number) {
            return Ok(Some(cut(record.value())));
        }
        let key = part_key(id, number);
        let read = |may_block| {
            self.stored.excerpt(
                (&self.table, &key),
                (range.clone(), may_block),
                |found: Excerpt<'_>| {
                    if let Some(whole) = found.whole.filter(|_| found.bytes.len() < found.value_len)
                    {
                        fetched.keep(number, whole.clone());
                    }
                    (found.value_len, found.bytes.to_vec())
                },
            )
        };
        match read(false) {
            Err(Error::WouldBlock) if may_block() => read(true).inspect(|_| self.note_miss()),
            found => found,
        }
    }

    fn note_miss(&self) {
        let misses = self.fetched.misses.get() + 1;
        self.fetched.misses.set(misses);
        self.fetched.is_cold.set(true);
        if misses == (self.summary.count / SINGLE_PART).max(SINGLE_PART) {
            let all: Vec<_> =
                self.summary.extent.numbers().take(2 * SINGLE_PART * (misses + 1)).collect();
            self.fetch(&all, (FETCH_MAX.min(misses * FETCHED_PER_READ), misses));
        }
    }

    /// As [`Source::fetch`], within the limits of [`CaskTable::fetch`].
    fn fetch(&self, numbers: &[u32], limits: (usize, usize)) -> usize {
        let (Some(id), fetched) = (self.stored_id(), &self.fetched) else { return numbers.len() };
        if fetched.size.get() > FETCH_MAX / 2 {
            fetched.parts.take();
            fetched.size.set(0);
        }
        let is_wanted = |at: &usize| !fetched.parts.borrow().contains_key(&numbers[*at]);
        let wanted: Vec<_> = (0..numbers.len()).filter(is_wanted).collect();
        let keys: Vec<_> = wanted.iter().map(|at| part_key(id, numbers[*at])).collect();
        let handled = self.table.fetch(&keys, limits, |at, record| {
            fetched.is_cold.set(true);
            if self.stored.has(&self.table, &record) {
                fetched.keep(numbers[wanted[at]], record);
            }
        });
        // After an error, the parts are read singly. That reports it, if the command needs such a part.
        handled.ok().and_then(|handled| wanted.get(handled).copied()).unwrap_or(numbers.len())
    }
}

impl Source for Reader {
    fn read(&self, id: u64, number: u32) -> collections::Result<Option<Vec<u8>>> {
        Ok(self.read_range(id, number, 0..usize::MAX)?.map(|(_, part)| part))
    }

    fn read_range(
        &self,
        _: u64,
        number: u32,
        range: Range<usize>,
    ) -> collections::Result<Option<(usize, Vec<u8>)>> {
        let part = self.rows.as_ref().map_or(Ok(None), |rows| rows.read(number, range));
        part.map_err(|error| collections::Error::Source(error.into()))
    }

    fn may_fetch(&self) -> bool {
        self.rows.is_some() && may_block()
    }

    fn is_cold(&self) -> bool {
        self.rows.as_ref().is_some_and(|rows| rows.fetched.is_cold.get())
    }

    fn fetch(&self, numbers: &[u32]) -> usize {
        let rows = self.rows.as_ref().filter(|_| may_block());
        rows.map_or(numbers.len(), |rows| rows.fetch(numbers, (FETCH_MAX, usize::MAX)))
    }

    fn may_split(&self) -> bool {
        self.may_split
    }

    fn secret(&self) -> u64 {
        new_id()
    }
}

pub(super) fn new_id() -> u64 {
    RandomState::new().hash_one(0).max(1)
}
