//! Forwards a client's commands to the leader, or to `reading` if they only read.
//!
//! A connection collects these commands as it reads them, and sends them in one request. It runs no other command until
//! the answers arrive, so all commands take effect in order.

use crate::backend::evaluate::OTHER_VERSION;
use crate::backend::evaluate::attempts::is_push;
use crate::backend::format::{self, Answer, Head, Kind, Watched, add_command};
use crate::backend::reading::{self, Side};
use crate::backend::users;
use crate::client::Client;
use crate::commands::command::{Flags, Route, Special};
use crate::commands::queue::Queue;
use crate::commands::waiting::{self, Wait};
use crate::commands::{Command, Session, acl, databases, gate, monitor, table};
use crate::effects::notice::Notice;
use crate::error::CommandError;
use crate::groups;
use crate::host::Deferred;
use crate::receipts::member::Held;
use crate::server::Server;
use crate::waiters::HOLD_MAX;
use crate::waiters::wire::{Asking, Waiting};
use crate::words::is;
use bytes::Bytes;
use slotcask_format::Reason;
use slotcask_raft::{Cluster, Error};
use slotcask_resp::{Arguments, Replies};
use std::fmt;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

/// Maximum bytes of a command. An entry of the log has at most 24 MiB.
pub const COMMAND_MAX: usize = 23 << 20;

/// The collected commands are sent once they reach this size in bytes.
const ENOUGH: usize = 256 << 10;

/// Maximum wait of a command for the move of its hash slot.
const HELD_MAX: Duration = Duration::from_secs(5);
/// The first and the longest pause between its attempts.
const HELD_PAUSES: [Duration; 2] = [Duration::from_millis(2), Duration::from_millis(8)];

/// The answer to a command whose outcome is unknown. Client libraries repeat a command after a closed connection and after
/// codes such as `TRYAGAIN`, but pass an error with another code to the application.
const UNKNOWN: &str = "-UNKNOWN the outcome is unknown: the leader was lost, or did not answer in time. The command may have run, or may still run; read before you repeat it\r\n";

/// The answer if the leader has only one database.
const OLDER_LEADER: &str = "-ERR databases other than 0 need this release on all members, and the leader runs an earlier one\r\n";

/// The answer if the leader lacks a command of a transaction.
const OLDER_COMMANDS: &str = "-EXECABORT Transaction discarded because one of its commands needs this release, and the leader runs an earlier one\r\n";

/// Commands of a connection for the leader.
#[derive(Default)]
pub struct Asked {
    /// The head and the collected commands, and where each of these ends.
    request: Vec<u8>,
    ends: Vec<usize>,
    kind: Kind,
    /// As in [`Head`].
    db: Option<u8>,
    user: u64,
    /// A collected command changes users.
    changes_users: bool,
    /// This member has waited for the latest users, for the command at the front of the input.
    pub has_caught_up: bool,
    /// The command at the front of the input runs on this member, and has waited for its hash slot.
    was_held: bool,
    /// The command at the front of the input [reads this member's store](reads_own_store), and has waited for the latest
    /// writes. The cell has the error if that has failed.
    pub catching_up: Option<Arc<OnceLock<Error>>>,
    /// The database that the collected transaction selects last.
    selects: Option<u8>,
    /// Where the collected commands run.
    route: Route,
    /// The cluster had no leader. The commands that were already received are refused, and the connection then closes.
    is_lost: bool,
    /// A command of the host. It waits on its own, without other commands.
    deferred: Option<Deferred>,
    /// Identifies a client that tracks with `NOLOOP`.
    writer: Option<u64>,
    /// Keys of `WATCH`.
    watched: Watched,
    /// After `READONLY`: reads may run on the client's member alone.
    is_local: bool,
    /// A cluster client that needs TLS ports in redirections.
    wants_tls: bool,
    /// The time of the last answer whose commands have called waiters, until a request has waited for these.
    called_at: Option<Instant>,
    /// All collected commands are [pushes](is_push).
    only_pushes: bool,
    asking: Option<Pin<Box<dyn Future<Output = Replied> + Send>>>,
}

/// The answers to collected commands.
#[derive(Debug, Default)]
pub struct Replied {
    /// The answers, encoded in the client's version of the protocol.
    pub bytes: Vec<u8>,
    /// The database that a transaction has selected.
    pub selected: Option<u8>,
    /// Set in place of an answer if the client of a blocking command goes on waiting.
    pub waiting: Option<Waiting>,
    /// The answers come from the commands, not from a fault of the cluster.
    pub has_run: bool,
    /// The leader has run a change of users for this client as `default`, so the client's login is not outdated.
    pub confirms_default: bool,
    /// The receipt of a blocking pop.
    pub receipt: Option<Held>,
    has_called: bool,
    /// The cluster has no leader.
    is_lost: bool,
    watched: Option<Watched>,
    /// A request with the commands that have not run yet, and where each of them ends.
    rest: (Vec<u8>, Vec<usize>),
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

/// Intercepts a command that must run on the leader, or that the host defers.
pub fn take(
    server: &Arc<Server>,
    (client, session): (&Client, &mut Session),
    replies: &mut Replies,
    command: Option<&'static Command>,
    arguments: Arguments<'_>,
) -> Taken {
    // Leave refused commands, and those of RESP2 subscribers, to the local dispatcher, which has their errors.
    let is_free = session.feed.is_none() || replies.resp3;
    let command = gate::admit(client, command, arguments).ok().filter(|_| is_free);
    let is_busy = session.asked.has_commands();
    let Some(command) = command else { return if is_busy { Taken::Later } else { Taken::No } };
    let is_queued = session.queue.is_some();
    // Abort a transaction that is too large for the leader. `EXEC` then fails on this member.
    if let Some(queue) = session.queue.as_mut().filter(|queue| queue.size() > COMMAND_MAX) {
        queue.abort();
    }
    let changes_users = acl::is_change(command, arguments);
    // The leader gets the text of this member's file. The local dispatcher has the errors.
    let loaded = (changes_users && !is_queued && is(arguments.get(1), "LOAD"))
        .then(|| acl::with_file(&server.clients.users, arguments));
    let arguments = loaded.iter().flatten().flat_map(Queue::commands).next().unwrap_or(arguments);
    let kind = match command.special {
        _ if matches!(loaded, Some(None)) => None,
        // A leader of an earlier release would only say that it does not know the command.
        _ if changes_users && users::check_releases(server, Duration::ZERO).is_err() => None,
        Special::Exec if session.queue.as_ref().is_some_and(|queue| !queue.is_aborted) => {
            Some(Kind::Exec(Watched::default()))
        }
        Special::Watch if !is_queued => Some(Kind::Watch),
        _ if is_queued => None,
        // Scripts are stored on the leader, so script commands run there too.
        _ if command.is_write()
            || changes_users
            || matches!(command.special, Special::Eval | Special::Script)
            || command.flags.contains(Flags::READONLY)
                && !(session.asked.is_local && server.may_read_alone(command)) =>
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
            || session.asked.deferred.is_some()
            // A change of users may change the id under which the next commands go.
            || session.asked.changes_users
            || session.asked.kind != Kind::Each
            || !session.asked.route.joins(route)
            || !session.wants_answers()
            || session.asked.request.len() >= ENOUGH)
    {
        return Taken::Later;
    }
    let Some(mut kind) = kind else {
        match command.special {
            Special::Discard | Special::Exec if is_queued => {
                session.asked.watched = Watched::default()
            }
            Special::Unwatch if !is_queued => session.asked.watched = Watched::default(),
            Special::Reset => session.asked = Asked::default(),
            Special::ReadOnly | Special::ReadWrite if !is_queued => {
                session.asked.is_local = command.special == Special::ReadOnly;
                replies.begin();
                replies.ok();
                return Taken::Yes;
            }
            // These read the users. `HELLO` does so only with `AUTH`.
            Special::Auth | Special::Hello | Special::Acl
                if !is_queued
                    && !session.asked.has_caught_up
                    && (command.special != Special::Hello || arguments.len() > 4) =>
            {
                let server = Arc::clone(server);
                session.asked.has_caught_up = true;
                session.asked.deferred = Some(Box::pin(async move {
                    server.catch_up_with_users().await;
                    Vec::new()
                }));
                return Taken::Later;
            }
            _ if !is_queued && reads_own_store(server, session, command, arguments) => {
                let Some(failure) = &session.asked.catching_up else {
                    let failure = Arc::clone(session.asked.catching_up.insert(Arc::default()));
                    session.asked.deferred = Some(Box::pin(catch_up(Arc::clone(server), failure)));
                    return Taken::Later;
                };
                if let Some(error) = failure.get() {
                    replies.begin();
                    replies.error(&format!("TRYAGAIN this member may lack writes: {error}"));
                    return Taken::Yes;
                }
            }
            Special::Groups if !is_queued && !groups::gate::asks_for_map(command, arguments) => {
                session.asked.deferred = groups::operations::defer(server, client, arguments);
                return if session.asked.deferred.is_some() { Taken::Yes } else { Taken::No };
            }
            Special::Host(admin) if !is_queued => {
                session.asked.deferred =
                    server.host.defer(admin, arguments, !session.wants_answers());
                return if session.asked.deferred.is_some() { Taken::Yes } else { Taken::No };
            }
            _ if !is_queued && server.keyspace.has_hash_slots() => {
                if !std::mem::take(&mut session.asked.was_held)
                    && let Some(is_held) = groups::gate::held(server, command, arguments)
                {
                    session.asked.was_held = true;
                    session.asked.deferred = Some(Box::pin(async move {
                        let mut held_at = None;
                        while is_held() && pause_held(&mut held_at).await {}
                        Vec::new()
                    }));
                    return Taken::Later;
                }
            }
            _ => {}
        }
        return Taken::No;
    };
    match &session.blocked {
        Some(blocked) => (kind, session.attempt) = (Kind::Attempt(blocked.asking()), None),
        None => monitor::arrived(&server.clients.monitors, (client, session), command, arguments),
    }
    session.asked.only_pushes =
        (!is_busy || session.asked.only_pushes) && is_push(arguments.get(0));
    session.asked.writer = session.tracking.as_ref().and_then(|mode| mode.token());
    session.asked.wants_tls = client.has_tls && server.keyspace.has_hash_slots();
    let (asked, mut queue) = (&mut session.asked, None);
    let mut uses_others = session.db != 0;
    if let Kind::Exec(watched) = &mut kind {
        *watched = std::mem::take(&mut asked.watched);
        queue = session.queue.take();
        let selected = || queue.iter().flat_map(Queue::commands).filter_map(databases::selected_by);
        uses_others |= selected().chain(watched.keys.iter().map(|(db, ..)| *db)).any(|db| db != 0);
        asked.selects = selected().last();
    }
    if !is_busy {
        let (db, user) =
            (uses_others.then_some(session.db), client.user_id.load(Ordering::Relaxed));
        let head = Head { resp3: replies.resp3, db, user, kind };
        (asked.db, asked.user, asked.changes_users) = (db, user, false);
        (asked.request, asked.kind, asked.route) = (head.encode(), head.kind, Route::default());
    }
    asked.changes_users |= changes_users;
    let Some(queue) = queue else {
        asked.route = asked.route.max(route);
        asked.ends.push(add_command(&mut asked.request, arguments));
        return Taken::Yes;
    };
    let route = queue.commands().map(Route::of).max().unwrap_or_default();
    asked.route = if asked.kind.watches() { Route::Batch } else { route };
    asked.ends.extend(queue.commands().map(|command| add_command(&mut asked.request, command)));
    if queue.commands().any(table::is_newer) {
        asked.request.push(format::NEWER_COMMANDS);
    }
    Taken::Yes
}

/// Returns whether a call lists keys that must be current, although it cannot run on the leader.
fn reads_own_store(
    server: &Server,
    session: &Session,
    command: &Command,
    arguments: Arguments<'_>,
) -> bool {
    let lists = command.name == "slotcask.export" && session.exporting.is_none()
        || command.special == Special::Groups
            && ["COUNTKEYSINSLOT", "GETKEYSINSLOT"].iter().any(|word| is(arguments.get(1), word));
    lists && !(session.asked.is_local && server.may_read_alone(command))
}

/// Waits until this member's store has all answered writes, or sets `failure`. Answers nothing.
async fn catch_up(server: Arc<Server>, failure: Arc<OnceLock<Error>>) -> Vec<u8> {
    let mut began = None;
    while let Some(cluster) = &server.cluster
        && let Err(error) = cluster.read().await
    {
        if !(matches!(error, Error::TimedOut { .. }) && pause_held(&mut began).await) {
            failure.get_or_init(|| error);
            break;
        }
    }
    Vec::new()
}

/// Returns whether the leader could not decode the request, and ran nothing.
fn is_refused(answer: &Answer) -> bool {
    answer.replies.get(1..).is_some_and(|it| it.starts_with(OTHER_VERSION.as_bytes()))
}

fn has_newer_transaction(request: &[u8]) -> bool {
    format::decode(request).is_ok_and(|(head, commands)| {
        matches!(head.kind, Kind::Exec(_)) && commands.iter(request).any(table::is_newer)
    })
}

/// Runs a request in a batch of the leader. A leader of an earlier release gets it again without the token of its `writer`.
async fn write(
    cluster: &Cluster,
    request: &Bytes,
    writer: Option<u64>,
) -> Result<Result<Answer, Reason>, Error> {
    if let Some(token) = writer {
        let answer = Answer::decode(&cluster.run(format::with_writer(request, token)).await?);
        if !answer.as_ref().is_ok_and(is_refused) {
            return Ok(answer);
        }
    }
    Ok(Answer::decode(&cluster.run(request.clone()).await?))
}

/// Runs the attempt of a pop, and sets its `receipt`. Unless the leader has certainly written none, any other end returns the
/// elements.
async fn pop(
    (server, cluster): (&Server, &Cluster),
    (head, asking, arguments): (&Head, Asking, Arguments<'_>),
    receipt: &mut Option<Held>,
) -> Result<Result<Answer, Reason>, Error> {
    loop {
        let held = Held::new(&server.clients.waiters);
        let earlier = Held::to_confirm(&server.clients.waiters);
        let (id, confirms) = (Some(held.id), earlier.as_ref().map(|earlier| earlier.id));
        let kind = Kind::Attempt(Asking { receipt: id, confirms, ..asking });
        let mut request = Head { kind, ..*head }.encode();
        add_command(&mut request, arguments);
        let answer = cluster.run(request).await.map(|it| Answer::decode(&it));
        if matches!(&answer, Ok(Ok(answer)) if !answer.is_held && !answer.replies.starts_with(b"-"))
        {
            earlier.into_iter().for_each(Held::forget);
        }
        match &answer {
            // This member was paused or cut off, and another client may have the elements.
            Ok(Ok(Answer { has_receipt: true, .. })) if held.has_lapsed() => continue,
            Ok(Ok(Answer { has_receipt: true, .. })) => *receipt = Some(held),
            Ok(Ok(_)) | Err(Error::NotLeader { .. } | Error::DiskLow | Error::LogFull) => {
                held.forget()
            }
            Ok(Err(_)) | Err(_) => {}
        }
        return answer;
    }
}

/// Runs an attempt on the leader. A leader of an earlier release gets it again without a receipt, and then as a plain command.
async fn attempt(
    (server, cluster): (&Server, &Cluster),
    (head, asking, request): (&Head, Asking, &Bytes),
    receipt: &mut Option<Held>,
) -> Result<Result<Answer, Reason>, Error> {
    let commands = format::decode(request).map(|(_, commands)| commands).unwrap_or_default();
    let arguments = commands.iter(request).next().unwrap_or(Arguments::new(&[], &[]));
    if !asking.is_dry && waiting::needs_receipt(arguments.get(0)) {
        let answer = pop((server, cluster), (head, asking, arguments), receipt).await?;
        if !answer.as_ref().is_ok_and(is_refused) {
            return Ok(answer);
        }
    }
    let answer = Answer::decode(&cluster.run(request.clone()).await?);
    if !answer.as_ref().is_ok_and(is_refused) {
        return Ok(answer);
    }
    let mut plain = Head { kind: Kind::Each, ..*head }.encode();
    add_command(&mut plain, arguments);
    Ok(Answer::decode(&cluster.run(plain).await?).map(|mut answer| {
        // Such a leader knows only `BLPOP` and `BRPOP`.
        if matches!(&answer.replies[..], b"*-1\r\n" | b"_\r\n")
            && let Ok(timeout) = waiting::timeout(arguments.get(arguments.len() - 1))
        {
            let keys = arguments.from(1).take(arguments.len() - 2).map(<[u8]>::to_vec).collect();
            let wait = Some(Wait { keys, timeout, takes: true, again: None });
            answer.waiting = Some(Waiting { wait, ..Waiting::default() });
        }
        answer
    }))
}

/// Pauses before the next attempt of a command whose hash slot is moving. Returns false if it has waited long enough.
async fn pause_held(since: &mut Option<Instant>) -> bool {
    let waited = since.get_or_insert_with(Instant::now).elapsed();
    if waited < HELD_MAX {
        tokio::time::sleep((waited / 8).clamp(HELD_PAUSES[0], HELD_PAUSES[1])).await;
    }
    waited < HELD_MAX
}

/// Runs a request where its route says. Without a route, its commands are refused. If `settles` is set, first waits until the
/// called waiters have been served.
async fn ask(
    server: Arc<Server>,
    (route, settles, writer, wants_tls): (Option<Route>, bool, Option<u64>, bool),
    head: Head,
    request: Bytes,
    mut ends: Vec<usize>,
) -> Replied {
    let mut replied = Replied::default();
    let Some(cluster) = &server.cluster else { return replied };
    // If `WATCH` fails, an `EXEC` in the same pipeline must not run unguarded.
    replied.watched = (head.kind == Kind::Watch).then(Watched::broken);
    if settles && route.is_some() {
        let settle = cluster.run_read(Head { kind: Kind::Settle, ..Head::default() }.encode());
        // After a failure, the commands only see the waiters unserved.
        drop(tokio::time::timeout(HOLD_MAX, settle).await);
    }
    let mut held_at = None;
    let answer = loop {
        let local = match route {
            Some(Route::Short | Route::Long) => {
                Some(reading::read(&server, Side::Client, &request).await)
            }
            _ => None,
        };
        let answer = match (local, route) {
            (_, None) => Err(Error::Stopped),
            (Some(answer @ (Ok(_) | Err(Error::NotLeader { .. }))), _) => answer.map(Ok),
            (_, Some(Route::Batch)) => match head.kind {
                Kind::Attempt(asking) => {
                    attempt((&server, cluster), (&head, asking, &request), &mut replied.receipt)
                        .await
                }
                _ => {
                    let began = Instant::now();
                    let answer = write(cluster, &request, writer).await;
                    server.counters.commits.record(began.elapsed());
                    answer
                }
            },
            // The leader also answers the reads that this member cannot.
            _ => cluster.run_read(request.clone()).await.map(|it| Answer::decode(&it)),
        };
        let is_held = matches!(answer, Ok(Ok(Answer { is_held: true, .. })));
        if !(is_held && pause_held(&mut held_at).await) {
            break answer;
        }
    };
    let answer = answer.map_err(|error| match error {
        Error::Stopped => Error::NotLeader { leader: None },
        error => error,
    });
    let count = if head.kind == Kind::Each { ends.len() } else { 1 };
    match answer {
        Ok(Ok(Answer { is_held: true, .. })) => {
            replied.bytes = format!("-{}\r\n", CommandError::Held).repeat(count).into_bytes();
        }
        Ok(Ok(mut answer)) => {
            if is_refused(&answer) && has_newer_transaction(&request) {
                answer.replies = OLDER_COMMANDS.into();
            } else if head.db.is_some() && is_refused(&answer) {
                answer.replies = OLDER_LEADER.into();
            }
            (replied.waiting, replied.has_run) = (answer.waiting, true);
            if !answer.messages.is_empty() {
                replied.has_called = Notice::all_in(&answer.messages).any(|it| it == Notice::Held);
                server.clients.hear(&answer.messages);
                server.publish_to_groups(&answer.messages);
                cluster.broadcast(answer.messages);
            }
            if route == Some(Route::Batch) && server.keyspace.tracking.is_on() {
                server.listener.wait_for_writes(&server).await;
            }
            replied.bytes = match wants_tls {
                true => server.clients.tls_ports.redirect_all(answer.replies),
                false => answer.replies,
            };
            replied.watched = (head.kind == Kind::Watch).then_some(answer.watched);
            let done = answer.done.max(1);
            if head.kind == Kind::Each && done < ends.len() {
                // The remaining commands are sent again when there is room for more answers.
                let (begin, head) = (ends[done - 1], head.encode());
                ends.drain(..done);
                ends.iter_mut().for_each(|end| *end -= begin - head.len());
                replied.rest = ([&head, &request[begin..]].concat(), ends);
            }
        }
        Err(error @ (Error::NotLeader { .. } | Error::DiskLow | Error::LogFull)) => {
            // An empty transaction has no commands, and one answer.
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
        // A dry attempt has taken nothing, so the client goes on waiting.
        Err(_) if matches!(head.kind, Kind::Attempt(Asking { is_dry: true, .. })) => {
            replied.waiting = Some(Waiting::default());
        }
        Ok(Err(_)) | Err(_) => {
            replied.bytes = UNKNOWN.repeat(count).into_bytes();
        }
    }
    replied
}

impl Asked {
    /// Sends the collected commands to the leader. Returns false if there are none.
    pub fn send(&mut self, server: &Arc<Server>, resp3: bool) -> bool {
        if !self.has_commands() {
            return false;
        }
        self.asking = Some(match self.deferred.take() {
            Some(deferred) => {
                Box::pin(async { Replied { bytes: deferred.await, ..Replied::default() } })
            }
            None => {
                let (request, ends) =
                    (std::mem::take(&mut self.request), std::mem::take(&mut self.ends));
                let kind = std::mem::take(&mut self.kind);
                let head = Head { resp3, db: self.db, user: self.user, kind };
                let route = (!self.is_lost).then_some(self.route);
                // Some cluster clients send `READONLY` to all nodes, and expect that a former leader redirects their writes.
                self.is_local &= !(self.route == Route::Batch && server.keyspace.has_hash_slots());
                let called_at = self.called_at.take_if(|_| !self.only_pushes);
                let settles = called_at.is_some_and(|at| at.elapsed() < HOLD_MAX);
                let how = (route, settles, self.writer, self.wants_tls);
                let asking = Box::pin(ask(Arc::clone(server), how, head, request.into(), ends));
                let is_default = self.user == 0;
                match self.changes_users.then(|| Arc::clone(server)) {
                    None => asking,
                    // The connections of this member have the new rules before the answer comes.
                    Some(server) => Box::pin(async move {
                        let replied = asking.await;
                        server.catch_up_with_users().await;
                        let is_done = replied.has_run && !replied.bytes.starts_with(b"-");
                        Replied { confirms_default: is_default && is_done, ..replied }
                    }),
                }
            }
        });
        true
    }

    /// Makes the connection wait, and then send these answers.
    pub fn answer_after(&mut self, delay: Duration, bytes: Vec<u8>) {
        self.asking = Some(Box::pin(async move {
            tokio::time::sleep(delay).await;
            Replied { bytes, ..Replied::default() }
        }));
    }

    /// Returns whether commands were collected.
    pub fn has_commands(&self) -> bool {
        !self.ends.is_empty() || self.deferred.is_some() || matches!(self.kind, Kind::Exec(_))
    }

    /// Returns whether commands were collected or sent, and have no answers yet.
    pub fn is_busy(&self) -> bool {
        self.asking.is_some() || self.has_commands()
    }

    /// Returns whether the connection must close after the commands that it has received.
    pub const fn is_lost(&self) -> bool {
        self.is_lost
    }

    /// Completes when the leader has answered. Stays pending if no request is in flight.
    pub fn poll(&mut self, context: &mut Context<'_>) -> Poll<Replied> {
        let Some(asking) = &mut self.asking else { return Poll::Pending };
        asking.as_mut().poll(context).map(|mut replied| {
            self.asking = None;
            self.is_lost |= replied.is_lost;
            self.called_at = replied.has_called.then(Instant::now).or(self.called_at);
            // A transaction that has run answers with an array. After an unknown outcome, the client expects its database too.
            let has_run = matches!(replied.bytes[..], [b'*', b'0'..=b'9', ..])
                || replied.bytes == UNKNOWN.as_bytes();
            replied.selected = self.selects.take().filter(|_| has_run);
            (self.request, self.ends) = std::mem::take(&mut replied.rest);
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
        self.request.len() + self.watched.keys.iter().map(|(_, key, _)| key.len()).sum::<usize>()
    }
}

impl fmt::Debug for Asked {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Asked").field("commands", &self.ends.len()).finish_non_exhaustive()
    }
}
