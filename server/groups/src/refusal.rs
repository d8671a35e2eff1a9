//! The reasons for which a step changes nothing.

use crate::hash_slots::HashSlots;
use crate::map::GroupId;
use thiserror::Error;

/// Why a group refuses a step, or why a recovery cannot go on.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the texts describe the variants")]
pub enum Refusal {
    #[error(
        "the group was restored or is outdated, and serves no keys: run `slotcask group recover`"
    )]
    Restored,
    #[error("a recovery is unfinished: run `slotcask group recover` again")]
    Held,
    #[error("another recovery has begun: run `slotcask group recover` again")]
    OtherRecovery,
    #[error("the group {0} was removed: start its members with empty directories to add it again")]
    Removed(GroupId),
    #[error("the groups do not belong together: only a new, empty group can be added to another")]
    Stranger,
    #[error("the member {0} is new, or belongs to other groups than the rest: leave it out")]
    Foreign(String),
    #[error("only a group without keys can be added: import its keys afterwards")]
    NotEmpty,
    #[error("there are {0} groups already, which is the limit")]
    TooManyGroups(usize),
    #[error("the group {0} is unknown: `slotcask health` lists the groups")]
    UnknownGroup(GroupId),
    #[error("the group {0} does not answer, or awaits a recovery: see `slotcask health`")]
    Unavailable(GroupId),
    #[error("the source and the target are the same group")]
    SameGroup,
    #[error("this group does not own the hash slots {0}: send the command to their owner")]
    NotOwned(HashSlots),
    #[error("the group still owns {0} hash slots: `slotcask group remove` moves them first")]
    OwnsHashSlots(usize),
    #[error("the group takes part in another move: wait for its end in CLUSTER GETSLOTMIGRATIONS")]
    Busy,
    #[error("the move has ended")]
    Ended,
    #[error("the hash slots were given away already, so the move can only finish")]
    Decided,
    #[error("the chunk {found} has come instead of {expected}")]
    Chunk { expected: u64, found: u64 },
    #[error(
        "the clocks of the two groups differ by {0} ms: synchronize them. If the target's was ahead, wait as long, or replace that group: its time never goes back, so keys would expire early"
    )]
    Clocks(u64),
    #[error("the group still deletes its earlier rows of these hash slots")]
    Purging,
    #[error("the time of the target has not reached that of the source")]
    Early,
    #[error(
        "two clusters answer as the group {0}: stop the outdated one. A group that was restored to before its `group add` also counts as the first"
    )]
    Twins(GroupId),
    #[error("the group {0} answers, so it is not lost: stop its members, or leave out --without")]
    NotLost(GroupId),
    #[error("the member has started, and waits for other groups to confirm its hash slots")]
    Unconfirmed,
    #[error(
        "the group has --redis-cluster-join, and owns no hash slots: name it as NEW_ADDR in `slotcask group add ADDR NEW_ADDR`. Restart the first group, or one with keys, without that option"
    )]
    Joining,
    #[error(
        "the group {0} has taken writes as a single group, and a recovery would delete them: stop its members, save the keys with `slotcask cluster leave DIR COPY`, start the members on empty directories, and run the command again"
    )]
    LoneWrites(GroupId),
}

impl Refusal {
    /// Returns whether the same step may succeed later, without an operator.
    #[must_use]
    pub const fn is_temporary(&self) -> bool {
        matches!(self, Self::Purging | Self::Early | Self::Busy | Self::Unconfirmed)
    }
}
