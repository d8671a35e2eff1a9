//! Tracks which members can apply [`WriteSet::require_redis_types`](crate::store::WriteSet::require_redis_types).
//!
//! A member reports that in its answer to each probe. The ids of such members are kept in a file, so that a member
//! which restarts while another one is down still knows the release of that one.

use crate::cluster::Cluster;
use crate::consensus::field::Field;
use crate::machine::files;
use slotcask_format::bytes::Reader;
use std::time::Duration;

/// Label in the answer to a probe.
pub(crate) const REDIS_TYPES: &str = "raft-redis-types";
/// Name of the file in a member's directory.
const FILE: &str = "upgraded";
/// Interval of checks while a member has not been probed yet.
const LOOK_EVERY: Duration = Duration::from_millis(5);

impl Cluster {
    /// Returns the addresses of the members that are not known to run a release with the feature `redis_types`. Blocks for
    /// up to `within` until all members have been probed. Call it regularly: each call saves what the probes have found.
    #[must_use]
    pub fn older_members(&self, within: Duration) -> Vec<String> {
        let (member, until) = (&self.link.member, self.link.now().saturating_add(within));
        loop {
            let (mut members, mut saved) = (member.node.state().members, member.upgraded.lock());
            members.remove(&member.node.id());
            let saved = saved.get_or_insert_with(|| {
                // Without the file, the members must be heard again.
                let bytes = files::read_small(&member.env, &member.dir, FILE).ok().flatten();
                bytes.and_then(|it| Field::read(&mut Reader::new(&it)).ok()).unwrap_or_default()
            });
            let heard = member.heard.lock();
            let is_upgraded = |id: &u64| {
                heard
                    .get(id)
                    .and_then(|it| it.has_redis_types)
                    .unwrap_or_else(|| saved.contains(id))
            };
            let upgraded: Vec<u64> = members.keys().copied().filter(is_upgraded).collect();
            let is_unknown =
                members.keys().any(|id| !upgraded.contains(id) && !heard.contains_key(id));
            drop(heard);
            // The list of members is empty for a moment after a start. A failed write is repeated by the next call.
            if !members.is_empty()
                && upgraded != *saved
                && files::replace_small(&member.env, &member.dir, FILE, &upgraded.encode()).is_ok()
            {
                saved.clone_from(&upgraded);
            }
            if !is_unknown || self.link.now() >= until {
                members.retain(|id, _| !upgraded.contains(id));
                return members.into_values().collect();
            }
            std::thread::sleep(LOOK_EVERY);
        }
    }
}
