//! One connection while there is no store to serve. It is later transferred with its unread commands and unsent answers
//! to the next role of the server, which answers the rest.

use super::{Loading, Session, needs_figures};
use crate::redis::commands::CommandError;
use crate::redis::connection::client::{Ended, Phase};
use crate::redis::connection::clients::Transfer;
use bytes::{Buf, BytesMut};
use slotcask_net::Stream;
use slotcask_resp::Replies;
use slotcask_resp::{Next, Reader, RequestLimits};
use std::future::{Future, poll_fn};
use std::io::ErrorKind;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use tokio::io::AsyncReadExt;

/// Minimum capacity for reading.
const READ: usize = 4 << 10;

/// Further commands wait once the unsent answers reach this size in bytes.
const ANSWERS: usize = 64 << 10;

/// Maximum bytes of an answer.
const ANSWER_MAX: usize = 16 << 20;

/// How a connection leaves the loading state.
enum Outcome {
    /// There is a store now, so pass the connection on.
    Transfer,
    /// Either side closes the connection.
    Close,
}

impl Loading {
    /// Serves a client on a new task.
    pub fn admit(&self, transfer: Transfer) {
        let loading = self.clone();
        tokio::spawn(async move { loading.serve(transfer).await });
    }

    async fn serve(&self, mut transfer: Transfer) {
        let client = transfer.client.clone();
        client.register_waker().await;
        let mut replies = Replies::new(ANSWER_MAX);
        replies.resp3 = client.resp3.load(Ordering::Relaxed);
        *replies.buffer() = std::mem::take(&mut transfer.unsent);
        let (is_closing, queue) = (transfer.session.closing, transfer.session.queue.take());
        let mut session = Session { client: &client, replies, is_closing, queue, counted: 0 };
        let outcome = self.answer(&mut transfer.stream, &mut transfer.input, &mut session).await;
        self.clients.buffers.count(&mut session.counted, 0);
        match outcome {
            Outcome::Transfer => {
                transfer.unsent = session.replies.take(BytesMut::new());
                transfer.session.closing = session.is_closing;
                transfer.session.queue = session.queue;
                self.clients.transfer(transfer);
            }
            Outcome::Close => {
                transfer.stream.close().await;
                self.clients.remove(&client);
            }
        }
    }

    async fn answer(
        &self,
        stream: &mut Stream,
        input: &mut BytesMut,
        session: &mut Session<'_>,
    ) -> Outcome {
        let mut reader = Reader::default();
        let mut over = pin!(self.over.begun());
        loop {
            while !session.is_closing && session.replies.len() < ANSWERS {
                let limits = match session.client.trusted.load(Ordering::Relaxed) {
                    true => self.clients.settings.request,
                    false => RequestLimits::STRANGER,
                };
                let used = match reader.next(input, &limits) {
                    Ok(Next::Command(arguments, len)) => {
                        if needs_figures(arguments) {
                            let _slot = self.counters.acquire().await;
                            tokio::task::block_in_place(|| self.run(arguments, session));
                        } else {
                            self.run(arguments, session);
                        }
                        len
                    }
                    Ok(Next::Nothing(len)) => len,
                    Ok(Next::Incomplete(_)) => break,
                    Err(error) => {
                        self.clients.note(session.client, &error);
                        session.replies.error(&error.answer(self.clients.settings.replicate_port));
                        session.is_closing = true;
                        0
                    }
                };
                input.advance(used);
                session.client.mark(Phase::Idle, self.clients.now_ms());
            }
            let (buffers, size) = (&self.clients.buffers, input.capacity() + session.replies.len());
            buffers.count(&mut session.counted, size);
            if session.counted > 0 && buffers.is_full() && !session.is_closing {
                session.replies.error(&CommandError::BuffersFull.to_string());
                session.is_closing = true;
            }
            let is_full = session.replies.len() >= ANSWERS;
            let waits = poll_fn(|context| {
                if let Some(why) = session.client.ended().reason(&self.clients.settings.patience)
                    && !session.is_closing
                {
                    session.replies.error(&why);
                    session.is_closing = true;
                }
                if session.poll_send(context, stream, self.clients.now_ms()).is_ready() {
                    return Poll::Ready(Some(Outcome::Close));
                }
                if over.as_mut().poll(context).is_ready() {
                    return Poll::Ready(Some(Outcome::Transfer));
                }
                if is_full && session.replies.len() < ANSWERS {
                    return Poll::Ready(None);
                }
                let received = session.poll_input(context, stream, input);
                session.note(!input.is_empty(), self.clients.now_ms());
                received.map(|()| None)
            });
            if let Some(outcome) = waits.await {
                return outcome;
            }
        }
    }
}

impl Session<'_> {
    /// Sends answers until the socket is full. Completes when the connection should close.
    fn poll_send(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        now_ms: u64,
    ) -> Poll<()> {
        let (client, answers) = (self.client, self.replies.buffer());
        while !(answers.is_empty() && stream.is_flushed()) {
            match stream.poll_write_ready(context) {
                Poll::Ready(Ok(())) => {}
                Poll::Ready(Err(_)) => return Poll::Ready(()),
                Poll::Pending => break,
            }
            match stream.try_write(answers) {
                Ok(len) => {
                    answers.advance(len);
                    client.mark(Phase::Idle, now_ms);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(_) => return Poll::Ready(()),
            }
        }
        let is_over = client.ended() == Ended::Answer
            || self.is_closing && answers.is_empty() && stream.is_flushed();
        if is_over { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Updates the phase, on which the timeouts depend.
    fn note(&self, has_input: bool, now_ms: u64) {
        let phase = match (self.replies.len(), has_input) {
            (1.., _) => Phase::Sending,
            (0, true) => Phase::Receiving,
            (0, false) => Phase::Idle,
        };
        if self.client.phase().0 != phase {
            self.client.mark(phase, now_ms);
        }
    }

    /// Waits for input.
    fn poll_input(
        &mut self,
        context: &mut Context<'_>,
        stream: &mut Stream,
        input: &mut BytesMut,
    ) -> Poll<()> {
        if self.is_closing || self.replies.len() >= ANSWERS {
            return Poll::Pending;
        }
        input.reserve(READ);
        // The client may have closed only its own side.
        self.is_closing = !matches!(ready!(pin!(stream.read_buf(input)).poll(context)), Ok(1..));
        Poll::Ready(())
    }
}
