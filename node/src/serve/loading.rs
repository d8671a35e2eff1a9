//! The process as the host of a Redis server that has no store: it reports the role, and takes orders to change it.

use crate::serve::admin::cluster_info::MEMBER;
use crate::serve::admin::replication::shuts_down_now;
use crate::serve::admin::role_info::{self, Position};
use crate::serve::leader_address;
use crate::serve::member::Member;
use crate::serve::monitor::Monitor;
use crate::serve::role::{NextRole, Role};
use parking_lot::Mutex;
use slotcask_redis::{Admin, CommandError, LoadingHost, Session, is};
use slotcask_resp::{Arguments, Replies};
use std::sync::{Arc, Weak};
use tokio::sync::Notify;

/// The process while it has no store to serve.
#[derive(Debug, Clone, Default)]
pub struct Starting {
    /// The current role; `None` while the store is being opened.
    pub role: Option<Role>,
    /// Set if the server is a member of a cluster.
    pub member: Option<Arc<Member>>,
    pub monitor: Weak<Monitor>,
    /// The server has a port for etcd's API.
    pub has_etcd: bool,
    /// The leader that `ROLE` and `INFO` report while the store is being opened; `None` for a server that will lead.
    pub leader: Option<String>,
    pub order: Arc<Order>,
}

/// The next role that a client has requested.
#[derive(Debug, Default)]
pub struct Order {
    next_role: Mutex<Option<NextRole>>,
    bell: Notify,
}

impl Starting {
    /// Takes the role that a client has requested: to stop, or to follow another leader.
    pub fn take_order(&self) -> Option<NextRole> {
        self.order.next_role.lock().take()
    }

    /// Waits until a client requests that the server stops. Other requests take effect when the store is open.
    pub async fn ended(&self) {
        while *self.order.next_role.lock() != Some(NextRole::End) {
            self.order.bell.notified().await;
        }
    }

    fn give(&self, next_role: NextRole) {
        *self.order.next_role.lock() = Some(next_role);
        self.order.bell.notify_one();
    }

    /// The position that is reported while the store is being opened.
    fn opening(&self) -> Position {
        let leader = self.leader.as_ref().and_then(|address| {
            let (host, port) = address.rsplit_once(':')?;
            Some((host.to_owned(), port.parse().ok()?, "connect"))
        });
        Position { leader, ..Position::default() }
    }

    /// `REPLICAOF`: returns the next role.
    fn follow(&self, arguments: Arguments<'_>) -> Result<NextRole, CommandError> {
        if is(arguments.get(1), "NO") && is(arguments.get(2), "ONE") {
            return match self.role {
                Some(_) => {
                    Err(CommandError::text("ERR there is no complete copy to lead with yet"))
                }
                // The store may be opening as a follower's copy.
                None => Ok(NextRole::Lead(Vec::new())),
            };
        }
        let address = leader_address::of_replicaof(arguments, self.has_etcd)?;
        let checked =
            leader_address::check(&address, self.role.as_ref().and_then(Role::replicate), None);
        checked.map_err(|why| CommandError::Text(format!("ERR {why}")))?;
        Ok(NextRole::Follow(address))
    }
}

impl LoadingHost for Starting {
    fn is_master(&self) -> bool {
        self.role.as_ref().map_or(self.leader.is_none(), |role| matches!(role, Role::Leads { .. }))
    }

    fn awaits_copy(&self) -> bool {
        !self.is_master() || self.member.is_some() && self.role.is_none()
    }

    fn replication(&self, text: &mut String) {
        match &self.role {
            Some(role) => role_info::info(role, text),
            None if self.opening().leader.is_some() => self.opening().head(text),
            None => *text += "role:master\r\nconnected_slaves:0\r\n",
        }
    }

    fn run(
        &self,
        command: Admin,
        session: &mut Session,
        replies: &mut Replies,
        arguments: Arguments<'_>,
    ) -> Result<(), CommandError> {
        let word = arguments.get(1);
        match (command, &self.role, &self.member) {
            _ if Monitor::answer(&self.monitor, command, arguments, replies) => {}
            (Admin::Shutdown, Some(Role::Leads { .. }), _) if is(word, "ABORT") => {
                replies.ok();
                self.give(NextRole::Renew);
            }
            (Admin::Shutdown, ..) => {
                shuts_down_now(arguments)?;
                session.closing = true;
                self.give(NextRole::End);
            }
            (Admin::ReplicaOf, _, Some(_)) => return Err(CommandError::text(MEMBER)),
            (Admin::ReplicaOf, ..) if arguments.len() == 3 => {
                self.give(self.follow(arguments)?);
                replies.ok();
            }
            (Admin::Role, Some(role), _) => role_info::of_role(role).role(replies),
            (Admin::Role, None, _) => self.opening().role(replies),
            (Admin::Slotcask, Some(role), _) if is(word, "STATUS") => {
                let status =
                    role.status().map_err(|error| CommandError::Text(format!("ERR {error}")))?;
                replies.bulk(serde_json::json!(status).to_string().as_bytes());
            }
            (Admin::Slotcask, None, Some(member))
                if is(word, "CLUSTER")
                    && arguments.len() == 2
                    && member.report(command, arguments, replies)? => {}
            _ => return Err(self.refusal()),
        }
        Ok(())
    }

    fn refusal(&self) -> CommandError {
        let obstacle =
            self.member.as_ref().filter(|_| self.role.is_none()).and_then(|it| it.obstacle());
        let obstacle = self.monitor.upgrade().and_then(|it| it.archiving.restoring()).or(obstacle);
        let reason = match self.role {
            None => obstacle.as_deref().unwrap_or("the store is being opened"),
            Some(Role::Leads { leader: None, .. }) => "the server ends",
            Some(Role::Leads { .. }) => "the server ends when its followers have everything",
            Some(_) => {
                "the copy of the leader's store is being made, or the leader lacks the table to serve (--table)"
            }
        };
        CommandError::Text(format!("LOADING {reason}"))
    }
}
