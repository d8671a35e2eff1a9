//! The groups in the words of Redis Cluster: each is a shard, whose leader is the master of the other members.

use crate::client::Client;
use crate::server::Server;
use slotcask_groups::{Group, GroupId, HashSlots, Node, Standing, State, hash_slot};
use slotcask_net::Address;
use slotcask_raft::cluster::ClusterStatus;
use slotcask_resp::Replies;
use std::fmt::Write;
use std::sync::Arc;

/// An id in the 40 hex digits that clients expect. Tools abbreviate it by its start.
pub fn name(id: u64) -> String {
    format!("{id:016x}{:024}", 0)
}

/// The address for clients, if it is known. Redis writes an IPv6 address without brackets.
pub fn endpoint(node: &Node) -> Option<String> {
    (node.port != 0).then(|| format!("{}:{}", node.host, node.port))
}

/// All groups, as one server sees them.
pub struct Topology {
    pub state: Arc<State>,
    /// This server's group comes first. Each has only the nodes whose addresses are known, and at least one.
    groups: Vec<Group>,
    /// The id of this server.
    pub own: u64,
    /// The Raft cluster of this server's group.
    status: Option<ClusterStatus>,
}

impl Topology {
    /// A single server reports the address at which `client` has reached it.
    pub fn new(server: &Server, state: Arc<State>, client: &Client) -> Self {
        let (mut nodes, at) = server.host.nodes();
        if server.cluster.is_none() {
            let reached = match client.local_address {
                Some(Address::Tcp(address)) => address,
                _ => server.settings.address,
            };
            for node in &mut nodes {
                if node.port == 0 {
                    (node.host, node.port) =
                        (reached.ip().to_canonical().to_string(), reached.port());
                }
                let address = endpoint(node).unwrap_or_default();
                node.id = xxhash_rust::xxh3::xxh3_64(address.as_bytes());
            }
        }
        let own = nodes.get(at).map_or(0, |node| node.id);
        let (id, cluster) = (state.id, server.keyspace.ownership.cluster);
        let group = Group { id, cluster, standing: state.standing(cluster), users: 0, nodes };
        let mut groups = Vec::from_iter([group].into_iter().chain(state.known.groups.clone()));
        if client.has_tls {
            server.clients.hear(&server.own_tls_ports());
        }
        let tls_port = |node: &Node| server.clients.tls_ports.of(&endpoint(node)?);
        for group in &mut groups {
            group.nodes.retain(|node| node.port != 0);
            let is_silent = group.standing == Standing::Silent;
            group.nodes.iter_mut().for_each(|node| node.is_up &= !is_silent);
            for node in group.nodes.iter_mut().filter(|_| client.has_tls) {
                node.port = tls_port(node).unwrap_or(node.port);
            }
            server.listed_nodes.lock().extend(group.nodes.iter().map(|node| (node.id, group.id)));
        }
        groups.retain(|group| !group.nodes.is_empty());
        Self { state, groups, own, status: server.cluster.as_ref().map(|it| it.status()) }
    }

    /// Returns whether `group` is this server's, and has no leader that this server can use.
    fn lacks_leader(&self, group: &Group) -> bool {
        group.id == self.state.id && self.status.as_ref().is_some_and(|it| !it.reaches_leader())
    }

    /// Returns whether this member has no leader, and knows no address of another member. Its map would make clients forget
    /// those.
    pub fn is_alone(&self) -> bool {
        self.groups.iter().any(|group| self.lacks_leader(group) && group.nodes.len() == 1)
    }

    /// Returns whether this server has listed a node of this name, whose group has left since.
    pub fn was_removed(&self, server: &Server, word: &[u8]) -> bool {
        let is_it = |(id, group): (&u64, &GroupId)| {
            self.state.known.removed.contains(group) && word == name(*id).as_bytes()
        };
        self.find(word).is_none() && server.listed_nodes.lock().iter().any(is_it)
    }

    /// The group with this id, or with a node of this name.
    pub fn find(&self, word: &[u8]) -> Option<&Group> {
        self.groups.iter().find(|group| {
            let mut ids = group.nodes.iter().map(|node| node.id).chain([group.id.0]);
            word == group.id.to_string().as_bytes() || ids.any(|id| word == name(id).as_bytes())
        })
    }

    /// The name of a group's master.
    pub fn master(&self, id: GroupId) -> String {
        let group = self.groups.iter().find(|group| group.id == id);
        name(group.map_or(id.0, |group| group.nodes[0].id))
    }

    fn hash_slots(&self, group: &Group) -> HashSlots {
        self.state.known.map.of_group(group.id)
    }

    /// The lines of `CLUSTER NODES` for a group, the master first.
    pub fn lines(&self, group: &Group) -> Vec<String> {
        let (epoch, master) = (self.state.known.map.epoch_of(group.id), name(group.nodes[0].id));
        let line = |(at, node): (usize, &Node)| {
            let port = node.address.rsplit_once(':').map_or("0", |(_, port)| port);
            let myself = if node.id == self.own { "myself," } else { "" };
            let (role, master) = if at == 0 { ("master", "-") } else { ("slave", &*master) };
            let (fail, link) = match node.is_up {
                true => ("", "connected"),
                // It may be this member that is cut off.
                false if self.lacks_leader(group) => (",fail?", "disconnected"),
                false => (",fail", "disconnected"),
            };
            let (name, endpoint) = (name(node.id), endpoint(node).unwrap_or_default());
            let mut line = format!(
                "{name} {endpoint}@{port} {myself}{role}{fail} {master} 0 0 {epoch} {link}"
            );
            if let Some(owned) = Some(self.hash_slots(group)).filter(|it| at == 0 && !it.is_empty())
            {
                let _ = write!(line, " {owned}");
            }
            line
        };
        group.nodes.iter().enumerate().map(line).collect()
    }

    /// `CLUSTER NODES`.
    pub fn nodes(&self, replies: &mut Replies) {
        let lines = self.groups.iter().flat_map(|group| self.lines(group));
        replies.text(&String::from_iter(lines.map(|line| line + "\n")));
    }

    /// `CLUSTER SLOTS`.
    pub fn slots(&self, replies: &mut Replies) {
        let mut ranges = Vec::new();
        for group in &self.groups {
            ranges.extend(self.hash_slots(group).ranges().iter().map(|range| (*range, group)));
        }
        ranges.sort_unstable_by_key(|(range, _)| *range);
        replies.array(ranges.len());
        for ((first, last), group) in ranges {
            let is_listed = |at, node: &Node| at == 0 || node.is_up || self.lacks_leader(group);
            let nodes = || group.nodes.iter().enumerate().filter(|(at, it)| is_listed(*at, it));
            replies.array(2 + nodes().count());
            replies.count(first.into());
            replies.count(last.into());
            for (_, node) in nodes() {
                replies.array(4);
                replies.bulk(node.host.as_bytes());
                replies.count(node.port.into());
                replies.bulk(name(node.id).as_bytes());
                replies.map(0);
            }
        }
    }

    /// `CLUSTER SHARDS`. Each node has one port.
    pub fn shards(&self, replies: &mut Replies, server: &Server, client: &Client) {
        let has_tls = client.has_tls || server.settings.ports[1] == server.settings.address.port();
        let members = || self.status.iter().flat_map(|status| &status.members);
        replies.array(self.groups.len());
        for group in &self.groups {
            let hash_slots = self.hash_slots(group);
            replies.map(2);
            replies.field("slots").array(2 * hash_slots.ranges().len());
            for (first, last) in hash_slots.ranges() {
                replies.count((*first).into());
                replies.count((*last).into());
            }
            replies.field("nodes").array(group.nodes.len());
            for (at, node) in group.nodes.iter().enumerate() {
                let health = match node.is_up {
                    true => "online",
                    _ if members().any(|it| it.id == node.id && it.is_reachable) => "loading",
                    _ if self.lacks_leader(group) => "online",
                    _ => "fail",
                };
                let other = Some(node.id).filter(|id| *id != self.own);
                let offset = if group.id == self.state.id { server.host.offset(other) } else { 0 };
                let texts = [
                    ("id", &*name(node.id)),
                    ("ip", &node.host),
                    ("endpoint", &node.host),
                    ("role", if at == 0 { "master" } else { "replica" }),
                    ("health", health),
                ];
                let port = if has_tls { "tls-port" } else { "port" };
                fields(
                    replies,
                    &texts,
                    &[(port, node.port.into()), ("replication-offset", offset)],
                );
            }
        }
    }

    /// `CLUSTER INFO`. The state is `ok` while this server's group serves, because clients refuse to start otherwise.
    pub fn info(&self, replies: &mut Replies) {
        let count = |has: &dyn Fn(&Group) -> bool| -> usize {
            self.groups.iter().filter(|it| has(it)).map(|it| self.hash_slots(it).len()).sum()
        };
        let serves = |it: &Group| matches!(it.standing, Standing::Serving | Standing::Held);
        let served = count(&|it| serves(it) && !self.lacks_leader(it));
        let is_down = |it: &Group| it.id == self.state.id && it.standing == Standing::Restored;
        let (map, all) = (&self.state.known.map, usize::from(hash_slot::COUNT));
        let owners = self.groups.iter().filter(|it| !self.hash_slots(it).is_empty());
        let fails = self.groups.iter().any(|it| is_down(it) || self.lacks_leader(it));
        let state = if fails { "fail" } else { "ok" };
        let mut text = format!("cluster_state:{state}\r\n");
        for (name, number) in [
            ("slots_assigned", all as u64),
            ("slots_ok", served as u64),
            ("slots_pfail", 0),
            ("slots_fail", (all - served) as u64),
            ("known_nodes", self.groups.iter().map(|it| it.nodes.len() as u64).sum()),
            ("size", owners.count() as u64),
            ("current_epoch", map.epoch()),
            ("my_epoch", map.epoch_of(self.state.id)),
        ] {
            text += &format!("cluster_{name}:{number}\r\n");
        }
        replies.text(&text);
    }
}

/// Writes a map of texts and numbers.
pub fn fields(replies: &mut Replies, texts: &[(&str, &str)], numbers: &[(&str, u64)]) {
    replies.map(texts.len() + numbers.len());
    for (name, text) in texts {
        replies.field(name).bulk(text.as_bytes());
    }
    for (name, number) in numbers {
        replies.field(name).count(*number);
    }
}
