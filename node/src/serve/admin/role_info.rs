//! `INFO replication` and `ROLE`, as Redis tools expect them. Both also work while a follower has no copy.

use crate::serve::role::Role;
use crate::status::{Replica, State, Status};
use slotcask::{FollowerState, Store};
use slotcask_redis::fields;
use slotcask_resp::Replies;

/// A follower: host, port, offset, whether it receives a copy, and seconds since its last message.
pub type Follower = (String, u16, u64, bool, u64);

/// The place of a server among its replicas. Servers with followers, members of clusters and servers without a store
/// all report it in this form.
#[derive(Debug, Default)]
pub struct Position {
    /// Host and port of the leader, and the state of the link as `ROLE` names it; `None` on a leader.
    pub leader: Option<(String, u16, &'static str)>,
    /// The sum of the sequences of all shards, or the index of the last entry; `None` if it is unknown.
    pub offset: Option<u64>,
    pub followers: Vec<Follower>,
}

impl Position {
    /// Writes the answer to `ROLE`.
    pub fn role(&self, replies: &mut Replies) {
        if let Some((host, port, state)) = &self.leader {
            replies.array(5);
            replies.bulk(b"slave");
            replies.bulk(host.as_bytes());
            replies.count((*port).into());
            replies.bulk(state.as_bytes());
            return replies.integer(self.offset.map_or(-1, u64::cast_signed));
        }
        replies.array(3);
        replies.bulk(b"master");
        replies.count(self.offset.unwrap_or(0));
        replies.array(self.followers.len());
        for (host, port, offset, ..) in &self.followers {
            replies.bulks([host, &port.to_string(), &offset.to_string()].iter());
        }
    }

    /// Appends the first fields of `INFO replication`, about the role and the leader.
    pub fn head(&self, text: &mut String) {
        let Some((host, port, state)) = &self.leader else { return *text += "role:master\r\n" };
        let link = if *state == "connected" { "up" } else { "down" };
        fields!(text, "role": "slave", "master_host": host, "master_port": port, "master_link_status": link);
    }

    /// Appends the fields about the followers and the offset.
    pub fn tail(&self, text: &mut String) {
        fields!(text, "connected_slaves": self.followers.len());
        for (number, (ip, port, offset, is_copying, lag)) in self.followers.iter().enumerate() {
            let state = if *is_copying { "send_bulk" } else { "online" };
            *text += &format!(
                "slave{number}:ip={ip},port={port},state={state},offset={offset},lag={lag}\r\n"
            );
        }
        fields!(text, "master_repl_offset": self.offset.unwrap_or(0));
    }
}

/// The position of a server that is no member of a cluster.
pub fn of_role(role: &Role) -> Position {
    let status = match role {
        Role::Leads { store, leader, .. } => {
            let offset = Some(offset(store, leader.is_some()));
            return Position { leader: None, offset, followers: followers(&role.replicas()) };
        }
        Role::Follows { follower, .. } => follower.status(),
        Role::Rests { .. } => {
            return Position { leader: Some((String::new(), 0, "connect")), ..Position::default() };
        }
    };
    let state = match status.state {
        FollowerState::Following => "connected",
        FollowerState::Copying if status.shards.iter().any(|shard| shard.connected) => "sync",
        FollowerState::Copying | FollowerState::Connecting => "connecting",
        _ => "connect",
    };
    let (host, port) = host_and_port(&status.leader);
    let offset =
        (state == "connected").then(|| status.shards.iter().map(|shard| shard.applied).sum());
    Position {
        leader: Some((host, status.leader_client_port.unwrap_or(port), state)),
        offset,
        followers: Vec::new(),
    }
}

fn host_and_port(address: &str) -> (String, u16) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "0"));
    (host.to_owned(), port.parse().unwrap_or(0))
}

fn followers(replicas: &[Replica]) -> Vec<Follower> {
    let follower = |replica: &Replica| {
        let from = replica.clients.or(replica.address);
        let (ip, port) = from.map(|it| (it.ip().to_string(), it.port())).unwrap_or_default();
        (ip, port, replica.durable.iter().sum(), replica.copying, replica.heard_seconds as u64)
    };
    replicas.iter().filter(|replica| !replica.is_silent()).map(follower).collect()
}

/// Writes the section of `INFO`.
pub fn info(role: &Role, text: &mut String) {
    if let Role::Leads { .. } = role {
        let position = of_role(role);
        position.head(text);
        return position.tail(text);
    }
    match role.status() {
        Ok(status) => follower(&status, text),
        Err(error) => {
            fields!(text, "role": "slave", "slotcask_last_error": one_line(&error.to_string()));
        }
    }
}

fn follower(status: &Status, text: &mut String) {
    let address = status.leader_clients.as_deref().or(status.leader.as_deref()).unwrap_or_default();
    let (host, port) = host_and_port(address);
    let up = status.state == State::Following;
    let is_linked =
        status.shards.iter().any(|shard| shard.link.as_ref().is_some_and(|it| it.connected));
    let heard = status.shards.iter().filter_map(|shard| shard.link.as_ref()?.heard_seconds);
    // The shard with the oldest message from the leader.
    let heard = heard
        .fold(None, |most: Option<f64>, heard| Some(most.map_or(heard, |most| most.max(heard))));
    let heard = heard.map_or(-1, |heard| heard as i64);
    let applied: u64 = status.shards.iter().map(|shard| shard.sequence).sum();
    let leader = Some((host, port, if up { "connected" } else { "connect" }));
    let position =
        Position { leader, offset: Some(applied), followers: followers(&status.followers) };
    position.head(text);
    fields!(text,
        "master_last_io_seconds_ago": if up { heard } else { -1 },
        "master_sync_in_progress": u8::from(status.state == State::Copying && is_linked),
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
    position.tail(text);
    fields!(text,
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
    let shards = store.stats_in_memory().ok().filter(|_| can_be_followed);
    shards.map_or(0, |shards| shards.iter().map(|shard| shard.durable_sequence).sum())
}

fn one_line(text: &str) -> String {
    text.replace(|character: char| character.is_control(), " ")
}
