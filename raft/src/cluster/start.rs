//! Opens the files of a member, and starts its tasks.

use crate::cluster::address::Listening;
use crate::cluster::claims::{Claims, check_not_replaced};
use crate::cluster::clocks::Clocks;
use crate::cluster::copies::COUNTS_MAX;
use crate::cluster::embedded::link::Link;
use crate::cluster::gate::Gate;
use crate::cluster::identity::Identity;
use crate::cluster::leader::application::Application;
use crate::cluster::leader::evaluator::Evaluator;
use crate::cluster::member::Member;
use crate::cluster::options::ClusterOptions;
use crate::cluster::peers::Peers;
use crate::cluster::router::Router;
use crate::cluster::transport::Wires;
use crate::cluster::upkeep::lost_log;
use crate::cluster::{address, stores};
use crate::consensus::Node;
use crate::error::{Error, Result, failed};
use crate::ids::GroupId;
use crate::log::RaftLog;
use crate::log::directory::create_dir;
use crate::machine::{Handler, SnapshotPolicy};
use crate::store::TableMachine;
use parking_lot::Mutex;
use slotcask_io::Env;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::thread::JoinHandle;
use tokio::runtime::Runtime;
use tokio::sync::{Semaphore, oneshot, watch};

/// Number of consensus threads. Application requests must never block them.
const THREADS: usize = 4;

pub(crate) struct Threads {
    pub runtime: Runtime,
    pub evaluator: JoinHandle<()>,
    /// Ends the evaluator when it is dropped.
    pub ends: oneshot::Sender<()>,
}

/// Locks the directory, and listens at the address of its member. A plain store in the directory becomes the state of a
/// new member.
fn open(env: &Env, dir: &Path, options: &ClusterOptions) -> Result<(RaftLog, Identity, Listening)> {
    let listen_at = |address: &String| match options.listen {
        Some(local) => {
            Ok(Listening { address: address.clone(), ..address::listen_on(&local.to_string())? })
        }
        None => address::listen_on(address),
    };
    let listen = |known: Option<&Identity>| match (known, &options.advertise) {
        (Some(known), Some(address)) if known.address != *address => {
            let reason = format!(
                "{} belongs to the member at {}, not at {address}: start it with its address, or give the new one an empty directory",
                dir.display(),
                known.address
            );
            Err(Error::Founding { reason })
        }
        (Some(known), _) => listen_at(&known.address),
        (None, Some(address)) => listen_at(address),
        (None, None) if options.listen.is_some() => {
            let reason = "it listens at an address that is not on the list: advertise the one by which the others reach it";
            Err(Error::Founding { reason: reason.to_owned() })
        }
        (None, None) => address::listen_on_any(env, &options.founders),
    };
    let mut listening = None;
    if stores::is_plain(env, dir)? {
        let Listening { address, .. } = listening.insert(listen(None)?);
        if !options.founders.contains(address) {
            let reason = format!(
                "{} holds a store, which only a founding member can bring: put {address} on the list, or name an empty directory",
                dir.display()
            );
            return Err(Error::Founding { reason });
        }
        stores::convert(env, dir, address, options.on_restore)?;
    }
    stores::convert_restored(env, dir, options.on_restore)?;
    stores::finish_conversion(env, dir)?;
    // Refuses a wrong key before a missing log is created with it.
    if Identity::read(env, dir)?.is_none() {
        stores::check_new(env, dir)?;
    }
    create_dir(env, dir)?;
    let log = RaftLog::open_in(env.clone(), dir.join("log"), options.log.clone())?;
    let known = Identity::read(env, dir)?;
    let listening = listening.map_or_else(|| listen(known.as_ref()), Ok)?;
    let identity = match known {
        Some(known) => known,
        None => {
            let new = Identity::new(env, listening.address.clone());
            new.save(env, dir)?;
            new
        }
    };
    Ok((log, identity, listening))
}

pub(crate) fn start(
    dir: &Path,
    options: &ClusterOptions,
    application: Arc<dyn Application>,
) -> Result<(Link, Threads)> {
    let env = options.env();
    let dir = env.disk.absolute(dir)?;
    let (log, identity, Listening { listener, is_unresolved, .. }) = open(&env, &dir, options)?;
    check_not_replaced(&env, &dir)?;
    let claims = Mutex::new(Claims::read(&env, &dir)?);
    let guarded = slotcask::driven::guarded(options.store.clone());
    let machine = TableMachine::open(&env, dir.join("data"), guarded);
    let machine = machine.map_err(|error| match error {
        Error::Store(slotcask::Error::CopiedDirectory { .. }) => stores::copied(&env, &dir),
        error => error,
    })?;
    if identity.has_store || claims.lock().is_unconfirmed {
        stores::begin_log(&log, &machine, identity.id)?;
    }
    let policy = SnapshotPolicy::never().keep(1);
    let handler = Arc::new(Handler::new(&env, machine, dir.join("snapshots"), policy)?);
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(THREADS)
        .thread_name("cluster")
        .enable_all()
        .build()
        .map_err(|error| failed("start threads", error))?;
    let [peers, neighbours] = [identity.cluster, None].map(|cluster| {
        let mut peers = Peers::new(&env, options.secrets.clone(), cluster);
        peers.source = options.listen.map(|local| local.ip());
        Arc::new(peers)
    });
    let wires = Arc::new(Wires(Arc::clone(&peers)));
    let started = Node::start(identity.id, log.group(GroupId(0)), handler, wires, &options.node);
    let node = Arc::new(runtime.block_on(started).map_err(|error| match error {
        Error::LostLog { .. } => lost_log(),
        Error::Consensus { action, reason } => failed(
            action,
            format!("{reason}; if files of this member are lost, start it with an empty directory"),
        ),
        error => error,
    })?);
    let mut run = [0; 8];
    env.entropy.fill(&mut run);
    let clocks = Arc::new(Clocks::new(identity.id, Arc::clone(&env.clock)));
    let (run, agreed) = (u64::from_le_bytes(run), Some(Arc::clone(&clocks)));
    let application = (application, options.route.clone());
    let evaluator =
        Evaluator::of_member(Arc::clone(&node), application, run, agreed, options.disk_reserve);
    let inside = runtime.enter();
    let (leader, limit) = (Arc::clone(&evaluator), options.request_timeout);
    let router = Router::start(Arc::clone(&node), leader, Arc::clone(&peers), limit);
    let member = Arc::new(Member {
        env,
        dir,
        founders: options.founders.clone(),
        labels: options.labels.clone(),
        reporter: std::sync::OnceLock::new(),
        heartbeat: options.node.election * 3 / 4,
        identity: Mutex::new(identity),
        log,
        node,
        peers,
        neighbours,
        evaluator: Arc::clone(&evaluator),
        router,
        clocks,
        listener: options.listener.clone(),
        election: Mutex::default(),
        replacing: Mutex::default(),
        founding_delay: options.founding_delay,
        permit: Mutex::new(options.permit),
        failover_time: options.node.election * 10,
        has_unresolved_name: is_unresolved,
        claims,
        gate: Gate::new(options.connections_max),
        counting: Semaphore::new(COUNTS_MAX),
        heard: Mutex::default(),
        upgraded: Mutex::default(),
        pool: Default::default(),
        warnings: Mutex::default(),
        outboxes: Mutex::default(),
        // The purger starts before the archiver.
        archived: AtomicU64::new(if options.has_archive() { 0 } else { u64::MAX }),
        is_stopping: AtomicBool::new(false),
        answering: AtomicUsize::new(0),
        refused_at: Mutex::default(),
        trouble: watch::Sender::new(None),
        changing: tokio::sync::Mutex::default(),
    });
    listener.set_nonblocking(true).map_err(|error| failed("listen", error))?;
    let listener = tokio::net::TcpListener::from_std(listener);
    let listener = listener.map_err(|error| failed("listen", error))?;
    tokio::spawn(member.node.guarded(Arc::clone(&member).accept(listener)));
    let (joining, given) = (Arc::clone(&member), options.clone());
    tokio::spawn(member.node.guarded(async move {
        if let Err(error) = joining.join(&given).await {
            joining.trouble.send_replace(Some(error));
        }
    }));
    tokio::spawn(member.node.guarded(Arc::clone(&member).probe()));
    member.start_upkeep(options.disk_reserve);
    drop(inside);
    let (ends, ended) = oneshot::channel();
    let (handle, node) = (runtime.handle().clone(), Arc::clone(&member.node));
    // The evaluator gets its own thread, because requests may read the disk.
    let evaluator =
        std::thread::Builder::new().name("cluster-leader".to_owned()).spawn(move || {
            handle.block_on(async {
                tokio::select! {
                    () = node.guarded(evaluator.serve()) => {}
                    _ = ended => {}
                }
            });
        });
    let evaluator = evaluator.map_err(|error| failed("start threads", error))?;
    Ok((
        Link { member, runtime: runtime.handle().clone(), deadline: None },
        Threads { runtime, evaluator, ends },
    ))
}
