//! Answers that wait for followers: the answers to writes under `--sync-replicas`, and the answer to `WAIT`. They
//! occupy no thread.

use crate::backend::sync_queue::Syncs;
use crate::commands::CommandError;
use crate::commands::options::{integer, is};
use crate::drain::Drain;
use crate::keyspace::Touched;
use crate::server::Server;
use slotcask::{Error, FollowerProgress, Leader};
use slotcask_resp::{Arguments, Replies};
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Interval between two checks of the followers while the server stops.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Maximum duration of `WAIT` after the client has closed its side of the connection.
const HALF_CLOSED: Duration = Duration::from_secs(10);

/// Last sequences by shard that followers must confirm.
pub type Sequences = Vec<(u32, u64)>;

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

async fn confirmed(leader: &Leader, sequences: &Sequences, count: usize) {
    for (shard, sequence) in sequences {
        leader.replicated(*shard, *sequence, count).await;
    }
}

/// Returns whether enough followers are connected to confirm all `sequences`.
fn has_followers(leader: &Leader, sequences: &Sequences, count: usize) -> bool {
    let followers = leader.followers();
    let connected = |shard: u32| {
        let of_shard = |one: &&FollowerProgress| one.connected && u32::from(one.shard) == shard;
        followers.iter().filter(of_shard).count()
    };
    sequences.iter().all(|(shard, _)| connected(*shard) >= count)
}

/// Writes that wait for followers.
pub struct Pending {
    replicas: Replicas,
    /// Each write with the index of its answer.
    writes: Vec<(usize, (u32, u64))>,
    wait: Pin<Box<dyn Future<Output = bool> + Send>>,
}

impl Pending {
    /// Begins to wait for `writes`. Each has the index of its answer, its shard and its sequence.
    pub fn new(replicas: &Replicas, writes: Vec<(usize, (u32, u64))>, drain: &Drain) -> Self {
        let mut last = Sequences::new();
        for (_, (shard, sequence)) in &writes {
            match last.iter_mut().find(|(other, _)| other == shard) {
                Some((_, highest)) => *highest = (*highest).max(*sequence),
                None => last.push((*shard, *sequence)),
            }
        }
        let deadline = Instant::now() + replicas.timeout;
        let (Replicas { leader, count, .. }, drain) = (replicas.clone(), drain.clone());
        let wait = Box::pin(async move {
            let hopeless = async {
                drain.begun().await;
                while has_followers(&leader, &last, count) {
                    tokio::time::sleep(LOOK_EVERY).await;
                }
            };
            tokio::select! {
                biased;
                confirmed = timeout_at(deadline, confirmed(&leader, &last, count)) => confirmed.is_ok(),
                () = hopeless => false,
            }
        });
        Self { replicas: replicas.clone(), writes, wait }
    }

    /// Completes when enough followers have confirmed all writes, at the timeout, or when the server stops with too few
    /// followers connected. Returns the index and the error of each answer whose write lacks confirmations.
    pub fn poll(&mut self, context: &mut Context<'_>) -> Poll<Vec<(usize, Error)>> {
        self.wait.as_mut().poll(context).map(|confirmed| {
            let writes = if confirmed { &[][..] } else { &self.writes };
            let missing = writes.iter().filter_map(|(answer, write)| {
                let have = self.replicas.leader.count_replicas(&[*write]);
                let (wanted, (shard, sequence)) = (self.replicas.count, *write);
                let error = Error::NotEnoughReplicas { shard, sequence, have, wanted };
                (have < wanted).then_some((*answer, error))
            });
            missing.collect()
        })
    }
}

impl fmt::Debug for Pending {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Pending").field("writes", &self.writes).finish_non_exhaustive()
    }
}

/// Maximum duration of `WAIT` without a timeout.
const WAIT_MAX: Duration = Duration::from_secs(86_400);

/// The arguments of `WAIT replicas timeout` or `WAITAOF local replicas timeout`. Both wait for the same: this server and
/// its followers confirm only synced writes.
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
    syncs: Arc<Syncs>,
    /// The syncs ended before the timeout.
    is_synced: Arc<AtomicBool>,
    wait: Pin<Box<dyn Future<Output = ()> + Send>>,
}

impl Count {
    /// Waits until enough followers have all earlier writes.
    ///
    /// # Errors
    /// Errors of the store.
    pub fn new(server: &Server, leader: Option<&Arc<Leader>>, asked: Wait) -> Result<Self, Error> {
        let Wait { count, timeout, .. } = asked;
        let store = server.keyspace.store();
        let last = |shard| store.accepted(shard).map(|ticket| (shard, ticket.sequence()));
        let sequences: Sequences = (0..store.shard_count()).map(last).collect::<Result<_, _>>()?;
        let syncs = server.commit.begin(Touched::all(store.shard_count()));
        let (deadline, drain) = (Instant::now() + timeout, server.stage.drain.clone());
        let (of_leader, of_shards, synced) =
            (leader.cloned(), sequences.clone(), Arc::clone(&syncs));
        let is_synced = Arc::new(AtomicBool::new(false));
        let was_synced = Arc::clone(&is_synced);
        let wait = Box::pin(async move {
            let confirmed = async {
                synced.done().await;
                was_synced.store(true, Ordering::Relaxed);
                match &of_leader {
                    Some(leader) => confirmed(leader, &of_shards, count).await,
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
        Ok(Self { asked, leader: leader.cloned(), sequences, syncs, is_synced, wait })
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
        self.asked.write(self.is_synced.load(Ordering::Relaxed), followers, replies);
    }

    /// Completes with the number of followers.
    pub fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<usize, Arc<Error>>> {
        ready!(self.wait.as_mut().poll(context));
        let failure = self.syncs.failure(Touched::all(self.sequences.len() as u32));
        let count =
            || self.leader.as_ref().map_or(0, |leader| leader.count_replicas(&self.sequences));
        Poll::Ready(failure.map_or_else(|| Ok(count()), Err))
    }
}

impl fmt::Debug for Count {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Count").field("sequences", &self.sequences).finish_non_exhaustive()
    }
}
