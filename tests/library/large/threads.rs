//! Large tables on the real disk, with the threads of spills and merges.

use super::{fill, filled, key, rows, stats, value};
use crate::common::Random;
use slotcask::{Durability, LargeOptions, LargeRange, Options, WriteOptions};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

#[test]
fn transfers_keep_their_sum_for_all_readers_while_layers_change() {
    let dir = tempfile::tempdir().unwrap();
    let options =
        Options::new().segment_size(96 << 10).log_size(768 << 10).durability(Durability::Buffered);
    let store = options.open(dir.path().join("s")).unwrap();
    let accounts = store.large_map::<u64, (i64, String)>("accounts").unwrap();
    (0..2000).for_each(|id| accounts.put(&id, &(10, key(id).repeat(4))).unwrap());
    let is_done = AtomicBool::new(false);
    let transfer = |seed| {
        let mut random = Random(seed);
        for _ in 0..4000 {
            let ids = [(random.below(2000), -1), (random.below(20), 1)];
            let add = |tx: &slotcask::Transaction, (id, amount): &(u64, i64)| {
                let (balance, name) = tx.get(&accounts, id)?.expect("no account vanishes");
                tx.put(&accounts, id, &(balance + amount, name))
            };
            store.transact(|tx| ids.iter().try_for_each(|change| add(tx, change))).unwrap();
        }
    };
    let sum = || accounts.iter().map(|pair| pair.unwrap().1.0).sum::<i64>();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Relaxed) {
                assert_eq!(sum(), 20_000);
                store.merge().unwrap();
            }
        });
        let writers = [1, 2].map(|seed| scope.spawn(move || transfer(seed)));
        let ended = writers.map(|writer| writer.join());
        is_done.store(true, Relaxed);
        ended.into_iter().for_each(Result::unwrap);
    });
    assert_eq!(sum(), 20_000);
    assert!(stats(&store).large_spills > 10);
}

#[test]
fn scans_of_long_files_and_values_of_any_size_return_all_rows() {
    let dir = tempfile::tempdir().unwrap();
    let store = Options::new().durability(Durability::Buffered).open(dir.path().join("s")).unwrap();
    let mut loader = store.loader("t", &LargeOptions::new()).unwrap();
    let mut expected = filled(0..90_000, 1);
    expected.iter().for_each(|(key, value)| loader.push(key, value).unwrap());
    let table = loader.finish().unwrap();
    fill(&table, 1000, 1);
    for (at, len) in [(5, 4000), (6, 4096), (7, 1 << 20), (70_000, 5 << 20), (70_001, 0)] {
        expected[at].1 = vec![at as u8; len];
        table.put(&expected[at].0, &expected[at].1).unwrap();
    }
    table.clear_range(key(30_000)..key(60_000)).unwrap();
    expected.drain(30_000..60_000);
    for _ in 0..2 {
        assert!(rows(&table) == expected);
        assert!(
            table
                .scan()
                .unwrap()
                .descending()
                .map(Result::unwrap)
                .eq(expected.iter().rev().cloned())
        );
        assert_eq!(table.get(key(70_000)).unwrap().map(|value| value.len()), Some(5 << 20));
        store.checkpoint().unwrap();
        store.merge().unwrap();
    }
}

#[test]
fn ranges_that_read_ahead_into_further_files_return_the_newest_rows() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options::new().shards(1).segment_size(128 << 10).log_size(4 << 20);
    let store = options.durability(Durability::Buffered).open(dir.path().join("s")).unwrap();
    let mut loader = store.loader("t", &LargeOptions::new()).unwrap();
    let mut expected = filled(0..60_000, 1);
    expected.iter().for_each(|(key, value)| loader.push(key, value).unwrap());
    let table = loader.finish().unwrap();
    assert!(table.stats().files > 12, "{:?}", table.stats());
    for step in [17, 34] {
        for (at, pair) in expected.iter_mut().enumerate().step_by(step) {
            pair.1 = format!("{at} by {step}").into();
            table.put(&pair.0, &pair.1).unwrap();
        }
        store.checkpoint().unwrap();
    }
    table.clear_range(key(28_000)..key(33_000)).unwrap();
    expected.drain(28_000..33_000);
    let mut random = Random(3);
    for _ in 0..6 {
        let part = &expected[random.below(5000) as usize..50_000 + random.below(5000) as usize];
        let range = || table.range(part[0].0.clone()..=part[part.len() - 1].0.clone()).unwrap();
        assert!(range().map(Result::unwrap).eq(part.iter().cloned()));
        assert!(range().descending().map(Result::unwrap).eq(part.iter().rev().cloned()));
    }
}

#[test]
#[expect(clippy::disallowed_methods, reason = "the test damages a real file")]
fn a_scan_returns_the_rows_before_a_damaged_block_that_was_read_ahead() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("s");
    let store = Options::new().shards(1).open(&path).unwrap();
    let expected = filled(0..150_000, 1);
    let mut loader = store.loader("t", &LargeOptions::new()).unwrap();
    expected.iter().for_each(|(key, value)| loader.push(key, value).unwrap());
    loader.finish().unwrap();
    store.close().unwrap();
    let files = std::fs::read_dir(path.join("shard-000")).unwrap().map(|it| it.unwrap().path());
    let file = files.filter(|it| it.extension().is_some_and(|it| it == "rows")).max().unwrap();
    let mut bytes = std::fs::read(&file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&file, bytes).unwrap();

    let store = Options::new().open(&path).unwrap();
    let table = store.open_large("t").unwrap();
    let before_error = |range: LargeRange| {
        let mut found: Vec<_> = range.collect();
        assert!(found.pop().unwrap().unwrap_err().is_corruption());
        found.into_iter().map(Result::unwrap).collect::<Vec<_>>()
    };
    let low = before_error(table.scan().unwrap());
    let high = before_error(table.scan().unwrap().descending());
    assert!(low == expected[..low.len()] && high.iter().eq(expected.iter().rev().take(high.len())));
    // A block has fewer than 40 of these rows.
    assert!((1..40).contains(&(expected.len() - low.len() - high.len())));
}

#[cfg(feature = "lz4")]
#[test]
fn a_long_scan_of_compressed_blocks_returns_all_rows() {
    let dir = tempfile::tempdir().unwrap();
    let store = Options::new().shards(1).open(dir.path().join("s")).unwrap();
    let mut random = Random(7);
    let mut value =
        || (0..8).flat_map(|_| random.below(u64::MAX).to_le_bytes()).chain([0; 64]).collect();
    let expected: Vec<(Vec<u8>, Vec<u8>)> =
        (0..120_000).map(|at| (key(at).into(), value())).collect();
    let options = LargeOptions::new().compression(slotcask::Compression::Lz4);
    let mut loader = store.loader("t", &options).unwrap();
    expected.iter().for_each(|(key, value)| loader.push(key, value).unwrap());
    let table = loader.finish().unwrap();
    assert!((7 << 20..13 << 20).contains(&table.stats().bytes), "{:?}", table.stats());
    assert!(rows(&table) == expected);
    assert!(table.scan().unwrap().descending().map(Result::unwrap).eq(expected.into_iter().rev()));
}

#[test]
fn many_short_runs_leave_few_layers() {
    let dir = tempfile::tempdir().unwrap();
    // The shard's thread gets no idle round, in which it would begin a merge.
    let options =
        Options::new().shards(1).log_size(8 << 20).flush_interval(Duration::from_secs(60));
    for run in 0..40 {
        let store = options.clone().open(dir.path().join("s")).unwrap();
        let table = store.large("t").unwrap();
        table.put(key(run), value(run, 1)).unwrap();
        assert!(table.stats().layers <= 25, "run {run}: {:?}", table.stats());
        assert_eq!(rows(&table), filled(0..=run, 1));
        store.close().unwrap();
    }
}

#[test]
fn short_runs_whose_puts_have_no_time_to_merge_leave_few_layers() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options::new().shards(1).log_size(2 << 20).durability(Durability::Buffered);
    let options = options.flush_interval(Duration::from_secs(60));
    for run in 0..30 {
        let store = options.clone().open(dir.path().join("s")).unwrap();
        let (table, brief) =
            (store.large("t").unwrap(), WriteOptions::new().timeout(Duration::from_secs(3)));
        table.put_with(key(run), value(run, 1), &brief).unwrap();
        assert!(table.stats().layers <= 25, "run {run}: {:?}", table.stats());
        assert_eq!(rows(&table), filled(0..=run, 1));
        store.close().unwrap();
    }
}

#[test]
fn short_runs_leave_few_layers_in_a_table_of_several_files() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options::new().shards(1).segment_size(128 << 10).log_size(2 << 20);
    let options = options.flush_interval(Duration::from_secs(60));
    let mut keys = (1_u64..).map(|at| at.wrapping_mul(0x9e37_79b9_7f4a_7c15).to_le_bytes());
    for run in 0..50 {
        let store = options.clone().open(dir.path().join("s")).unwrap();
        let (table, count) = (store.large("t").unwrap(), if run < 20 { 50 } else { 1 });
        let pairs: Vec<_> = keys.by_ref().take(count).map(|key| (key, [7; 1000])).collect();
        table.put_many(&pairs).unwrap();
        let stats = table.stats();
        assert!(stats.layers <= 28 && stats.bytes < 2 << 20, "run {run}: {stats:?}");
        store.close().unwrap();
    }
    let store = options.open(dir.path().join("s")).unwrap();
    assert_eq!(store.large("t").unwrap().len().unwrap(), 1030);
}

#[test]
fn a_small_log_gets_spills_of_its_own_size() {
    let dir = tempfile::tempdir().unwrap();
    let store = Options::new().shards(1).log_size(2 << 20).open(dir.path().join("s")).unwrap();
    let table = store.large("t").unwrap();
    filled(0..20_000, 1).chunks(1000).for_each(|pairs| table.put_many(pairs).unwrap());
    store.checkpoint().unwrap();
    assert!(stats(&store).large_spills < 30 && table.stats().files < 30, "{:?}", stats(&store));
}

#[test]
fn range_deletes_beside_a_writer_count_each_row_once() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options::new().shards(2).durability(Durability::Buffered);
    let table = options.open(dir.path().join("s")).unwrap().large("t").unwrap();
    let mut deleted = 0;
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| (0..20_000).for_each(|at| table.put(key(at), "").unwrap()));
        while !writer.is_finished() {
            deleted += table.delete_prefix("key").unwrap();
        }
    });
    assert_eq!(deleted + table.len().unwrap(), 20_000);
}
