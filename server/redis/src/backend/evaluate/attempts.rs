//! Runs the attempts of blocking commands in a leader's batch.

use super::Batch;
use crate::backend::format::{self, Answer, Kind};
use crate::commands::dispatch;
use crate::commands::waiting::Attempt;
use crate::effects::notice::Ticket;
use crate::server::Server;
use crate::waiters::Hold;
use crate::waiters::queues::{Class, Interest};
use crate::waiters::wire::{Asking, Waiting};
use crate::words::is;
use bytes::Bytes;
use slotcask_raft::Error;
use slotcask_resp::{Arguments, Replies};
use std::sync::Arc;

/// Returns whether a command runs without waiting for the waiters that earlier ones have called. Otherwise each push of a
/// pipeline would take several entries of the log while workers are idle.
pub fn is_push(name: &[u8]) -> bool {
    ["LPUSH", "RPUSH", "XADD"].into_iter().any(|push| is(name, push))
}

/// Answers [`Kind::Settle`].
pub async fn settle(server: Arc<Server>) -> Result<Bytes, Error> {
    let served = server.clients.waiters.led.lock().queues.hold();
    if let Some(served) = served {
        Hold::new(served).await;
    }
    // The batch of the last attempt may not be applied yet.
    server.cluster.as_ref().ok_or(Error::Stopped)?.settle().await?;
    Ok(Answer { done: 1, ..Answer::default() }.encode().into())
}

impl Batch<'_> {
    /// Runs an attempt. Returns the number of commands that have run, and the result if the client goes on waiting.
    pub(super) fn attempt(
        &mut self,
        replies: &mut Replies,
        asking: Asking,
        arguments: Arguments<'_>,
    ) -> (usize, Option<Waiting>) {
        let (server, led) = (self.server, &self.server.clients.waiters.led);
        let term = server.cluster.as_ref().and_then(|cluster| cluster.leads_in());
        led.lock().enter(term);
        let ticket = led.lock().begin(asking);
        self.attempt = Attempt::asked(asking, ticket, arguments);
        let has_run = self.call(replies, |context| {
            dispatch::call(context, arguments)?;
            asking.confirms.map_or(Ok(()), |id| context.view.delete_receipt(id))
        });
        if let Some(id) = asking.confirms.filter(|_| has_run && replies.error_code().is_none()) {
            server.clients.waiters.ledger.lock().forget(id);
        }
        let Some(attempt) = self.attempt.take().filter(|_| has_run) else {
            return (has_run.into(), None);
        };
        let Some(mut waiting) = attempt.waiting else {
            ticket.inspect(|ticket| led.lock().end(*ticket));
            self.has_receipt = attempt.has_receipt;
            if let Some(term) = term.filter(|_| attempt.has_receipt) {
                server.clients.waiters.ledger.lock().note(term, asking.receipt);
            }
            return (1, None);
        };
        waiting.since_us = asking.ticket.since_us;
        if let Some(wait) = waiting.wait.as_ref().filter(|_| attempt.class != Class::Reader) {
            let interest = Interest { db: self.db, keys: wait.keys.clone(), class: attempt.class };
            let ticket = led.lock().stay(asking, &interest, waiting.is_behind);
            waiting.since_us = ticket.since_us;
            self.waiter = (!asking.is_dry).then_some(ticket);
        }
        (1, Some(waiting))
    }

    /// Remembers the request with this number if it has left a client waiting.
    pub(super) fn note_waiter(&mut self, answer: &Answer, number: usize) {
        // Another answer would replace the messages.
        let waiter = self.waiter.take().filter(|_| answer.messages.is_empty());
        self.waiters.extend(waiter.map(|ticket| (ticket, number)));
    }

    /// Repeats the attempts of this batch whose turn has come since, within `room` bytes of answers. Then sends the calls of
    /// the other waiters. So one batch serves many waiters of a key, whatever the order of their requests.
    pub(super) fn serve_called(
        &mut self,
        requests: &[Bytes],
        answers: &mut [Bytes],
        mut room: usize,
    ) {
        let (waiters, mut left) = (&self.server.clients.waiters, std::mem::take(&mut self.waiters));
        left.sort_unstable();
        for (ticket, number) in left {
            if self.is_over || room == 0 || !waiters.led.lock().queues.is_called(ticket) {
                continue;
            }
            let Some(request) = with_ticket(&requests[number], ticket) else { continue };
            let mut answer = self.answer(&request);
            if answer.done > 0 && answer.waiting.take().is_none() {
                answers[number] = answer.encode().into();
                room = room.saturating_sub(answers[number].len());
            }
        }
        let mut notices = Vec::new();
        waiters.led.lock().take_calls(&mut notices);
        self.server
            .cluster
            .iter()
            .for_each(|cluster| waiters.tell(cluster, std::mem::take(&mut notices)));
    }
}

/// Returns the request for the next attempt of a waiter.
fn with_ticket(request: &[u8], ticket: Ticket) -> Option<Vec<u8>> {
    let (mut head, commands) = format::decode(request).ok()?;
    let Kind::Attempt(asking) = &mut head.kind else { return None };
    (asking.ticket, asking.is_again) = (ticket, true);
    let mut again = head.encode();
    format::add_command(&mut again, commands.iter(request).next()?);
    Some(again)
}
