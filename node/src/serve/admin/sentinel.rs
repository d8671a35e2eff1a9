//! The `--sentinel` port, which tells Redis Sentinel clients which member leads. A leader is reported only while this
//! member hears from it.

mod events;
mod view;

use crate::errors::Failure;
use crate::serve::descriptors::{self, Port};
use crate::serve::member::Member;
use bytes::{Buf, BytesMut};
use events::Event;
use parking_lot::Mutex;
use slotcask_net::socket::{bind, notice_loss};
use slotcask_raft::cluster::gate::{Place, Standing};
use slotcask_redis::{Guest, Pattern, Users, is, selects_resp3, text};
use slotcask_resp::{Arguments, Next, REDIS_VERSION, Reader, Replies, RequestLimits};
use socket2::SockRef;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Runtime;
use tokio::sync::broadcast;
use tokio::time::{sleep, timeout};
use view::{Fields, View};

/// Interval of checks for changes of the cluster.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Interval of checks whether an idle connection has lost its user.
const USERS_EVERY: Duration = Duration::from_secs(1);
/// Maximum number of channels and patterns of a connection.
const SUBSCRIPTIONS_MAX: usize = 64;
/// Limits of a command.
const LIMITS: RequestLimits =
    RequestLimits { arguments: 1 + SUBSCRIPTIONS_MAX, ..RequestLimits::STRANGER };
/// Number of changes that a connection may lag behind before it is closed. Clients ask anew when they reconnect.
const CHANGES_MAX: usize = 64;
/// Timeout for a client to read an answer.
const PATIENCE: Duration = Duration::from_secs(30);

struct Sentinel {
    member: Arc<Member>,
    /// Name of the cluster for clients.
    name: String,
    /// Set if clients must log in.
    users: Option<Arc<Users>>,
    /// The state that the published events describe.
    view: Mutex<Arc<View>>,
    /// The events of each change.
    changes: broadcast::Sender<Arc<[Event]>>,
}

/// A connection.
struct Session {
    sentinel: Arc<Sentinel>,
    id: u64,
    guest: Option<Guest>,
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
        users: Option<Arc<Users>>,
        runtime: &Runtime,
        wait: Duration,
    ) -> Result<SocketAddr, Failure> {
        let failed = |error| Failure::stream("--sentinel", &error);
        let _inside = runtime.enter();
        let listener = TcpListener::from_std(bind(address, "--sentinel", wait)?).map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        let (member, name) = (Arc::clone(self), name.to_owned());
        let (view, changes) = (Mutex::default(), broadcast::Sender::new(CHANGES_MAX));
        let sentinel = Arc::new(Sentinel { member, name, users, view, changes });
        runtime.spawn(Arc::clone(&sentinel).announce());
        runtime.spawn(sentinel.accept(listener));
        Ok(address)
    }
}

impl Sentinel {
    /// Returns the current state of the cluster, and publishes its changes.
    fn look(&self) -> Arc<View> {
        let mut view = self.view.lock();
        if let Some(status) = self.member.status() {
            let new = View::of(&self.name, &status, view.master.as_ref());
            let events = events::between(&view, &new);
            if !events.is_empty() {
                // There may be no connection.
                let _ = self.changes.send(events.into());
            }
            *view = Arc::new(new);
        }
        Arc::clone(&view)
    }

    async fn announce(self: Arc<Self>) {
        loop {
            self.look();
            sleep(LOOK_EVERY).await;
        }
    }

    async fn accept(self: Arc<Self>, listener: TcpListener) {
        let gate = descriptors::gate(Port::Sentinel);
        for id in 1..=u64::MAX {
            let (stream, address, place) = descriptors::accept(&listener, &gate).await;
            let (sentinel, replies) = (Arc::clone(&self), Replies::new(usize::MAX));
            let guest = self.users.as_ref().map(|users| Guest::new(users, address));
            let subscribed = BTreeSet::new();
            let session = Session { sentinel, id, guest, replies, subscribed, is_closing: false };
            // An error means that the client has left.
            tokio::spawn(async move { drop(place.keep_for(session.serve(stream, &place)).await) });
        }
    }

    /// The answer to `INFO`.
    fn info(&self) -> String {
        let view = self.look();
        let master = view.master.as_ref().map_or(String::new(), |master| {
            let status = if master.is_up { "ok" } else { "odown" };
            let (replicas, sentinels) = (view.replicas.len(), view.sentinels.len() + 1);
            let (name, address) = (&self.name, master.address());
            format!("master0:name={name},status={status},address={address},slaves={replicas},sentinels={sentinels}\r\n")
        });
        format!(
            "# Server\r\nredis_version:{REDIS_VERSION}\r\nredis_mode:sentinel\r\n\r\n# Sentinel\r\nsentinel_masters:1\r\nsentinel_tilt:0\r\n{master}"
        )
    }
}

impl Session {
    async fn serve(mut self, mut stream: TcpStream, place: &Place) -> std::io::Result<()> {
        stream.set_nodelay(true)?;
        notice_loss(&SockRef::from(&stream), PATIENCE);
        let (mut input, mut reader) = (BytesMut::new(), Reader::default());
        let mut changes = self.sentinel.changes.subscribe();
        while !self.is_closing && !self.is_revoked() {
            match reader.next(&input, &LIMITS) {
                Ok(Next::Command(arguments, len)) => {
                    self.replies.begin();
                    match self.guest.as_mut().map(|guest| guest.admit(arguments)) {
                        Some(Err(error)) => self.replies.error(&error.to_string()),
                        _ => self.answer(arguments),
                    }
                    input.advance(len);
                    if let Some(delay) = self.guest.as_mut().and_then(Guest::delay) {
                        sleep(delay).await;
                    }
                    let listens = !self.subscribed.is_empty();
                    place.set(if listens { Standing::Listening } else { Standing::Idle });
                }
                Ok(Next::Nothing(len)) => input.advance(len),
                Ok(Next::Incomplete(_)) => tokio::select! {
                    read = stream.read_buf(&mut input) => self.is_closing = read? == 0,
                    () = sleep(USERS_EVERY), if self.guest.is_some() => {}
                    events = changes.recv() => match events {
                        _ if self.is_revoked() => {}
                        Ok(events) => events.iter().for_each(|event| self.publish(event)),
                        Err(_) => self.is_closing = true,
                    },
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

    fn is_revoked(&self) -> bool {
        self.guest.as_ref().is_some_and(Guest::is_revoked)
    }

    fn publish(&mut self, (channel, message): &Event) {
        let (channel, message) = (channel.as_bytes(), message.as_bytes());
        for (is_pattern, name) in &self.subscribed {
            let words: &[&[u8]] = match is_pattern {
                false if name == channel => &[b"message", channel, message],
                true if Pattern::new(name).matches(channel) => {
                    &[b"pmessage", name, channel, message]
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
                replies.bulks([b"pong", arguments.from(1).next().unwrap_or_default()].iter());
            }
            ("ping", 1) => replies.simple("PONG"),
            ("ping", 2) => replies.bulk(arguments.get(1)),
            ("role", 1) => {
                replies.array(2);
                replies.bulk(b"sentinel");
                replies.bulks([&self.sentinel.name].iter());
            }
            ("info", _) => replies.text(&self.sentinel.info()),
            ("hello", _) => self.hello(arguments),
            // Without `--sentinel-auth` any password passes, so that strangers cannot test guesses here.
            ("auth", 2 | 3) => replies.ok(),
            ("client", 2) if is(arguments.get(1), "ID") => replies.count(self.id),
            ("client", 3 | 4) if is(arguments.get(1), "SETNAME") || is(arguments.get(1), "SETINFO") => replies.ok(),
            ("quit", _) => {
                replies.ok();
                self.is_closing = true;
            }
            _ => replies.error("ERR unknown command: this is the port of --sentinel, which names the leader; commands for keys go to that of --listen"),
        }
    }

    fn hello(&mut self, arguments: Arguments<'_>) {
        let resp3 = match selects_resp3(arguments, self.replies.resp3) {
            Ok(resp3) => resp3,
            Err(error) => return self.replies.error(&error.to_string()),
        };
        let replies = &mut self.replies;
        replies.resp3 = resp3;
        replies.map(6);
        for word in ["server", "redis", "version", REDIS_VERSION, "mode", "sentinel", "proto"] {
            replies.bulk(word.as_bytes());
        }
        replies.integer(if resp3 { 3 } else { 2 });
        replies.field("id").count(self.id);
        replies.field("modules").array(0);
    }

    fn subscribe(&mut self, word: &str, arguments: Arguments<'_>) {
        let (is_pattern, adds) = (word.starts_with('p'), !word.contains("un"));
        let mut names: Vec<_> = arguments.from(1).map(|name| Some(name.to_vec())).collect();
        if adds && self.subscribed.len() + names.len() > SUBSCRIPTIONS_MAX {
            return self.replies.error("ERR too many subscriptions: use a pattern, such as *");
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
            if let (Some(guest), Some(name)) = (&self.guest, &name) {
                guest.note_subscription(is_pattern, name, adds);
            }
            self.replies.push(3);
            self.replies.bulk(word.as_bytes());
            self.replies.bulk_or_null(name.as_deref());
            self.replies.count(self.subscribed.len() as u64);
        }
    }

    fn sentinel(&mut self, arguments: Arguments<'_>) {
        let (view, replies) = (self.sentinel.look(), &mut self.replies);
        let is_known = arguments.len() == 3 && arguments.get(2) == self.sentinel.name.as_bytes();
        let all: Vec<Fields> = match (
            text(arguments.get(1)).to_lowercase().as_str(),
            arguments.len(),
        ) {
            ("get-master-addr-by-name", 3) => {
                let Some(leader) = view.leader().filter(|_| is_known) else {
                    return replies.null_array();
                };
                return replies.bulks([&leader.host, &leader.port.to_string()].iter());
            }
            ("master" | "replicas" | "slaves" | "sentinels" | "ckquorum", 3) if !is_known => {
                return replies.error("ERR No such master with that name");
            }
            ("master", 3) => {
                return match view.master_fields() {
                    Some(fields) => write_fields(replies, &fields),
                    None => replies.error("NOQUORUM the cluster has no leader"),
                };
            }
            ("ckquorum", 3) => {
                let (usable, quorum) = (view.voters_up, view.quorum);
                return match usable >= quorum.max(1) {
                    true => replies.simple(&format!("OK {usable} usable Sentinels. Quorum and failover authorization can be reached")),
                    false => replies.error(&format!("NOQUORUM {usable} usable Sentinels. An election needs {quorum}")),
                };
            }
            ("myid", 2) => {
                let id = self.sentinel.member.status().map(|status| format!("{:040x}", status.id));
                return replies.bulk_or_null(id.as_ref().map(String::as_bytes));
            }
            ("masters", 2) => view.master_fields().into_iter().collect(),
            ("replicas" | "slaves", 3) => {
                view.replicas.iter().map(|one| view.replica_fields(one)).collect()
            }
            ("sentinels", 3) => {
                view.sentinels.iter().map(|one| view.sentinel_fields(one)).collect()
            }
            _ => {
                return replies.error("ERR SENTINEL takes GET-MASTER-ADDR-BY-NAME, MASTER, REPLICAS, SENTINELS or CKQUORUM with a name, or MASTERS or MYID; `slotcask switchover` changes the leader");
            }
        };
        replies.array(all.len());
        all.iter().for_each(|fields| write_fields(replies, fields));
    }
}

fn write_fields(replies: &mut Replies, fields: &Fields) {
    replies.map(fields.len());
    for (field, value) in fields {
        replies.field(field).bulk(value.as_bytes());
    }
}
