//! Commands that report on the cluster, and commands whose answer differs on a cluster member.

use crate::serve::admin::groups;
use crate::serve::admin::role_info::Position;
use crate::serve::member::Member;
use metrics::{counter, gauge};
use serde_json::{Value, json};
use slotcask_raft::Error;
use slotcask_raft::cluster::{Change, ClusterStatus, Comparison, MemberStatus};
use slotcask_redis::{Admin, CommandError, Deferred, Wait, fields, is, text};
use slotcask_resp::{Arguments, Replies};
use std::fmt::Write;
use std::net::SocketAddr;
use std::sync::Arc;

/// Names of the labels that hold a member's client address and Sentinel address.
pub const CLIENTS: &str = "clients";
pub const SENTINEL: &str = "sentinel";

/// Host and port from a member's label. If the member listens on all interfaces, the host of its peer address is used.
pub fn address_of(member: &MemberStatus, label: &str) -> Option<(String, u16)> {
    let address: SocketAddr = member.labels.get(label)?.parse().ok()?;
    let host = match address.ip().is_unspecified() {
        true => member.address.rsplit_once(':')?.0.trim_matches(['[', ']']).to_owned(),
        false => address.ip().to_string(),
    };
    Some((host, address.port()))
}

/// A member's address for clients.
pub fn clients_of(member: &MemberStatus) -> Option<String> {
    address_of(member, CLIENTS).map(|(host, port)| groups::join(&host, port))
}

fn applied(status: &ClusterStatus) -> u64 {
    status.applied.map_or(0, |last| last.index)
}

/// Number of entries that a member lacks, as far as the leader knows.
fn lag(status: &ClusterStatus, member: &MemberStatus) -> Option<u64> {
    status.is_leader().then(|| applied(status).saturating_sub(member.matched.unwrap_or(0)))
}

fn role_of(status: &ClusterStatus, member: Option<&MemberStatus>) -> &'static str {
    match member {
        Some(member) if status.leader == Some(member.id) => "leader",
        Some(member) if member.votes => "follower",
        _ => "learner",
    }
}

pub const MEMBER: &str = "ERR this server is a member of a cluster, whose leader is elected; see `slotcask cluster status`";

impl Member {
    /// Answers the commands whose answer differs on a member. Returns false for all others.
    pub fn report(
        &self,
        command: Admin,
        arguments: Arguments<'_>,
        replies: &mut Replies,
    ) -> Result<bool, CommandError> {
        let (Some(cluster), word) = (self.cluster(), arguments.get(1)) else { return Ok(false) };
        match command {
            Admin::Wait => {
                // A write is acknowledged by a majority, so half of the voters (rounded down) have it besides the leader.
                let voters = cluster.status().members.iter().filter(|member| member.votes).count();
                Wait::parse(arguments)?.write(true, voters / 2, replies);
            }
            Admin::Slotcask if is(word, "CLUSTER") => {
                replies.bulk(describe(&cluster.status()).to_string().as_bytes())
            }
            Admin::Slotcask if is(word, "PROMOTE") || is(word, "HANDOVER") => {
                return Err(CommandError::text(MEMBER));
            }
            Admin::ReplicaOf => return Err(CommandError::text(MEMBER)),
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// The position of this member. Offsets are indexes of entries, and only the leader knows those of its followers.
    pub fn position(&self) -> Position {
        let Some(status) = self.status() else { return Position::default() };
        let leader = status.members.iter().find(|member| status.leader == Some(member.id));
        let (host, port) =
            leader.and_then(|leader| address_of(leader, CLIENTS)).unwrap_or_default();
        let state = if status.leader.is_some() { "connected" } else { "connect" };
        let others =
            status.members.iter().filter(|member| member.id != status.id && member.is_reachable);
        let followers = others.filter_map(|member| address_of(member, CLIENTS).zip(member.matched));
        Position {
            leader: (!status.is_leader()).then_some((host, port, state)),
            offset: Some(applied(&status)),
            followers: followers
                .map(|((host, port), entry)| (host, port, entry, false, 0))
                .collect(),
        }
    }

    /// Adds the fields of `INFO replication`.
    pub fn replication(&self, text: &mut String) {
        let position = self.position();
        position.head(text);
        if position.leader.is_some() {
            // A follower is not read-only: it accepts writes and forwards them to the leader.
            fields!(text, "slave_repl_offset": position.offset.unwrap_or(0), "slave_read_only": 0);
        }
        position.tail(text);
    }

    /// Adds the fields of `INFO cluster`.
    pub fn info(&self, text: &mut String) {
        let Some(status) = self.status() else { return };
        let role = role_of(&status, status.members.iter().find(|member| member.id == status.id));
        let leader = status.leader_address().unwrap_or_default();
        let (term, members, applied) = (status.term, status.members.len(), applied(&status));
        let (seconds, offset) =
            (status.led_for.unwrap_or_default().as_secs(), status.clock_offset_ms);
        let _ = write!(
            text,
            "raft_role:{role}\r\nraft_leader:{leader}\r\nraft_leader_seconds:{seconds}\r\nraft_term:{term}\r\nraft_applied:{applied}\r\nraft_clock_offset_ms:{offset}\r\nraft_members:{members}\r\n"
        );
        for (number, member) in status.members.iter().enumerate() {
            let (address, role) = (&member.address, role_of(&status, Some(member)));
            let lag = lag(&status, member).map_or(String::new(), |lag| format!(",lag={lag}"));
            let reachable = u8::from(member.is_reachable);
            let _ = write!(
                text,
                "raft_member{number}:address={address},role={role},reachable={reachable}{lag}\r\n"
            );
        }
    }

    /// Sets the metrics of the cluster.
    pub fn gather(&self) {
        let Some(status) = self.status() else { return };
        let of = |is: bool| f64::from(u8::from(is));
        let reachable = status.members.iter().filter(|member| member.is_reachable).count();
        gauge!("slotcask_cluster_has_leader").set(of(status.leader.is_some()));
        gauge!("slotcask_cluster_leads").set(of(status.is_leader()));
        gauge!("slotcask_replication_leading").set(of(status.is_leader()));
        if status.refuses_writes() {
            gauge!("slotcask_writes_refused", "shard" => "0").set(1.0);
        }
        gauge!("slotcask_cluster_term").set(status.term as f64);
        gauge!("slotcask_cluster_leader_seconds")
            .set(status.led_for.unwrap_or_default().as_secs_f64());
        gauge!("slotcask_cluster_members").set(status.members.len() as f64);
        gauge!("slotcask_cluster_members_reachable").set(reachable as f64);
        gauge!("slotcask_cluster_applied_index").set(applied(&status) as f64);
        gauge!("slotcask_cluster_clock_offset_seconds").set(status.clock_offset_ms as f64 / 1000.0);
        counter!("slotcask_cluster_syncs_total").absolute(status.syncs);
        counter!("slotcask_cluster_sync_microseconds_total")
            .absolute(status.sync_time.as_micros() as u64);
        for member in &status.members {
            // Report zero on non-leaders. Otherwise a former leader would keep its last values.
            let lag = lag(&status, member).unwrap_or(0);
            gauge!("slotcask_cluster_lag_entries", "member" => member.address.clone())
                .set(lag as f64);
        }
    }

    /// Reason why the member cannot run commands now.
    pub fn obstacle(&self) -> Option<String> {
        let cluster = self.cluster()?;
        let status = cluster.status();
        let obstacle = match status.leader {
            _ if status.trouble.is_some() => return status.trouble,
            _ if !cluster.is_member() => "this member waits to join its cluster",
            None => "the cluster has no leader",
            Some(_) if !status.reaches_leader() => "this member cannot connect to the leader",
            Some(_) if status.refuses_writes() => "the cluster refuses writes",
            Some(_) => return None,
        };
        let causes = status.warnings.iter().map(String::as_str);
        Some(std::iter::once(obstacle).chain(causes).collect::<Vec<_>>().join("; "))
    }

    /// Takes over the commands that a member answers in its own way. They need no thread and no lock of the store, so they
    /// work while the store hangs.
    pub fn defer(
        &self,
        command: Admin,
        arguments: Arguments<'_>,
        is_muted: bool,
    ) -> Option<Deferred> {
        self.ask_members(command, arguments, is_muted).or_else(|| {
            let mut replies = Replies::new(usize::MAX);
            match self.report(command, arguments, &mut replies) {
                Ok(is_answered) => is_answered.then_some(())?,
                Err(error) => replies.error(&error.to_string()),
            }
            Some(Box::pin(std::future::ready(replies.buffer().to_vec())))
        })
    }

    /// Starts a request that needs other members: `SLOTCASK CLUSTER ADD | LEARN | REMOVE address`, `SLOTCASK CLUSTER LEAD`
    /// (makes this member the leader), `SLOTCASK CLUSTER CHECK | RECOVER`, or a valid `WAIT` whose answer is not muted.
    fn ask_members(
        &self,
        command: Admin,
        arguments: Arguments<'_>,
        is_muted: bool,
    ) -> Option<Deferred> {
        let (cluster, kind) = (Arc::clone(self.cluster()?), arguments.get(2));
        if command == Admin::Wait && !is_muted {
            let asked = Wait::parse(arguments).ok()?;
            return Some(Box::pin(async move {
                let count = cluster.copies(asked.count, asked.timeout).await;
                match count {
                    Ok(count) => Replies::encode(|replies| asked.write(true, count, replies)),
                    Err(error) => done(Err(error)),
                }
            }));
        }
        let address = text(arguments.get(3));
        let change = match arguments.len() {
            _ if command != Admin::Slotcask || !is(arguments.get(1), "CLUSTER") => return None,
            3 if is(kind, "CHECK") => {
                return Some(Box::pin(async move { done(cluster.compare().await.map(Some)) }));
            }
            _ if is(kind, "RECOVER") => return Some(groups::recover(cluster, arguments)),
            3 if is(kind, "LEAD") => Change::Lead { address: cluster.status().address },
            4 if is(kind, "ADD") || is(kind, "LEARN") => {
                Change::Add { address, votes: is(kind, "ADD") }
            }
            4 if is(kind, "REMOVE") => Change::Remove { address },
            _ => return None,
        };
        Some(Box::pin(async move { done(cluster.change(change).await.map(|()| None)) }))
    }
}

/// Encodes the answer to a cluster request.
fn done(result: Result<Option<Comparison>, Error>) -> Vec<u8> {
    Replies::encode(|replies| match result {
        Ok(None) => replies.ok(),
        Ok(Some(comparison)) => {
            let members = comparison.members.iter().map(|(address, digest)| match digest {
                Ok(digest) => {
                    json!({ "address": address, "rows": digest.rows, "digest": digest.to_string() })
                }
                Err(why) => json!({ "address": address, "error": why }),
            });
            let members: Vec<_> = members.collect();
            let all = json!({ "entry": comparison.index, "equal": comparison.agree(), "members": members });
            replies.bulk(all.to_string().as_bytes());
        }
        Err(Error::Consensus { reason, .. }) => replies.error(&format!("ERR {reason}")),
        Err(error) => replies.error(&format!("ERR {error}")),
    })
}

/// The state of a cluster for `slotcask cluster status`.
fn describe(status: &ClusterStatus) -> Value {
    let members = status.members.iter().map(|member| {
        json!({
            "id": format!("{:016x}", member.id),
            "address": member.address,
            "votes": member.votes,
            "leads": status.leader == Some(member.id),
            "entry": member.matched,
            "lag": lag(status, member),
            "reachable": member.is_reachable,
            "clients": clients_of(member),
        })
    });
    json!({
        "cluster": status.cluster,
        "member": format!("{:016x}", status.id),
        "address": status.address,
        "leader": status.leader_address(),
        "leader_seconds": status.led_for.map(|time| time.as_secs()),
        "term": status.term,
        "applied": status.applied.map(|last| last.index),
        "members": members.collect::<Vec<_>>(),
        "warnings": status.warnings,
    })
}
