//! The one watch of a server from which all its subscribers get keyspace events, and its trackers invalidations.
//!
//! The watch runs only while a client needs it. A task passes its commits on.

use crate::pubsub::journal::{Commit, Journal};
use crate::pubsub::mailbox::Stamp;
use crate::server::Server;
use parking_lot::Mutex;
use std::future::poll_fn;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::runtime::Handle;

/// Number of commits after which the task yields.
const AT_ONCE: usize = 256;

/// Maximum number of commits that a client's task passes on in [`Listener::catch_up`].
const CATCH_UP_MAX: usize = 16 << 10;

/// Maximum time for which the answer to a write waits until a lagging member has applied the write.
const WRITES_WAIT_MAX: Duration = Duration::from_secs(1);

/// Pause after a watch has ended.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// The reason why a client needs the changes of the keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    Events,
    Tracking,
}

/// The watch, and its users.
#[derive(Debug)]
pub struct Listener {
    state: Mutex<State>,
    runtime: Handle,
    /// A random number, by which the tokens of writers differ from the ids of clients, and from those on other members.
    pub salt: u64,
}

#[derive(Debug, Default)]
struct State {
    /// Number of users for each [`Purpose`].
    users: [usize; 2],
    /// `None` without users, and after a failure.
    journal: Option<Journal>,
    /// Number of commits that were passed on.
    commits: u64,
    has_task: bool,
    waker: Option<Waker>,
}

/// A user of the watch. It hears of all changes after its creation.
pub struct Listening {
    pub server: Arc<Server>,
    purpose: Purpose,
}

impl Listening {
    /// Adds a user, and starts the watch for the first one.
    pub fn new(server: &Arc<Server>, purpose: Purpose) -> Self {
        // Changes from before this call are not for the new user.
        server.listener.catch_up(server);
        let mut state = server.listener.state.lock();
        state.users[purpose as usize] += 1;
        if purpose == Purpose::Events {
            server.keyspace.audience.set_subscribed(true);
        }
        if state.users.iter().sum::<usize>() == 1 {
            state.journal = Journal::start(server, None);
            state.waker.take().into_iter().for_each(Waker::wake);
        }
        if !std::mem::replace(&mut state.has_task, true) {
            server.listener.runtime.spawn(run(Arc::clone(server)));
        }
        Self { server: Arc::clone(server), purpose }
    }
}

impl Drop for Listening {
    fn drop(&mut self) {
        let mut state = self.server.listener.state.lock();
        state.users[self.purpose as usize] -= 1;
        self.server.keyspace.audience.set_subscribed(state.users[Purpose::Events as usize] > 0);
        if state.users == [0; 2] {
            state.journal = None;
        }
    }
}

impl std::fmt::Debug for Listening {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_tuple("Listening").field(&self.purpose).finish()
    }
}

impl Listener {
    /// Creates the listener without users. Its task will run on `runtime`.
    pub fn new(runtime: &Handle) -> Self {
        let salt = RandomState::new().hash_one(0);
        Self { state: Mutex::default(), runtime: runtime.clone(), salt }
    }

    /// Passes on the commits that are available now. On a member of a cluster, these are all applied entries.
    pub fn catch_up(&self, server: &Server) {
        let state = &mut *self.state.lock();
        for _ in 0..CATCH_UP_MAX {
            let Some(commit) = state.journal.as_mut().and_then(|it| it.try_next(server)) else {
                return;
            };
            state.pass_on(server, &commit);
        }
    }

    /// On a member of a cluster: waits until the invalidations of all acknowledged writes are queued. A client then does not
    /// find the old value in a cache after its own write. Without a leader, the invalidations follow later.
    pub async fn wait_for_writes(&self, server: &Server) {
        if let Some(cluster) = server.cluster.as_ref().filter(|it| it.leads_in().is_none()) {
            let _ = tokio::time::timeout(WRITES_WAIT_MAX, cluster.read()).await;
        }
        self.catch_up(server);
    }

    /// Passes commits on. Completes when there are users, but no watch.
    fn poll(&self, server: &Server, context: &mut Context<'_>) -> Poll<()> {
        let state = &mut *self.state.lock();
        state.waker = Some(context.waker().clone());
        for _ in 0..AT_ONCE {
            let Some(journal) = &mut state.journal else {
                return if state.users == [0; 2] { Poll::Pending } else { Poll::Ready(()) };
            };
            match std::task::ready!(journal.poll_next(server, context)) {
                Some(commit) => state.pass_on(server, &commit),
                None => state.journal = None,
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }

    /// Starts a new watch after a failure. The changes in between are lost, so all cached answers may be old.
    fn restart(&self, server: &Server) {
        let mut state = self.state.lock();
        if state.journal.is_none() && state.users != [0; 2] {
            state.journal = Journal::start(server, None);
            server.keyspace.tracking.all_changed();
        }
    }
}

impl State {
    fn pass_on(&mut self, server: &Server, commit: &Commit) {
        self.commits += 1;
        let tracking = &server.keyspace.tracking;
        if tracking.is_on() {
            // A single server has reported the commits of its clients already.
            let has_writes = !server.is_writable || server.cluster.is_some();
            if commit.has_unnamed_removals || has_writes && commit.replaces_database {
                tracking.all_changed();
            } else {
                for (token, keys) in commit.keys_by_writer(has_writes) {
                    let writer = token.map(|token| token ^ server.listener.salt);
                    tracking.changed(keys.into_iter(), writer);
                }
            }
        }
        if self.users[Purpose::Events as usize] > 0 {
            let stamp = Stamp { number: self.commits, commit };
            let clients = &server.clients;
            commit.messages(&clients.notifications, |channel, text| {
                clients.channels.notify(channel, text, stamp);
            });
        }
    }
}

/// The task of the listener. It ends with the server's role.
async fn run(server: Arc<Server>) {
    let listen = async {
        loop {
            poll_fn(|context| server.listener.poll(&server, context)).await;
            server.listener.restart(&server);
            tokio::time::sleep(RETRY_AFTER).await;
        }
    };
    tokio::select! {
        () = listen => {}
        () = server.keyspace.tracking.keep_time() => {}
        () = server.stage.drain.begun() => {}
    }
    // No further change is reported, although trackers may still have answers to send.
    server.keyspace.tracking.all_changed();
}
