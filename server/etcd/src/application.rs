//! Evaluates etcd commands on the leader of a cluster that also runs another application.

use crate::restored::skipping;
use crate::stored::{Ahead, Stored};
use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use slotcask::Store;
use slotcask_io::{Clock, Env, OsOptions};
use slotcask_mvcc::wire::{Command, Empty, Outcome, Principal, Reply, Request};
use slotcask_mvcc::{BatchContext, Error, Machine, Renewal, Renewals, Result, State, View};
use slotcask_raft::cluster::{
    Application, Cluster, Evaluated, Extension, Route, Running, Uncommitted,
};
use slotcask_raft::store::WriteSet;
use std::fmt;
use std::sync::{Arc, OnceLock, Weak};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

/// Prefix that marks a request as an etcd command.
const TAG: &[u8] = b"\xe7etcd";
/// Maximum size of a request that renews a lease.
const RENEWAL_LEN_MAX: usize = TAG.len() + 13;
/// Maximum number of threads that read the tables for renewals.
const READERS: usize = 4;
/// Bytes reserved in a write set for the table names.
const NAMES_LEN: usize = 256;

pub(crate) fn encode(command: Command, caller: Option<Principal>) -> Bytes {
    let request = Request { command: Some(command), caller };
    let mut bytes = Vec::with_capacity(TAG.len() + request.encoded_len());
    bytes.extend_from_slice(TAG);
    request.encode(&mut bytes).expect("a vector grows");
    bytes.into()
}

/// Returns whether the command helps to free space, and so must be accepted on a nearly full disk.
const fn is_cleanup(command: &Command) -> bool {
    use Command::{Alarm, Barrier, Compact, Delete, Revoke, Tick};
    matches!(command, Alarm(_) | Barrier(_) | Compact(_) | Delete(_) | Revoke(_) | Tick(_))
}

fn decode(request: &Bytes) -> Option<(Command, Option<Principal>)> {
    let Request { command, caller } = Request::decode(request.slice(TAG.len()..)).ok()?;
    Some((command?, caller))
}

/// Finishes a renewal with the tables of `store`.
fn finish(renewal: Renewal, store: &Store) -> Result<Outcome> {
    let tables = Stored::open(store)?;
    let state = State::read(&tables)?;
    let (revision, sequence) = (state.revision, state.sequence);
    let reply = Some(renewal.finish(&View::new(&tables, state))?);
    Ok(Outcome { reply, revision, sequence, is_unfinished: false })
}

/// The outcome of a command that an error of the tables has kept from running.
fn outcome_of(error: Error) -> Outcome {
    let reply = match error {
        Error::Changed => Reply::Again(Empty {}),
        error => Reply::Failed(error.into()),
    };
    Outcome { reply: Some(reply), ..Outcome::default() }
}

/// Runs etcd's commands on the leader of a cluster. Every member must have its [route](EtcdExtension::route), even
/// without a port for etcd's API.
pub struct EtcdExtension {
    machine: Mutex<Machine>,
    renewals: Renewals,
    readers: Arc<Semaphore>,
    cluster: OnceLock<Weak<Cluster>>,
    clock: Arc<dyn Clock>,
}

impl EtcdExtension {
    /// Creates the extension.
    #[must_use]
    pub fn new() -> Arc<Self> {
        let clock = Env::system(OsOptions::default()).clock;
        let machine = Machine::default();
        let (renewals, machine) = (machine.renewals(), Mutex::new(machine));
        let readers = Arc::new(Semaphore::new(READERS));
        Arc::new(Self { machine, renewals, readers, cluster: OnceLock::new(), clock })
    }

    /// The route for [`ClusterOptions::route`](slotcask_raft::ClusterOptions::route). Its tag is `\xe7etcd`.
    #[must_use]
    pub fn route(self: &Arc<Self>) -> Route {
        Route::new(TAG, self.clone())
    }

    /// Connects this extension to the member that was started with it. Stop the member before its last reference is
    /// dropped.
    pub fn attach(&self, cluster: &Arc<Cluster>) {
        self.cluster.get_or_init(|| Arc::downgrade(cluster));
    }
}

impl Extension for EtcdExtension {
    /// Renews a lease beside the batches, which a long script may hold up for more than the lease's time to live. Returns
    /// `None` for other requests.
    fn read(&self, request: &Bytes) -> Option<Running> {
        let short = Some(request).filter(|it| it.len() <= RENEWAL_LEN_MAX);
        let Command::Renew(lease) = decode(short?)?.0 else { return None };
        let cluster = self.cluster.get()?.upgrade()?;
        let renewal = self.renewals.begin(cluster.leads_in()?, lease.id, self.clock.monotonic());
        let (confirmed, readers) = (cluster.read(), Arc::clone(&self.readers));
        Some(Box::pin(async move {
            let store = confirmed.await?.store().clone();
            let turn = readers.acquire_owned().await;
            let finished = spawn_blocking(move || {
                let _turn = turn;
                finish(renewal, &store)
            });
            let finished = finished.await.map_err(|_| slotcask_raft::Error::Stopped)?;
            Ok(finished.unwrap_or_else(outcome_of).encode_to_vec().into())
        }))
    }

    fn run(
        &self,
        leader: (&Store, u64),
        requests: &[Bytes],
        set: &mut WriteSet,
        room: usize,
    ) -> Vec<Bytes> {
        self.run_ahead(leader, &Uncommitted::default(), requests, set, room)
    }

    fn run_ahead(
        &self,
        (store, term): (&Store, u64),
        uncommitted: &Uncommitted,
        requests: &[Bytes],
        set: &mut WriteSet,
        room: usize,
    ) -> Vec<Bytes> {
        let refuse = |error| vec![outcome_of(error).encode_to_vec().into(); requests.len()];
        let Some(commands) = requests.iter().map(decode).collect::<Option<Vec<_>>>() else {
            return refuse(Error::Store("a member of another release sent a command".to_owned()));
        };
        let room = room.saturating_sub(set.size() + NAMES_LEN);
        let (now, is_shared) = (self.clock.monotonic(), !set.is_empty());
        let context = BatchContext { term, now, room, is_shared };
        let mut machine = self.machine.lock();
        let mut each = commands.iter().map(|(command, caller)| (command, caller.as_ref()));
        let is_restored = || {
            let cluster = self.cluster.get().and_then(Weak::upgrade);
            cluster.map_or(Ok(false), |it| it.is_restored().map_err(|_| Error::Changed))
        };
        let run = |tables: Stored| {
            // The original of a restored cluster may have begun to use this API after its backup.
            if !tables.exist() && is_restored()? {
                return Ok((vec![outcome_of(Error::Changed); requests.len()], skipping(&tables)?));
            }
            machine.run_as(&Ahead(&tables, uncommitted), &mut each, context)
        };
        let (outcomes, writes) = match Stored::open(store).and_then(run) {
            Ok(evaluated) => evaluated,
            Err(error) => return refuse(error),
        };
        if machine.has_users() && store.open_cask(Cluster::ETCD_USERS_TABLE).is_err() {
            set.create_ordered(Cluster::ETCD_USERS_TABLE);
        }
        if machine.has_doubts() {
            set.mark_as_barrier();
        }
        let mut last = None;
        for (table, key, value) in writes.iter() {
            if last.replace(table) != Some(table) {
                set.create_ordered(table.name());
            }
            match value {
                Some(value) => set.put(table.name(), key, value, None),
                None => set.delete(table.name(), key),
            }
        }
        if !is_shared && commands.iter().all(|(command, _)| is_cleanup(command)) {
            set.mark_as_cleanup();
        }
        outcomes.iter().map(|outcome| outcome.encode_to_vec().into()).collect()
    }
}

/// An application with an [`EtcdExtension`] around it. Requests that do not begin with the bytes `\xe7etcd` go to the
/// wrapped application, and share batches with the etcd commands.
pub struct Routed {
    other: Arc<dyn Application>,
    etcd: Arc<EtcdExtension>,
    route: Route,
}

impl Routed {
    /// Creates the application. It evaluates no command before [`Routed::attach`].
    pub fn new(other: Arc<dyn Application>) -> Arc<Self> {
        let etcd = EtcdExtension::new();
        Arc::new(Self { other, route: etcd.route(), etcd })
    }

    /// As [`EtcdExtension::attach`].
    pub fn attach(&self, cluster: &Arc<Cluster>) {
        self.etcd.attach(cluster);
    }
}

impl Application for Routed {
    fn read(&self, request: &Bytes) -> Option<Running> {
        if self.route.takes(request) { self.etcd.read(request) } else { self.other.read(request) }
    }

    fn run(&self, store: &Store, requests: &[Bytes], room: usize) -> Evaluated {
        if !requests.iter().any(|request| self.route.takes(request)) {
            return self.other.run(store, requests, room);
        }
        let term = self.etcd.cluster.get().and_then(Weak::upgrade).map(|it| it.status().term);
        let run = |term| self.route.run(&*self.other, (store, term), requests, room);
        term.map(run).unwrap_or_default()
    }
}

impl fmt::Debug for EtcdExtension {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EtcdExtension").finish_non_exhaustive()
    }
}

impl fmt::Debug for Routed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Routed").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use slotcask_mvcc::wire::PutRequest;
    use slotcask_raft::ClusterOptions;
    use std::time::Duration;

    #[derive(Debug)]
    struct Echo;

    impl Application for Echo {
        fn run(&self, _: &Store, requests: &[Bytes], _: usize) -> Evaluated {
            Evaluated { answers: requests.to_vec(), ..Evaluated::default() }
        }
    }

    #[test]
    fn routed_runs_etcd_commands_beside_the_wrapped_application() {
        let (dir, routed) = (tempfile::tempdir().unwrap(), Routed::new(Arc::new(Echo)));
        let secret = slotcask::Secret::new(b"a secret that the members share").unwrap();
        let options = ClusterOptions::new(["127.0.0.1:0"], secret);
        let cluster = Arc::new(Cluster::start(dir.path(), &options, routed.clone()).unwrap());
        routed.attach(&cluster);
        cluster.wait_ready(Duration::from_secs(60)).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let ask = |request: Bytes| runtime.block_on(cluster.run(request)).unwrap();
        let put =
            encode(Command::Put(PutRequest { key: "k".into(), ..PutRequest::default() }), None);
        let revisions = [put.clone(), put].map(|put| Outcome::decode(ask(put)).unwrap().revision);
        assert_eq!((revisions, ask("plain".into())), ([2, 3], "plain".into()));
        cluster.stop().unwrap();
    }
}
