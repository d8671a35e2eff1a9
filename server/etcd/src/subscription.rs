//! Connects the watchers of one stream to the hub.

use crate::auth::Permit;
use crate::hub::{Published, Taken};
use crate::service::{Service, status};
use bytes::Bytes;
use slotcask_mvcc::auth::AuthError;
use slotcask_mvcc::watch::{Delivery, NO_WATCHER, Plan, Revision, Watchers};
use slotcask_mvcc::wire::{ResponseHeader, WatchCreateRequest, WatchResponse};
use slotcask_mvcc::{Error, Span, View};
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::Notify;
use tonic::Status;

/// Bytes of revisions that a stream holds at once.
const ROUND_SIZE: usize = 1 << 20;
/// Maximum number of watchers of a server.
const WATCHERS_MAX: usize = 1_000_000;
/// Maximum bytes of their keys and range ends. A watcher with at most [`SHORT_LEN`] bytes is accepted beyond it.
const WATCHED_LEN_MAX: usize = 64 << 20;
const SHORT_LEN: usize = 1 << 10;
/// Maximum number of previous values that a stream reads on its own thread for one watcher in a round.
const READS_MAX: usize = 8;

/// How the lagging watchers get the events that the hub no longer has.
enum Search {
    /// The lagging watchers have changed, or have used up their plan.
    Due,
    /// They read only the changes of their keys.
    Planned(Arc<Plan>),
    /// They read all changes, because so many concern them. The search is repeated after this revision.
    Whole(i64),
}

pub(crate) struct Subscription {
    service: Arc<Service>,
    permit: Permit,
    /// The stream has or had a watcher, so its login was valid.
    was_admitted: bool,
    stream: u64,
    bell: Arc<Notify>,
    watchers: Watchers,
    search: Search,
    /// The state of the last round. All watchers have permission in it, or in a later one.
    seen: Arc<Published>,
    /// Responses without events. They are sent before the deliveries.
    notices: VecDeque<WatchResponse>,
    deliveries: VecDeque<Delivery>,
    /// The client has asked for the progress of all watchers.
    pub owes_progress: bool,
    /// Periodic progress notifications are due.
    pub owes_notifications: bool,
}

fn notice(watch_id: i64, revision: i64) -> WatchResponse {
    WatchResponse { header: ResponseHeader::at(revision), watch_id, ..WatchResponse::default() }
}

/// The reason for the end of a watcher without permission, in the words of grpc-go, which clients recognise.
fn reason(error: Error) -> String {
    let error = status(error);
    format!("rpc error: code = {:?} desc = {}", error.code(), error.message())
}

impl Subscription {
    pub fn new(service: &Arc<Service>, permit: Permit) -> Self {
        let (stream, bell) = service.hub.open();
        Self {
            service: Arc::clone(service),
            permit,
            was_admitted: false,
            stream,
            bell,
            watchers: Watchers::default(),
            search: Search::Due,
            seen: service.hub.current(),
            notices: VecDeque::new(),
            deliveries: VecDeque::new(),
            owes_progress: false,
            owes_notifications: false,
        }
    }

    /// Checks that the client may watch the keys of `request`.
    pub fn check(
        &self,
        published: &Published,
        request: &WatchCreateRequest,
    ) -> slotcask_mvcc::Result<()> {
        if !self.permit.is_checked(&published.state) {
            return Ok(());
        }
        let key = if request.key.is_empty() { &Bytes::from_static(&[0]) } else { &request.key };
        self.permit.check(published, |access| access.read(&Span::new(key, &request.range_end)))
    }

    pub fn create(&mut self, request: &WatchCreateRequest) {
        let (hub, len) = (&self.service.hub, request.key.len() + request.range_end.len());
        let created = match self.check(&hub.current(), request) {
            // As in etcd 3.5.24, this comes before the permissions.
            _ if request.start_revision < 0 => Err(Error::Compacted.to_string()),
            Err(error) => Err(reason(error)),
            Ok(()) if len > SHORT_LEN && hub.watched_len() + len > WATCHED_LEN_MAX => {
                Err("slotcask: the keys of all watchers exceed 64 MiB: cancel some".to_owned())
            }
            Ok(()) if hub.counts().1 < WATCHERS_MAX => {
                self.watchers.create(request).map_err(str::to_owned)
            }
            Ok(()) => Err("slotcask: the server has 1,000,000 watchers: cancel some".to_owned()),
        };
        let (id, span) = match created {
            Ok(created) => created,
            Err(cancel_reason) => {
                let refusal = notice(NO_WATCHER, hub.current().state.revision);
                let (created, canceled) = (true, true);
                self.notices.push_back(WatchResponse {
                    created,
                    canceled,
                    cancel_reason,
                    ..refusal
                });
                return;
            }
        };
        self.was_admitted = true;
        let state = &hub.watch(self.stream, id, span).state;
        self.notices.push_back(WatchResponse { created: true, ..notice(id, state.revision) });
        match request.start_revision {
            0 => {}
            start if start < state.watchable() => self.compacted(id, state.watchable()),
            start => {
                self.watchers.fall_behind(id, start, state.revision);
                self.search = Search::Due;
                self.bell.notify_one();
            }
        }
    }

    /// Cancels a watcher. Call it only when [`Subscription::next`] has no more responses.
    pub fn cancel(&mut self, id: i64) {
        self.service.hub.unwatch(self.stream, id);
        if self.watchers.cancel(id) {
            let revision = self.service.hub.current().state.revision;
            self.notices.push_back(WatchResponse { canceled: true, ..notice(id, revision) });
        }
    }

    fn compacted(&mut self, id: i64, compact_revision: i64) {
        self.service.hub.unwatch(self.stream, id);
        self.watchers.end(id);
        self.notices.push_back(WatchResponse { canceled: true, compact_revision, ..notice(id, 0) });
    }

    /// Fails if `auth enable` has replaced the client's token, so that its password may still be valid. Clients give up a
    /// cancelled watcher, but after `Unavailable` they log in again and resume. A stream that begins without a valid
    /// login gets refusals instead, so its client does not reconnect for ever.
    pub fn check_login(&self, published: &Published) -> Result<(), Status> {
        match self.permit.check(published, |_| Ok(())) {
            Err(error @ Error::Auth(AuthError::InvalidToken))
                if self.was_admitted && self.permit.predates_auth(&published.state) =>
            {
                Err(Status::unavailable(format!(
                    "slotcask: log in again: {}",
                    status(error).message()
                )))
            }
            _ => Ok(()),
        }
    }

    /// Ends the watchers whose keys the client may not read in `published`.
    fn end_refused(&mut self, published: &Published) {
        let refused = self
            .permit
            .check(published, |access| Ok(self.watchers.refused(|span| access.read(span).is_ok())));
        let (ids, error) = match refused {
            Ok(ids) => (ids, Error::Auth(AuthError::Denied)),
            Err(error) => (self.watchers.refused(|_| false), error),
        };
        let reason = reason(error);
        for id in ids {
            self.service.hub.unwatch(self.stream, id);
            self.watchers.end(id);
            // The watcher has not seen the events up to the current revision, so the header names none.
            let cancel_reason = reason.clone();
            self.notices.push_back(WatchResponse {
                canceled: true,
                cancel_reason,
                ..notice(id, 0)
            });
        }
    }

    /// Waits until a round may find events. Cancel safe.
    pub async fn rung(&self) {
        self.bell.notified().await;
    }

    /// Fetches the next events. Call it only when [`Subscription::next`] has no more responses.
    pub async fn round(&mut self) -> Result<(), Status> {
        let Taken { published, floor, recent } =
            self.service.hub.take(self.stream, &mut self.watchers, ROUND_SIZE);
        if published.state.auth_stamp() != self.seen.state.auth_stamp()
            || self.permit.is_barred(&published.state)
        {
            self.check_login(&published)?;
            self.end_refused(&published);
        }
        self.seen = Arc::clone(&published);
        let (current, watchable) = (published.state.revision, published.state.watchable());
        if let Some(first) = recent.first() {
            self.deliveries.extend(self.watchers.deliver(first.number, &recent, current));
        }
        // Watchers that must read old revisions from the table do not delay the others.
        for id in self.watchers.older_than(floor.min(watchable)) {
            self.compacted(id, watchable);
        }
        if let Some(from) = self.watchers.oldest_from(i64::MIN).filter(|from| *from < floor) {
            match self.history(published, from).await {
                Ok(old) => self.deliveries.extend(self.watchers.deliver(from, &old, current)),
                Err(Error::Changed) => Service::pause().await,
                Err(error) => return Err(status(error)),
            }
        }
        if self.watchers.oldest_from(i64::MIN).is_some() {
            self.bell.notify_one();
        } else {
            self.search = Search::Due;
        }
        Ok(())
    }

    /// Reads the next revisions for the lagging watchers, the oldest of which continues at `from`.
    async fn history(
        &mut self,
        published: Arc<Published>,
        from: i64,
    ) -> slotcask_mvcc::Result<Vec<Arc<Revision>>> {
        let readers = &self.service.readers;
        // A watcher that falls behind after a search needs only later revisions than the search has covered.
        let is_due = match &self.search {
            Search::Due => true,
            Search::Planned(plan) => from > plan.upto(),
            Search::Whole(upto) => from > *upto,
        };
        if is_due {
            let spans = Arc::new(self.watchers.lagging_spans());
            let search = move |view: &mut View<'_>| view.plan(spans.iter(), from);
            self.search = match readers.read(Arc::clone(&published), search).await? {
                Some(plan) => Search::Planned(Arc::new(plan)),
                None => Search::Whole(published.state.revision),
            };
        }
        let plan = if let Search::Planned(plan) = &self.search { Some(plan.clone()) } else { None };
        let read = move |view: &mut View<'_>| match plan {
            Some(plan) => view.planned(&plan, from, ROUND_SIZE),
            None => view.history(from, ROUND_SIZE),
        };
        readers.page(move || published.read(read)).await
    }

    /// Returns the next response of the last round. Not cancel safe.
    pub async fn next(&mut self) -> Result<Option<WatchResponse>, Status> {
        if let Some(notice) = self.notices.pop_front() {
            return Ok(Some(notice));
        }
        let (mut published, fragment_len) = (self.seen.clone(), self.service.options.message_max());
        while let Some(mut delivery) = self.deliveries.pop_front() {
            let (is_long, at) = (delivery.reads() > READS_MAX, Arc::clone(&published));
            let read = move || {
                let response = delivery.next(&at.tables, at.state.compacted, fragment_len);
                Ok((response, delivery))
            };
            let read = if is_long { self.service.readers.page(read).await } else { read() };
            let (response, delivery) = read.map_err(status)?;
            if matches!(response, Ok(None)) {
                continue;
            }
            self.deliveries.push_front(delivery);
            if !matches!(response, Err(Error::Changed)) {
                return response.map_err(status);
            }
            Service::pause().await;
            published = self.service.hub.current();
        }
        Ok(None)
    }

    /// Queues the progress responses that are due. Call it after all responses of a round.
    pub fn report_progress(&mut self) {
        let revision = self.seen.state.revision;
        if std::mem::take(&mut self.owes_notifications) {
            let quiet = self.watchers.quiet(revision);
            self.notices.extend(quiet.into_iter().map(|id| notice(id, revision)));
        }
        if self.owes_progress && self.watchers.oldest_from(i64::MIN).is_none() {
            self.owes_progress = false;
            if self.watchers.have_reached(revision) {
                self.notices.push_back(notice(NO_WATCHER, revision));
            }
        }
    }

    /// Waits for a response with events, or for the end of a watcher.
    pub async fn changed(&mut self) -> Result<WatchResponse, Status> {
        loop {
            while let Some(response) = self.next().await? {
                if response.canceled || !response.events.is_empty() {
                    return Ok(response);
                }
            }
            self.rung().await;
            self.round().await?;
        }
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.service.hub.close(self.stream);
    }
}
