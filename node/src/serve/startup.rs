//! Serves clients while there is no store, because it is being opened or a follower is receiving its first copy.
//! Signals and some commands work.

use crate::errors::{Exit, Failure};
use crate::serve::loading::Starting;
use crate::serve::role::{NextRole, Role};
use crate::serve::signals::Signals;
use slotcask::{CaskTable, FollowerState, Store};
use slotcask_net::Listeners;
use slotcask_redis::{Clients, Loading};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::sync::oneshot;

/// Interval between two checks for the first copy of a follower.
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// The parts that are needed to serve clients without a store.
#[derive(Debug)]
pub struct Startup<'a> {
    pub runtime: &'a Runtime,
    pub listener: &'a Listeners,
    pub clients: Arc<Clients>,
    pub host: Starting,
    pub signals: &'a mut Signals,
}

impl Startup<'_> {
    /// Begins a stage without a store. `role` is `None` while a store is being opened.
    pub fn loading(&self, role: Option<&Role>) -> Loading {
        Loading::new(&self.clients, Arc::new(Starting { role: role.cloned(), ..self.host.clone() }))
    }

    /// Runs `open`, which may take minutes after a crash. A signal or `SHUTDOWN` exits the process at once. The store
    /// treats this as a crash, and no write was acknowledged during `open`. `REPLICAOF` takes effect when the store is
    /// open.
    ///
    /// # Errors
    /// Errors of `open`.
    pub fn open<T: Send>(
        &mut self,
        open: impl FnOnce() -> Result<T, Failure> + Send,
    ) -> Result<T, Failure> {
        let loading = self.loading(None);
        let Self { runtime, listener, host, signals, .. } = self;
        std::thread::scope(|scope| {
            let (sender, mut opened) = oneshot::channel();
            let thread = std::thread::Builder::new().name("serve-open".to_owned());
            let thread = thread.spawn_scoped(scope, move || {
                // The receiver waits for this result.
                let _ = sender.send(open());
            });
            thread.map_err(|error| Failure::stream("the server's threads", &error))?;
            runtime.block_on(async {
                let listener = listener.accepting()?;
                loop {
                    tokio::select! {
                        biased;
                        result = &mut opened => {
                            return result.unwrap_or_else(|_| Err(panicked()));
                        }
                        () = signals.next() => std::process::exit(Exit::Done.code().into()),
                        () = host.ended() => {
                            tracing::info!(cause = "SHUTDOWN", "the server ends");
                            std::process::exit(Exit::Done.code().into())
                        }
                        () = loading.admit(&listener) => {}
                    }
                }
            })
        })
    }

    /// Returns the store and its table of keys, or the next role if a client or signal asks for one. Waits for the
    /// first copy of a follower.
    ///
    /// # Errors
    /// Errors of the store, and when the follower has failed.
    pub fn keys_of(
        &mut self,
        role: &Role,
        table: &str,
    ) -> Result<Result<(Store, CaskTable), NextRole>, Failure> {
        let loading = self.loading(Some(role));
        let signals = &mut *self.signals;
        self.runtime.block_on(async {
            let listener = self.listener.accepting()?;
            loop {
                if let Some(next_role) = self.host.take_order() {
                    return Ok(Err(next_role));
                }
                if let Some(keys) = role.keys(table)? {
                    return Ok(Ok(keys));
                }
                if let Role::Follows { follower, .. } = role {
                    let status = follower.status();
                    // A refusal after the leader has once answered may pass, so the follower waits.
                    let is_final =
                        status.is_stuck || !status.shards.iter().any(|it| it.is_end_known);
                    if status.state == FollowerState::Failed && is_final {
                        let why = status.last_error.unwrap_or_default();
                        return Err(Failure::new(
                            Exit::Io,
                            why,
                            "see docs/operating/REPLICATION.md",
                        ));
                    }
                }
                tokio::select! {
                    () = signals.next() => return Ok(Err(NextRole::End)),
                    () = tokio::time::sleep(LOOK_EVERY) => {}
                    () = loading.admit(&listener) => {}
                }
            }
        })
    }
}

fn panicked() -> Failure {
    Failure::new(Exit::Io, "the thread that opened the store panicked", "see the message above")
}
