//! Puts and deletes.

use crate::check::KEY_LEN_MAX;
use crate::error::{Error, Result};
use crate::links::link_of;
use crate::past::Detail;
use crate::rows::{ATTACHED, Entry, LEASE, Position, Record, Removal, meta_key};
use crate::span::Span;
use crate::tables::Table;
use crate::view::View;
use crate::wire::{
    DeleteRangeRequest, DeleteRangeResponse, KeyValue, PutRequest, PutResponse, ResponseHeader,
};
use bytes::Bytes;

/// Maximum bytes written to delete a key, excluding three copies of the key.
const DELETE_REST: usize = 320;

impl View<'_> {
    /// Writes a change at `position`. `before` is the last change of its key.
    pub(crate) fn record_change(
        &mut self,
        position: Position,
        kv: KeyValue,
        before: Option<Entry>,
    ) {
        let Entry { position: previous, lease, .. } = before.unwrap_or_default();
        if lease != kv.lease {
            for (lease, row) in [(lease, None), (kv.lease, Some(Bytes::new()))] {
                if lease != 0 {
                    self.writes.push(Table::Meta, meta_key(ATTACHED, lease, &kv.key), row);
                }
            }
        }
        self.writes.push(Table::Latest, kv.key.clone(), Some(Entry::of(position, &kv).encode()));
        self.writes.push(Table::Revisions, position.key(), Some(Record { previous, kv }.encode()));
    }

    /// Adds a change to the next revision.
    fn change(&mut self, kv: KeyValue, before: Option<Entry>) -> Result<()> {
        let position = Position { revision: self.state.revision + 1, number: self.changes };
        self.changes += 1;
        if let Some(link) = link_of(position, &kv) {
            self.writes.push(Table::Meta, link, Some(before.unwrap_or_default().encode()));
        }
        self.record_change(position, KeyValue { mod_revision: position.revision, ..kv }, before);
        if self.writes.size() > self.room {
            return Err(Error::TooManyWrites { max: self.room });
        }
        Ok(())
    }

    /// Completes the next revision, if it has changes.
    pub(crate) fn end_revision(&mut self) {
        (self.state.revision, self.changes) = (self.revision(), 0);
    }

    pub(crate) fn put(&mut self, request: &PutRequest) -> Result<PutResponse> {
        self.require_lease(request.lease)?;
        let before = self.latest(&request.key)?;
        let live = before.filter(|entry| entry.version > 0);
        if live.is_none() && (request.ignore_value || request.ignore_lease) {
            return Err(Error::KeyNotFound);
        }
        let old = live.filter(|_| request.prev_kv || request.ignore_value);
        let old = old.map(|entry| self.key_value(&entry)).transpose()?;
        let kept = old.as_ref().filter(|_| request.ignore_value);
        let kv = KeyValue {
            key: request.key.clone(),
            create_revision: live.map_or(self.state.revision + 1, |live| live.create_revision),
            mod_revision: 0,
            version: live.map_or(1, |live| live.version + 1),
            value: kept.map_or(&request.value, |old| &old.value).clone(),
            lease: live.filter(|_| request.ignore_lease).map_or(request.lease, |live| live.lease),
        };
        self.change(kv, before)?;
        let prev_kv = old.filter(|_| request.prev_kv);
        Ok(PutResponse { header: ResponseHeader::at(self.revision()), prev_kv })
    }

    /// Deletes a range. If `may_pause` is set, keys that do not fit into this batch are left to later batches.
    pub(crate) fn delete(
        &mut self,
        request: &DeleteRangeRequest,
        may_pause: bool,
    ) -> Result<DeleteRangeResponse> {
        let DeleteRangeRequest { key, range_end, prev_kv } = request.clone();
        let (mut response, mut positions) = (DeleteRangeResponse::default(), Vec::new());
        let span = Span::new(&key, &range_end);
        self.each(&span, self.revision(), Detail::Position, &mut |_, entry| {
            response.deleted += 1;
            positions.extend(prev_kv.then_some(entry.position));
            Ok(true)
        })?;
        response.prev_kvs = self.key_values(&positions)?;
        // Truncate the range end to keep the state row small. The result is the same, because no key is that long.
        let range_end = range_end.slice(..range_end.len().min(KEY_LEN_MAX + 1));
        let mut rest = Some(Removal { key, range_end, lease: 0, count: self.changes });
        while let Some(removal) = rest.take().filter(|_| response.deleted > 0) {
            rest = self.remove_some(removal)?;
            if may_pause {
                self.state.removal = rest.take();
            }
        }
        response.header = ResponseHeader::at(self.revision());
        Ok(response)
    }

    /// Bytes of writes after which a batch ends, so that other requests do not wait long.
    pub(crate) fn batch_size(&self) -> usize {
        (self.room / 4).min(2 << 20)
    }

    /// Deletes the next keys of a large delete. Returns the remaining work, if any.
    pub(crate) fn remove_some(&mut self, removal: Removal) -> Result<Option<Removal>> {
        self.changes = removal.count;
        let (mut keys, mut size, size_max) = (Vec::new(), 0, self.batch_size());
        let mut take = |key: &[u8]| {
            keys.push(Bytes::copy_from_slice(key));
            size += DELETE_REST + 3 * key.len();
            Ok(size < size_max)
        };
        if removal.lease == 0 {
            let span = Span::new(&removal.key, &removal.range_end);
            self.each(&span, self.revision(), Detail::Position, &mut |key, _| take(key))?;
        } else {
            self.each_attached(removal.lease, &removal.key, &mut take)?;
        }
        let has_more = size >= size_max && (removal.lease != 0 || !removal.range_end.is_empty());
        let next = keys.last().filter(|_| has_more).map(|last| Span::successor(last));
        for key in keys {
            let before = self.latest(&key)?;
            self.change(KeyValue { key, ..KeyValue::default() }, before)?;
        }
        if next.is_none() && removal.lease != 0 {
            self.writes.push(Table::Meta, meta_key(LEASE, removal.lease, &[]), None);
            self.state.leases = self.state.leases.saturating_sub(1);
        }
        Ok(next.map(|key| Removal { key, count: self.changes, ..removal }))
    }
}
