//! Continues a new copy that was interrupted.

use super::marks::{self, Saved};
use super::place::Reached;
use super::target::{ReplicaWriter, ShardCopy, ShardProgress};
use crate::options::Options;
use crate::store::Store;
use slotcask_format::file_name::SUPERBLOCK;
use slotcask_format::mutants;
use slotcask_replication::position::StoreIdentity;
use slotcask_replication::wire::ImageMark;
use slotcask_shard::{Error, Result};

/// Bytes of live records between two saved positions.
const SAVE_BYTES: u64 = 32 << 20;

impl ReplicaWriter {
    /// Opens the unfinished copy of this leader's store. If it cannot be continued, removes it and returns `None`.
    pub(super) fn reopen(
        &self,
        leader: &StoreIdentity,
        options: Options,
    ) -> Result<Option<(Store, Vec<ShardCopy>)>> {
        if self.env.disk.stat(&self.root.join(SUPERBLOCK))?.is_some() {
            match options.open_in(self.env.clone(), &self.root) {
                Ok(store) => {
                    let own = store.inner.identity()?;
                    if (StoreIdentity { node: leader.node, ..own }) == *leader
                        && let Some(shards) = self.found(&store)?
                    {
                        tracing::info!("continuing an unfinished copy");
                        return Ok(Some((store, shards)));
                    }
                    store.close()?;
                }
                // Keep the copy, because a later attempt may succeed.
                Err(error) if error.is_out_of_resources() => return Err(error),
                Err(error) => {
                    tracing::warn!(%error, "an unfinished copy could not be continued; the copy starts again")
                }
            }
        }
        self.env.disk.remove_dir_all(&self.root)?;
        Ok(None)
    }

    /// Returns the progress of each shard, or `None` if a shard has records without a saved position.
    fn found(&self, store: &Store) -> Result<Option<Vec<ShardCopy>>> {
        let mut shards = Vec::new();
        for (number, shard) in store.inner.shards.iter().enumerate() {
            let saved = marks::read(&self.env, &self.root, number)?;
            let mark = saved.map(|saved| saved.mark);
            let part = match &mark {
                None if shard.lock().last_sequence() > 0 => return Ok(None),
                None => ShardProgress::Nothing,
                Some(mark) if mark.place.is_some() => ShardProgress::Live,
                Some(_) => ShardProgress::Log,
            };
            shards.push(ShardCopy {
                part,
                saved: mark,
                mark,
                last_live: saved.and_then(|saved| saved.last_live),
                has_log: mark.is_some(),
                ..ShardCopy::default()
            });
        }
        Ok(Some(shards))
    }

    /// Returns the position from which `leader` can continue the image of a shard; `None` if the image came from
    /// another node, or has no position.
    pub(super) fn go_on(&self, shard: u8, leader: [u8; 16]) -> Result<Option<ImageMark>> {
        let Ok(store) = self.store() else { return Ok(None) };
        let at = usize::from(shard);
        let copy = self.state.lock().shards[at].clone();
        let Some(mark) = copy.mark.filter(|mark| mark.leader == leader) else { return Ok(None) };
        let last = store.inner.shards[at].lock().last_sequence();
        let mut part = ShardProgress::Log;
        let mark = match copy.part {
            // Each live record consumes a sequence, so a shard below `mark.sequence` may still lack some.
            ShardProgress::Live if last < mark.sequence => {
                part = ShardProgress::Live;
                mark
            }
            // The process ended after the first records of the log, and had not saved their epoch.
            ShardProgress::Live if last > mark.sequence => return Ok(None),
            ShardProgress::Live => {
                store.end_live(at, mark.sequence)?;
                ImageMark { place: None, ..mark }
            }
            _ => ImageMark { place: None, sequence: last, ..mark },
        };
        let mut state = self.state.lock();
        let copy = &mut state.shards[at];
        (copy.part, copy.mark, copy.repeats) = (part, Some(mark), true);
        Ok(Some(mark))
    }

    /// Updates the position in the image after `bytes` more of live records. Saves it every `SAVE_BYTES`, and when the
    /// stage changes.
    pub(super) fn mark(&self, shard: usize, mark: Option<ImageMark>, bytes: u64) -> Result<()> {
        let is_due = {
            let mut state = self.state.lock();
            let copy = &mut state.shards[shard];
            copy.mark = mark;
            copy.last_live = mark.filter(|mark| mark.place.is_some()).or(copy.last_live);
            copy.unsaved += bytes;
            // Once the shard receives the log, its last sequence is its position. So only a change of stage or epoch
            // must be saved.
            let stage = |mark: &ImageMark| (mark.place.is_some(), mark.epoch);
            copy.unsaved >= SAVE_BYTES || copy.saved.as_ref().map(stage) != mark.as_ref().map(stage)
        };
        match mark.filter(|_| is_due) {
            Some(mark) => self.save(shard, mark),
            None => Ok(()),
        }
    }

    fn save(&self, shard: usize, mark: ImageMark) -> Result<()> {
        let store =
            self.store().map_err(|error| Error::Replication { reason: error.to_string() })?;
        let at = &store.inner.shards[shard];
        let last = at.lock().last_sequence();
        at.wait_durable(last, None)?;
        at.save_unlogged()?;
        let last_live = self.state.lock().shards[shard].last_live;
        let saved = Saved { mark, last_live, nonce: Some(self.follower.nonce) };
        marks::write(&self.env, &self.root, shard, &saved)?;
        let copy = &mut self.state.lock().shards[shard];
        (copy.saved, copy.unsaved) = (Some(mark), 0);
        Ok(())
    }

    /// Saves the position of a shard, unless it is saved.
    pub(super) fn save_now(&self, shard: usize) -> Result<()> {
        let ShardCopy { mark, saved, .. } = self.state.lock().shards[shard];
        mark.filter(|_| mark != saved).map_or(Ok(()), |mark| self.save(shard, mark))
    }

    /// Returns whether the finished image of a shard has the replacements of all live records that it omitted. It lacks
    /// some if the leader got an old disk while the copy was interrupted.
    pub(super) fn has_replacements(&self, shard: usize, last: u64) -> bool {
        let state = self.state.lock();
        let place = state.shards[shard].last_live.and_then(|mark| Reached::decode(&mark.place?));
        place.is_none_or(|place| place.is_in(&state.begun, shard, last))
            || mutants::active("image_without_log")
            || mutants::active("copy_served_early")
    }

    /// Saves the positions of all shards before the process ends.
    pub(super) fn save_all(&self) {
        let count = self.state.lock().shards.len();
        for shard in 0..count {
            if let Err(error) = self.save_now(shard) {
                tracing::warn!(%error, "could not save the progress of a copy");
            }
        }
    }
}
