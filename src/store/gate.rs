//! The gate between the [proxies](super::proxy) of a follower and its current copy.
//!
//! Every handle that passes the gate is [local](Handle::local), and so are the iterators and snapshots made from it.
//! The follower can therefore wait for the readers of a copy before it closes that copy.

use super::{NamedTable, Store, StoreHandle};
use slotcask_io::{BiasedLock, Clock, Handle, Process, SystemClock};
use slotcask_shard::{Error, Result, TableHead};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Poll, Waker};
use std::time::Duration;

/// Interval at which a waiting thread looks again. Copies are seldom replaced.
const PAUSE: Duration = Duration::from_millis(1);

/// The names of a map's key and value types.
type Types = Option<(String, String)>;

pub(crate) struct Gate {
    state: BiasedLock<State>,
    process: Process,
    clock: SystemClock,
    /// Limit of a wait for the next copy.
    pub timeout: Duration,
    types_of: fn(&Store, &str) -> Types,
}

#[derive(Default)]
struct State {
    copy: Option<StoreHandle>,
    /// New readers wait, so that the copy can be closed when the others have finished.
    is_draining: bool,
    /// No further copy will come, except by a promotion.
    is_stopped: bool,
    /// Number of promotions in progress.
    promotions: u32,
    /// The tables that have proxies, by id.
    tables: BTreeMap<u32, Bound>,
    /// Futures that wait for the next copy.
    wakers: Vec<Waker>,
}

struct Bound {
    proxy: NamedTable,
    /// The table in the current copy.
    table: Option<NamedTable>,
    /// Its number of rows and its types when the last copy was withdrawn.
    len: u64,
    types: Types,
}

/// Whether a caller may use a copy that is draining.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Entry {
    /// Only if its thread already holds the copy, because each would wait for the other.
    New,
    /// Yes: it holds a snapshot of the copy, or keeps no handle.
    Admitted,
}

/// The current copy. It cannot be withdrawn while this exists.
pub(crate) struct Passage<'a> {
    pub store: &'a StoreHandle,
    tables: &'a BTreeMap<u32, Bound>,
}

impl Passage<'_> {
    /// The table for which a proxy stands.
    #[inline]
    pub(crate) fn table(&self, proxy: &TableHead) -> Result<&NamedTable> {
        let table = bound(self.tables, proxy).and_then(|bound| bound.table.as_ref());
        let table = table.ok_or_else(|| proxy.gone())?;
        self.store.check_readable(table).map(|()| table)
    }
}

#[inline]
fn bound<'a>(tables: &'a BTreeMap<u32, Bound>, proxy: &TableHead) -> Option<&'a Bound> {
    // A renamed table keeps its id, and gets another proxy.
    tables.get(&proxy.id).filter(|bound| std::ptr::eq(&*bound.proxy, proxy))
}

fn is_live(table: &NamedTable) -> bool {
    !table.is_retired(Ordering::Acquire)
}

impl State {
    fn forget_dropped(&mut self) {
        self.tables.retain(|_, bound| bound.table.as_ref().is_none_or(is_live));
    }

    const fn is_closed(&self) -> bool {
        self.copy.is_none() && self.is_stopped && self.promotions == 0
    }
}

/// The side of the readers. Their closures must neither wait nor call the gate.
impl Gate {
    /// Calls `f` with the current copy. Returns `None` while that is being replaced.
    #[inline]
    pub(crate) fn try_pass<T>(
        &self,
        entry: Entry,
        f: impl FnOnce(Passage<'_>) -> Result<T>,
    ) -> Option<Result<T>> {
        if !self.process.is_this() {
            return Some(Err(Error::Forked));
        }
        let state = self.state.read();
        let Some(store) = &state.copy else {
            return state.is_closed().then_some(Err(Error::Closed));
        };
        let may_pass =
            !state.is_draining || entry == Entry::Admitted || Handle::has_local(&store.0);
        may_pass.then(|| f(Passage { store, tables: &state.tables }))
    }

    /// As [`Gate::try_pass`], but waits for the next copy.
    #[inline]
    pub(crate) fn pass<T>(
        &self,
        entry: Entry,
        mut f: impl FnMut(Passage<'_>) -> Result<T>,
    ) -> Result<T> {
        let mut since = None;
        loop {
            match self.try_pass(entry, &mut f) {
                Some(result) => return result,
                None => self.pause(&mut since)?,
            }
        }
    }

    #[cold]
    fn pause(&self, since: &mut Option<Duration>) -> Result<()> {
        let now = self.clock.monotonic();
        if now.saturating_sub(*since.get_or_insert(now)) >= self.timeout {
            return Err(between_copies());
        }
        std::thread::sleep(PAUSE);
        Ok(())
    }

    /// As [`Gate::try_pass`], but wakes `waker` when the next copy is there.
    pub(crate) fn poll_pass<T>(
        &self,
        waker: Option<&Waker>,
        mut f: impl FnMut(Passage<'_>) -> Result<T>,
    ) -> Poll<Result<T>> {
        let passed = self.try_pass(Entry::New, &mut f).or_else(|| {
            let (waker, mut state) = (waker?, self.state.write());
            if !state.wakers.last().is_some_and(|last| last.will_wake(waker)) {
                state.wakers.push(waker.clone());
            }
            drop(state);
            self.try_pass(Entry::New, &mut f)
        });
        passed.map_or(Poll::Pending, Poll::Ready)
    }

    /// Number of rows of a proxy's table. Between two copies, it is that of the old one.
    pub(crate) fn len_of(&self, proxy: &TableHead) -> u64 {
        if !self.process.is_this() {
            return 0;
        }
        let state = self.state.read();
        let len = |bound: &Bound| bound.table.as_ref().map_or(bound.len, NamedTable::len);
        bound(&state.tables, proxy).map_or(0, len)
    }

    /// Frees the memory of tables that were dropped or renamed.
    pub(crate) fn forget_dropped(&self) {
        self.state.write().forget_dropped();
    }

    /// Returns the proxy of the table `name`.
    pub(crate) fn proxy_of(&self, name: &str) -> Result<NamedTable> {
        loop {
            let (store, table, known) = self.pass(Entry::Admitted, |copy| {
                let store = Store { inner: copy.store.local() };
                let table = store.named(name)?;
                let is_it = |it: &&Bound| it.table.as_ref().is_some_and(|it| it.is(&table));
                let known = copy.tables.get(&table.id).filter(is_it);
                Ok((store, table.clone(), known.map(|it| it.proxy.clone())))
            })?;
            if let Some(proxy) = known {
                return Ok(proxy);
            }
            let mut state = self.state.write();
            if !state.copy.as_ref().is_some_and(|copy| copy.is(&store.inner)) {
                continue;
            }
            let proxy = table.hollow();
            if !is_live(&table) {
                return Ok(proxy);
            }
            state.forget_dropped();
            let (id, new) = (table.id, Bound { proxy, table: Some(table), len: 0, types: None });
            return Ok(state.tables.entry(id).or_insert(new).proxy.clone());
        }
    }
}

/// The side of the follower.
#[cfg_attr(not(feature = "replication"), expect(dead_code, reason = "followers alone use it"))]
impl Gate {
    pub(crate) fn new(timeout: Duration, types_of: fn(&Store, &str) -> Types) -> Self {
        let state = BiasedLock::new(State::default());
        Self { state, process: Process::this(), clock: SystemClock::new(), timeout, types_of }
    }

    /// Makes `store` the current copy. A proxy whose table it lacks counts as dropped.
    pub(crate) fn publish(self: &Arc<Self>, store: &Store) {
        store.inner.role.gate.get_or_init(|| Arc::downgrade(self));
        let types = self.types_in(store);
        self.change(|state| {
            state.tables.retain(|id, bound| {
                // Histories that have diverged may use one id for different tables.
                let types = bound.types.as_ref().zip(types.get(id));
                let is_same = |it: &NamedTable| it.id == *id && it.schema == bound.proxy.schema;
                bound.table = store.named(&bound.proxy.schema.name).ok().filter(is_same);
                bound.table.is_some() && types.is_none_or(|(old, new)| old == new)
            });
            (state.copy, state.is_draining) = (Some(store.inner.clone()), false);
        });
    }

    /// Lets go of the current copy at a moment without readers, or after half of the timeout.
    pub(crate) fn withdraw(&self) {
        let Some(inner) = self.state.read().copy.clone() else { return };
        let store = Store { inner };
        let mut types = self.types_in(&store);
        let since = self.clock.monotonic();
        let waited = || self.clock.monotonic() - since;
        let mut state = self.state.write();
        if !state.is_stopped || state.promotions > 0 {
            while Handle::has_locals(&store.inner.0) && waited() < self.timeout / 2 {
                // New readers wait and pass in turns that double in length, because an old reader may wait for one.
                state.is_draining = (waited().as_millis() + 1).ilog2().is_multiple_of(2);
                drop(state);
                std::thread::sleep(PAUSE);
                state = self.state.write();
            }
            store.inner.role.is_replaced.store(true, Ordering::Release);
        }
        state.copy = None;
        for (id, bound) in &mut state.tables {
            bound.len = bound.table.take().map_or(0, |table| table.len());
            bound.types = types.remove(id);
        }
    }

    /// Withdraws the last copy of the follower.
    pub(crate) fn stop(&self) {
        self.state.write().is_stopped = true;
        self.withdraw();
        self.change(|_| {});
    }

    /// Lets readers wait while `promote` stops the follower, and then leads them to the promoted store.
    pub(crate) fn promoting(
        self: &Arc<Self>,
        promote: impl FnOnce() -> Result<Store>,
    ) -> Result<Store> {
        self.state.write().promotions += 1;
        let promoted = promote().inspect(|store| self.publish(store));
        self.change(|state| state.promotions -= 1);
        promoted
    }

    fn change(&self, f: impl FnOnce(&mut State)) {
        let mut state = self.state.write();
        f(&mut state);
        let wakers = std::mem::take(&mut state.wakers);
        drop(state);
        wakers.into_iter().for_each(Waker::wake);
    }

    /// The recorded types of the tables that have proxies. This may read the disk.
    fn types_in(&self, store: &Store) -> BTreeMap<u32, (String, String)> {
        let proxies = Vec::from_iter(self.state.read().tables.values().map(|it| it.proxy.clone()));
        let types = |it: &NamedTable| Some((it.id, (self.types_of)(store, &it.schema.name)?));
        proxies.iter().filter_map(types).collect()
    }
}

pub(super) fn between_copies() -> Error {
    let reason = "the follower has not opened its new copy yet; try again, or raise `leader_timeout`. \
                  `Follower::status` has the last error";
    Error::Replication { reason: reason.to_owned() }
}
