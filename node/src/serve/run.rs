//! Starts the server, and stops it.

use crate::errors::{Exit, Failure};
use crate::output::Output;
use crate::serve::archiving::Archiving;
use crate::serve::args::ServeArgs;
use crate::serve::backups::Backups;
use crate::serve::etcd::Port;
use crate::serve::etcd_listeners::Socket as EtcdSocket;
use crate::serve::http::{self, Page};
use crate::serve::loading::Starting;
use crate::serve::member::Member;
use crate::serve::monitor::Monitor;
use crate::serve::role::Role;
use crate::serve::signals::Signals;
use crate::serve::startup::Startup;
use crate::serve::states::{Roles, Stop};
use crate::serve::{descriptors, ports, reserved};
use sd_notify::NotifyState;
use serde_json::json;
use slotcask_foreign::database;
use slotcask_net::Loops;
use slotcask_net::secret::{Secret, VARIABLE};
use slotcask_net::socket::bind;
use slotcask_redis::Clients;
use socket2::{Domain, Socket, Type};
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;
use tokio::runtime::Runtime;

/// Time for which a group listens for other groups after its start. They ask once a second, and a command waits for five.
const GROUPS_ASK_WITHIN: Duration = Duration::from_secs(3);
/// A group listens at every start, and `group add` waits for it, so a long `--cluster-founding-delay` counts only up to here.
const LISTEN_MAX: Duration = Duration::from_secs(10);

/// Serves a store until a signal or `SHUTDOWN` ends it.
///
/// # Errors
/// If the server cannot start, or the store cannot be closed.
pub fn run(args: &ServeArgs, output: &mut Output) -> Result<Exit, Failure> {
    let secret = Secret::find(args.secret_file.as_deref())?;
    let tls = ports::tls(args)?;
    check_options(args, secret.is_some(), tls.as_ref().is_some_and(|tls| tls.knows_clients()))?;
    descriptors::plan(args);
    let archive = args.archive.options()?;
    let member = Member::of(args, archive.as_ref())?;
    let archiving = Archiving::new(args, archive, member.clone());
    if args.sync_replicas > 0 && args.replicate.is_none() {
        return Err(Failure::usage(
            "--sync-replicas waits for followers, and none can connect",
            "give --replicate ADDRESS, where followers connect",
        ));
    }
    // Leaked, like the connections, because exiting the process is faster than closing thousands of sockets.
    let runtime: &Runtime = Box::leak(Box::new(runtime(args)?));
    // Handle signals before clients can connect.
    let mut signals = Signals::new(runtime)?;
    if let Some(tls) = &tls {
        tls.keep_current(runtime)?;
    }
    let etcd = Port::open(args, runtime, output.wait())?;
    let etcd_sockets = etcd.as_ref().map(|port| port.sockets.clone()).unwrap_or_default();
    let listeners = ports::listen(args, tls.as_ref(), output.wait())?;
    let replicate =
        args.replicate.map(|address| port_for_followers(address, output.wait())).transpose()?;
    let (secret, wait) = (secret.map(Arc::new), output.wait());
    let users = super::users::start(args, secret.as_ref(), runtime)?;
    let sentinel = member.as_ref().zip(args.sentinel).map(|(member, address)| {
        let users = args.users.sentinel_auth.then(|| Arc::clone(&users));
        member.open_sentinel((address, &args.sentinel_name), users, runtime, wait)
    });
    let args = &ServeArgs {
        replicate,
        sentinel: sentinel.transpose()?,
        ..ports::bound(&listeners, args)?
    };
    let monitor =
        Monitor::start(args, member.clone(), Arc::clone(&archiving), tls, etcd.as_ref(), runtime)?;
    let page = args.metrics.map(|at| open_page(at, &monitor, runtime, wait)).transpose()?;
    // One core stays free for syncs, merges and the kernel. A member would then make smaller batches, which cost more.
    let cores = available_parallelism().map_or(1, usize::from);
    let threads = args.threads.map_or(cores - usize::from(member.is_none()), usize::from);
    let loops = Loops::start(threads, !args.no_io_uring).map_err(no_threads)?;
    let settings = ports::settings(args, &listeners);
    let clients_max = descriptors::connections_max(descriptors::Port::Clients);
    let clients = Clients::new(settings, secret.clone(), clients_max).with_users(users);
    clients
        .notifications
        .set(args.notify_keyspace_events.as_bytes())
        .expect("the option was checked");
    clients.imports.keep_in(&args.dir);
    let listen_time = args.cluster_founding_delay.unwrap_or(GROUPS_ASK_WITHIN).min(LISTEN_MAX);
    let clients = clients.listening(listen_time, args.redis_cluster_join);
    let clients = Arc::new(
        clients.named(args.server_name.clone()).with_hash_slots(args.redis_cluster).on(loops),
    );
    Box::leak(Box::new(Arc::clone(&clients)));
    // A member does not know its role yet. Report it as a replica, so that load balancers do not take it for the
    // leader.
    let leader = args.leader_addr.clone().or(member.as_ref().map(|_| "?:0".to_owned()));
    let host = Starting {
        member: member.clone(),
        has_etcd: args.etcd.is_on(),
        leader,
        monitor: Arc::downgrade(&monitor),
        ..Starting::default()
    };
    let mut startup = Startup {
        runtime,
        listener: &listeners,
        clients: Arc::clone(&clients),
        host,
        signals: &mut signals,
    };
    let role = startup.open(|| match &member {
        Some(member) => member.begin(args, &archiving, wait),
        None => {
            if args.leader_addr.is_none() {
                archiving.prepare(&args.dir)?;
            } else {
                archiving.discard_restore(&args.dir)?;
            }
            Role::begin(args, args.leader_addr.as_deref(), secret.as_deref(), wait)
        }
    })?;
    let mut announce = |role: &Role| {
        say_where(args, role, page.as_ref(), &etcd_sockets, output)?;
        tell_manager(&[NotifyState::Ready]);
        Ok(())
    };
    let roles = Roles {
        args,
        secret: secret.as_deref(),
        wait,
        member: member.as_ref(),
        archiving: &archiving,
        monitor: &monitor,
        etcd: etcd.as_ref(),
        backups: Backups::new(args.backups.clone(), &args.dir),
        startup: &mut startup,
        announce: Some(&mut announce),
        is_first_store: true,
    };
    let (role, Stop { ended, upload_time }) = roles.play(role)?;
    tell_manager(&[NotifyState::Stopping]);
    drop(etcd);
    let _keeps_log = archiving.stop(upload_time);
    if let Some(member) = &member {
        archiving.stop_member();
        member.stop()?;
    }
    role.end()?;
    ended.and_then(|()| archiving.check_stop()).map(|()| Exit::Done)
}

/// Refuses open ports without authentication, and directories that this server must not use. `knows_clients` is set if
/// the TLS port demands certificates.
fn check_options(args: &ServeArgs, has_secret: bool, knows_clients: bool) -> Result<(), Failure> {
    // Client certificates count as authentication, like a secret.
    let tls_listen = args.tls_listen.filter(|_| !knows_clients);
    let open = [args.listen, tls_listen, args.replicate];
    let open = open.into_iter().flatten().find(|address| !address.ip().is_loopback());
    if let Some(address) = open.filter(|_| !has_secret) {
        return Err(Failure::usage(
            format!("{address} can be reached from other machines, and there is no secret"),
            format!("give --secret-file FILE or {VARIABLE}, or listen on 127.0.0.1"),
        ));
    }
    reserved::check_options(args)?;
    let unguarded = [args.listen, tls_listen].into_iter().flatten().find(|_| !has_secret);
    if let Some(address) = unguarded
        .filter(|_| args.etcd.etcd_trusted_ca_file.is_some() || args.etcd_auth.etcd_require_auth)
    {
        tracing::warn!(%address, "etcd's clients need a certificate or password, but every local process can stop this server, start backups and change members on the port for Redis clients: give --secret-file FILE, or --listen none");
    }
    crate::opening::refuse_store_of_member(&args.dir)?;
    // A member would add its own files before it notices.
    let is_new_member = !args.cluster.is_empty() && !Member::has_files(&args.dir);
    if is_new_member || database::at(&args.dir) == Some(database::ETCD_DIRECTORY) {
        Failure::foreign(&args.dir).map_or(Ok(()), Err)?;
    }
    Ok(())
}

/// Resolves the port of the replication address. The server listens there only once it has a store; binding now reports
/// errors early.
fn port_for_followers(address: SocketAddr, wait: Duration) -> Result<SocketAddr, Failure> {
    let bound = bind(address, "--replicate", wait)?.local_addr();
    let reserved = bound.and_then(|bound| {
        if address.port() == 0 {
            // A bound socket that does not listen reserves the port.
            let socket = Socket::new(Domain::for_address(bound), Type::STREAM, None)?;
            socket.set_reuse_address(true)?;
            socket.bind(&bound.into())?;
            Box::leak(Box::new(socket));
        }
        Ok(bound)
    });
    reserved.map_err(|error| Failure::stream("--replicate", &error))
}

/// Notifies systemd if it started the server with `Type=notify`.
fn tell_manager(state: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(state) {
        tracing::warn!(%error, "could not notify the service manager (NOTIFY_SOCKET)");
    }
}

pub(super) fn no_threads(error: std::io::Error) -> Failure {
    Failure::stream("the server's threads", &error)
}

fn runtime(args: &ServeArgs) -> Result<Runtime, Failure> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if let Some(threads) = args.threads {
        builder.worker_threads(threads.get());
    }
    let runtime = builder.thread_name("serve-other").enable_all().build();
    runtime.map_err(no_threads)
}

/// Opens the pages for health and metrics. They work while the store is being opened, which can take long after a
/// crash.
fn open_page(
    address: SocketAddr,
    monitor: &Arc<Monitor>,
    runtime: &Runtime,
    wait: Duration,
) -> Result<Page, Failure> {
    let listener = bind(address, "--metrics", wait)?;
    let page = Page::new(&listener, Arc::clone(monitor))?;
    let _inside = runtime.enter();
    let listener = tokio::net::TcpListener::from_std(listener);
    let listener = listener.map_err(|error| Failure::stream("--metrics", &error))?;
    runtime.spawn(http::serve(page.clone(), listener));
    Ok(page)
}

/// Prints the client address in the first line, so that a caller that asked for port 0 can read the actual port.
fn say_where(
    args: &ServeArgs,
    role: &Role,
    page: Option<&Page>,
    etcd: &[EtcdSocket],
    output: &mut Output,
) -> Result<(), Failure> {
    let metrics = page.map(|page| page.address.to_string());
    let (replicate, follows) = match role {
        Role::Leads { leader, .. } | Role::Rests { leader, .. } => {
            (leader.as_ref().map(|leader| leader.address().to_string()), None)
        }
        Role::Follows { address, .. } => {
            (args.replicate.map(|address| address.to_string()), Some(address.clone()))
        }
    };
    let [listen, tls_listen] =
        [args.listen, args.tls_listen].map(|address| address.map(|address| address.to_string()));
    tracing::info!(
        version = env!("CARGO_PKG_VERSION"),
        dir = %args.dir.display(),
        listen = listen.as_deref().map(tracing::field::display),
        tls_listen = tls_listen.as_deref().map(tracing::field::display),
        unixsocket = args.unixsocket,
        metrics,
        replicate,
        leader_addr = follows,
        encrypted = crate::keys::given().is_some(),
        value_cache = args.value_cache(),
        "the server starts"
    );
    let mut object = json!({
        "listen": listen, "tls_listen": tls_listen, "metrics": metrics, "replicate": replicate, "leader_addr": follows,
    });
    if let Some(address) = args.sentinel {
        object["sentinel"] = address.to_string().into();
    }
    if let Some(path) = &args.unixsocket {
        object["unixsocket"] = json!(path);
    }
    let etcd: Vec<String> = etcd.iter().map(EtcdSocket::to_string).collect();
    if let Some(first) = etcd.first() {
        object["etcd"] = json!(first);
    }
    if etcd.len() > 1 {
        object["etcd_addresses"] = json!(etcd);
    }
    let lines = [
        listen.map(|address| format!("listening on {address}")),
        tls_listen.map(|address| format!("listening on {address} with TLS")),
        args.unixsocket.as_ref().map(|path| format!("listening on {path}")),
        metrics.map(|metrics| format!("metrics on http://{metrics}/metrics")),
        args.sentinel.map(|address| format!("sentinel on {address}")),
        replicate.map(|replicate| format!("followers connect to {replicate}")),
        follows.map(|leader| format!("following {leader}")),
        (!etcd.is_empty()).then(|| format!("etcd's API on {}", etcd.join(", "))),
    ];
    let lines: Vec<String> = lines.into_iter().flatten().collect();
    output.result(&object, &lines.join("\n"))?;
    output.finish()
}
