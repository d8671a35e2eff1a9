//! A connection: reads commands, runs them, and sends their answers in order.
//!
//! One task does all three concurrently. It reads and runs further commands while earlier answers wait for a sync, for
//! followers or for the client. `has_room` and `may_read` in `running` limit how far the task runs ahead.
//!
//! `route` decides where a command runs. For a round or a lane, the whole connection moves there, and its task waits for
//! its return. Answers wait in `outbox`. For a client with TLS, `handshake` runs before this task begins.

mod blocking;
mod pushes;
mod rounds;
mod route;
mod running;
mod shares;
mod waiting;

pub use rounds::Rounds;

use crate::client::{Client, Ended};
use crate::commands::{CommandError, Session};
use crate::connection::clients::{Clients, Transfer};
use crate::connection::outbox::{Outbox, Span};
use crate::connection::stage::{Ending, Stage};
use crate::host::LoadingHost;
use crate::lanes::{self, Lane, Permit};
use crate::server::Server;
use bytes::BytesMut;
use slotcask_net::Stream;
use slotcask_resp::{Overdraft, Reader, Replies};
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::task::coop;
use tokio::time::Sleep;

/// Minimum capacity for reading.
const READ: usize = 16 << 10;

/// Send answers at this size, even if more commands wait.
const SEND_AT: usize = 64 << 10;

/// Maximum bytes of answers to prepare for a client that reads them.
const AHEAD: usize = 1 << 20;

/// A client that reads nothing for this time counts as stalled: it may be sending all its commands before it reads.
const STALLED_AFTER: Duration = Duration::from_millis(2);

/// Error for a command that still waits for a thread when the server stops or changes its role.
const NOT_RUN: &str = "ERR the server is shutting down, and did not run the command";

/// The socket failed, so no answer can be sent.
#[derive(Debug)]
struct Gone;

/// Next step for the received input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Flow {
    /// Run commands as soon as there is room for their answers.
    Run,
    /// Read more: the next command is incomplete, and lacks at least this number of bytes.
    Read(usize),
    /// Run the next command in a round.
    Post,
    /// Wait for a thread of this lane, because the next command may block.
    Enter(Lane),
    /// Wait for `Session::lock`. Then run the next command in this lane, if any.
    Lock(Option<Lane>),
    /// Wait for `Session::count`, `Session::asked`, `Session::blocked` or `Session::hold`.
    Count,
    /// Run no more commands, and close the connection after the answers.
    Close,
    /// Leave the input to the next role of the server.
    Leave,
}

/// The place at which a connection runs its next commands.
enum Move {
    Round,
    Lane(Lane, Permit),
}

/// Event that a connection can wait for.
enum Event {
    /// There are answers to send, and the socket has room.
    Send,
    /// Bytes were received; zero at the end of the stream.
    Received(usize),
    /// The lane has a free thread, or `None` if the server stops.
    Entered(Lane, Option<Permit>),
    /// An answer was added, the feed has ended, or the connection should close.
    Answered,
    /// There is memory, or the connection may exceed the limit.
    Room(Option<Overdraft>),
    /// The client has read nothing for a while.
    Stalled,
    /// The next role of the server can take over the connection.
    Left,
}

/// The source of a connection's answers.
pub enum Backing {
    Store(Arc<Server>),
    Loading(Arc<dyn LoadingHost>),
}

impl Backing {
    const fn server(&self) -> Option<&Arc<Server>> {
        match self {
            Self::Store(server) => Some(server),
            Self::Loading(_) => None,
        }
    }
}

struct Connection {
    backing: Backing,
    stage: Arc<Stage>,
    clients: Arc<Clients>,
    client: Arc<Client>,
    stream: Stream,
    input: BytesMut,
    /// Bytes allocated for `input`.
    input_size: usize,
    /// No more input: the client has closed its side, or the server reads no more.
    input_ended: bool,
    /// The client has closed its side.
    is_half_closed: bool,
    /// Last noticed reason to close the connection.
    ended: Ended,
    reader: Reader,
    flow: Flow,
    /// The pending wait for a thread, in `Flow::Enter`.
    permit: Option<Pin<Box<dyn Future<Output = Option<Permit>> + Send>>>,
    replies: Replies,
    /// The answers to writes among `replies`.
    spans: Vec<Span>,
    /// Bytes at the front of `input` whose commands a round has given up.
    alone: usize,
    /// The last script has written, so the next one runs in a round.
    scripts_write: bool,
    outbox: Outbox,
    /// Spare buffer for answers.
    spare: BytesMut,
    session: Session,
    /// Time at which the incomplete command began to arrive.
    begun_ms: Option<u64>,
    /// Time since which the socket has no room for answers.
    blocked_ms: Option<u64>,
    stall: Option<Pin<Box<Sleep>>>,
    is_stalled: bool,
    /// Bytes of this connection's buffers that count towards the shared limit.
    counted: usize,
    /// Bytes that the next answer needs, if there was no memory for it.
    large_answer: usize,
    /// The pending wait for memory.
    room: Option<Pin<Box<dyn Future<Output = Option<Overdraft>> + Send>>>,
    /// Permit to exceed the memory limit.
    overdraft: Option<Overdraft>,
}

impl Server {
    /// Serves a client on a new task.
    pub fn admit(self: &Arc<Self>, transfer: Transfer) {
        spawn(&self.stage, Backing::Store(Arc::clone(self)), transfer);
    }
}

/// Serves a client on a new task, until either side closes the connection or the next stage takes it over.
pub fn spawn(stage: &Arc<Stage>, backing: Backing, transfer: Transfer) {
    stage.add();
    let runtime = stage.clients.runtime_of(&transfer.client);
    runtime.spawn(serve(Arc::clone(stage), backing, transfer));
}

async fn serve(stage: Arc<Stage>, backing: Backing, transfer: Transfer) {
    let Transfer { client, stream, input, unsent, mut session } = transfer;
    let Ok(stream) = stream.settle() else {
        stage.clients.remove(&client);
        return stage.remove(1);
    };
    session.expects_short_scripts = true;
    stage.clients.users.readmit(&client);
    client.register_waker().await;
    let clients = Arc::clone(&stage.clients);
    let mut replies = Replies::new(clients.settings.answer_max).within(&clients.buffers);
    replies.resp3 = client.resp3.load(Ordering::Relaxed);
    let server = backing.server().cloned();
    let mut connection = Box::new(Connection {
        backing,
        stage,
        clients,
        client,
        stream,
        flow: if session.closing { Flow::Close } else { Flow::Run },
        input,
        input_size: 0,
        input_ended: false,
        is_half_closed: false,
        ended: Ended::Not,
        reader: Reader::default(),
        permit: None,
        replies,
        spans: Vec::new(),
        alone: 0,
        scripts_write: false,
        outbox: Outbox::default(),
        spare: BytesMut::new(),
        session,
        begun_ms: None,
        blocked_ms: None,
        stall: None,
        is_stalled: false,
        counted: 0,
        large_answer: 0,
        room: None,
        overdraft: None,
    });
    connection.outbox.push(unsent);
    let is_there = loop {
        match connection.run().await {
            Ok(Some(Move::Round)) => {
                let Some(server) = &server else { unreachable!("only a store has rounds") };
                connection = rounds::post(server, connection).await;
            }
            Ok(Some(Move::Lane(lane, permit))) => {
                let answer = move || {
                    connection.flow = connection.answer(Some(lane));
                    drop(permit);
                    connection
                };
                connection = lanes::run_apart(answer).await;
            }
            // After an error, the client has already been sent the reason if that was possible.
            ended => break ended.is_ok(),
        }
    };
    drop(server);
    connection.leave(is_there).await;
}

impl Connection {
    /// Closes the connection, or passes it to the next role of the server.
    async fn leave(mut self, is_there: bool) {
        let Self { stage, clients, client, mut stream, mut outbox, mut session, flow, .. } = self;
        session.unsent.confirm(&stream);
        if is_there && flow == Flow::Close && outbox.is_empty() {
            session.unsent.confirm_last(&mut stream).await;
        }
        // These end now, although the socket may linger or wait for the next role to close it.
        (session.feed, session.tracking, session.lock) = (None, None, None);
        clients.buffers.count(&mut self.counted, 0);
        let unsent = std::mem::take(&mut outbox.sending);
        if is_there && stage.ending() != Ending::Not {
            session.closing = flow != Flow::Leave;
            // A blocking command is still in the input, and begins again.
            (session.blocked, session.attempt) = (None, None);
            let input = self.input;
            clients.transfer(Transfer { client, stream, input, unsent, session });
        } else {
            drop(std::mem::take(&mut session.unsent));
            stream.close().await;
            clients.remove(&client);
        }
        stage.remove(1);
    }

    /// Serves the client until the connection ends, or until its next commands run elsewhere.
    async fn run(&mut self) -> Result<Option<Move>, Gone> {
        self.client.wake_up().await;
        loop {
            match self.flow {
                Flow::Run if self.has_room() => self.flow = self.answer(None),
                Flow::Enter(lane) if self.permit.is_none() && self.has_room() => {
                    let is_urgent = lane != Lane::Pause && self.locks_all_keys();
                    let pool = if is_urgent { Lane::Reserve } else { lane };
                    match self.stage.lanes.try_enter(pool) {
                        Some(permit) => {
                            return self.send().map(|()| Some(Move::Lane(lane, permit)));
                        }
                        None => self.permit = Some(self.stage.lanes.enter(pool, &self.stage.drain)),
                    }
                }
                _ => {}
            }
            self.send()?;
            self.release_pushes();
            self.count_buffers();
            let ended = self.client.ended();
            if ended != self.ended {
                self.ended = ended;
                self.notice(ended)?;
            }
            if self.flow == Flow::Post {
                return Ok(Some(Move::Round));
            }
            if self.may_run() && self.has_room() {
                // Let other tasks run.
                coop::consume_budget().await;
                continue;
            }
            if matches!(self.flow, Flow::Read(_)) && self.input_ended
                || self.may_run() && self.stage.is_changing_role()
            {
                self.flow = self.flow_after_input();
            }
            if matches!(self.flow, Flow::Close | Flow::Leave) {
                self.stream.prepare_close();
                // This begins the timeout for the answers in the stream's buffer.
                self.send()?;
                if self.outbox.is_empty() && self.stream.is_flushed() {
                    return Ok(None);
                }
            }
            // A connection that waits for anything else, such as its client, must not keep other writers waiting.
            let awaits_thread = matches!(self.flow, Flow::Enter(lane) if lane != Lane::Pause)
                && self.permit.is_some();
            if self.session.lock.is_some() && !awaits_thread && !matches!(self.flow, Flow::Lock(_))
            {
                self.session.lock = None;
            }
            self.mark();
            let event = poll_fn(|context| self.poll(context)).await;
            self.client.wake_up().await;
            match event? {
                Event::Send | Event::Answered => {}
                Event::Received(0) => {
                    self.is_half_closed = true;
                    self.end_input();
                }
                Event::Received(len) => {
                    self.clients.counters.received(len);
                    if let Flow::Read(_) = self.flow {
                        self.flow = Flow::Run;
                    }
                }
                Event::Entered(lane, Some(permit)) => return Ok(Some(Move::Lane(lane, permit))),
                Event::Entered(_, None) => match self.flow_after_input() {
                    Flow::Leave => self.flow = Flow::Leave,
                    _ => self.refuse(NOT_RUN),
                },
                Event::Room(overdraft) => self.overdraft = overdraft,
                Event::Stalled => self.is_stalled = true,
                Event::Left => return Ok(None),
            }
        }
    }

    /// Stops reading. Complete commands still run and get answers, because the client may have closed only its own
    /// side.
    fn end_input(&mut self) {
        if !self.input_ended {
            self.input_ended = true;
            if let Some(count) = &mut self.session.count {
                count.hurry();
            }
        }
    }

    /// Handles the server's request to close the connection.
    fn notice(&mut self, ended: Ended) -> Result<(), Gone> {
        match ended.reason(&self.clients.patience()) {
            Some(_) if ended == Ended::Request && (self.room.is_some() || self.lacking() > 0) => {
                self.refuse(&CommandError::BuffersFull.to_string())
            }
            Some(why) if self.flow != Flow::Close => self.refuse(&why),
            _ if ended == Ended::Answer => return Err(Gone),
            _ if ended == Ended::Drain => self.end_input(),
            // Running commands still get their answers. The gate refuses all later ones.
            _ if ended == Ended::Revoked => {
                let session = &mut self.session;
                (session.feed, session.monitor, session.tracking) = (None, None, None);
                self.end_input();
            }
            _ => {}
        }
        Ok(())
    }

    /// Decides whether the connection closes or moves to the next role after its last command in this role.
    fn flow_after_input(&self) -> Flow {
        let is_transferred = matches!(self.stage.ending(), Ending::Exit | Ending::Renew)
            && !self.is_half_closed
            // Subscribers and trackers must notice that they may have missed events, so their connection closes.
            && self.session.feed.is_none()
            && self.session.tracking.is_none()
            // Otherwise the next role would answer later commands before the ones forwarded to the leader.
            && !self.session.asked.has_commands();
        if is_transferred { Flow::Leave } else { Flow::Close }
    }

    /// Adds an error after the waiting answers, and closes the connection.
    fn refuse(&mut self, why: &str) {
        self.replies.error(why);
        self.push_written();
        self.flow = Flow::Close;
    }
}
