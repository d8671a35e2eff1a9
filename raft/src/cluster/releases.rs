//! Tracks which members can apply the entries that give a store a required feature.
//!
//! A member reports its features in its answer to each probe. The ids of the members with a feature are kept in a file, so
//! that a member which restarts while another one is down still knows the release of that one.

use crate::cluster::Cluster;
use crate::cluster::member::Member;
use crate::consensus::wire::Wire;
use crate::error::{Error, Result};
use crate::machine::files;
use slotcask_format::bytes::Reader;
use slotcask_format::feature::Feature;
use slotcask_format::field::Protocol;
use std::time::Duration;

/// Interval of checks while a member has not been probed yet.
const LOOK_EVERY: Duration = Duration::from_millis(5);
/// Maximum wait for the first answers of members, before the first guard, drop or rename is refused.
const PROBED_WITHIN: Duration = Duration::from_secs(5);

impl Cluster {
    /// Name of an empty table that shows that etcd's API has users or roles. The cluster then adds no member of an
    /// earlier release.
    pub const ETCD_USERS_TABLE: &str = Feature::ETCD_USERS.table.unwrap();

    /// As [`Cluster::older_members`], for any feature of clusters.
    #[doc(hidden)]
    #[must_use]
    pub fn members_without(&self, feature: &Feature, within: Duration) -> Vec<String> {
        self.link.member.lacking(feature, within)
    }

    /// As [`Cluster::older_members`], for etcd's users and roles.
    #[must_use]
    pub fn members_without_etcd_users(&self, within: Duration) -> Vec<String> {
        self.members_without(&Feature::ETCD_USERS, within)
    }

    /// Returns the addresses of the members that are not known to run a release with the feature `redis_types`. Blocks for
    /// up to `within` until all members have been probed. Call it regularly: each call saves what the probes have found.
    #[must_use]
    pub fn older_members(&self, within: Duration) -> Vec<String> {
        self.members_without(&Feature::REDIS_TYPES, within)
    }

    /// As [`Cluster::older_members`], for the feature `redis_users`.
    #[must_use]
    pub fn members_without_users(&self, within: Duration) -> Vec<String> {
        self.members_without(&Feature::REDIS_USERS, within)
    }

    /// As [`Cluster::older_members`], for the feature `field_expiry`.
    #[must_use]
    pub fn members_without_field_expiry(&self, within: Duration) -> Vec<String> {
        self.members_without(&Feature::FIELD_EXPIRY, within)
    }

    /// As [`Cluster::older_members`], for the feature `hash_slots`.
    #[must_use]
    pub fn members_without_hash_slots(&self, within: Duration) -> Vec<String> {
        self.members_without(&Feature::HASH_SLOTS, within)
    }
}

impl Member {
    /// Refuses `what` unless the store has the feature `guards`, or all members could apply it.
    pub(crate) fn expect_guards(&self, what: &'static str) -> Result<()> {
        if self.node.handler().machine().store().has_guards() {
            return Ok(());
        }
        let members = self.lacking(&Feature::GUARDS, PROBED_WITHIN);
        if members.is_empty() { Ok(()) } else { Err(Error::NotUpgraded { what, members }) }
    }

    /// As [`Cluster::older_members`], for any feature.
    pub(crate) fn lacking(&self, feature: &Feature, within: Duration) -> Vec<String> {
        let file = feature.file.expect("a feature of clusters");
        let now = || self.env.clock.monotonic();
        let until = now().saturating_add(within);
        loop {
            let (mut members, mut saved) = (self.node.state().members, self.upgraded.lock());
            members.remove(&self.node.id());
            let saved = saved.entry(feature.name).or_insert_with(|| {
                // Without the file, the members must be heard again.
                let bytes = files::read_small(&self.env, &self.dir, file).ok().flatten();
                bytes.and_then(|it| Wire::read(&mut Reader::new(&it)).ok()).unwrap_or_default()
            });
            let heard = self.heard.lock();
            let is_upgraded = |id: &u64| {
                heard.get(id).and_then(|it| it.knows(feature)).unwrap_or_else(|| saved.contains(id))
            };
            let upgraded: Vec<u64> = members.keys().copied().filter(is_upgraded).collect();
            let is_unknown =
                members.keys().any(|id| !upgraded.contains(id) && !heard.contains_key(id));
            drop(heard);
            // The list of members is empty for a moment after a start. A failed write is repeated by the next call.
            if !members.is_empty()
                && upgraded != *saved
                && files::replace_small(&self.env, &self.dir, file, &Wire::encode(&upgraded))
                    .is_ok()
            {
                saved.clone_from(&upgraded);
            }
            if !is_unknown || now() >= until {
                members.retain(|id, _| !upgraded.contains(id));
                return members.into_values().collect();
            }
            std::thread::sleep(LOOK_EVERY);
        }
    }
}
