//! Reads of many keys. Records that are not in memory are read in file order, with one read for neighbouring records.
//! Large requests use several threads.

use crate::cask::iter::{CaskIter, GAP_MAX, GAP_SHORT, joins};
use crate::cask::shared::{CaskRoute, CaskTable};
use crate::store::readable;
use slotcask_cask::{CacheKey, CachedRecord, KeyHash, Location};
use slotcask_io::side_by_side;
use slotcask_shard::Result;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Maximum number of threads. Each thread gets at least `READS_MIN` reads.
const THREADS_MAX: usize = 8;
const READS_MIN: usize = 8;

/// [`CaskTable::fetch`] checks the memory limits of the process from this many bytes on.
const CHECKED_FROM: usize = 4 << 20;

/// A key whose record must be read.
struct Wanted {
    route: CaskRoute,
    at: Location,
    /// Index of the key.
    number: usize,
}

impl CaskTable {
    /// Prefetches the index entries of up to 16 keys into the processor's cache, and the records of those with a set flag. For
    /// the server, which knows the next commands of a pipeline.
    #[doc(hidden)]
    pub fn prefetch_keys<'a>(&self, keys: impl Iterator<Item = (&'a [u8], bool)>) {
        if self.store.gate().is_some() {
            return;
        }
        let mut reads = [None; 16];
        for (read, (key, is_read)) in reads.iter_mut().zip(keys) {
            let route = self.route(key);
            self.prefetch(route);
            *read = is_read.then_some(route);
        }
        for route in reads.into_iter().flatten() {
            if let Some(at) = self.keydir(route.shard).get(route.hash) {
                self.store.shelves[route.shard].prefetch(at);
            }
        }
    }

    /// Returns the values of `keys` in the same order. Faster than single gets: records that lie near each other are
    /// read together.
    ///
    /// # Errors
    /// As [`CaskTable::get`].
    pub fn get_many<K: AsRef<[u8]>>(&self, keys: &[K]) -> Result<Vec<Option<Vec<u8>>>> {
        readable!(self, table => table.get_many(keys));
        crate::reentry::refuse_in_update()?;
        let mut routes = Vec::with_capacity(keys.len());
        for key in keys {
            self.check_key(key.as_ref())?;
            let route = self.route(key.as_ref());
            self.prefetch(route);
            routes.push(route);
        }
        let (mut values, mut wanted) = (vec![None; keys.len()], Vec::new());
        for (number, (key, route)) in keys.iter().zip(routes).enumerate() {
            let mut value = Vec::new();
            if let Some(is_there) = self.read_page(route, key.as_ref(), &mut value) {
                values[number] = is_there.then_some(value);
                continue;
            }
            let Some(at) = self.keydir(route.shard).get(route.hash) else { continue };
            self.keydir(route.shard).note_read(route.hash);
            match self.copy_from_memory(route, key.as_ref(), at, &mut value)? {
                Some(is_visible) => values[number] = is_visible.then_some(value),
                None => match self.store.shelves[route.shard]
                    .join(CacheKey::new(self.shared.id, route.hash), at)
                {
                    Some(record) => {
                        let is_visible =
                            self.copy_visible(route, key.as_ref(), at, record.image(), &mut value)?;
                        values[number] = is_visible.then_some(value);
                    }
                    None => wanted.push(Wanted { route, at, number }),
                },
            }
        }
        for (number, record) in self.read_all(wanted, (GAP_MAX, usize::MAX, usize::MAX))? {
            // Another key may have the same hash.
            let is_it = record.key() == keys[number].as_ref();
            values[number] = is_it.then(|| record.value().to_vec());
        }
        Ok(values)
    }

    /// Reads the records of the first keys together, except those that are in memory, and passes them to `f` with
    /// the indexes of their keys. Stops before they exceed `size_max` bytes, and reads nothing if that takes more than
    /// `reads_max` reads. Returns the number of keys that it has handled. For the server, which will need these keys.
    ///
    /// # Errors
    /// As [`CaskTable::get`], and [`Error::Memory`](crate::Error::Memory).
    #[doc(hidden)]
    pub fn fetch(
        &self,
        keys: &[impl AsRef<[u8]>],
        (size_max, reads_max): (usize, usize),
        mut f: impl FnMut(usize, CachedRecord),
    ) -> Result<usize> {
        self.check_readable()?;
        crate::reentry::refuse_in_update()?;
        let (mut wanted, mut size, mut handled) = (Vec::new(), 0, 0);
        for route in keys.iter().map(|key| self.route(key.as_ref())) {
            let at = self.keydir(route.shard).get(route.hash);
            if let Some(at) = at.filter(|at| !self.is_in_memory(route, *at)) {
                size += at.size_max();
                if size > size_max {
                    break;
                }
                wanted.push(Wanted { route, at, number: handled });
            }
            handled += 1;
        }
        if size >= CHECKED_FROM {
            slotcask_io::check_memory("records that are read together", 2 * size as u64)?;
        }
        for (number, record) in self.read_all(wanted, (GAP_SHORT, reads_max, size_max))? {
            if record.key() == keys[number].as_ref() {
                f(number, record);
            }
        }
        Ok(handled)
    }

    /// Returns whether the log's memory or the value cache has the record at `at`.
    pub(super) fn is_in_memory(&self, route: CaskRoute, at: Location) -> bool {
        let (reader, key) =
            (&self.store.shelves[route.shard], CacheKey::new(self.shared.id, route.hash));
        reader.files.images().read(at.generation(), at.offset(), |_| ()).is_some()
            || reader.cache.get_with(key, at, |_| ()).is_some()
    }

    /// Reads records, with one read for those that lie at most `gap` bytes apart. Returns them with the indexes of their
    /// keys, or none if that takes more than `reads_max` reads. Stops after `size_max` bytes of values, which compression
    /// may have hidden.
    fn read_all(
        &self,
        mut wanted: Vec<Wanted>,
        (gap, reads_max, size_max): (u64, usize, usize),
    ) -> Result<Vec<(usize, CachedRecord)>> {
        wanted.sort_unstable_by_key(|wanted| (wanted.route.shard, wanted.at));
        let (reads, mut found) = (reads_of(&wanted, gap), Vec::with_capacity(wanted.len()));
        if reads > reads_max {
            return Ok(found);
        }
        let threads = (reads / READS_MIN).clamp(1, THREADS_MAX);
        let each = wanted.len().div_ceil(threads).max(1);
        let shards = wanted.chunk_by(|a, b| a.route.shard == b.route.shard);
        let parts = shards.flat_map(|of_shard| of_shard.chunks(each)).collect();
        let size = AtomicUsize::new(0);
        let has_room = |len| size.fetch_add(len, Relaxed).saturating_add(len) <= size_max;
        for part in side_by_side(parts, |part| self.read_part(part, gap, has_room)) {
            found.append(&mut part?);
        }
        Ok(found)
    }

    /// Reads records of one shard. Returns them with the indexes of their keys.
    fn read_part(
        &self,
        part: &[Wanted],
        gap: u64,
        has_room: impl Fn(usize) -> bool,
    ) -> Result<Vec<(usize, CachedRecord)>> {
        let Some(first) = part.first() else { return Ok(Vec::new()) };
        let (shard, hash_seed) = (first.route.shard, self.store.hash_seed);
        let mut by_hash: Vec<(KeyHash, Location, usize)> =
            part.iter().map(|wanted| (wanted.route.hash, wanted.at, wanted.number)).collect();
        by_hash.sort_unstable();
        let mut places: Vec<_> = by_hash.iter().map(|(hash, at, _)| (*hash, *at)).collect();
        places.dedup_by_key(|(hash, _)| *hash);
        let mut records = CaskIter::of_places(self, shard, places)?.with_gap(gap);
        let mut found = Vec::with_capacity(part.len());
        while let Some(record) = records.next_of_shard()? {
            let hash = KeyHash::of(hash_seed, record.key());
            if let Some(at) = records.place() {
                self.keep(CaskRoute { shard, hash }, at, &record, true);
            }
            let first = by_hash.partition_point(|(known, ..)| *known < hash);
            let same = by_hash[first..].iter().take_while(|(known, ..)| *known == hash);
            found.extend(same.map(|(.., number)| (*number, record.clone())));
            if !has_room(record.value().len()) {
                break;
            }
        }
        Ok(found)
    }
}

/// Estimates the number of disk reads for records in file order.
fn reads_of(wanted: &[Wanted], gap: u64) -> usize {
    let (mut file, mut read, mut reads) = (None, 0..0, 0);
    for Wanted { route, at, .. } in wanted {
        let (own, span) = (Some((route.shard, at.generation())), at.span());
        if file == own && joins(&read, span.start, gap) {
            read.end = span.end;
        } else {
            (file, read, reads) = (own, span, reads + 1);
        }
    }
    reads
}
