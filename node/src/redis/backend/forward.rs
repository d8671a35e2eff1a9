//! Forwards a client's commands to the leader, or to `reading` if they only read.
//!
//! A connection collects these commands as it reads them, and sends them in one request. It runs no other command until
//! the answers arrive, so all commands take effect in order.

use crate::redis::backend::evaluate::ANSWER_MAX;
use crate::redis::backend::format::{Answer, Head, Kind, Watched, add_command, add_message};
use crate::redis::backend::reading::{self, Route, Side};
use crate::redis::commands::table::find;
use crate::redis::commands::{CommandError, Session};
use crate::redis::pubsub::channels;
use crate::serve::admin::cluster_info;
use crate::serve::admin::cluster_info::Order;
use crate::serve::member::Member;
use slotcask_format::Reason;
use slotcask_raft::Error;
use slotcask_resp::Arguments;
use slotcask_resp::Replies;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

/// Maximum bytes of a command. An entry of the log has at most 24 MiB.
pub const COMMAND_MAX: usize = 23 << 20;

/// The collected commands are sent once they reach this size in bytes.
const ENOUGH: usize = 256 << 10;

/// The answer to a command whose outcome is unknown. Client libraries repeat a command after a closed connection and after
/// codes such as `TRYAGAIN`, but pass an error with another code to the application.
const UNKNOWN: &str = "-UNKNOWN the outcome is unknown: the leader was lost, or did not answer in time. The command may have run, or may still run; read before you repeat it\r\n";

/// Commands of a connection for the leader.
#[derive(Default)]
pub struct Asked {
    /// Collected commands, and where each of them ends.
    commands: Vec<u8>,
    ends: Vec<usize>,
    kind: Kind,
    /// Where the collected commands run.
    route: Route,
    /// The cluster had no leader. The commands that were already received are refused, and the connection then closes.
    is_lost: bool,
    /// A pending `SLOTCASK CLUSTER` request. It is sent on its own, without other commands.
    change: Option<Order>,
    /// On the leader: messages that the running script or transaction has published.
    pub messages: Vec<u8>,
    /// Keys of `WATCH`.
    watched: Watched,
    /// After `READONLY`: reads run on the client's member.
    is_local: bool,
    asking: Option<Pin<Box<dyn Future<Output = Replied> + Send>>>,
}

/// The answers to collected commands.
#[derive(Debug, Default)]
pub struct Replied {
    /// The answers, encoded in the client's version of the protocol.
    pub bytes: Vec<u8>,
    /// The cluster has no leader.
    is_lost: bool,
    watched: Option<Watched>,
    /// Commands that have not run yet, and where each of them ends.
    rest: (Vec<u8>, Vec<usize>),
}

impl Replied {
    /// An answer that the client's own member gives.
    pub fn with(bytes: &[u8]) -> Self {
        Self { bytes: bytes.to_vec(), ..Self::default() }
    }
}

/// How a member handles a command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Taken {
    /// The command was collected for the leader, or answered.
    Yes,
    /// The command must wait for the answers to earlier commands.
    Later,
    /// The command runs on this member, as on a single server.
    No,
}

impl Member {
    /// Intercepts a command that must run on the leader, or that has a cluster-specific answer.
    pub fn take(
        &self,
        session: &mut Session,
        replies: &mut Replies,
        arguments: Arguments<'_>,
    ) -> Taken {
        // Leave the commands of RESP2 subscribers to the local dispatcher, which refuses them.
        let is_free = session.feed.is_none() || replies.resp3;
        let command =
            find(arguments.get(0)).filter(|command| command.takes(arguments.len()) && is_free);
        let is_busy = session.asked.has_commands();
        let Some(command) = command else { return if is_busy { Taken::Later } else { Taken::No } };
        let is_queued = session.queue.is_some();
        // A `WAIT` whose answer is muted returns at once.
        let is_heard = |order: &Order| session.wants_answers() || !matches!(order, Order::Wait(..));
        let order = self.change_of(arguments).filter(is_heard);
        if let Some(change) = order.filter(|_| !is_queued && !is_busy) {
            session.asked.change = Some(change);
            return Taken::Yes;
        }
        // Abort a transaction that is too large for the leader. `EXEC` then fails on this member.
        if let Some(queue) = session.queue.as_mut().filter(|queue| queue.size() > COMMAND_MAX) {
            queue.abort();
        }
        let kind = match command.name {
            "exec" if session.queue.as_ref().is_some_and(|queue| !queue.is_aborted) => {
                Some(Kind::Exec(Watched::default()))
            }
            "watch" if !is_queued => Some(Kind::Watch),
            _ if is_queued => None,
            // Scripts are stored on the leader, so script commands run there too.
            _ if command.is_write()
                || matches!(
                    command.name,
                    "eval" | "evalsha" | "eval_ro" | "evalsha_ro" | "script"
                )
                || command.flags.first() == Some(&"readonly") && !session.asked.is_local =>
            {
                let size: usize = arguments.from(0).map(<[u8]>::len).sum();
                (size <= COMMAND_MAX).then_some(Kind::Each)
            }
            _ => None,
        };
        let route = if command.is_write() { Route::Batch } else { Route::of(arguments) };
        // Only plain commands share a request.
        if is_busy
            && (kind != Some(Kind::Each)
                || session.asked.change.is_some()
                || session.asked.kind != Kind::Each
                || !session.asked.route.joins(route)
                || !session.wants_answers()
                || session.asked.commands.len() >= ENOUGH)
        {
            return Taken::Later;
        }
        let Some(kind) = kind else {
            match command.name {
                "discard" | "exec" if is_queued => session.asked.watched = Watched::default(),
                "unwatch" if !is_queued => session.asked.watched = Watched::default(),
                "reset" => session.asked = Asked::default(),
                "readonly" | "readwrite" if !is_queued => {
                    session.asked.is_local = command.name == "readonly";
                    replies.begin();
                    replies.ok();
                    return Taken::Yes;
                }
                _ => {}
            }
            return if !is_queued && self.report(arguments, replies) {
                Taken::Yes
            } else {
                Taken::No
            };
        };
        let asked = &mut session.asked;
        asked.kind = kind;
        match &mut asked.kind {
            Kind::Exec(watched) => {
                *watched = std::mem::take(&mut asked.watched);
                let queue = session.queue.take().unwrap_or_default();
                let route = queue.commands().map(Route::of).max().unwrap_or_default();
                asked.route = if asked.kind.watches() { Route::Batch } else { route };
                queue.commands().for_each(|command| session.asked.add(command));
            }
            Kind::Each | Kind::Watch => {
                asked.route = if is_busy { asked.route.max(route) } else { route };
                asked.add(arguments);
            }
        }
        Taken::Yes
    }

    /// Sends the collected commands to the leader. Returns false if there are none.
    pub fn ask(self: &Arc<Self>, asked: &mut Asked, resp3: bool) -> bool {
        if let Some(change) = asked.change.take() {
            asked.asking = Some(Box::pin(Arc::clone(self).changed(change)));
            return true;
        }
        if !asked.has_commands() {
            return false;
        }
        let (commands, ends) =
            (std::mem::take(&mut asked.commands), std::mem::take(&mut asked.ends));
        let head = Head { resp3, kind: std::mem::take(&mut asked.kind) };
        let route = Some(asked.route).filter(|_| !asked.is_lost);
        asked.asking = Some(Box::pin(Arc::clone(self).asked(route, head, commands, ends)));
        true
    }

    async fn changed(self: Arc<Self>, order: Order) -> Replied {
        let done = match (self.cluster.get(), order) {
            (Some(cluster), Order::Change(change)) => cluster.change(change).await.map(|()| None),
            (Some(cluster), Order::Compare) => cluster.compare().await.map(Some),
            (Some(cluster), Order::Wait(wanted, within)) => {
                match cluster.copies(wanted, within).await {
                    Ok(count) => return Replied::with(format!(":{count}\r\n").as_bytes()),
                    Err(error) => Err(error),
                }
            }
            (None, _) => Err(Error::Stopped),
        };
        Replied { bytes: cluster_info::done(done), ..Replied::default() }
    }

    /// Runs a request where its route says.
    async fn answer(
        &self,
        route: Route,
        request: Vec<u8>,
    ) -> Result<Result<Answer, Reason>, Error> {
        let cluster = self.cluster.get().ok_or(Error::Stopped)?;
        if route <= Route::Long
            && let Some((server, client)) = self.commands.server()
        {
            match reading::read((&server, &client), Side::Client, &request).await {
                Ok(answer) => return Ok(Ok(answer)),
                Err(error @ Error::NotLeader { .. }) => return Err(error),
                // The leader answers instead.
                Err(_) => {}
            }
        }
        let asked =
            if route == Route::Batch { cluster.run(request) } else { cluster.run_read(request) };
        asked.await.map(|answer| Answer::decode(&answer))
    }

    /// Runs collected commands. Without a route, they are refused.
    async fn asked(
        self: Arc<Self>,
        route: Option<Route>,
        head: Head,
        mut commands: Vec<u8>,
        mut ends: Vec<usize>,
    ) -> Replied {
        let mut replied = Replied::default();
        let Some(cluster) = self.cluster.get() else { return replied };
        let mut request = head.encode();
        request.extend_from_slice(&commands);
        // If `WATCH` fails, an `EXEC` in the same pipeline must not run unguarded.
        replied.watched = (head.kind == Kind::Watch).then(Watched::broken);
        let answer = match route {
            Some(route) => self.answer(route, request).await,
            None => Err(Error::Stopped),
        };
        let answer = answer.map_err(|error| match error {
            Error::Stopped => Error::NotLeader { leader: None },
            error => error,
        });
        match answer {
            Ok(Ok(answer)) => {
                if !answer.messages.is_empty() {
                    self.commands.hear(&answer.messages);
                    cluster.broadcast(answer.messages);
                }
                replied.bytes = answer.replies;
                replied.watched = (head.kind == Kind::Watch).then_some(answer.watched);
                if head.kind == Kind::Each {
                    // The remaining commands are sent again when there is room for more answers.
                    let done = answer.done.max(1).min(ends.len());
                    let begin = ends.drain(..done).next_back().unwrap_or_default();
                    ends.iter_mut().for_each(|end| *end -= begin);
                    replied.rest = (commands.split_off(begin), ends);
                }
            }
            Err(error @ (Error::NotLeader { .. } | Error::DiskLow | Error::LogFull)) => {
                // An empty transaction has no commands, and one answer.
                let count = if head.kind == Kind::Each { ends.len() } else { 1 };
                // Clients look for another member only when their connection closes.
                replied.is_lost = matches!(error, Error::NotLeader { .. });
                let error = match error {
                    Error::DiskLow => format!("-ERR {error}\r\n"),
                    Error::LogFull => format!("-TRYAGAIN {error}\r\n"),
                    _ => "-TRYAGAIN the cluster has no leader, and did not run the command\r\n"
                        .to_owned(),
                };
                replied.bytes = error.repeat(count).into_bytes();
            }
            Ok(Err(_)) | Err(_) => {
                let count = if head.kind == Kind::Each { ends.len() } else { 1 };
                replied.bytes = UNKNOWN.repeat(count).into_bytes();
            }
        }
        replied
    }
}

impl Asked {
    /// Returns whether commands were collected.
    pub fn has_commands(&self) -> bool {
        !self.ends.is_empty() || self.change.is_some() || matches!(self.kind, Kind::Exec(_))
    }

    /// Returns whether the connection must close after the commands that it has received.
    pub const fn is_lost(&self) -> bool {
        self.is_lost
    }

    /// Buffers a message that a script or transaction publishes, until the writes are committed. See [`add_message`].
    ///
    /// # Errors
    /// If the buffered messages exceed 20 MiB.
    pub fn publish(
        &mut self,
        kind: Option<channels::Kind>,
        channel: &[u8],
        text: &[u8],
    ) -> Result<(), CommandError> {
        if self.messages.len() + channel.len() + text.len() > ANSWER_MAX {
            return Err(CommandError::text(
                "ERR a script or transaction of a cluster publishes at most 20 MiB",
            ));
        }
        add_message(&mut self.messages, kind, channel, text);
        Ok(())
    }

    fn add(&mut self, arguments: Arguments<'_>) {
        add_command(&mut self.commands, arguments);
        self.ends.push(self.commands.len());
    }

    /// Completes when the leader has answered. Stays pending if no request is in flight.
    pub fn poll(&mut self, context: &mut Context<'_>) -> Poll<Replied> {
        let Some(asking) = &mut self.asking else { return Poll::Pending };
        asking.as_mut().poll(context).map(|mut replied| {
            self.asking = None;
            self.is_lost |= replied.is_lost;
            (self.commands, self.ends) = std::mem::take(&mut replied.rest);
            if let Some(watched) = replied.watched.take() {
                // Versions from different leaders cannot be compared. If they are mixed, clear `run`, so that `EXEC`
                // fails.
                if self.watched.run == watched.run || self.watched.keys.is_empty() {
                    self.watched.run = watched.run;
                    self.watched.keys.extend(watched.keys);
                } else {
                    self.watched.run = String::new();
                }
            }
            replied
        })
    }

    /// Bytes in memory.
    pub fn size(&self) -> usize {
        self.commands.len() + self.watched.keys.iter().map(|(key, _)| key.len()).sum::<usize>()
    }
}

impl fmt::Debug for Asked {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Asked").field("commands", &self.ends.len()).finish_non_exhaustive()
    }
}
