//! Eviction from the log's memory to the value cache.
//!
//! Recently written flushes stay in memory as images, and reads of cask tables find records there
//! by location (values stored in the pages of ordered tables are the exception). Images and the
//! value cache share one memory limit, or the pool of the process. Evicting an image that was never read drops all of its
//! records. In any other image, a live record moves to the cache if it was read, if the cache has
//! an older record of its key, or if the cache has free space. Once readers miss records, a shared cache takes all
//! live records, for as long as the pool has room.

use crate::record_reader::RecordReader;
use crate::shard::Shard;
use slotcask_cask::{Cache, CacheKey, KeyHash, Keydir, Location, uncompressed};
use slotcask_format::record::{FLAG_LZ4, RecordKind, SLOT_NONE};
use slotcask_log::{EvictedImage, ImagePolicy};
use std::sync::{Arc, Weak};

/// Lets the pool of the process shrink the value cache and the log's memory of a shard.
pub(crate) fn attach_cache(reader: &Arc<RecordReader>) {
    Cache::attach(
        reader,
        |reader| &reader.cache,
        |reader, generation| reader.files.get(generation).is_some(),
        |reader| reader.files.images().settle(),
    );
}

/// The image policy that moves records from evicted images to the shard's value cache.
pub struct EvictToCache(pub Weak<Shard>);

impl ImagePolicy for EvictToCache {
    fn room(&self) -> usize {
        let Some(shard) = self.0.upgrade() else { return 0 };
        shard.shelf.cache.note_beside(shard.shelf.files.images().bytes());
        shard.shelf.cache.room_beside()
    }

    fn wants_unread(&self) -> bool {
        self.0.upgrade().is_some_and(|shard| shard.shelf.cache.wants_unread())
    }

    fn evict(&self, evicted: &EvictedImage<'_>) {
        let Some(shard) = self.0.upgrade() else { return };
        if !shard.shelf.cache.takes_evicted() {
            return;
        }
        let keydir_of = |table| shard.lock().state_ref().casks.get(&table).cloned();
        let mut last: Option<(u32, Option<Arc<Keydir>>)> = None;
        let mut value = Vec::new();
        evicted.records(&mut |offset, size, record, was_read| {
            if record.kind != RecordKind::Put || record.slot != SLOT_NONE {
                return;
            }
            if last.as_ref().is_none_or(|(table, _)| *table != record.table) {
                last = Some((record.table, keydir_of(record.table)));
            }
            let Some((_, Some(keydir))) = &last else { return };
            // Skip values that belong in the pages of an ordered table: the write already put them
            // there.
            if record.flags & FLAG_LZ4 == 0 && keydir.is_for_pages(record.key, record.value) {
                return;
            }
            let hash = KeyHash::of(shard.hash_seed, record.key);
            let at = Location::new(evicted.generation(), offset, size);
            let Some(at) = at.filter(|at| keydir.get(hash) == Some(*at)) else { return };
            value.clear();
            let Some(record) = uncompressed(record, &mut value) else { return };
            if keydir.is_for_pages(record.key, record.value) {
                return;
            }
            let (cache, key) = (&shard.shelf.cache, CacheKey::new(record.table, hash));
            if evicted.is_new {
                cache.write(key, at, &record);
            } else {
                cache.write_evicted(key, at, &record, was_read);
            }
        });
    }
}
