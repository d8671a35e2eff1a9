//! The troubles that make a member a bad leader, and the hand-over to a healthier voter.
//!
//! | trouble of the leader | successor |
//! | --- | --- |
//! | its store is damaged, so some reads and all copies fail | a voter without troubles |
//! | its disk is nearly full, or its log stays full, so writes fail | a voter that can take writes, if possible an undamaged one |
//! | its store applies no entries, as on a disk that hangs, so all requests wait | any voter whose store does |
//!
//! A successor always has lesser troubles, so the lead never goes back and forth.

use crate::cluster::upkeep::Surroundings;
use crate::consensus::Node;
use crate::machine::StateMachine;
use slotcask_format::mutants;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Interval between checks.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// A leader hands over when its log has been full for this time without a purge.
const FULL_FOR: Duration = Duration::from_secs(3);
/// A member reports a stall after this time.
const STALLED_AFTER: Duration = Duration::from_secs(1);
/// A leader hands over after a stall of this time. If a large entry stalls all members, they have reported it by then.
const STALLED_FOR: Duration = Duration::from_secs(3);
/// Interval of checks for damage.
const DAMAGE_EVERY: Duration = Duration::from_millis(500);
/// Timeout for a hand-over.
const HAND_OVER_TIME: Duration = Duration::from_secs(15);

/// Labels in the answer to a probe. Each is present while the member has that trouble.
const DAMAGED: &str = "raft-damaged";
const LOG_FULL: &str = "raft-log-full";
const STALLED: &str = "raft-stalled";
/// Label of a member that refuses the leader's copy. Its value is the reason.
pub(crate) const NO_ROOM: &str = "raft-no-room";

/// The warning about a damaged member, after its address.
pub(crate) const DAMAGE: &str = "its store is damaged: start it with an empty directory, and the other members bring it up to date";

/// Returns the warning about another member that has reported a damaged store, or no room for a copy.
pub(crate) fn warning_in(labels: &BTreeMap<String, String>) -> Option<&str> {
    let damage = labels.contains_key(DAMAGED).then_some(DAMAGE);
    labels.get(NO_ROOM).map(String::as_str).or(damage)
}

/// The troubles of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Health {
    /// True if the member has found a damaged record in its store.
    pub is_damaged: bool,
    /// True if the member's free disk space is below the reserve.
    pub is_disk_low: bool,
    /// True if the member's log takes no more commands until it is purged.
    pub is_log_full: bool,
    /// True if the member has committed entries, and has applied none for a second.
    pub is_stalled: bool,
}

impl Health {
    /// Returns the troubles of a node whose disk should keep `disk_reserve` bytes free.
    #[must_use]
    pub fn of<M: StateMachine>(node: &Node<M>, disk_reserve: u64) -> Self {
        let (env, dir) = node.handler().place();
        Self {
            is_damaged: node.is_damaged.load(Ordering::Relaxed),
            is_disk_low: env.disk.free_bytes(dir).is_some_and(|free| free < disk_reserve),
            is_log_full: node.is_nearly_full(),
            is_stalled: node.stalled_for() >= STALLED_AFTER,
        }
    }

    /// Reads the labels of another member. Low disk space has its own label, which the caller has read.
    pub(crate) fn from_labels(labels: &BTreeMap<String, String>, is_disk_low: bool) -> Self {
        let (is_damaged, is_log_full) =
            (labels.contains_key(DAMAGED), labels.contains_key(LOG_FULL));
        Self { is_damaged, is_disk_low, is_log_full, is_stalled: labels.contains_key(STALLED) }
    }

    /// The labels for [`Health::from_labels`].
    pub(crate) fn labels(self) -> impl Iterator<Item = (String, String)> {
        let labels =
            [(self.is_damaged, DAMAGED), (self.is_log_full, LOG_FULL), (self.is_stalled, STALLED)]
                .into_iter();
        labels.filter(|(is_set, _)| *is_set).map(|(_, name)| (name.to_owned(), String::new()))
    }

    /// The worst trouble: its weight, and its description.
    fn trouble(self) -> Option<(u8, &'static str)> {
        match self {
            Self { is_stalled: true, .. } => Some((3, "the store applies no entries")),
            Self { is_disk_low: true, .. } => Some((2, "the disk is nearly full")),
            Self { is_log_full: true, .. } => Some((2, "the Raft log is full")),
            Self { is_damaged: true, .. } => Some((1, "the store is damaged")),
            _ => None,
        }
    }
}

/// Asks the state machine whether it is damaged. Never returns.
pub(super) async fn watch_for_damage<M: StateMachine>(node: &Node<M>) {
    loop {
        sleep(DAMAGE_EVERY).await;
        if let Ok(is_damaged) = node.blocking(|handler| handler.machine().is_damaged()).await {
            node.is_damaged.store(is_damaged, Ordering::Relaxed);
        }
    }
}

/// Hands over the lead whenever this node has it and another voter is healthier. Never returns.
pub(super) async fn keep_leader_healthy<M: StateMachine>(
    node: &Node<M>,
    surroundings: &impl Surroundings,
    disk_reserve: u64,
) {
    // The last purged entry, and the last time at which the log had room or was purged.
    let mut relieved = (None, Instant::now());
    loop {
        sleep(LOOK_EVERY).await;
        let state = node.state();
        if !node.is_nearly_full() || state.purged != relieved.0 {
            relieved = (state.purged, Instant::now());
        }
        if state.leader != Some(node.id()) {
            continue;
        }
        let mut own = Health::of(node, disk_reserve);
        own.is_log_full &= relieved.1.elapsed() >= FULL_FOR;
        own.is_stalled =
            node.stalled_for() >= STALLED_FOR && !mutants::active("stalled_leader_stays");
        own.is_damaged &= !mutants::active("damaged_leader_stays");
        let Some((weight, trouble)) = own.trouble() else { continue };
        let voters = state.voters.iter().filter(|id| **id != node.id());
        let heirs = voters.filter_map(|id| {
            let theirs = surroundings.health_of(*id)?.trouble().map_or(0, |(weight, _)| weight);
            (theirs < weight).then(|| (theirs, Reverse(state.matched.get(id)), *id))
        });
        let Some((.., heir)) = heirs.min() else { continue };
        tracing::warn!(address = state.members.get(&heir), "{trouble}: handing over the lead");
        let handed = async {
            // A stalled leader cannot finish its running requests first.
            if own.is_stalled {
                node.hand_over(heir).await
            } else {
                surroundings.hand_over(heir).await
            }
        };
        match timeout(HAND_OVER_TIME, handed).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "the lead could not be handed over"),
            Err(_) => tracing::warn!("the lead could not be handed over in time"),
        }
    }
}
