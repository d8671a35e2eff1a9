//! Locks by key, which keep other writers away from a long command.
//!
//! A long command locks its keys exclusively from before its first read until its commit. A short write locks its keys in
//! shared mode, and only for its commit: short writes find conflicts among themselves by validation. While no exclusive lock
//! exists, they skip the table of locks. A lock covers a key in all databases.
//!
//! 1. A request joins the queues of all its keys at once, and waits only for earlier requests. So none starves, and no
//!    cycle forms.
//! 2. An exclusive request first passes [`GATE`], and joins the queues of its keys only then. A request for all keys closes
//!    the gate, so short writes go on while it waits for long commands.
//! 3. A command that holds a lock never waits for another one. It gives up the first, and asks for both together.

use crate::lanes::may_block;
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use slotcask::Error;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, Wake, Waker, ready};
use std::thread::{self, Thread};

/// The hash of a key. Keys with the same hash share a lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name(u64);

/// Shared by the exclusive locks of keys, and exclusive for a lock of all keys.
const GATE: Name = Name(0);

/// Shared by the shared locks of keys, and exclusive for a lock of all keys.
const COMMITS: Name = Name(1);

impl Name {
    /// The name of a key.
    pub fn of(key: &[u8]) -> Self {
        Self(xxhash_rust::xxh3::xxh3_64(key).max(COMMITS.0 + 1))
    }
}

/// The writers that a lock excludes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mode {
    /// Long commands on its keys.
    Shared,
    /// All writers of its keys.
    Keys,
    /// All writers.
    All,
}

/// The locks of a keyspace.
#[derive(Debug, Default)]
pub struct Locks {
    /// Shared during each commit that skips the table.
    unlisted: RwLock<()>,
    /// Number of exclusive requests in the table.
    exclusive: AtomicUsize,
    table: Mutex<Table>,
}

#[derive(Debug, Default)]
struct Table {
    last_id: u64,
    /// A name, whether the request is exclusive, and its id.
    queues: BTreeSet<(Name, bool, u64)>,
    /// By the id of an earlier request, and that of the request that waits for it.
    wakers: BTreeMap<(u64, u64), Waker>,
}

impl Table {
    /// The last request before `id` that conflicts with it.
    fn blocker(&self, name: Name, is_exclusive: bool, id: u64) -> Option<u64> {
        let last = |mode| self.queues.range((name, mode, 0)..(name, mode, id)).next_back();
        let shared = if is_exclusive { last(false) } else { None };
        last(true).map(|it| it.2).max(shared.map(|it| it.2))
    }
}

/// A place in the queues of some names. Dropping it leaves them.
#[derive(Debug)]
struct Request {
    locks: Arc<Locks>,
    id: u64,
    is_exclusive: bool,
    /// Sorted.
    names: Vec<Name>,
    /// Number of names without an earlier request that conflicts.
    granted: usize,
    blocker: u64,
}

impl Request {
    fn new(locks: &Arc<Locks>, names: Vec<Name>, is_exclusive: bool) -> Self {
        let mut table = locks.table.lock();
        table.last_id += 1;
        let id = table.last_id;
        table.queues.extend(names.iter().map(|name| (*name, is_exclusive, id)));
        locks.exclusive.fetch_add(is_exclusive.into(), Ordering::SeqCst);
        Self { locks: Arc::clone(locks), id, is_exclusive, names, granted: 0, blocker: 0 }
    }

    fn poll(&mut self, waker: &Waker) -> Poll<()> {
        if self.granted == self.names.len() {
            return Poll::Ready(());
        }
        let mut table = self.locks.table.lock();
        while let Some(name) = self.names.get(self.granted) {
            if let Some(blocker) = table.blocker(*name, self.is_exclusive, self.id) {
                self.blocker = blocker;
                table.wakers.insert((blocker, self.id), waker.clone());
                return Poll::Pending;
            }
            self.granted += 1;
        }
        Poll::Ready(())
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        let (mut table, id) = (self.locks.table.lock(), self.id);
        for name in &self.names {
            table.queues.remove(&(*name, self.is_exclusive, id));
        }
        self.locks.exclusive.fetch_sub(self.is_exclusive.into(), Ordering::SeqCst);
        table.wakers.remove(&(self.blocker, id));
        let mut woken = Vec::new();
        while let Some((&wait, _)) = table.wakers.range((id, 0)..(id + 1, 0)).next() {
            woken.extend(table.wakers.remove(&wait));
        }
        drop(table);
        woken.into_iter().for_each(Waker::wake);
    }
}

/// A lock that is held or awaited. Dropping it releases the keys.
#[derive(Debug)]
pub struct Lock {
    mode: Mode,
    keys: Keys,
    gate: Option<Request>,
    /// Number of earlier locks of the same command that lacked keys.
    pub retries: u8,
}

#[derive(Debug)]
enum Keys {
    BeforeGate(Vec<Name>),
    Queued(Request),
}

impl Locks {
    /// Begins a commit that needs no lock, unless an exclusive one is held or awaited.
    #[inline]
    pub fn skip(&self) -> Option<RwLockReadGuard<'_, ()>> {
        self.unlisted.try_read().filter(|_| self.exclusive.load(Ordering::SeqCst) == 0)
    }

    /// Returns whether a short write of a key would have to wait now.
    pub fn is_taken(self: &Arc<Self>, name: Name) -> bool {
        self.skip().is_none() && !self.request(Mode::Shared, vec![name]).is_granted()
    }

    /// Asks for a lock. [`Mode::All`] needs no names.
    pub fn request(self: &Arc<Self>, mode: Mode, mut names: Vec<Name>) -> Lock {
        names.extend((mode != Mode::Keys).then_some(COMMITS));
        names.sort_unstable();
        names.dedup();
        if mode == Mode::Shared {
            let keys = Keys::Queued(Request::new(self, names, false));
            return Lock { mode, keys, gate: None, retries: 0 };
        }
        let gate = Some(Request::new(self, vec![GATE], mode == Mode::All));
        Lock { mode, keys: Keys::BeforeGate(names), gate, retries: 0 }
    }
}

impl Lock {
    /// The writers that the lock excludes.
    pub const fn mode(&self) -> Mode {
        self.mode
    }

    /// The sorted names.
    pub fn names(&self) -> &[Name] {
        match &self.keys {
            Keys::BeforeGate(names) | Keys::Queued(Request { names, .. }) => names,
        }
    }

    /// Returns whether the lock was requested for a key.
    pub fn covers(&self, name: Name) -> bool {
        self.names().binary_search(&name).is_ok()
    }

    /// Asks for further keys beside a granted lock of [`Mode::Keys`]. The caller must not wait for them.
    pub fn beside(&self, names: Vec<Name>) -> Option<Self> {
        let keys = Keys::Queued(Request::new(&self.gate.as_ref()?.locks, names, true));
        Some(Self { mode: Mode::Keys, keys, gate: None, retries: 0 })
    }

    /// Ready once the lock is granted. Only the last `waker` is woken.
    pub fn poll(&mut self, waker: &Waker) -> Poll<()> {
        if let (Some(gate), Keys::BeforeGate(names)) = (&mut self.gate, &mut self.keys) {
            ready!(gate.poll(waker));
            self.keys = Keys::Queued(Request::new(&gate.locks, std::mem::take(names), true));
        }
        match &mut self.keys {
            Keys::Queued(request) => request.poll(waker),
            Keys::BeforeGate(_) => Poll::Pending,
        }
    }

    /// Returns whether the lock is granted.
    pub fn is_granted(&mut self) -> bool {
        self.poll(Waker::noop()).is_ready()
    }

    /// Blocks until the lock is granted. Not for the threads of lanes, which the holder may need.
    pub fn wait(&mut self) {
        struct Unpark(Thread);
        impl Wake for Unpark {
            fn wake(self: Arc<Self>) {
                self.0.unpark();
            }
        }
        let waker = Arc::new(Unpark(thread::current())).into();
        while self.poll(&waker).is_pending() {
            thread::park();
        }
    }

    /// Makes the lock take effect: an exclusive one outwaits the commits that have skipped the table.
    ///
    /// # Errors
    /// [`Error::WouldBlock`] if the lock is not granted yet, or this thread must not wait for these commits.
    pub fn enter(&mut self) -> Result<(), Error> {
        let is_granted = self.is_granted();
        match &self.keys {
            Keys::Queued(Request { locks, is_exclusive, .. }) if is_granted => {
                match !is_exclusive || locks.unlisted.try_write().is_some() {
                    true => {}
                    false if may_block() => drop(locks.unlisted.write()),
                    false => return Err(Error::WouldBlock),
                }
                Ok(())
            }
            _ => Err(Error::WouldBlock),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(locks: &Arc<Locks>, mode: Mode, keys: &str) -> Lock {
        let mut lock = locks.request(mode, keys.bytes().map(|key| Name::of(&[key])).collect());
        lock.is_granted();
        lock
    }

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    #[test]
    fn requests_of_a_key_are_granted_in_order_and_short_ones_together() {
        let locks = Arc::default();
        let first = request(&locks, Mode::Keys, "ab");
        let mut short = [(); 2].map(|()| request(&locks, Mode::Shared, "b"));
        let mut second = request(&locks, Mode::Keys, "ba");
        let mut late = request(&locks, Mode::Shared, "a");
        assert!(locks.skip().is_none() && request(&locks, Mode::Shared, "c").is_granted());
        assert!(!short[0].is_granted());
        drop(first);
        assert!(short.iter_mut().all(Lock::is_granted) && !second.is_granted());
        drop(short);
        assert!(second.is_granted() && !late.is_granted());
        drop(second);
        assert!(late.is_granted() && locks.skip().is_some());
        drop(late);
        let table = locks.table.lock();
        assert!(table.queues.is_empty() && table.wakers.is_empty());
    }

    #[test]
    fn short_writes_go_on_while_a_lock_of_all_keys_waits_for_a_long_command() {
        let locks = Arc::default();
        let long = request(&locks, Mode::Keys, "a");
        let mut all = request(&locks, Mode::All, "");
        let mut later = request(&locks, Mode::Keys, "b");
        let mut short = request(&locks, Mode::Shared, "b");
        assert!(short.is_granted() && !all.is_granted() && !later.is_granted());
        drop(long);
        assert!(!all.is_granted() && !request(&locks, Mode::Shared, "c").is_granted());
        drop(short);
        assert!(all.is_granted() && !later.is_granted());
        drop(all);
        assert!(later.is_granted());
    }

    #[test]
    fn an_exclusive_lock_takes_effect_after_the_commits_that_skipped_the_table() {
        let locks = Arc::<Locks>::default();
        let commit = locks.skip().unwrap();
        let mut lock = request(&locks, Mode::Keys, "a");
        assert!(lock.is_granted() && lock.enter().is_err());
        drop(commit);
        assert!(lock.enter().is_ok());
    }

    #[test]
    fn a_release_wakes_only_the_next_of_many_long_commands() {
        let (locks, count) = (Arc::default(), Arc::<Count>::default());
        let waker = Arc::clone(&count).into();
        let mut all: Vec<_> = (0..1000).map(|_| request(&locks, Mode::Keys, "a")).collect();
        assert_eq!(all.iter_mut().map(|it| it.poll(&waker)).filter(Poll::is_ready).count(), 1);
        for (woken, mut lock) in all.into_iter().enumerate() {
            assert!(lock.is_granted() && count.0.load(Ordering::SeqCst) == woken);
        }
    }
}
