//! The watches of a store: the hub that delivers events, its access to the shards, and its thread.
//!
//! The first watcher starts the thread, and each flush wakes it. Writers do no extra work, except
//! to save previous values if a watcher requests them (`apply/previous.rs`). While a cask table is
//! watched, its expired keys are logged in full instead of by hash (`expiry/named.rs`), and merges
//! do not remove its expired values.

mod ask;
mod source;

pub use ask::{Watch, WatchedTable};

use crate::error::{Error, Result};
use crate::shard::Shard;
use crate::wakeup::Wakeup;
use parking_lot::Mutex;
use slotcask_log::Keeping;
use slotcask_watch::{
    Ask, CancelReason, Hub, Ident, Pairs, Place, Position, ReadError, Source, Standing, WatchError,
    Watcher, settle,
};
use source::Shards;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;

/// Maximum attempts of a scan. A scan is retried if the log could not keep the changes made during
/// it.
const SCANS: usize = 4;

/// Options for the watches of a store.
#[derive(Debug, Clone, Copy)]
pub struct WatchOptions {
    /// Maximum number of watchers.
    pub watchers_max: usize,
    /// Use a thread, which the first watcher starts.
    pub background: bool,
}

/// The watches of a store. Nothing is allocated before the first watcher.
#[derive(Debug)]
pub struct Watches {
    shards: Vec<Arc<Shard>>,
    ident: Ident,
    options: WatchOptions,
    serving: Mutex<State>,
}

#[derive(Debug, Default)]
enum State {
    /// There was no watcher yet.
    #[default]
    Idle,
    Serving(Serving),
    Closed,
}

#[derive(Debug)]
struct Serving {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

/// Data shared with the thread.
#[derive(Debug)]
struct Shared {
    hub: Mutex<Hub<Shards>>,
    bell: Arc<Wakeup>,
    /// There are watchers, so flushes must wake the thread.
    is_watched: Arc<AtomicBool>,
}

impl Watches {
    /// Creates the watches for the shards of a store.
    #[must_use]
    pub const fn new(shards: Vec<Arc<Shard>>, ident: Ident, options: WatchOptions) -> Self {
        Self { shards, ident, options, serving: Mutex::new(State::Idle) }
    }

    /// The watches of the same store for a handle that has no shards.
    #[must_use]
    pub const fn without_shards(&self) -> Self {
        Self::new(Vec::new(), self.ident, self.options)
    }

    fn source(&self) -> Result<Shards> {
        if self.shards.is_empty() {
            return Err(Error::ReadOnly { what: "use its position" });
        }
        Ok(Shards::new(self.shards.clone(), self.ident))
    }

    /// The position after the last accepted record of each shard.
    ///
    /// # Errors
    /// [`Error::ReadOnly`].
    pub fn end(&self) -> Result<Position> {
        let source = self.source()?;
        let ends = self.ends();
        // Read last, so that its history has all these records.
        let epoch = source.epoch(None);
        let places = ends.into_iter().map(|sequence| Place { epoch, sequence });
        Ok(Position::new(self.ident.store, Vec::from_iter(places)))
    }

    /// The last sequence of each shard. All are locked at once, so that no batch lies on both sides.
    fn ends(&self) -> Vec<u64> {
        let guards = Vec::from_iter(self.shards.iter().map(|shard| shard.log.lock()));
        guards.iter().map(|guard| guard.last_sequence()).collect()
    }

    /// Returns whether the store has accepted all records up to `position`. One that `follows` may get them later.
    ///
    /// # Errors
    /// [`Error::Diverged`], [`Error::ReadOnly`]; [`Error::Options`] for a position of another store.
    pub fn has_reached(&self, position: &Position, follows: bool) -> Result<bool> {
        let source = self.source()?;
        let (expected, found) = (self.ident.store, position.store());
        if expected != found || position.shard_count() != self.shards.len() {
            let reason = WatchError::ForeignPosition { expected, found }.to_string();
            return Err(Error::Options { option: "position", reason });
        }
        let (mut has_all, mut common) = (true, None::<Position>);
        for shard in self.shards.iter().map(|shard| shard.number) {
            let place = position.place(shard);
            // The copy has not heard of this epoch yet, and may still hold other records under the same sequences.
            if follows && source.epoch(Some(place.epoch.number)) != place.epoch {
                return Ok(false);
            }
            has_all &= source.accepted(shard) >= place.sequence;
            if let Standing::Parted(sequence) = source.standing(shard, place) {
                let place = Place { epoch: source.epoch(None), sequence };
                common = Some(common.as_ref().unwrap_or(position).with(shard, place));
            }
        }
        common.map_or(Ok(has_all), |common| Err(Error::Diverged { common }))
    }

    /// Begins a watch.
    ///
    /// # Errors
    /// Fails with [`Error::TooManyWatchers`], [`Error::Compacted`], [`Error::Diverged`] or [`Error::NoThread`].
    pub fn watch(&self, ask: Ask) -> Result<Watcher> {
        let shared = self.shared()?;
        // Set before the hub reads the positions of the shards, so that every later flush wakes the thread.
        shared.is_watched.store(true, Ordering::SeqCst);
        shared.hub.lock().watch(ask).map_err(refused)
    }

    /// Reads the key-value pairs in the scope of `ask` with `read`, and watches all later changes.
    /// No change is missed or reported twice.
    ///
    /// # Errors
    /// Fails like [`Watches::watch`], or with an error of `read`.
    pub fn scan(
        &self,
        ask: &Ask,
        mut read: impl FnMut() -> Result<Pairs>,
    ) -> Result<(Pairs, Watcher)> {
        // This temporary watch makes the shards log expired keys in full from now on.
        let marker = self.watch(ask.clone())?;
        let source = Shards::new(self.shards.clone(), self.ident);
        let mut oldest = marker.position();
        for _ in 0..SCANS {
            let from = self.ends();
            let kept: Vec<Keeping> = self.shards.iter().map(|shard| shard.log.keep_all()).collect();
            let mut pairs = read()?;
            let to = self.ends();
            for (shard, to) in self.shards.iter().zip(&to) {
                shard.wait_durable(*to, None)?;
            }
            let now_ms = self.shards[0].timer.now_ms(&self.shards[0].env);
            let settled = settle(&source, ask, &mut pairs, (&from, &to), now_ms);
            let epoch = source.epoch(None);
            let places = to.iter().map(|to| Place { epoch, sequence: *to });
            oldest = Position::new(self.ident.store, places.collect::<Vec<_>>());
            match settled {
                Ok(()) => {
                    let from = Some(oldest);
                    let watcher = self.watch(Ask { from, ..ask.clone() })?;
                    drop(kept);
                    return Ok((pairs, watcher));
                }
                // The disk is full, so the log could not keep the concurrent changes.
                Err(ReadError::Gone) => {}
                Err(ReadError::Failed(reason)) => {
                    return Err(Error::corrupt(&self.shards[0].log.ident().dir, 0, reason));
                }
            }
        }
        Err(Error::Compacted { oldest })
    }

    fn shared(&self) -> Result<Arc<Shared>> {
        let mut state = self.serving.lock();
        if let State::Idle = *state {
            if self.shards.is_empty() {
                return Err(Error::ReadOnly { what: "watch it" });
            }
            *state = State::Serving(self.start()?);
        }
        match &*state {
            State::Serving(serving) => Ok(Arc::clone(&serving.shared)),
            _ => Err(Error::Closed),
        }
    }

    fn start(&self) -> Result<Serving> {
        let bell = Arc::new(Wakeup::default());
        let is_watched = Arc::new(AtomicBool::new(false));
        let ring = Arc::clone(&bell);
        let source = Shards::new(self.shards.clone(), self.ident);
        let hub = Mutex::new(Hub::new(source, self.options.watchers_max, move || ring.ring()));
        for shard in &self.shards {
            let (bell, is_watched) = (Arc::clone(&bell), Arc::clone(&is_watched));
            shard.log.on_durable(move |_| {
                if is_watched.load(Ordering::SeqCst) {
                    bell.ring();
                }
            });
        }
        let shared = Arc::new(Shared { hub, bell, is_watched });
        let thread = self.options.background.then(|| {
            let own = Arc::clone(&shared);
            let named = std::thread::Builder::new().name("slotcask-watch".to_owned());
            named.spawn(move || own.run()).map_err(|error| Error::NoThread {
                what: "the thread of the watches",
                cause: error.to_string(),
            })
        });
        Ok(Serving { shared, thread: thread.transpose()? })
    }

    /// Runs one step of event delivery, for stores without threads. Returns false if there was no
    /// work.
    pub fn poll(&self) -> bool {
        let shared = match &*self.serving.lock() {
            State::Serving(serving) => Arc::clone(&serving.shared),
            _ => return false,
        };
        shared.advance()
    }

    /// Ends all watches and the thread.
    pub fn close(&self) {
        let before = std::mem::replace(&mut *self.serving.lock(), State::Closed);
        let State::Serving(serving) = before else { return };
        let shared = serving.shared;
        shared.bell.stop();
        let wakers = {
            let mut hub = shared.hub.lock();
            hub.close(&CancelReason::StoreClosed);
            hub.take_wakers()
        };
        wakers.into_iter().for_each(std::task::Waker::wake);
        // The store may be closed by a waker, which runs on this thread or during a flush.
        if let Some(thread) = serving.thread
            && !slotcask_log::is_waking()
            && thread.thread().id() != std::thread::current().id()
        {
            // The panic was reported when it happened.
            let _ = thread.join();
        }
    }
}

impl Drop for Watches {
    fn drop(&mut self) {
        if self.shards.iter().all(|shard| shard.process.is_this()) {
            self.close();
        } else {
            // In a forked child, the thread and the lock owners exist only in the parent.
            std::mem::forget(std::mem::take(self.serving.get_mut()));
        }
    }
}

impl Shared {
    fn advance(&self) -> bool {
        let (done, wakers) = {
            let mut hub = self.hub.lock();
            let done = hub.advance();
            self.is_watched.store(!hub.is_empty(), Ordering::SeqCst);
            (done, hub.take_wakers())
        };
        // Called without the lock, because a woken watcher may start another watch at once.
        wakers.into_iter().for_each(std::task::Waker::wake);
        done
    }

    fn run(&self) {
        loop {
            let due = {
                let hub = self.hub.lock();
                hub.next_due().map(|due| due.saturating_sub(hub.now()))
            };
            if !self.bell.wait(due) {
                return;
            }
            while self.advance() {
                if self.bell.is_stopped() {
                    return;
                }
            }
        }
    }
}

fn refused(error: WatchError) -> Error {
    match error {
        WatchError::TooManyWatchers { max } => Error::TooManyWatchers { max },
        WatchError::Compacted { oldest } => Error::Compacted { oldest },
        WatchError::Diverged { common } => Error::Diverged { common },
        error => Error::Options { option: "from", reason: error.to_string() },
    }
}
