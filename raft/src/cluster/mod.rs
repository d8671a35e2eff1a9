//! A store that is replicated on several machines and survives the loss of a minority of them.
//!
//! Each machine runs one member, a [`Cluster`]. The members elect a leader. A write is answered when it is durable on a
//! majority. If the leader is lost, the others elect another one within seconds.
//!
//! ```
//! use slotcask::Secret;
//! use slotcask_raft::{Cluster, ClusterOptions};
//! use std::time::Duration;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! # let (path, addresses) = (dir.path(), ["127.0.0.1:0"]);
//! // The same on each machine, with addresses such as ["db1:7070", "db2:7070", "db3:7070"].
//! let options = ClusterOptions::new(addresses, Secret::new(b"a secret that the members share")?);
//! let cluster = Cluster::open(path, &options)?;
//! cluster.wait_ready(Duration::from_secs(60))?;
//!
//! let accounts = cluster.map::<String, i64>("accounts")?;
//! accounts.put("ann", &100)?; // durable on a majority when this returns
//! cluster.transact(|tx| {
//!     let ann = tx.get(&accounts, "ann")?.unwrap_or(0);
//!     tx.put(&accounts, "ann", &(ann - 30))?;
//!     tx.put(&accounts, "bob", &30)
//! })?;
//! assert_eq!(accounts.get("ann")?, Some(70)); // the same on every member
//! cluster.stop()?;
//! # Ok(())
//! # }
//! ```

mod adding;
mod address;
#[cfg(feature = "archive")]
mod archiving;
mod broadcast;
mod change;
mod claims;
mod clocks;
mod comparison;
mod copies;
mod embedded;
mod founding;
#[doc(hidden)]
pub mod gate;
mod health;
pub(crate) mod identity;
mod leader;
mod member;
mod neighbours;
mod options;
mod peers;
mod probes;
mod purging;
mod reads;
mod releases;
#[cfg(feature = "archive")]
pub(crate) mod restoring;
mod router;
mod start;
mod status;
mod stores;
#[cfg(feature = "archive")]
mod succession;
mod timers;
mod transport;
pub mod upkeep;
pub mod watch;
pub(crate) mod wire;

pub use change::Change;
pub use comparison::Comparison;
pub use embedded::{
    Batch, ClusterTable, ClusterView, ClusterWatcher, Held, IndexedMap, Job, Leases, Lock, Map,
    MapView, Queue, Snapshot, Transaction,
};

pub use leader::application::{Application, Evaluated, Extension, Route};
pub use leader::evaluator::Evaluator;
pub use leader::uncommitted::Uncommitted;
pub use options::ClusterOptions;
pub use reads::Reading;
#[cfg(feature = "archive")]
pub use restoring::open_archive;
pub use status::{ClusterStatus, MemberStatus};
pub use stores::{is_store_of_member, leave, leave_in, reset, reset_in, reset_with};
#[cfg(feature = "archive")]
pub use succession::restore_if_empty;

use crate::cluster::embedded::link::Link;
use crate::cluster::leader::job;
use crate::cluster::router::Trip;
use crate::cluster::start::Threads;
use crate::error::{Error, Result, failed};
use bytes::Bytes;
use parking_lot::Mutex;
use slotcask::Store;
use std::fmt;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A leader counts as lost after this much silence, or after twice the maximum election timeout if that is longer.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// Polling interval of [`Cluster::wait_ready`].
const READY_EVERY: Duration = Duration::from_millis(5);

/// Maximum wait for a member's tasks to end during a stop.
const TASKS_END_WITHIN: Duration = Duration::from_secs(1);

/// A future for the result of a request or a membership change. It can be awaited on any runtime. Dropping it
/// ends the work: a request that has not reached the leader is not sent any more.
pub type Running<T = Bytes> = Pin<Box<dyn Future<Output = Result<T>> + Send>>;

/// One member of a cluster. It is cheap to clone, and takes part until it is stopped or its last clone is dropped. The
/// [module](self) has an example.
#[derive(Clone)]
pub struct Cluster {
    link: Link,
    /// Time without a sign of life after which the leader counts as lost.
    silence_max: Duration,
    life: Arc<Life>,
}

/// Stops the member when it is dropped.
struct Life {
    link: Link,
    /// `None` once the member has stopped.
    threads: Mutex<Option<Threads>>,
    #[cfg(feature = "archive")]
    archiver: std::sync::OnceLock<slotcask::archive::Archiver>,
}

/// Aborts a task when it is dropped.
struct Task<T>(tokio::task::JoinHandle<T>);

impl<T> Task<Result<T>> {
    async fn result(mut self, action: &'static str) -> Result<T> {
        (&mut self.0).await.map_err(|error| failed(action, error))?
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The placeholder application of [`Cluster::open`]. It answers nothing, leaving requests to a leader that runs a real
/// application.
struct NoApplication;

impl Application for NoApplication {
    fn run(&self, _: &Store, _: &[Bytes], _: usize) -> Evaluated {
        Evaluated::default()
    }
}

/// Runs `f`, which blocks on a runtime. If the caller is inside a runtime, where blocking is forbidden, `f` runs on a
/// new thread.
fn outside_runtimes<T: Send>(f: impl FnOnce() -> T + Send) -> T {
    if tokio::runtime::Handle::try_current().is_err() {
        return f();
    }
    let joined = std::thread::scope(|scope| scope.spawn(f).join());
    joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

impl Cluster {
    /// Starts a member with the files in `dir`, which is created if it is missing. Returns before the member belongs to a
    /// cluster: see [`Cluster::wait_ready`].
    ///
    /// The directory of one founding member may hold a plain store. A copy of that store becomes the first state of the
    /// cluster, and the store itself moves to `before-cluster` in that directory.
    ///
    /// # Errors
    /// If the directory belongs to something else, or is in use; if no address can be used; errors of the store.
    pub fn open(dir: impl AsRef<Path>, options: &ClusterOptions) -> Result<Self> {
        Self::start(dir, options, Arc::new(NoApplication))
    }

    /// As [`Cluster::open`], with an application. While this member leads, `application` answers the [`Cluster::run`]
    /// requests of all members.
    ///
    /// # Errors
    /// As [`Cluster::open`].
    pub fn start(
        dir: impl AsRef<Path>,
        options: &ClusterOptions,
        application: Arc<dyn Application>,
    ) -> Result<Self> {
        let dir = dir.as_ref();
        #[cfg(feature = "archive")]
        if let Some(archive) = &options.archive {
            archive.validate().map_err(|error| archiving::of_archive(&error))?;
        }
        let (link, threads) = outside_runtimes(|| start::start(dir, options, application))?;
        let silence_max = SILENCE_MAX.max(options.node.election * 4);
        let life = Arc::new(Life {
            link: link.clone(),
            threads: Mutex::new(Some(threads)),
            #[cfg(feature = "archive")]
            archiver: std::sync::OnceLock::new(),
        });
        #[cfg(feature = "archive")]
        if let Some(archiver) = archiving::start(&link.member, &link.runtime, options)
            .map_err(|error| archiving::of_archive(&error))?
        {
            life.archiver.get_or_init(|| archiver);
        }
        Ok(Self { link, silence_max, life })
    }

    /// Sends a request to the leader, and returns the answer of the leader's [`Application`]. The request is then
    /// durable on a majority. Await the result promptly: a member that loses the lead retries only then.
    ///
    /// # Errors
    /// After [`Error::NotLeader`], the request definitely had no effect: no leader was found for 5 seconds. The same
    /// holds after [`Error::DiskLow`] and [`Error::LogFull`]. After [`Error::Consensus`], it may have been applied, or may
    /// still be.
    pub fn run(&self, request: impl Into<Bytes>) -> Running {
        let (router, job) =
            (Arc::clone(&self.link.member.router), job::Job::Application(request.into()));
        if self.leads_in().is_some() && self.life.threads.lock().is_some() {
            return router.run_here(self.link.runtime.clone(), job);
        }
        self.spawn("run a request", async move { Ok(router.run(Trip::Once, job).await?.0) })
    }

    /// As [`Cluster::run`], for a request that changes nothing. The request travels alone, so it delays no other request if
    /// the leader answers it with [`Application::read`]. It is sent again if its answer is lost.
    ///
    /// # Errors
    /// As [`Cluster::run`].
    pub fn run_read(&self, request: impl Into<Bytes>) -> Running {
        let (router, job) =
            (Arc::clone(&self.link.member.router), job::Job::Application(request.into()));
        self.spawn("run a request", async move { Ok(router.run(Trip::Alone, job).await?.0) })
    }

    /// As [`Cluster::run_read`], for requests that the leader answers at once. They share their messages with each other,
    /// and never wait behind a request of [`Cluster::run`].
    ///
    /// # Errors
    /// As [`Cluster::run`].
    pub fn run_quick(&self, request: impl Into<Bytes>) -> Running {
        let (router, job) =
            (Arc::clone(&self.link.member.router), job::Job::Application(request.into()));
        self.spawn("run a request", async move { Ok(router.run(Trip::Quick, job).await?.0) })
    }

    /// Returns the current term if this member believes that it leads. [`Cluster::read`] confirms that.
    #[must_use]
    pub fn leads_in(&self) -> Option<u64> {
        self.link.member.node.leads_in()
    }

    /// Returns a snapshot of this member's store for linearizable reads on any thread. Concurrent calls share one round trip
    /// to the leader, and do not wait for the requests that the leader runs.
    ///
    /// # Errors
    /// [`Error::NotLeader`] after 5 seconds without a leader, and [`Error::Stopped`]. After other errors, use
    /// [`Cluster::run_read`]: [`Error::TimedOut`] if this member lags by a quarter of a second, [`Error::NotReady`] if a
    /// [shared setting](ClusterOptions::shared_setting) differs from the leader's, and errors of the store.
    pub fn read(&self) -> Running<Reading> {
        // Tokio reads the clock of the current runtime, and the caller's may be paused.
        let _inside = self.link.runtime.enter();
        match self.link.member.check_settings() {
            Ok(()) => Box::pin(self.link.member.router.read(false)),
            Err(error) => Box::pin(std::future::ready(Err(error))),
        }
    }

    /// As [`Cluster::read`], but the result is [settled](Reading::is_settled). Waits for the requests that the leader runs.
    ///
    /// # Errors
    /// As [`Cluster::read`].
    pub fn settle(&self) -> Running<Reading> {
        self.spawn("read", Arc::clone(&self.link.member.router).settle(false))
    }

    /// Changes the members, or the leader.
    ///
    /// # Errors
    /// [`Error::Consensus`] with the reason and the remedy. Repeat the change if the leader was lost.
    pub fn change(&self, change: Change) -> Running<()> {
        self.spawn("change the members", Arc::clone(&self.link.member).change(change))
    }

    /// Makes each member compute a digest of all its rows as of the same entry, and returns the digests. Writes may
    /// continue meanwhile.
    ///
    /// # Errors
    /// As [`Cluster::run`].
    pub fn compare(&self) -> Running<Comparison> {
        self.spawn("compare the members", Arc::clone(&self.link.member).compare_members())
    }

    /// Returns the number of members besides the leader that have all writes that were answered so far. Waits up to
    /// `within` until there are `wanted` of them, but not for members that do not answer.
    pub fn copies(&self, wanted: usize, within: Duration) -> Running<usize> {
        let member = Arc::clone(&self.link.member);
        self.spawn("count copies", async move { Ok(member.copies(wanted, within).await) })
    }

    /// Returns the index of the last entry in this member's log, and whether that log is too full for commands.
    #[doc(hidden)]
    #[must_use]
    pub fn log_state(&self) -> (u64, bool) {
        let node = &self.link.member.node;
        (node.log().state().last.map_or(0, |last| last.index), node.is_nearly_full())
    }

    /// Sets the source of a short text that each other member fetches once a second, and shows as
    /// [`MemberStatus::report`]. `report` must not block. Only the first call has an effect.
    pub fn report_with(&self, report: impl Fn() -> String + Send + Sync + 'static) {
        self.link.member.reporter.get_or_init(|| probes::Reporter(Box::new(report)));
    }

    /// Sends a message to [`ClusterOptions::on_broadcast`] of all other members, bypassing the log. Returns at once. A
    /// sender's messages arrive in order. An unreachable member misses them.
    pub fn broadcast(&self, message: impl Into<Bytes>) {
        self.link.member.broadcast(&self.link.runtime, &message.into());
    }

    fn spawn<T: Send + 'static>(
        &self,
        action: &'static str,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Running<T> {
        let work = self.link.member.node.guarded(work);
        let task =
            self.life.threads.lock().as_ref().map(|threads| Task(threads.runtime.spawn(work)));
        Box::pin(async move {
            match task {
                Some(task) => task.result(action).await,
                None => Err(Error::Stopped),
            }
        })
    }

    /// Returns whether this member belongs to a founded cluster, which may have no leader at the moment.
    #[must_use]
    pub fn is_member(&self) -> bool {
        let member = &self.link.member;
        // A new member knows the leader before it has the entry that adds it.
        let is_listed = member.node.state().members.contains_key(&member.node.id());
        // A new member is listed as soon as it has received its copy of the store, before it has installed the copy.
        is_listed && !member.is_gathering() && member.node.handler().last_applied().is_some()
    }

    /// Waits until this member belongs to a cluster with a leader that it can reach.
    ///
    /// # Errors
    /// [`Error::Founding`] if it cannot take part, for example if the members were started with different lists.
    /// [`Error::NotReady`] once `within` has passed; that error names the missing members.
    pub fn wait_ready(&self, within: Duration) -> Result<()> {
        let (member, until) = (&self.link.member, self.link.now().saturating_add(within));
        loop {
            if let Some(trouble) = member.trouble.borrow().clone() {
                return Err(trouble);
            }
            if member.is_stopping.load(Ordering::Relaxed) {
                return Err(Error::Stopped);
            }
            let leader = member.leader(self.silence_max);
            if leader.is_some_and(|id| member.reaches(id)) && self.is_member() {
                return Ok(());
            }
            if self.link.now() >= until {
                let mut reasons = vec![
                    leader.map_or("it knows no leader", |_| "it cannot use its leader").to_owned(),
                ];
                reasons.extend(member.warnings.lock().values().cloned());
                return Err(Error::NotReady { reason: reasons.join("; ") });
            }
            std::thread::sleep(READY_EVERY);
        }
    }

    /// Returns the state of the cluster as this member sees it. A leader that has lost its majority, or has been silent
    /// for 3 seconds, is not reported.
    #[must_use]
    pub fn status(&self) -> ClusterStatus {
        self.link.member.status(self.silence_max)
    }

    /// Returns this member's local store, which may lack the latest writes. It refuses writes, new tables and `close`
    /// with [`slotcask::Error::ClusterMember`]. The store is closed when a copy from the leader replaces it; call this
    /// method again to get the new one.
    #[must_use]
    pub fn store(&self) -> Store {
        self.link.member.node.handler().machine().store()
    }

    /// Blocks until this member has applied the entry at `index`. Returns the index of the last applied entry, or
    /// `None` if `within` passes first.
    #[must_use]
    pub fn wait_for_entry(&self, index: u64, within: Duration) -> Option<u64> {
        self.link.member.node.handler().wait_applied(index, within).ok().map(|last| last.index)
    }

    /// Stops the member. A leader first hands over to another member. No-op if this member has already stopped.
    ///
    /// # Errors
    /// If the store or the log cannot be closed.
    pub fn stop(&self) -> Result<()> {
        self.life.stop()
    }

    /// As [`Cluster::stop`], under the name that a store has for it.
    ///
    /// # Errors
    /// As [`Cluster::stop`].
    pub fn close(&self) -> Result<()> {
        self.stop()
    }
}

impl Life {
    fn stop(&self) -> Result<()> {
        let Some(threads) = self.threads.lock().take() else { return Ok(()) };
        outside_runtimes(|| self.end(threads))
    }

    fn end(&self, threads: Threads) -> Result<()> {
        self.link.member.pool.wait_undone();
        #[cfg(feature = "archive")]
        if let Some(Err(error)) = self.archiver.get().map(|it| it.stop(archiving::STOP_TIME)) {
            tracing::warn!(%error, "the next leader uploads the rest");
        }
        self.link.member.is_stopping.store(true, Ordering::Relaxed);
        let node = &self.link.member.node;
        threads.runtime.block_on(async {
            let state = node.state();
            let heir = state
                .matched
                .iter()
                .filter(|(id, _)| **id != node.id() && state.voters.contains(*id));
            if let Some((heir, _)) = heir.max_by_key(|(_, matched)| **matched)
                && state.leader == Some(node.id())
            {
                // If the transfer fails, the other members elect a leader after their timeout.
                drop(self.link.member.hand_over(*heir).await);
                self.link.member.answer_last().await;
            }
            drop(node.stop().await);
        });
        drop(threads.ends);
        // A panic was logged when it happened.
        let _ = threads.evaluator.join();
        // Waits until the address is free again.
        threads.runtime.shutdown_timeout(TASKS_END_WITHIN);
        node.handler().machine().close()?;
        self.link.member.log.close()
    }
}

impl Drop for Life {
    fn drop(&mut self) {
        if let Err(error) = self.stop() {
            tracing::error!(%error, "a member could not be stopped cleanly; the next start recovers it");
        }
    }
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").field("member", &self.link.member).finish_non_exhaustive()
    }
}
