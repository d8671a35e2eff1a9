//! The parts of one collection: their numbers, their stamps, and the changes that are not stored yet.
//!
//! Numbers are dense, so an [`Extent`] lists all parts without knowing their type. Freed numbers are used again. The head
//! holds a few of them, and the others lie in a chain of parts, the trunks.
//!
//! Each change increments the stamp of the head, and ends the changed parts with that stamp. The head must be stored
//! after its parts. A reader without a lock then knows that a part belongs to its head if the part is not newer.

use crate::encoding::{Input, put_number};
use crate::error::{Error, Result, require};
use std::borrow::Cow;
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::rc::Rc;

/// The bit that marks the number of a bucket.
const BUCKET: u32 = 1 << 31;

/// Number of free numbers at which the head moves them to a trunk.
const FREE_MAX: usize = 32;

/// Number of parts by which [`Parts::fetch_if_cold`] judges the others.
const SAMPLE: usize = 8;

/// Number of unchanged parts that stay in memory: enough for a bucket and a path through a large tree.
const KEPT_MAX: usize = 4;

/// Maximum bytes of such a part. A caller that wants to own it must copy it.
const KEPT_LEN_MAX: usize = 2048;

/// The stored parts of all collections.
pub trait Source {
    /// Returns a part as it was stored.
    ///
    /// # Errors
    /// [`Error::Source`].
    fn read(&self, id: u64, number: u32) -> Result<Option<Vec<u8>>>;

    /// Returns the length of a stored part, and a range of it, which is cut at its end.
    ///
    /// # Errors
    /// [`Error::Source`].
    fn read_range(
        &self,
        id: u64,
        number: u32,
        range: Range<usize>,
    ) -> Result<Option<(usize, Vec<u8>)>> {
        let cut = |part: &[u8]| part.iter().take(range.end).skip(range.start).copied().collect();
        Ok(self.read(id, number)?.map(|part| (part.len(), cut(&part))))
    }

    /// Returns whether [`Source::fetch`] has any effect.
    fn may_fetch(&self) -> bool {
        false
    }

    /// Returns whether a part of this collection has come from the disk.
    fn is_cold(&self) -> bool {
        false
    }

    /// Prepares the reads of these parts, with fewer accesses to the disk than single reads would need. Returns how many of
    /// the first numbers it has handled.
    fn fetch(&self, numbers: &[u32]) -> usize {
        numbers.len()
    }

    /// Returns whether a collection without parts may get some.
    fn may_split(&self) -> bool;

    /// Returns a random number that clients cannot predict.
    fn secret(&self) -> u64;
}

/// Upper bounds on the numbers of a collection's parts.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Extent {
    /// The highest number of a part that is no bucket. The first one is 1.
    pub nodes: u32,
    /// Number of buckets.
    pub buckets: u32,
}

impl Extent {
    /// All numbers within the bounds.
    pub fn numbers(self) -> impl Iterator<Item = u32> {
        (1..=self.nodes).chain((0..self.buckets).map(|bucket| BUCKET | bucket))
    }

    /// The number at an index of [`Extent::numbers`].
    #[must_use]
    pub fn number(self, index: usize) -> Option<u32> {
        match index.checked_sub(self.nodes as usize) {
            None => Some(index as u32 + 1),
            Some(bucket) => (bucket < self.buckets as usize).then_some(BUCKET | bucket as u32),
        }
    }

    /// Returns whether a number is within the bounds.
    #[must_use]
    pub const fn contains(self, number: u32) -> bool {
        if number < BUCKET { number <= self.nodes } else { number - BUCKET < self.buckets }
    }

    /// Rounds the bounds up by at most a quarter, so that the result changes rarely.
    #[must_use]
    pub fn rounded(self) -> Self {
        let round = |bound: u32| {
            let step = (bound.min(BUCKET).next_power_of_two() / 8).max(8);
            bound.min(BUCKET).next_multiple_of(step).min(BUCKET - 1)
        };
        Self { nodes: round(self.nodes), buckets: round(self.buckets) }
    }
}

/// The start of a head, which is the same for all types.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Summary {
    /// The id of the parts; 0 if there are none.
    pub id: u64,
    /// The bounds, which never shrink while the id stays.
    pub extent: Extent,
    /// Number of parts, without trunks.
    pub count: usize,
}

impl Summary {
    /// Reads the start of a head.
    ///
    /// # Errors
    /// [`Error::Damaged`].
    pub fn of(head: &[u8]) -> Result<Self> {
        Self::decode(&mut Input(head))
    }

    fn decode(input: &mut Input<'_>) -> Result<Self> {
        let id = input.fixed()?;
        if id == 0 {
            return Ok(Self::default());
        }
        let extent = Extent { nodes: input.part()?, buckets: input.part()? };
        Ok(Self { id, extent, count: input.count()? })
    }

    /// Replaces the id in a head that has parts.
    pub fn set_id(head: &mut [u8], id: u64) {
        if let Some(first) = head.first_chunk_mut() {
            *first = id.to_le_bytes();
        }
    }
}

/// The numbers of the parts that a check has reached.
#[derive(Debug, Default)]
pub struct Census(pub BTreeSet<u32>);

/// The parts of a collection. Methods that read return the errors of [`Source::read`], and [`Error::Outdated`].
pub struct Parts {
    source: Rc<dyn Source>,
    pub(crate) summary: Summary,
    /// The extent when the head was read.
    pub(crate) stored: Extent,
    stamp: u64,
    free: Vec<u32>,
    /// The first trunk; 0 if there is none.
    trunk: u32,
    /// New parts without their stamps, and `None` for deleted ones.
    changed: BTreeMap<u32, Option<Vec<u8>>>,
    /// Parts as they were read, because a command often changes what it has just looked up. `changed` overrides them.
    kept: [OnceCell<(u32, Vec<u8>)>; KEPT_MAX],
}

impl Parts {
    pub(crate) fn new(source: Rc<dyn Source>) -> Self {
        let (summary, stored, free, changed, kept) = Default::default();
        Self { source, summary, stored, stamp: 0, free, trunk: 0, changed, kept }
    }

    pub(crate) fn decode(source: Rc<dyn Source>, input: &mut Input<'_>) -> Result<Self> {
        let mut parts = Self { summary: Summary::decode(input)?, ..Self::new(source) };
        if parts.summary.id != 0 {
            (parts.stored, parts.stamp) = (parts.summary.extent, input.number()?);
            (parts.trunk, parts.free) = decode_free(input)?;
        }
        Ok(parts)
    }

    /// Appends the start of the head, and returns the changed parts with their stamps.
    pub(crate) fn finish(&mut self, head: &mut Vec<u8>) -> BTreeMap<u32, Option<Vec<u8>>> {
        let mut changed = std::mem::take(&mut self.changed);
        if self.summary.count == 0 {
            // The stored parts become orphans, like those of a deleted key.
            self.summary = Summary::default();
            changed.clear();
        } else if self.summary.id == 0 {
            self.summary.id = self.source.secret().max(1);
        }
        let Summary { id, extent, count } = self.summary;
        head.extend_from_slice(&id.to_le_bytes());
        if id != 0 {
            let stamp = self.stamp.saturating_add(1);
            for number in [extent.nodes.into(), extent.buckets.into(), count as u64, stamp] {
                put_number(head, number);
            }
            encode_free(head, self.trunk, &self.free);
            changed.values_mut().flatten().for_each(|part| part.extend(stamp.to_le_bytes()));
        }
        changed
    }

    /// The id of the stored parts; 0 if there are none.
    #[must_use]
    pub const fn id(&self) -> u64 {
        self.summary.id
    }

    /// Returns whether the collection may have parts.
    #[must_use]
    pub fn may_split(&self) -> bool {
        self.summary.count > 0 || self.source.may_split()
    }

    pub(crate) fn secret(&self) -> u64 {
        self.source.secret()
    }

    /// Returns a part.
    pub fn get(&self, number: u32) -> Result<Cow<'_, [u8]>> {
        if let Some(part) = self.changed.get(&number) {
            return part.as_ref().map(Cow::from).ok_or(Error::Outdated(number));
        }
        let mut vacant = None;
        for cell in &self.kept {
            match cell.get() {
                Some((kept, part)) if *kept == number => return Ok(part.into()),
                Some(_) => {}
                None => vacant = Some(cell),
            }
        }
        self.read(number).map(|part| match vacant.filter(|_| part.len() <= KEPT_LEN_MAX) {
            Some(cell) => Cow::from(&cell.get_or_init(|| (number, part)).1),
            None => part.into(),
        })
    }

    /// Takes a part out for a change in place. The caller must then put, restore or remove it.
    pub(crate) fn take(&mut self, number: u32) -> Result<Vec<u8>> {
        if let Some(part) = self.changed.get_mut(&number) {
            return part.take().ok_or(Error::Outdated(number));
        }
        let cell = self.kept.iter_mut().find(|cell| cell.get().is_some_and(|it| it.0 == number));
        if let Some((_, part)) = cell.and_then(OnceCell::take) {
            return Ok(part);
        }
        if self.kept.iter().all(|cell| cell.get().is_some()) {
            // Earlier lookups have led to no change. The next ones need their room.
            self.kept = Default::default();
        }
        self.read(number)
    }

    /// Hands back a part with the bytes that [`Parts::take`] has returned.
    pub(crate) fn restore(&mut self, number: u32, part: Vec<u8>) {
        if let Some(changed @ None) = self.changed.get_mut(&number) {
            *changed = Some(part);
        }
    }

    /// Returns a stored part without its stamp.
    #[inline]
    fn read(&self, number: u32) -> Result<Vec<u8>> {
        let stored = match self.summary.id {
            0 => None,
            id => self.source.read(id, number)?,
        };
        let is_older = |stamp: &[u8; 8]| u64::from_le_bytes(*stamp) <= self.stamp;
        let Some(mut part) = stored.filter(|part| part.last_chunk().is_some_and(is_older)) else {
            return Err(Error::Outdated(number));
        };
        part.truncate(part.len() - size_of::<u64>());
        Ok(part)
    }

    /// Returns a range within a part of `len` bytes. It reads no stamp, so no later part with this number may have
    /// this length.
    pub(crate) fn get_range(
        &self,
        number: u32,
        len: usize,
        range: Range<usize>,
    ) -> Result<Vec<u8>> {
        let found = match self.changed.get(&number) {
            Some(Some(part)) => {
                part.get(range).map(|bytes| (part.len() + size_of::<u64>(), bytes.to_vec()))
            }
            None if self.summary.id != 0 => {
                self.source.read_range(self.summary.id, number, range)?
            }
            _ => None,
        };
        let found = found.filter(|(found, _)| *found == len + size_of::<u64>());
        found.map(|(_, bytes)| bytes).ok_or(Error::Outdated(number))
    }

    pub(crate) fn may_fetch(&self) -> bool {
        self.source.may_fetch()
    }

    pub(crate) fn is_cold(&self) -> bool {
        self.source.is_cold()
    }

    /// As [`Source::fetch`], but counts at least the first number, which the caller then reads singly.
    pub(crate) fn fetch(&self, numbers: &[u32]) -> usize {
        self.source.fetch(numbers).max(1).min(numbers.len())
    }

    /// Fetches parts, unless the first few of them are in memory, as all others were so far.
    pub(crate) fn fetch_if_cold(&self, mut numbers: impl Iterator<Item = u32>) {
        if self.summary.id == 0 || !self.may_fetch() {
            return;
        }
        if !self.is_cold() {
            self.fetch(&numbers.by_ref().take(SAMPLE).collect::<Vec<_>>());
        }
        if self.is_cold() {
            let mut seen = BTreeSet::new();
            let is_new = |number: &u32| !self.changed.contains_key(number) && seen.insert(*number);
            self.fetch(&numbers.filter(is_new).collect::<Vec<_>>());
        }
    }

    /// Replaces a part.
    pub fn put(&mut self, number: u32, part: Vec<u8>) {
        self.changed.insert(number, Some(part));
    }

    /// Adds a part, and returns its number.
    pub fn add(&mut self, part: Vec<u8>) -> Result<u32> {
        let number = match self.free.pop() {
            Some(number) => number,
            None if self.trunk != 0 => {
                let next = decode_free(&mut Input(&self.get(self.trunk)?))?;
                self.free = next.1;
                std::mem::replace(&mut self.trunk, next.0)
            }
            None if self.summary.extent.nodes == BUCKET - 1 => return Err(Error::Full),
            None => {
                self.summary.extent.nodes += 1;
                self.summary.extent.nodes
            }
        };
        self.summary.count += 1;
        self.put(number, part);
        Ok(number)
    }

    /// Deletes a part that [`Parts::add`] has added.
    pub fn remove(&mut self, number: u32) {
        self.summary.count = self.summary.count.saturating_sub(1);
        if self.free.len() < FREE_MAX {
            self.free.push(number);
            self.changed.insert(number, None);
        } else {
            let mut trunk = Vec::new();
            encode_free(&mut trunk, self.trunk, &std::mem::take(&mut self.free));
            self.put(number, trunk);
            self.trunk = number;
        }
    }

    /// The number of the bucket with an index.
    pub(crate) const fn bucket(index: u32) -> u32 {
        BUCKET | index
    }

    pub(crate) fn add_bucket(&mut self, index: u32, part: Vec<u8>) -> Result<()> {
        if index >= BUCKET - 1 {
            return Err(Error::Full);
        }
        self.summary.extent.buckets = self.summary.extent.buckets.max(index + 1);
        self.summary.count += 1;
        self.put(Self::bucket(index), part);
        Ok(())
    }

    pub(crate) fn remove_bucket(&mut self, index: u32) {
        self.summary.count = self.summary.count.saturating_sub(1);
        self.changed.insert(Self::bucket(index), None);
    }

    /// Returns a part for a check, which must not have reached it before.
    pub fn reach(&self, number: u32, census: &mut Census) -> Result<Cow<'_, [u8]>> {
        require(self.summary.extent.contains(number), "a part lies beyond the head's bounds")?;
        require(census.0.insert(number), "a part is used twice")?;
        self.get(number)
    }

    /// Ends a check that has reached all parts of the collection: adds the trunks, and verifies counts and free numbers.
    pub(crate) fn check(&self, census: &mut Census) -> Result<()> {
        require(census.0.len() == self.summary.count, "the count of parts is wrong")?;
        let (mut trunk, mut free) = (self.trunk, self.free.clone());
        while trunk != 0 {
            let (next, more) = decode_free(&mut Input(&self.reach(trunk, census)?))?;
            trunk = next;
            free.extend(more);
        }
        free.extend(census.0.range(..BUCKET));
        free.sort_unstable();
        let numbers = 1..=self.summary.extent.nodes;
        require(free.into_iter().eq(numbers), "the number of a part is lost, or both free and used")
    }
}

fn encode_free(out: &mut Vec<u8>, trunk: u32, free: &[u32]) {
    put_number(out, trunk.into());
    put_number(out, free.len() as u64);
    free.iter().for_each(|number| put_number(out, (*number).into()));
}

fn decode_free(input: &mut Input<'_>) -> Result<(u32, Vec<u32>)> {
    let (trunk, count) = (input.part()?, input.count()?);
    require(count <= FREE_MAX, "a list of free numbers is too long")?;
    let mut free = Vec::with_capacity(count);
    for _ in 0..count {
        free.push(input.part()?);
    }
    Ok((trunk, free))
}

impl fmt::Debug for Parts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Parts").field("summary", &self.summary).finish_non_exhaustive()
    }
}
