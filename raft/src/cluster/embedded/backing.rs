//! The tables of a cluster as the backing of indexes, queues and migrations.

use crate::cluster::embedded::transaction::Backend;
use crate::cluster::embedded::{ClusterTable, ClusterView, Snapshot, Transaction};
use crate::cluster::leader::lessor::lease_key;
use crate::cluster::leader::overlay::OWN;
use crate::cluster::reads::Reading;
use crate::cluster::wire::request::{End, Hasher, Place, Request};
use crate::error::{Error, Result};
use slotcask::backing::{Backing, Failure, GuardKind, Living, Pool, Running, without_indexes};
use slotcask::{LeaseId, WriteOptions};
use slotcask_format::field::Field;
use slotcask_format::schema::TABLE_NAME_LEN_MAX;
use slotcask_typed::{BackendTable, IndexRows, RowsAt, Timed};
use std::borrow::Cow;
use std::time::Duration;

impl Failure for Error {
    fn of_store(&self) -> Option<&slotcask::Error> {
        if let Self::Store(error) = self { Some(error) } else { None }
    }

    fn is_too_large(&self) -> bool {
        matches!(self, Self::TooLarge { .. })
    }

    fn is_duplicate(&self) -> bool {
        matches!(self, Self::Duplicate { .. })
    }
}

impl Timed for Backend {
    fn now_ms(&mut self) -> Result<u64> {
        self.at_snapshot(|reading| Ok(reading.time_ms()))
    }
}

impl slotcask::backing::Backend for Backend {
    fn options(&self) -> WriteOptions {
        let options = options_of(self.life.end);
        if self.life.keeps { options.keep_ttl() } else { options }
    }

    fn spoil(&mut self, error: Error) {
        self.spoiled = Some(error);
    }
}

fn options_of(end: End) -> WriteOptions {
    let options = WriteOptions::new();
    match end {
        End::Never => options,
        End::After(ms) => options.ttl(Duration::from_millis(ms)),
        End::At(at) => options.deadline_ms(at),
        End::With(lease) => options.lease(lease),
    }
}

impl ClusterTable {
    fn guard(&self, kind: GuardKind) -> Self {
        Self { link: self.link.clone(), name: kind.name_for(self.name()).into(), types: None }
    }

    fn indexes<'a>(
        &self,
        reading: &Reading,
        known: Option<&'a Self>,
    ) -> slotcask::Result<Option<Cow<'a, Self>>> {
        self.rows_at(reading)?;
        let guard = known.map_or_else(|| Cow::Owned(self.guard(GuardKind::Indexes)), Cow::Borrowed);
        Ok(reading.table(guard.name())?.map(|_| guard))
    }

    /// The end of a value with this expiry time. A value without one may have a lease, which `own_row` reads.
    fn end_of(
        &self,
        (key, deadline_ms): (&[u8], Option<u64>),
        own_row: impl FnOnce(Vec<u8>) -> Result<Option<Vec<u8>>>,
    ) -> Result<WriteOptions> {
        if let Some(at) = deadline_ms {
            return Ok(options_of(End::At(at)));
        }
        let lease = own_row(lease_key(self.name(), key))?.map(|row| LeaseId::decode(&row));
        let lease = lease.transpose().map_err(|reason| Error::machine(reason.to_string()))?;
        Ok(options_of(lease.map_or(End::Never, End::With)))
    }
}

impl IndexRows for ClusterTable {
    fn index_names(&self) -> Result<Vec<String>> {
        without_indexes(self).index_names()
    }

    fn drop_undeclared_indexes(&self) -> Result<Vec<String>> {
        without_indexes(self).drop_undeclared_indexes()
    }
}

impl Backing for ClusterTable {
    type Backend = Backend;
    type Snapshot = Snapshot;
    type View = ClusterView;

    fn name(&self) -> &str {
        self.name()
    }

    fn pool(&self) -> &Pool {
        &self.link.member.pool
    }

    fn has_atomic_range_deletes(&self) -> bool {
        slotcask::driven::has_atomic_range_deletes(
            &self.link.member.node.handler().machine().store(),
        )
    }

    fn has_strict_migrations(&self) -> bool {
        slotcask::driven::has_strict_migrations(&self.link.member.node.handler().machine().store())
    }

    fn random(&self) -> u64 {
        self.link.random()
    }

    fn transact<T>(
        &self,
        options: &WriteOptions,
        f: impl FnMut(&Transaction) -> Result<T>,
    ) -> Result<T> {
        self.link.transact(options, f)
    }

    fn snapshot(&self) -> Result<Snapshot> {
        Snapshot::open(&self.link)
    }

    fn view(&self, snapshot: &Snapshot) -> ClusterView {
        self.at(snapshot)
    }

    fn life_at(&self, snapshot: &Snapshot, key: &[u8]) -> Result<Option<WriteOptions>> {
        let Some(record) = self.at(snapshot).rows?.record(key, true)? else { return Ok(None) };
        self.end_of((key, record.deadline_ms()), |key| Ok(snapshot.reading.own_row(&key)?))
            .map(Some)
    }

    fn living(&self, (backend, _): Running<'_, Backend>, key: &[u8]) -> Result<Option<Living>> {
        if let Some(staged) = backend.writes.get(self.name(), key) {
            return Ok(staged.map(|put| (put.bytes.to_vec(), options_of(put.expiry.end))));
        }
        let record = backend.read(self, |rows| rows.record(key, true))?;
        let digest = Hasher::of_value(record.as_ref().map(|record| record.value()));
        backend.seen(self.name(), Place::Value(key.into()), digest)?;
        let Some(record) = record else { return Ok(None) };
        let deadline_ms = record.deadline_ms();
        backend.seen(
            self.name(),
            Place::Expiry(key.into()),
            Hasher::of_expiry(Some(deadline_ms)),
        )?;
        let life = self.end_of((key, deadline_ms), |key| {
            let row = backend.at_snapshot(|reading| reading.own_row(&key))?;
            backend.seen(OWN, Place::Value(key), Hasher::of_value(row.as_deref())).map(|()| row)
        })?;
        Ok(Some((record.value().to_vec(), life)))
    }

    fn check_guardable(&self, kind: GuardKind) -> Result<()> {
        let has_limits =
            self.local().is_ok_and(|table| table.limits() != slotcask::CacheLimits::new());
        let reason = if has_limits && kind == GuardKind::Indexes {
            "has a size limit, and evictions would leave entries in its indexes; use a map without limits"
        } else if kind.name_for(self.name()).len() > TABLE_NAME_LEN_MAX {
            "has a name that leaves no room for the prefix of its guard; use a name of at most 237 bytes"
        } else {
            return Ok(());
        };
        let option = if kind == GuardKind::Indexes { "indexes" } else { "migration" };
        Err(slotcask::Error::Options { option, reason: format!("map {:?} {reason}", self.name()) }
            .into())
    }

    fn add_guard(&self, kind: GuardKind, migration: Option<&str>) -> Result<Self> {
        self.check_guardable(kind)?;
        let guard = self.guard(kind);
        let what = if kind == GuardKind::Indexes { "an index" } else { "a migration of rows" };
        let (name, migration) = (guard.name().to_owned(), migration.unwrap_or_default().to_owned());
        self.link.change_tables(what, Request::Guard { guard: name, migration }).map(|()| guard)
    }

    fn drop_guard(&self) -> Result<()> {
        self.link.change_tables("a drop", Request::Unguard(self.name().to_owned()))
    }

    fn indexes_at<'a>(
        &self,
        snapshot: &Snapshot,
        known: Option<&'a Self>,
    ) -> Result<Option<Cow<'a, Self>>> {
        Ok(self.indexes(&snapshot.reading, known)?)
    }

    fn indexes_in<'a>(
        &self,
        backend: &mut Backend,
        known: Option<&'a Self>,
    ) -> Result<Option<Cow<'a, Self>>> {
        backend.at_snapshot(|reading| self.indexes(reading, known))
    }

    fn pass(&self, backend: &mut Backend, guard: Option<&Self>) -> Result<()> {
        match guard {
            Some(_) => backend.pass(self.name()),
            None => {
                backend.unguarded.insert(GuardKind::Indexes.name_for(self.name()));
                Ok(())
            }
        }
    }

    fn pass_as_guard(&self, backend: &mut Backend) -> Result<()> {
        backend.pass(self.name())
    }

    fn stage_passing(
        &self,
        backend: &mut Backend,
        key: &[u8],
        value: Option<&[u8]>,
        options: Option<&WriteOptions>,
    ) -> Result<()> {
        let passes = std::mem::take(&mut backend.passes);
        let staged = BackendTable::stage(self, backend, key, value, options);
        backend.passes = passes;
        staged
    }
}
