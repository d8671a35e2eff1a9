//! The commands. Each group has a table of `command` entries in the file of its main commands. `table` finds an entry,
//! `gate` decides whether the client may run it, and `dispatch` runs it.

pub mod acl;
mod bitfield;
mod bits;
pub mod command;
mod conditions;
mod config;
mod counters;
pub mod databases;
pub mod describe;
pub mod dispatch;
mod doubles;
mod dump;
mod elements;
pub mod encodings;
mod expiry;
mod export;
pub mod gate;
mod geo;
mod hashes;
mod hyperloglog;
mod info;
mod inner_calls;
mod isolation;
pub mod key_use;
mod keys;
mod kill;
mod latency;
mod lcs;
mod lists;
mod long;
mod long_double;
mod modes;
pub mod monitor;
mod object;
pub mod options;
mod pause;
pub mod publish;
pub mod queue;
mod ranges;
mod rename;
pub mod script;
pub mod server;
pub mod session;
mod sets;
mod slowlog;
pub mod sort;
mod sorted_sets;
mod streams;
mod strings;
pub mod subcommands;
mod subscribe;
pub mod table;
mod tracking;
pub mod transaction;
pub mod waiting;

pub use crate::error::{CommandError, refusal, refuse, store_error};
pub use crate::glob::Pattern;
pub use command::Command;
pub use dispatch::{Ran, run};
pub use table::{find, last_command};

use crate::acl::login::Failures;
use crate::backend::forward::Asked;
use crate::backend::replicas::Count;
use crate::client::Client;
use crate::commands::inner_calls::InnerCalls;
use crate::commands::modes::Muted;
use crate::commands::queue::Queue;
use crate::commands::transaction::Watched;
use crate::connection::tracking::Mode;
use crate::keyspace::locks::Lock;
use crate::keyspace::view::View;
use crate::lanes::may_block;
use crate::monitor::Monitor;
use crate::pubsub::feed::Feed;
use crate::receipts::unsent::Unsent;
use crate::rules::rows::Change;
use crate::server::Server;
use crate::stats::counters::Tally;
use crate::waiters::Hold;
use crate::waiters::blocked::Blocked;
use slotcask_resp::{Arguments, Replies};
use std::sync::Arc;

/// State of a connection between commands.
#[derive(Debug, Default)]
pub struct Session {
    /// The selected database.
    pub db: u8,
    /// The connection closes after its answers.
    pub closing: bool,
    /// Pending answer to `WAIT`. Later commands wait for it.
    pub count: Option<Count>,
    /// The blocking command at the front of the input.
    pub blocked: Option<Blocked>,
    /// Set while a blocking command runs that may wait.
    pub(crate) attempt: Option<Box<waiting::Attempt>>,
    /// The last command has called waiters. Later commands wait until these are served.
    pub(crate) hold: Option<Hold>,
    /// The lock for which the command at the front of the input waits, or which it holds on its way to a lane.
    pub(crate) lock: Option<Box<Lock>>,
    /// Commands for the leader of a cluster. Later commands wait for the answers.
    pub asked: Asked,
    /// The receipts of answers that have not reached the socket.
    pub(crate) unsent: Unsent,
    /// Subscriptions of the client.
    pub feed: Option<Feed>,
    /// Set after `MONITOR`.
    pub(crate) monitor: Option<Monitor>,
    /// A script has called the running command.
    pub(crate) is_in_script: bool,
    /// `EXEC` has called the running command.
    pub(crate) is_in_exec: bool,
    pub(crate) failed_logins: Failures,
    /// On the leader of a cluster: the rows of users that the running command writes.
    pub(crate) changed_users: Change,
    /// The dump of `SLOTCASK.EXPORT`, until its end.
    pub(crate) exporting: Option<export::Exporting>,
    /// The options of `CLIENT TRACKING`, while it is on.
    pub tracking: Option<Box<Mode>>,
    /// Commands since `MULTI`.
    pub queue: Option<Queue>,
    /// Keys of `WATCH`.
    pub watched: Watched,
    /// Commands of the transaction or script that is running.
    pub inner_calls: InnerCalls,
    /// Answers that the client does not want.
    pub muted: Muted,
    /// Scripts of the next command run as short ones also in a lane, until one proves slow. A slow script takes a
    /// snapshot and locks its keys.
    pub expects_short_scripts: bool,
}

impl Session {
    /// Returns whether the running attempt leaves its client waiting.
    pub(crate) fn goes_on_waiting(&self) -> bool {
        self.attempt.as_ref().is_some_and(|attempt| attempt.waiting.is_some())
    }

    /// Bytes of queued commands and watched keys.
    pub fn size(&self) -> usize {
        self.queue.as_ref().map_or(0, Queue::size) + self.watched.size + self.asked.size()
    }
}

/// Context of a running command.
pub struct Context<'a> {
    /// State that all connections share.
    pub server: &'a Arc<Server>,
    /// Shared state of the connection.
    pub client: &'a Arc<Client>,
    /// State of the connection.
    pub session: &'a mut Session,
    /// Receives the answer.
    pub replies: &'a mut Replies,
    /// The keys. Writes take effect when the command has succeeded.
    pub view: View<'a>,
    /// Local counters for commands, errors, hits and misses.
    pub tally: &'a mut Tally,
}

impl Context<'_> {
    /// Returns whether scripts get their whole time, and read a snapshot.
    pub fn runs_long_scripts(&self) -> bool {
        may_block() && !self.session.expects_short_scripts
    }

    /// The same context with another buffer for answers, for commands that a script runs.
    pub const fn with_replies<'b>(&'b mut self, replies: &'b mut Replies) -> Context<'b> {
        Context {
            server: self.server,
            client: self.client,
            session: self.session,
            replies,
            view: self.view.share(),
            tally: self.tally,
        }
    }
}

/// The result of a command, whose answer is in the replies.
pub type Done = Result<(), CommandError>;

/// The implementation of a command. It writes exactly one answer; if it fails, its output is discarded. It may be
/// retried until its writes are committed, so any other side effect must be idempotent.
pub type Run = fn(&mut Context<'_>, Arguments<'_>) -> Done;

/// Resets the counters of all commands.
pub fn reset_stats() {
    table::COMMANDS.iter().for_each(|command| command.stats.reset());
}
