//! Detects replication cycles, in which no server would lead. Before a leader's store becomes a follower, it asks its
//! new leader whether that server follows this store.

use super::{Follower, FollowerOptions};
use slotcask_directory::{Found, look};
use slotcask_format::StoreId;
use slotcask_format::superblock::{FEATURE_COPY, Superblock};
use slotcask_io::Env;
use slotcask_replication::client::{ClientOptions, ask};
use slotcask_replication::end::{FOR_CLIENTS, SessionEnd};
use slotcask_replication::position::{EpochId, FollowerId, Position};
use slotcask_replication::wire::{ErrorCode, PROTOCOL_VERSION, SyncRequest};
use slotcask_shard::{Error, Result};
use std::path::Path;
use std::time::Duration;

/// How long to keep asking a server that reports a cycle. A server that is being promoted still reports itself as a
/// follower until the promotion is complete.
const PROMOTED_WITHIN: Duration = Duration::from_secs(2);
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Result of [`Follower::ask_leader`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum LeaderAnswer {
    /// The server serves this same store, or follows it directly or indirectly. Following the server would form a cycle
    /// without a leader.
    Circle,
    /// The server does not follow this store. It may refuse for another reason, which [`Follower::status`] reports.
    Free,
    /// The server does not answer.
    Away,
    /// The address is the server's client port, not its replication port.
    ForClients,
}

impl Follower {
    /// Asks the server at `leader` whether the store in `path` can follow it. Changes nothing, and works while the
    /// store is open.
    ///
    /// # Errors
    /// Errors of the disk.
    pub fn ask_leader(
        path: impl AsRef<Path>,
        leader: impl Into<String>,
        options: &FollowerOptions,
    ) -> Result<LeaderAnswer> {
        let env = options.store.env();
        let Found::Store(superblock, _) = look(&env, path.as_ref())? else {
            return Ok(LeaderAnswer::Free);
        };
        Ok(answer(&env, &superblock, &options.client(leader.into())).0)
    }
}

/// Returns an error if `path` holds a leader's store and the server at `client.leader` follows that store.
/// With `refuses_foreign`, also if that server has another store.
pub(super) fn refuse(
    env: &Env,
    path: &Path,
    client: &ClientOptions,
    refuses_foreign: bool,
) -> Result<()> {
    // Other faults of the directory are reported when it is opened.
    let Ok(Found::Store(superblock, _)) = look(env, path) else { return Ok(()) };
    if is_copy(&superblock) {
        return Ok(());
    }
    let leader = &client.leader;
    let reason = match answer(env, &superblock, client) {
        (LeaderAnswer::Circle, _) => format!(
            "{leader} follows this store, and none of them would lead: start this server without --leader-addr, so that it leads on. Only `slotcask switchover` can make {leader} the leader"
        ),
        (_, Some(ErrorCode::OtherStore)) if refuses_foreign => format!(
            "the leader at {leader} has another store than {}, which is unchanged: correct `leader_addr`, or follow with an empty directory",
            path.display()
        ),
        _ => return Ok(()),
    };
    Err(Error::Replication { reason })
}

pub(super) fn is_copy(superblock: &Superblock) -> bool {
    superblock.features_required.get() & FEATURE_COPY != 0
}

/// Returns the answer, with the code of a refusal that is no cycle.
fn answer(
    env: &Env,
    superblock: &Superblock,
    client: &ClientOptions,
) -> (LeaderAnswer, Option<ErrorCode>) {
    // The leader compares identities first, so the position does not matter.
    let request = SyncRequest {
        protocol_min: 1,
        protocol_max: PROTOCOL_VERSION,
        shard: 0,
        store: Some((StoreId(superblock.store), superblock.shard_count.get() as u8)),
        follower: FollowerId { node: superblock.node, nonce: 0 },
        history: EpochId::default(),
        position: Position::default(),
    };
    let began = env.clock.monotonic();
    loop {
        match ask(env, client, request) {
            Err(SessionEnd::Told(error)) => match error.code {
                ErrorCode::FollowsItself => return (LeaderAnswer::Circle, None),
                ErrorCode::FollowEachOther => {}
                code => return (LeaderAnswer::Free, Some(code)),
            },
            Err(SessionEnd::WrongPort { is: FOR_CLIENTS, .. }) => {
                return (LeaderAnswer::ForClients, None);
            }
            Err(end) if end.is_away() => return (LeaderAnswer::Away, None),
            _ => return (LeaderAnswer::Free, None),
        }
        if env.clock.monotonic().saturating_sub(began) >= PROMOTED_WITHIN {
            return (LeaderAnswer::Circle, None);
        }
        std::thread::sleep(LOOK_EVERY);
    }
}
