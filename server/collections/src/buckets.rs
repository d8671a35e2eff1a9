//! An unordered map, by linear hashing with a secret seed.
//!
//! A small map is one bucket in the head. A larger one has a bucket in each part, and adds or removes one bucket at a time
//! as its size changes. The value of an entry begins with a number: twice its ordinal, plus 1 if the number of a part
//! follows in place of the value. Ordinals record the order of insertion, until the map exceeds [`ORDERED_MAX`] entries.

mod visit;

use crate::UNSPLIT_MAX;
use crate::encoding::{Input, encode, put_bytes, put_number};
use crate::error::{Error, Result, require};
use crate::node::{self, entries};
use crate::parts::{Census, Parts};
use siphasher::sip::SipHasher13;
use std::borrow::Cow;

/// Average bytes of the buckets above which one is added, and below which one is removed.
const LOAD_MAX: usize = 400;
const LOAD_MIN: usize = 150;

/// In a map with parts, a longer value gets a part of its own.
const VALUE_MAX: usize = 256;

/// Maximum number of entries that keep the order of their insertion, as in Redis.
const ORDERED_MAX: usize = 512;

/// Number of draws after which a map counts as damaged. A healthy one needs far fewer.
const DRAWS_MAX: usize = 1 << 20;

const WRONG_COUNT: &str = "a hash table has a wrong count";

/// Entries with a key and a value.
#[derive(Debug, Clone, Default)]
pub struct Buckets {
    len: usize,
    /// The ordinal of the last entry, plus 1; 0 once the order is given up.
    ordinal: usize,
    /// Number of buckets in parts; 0 while `small` has all entries.
    count: u32,
    small: Vec<u8>,
    /// Maximum bytes of `small`.
    small_max: usize,
    seed: u64,
    /// The seed stays when the entries leave the head again.
    keeps_seed: bool,
    /// Bytes of all buckets in parts.
    size: usize,
    /// The most entries that a bucket has had.
    widest: usize,
}

/// The value of an entry.
struct Stored<'a> {
    ordinal: usize,
    /// The bytes, or the part that has them.
    value: std::result::Result<&'a [u8], u32>,
}

impl<'a> Stored<'a> {
    #[inline]
    fn decode(bytes: &'a [u8]) -> Result<Self> {
        let mut input = Input(bytes);
        let first = input.count()?;
        let value = if first & 1 == 0 { Ok(input.0) } else { Err(input.part()?) };
        Ok(Self { ordinal: first >> 1, value })
    }

    /// Encodes the entry of a key.
    fn entry(&self, key: &[u8]) -> Vec<u8> {
        let buffer = &mut Default::default();
        let (numbers, value) = match self.value {
            Ok(value) => (encode(buffer, [self.ordinal << 1]), value),
            Err(number) => (encode(buffer, [self.ordinal << 1 | 1, number as usize]), &[][..]),
        };
        let lengths = [key.len(), numbers.len() + value.len()];
        [encode(&mut Default::default(), lengths), key, numbers, value].concat()
    }

    #[inline]
    fn read(&self, parts: &'a Parts) -> Result<Cow<'a, [u8]>> {
        self.value.map_or_else(|number| parts.get(number), |value| Ok(value.into()))
    }
}

impl Buckets {
    /// Creates an empty map that takes at most `small_max` bytes of the head. With 0, it keeps no order of insertion.
    #[must_use]
    pub fn new(small_max: usize) -> Self {
        Self { small_max, ordinal: small_max.min(1), ..Self::default() }
    }

    /// Reads a map from a head.
    pub fn decode(input: &mut Input<'_>, small_max: usize) -> Result<Self> {
        let (len, ordinal, count) = (input.count()?, input.count()?, input.part()?);
        let mut buckets = Self { len, ordinal, count, small_max, ..Self::default() };
        if count == 0 {
            buckets.small = input.bytes()?.to_vec();
        } else {
            (buckets.seed, buckets.size) = (input.fixed()?, input.count()?);
            buckets.widest = input.count()?;
        }
        Ok(buckets)
    }

    /// Appends the map to a head.
    pub fn encode(&self, head: &mut Vec<u8>) {
        for number in [self.len as u64, self.ordinal as u64, self.count.into()] {
            put_number(head, number);
        }
        if self.count == 0 {
            return put_bytes(head, &self.small);
        }
        head.extend_from_slice(&self.seed.to_le_bytes());
        put_number(head, self.size as u64);
        put_number(head, self.widest as u64);
    }

    /// Number of entries.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns whether there are no entries.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns whether [`Buckets::visit`] follows the order of insertion.
    #[must_use]
    pub const fn is_ordered(&self) -> bool {
        self.ordinal > 0
    }

    /// Fixes the seed, and thus the order of scans, and returns it. A map without buckets in parts gets `proposed`.
    pub(crate) const fn keep_seed(&mut self, proposed: u64) -> u64 {
        if self.count == 0 {
            self.seed = proposed;
        }
        self.keeps_seed = true;
        self.seed
    }

    /// The cursor at which a scan finds a key in a map with this seed.
    pub(crate) fn cursor_of(seed: u64, key: &[u8]) -> u32 {
        Self { seed, ..Self::default() }.hash(key).reverse_bits()
    }

    fn hash(&self, key: &[u8]) -> u32 {
        SipHasher13::new_with_keys(self.seed, 0).hash(key) as u32
    }

    /// The bucket for a hash: its lowest bits, without the highest of these if that bucket does not exist yet.
    const fn index(&self, hash: u32) -> u32 {
        let mask = self.count.next_power_of_two() - 1;
        if hash & mask < self.count { hash & mask } else { hash & mask >> 1 }
    }

    fn index_of(&self, key: &[u8]) -> u32 {
        if self.count == 0 { 0 } else { self.index(self.hash(key)) }
    }

    fn bucket<'a>(&'a self, parts: &'a Parts, index: u32) -> Result<Cow<'a, [u8]>> {
        if self.count == 0 { Ok(Cow::from(&self.small)) } else { parts.get(Parts::bucket(index)) }
    }

    /// As [`Parts::take`].
    fn take(&mut self, parts: &mut Parts, index: u32) -> Result<Vec<u8>> {
        match self.count {
            0 => Ok(std::mem::take(&mut self.small)),
            _ => parts.take(Parts::bucket(index)),
        }
    }

    /// As [`Parts::restore`].
    fn restore(&mut self, parts: &mut Parts, index: u32, bucket: Vec<u8>) {
        match self.count {
            0 => self.small = bucket,
            _ => parts.restore(Parts::bucket(index), bucket),
        }
    }

    /// Calls `f` with the value of a key.
    pub fn get<T>(
        &self,
        parts: &Parts,
        key: &[u8],
        f: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>> {
        let bucket = self.bucket(parts, self.index_of(key))?;
        let Some(entry) = entries(&bucket).find(|entry| entry.has_key(key)) else {
            return Ok(None);
        };
        Ok(Some(f(&Stored::decode(entry.value)?.read(parts)?)))
    }

    /// Returns whether a key has an entry. It does not read a long value.
    pub fn contains(&self, parts: &Parts, key: &[u8]) -> Result<bool> {
        Ok(entries(&self.bucket(parts, self.index_of(key))?).any(|entry| entry.has_key(key)))
    }

    /// Sets the value of a key. Returns whether the key is new.
    pub fn put(&mut self, parts: &mut Parts, key: &[u8], value: &[u8]) -> Result<bool> {
        let index = self.index_of(key);
        let mut bucket = self.take(parts, index)?;
        let mut width = 1;
        let old = entries(&bucket).inspect(|_| width += 1).find(|entry| entry.has_key(key));
        let stored = old.map(|old| Stored::decode(old.value)).transpose()?;
        if let Some(Stored { value: Err(number), .. }) = stored {
            parts.remove(number);
        } else if stored.as_ref().is_some_and(|stored| stored.value == Ok(value)) {
            self.restore(parts, index, bucket);
            return Ok(false);
        }
        if stored.is_none() {
            self.len += 1;
            self.widest = self.widest.max(width);
            let is_ordered = self.is_ordered() && self.len <= ORDERED_MAX;
            self.ordinal = if is_ordered { self.ordinal + 1 } else { 0 };
        }
        let ordinal = stored.as_ref().map_or(self.ordinal, |stored| stored.ordinal);
        let is_apart = self.count > 0 && value.len() > VALUE_MAX;
        let (old_size, is_new) = (bucket.len(), old.is_none());
        let place = old.map_or(old_size..old_size, |old| old.place());
        if !is_apart && stored.is_some_and(|it| it.value.map(<[u8]>::len) == Ok(value.len())) {
            bucket[place.end - value.len()..place.end].copy_from_slice(value);
        } else {
            let value = if is_apart { Err(parts.add(value.to_vec())?) } else { Ok(value) };
            node::replace(&mut bucket, place, &Stored { ordinal, value }.entry(key));
        }
        self.store(parts, (index, old_size), bucket)?;
        Ok(is_new)
    }

    /// Removes a key. Returns whether it existed.
    pub fn remove(&mut self, parts: &mut Parts, key: &[u8]) -> Result<bool> {
        let index = self.index_of(key);
        let mut bucket = self.take(parts, index)?;
        let Some(old) = entries(&bucket).find(|entry| entry.has_key(key)) else {
            self.restore(parts, index, bucket);
            return Ok(false);
        };
        if let Err(number) = Stored::decode(old.value)?.value {
            parts.remove(number);
        }
        self.len = self.len.checked_sub(1).ok_or(Error::Damaged(WRONG_COUNT))?;
        let (old_size, place) = (bucket.len(), old.place());
        node::replace(&mut bucket, place, &[]);
        self.store(parts, (index, old_size), bucket)?;
        Ok(true)
    }

    /// Removes all entries of a map whose values have no parts, without reading them.
    pub(crate) fn clear(&mut self, parts: &mut Parts) {
        (0..self.count).for_each(|index| parts.remove_bucket(index));
        *self = Self::new(self.small_max);
    }

    /// Replaces a bucket that had `old_size` bytes, and adapts the number of buckets.
    fn store(
        &mut self,
        parts: &mut Parts,
        (index, old_size): (u32, usize),
        new: Vec<u8>,
    ) -> Result<()> {
        if self.count == 0 {
            self.small = new;
            self.leave_head(parts)?;
        } else {
            self.size = (self.size + new.len()).saturating_sub(old_size);
            parts.put(Parts::bucket(index), new);
        }
        let count = |buckets: &Self| buckets.count as usize;
        while self.count > 0 && self.size > count(self) * LOAD_MAX && count(self) < self.len {
            self.split(parts)?;
        }
        while self.count > 1 && (self.size < count(self) * LOAD_MIN || count(self) > 2 * self.len) {
            self.merge(parts)?;
        }
        if self.count > 0 && self.size <= self.small_max / 2 {
            self.return_to_head(parts)?;
        }
        Ok(())
    }

    /// If the head is too large, moves its long values into parts. If that is not enough, moves the bucket too.
    fn leave_head(&mut self, parts: &mut Parts) -> Result<()> {
        if self.small.len() <= self.small_max {
            return Ok(());
        }
        if !parts.may_split() {
            return if self.small.len() > UNSPLIT_MAX { Err(Error::Unsplit) } else { Ok(()) };
        }
        let mut bucket = Vec::new();
        for entry in entries(&self.small) {
            let mut stored = Stored::decode(entry.value)?;
            if let Some(value) = stored.value.ok().filter(|value| value.len() > VALUE_MAX) {
                stored.value = Err(parts.add(value.to_vec())?);
            }
            bucket.extend(stored.entry(entry.key));
        }
        self.small = bucket;
        if self.small.len() > self.small_max { self.shorten_head(parts) } else { Ok(()) }
    }

    /// Moves the entries of the head into one bucket. The next change adapts the number of buckets.
    pub(crate) fn shorten_head(&mut self, parts: &mut Parts) -> Result<()> {
        if !self.small.is_empty() {
            let seed = if self.keeps_seed { self.seed } else { parts.secret() };
            (self.count, self.seed, self.size) = (1, seed, self.small.len());
            parts.add_bucket(0, std::mem::take(&mut self.small))?;
            self.widest = self.len;
        }
        Ok(())
    }

    fn return_to_head(&mut self, parts: &mut Parts) -> Result<()> {
        let mut small = Vec::new();
        for index in 0..self.count {
            small.extend_from_slice(&self.bucket(parts, index)?);
            parts.remove_bucket(index);
        }
        (self.small, self.count) = (small, 0);
        Ok(())
    }

    /// The bucket from which the bucket `index` was split.
    const fn origin(index: u32) -> u32 {
        index & !(1 << index.ilog2())
    }

    fn split(&mut self, parts: &mut Parts) -> Result<()> {
        let (new, origin) = (self.count, Self::origin(self.count));
        let bucket = self.take(parts, origin)?;
        let mut halves = [(); 2].map(|()| Vec::with_capacity(bucket.len().min(LOAD_MAX)));
        self.count += 1;
        for entry in entries(&bucket) {
            halves[usize::from(self.index_of(entry.key) == new)].extend(&bucket[entry.place()]);
        }
        let [stay, moved] = halves;
        match moved.is_empty() {
            true => self.restore(parts, origin, bucket),
            false => parts.put(Parts::bucket(origin), stay),
        }
        parts.add_bucket(new, moved)?;
        self.measure_few(parts)
    }

    fn merge(&mut self, parts: &mut Parts) -> Result<()> {
        let (last, origin) = (self.count - 1, Self::origin(self.count - 1));
        let joined = [self.bucket(parts, origin)?, self.bucket(parts, last)?].concat();
        self.widest = self.widest.max(entries(&joined).count());
        parts.put(Parts::bucket(origin), joined);
        parts.remove_bucket(last);
        self.count = last;
        self.measure_few(parts)
    }

    /// Lowers `widest` while there are few buckets. The first bucket had all entries of the head, which would slow down
    /// random draws for good.
    fn measure_few(&mut self, parts: &Parts) -> Result<()> {
        if self.count == 8 {
            self.widest = 0;
            for index in 0..self.count {
                self.widest = self.widest.max(entries(&self.bucket(parts, index)?).count());
            }
        }
        Ok(())
    }

    /// Calls `f` with about `count` entries from a cursor on. Returns the next cursor, or 0 at the end.
    ///
    /// A cursor is a hash with its bits reversed. Each bucket covers one range of these, so a scan misses no entry however
    /// the buckets split and merge.
    pub fn scan(
        &self,
        parts: &Parts,
        (cursor, count): (u64, usize),
        f: &mut dyn FnMut(&[u8], &[u8]),
    ) -> Result<u64> {
        let (mut cursor, mut found) = (cursor as u32, 0);
        let mask = self.count.next_power_of_two() - 1;
        for _ in 0..count.saturating_mul(10) {
            let index = if self.count == 0 { 0 } else { self.index(cursor.reverse_bits()) };
            for entry in entries(&self.bucket(parts, index)?) {
                f(entry.key, &Stored::decode(entry.value)?.read(parts)?);
                found += 1;
            }
            let is_split = index | (mask - (mask >> 1)) < self.count;
            let own = if is_split { mask } else { mask >> 1 };
            cursor = (cursor | !own.reverse_bits()).wrapping_add(1);
            if cursor == 0 || found >= count {
                break;
            }
        }
        Ok(cursor.into())
    }

    /// Returns a key, each with the same probability. `below` returns a random number below its argument.
    pub fn random(&self, parts: &Parts, below: &mut dyn FnMut(usize) -> usize) -> Result<Vec<u8>> {
        let (count, widest) = match self.count {
            0 => (1, self.len),
            count => (count as usize, self.widest),
        };
        for _ in 0..DRAWS_MAX.min(widest.saturating_mul(1024)) {
            let bucket = self.bucket(parts, below(count) as u32)?;
            if let Some(entry) = entries(&bucket).nth(below(widest)) {
                return Ok(entry.key.to_vec());
            }
        }
        Err(Error::Damaged(WRONG_COUNT))
    }

    /// Reads all buckets and values, and verifies the place of each key and all counts.
    pub fn check(&self, parts: &Parts, census: &mut Census) -> Result<()> {
        let (mut len, mut size) = (0, 0);
        for index in 0..self.count.max(1) {
            let bucket = match self.count {
                0 => Cow::from(&self.small),
                _ => parts.reach(Parts::bucket(index), census)?,
            };
            require(node::is_whole(&bucket), "a bucket is truncated")?;
            let mut keys = std::collections::BTreeSet::new();
            for entry in entries(&bucket) {
                let is_placed = self.index_of(entry.key) == index && keys.insert(entry.key);
                require(is_placed, "a key is in the wrong bucket, or there twice")?;
                if let Err(number) = Stored::decode(entry.value)?.value {
                    parts.reach(number, census)?;
                }
            }
            require(self.count == 0 || keys.len() <= self.widest, WRONG_COUNT)?;
            (len, size) = (len + keys.len(), size + bucket.len());
        }
        require(len == self.len && (self.count == 0 || size == self.size), WRONG_COUNT)
    }
}
