//! Estimates the records that a promotion would lose.

use super::circle::is_copy;
use super::{Follower, FollowerShard, FollowerState, FollowerStatus};
use slotcask_directory::swap::NEXT;
use slotcask_directory::{Found, look};
use slotcask_io::{Env, OsOptions};
use std::fmt;
use std::path::Path;
use std::time::Duration;

/// Reason why the leader may have records that the promoted copy lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum PromotionLoss {
    /// The whole store is being copied again. A promotion now would use the older copy, not the new copy.
    Copying,
    /// The leader has not answered since the start of this follower, or of an intermediate follower in the chain.
    Unknown,
    /// The leader had at least this number of additional records when it last answered.
    Records(u64),
    /// The leader did not announce a shutdown, and has been silent for this long. It may have acknowledged more writes
    /// since, or may still accept writes behind a network partition.
    Silent(Duration),
    /// The copy is closed, so no leader can be asked.
    NoLeader,
    /// The leader was shut down this long ago, and the copy has all its records up to then. The leader may have
    /// restarted since, out of this follower's reach.
    Stopped(Duration),
}

impl PromotionLoss {
    /// Possible loss if the closed copy in `path` is promoted; `None` if the store is not a copy.
    #[must_use]
    pub fn of_directory(path: impl AsRef<Path>) -> Option<Self> {
        Self::of_directory_in(&Env::system(OsOptions::default()), path)
    }

    /// As [`PromotionLoss::of_directory`], in another environment. An encrypted copy needs [`crate::Options::env`].
    #[must_use]
    pub fn of_directory_in(env: &Env, path: impl AsRef<Path>) -> Option<Self> {
        let Ok(Found::Store(superblock, _)) = look(env, path.as_ref()) else { return None };
        let is_copied = path.as_ref().join(NEXT).exists();
        let loss = if is_copied { Self::Copying } else { Self::NoLeader };
        is_copy(&superblock).then_some(loss)
    }
}

impl fmt::Display for PromotionLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Copying => f.write_str(
                "the whole store is being copied anew, and the copy that would lead is an older one",
            ),
            Self::Unknown => f.write_str(
                "the leader has not answered since this follower, or one between them, was started: it is unknown whether the leader has taken writes since",
            ),
            Self::Records(1) => f.write_str("at least 1 record of the leader is missing here"),
            Self::Records(count) => {
                write!(f, "at least {count} records of the leader are missing here")
            }
            Self::Silent(since) => write!(
                f,
                "the leader has not announced its end, and its last message is {} s old: it may have acknowledged writes since",
                since.as_secs()
            ),
            Self::Stopped(since) => write!(
                f,
                "the leader was shut down {} s ago: nothing is missing, unless it was started again and has taken writes since",
                since.as_secs()
            ),
            Self::NoLeader => f.write_str(
                "the copy has no leader to ask: it is unknown whether the leader has taken writes since it was last followed",
            ),
        }
    }
}

/// Maximum time for a leader to confirm that it has no more records. The leader sends this confirmation after a second
/// without writes.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(3);

/// Polling interval while waiting for the leader's answer.
const LOOK_EVERY: Duration = Duration::from_millis(10);

impl Follower {
    /// As [`FollowerStatus::promotion_loss`], but waits for a fresh answer from the leader, unless the leader announced
    /// its shutdown. This takes a second or two, and detects a link that was cut a moment ago.
    #[must_use]
    pub fn promotion_loss(&self) -> Option<PromotionLoss> {
        let clock = &self.shared.dir.env.clock;
        let began = clock.monotonic();
        loop {
            let since = clock.monotonic().saturating_sub(began);
            let status = self.status();
            let has_answered =
                |at: &FollowerShard| at.is_end_final || at.age.is_some_and(|age| age < since);
            let loss = status.promotion_loss();
            let may_answer = match loss {
                None if status.shards.iter().all(has_answered) => return None,
                // If the leader stays silent, the status soon reports a loss.
                None => true,
                Some(PromotionLoss::Silent(_)) => status.state == FollowerState::Following,
                Some(_) => false,
            };
            if loss.is_some() && (!may_answer || since > CONFIRMED_WITHIN) {
                return loss;
            }
            std::thread::sleep(LOOK_EVERY);
        }
    }
}

impl FollowerStatus {
    /// Possible loss if this follower is promoted. Returns `None` if two conditions hold. First, the copy has all
    /// records that the leader reported. Second, the leader still answers, has handed over, or was shut down cleanly in
    /// the last 10 seconds.
    ///
    /// A closed connection proves nothing: a leader that crashed, or was cut off, may have acknowledged writes that it
    /// had not sent.
    #[must_use]
    pub fn promotion_loss(&self) -> Option<PromotionLoss> {
        if self.state == FollowerState::Copying {
            return Some(PromotionLoss::Copying);
        }
        let Some(missing) = self.shards.iter().map(FollowerShard::missing).sum::<Option<u64>>()
        else {
            return Some(PromotionLoss::Unknown);
        };
        if missing > 0 {
            return Some(PromotionLoss::Records(missing));
        }
        let age = |at: &FollowerShard| match at.connected {
            _ if at.is_end_final => None,
            // On a slow link, the leader may have written more since its last answer.
            true => (at.behind > Duration::ZERO && !at.is_confirmed).then_some(at.behind),
            false => Some(at.heard.map_or(at.behind, |heard| heard.max(at.behind))),
        };
        let age = self.shards.iter().filter_map(age).max();
        let has_stopped = self.shards.iter().all(|at| at.has_stopped);
        age.map(if has_stopped { PromotionLoss::Stopped } else { PromotionLoss::Silent })
    }
}
