//! Measures the progress of full copies (images) sent to followers.

use crate::copy::ReplicaReader;
use crate::store::Store;
use parking_lot::Mutex;
use slotcask_format::feature::Feature;
use slotcask_format::history::History;
use slotcask_format::schema::TableKind;
use slotcask_io::Clock;
use slotcask_replication::durable::DurableCursor;
use slotcask_replication::position::{FollowerId, StoreIdentity};
use slotcask_replication::store::{
    ImagePart, ImageSource, Kept, LeaderStore, LogReader, OpenedImage, Result,
};
use slotcask_replication::wire::{Ack, ImageMark, Upstream};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// Bytes of a record without its key and value.
const RECORD_HEAD: u64 = 40;

/// Progress of copying a shard to a follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImageProgress {
    /// The shard.
    pub shard: u32,
    /// Bytes of sent records.
    pub bytes: u64,
    /// Estimated bytes in total.
    pub total_bytes: u64,
    /// Time since the copy began.
    pub elapsed: Duration,
}

/// Images that are being read, by id.
#[derive(Debug, Default)]
struct State {
    last: u64,
    images: BTreeMap<u64, ImageProgress>,
}

/// Wraps a leader's store, and measures the progress of its images.
pub(super) struct Counted {
    source: ReplicaReader,
    store: Store,
    images: Images,
}

/// Progress of the current images. The stored `elapsed` is the start time; `list` converts it to the elapsed time.
#[derive(Debug, Clone)]
pub(super) struct Images {
    clock: Arc<dyn Clock>,
    state: Arc<Mutex<State>>,
}

impl Images {
    pub(super) fn list(&self) -> Vec<ImageProgress> {
        let now = self.clock.monotonic();
        let since = |one: &ImageProgress| ImageProgress {
            elapsed: now.saturating_sub(one.elapsed),
            ..*one
        };
        self.state.lock().images.values().map(since).collect()
    }
}

impl Counted {
    pub(super) fn new(source: ReplicaReader, store: &Store) -> (Self, Images) {
        let clock = Arc::clone(&store.inner.env.clock);
        let images = Images { clock, state: Arc::default() };
        (Self { source, store: store.clone(), images: images.clone() }, images)
    }

    /// Estimates the bytes of records in an image of `shard`.
    fn size_of(&self, shard: u8) -> u64 {
        let Ok(stats) = self.store.stats() else { return 0 };
        let fixed = stats.tables.iter().filter(|table| table.kind == TableKind::Fixed);
        let sizes = fixed
            .map(|table| table.len * (table.key_len as u64 + table.value_len as u64 + RECORD_HEAD));
        let casks = stats
            .shards
            .get(usize::from(shard))
            .map_or(0, |shard| shard.cask_live_bytes + shard.large_bytes);
        casks + sizes.sum::<u64>() / stats.shards.len().max(1) as u64
    }
}

impl LeaderStore for Counted {
    fn identity(&self) -> StoreIdentity {
        self.source.identity()
    }

    fn has_feature(&self, feature: &Feature) -> bool {
        self.source.has_feature(feature)
    }

    fn history(&self) -> Arc<History> {
        self.source.history()
    }

    fn kept(&self, shard: u8) -> Kept {
        self.source.kept(shard)
    }

    fn reader(&self, shard: u8) -> Result<Box<dyn LogReader>> {
        self.source.reader(shard)
    }

    fn durable(&self, shard: u8) -> Arc<DurableCursor> {
        self.source.durable(shard)
    }

    fn note(&self, follower: FollowerId, shard: u8, ack: &Ack) {
        self.source.note(follower, shard, ack);
    }

    fn image(
        &self,
        shard: u8,
        follower: FollowerId,
        mark: Option<&ImageMark>,
    ) -> Result<OpenedImage> {
        let OpenedImage { source: image, resumed } = self.source.image(shard, follower, mark)?;
        let progress = ImageProgress {
            shard: shard.into(),
            bytes: 0,
            total_bytes: self.size_of(shard),
            elapsed: self.images.clock.monotonic(),
        };
        let total_bytes = progress.total_bytes;
        tracing::info!(%follower, shard, total_bytes, resumed, "copy for a follower started");
        let mut state = self.images.state.lock();
        state.last += 1;
        let number = state.last;
        state.images.insert(number, progress);
        drop(state);
        let source = Box::new(Sending { image, follower, number, images: self.images.clone() });
        Ok(OpenedImage { source, resumed })
    }

    fn time_ms(&self) -> u64 {
        self.source.time_ms()
    }

    fn upstream(&self, shard: u8) -> Option<(Upstream, u64)> {
        self.source.upstream(shard)
    }

    fn leaders(&self) -> Vec<[u8; 16]> {
        self.source.leaders()
    }

    fn heir(&self) -> Option<FollowerId> {
        self.source.heir()
    }
}

struct Sending {
    image: Box<dyn ImageSource>,
    follower: FollowerId,
    number: u64,
    images: Images,
}

impl ImageSource for Sending {
    fn next(&mut self, max: usize) -> Result<ImagePart> {
        let part = self.image.next(max)?;
        let len = match &part {
            ImagePart::Live { records, .. } => records.len(),
            ImagePart::Log(run) => run.records.len(),
            ImagePart::Complete { .. } => 0,
        };
        if let Some(one) = self.images.state.lock().images.get_mut(&self.number) {
            one.bytes += len as u64;
            one.total_bytes = one.total_bytes.max(one.bytes);
            if let ImagePart::Complete { .. } = part {
                let (follower, shard, bytes) = (self.follower, one.shard, one.bytes);
                tracing::info!(%follower, shard, bytes, "copy for a follower finished");
            }
        }
        Ok(part)
    }
}

impl Drop for Sending {
    fn drop(&mut self) {
        self.images.state.lock().images.remove(&self.number);
    }
}
