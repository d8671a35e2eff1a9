//! Makes running logs flush in waves.

use super::{Member, Membership, WaveCounter, Waves};
use crate::commit::Commit;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A wave does not wait for this many writers of the last one. A few writers thus never wait for each other's turn on a
/// processor.
const STRAGGLERS_MAX: usize = 3;

impl<S> Waves<S> {
    /// Makes the logs of `members` flush in waves from now on, unless they do. They are all shards of a store, in order.
    /// Writers may go on meanwhile. The caller holds no shard lock.
    pub fn begin(members: &[Arc<dyn Member<S>>]) {
        let note =
            |yes| members.iter().for_each(|it| it.log().awaits_waves.store(yes, Ordering::Relaxed));
        note(true);
        with_roles(members, &mut || {
            note(false);
            if !members.iter().any(|member| member.log().has_waves()) {
                Self::replace_roles(members);
            }
        });
    }

    /// The caller holds the flush roles of all logs.
    fn replace_roles(members: &[Arc<dyn Member<S>>]) {
        let logs = || members.iter().map(|member| member.log());
        let time_ms = logs().map(|log| log.chain.lock().time_floor_ms).max().unwrap_or(0);
        let mut guards = Vec::from_iter(logs().map(|log| log.lock()));
        let ends: Arc<[u64]> = guards.iter().map(|guard| guard.last_sequence()).collect();
        let shard = |(member, end): (_, &u64)| (Arc::downgrade(member), AtomicU64::new(*end));
        let waves = Arc::new(Self {
            counter: Arc::new(WaveCounter::default()),
            commit: Commit::gathering(STRAGGLERS_MAX),
            begun: AtomicU64::new(0),
            shards: members.iter().zip(&*ends).map(shard).collect(),
            position: Mutex::new(logs().map(|log| log.durable()).collect()),
            time_ms: AtomicU64::new(time_ms),
            parts: super::Parts::new(members.len()),
        });
        // The first wave waits until the earlier flushes are durable.
        waves.commit.try_lead(|| {
            for guard in &mut guards {
                let (counter, shards) = (Arc::clone(&waves.counter), members.len());
                guard.split_flush();
                guard.locked.writer.wave = Some(Membership { counter, shards });
                _ = guard.log.waves.set(Arc::clone(&waves));
            }
            drop(guards);
            for log in logs() {
                let earlier = || {
                    let writer = &mut log.locked.lock().writer;
                    let is_earlier = writer.queue.front()?.wave == 0 && !log.commit.is_poisoned();
                    is_earlier.then(|| writer.take_queued())?
                };
                std::iter::from_fn(earlier).for_each(|flight| log.flush_alone(flight));
                // Writers that wait for the log's own role need no further flush.
                log.commit.wake_all();
            }
            match logs().find_map(|log| log.poison_cause()) {
                Some(cause) => waves.poison(&cause),
                None => *waves.position.lock() = ends,
            }
        });
    }
}

/// Runs `work` with the flush roles of all these logs.
fn with_roles<S>(members: &[Arc<dyn Member<S>>], work: &mut dyn FnMut()) {
    let Some((first, rest)) = members.split_first() else { return work() };
    while !first.log().commit.try_lead(|| with_roles(rest, work)) {
        std::thread::yield_now();
    }
}
