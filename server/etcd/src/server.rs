//! Starts the server, serves its connections, and stops it.

use crate::call::Peer;
use crate::connection::Limited;
use crate::http::{self, Page};
use crate::hub::{Hub, Published};
use crate::options::EtcdOptions;
use crate::restored::skip_if_restored;
use crate::service::{Backend, Identity, Service};
use crate::stored::Stored;
use crate::writer::Writer;
use crate::{method, metrics};
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use parking_lot::Mutex;
use slotcask::Store;
use slotcask_io::{Env, OsOptions};
use slotcask_mvcc::{Error, Machine, Result, State};
use slotcask_raft::cluster::Cluster;
use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tokio::time::timeout;

/// Maximum number of concurrent calls on one connection. Each waiting lock and each watch stream counts as a call.
const STREAMS_MAX: u32 = 1 << 16;
/// Maximum unread bytes of a call.
const STREAM_WINDOW: u32 = 1 << 20;
/// Maximum unread bytes of a connection. The library h2 ends a connection whose unread small frames, at 256 bytes each,
/// fill half of this window. At this size, a stream of the smallest messages is stopped by its own window first.
const CONNECTION_WINDOW: u32 = 128 * STREAM_WINDOW;
/// Interval of the pings that detect dead clients.
const PING_EVERY: Duration = Duration::from_secs(120);
/// Timeout for the headers of an HTTP/1 request. It includes the idle time since the previous response.
const HEADERS_WITHIN: Duration = Duration::from_secs(120);
/// Timeout for the answer to a ping.
const PEER_TIMEOUT: Duration = Duration::from_secs(20);
/// Lifetime of a connection that was accepted before the store was open. Its client then connects again.
const REFUSE_FOR: Duration = Duration::from_secs(1);

/// A server of etcd's API. Cheap to clone. Call [`Etcd::stop`] before its store is closed.
#[derive(Debug, Clone)]
pub struct Etcd {
    service: Arc<Service>,
    thread: Arc<Mutex<Option<JoinHandle<()>>>>,
}

fn random(env: &Env) -> u64 {
    let mut bytes = [0; 8];
    env.entropy.fill(&mut bytes);
    u64::from_le_bytes(bytes)
}

impl Etcd {
    /// Serves the tables of `store`, which are created if they are missing. Must be called within a runtime of tokio.
    /// A backup or a copy of a store continues at a later revision, as after [`crate::skip_revisions`].
    ///
    /// # Errors
    /// Errors of the store, and tables of a newer release.
    pub fn single(store: &Store, options: EtcdOptions) -> Result<Self> {
        let (env, tables) = (Env::system(OsOptions::default()), Stored::create(store)?);
        // The history shows a restore only once the epoch has begun. If it cannot begin, no write succeeds either.
        drop(store.begin_epoch());
        skip_if_restored(&tables)?;
        let published = Published { state: State::read(&tables)?, tables: tables.clone() };
        let (hub, (queue, jobs)) = (Arc::new(Hub::new(published)), mpsc::unbounded_channel());
        let id = u128::from_le_bytes(store.id().0);
        let member = ((id >> 64) as u64).max(1);
        let identity = Identity { cluster: id as u64, member, term: 1, leader: Some(member) };
        let service =
            Service::new(options, Arc::clone(&hub), Backend::Single(queue), identity, random(&env));
        let (machine, metrics) = (Machine::default(), Arc::clone(&service.metrics));
        let writer = Writer { tables, hub, clock: env.clock, machine, metrics };
        Self::start(Arc::new(service), move || writer.serve(jobs))
    }

    /// Serves a member of a cluster that has an [`crate::EtcdExtension`], or runs [`crate::Routed`]. Must be
    /// called within a runtime of tokio.
    ///
    /// # Errors
    /// As [`Etcd::single`].
    pub fn member(cluster: &Arc<Cluster>, options: EtcdOptions) -> Result<Self> {
        let published = loop {
            let read = Stored::open(&cluster.store())
                .and_then(|mut tables| Ok(Published { state: tables.applied_state()?, tables }));
            match read {
                // The member is switching to a copy of the leader's store.
                Err(Error::Changed) if cluster.status().trouble.is_none() => {
                    std::thread::yield_now()
                }
                read => break read?,
            }
        };
        let (hub, backend) = (Arc::new(Hub::new(published)), Backend::Cluster(Arc::clone(cluster)));
        let (identity, env) = (Identity::of(&cluster.status()), Env::system(OsOptions::default()));
        let service = Arc::new(Service::new(options, hub, backend, identity, random(&env)));
        let (follower, cluster) = (Arc::clone(&service), Arc::clone(cluster));
        Self::start(service, move || follower.follow_entries(&cluster))
    }

    fn start(service: Arc<Service>, work: impl FnOnce() + Send + 'static) -> Result<Self> {
        let thread = std::thread::Builder::new().name("etcd".to_owned()).spawn(work);
        let thread = thread.map_err(|error| Error::Store(format!("no thread: {error}")))?;
        let keeper = Arc::clone(&service);
        tokio::spawn(async move {
            let member = async {
                if let Some(cluster) = keeper.cluster() {
                    tokio::join!(keeper.announce(), keeper.follow_leader(cluster));
                }
            };
            tokio::select! {
                _ = async { tokio::join!(keeper.keep_ticking(), keeper.reset_root(), member) } => {}
                _ = keeper.ended(false) => {}
            }
        });
        Ok(Self { service, thread: Arc::new(Mutex::new(Some(thread))) })
    }

    /// Serves a connection until it ends. gRPC needs HTTP/2; the gateway and the pages also accept HTTP/1.
    pub async fn serve(&self, connection: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) {
        self.serve_peer(connection, Peer::default()).await;
    }

    /// As [`Etcd::serve`], for a client whose address or certificate is known.
    pub async fn serve_peer(
        &self,
        connection: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        peer: Peer,
    ) {
        let mut builder = Builder::new(TokioExecutor::new());
        builder.http1().timer(TokioTimer::new()).header_read_timeout(HEADERS_WITHIN);
        builder
            .http2()
            .timer(TokioTimer::new())
            .max_concurrent_streams(STREAMS_MAX)
            // Clients cancel many calls at once when a deadline passes.
            .max_pending_accept_reset_streams(STREAMS_MAX as usize)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .keep_alive_interval(PING_EVERY)
            .keep_alive_timeout(PEER_TIMEOUT);
        let (service, peer) = (Arc::clone(&self.service), Arc::new(peer));
        let answer = service_fn(move |request| {
            let answer = method::route(Arc::clone(&service), Arc::clone(&peer), request);
            async move { Ok::<_, Infallible>(answer.await) }
        });
        let connection = TokioIo::new(Limited::new(connection));
        let mut served = pin!(builder.serve_connection(connection, answer));
        // A client may disconnect at any time.
        tokio::select! {
            _ = served.as_mut() => return,
            _ = self.service.ended(false) => served.as_mut().graceful_shutdown(),
        }
        drop(served.await);
    }

    /// Serves a connection that arrived before the store was open, and closes it after one second. `/livez` succeeds,
    /// and calls fail with `no leader`.
    pub async fn refuse(connection: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) {
        let answer = service_fn(|request: hyper::Request<_>| async move {
            Ok::<_, Infallible>(http::answer(None, request.into_parts().0).await)
        });
        let builder = Builder::new(TokioExecutor::new());
        let mut served = pin!(builder.serve_connection(TokioIo::new(connection), answer));
        if timeout(REFUSE_FOR, served.as_mut()).await.is_err() {
            served.as_mut().graceful_shutdown();
            drop(timeout(REFUSE_FOR, served).await);
        }
    }

    /// Answers a probe or `/version` for another port; `None` for other paths. `etcd` is `None` until the store is open.
    pub async fn probe(etcd: Option<&Self>, path: &str, query: &str) -> Option<Page> {
        http::probe(etcd.map(|etcd| &*etcd.service), path, query).await
    }

    /// Returns the metrics in the text format of Prometheus, for another port. `etcd` is `None` until the store is open.
    #[must_use]
    pub fn metrics(etcd: Option<&Self>) -> String {
        metrics::render(etcd.map(|etcd| &*etcd.service))
    }

    /// Returns a histogram of the calls that read or write keys: upper bounds in microseconds, and the count of each
    /// bucket. The last bucket has no bound.
    #[must_use]
    pub fn latencies(&self) -> (Vec<u64>, Vec<u64>) {
        self.service.metrics.latencies()
    }

    /// Returns the name of a stored alarm, which makes writes fail until a client disarms it.
    #[must_use]
    pub fn alarm(&self) -> Option<&'static str> {
        use slotcask_mvcc::wire::AlarmMember;
        let published = self.service.hub.current();
        let alarms = [(AlarmMember::CORRUPT, "CORRUPT"), (AlarmMember::NO_SPACE, "NOSPACE")];
        alarms.into_iter().find(|(kind, _)| published.state.has_alarm(*kind)).map(|(_, name)| name)
    }

    /// Ends streams and waiting locks. Each connection answers the calls already read, and then closes.
    pub fn drain(&self) {
        self.service.health.send_modify(|health| health.is_stopping = true);
    }

    /// Drains, and waits until the server no longer writes to the store.
    pub fn stop(&self) {
        self.drain();
        self.service.health.send_modify(|health| health.has_stopped = true);
        if let Backend::Single(queue) = &self.service.backend {
            // The writer may have ended.
            drop(queue.send(None));
        }
        // A panic was logged when it happened.
        drop(self.thread.lock().take().map(JoinHandle::join));
    }
}
