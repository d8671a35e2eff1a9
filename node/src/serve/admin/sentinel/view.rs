//! The cluster in the terms of Redis Sentinel: a master, its replicas, and the other sentinels.

use crate::serve::admin::cluster_info::{CLIENTS, SENTINEL, address_of};
use crate::serve::admin::groups;
use slotcask_raft::cluster::{ClusterStatus, MemberStatus};

/// Silence in milliseconds after which a member is reported as down.
const DOWN_AFTER_MS: u64 = 3000;

/// Names and values in the description of an instance.
pub type Fields = Vec<(&'static str, String)>;

/// One port of a member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Instance {
    pub id: u64,
    pub host: String,
    pub port: u16,
    pub is_up: bool,
    pub votes: bool,
    /// Index of the member's last entry, or 0 if this member does not know it.
    pub offset: u64,
}

/// The state of the cluster at one moment.
#[derive(Debug, Clone, Default)]
pub struct View {
    /// Name of the cluster for clients.
    pub name: String,
    /// The leader. While there is none, the last one, which counts as down.
    pub master: Option<Instance>,
    pub replicas: Vec<Instance>,
    /// The Sentinel ports of the other members.
    pub sentinels: Vec<Instance>,
    pub term: u64,
    /// Milliseconds since the leader was elected or lost.
    pub since_ms: u128,
    /// Number of voters that make a majority, and of those that answer.
    pub quorum: usize,
    pub voters_up: usize,
}

impl Instance {
    /// Returns whether both have the same address. Clients know instances by nothing else.
    pub fn is_at(&self, other: &Self) -> bool {
        (&self.host, self.port) == (&other.host, other.port)
    }

    /// The address as one word.
    pub fn address(&self) -> String {
        groups::join(&self.host, self.port)
    }

    pub fn run_id(&self) -> String {
        format!("{:040x}", self.id)
    }

    /// The fields that all roles have. The ages of pings are not measured, and are 0.
    fn fields(&self, name: String, role: &str) -> Fields {
        let down = match (self.is_up, role) {
            (true, _) => "",
            (false, "master") => ",s_down,o_down,disconnected",
            (false, _) => ",s_down,disconnected",
        };
        let mut fields = vec![
            ("name", name),
            ("ip", self.host.clone()),
            ("port", self.port.to_string()),
            ("runid", self.run_id()),
            ("flags", format!("{role}{down}")),
            ("link-refcount", "1".to_owned()),
            ("down-after-milliseconds", DOWN_AFTER_MS.to_string()),
        ];
        let zeros =
            ["link-pending-commands", "last-ping-sent", "last-ok-ping-reply", "last-ping-reply"];
        fields.extend(zeros.map(|field| (field, "0".to_owned())));
        fields
    }
}

impl View {
    /// Describes a cluster whose last known leader was `before`.
    pub fn of(name: &str, status: &ClusterStatus, before: Option<&Instance>) -> Self {
        let instance = |member: &MemberStatus, label| {
            let (host, port) = address_of(member, label)?;
            let (id, is_up, votes) = (member.id, member.is_reachable, member.votes);
            let own = status.applied.filter(|_| id == status.id).map(|last| last.index);
            Some(Instance {
                id,
                host,
                port,
                is_up,
                votes,
                offset: member.matched.or(own).unwrap_or(0),
            })
        };
        let leader = status.members.iter().find(|member| status.leader == Some(member.id));
        let master = match leader.and_then(|leader| instance(leader, CLIENTS)) {
            Some(leader) => Some(Instance { is_up: true, ..leader }),
            None => before.map(|last| Instance { is_up: false, ..last.clone() }),
        };
        let list = |label, is_wanted: &dyn Fn(&Instance) -> bool| {
            let all = status.members.iter().filter_map(|member| instance(member, label));
            let mut all: Vec<_> = all.filter(is_wanted).collect();
            // A member and its replacement have the same address. Keep the one that answers.
            all.sort_by_key(|one| (one.host.clone(), one.port, !one.is_up));
            all.dedup_by(|one, other| one.is_at(other));
            all
        };
        let voters = || status.members.iter().filter(|member| member.votes);
        Self {
            name: name.to_owned(),
            replicas: list(CLIENTS, &|one| !master.as_ref().is_some_and(|it| it.is_at(one))),
            sentinels: list(SENTINEL, &|one| one.id != status.id),
            master,
            term: status.term,
            since_ms: status.led_for.unwrap_or_default().as_millis(),
            quorum: voters().count() / 2 + 1,
            voters_up: voters().filter(|member| member.is_reachable).count(),
        }
    }

    /// The master, unless it is down.
    pub fn leader(&self) -> Option<&Instance> {
        self.master.as_ref().filter(|master| master.is_up)
    }

    fn role_fields(&self, instance: &Instance, name: String, role: &str) -> Fields {
        let mut fields = instance.fields(name, role);
        fields.extend([
            ("info-refresh", "0".to_owned()),
            ("role-reported", role.to_owned()),
            ("role-reported-time", self.since_ms.to_string()),
        ]);
        fields
    }

    /// The answer to `SENTINEL MASTER`; `None` before the first leader.
    pub fn master_fields(&self) -> Option<Fields> {
        let mut fields = self.role_fields(self.master.as_ref()?, self.name.clone(), "master");
        fields.extend([
            ("config-epoch", self.term.to_string()),
            ("num-slaves", self.replicas.len().to_string()),
            ("num-other-sentinels", self.sentinels.len().to_string()),
            ("quorum", self.quorum.to_string()),
            ("failover-timeout", DOWN_AFTER_MS.to_string()),
            ("parallel-syncs", self.replicas.len().max(1).to_string()),
        ]);
        Some(fields)
    }

    /// An item of `SENTINEL REPLICAS`. Redisson reads from a replica only if it names the current master.
    pub fn replica_fields(&self, replica: &Instance) -> Fields {
        let (master, has_leader) = (self.master.as_ref(), self.leader().is_some());
        let mut fields = self.role_fields(replica, replica.address(), "slave");
        fields.extend([
            ("master-link-down-time", if has_leader { 0 } else { self.since_ms }.to_string()),
            ("master-link-status", if replica.is_up && has_leader { "ok" } else { "err" }.into()),
            ("master-host", master.map_or("?", |master| &master.host).to_owned()),
            ("master-port", master.map_or(0, |master| master.port).to_string()),
            // A replica of priority 0 never becomes the master.
            ("slave-priority", if replica.votes { "100" } else { "0" }.to_owned()),
            ("slave-repl-offset", replica.offset.to_string()),
            ("replica-announced", "1".to_owned()),
        ]);
        fields
    }

    /// An item of `SENTINEL SENTINELS`.
    pub fn sentinel_fields(&self, sentinel: &Instance) -> Fields {
        let mut fields = sentinel.fields(sentinel.run_id(), "sentinel");
        fields.extend([
            ("last-hello-message", "0".to_owned()),
            ("voted-leader", self.leader().map_or("?".to_owned(), Instance::run_id)),
            ("voted-leader-epoch", self.term.to_string()),
        ]);
        fields
    }
}
