//! The process as a node of a Redis Cluster: its addresses for clients, and the recovery of groups.

use crate::health::report::Vitals;
use crate::serve::admin::cluster_info::{CLIENTS, address_of};
use crate::serve::admin::role_info;
use crate::serve::role::Role;
use crate::serve::serving::Serving;
use crate::serve::status::clients_of_leader;
use serde_json::{Value, json};
use slotcask_groups::Node;
use slotcask_groups::recovery::{Fault, Finding};
use slotcask_raft::Cluster;
use slotcask_raft::cluster::{ClusterStatus, MemberStatus};
use slotcask_redis::{Deferred, Recovery, is, text};
use slotcask_resp::{Arguments, Replies};
use std::sync::Arc;

/// Name of the label with a member's `--redis-cluster-announce`.
pub const ANNOUNCED: &str = "announced";

/// Splits an address into its host, without brackets, and its port.
pub fn split(address: &str) -> Option<(String, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
}

/// Joins a host and a port. An IPv6 address gets brackets.
pub fn join(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// Answers [`Host::nodes`](slotcask_redis::Host::nodes).
pub fn nodes(serving: &Serving) -> (Vec<Node>, usize) {
    if let Some(status) = serving.member.as_ref().and_then(|member| member.status()) {
        return of_members(&status);
    }
    let node = |address: Option<&str>, is_up| {
        let (host, port) = address.and_then(split).unwrap_or_default();
        Node { host, port, is_up, ..Node::default() }
    };
    let mut nodes = Vec::new();
    if let Role::Follows { follower, address, .. } = &serving.role {
        let status = follower.status();
        match clients_of_leader(&status) {
            Some(clients) => nodes.push(node(Some(&clients), true)),
            // A leader that has not named its port for clients yet is listed as failed, so that this server is no master.
            None if status.shards.iter().all(|it| !it.connected) => {
                nodes.push(node(Some(address), false))
            }
            None => {}
        }
    }
    let own = nodes.len();
    nodes.push(node(serving.announced.as_deref(), true));
    (nodes, own)
}

/// Answers [`Host::offset`](slotcask_redis::Host::offset). That of another member is as old as its last vitals.
pub fn offset(serving: &Serving, other: Option<u64>) -> Option<u64> {
    match (&serving.member, other) {
        (None, None) => role_info::of_role(&serving.role).offset,
        (Some(member), None) => member.position().offset,
        (member, Some(id)) => {
            vitals(member.as_ref()?.status()?.members.iter().find(|it| it.id == id)?)?.applied
        }
    }
}

fn vitals(member: &MemberStatus) -> Option<Vitals> {
    serde_json::from_str(member.report.as_deref()?).ok()
}

/// Without a leader, another member comes first: this one may be cut off, and any member takes any command.
fn of_members(status: &ClusterStatus) -> (Vec<Node>, usize) {
    let node = |member: &MemberStatus| {
        let announced = member.labels.get(ANNOUNCED).and_then(|address| split(address));
        let (host, port) = announced.or_else(|| address_of(member, CLIENTS)).unwrap_or_default();
        // A member answers the others long before it has a copy for clients.
        let serves = [Some(status.id), status.leader].contains(&Some(member.id))
            || vitals(member).is_some_and(|vitals| vitals.starting.is_none());
        Node {
            id: member.id,
            address: member.address.clone(),
            host,
            port,
            is_up: member.is_reachable && serves,
        }
    };
    let mut nodes = Vec::from_iter(status.members.iter().map(node));
    nodes.sort_by_key(|node| {
        (Some(node.id) != status.leader, node.id == status.id, !node.is_up, node.id)
    });
    let own = nodes.iter().position(|node| node.id == status.id).unwrap_or(nodes.len());
    (nodes, own)
}

/// Starts `SLOTCASK CLUSTER RECOVER [ASSIGN] [WITHOUT group | MEMBER address] ..`.
pub fn recover(cluster: Arc<Cluster>, arguments: Arguments<'_>) -> Deferred {
    let recovery = parse(arguments);
    Box::pin(async move {
        let Some(recovery) = recovery else {
            return Replies::encode(|it| it.error("ERR syntax error"));
        };
        match recovery.run(cluster).await {
            Ok((plan, is_done)) => {
                let groups = plan.known.groups.iter().map(|group| {
                    let count = plan.known.map.of_group(group.id).len();
                    json!({ "id": group.id.to_string(), "hash_slots": count })
                });
                let findings = Vec::from_iter(plan.findings.iter().map(describe));
                let all = json!({ "recovered": is_done, "groups": Vec::from_iter(groups), "findings": findings });
                Replies::encode(|it| it.bulk(all.to_string().as_bytes()))
            }
            Err(error) => Replies::encode(|it| it.error(&format!("ERR {error}"))),
        }
    })
}

fn parse(arguments: Arguments<'_>) -> Option<Recovery> {
    let (mut recovery, mut words) = (Recovery::default(), arguments.from(3));
    while let Some(word) = words.next() {
        match word {
            _ if is(word, "ASSIGN") => recovery.assigns = true,
            _ if is(word, "WITHOUT") => recovery.lost.push(text(words.next()?).parse().ok()?),
            _ if is(word, "MEMBER") => recovery.members.push(text(words.next()?)),
            _ => return None,
        }
    }
    Some(recovery)
}

fn describe(Finding { hash_slots, fault, owner }: &Finding) -> Value {
    let mut object = match fault {
        Fault::TwoOwners(others) => {
            let others = Vec::from_iter(others.iter().map(ToString::to_string));
            json!({ "fault": "two_owners", "others": others })
        }
        Fault::NoOwner { last, has_rows } => {
            json!({ "fault": "no_owner", "last": last.to_string(), "has_keys": has_rows })
        }
    };
    (object["hash_slots"], object["owner"]) =
        (hash_slots.to_string().into(), owner.to_string().into());
    object
}
