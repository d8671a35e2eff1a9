//! Runs commands on the leader, for the clients of all members.

pub mod attempts;
mod verdicts;

use crate::backend::format::{self, Answer, Head, Kind, Watched};
use crate::backend::prepared::Prepared;
use crate::backend::reading::{self, Side};
use crate::backend::watching::AbsentWatches;
use crate::client::Client;
use crate::commands::command::Route;
use crate::commands::waiting::Attempt;
use crate::commands::{self, CommandError, Context, Session, dispatch, find};
use crate::effects::Effects;
use crate::effects::notice::{Notice, Ticket};
use crate::error::WHAT_COUNTS;
use crate::groups;
use crate::keyspace::view::{Evaluation, Scope, View};
use crate::lanes;
use crate::receipts;
use crate::rules::rows::Change;
use crate::server::Server;
use crate::stats::counters::Tally;
use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use slotcask::{Error, Store};
use slotcask_raft::cluster::{self, Application, Evaluated, Uncommitted};
use slotcask_resp::{Arguments, Replies};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// Maximum bytes of an answer. It exceeds the longest value, and fits into a message between members.
pub const ANSWER_MAX: usize = 20 << 20;

/// A batch ends once its answers reach this size in bytes.
pub const ANSWERS: usize = 4 << 20;

/// The error for an answer above [`ANSWER_MAX`].
pub const TOO_LONG: &str =
    "ERR an answer of a cluster has at most 20 MiB; ask for fewer keys or elements, or for a range";

/// The start of the error for a request that the leader cannot decode. Earlier releases send it too.
pub const OTHER_VERSION: &str = "ERR a member of another version sent a request";

/// A batch ends once it has run for this time, so that the answer of one long script does not wait for the next script.
const BATCH_TIME: Duration = Duration::from_millis(250);

/// The commands of the server, as the application of a cluster.
#[derive(Debug, Default)]
pub struct Evaluator {
    server: Mutex<Weak<Server>>,
    absent: Mutex<AbsentWatches>,
    prepared: Mutex<Option<Prepared>>,
}

impl Evaluator {
    /// Sets the server that runs the commands.
    pub fn serve(&self, server: &Arc<Server>) {
        *self.server.lock() = Arc::downgrade(server);
    }

    /// Returns the next entry of a request with builds.
    fn go_on(&self, server: &Server, prepared: Prepared, room: usize) -> Evaluated {
        let (mut evaluated, rest) = lanes::run(|| prepared.next(server, room));
        server.keyspace.add_feature(&mut evaluated.writes);
        *self.prepared.lock() = rest;
        evaluated
    }

    fn run_step(&self, server: &Server, request: &[u8], room: usize) -> Evaluated {
        let mut evaluated = groups::evaluate::run(server, request, room);
        evaluated.writes.mark_as_barrier();
        if let Some(outgoing) = &server.keyspace.ownership.latest().outgoing
            && outgoing.stage >= slotcask_groups::Stage::Frozen
        {
            self.absent.lock().fail(|key| outgoing.hash_slots.has_key(key));
        }
        evaluated
    }

    /// Delivers the messages that another member has broadcast.
    pub fn hear(&self, messages: &[u8]) {
        let server = self.server.lock().upgrade();
        server.inspect(|server| _ = server.clients.hear(messages));
    }

    /// Runs a batch. On top of uncommitted writes, it ends before the first request that needs the store to have them.
    fn run_batch(
        &self,
        store: &Store,
        ahead: Option<&Uncommitted>,
        requests: &[Bytes],
        room: usize,
    ) -> Evaluated {
        let server = self.server.lock().upgrade();
        // Answer nothing while the server starts, stops or switches to a new copy of the store. The requests are
        // retried, possibly on another leader.
        let Some(server) = server.filter(|server| server.keyspace.store().path() == store.path())
        else {
            return Evaluated::default();
        };
        if ahead.is_some()
            && (self.prepared.lock().is_some() || slotcask_groups::Request::is_in(&requests[0]))
        {
            return Evaluated::default();
        }
        let prepared = self.prepared.lock().take();
        if let Some(prepared) = prepared.filter(|it| it.is_for(&server, &requests[0])) {
            return self.go_on(&server, prepared, room);
        }
        server.refresh_users();
        // A step of the group has a batch of its own, so the ownership of hash slots holds for a whole batch.
        let requests = match requests.iter().position(|it| slotcask_groups::Request::is_in(it)) {
            Some(0) => return self.run_step(&server, &requests[0], room),
            step => &requests[..step.unwrap_or(requests.len())],
        };
        let (mut batch, mut answers, mut len) =
            (Batch::new(&server, &self.absent, ahead, room), Vec::new(), 0);
        let (mut building, mut is_barrier) = (None, false);
        let writes = lanes::run(|| {
            for request in requests {
                let answer = batch.answer(request);
                batch.is_first = false;
                if answer.done == 0 && !answer.is_held {
                    break;
                }
                len += answer.replies.len() + answer.messages.len();
                batch.note_waiter(&answer, answers.len());
                answers.push(answer.encode().into());
                if batch.is_over || len >= ANSWERS {
                    break;
                }
            }
            batch.serve_called(requests, &mut answers, ANSWERS.saturating_sub(len));
            let mut view = View::new(&server.keyspace, &mut batch.evaluation);
            // Later commands read the users and the map of databases from the store.
            is_barrier = view.ends_batch() || !batch.changed_users.is_empty();
            building = view.has_builds().then(|| view.take_builds());
            view.take_writes(room)
        });
        server.counters.add(&batch.tally);
        // If a value cannot be read to keep its expiry time, answer nothing, so that the requests run again.
        let evaluated = writes.map(|mut writes| {
            batch.changed_users.add_to(&mut writes);
            if is_barrier {
                writes.mark_as_barrier();
            }
            Evaluated { answers, writes }
        });
        let mut evaluated = evaluated.unwrap_or_default();
        match building {
            Some(building) => {
                self.go_on(&server, Prepared::new(&server, &requests[0], building, evaluated), room)
            }
            None => {
                server.keyspace.add_feature(&mut evaluated.writes);
                evaluated
            }
        }
    }
}

impl Application for Evaluator {
    fn run(&self, store: &Store, requests: &[Bytes], room: usize) -> Evaluated {
        self.run_batch(store, None, requests, room)
    }

    fn run_ahead(
        &self,
        store: &Store,
        uncommitted: &Uncommitted,
        requests: &[Bytes],
        room: usize,
    ) -> Evaluated {
        self.run_batch(store, Some(uncommitted), requests, room)
    }

    fn read(&self, request: &Bytes) -> Option<cluster::Running> {
        if slotcask_groups::Request::is_in(request) {
            return groups::evaluate::read(self.server.lock().upgrade()?, request);
        }
        // Most requests begin with a write, and need not be decoded twice.
        if format::first_name(request).and_then(find).is_some_and(|command| command.is_write()) {
            return None;
        }
        let (server, (head, commands)) =
            (self.server.lock().upgrade()?, format::decode(request).ok()?);
        if head.kind == Kind::Settle {
            return Some(Box::pin(attempts::settle(server)));
        }
        if let Kind::Renew(ids) = head.kind {
            return Some(Box::pin(receipts::leader::renew(server, ids)));
        }
        let reads = |it| Route::of(it) != Route::Batch || reading::has_no_writes(&server, it);
        if head.kind.watches()
            || matches!(
                head.kind,
                Kind::Sweep(_) | Kind::Verdicts(_) | Kind::Bookmark(_) | Kind::ExpireFields { .. }
            )
            || !commands.iter(request).all(reads)
        {
            return None;
        }
        let request = request.clone();
        Some(Box::pin(async move {
            Ok(reading::read(&server, Side::Leader, &request).await?.encode().into())
        }))
    }
}

/// Requests that run together. Their writes become one entry of the log.
struct Batch<'a> {
    server: &'a Arc<Server>,
    absent: &'a Mutex<AbsentWatches>,
    room: usize,
    evaluation: Evaluation,
    tally: Tally,
    began: Instant,
    /// Messages that the current request has published.
    messages: Vec<u8>,
    /// The current request has called waiters.
    has_called: bool,
    /// The current request has written a receipt.
    has_receipt: bool,
    /// The last command of the current request waits for the move of its hash slot.
    is_held: bool,
    /// The running attempt of a blocking command.
    attempt: Option<Box<Attempt>>,
    /// The waiter that the current request has left waiting.
    waiter: Option<Ticket>,
    /// All such waiters, with the numbers of their requests.
    waiters: Vec<(Ticket, usize)>,
    /// The database of the current request.
    db: u8,
    /// Stands in for the client of the current request.
    client: Arc<Client>,
    changed_users: Change,
    /// The batch runs on top of uncommitted writes.
    is_ahead: bool,
    /// No command has run since the last applied batch.
    is_first: bool,
    /// No more commands may run before the writes are applied.
    is_over: bool,
}

impl<'a> Batch<'a> {
    fn new(
        server: &'a Arc<Server>,
        absent: &'a Mutex<AbsentWatches>,
        ahead: Option<&Uncommitted>,
        room: usize,
    ) -> Self {
        let mut evaluation = Evaluation::on(ahead.cloned());
        // The evaluator is the only writer of the store.
        View::new(&server.keyspace, &mut evaluation).begin(0, Scope::Transaction, true);
        Self {
            server,
            absent,
            room,
            evaluation,
            tally: Tally::default(),
            began: Instant::now(),
            messages: Vec::new(),
            has_called: false,
            has_receipt: false,
            is_held: false,
            attempt: None,
            waiter: None,
            waiters: Vec::new(),
            db: 0,
            client: Arc::clone(&server.clients.placeholder),
            changed_users: Change::default(),
            is_ahead: ahead.is_some(),
            is_first: ahead.is_none(),
            is_over: false,
        }
    }

    /// Runs the commands of a request. May stop early if the batch is full.
    fn answer(&mut self, request: &[u8]) -> Answer {
        let mut replies = Replies::new(ANSWER_MAX);
        let (head, commands) = match format::decode(request) {
            Ok(decoded) => decoded,
            Err(reason) => {
                replies.error(&format!("{OTHER_VERSION}: {reason}"));
                return Answer {
                    done: 1,
                    replies: replies.take(BytesMut::new()).into(),
                    ..Answer::default()
                };
            }
        };
        View::new(&self.server.keyspace, &mut self.evaluation)
            .begin_request(format::writer(request));
        (replies.resp3, self.db) = (head.resp3, head.db.unwrap_or(0));
        self.client = self.server.clients.stand_in(head.user);
        let mut done = 0;
        let (mut watched, mut waiting) = (Watched::default(), None);
        match &head.kind {
            Kind::Each => {
                for arguments in commands.iter(request) {
                    // The member sends the rest when the waiters have been served.
                    if self.has_called && !attempts::is_push(arguments.get(0)) {
                        break;
                    }
                    if !self.call(&mut replies, |context| dispatch::call(context, arguments)) {
                        break;
                    }
                    done += 1;
                    if self.is_over || replies.len() + self.messages.len() >= ANSWERS {
                        break;
                    }
                }
            }
            // Versions in the table do not reflect pending writes. End the batch, so that `EXEC` runs in a later one.
            Kind::Exec(watched) if self.may_have_written(watched) => self.is_over = true,
            // The sweeper finds its rows in the store.
            Kind::Bookmark(_) | Kind::Sweep(_) if self.is_ahead => self.is_over = true,
            Kind::Exec(watched) => {
                let is_unchanged = self.absent.lock().is_unchanged(self.server, watched);
                let all = || commands.iter(request);
                let exec =
                    |context: &mut Context<'_>| exec(context, is_unchanged, commands.len(), all());
                done = if self.call(&mut replies, exec) { commands.len().max(1) } else { 0 };
                // A transaction that is left for a later batch needs its watch again.
                if done > 0 {
                    self.absent.lock().end(self.server, watched);
                }
            }
            // The table lacks the version of such a key, and a ticket would miss its put.
            Kind::Watch
                if commands
                    .iter(request)
                    .flat_map(|it| it.from(1))
                    .any(|key| self.is_uncommitted(self.db, key)) =>
            {
                self.is_over = true
            }
            Kind::Watch if !self.admits(&mut replies, commands.iter(request)) => {
                done = usize::from(!replies.is_empty());
            }
            Kind::Watch => {
                let keys = commands.iter(request).flat_map(|arguments| arguments.from(1));
                match self.absent.lock().watch((self.server, self.db), keys) {
                    Ok(versions) => {
                        watched = versions;
                        replies.ok();
                    }
                    Err(error) => replies.error(&commands::store_error(&error)),
                }
                done = 1;
            }
            Kind::Attempt(asking) => {
                let arguments = commands.iter(request).next().unwrap_or(Arguments::new(&[], &[]));
                (done, waiting) = self.attempt(&mut replies, *asking, arguments);
            }
            Kind::Settle => done = 1,
            Kind::Verdicts(verdicts) => done = self.judge(&mut replies, verdicts),
            // It has arrived while the server started.
            Kind::Renew(_) => {
                replies.error("TRYAGAIN the leader has not renewed the receipts");
                done = 1;
            }
            Kind::Bookmark(row) => {
                done = self.call(&mut replies, |context| context.view.put_bookmark(row)).into();
            }
            Kind::ExpireFields { count, timers } => {
                let expire =
                    |it: &mut Context<'_>| it.view.expire_fields(timers, *count as usize).map(drop);
                done = self.call(&mut replies, expire).into();
            }
            Kind::Sweep(sweeps) => {
                let sweep = |context: &mut Context<'_>| {
                    let mut next = sweeps.clone();
                    context.view.sweep(&mut next)?;
                    let answer = Head { kind: Kind::Sweep(next), ..Head::default() };
                    context.replies.buffer().extend_from_slice(&answer.encode());
                    Ok(())
                };
                // The sweeper finds the parts in the store, so it must not follow a pending write.
                done = usize::from(!self.has_writes() && self.call(&mut replies, sweep));
            }
        }
        if std::mem::take(&mut self.has_called) {
            Notice::Held.add_to(&mut self.messages);
        }
        Answer {
            done,
            waiting,
            has_receipt: std::mem::take(&mut self.has_receipt),
            is_held: std::mem::take(&mut self.is_held) && done == 0,
            replies: replies.take(BytesMut::new()).into(),
            watched,
            messages: std::mem::take(&mut self.messages),
        }
    }

    /// Returns whether this group serves the keys of the commands. If not, writes the error, unless they must wait.
    fn admits<'b>(
        &mut self,
        replies: &mut Replies,
        commands: impl Iterator<Item = Arguments<'b>>,
    ) -> bool {
        !self.server.keyspace.has_hash_slots()
            || self.call(replies, |context| groups::gate::admit_all(context, commands))
                && replies.is_empty()
    }

    /// Runs a command or a transaction, which writes one answer. Returns false, without any effect, if its writes do
    /// not fit into this batch. If they would not fit into an empty batch either, the answer is an error.
    fn call(
        &mut self,
        replies: &mut Replies,
        run: impl FnOnce(&mut Context<'_>) -> Result<(), CommandError>,
    ) -> bool {
        replies.begin();
        let mut view = View::new(&self.server.keyspace, &mut self.evaluation);
        let mark = view.mark();
        view.select(self.db);
        *view.effects() = Effects { is_sent: true, ..Effects::default() };
        let (mut session, tally) = (Session::default(), self.tally);
        session.attempt = self.attempt.take();
        let mut context = Context {
            server: self.server,
            client: &self.client,
            session: &mut session,
            replies: &mut *replies,
            view: view.share(),
            tally: &mut self.tally,
        };
        let mut result = run(&mut context);
        self.attempt = session.attempt.take();
        // The entries of a build come before the answer, so only the first command of a batch may have one. A
        // change of users needs the room of a whole entry, and later commands must see it.
        let changes_users = !session.changed_users.is_empty();
        let is_first = std::mem::take(&mut self.is_first);
        let is_too_large = view.size() > self.room;
        self.is_held = matches!(result, Err(CommandError::Held));
        if self.is_held
            || matches!(result, Err(CommandError::Paused))
            || self.is_ahead && matches!(result, Err(CommandError::Store(Error::Conflict)))
            || (view.has_builds() || changes_users || is_too_large) && !is_first
        {
            view.undo(mark);
            replies.take_back();
            // Other clients need not wait for a hash slot that moves.
            (self.tally, self.is_over) = (tally, !self.is_held);
            return false;
        }
        if result.is_ok() && replies.is_too_long() {
            result = Err(CommandError::text(TOO_LONG));
        }
        if is_too_large && result.is_ok() {
            result = view.spill(self.room).map_err(|error| view.explain(error));
        }
        if is_too_large && view.size() > self.room {
            let reason = format!("ERR a command of a cluster writes at most {} bytes", self.room);
            result = Err(CommandError::Text(format!("{reason}. {WHAT_COUNTS}")));
        }
        if let Err(error) = result {
            view.undo(mark);
            replies.take_back();
            replies.error(&error.to_string());
        } else {
            let messages = &mut view.effects().messages;
            self.has_called |=
                !messages.is_empty() && self.server.clients.waiters.led.lock().wake(messages);
            self.messages.append(messages);
            if changes_users {
                self.changed_users = std::mem::take(&mut session.changed_users);
            }
        }
        session.inner_calls.count(&self.server.clients.slow_log, &self.server.counters.error_codes);
        self.is_over =
            changes_users || view.ends_batch() || self.tally.began() > self.began + BATCH_TIME;
        true
    }

    /// Returns whether this batch or an uncommitted one may have written a watched key.
    fn may_have_written(&mut self, watched: &Watched) -> bool {
        watched.keys.iter().any(|(db, key, _)| self.is_uncommitted(*db, key))
            || !watched.keys.is_empty() && self.has_writes()
    }

    fn is_uncommitted(&mut self, db: u8, key: &[u8]) -> bool {
        View::new(&self.server.keyspace, &mut self.evaluation).is_uncommitted(db, key)
    }

    fn has_writes(&mut self) -> bool {
        !View::new(&self.server.keyspace, &mut self.evaluation).mark().is_first()
    }
}

/// `EXEC`: runs all commands, or none if a watched key has changed.
///
/// # Errors
/// As [`dispatch::call`].
pub fn exec<'a>(
    context: &mut Context<'_>,
    is_unchanged: bool,
    count: usize,
    mut commands: impl Iterator<Item = Arguments<'a>> + Clone,
) -> Result<(), CommandError> {
    if context.server.keyspace.has_hash_slots() {
        groups::gate::admit_all(context, commands.clone())?;
    }
    if !is_unchanged {
        context.replies.null_array();
        return Ok(());
    }
    context.session.is_in_exec = true;
    context.replies.array(count);
    commands.try_for_each(|arguments| dispatch::call(context, arguments))
}
