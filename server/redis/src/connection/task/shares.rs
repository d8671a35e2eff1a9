//! Runs the short writes of several connections in one view, and commits them together.
//!
//! The share of a connection is a run of short writes, or one script or transaction. A command that fails, needs the disk or
//! is too large is undone, and runs alone after the commit. If the commit fails, all commands run alone. So a round writes
//! no errors of its own, and no command affects another one's result.

use super::rounds::Post;
use super::route::Call;
use super::{Connection, Flow, SEND_AT};
use crate::backend::prefetch;
use crate::commands::command::Flags;
use crate::commands::{Command, CommandError, Context, dispatch, transaction};
use crate::connection::outbox::Span;
use crate::keyspace::view::{Evaluation, View};
use crate::server::Server;
use crate::stats::counters::Tally;
use slotcask::Error;
use slotcask_format::mutants;
use slotcask_resp::Next;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A round ends when it has written this number of bytes, or a quarter of the store's largest batch.
const SIZE_MAX: usize = 1 << 20;

/// A round ends after this number of commands.
const COMMANDS_MAX: usize = 1024;

/// A round with commands of unbounded cost ends after this time.
const TIME_MAX: Duration = Duration::from_millis(1);

/// A view with this number of written keys is committed after the running share, which ends at four times as many. More
/// keys would save no record, and a large transaction costs more for each.
const KEYS_ENOUGH: usize = 16;

/// The work that a round may still do.
pub(super) struct Budget {
    /// Bytes of the round's earlier commits.
    pub written: usize,
    size: usize,
    commands: usize,
    deadline: Instant,
}

impl Budget {
    pub fn new(server: &Server) -> Self {
        let size = SIZE_MAX.min(server.keyspace.transaction_max() / 4);
        Self { written: 0, size, commands: COMMANDS_MAX, deadline: Instant::now() + TIME_MAX }
    }

    pub const fn is_spent(&self) -> bool {
        self.commands == 0
    }

    /// Counts a command, after which the view has `size` bytes.
    fn spend(&mut self, command: &Command, size: usize, now: Instant) {
        let is_late = !command.flags.contains(Flags::FAST) && now >= self.deadline;
        self.commands =
            if is_late || self.written + size >= self.size { 0 } else { self.commands - 1 };
    }
}

/// The commands of one connection in a view.
#[derive(Default)]
struct Share {
    /// Their bytes in the input.
    len: usize,
    /// The position of their answers.
    begin: usize,
    count: usize,
    last: Option<&'static Command>,
    has_writes: bool,
    has_effects: bool,
    /// The next command has turned out to need a lane.
    then: Option<Flow>,
}

/// Runs and commits a share of each connection, while the view has room. Each of these connections then goes on until its
/// next short write. Returns their number.
pub(super) fn run(server: &Arc<Server>, posts: &mut [Post], budget: &mut Budget) -> usize {
    let (mut evaluation, mut tally) = (Evaluation::of_round(), Tally::default());
    let mut view = View::new(&server.keyspace, &mut evaluation);
    let mut shares = Vec::with_capacity(KEYS_ENOUGH);
    while let Some(post) = posts
        .get_mut(shares.len())
        .filter(|_| !budget.is_spent() && view.written_keys() < KEYS_ENOUGH)
    {
        let share =
            post.connection.guarded(|it| it.evaluate_share(server, &mut view, &mut tally, budget));
        let Some(share) = share else {
            // The view may have a part of the command that has panicked.
            for (Post { connection, .. }, share) in posts.iter_mut().zip(&shares) {
                connection.flow = connection.discard_share(share);
            }
            return shares.len() + 1;
        };
        shares.push(share);
    }
    budget.written += view.size_of_round();
    let mut has_called = false;
    let committed =
        view.commit(true, |effects| has_called = server.clients.hear(&effects.messages));
    let is_committed = matches!(committed, Ok(Some(_))) && !mutants::active("round_runs_twice");
    if is_committed {
        server.counters.add(&tally);
    }
    for (Post { connection, .. }, share) in posts.iter_mut().zip(&shares) {
        connection.flow = match is_committed {
            true => connection.finish_share(server, share, has_called),
            false => connection.discard_share(share),
        };
    }
    for Post { connection, .. } in &mut posts[..shares.len()] {
        if connection.flow == Flow::Run && !budget.is_spent() {
            connection.guarded(|it| it.flow = it.answer(None));
            if Instant::now() >= budget.deadline {
                budget.commands = 0;
            }
        } else {
            connection.push_written();
        }
    }
    shares.len()
}

impl Connection {
    /// Runs commands. A panic closes only this connection.
    fn guarded<T>(&mut self, commands: impl FnOnce(&mut Self) -> T) -> Option<T> {
        catch_unwind(AssertUnwindSafe(|| commands(self))).inspect_err(|_| self.abandon()).ok()
    }

    fn evaluate_share(
        &mut self,
        server: &Arc<Server>,
        view: &mut View<'_>,
        tally: &mut Tally,
        budget: &mut Budget,
    ) -> Share {
        let mut share = Share { begin: self.replies.len(), ..Share::default() };
        let (limits, mut reader) = (self.limits(), std::mem::take(&mut self.reader));
        let (messages, size_max) =
            (view.effects().messages.len(), server.keyspace.transaction_max() / 2);
        let mut size = view.size_of_round();
        while let Ok(Next::Command(arguments, len)) = reader.next(&self.input[share.len..], &limits)
        {
            let call = Call::new(arguments, share.len, len);
            let Some(command) = call.command.filter(|_| self.suits_round(server, &call, size))
            else {
                break;
            };
            if share.count > 0 && !command.is_write() {
                break;
            }
            if share.count.is_multiple_of(prefetch::COUNT)
                && share.len + len < self.input.len()
                && !view.is_open(arguments.get(1))
            {
                prefetch::commands(server, self.session.db, &self.input[share.len..]);
            }
            let mut context = Context {
                server,
                client: &self.client,
                session: &mut self.session,
                replies: &mut self.replies,
                view: view.share(),
                tally,
            };
            if let Err(error) = dispatch::call_in_round(&mut context, command, arguments, size_max)
            {
                self.alone = share.len + len;
                if matches!(error, CommandError::Store(Error::WouldBlock)) {
                    share.then = Some(Flow::Enter(command.lane_for_waits()));
                }
                if !command.is_write() {
                    self.session.inner_calls.clear();
                }
                budget.spend(command, size, tally.restart());
                break;
            }
            (share.len, share.count, share.last) =
                (share.len + len, share.count + 1, Some(command));
            share.has_writes = command.is_write() || view.has_write_commands();
            share.has_effects = view.effects().messages.len() > messages;
            size = view.size_of_round();
            budget.spend(command, size, tally.began());
            // Waiters are served before the connection's next command runs.
            let calls_waiters = share.has_effects && server.clients.waiters.has_any();
            if calls_waiters
                || !command.is_write()
                || budget.is_spent()
                || view.written_keys() >= 4 * KEYS_ENOUGH
                || self.replies.len() >= SEND_AT
            {
                break;
            }
        }
        self.reader = reader;
        share
    }

    /// Ends the commands of a committed share. `has_called` tells whether the commit has called waiters.
    fn finish_share(&mut self, server: &Server, share: &Share, has_called: bool) -> Flow {
        self.session.inner_calls.count(&server.clients.slow_log, &server.counters.error_codes);
        share.last.inspect(|command| transaction::after(&mut self.session, command));
        self.note_writes(share.last, share.has_writes);
        self.consume(share.len);
        if share.has_writes {
            Span { bytes: share.begin..self.replies.len(), answers: share.count }
                .add_to(&mut self.spans);
        }
        if has_called && share.has_effects {
            self.session.hold = server.clients.waiters.hold();
        }
        match share.then {
            _ if self.session.hold.is_some() => Flow::Count,
            Some(flow) => flow,
            None if self.input.is_empty() => Flow::Read(1),
            None => Flow::Run,
        }
    }

    fn discard_share(&mut self, share: &Share) -> Flow {
        self.replies.truncate(share.begin);
        self.replies.begin();
        self.replies.take_back();
        self.session.inner_calls.clear();
        // The reader may be in the middle of a later command.
        (self.alone, self.reader) = (self.alone.max(share.len), Default::default());
        Flow::Run
    }
}
