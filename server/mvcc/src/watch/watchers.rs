//! The watchers of one stream.

use crate::error::Result;
use crate::rows::Position;
use crate::span::Span;
use crate::tables::Tables;
use crate::watch::{Change, Index, Revision};
use crate::wire::{Event, ResponseHeader, WatchCreateRequest, WatchResponse};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

/// Watch id of a response that is addressed to no watcher or to all watchers.
pub const NO_WATCHER: i64 = -1;

/// No further revision is added to a response that has reached this size in bytes.
const RESPONSE_LEN: usize = 512 << 10;
/// Maximum number of previous values that are fetched together.
const FETCH_COUNT: usize = 256;
/// No further revision is added to a delivery round that has reached this number of events.
const EVENTS_MAX: usize = 1 << 18;
/// A stream remembers the ids of at most this many ended watchers.
const ENDED_MAX: usize = 1024;

#[derive(Debug)]
struct Watcher {
    span: Span,
    request: WatchCreateRequest,
    /// True if the watcher has had no event since the last progress notification was due.
    is_quiet: bool,
}

/// The watchers of one stream. Each watcher is either up to date or lagging.
#[derive(Debug, Default)]
pub struct Watchers {
    all: BTreeMap<i64, Watcher>,
    index: Index<i64>,
    /// For each lagging watcher, the first revision that it has not seen.
    behind: HashMap<i64, i64>,
    /// Watchers that the server has ended. As in etcd, their ids stay taken until the client cancels them.
    /// A client need not do so, so the lowest ids beyond [`ENDED_MAX`] are freed.
    ended: BTreeSet<i64>,
    next_id: i64,
}

/// Events for one watcher.
#[derive(Debug)]
pub struct Delivery {
    watch_id: i64,
    changes: VecDeque<Arc<Change>>,
    /// The watcher has no other events up to this revision.
    upto: i64,
    prev_kv: bool,
    fragment: bool,
}

impl Watchers {
    /// Adds an up-to-date watcher, and returns its id and its key span. Call [`Watchers::fall_behind`] if it starts at
    /// a past revision.
    ///
    /// # Errors
    /// The reason for the refusal, worded as in etcd.
    pub fn create(
        &mut self,
        request: &WatchCreateRequest,
    ) -> std::result::Result<(i64, Span), &'static str> {
        // Copy the keys, because the request's fields share the buffer of the connection.
        let key = Bytes::copy_from_slice(if request.key.is_empty() { &[0] } else { &request.key });
        let range_end = Bytes::copy_from_slice(&request.range_end);
        let span = Span::new(&key, &range_end);
        if matches!(&span, Span::Range(from, Some(to)) if from >= to) {
            return Err("mvcc: watcher range is empty");
        }
        let mut id = request.watch_id;
        let is_taken = |id: &i64| self.all.contains_key(id) || self.ended.contains(id);
        if id == 0 {
            id = (self.next_id..).find(|id| !is_taken(id)).unwrap_or_default();
            self.next_id = id + 1;
        } else if is_taken(&id) {
            return Err("mvcc: duplicate watch ID provided on the WatchStream");
        }
        self.index.insert(&span, id);
        // A request may list a filter any number of times.
        let kinds = [Event::PUT, Event::DELETE].into_iter();
        let filters = kinds.filter(|kind| request.filters.contains(kind)).collect();
        let request = WatchCreateRequest { key, range_end, filters, ..request.clone() };
        self.all.insert(id, Watcher { span: span.clone(), request, is_quiet: true });
        Ok((id, span))
    }

    /// Removes a watcher. Returns whether it existed.
    pub fn cancel(&mut self, id: i64) -> bool {
        self.behind.remove(&id);
        self.all.remove(&id).map(|watcher| self.index.remove(&watcher.span, &id)).is_some()
            || self.ended.remove(&id)
    }

    /// Ids of the watchers whose keys `may_read` refuses.
    #[must_use]
    pub fn refused(&self, may_read: impl Fn(&Span) -> bool) -> Vec<i64> {
        self.all.iter().filter(|(_, watcher)| !may_read(&watcher.span)).map(|(id, _)| *id).collect()
    }

    /// Ends a watcher whose events were compacted, or that has lost its permission.
    pub fn end(&mut self, id: i64) {
        self.cancel(id);
        if self.ended.len() >= ENDED_MAX {
            self.ended.pop_first();
        }
        self.ended.insert(id);
    }

    /// Notes that a watcher may have events from `revision` on. `current` is the last revision that exists.
    pub fn fall_behind(&mut self, id: i64, revision: i64, current: i64) {
        let Some(watcher) = self.all.get(&id) else { return };
        let start = Some(watcher.request.start_revision).filter(|start| *start > 0);
        let from = start.map_or(revision, |start| start.max(revision));
        if from <= current {
            self.behind.entry(id).and_modify(|known| *known = from.min(*known)).or_insert(from);
        }
    }

    /// The oldest revision at or above `floor` that a lagging watcher needs next.
    #[must_use]
    pub fn oldest_from(&self, floor: i64) -> Option<i64> {
        self.behind.values().copied().filter(|from| *from >= floor).min()
    }

    /// The key spans of all lagging watchers.
    #[must_use]
    pub fn lagging_spans(&self) -> Vec<Span> {
        self.behind.keys().filter_map(|id| Some(self.all.get(id)?.span.clone())).collect()
    }

    /// Ids of the watchers that need a revision before `floor`.
    #[must_use]
    pub fn older_than(&self, floor: i64) -> Vec<i64> {
        self.behind.iter().filter(|(_, from)| **from < floor).map(|(id, _)| *id).collect()
    }

    /// Distributes the events of `revisions` to the watchers. `revisions` ascend from `from` on, and end at or before
    /// `current`. They may lack changes that concern no lagging watcher. Watchers that need older revisions are unaffected. May stop before the last revision.
    pub fn deliver(
        &mut self,
        from: i64,
        revisions: &[Arc<Revision>],
        current: i64,
    ) -> Vec<Delivery> {
        let (mut found, mut count) = (HashMap::<i64, VecDeque<Arc<Change>>>::new(), 0);
        let mut upto = current;
        for revision in revisions {
            for change in &revision.changes {
                for id in self.index.find(&change.key).flatten() {
                    if self
                        .behind
                        .get(id)
                        .is_some_and(|next| (from..=revision.number).contains(next))
                    {
                        found.entry(*id).or_default().push_back(Arc::clone(change));
                        count += 1;
                    }
                }
            }
            upto = revision.number;
            if count >= EVENTS_MAX {
                break;
            }
        }
        self.behind.retain(|_, next| {
            if *next >= from {
                *next = (upto + 1).max(*next);
            }
            *next <= current
        });
        let delivery = |(watch_id, mut changes): (i64, VecDeque<Arc<Change>>)| {
            let watcher = self.all.get_mut(&watch_id)?;
            let WatchCreateRequest { prev_kv, fragment, ref filters, .. } = watcher.request;
            changes.retain(|change| !filters.contains(&change.kind));
            watcher.is_quiet &= changes.is_empty();
            (!changes.is_empty()).then_some(Delivery { watch_id, changes, upto, prev_kv, fragment })
        };
        found.into_iter().filter_map(delivery).collect()
    }

    /// Returns whether a progress response for `revision` may be sent to all watchers. False if a watcher starts at a
    /// later revision, because its client would resume too early.
    #[must_use]
    pub fn have_reached(&self, revision: i64) -> bool {
        let has_begun = |watcher: &Watcher| watcher.request.start_revision <= revision + 1;
        !self.all.is_empty() && self.behind.is_empty() && self.all.values().all(has_begun)
    }

    /// Ids of the watchers that get a periodic notification of `revision`.
    pub fn quiet(&mut self, revision: i64) -> Vec<i64> {
        let is_due = |(id, watcher): (&i64, &mut Watcher)| {
            let is_due = std::mem::replace(&mut watcher.is_quiet, true)
                && watcher.request.progress_notify
                && watcher.request.start_revision <= revision + 1;
            (is_due && !self.behind.contains_key(id)).then_some(*id)
        };
        self.all.iter_mut().filter_map(is_due).collect()
    }
}

impl Delivery {
    /// Number of previous values that the remaining responses read from the tables.
    #[must_use]
    pub fn reads(&self) -> usize {
        if self.prev_kv { self.changes.len() } else { 0 }
    }

    /// Returns the next response, made of whole revisions. If the watcher accepts fragments, a response is split at
    /// `fragment_len` bytes. Previous values older than `compacted` are left out.
    ///
    /// # Errors
    /// Errors of the tables. The delivery is then unchanged.
    pub fn next(
        &mut self,
        tables: &dyn Tables,
        compacted: i64,
        fragment_len: usize,
    ) -> Result<Option<WatchResponse>> {
        let mut response = WatchResponse { watch_id: self.watch_id, ..WatchResponse::default() };
        let (mut len, mut last) = (0, None);
        let mut fetched = Vec::new().into_iter();
        let replaced = |change: &Arc<Change>| {
            change.replaced.filter(|_| self.prev_kv && change.revision > compacted)
        };
        for (at, change) in self.changes.iter().enumerate() {
            let is_same_revision = last == Some(change.revision);
            if len >= RESPONSE_LEN && !is_same_revision {
                break;
            }
            let mut event = change.event.clone();
            if replaced(change).is_some() {
                if fetched.len() == 0 {
                    let positions = self.changes.range(at..).take(FETCH_COUNT).filter_map(replaced);
                    let keys: Vec<_> = positions.map(Position::encode).collect();
                    fetched = tables.revisions(&keys, RESPONSE_LEN / 2)?.into_iter();
                }
                event = change.with_previous(tables, fetched.next().flatten())?;
            }
            len += event.len() + 5;
            if last.is_some() && len >= fragment_len && (self.fragment || !is_same_revision) {
                response.fragment = is_same_revision;
                break;
            }
            response.events.push(event);
            last = Some(change.revision);
        }
        self.changes.drain(..response.events.len());
        // Some clients resume after the revision in the header.
        let revision = last.map(|last| if self.changes.is_empty() { self.upto } else { last });
        Ok(revision
            .map(|revision| WatchResponse { header: ResponseHeader::at(revision), ..response }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_remembers_a_limited_number_of_ended_watchers() {
        let (mut watchers, last) = (Watchers::default(), 2 * ENDED_MAX as i64);
        let request = |watch_id| WatchCreateRequest { watch_id, ..Default::default() };
        for id in 0..=last {
            assert_eq!(watchers.create(&request(0)).unwrap().0, id);
            watchers.end(id);
        }
        assert_eq!(watchers.ended.len(), ENDED_MAX);
        assert!(watchers.create(&request(last)).unwrap_err().contains("duplicate"));
        assert_eq!([watchers.cancel(1), watchers.cancel(last)], [false, true]);
    }
}
