//! State of a cluster as a member sees it.

use crate::cluster::health::warning_in;
use crate::cluster::member::Member;
use crate::cluster::probes::CLOCK;
use crate::ids::LogId;
use std::collections::BTreeMap;
use std::time::Duration;

/// State of a cluster as one member sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClusterStatus {
    /// Id of this member.
    pub id: u64,
    /// Address of this member.
    pub address: String,
    /// Id of the cluster, in hex; `None` before this member belongs to one.
    pub cluster: Option<String>,
    /// Current term. It grows with each election.
    pub term: u64,
    /// Id of the leader, if this member knows one that is not lost.
    pub leader: Option<u64>,
    /// Time since this member learned of the current leader, or lost the previous one. `None` until it has seen a
    /// leader.
    pub led_for: Option<Duration>,
    /// Last entry that this member has applied.
    pub applied: Option<LogId>,
    /// All members, by id.
    pub members: Vec<MemberStatus>,
    /// Reason why this member does not take part.
    pub trouble: Option<String>,
    /// Problems that do not stop this member, such as unreachable members, a nearly full disk or a wrong clock.
    pub warnings: Vec<String>,
    /// Milliseconds by which this member's clock is ahead of the majority of voters; 0 if the difference is at most 2
    /// seconds.
    pub clock_offset_ms: i64,
    /// Number of Raft log syncs since the member started.
    pub syncs: u64,
    /// Total time of these syncs.
    pub sync_time: Duration,
    /// Number of values that have expired since the start.
    pub expired: u64,
}

/// A member as another one sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberStatus {
    /// Id of the member.
    pub id: u64,
    /// Peer address of the member.
    pub address: String,
    /// True if the member is a voter.
    pub votes: bool,
    /// Index of the last entry known to be replicated to the member. Reported only on the leader.
    pub matched: Option<u64>,
    /// True if the member has answered within the last few seconds.
    pub is_reachable: bool,
    /// True if the member's free disk space is below the [reserve](crate::ClusterOptions::disk_reserve).
    pub is_disk_low: bool,
    /// The member's [labels](crate::ClusterOptions::label), as of its last answer.
    pub labels: BTreeMap<String, String>,
    /// Another member's [report](crate::Cluster::report_with), as of its last answer.
    pub report: Option<std::sync::Arc<str>>,
    /// The reason why the member does not answer, and its troubles other than a low disk and a wrong clock.
    pub warnings: Vec<String>,
}

impl ClusterStatus {
    /// Returns whether the leader refuses writes, because its disk is nearly full.
    #[must_use]
    pub fn refuses_writes(&self) -> bool {
        self.members.iter().any(|member| Some(member.id) == self.leader && member.is_disk_low)
    }

    /// Returns whether this member leads, or can connect to the leader. If not, it cannot run requests, although it may
    /// still receive the leader's entries.
    #[must_use]
    pub fn reaches_leader(&self) -> bool {
        self.members.iter().any(|member| Some(member.id) == self.leader && member.is_reachable)
    }

    /// Returns whether this member leads.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.leader == Some(self.id)
    }

    /// Address of the leader, if this member knows one.
    #[must_use]
    pub fn leader_address(&self) -> Option<&str> {
        let leader = self.members.iter().find(|member| Some(member.id) == self.leader);
        leader.map(|leader| leader.address.as_str())
    }
}

impl Member {
    /// Time since this member heard from a leader that has a majority. One without it may still send heartbeats.
    fn leader_silent_for(&self) -> Option<Duration> {
        let reported = self.node.leader().and_then(|(id, _)| {
            self.heard.lock().get(&id).filter(|it| it.is_reachable)?.without_majority
        });
        self.node.leader_silent_for().max(reported)
    }

    /// The leader, unless it has been silent, or without a majority, for `silence_max`.
    pub(crate) fn leader(&self, silence_max: Duration) -> Option<u64> {
        let is_heard = self.leader_silent_for().is_some_and(|time| time < silence_max);
        self.node.leader().map(|(id, _)| id).filter(|_| is_heard)
    }

    pub(crate) fn status(&self, silence_max: Duration) -> ClusterStatus {
        let (state, identity) = (self.node.state(), self.identity.lock().clone());
        let leader = self.leader(silence_max);
        // A lost leader stays in the state until another one is elected.
        let led_for = if state.leader.is_some() && leader.is_none() {
            self.leader_silent_for()
        } else {
            self.election.lock().at.map(|at| at.elapsed())
        };
        let (machine, (syncs, sync_time)) = (self.node.handler().machine(), self.node.syncs());
        let clock_offset_ms = self.clocks.read(machine.time_ms()).map_or(0, |(_, offset)| offset);
        let (noted, no_room) = (self.warnings.lock().clone(), self.node.handler().lack_of_room());
        let member = |(id, address): (&u64, &String)| {
            let heard = self.heard.lock().get(id).cloned().unwrap_or_default();
            let is_own = *id == identity.id;
            let note =
                noted.get(address).and_then(|it| it.strip_prefix(address)?.strip_prefix(": "));
            let others = match is_own {
                true => [
                    no_room.as_deref(),
                    noted.get(CLOCK).filter(|_| clock_offset_ms == 0).map(String::as_str),
                ],
                false => [warning_in(&heard.labels), heard.trouble.as_deref()],
            };
            let others = others.into_iter().flatten().filter(|_| is_own || heard.is_reachable);
            MemberStatus {
                warnings: note.into_iter().chain(others).map(str::to_owned).collect(),
                report: heard.report,
                id: *id,
                address: address.clone(),
                votes: state.voters.contains(id),
                matched: state.matched.get(id).copied(),
                is_reachable: is_own || heard.is_reachable,
                is_disk_low: if is_own { self.evaluator.is_disk_low() } else { heard.is_disk_low },
                labels: if is_own { self.labels.clone() } else { heard.labels },
            }
        };
        let members: Vec<_> = state.members.iter().map(member).collect();
        let mut warnings: Vec<_> = noted.into_values().collect();
        let full = members.iter().filter(|member| member.is_disk_low);
        warnings.extend(full.map(|member| format!("{}: its disk is nearly full", member.address)));
        warnings.extend(
            members
                .iter()
                .filter_map(|it| Some(format!("{}: {}", it.address, warning_in(&it.labels)?))),
        );
        warnings.extend(no_room);
        ClusterStatus {
            id: identity.id,
            address: identity.address,
            cluster: identity.cluster.map(|id| format!("{:032x}", u128::from_le_bytes(id))),
            term: state.term,
            leader,
            led_for,
            applied: state.applied,
            members,
            trouble: self.trouble.borrow().as_ref().map(ToString::to_string),
            warnings,
            clock_offset_ms,
            syncs,
            sync_time,
            expired: machine.expired(),
        }
    }
}
