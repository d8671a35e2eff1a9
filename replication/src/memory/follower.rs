//! The follower's side of the in-memory store.

use super::MemoryStore;
use super::shard::{Incoming, MemoryShard, entries};
use crate::durable::DurableEnd;
use crate::position::{FollowerId, StoreIdentity};
use crate::store::{FollowerStore, Held, ImageEnd, ImagePart, Result, Run, StoreError};
use crate::wire::ImageMark;
use slotcask_format::history::{Epoch, History};
use std::sync::Arc;

impl MemoryShard {
    /// Replaces the contents by the finished image, if there is one.
    pub(super) fn install(&mut self, epoch: u32) {
        let Some(image) = self.finished.take() else { return };
        (self.incoming, self.saved) = (None, None);
        let old = std::mem::replace(&mut self.content, image.shard.without_log());
        if image.keep_aside {
            self.aside.push(old);
        }
        self.durable = self.content.end();
        self.cursor.reset(DurableEnd { sequence: self.durable, epoch });
    }
}

impl FollowerStore for MemoryStore {
    fn follower(&self) -> FollowerId {
        self.inner.lock().follower
    }

    fn identity(&self) -> Option<StoreIdentity> {
        self.inner.lock().identity
    }

    fn create(&self, leader: &StoreIdentity) -> Result<()> {
        self.inner.lock().become_copy(*leader);
        Ok(())
    }

    fn history(&self) -> Arc<History> {
        Arc::clone(&self.inner.lock().history)
    }

    fn held(&self, shard: u8) -> Held {
        let inner = self.inner.lock();
        let Some(own) = inner.shards.get(usize::from(shard)) else { return Held::default() };
        let catalogue = inner.state(shard).catalogue;
        Held { applied: own.content.end(), durable: own.durable, catalogue }
    }

    fn heard(&self, _shard: u8, time_ms: u64) {
        let mut inner = self.inner.lock();
        inner.time_ms = inner.time_ms.max(time_ms);
    }

    fn apply(&self, shard: u8, run: Run) -> Result<()> {
        let mut inner = self.inner.lock();
        inner.time_ms = inner.time_ms.max(run.time_ms);
        let seed = inner.seed(shard);
        let content = &mut inner.shards[usize::from(shard)].content;
        assert_eq!(run.first, content.end() + 1, "a follower's log is dense");
        content.append(seed, entries(seed, &run));
        Ok(())
    }

    fn sync(&self, shard: u8) -> Result<u64> {
        Ok(self.inner.lock().flush(shard))
    }

    fn begin_image(
        &self,
        shard: u8,
        parted: Option<&Epoch>,
        leader: Option<[u8; 16]>,
    ) -> Result<Option<ImageMark>> {
        let mut inner = self.inner.lock();
        if parted.is_some_and(|epoch| inner.go_back(epoch)) {
            return Err(StoreError::Unavailable("the end of the log was undone".into()));
        }
        let own = &mut inner.shards[usize::from(shard)];
        // If this image replaces a finished image that would have set the current contents aside, this image must set
        // them aside instead.
        let keep_aside =
            parted.is_some() || own.finished.as_ref().is_some_and(|image| image.keep_aside);
        if let Some(image) = &mut own.incoming
            && let Some(mark) = image.mark.filter(|mark| Some(mark.leader) == leader)
        {
            image.keep_aside |= keep_aside;
            return Ok(Some(mark));
        }
        own.incoming = Some(Incoming { keep_aside, ..Incoming::default() });
        own.saved = None;
        Ok(None)
    }

    fn receive_image(&self, shard: u8, part: ImagePart, mark: Option<ImageMark>) -> Result<()> {
        let mut inner = self.inner.lock();
        let seed = inner.seed(shard);
        let own = &mut inner.shards[usize::from(shard)];
        if let Some(finished) = &own.finished
            && own.incoming.as_ref().is_none_or(|image| image.extends)
        {
            own.incoming = Some(Incoming { extends: true, ..finished.clone() });
        }
        let image = own.incoming.as_mut().ok_or_else(none)?;
        image.shard.receive(seed, part);
        image.mark = mark;
        // Saves some of the marks, so that tests cover images that survive a restart.
        if mark.is_some_and(|mark| mark.sequence % 2 == 0) {
            own.saved.clone_from(&own.incoming);
        }
        Ok(())
    }

    fn finish_image(&self, shard: u8, end: ImageEnd) -> Result<()> {
        let own = &mut self.inner.lock().shards[usize::from(shard)];
        let image = own.incoming.take().ok_or_else(none)?;
        own.finished = Some(Incoming { end, extends: false, ..image });
        own.saved = None;
        Ok(())
    }

    fn finished_image(&self, shard: u8) -> Option<ImageEnd> {
        let inner = self.inner.lock();
        inner.shards.get(usize::from(shard))?.finished.as_ref().map(|image| image.end.clone())
    }

    fn install_image(&self, shard: u8) -> Result<()> {
        let mut inner = self.inner.lock();
        let epoch = inner.history.last();
        inner.shards[usize::from(shard)].install(epoch);
        Ok(())
    }

    fn begin_epoch(&self, epoch: &Epoch) -> Result<()> {
        self.inner.lock().add(epoch.clone());
        Ok(())
    }
}

fn none() -> StoreError {
    StoreError::Failed("no image was begun".into())
}
