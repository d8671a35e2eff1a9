//! The tables of a store as the backing of indexes, queues and migrations.

use super::{Backing, Failure, Living, Placed, Running};
use crate::cask::CaskTable;
use crate::either::{AnyTable, MapTable, either};
use crate::large::{LargeTable, LargeView};
use crate::map::MapTableView;
use crate::options::WriteOptions;
use crate::pool::Pool;
use crate::snapshot::Snapshot;
use crate::store::{Store, StoreHandle, writable};
use crate::transact::{Transaction, TransactionBackend};
use crate::write::WriteTable;
use slotcask_format::guards::GuardKind;
use slotcask_format::schema::{Placement, TABLE_NAME_LEN_MAX};
use slotcask_shard::TableHead;
use slotcask_shard::{Bar, Error, Reads, Result};
use slotcask_typed::{BackendTable, RowsAt};
use std::borrow::Cow;

impl Failure for Error {
    fn of_store(&self) -> Option<&Error> {
        Some(self)
    }

    fn is_too_large(&self) -> bool {
        matches!(self, Self::BatchTooLarge { .. })
    }

    fn is_duplicate(&self) -> bool {
        matches!(self, Self::Duplicate { .. })
    }
}

impl StoreHandle {
    /// Returns the guard with the indexes of a table, if it has one. `known` is that guard, if it is still there.
    fn indexes_of<'a, T: Clone>(
        &self,
        table: &TableHead,
        known: Option<&'a T>,
        open: impl FnOnce(&Store, &str) -> Result<T>,
    ) -> Result<Option<Cow<'a, T>>> {
        self.check_exists(table)?;
        if let Some(known) = known {
            return Ok(Some(Cow::Borrowed(known)));
        }
        if table.bar() == Bar::None && !self.role.follows() {
            return Ok(None);
        }
        let guard = match open(&self.to_store(), &GuardKind::Indexes.name_for(&table.schema.name)) {
            Err(Error::NoSuchTable { .. }) => None,
            guard => Some(Cow::Owned(guard?)),
        };
        // After a rename, the name leads to the guard of another table.
        self.check_exists(table).map(|()| guard)
    }

    /// See [`Backing::check_guardable`].
    pub(crate) fn check_guardable(
        &self,
        table: &TableHead,
        kind: GuardKind,
        is_cache: bool,
    ) -> Result<()> {
        let is_spread = table.schema.placement == Placement::Hashed;
        let reason = if is_cache && kind == GuardKind::Indexes {
            "has a size limit, and evictions would leave entries in its indexes; use a map without limits"
        } else if is_spread && self.is_independent() && kind == GuardKind::Indexes {
            "lies on several shards, which are independent; leave out `independent_shards`, move it to one with `Store::migrate_in_place`, or copy the store to one (`slotcask reshard DIR TO --shards 1`)"
        } else if kind.name_for(&table.schema.name).len() > TABLE_NAME_LEN_MAX {
            "has a name that leaves no room for the prefix of its guard; use a name of at most 237 bytes"
        } else {
            return Ok(());
        };
        let option = if kind == GuardKind::Indexes { "indexes" } else { "migration" };
        Err(Error::Options { option, reason: format!("map {:?} {reason}", table.schema.name) })
    }
}

/// The methods that all tables of a store share. `$into` converts a guard to this type, and `$open` opens one by its name.
macro_rules! of_a_store {
    ($into:ident, $open:expr) => {
        type Backend = TransactionBackend;
        type Snapshot = Snapshot;

        fn name(&self) -> &str {
            self.name()
        }

        fn placed(&self) -> Option<Placed> {
            Some(Placed(self.clone().into()))
        }

        fn pool(&self) -> &Pool {
            &self.inner().pool
        }

        fn has_atomic_range_deletes(&self) -> bool {
            self.inner().options.atomic_range_deletes
        }

        fn has_strict_migrations(&self) -> bool {
            self.inner().options.strict_migrations
        }

        fn random(&self) -> u64 {
            self.inner().random()
        }

        fn transact<T>(
            &self,
            options: &WriteOptions,
            f: impl FnMut(&Transaction) -> Result<T>,
        ) -> Result<T> {
            self.inner().to_store().transact_with(options, f)
        }

        fn snapshot(&self) -> Result<Snapshot> {
            Snapshot::open(self.inner(), Reads::All)
        }

        fn own_snapshot(&self, guard: Option<&Self>) -> Result<Snapshot> {
            Snapshot::open(
                self.inner(),
                Reads::Tables(self.current_id(), guard.unwrap_or(self).current_id()),
            )
        }

        fn view(&self, snapshot: &Snapshot) -> Self::View {
            self.at(snapshot)
        }

        fn add_guard(&self, kind: GuardKind, _: Option<&str>) -> Result<Self> {
            writable!(self, table => table.add_guard(kind, None));
            let store = self.inner();
            store.check_writable("guard a table")?;
            self.check_guardable(kind)?;
            let guard = store.add_guard(self.head(), kind).map_err(|it| it.refusing("a new table"))?;
            AnyTable::new(store, guard).$into()
        }

        fn drop_guard(&self) -> Result<()> {
            writable!(self, table => Backing::drop_guard(table));
            match self.inner().to_store().drop_if(self.name(), Some(self.head().id)) {
                Err(Error::TableDropped { .. }) => Ok(()),
                dropped => dropped,
            }
        }

        fn indexes_at<'a>(
            &self,
            _: &Snapshot,
            known: Option<&'a Self>,
        ) -> Result<Option<Cow<'a, Self>>> {
            let known = known.filter(|known| known.inner().check_exists(known.head()).is_ok());
            self.inner().indexes_of(self.head(), known, $open)
        }

        fn indexes_in<'a>(
            &self,
            _: &mut TransactionBackend,
            known: Option<&'a Self>,
        ) -> Result<Option<Cow<'a, Self>>> {
            let known = known.filter(|known| known.inner().check_exists(known.head()).is_ok());
            self.inner().indexes_of(self.head(), known, $open)
        }

        fn pass(&self, backend: &mut TransactionBackend, guard: Option<&Self>) -> Result<()> {
            writable!(self, table => table.pass(backend, guard));
            backend.pass(
                (self, self.head()),
                guard.map_or(Bar::None, |guard| Bar::Indexed(guard.current_id())),
            )
        }

        fn pass_as_guard(&self, backend: &mut TransactionBackend) -> Result<()> {
            writable!(self, table => table.pass_as_guard(backend));
            backend.pass((self, self.head()), Bar::Guard)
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
    };
}

impl Backing for MapTable {
    type View = MapTableView;

    of_a_store!(into_map, |store, name| store.open_cask(name).map(Self::Cask));

    fn as_cask(&self) -> Option<&CaskTable> {
        if let Self::Cask(table) = self { Some(table) } else { None }
    }

    fn life_at(&self, snapshot: &Snapshot, key: &[u8]) -> Result<Option<WriteOptions>> {
        let expires_ms = match self {
            Self::Fixed(table) => table.at(snapshot).expires_ms(key)?,
            Self::Cask(table) => table.at(snapshot).record(key, true)?.map(|it| it.deadline_ms()),
        };
        Ok(expires_ms.map(WriteOptions::ending))
    }

    fn living(
        &self,
        running: Running<'_, TransactionBackend>,
        key: &[u8],
    ) -> Result<Option<Living>> {
        writable!(self, table => table.living(running, key));
        either!(self, table => table.living(running, key))
    }

    fn check_guardable(&self, kind: GuardKind) -> Result<()> {
        let is_cache = self.as_cask().is_some_and(CaskTable::is_cache);
        self.inner().check_guardable(self.head(), kind, is_cache)
    }
}

/// The indexes of a large table are large too.
impl Backing for LargeTable {
    type View = LargeView;

    const IS_LARGE: bool = true;

    of_a_store!(into_large, Store::open_large);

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
}
