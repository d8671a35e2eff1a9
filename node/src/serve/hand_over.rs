//! Before a leader stops or hands over, it waits until its followers have all records. Before a hand-over, it first waits with
//! its writes paused and its reads going on. For the last wait, client connections are closed, so there are no new writes.

use crate::errors::Failure;
use crate::serve::role::{NextRole, Role};
use crate::serve::serving::Serving;
use crate::serve::startup::Startup;
use crate::status::{NOT_HANDED_OVER, Replica};
use crate::text::count;
use slotcask::{Follower, FollowerId, FollowerOptions, LeaderAnswer};
use slotcask_redis::Server;
use std::cell::Cell;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Maximum wait for a follower to become the leader after it was told to.
const LEADS_WITHIN: Duration = Duration::from_secs(5);

/// Interval between two checks of the followers.
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// Writes are paused for this time at once. The pause thus ends by itself if the waiting thread hangs on the disk.
const PAUSE_FOR: Duration = Duration::from_millis(500);

/// Minimum time for the records that are written while the connections close.
const LAST_WAIT_MIN: Duration = Duration::from_secs(1);

/// A request to hand over.
#[derive(Debug, Clone)]
pub struct Heir {
    /// Id of the follower.
    pub follower: String,
    /// Its address for followers.
    pub to: String,
    /// Timeout for it to receive all records.
    pub within: Duration,
    /// End of the pause that began with the request.
    pub paused_until: tokio::time::Instant,
}

/// Pauses writes for `PAUSE_FOR`, and returns the end.
pub fn pause_writes(server: &Server) -> tokio::time::Instant {
    let end = tokio::time::Instant::now() + PAUSE_FOR;
    server.clients.pause.begin(end, true);
    end
}

impl Serving {
    /// Pauses writes until a requested heir has all records, and then ends the role. Gives up when `is_over`.
    pub(super) fn await_heir(&self, server: &Server, is_over: impl Fn() -> bool) {
        let Some(Heir { follower, to, within, paused_until }) = self.heir.lock().clone() else {
            return;
        };
        let (pause, start, own_end) =
            (&server.clients.pause, Instant::now(), Cell::new(paused_until));
        let caught_up = self.role.await_followers(Some(&follower), within, || {
            let now = tokio::time::Instant::now();
            if pause.current().is_none_or(|pause| pause.end < now + PAUSE_FOR / 2) {
                own_end.set(pause_writes(server));
            }
            is_over()
        });
        match caught_up {
            Ok(()) if !is_over() && *self.next_role.lock() == NextRole::End => {
                let within = within.saturating_sub(start.elapsed()).max(LAST_WAIT_MIN);
                self.end_with(NextRole::HandOver { follower, to, within });
            }
            Ok(()) => {}
            Err(why) => self.role.stay(&why),
        }
        *self.heir.lock() = None;
        // A longer pause is that of an operator.
        if pause.current().is_some_and(|pause| pause.end == own_end.get()) {
            pause.end();
        }
    }
}

impl Role {
    /// Returns whether the server waits for followers before it stops.
    pub const fn has_to_wait(&self) -> bool {
        matches!(self, Self::Leads { leader: Some(_), .. })
    }

    /// Waits until the follower `id` has all records. If `id` is `None`, waits for all followers. Gives up after
    /// `within`, or when `is_over` returns true.
    ///
    /// # Errors
    /// A message for the operator with the missing records.
    pub fn await_followers(
        &self,
        id: Option<&str>,
        within: Duration,
        is_over: impl Fn() -> bool,
    ) -> Result<(), String> {
        let Self::Leads { store, .. } = self else { return Ok(()) };
        store.sync().map_err(|error| error.to_string())?;
        let start = Instant::now();
        loop {
            let mut followers = self.replicas();
            followers.retain(|follower| id.is_none_or(|id| follower.id == id));
            let missing = match (followers.iter().max_by_key(|follower| follower.lag_records), id) {
                (None, Some(_)) => "the follower is not connected".to_owned(),
                (Some(late), _) if late.lag_records > 0 => lack(late),
                _ => return Ok(()),
            };
            if start.elapsed() >= within || is_over() {
                return Err(missing);
            }
            std::thread::sleep(LOOK_EVERY);
        }
    }

    /// Hands over to the follower `id` once it has all records, by telling it to lead.
    ///
    /// # Errors
    /// The reason why the server continues to lead.
    pub(super) fn hand_over(&self, id: &str, within: Duration) -> Result<FollowerId, String> {
        self.await_followers(Some(id), within, || false)?;
        let gone = || "the follower is not connected".to_owned();
        let leader = self.leader().ok_or_else(gone)?;
        let mut followers = leader.followers().into_iter().map(|one| one.follower);
        let heir = followers.find(|one| one.to_string() == id).ok_or_else(gone)?;
        leader.hand_over(heir).map_err(|error| error.to_string())?;
        Ok(heir)
    }

    /// Returns whether the leader has handed over to this follower.
    pub fn is_to_lead(&self) -> bool {
        matches!(self, Self::Follows { follower, .. } if follower.is_to_lead())
    }

    /// Records a failed hand-over for `slotcask switchover`. The server remains the leader.
    pub(super) fn stay(&self, why: &str) {
        tracing::warn!("{NOT_HANDED_OVER}: {why}; the server remains the leader");
        if let Self::Leads { trouble, .. } = self {
            *trouble.lock() = Some(format!("{NOT_HANDED_OVER}: {why}"));
        }
    }
}

/// Waits until the server at `address` has become the leader after a hand-over from the store in `dir`. After the
/// timeout, the store follows that server anyway: if the hand-over message was lost, the new leader asks again and
/// receives it then.
pub(super) fn await_leader(
    dir: &Path,
    address: &str,
    following: &FollowerOptions,
) -> Result<(), Failure> {
    let start = Instant::now();
    while start.elapsed() < LEADS_WITHIN
        && Follower::ask_leader(dir, address, following)? != LeaderAnswer::Free
    {
        std::thread::sleep(LOOK_EVERY);
    }
    Ok(())
}

impl Startup<'_> {
    /// Waits up to `within` for followers before the server stops, and returns the next role. Another signal or
    /// `SHUTDOWN` ends the wait; `SHUTDOWN ABORT` keeps the server running.
    ///
    /// # Errors
    /// If the server cannot listen on the socket.
    pub fn see_off(&mut self, role: &Role, within: Duration) -> Result<NextRole, Failure> {
        let (loading, is_over) = (self.loading(Some(role)), AtomicBool::new(false));
        let Self { runtime, listener, host, signals, .. } = self;
        std::thread::scope(|scope| {
            let is_over = &is_over;
            let waiting = scope
                .spawn(|| role.await_followers(None, within, || is_over.load(Ordering::Relaxed)));
            let order: Result<NextRole, Failure> = runtime.block_on(async {
                let listener = listener.accepting()?;
                while !waiting.is_finished() {
                    if let Some(order) = host.take_order() {
                        return Ok(order);
                    }
                    tokio::select! {
                        () = signals.next() => return Ok(NextRole::EndNow),
                        () = tokio::time::sleep(LOOK_EVERY) => {}
                        () = loading.admit(&listener) => {}
                    }
                }
                Ok(NextRole::EndNow)
            });
            is_over.store(true, Ordering::Relaxed);
            let missing = waiting.join().unwrap_or(Ok(()));
            match order? {
                NextRole::Renew => Ok(NextRole::Renew),
                _ => {
                    if let Err(missing) = missing {
                        tracing::warn!("the server ends, and {missing}");
                    }
                    Ok(NextRole::EndNow)
                }
            }
        })
    }
}

fn lack(follower: &Replica) -> String {
    format!("the follower {} lacks {}", follower.name(), count(follower.lag_records, "record"))
}
