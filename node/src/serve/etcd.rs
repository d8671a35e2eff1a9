//! The port for clients of etcd's API, and its options.

use crate::errors::{Exit, Failure};
use crate::serve::args::{ServeArgs, parse_count};
use crate::serve::descriptors;
use crate::serve::etcd_listeners::{Listen, Listener, Socket, parse_listen, sockets};
use crate::serve::member::Member;
use crate::serve::role::Role;
use crate::text::{parse_duration, parse_size, parse_time_limit};
use parking_lot::Mutex;
use slotcask_etcd::{AuthOptions, Etcd, EtcdOptions, Peer};
use slotcask_net::socket::notice_loss;
use slotcask_net::tls::{Files, PemFile, Tls, advice_for_server, x509};
use slotcask_net::unix::UnixSocket;
use slotcask_raft::cluster::gate::{Gate, Place, Standing};
use socket2::SockRef;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

/// The answer to `REPLICAOF` on a server with `--etcd`.
pub const NO_FOLLOWER: &str =
    "ERR a server with --etcd follows no leader: restart it without --etcd";

/// Timeout for a client's first bytes, including the TLS handshake.
const BEGIN_WITHIN: Duration = Duration::from_secs(10);
/// Maximum shutdown grace period. Without it, a client that reads nothing would keep its stream open.
const DRAIN_MAX: Duration = Duration::from_secs(2);
/// Time that a new connection waits for the store before its requests are refused.
const STORE_WITHIN: Duration = Duration::from_millis(500);
/// The same for gRPC. Its clients use other members only until this one has answered the handshake of HTTP/2, and give
/// that up after 20 seconds.
const STORE_WITHIN_FOR_GRPC: Duration = Duration::from_secs(30);
/// Minimum interval between log lines about failed handshakes.
const LOG_EVERY: Duration = Duration::from_secs(1);

/// Options of `serve` for etcd's API.
#[derive(Debug, Clone, clap::Args)]
pub struct EtcdArgs {
    /// Addresses for clients of etcd's API, such as 127.0.0.1:2379, or URLs with http://, https://, unix:// or unixs://.
    /// Addresses other than loopback need --etcd-trusted-ca-file, --etcd-require-auth or --etcd-no-auth
    #[arg(long, env = "SLOTCASK_ETCD", value_name = "ADDRESS,..", value_delimiter = ',', value_parser = parse_listen)]
    etcd: Vec<Listen>,
    /// URLs of this server in the list of members; default: its first address that is not local, or else its first
    #[arg(long, env = "SLOTCASK_ETCD_ADVERTISE", value_name = "URL,..", value_delimiter = ',', value_parser = parse_url)]
    etcd_advertise: Vec<String>,
    /// Origins of web pages that may call the JSON gateway, such as https://admin.example; * allows all
    #[arg(long, env = "SLOTCASK_ETCD_CORS", value_name = "ORIGIN,..", value_delimiter = ',', value_parser = parse_origin)]
    etcd_cors: Vec<String>,
    /// PEM file with the certificate of this port, which then requires TLS. The TLS files are read again when they
    /// change
    #[arg(long, env = "SLOTCASK_ETCD_CERT_FILE", value_name = "FILE")]
    etcd_cert_file: Option<PathBuf>,
    /// PEM file with the private key of that certificate
    #[arg(long, env = "SLOTCASK_ETCD_KEY_FILE", value_name = "FILE")]
    etcd_key_file: Option<PathBuf>,
    /// PEM file with the authorities that sign the certificates of clients. Clients without a certificate are refused
    #[arg(long, env = "SLOTCASK_ETCD_TRUSTED_CA_FILE", value_name = "FILE")]
    pub etcd_trusted_ca_file: Option<PathBuf>,
    /// File with revocation lists, in PEM or DER. Clients with a certificate in them are refused
    #[arg(long, env = "SLOTCASK_ETCD_CRL_FILE", value_name = "FILE")]
    etcd_crl_file: Option<PathBuf>,
    /// Accept clients without a certificate from other machines. They can read and write all keys, and change the members
    #[arg(long, env = "SLOTCASK_ETCD_NO_AUTH")]
    etcd_no_auth: bool,
    /// Compact automatically, and keep this number of revisions; 0: only clients compact
    #[arg(long, env = "SLOTCASK_ETCD_KEEP_REVISIONS", value_name = "N", default_value = "0")]
    etcd_keep_revisions: u64,
    /// Compact automatically, and keep the revisions of this time, such as 1h; 0s: only clients compact
    #[arg(long, env = "SLOTCASK_ETCD_KEEP_TIME", value_name = "TIME", default_value = "0s", value_parser = parse_time_limit)]
    etcd_keep_time: Duration,
    /// Maximum size of a request, up to 10M
    #[arg(long, env = "SLOTCASK_ETCD_REQUEST_MAX", value_name = "SIZE", default_value = "1536K", value_parser = parse_request_max)]
    etcd_request_max: usize,
    /// Maximum number of comparisons in a transaction, and of operations in each branch
    #[arg(long, env = "SLOTCASK_ETCD_TXN_OPS_MAX", value_name = "N", default_value = "128", value_parser = parse_count)]
    etcd_txn_ops_max: NonZeroUsize,
    /// Interval of progress notifications for idle watchers that ask for them
    #[arg(long, env = "SLOTCASK_ETCD_PROGRESS_INTERVAL", value_name = "TIME", default_value = "10m", value_parser = parse_interval)]
    etcd_progress_interval: Duration,
}

fn parse_url(text: &str) -> Result<String, String> {
    let is_valid = text.split_once("://").is_some_and(|(scheme, rest)| {
        ["http", "https", "unix", "unixs"].contains(&scheme) && !rest.is_empty()
    });
    if is_valid { Ok(text.to_owned()) } else { Err("a URL, such as https://db1:2379".to_owned()) }
}

fn parse_origin(text: &str) -> Result<String, String> {
    let origin = text.trim_end_matches('/').to_ascii_lowercase();
    let is_valid = origin == "*" || origin.split_once("://").is_some_and(|it| !it.1.contains('/'));
    if is_valid {
        Ok(origin)
    } else {
        Err("an origin, such as https://admin.example, or *".to_owned())
    }
}

fn parse_request_max(text: &str) -> Result<usize, String> {
    let size = parse_size(text)?;
    let fits = (1 << 10..=10 << 20).contains(&size);
    if fits { Ok(size as usize) } else { Err("a size from 1K to 10M".to_owned()) }
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    let time = parse_duration(text)?;
    let fits = (Duration::from_millis(100)..=Duration::from_secs(86_400)).contains(&time);
    if fits { Ok(time) } else { Err("a time from 100ms to 24h".to_owned()) }
}

/// Converts an error of the tables.
pub fn failure(error: &slotcask_etcd::Error) -> Failure {
    let exit = match error {
        slotcask_etcd::Error::NoSpace => Exit::Full,
        slotcask_etcd::Error::Damaged(_) => Exit::Corrupt,
        slotcask_etcd::Error::Store(_) => Exit::Io,
        _ => Exit::Usage,
    };
    let text = error.to_string();
    Failure::new(exit, text.trim_start_matches("slotcask: "), "see docs/operating/ETCD.md")
}

impl EtcdArgs {
    /// Returns whether the server has etcd's API.
    pub const fn is_on(&self) -> bool {
        !self.etcd.is_empty()
    }

    fn tls(&self) -> Result<Option<Arc<Tls>>, Failure> {
        let ca = self.etcd_trusted_ca_file.as_deref();
        let revoked = self.etcd_crl_file.as_deref();
        match (&self.etcd_cert_file, &self.etcd_key_file, ca.or(revoked)) {
            (None, None, None) => Ok(None),
            (Some(certificate), Some(key), _) => Ok(Some(Tls::new(Files {
                certificate: PemFile::new("--etcd-cert-file", certificate),
                key: PemFile::new("--etcd-key-file", key),
                clients: ca.map(|ca| (PemFile::new("--etcd-trusted-ca-file", ca), false)),
                revoked: revoked.map(|path| PemFile::new("--etcd-crl-file", path)),
            })?)),
            _ => Err(Failure::usage(
                "TLS for etcd's API needs a certificate and its private key",
                "give --etcd-cert-file FILE and --etcd-key-file FILE",
            )),
        }
    }
}

/// The port for etcd's API. It serves from the call of [`Port::serve`] until it is dropped.
pub struct Port<'a> {
    /// The bound sockets.
    pub sockets: Vec<Socket>,
    /// Dropping these removes their files.
    _files: Vec<UnixSocket>,
    runtime: &'a Runtime,
    /// The port's certificate, if it has one.
    pub tls: Option<Arc<Tls>>,
    /// The server, once there is a store.
    etcd: watch::Sender<Option<Etcd>>,
    acceptors: JoinSet<()>,
    gate: Arc<Gate>,
    drain: Duration,
    auth: AuthOptions,
}

impl<'a> Port<'a> {
    /// Listens, if the options ask for it.
    ///
    /// # Errors
    /// If options contradict each other, or would open the port to other machines without authentication and without
    /// `--etcd-no-auth`.
    pub fn open(
        args: &ServeArgs,
        runtime: &'a Runtime,
        wait: Duration,
    ) -> Result<Option<Self>, Failure> {
        let tls = args.etcd.tls()?;
        let mut sockets = sockets(&args.etcd.etcd, tls.is_some())?;
        if sockets.is_empty() {
            return Ok(None);
        }
        if args.replicate.is_some() || args.leader_addr.is_some() {
            return Err(Failure::usage(
                "--etcd excludes --replicate and --leader-addr: a promoted follower could repeat revisions",
                "use --cluster for copies that take over, or leave out --etcd",
            ));
        }
        let auth = args.etcd_auth.options()?;
        let knows_clients = tls.as_ref().is_some_and(|tls| tls.knows_clients());
        let unguarded =
            sockets.iter().filter(|it| !(auth.is_required || it.has_tls && knows_clients));
        for address in unguarded.filter_map(|socket| socket.endpoint.exposed()) {
            if !args.etcd.etcd_no_auth {
                return Err(Failure::usage(
                    format!(
                        "{address} can be reached from other machines, and clients of etcd's API send no secret"
                    ),
                    "require passwords with --etcd-require-auth, or certificates with --etcd-cert-file, --etcd-key-file and --etcd-trusted-ca-file; or listen on 127.0.0.1; on a trusted network, give --etcd-no-auth",
                ));
            }
            tracing::warn!(%address, "etcd's API accepts all clients without authentication (--etcd-no-auth)");
        }
        if let Some(tls) = &tls {
            tls.keep_current(runtime)?;
        }
        let _inside = runtime.enter();
        let (gate, etcd) = (descriptors::gate(descriptors::Port::Etcd), watch::Sender::new(None));
        let (mut acceptors, mut files) = (JoinSet::new(), Vec::new());
        for socket in &mut sockets {
            let (listener, file) = socket.listen(args.unixsocketperm, wait)?;
            files.extend(file);
            let tls = tls.clone().filter(|_| socket.has_tls);
            acceptors.spawn(accept(listener, etcd.subscribe(), tls, Arc::clone(&gate)));
        }
        let drain = args.drain_timeout.min(DRAIN_MAX);
        Ok(Some(Self { sockets, _files: files, runtime, tls, etcd, acceptors, gate, drain, auth }))
    }

    /// Starts serving `member`, or the store of `role` if `member` is `None`. No-op if already serving.
    ///
    /// # Errors
    /// If the store is a follower's copy, or the store fails.
    pub fn serve(
        &self,
        args: &ServeArgs,
        role: &Role,
        member: Option<&Member>,
    ) -> Result<(), Failure> {
        if self.etcd.borrow().is_some() {
            return Ok(());
        }
        let _inside = self.runtime.enter();
        let etcd = match (member.and_then(Member::cluster), role) {
            (Some(cluster), _) => {
                Etcd::member(cluster, self.options(args, Some(cluster.status().address)))
            }
            (None, Role::Leads { store, .. }) => Etcd::single(store, self.options(args, None)),
            (None, _) => {
                return Err(Failure::usage(
                    "--etcd cannot serve the copy of a follower",
                    format!("promote it first: slotcask promote {}", args.dir.display()),
                ));
            }
        };
        self.etcd.send_replace(Some(etcd.map_err(|error| failure(&error))?));
        Ok(())
    }

    /// Builds the server's options. `member` is this member's peer address; its host replaces a wildcard address such
    /// as 0.0.0.0.
    fn options(&self, args: &ServeArgs, member: Option<String>) -> EtcdOptions {
        let (args, host) = (&args.etcd, member.as_ref().and_then(|it| it.rsplit_once(':')));
        let exposed = self.sockets.iter().find(|socket| socket.endpoint.exposed().is_some());
        let url = exposed.unwrap_or(&self.sockets[0]).url(host.map_or("localhost", |it| it.0));
        let mut urls = args.etcd_advertise.iter().cloned();
        let mut options = EtcdOptions::new(urls.next().unwrap_or(url));
        options.auth = self.auth.clone();
        options.other_urls = urls.collect();
        options.origins.clone_from(&args.etcd_cors);
        options.keep_time = args.etcd_keep_time;
        options.keep_revisions = args.etcd_keep_revisions;
        options.request_max = args.etcd_request_max;
        options.txn_ops_max = args.etcd_txn_ops_max.get().min(1 << 20);
        options.progress_interval = args.etcd_progress_interval;
        options.certificate_expiry =
            self.tls.as_ref().map(|it| it.expiry.clone()).unwrap_or_default();
        options
    }

    /// Returns a channel that has the server once there is a store.
    pub fn server(&self) -> watch::Receiver<Option<Etcd>> {
        self.etcd.subscribe()
    }
}

impl Drop for Port<'_> {
    fn drop(&mut self) {
        self.acceptors.abort_all();
        let Some(etcd) = self.etcd.send_replace(None) else { return };
        etcd.drain();
        self.runtime.block_on(async { drop(timeout(self.drain, self.gate.emptied()).await) });
        etcd.stop();
    }
}

/// Accepts connections. At the limit, a new one takes the place of one that has not begun, or waits.
async fn accept(
    listener: Listener,
    etcd: watch::Receiver<Option<Etcd>>,
    tls: Option<Arc<Tls>>,
    gate: Arc<Gate>,
) {
    let logged_at = Arc::new(Mutex::new(None::<Instant>));
    loop {
        let (stream, address) = listener.accept().await;
        let place = gate.admit().await;
        let (etcd, tls, logged_at) = (etcd.clone(), tls.clone(), Arc::clone(&logged_at));
        tokio::spawn(async move {
            let connected = connect(stream, address, etcd, tls.as_deref(), &place).await;
            drop(place);
            let (Err(error), mut last) = (connected, logged_at.lock()) else { return };
            let client = address.map_or("a Unix socket".to_owned(), |it| it.to_string());
            // Errors of TLS have this kind. A refused client tries again at once.
            if error.kind() == ErrorKind::InvalidData
                && last.is_none_or(|at| at.elapsed() >= LOG_EVERY)
            {
                *last = Some(Instant::now());
                let help = advice_for_server(&error);
                tracing::warn!(%client, %error, help, "a client of etcd's API failed its TLS handshake");
            } else {
                tracing::debug!(%client, %error, "a connection for etcd's API did not begin");
            }
        });
    }
}

async fn connect(
    stream: TcpStream,
    address: Option<SocketAddr>,
    etcd: watch::Receiver<Option<Etcd>>,
    tls: Option<&Tls>,
    place: &Place,
) -> std::io::Result<()> {
    if address.is_some() {
        stream.set_nodelay(true)?;
        notice_loss(&SockRef::from(&stream), Duration::ZERO);
    }
    let mut peer = Peer::default();
    peer.address = address;
    if let Some(tls) = tls {
        let mut config = Arc::unwrap_or_clone(tls.config());
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        if etcd.borrow().is_none() {
            // Probes offer both protocols, and must not wait like gRPC.
            config.alpn_protocols.reverse();
        }
        let handshake = TlsAcceptor::from(Arc::new(config)).accept(stream);
        let stream = begin(place, handshake).await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        peer.common_name = certificate.and_then(|certificate| x509::common_name(certificate));
        let is_grpc = stream.get_ref().1.alpn_protocol() == Some(b"h2");
        serve(stream, peer, is_grpc, etcd).await;
    } else {
        let mut first = [0; 3];
        begin(place, stream.peek(&mut first)).await?;
        serve(stream, peer, first == *b"PRI", etcd).await;
    }
    Ok(())
}

/// Waits for the first step of a connection, which keeps its place from then on.
async fn begin<T>(
    place: &Place,
    step: impl Future<Output = std::io::Result<T>>,
) -> std::io::Result<T> {
    let begun = place.keep_for(timeout(BEGIN_WITHIN, step)).await;
    place.set(Standing::Busy);
    begun.ok_or(ErrorKind::ConnectionAborted)??
}

async fn serve(
    connection: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    peer: Peer,
    is_grpc: bool,
    mut etcd: watch::Receiver<Option<Etcd>>,
) {
    let within = if is_grpc { STORE_WITHIN_FOR_GRPC } else { STORE_WITHIN };
    drop(timeout(within, etcd.wait_for(Option::is_some)).await);
    let etcd = etcd.borrow().clone();
    match etcd {
        Some(etcd) => etcd.serve_peer(connection, peer).await,
        None => Etcd::refuse(connection).await,
    }
}
