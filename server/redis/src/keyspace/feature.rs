//! The required feature `redis_types`, which keeps earlier releases from the types and tables that they would misread.
//!
//! The store gets the feature before the table of parts, or in a cluster with the next entry. Followers and members of
//! earlier releases stop at that point, so the server refuses new types while it knows of any.
//!
//! The feature `field_expiry` does the same for the first field of a hash that gets an expiry time.
//!
//! A store of an earlier release with several shards gets the feature `waves` only for a command that needs it: a write
//! that uses keys of several shards, or makes a value too large for one row. Until then, no value gets parts, and commands
//! share no commits.

use crate::error::CommandError;
use crate::keyspace::tables::Slot;
use crate::keyspace::{Keyspace, notes};
use crate::lanes::may_block;
use slotcask::{CaskOptions, Error, Store};
use slotcask_format::feature::Feature as Required;
use slotcask_raft::Cluster;
use slotcask_raft::store::WriteSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

/// Maximum wait for the first answers of members, before the first use of a feature is refused.
pub(crate) const PROBED_WITHIN: Duration = Duration::from_millis(500);

const NEW_TYPES: &str = "hashes, sets, sorted sets, streams, long lists and databases other than 0";

/// Finds followers of earlier releases, before the first use of a feature.
pub trait Followers: std::fmt::Debug + Send + Sync {
    /// A follower that lacks `feature`.
    fn without(&self, feature: &Required) -> Option<SocketAddr>;
}

/// The servers that copy the store, and the features that it has.
#[derive(Debug, Default)]
pub struct Feature {
    pub followers: Option<Box<dyn Followers>>,
    pub cluster: Option<Arc<Cluster>>,
    /// The bits of the features whose tables were found. Once set, they stay.
    found: AtomicU64,
    /// In a cluster: the next entry must bring the table of `field_expiry`.
    needs_field_expiry: AtomicBool,
}

const fn table_of(feature: &Required) -> &'static str {
    feature.table.expect("the feature has a table")
}

/// Finds a table among `names` that the server has not written: before the store has the feature, it writes only notes. A
/// cluster's leader may have created empty ones.
pub(super) fn foreign_table(store: &Store, names: &[String]) -> Option<String> {
    let is_used = |name: &&String| match store.open_cask(name) {
        Ok(table) => notes::has_other_rows(&table),
        Err(error) => matches!(error, Error::TableKind { .. }),
    };
    store.open_cask(table_of(&Required::REDIS_TYPES)).err()?;
    names.iter().find(is_used).cloned()
}

impl Keyspace {
    /// Returns whether the store has the table of `feature`.
    fn has(&self, feature: &Required) -> bool {
        debug_assert_ne!(feature.bit, 0, "the flags need a bit");
        let is_found = || self.feature.found.load(Ordering::Relaxed) & feature.bit != 0;
        if !is_found() && self.store.open_cask(table_of(feature)).is_ok() {
            self.feature.found.fetch_or(feature.bit, Ordering::Relaxed);
        }
        is_found()
    }

    /// Sets a feature of a store that only this server writes.
    pub(super) fn require(&self, feature: &Required) -> Result<(), Error> {
        self.store.cask_or_create(table_of(feature), CaskOptions::new()).map(drop)
    }

    /// Fails with a text for the client if a member or a connected follower lacks `feature`, which `what` needs. Blocks for
    /// up to `within` until all members have been probed.
    pub(crate) fn check_releases(
        &self,
        feature: &Required,
        what: &str,
        within: Duration,
    ) -> Result<(), String> {
        let remedy = if let Some(cluster) = &self.feature.cluster {
            let older = cluster.members_without(feature, within).join(", ");
            (!older.is_empty()).then(|| format!("members: upgrade and start, or remove, {older}"))
        } else {
            let older = self.feature.followers.as_ref().and_then(|it| it.without(feature));
            older.map(|at| format!("followers: upgrade or stop the one at {}", at.ip()))
        };
        remedy.map_or(Ok(()), |it| Err(format!("{what} need this release on all {it}")))
    }

    /// Returns an error if a program's table has one of the server's names. Only database 0 is served then.
    pub(crate) fn check_names(&self) -> Result<(), CommandError> {
        if let Some(table) = &self.foreign {
            return Err(CommandError::Text(format!(
                "ERR {NEW_TYPES} need the name of the table {table}: stop the server, and move its rows with slotcask copy and slotcask drop"
            )));
        }
        Ok(())
    }

    /// Returns an error unless the store may get the types and tables that earlier releases cannot serve.
    pub(crate) fn may_extend(&self) -> Result<(), CommandError> {
        self.may_extend_within(Duration::ZERO)
    }

    /// As [`Keyspace::may_extend`], but waits for the first probes of members.
    ///
    /// # Errors
    /// Also [`Error::WouldBlock`] in place of a refusal, if this thread must not wait.
    pub(crate) fn expect_extension(&self) -> Result<(), CommandError> {
        if self.has(&Required::REDIS_TYPES) || self.may_extend().is_ok() {
            return Ok(());
        }
        if may_block() {
            self.may_extend_within(PROBED_WITHIN)
        } else {
            Err(Error::WouldBlock.into())
        }
    }

    /// As [`Keyspace::may_extend`]. Blocks for up to `within` until all members have been probed.
    pub(super) fn may_extend_within(&self, within: Duration) -> Result<(), CommandError> {
        self.check_names()?;
        let types = &Required::REDIS_TYPES;
        if self.feature.cluster.is_some() && self.has(types) {
            return Ok(());
        }
        match self.check_releases(types, NEW_TYPES, within) {
            Err(why) if !self.has(types) => Err(CommandError::NotUpgraded(why)),
            _ => Ok(()),
        }
    }

    /// Adds the feature to an entry of a cluster if the leader has the table of parts, until such an entry is applied.
    pub(crate) fn add_feature(&self, writes: &mut WriteSet) {
        let may_have_types = || !matches!(self.find(Slot::PARTS), Ok(None));
        if !writes.is_empty() && may_have_types() && !self.has(&Required::REDIS_TYPES) {
            writes.require_redis_types();
        }
        let is_needed = self.feature.needs_field_expiry.swap(false, Ordering::Relaxed);
        if is_needed && !writes.is_empty() {
            writes.require_field_expiry();
        }
    }

    /// Returns whether a field of a hash may have an expiry time.
    #[inline]
    pub(crate) fn may_have_timed_hashes(&self) -> bool {
        self.store.requires(&Required::FIELD_EXPIRY)
    }

    /// Sets the feature `field_expiry`: at once on a single server, and with the next entry in a cluster.
    ///
    /// # Errors
    /// If a member or a connected follower lacks it. [`Error::WouldBlock`] if this thread must not wait.
    pub(crate) fn require_field_expiry(&self) -> Result<(), CommandError> {
        if self.has(&Required::FIELD_EXPIRY) {
            return Ok(());
        }
        self.may_expire_fields()?;
        if self.feature.cluster.is_some() {
            self.feature.needs_field_expiry.store(true, Ordering::Relaxed);
        } else {
            self.require(&Required::FIELD_EXPIRY)?;
            self.owners.ring();
        }
        Ok(())
    }

    /// Fails as [`Keyspace::require_field_expiry`] would, and changes nothing.
    pub(crate) fn may_expire_fields(&self) -> Result<(), CommandError> {
        if self.has(&Required::FIELD_EXPIRY) {
            return Ok(());
        }
        if !may_block() {
            return Err(Error::WouldBlock.into());
        }
        self.check_releases(&Required::FIELD_EXPIRY, "expiry times of hash fields", PROBED_WITHIN)
            .map_err(CommandError::NotUpgraded)
    }

    /// Returns whether a commit may write any rows, without a new feature.
    #[inline]
    pub(crate) fn may_span(&self) -> bool {
        self.only_shard.is_some() || self.store.has_waves()
    }

    /// Makes [`Keyspace::may_span`] true.
    ///
    /// # Errors
    /// [`Error::OlderFollower`]. [`Error::WouldBlock`] if this thread must not wait.
    #[inline]
    pub(crate) fn require_waves(&self) -> Result<(), Error> {
        match self.may_span() {
            true => Ok(()),
            false if may_block() => self.store.begin_waves(),
            false => Err(Error::WouldBlock),
        }
    }

    /// Returns whether no connected follower lacks the feature `waves`.
    pub(crate) fn may_get_waves(&self) -> bool {
        self.feature.followers.as_ref().is_none_or(|it| it.without(&Required::WAVES).is_none())
    }

    /// Saves which members have this release, so that they need not be up when the first new type is written.
    pub(crate) fn note_releases(&self) {
        let Some(cluster) = &self.feature.cluster else { return };
        if !self.has(&Required::REDIS_TYPES) {
            drop(cluster.members_without(&Required::REDIS_TYPES, Duration::ZERO));
        }
        if !self.may_have_timed_hashes() {
            drop(cluster.members_without(&Required::FIELD_EXPIRY, Duration::ZERO));
        }
    }
}
