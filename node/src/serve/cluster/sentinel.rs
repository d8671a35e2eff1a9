//! The `--sentinel` port, which tells Redis Sentinel clients which member leads. A leader is reported only while this
//! member hears from it.

use crate::errors::Failure;
use crate::serve::cluster::Member;
use crate::serve::cluster::report::{CLIENTS, SENTINEL, address_of, leader_of};
use crate::serve::commands::REDIS_VERSION;
use crate::serve::commands::options::{is, text};
use crate::serve::reply::Replies;
use crate::serve::request::{Arguments, Next, Reader, RequestLimits};
use crate::serve::secret::Secret;
use crate::serve::socket::bind;
use bytes::{Buf, BytesMut};
use slotcask_raft::cluster::{ClusterStatus, MemberStatus};
use socket2::{SockRef, TcpKeepalive};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};

/// Interval of checks for a new leader.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Maximum number of connections.
const CLIENTS_MAX: usize = 4096;
/// Maximum number of channels and patterns of a connection.
const SUBSCRIPTIONS_MAX: usize = 64;
/// Timeout for a client to read an answer, and idle time before TCP keepalive probes.
const PATIENCE: Duration = Duration::from_secs(30);
/// The channel for changes of the leader.
const SWITCH: &[u8] = b"+switch-master";

struct Sentinel {
    member: Arc<Member>,
    /// Name of the cluster for clients.
    name: String,
    secret: Option<Arc<Secret>>,
    /// The last message of [`SWITCH`].
    switched: watch::Sender<String>,
}

/// A connection.
struct Session {
    sentinel: Arc<Sentinel>,
    replies: Replies,
    /// Subscriptions: whether each is a pattern, and its name.
    subscribed: BTreeSet<(bool, Vec<u8>)>,
    is_closing: bool,
}

impl Member {
    /// Listens for clients of Sentinel, and returns the address.
    ///
    /// # Errors
    /// If the address cannot be used.
    pub fn open_sentinel(
        self: &Arc<Self>,
        (address, name): (SocketAddr, &str),
        secret: Option<Arc<Secret>>,
        runtime: &Runtime,
        wait: Duration,
    ) -> Result<SocketAddr, Failure> {
        let failed = |error| Failure::stream("--sentinel", &error);
        let _inside = runtime.enter();
        let listener = TcpListener::from_std(bind(address, "--sentinel", wait)?).map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let (member, name, switched) =
            (Arc::clone(self), name.to_owned(), watch::Sender::default());
        let sentinel = Arc::new(Sentinel { member, name, secret, switched });
        runtime.spawn(Arc::clone(&sentinel).announce());
        runtime.spawn(sentinel.accept(listener));
        Ok(address)
    }
}

impl Sentinel {
    /// Publishes each change of the leader.
    async fn announce(self: Arc<Self>) {
        let mut known = None;
        loop {
            if let Some(new) = self.member.status().and_then(|status| leader_of(&status))
                && known.as_ref() != Some(&new)
            {
                let old = known.replace(new.clone()).unwrap_or_else(|| new.clone());
                self.switched
                    .send_replace(format!("{} {} {} {} {}", self.name, old.0, old.1, new.0, new.1));
            }
            sleep(LOOK_EVERY).await;
        }
    }

    async fn accept(self: Arc<Self>, listener: TcpListener) {
        let places = Arc::new(Semaphore::new(CLIENTS_MAX));
        loop {
            let Ok((stream, _)) = listener.accept().await else {
                // Accepting failed, for example for lack of descriptors. Retry after a pause.
                sleep(LOOK_EVERY).await;
                continue;
            };
            let Ok(place) = Arc::clone(&places).try_acquire_owned() else {
                drop(stream.try_write(b"-ERR max number of clients reached\r\n"));
                continue;
            };
            let (sentinel, replies) = (Arc::clone(&self), Replies::new(usize::MAX));
            let session =
                Session { sentinel, replies, subscribed: BTreeSet::new(), is_closing: false };
            tokio::spawn(async move {
                // The client has left.
                drop(session.serve(stream).await);
                drop(place);
            });
        }
    }
}

impl Session {
    async fn serve(mut self, mut stream: TcpStream) -> std::io::Result<()> {
        stream.set_nodelay(true)?;
        SockRef::from(&stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(PATIENCE))?;
        let (mut input, mut reader) = (BytesMut::new(), Reader::default());
        let mut switched = self.sentinel.switched.subscribe();
        while !self.is_closing {
            match reader.next(&input, &RequestLimits::STRANGER) {
                Ok(Next::Command(arguments, len)) => {
                    self.replies.begin();
                    self.answer(arguments);
                    input.advance(len);
                }
                Ok(Next::Nothing(len)) => input.advance(len),
                Ok(Next::Incomplete(_)) => tokio::select! {
                    read = stream.read_buf(&mut input) => self.is_closing = read? == 0,
                    Ok(()) = switched.changed() => self.publish(&switched.borrow_and_update()),
                },
                Err(error) => {
                    self.replies.error(&format!("ERR Protocol error: {error}"));
                    self.is_closing = true;
                }
            }
            timeout(PATIENCE, stream.write_all(&self.replies.take(BytesMut::new()))).await??;
        }
        Ok(())
    }

    fn publish(&mut self, message: &str) {
        for (is_pattern, name) in &self.subscribed {
            let words: &[&[u8]] = match is_pattern {
                false if name == SWITCH => &[b"message", SWITCH, message.as_bytes()],
                true if crate::serve::commands::Pattern::new(name).matches(SWITCH) => {
                    &[b"pmessage", name, SWITCH, message.as_bytes()]
                }
                _ => continue,
            };
            self.replies.push(words.len());
            words.iter().for_each(|word| self.replies.bulk(word));
        }
    }

    fn answer(&mut self, arguments: Arguments<'_>) {
        let (name, replies) = (text(arguments.get(0)).to_lowercase(), &mut self.replies);
        match (name.as_str(), arguments.len()) {
            ("sentinel", 2..) => self.sentinel(arguments),
            ("subscribe" | "psubscribe", 2..) | ("unsubscribe" | "punsubscribe", _) => {
                self.subscribe(&name, arguments);
            }
            ("ping", 1 | 2) if !self.subscribed.is_empty() && !replies.resp3 => {
                replies.array(2);
                replies.bulk(b"pong");
                replies.bulk(arguments.from(1).next().unwrap_or_default());
            }
            ("ping", 1) => replies.simple("PONG"),
            ("ping", 2) => replies.bulk(arguments.get(1)),
            ("role", 1) => {
                replies.array(2);
                replies.bulk(b"sentinel");
                replies.array(1);
                replies.bulk(self.sentinel.name.as_bytes());
            }
            ("info", _) => replies.text(&format!(
                "# Server\r\nredis_version:{REDIS_VERSION}\r\nredis_mode:sentinel\r\n\r\n# Sentinel\r\nsentinel_masters:1\r\n"
            )),
            ("hello", _) => self.hello(arguments),
            ("auth", 2 | 3) => {
                if self.accepts(arguments.get(arguments.len() - 1)) {
                    self.replies.ok();
                }
            }
            ("client", 3 | 4) if is(arguments.get(1), "SETNAME") || is(arguments.get(1), "SETINFO") => replies.ok(),
            ("quit", _) => {
                replies.ok();
                self.is_closing = true;
            }
            _ => replies.error("ERR unknown command: this is the port of --sentinel, which names the leader; commands for keys go to that of --listen"),
        }
    }

    /// Checks a secret that a client sends. This port requires no secret, but an early error about a wrong secret helps
    /// the user.
    fn accepts(&mut self, given: &[u8]) -> bool {
        let is_right = self.sentinel.secret.as_ref().is_none_or(|secret| secret.is(given));
        if !is_right {
            self.replies.error("WRONGPASS invalid username-password pair or user is disabled.");
        }
        is_right
    }

    fn hello(&mut self, arguments: Arguments<'_>) {
        let resp3 = match arguments.from(1).next() {
            None => self.replies.resp3,
            Some(version @ (b"2" | b"3")) => version == b"3",
            Some(_) => return self.replies.error("NOPROTO unsupported protocol version"),
        };
        if arguments.len() >= 5 && is(arguments.get(2), "AUTH") && !self.accepts(arguments.get(4)) {
            return;
        }
        let replies = &mut self.replies;
        replies.resp3 = resp3;
        replies.map(4);
        for word in ["server", "redis", "version", REDIS_VERSION, "mode", "sentinel", "proto"] {
            replies.bulk(word.as_bytes());
        }
        replies.integer(if resp3 { 3 } else { 2 });
    }

    fn subscribe(&mut self, word: &str, arguments: Arguments<'_>) {
        let (is_pattern, adds) = (word.starts_with('p'), !word.contains("un"));
        let mut names: Vec<_> = arguments.from(1).map(|name| Some(name.to_vec())).collect();
        if adds && self.subscribed.len() + names.len() > SUBSCRIPTIONS_MAX {
            return self
                .replies
                .error("ERR too many subscriptions: only +switch-master has messages");
        }
        if names.is_empty() {
            let all = self.subscribed.iter().filter(|(kind, _)| *kind == is_pattern);
            names = all.map(|(_, name)| Some(name.clone())).collect();
            names.resize(names.len().max(1), None);
        }
        for name in names {
            match name.clone() {
                Some(name) if adds => self.subscribed.insert((is_pattern, name)),
                Some(name) => self.subscribed.remove(&(is_pattern, name)),
                None => false,
            };
            self.replies.push(3);
            self.replies.bulk(word.as_bytes());
            self.replies.bulk_or_null(name.as_deref());
            self.replies.count(self.subscribed.len() as u64);
        }
    }

    fn sentinel(&mut self, arguments: Arguments<'_>) {
        let (name, replies) = (&self.sentinel.name, &mut self.replies);
        let status = self.sentinel.member.status();
        let is_known = arguments.len() == 3 && arguments.get(2) == name.as_bytes();
        let list = |label, wanted: fn(&ClusterStatus, &MemberStatus) -> bool| {
            let Some(status) = &status else { return Vec::new() };
            let members = status.members.iter().filter(|member| wanted(status, member));
            members.filter_map(|member| describe(name, status, member, label)).collect()
        };
        let leaders = || list(CLIENTS, |status, member| status.leader == Some(member.id));
        let all = match (text(arguments.get(1)).to_lowercase().as_str(), arguments.len()) {
            ("get-master-addr-by-name", 3) => {
                let leader = status.as_ref().and_then(leader_of).filter(|_| is_known);
                let Some((host, port)) = leader else { return replies.null_array() };
                replies.array(2);
                replies.bulk(host.as_bytes());
                return replies.bulk(port.to_string().as_bytes());
            }
            ("master" | "replicas" | "slaves" | "sentinels", 3) if !is_known => {
                return replies.error("ERR No such master with that name");
            }
            ("master", 3) => {
                return match leaders().first() {
                    Some(fields) => write_fields(replies, fields),
                    None => replies.error("NOQUORUM the cluster has no leader"),
                };
            }
            ("masters", 2) => leaders(),
            ("replicas" | "slaves", 3) => {
                list(CLIENTS, |status, member| status.leader != Some(member.id))
            }
            ("sentinels", 3) => list(SENTINEL, |status, member| status.id != member.id),
            _ => {
                return replies.error("ERR SENTINEL takes GET-MASTER-ADDR-BY-NAME, MASTER, REPLICAS or SENTINELS with a name, or MASTERS; `slotcask switchover` changes the leader");
            }
        };
        replies.array(all.len());
        all.iter().for_each(|fields| write_fields(replies, fields));
    }
}

type Fields = Vec<(&'static str, String)>;

/// Describes a member for Sentinel clients: as leader or replica, or as a sentinel if `label` is [`SENTINEL`].
fn describe(
    name: &str,
    status: &ClusterStatus,
    member: &MemberStatus,
    label: &str,
) -> Option<Fields> {
    let (host, port) = address_of(member, label)?;
    let leads = label == CLIENTS && status.leader == Some(member.id);
    let role = match label {
        SENTINEL => "sentinel",
        _ if leads => "master",
        _ => "slave",
    };
    let down = if leads || member.is_reachable { "" } else { ",s_down,disconnected" };
    let mut fields = vec![
        ("name", if leads { name.to_owned() } else { format!("{host}:{port}") }),
        ("ip", host),
        ("port", port.to_string()),
        ("runid", format!("{:040x}", member.id)),
        ("flags", format!("{role}{down}")),
    ];
    if leads {
        let count = |has: &dyn Fn(&MemberStatus) -> bool| {
            status.members.iter().filter(|one| has(one)).count()
        };
        let sentinels = count(&|one| one.id != status.id && one.labels.contains_key(SENTINEL));
        fields.extend([
            ("config-epoch", status.term.to_string()),
            ("num-slaves", (status.members.len() - 1).to_string()),
            ("num-other-sentinels", sentinels.to_string()),
            ("quorum", (count(&|one| one.votes) / 2 + 1).to_string()),
        ]);
    } else if label == CLIENTS {
        fields.push((
            "master-link-status",
            if member.is_reachable { "ok" } else { "err" }.to_owned(),
        ));
    }
    Some(fields)
}

fn write_fields(replies: &mut Replies, fields: &Fields) {
    replies.map(fields.len());
    for (field, value) in fields {
        replies.bulk(field.as_bytes());
        replies.bulk(value.as_bytes());
    }
}
