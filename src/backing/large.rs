//! Large tables as the backing of indexes and migrations. The indexes of a large table are large too.

use crate::backing::{Backing, Bar, GuardKind, Living, Placed, Running};
use crate::large::{LargeTable, LargeView};
use crate::options::WriteOptions;
use crate::pool::Pool;
use crate::snapshot::Snapshot;
use crate::store::{Store, writable};
use crate::transact::{Transaction, TransactionBackend};
use slotcask_shard::{Reads, Result};
use slotcask_typed::BackendTable;
use std::borrow::Cow;

impl LargeTable {
    fn indexes<'a>(&self, known: Option<&'a Self>) -> Result<Option<Cow<'a, Self>>> {
        let known = known.filter(|known| known.store.check_exists(&known.shared).is_ok());
        self.store.indexes_of(&self.shared, known, |store, name| store.open_large(name))
    }

    fn owner(&self) -> Store {
        Store { inner: self.store.clone() }
    }
}

impl Backing for LargeTable {
    type Backend = TransactionBackend;
    type Snapshot = Snapshot;
    type View = LargeView;

    const IS_LARGE: bool = true;

    fn name(&self) -> &str {
        self.name()
    }

    fn placed(&self) -> Option<Placed> {
        Some(Placed(self.clone().into()))
    }

    fn pool(&self) -> &Pool {
        &self.store.pool
    }

    fn has_atomic_range_deletes(&self) -> bool {
        self.store.options.atomic_range_deletes
    }

    fn random(&self) -> u64 {
        self.store.random()
    }

    fn transact<T>(
        &self,
        options: &WriteOptions,
        f: impl FnMut(&Transaction) -> Result<T>,
    ) -> Result<T> {
        self.owner().transact_with(options, f)
    }

    fn snapshot(&self) -> Result<Snapshot> {
        self.owner().snapshot()
    }

    fn own_snapshot(&self, guard: Option<&Self>) -> Result<Snapshot> {
        Snapshot::open(
            &self.store,
            Reads::Tables(self.current_id(), guard.unwrap_or(self).current_id()),
        )
    }

    fn view(&self, snapshot: &Snapshot) -> LargeView {
        self.at(snapshot)
    }

    fn life_at(&self, snapshot: &Snapshot, key: &[u8]) -> Result<Option<WriteOptions>> {
        self.at(snapshot).look(key, |_, expires_ms| WriteOptions::ending(expires_ms))
    }

    fn living(
        &self,
        running: Running<'_, TransactionBackend>,
        key: &[u8],
    ) -> Result<Option<Living>> {
        Self::living(self, running, key)
    }

    fn check_guardable(&self, kind: GuardKind) -> Result<()> {
        self.store.check_guardable(&self.shared, kind, false)
    }

    fn add_guard(&self, kind: GuardKind, _: Option<&str>) -> Result<Self> {
        writable!(self, table => table.add_guard(kind, None));
        self.store.check_writable("guard a table")?;
        self.check_guardable(kind)?;
        let guard =
            self.store.add_guard(&self.shared, kind).map_err(|it| it.refusing("a new table"))?;
        Ok(Self::new(self.store.clone(), guard.into_large()?))
    }

    fn drop_guard(&self) -> Result<()> {
        writable!(self, table => Backing::drop_guard(table));
        self.owner().drop_guard(&self.shared)
    }

    fn indexes_at<'a>(
        &self,
        _: &Snapshot,
        known: Option<&'a Self>,
    ) -> Result<Option<Cow<'a, Self>>> {
        self.indexes(known)
    }

    fn indexes_in<'a>(
        &self,
        _: &mut TransactionBackend,
        known: Option<&'a Self>,
    ) -> Result<Option<Cow<'a, Self>>> {
        self.indexes(known)
    }

    fn pass(&self, backend: &mut TransactionBackend, guard: Option<&Self>) -> Result<()> {
        writable!(self, table => table.pass(backend, guard));
        backend.pass(
            (self, &self.shared),
            guard.map_or(Bar::None, |guard| Bar::Indexed(guard.current_id())),
        )
    }

    fn pass_as_guard(&self, backend: &mut TransactionBackend) -> Result<()> {
        writable!(self, table => table.pass_as_guard(backend));
        backend.pass((self, &self.shared), Bar::Guard)
    }

    fn stage_passing(
        &self,
        backend: &mut TransactionBackend,
        key: &[u8],
        value: Option<&[u8]>,
        options: Option<&WriteOptions>,
    ) -> Result<()> {
        backend.passing(|backend| BackendTable::stage(self, backend, key, value, options))
    }
}
