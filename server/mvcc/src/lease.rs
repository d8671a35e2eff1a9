//! Leases as stored in the tables. Their deadlines exist only in the leader's memory: see `lease_deadlines`.

use crate::error::{Error, Result};
use crate::rows::{ATTACHED, LEASE, META_KEY_LEN, Removal, meta_key};
use crate::span::Span;
use crate::tables::Table;
use crate::view::View;
use crate::wire::LeaseGrantRequest;
use bytes::{Buf, BufMut, Bytes};

/// Minimum time to live in seconds. Shorter times are raised to this minimum, as in etcd with default settings.
pub(crate) const TTL_MIN: i64 = 2;
const TTL_MAX: i64 = 9_000_000_000;

fn number(mut bytes: &[u8]) -> Result<i64> {
    bytes.try_get_i64().map_err(|_| Error::Damaged("a lease"))
}

impl View<'_> {
    /// Returns the time to live that a lease was granted.
    pub(crate) fn lease(&self, id: i64) -> Result<Option<i64>> {
        self.get(Table::Meta, &meta_key(LEASE, id, &[]))?.map(|row| number(&row)).transpose()
    }

    /// As [`View::lease`]; `None` also while later batches delete the keys of the revoked lease.
    pub(crate) fn living_lease(&self, id: i64) -> Result<Option<i64>> {
        let is_revoked = self.state.removal.as_ref().is_some_and(|removal| removal.lease == id);
        if is_revoked { Ok(None) } else { self.lease(id) }
    }

    /// Checks that a lease exists, unless `id` is 0.
    pub(crate) fn require_lease(&self, id: i64) -> Result<()> {
        if id == 0 || self.lease(id)?.is_some() { Ok(()) } else { Err(Error::LeaseNotFound) }
    }

    /// Lists all leases. They may be newer than the state of the view.
    ///
    /// # Errors
    /// Errors of the tables.
    pub fn leases(&self) -> Result<Vec<LeaseGrantRequest>> {
        let mut leases = Vec::new();
        self.scan(Table::Meta, &[LEASE], Some(&[LEASE + 1]), &mut |key, row| {
            leases.push(LeaseGrantRequest { id: number(&key[1..])?, ttl: number(row)? });
            Ok(true)
        })?;
        Ok(leases)
    }

    /// Lists the keys of a lease. They may be newer than the state of the view.
    ///
    /// # Errors
    /// [`Error::ResponseTooLarge`], and errors of the tables.
    pub fn attached(&self, id: i64) -> Result<Vec<Bytes>> {
        let mut keys = Vec::new();
        self.each_attached(id, &[], &mut |key| {
            keys.push(Bytes::copy_from_slice(key));
            self.collect(key.len()).map(|()| true)
        })?;
        Ok(keys)
    }

    /// Visits the keys of a lease from `from` on, in order.
    pub(crate) fn each_attached(
        &self,
        id: i64,
        from: &[u8],
        visit: &mut dyn FnMut(&[u8]) -> Result<bool>,
    ) -> Result<()> {
        let end = Span::prefix_end(&meta_key(ATTACHED, id, &[]));
        let from = meta_key(ATTACHED, id, from);
        self.scan(Table::Meta, &from, end.as_deref(), &mut |key, _| visit(&key[META_KEY_LEN..]))
    }

    /// Creates a lease, and returns its time to live.
    pub(crate) fn grant(&mut self, request: &LeaseGrantRequest) -> Result<i64> {
        if request.id == 0 {
            return Err(Error::LeaseNotFound);
        }
        if request.ttl > TTL_MAX {
            return Err(Error::TtlTooLarge);
        }
        if self.lease(request.id)?.is_some() {
            return Err(Error::LeaseExists);
        }
        let (ttl, mut row) = (request.ttl.max(TTL_MIN), Vec::new());
        row.put_i64(ttl);
        self.writes.push(Table::Meta, meta_key(LEASE, request.id, &[]), Some(row.into()));
        self.state.leases += 1;
        Ok(ttl)
    }

    /// Removes a lease and deletes its keys in one revision. Keys that do not fit into this batch are deleted by later
    /// batches.
    pub(crate) fn revoke(&mut self, id: i64) -> Result<()> {
        self.lease(id)?.ok_or(Error::LeaseNotFound)?;
        let removal = Removal { key: Bytes::new(), range_end: Bytes::new(), lease: id, count: 0 };
        self.state.removal = self.remove_some(removal)?;
        Ok(())
    }
}
