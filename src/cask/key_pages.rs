//! Paging through all keys of a cask table, with one pass over its files.
//!
//! The keydir stores only hashes, so each key that is not in memory must be read. A scan begins in the order of the
//! hashes, as [`CaskTable::keys_from`] does, where each such key costs one read. With each read, it adds some keys to a
//! [plan](super::key_plan). Once that is complete, the scan follows it from the next stripe on, and reads each zone of a
//! file at once. No page thus costs a pass over the table, and a scan of keys in memory needs no plan.
//!
//! | lowest bits of a position | order | bits below the shard and stripe |
//! | --- | --- | --- |
//! | 00 | hashes | the hash |
//! | 10 | hashes for good, because the scan has lost its plan | the hash |
//! | 1 | a plan, without the stripes below the position's | the address in the plan |

use crate::cask::iter::{CaskIter, GAP_SHORT};
use crate::cask::key_plan::{ADDRESS_BITS, ShardPlans};
use crate::cask::page::{HASH_BITS, PLANNED, STRIPE_BITS, UNPLANNED, position_of};
use crate::cask::shared::{CaskRoute, CaskTable};
use crate::store::Entry;
use parking_lot::Mutex;
use slotcask_cask::{Excerpt, LONG_FROM, Location};
use slotcask_format::hint::HINT_STRIPES;
use slotcask_shard::{Error, Result};
use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Weak};

const _: () = assert!(ADDRESS_BITS < HASH_BITS);

/// Maximum number of single reads for a page while the scan waits for a plan. A shard with fewer keys gets no plan.
const READS_MAX: usize = 256;

/// Number of keys that a plan gains for each single read.
const PLANNED_PER_READ: usize = 256;

/// A page visits at most this many spans for each key that it should have, because spans may be empty.
const SPANS_PER_KEY: u64 = 10;

/// Maximum bytes of the records of a chunk, and of those of all chunks.
const CHUNK_SIZE_MAX: usize = 4 << 20;
const CHUNKS_SIZE_MAX: usize = 12 << 20;

/// Maximum number of chunks, and so of scans that can read ahead at the same time.
const CHUNKS_MAX: usize = 16;

/// Reads the keys of a table page by page; see [`CaskTable::key_pages`].
#[derive(Debug)]
pub struct KeyPages {
    table: CaskTable,
    plans: Arc<ShardPlans>,
    chunks: Mutex<VecDeque<Arc<Chunk>>>,
}

/// The keys of a zone that were read before their pages. Only a cache: the keydir decides which keys a page has.
#[derive(Debug)]
struct Chunk {
    shard: usize,
    addresses: Range<u64>,
    /// Bytes of the records.
    size: usize,
    keys: ReadKeys,
}

/// Keys by the shard and location of their records.
type ReadKeys = HashMap<(usize, Location), ReadKey>;

#[derive(Debug)]
struct ReadKey {
    deadline_ms: Option<u64>,
    /// The key, and the start of the value.
    bytes: Box<[u8]>,
    key_len: u16,
}

/// A page while its keys are collected.
struct Page<'a> {
    keeps: &'a dyn Fn(Option<&[u8]>) -> bool,
    now_ms: u64,
    /// Keys with their positions.
    keys: Vec<(u64, Vec<u8>)>,
    /// The keys that must be read.
    absent: Vec<(CaskRoute, Location)>,
}

impl Page<'_> {
    fn add_read(&mut self, route: CaskRoute, read: &ReadKey) {
        let (key, start) = read.bytes.split_at(read.key_len.into());
        if read.deadline_ms.is_none_or(|at| at > self.now_ms) && (self.keeps)(Some(start)) {
            self.keys.push((position_of(route), key.to_vec()));
        }
    }

    fn look_up(&mut self, table: &CaskTable, route: CaskRoute, may_block: bool) -> Result<()> {
        let key = table.key_where(route, self.keeps, may_block)?;
        self.keys.extend(key.map(|key| (position_of(route), key)));
        Ok(())
    }

    /// Adds a key if it is in memory, and otherwise notes it as absent.
    fn add(&mut self, table: &CaskTable, (route, at): (CaskRoute, Location)) -> Result<()> {
        match self.look_up(table, route, false) {
            Err(Error::WouldBlock) => self.absent.push((route, at)),
            other => other?,
        }
        Ok(())
    }
}

impl CaskTable {
    /// Returns a reader for pages of keys. It works like [`CaskTable::keys_from`], but a whole scan reads the files about
    /// once. Any number of scans may share a reader. Its positions are valid for all readers of the store while it exists.
    ///
    /// A scan that reads the disk takes 8 bytes of memory for each key of a shard until it ends. All scans together,
    /// including abandoned ones, take at most 18 bytes per key and 40 MiB, plus 8 MiB per shard.
    ///
    /// A scan that pauses for ten minutes may lose its memory to newer scans. It then repeats keys, and reads each one
    /// singly.
    #[must_use]
    pub fn key_pages(&self) -> KeyPages {
        if let Some(table) = self.behind(Entry::New) {
            return table.key_pages();
        }
        let plans = self.shared.keydirs.iter().map(|_| Mutex::default()).collect();
        let all = &mut self.store.plans.lock().readers;
        if all.len() == all.capacity() {
            all.retain(|plans| plans.strong_count() > 0);
        }
        all.push(Arc::downgrade(&plans));
        KeyPages { table: self.clone(), plans, chunks: Mutex::default() }
    }
}

impl KeyPages {
    /// Returns about `count` keys from `position` on, and the position of the next page. Any page may be shorter than
    /// `count`, not only the last.
    ///
    /// # Errors
    /// As [`CaskTable::get`].
    pub fn page(&self, position: u64, count: usize) -> Result<(Vec<Vec<u8>>, u64)> {
        self.page_where(position, count, &|_| true)
    }

    /// As [`KeyPages::page`], without the keys for which `keeps` returns false. It gets the first 32 bytes of the value,
    /// or `None` if that is damaged. It may run under a lock, and must not use the store.
    #[doc(hidden)]
    pub fn page_where(
        &self,
        position: u64,
        count: usize,
        keeps: &dyn Fn(Option<&[u8]>) -> bool,
    ) -> Result<(Vec<Vec<u8>>, u64)> {
        self.table.check_readable()?;
        crate::reentry::refuse_in_update()?;
        let (count, now_ms) = (count.max(1), self.table.store.now_ms());
        let mut page = Page { keeps, now_ms, keys: Vec::new(), absent: Vec::new() };
        let next = match position & PLANNED {
            0 => self.by_hash(&mut page, position, count)?,
            _ => self.by_plan(&mut page, position, count)?,
        };
        Ok((page.keys.into_iter().map(|(_, key)| key).collect(), next))
    }

    /// Fills a page in the order of the hashes. Returns the next position.
    fn by_hash(&self, page: &mut Page<'_>, position: u64, count: usize) -> Result<u64> {
        let (places, mut next) = self.table.places_from(position, count);
        // The last page needs no plan.
        let may_plan = next != 0 && position & UNPLANNED == 0;
        let mut last = None;
        for place in places {
            let here = position_of(place.0);
            if last.replace(here) != Some(here) && may_plan && page.absent.len() >= READS_MAX {
                next = here;
                break;
            }
            page.add(&self.table, place)?;
        }
        // Many callers want only the first page.
        if may_plan && position != 0 && !page.absent.is_empty() {
            next = self.plan(page, position..next);
        }
        self.read_absent(page, &[], position == 0)?;
        Ok(if next == 0 { 0 } else { next | position & UNPLANNED })
    }

    /// Works on a plan for a page with these positions. If the plan is complete and a stripe ends within the page, cuts
    /// the page there. Returns the next position.
    fn plan(&self, page: &mut Page<'_>, positions: Range<u64>) -> u64 {
        let (shard, stripe_begin) =
            (shard_of(positions.end), positions.end >> HASH_BITS << HASH_BITS);
        let (keydir, mut plans) = (self.table.keydir(shard), self.plans[shard].lock());
        let (keys, store) = (page.absent.len() * PLANNED_PER_READ, &self.table.store);
        let allocate = |len| store.plans.lock().allocate(len, || store.random());
        if keydir.len() > READS_MAX as u64
            && plans.prepare(keydir, keys, (page.now_ms, allocate))
            && positions.start < stripe_begin
            && let Some(address) = plans.join(page.now_ms)
        {
            page.keys.retain(|(position, _)| *position < stripe_begin);
            page.absent.retain(|(route, _)| position_of(*route) < stripe_begin);
            return stripe_begin | address << 1 | PLANNED;
        }
        positions.end
    }

    /// Fills a page in the order of a plan. Returns the next position.
    fn by_plan(&self, page: &mut Page<'_>, position: u64, count: usize) -> Result<u64> {
        let (shard, stripe_begin) = (shard_of(position), position >> HASH_BITS << HASH_BITS);
        let (address, stripe) =
            ((position - stripe_begin) >> 1, (position >> HASH_BITS) % u64::from(HINT_STRIPES));
        let find = |plans: Arc<ShardPlans>| {
            self.table.shared.keydirs.get(shard)?.as_ref()?;
            let plan = plans[shard].lock().find(address, page.now_ms)?;
            Some((plan, plans))
        };
        // After a `SWAPDB`, a scan goes on in another table.
        let found = find(Arc::clone(&self.plans)).or_else(|| {
            let all = self.table.store.plans.lock().readers.clone();
            all.iter().filter_map(Weak::upgrade).find_map(find)
        });
        // A new plan could be lost again, and the scan would never end.
        let Some((plan, plans)) = found else {
            return self.by_hash(page, stripe_begin | UNPLANNED, count);
        };
        let list = |addresses, count| {
            plan.places((shard, self.table.keydir(shard)), (addresses, stripe as u16), count)
        };
        let spans = (count as u64).saturating_mul(SPANS_PER_KEY).max(HINT_STRIPES.into());
        let (places, next) = list(address..address.saturating_add(spans), count);
        let chunk = self.chunk_for(shard, address..next);
        for (route, at) in places {
            match chunk.as_ref().and_then(|chunk| chunk.keys.get(&(shard, at))) {
                Some(read) => page.add_read(route, read),
                None => page.add(&self.table, (route, at))?,
            }
        }
        // Only the page that enters a zone reads ahead, so scans that evict each other's chunks do not repeat reads.
        let entered = plan.zone_at(next).filter(|zone| (address..next).contains(&zone.start));
        let addresses = next..entered.map_or(next, |zone| zone.end);
        let (mut ahead, mut size) = (list(addresses.clone(), CHUNK_SIZE_MAX / 64).0, 0);
        ahead.retain(|(route, at)| {
            let is_wanted = at.size_max() < LONG_FROM && !self.table.is_in_memory(*route, *at);
            size += if is_wanted { at.size_max() } else { 0 };
            is_wanted && size <= CHUNK_SIZE_MAX
        });
        let keys = self.read_absent(page, &ahead, false)?;
        if !ahead.is_empty() {
            self.keep(Chunk { shard, addresses, size: size.min(CHUNK_SIZE_MAX), keys });
        }
        if next < plan.addresses().end {
            return Ok(stripe_begin | next << 1 | PLANNED);
        }
        plans[shard].lock().leave(address);
        let is_last = self.table.shared.keydirs[shard + 1..].iter().all(Option::is_none);
        Ok(if is_last { 0 } else { (shard as u64 + 1) << (STRIPE_BITS + HASH_BITS) })
    }

    /// Returns the chunk for the start of a page with these addresses, and drops it if the page reaches its end.
    fn chunk_for(&self, shard: usize, page: Range<u64>) -> Option<Arc<Chunk>> {
        let mut chunks = self.chunks.lock();
        let has = |it: &Arc<Chunk>| it.shard == shard && it.addresses.contains(&page.start);
        let at = chunks.iter().position(has)?;
        if page.end < chunks[at].addresses.end {
            chunks.get(at).cloned()
        } else {
            chunks.remove(at)
        }
    }

    fn keep(&self, mut chunk: Chunk) {
        chunk.keys.shrink_to_fit();
        let mut chunks = self.chunks.lock();
        chunks.push_back(Arc::new(chunk));
        while chunks.len() > CHUNKS_MAX
            || chunks.iter().map(|it| it.size).sum::<usize>() > CHUNKS_SIZE_MAX
        {
            chunks.pop_front();
        }
    }

    /// Adds the absent keys to a page. Reads them in file order together with those of `ahead`, which it returns.
    /// Only the first page is cached, because the others belong to a long scan.
    fn read_absent(
        &self,
        page: &mut Page<'_>,
        ahead: &[(CaskRoute, Location)],
        is_first: bool,
    ) -> Result<ReadKeys> {
        let absent = std::mem::take(&mut page.absent);
        // The key of a long record is read without its value.
        let short = absent.iter().chain(ahead).filter(|(_, at)| at.size_max() < LONG_FROM);
        let short: Vec<_> = short.collect();
        let mut keys = ReadKeys::with_capacity(short.len());
        for places in short.chunk_by(|one, next| one.0.shard == next.0.shard) {
            let shard = places[0].0.shard;
            let places = places.iter().map(|(route, at)| (route.hash, *at)).collect();
            // Damaged records are left to the single reads below.
            let mut records = match CaskIter::of_places(&self.table, shard, places) {
                Err(error) if error.is_corruption() => continue,
                records => records?.with_gap(GAP_SHORT).cached(is_first),
            };
            loop {
                let record = match records.next_of_shard() {
                    Ok(Some(record)) => record,
                    Ok(None) => break,
                    Err(error) if error.is_corruption() => continue,
                    Err(error) => return Err(error),
                };
                let (key, start) = (record.key(), Excerpt::of(record.image(), &(0..0)).start);
                let (deadline_ms, bytes) = (record.deadline_ms(), [key, start].concat().into());
                let read = ReadKey { deadline_ms, bytes, key_len: key.len() as u16 };
                keys.extend(records.place().map(|at| ((shard, at), read)));
            }
        }
        for (route, at) in absent {
            match keys.remove(&(route.shard, at)) {
                Some(read) => page.add_read(route, &read),
                None => page.look_up(&self.table, route, true)?,
            }
        }
        Ok(keys)
    }
}

const fn shard_of(position: u64) -> usize {
    (position >> (STRIPE_BITS + HASH_BITS)) as usize
}
