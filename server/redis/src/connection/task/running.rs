//! Runs the commands of a connection, and queues their answers.

use super::route::{Call, Route};
use super::{AHEAD, Backing, Connection, Flow, READ, SEND_AT, rounds};
use crate::backend::forward::{self, Taken};
use crate::backend::prefetch;
use crate::client::Phase;
use crate::commands::{self, Context, Ran};
use crate::connection::loading;
use crate::connection::outbox::Span;
use crate::keyspace::locks::Mode;
use crate::keyspace::view::{Evaluation, View};
use crate::lanes::Lane;
use crate::stats::counters::Tally;
use bytes::Buf;
use slotcask_resp::{KEPT, Next, RequestLimits};
use std::mem::take;
use std::sync::atomic::Ordering;

/// What has become of the command at the front of the input.
enum Step {
    /// It is done, and the next command may follow.
    Next,
    /// It is done, and the connection must do this first.
    Then(Flow),
    /// It stays in the input, and the connection must do this first.
    Stay(Flow),
}

impl Connection {
    /// Returns whether there may be a command to run.
    pub(super) fn may_run(&self) -> bool {
        match self.flow {
            Flow::Run => true,
            Flow::Enter(_) => self.permit.is_none(),
            _ => false,
        }
    }

    /// Returns whether commands may run now.
    pub(super) fn has_room(&self) -> bool {
        self.lacking() == 0 && self.may_queue()
    }

    /// Returns whether commands may run before the client has read earlier answers.
    pub(super) fn may_queue(&self) -> bool {
        let size = self.outbox.size();
        let may_run_ahead = || {
            self.clients.buffers.has_room_for_answers()
                && size < self.clients.settings.answers_max
                && (size < AHEAD || self.is_stalled)
        };
        size < SEND_AT || may_run_ahead()
    }

    /// Returns the bytes of memory that the connection must wait for, or 0.
    pub(super) fn lacking(&self) -> usize {
        let needed = match self.flow {
            Flow::Read(_) if self.input.len() > KEPT => self.growth(),
            Flow::Run | Flow::Post | Flow::Enter(_) => self.large_answer,
            Flow::Read(_) | Flow::Lock(_) | Flow::Count | Flow::Close | Flow::Leave => 0,
        };
        let has_room = || self.overdraft.is_some() || self.clients.buffers.has_room_for(needed);
        if needed == 0 || has_room() { 0 } else { needed }
    }

    /// Returns whether to read more input. Commands that cannot run yet stay in memory, because a client may send all
    /// commands before it reads an answer.
    pub(super) fn may_read(&self) -> bool {
        match self.flow {
            _ if self.input_ended => false,
            Flow::Close | Flow::Leave => false,
            Flow::Read(_) => true,
            Flow::Run | Flow::Post | Flow::Enter(_) | Flow::Lock(_) | Flow::Count => {
                self.input.len() < READ
                    || self.input.len() < self.clients.settings.answers_max
                        && self.clients.buffers.has_room_for_answers()
            }
        }
    }

    /// Returns whether the next command has the lock of all keys.
    pub(super) fn locks_all_keys(&self) -> bool {
        self.session.lock.as_ref().is_some_and(|lock| lock.mode() == Mode::All)
    }

    /// The limits of the next command.
    pub(super) fn limits(&self) -> RequestLimits {
        match self.client.trusted.load(Ordering::Relaxed) {
            true => self.clients.settings.request,
            false => RequestLimits::STRANGER,
        }
    }

    /// Removes finished commands from the input.
    pub(super) fn consume(&mut self, len: usize) {
        if len > 0 {
            self.input.advance(len);
            (self.alone, self.begun_ms) = (self.alone.saturating_sub(len), None);
        }
    }

    /// Runs received commands until there are enough answers to send. `lane` is the lane of this thread, if any.
    pub(super) fn answer(&mut self, lane: Option<Lane>) -> Flow {
        self.client.mark(Phase::Working, self.clients.now_ms());
        let (input, mut reader) = (take(&mut self.input), take(&mut self.reader));
        let (mut used, mut prefetched, mut tally) = (0, 0, Tally::default());
        // A thread of the reserve runs only one command.
        let is_reserve = lane.is_some() && self.locks_all_keys();
        let flow = loop {
            if self.replies.len() >= SEND_AT || is_reserve && used > 0 {
                break Flow::Run;
            }
            if prefetched == 0
                && (1..input.len()).contains(&used)
                && let Backing::Store(server) = &self.backing
            {
                prefetch::commands(server, self.session.db, &input[used..]);
                prefetched = prefetch::COUNT;
            }
            prefetched = prefetched.saturating_sub(1);
            if self.has_pushes() {
                self.write_pushes();
            }
            match reader.next(&input[used..], &self.limits()) {
                Ok(Next::Command(arguments, len)) => {
                    let step = self.step(Call::new(arguments, used, len), lane, &mut tally);
                    self.session.asked.catching_up.take_if(|_| !matches!(step, Step::Stay(_)));
                    match step {
                        Step::Next => used += len,
                        Step::Then(flow) => {
                            used += len;
                            break flow;
                        }
                        Step::Stay(flow) => break flow,
                    }
                }
                Ok(Next::Nothing(len)) => used += len,
                // Clients repeat a whole pipeline if the connection closes before its last answer.
                Ok(Next::Incomplete(_)) if self.session.asked.is_lost() && used == input.len() => {
                    break Flow::Close;
                }
                Ok(Next::Incomplete(missing)) => break Flow::Read(missing),
                // Answer the earlier commands first. The next parse finds the error again.
                Err(_) if self.session.asked.has_commands() => break Flow::Run,
                Err(error) => {
                    self.clients.note(&self.client, &error);
                    self.replies.error(&error.answer(self.clients.settings.replicate_port));
                    tally.errors += 1;
                    break Flow::Close;
                }
            }
        };
        (self.input, self.reader) = (input, reader);
        self.consume(used);
        self.clients.counters.add(&tally);
        if flow == Flow::Post {
            // The round adds its answers to these.
            return flow;
        }
        self.push_written();
        match &self.backing {
            Backing::Store(server) if self.session.asked.send(server, self.replies.resp3) => {
                Flow::Count
            }
            _ => flow,
        }
    }

    /// Sends a command on its route.
    fn step(&mut self, call: Call<'_>, lane: Option<Lane>, tally: &mut Tally) -> Step {
        let mut again = None;
        if self.backing.server().is_some() {
            if let Some(command) = call.command
                && let Some(class) = commands::waiting::class_of(command, call.arguments)
                && self.client.trusted.load(Ordering::Relaxed)
                && self.session.queue.is_none()
            {
                if self.session.asked.has_commands() {
                    return Step::Stay(Flow::Run);
                }
                let (caller, first) =
                    ((&*self.clients, &self.client), (command, call.arguments, call.len));
                again = self.session.begin_attempt(caller, first, class);
            }
            self.session
                .track(call.command, again.as_ref().map_or(call.arguments, |it| it.arguments()));
        }
        let call =
            again.as_ref().map_or(call, |words| Call { arguments: words.arguments(), ..call });
        let mut route = self.route(&call, lane);
        loop {
            match route {
                Route::Here => return self.run_here(&call, lane, tally),
                Route::Round => return Step::Stay(Flow::Post),
                Route::Lane(lane) => return Step::Stay(Flow::Enter(lane)),
                Route::Loop => return Step::Stay(Flow::Run),
                Route::Cluster => match self.forward(&call) {
                    Some(step) => return step,
                    None => route = self.route_alone(&call, lane),
                },
            }
        }
    }

    /// Passes a command to the cluster. Returns `None` if it concerns only this member.
    fn forward(&mut self, call: &Call<'_>) -> Option<Step> {
        let (server, begin) = (self.backing.server()?, self.replies.len());
        let caller = (&*self.client, &mut self.session);
        match forward::take(server, caller, &mut self.replies, call.command, call.arguments) {
            Taken::No => None,
            Taken::Later => Some(Step::Stay(Flow::Run)),
            // A blocking command is retried until the leader returns an item or the timeout passes.
            Taken::Yes if self.session.blocked.is_some() => Some(Step::Stay(Flow::Run)),
            Taken::Yes => {
                // The member may have answered locally, without the leader.
                if self.replies.len() > begin && self.session.is_muted() {
                    self.replies.take_back();
                }
                self.session.tracked(call.command);
                Some(Step::Next)
            }
        }
    }

    /// Runs a command on this thread, with a commit of its own.
    fn run_here(&mut self, call: &Call<'_>, lane: Option<Lane>, tally: &mut Tally) -> Step {
        let begin = self.replies.len();
        let server = match &self.backing {
            Backing::Store(server) => server,
            Backing::Loading(host) => {
                let caller = (&*self.clients, &*self.client, &mut self.session);
                loading::run(&**host, caller, &mut self.replies, call.command, call.arguments);
                return self.after_answer(begin);
            }
        };
        let mut evaluation = Evaluation::default();
        let mut context = Context {
            server,
            client: &self.client,
            session: &mut self.session,
            replies: &mut self.replies,
            view: View::new(&server.keyspace, &mut evaluation),
            tally,
        };
        let has_memory = self.overdraft.is_some();
        let awaits_sync =
            match commands::run(&mut context, call.command, call.arguments, has_memory) {
                Ran::Done { awaits_sync } => awaits_sync,
                Ran::MustBlock(lane) => return Step::Stay(Flow::Enter(lane)),
                Ran::Locked => return Step::Stay(Flow::Lock(lane)),
                Ran::Blocked => {
                    self.session.pause_attempts(server);
                    return Step::Stay(Flow::Count);
                }
                Ran::NeedsMemory(size) => {
                    self.large_answer = size;
                    return Step::Stay(Flow::Run);
                }
            };
        (self.large_answer, self.session.lock) = (0, None);
        self.session.end_wait(true);
        self.session.expects_short_scripts = true;
        self.session.tracked(call.command);
        self.note_writes(call.command, awaits_sync);
        let end = self.replies.len();
        if awaits_sync {
            Span { bytes: begin..end, answers: 1 }.add_to(&mut self.spans);
        }
        // The answer of a transaction that has written belongs to its span.
        self.after_answer(if awaits_sync { end } else { begin })
    }

    /// Decides whether the next command may run at once. The last answer begins at the byte `begin`.
    #[inline]
    fn after_answer(&mut self, begin: usize) -> Step {
        match &self.session {
            session if session.closing => Step::Then(Flow::Close),
            session if session.failed_logins.is_due => Step::Then(self.delay_answer(begin)),
            session if session.count.is_some() || session.hold.is_some() => Step::Then(Flow::Count),
            _ => Step::Next,
        }
    }

    /// After a failed login: holds back the answers from the byte `begin` on, and all later commands.
    #[cold]
    fn delay_answer(&mut self, begin: usize) -> Flow {
        let answer = self.replies.buffer()[begin..].to_vec();
        self.replies.truncate(begin);
        self.replies.begin();
        self.session.asked.answer_after(self.session.failed_logins.take_delay(), answer);
        Flow::Count
    }

    /// Queues the written answers. If there are writes among them, they wait for the outcome of the next round.
    pub(super) fn push_written(&mut self) {
        if self.replies.is_empty() {
            return;
        }
        self.replies.pass_count(&mut self.counted);
        let bytes = self.replies.take(take(&mut self.spare));
        match self.backing.server().and_then(|server| rounds::outcome_for(server, &self.spans)) {
            Some(outcome) => self.outbox.push_batch(bytes, take(&mut self.spans), outcome),
            None => self.outbox.push(bytes),
        }
    }
}
