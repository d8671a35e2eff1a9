//! The timing of a node, and its translation into openraft's configuration.
//!
//! openraft passes its heartbeat interval on as the timeout of a heartbeat. With the interval of [`NodeConfig`], a longer
//! round trip would fail every heartbeat. So openraft gets the longest interval that it accepts, and the
//! [pulse](super::pulse) triggers the heartbeats.

use crate::consensus::NodeConfig;
use crate::error::{Error, Result};
use openraft::{Config, SnapshotPolicy};
use slotcask_format::mutants;
use std::time::Duration;

/// A new node counts as caught up when it lacks at most this number of entries.
const LAG_MAX: u64 = 1000;

/// Longest timeout in milliseconds for a request of a snapshot's transfer.
const SNAPSHOT_REQUEST_MS: u64 = 60_000;

fn ms(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl NodeConfig {
    /// Time for which a follower refuses to vote after it has heard from its leader.
    pub(crate) fn lease(&self) -> Duration {
        self.election * 2
    }

    /// Length of the periods in which a leader without a majority is alternately silent and sends heartbeats. A silent
    /// period covers the lease of a follower, its longest election timeout, and the round trip of its pre-vote.
    fn quiet_time(&self) -> Option<Duration> {
        (!mutants::active("leader_without_majority_goes_on")).then(|| self.election * 5)
    }

    /// Validates the configuration, and converts it for openraft.
    pub(crate) fn of_openraft(&self, cluster_name: String) -> Result<Config> {
        let invalid = |reason: String| Error::Consensus { action: "start a node", reason };
        let (heartbeat, election) = (ms(self.heartbeat), ms(self.election));
        if heartbeat == 0 || election <= heartbeat {
            return Err(invalid(format!(
                "the heartbeat interval ({heartbeat} ms) must be at least 1 ms, and below the election timeout ({election} ms)"
            )));
        }
        let is_short = mutants::active("heartbeat_interval_is_its_timeout");
        let config = Config {
            cluster_name,
            enable_heartbeat: false,
            heartbeat_interval: if is_short { heartbeat } else { election - 1 },
            enable_pre_vote: Some(self.pre_vote),
            election_timeout_min: election,
            election_timeout_max: 2 * election,
            quorum_loss_probe_interval: self.quiet_time().map(ms),
            snapshot_policy: SnapshotPolicy::LogsSinceLast(self.snapshot_after.max(1)),
            install_snapshot_timeout: SNAPSHOT_REQUEST_MS,
            max_in_snapshot_log_to_keep: self.keep_behind_snapshot,
            replication_lag_threshold: self
                .snapshot_after
                .max(self.keep_behind_snapshot)
                .min(LAG_MAX),
            // Otherwise a leader that crashes again and again would take the lead at each start.
            enable_leader_restore: Some(false),
            ..Config::default()
        };
        config.validate().map_err(|error| invalid(error.to_string()))
    }
}
