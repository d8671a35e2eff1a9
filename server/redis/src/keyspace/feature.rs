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
use slotcask_format::superblock::REDIS_TYPES_TABLE;
use slotcask_raft::Cluster;
use slotcask_raft::store::WriteSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Maximum wait for the first answers of members, before a new type is refused.
pub(super) const PROBED_WITHIN: Duration = Duration::from_millis(500);

const NEW_TYPES: &str = "hashes, sets, sorted sets, streams, long lists and databases other than 0";

const FIELD_EXPIRY_TABLE: &str = Required::FIELD_EXPIRY.table.unwrap();

/// Finds followers of earlier releases, before the first use of a feature.
pub trait Followers: std::fmt::Debug + Send + Sync {
    /// A follower that lacks `redis_types`.
    fn without_types(&self) -> Option<SocketAddr>;
    /// A follower that lacks a later feature.
    fn without(&self, feature: &Required) -> Option<SocketAddr>;
}

/// The servers that copy the store, and whether it has the feature.
#[derive(Debug, Default)]
pub struct Feature {
    pub followers: Option<Box<dyn Followers>>,
    pub cluster: Option<Arc<Cluster>>,
    /// Once set, it stays.
    is_set: AtomicBool,
    /// The store has the table of `field_expiry`.
    has_field_expiry: AtomicBool,
    /// In a cluster: the next entry must bring that table.
    needs_field_expiry: AtomicBool,
}

/// Finds a table among `names` that the server has not written: before the store has the feature, it writes only notes. A
/// cluster's leader may have created empty ones.
pub(super) fn foreign_table(store: &Store, names: &[String]) -> Option<String> {
    let is_used = |name: &&String| match store.open_cask(name) {
        Ok(table) => notes::has_other_rows(&table),
        Err(error) => matches!(error, Error::TableKind { .. }),
    };
    store.open_cask(REDIS_TYPES_TABLE).err()?;
    names.iter().find(is_used).cloned()
}

impl Keyspace {
    fn has_feature(&self) -> bool {
        let is_set = &self.feature.is_set;
        if !is_set.load(Ordering::Relaxed) && self.store.open_cask(REDIS_TYPES_TABLE).is_ok() {
            is_set.store(true, Ordering::Relaxed);
        }
        is_set.load(Ordering::Relaxed)
    }

    /// Returns an error if a program's table has one of the server's names. Only database 0 is served then.
    pub(crate) fn check_names(&self) -> Result<(), CommandError> {
        if let Some(table) = &self.foreign {
            return Err(CommandError::Text(format!(
                "ERR hashes, sets, sorted sets, streams, long lists and databases other than 0 need the name of the table {table}: stop the server, and move its rows with slotcask copy and slotcask drop"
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
        if self.has_feature() || self.may_extend().is_ok() {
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
        let remedy = if let Some(cluster) = &self.feature.cluster {
            if self.has_feature() {
                return Ok(());
            }
            let older = cluster.older_members(within).join(", ");
            (!older.is_empty())
                .then(|| format!("all members: upgrade and start, or remove, {older}"))
        } else {
            let older = self.feature.followers.as_ref().and_then(|it| it.without_types());
            older.map(|at| format!("all followers: upgrade or stop the one at {}", at.ip()))
        };
        remedy.filter(|_| !self.has_feature()).map_or(Ok(()), |it| {
            Err(CommandError::NotUpgraded(format!("{NEW_TYPES} need this release on {it}")))
        })
    }

    /// Sets the feature of a store that only this server writes.
    pub(super) fn require_feature(&self) -> Result<(), Error> {
        self.store.cask_or_create(REDIS_TYPES_TABLE, CaskOptions::new()).map(drop)
    }

    /// Adds the feature to an entry of a cluster if the leader has the table of parts, until such an entry is applied.
    pub(crate) fn add_feature(&self, writes: &mut WriteSet) {
        let may_have_types = || !matches!(self.find(Slot::PARTS), Ok(None));
        if !writes.is_empty() && may_have_types() && !self.has_feature() {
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
        let Feature { cluster, has_field_expiry, needs_field_expiry, .. } = &self.feature;
        if has_field_expiry.load(Ordering::Relaxed) {
            return Ok(());
        }
        if self.store.open_cask(FIELD_EXPIRY_TABLE).is_ok() {
            has_field_expiry.store(true, Ordering::Relaxed);
            return Ok(());
        }
        self.may_expire_fields()?;
        if cluster.is_some() {
            needs_field_expiry.store(true, Ordering::Relaxed);
        } else {
            self.store.cask_or_create(FIELD_EXPIRY_TABLE, CaskOptions::new())?;
            self.owners.ring();
        }
        Ok(())
    }

    /// Fails as [`Keyspace::require_field_expiry`] would, and changes nothing.
    pub(crate) fn may_expire_fields(&self) -> Result<(), CommandError> {
        let Feature { followers, cluster, .. } = &self.feature;
        if self.store.open_cask(FIELD_EXPIRY_TABLE).is_ok() {
            return Ok(());
        }
        if !may_block() {
            return Err(Error::WouldBlock.into());
        }
        let remedy = if let Some(cluster) = cluster {
            let older = cluster.members_without_field_expiry(PROBED_WITHIN);
            if older.is_empty() {
                return Ok(());
            }
            format!("all members: upgrade and start, or remove, {}", older.join(", "))
        } else if let Some(at) =
            followers.as_ref().and_then(|it| it.without(&Required::FIELD_EXPIRY))
        {
            format!("all followers: upgrade or stop the one at {}", at.ip())
        } else {
            return Ok(());
        };
        Err(CommandError::NotUpgraded(format!(
            "expiry times of hash fields need this release on {remedy}"
        )))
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
        if let Some(cluster) = self.feature.cluster.as_ref().filter(|_| !self.has_feature()) {
            drop(cluster.older_members(Duration::ZERO));
        }
        if let Some(cluster) =
            self.feature.cluster.as_ref().filter(|_| !self.may_have_timed_hashes())
        {
            drop(cluster.members_without_field_expiry(Duration::ZERO));
        }
    }
}
