//! All connections of the process. They persist over changes of the server's role.
//!
//! A single thread checks the timeouts of all connections several times a second. A command therefore only writes a
//! timestamp, and needs no timer.

use crate::acl::{UserOptions, Users};
use crate::backend::tls_ports::TlsPorts;
use crate::client::{Client, Ended, Phase};
use crate::commands::encodings::Encodings;
use crate::commands::{Session, find, last_command};
use crate::connection::imports::Imports;
use crate::connection::registry::Registry;
use crate::effects::notice::Notice;
use crate::effects::{self, Effects};
use crate::keyspace::maxmemory::MaxMemory;
use crate::monitor::Monitors;
use crate::pause::Pause;
use crate::pubsub::channels::Channels;
use crate::pubsub::notifications::Notifications;
use crate::settings::{Patience, Settings};
use crate::stats::counters::Counters;
use crate::stats::slow_log::SlowLog;
use crate::tracking::registry::KEYS_MAX_DEFAULT;
use crate::waiters::{Hold, Waiters};
use bytes::BytesMut;
use parking_lot::Mutex;
use slotcask_groups::Doubt;
use slotcask_lua::Library;
use slotcask_net::tls::Tls;
use slotcask_net::{Accepting, Address, Loops, Secret, Stream, socket};
use slotcask_resp::{Buffers, ProtocolError};
use socket2::SockRef;
use std::collections::VecDeque;
use std::fmt::Write;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::runtime::Handle;
use tokio::sync::Notify;

/// Interval between two checks of the timeouts.
pub const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Pause after the system has refused a connection, for example because it has no descriptors left.
const ACCEPT_AGAIN: Duration = Duration::from_millis(100);

/// Maximum number of log lines per second about refused clients, which may retry in a tight loop.
const LINES_A_SECOND: u64 = 10;

/// A new connection, or one that moves to the next role of the server.
#[derive(Debug)]
pub struct Transfer {
    pub(crate) client: Arc<Client>,
    pub(crate) stream: Stream,
    /// Received commands that have not run.
    pub input: BytesMut,
    /// Answers that the client has not read.
    pub unsent: BytesMut,
    /// State of the connection that is kept between commands.
    pub session: Session,
}

impl Transfer {
    /// A new connection.
    pub fn new(client: Arc<Client>, stream: Stream) -> Self {
        let (input, unsent) = (BytesMut::new(), BytesMut::new());
        Self { client, stream, input, unsent, session: Session::default() }
    }
}

/// All connections.
#[derive(Debug)]
pub struct Clients {
    began: Instant,
    /// Milliseconds since `began`, updated at each check.
    now_ms: AtomicU64,
    next_id: AtomicU64,
    pub(crate) settings: Settings,
    /// The threads that serve the connections.
    pub(crate) loops: Option<Loops>,
    /// Maximum number of connections.
    max: AtomicUsize,
    /// A spare descriptor. It is closed to accept and refuse a connection when the process has run out of descriptors.
    spare: Mutex<Option<OwnedFd>>,
    /// The secret at the start of the process, if any.
    pub secret: Option<Arc<Secret>>,
    pub(crate) users: Arc<Users>,
    /// Stands in for the real client when a member of a cluster runs forwarded commands.
    pub(crate) placeholder: Arc<Client>,
    pub(crate) counters: Arc<Counters>,
    all: Mutex<Registry>,
    /// The current second, and its number of lines for [`Clients::may_log`].
    logged: Mutex<(u64, u64)>,
    /// Connections that wait for the next role of the server.
    transfers: Mutex<VecDeque<Transfer>>,
    bell: Notify,
    /// Setting for keyspace notifications.
    pub notifications: Notifications,
    /// The setting `timeout`, which replaces the one in `settings`.
    pub(crate) idle_timeout: Mutex<Duration>,
    /// The doubt with which a member of a group starts.
    pub(crate) doubt: Doubt,
    /// The name of the server in `HELLO`.
    pub(crate) server_name: String,
    /// The server has `--redis-cluster`.
    pub(crate) has_hash_slots: AtomicBool,
    pub(crate) tls_ports: TlsPorts,
    /// The setting `tracking-table-max-keys`.
    pub(crate) tracked_keys_max: AtomicUsize,
    /// The `maxmemory` settings: the size limit and the eviction policy.
    pub maxmemory: MaxMemory,
    /// Scripts that clients have sent.
    pub scripts: Library,
    /// Channels of published messages.
    pub channels: Arc<Channels>,
    /// Clients that wait with a blocking command.
    pub waiters: Arc<Waiters>,
    /// Memory for the buffers of all connections.
    pub buffers: Buffers,
    /// The imports through this server.
    pub imports: Imports,
    /// Commands that took long.
    pub slow_log: SlowLog,
    /// Clients that have sent `MONITOR`.
    pub(crate) monitors: Arc<Monitors>,
    /// Settings of Redis's encodings.
    pub(crate) encodings: Encodings,
    /// Whether commands have to wait.
    pub pause: Arc<Pause>,
}

impl Clients {
    /// Creates the state without connections. `max` is their maximum number.
    pub fn new(settings: Settings, secret: Option<Arc<Secret>>, max: usize) -> Self {
        let nowhere = SocketAddr::from(([0; 4], 0)).into();
        Self {
            began: Instant::now(),
            now_ms: 0.into(),
            next_id: 1.into(),
            settings,
            loops: None,
            max: max.into(),
            spare: Mutex::default(),
            users: Arc::new(Users::new(secret.clone(), UserOptions::default())),
            secret,
            placeholder: Arc::new(Client::new(0, (nowhere, None), false, 0, true)),
            counters: Arc::default(),
            all: Mutex::default(),
            logged: Mutex::default(),
            transfers: Mutex::default(),
            bell: Notify::new(),
            notifications: Notifications::default(),
            doubt: Doubt::default(),
            idle_timeout: settings.patience.idle.into(),
            server_name: "slotcask".to_owned(),
            has_hash_slots: AtomicBool::new(false),
            tls_ports: TlsPorts::default(),
            tracked_keys_max: KEYS_MAX_DEFAULT.into(),
            maxmemory: MaxMemory::new(settings.maxmemory, settings.maxmemory_policy),
            scripts: Library::new(settings.script_time, settings.script_memory, |name| {
                find(name).is_some()
            }),
            channels: Arc::new(Channels::new(settings.buffers_max)),
            waiters: Arc::default(),
            buffers: Buffers::new(settings.buffers_max),
            imports: Imports::default(),
            slow_log: SlowLog::default(),
            monitors: Arc::default(),
            encodings: Encodings::default(),
            pause: Arc::default(),
        }
    }

    /// Serves the connections on these threads, instead of the runtime that accepts them.
    #[must_use]
    pub fn on(self, loops: Loops) -> Self {
        Self { loops: Some(loops), ..self }
    }

    /// Checks logins and commands with these users.
    #[must_use]
    pub fn with_users(self, users: Arc<Users>) -> Self {
        Self { users, ..self }
    }

    /// Reports this name in `HELLO`.
    #[must_use]
    pub fn named(self, server_name: String) -> Self {
        Self { server_name, ..self }
    }

    /// Makes the server speak the protocol of Redis Cluster, as the owner of all hash slots until it meets other groups.
    #[must_use]
    pub fn with_hash_slots(self, has_hash_slots: bool) -> Self {
        Self { has_hash_slots: has_hash_slots.into(), ..self }
    }

    /// Makes a member of a group listen for other groups before it serves. If it `joins` them, it waits until it meets one.
    #[must_use]
    pub fn listening(self, time: Duration, joins: bool) -> Self {
        Self { doubt: Doubt::new(time.as_millis() as u64, joins), ..self }
    }

    /// The mode that `HELLO` and `INFO` report.
    pub(crate) fn mode(&self) -> &'static str {
        if self.has_hash_slots.load(Ordering::Relaxed) { "cluster" } else { "standalone" }
    }

    /// Notes that the server is a member of a group, possibly without the option.
    pub(crate) fn note_hash_slots(&self) {
        self.has_hash_slots.store(true, Ordering::Relaxed);
    }

    /// The current timeouts.
    pub(crate) fn patience(&self) -> Patience {
        Patience { idle: *self.idle_timeout.lock(), ..self.settings.patience }
    }

    /// The age of a connection in seconds.
    pub(crate) fn age_of(&self, client: &Client) -> u64 {
        self.now_ms().saturating_sub(client.since_ms) / 1000
    }

    /// The runtime of a connection's task.
    pub(crate) fn runtime_of(&self, client: &Client) -> Handle {
        self.loops.as_ref().map_or_else(Handle::current, |loops| loops.of(client.id).clone())
    }

    /// Changes the maximum number of connections.
    pub fn set_max(&self, max: usize) {
        self.max.store(max, Ordering::Relaxed);
    }

    /// Delivers the effects of commands whose writes are committed. Sets `hold` if they have called waiters.
    pub(crate) fn deliver(&self, effects: &Effects, hold: &mut Option<Hold>) {
        if self.hear(&effects.messages) {
            *hold = self.waiters.hold();
        }
        for pause in &effects.pauses {
            match *pause {
                Some((end, is_for_writes)) => self.pause.begin(end, is_for_writes),
                None => self.pause.end(),
            }
        }
    }

    /// Passes published messages to the subscribers of this process, and notices to its waiters. Returns whether a write has
    /// called any.
    pub(crate) fn hear(&self, messages: &[u8]) -> bool {
        let mut has_called = false;
        for (kind, channel, text) in effects::without_repeated_wakes(messages) {
            match kind {
                Some(kind) => drop(self.channels.publish(kind, channel, text)),
                None => match Notice::decode(channel, text) {
                    Some(Notice::TlsPort(plain, port)) => self.tls_ports.note(plain, port),
                    notice => has_called |= notice.is_some_and(|it| self.waiters.hear(it)),
                },
            }
        }
        has_called
    }

    /// Closes the connections that have subscribed, watched or track keys, so that their clients look for another server.
    pub fn end_subscribers(&self) {
        let all = self.all.lock();
        let listens = |it: &&Arc<Client>| {
            it.is_subscriber() || it.pushes.is_tracking() || it.has_watched.load(Ordering::Relaxed)
        };
        all.iter().filter(listens).for_each(|client| client.end(Ended::Answer));
    }

    /// Maximum number of connections.
    pub fn max(&self) -> usize {
        self.max.load(Ordering::Relaxed)
    }

    /// Time since the server started.
    pub fn uptime(&self) -> Duration {
        self.began.elapsed()
    }

    /// Returns the next connection to serve: one from the previous role, or a new one.
    pub async fn next(self: &Arc<Self>, listener: &Accepting) -> Transfer {
        loop {
            self.keep_spare(listener);
            let transfer = self.transfers.lock().pop_front();
            if let Some(transfer) = transfer {
                transfer.client.resume();
                return transfer;
            }
            tokio::select! {
                () = self.bell.notified() => {}
                accepted = listener.accept() => match accepted {
                    Ok((stream, address, tls)) => {
                        if let Some(transfer) = self.admit(stream, address, tls) {
                            return transfer;
                        }
                    }
                    Err(error) if slotcask_io::free_descriptor_for(&error) => {}
                    Err(error) => {
                        if !self.refuse_next(listener).await {
                            tracing::warn!(%error, "could not accept a connection");
                            tokio::time::sleep(ACCEPT_AGAIN).await;
                        }
                    }
                }
            }
        }
    }

    /// Passes a connection to the next role of the server.
    pub fn transfer(&self, transfer: Transfer) {
        self.transfers.lock().push_back(transfer);
        self.bell.notify_one();
    }

    fn keep_spare(&self, listener: &Accepting) {
        let mut spare = self.spare.lock();
        if spare.is_none() {
            *spare = listener.spare();
        }
    }

    /// Uses the spare descriptor to accept and refuse the next connection. Returns false if there is no spare
    /// descriptor, or no connection arrives.
    async fn refuse_next(&self, listener: &Accepting) -> bool {
        if self.spare.lock().take().is_none() {
            return false;
        }
        let accepted = tokio::time::timeout(ACCEPT_AGAIN, listener.accept()).await;
        if let Ok(Ok((stream, _, tls))) = &accepted {
            self.counters.connections.fetch_add(1, Ordering::Relaxed);
            self.refuse(stream, tls.is_some());
        }
        matches!(accepted, Ok(Ok(_)))
    }

    fn refuse(&self, stream: &TcpStream, has_tls: bool) {
        self.counters.rejected.fetch_add(1, Ordering::Relaxed);
        if !has_tls {
            // The buffer of a new socket has room for this line.
            let _ = stream.try_write(b"-ERR max number of clients reached\r\n");
        }
    }

    /// Admits a connection. A TLS connection is not returned here, but queued as a transfer after its handshake.
    fn admit(
        self: &Arc<Self>,
        stream: TcpStream,
        address: Address,
        tls: Option<&Arc<Tls>>,
    ) -> Option<Transfer> {
        // If this fails, answers may be delayed.
        let _ = stream.set_nodelay(true);
        let socket = SockRef::from(&stream);
        socket::notice_loss(&socket, self.settings.patience.unsent());
        // Without this limit, slow clients reach the timeout for answers earlier.
        let _ = socket::limit_unsent(&socket);
        self.counters.connections.fetch_add(1, Ordering::Relaxed);
        let mut all = self.all.lock();
        if all.len() >= self.max() {
            if !all.make_room() {
                self.refuse(&stream, tls.is_some());
                return None;
            }
            self.counters.rejected.fetch_add(1, Ordering::Relaxed);
        }
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let addresses = match address {
            Address::Tcp(_) => (address, stream.local_addr().ok().map(Address::Tcp)),
            Address::Unix(_) => (address, Some(address)),
        };
        let client = Arc::new(Client::new(id, addresses, tls.is_some(), self.now_ms(), false));
        if tls.is_none() {
            self.users.start_over(&client);
        }
        all.insert(&client);
        drop(all);
        match tls {
            None => Some(Transfer::new(client, Stream::Plain(stream))),
            Some(tls) => {
                self.shake_hands(client, stream, tls);
                None
            }
        }
    }

    /// Rate-limits log lines about refused clients. Returns whether to log the current refusal.
    pub fn may_log(&self) -> bool {
        let (now, mut logged) = (self.now_ms() / 1000, self.logged.lock());
        if logged.0 != now {
            *logged = (now, 0);
        }
        logged.1 += 1;
        logged.1 <= LINES_A_SECOND
    }

    /// Logs that a client used TLS on the plain port. Such a client cannot display the error answer.
    pub fn note(&self, client: &Client, error: &ProtocolError) {
        if *error == ProtocolError::Tls && self.may_log() {
            tracing::warn!(client = %client.address, "connection refused: the client uses TLS, and --listen is for connections without it; --tls-listen takes TLS");
        }
    }

    /// Milliseconds since the server started, as of the last check.
    pub fn now_ms(&self) -> u64 {
        self.now_ms.load(Ordering::Relaxed)
    }

    /// Removes a closed connection.
    pub fn remove(&self, client: &Client) {
        self.all.lock().remove(client.id);
        self.imports.end(client.id);
        client.close_pushes();
    }

    /// The connection with this id.
    pub(crate) fn find(&self, id: u64) -> Option<Arc<Client>> {
        self.all.lock().get(id).cloned()
    }

    /// Number of connections.
    pub fn count(&self) -> usize {
        self.all.lock().len()
    }

    /// Number of connections whose command waits.
    pub fn blocked(&self) -> usize {
        let is_blocked = |it: &&Arc<Client>| {
            it.phase().0 == Phase::Blocked || it.is_waiting.load(Ordering::Relaxed)
        };
        self.all.lock().iter().filter(is_blocked).count()
    }

    /// Number of connections with TLS.
    pub fn with_tls(&self) -> usize {
        self.all.lock().iter().filter(|client| client.has_tls).count()
    }

    /// Closes connections that have exceeded a timeout, and updates the rate of commands. No-op if the previous check was
    /// less than half of [`LOOK_EVERY`] ago.
    pub fn look(&self) {
        let now_ms = self.began.elapsed().as_millis() as u64;
        if now_ms < self.now_ms() + LOOK_EVERY.as_millis() as u64 / 2 {
            return;
        }
        self.now_ms.store(now_ms, Ordering::Relaxed);
        self.counters.update_rates(now_ms);
        let patience = &self.patience();
        let is_awaited = self.buffers.is_awaited();
        for client in self.all.lock().iter() {
            let address = client.address;
            match client.overdue(now_ms, patience) {
                None if is_awaited
                    && client.holds_memory(now_ms, patience)
                    && !client.is_never_evicted.load(Ordering::Relaxed) =>
                {
                    if client.ended() != Ended::Answer {
                        tracing::warn!(client = %address, "connection closed: the client does not read its answers, and others wait for memory (--buffers-max)");
                    }
                    client.end(Ended::Answer);
                }
                Some(reason) => {
                    if reason == Ended::Answer && client.ended() != Ended::Answer {
                        let limit = patience.answer;
                        tracing::warn!(client = %address, ?limit, "connection closed: the client does not read its answers (--answer-timeout)");
                    }
                    client.end(reason);
                }
                None => {}
            }
        }
    }

    /// Parks all idle clients, which is faster than waking thousands of them, and stops reading from the others.
    /// Returns the number of parked clients.
    pub fn park_or_drain(&self) -> usize {
        if !self.transfers.lock().is_empty() {
            // Connections in transfer are not counted by any task yet, so drain all instead of parking.
            self.end(Ended::Drain);
            return 0;
        }
        let all = self.all.lock();
        let (parked, busy): (Vec<_>, Vec<_>) = all.iter().partition(|client| client.park());
        busy.iter().for_each(|client| client.end(Ended::Drain));
        parked.len()
    }

    /// Closes all connections for this reason.
    pub fn end(&self, reason: Ended) {
        self.all.lock().iter().for_each(|client| client.end(reason));
    }

    /// Writes the line of `CLIENT LIST` for a connection.
    pub fn describe(&self, client: &Client, text: &mut String) {
        let now_ms = self.now_ms();
        let (phase, since) = client.phase();
        let idle = if phase == Phase::Idle { now_ms.saturating_sub(since) / 1000 } else { 0 };
        let local = client.local_address.map(|address| address.to_string()).unwrap_or_default();
        let memory = &client.memory;
        let [input, room, output, messages] =
            [&memory.input, &memory.room, &memory.output, &memory.messages]
                .map(|bytes| bytes.load(Ordering::Relaxed));
        let db = client.db.load(Ordering::Relaxed);
        let (output, library) = (output + messages, client.library.lock());
        let _ = writeln!(
            text,
            "id={} addr={} laddr={local} name={} age={} idle={idle} flags={} db={db} sub={} psub={} ssub={} multi=-1 qbuf={input} qbuf-free={} argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem={output} tot-mem={} cmd={} user={} redir={} resp={} lib-name={} lib-ver={}",
            client.id,
            client.address,
            client.name.lock(),
            self.age_of(client),
            client.flags(),
            client.channels.load(Ordering::Relaxed),
            client.patterns.load(Ordering::Relaxed),
            client.shard_channels.load(Ordering::Relaxed),
            room.saturating_sub(input),
            room + output,
            last_command(client.command.load(Ordering::Relaxed)),
            client.user_name(),
            client.pushes.redirect.load(Ordering::Relaxed),
            if client.resp3.load(Ordering::Relaxed) { 3 } else { 2 },
            library[0],
            library[1],
        );
    }

    /// Lists all connections.
    pub fn all(&self) -> Vec<Arc<Client>> {
        self.all.lock().iter().cloned().collect()
    }
}
