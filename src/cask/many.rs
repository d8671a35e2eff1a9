//! Reads of many keys. Records that are not in memory are read in file order, with one read for neighbouring records.
//! Large requests use several threads.

use crate::cask::iter::CaskIter;
use crate::cask::shared::{CaskRoute, CaskTable};
use slotcask_cask::{CachedRecord, KeyHash, Location};
use slotcask_io::side_by_side;
use slotcask_shard::Result;

/// Maximum number of threads. Each thread gets at least `RECORDS_MIN` records.
const THREADS_MAX: usize = 8;
const RECORDS_MIN: usize = 8;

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
        self.check_readable()?;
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
                None => wanted.push(Wanted { route, at, number }),
            }
        }
        wanted.sort_unstable_by_key(|wanted| (wanted.route.shard, wanted.at));
        let threads = (wanted.len() / RECORDS_MIN).clamp(1, THREADS_MAX);
        let each = wanted.len().div_ceil(threads).max(1);
        let shards = wanted.chunk_by(|a, b| a.route.shard == b.route.shard);
        let parts = shards.flat_map(|of_shard| of_shard.chunks(each)).collect();
        for part in side_by_side(parts, |part| self.read_part(part)) {
            for (number, record) in part? {
                // Another key may have the same hash.
                let is_it = record.key() == keys[number].as_ref();
                values[number] = is_it.then(|| record.value().to_vec());
            }
        }
        Ok(values)
    }

    /// Reads records of one shard. Returns them with the indexes of their keys.
    fn read_part(&self, part: &[Wanted]) -> Result<Vec<(usize, CachedRecord)>> {
        let Some(first) = part.first() else { return Ok(Vec::new()) };
        let (shard, hash_seed) = (first.route.shard, self.store.hash_seed);
        let mut by_hash: Vec<(KeyHash, Location, usize)> =
            part.iter().map(|wanted| (wanted.route.hash, wanted.at, wanted.number)).collect();
        by_hash.sort_unstable();
        let mut places: Vec<_> = by_hash.iter().map(|(hash, at, _)| (*hash, *at)).collect();
        places.dedup_by_key(|(hash, _)| *hash);
        let mut records = CaskIter::of_places(self, shard, places)?;
        let mut found = Vec::with_capacity(part.len());
        while let Some(record) = records.next_of_shard()? {
            let hash = KeyHash::of(hash_seed, record.key());
            if let Some(at) = records.place() {
                self.keep(CaskRoute { shard, hash }, at, &record, true);
            }
            let first = by_hash.partition_point(|(known, ..)| *known < hash);
            let same = by_hash[first..].iter().take_while(|(known, ..)| *known == hash);
            found.extend(same.map(|(.., number)| (*number, record.clone())));
        }
        Ok(found)
    }
}
