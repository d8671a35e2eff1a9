//! The leader's decision about a connecting follower: a table of cases, where the first match wins.

use crate::divergence::Divergence;
use crate::position::{EpochId, FollowerId, Position, StoreIdentity};
use crate::store::Kept;
use crate::wire::{ErrorCode, ErrorFrame, ImageMark, SyncRequest, Verdict};
use slotcask_format::history::{Epoch, EpochKind, History};
use slotcask_format::mutants;
use std::sync::Arc;

/// The leader's state, on which the decision is based.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Facts {
    /// The leader's store.
    pub identity: StoreIdentity,
    /// The leader's epochs.
    pub history: Arc<History>,
    /// The part of the shard's log that the leader can stream.
    pub kept: Kept,
    /// The leader's time in milliseconds since 1970.
    pub time_ms: u64,
    /// The servers above this leader in the chain, nearest first. Empty if this leader is not itself a follower, or has
    /// not reached its own leader.
    pub leaders: Vec<[u8; 16]>,
    /// The follower that this leader has handed over to, until that follower leads.
    pub heir: Option<FollowerId>,
}

/// The leader's response to a follower's request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// Serve the follower.
    Serve(Verdict),
    /// Refuse with this error.
    Refuse(ErrorCode),
}

/// A row of the table.
#[derive(Debug)]
pub struct Case {
    /// Description of the follower's position.
    pub name: &'static str,
    /// Returns whether the case matches. Called only if no earlier case matched.
    pub applies: fn(&SyncRequest, &Facts) -> bool,
    /// The decision.
    pub decision: Decision,
}

use Decision::{Refuse, Serve};

/// All cases, in order.
pub const CASES: &[Case] = &[
    Case {
        name: "the leader itself",
        applies: |asks, leader| asks.store.is_some() && asks.follower.node == leader.identity.node,
        decision: Refuse(ErrorCode::FollowsItself),
    },
    Case {
        name: "the follower that the leader has handed over to, with all that the leader has",
        applies: |asks, leader| {
            leader.heir == Some(asks.follower) && asks.position.sequence >= leader.kept.end
        },
        decision: Refuse(ErrorCode::HandedOver),
    },
    Case {
        name: "a node that the leader follows, directly or through others",
        applies: |asks, leader| leader.leaders.contains(&asks.follower.node),
        decision: Refuse(ErrorCode::FollowEachOther),
    },
    Case {
        name: "another store",
        applies: |asks, leader| asks.store.is_some_and(|(id, _)| id != leader.identity.store),
        decision: Refuse(ErrorCode::OtherStore),
    },
    Case {
        name: "another number of shards",
        applies: |asks, leader| {
            asks.store.is_some_and(|(_, count)| count != leader.identity.shard_count)
        },
        decision: Refuse(ErrorCode::OtherShardCount),
    },
    Case {
        name: "a shard that the store does not have",
        applies: |asks, leader| asks.shard >= leader.identity.shard_count,
        decision: Refuse(ErrorCode::UnknownShard),
    },
    Case {
        name: "empty",
        applies: |asks, _| asks.store.is_none(),
        decision: Serve(Verdict::Image),
    },
    Case {
        name: "its newest epoch is not in the leader's history, or has another id there",
        applies: |asks, leader| !knows(leader, asks.history),
        decision: Serve(Verdict::Compare),
    },
    Case {
        name: "an image that waits, of an epoch that is not in the leader's history",
        applies: |asks, leader| !knows(leader, asks.position.epoch),
        decision: Refuse(ErrorCode::ForkedHistory),
    },
    Case {
        name: "beyond the cut of an epoch that began without all records",
        applies: |asks, leader| fate(asks, leader) == Fate::Lost,
        decision: Refuse(ErrorCode::FollowerAhead),
    },
    Case {
        name: "beyond the cut of a promoted epoch",
        applies: |asks, leader| fate(asks, leader) == Fate::Void,
        decision: Serve(Verdict::AsideThenImage),
    },
    Case {
        name: "beyond the leader's durable end",
        applies: |asks, leader| asks.position.sequence > leader.kept.end,
        decision: Refuse(ErrorCode::FollowerAhead),
    },
    Case {
        name: "older than what the leader keeps",
        applies: |asks, leader| asks.position.sequence < leader.kept.oldest,
        decision: Serve(Verdict::Image),
    },
    Case {
        name: "in the leader's history, within what it keeps",
        applies: |_, _| true,
        decision: Serve(Verdict::Stream),
    },
];

/// Returns the first matching case.
#[must_use]
pub fn decide(asks: &SyncRequest, leader: &Facts) -> &'static Case {
    let found = CASES.iter().find(|case| (case.applies)(asks, leader));
    found.expect("the last case applies always")
}

/// True if `epoch` is in the leader's history, or is the default value, which means no epoch.
fn knows(leader: &Facts, epoch: EpochId) -> bool {
    let mut epochs = leader.history.epochs.iter();
    epoch == EpochId::default() || epochs.any(|own| EpochId::of(own) == epoch)
}

/// Whether the follower's last record is part of the leader's history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// The record is part of the history.
    Held,
    /// A promotion discarded the record.
    Void,
    /// The leader once had the record, and lost it.
    Lost,
}

fn fate(asks: &SyncRequest, leader: &Facts) -> Fate {
    fate_of(asks.position, asks.shard, leader)
}

/// True if this leader sent the image of `mark`, and still has all records of that image.
#[must_use]
pub fn holds(mark: &ImageMark, shard: u8, leader: &Facts) -> bool {
    let position = Position { epoch: mark.epoch, sequence: mark.sequence };
    mark.leader == leader.identity.node
        && knows(leader, mark.epoch)
        && fate_of(position, shard, leader) == Fate::Held
        && mark.sequence <= leader.kept.end
}

fn fate_of(position: Position, shard: u8, leader: &Facts) -> Fate {
    let (mut sequence, mut fate) = (position.sequence, Fate::Held);
    for epoch in leader.history.epochs.iter().filter(|one| one.number > position.epoch.number) {
        let cut = epoch.cuts[usize::from(shard)];
        if sequence > cut && !mutants::active("stream_beyond_cut") {
            if epoch.kind != EpochKind::Promoted {
                return Fate::Lost;
            }
            // A later epoch cannot lose records that this promotion has already discarded.
            (sequence, fate) = (cut, Fate::Void);
        }
    }
    fate
}

const FORKED: &str = "leader and follower each began an epoch of their own: decide which copy is right, and give the other one an empty directory";

pub(crate) fn follow_each_other() -> ErrorFrame {
    let text = "the servers follow each other, and none of them leads: promote the one that lacks no records (slotcask promote ADDR --dry-run --compare ADDR), with --accept-loss";
    ErrorFrame::new(ErrorCode::FollowEachOther, text)
}

/// Creates the frame that tells a follower to take over. The follower has all records of the leader, up to `end`.
pub(crate) fn handed_over(end: u64) -> ErrorFrame {
    let text = "the leader has handed over to this follower, which has everything: promote it";
    ErrorFrame::new(ErrorCode::HandedOver, text).about(end, 1)
}

/// Creates the error frame of a refusal, with an instruction for the operator.
pub(crate) fn refusal(code: ErrorCode, asks: &SyncRequest, leader: &Facts) -> ErrorFrame {
    let (own_shards, shards) =
        (leader.identity.shard_count.into(), asks.store.map_or(0, |(_, count)| count.into()));
    let sequence = asks.position.sequence;
    match code {
        ErrorCode::FollowsItself => ErrorFrame::new(
            code,
            "the server follows itself: give it the address of its leader, or promote it",
        ),
        ErrorCode::FollowEachOther => follow_each_other().by(leader.identity.node),
        ErrorCode::HandedOver => handed_over(leader.kept.end),
        ErrorCode::OtherStore => ErrorFrame::new(
            code,
            format!(
                "the leader has store {}, the follower a copy of another one: point it to its own leader, or give it an empty directory",
                leader.identity.store
            ),
        ),
        ErrorCode::OtherShardCount => ErrorFrame::new(
            code,
            "leader and follower have different numbers of shards: give the follower an empty directory",
        )
        .about(own_shards, shards),
        ErrorCode::UnknownShard => ErrorFrame::new(code, "the leader's store has no such shard")
            .about(own_shards, asks.shard.into()),
        ErrorCode::ForkedHistory => ErrorFrame::new(
            code,
            FORKED,
        )
        .about(leader.history.last().into(), asks.position.epoch.number.into()),
        _ => {
            // Find the epoch that began without these records; its start is the time of the loss.
            let is_lost = |epoch: &&Epoch| {
                epoch.number > asks.position.epoch.number
                    && epoch.kind != EpochKind::Promoted
                    && epoch.cuts[usize::from(asks.shard)] < sequence
            };
            let lost = leader.history.epochs.iter().find(is_lost);
            let end = leader.kept.end;
            let common = lost.map_or(end, |epoch| epoch.cuts[usize::from(asks.shard)]);
            let since_ms = lost.map(|epoch| epoch.time_ms);
            let shard = asks.shard;
            Divergence { shard, common, follower: sequence, leader: end, since_ms }.error(code)
        }
    }
}
