//! Answers that wait for followers: the answers to writes under `--sync-replicas`, and the answer to `WAIT`. They
//! occupy no thread.

use crate::backend::durable::{Synced, accepted};
use crate::commands::CommandError;
use crate::drain::Drain;
use crate::server::Server;
use crate::words::{integer, is};
use parking_lot::Mutex;
use slotcask::{Error, Leader, SyncLevel, Ticket};
use slotcask_resp::{Arguments, Replies};
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Interval between two checks of the followers while the server stops.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Maximum duration of `WAIT` after the client has closed its side of the connection.
const HALF_CLOSED: Duration = Duration::from_secs(10);

/// Last sequences by shard that followers must confirm.
pub type Sequences = Vec<(u32, u64)>;

/// The sequences of tickets.
pub fn sequences_of(tickets: &[Ticket]) -> Sequences {
    tickets.iter().map(|ticket| (ticket.shard(), ticket.sequence())).collect()
}

/// Followers that must have a write before it is answered.
#[derive(Debug, Clone)]
pub struct Replicas {
    /// The leader that serves these followers.
    pub leader: Arc<Leader>,
    /// Required number of followers.
    pub count: usize,
    /// Maximum wait of a write.
    pub timeout: Duration,
}

/// The followers that a server waits for, and the writes that they still lack after the timeout.
#[derive(Debug)]
pub(crate) struct Demand {
    replicas: Replicas,
    /// Whether `overdue` has any. Every write reads it.
    has_overdue: AtomicBool,
    overdue: Mutex<Sequences>,
}

impl Demand {
    pub(crate) fn new(replicas: Replicas) -> Self {
        Self { replicas, has_overdue: false.into(), overdue: Mutex::default() }
    }

    /// Number of followers that confirm all `sequences`, if that is too few.
    fn lacks(&self, sequences: &[(u32, u64)]) -> Option<usize> {
        let Replicas { leader, count, .. } = &self.replicas;
        Some(leader.count_confirming(sequences, leader.sync_level())).filter(|it| it < count)
    }

    /// Refuses a write before it runs, while followers lack one that has timed out. Until then writes run and wait, so
    /// that a follower's restart fails none.
    #[inline]
    pub(crate) fn admit(&self) -> Result<(), CommandError> {
        if !self.has_overdue.load(Relaxed) {
            return Ok(());
        }
        let mut overdue = self.overdue.lock();
        if self.lacks(&overdue).is_none() {
            overdue.clear();
        }
        self.has_overdue.store(!overdue.is_empty(), Relaxed);
        if overdue.is_empty() { Ok(()) } else { Err(CommandError::NoReplicas(self.replicas.count)) }
    }

    /// Waits until enough followers have confirmed the sequences, until the timeout after `began`, or until the server
    /// stops with too few followers connected.
    pub(crate) async fn confirm(
        &self,
        sequences: Sequences,
        began: Instant,
        drain: &Drain,
    ) -> Synced {
        let Replicas { leader, count: wanted, timeout } = &self.replicas;
        let confirmed = leader.confirmed(&sequences, *wanted, leader.sync_level());
        let hopeless = async {
            drain.begun().await;
            while sequences.iter().all(|(shard, _)| self.lacks(&[(*shard, 0)]).is_none()) {
                tokio::time::sleep(LOOK_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            Ok(()) = timeout_at(began + *timeout, confirmed) => return Ok(()),
            _ = timeout_at(began + *timeout, hopeless) => {}
        }
        let Some(have) = self.lacks(&sequences) else { return Ok(()) };
        let confirming = |at: &(u32, u64)| self.lacks(&[*at]).unwrap_or(*wanted);
        let (shard, sequence) =
            sequences.iter().copied().min_by_key(confirming).unwrap_or_default();
        let mut overdue = self.overdue.lock();
        *overdue = sequences;
        self.has_overdue.store(true, Relaxed);
        Err(Error::NotEnoughReplicas { shard, sequence, have, wanted: *wanted })
    }
}

/// Maximum duration of `WAIT` without a timeout.
const WAIT_MAX: Duration = Duration::from_secs(86_400);

/// The arguments of `WAIT replicas timeout` or `WAITAOF local replicas timeout`.
#[derive(Debug, Clone, Copy)]
pub struct Wait {
    /// The name of the command.
    pub name: &'static str,
    /// Number of followers to wait for.
    pub count: usize,
    /// Maximum wait.
    pub timeout: Duration,
}

impl Wait {
    /// Parses the command.
    ///
    /// # Errors
    /// If an argument is no number, or out of range.
    pub fn parse(arguments: Arguments<'_>) -> Result<Self, CommandError> {
        let is_aof = is(arguments.get(0), "WAITAOF");
        if is_aof && !(0..=1).contains(&integer(arguments.get(1))?) {
            return Err(CommandError::text(
                "ERR value is out of range, value must between 0 and 1",
            ));
        }
        let at = 1 + usize::from(is_aof);
        let count = match integer(arguments.get(at)) {
            Ok(..0) | Err(_) if is_aof => {
                return Err(CommandError::text("ERR value is out of range, must be positive"));
            }
            count => usize::try_from(count?).unwrap_or(0),
        };
        let timeout = match integer(arguments.get(at + 1)) {
            Err(_) => {
                return Err(CommandError::text("ERR timeout is not an integer or out of range"));
            }
            Ok(..0) => return Err(CommandError::text("ERR timeout is negative")),
            Ok(0) => WAIT_MAX,
            Ok(ms) => Duration::from_millis(ms as u64).min(WAIT_MAX),
        };
        Ok(Self { name: if is_aof { "WAITAOF" } else { "WAIT" }, count, timeout })
    }

    /// What a follower must have done to count: for `WAIT` as much as for writes, and for `WAITAOF` its sync.
    #[must_use]
    pub fn level(self, leader: &Leader) -> SyncLevel {
        if self.name == "WAIT" { leader.sync_level() } else { SyncLevel::Durable }
    }

    /// Writes the answer. `is_synced` tells whether this server has synced all earlier writes.
    pub fn write(self, is_synced: bool, followers: usize, replies: &mut Replies) {
        if self.name == "WAITAOF" {
            replies.array(2);
            replies.integer(is_synced.into());
        }
        replies.count(followers as u64);
    }
}

/// A running `WAIT` or `WAITAOF`: counts the followers that have all earlier writes.
pub struct Count {
    asked: Wait,
    /// `None` if no follower can connect.
    leader: Option<Arc<Leader>>,
    sequences: Sequences,
    /// The result of the syncs, if they ended before the timeout.
    synced: Arc<OnceLock<Result<(), Arc<Error>>>>,
    wait: Pin<Box<dyn Future<Output = ()> + Send>>,
}

impl Count {
    /// Waits until enough followers have all earlier writes.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn new(server: &Server, leader: Option<&Arc<Leader>>, asked: Wait) -> Result<Self, Error> {
        let Wait { count, timeout, .. } = asked;
        let tickets = accepted(server.keyspace.store())?;
        let sequences = sequences_of(&tickets);
        let (deadline, drain) = (Instant::now() + timeout, server.stage.drain.clone());
        let (of_leader, of_shards) = (leader.cloned(), sequences.clone());
        let (syncer, synced) = (Arc::clone(&server.syncer), Arc::new(OnceLock::new()));
        let result = Arc::clone(&synced);
        let wait = Box::pin(async move {
            let confirmed = async {
                let synced = syncer.sync_apart(tickets).await;
                result.get_or_init(|| synced.map_err(Arc::new));
                match &of_leader {
                    Some(leader) => leader.confirmed(&of_shards, count, asked.level(leader)).await,
                    // As in Redis, the wait ends at its timeout.
                    None if count > 0 => std::future::pending().await,
                    None => {}
                }
            };
            tokio::select! {
                biased;
                _ = timeout_at(deadline, confirmed) => {}
                () = drain.begun() => {}
            }
        });
        Ok(Self { asked, leader: leader.cloned(), sequences, synced, wait })
    }

    /// Limits the remaining wait, because the client has closed its side and may be gone.
    pub fn hurry(&mut self) {
        let wait = std::mem::replace(&mut self.wait, Box::pin(std::future::ready(())));
        self.wait = Box::pin(async {
            // The followers are counted whether or not the wait times out.
            let _ = tokio::time::timeout(HALF_CLOSED, wait).await;
        });
    }

    /// Writes the answer, after [`Count::poll`] has returned the number of followers.
    pub fn write(&self, followers: usize, replies: &mut Replies) {
        self.asked.write(self.synced.get().is_some(), followers, replies);
    }

    /// Completes with the number of followers.
    pub fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<usize, Arc<Error>>> {
        ready!(self.wait.as_mut().poll(context));
        let failure = self.synced.get().cloned().and_then(Result::err);
        let of = |leader: &Arc<Leader>| {
            leader.count_confirming(&self.sequences, self.asked.level(leader))
        };
        Poll::Ready(failure.map_or_else(|| Ok(self.leader.as_ref().map_or(0, of)), Err))
    }
}

impl fmt::Debug for Count {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Count").field("sequences", &self.sequences).finish_non_exhaustive()
    }
}
