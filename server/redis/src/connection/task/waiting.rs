//! Waiting for the socket, a thread, memory and events.

use super::{AHEAD, Backing, Connection, Event, Flow, Gone, READ, SEND_AT, STALLED_AFTER};
use crate::client::Phase;
use crate::commands;
use bytes::{Buf, BytesMut};
use slotcask_io::check_memory;
use slotcask_resp::KEPT;
use std::future::Future;
use std::io::ErrorKind;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::task::{self, Poll};
use tokio::io::AsyncReadExt;
use tokio::time::sleep;

impl Connection {
    /// Waits for the next event. Sending answers has priority over reading commands.
    pub(super) fn poll(&mut self, context: &mut task::Context<'_>) -> Poll<Result<Event, Gone>> {
        if !self.session.unsent.is_empty()
            && self.session.unsent.confirm(&self.stream)
            && let Poll::Ready(Err(_)) = self.stream.poll_write_ready(context)
        {
            return Poll::Ready(Err(Gone));
        }
        if self.outbox.sending.is_empty() && self.stream.is_flushed() {
            // A ring sends the last answers while the task waits.
            if matches!(self.flow, Flow::Close | Flow::Leave) && self.outbox.is_empty() {
                return Poll::Ready(Ok(Event::Answered));
            }
            if self.outbox.poll_ready(context, &self.clients.counters).is_ready() {
                return Poll::Ready(Ok(Event::Send));
            }
        } else if let Poll::Ready(ready) = self.stream.poll_write_ready(context) {
            return Poll::Ready(ready.map(|()| Event::Send).map_err(|_| Gone));
        }
        if self.client.ended() != self.ended {
            return Poll::Ready(Ok(Event::Answered));
        }
        // The client does not read its answers now, so the next role of the server sends them.
        if matches!(self.flow, Flow::Close | Flow::Leave)
            && self.stage.is_changing_role()
            && self.outbox.poll_all(context, &self.clients.counters).is_ready()
        {
            return Poll::Ready(Ok(Event::Left));
        }
        if let (Flow::Enter(lane), Some(permit)) = (self.flow, &mut self.permit)
            && let Poll::Ready(entered) = permit.as_mut().poll(context)
        {
            self.permit = None;
            return Poll::Ready(Ok(Event::Entered(lane, entered)));
        }
        if let Flow::Lock(lane) = self.flow
            && self.session.lock.as_mut().is_none_or(|lock| lock.poll(context.waker()).is_ready())
        {
            self.flow = lane.map_or(Flow::Run, Flow::Enter);
            return Poll::Ready(Ok(Event::Answered));
        }
        if let (Flow::Count, Some(count)) = (self.flow, &mut self.session.count)
            && let Poll::Ready(counted) = count.poll(context)
        {
            let count = self.session.count.take().expect("it was just polled");
            self.replies.begin();
            match counted {
                _ if self.session.is_muted() => {}
                Ok(followers) => count.write(followers, &mut self.replies),
                Err(error) => self.replies.error(&commands::store_error(&error)),
            }
            self.push_written();
            self.flow = Flow::Run;
            return Poll::Ready(Ok(Event::Answered));
        }
        if self.flow == Flow::Count
            && self.session.blocked.is_none()
            && let Poll::Ready(replied) = self.session.asked.poll(context)
        {
            replied.selected.inspect(|db| self.session.select(&self.client, *db));
            if replied.confirms_default {
                self.clients.users.keep_default(&self.client);
            }
            self.replies.begin();
            if !replied.bytes.is_empty() && !self.session.is_muted() {
                self.replies.buffer().extend_from_slice(&replied.bytes);
            }
            self.push_written();
            self.flow = Flow::Run;
            return Poll::Ready(Ok(Event::Answered));
        }
        let lacking = self.lacking();
        if lacking > 0 {
            let buffers = &self.clients.buffers;
            let room = self.room.get_or_insert_with(|| Box::pin(buffers.clone().wait(lacking)));
            if let Poll::Ready(overdraft) = room.as_mut().poll(context) {
                self.room = None;
                return Poll::Ready(Ok(Event::Room(overdraft)));
            }
        } else {
            // Give up the place in the queue for memory.
            self.room = None;
            if self.may_run() && self.may_queue() {
                // Other connections have released memory. If another connection takes the memory first, this connection
                // waits again.
                return Poll::Ready(Ok(Event::Answered));
            }
        }
        if self.room.is_none() && self.may_read() {
            let room = self.growth();
            // The buffer doubles, and a failed allocation would end the process.
            if room > 0
                && self.input.capacity() >= 1 << 20
                && let Err(error) =
                    check_memory("a client's commands", self.input.capacity() as u64)
            {
                self.refuse(&format!("OOM {error}"));
                return Poll::Ready(Ok(Event::Answered));
            }
            self.input.reserve(room);
            if let Poll::Ready(read) = pin!(self.stream.read_buf(&mut self.input)).poll(context) {
                return Poll::Ready(read.map(Event::Received).map_err(|_| Gone));
            }
        }
        // This follows the read, so that a client that has gone makes no further attempt.
        if self.flow == Flow::Count && self.poll_blocking(context).is_ready() {
            self.flow = Flow::Run;
            return Poll::Ready(Ok(Event::Answered));
        }
        if self.queue_pushes() {
            return Poll::Ready(Ok(Event::Answered));
        }
        if let Poll::Ready(goes_on) = self.poll_feed(context) {
            if !goes_on {
                self.session.feed = None;
            }
            self.push_written();
            return Poll::Ready(Ok(Event::Answered));
        }
        if self.blocked_ms.is_some() && !self.is_stalled && self.outbox.size() >= AHEAD {
            let stall = self.stall.get_or_insert_with(|| Box::pin(sleep(STALLED_AFTER)));
            if stall.as_mut().poll(context).is_ready() {
                return Poll::Ready(Ok(Event::Stalled));
            }
        }
        Poll::Pending
    }

    /// Returns true once the feed has written events, and false once the feed has ended. Reads no events while earlier
    /// answers wait.
    fn poll_feed(&mut self, context: &mut task::Context<'_>) -> Poll<bool> {
        if let (Flow::Read(_), Some(monitor)) = (self.flow, &self.session.monitor)
            && self.outbox.size() < SEND_AT
            && monitor.poll(context, &mut self.replies).is_ready()
        {
            return Poll::Ready(true);
        }
        match (self.flow, &mut self.session.feed, &self.backing) {
            (Flow::Read(_), Some(feed), Backing::Store(server)) if self.outbox.size() < SEND_AT => {
                pin!(feed.next(server, &mut self.replies)).poll(context)
            }
            _ => Poll::Pending,
        }
    }

    /// Returns the number of bytes to reserve for the next read; 0 while the buffer has room. The buffer grows with the
    /// bytes received, not with the length that the client announces.
    pub(super) fn growth(&self) -> usize {
        let missing = if let Flow::Read(missing) = self.flow { missing } else { 0 };
        let has_room = self.input.capacity() - self.input.len() >= READ / 4;
        if has_room { 0 } else { missing.min(self.input.len()).max(READ) }
    }

    /// Updates the phase, on which the timeouts depend.
    pub(super) fn mark(&mut self) {
        let clients = &self.clients;
        let now_ms = clients.now_ms();
        let (phase, since_ms) = match (self.blocked_ms, self.flow) {
            (Some(blocked_ms), _) => (Phase::Sending, blocked_ms),
            (None, Flow::Read(_)) if !self.input.is_empty() => {
                // The timeout of a command begins with its first byte.
                (Phase::Receiving, *self.begun_ms.get_or_insert(now_ms))
            }
            // Subscribers are exempt from the idle timeout.
            (None, Flow::Read(_)) if self.session.feed.is_none() && self.outbox.is_empty() => {
                (Phase::Idle, now_ms)
            }
            // A waiter counts as blocked once it has its place, by `Client::is_waiting`.
            (None, Flow::Count)
                if self.session.blocked.is_some() || self.session.hold.is_some() =>
            {
                (Phase::Working, now_ms)
            }
            (None, Flow::Count | Flow::Enter(_) | Flow::Lock(_)) => (Phase::Blocked, now_ms),
            _ => (Phase::Working, now_ms),
        };
        self.client.mark(phase, since_ms);
    }

    /// Sends answers until the socket is full.
    pub(super) fn send(&mut self) -> Result<(), Gone> {
        if !self.session.unsent.is_empty() && self.session.unsent.has_lapsed() {
            return Err(Gone);
        }
        let sending = &mut self.outbox.sending;
        while !(sending.is_empty() && self.stream.is_flushed()) {
            match self.stream.try_write(sending) {
                Ok(len) => {
                    self.clients.counters.sent(len);
                    self.session.unsent.accepted += len as u64;
                    sending.advance(len);
                    (self.blocked_ms, self.stall, self.is_stalled) = (None, None, false);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.blocked_ms.get_or_insert(self.clients.now_ms());
                    return Ok(());
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(_) => return Err(Gone),
            }
        }
        let sent = std::mem::take(sending);
        if self.spare.capacity() == 0 && self.outbox.sent_size() <= KEPT {
            self.spare = sent;
        }
        Ok(())
    }

    /// Updates the size of this connection's buffers.
    pub(super) fn count_buffers(&mut self) {
        // `capacity` excludes consumed bytes, although their memory is not freed yet.
        self.input_size = self.input_size.max(self.input.capacity());
        if self.input_size > KEPT && self.input.len() <= self.input_size / 4 {
            self.input = BytesMut::from(&self.input[..]);
            self.input_size = self.input.capacity();
        }
        let (room, output, memory) = (self.input_size, self.outbox.memory(), &self.client.memory);
        memory.input.store(self.input.len(), Ordering::Relaxed);
        memory.room.store(room, Ordering::Relaxed);
        memory.output.store(output, Ordering::Relaxed);
        let size = room + output + self.session.size();
        self.clients.buffers.count(&mut self.counted, size);
        if self.counted == 0 && self.large_answer == 0 {
            self.overdraft = None;
        }
    }
}
