//! Serves clients while there is no store to serve, because the store is being opened or a follower has no copy yet.
//! Like Redis while it loads, the server reports its status, accepts some commands, and answers all others with a
//! `LOADING` error.

mod connection;

use crate::redis::commands::options::is;
use crate::redis::commands::queue::Queue;
use crate::redis::commands::{authenticate, client_name, greet, log_in, shuts_down_now};
use crate::redis::connection::client::Client;
use crate::redis::connection::clients::Clients;
use crate::redis::drain::Drain;
use crate::serve::admin::role_info;
use crate::serve::leader_address;
use crate::serve::member::Member;
use crate::serve::role::{NextRole, Role};
use parking_lot::Mutex;
use slotcask_net::Secret;
use slotcask_resp::Arguments;
use slotcask_resp::Replies;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::{Notify, Semaphore};

/// Maximum number of threads that wait for the store's statistics.
const FIGURES: usize = 8;

/// State shared by the connections while there is no store.
#[derive(Debug, Clone)]
pub struct Loading {
    /// The current role; `None` while the store is being opened.
    role: Option<Role>,
    secret: Option<Arc<Secret>>,
    /// Set if the server is a member of a cluster.
    member: Option<Arc<Member>>,
    /// All connections.
    pub clients: Arc<Clients>,
    counters: Arc<Semaphore>,
    order: Arc<Order>,
    /// Leader to follow once the store is open.
    leader: Arc<Mutex<Option<String>>>,
    /// Signals that the store is ready, so that the connections are passed on.
    over: Drain,
}

/// Dropping this guard hands over the connections of a [`Loading`]. Their next commands reach the store.
#[derive(Debug)]
pub struct Over(Drain);

impl Drop for Over {
    fn drop(&mut self) {
        self.0.begin();
    }
}

/// The next role that a client has requested.
#[derive(Debug, Default)]
struct Order {
    next_role: Mutex<Option<NextRole>>,
    bell: Notify,
}

impl Loading {
    /// Creates the state for clients that authenticate with `secret`.
    pub fn new(
        secret: Option<Arc<Secret>>,
        clients: Arc<Clients>,
        member: Option<Arc<Member>>,
    ) -> Self {
        Self {
            role: None,
            secret,
            member,
            clients,
            counters: Arc::new(Semaphore::new(FIGURES)),
            order: Arc::default(),
            leader: Arc::default(),
            over: Drain::new(),
        }
    }

    /// Serves connections until the guard is dropped. `role` is the current role, or `None` while a store is being
    /// opened.
    pub fn of(&self, role: Option<&Role>) -> (Self, Over) {
        let over = Drain::new();
        let loading = Self { role: role.cloned(), over: over.clone(), ..self.clone() };
        (loading, Over(over))
    }

    /// Sets the leader that `ROLE` and `INFO` report while the store is being opened; `None` for a server that will
    /// lead.
    pub fn will_follow(&self, leader: Option<&str>) {
        *self.leader.lock() = leader.map(str::to_owned);
    }

    fn role(&self) -> &'static str {
        match self.role {
            Some(Role::Leads { .. }) => "master",
            None if self.leader.lock().is_none() => "master",
            _ => "replica",
        }
    }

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

    fn reason(&self) -> &'static str {
        match self.role {
            None => "LOADING the store is being opened",
            Some(Role::Leads { leader: None, .. }) => "LOADING the server ends",
            Some(Role::Leads { .. }) => {
                "LOADING the server ends when its followers have everything"
            }
            Some(_) => "LOADING the copy of the leader's store is being made",
        }
    }

    fn run(&self, arguments: Arguments<'_>, session: &mut Session<'_>) {
        let (client, replies) = (session.client, &mut session.replies);
        replies.begin();
        let (name, word) = (arguments.get(0), arguments.get(1));
        if is(name, "QUIT") {
            session.is_closing = true;
            return replies.ok();
        }
        if is(name, "HELLO") {
            return self.hello(arguments, session);
        }
        if is(name, "AUTH") {
            return match log_in(self.secret.as_deref(), client, arguments) {
                Ok(()) => replies.ok(),
                Err(error) => replies.error(&error.to_string()),
            };
        }
        if !client.trusted.load(Ordering::Relaxed) {
            return replies.error("NOAUTH Authentication required.");
        }
        // Commands of a transaction that began here must not run one by one when the store is open.
        match &mut session.queue {
            None if is(name, "MULTI") => {
                session.queue = Some(Queue::default());
                return replies.ok();
            }
            Some(_) if is(name, "DISCARD") => {
                session.queue = None;
                return replies.ok();
            }
            Some(_) if is(name, "EXEC") => {
                session.queue = None;
                return replies.error(self.reason());
            }
            Some(queue) => {
                queue.abort();
                return replies.error(self.reason());
            }
            None => {}
        }
        match &self.role {
            Some(Role::Leads { .. }) if is(name, "SHUTDOWN") && is(word, "ABORT") => {
                replies.ok();
                self.give(NextRole::Renew);
            }
            _ if is(name, "SHUTDOWN") => match shuts_down_now(arguments) {
                Ok(_) => {
                    session.is_closing = true;
                    self.give(NextRole::End);
                }
                Err(error) => replies.error(&error.to_string()),
            },
            _ if (is(name, "REPLICAOF") || is(name, "SLAVEOF")) && arguments.len() == 3 => {
                self.follow(arguments, replies);
            }
            // Clients send this when they connect, so accept it without a store.
            _ if is(name, "CLIENT") && is(word, "SETNAME") && arguments.len() == 3 => {
                match client_name(arguments.get(2)) {
                    Ok(name) => {
                        *client.name.lock() = name;
                        replies.ok();
                    }
                    Err(error) => replies.error(&error.to_string()),
                }
            }
            _ if is(name, "CLIENT") && is(word, "SETINFO") => replies.ok(),
            _ if is(name, "SELECT") && word == b"0" => replies.ok(),
            role if is(name, "INFO") => {
                let mut text = "# Persistence\r\nloading:1\r\n\r\n# Replication\r\n".to_owned();
                match role {
                    Some(role) => role_info::info(role, &mut text),
                    None => {
                        text += &match self.leader.lock().as_deref().and_then(host_and_port) {
                            None => "role:master\r\nconnected_slaves:0\r\n".to_owned(),
                            Some((host, port)) => format!(
                                "role:slave\r\nmaster_host:{host}\r\nmaster_port:{port}\r\nmaster_link_status:down\r\n"
                            ),
                        }
                    }
                }
                replies.text(&text);
            }
            Some(role) if is(name, "ROLE") => role_info::role(role, replies),
            None if is(name, "ROLE") => {
                match self.leader.lock().as_deref().and_then(host_and_port) {
                    None => {
                        replies.array(3);
                        replies.bulk(b"master");
                        replies.integer(0);
                        replies.array(0);
                    }
                    Some((host, port)) => {
                        replies.array(5);
                        replies.bulk(b"slave");
                        replies.bulk(host.as_bytes());
                        replies.integer(i64::from(port));
                        replies.bulk(b"connect");
                        replies.integer(-1);
                    }
                }
            }
            Some(role) if is(name, "SLOTCASK") && is(word, "STATUS") => match role.status() {
                Ok(status) => replies.bulk(serde_json::json!(status).to_string().as_bytes()),
                Err(error) => replies.error(&format!("ERR {error}")),
            },
            _ => match self.member.as_ref().filter(|_| self.role.is_none()) {
                Some(member)
                    if is(word, "CLUSTER")
                        && arguments.len() == 2
                        && member.report(arguments, replies) => {}
                member => match member.and_then(|member| member.obstacle()) {
                    Some(obstacle) => replies.error(&format!("LOADING {obstacle}")),
                    None => replies.error(self.reason()),
                },
            },
        }
    }

    /// `REPLICAOF`: follows another leader as soon as possible.
    fn follow(&self, arguments: Arguments<'_>, replies: &mut Replies) {
        let text = |at| String::from_utf8_lossy(arguments.get(at)).into_owned();
        let (host, port) = (text(1), text(2));
        if is(arguments.get(1), "NO") && is(arguments.get(2), "ONE") {
            if self.role.is_some() {
                return replies.error("ERR there is no complete copy to lead with yet");
            }
            replies.ok();
            // The store may be opening as a follower's copy.
            return self.give(NextRole::Lead(Vec::new()));
        }
        if self.clients.settings.has_etcd {
            return replies.error(crate::serve::etcd::NO_FOLLOWER);
        }
        if port.parse::<u16>().is_err() {
            return replies.error("ERR Invalid master port");
        }
        let address = format!("{host}:{port}");
        let replicate = self.role.as_ref().and_then(Role::replicate);
        if let Err(why) = leader_address::check(&address, replicate, None) {
            return replies.error(&format!("ERR {why}"));
        }
        replies.ok();
        self.give(NextRole::Follow(address));
    }

    /// `HELLO [version [AUTH username password] [SETNAME name]]`.
    fn hello(&self, arguments: Arguments<'_>, session: &mut Session<'_>) {
        let (client, replies) = (session.client, &mut session.replies);
        let resp3 = match arguments.get(1) {
            b"" => replies.resp3,
            b"2" => false,
            b"3" => true,
            _ => return replies.error("NOPROTO unsupported protocol version"),
        };
        let (mut at, mut name) = (2, None);
        while at < arguments.len() {
            if is(arguments.get(at), "AUTH") && at + 2 < arguments.len() {
                let credentials = (arguments.get(at + 1), arguments.get(at + 2));
                if let Err(error) = authenticate(self.secret.as_deref(), client, credentials) {
                    return replies.error(&error.to_string());
                }
                at += 3;
            } else if is(arguments.get(at), "SETNAME") && at + 1 < arguments.len() {
                match client_name(arguments.get(at + 1)) {
                    Ok(given) => name = Some(given),
                    Err(error) => return replies.error(&error.to_string()),
                }
                at += 2;
            } else {
                return replies.error("ERR syntax error in HELLO");
            }
        }
        if !client.trusted.load(Ordering::Relaxed) {
            return replies.error("NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time");
        }
        if let Some(name) = name {
            *client.name.lock() = name;
        }
        replies.resp3 = resp3;
        client.resp3.store(resp3, Ordering::Relaxed);
        greet(replies, client.id, self.role());
    }
}

/// A connection while there is no store.
struct Session<'a> {
    client: &'a Client,
    replies: Replies,
    /// The connection closes after its answers.
    is_closing: bool,
    /// Set from `MULTI` until `EXEC`.
    queue: Option<Queue>,
    /// Bytes of this connection's buffers that count towards the shared limit.
    counted: usize,
}

/// Returns whether a command takes locks of the store.
fn needs_figures(arguments: Arguments<'_>) -> bool {
    ["INFO", "ROLE", "SLOTCASK"].iter().any(|name| is(arguments.get(0), name))
}

fn host_and_port(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':')?;
    Some((host, port.parse().ok()?))
}
