//! Sends appends without waiting for the answers to earlier ones.
//!
//! The requests share one ordered connection, and openraft gets their answers in order. Any answer but a full success ends
//! the stream, and voids all later answers: openraft then resumes after the last acknowledged entry.

use crate::consensus::adapter::TypeConfig;
use crate::consensus::in_order::InOrder;
use crate::consensus::network::{Connection, Peer, Transport, decode, late, unless_purged};
use crate::consensus::wire::{Appended, Request, Response};
use bytes::Bytes;
use futures_util::future::{Either, select};
use futures_util::stream::Fuse;
use futures_util::{Stream, StreamExt};
use openraft::RaftNetworkV2;
use openraft::errors::{NetworkError, RPCError};
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendResult};
use openraft::type_config::TypeConfigExt;
use openraft::type_config::alias::InstantOf;
use slotcask_format::field::Field;
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;

/// Maximum number of unanswered appends on a connection.
pub(crate) const APPENDS_MAX: usize = 64;
/// No further append is sent while the unanswered ones have this size in bytes.
pub(crate) const APPENDS_LEN: usize = 8 << 20;

type Append = AppendEntriesRequest<TypeConfig>;
type Answer<T> = Result<T, RPCError<TypeConfig>>;

/// The appends to one node.
struct Appends<'a, T, S> {
    peer: &'a mut Peer<T>,
    input: Fuse<S>,
    option: RPCOption,
    /// Held only while requests are unanswered.
    connection: Option<Box<dyn Connection>>,
    /// The unanswered requests with their lengths, and their answers.
    sent: VecDeque<(Append, usize)>,
    answers: InOrder<'static, Answer<Response>>,
    /// The time since which the first of them is the oldest. Its timeout counts from then.
    since: InstantOf<TypeConfig>,
}

/// Sends the requests of `input`, and returns their answers.
pub(super) fn stream<T: Transport, S: Stream<Item = Append> + Unpin>(
    peer: &mut Peer<T>,
    input: S,
    option: RPCOption,
) -> impl Stream<Item = Answer<AppendResult<TypeConfig>>> {
    let (connection, sent, answers) = Default::default();
    let (input, since) = (input.fuse(), TypeConfig::now());
    let appends = Appends { peer, input, option, connection, sent, answers, since };
    futures_util::stream::unfold(Some(appends), |appends| async {
        let mut appends = appends?;
        let (answer, goes_on) = appends.next().await?;
        Some((answer, goes_on.then_some(appends)))
    })
}

impl<T: Transport, S: Stream<Item = Append> + Unpin> Appends<'_, T, S> {
    /// Sends requests until the oldest has its answer. Also returns whether the stream goes on.
    async fn next(&mut self) -> Option<(Answer<AppendResult<TypeConfig>>, bool)> {
        if self.sent.is_empty() {
            self.connection = None;
            let request = self.input.next().await?;
            (self.connection, self.since) = (self.peer.connect(), TypeConfig::now());
            if self.connection.is_none() {
                let last = request.last_log_id();
                let answer = self.peer.append_entries(request, self.option.clone()).await;
                let is_whole = matches!(answer, Ok(Ok(id)) if id == last);
                return Some((answer, is_whole));
            }
            self.send(request);
        }
        let answer = self.oldest_answer().await;
        let (request, _) = self.sent.pop_front()?;
        self.since = TypeConfig::now();
        let answer = match answer {
            // The target may have lost its log, or have handled the request before an earlier one. Only a request that
            // travels alone, with the roster, can tell.
            Ok(Response::Append(Appended::Conflict)) => {
                self.peer.told = None;
                return Some((self.peer.append_entries(request, self.option.clone()).await, false));
            }
            Ok(Response::Append(answer)) => Ok(answer),
            Ok(Response::Failed(reason)) => Err(NetworkError::from_string(reason).into()),
            Ok(_) => Err(super::network::wrong("append")),
            Err(error) => Err(error),
        };
        let is_whole = matches!(answer, Ok(Appended::Success));
        let (term, range) =
            (request.vote.leader_id.term, (request.prev_log_id, request.last_log_id()));
        let answer = answer.and_then(|answer| self.peer.conclude(term, range, answer));
        if answer.is_err() {
            self.peer.told = None;
        }
        Some((answer, is_whole))
    }

    /// Waits for the answer to the oldest request, and sends further requests meanwhile.
    async fn oldest_answer(&mut self) -> Answer<Response> {
        let (oldest, len) = &self.sent[0];
        let timeout = self.peer.timeout(!oldest.entries.is_empty(), *len, &self.option);
        let until = self.since + timeout;
        let answer = async {
            loop {
                let len: usize = self.sent.iter().map(|(_, len)| len).sum();
                // A new roster must travel with the next request, which therefore waits for all answers.
                if self.sent.len() >= APPENDS_MAX || len >= APPENDS_LEN || !self.peer.has_told() {
                    return self.answers.next().await;
                }
                let request = match select(self.answers.next(), self.input.next()).await {
                    Either::Left((answer, _)) => return answer,
                    Either::Right((Some(request), _)) => request,
                    Either::Right((None, answer)) => return answer.await,
                };
                self.send(request);
            }
        };
        match select(pin!(answer), pin!(TypeConfig::sleep_until(until))).await {
            Either::Left((Some(answer), _)) => answer,
            _ => Err(late()),
        }
    }

    fn send(&mut self, request: Append) {
        let connection = self.connection.as_mut().expect("unanswered requests have a connection");
        let bytes = Bytes::from(Request::Append(request.clone()).encode());
        let (len, call, vitals) =
            (bytes.len(), connection.call(bytes), Arc::clone(&self.peer.vitals));
        let first = request.entries.first().map(|entry| entry.log_id.index());
        let answer =
            async move { unless_purged(&vitals, first, async { decode(call.await) }).await };
        self.answers.push(answer);
        self.sent.push_back((request, len));
    }
}
