//! The memory that the caches of all stores in a process share.
//!
//! Each cache holds a [`Share`], which starts empty and grows while the pool has room. Once the pool refuses a share, or
//! the system runs short of memory, other shares shrink, in this order:
//!
//! | share | shrinks to |
//! | --- | --- |
//! | of a closed store | nothing |
//! | has not tried to grow for a minute | nothing, by an eighth at a time. A cache in use then misses and grows again |
//! | the largest | about the size of the smallest refused share |
//!
//! A cache tries to grow under its own locks, so it neither measures the system's memory nor shrinks another cache. A
//! short-lived thread does that, or a store's upkeep. The atomics only count bytes and times, and publish no other memory.

mod size;

use crate::clock::{Clock, SystemClock};
use crate::fork::PerProcess;
use parking_lot::Mutex;
use std::cmp::Reverse;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};

/// Minimum time between two rounds, which measure the limit and shrink shares.
const ROUND_MS: u64 = 100;
/// The same for rounds that no growing share causes.
const QUIET_ROUND_MS: u64 = 1000;
/// A refusal counts for this long, and a share that was shrunk cannot grow for this long.
const RECENT_MS: u64 = 1000;
/// A share that has not tried to grow for this long is idle.
const IDLE_MS: u64 = 60_000;
/// A round takes at most 1/`STEP_PART` of a share, or [`STEP_MIN`] bytes.
const STEP_PART: usize = 8;
const STEP_MIN: usize = 256 << 10;
/// A round frees at least 1/`FREED_PART` of the pool for refused shares.
const FREED_PART: usize = 64;

/// Returns the limit of a pool, given the bytes that it uses. After `None`, the last limit stays.
type Measure = Box<dyn Fn(usize) -> Option<usize> + Send + Sync>;

/// Shares that must shrink, with their new sizes.
type Cuts = Vec<(Arc<Share>, usize)>;

/// An amount of memory for caches. Thread-safe.
pub struct CachePool {
    measure: Measure,
    clock: Arc<dyn Clock>,
    limit: AtomicUsize,
    /// Sum of the sizes of all shares.
    used: AtomicUsize,
    /// Start of the last round, or `u64::MAX` during a round.
    round_ms: AtomicU64,
    /// End of the time in which the last refusal counts.
    refused_until_ms: AtomicU64,
    shares: Mutex<Vec<Weak<Share>>>,
}

/// A store that uses a [`CachePool`].
#[derive(Debug)]
pub struct CacheClient {
    pool: Arc<CachePool>,
    may_start_thread: bool,
    is_closed: AtomicBool,
}

/// The part of a [`CachePool`] that one cache holds. Dropping it returns that part.
pub struct Share {
    client: Arc<CacheClient>,
    size: AtomicUsize,
    /// Held while `size` changes, so that the pool's sum gains bytes before it loses them.
    resizing: Mutex<()>,
    idle_from_ms: AtomicU64,
    refused_until_ms: AtomicU64,
    /// The size that a round has demanded, and the end of the time in which the share must not exceed it.
    held_size: AtomicUsize,
    held_until_ms: AtomicU64,
    shrink: OnceLock<Box<dyn Fn(usize) + Send + Sync>>,
}

impl CachePool {
    /// Creates a pool whose limit `measure` returns, given the bytes that the pool uses. After `None`, the last
    /// limit stays.
    #[must_use]
    pub fn new(
        clock: Arc<dyn Clock>,
        measure: impl Fn(usize) -> Option<usize> + Send + Sync + 'static,
    ) -> Arc<Self> {
        Arc::new(Self {
            limit: AtomicUsize::new(measure(0).unwrap_or(size::FLOOR)),
            used: AtomicUsize::new(0),
            round_ms: AtomicU64::new(clock.monotonic().as_millis() as u64),
            refused_until_ms: AtomicU64::new(0),
            shares: Mutex::default(),
            measure: Box::new(measure),
            clock,
        })
    }

    /// Returns the pool of this process, which is sized by the machine. A forked child gets a pool of its own.
    #[must_use]
    pub fn of_process() -> Arc<Self> {
        static POOL: PerProcess<Arc<CachePool>> =
            PerProcess::new(|| CachePool::new(Arc::new(SystemClock::new()), size::of_process));
        Arc::clone(POOL.get())
    }

    /// The limit in bytes, as last measured.
    #[must_use]
    pub fn limit(&self) -> usize {
        self.limit.load(Relaxed)
    }

    /// Bytes that all shares hold.
    #[must_use]
    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    /// Adds a store. If it may not start a thread, it must call [`CacheClient::tend`] to get memory from other stores.
    #[must_use]
    pub fn client(self: &Arc<Self>, may_start_thread: bool) -> Arc<CacheClient> {
        let (pool, is_closed) = (Arc::clone(self), AtomicBool::new(false));
        Arc::new(CacheClient { pool, may_start_thread, is_closed })
    }

    fn now_ms(&self) -> u64 {
        self.clock.monotonic().as_millis() as u64
    }

    /// Begins a round, unless one is running or the last ended less than `pause_ms` ago.
    fn begin_round(self: &Arc<Self>, now_ms: u64, pause_ms: u64) -> Option<Round> {
        let begin = |last: u64| (now_ms >= last.saturating_add(pause_ms)).then_some(u64::MAX);
        self.round_ms.try_update(Relaxed, Relaxed, begin).ok()?;
        Some(Round { pool: Arc::clone(self) })
    }

    fn choose_cuts(&self, now_ms: u64) -> Cuts {
        let (limit, used) = (self.limit(), self.used());
        if used <= limit && now_ms >= self.refused_until_ms.load(Relaxed) {
            return Vec::new();
        }
        let shares: Vec<_> = self.shares.lock().iter().filter_map(Weak::upgrade).collect();
        let refused = shares.iter().filter(|share| now_ms < share.refused_until_ms.load(Relaxed));
        let smallest = refused.map(|share| share.size()).min();
        let wanted = smallest.map_or(0, |size| (size / 4).max(limit / FREED_PART));
        let mut missing = (used + wanted).saturating_sub(limit);
        // Shares of similar size leave each other alone.
        let fair = smallest.filter(|_| used <= limit).map_or(0, |size| size + size / 4);
        let rank = |share: Arc<Share>| {
            let is_idle = now_ms >= share.idle_from_ms.load(Relaxed);
            ((share.client.is_closed.load(Relaxed), is_idle, share.size()), share)
        };
        let mut ranked: Vec<_> = shares.into_iter().map(rank).collect();
        ranked.sort_by_key(|(rank, _)| Reverse(*rank));
        let mut cuts = Vec::new();
        for ((is_closed, is_idle, size), share) in ranked {
            let spare = if is_idle { size } else { size.saturating_sub(fair) };
            let step = (size / STEP_PART).max(STEP_MIN);
            let cut = if is_closed { size } else { spare.min(step).min(missing) };
            if cut > 0 && missing > 0 && share.shrink.get().is_some() {
                missing = missing.saturating_sub(cut);
                cuts.push((share, size - cut));
            }
        }
        cuts
    }
}

/// The only running round of a pool. It ends when it is dropped.
struct Round {
    pool: Arc<CachePool>,
}

impl Round {
    /// Measures the limit, which reads files of the system.
    fn plan(&self) -> Cuts {
        let pool = &self.pool;
        (pool.measure)(pool.used()).into_iter().for_each(|limit| pool.limit.store(limit, Relaxed));
        pool.choose_cuts(pool.now_ms())
    }

    fn run(&self, cuts: &Cuts) {
        for (share, size) in cuts {
            share.held_size.store(*size, Relaxed);
            share.held_until_ms.store(self.pool.now_ms() + RECENT_MS, Relaxed);
            let before = share.size();
            share.shrink.get().into_iter().for_each(|shrink| shrink(*size));
            crate::give_back(before.saturating_sub(share.size()) as u64);
        }
    }

    /// Plans and runs the round on a new thread.
    fn run_elsewhere(self) {
        // Without a thread, the caches stay as they are until a later round.
        let thread = std::thread::Builder::new().name("slotcask-cache".to_owned());
        drop(thread.spawn(move || self.run(&self.plan())));
    }
}

impl Drop for Round {
    fn drop(&mut self) {
        self.pool.round_ms.store(self.pool.now_ms(), Relaxed);
    }
}

impl CacheClient {
    /// The pool.
    #[must_use]
    pub fn pool(&self) -> &CachePool {
        &self.pool
    }

    /// Creates an empty share.
    #[must_use]
    pub fn share(self: &Arc<Self>) -> Arc<Share> {
        let share = Arc::new(Share {
            client: Arc::clone(self),
            size: AtomicUsize::new(0),
            resizing: Mutex::new(()),
            idle_from_ms: AtomicU64::new(0),
            refused_until_ms: AtomicU64::new(0),
            held_size: AtomicUsize::new(0),
            held_until_ms: AtomicU64::new(0),
            shrink: OnceLock::new(),
        });
        let mut shares = self.pool.shares.lock();
        if shares.len() == shares.capacity() {
            shares.retain(|share| share.strong_count() > 0);
        }
        shares.push(Arc::downgrade(&share));
        share
    }

    /// Shrinks shares if another was refused, or if the system is short of memory. The caller must hold no lock of a
    /// cache or shard.
    pub fn tend(&self) {
        let (pool, now_ms) = (&self.pool, self.pool.now_ms());
        let is_refused = now_ms < pool.refused_until_ms.load(Relaxed);
        let is_urgent = is_refused || pool.used() > pool.limit();
        if !is_urgent && pool.used() <= size::FLOOR {
            return;
        }
        let pause_ms = if is_urgent { ROUND_MS } else { QUIET_ROUND_MS };
        let Some(round) = pool.begin_round(now_ms, pause_ms) else { return };
        match round.plan() {
            cuts if self.may_start_thread && !cuts.is_empty() => round.run_elsewhere(),
            cuts => round.run(&cuts),
        }
    }

    /// Checks whether the system is short of memory. Callers may hold locks, so this is a no-op without threads.
    pub fn watch(&self) {
        if self.may_start_thread && self.pool.used() > size::FLOOR {
            let round = self.pool.begin_round(self.pool.now_ms(), ROUND_MS);
            round.into_iter().for_each(Round::run_elsewhere);
        }
    }

    /// Offers all memory of the store to the others, although handles may keep its caches alive.
    pub fn close(&self) {
        self.is_closed.store(true, Relaxed);
    }
}

impl Share {
    /// Sets the function that shrinks the cache to at most the given bytes, and calls [`Share::set`] or
    /// [`Share::release`]. It runs without any lock of a cache or shard. Only the first call has an effect.
    pub fn on_shrink(&self, shrink: impl Fn(usize) + Send + Sync + 'static) {
        let _ = self.shrink.set(Box::new(shrink));
    }

    /// Bytes that the share holds.
    #[must_use]
    #[inline]
    pub fn size(&self) -> usize {
        self.size.load(Relaxed)
    }

    /// Bytes of the share that its cache may fill: fewer than its size while it must shrink.
    #[must_use]
    pub fn usable(&self) -> usize {
        self.size().min(self.size_max())
    }

    /// The size that the share may have now. Less than its size if it must shrink.
    #[must_use]
    pub fn room(&self) -> usize {
        let pool = &self.client.pool;
        (self.size() + pool.limit()).saturating_sub(pool.used()).min(self.size_max())
    }

    /// True for a moment after the pool has demanded that the share shrinks.
    #[must_use]
    pub fn is_held(&self) -> bool {
        let until_ms = self.held_until_ms.load(Relaxed);
        until_ms > 0 && self.client.pool.now_ms() < until_ms
    }

    fn size_max(&self) -> usize {
        if self.is_held() { self.held_size.load(Relaxed) } else { usize::MAX }
    }

    /// Takes `bytes` more from the pool. If that fails, other shares may shrink for a later attempt.
    #[must_use]
    pub fn grow(&self, bytes: usize) -> bool {
        let (client, pool) = (&self.client, &self.client.pool);
        let take = |used: usize| used.checked_add(bytes).filter(|used| *used <= pool.limit());
        let is_granted = !client.is_closed.load(Relaxed)
            && self.size() + bytes <= self.size_max()
            && pool.used.try_update(Relaxed, Relaxed, take).is_ok();
        if is_granted {
            let resizing = self.resizing.lock();
            self.size.fetch_add(bytes, Relaxed);
            drop(resizing);
            self.idle_from_ms.store(pool.now_ms() + IDLE_MS, Relaxed);
            client.watch();
        } else {
            self.ask();
        }
        is_granted
    }

    /// Reports that the cache needs more than [`Share::room`].
    pub fn ask(&self) {
        let (client, pool) = (&self.client, &self.client.pool);
        let now_ms = pool.now_ms();
        // A full cache asks often, so it writes each time only once.
        let until_ms = now_ms + RECENT_MS;
        if client.is_closed.load(Relaxed) || self.refused_until_ms.load(Relaxed) == until_ms {
            return;
        }
        self.idle_from_ms.store(now_ms + IDLE_MS, Relaxed);
        self.refused_until_ms.store(until_ms, Relaxed);
        pool.refused_until_ms.store(until_ms, Relaxed);
        if client.may_start_thread {
            pool.begin_round(now_ms, ROUND_MS).into_iter().for_each(Round::run_elsewhere);
        }
    }

    /// Returns `bytes` that [`Share::grow`] has taken.
    pub fn release(&self, bytes: usize) {
        let _resizing = self.resizing.lock();
        self.size.fetch_sub(bytes, Relaxed);
        self.client.pool.used.fetch_sub(bytes, Relaxed);
    }

    /// Sets the size, for a cache that has kept within [`Share::room`]. If that takes the pool beyond its limit, the room
    /// of all shares falls accordingly.
    pub fn set(&self, size: usize) {
        if size == self.size() {
            return;
        }
        let (pool, _resizing) = (&self.client.pool, self.resizing.lock());
        let before = self.size.swap(size, Relaxed);
        pool.used.fetch_add(size.wrapping_sub(before), Relaxed);
        if size > before {
            self.idle_from_ms.store(pool.now_ms() + IDLE_MS, Relaxed);
        }
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.release(self.size());
    }
}

impl fmt::Debug for CachePool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut pool = f.debug_struct("CachePool");
        pool.field("limit", &self.limit()).field("used", &self.used()).finish_non_exhaustive()
    }
}

impl fmt::Debug for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Share").field("size", &self.size()).finish_non_exhaustive()
    }
}
