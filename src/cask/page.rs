//! Paging through the keys of a cask table, with a single number as the cursor.
//!
//! Keys are returned in the order of shard, stripe and hash. None of these changes while the store is open, so a
//! position stays valid across writes and merges.

use crate::cask::shared::{CaskRoute, CaskTable};
use crate::store::readable;
use slotcask_cask::{Excerpt, KeyHash, Location};
use slotcask_format::hint::HINT_STRIPES;
use slotcask_shard::Result;
use xxhash_rust::xxh3::xxh3_64;

/// Number of low bits of a position, which hold the leading bits of the key's hash, and two flags.
pub(super) const HASH_BITS: u32 = 35;

/// The flags, which only the positions of [`KeyPages`](crate::KeyPages) have.
pub(super) const PLANNED: u64 = 1;
pub(super) const UNPLANNED: u64 = 2;

/// Number of bits above the hash, which hold the stripe. The next eight bits hold the shard. Positions stay below 2^53,
/// so JavaScript's numbers represent them exactly.
pub(super) const STRIPE_BITS: u32 = HINT_STRIPES.ilog2();

/// Number of neighbouring keys among which a random key is drawn.
const DRAWN_AMONG: usize = 16;

/// The position of a key.
pub(crate) fn position_of(route: CaskRoute) -> u64 {
    let place = (route.shard as u64) << STRIPE_BITS | u64::from(route.hash.stripe);
    place << HASH_BITS | route.hash.stored >> (64 - HASH_BITS) & !(PLANNED | UNPLANNED)
}

impl CaskTable {
    /// Returns about `count` keys from `position` on, and the position of the next page. Start with position 0; the
    /// last page returns 0 again. Positions are valid until the store is closed.
    ///
    /// A key that exists during the whole scan is returned exactly once. Keys that are put or deleted meanwhile may or
    /// may not appear. A page may have a few more keys than `count`, or fewer if values have expired. Reads the record
    /// of each key.
    ///
    /// # Errors
    /// As [`CaskTable::get`].
    pub fn keys_from(&self, position: u64, count: usize) -> Result<(Vec<Vec<u8>>, u64)> {
        readable!(self, table => table.keys_from(position, count));
        crate::reentry::refuse_in_update()?;
        // The keys that a plan has returned are unknown here.
        let position =
            if position & PLANNED == 0 { position } else { position >> HASH_BITS << HASH_BITS };
        let (places, next) = self.places_from(position, count);
        let mut keys = Vec::with_capacity(places.len());
        for (route, _) in places {
            keys.extend(self.key_of(route)?);
        }
        Ok((keys, next))
    }

    /// Returns a random live key, or `None` if there is none. It is drawn among the 16 keys after a random position, so the
    /// choice is uniform in small tables, and roughly so in others.
    ///
    /// # Errors
    /// As [`CaskTable::get`].
    pub fn random_key(&self) -> Result<Option<Vec<u8>>> {
        readable!(self, table => table.random_key());
        crate::reentry::refuse_in_update()?;
        let end = (self.shared.keydirs.len() as u64) << (STRIPE_BITS + HASH_BITS);
        let mut random = self.store.random();
        let (mut position, mut wraps) = (random % end, 0);
        let count = (self.len() as usize).clamp(1, DRAWN_AMONG);
        // After the second wrap, all keys were tried.
        while wraps < 2 {
            let mut places = Vec::new();
            while places.len() < count && wraps < 2 {
                let (more, next) = self.places_from(position, count - places.len());
                places.extend(more);
                (position, wraps) = (next, wraps + u8::from(next == 0));
            }
            while !places.is_empty() {
                random = xxh3_64(&random.to_le_bytes());
                let (route, _) = places.swap_remove(random as usize % places.len());
                if let Some(key) = self.key_of(route)? {
                    return Ok(Some(key));
                }
            }
        }
        Ok(None)
    }

    /// Returns the record locations for a page of [`CaskTable::keys_from`], sorted by position, and the position of the
    /// next page.
    pub(crate) fn places_from(
        &self,
        position: u64,
        count: usize,
    ) -> (Vec<(CaskRoute, Location)>, u64) {
        let (mut found, mut next) = (Vec::new(), 0);
        let shards = self.shared.keydirs.len() as u64;
        let mut stored = (position & !(PLANNED | UNPLANNED)) << (64 - HASH_BITS);
        for place in position >> HASH_BITS..shards << STRIPE_BITS {
            let (shard, stripe) =
                ((place >> STRIPE_BITS) as usize, (place & ((1 << STRIPE_BITS) - 1)) as u16);
            let from = KeyHash { stripe, stored: std::mem::take(&mut stored) };
            let Some(keydir) = &self.shared.keydirs[shard] else { continue };
            let mut last = None;
            keydir.visit_from(from, |hash, at| {
                let route = CaskRoute { shard, hash };
                let here = position_of(route);
                // Keys whose hashes have the same leading bits share a position, so a page must not split them.
                if last.replace(here) != Some(here) && found.len() >= count.max(1) {
                    next = here;
                    return false;
                }
                found.push((route, at));
                true
            });
            if next != 0 {
                break;
            }
        }
        (found, next)
    }

    fn key_of(&self, route: CaskRoute) -> Result<Option<Vec<u8>>> {
        self.key_where(route, &|_| true, true)
    }

    /// Returns the key with this hash, if its value has not expired and `keeps` accepts the value's start. If the record
    /// is damaged but its key is intact, the key is still returned.
    pub(super) fn key_where(
        &self,
        route: CaskRoute,
        keeps: &dyn Fn(Option<&[u8]>) -> bool,
        may_block: bool,
    ) -> Result<Option<Vec<u8>>> {
        let (keydir, reader) = (self.keydir(route.shard), &self.store.shelves[route.shard]);
        let is_it = |key: &[u8]| KeyHash::of(self.store.hash_seed, key) == route.hash;
        let key_of = |at, Excerpt { head, start, .. }: Excerpt<'_>| {
            if head.table() != self.shared.id || !is_it(head.key()) {
                return Err(at);
            }
            let is_live = head.deadline_ms().is_none_or(|at| at > self.store.now_ms());
            Ok((is_live && keeps(Some(start))).then(|| head.key().to_vec()))
        };
        let (table, hash) = ((self.shared.id, keydir), (route.hash, self.store.hash_seed));
        match reader.excerpt(table, hash, (&(0..0), may_block), key_of) {
            // The key may be intact. Otherwise skip it, so that the scan can return the other keys.
            Err(error) if error.is_corruption() => {
                let key = keydir.get(route.hash).and_then(|at| reader.damaged_key(at, is_it));
                Ok(key.filter(|_| keeps(None)))
            }
            found => found?.unwrap_or(Ok(None)).map_err(|at| reader.misplaced(at)),
        }
    }
}
