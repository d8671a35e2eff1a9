//! A log that streams, and the threads that help its shard: power losses, full disks, waiting writers, and a close in the
//! middle of a merge. The usual flush has 4 KiB here, and that of a stream 32 KiB.

use crate::common::{ROOT, b, crash_keeping_all, files_named, tiny};
use crate::planted;
use slotcask::{
    CaskOptions, CaskTable, Durability, Error, Options, Result, Store, Table, TableOptions,
    WriteOptions,
};
use slotcask_io::sim::{CrashPlan, Fault, FaultError, OpFilter, OpKind, SimClock, env_of};
use slotcask_io::{Env, SimDisk, SimOptions, SystemClock};
use slotcask_testing::clocks::hook_clock;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

const USUAL: u64 = 4096;
const SEGMENT: u64 = 128 << 10;
const PATIENCE: Duration = Duration::from_secs(60);
/// Write number n goes to key n % `KEYS`. `GROUP` consecutive writes go to one table, by one kind of call.
const KEYS: u64 = 600;
const GROUP: u64 = 10;
const VALUE: usize = 300;

fn options() -> Options {
    let options = tiny(1).segment_size(SEGMENT).log_size(6 * SEGMENT);
    options.flush_size(USUAL as usize).durability(Durability::Buffered)
}

fn value(number: u64) -> [u8; VALUE] {
    let mut value = [number as u8; VALUE];
    value[..8].copy_from_slice(&b(number));
    value
}

struct Tables {
    store: Store,
    fixed: Table,
    plain: CaskTable,
    ordered: CaskTable,
}

impl Tables {
    fn open(options: Options, env: Env) -> Result<Self> {
        let store = options.open_in(env, ROOT)?;
        Ok(Self {
            fixed: store.table_or_create("fixed", TableOptions::fixed(8, VALUE))?,
            plain: store.cask("plain")?,
            ordered: store.cask_or_create("ordered", CaskOptions::new().ordered(true))?,
            store,
        })
    }

    /// Makes the writes of these groups. Every fourth group is a batch.
    fn write(&self, groups: Range<u64>) -> Result<()> {
        for group in groups {
            let numbers = group * GROUP..(group + 1) * GROUP;
            let pairs: Vec<_> = numbers.map(|n| (b(n % KEYS), value(n))).collect();
            match group % 4 {
                0 => self.fixed.put_many(&pairs)?,
                1 => pairs.iter().try_for_each(|(key, value)| self.plain.put(key, value))?,
                2 => self.ordered.put_many(&pairs)?,
                _ => {
                    let mut batch = self.store.batch();
                    for (key, value) in &pairs {
                        batch.put(&self.ordered, key, value)?;
                    }
                    batch.commit()?;
                }
            }
            if group % 40 == 39 {
                self.store.poll().map(drop).or_else(|error| match error {
                    Error::DiskFull { .. } => Ok(()),
                    error => Err(error),
                })?;
            }
        }
        Ok(())
    }

    /// Asserts that the tables hold the first writes and no others, and only whole batches. Returns their number.
    fn count(&self) -> u64 {
        let read = |key: u64| {
            let found = match key / GROUP % 4 {
                0 => self.fixed.get(b(key)),
                1 => self.plain.get(b(key)),
                _ => self.ordered.get(b(key)),
            };
            let found = found.unwrap()?;
            let number = u64::from_le_bytes(*found.first_chunk().unwrap());
            assert_eq!(found, value(number));
            Some(number)
        };
        let found: Vec<_> = (0..KEYS).map(read).collect();
        let count = found.iter().flatten().max().map_or(0, |last| last + 1);
        let last = |key| (key < count).then(|| key + (count - 1 - key) / KEYS * KEYS);
        assert!(found.into_iter().eq((0..KEYS).map(last)), "not the first {count} writes");
        assert!(count / GROUP % 4 != 3 || count.is_multiple_of(GROUP), "a part of a batch");
        count
    }

    /// Makes the writes of these groups, and returns the mean size of their flushes.
    fn mean_flush(&self, groups: Range<u64>) -> u64 {
        let flushed = || {
            let stats = &self.store.stats().unwrap().shards[0];
            (stats.flushed_bytes, stats.flushes)
        };
        let before = flushed();
        // Without `poll`, which would end the flushes early.
        for n in groups.start * GROUP..groups.end * GROUP {
            self.plain.put(b(n), value(n)).unwrap();
        }
        self.store.sync().unwrap();
        let after = flushed();
        (after.0 - before.0) / (after.1 - before.1)
    }
}

fn with_clock(disk: &SimDisk, clock: &Arc<SimClock>) -> Tables {
    Tables::open(options(), Env { clock: clock.clone(), ..env_of(1, disk) }).unwrap()
}

fn with_threads(disk: &SimDisk, options: Options) -> Tables {
    let env = Env { clock: Arc::new(SystemClock::new()), ..env_of(1, disk) };
    Tables::open(options.background(true).flush_interval(Duration::from_millis(20)), env).unwrap()
}

#[test]
fn a_power_loss_at_any_call_keeps_the_first_writes() {
    let (disk, clock) = (SimDisk::new(SimOptions::default()), Arc::new(SimClock::new()));
    let tables = with_clock(&disk, &clock);
    let (durable, cuts) = (Arc::new(AtomicU64::new(0)), Arc::new(Mutex::new(Vec::new())));
    let (theirs, kept) = (durable.clone(), cuts.clone());
    disk.watch(move |cut| kept.lock().unwrap().push((cut, theirs.load(SeqCst))));
    for groups in [0..60, 60..130, 130..260] {
        tables.write(groups.clone()).unwrap();
        tables.store.sync().unwrap();
        durable.store(groups.end * GROUP, SeqCst);
        // The log rests, and its files shrink.
        for _ in 0..2 {
            clock.advance(Duration::from_secs(11));
            tables.store.poll().unwrap();
        }
    }
    disk.unwatch();
    let stats = &tables.store.stats().unwrap().shards[0];
    assert!(stats.flushed_bytes / stats.flushes > 2 * USUAL && stats.checkpoints > 0, "{stats:?}");
    for ((cut, durable), seed) in cuts.lock().unwrap().iter().zip(0..) {
        let image = cut.crash(&mut CrashPlan::random(seed));
        assert!(Tables::open(options(), env_of(2, &image)).unwrap().count() >= *durable, "{seed}");
        // The opening writes the last flush again, and must not need a larger spare for it.
        let image = crash_keeping_all(cut);
        let full = Fault::forever(OpFilter::Kind(OpKind::Allocate), 0, FaultError::Enospc);
        image.inject(full.on_path("spare"));
        assert!(Tables::open(options(), env_of(2, &image)).unwrap().count() >= *durable, "{seed}");
    }
}

#[test]
fn flushes_stay_small_for_a_second_after_a_writer_has_waited() {
    let (disk, clock) = (SimDisk::new(SimOptions::default()), Arc::new(SimClock::new()));
    let tables = with_clock(&disk, &clock);
    assert!(tables.mean_flush(0..100) > 3 * USUAL);
    tables
        .plain
        .put_with("key", "value", &WriteOptions::new().durability(Durability::Sync))
        .unwrap();
    assert_eq!(tables.mean_flush(100..200), USUAL);
    clock.advance(Duration::from_secs(1));
    assert!(tables.mean_flush(200..300) > 3 * USUAL);
    tables.plain.write("key", "value").unwrap().wait().unwrap();
    assert_eq!(tables.mean_flush(300..400), USUAL);
}

#[test]
fn few_writes_are_queued_after_a_writer_has_waited() {
    let (disk, clock) = (SimDisk::new(SimOptions::default()), Arc::new(SimClock::new()));
    let tables = with_clock(&disk, &clock);
    tables.plain.write("key", "value").unwrap().wait().unwrap();
    let tickets: Vec<_> = (0..300).map(|n| tables.plain.write(b(n), value(n)).unwrap()).collect();
    let image = disk.fork().crash(&mut CrashPlan::random(0));
    let flushed = Tables::open(options(), env_of(2, &image)).unwrap().plain.len() - 1;
    let queued = (tickets.len() as u64 - flushed) * VALUE as u64;
    assert!(queued < 2 * USUAL, "{queued} bytes");
}

#[test]
fn files_that_grew_for_a_stream_shrink_when_the_log_rests() {
    let (disk, clock) = (SimDisk::new(SimOptions::default()), Arc::new(SimClock::new()));
    let tables = with_clock(&disk, &clock);
    let spare = || {
        let spares = files_named(&disk, 0, "spare").into_iter();
        spares.map(|path| disk.read_all(&path).unwrap().len()).max()
    };
    (0..2).for_each(|_| _ = tables.store.poll().unwrap());
    let before = spare();
    tables.mean_flush(0..25);
    (0..2).for_each(|_| _ = tables.store.poll().unwrap());
    assert!(spare() > before);
    clock.advance(Duration::from_secs(10));
    tables.store.poll().unwrap();
    assert_eq!(spare(), before);
}

#[test]
fn a_stream_takes_no_space_on_a_small_disk() {
    let accepted = |options: Options| {
        let disk = SimDisk::new(SimOptions {
            capacity_bytes: Some(12 * SEGMENT),
            ..SimOptions::default()
        });
        let table = options.open_in(env_of(1, &disk), ROOT).unwrap().cask("plain").unwrap();
        let refused = (0..).find_map(|n| table.put(b(n), value(n)).err()).unwrap();
        assert!(matches!(refused, Error::DiskFull { .. }), "{refused}");
        table.len()
    };
    // With flushes as large as a segment, the log cannot stream.
    let (streamed, plain) = (accepted(options()), accepted(options().flush_size(SEGMENT as usize)));
    assert!(streamed >= plain * 9 / 10, "{streamed} rows instead of {plain}");
}

#[test]
fn the_end_of_a_stream_is_flushed_without_a_sync() {
    let patience = planted::patience(PATIENCE);
    // The log needs no checkpoint, which would flush it too.
    let tables = with_threads(&SimDisk::new(<_>::default()), options().log_size(200 * SEGMENT));
    for round in 0..20 {
        planted::begin_case();
        (0..1000).for_each(|n| tables.plain.put(b(n), value(n)).unwrap());
        let ticket = tables.plain.write("last", b(round)).unwrap();
        let is_durable = |_| {
            std::thread::sleep(Duration::from_millis(1));
            ticket.poll().unwrap()
        };
        assert!((0..patience.as_millis()).any(is_durable), "the last write is never flushed");
    }
}

#[test]
fn a_log_comes_to_rest_after_its_last_flush_was_slow() {
    let patience = planted::patience(PATIENCE);
    let disk = SimDisk::new(SimOptions::default());
    let delays = Arc::new(AtomicU64::new(0));
    let count = delays.clone();
    // The clock delays the flusher, and so each flush that it writes.
    let clock = hook_clock(Arc::new(SystemClock::new()), move || {
        if std::thread::current().name() == Some("slotcask-flush0") {
            count.fetch_add(1, SeqCst);
            std::thread::sleep(Duration::from_millis(30));
        }
    });
    let env = Env { clock, ..env_of(1, &disk) };
    let options = options().background(true).flush_interval(Duration::from_millis(10));
    let tables = Tables::open(options, env).unwrap();
    // On a busy machine, one burst can end before the shard's thread has started the flusher.
    let reaches_flusher = |_| {
        (0..1000).for_each(|n| tables.plain.put(b(n), value(n)).unwrap());
        delays.load(SeqCst) > 0
    };
    assert!((0..1000).any(reaches_flusher), "the flusher writes nothing");
    for _ in 0..16 {
        planted::begin_case();
        (0..100).for_each(|n| tables.plain.put(b(n), value(n)).unwrap());
        // The empty flush that proves the last one is queued while that one is written.
        let ticket = tables.plain.write("last", "").unwrap();
        let rests = |_| {
            std::thread::sleep(Duration::from_millis(10));
            ticket.poll().unwrap() && !tables.store.poll().unwrap()
        };
        assert!((0..patience.as_millis() / 10).any(rests), "the shard keeps finding work");
    }
}

#[test]
fn a_store_with_threads_loses_only_the_last_writes() {
    let disk = SimDisk::new(SimOptions::default());
    let tables = with_threads(&disk, options());
    for round in 0..12 {
        tables.write(round * 200..round * 200 + 100).unwrap();
        tables.store.sync().unwrap();
        tables.write(round * 200 + 100..round * 200 + 200).unwrap();
        let image = disk.fork().crash(&mut CrashPlan::random(round));
        let count = Tables::open(options(), env_of(2, &image)).unwrap().count();
        assert!(count >= (round * 200 + 100) * GROUP, "{count} writes in round {round}");
    }
    assert_eq!(tables.count(), 2400 * GROUP);
}

#[test]
fn a_close_ends_the_merge_of_the_copying_thread() {
    let disk = SimDisk::new(SimOptions::default());
    let ((reached, is_reached), (go_on, may_go_on)) = (mpsc::channel(), mpsc::channel::<()>());
    let (calls, may_go_on) = (AtomicU64::new(0), Mutex::new(may_go_on));
    // The clock stops the copying thread in the middle of a merge, which asks it about each value that can expire.
    let clock = hook_clock(Arc::new(SystemClock::new()), move || {
        let is_copier = std::thread::current().name() == Some("slotcask-merge0");
        if is_copier && calls.fetch_add(1, SeqCst) == 20 && reached.send(()).is_ok() {
            let _ = may_go_on.lock().unwrap().recv_timeout(PATIENCE);
        }
    });
    let env = Env { clock, ..env_of(1, &disk) };
    let tables = Tables::open(options().background(true), env).unwrap();
    // Two of three rows are deleted after their segments have left the log.
    let lasting = WriteOptions::new().ttl(Duration::from_secs(3600));
    (0..3000).for_each(|n| tables.plain.put_with(b(n), value(n), &lasting).unwrap());
    tables.store.checkpoint().unwrap();
    (0..3000).filter(|n| n % 3 > 0).for_each(|n| assert!(tables.plain.delete(b(n)).unwrap()));
    is_reached.recv_timeout(PATIENCE).expect("no merge has begun");
    // Checkpoints and new segments do not wait for the merge.
    (0..3000).for_each(|n| tables.fixed.put(b(n % 100), value(n)).unwrap());
    tables.store.checkpoint().unwrap();
    assert_eq!(tables.store.stats().unwrap().shards[0].merges, 0);
    std::thread::scope(|scope| {
        scope.spawn(|| tables.store.close().unwrap());
        std::thread::sleep(Duration::from_millis(100));
        drop(go_on);
    });
    let closed = disk.io_count();
    drop(tables);
    assert_eq!(disk.io_count(), closed, "files were changed after the close");
    let tables = Tables::open(options(), env_of(2, &disk)).unwrap();
    for n in 0..3000 {
        assert_eq!(tables.plain.get(b(n)).unwrap(), (n % 3 == 0).then(|| value(n).to_vec()));
    }
}

#[test]
fn removals_that_wait_for_no_merge_free_a_full_disk() {
    let disk =
        SimDisk::new(SimOptions { capacity_bytes: Some(32 * SEGMENT), ..SimOptions::default() });
    let tables = with_threads(&disk, options());
    let fill = || {
        let refused = (0..).find_map(|n| tables.ordered.put(b(n), value(n)).err()).unwrap();
        assert!(matches!(refused, Error::DiskFull { .. }), "{refused}");
        tables.ordered.len()
    };
    let first = fill();
    assert_eq!(tables.ordered.retain::<&[u8]>(.., |_, _| false).unwrap(), first);
    let again = fill();
    assert!(again > first / 2, "{again} rows fit instead of {first}");
}

planted::searches! {
    a_power_loss_at_any_call_keeps_the_first_writes {
        "stream_outgrows_spare" => "spare: No space left",
    }
    the_end_of_a_stream_is_flushed_without_a_sync {
        "stream_keeps_its_end" => "the last write is never flushed",
    }
    a_log_comes_to_rest_after_its_last_flush_was_slow {
        "stream_leaves_empty_flush" => "the shard keeps finding work",
    }
    a_close_ends_the_merge_of_the_copying_thread {
        "merge_outlives_its_end" => "files were changed after the close",
    }
}
