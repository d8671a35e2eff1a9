//! `INFO replication` and `ROLE`, as Redis tools expect them. Both also work while a follower has no copy.

use crate::serve::role::Role;
use crate::status::{Replica, State, Status};
use slotcask::{FollowerState, Store};
use slotcask_resp::Replies;
use std::fmt::Write;

macro_rules! fields {
    ($text:expr, $($name:literal: $value:expr),* $(,)?) => {
        $(let _ = write!($text, concat!($name, ":{}\r\n"), $value);)*
    };
}

/// Writes the section of `INFO`. Offsets are the sum of the sequences of all shards.
pub fn info(role: &Role, text: &mut String) {
    match role {
        Role::Leads { store, leader, .. } => {
            fields!(text, "role": "master");
            followers(&role.replicas(), text);
            fields!(text, "master_repl_offset": offset(store, leader.is_some()));
        }
        Role::Follows { .. } | Role::Rests { .. } => match role.status() {
            Ok(status) => follower(&status, text),
            Err(error) => {
                fields!(text, "role": "slave", "slotcask_last_error": one_line(&error.to_string()));
            }
        },
    }
}

fn followers(replicas: &[Replica], text: &mut String) {
    fields!(text, "connected_slaves": replicas.len());
    for (number, replica) in replicas.iter().enumerate() {
        let from = replica.clients.or(replica.address);
        let ip = from.map_or(String::new(), |address| address.ip().to_string());
        let port = from.map_or(0, |address| address.port());
        let (offset, lag) = (replica.durable.iter().sum::<u64>(), replica.heard_seconds as u64);
        let state = if replica.copying { "send_bulk" } else { "online" };
        let _ = write!(
            text,
            "slave{number}:ip={ip},port={port},state={state},offset={offset},lag={lag}\r\n"
        );
    }
}

fn follower(status: &Status, text: &mut String) {
    let address = status.leader_clients.as_deref().or(status.leader.as_deref()).unwrap_or_default();
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "0"));
    let up = status.state == State::Following;
    let heard = status.shards.iter().filter_map(|shard| shard.link.as_ref()?.heard_seconds);
    // The shard with the oldest message from the leader.
    let heard = heard
        .fold(None, |most: Option<f64>, heard| Some(most.map_or(heard, |most| most.max(heard))));
    let heard = heard.map_or(-1, |heard| heard as i64);
    let applied: u64 = status.shards.iter().map(|shard| shard.sequence).sum();
    fields!(text,
        "role": "slave",
        "master_host": host,
        "master_port": port,
        "master_link_status": if up { "up" } else { "down" },
        "master_last_io_seconds_ago": if up { heard } else { -1 },
        "master_sync_in_progress": u8::from(status.state == State::Copying),
        "slave_read_repl_offset": applied,
        "slave_repl_offset": applied,
    );
    if let Some(copy) = &status.copy {
        fields!(text, "master_sync_read_bytes": copy.bytes);
        if let Some(total) = copy.total_bytes {
            fields!(text,
                "master_sync_total_bytes": total.max(copy.bytes),
                "master_sync_left_bytes": total.saturating_sub(copy.bytes),
            );
        }
    }
    if !up {
        fields!(text, "master_link_down_since_seconds": heard);
    }
    fields!(text, "slave_read_only": 1);
    followers(&status.followers, text);
    fields!(text,
        "master_repl_offset": applied,
        "slotcask_state": format!("{:?}", status.state).to_lowercase(),
        "slotcask_reconnects": status.shards.iter().filter_map(|shard| Some(shard.link.as_ref()?.reconnects)).sum::<u64>(),
    );
    if let Some(records) = status.lag_records {
        let is_least = u8::from(status.lag_at_least);
        fields!(text, "slotcask_lag_records": records, "slotcask_lag_at_least": is_least);
    }
    if let Some(bytes) = status.lag_bytes {
        fields!(text, "slotcask_lag_bytes": bytes);
    }
    if let Some(lag) = status.lag_seconds {
        fields!(text, "slotcask_lag_seconds": format!("{lag:.1}"));
    }
    if let Some(error) = &status.last_error {
        fields!(text, "slotcask_last_error": one_line(error));
    }
}

/// Returns the sum of the durable sequences of all shards. Like in Redis, 0 if the store cannot be followed.
fn offset(store: &Store, can_be_followed: bool) -> u64 {
    let stats = store.stats().ok().filter(|_| can_be_followed);
    stats.map_or(0, |stats| stats.shards.iter().map(|shard| shard.durable_sequence).sum())
}

fn one_line(text: &str) -> String {
    text.replace(|character: char| character.is_control(), " ")
}

/// Writes the answer to `ROLE`.
pub fn role(role: &Role, replies: &mut Replies) {
    let status = match role {
        Role::Leads { store, leader, .. } => {
            let replicas = role.replicas();
            replies.array(3);
            replies.bulk(b"master");
            replies.count(offset(store, leader.is_some()));
            replies.array(replicas.len());
            for replica in replicas {
                let from = replica.clients.or(replica.address);
                let ip = from.map_or(String::new(), |address| address.ip().to_string());
                let port = from.map_or(0, |address| address.port());
                replies.array(3);
                replies.bulk(ip.as_bytes());
                replies.bulk(port.to_string().as_bytes());
                replies.bulk(replica.durable.iter().sum::<u64>().to_string().as_bytes());
            }
            return;
        }
        Role::Follows { follower, .. } => Some(follower.status()),
        Role::Rests { .. } => None,
    };
    let address = status.as_ref().map_or("", |status| &status.leader);
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "0"));
    let state: &[u8] = match status.as_ref().map(|status| status.state) {
        Some(FollowerState::Following) => b"connected",
        Some(FollowerState::Copying) => b"sync",
        Some(FollowerState::Connecting) => b"connecting",
        _ => b"connect",
    };
    replies.array(5);
    replies.bulk(b"slave");
    replies.bulk(host.as_bytes());
    let port = status
        .as_ref()
        .and_then(|status| status.leader_client_port)
        .map_or(port.parse().unwrap_or(0), i64::from);
    replies.integer(port);
    replies.bulk(state);
    match status.filter(|status| status.state == FollowerState::Following) {
        Some(status) => replies.count(status.shards.iter().map(|shard| shard.applied).sum()),
        None => replies.integer(-1),
    }
}
