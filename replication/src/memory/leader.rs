//! The leader's side of the in-memory store.

use super::{Inner, MemoryStore};
use crate::durable::DurableCursor;
use crate::position::{FollowerId, StoreIdentity};
use crate::store::{
    ImagePart, ImageSource, Kept, LeaderStore, LogReader, OpenedImage, Read, Result, Run,
};
use crate::wire::{ImageMark, ImagePlace};
use parking_lot::Mutex;
use slotcask_format::history::History;
use slotcask_format::record::decode;
use std::collections::BTreeMap;
use std::sync::Arc;

impl LeaderStore for MemoryStore {
    fn identity(&self) -> StoreIdentity {
        let inner = self.inner.lock();
        let own = inner.identity.expect("a store that leads was created or followed one");
        StoreIdentity { node: inner.follower.node, ..own }
    }

    fn history(&self) -> Arc<History> {
        Arc::clone(&self.inner.lock().history)
    }

    fn kept(&self, shard: u8) -> Kept {
        self.inner.lock().shards[usize::from(shard)].kept()
    }

    fn reader(&self, shard: u8) -> Result<Box<dyn LogReader>> {
        Ok(Box::new(MemoryReader { inner: Arc::clone(&self.inner), shard }))
    }

    fn durable(&self, shard: u8) -> Arc<DurableCursor> {
        Arc::clone(&self.inner.lock().shards[usize::from(shard)].cursor)
    }

    fn image(
        &self,
        shard: u8,
        _follower: FollowerId,
        mark: Option<&ImageMark>,
    ) -> Result<OpenedImage> {
        let mut inner = self.inner.lock();
        let seed = inner.seed(shard);
        let own = &mut inner.shards[usize::from(shard)];
        own.images += 1;
        let mark = mark.filter(|mark| mark.sequence >= own.content.oldest());
        let (up_to, from) = match mark {
            None => (own.durable, Some(0)),
            Some(mark) => (mark.sequence, mark.place.map(|place| number_of(&place))),
        };
        let state = own.content.state_at(seed, own.durable);
        // Sorted by sequence, which stays the same for each live record.
        let of = |bytes: &[u8]| decode(seed, bytes).map_or(0, |(record, _)| record.sequence);
        let live = state.live.into_values().map(|bytes| (of(&bytes), bytes));
        let from = from.unwrap_or(u64::MAX);
        let source = MemoryImage {
            inner: Arc::clone(&self.inner),
            shard,
            up_to,
            live: live.filter(|(at, _)| *at > from && *at <= up_to).collect(),
            begun: mark.is_some(),
            log: up_to,
        };
        Ok(OpenedImage { source: Box::new(source), resumed: mark.is_some() })
    }

    fn time_ms(&self) -> u64 {
        self.inner.lock().time_ms
    }
}

/// Sequence of the last live record that was sent.
fn number_of(place: &ImagePlace) -> u64 {
    place.0.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

struct MemoryReader {
    inner: Arc<Mutex<Inner>>,
    shard: u8,
}

impl LogReader for MemoryReader {
    fn read(&mut self, after: u64, max: usize) -> Result<Read> {
        let inner = self.inner.lock();
        let read = inner.shards[usize::from(self.shard)].read(after, max);
        Ok(match read {
            Read::Run(run) => Read::Run(Run { time_ms: inner.time_ms, ..run }),
            read => read,
        })
    }
}

struct MemoryImage {
    inner: Arc<Mutex<Inner>>,
    shard: u8,
    up_to: u64,
    /// Live records by sequence.
    live: BTreeMap<u64, Vec<u8>>,
    begun: bool,
    /// End of the log that was sent.
    log: u64,
}

impl ImageSource for MemoryImage {
    fn next(&mut self, max: usize) -> Result<ImagePart> {
        // An image without live records still sends a first part, which says where its log begins.
        if !self.begun || !self.live.is_empty() {
            self.begun = true;
            let (mut records, mut last) = (Vec::new(), 0_u64);
            while let Some((sequence, record)) = self.live.pop_first() {
                records.extend_from_slice(&record);
                last = sequence;
                if records.len() >= max {
                    break;
                }
            }
            let mut place = [0; ImagePlace::SIZE];
            place[..8].copy_from_slice(&last.to_le_bytes());
            let place = Some(ImagePlace(place));
            return Ok(ImagePart::Live { up_to: self.up_to, place, records });
        }
        let inner = self.inner.lock();
        let shard = &inner.shards[usize::from(self.shard)];
        if let Read::Run(run) = shard.read(self.log, max) {
            self.log = run.last;
            return Ok(ImagePart::Log(run));
        }
        let state = shard.content.state_at(inner.seed(self.shard), self.log);
        Ok(ImagePart::Complete {
            sequence: self.log,
            catalogue: state.catalogue,
            position: Vec::new(),
        })
    }
}

impl Drop for MemoryImage {
    fn drop(&mut self) {
        self.inner.lock().shards[usize::from(self.shard)].images -= 1;
    }
}
