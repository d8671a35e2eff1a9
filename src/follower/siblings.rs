//! Before a promotion, fetches records that other followers have and this copy lacks.

use super::dir::no_copy;
use super::{ClientOptions, CopyDir, Error, Follower, ReplicationClient, Result, Store};
use crate::copy::{CopyOutcome, ReplicaWriter};
use slotcask_io::Env;
use slotcask_replication::client::ShardStatus;
use slotcask_replication::end::SessionEnd;
use slotcask_replication::wire::ErrorCode;
use std::sync::Arc;
use std::time::Duration;

impl Follower {
    /// As [`Follower::promote`], but first fetches missing records from other followers, so that each shard ends with
    /// the last record that any follower has. This is useful if writes wait for only some of the followers, because
    /// different followers may have the last writes of different shards.
    ///
    /// `siblings` are the addresses on which other followers serve their own copies (a [`crate::Leader`] of their
    /// store). `timeout` limits the wait for each next record from a sibling.
    ///
    /// # Errors
    /// [`Error::Replication`] when a sibling does not answer, or its log no longer reaches back to the end of this
    /// copy. The copy is then not promoted, but keeps the records that it received. The follower is stopped, and this
    /// method can be called again. Otherwise errors of [`Follower::promote`].
    pub fn promote_with(&self, siblings: &[String], timeout: Duration) -> Result<Store> {
        match &self.shared.dir.gate {
            Some(gate) => gate.promoting(|| self.stop_and_promote(siblings, timeout)),
            None => self.stop_and_promote(siblings, timeout),
        }
    }

    fn stop_and_promote(&self, siblings: &[String], timeout: Duration) -> Result<Store> {
        self.stop();
        for sibling in siblings {
            let mut client = self.shared.client.clone();
            // A sibling would miss a follower that has named a port for clients.
            (client.leader, client.client_port) = (sibling.clone(), None);
            take_from(&self.shared.dir.again(sibling)?, client, timeout)?;
        }
        self.shared.dir.promote()
    }
}

/// Makes the copy in `dir` follow a sibling until it has all the sibling's records.
fn take_from(dir: &CopyDir, client: ClientOptions, timeout: Duration) -> Result<()> {
    let taken = dir.store().ok_or_else(no_copy).and_then(|_| {
        let target = dir.target()?;
        let taken = follow(&dir.env, &target, client, timeout);
        dir.turned(&target, CopyOutcome::Stop)?;
        taken
    });
    dir.close();
    taken
}

fn follow(
    env: &Env,
    target: &Arc<ReplicaWriter>,
    client: ClientOptions,
    timeout: Duration,
) -> Result<()> {
    let sibling = client.leader.clone();
    let failed = |reason: String| Error::Replication { reason: format!("{sibling}: {reason}") };
    let client = ReplicationClient::start(env.clone(), target.clone(), client)
        .map_err(|error| failed(error.to_string()))?;
    let is_over = |shards: &[ShardStatus]| {
        target.turned().is_some()
            || shards.iter().all(has_all)
            || shards.iter().any(|shard| shard.stopped && !has_all(shard))
    };
    let applied = || client.status().iter().map(|shard| shard.applied).sum::<u64>();
    let mut before = applied();
    while !client.wait(timeout, is_over) && applied() > before {
        before = applied();
    }
    let shards = client.status();
    client.stop();
    if target.turned().is_some() {
        let reason = "the next records have left its log; promote that follower instead, or give followers a larger history_size";
        return Err(failed(reason.to_owned()));
    }
    let Some(late) = shards.iter().position(|shard| !has_all(shard)) else { return Ok(()) };
    let end = shards[late].last_end.as_ref();
    let why = end.map_or_else(|| "it did not answer in time".to_owned(), ToString::to_string);
    Err(failed(format!("shard {late} has not received all its records: {why}")))
}

/// Returns whether the copy of a shard has all records of the sibling.
fn has_all(shard: &ShardStatus) -> bool {
    lacks(shard) == Some(0) || shard.following && shard.applied >= shard.leader_end
}

/// Returns how many of the leader's records this copy lacks, if the session ended because the copy is ahead of the
/// leader. Otherwise returns `None`.
pub(super) fn lacks(shard: &ShardStatus) -> Option<u64> {
    let end = shard.last_end.as_ref().filter(|_| shard.stopped);
    let Some(SessionEnd::Told(error) | SessionEnd::Refused(error)) = end else { return None };
    let lacks = error.expected.saturating_sub(error.found);
    (error.code == ErrorCode::FollowerAhead).then_some(lacks)
}
