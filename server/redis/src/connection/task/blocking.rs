//! The attempts of a blocking command, and the pauses between them.

use super::{Backing, Connection};
use crate::client::Client;
use crate::commands::{Command, Session, monitor};
use crate::connection::clients::Clients;
use crate::server::Server;
use crate::stats::calls::Outcome;
use crate::stats::counters::Tally;
use crate::waiters::blocked::{Blocked, Step, Words};
use crate::waiters::queues::Class;
use slotcask_resp::Arguments;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";

impl Session {
    /// Begins an attempt of the blocking command at the front of the input, which has `len` bytes. Returns its words if they
    /// differ from `arguments`.
    pub(super) fn begin_attempt(
        &mut self,
        (clients, client): (&Clients, &Arc<Client>),
        (command, arguments, len): (&'static Command, Arguments<'_>, usize),
        class: Class,
    ) -> Option<Arc<Words>> {
        if self.blocked.is_none() {
            monitor::arrived(&clients.monitors, (client, self), command, arguments);
        }
        let new = || Blocked::new((&clients.waiters, client), (command, len), (self.db, class));
        let (attempt, again) = self.blocked.get_or_insert_with(new).begin();
        self.attempt = Some(attempt);
        again
    }

    /// Begins the pause after an attempt on this server.
    pub(super) fn pause_attempts(&mut self, server: &Arc<Server>) {
        let waiting = self.attempt.take().and_then(|attempt| attempt.waiting);
        if let (Some(blocked), Some(waiting)) = (&mut self.blocked, waiting) {
            blocked.pause(server, waiting, true);
        }
    }

    /// Ends the blocking command, if there is one. `is_answered` is set if an attempt has ended it.
    #[inline]
    pub(super) fn end_wait(&mut self, is_answered: bool) {
        if let Some(blocked) = &mut self.blocked {
            blocked.is_answered = is_answered;
            (self.blocked, self.attempt) = (None, None);
        }
    }
}

impl Connection {
    /// Completes when the command at the front of the input may run: after a hold, a pause or the end of a wait.
    pub(super) fn poll_blocking(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Some(hold) = &mut self.session.hold {
            ready!(Pin::new(hold).poll(context));
            self.session.hold = None;
            // A first attempt may have written, and still wait.
            if self.session.blocked.is_none() {
                return Poll::Ready(());
            }
        }
        let (Some(blocked), Backing::Store(server)) = (&mut self.session.blocked, &self.backing)
        else {
            return Poll::Pending;
        };
        let mut answer = None;
        if !blocked.is_paused() {
            let mut replied = ready!(self.session.asked.poll(context));
            match replied.waiting.take() {
                Some(waiting) => blocked.pause(server, waiting, false),
                None => answer = Some(replied),
            }
        }
        let (command, len) = (blocked.command, blocked.len);
        if let Some(replied) = &answer {
            self.replies.begin();
            self.replies.buffer().extend_from_slice(&replied.bytes);
        } else {
            // A client that has gone must not take an item.
            let step = if self.input_ended { Step::TimeOut } else { ready!(blocked.poll(context)) };
            if step == Step::Attempt {
                return Poll::Ready(());
            }
            // No attempt has counted as a call.
            let (counters, mut tally) = (&self.clients.counters, Tally::default());
            (tally.commands, tally.errors) = (1, u64::from(step == Step::Fail));
            counters.add(&tally);
            self.replies.begin();
            if step == Step::Fail {
                self.replies.error(UNBLOCKED);
                self.replies.error_code().inspect(|code| counters.error_codes.count(code));
                command.stats.count(Outcome::Failed, Duration::ZERO);
            } else {
                self.replies.null_array();
                command.stats.count(Outcome::Done, Duration::ZERO);
            }
        }
        if self.session.is_muted() {
            self.replies.take_back();
        }
        self.session.end_wait(answer.as_ref().is_some_and(|replied| replied.has_run));
        self.consume(len);
        self.push_written();
        if let Some(receipt) = answer.and_then(|replied| replied.receipt) {
            self.session.unsent.add(receipt, self.outbox.unsent_len(), &self.stream);
        }
        Poll::Ready(())
    }
}
