//! Reads of ranges.

use crate::error::{Error, Result};
use crate::past::Detail;
use crate::rows::Entry;
use crate::span::Span;
use crate::view::View;
use crate::wire::{KeyValue, RangeRequest, RangeResponse, ResponseHeader};
use bytes::Bytes;

/// Number of keys that a page looks up at once.
const PAGE_STEP: usize = 256;

impl View<'_> {
    /// Returns the revision that a request for `revision` reads.
    pub(crate) fn readable(&self, revision: i64) -> Result<i64> {
        match revision {
            ..=0 => Ok(self.revision()),
            _ if revision > self.revision() => Err(Error::FutureRevision),
            _ if revision < self.state.compacted => Err(Error::Compacted),
            _ => Ok(revision),
        }
    }

    /// Evaluates a range request.
    ///
    /// # Errors
    /// [`Error::Compacted`], [`Error::FutureRevision`], [`Error::ResponseTooLarge`], and errors of the tables.
    pub fn range(&self, request: &RangeRequest) -> Result<RangeResponse> {
        let revision = self.readable(request.revision)?;
        let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0);
        let is_in_key_order = request.sort_target == RangeRequest::BY_KEY
            && request.sort_order != RangeRequest::DESCEND;
        // As in etcd, a request with a sort target but no sort order and no revision bounds applies the limit before
        // sorting.
        let sorts_first = request.sort_order == RangeRequest::UNSORTED && !request.has_bounds();
        let wanted = match limit {
            _ if request.count_only => 0,
            Some(limit) if is_in_key_order || sorts_first => limit.saturating_add(1),
            _ => usize::MAX,
        };
        let by_value = request.sort_target == RangeRequest::BY_VALUE;
        let by_number = !by_value && request.sort_target != RangeRequest::BY_KEY;
        let needs_entries = request.keys_only || request.has_bounds() || by_number;
        let detail = if wanted > 0 && needs_entries { Detail::Entry } else { Detail::Position };
        let (mut found, mut count) = (Vec::new(), 0);
        let span = Span::new(&request.key, &request.range_end);
        self.each(&span, revision, detail, &mut |key, entry| {
            count += 1;
            if found.len() < wanted && request.admits(&entry) {
                // The record that holds the value also holds the key.
                let key = if request.keys_only { key } else { &[] };
                self.collect(key.len())?;
                found.push((entry, entry.with(Bytes::copy_from_slice(key), Bytes::new())));
            }
            Ok(true)
        })?;
        let fetch = |found: &[(Entry, KeyValue)]| {
            self.key_values(&found.iter().map(|(entry, _)| entry.position).collect::<Vec<_>>())
        };
        if by_value {
            fetch(&found)?.into_iter().zip(&mut found).for_each(|(kv, found)| found.1 = kv);
        }
        request.sort(&mut found);
        let more = limit.is_some_and(|limit| found.len() > limit);
        found.truncate(limit.unwrap_or(usize::MAX));
        let kvs = match (request.keys_only, by_value) {
            (true, _) => {
                found.into_iter().map(|(_, kv)| KeyValue { value: Bytes::new(), ..kv }).collect()
            }
            (false, true) => found.into_iter().map(|(_, kv)| kv).collect(),
            (false, false) => fetch(&found)?,
        };
        Ok(RangeResponse { header: ResponseHeader::at(self.revision()), kvs, more, count })
    }

    /// Returns about `len` bytes of keys and values as of `revision`, starting at `from`. Empty after the last key.
    ///
    /// # Errors
    /// As [`View::range`].
    pub fn page(&self, from: &Bytes, revision: i64, len: usize) -> Result<Vec<KeyValue>> {
        let (revision, end) = (self.readable(revision)?, self.collected.get() + len.max(1));
        let (mut kvs, mut positions) = (Vec::new(), Vec::new());
        // Returns whether the page has room for more.
        let mut fetch = |positions: &mut Vec<_>| -> Result<bool> {
            while !positions.is_empty() && self.collected.get() < end {
                let records =
                    self.records(positions.iter().copied(), end - self.collected.get())?;
                positions.drain(..records.len());
                for record in records {
                    self.collect(record.kv.key.len() + record.kv.value.len())?;
                    kvs.push(record.kv);
                }
            }
            Ok(self.collected.get() < end)
        };
        self.each(
            &Span::Range(from.clone(), None),
            revision,
            Detail::Position,
            &mut |_, entry| {
                positions.push(entry.position);
                if positions.len() < PAGE_STEP { Ok(true) } else { fetch(&mut positions) }
            },
        )?;
        fetch(&mut positions)?;
        Ok(kvs)
    }
}

impl RangeRequest {
    const fn has_bounds(&self) -> bool {
        let of_creation = self.min_create_revision | self.max_create_revision;
        of_creation | self.min_mod_revision | self.max_mod_revision != 0
    }

    fn admits(&self, entry: &Entry) -> bool {
        let within = |found: i64, min: i64, max: i64| found >= min && (max == 0 || found <= max);
        within(entry.position.revision, self.min_mod_revision, self.max_mod_revision)
            && within(entry.create_revision, self.min_create_revision, self.max_create_revision)
    }

    /// Sorts entries that arrive in ascending key order. Ties keep that order.
    fn sort(&self, found: &mut [(Entry, KeyValue)]) {
        let descends = self.sort_order == Self::DESCEND;
        match self.sort_target {
            Self::BY_KEY if descends => found.reverse(),
            Self::BY_KEY => {}
            target => found.sort_by(|(_, a), (_, b)| {
                let order = match target {
                    Self::BY_VERSION => a.version.cmp(&b.version),
                    Self::BY_CREATE => a.create_revision.cmp(&b.create_revision),
                    Self::BY_MOD => a.mod_revision.cmp(&b.mod_revision),
                    _ => a.value.cmp(&b.value),
                };
                if descends { order.reverse() } else { order }
            }),
        }
    }
}
