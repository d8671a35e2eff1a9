//! All interleavings of group commit: every waiter wakes, acknowledged records are flushed, and a failure reaches all
//! waiters. Also those of [`Changes`]: a reader without the shard lock accepts no part of a change, and no change
//! overlooks a snapshot. And those of the [`WaveCounter`]: no write is in an earlier wave than one that it follows, and no batch is in two.
//!
//! Run with `RUSTFLAGS="--cfg loom" cargo test -p slotcask-log --test loom --release`.
//!
//! This is a binary of its own, because the other tests cannot run in such a build.

#![cfg(loom)]

use loom::sync::atomic::{AtomicU64, Ordering};
use loom::sync::{Arc, Mutex};
use loom::thread;
use slotcask_log::Cause;
use slotcask_log::changes::{Changes, Moments};
use slotcask_log::commit::{Commit, WaitError};
use slotcask_log::wave::WaveCounter;
use std::time::Duration;

/// A minimal log: appends get sequences under a lock, and a flush takes all appended records.
struct Log {
    commit: Commit,
    appended: Mutex<u64>,
    /// Highest flushed sequence.
    flushed: AtomicU64,
    /// A flush that reaches this sequence fails.
    fails_from: u64,
}

impl Log {
    fn new(fails_from: u64) -> Arc<Self> {
        Self::with(Commit::new(0), fails_from)
    }

    fn with(commit: Commit, fails_from: u64) -> Arc<Self> {
        Arc::new(Self { commit, appended: Mutex::new(0), flushed: AtomicU64::new(0), fails_from })
    }

    fn append(&self) -> u64 {
        let mut appended = self.appended.lock().unwrap();
        *appended += 1;
        *appended
    }

    fn flush(&self) {
        if self.commit.is_poisoned() {
            return;
        }
        let last = {
            let appended = self.appended.lock().unwrap();
            if *appended == self.commit.durable() {
                return;
            }
            // Under the lock of the appends, as in the real log.
            self.commit.begin(*appended);
            *appended
        };
        if last >= self.fails_from {
            self.commit.poison(&Cause::from("planted"));
            return;
        }
        self.flushed.store(last, Ordering::Relaxed);
        self.commit.advance(last);
    }

    fn wait(&self, sequence: u64) -> Result<(), WaitError> {
        let result = self.commit.wait(sequence, None, || Duration::ZERO, || self.flush());
        if result.is_ok() {
            assert!(self.flushed.load(Ordering::Relaxed) >= sequence, "acknowledged, not flushed");
        }
        result
    }
}

fn model(preemptions: usize, check: impl Fn() + Send + Sync + 'static) {
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = Some(preemptions);
    builder.check(check);
}

#[test]
fn two_writers_are_both_acknowledged() {
    model(4, || {
        let log = Log::new(u64::MAX);
        let other = log.clone();
        let writer = thread::spawn(move || other.wait(other.append()).unwrap());
        log.wait(log.append()).unwrap();
        writer.join().unwrap();
        assert_eq!(log.commit.durable(), 2);
    });
}

#[test]
fn three_writers_are_all_acknowledged() {
    model(2, || {
        let log = Log::new(u64::MAX);
        let writers: Vec<_> = (0..2)
            .map(|_| {
                let log = log.clone();
                thread::spawn(move || log.wait(log.append()).unwrap())
            })
            .collect();
        log.wait(log.append()).unwrap();
        for writer in writers {
            writer.join().unwrap();
        }
        assert_eq!(log.commit.durable(), 3);
    });
}

#[test]
fn a_gathering_role_acknowledges_writers_that_leave_and_one_that_returns() {
    for has_background in [false, true] {
        model(3, move || {
            let log = Log::with(Commit::gathering(0), u64::MAX);
            let (first, second) = (log.clone(), log.clone());
            let first = thread::spawn(move || first.wait(first.append()).unwrap());
            let second = thread::spawn(move || match has_background {
                true => _ = second.commit.try_lead(|| second.flush()),
                false => second.wait(second.append()).unwrap(),
            });
            (0..2).for_each(|_| log.wait(log.append()).unwrap());
            [first, second].into_iter().for_each(|thread| thread.join().unwrap());
        });
    }
}

#[test]
fn writers_and_the_shard_thread_that_flushes_too() {
    model(3, || {
        let log = Log::new(u64::MAX);
        let (writer, background) = (log.clone(), log.clone());
        let writer = thread::spawn(move || writer.wait(writer.append()).unwrap());
        let background = thread::spawn(move || {
            background.commit.try_lead(|| background.flush());
        });
        log.wait(log.append()).unwrap();
        writer.join().unwrap();
        background.join().unwrap();
    });
}

#[test]
fn a_failure_wakes_everybody_and_acknowledges_nothing_more() {
    for fails_from in 1..=3 {
        model(2, move || {
            let log = Log::new(fails_from);
            let writers: Vec<_> = (0..2)
                .map(|_| {
                    let log = log.clone();
                    thread::spawn(move || {
                        let sequence = log.append();
                        (sequence, log.wait(sequence))
                    })
                })
                .collect();
            let own = log.append();
            let mut results = vec![(own, log.wait(own))];
            results.extend(writers.into_iter().map(|writer| writer.join().unwrap()));
            let durable = log.commit.durable();
            assert!(durable < fails_from);
            for (sequence, result) in results {
                match result {
                    Ok(()) => assert!(sequence <= durable),
                    Err(WaitError::Poisoned(cause)) => {
                        assert!(sequence > durable && &*cause == "planted");
                    }
                    Err(WaitError::TimedOut) => panic!("nobody set a time"),
                }
            }
        });
    }
}

#[test]
fn a_future_is_woken_when_its_write_is_durable_or_never_will_be() {
    for fails_from in [1, u64::MAX] {
        model(3, move || {
            let log = Log::new(fails_from);
            let woken = Arc::new(AtomicU64::new(0));
            let sequence = log.append();
            let writer = log.clone();
            let writer = thread::spawn(move || {
                let _ = writer.wait(1);
            });
            let waker = waker::of(woken.clone());
            let pending = log.commit.register(sequence, &waker);
            writer.join().unwrap();
            assert_eq!(pending, woken.load(Ordering::SeqCst) > 0, "not woken, or woken in vain");
        });
    }
}

/// A shard with two rows, which each change sets to its sequence.
struct Rows(Changes, [AtomicU64; 2]);

/// One thread changes two shards in turns. A reader of both must see a state that existed.
fn read_two_shards(checks_stamp: bool) {
    model(3, move || {
        let shards = Arc::new([(); 2].map(|()| Rows(Changes::new(0), Default::default())));
        let written = shards.clone();
        let writer = thread::spawn(move || {
            for Rows(changes, rows) in written.iter() {
                changes.begin();
                rows.iter().for_each(|row| row.store(1, Ordering::Relaxed));
                changes.end(1);
            }
        });
        let all = || shards.iter().map(|shard| &shard.0);
        if let Some(stamp) = Changes::stamp(all()) {
            let [first, second] = shards.each_ref().map(|Rows(changes, [one, other])| {
                [one.load(Ordering::Relaxed), other.load(Ordering::Relaxed), changes.sequence()]
            });
            if Changes::are_at(all(), stamp) || !checks_stamp {
                let is_whole = first == [first[0]; 3] && second == [second[0]; 3];
                assert!(is_whole && first >= second, "a part of a change: {first:?}, {second:?}");
            }
        }
        writer.join().unwrap();
    });
}

#[test]
fn a_reader_accepts_only_states_between_changes() {
    read_two_shards(true);
}

#[test]
#[should_panic(expected = "a part of a change")]
fn the_model_catches_a_reader_that_ignores_its_stamp() {
    read_two_shards(false);
}

/// A shard with one row, which each change sets to its sequence. Its lock guards the row's value at the moment.
struct Kept(Changes, AtomicU64, Mutex<Option<u64>>);

/// One thread changes a shard twice, which outlasts its alert. Another takes a moment, and reads the row at it.
fn read_at_a_moment(is_halted: fn(&Changes) -> bool) {
    model(3, move || {
        let shard = Kept(Changes::new(0), AtomicU64::new(0), Mutex::new(None));
        shard.0.alert();
        let shared = Arc::new((shard, Moments::default(), Mutex::new(())));
        let written = shared.clone();
        let writer = thread::spawn(move || {
            let (Kept(changes, row, lock), moments, mutex) = &*written;
            for sequence in 1..=2 {
                let mut kept = lock.lock().unwrap();
                changes.begin();
                if changes.is_alert() && changes.halt_for(moments) {
                    let _mutex = mutex.lock().unwrap();
                    changes.resume(moments);
                    *kept = Some(row.load(Ordering::Relaxed));
                }
                row.store(sequence, Ordering::Relaxed);
                changes.end(sequence);
            }
        });
        let (Kept(changes, row, lock), moments, mutex) = &*shared;
        let held = mutex.lock().unwrap();
        let moment = moments.announce();
        let sequence = is_halted(changes).then(|| changes.sequence());
        drop(held);
        if let Some(sequence) = sequence {
            let now = row.load(Ordering::Relaxed);
            let then = if changes.has_left(moment) { *lock.lock().unwrap() } else { Some(now) };
            assert_eq!(then, Some(sequence), "a change has overlooked the moment");
        }
        writer.join().unwrap();
    });
}

#[test]
fn no_change_overlooks_a_moment() {
    read_at_a_moment(Changes::is_halted);
}

#[test]
#[should_panic(expected = "overlooked the moment")]
fn the_model_catches_a_reader_that_ignores_a_running_change() {
    read_at_a_moment(Changes::is_alert);
}

#[test]
#[should_panic(expected = "overlooked the moment")]
fn the_model_catches_a_reader_that_misses_the_end_of_an_alert() {
    read_at_a_moment(|changes| {
        changes.is_alert() && Changes::stamp([changes].into_iter()).is_some()
    });
}

mod waker {
    use super::{Arc, AtomicU64, Ordering};
    use std::task::{Wake, Waker};

    struct Count(Arc<AtomicU64>);

    impl Wake for Count {
        fn wake(self: std::sync::Arc<Self>) {
            self.0.fetch_add(1, Ordering::SeqCst);
        }
    }

    pub fn of(count: Arc<AtomicU64>) -> Waker {
        Waker::from(std::sync::Arc::new(Count(count)))
    }
}

/// Two shards, each with the waves of its writes. A flush takes the writes of a wave from one shard after the other.
struct Shards {
    counter: WaveCounter,
    writes: [Mutex<Vec<u64>>; 2],
}

impl Shards {
    fn new() -> Arc<Self> {
        Arc::new(Self { counter: WaveCounter::default(), writes: Default::default() })
    }

    /// Writes to these shards under all their locks.
    fn write(&self, shards: &[usize]) {
        let mut locked = Vec::from_iter(shards.iter().map(|at| self.writes[*at].lock().unwrap()));
        loop {
            let waves = Vec::from_iter(locked.iter().map(|_| self.counter.current()));
            if waves.iter().all(|wave| *wave == waves[0]) {
                return locked.iter_mut().for_each(|writes| writes.push(waves[0]));
            }
        }
    }

    /// The number of each shard's writes up to `wave`.
    fn position(&self, wave: u64) -> [usize; 2] {
        let count = |writes: &Mutex<Vec<u64>>| {
            writes.lock().unwrap().iter().filter(|it| **it <= wave).count()
        };
        [count(&self.writes[0]), count(&self.writes[1])]
    }
}

/// Runs `write` beside the flush of wave 1 and a full flush of a third shard. Returns that wave's position.
fn beside_a_wave(write: fn(&Shards), is_ended_late: bool) -> [usize; 2] {
    let shards = Shards::new();
    let (writer, filler) = (Arc::clone(&shards), Arc::clone(&shards));
    let writer = thread::spawn(move || write(&writer));
    let filler = thread::spawn(move || filler.counter.end(filler.counter.current()));
    let early = is_ended_late.then(|| shards.position(1));
    shards.counter.end(1);
    let position = early.unwrap_or_else(|| shards.position(1));
    writer.join().unwrap();
    filler.join().unwrap();
    assert_eq!(shards.position(1), position, "a write has joined a wave that was taken");
    position
}

#[test]
fn a_wave_has_no_write_without_the_one_before() {
    model(3, || {
        let position =
            beside_a_wave(|shards| [0, 1].into_iter().for_each(|at| shards.write(&[at])), false);
        assert_ne!(position, [0, 1]);
    });
}

#[test]
fn a_wave_has_a_whole_batch_or_none() {
    model(3, || {
        let [first, second] = beside_a_wave(|shards| shards.write(&[0, 1]), false);
        assert_eq!(first, second);
    });
}

#[test]
#[should_panic(expected = "a write has joined a wave that was taken")]
fn a_wave_must_end_before_its_parts_are_taken() {
    model(3, || _ = beside_a_wave(|shards| shards.write(&[0]), true));
}
