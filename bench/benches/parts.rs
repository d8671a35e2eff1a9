//! Parts of a fixed table: gets, buffered and synced puts, opening. Keys are visited in random order (seed:
//! `workload::SEED`).

#![forbid(unsafe_code)]
#![allow(missing_docs)]

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use slotcask_bench::engine::{Durability, Engine, Setup, Table};
use slotcask_bench::engines::slotcask::SlotcaskFixed;
use slotcask_bench::rows::{MANY, TICKETS};
use slotcask_bench::workload::{Key, Random, SEED, Value, absent_key, key, row};
use std::collections::VecDeque;
use std::path::Path;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// Number of keys. Large only when criterion measures: `cargo bench` passes `--bench`, and `-- --test` cancels that.
fn keys() -> u64 {
    let has = |wanted: &str| std::env::args().any(|argument| argument == wanted);
    if has("--bench") && !has("--test") { 1_000_000 } else { 2_000 }
}

fn open(dir: &Path, durability: Durability) -> SlotcaskFixed {
    SlotcaskFixed::open(dir, Setup::new(Table::Fixed, durability)).expect("a store opens")
}

/// A loaded store, and its directory, which is removed when dropped.
fn loaded(durability: Durability) -> (TempDir, SlotcaskFixed) {
    let dir = tempfile::tempdir().expect("a directory can be made");
    let engine = open(dir.path(), durability);
    engine.load_buffered(keys()).expect("a store can be loaded");
    (dir, engine)
}

fn reads(criterion: &mut Criterion) {
    let (_dir, engine) = loaded(Durability::Buffered);
    let (map, keys, mut random) = (&engine.table, keys(), Random::new(SEED));
    let mut group = criterion.benchmark_group("reads");
    group.throughput(Throughput::Elements(1));
    group.bench_function("get hit", |bench| {
        bench.iter(|| assert!(map.get(&key(random.below(keys))).expect("a get works").is_some()));
    });
    group.bench_function("get miss", |bench| {
        bench.iter(|| {
            let found = map.get(&absent_key(random.below(keys))).expect("a get works");
            assert!(found.is_none());
        });
    });
    group.throughput(Throughput::Elements(MANY as u64));
    let mut many: [Key; MANY] = [[0; 16]; MANY];
    let mut found: [Option<Value>; MANY] = [None; MANY];
    group.bench_function("get_many(64)", |bench| {
        bench.iter(|| {
            many.fill_with(|| key(random.below(keys)));
            map.get_many_into(&many, &mut found).expect("a get works");
            assert!(found.iter().all(Option::is_some));
        });
    });
    group.finish();
}

fn buffered(criterion: &mut Criterion) {
    let (_dir, engine) = loaded(Durability::Buffered);
    let (keys, mut random, mut writing) = (keys(), Random::new(SEED), 0);
    let mut pair = || {
        writing += 1;
        row(random.below(keys), writing)
    };
    let mut group = criterion.benchmark_group("buffered");
    group.throughput(Throughput::Elements(1));
    group.bench_function("put", |bench| {
        bench.iter(|| {
            let (key, value) = pair();
            engine.table.put(&key, &value).expect("a put works");
        });
    });
    group.throughput(Throughput::Elements(MANY as u64));
    let mut pairs: [(Key, Value); MANY] = [([0; 16], [0; 64]); MANY];
    group.bench_function("put_many(64)", |bench| {
        bench.iter(|| {
            pairs.fill_with(&mut pair);
            engine.table.put_many(&pairs).expect("a put works");
        });
    });
    group.finish();
}

fn synced(criterion: &mut Criterion) {
    let (_dir, engine) = loaded(Durability::Sync);
    let (keys, mut random) = (keys(), Random::new(SEED));
    let mut pair = || row(random.below(keys), 1);
    let mut group = criterion.benchmark_group("sync");
    group.throughput(Throughput::Elements(1));
    group.bench_function("put", |bench| {
        bench.iter(|| {
            let (key, value) = pair();
            engine.table.put(&key, &value).expect("a put works");
        });
    });
    let mut in_flight = VecDeque::with_capacity(TICKETS);
    group.bench_function("ticket, 1024 in flight", |bench| {
        bench.iter(|| {
            if in_flight.len() == TICKETS {
                let oldest: slotcask::Ticket = in_flight.pop_front().expect("1024 are in flight");
                oldest.wait().expect("a put is synced");
            }
            let (key, value) = pair();
            in_flight.push_back(engine.table.write(&key, &value).expect("a put works"));
        });
    });
    in_flight.into_iter().for_each(|ticket| ticket.wait().expect("a put is synced"));
    group.finish();
}

fn opening(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("open");
    group.sample_size(10);
    let time = |dir: &Path| {
        let start = Instant::now();
        let engine = open(dir, Durability::Buffered);
        let opening = start.elapsed();
        engine.close().expect("it closes");
        opening
    };
    let (dir, engine) = loaded(Durability::Buffered);
    engine.close().expect("it closes");
    group.bench_function("after close", |bench| {
        bench.iter_custom(|rounds| (0..rounds).map(|_| time(dir.path())).sum());
    });
    group.bench_function("create", |bench| {
        let create = |_| -> Duration { time(tempfile::tempdir().expect("a directory").path()) };
        bench.iter_custom(|rounds| (0..rounds).map(create).sum());
    });
    group.finish();
}

criterion_group!(benches, reads, buffered, synced, opening);
criterion_main!(benches);
