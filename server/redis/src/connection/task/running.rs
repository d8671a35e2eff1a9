//! Runs the commands of a connection, and queues their answers.

use super::{AHEAD, Backing, Connection, Flow, READ, SEND_AT};
use crate::backend::forward::{self, Taken};
use crate::backend::replicas;
use crate::commands::{self, Context, Ran, prefetch, round};
use crate::connection::client::Phase;
use crate::connection::loading;
use crate::connection::outbox::{Batch, Claim};
use crate::keyspace::Touched;
use crate::keyspace::locks::Mode;
use crate::keyspace::view::{Evaluation, View};
use crate::lanes::Lane;
use crate::server::Server;
use crate::stats::counters::Tally;
use bytes::Buf;
use slotcask_resp::{KEPT, Next, RequestLimits};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

/// Writes of at least this size may block even if the log has room, because they may wait for earlier writes to reach
/// the disk.
const LARGE: usize = 16 << 10;

/// The answers that wait for syncs.
#[derive(Default)]
pub(super) struct Claims {
    claims: Vec<Claim>,
    /// The writes that followers must confirm: the index of a claim, a shard and its sequence.
    writes: Vec<(usize, (u32, u64))>,
}

impl Claims {
    #[inline]
    fn add(&mut self, server: &Server, claim: Claim) {
        // Without an answer, nothing waits for the sync.
        if !claim.shards.is_empty() && claim.end > claim.begin {
            if server.replicas.is_some() {
                let last = claim.shards.shards().filter_map(|shard| server.last_sequence(shard));
                self.writes.extend(last.map(|write| (self.claims.len(), write)));
            }
            self.claims.push(claim);
        }
    }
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
            Flow::Run | Flow::Enter(_) => self.large_answer,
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
            Flow::Run | Flow::Enter(_) | Flow::Lock(_) | Flow::Count => {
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

    /// Runs received commands until there are enough answers to send. `lane` is the lane of this thread, if any.
    pub(super) fn answer(&mut self, lane: Option<Lane>) -> Flow {
        self.client.mark(Phase::Working, self.clients.now_ms());
        let (mut used, mut tally) = (0, Tally::default());
        let (mut claims, mut prefetched) = (Claims::default(), 0);
        let mut has_rounds = true;
        // A thread of the reserve runs only one command.
        let is_reserve = lane.is_some() && self.locks_all_keys();
        let flow = loop {
            if self.replies.len() >= SEND_AT || is_reserve && used > 0 {
                break Flow::Run;
            }
            if prefetched == 0
                && (1..self.input.len()).contains(&used)
                && let Backing::Store(server) = &self.backing
            {
                prefetch::commands(server, self.session.db, &self.input[used..]);
                prefetched = prefetch::COUNT;
            }
            prefetched = prefetched.saturating_sub(1);
            if self.has_pushes() {
                self.write_pushes();
            }
            let limits = match self.client.trusted.load(Ordering::Relaxed) {
                true => self.clients.settings.request,
                false => RequestLimits::STRANGER,
            };
            match self.reader.next(&self.input[used..], &limits) {
                Ok(Next::Command(arguments, len)) => {
                    let command = commands::find(arguments.get(0));
                    let server = match &self.backing {
                        Backing::Store(server) => server,
                        Backing::Loading(_) if lane.is_none() && loading::may_block(command) => {
                            break Flow::Enter(Lane::Statistics);
                        }
                        Backing::Loading(host) => {
                            let (session, replies) = (&mut self.session, &mut self.replies);
                            let (caller, begin) =
                                ((&*self.clients, &*self.client, session), replies.len());
                            loading::run(&**host, caller, replies, command, arguments);
                            used += len;
                            if self.session.closing {
                                break Flow::Close;
                            }
                            if self.session.failed_logins.is_due {
                                break self.delay_answer(begin);
                            }
                            continue;
                        }
                    };
                    if used + len < self.input.len()
                        && has_rounds
                        && self.session.lock.is_none()
                        && command.is_some_and(|command| round::joins(command, len))
                        && round::is_possible(server, &self.session, lane)
                    {
                        match self.run_round(used, &limits, &mut tally, &mut claims) {
                            Some(len) => used += len,
                            None => has_rounds = false,
                        }
                        if self.session.hold.is_some() {
                            break Flow::Count;
                        }
                        continue;
                    }
                    let mut again = None;
                    if let Some(command) = command
                        && let Some(class) = commands::waiting::class_of(command, arguments)
                        && limits.trusted
                        && self.session.queue.is_none()
                    {
                        if self.session.asked.has_commands() {
                            break Flow::Run;
                        }
                        let caller = (&*self.clients, &self.client);
                        again =
                            self.session.begin_attempt(caller, (command, arguments, len), class);
                    }
                    let arguments = again.as_ref().map_or(arguments, |words| words.arguments());
                    self.session.track(command, arguments);
                    if server.cluster.is_some() {
                        let begin = self.replies.len();
                        let caller = (&*self.client, &mut self.session);
                        match forward::take(server, caller, &mut self.replies, command, arguments) {
                            // A blocking command stays in the input, to be retried until the leader returns an item or the
                            // timeout passes.
                            Taken::Yes if self.session.blocked.is_some() => break Flow::Run,
                            Taken::Yes => {
                                // The member may have answered locally, without the leader.
                                if self.replies.len() > begin && self.session.is_muted() {
                                    self.replies.take_back();
                                }
                                self.session.tracked(command);
                                used += len;
                                continue;
                            }
                            Taken::Later => break Flow::Run,
                            Taken::No => {}
                        }
                    }
                    let has_backpressure = || len >= LARGE || server.has_backpressure();
                    match command.and_then(|command| command.lane(has_backpressure)) {
                        needed if needed == lane => {}
                        Some(_) if command.is_some_and(|it| it.is_health(arguments)) => {}
                        Some(needed) => break Flow::Enter(needed),
                        // The command needs no lane, but keep it in the current lane: the log may have regained room,
                        // or the read may not need the disk.
                        None if matches!(
                            lane,
                            Some(Lane::Writes | Lane::Reads | Lane::Scripts)
                        ) => {}
                        None => break Flow::Run,
                    }
                    let (begin, mut evaluation) = (self.replies.len(), Evaluation::default());
                    let mut context = Context {
                        server,
                        client: &self.client,
                        session: &mut self.session,
                        replies: &mut self.replies,
                        view: View::new(&server.keyspace, &mut evaluation),
                        tally: &mut tally,
                    };
                    let has_memory = self.overdraft.is_some();
                    let shards = match commands::run(&mut context, command, arguments, has_memory) {
                        Ran::Done(shards) => shards,
                        Ran::MustBlock(lane) => break Flow::Enter(lane),
                        Ran::Locked => break Flow::Lock(lane),
                        Ran::Blocked => {
                            self.session.pause_attempts(server);
                            break Flow::Count;
                        }
                        Ran::NeedsMemory(size) => {
                            self.large_answer = size;
                            break Flow::Run;
                        }
                    };
                    (self.large_answer, self.session.lock) = (0, None);
                    self.session.end_wait(true);
                    self.session.expects_short_scripts = true;
                    self.session.tracked(command);
                    used += len;
                    claims.add(server, Claim { begin, end: self.replies.len(), shards });
                    if self.session.closing {
                        break Flow::Close;
                    }
                    if self.session.failed_logins.is_due {
                        // The answer of a transaction that has written belongs to its claim.
                        let begin = if shards.is_empty() { begin } else { self.replies.len() };
                        break self.delay_answer(begin);
                    }
                    if self.session.count.is_some() || self.session.hold.is_some() {
                        break Flow::Count;
                    }
                }
                Ok(Next::Nothing(len)) => used += len,
                // Clients repeat a whole pipeline if the connection closes before its last answer.
                Ok(Next::Incomplete(_))
                    if self.session.asked.is_lost() && used == self.input.len() =>
                {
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
        if used > 0 {
            self.input.advance(used);
            self.begun_ms = None;
        }
        self.clients.counters.add(&tally);
        self.push_written(claims);
        match &self.backing {
            Backing::Store(server) if self.session.asked.send(server, self.replies.resp3) => {
                Flow::Count
            }
            _ => flow,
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

    /// Runs a round from the byte `at` of the input on. Returns the bytes of its commands, or `None` if it had no effect.
    fn run_round(
        &mut self,
        at: usize,
        limits: &RequestLimits,
        tally: &mut Tally,
        claims: &mut Claims,
    ) -> Option<usize> {
        let Backing::Store(server) = &self.backing else { return None };
        let (mut begin, mut evaluation) = (self.replies.len(), Evaluation::default());
        let mut context = Context {
            server,
            client: &self.client,
            session: &mut self.session,
            replies: &mut self.replies,
            view: View::new(&server.keyspace, &mut evaluation),
            tally,
        };
        let round = round::run(&mut context, &mut self.reader, &self.input[at..], limits)?;
        for end in round.ends {
            let begin = std::mem::replace(&mut begin, end);
            claims.add(server, Claim { begin, end, shards: round.shards });
        }
        (self.large_answer, self.session.expects_short_scripts) = (0, true);
        Some(round.len)
    }

    /// Queues the written answers. Those with claims are sent only after their writes are durable.
    pub(super) fn push_written(&mut self, Claims { claims, writes }: Claims) {
        if self.replies.is_empty() {
            return;
        }
        self.replies.pass_count(&mut self.counted);
        let bytes = self.replies.take(std::mem::take(&mut self.spare));
        let (Backing::Store(server), false) = (&self.backing, claims.is_empty()) else {
            return self.outbox.push(bytes);
        };
        let mut shards = Touched::default();
        claims.iter().for_each(|claim| shards.merge(claim.shards));
        let syncs = server.commit.begin(shards);
        let replicas = server.replicas.as_ref();
        let replicas =
            replicas.map(|wanted| replicas::Pending::new(wanted, writes, &self.stage.drain));
        let (began, counters) = (Instant::now(), Arc::clone(&self.clients.counters));
        self.outbox.push_batch(Batch { bytes, claims, syncs, replicas, began, counters });
    }
}
