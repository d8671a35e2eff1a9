//! How far the shared read has come, for receivers. The hub updates it once per read, whatever the number of watchers.

use crate::position::Place;
use parking_lot::RwLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Bytes of records in a [`Front::lap`].
const LAP_SIZE: usize = 64 << 10;

/// For each shard, a place before which all events of live watchers are in their queues, or were taken.
pub(crate) struct Front {
    /// Its holder takes no other lock.
    places: RwLock<Vec<Place>>,
    size: AtomicUsize,
}

impl Front {
    pub(crate) fn new(shard_count: usize) -> Self {
        Self { places: RwLock::new(vec![Place::default(); shard_count]), size: AtomicUsize::new(0) }
    }

    /// Notes that the hub has delivered `size` more bytes of records, up to `place`.
    pub(crate) fn set(&self, shard: u8, place: Place, size: usize) {
        self.places.write()[usize::from(shard)] = place;
        self.size.fetch_add(size, Ordering::Release);
    }

    pub(crate) fn places(&self) -> Vec<Place> {
        self.places.read().clone()
    }

    /// A number that changes when the front has moved far enough to be worth copying.
    pub(crate) fn lap(&self) -> usize {
        self.size.load(Ordering::Acquire) / LAP_SIZE
    }
}
