//! Puts that the holder of the shard lock applies for other writers (Hendler, Incze, Shavit and Tzafrir: Flat Combining
//! and the Synchronization-Parallelism Tradeoff, 2010).
//!
//! If writers take turns at the lock, the end of the log and the state of the tables move between their processors
//! with each put. A writer that waits for more than one other therefore copies its put to a *post*, and spins. The holder applies
//! the posted puts after its own, and stores each sequence in its post. A writer that is not served soon takes the lock
//! itself.
//!
//! Most of the time of a put is spent waiting for memory. A writer that has met others therefore reads its row before it
//! tries the lock, so that the waits of all writers overlap.
//!
//! A writer that only slows the others down [gives way](super::turns) instead.
//!
//! | state of a post | next state | set by |
//! | --- | --- | --- |
//! | free | claimed, then posted | a writer |
//! | posted | a sequence, or refused | the holder of the shard lock |
//! | posted | free | its writer, under the shard lock |
//! | a sequence, or refused | free | its writer |
//!
//! A post leaves the state *posted* only under the shard lock, so a put is applied once. The holder refuses a put that
//! would wait or fail; its writer then repeats it in the usual way.

use crate::apply::{Change, HashedKey, Row, ShardGuard, WaitPolicy};
use crate::shard::Shard;
use crate::shared::TableHead;
use parking_lot::Mutex;
use slotcask_cask::KeyHash;
use slotcask_format::mutants;
use std::cell::Cell;
use std::sync::OnceLock;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize};

/// Number of posts of a shard. Further writers wait for the lock.
const POSTS: usize = 16;
/// Maximum bytes of key and value in a post.
const BYTES_MAX: usize = 464;
/// A writer first spins for the lock about as long as one put holds it.
const SPINS_FIRST: u32 = 40;
/// A writer looks at its post this often before it tries the lock, and tries the lock this often before it sleeps.
const SPINS: u32 = 12;
const TRIES: u32 = 8;
/// After a writer has found the lock taken, this many of its puts read their row before they try the lock.
const CROWDED_PUTS: u32 = 256;

/// States of a post. Any other value is the sequence of its put.
const FREE: u64 = 0;
const CLAIMED: u64 = u64::MAX;
const POSTED: u64 = u64::MAX - 1;
const REFUSED: u64 = u64::MAX - 2;

thread_local! {
    /// Number of further puts for which this thread expects to meet other writers.
    static CROWDED: Cell<u32> = const { Cell::new(0) };
}

/// The hash of a key, for its kind of table.
#[derive(Debug, Clone, Copy)]
enum Hash {
    Fixed(u64),
    Cask(KeyHash),
}

#[derive(Debug)]
#[repr(C)]
struct Put {
    hash: Hash,
    expires_ms: Option<u64>,
    table: u32,
    /// [`Posts::recalls`] before the writer looked at the bar of the table.
    recalls: u32,
    key_len: u16,
    len: u16,
    bytes: [u8; BYTES_MAX],
}

#[derive(Debug)]
#[repr(C, align(128))]
struct Post {
    state: AtomicU64,
    /// Never contended: `state` tells who may lock it.
    put: Mutex<Put>,
}

/// The posts of a shard.
#[derive(Debug, Default)]
pub struct Posts {
    /// Number of leading posts that have ever been used.
    used: AtomicUsize,
    /// Number of times that the bar of a table has changed.
    recalls: AtomicU32,
    /// Allocated when two writers first meet.
    posts: OnceLock<Box<[Post]>>,
}

/// How a writer has reached the shard.
pub enum Turn<'a> {
    /// The writer has the lock.
    Locked(ShardGuard<'a>),
    /// Another writer has applied the put, with this sequence.
    Served(u64),
}

impl Posts {
    fn claim(&self) -> Option<&Post> {
        let posts = self.posts.get_or_init(|| {
            let put = || Put {
                hash: Hash::Fixed(0),
                expires_ms: None,
                table: 0,
                recalls: 0,
                key_len: 0,
                len: 0,
                bytes: [0; BYTES_MAX],
            };
            (0..POSTS)
                .map(|_| Post { state: AtomicU64::new(FREE), put: Mutex::new(put()) })
                .collect()
        });
        let at = posts.iter().position(|post| {
            post.state.load(Relaxed) == FREE
                && post.state.compare_exchange(FREE, CLAIMED, Acquire, Relaxed).is_ok()
        })?;
        if at >= self.used.load(Relaxed) {
            self.used.fetch_max(at + 1, Release);
        }
        Some(&posts[at])
    }
}

impl Post {
    fn fill(&self, (table, hash): (u32, Hash), change: &Change<'_>, recalls: u32) {
        let put = &mut *self.put.lock();
        put.recalls = recalls;
        (put.table, put.hash) = (table, hash);
        let (key_len, len) = (change.key.len(), change.key.len() + change.value.len());
        put.bytes[..key_len].copy_from_slice(change.key);
        put.bytes[key_len..len].copy_from_slice(change.value);
        (put.key_len, put.len) = (key_len as u16, len as u16);
        put.expires_ms = change.expires_ms.filter(|_| !mutants::active("post_loses_expiry"));
    }
}

impl Shard {
    /// Takes the shard lock for a put, unless its holder applies the put meanwhile. `touch` reads the memory that the
    /// put will change.
    #[inline(always)]
    pub fn lock_or_post(
        &self,
        key: HashedKey<'_>,
        (change, policy): (&Change<'_>, WaitPolicy),
        touch: impl FnOnce(),
    ) -> Turn<'_> {
        if let Some(left) = CROWDED.get().checked_sub(1) {
            CROWDED.set(left);
            touch();
        }
        self.try_lock().map_or_else(|| self.post(key, change, policy), Turn::Locked)
    }

    /// Makes the writers of the puts that are posted now apply them themselves, so that they see a new bar.
    pub fn recall_posts(&self) {
        self.posts.recalls.fetch_add(1, Release);
    }

    #[inline(never)]
    fn post(&self, key: HashedKey<'_>, change: &Change<'_>, policy: WaitPolicy) -> Turn<'_> {
        if policy != WaitPolicy::None {
            self.give_way();
        }
        CROWDED.set(CROWDED_PUTS);
        if let Some(guard) = self.spin_for_lock(SPINS_FIRST) {
            return Turn::Locked(guard);
        }
        let fits = change.key.len() + change.value.len() <= BYTES_MAX && !change.is_packed();
        let recalls = self.posts.recalls.load(Acquire);
        let (table, hash): (&TableHead, _) = match key {
            HashedKey::Fixed(table, hash, _) => (table, Hash::Fixed(hash)),
            HashedKey::Cask(table, hash) => (table, Hash::Cask(hash)),
            HashedKey::Large(_) => return Turn::Locked(self.lock()),
        };
        let is_barred = table.is_barred() && !mutants::active("post_ignores_clear");
        let Some(post) = (fits && !is_barred).then(|| self.posts.claim()).flatten() else {
            return Turn::Locked(self.lock());
        };
        post.fill((table.id, hash), change, recalls);
        post.state.store(POSTED, Release);
        let is_answered = || {
            std::hint::spin_loop();
            post.state.load(Acquire) != POSTED
        };
        let mut guard = None;
        for tries in 1.. {
            if (0..SPINS).any(|_| is_answered()) {
                break;
            }
            guard = if tries < TRIES { self.try_lock() } else { Some(self.lock()) };
            if guard.is_some() {
                break;
            }
        }
        // The post has its answer, or this thread has the lock that an answer needs.
        let state = post.state.load(Acquire);
        post.state.store(FREE, Release);
        match state {
            POSTED | REFUSED => Turn::Locked(guard.unwrap_or_else(|| self.lock())),
            _ if guard.is_some() && mutants::active("post_is_applied_twice") => {
                Turn::Locked(guard.unwrap_or_else(|| self.lock()))
            }
            sequence => Turn::Served(sequence),
        }
    }
}

impl ShardGuard<'_> {
    /// Applies the puts that other writers have posted. The caller has just written to the shard under the same lock.
    #[inline]
    pub fn serve_posts(&mut self) {
        let used = self.shard.posts.used.load(Acquire);
        if used > 0 {
            self.serve_first(used);
        }
    }

    #[inline(never)]
    fn serve_first(&mut self, count: usize) {
        let (shard, written) = (self.shard, self.written);
        let posts = shard.posts.posts.get().into_iter().flatten().take(count);
        for post in posts.filter(|post| post.state.load(Acquire) == POSTED) {
            let sequence = self.serve(&post.put.lock());
            post.state.store(sequence.unwrap_or(REFUSED), Release);
        }
        // Each writer makes its own pauses.
        self.written = written;
    }

    /// Applies a posted put. Returns `None` if its writer must do that.
    fn serve(&mut self, put: &Put) -> Option<u64> {
        let (key, value) = put.bytes[..put.len.into()].split_at(put.key_len.into());
        let change = Change::put(key, value, None, put.expires_ms);
        // Previous versions depend on the time of the writer's thread.
        if self.state_ref().past.is_some() || !self.has_unchecked_room(change.size) {
            return None;
        }
        if put.recalls != self.shard.posts.recalls.load(Acquire)
            && !mutants::active("post_ignores_clear")
        {
            return None;
        }
        match put.hash {
            Hash::Fixed(hash) => self.write(self.find_slot(put.table, hash, key)?, &change).ok(),
            Hash::Cask(hash) => {
                // A writer that exceeds the limits of a cache table must evict rows.
                let state = self.state_ref();
                let is_usable = state.has_cask(put.table) || mutants::active("post_ignores_clear");
                let keydir = state.casks.get(&put.table).filter(|_| is_usable);
                let keydir = keydir.filter(|keydir| keydir.eviction().is_none())?.clone();
                self.write(Row::Cask(put.table, &keydir, hash), &change).ok()
            }
        }
    }
}
