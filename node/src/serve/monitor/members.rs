//! The facts of a cluster, from a member's status and the vitals that the others have sent.

use super::marks::Marks;
use crate::health::report::{Cluster, Facts, Lag, Role, Server, Vitals};
use crate::serve::admin::cluster_info::clients_of;
use slotcask_raft::cluster::{ClusterStatus, MemberStatus};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The vitals of a member that answers are younger than this.
const VITALS_AGE_MAX: Duration = Duration::from_secs(6);

/// A member of release 0.2 sends none.
fn vitals_of(member: &MemberStatus) -> Option<Vitals> {
    serde_json::from_str(member.report.as_deref().filter(|_| member.is_reachable)?).ok()
}

/// On the leader, returns the lags of the other members. `marks` has the indexes of applied entries.
pub fn lags(status: &ClusterStatus, marks: &Marks, now: Instant) -> BTreeMap<String, Lag> {
    let end = status.applied.map_or(0, |last| last.index);
    let others = status.members.iter().filter(|it| status.is_leader() && it.id != status.id);
    BTreeMap::from_iter(others.filter_map(|member| {
        let applied = vitals_of(member).and_then(|vitals| vitals.applied);
        // A member may receive entries, and fail to apply them.
        let stalled = applied.filter(|index| marks.age(now, &[*index]) > VITALS_AGE_MAX);
        let has = stalled.or(member.matched).or(applied)?;
        let seconds = marks.age(now, &[has]).as_secs_f64();
        Some((
            member.address.clone(),
            Lag { records: vec![end.saturating_sub(has)], seconds, copying: false },
        ))
    }))
}

pub fn facts(status: &ClusterStatus, own: Vitals) -> Facts {
    let server = |member: &MemberStatus| Server {
        address: member.address.clone(),
        clients: clients_of(member),
        replicate: None,
        asked: member.id == status.id,
        role: match status.leader {
            _ if !member.is_reachable => Role::Unreachable,
            Some(leader) if leader == member.id => Role::Leader,
            _ if !member.votes => Role::Learner,
            Some(_) => Role::Follower,
            None => Role::Waiting,
        },
        votes: member.votes,
        follows: status.leader_address().filter(|it| *it != member.address).map(str::to_owned),
        lag: None,
        warnings: member.warnings.clone(),
        vitals: if member.id == status.id { Some(own.clone()) } else { vitals_of(member) },
    };
    let mut servers: Vec<Server> = status.members.iter().map(server).collect();
    if servers.iter().all(|server| !server.asked) {
        let starting =
            own.starting.clone().or(Some("this member belongs to no cluster".to_owned()));
        let vitals = Some(Vitals { starting, ..own });
        servers.push(Server {
            address: status.address.clone(),
            asked: true,
            vitals,
            ..Server::default()
        });
    }
    servers.sort_by(|one, other| one.address.cmp(&other.address));
    let leader = servers.iter_mut().find(|server| server.role == Role::Leader);
    let mut lags = leader
        .and_then(|it| Some(std::mem::take(&mut it.vitals.as_mut()?.lags)))
        .unwrap_or_default();
    servers.iter_mut().for_each(|server| server.lag = lags.remove(&server.address));
    let leader_seconds = status.led_for.map(|time| time.as_secs());
    let cluster =
        Cluster { term: status.term, leader_seconds, refuses_writes: status.refuses_writes() };
    Facts { servers, cluster: Some(cluster), ..Facts::default() }
}
