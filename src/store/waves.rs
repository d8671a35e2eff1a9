//! When the shards of a store flush in [waves](slotcask_log::wave).
//!
//! | store with several shards | has waves |
//! | --- | --- |
//! | new | from its creation |
//! | of an earlier release, or created with independent shards | from its first write over several shards |
//! | opened with `Options::independent_shards` | never |
//! | a follower | from the first wave of its leader |
//! | an unfinished copy | once it is finished, if its source has them |

use crate::options::Options;
use crate::store::{Store, StoreInner};
use slotcask_format::feature::Feature;
use slotcask_format::superblock::FEATURE_COPY;
use slotcask_shard::{Error, Result};

impl Store {
    /// Returns whether the store was opened with [`Options::independent_shards`], and has several shards.
    #[must_use]
    pub fn has_independent_shards(&self) -> bool {
        self.inner.is_independent() && !self.has_waves()
    }

    /// Returns whether the shards flush together, in waves. Every crash and every follower then shows the writes of all
    /// shards up to one moment. A store of an earlier release begins to do so with its first write over several shards.
    #[must_use]
    pub fn has_waves(&self) -> bool {
        match self.inner.current() {
            Ok(Some(copy)) => copy.has_waves(),
            _ => self.inner.role.has(Feature::WAVES.bit),
        }
    }
}

impl Options {
    /// Refuses independent shards for a store with waves, unless a leader decides. `features` are its required ones.
    pub(super) fn check_waves(&mut self, features: u64) -> Result<()> {
        if features & Feature::WAVES.bit == 0 || !std::mem::take(&mut self.independent_shards) {
            return Ok(());
        }
        if features & FEATURE_COPY != 0 || self.follow || self.read_only {
            return Ok(());
        }
        let reason = "the shards of this store flush together; leave the option out, or copy the rows to a new store";
        Err(Error::Options { option: "independent_shards", reason: reason.to_owned() })
    }
}

impl StoreInner {
    /// Returns whether writes over several shards are refused.
    pub(crate) fn is_independent(&self) -> bool {
        self.options.independent_shards && self.shard_count > 1 && !self.is_in_waves()
    }

    /// Returns whether all writes survive a crash, and reach followers, in their order.
    pub(crate) fn keeps_order(&self) -> bool {
        self.shard_count == 1 || self.is_in_waves()
    }

    /// Returns whether the logs flush in waves now.
    #[inline]
    pub(crate) fn is_in_waves(&self) -> bool {
        // The last log is the last one that joins.
        self.shards.last().is_some_and(|shard| shard.log.has_waves())
    }

    /// Lets the logs flush in waves, if the store has that feature.
    pub(super) fn resume_waves(&self) {
        if self.role.has(Feature::WAVES.bit) && !self.options.is_unfinished {
            slotcask_shard::begin_waves(&self.shards);
        }
    }

    /// Prepares a write over several shards. The caller holds no lock.
    pub(crate) fn prepare_spanning(&self) -> Result<()> {
        if self.is_in_waves() {
            return Ok(());
        }
        // Waves must not begin within a change of the catalogue, or the shards of followers would wait for each other.
        let _catalogue = self.catalogue.lock();
        match self.role.older_followers.lock().iter().find_map(|it| it.without(&Feature::WAVES)) {
            Some(address) => return Err(Error::OlderFollower { follower: address.to_string() }),
            None => self.check_open()?,
        }
        self.require_waves()
    }

    /// Sets the required feature, and lets the logs flush in waves. The caller holds no shard lock.
    pub(crate) fn require_waves(&self) -> Result<()> {
        self.require(Feature::WAVES.bit)?;
        if !self.is_in_waves() {
            self.resume_waves();
        }
        Ok(())
    }
}
