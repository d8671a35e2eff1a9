//! The network side of a leader: a listener, and one thread for each connection.

mod connections;
mod farewell;
mod session;

use crate::end::SessionEnd;
use crate::leader::LeaderLimits;
use crate::position::FollowerId;
use crate::progress::Progress;
use crate::secret::Secret;
use crate::store::LeaderStore;
use crate::wire::{ErrorCode, ErrorFrame, Frame};
use connections::Connections;
use parking_lot::{Condvar, Mutex};
use slotcask_io::Env;
use socket2::{Domain, SockRef, Socket, Type};
use std::collections::VecDeque;
use std::io::Write;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

/// Number of ended sessions to remember.
const ENDINGS_MAX: usize = 64;
/// Stack size of a connection's thread in bytes. Small, because its buffers are on the heap.
const STACK_SIZE: usize = 512 << 10;
/// Grace period of a stopping server, in which each session tells its follower the leader's last sequence.
const GOODBYE: Duration = Duration::from_secs(1);
/// Pause of the listener after a failed accept, for example for lack of descriptors.
const REST: Duration = Duration::from_millis(100);

/// Options of a leader's listener.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ServerOptions {
    /// Address to listen on. Port 0 selects a free port.
    pub address: SocketAddr,
    /// The shared secret. Without one, only followers on this machine can connect.
    pub secret: Option<Secret>,
    /// Maximum number of connections. Each follower needs one for each shard.
    pub connections_max: usize,
    /// Maximum number of connections that have not identified themselves yet.
    pub greetings_max: usize,
    /// Port on which this server accepts clients, reported to followers that ask; 0 for none.
    pub client_port: u16,
    /// Limits of each session.
    pub limits: LeaderLimits,
    /// Where the sessions record the progress of their followers.
    pub progress: Arc<Progress>,
}

impl ServerOptions {
    /// Options for listening on `address`, without a secret, for up to 1024 connections.
    #[must_use]
    pub fn new(address: SocketAddr) -> Self {
        let limits = LeaderLimits::default();
        let (connections_max, greetings_max, client_port) = (1024, 256, 0);
        let (secret, progress) = (None, Arc::default());
        Self { address, secret, connections_max, greetings_max, client_port, limits, progress }
    }
}

/// The reason why replication did not start.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The address is reachable from other machines, but there is no shared secret.
    #[error(
        "{address} can be reached from other machines: set a shared secret, or listen on 127.0.0.1"
    )]
    SecretRequired {
        /// The address.
        address: SocketAddr,
    },
    /// Listening on the address failed.
    #[error("cannot listen on {address}: {reason}; choose another port, or stop what uses it")]
    Listen {
        /// The address.
        address: SocketAddr,
        /// Error of the system.
        reason: String,
    },
    /// A thread could not be started.
    #[error("a thread for replication could not be started: {reason}")]
    Thread {
        /// Error of the system.
        reason: String,
    },
}

/// A session that ended.
#[derive(Debug, Clone)]
pub struct Ending {
    /// Address of the peer.
    pub peer: SocketAddr,
    /// Reason for the end.
    pub end: SessionEnd,
}

/// Serves followers until it is stopped or dropped.
#[derive(Debug)]
pub struct ReplicationServer {
    shared: Arc<Shared>,
    address: SocketAddr,
    listener: Mutex<Option<(Arc<TcpListener>, JoinHandle<()>)>>,
}

struct Shared {
    env: Env,
    store: Arc<dyn LeaderStore>,
    options: ServerOptions,
    stop: AtomicBool,
    connections: Connections,
    endings: Mutex<VecDeque<Ending>>,
    ended: Condvar,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared").field("options", &self.options).finish_non_exhaustive()
    }
}

impl ReplicationServer {
    /// Starts listening for followers of `store`.
    ///
    /// # Errors
    /// [`StartError`]. In that case nothing was started.
    pub fn start(
        env: Env,
        store: Arc<dyn LeaderStore>,
        options: ServerOptions,
    ) -> Result<Self, StartError> {
        let address = options.address;
        if !address.ip().is_loopback() && options.secret.is_none() {
            return Err(StartError::SecretRequired { address });
        }
        let failed =
            |error: std::io::Error| StartError::Listen { address, reason: error.to_string() };
        let listener = Arc::new(listen(address).map_err(failed)?);
        let address = listener.local_addr().map_err(failed)?;
        let own = Arc::clone(&listener);
        options.progress.forget_absent();
        (0..store.identity().shard_count).for_each(|shard| store.durable(shard).forget_farewells());
        let shared = Arc::new(Shared {
            env,
            store,
            options,
            stop: AtomicBool::new(false),
            connections: Connections::default(),
            endings: Mutex::default(),
            ended: Condvar::new(),
        });
        let accepting = Arc::clone(&shared);
        let thread = Builder::new().name("slotcask-accept".to_owned());
        let thread = thread
            .spawn(move || accept(&accepting, &listener))
            .map_err(|error| StartError::Thread { reason: error.to_string() })?;
        Ok(Self { shared, address, listener: Mutex::new(Some((own, thread))) })
    }

    /// The address on which the server listens.
    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Progress of the followers.
    #[must_use]
    pub fn progress(&self) -> Arc<Progress> {
        Arc::clone(&self.shared.options.progress)
    }

    /// The address of a connected follower.
    #[must_use]
    pub fn address_of(&self, follower: FollowerId) -> Option<SocketAddr> {
        self.shared.connections.address_of(follower)
    }

    /// The address at which a connected follower accepts clients, if it has reported one.
    #[must_use]
    pub fn clients_of(&self, follower: FollowerId) -> Option<SocketAddr> {
        self.shared.connections.clients_of(follower)
    }

    /// The addresses for clients that followers have reported since the last call, also of those that have left.
    #[must_use]
    pub fn take_introduced(&self) -> Vec<(FollowerId, SocketAddr)> {
        self.shared.connections.take_introduced().into_iter().collect()
    }

    /// The address of a connected follower that cannot copy a store with the required feature `redis_types`.
    #[must_use]
    pub fn older_follower(&self) -> Option<SocketAddr> {
        self.shared.connections.older(crate::wire::REDIS_TYPES_VERSION)
    }

    /// As [`Self::older_follower`], for the feature `redis_users`.
    #[must_use]
    pub fn follower_without_users(&self) -> Option<SocketAddr> {
        self.shared.connections.older(crate::wire::REDIS_USERS_VERSION)
    }

    /// As [`Self::older_follower`], for any feature.
    #[must_use]
    pub fn follower_without(
        &self,
        feature: &slotcask_format::feature::Feature,
    ) -> Option<SocketAddr> {
        self.shared.connections.older(feature.protocol)
    }

    /// As [`Self::follower_without`], for a store that must not own its leader.
    #[must_use]
    pub fn older_followers(&self) -> crate::store::OlderFollowers {
        let shared = Arc::downgrade(&self.shared);
        crate::store::OlderFollowers(Box::new(move |protocol| {
            shared.upgrade()?.connections.older(protocol)
        }))
    }

    /// The last sessions that ended, oldest first.
    #[must_use]
    pub fn endings(&self) -> Vec<Ending> {
        self.shared.endings.lock().iter().cloned().collect()
    }

    /// Waits until a session has ended with a reason for which the predicate `is` returns true, or until the timeout.
    pub fn wait_for_ending(
        &self,
        timeout: Duration,
        is: impl Fn(&SessionEnd) -> bool,
    ) -> Option<Ending> {
        let mut endings = self.shared.endings.lock();
        let find = |endings: &VecDeque<Ending>| endings.iter().find(|one| is(&one.end)).cloned();
        let none = |endings: &mut VecDeque<Ending>| find(endings).is_none();
        self.shared.ended.wait_while_for(&mut endings, none, timeout);
        find(&endings)
    }

    /// Ends all sessions and waits for their threads. Concurrent calls wait for the first one.
    pub fn stop(&self) {
        let mut listener = self.listener.lock();
        self.shared.stop.store(true, Ordering::Release);
        self.shared.connections.ring_all();
        if let Some((socket, thread)) = listener.take()
            && (wake(&socket, self.address) || thread.is_finished())
        {
            // A panic of the thread was already reported.
            let _ = thread.join();
        }
        self.shared.connections.finish_all(GOODBYE);
        self.shared.connections.close_all();
        self.shared.connections.join_all();
    }
}

impl Drop for ReplicationServer {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Lets `[::]` accept IPv4 too. Windows is the only system on which that is off by default.
fn listen(address: SocketAddr) -> std::io::Result<TcpListener> {
    if !cfg!(windows) || address.is_ipv4() {
        return TcpListener::bind(address);
    }
    let socket = Socket::new(Domain::IPV6, Type::STREAM, None)?;
    socket.set_only_v6(false)?;
    socket.bind(&address.into())?;
    socket.listen(128).map(|()| socket.into())
}

/// Wakes the listening thread, so that it checks `stop`. Returns false if that fails, because the machine has lost the
/// address. The thread then waits until its socket fails or gets a connection.
fn wake(listener: &TcpListener, mut address: SocketAddr) -> bool {
    // On Linux, shutting down the listening socket wakes the thread. On other systems, a connection to the socket wakes
    // it.
    if cfg!(target_os = "linux") && SockRef::from(listener).shutdown(Shutdown::Both).is_ok() {
        return true;
    }
    if address.ip().is_unspecified() {
        let own = if address.is_ipv6() { "::1" } else { "127.0.0.1" };
        address.set_ip(own.parse().expect("an address"));
    }
    TcpStream::connect_timeout(&address, Duration::from_secs(1)).is_ok()
}

fn accept(shared: &Arc<Shared>, listener: &TcpListener) {
    while !shared.stop.load(Ordering::Acquire) {
        match listener.accept() {
            Ok(_) if shared.stop.load(Ordering::Acquire) => return,
            Ok((stream, peer)) => admit(shared, stream, peer),
            Err(error) if slotcask_io::free_descriptor_for(&error) => {}
            Err(error) => {
                if !shared.stop.load(Ordering::Acquire) {
                    tracing::warn!(%error, "could not accept the connection of a follower");
                    let mut endings = shared.endings.lock();
                    shared.ended.wait_for(&mut endings, REST);
                }
            }
        }
    }
}

/// Starts the thread of a connection, or refuses the connection.
fn admit(shared: &Arc<Shared>, stream: TcpStream, peer: SocketAddr) {
    // A child process would otherwise keep the connection open after the end of this one.
    #[cfg(windows)]
    let _ = SockRef::from(&stream).set_no_inherit(true);
    let (stream, number) = (Arc::new(stream), shared.options.progress.next_session());
    let (most, greetings) = (shared.options.connections_max, shared.options.greetings_max);
    let reason = match shared.connections.admit(number, &stream, most, greetings) {
        Ok(bell) => {
            let own = Arc::clone(shared);
            let thread = Builder::new().name("slotcask-leader".to_owned()).stack_size(STACK_SIZE);
            let thread = thread.spawn(move || session::serve(&own, number, (stream, bell), peer));
            match thread {
                Ok(thread) => shared.connections.run_by(number, thread),
                Err(error) => {
                    shared.connections.remove(number);
                    shared.end(peer, SessionEnd::Thread(error.to_string()));
                }
            }
            return;
        }
        Err(reason) => reason,
    };
    let error = ErrorFrame::new(ErrorCode::TooManyConnections, reason);
    // The buffer of a new socket has room for the error, and the listener must not block.
    if stream.set_nonblocking(true).is_ok() {
        let _ = (&*stream).write(&Frame::Error(error.clone()).encode());
    }
    shared.end(peer, SessionEnd::Refused(error));
}

impl Shared {
    /// Records the end of a session.
    fn end(&self, peer: SocketAddr, end: SessionEnd) {
        match &end {
            SessionEnd::Store(reason) => {
                tracing::warn!(%peer, %reason, "records for a follower cannot be read");
            }
            reason => tracing::info!(%peer, %reason, "a replication session ended"),
        }
        let mut endings = self.endings.lock();
        if endings.len() == ENDINGS_MAX {
            endings.pop_front();
        }
        endings.push_back(Ending { peer, end });
        self.ended.notify_all();
    }
}
