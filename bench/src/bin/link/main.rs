//! Measures a leader and its follower in one process: the cost of waiting writes on loopback, and the use of a long
//! link. The first argument is a new directory; further ones choose measurements by name.

#![forbid(unsafe_code)]

mod relay;

use relay::Link;
use slotcask::{
    Durability, Follower, Leader, Options, Store, SyncLevel, TableOptions, WriteOptions,
};
use slotcask_bench::Outcome;
use slotcask_bench::engines::slotcask::{self as ours, FOLLOWER_TIMEOUT, lead};
use slotcask_bench::machine::memory;
use slotcask_bench::measure::{median, rate_by_threads};
use slotcask_bench::workload::{SEED, row};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const ROUNDS: usize = 5;
const SECOND: Duration = Duration::from_secs(1);
const KEYS: u64 = 100_000;
/// Bytes of a value that fills a link.
const LARGE: usize = 10_000;

const WIDE: Link = Link { trip: Duration::from_millis(150), rate: 1e10 };
const NARROW: Link = Link { rate: 10e6, ..WIDE };

/// Measures in a new directory, and returns a line of the report.
type Measurement = fn(&Path) -> Outcome<String>;

const MEASUREMENTS: [(&str, Measurement); 9] = [
    ("durable", |dir| waiting_puts(dir, SyncLevel::Durable)),
    ("received", |dir| waiting_puts(dir, SyncLevel::Received)),
    ("trips", trips_of_puts),
    ("copy", first_copy),
    ("wide", |dir| stream(dir, WIDE, 400_000_000)),
    ("narrow", |dir| stream(dir, NARROW, 40_000_000)),
    ("idle", idle),
    ("stopped", stopped),
    ("puts", only_waiting_puts),
];

/// Starts a follower, and waits until it has all rows.
fn follow(dir: &Path, leader: &Leader, link: Option<Link>) -> Outcome<Follower> {
    let address = link.map_or(Ok(leader.address()), |link| link.to(leader.address()))?;
    ours::follow(&dir.join("copy"), address)
}

/// Thousands of synced puts a second.
fn puts(store: &Store, threads: u64, time: Duration) -> Outcome<f64> {
    let table = store.table_or_create("t", TableOptions::fixed(16, 64))?;
    rate_by_threads(threads, SEED, time, |thread, random| {
        let (key, value) = row(random.below(KEYS), thread);
        Ok(table.put(key, value)?)
    })
}

/// Writes `bytes` in large values of different keys.
fn fill(store: &Store, bytes: usize) -> Outcome<()> {
    let (table, buffered) =
        (store.cask("large")?, WriteOptions::new().durability(Durability::Buffered));
    (0..bytes / LARGE)
        .try_for_each(|key| table.put_with(key.to_le_bytes(), [7; LARGE], &buffered))?;
    Ok(store.sync()?)
}

/// The rate of waiting puts to that of puts without a follower, which take turns.
fn waiting_puts(dir: &Path, level: SyncLevel) -> Outcome<String> {
    let open = |name| Options::new().sync_level(level).open(dir.join(name));
    let (alone, store) = (open("alone")?, open("leader")?);
    puts(&alone, 64, SECOND)?;
    puts(&store, 64, SECOND)?;
    let leader = lead(&store, 1)?;
    let _follower = follow(dir, &leader, None)?;
    let mut line = "waiting puts to puts without a follower".to_owned();
    for threads in [1, 64] {
        let round = |_| Ok([puts(&alone, threads, SECOND)?, puts(&store, threads, SECOND)?]);
        let rounds = (0..ROUNDS).map(round).collect::<Outcome<Vec<_>>>()?;
        let of = |figure: fn(&[f64; 2]) -> f64| median(&Vec::from_iter(rounds.iter().map(figure)));
        let (ratio, waiting, alone) = (of(|it| it[1] / it[0]), of(|it| it[1]), of(|it| it[0]));
        line += &format!("; {threads} at once: {ratio:.3} ({waiting:.1} and {alone:.1} k/s)");
    }
    Ok(line)
}

fn trips_of_puts(dir: &Path) -> Outcome<String> {
    let store = Store::open(dir.join("leader"))?;
    puts(&store, 1, Duration::ZERO)?;
    let leader = lead(&store, 1)?;
    let _follower = follow(dir, &leader, Some(WIDE))?;
    leader.wait_replicas(1, FOLLOWER_TIMEOUT)?;
    let trips = |threads: u64| {
        Outcome::Ok(
            threads as f64 / (puts(&store, threads, 6 * SECOND)? * 1e3) / WIDE.trip.as_secs_f64(),
        )
    };
    Ok(format!(
        "round trips of a waiting put: {:.2} alone, {:.2} with 16 threads",
        trips(1)?,
        trips(16)?
    ))
}

/// Counts round trips by the time that a longer link adds.
fn first_copy(dir: &Path) -> Outcome<String> {
    let store = Store::open(dir.join("leader"))?;
    fill(&store, 30_000_000)?;
    let leader = lead(&store, 0)?;
    let time = |name, trip| {
        let began = Instant::now();
        follow(&dir.join(name), &leader, Some(Link { trip, ..WIDE })).map(|_| began.elapsed())
    };
    let (near, far) = (time("near", Duration::ZERO)?, time("far", SECOND)?);
    Ok(format!(
        "round trips of a first copy of 30 MB: {:.1}",
        far.saturating_sub(near).as_secs_f64()
    ))
}

/// The rate at which a follower catches up with a burst.
fn stream(dir: &Path, link: Link, bytes: usize) -> Outcome<String> {
    let store = Options::new().open(dir.join("leader"))?;
    store.cask("large")?;
    let leader = lead(&store, 0)?;
    let _follower = follow(dir, &leader, Some(link))?;
    let began = Instant::now();
    fill(&store, bytes)?;
    leader.wait_replicas(1, FOLLOWER_TIMEOUT)?;
    let (rate, limit) = (bytes as f64 / 1e6 / began.elapsed().as_secs_f64(), link.rate / 1e6);
    Ok(format!("one shard carries {rate:.1} MB/s over a link of {:?} and {limit} MB/s", link.trip))
}

/// How often the threads of this process have gone to sleep. Linux only.
fn sleeps() -> Outcome<u64> {
    let mut sum = 0;
    for task in std::fs::read_dir("/proc/self/task")? {
        let status = std::fs::read_to_string(task?.path().join("status"))?;
        let count = status.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
        sum += count.ok_or("the kernel counts no switches")?.trim().parse::<u64>()?;
    }
    Ok(sum)
}

fn idle(dir: &Path) -> Outcome<String> {
    let store = Options::new().shards(16).open(dir.join("leader"))?;
    puts(&store, 1, SECOND / 10)?;
    let leader = lead(&store, 0)?;
    let _follower = follow(dir, &leader, None)?;
    std::thread::sleep(15 * SECOND);
    let before = sleeps()?;
    std::thread::sleep(10 * SECOND);
    Ok(format!(
        "wake-ups a second of an idle pair with 16 shards: {}",
        sleeps()?.saturating_sub(before) / 10
    ))
}

/// What a follower that no longer reads costs a burst of writes that do not wait for it.
fn stopped(dir: &Path) -> Outcome<String> {
    let burst = |name: &str, has_follower: bool| -> Outcome<(f64, f64)> {
        let store = Options::new().value_cache(0).open(dir.join(name))?;
        fill(&store, 0)?;
        let leader = lead(&store, 0)?;
        let link = Link { trip: Duration::ZERO, rate: 2e3 };
        let _follower =
            has_follower.then(|| follow(&dir.join("far"), &leader, Some(link))).transpose()?;
        let (began, before) = (Instant::now(), memory() as f64);
        fill(&store, 400_000_000)?;
        Ok((400.0 / began.elapsed().as_secs_f64(), (memory() as f64 - before) / 1e6))
    };
    burst("warm", false)?;
    let (alone, beside) = (burst("alone", false)?, burst("leader", true)?);
    Ok(format!(
        "MB/s and MB of memory of a burst: {alone:.0?} alone, {beside:.0?} with a stopped follower"
    ))
}

/// For a count of system calls, as by `strace -fc`.
fn only_waiting_puts(dir: &Path) -> Outcome<String> {
    const PUTS: u64 = 20_000;
    let store = Store::open(dir.join("leader"))?;
    let table = store.table_or_create("t", TableOptions::fixed(16, 64))?;
    let leader = lead(&store, 1)?;
    let _follower = follow(dir, &leader, None)?;
    for (key, value) in (0..PUTS).map(|number| row(number, 0)) {
        table.put(key, value)?;
    }
    Ok(format!("{PUTS} waiting puts of one thread"))
}

fn main() -> Outcome<()> {
    let mut arguments = std::env::args().skip(1);
    let root = PathBuf::from(arguments.next().unwrap_or_else(|| "link.tmp".to_owned()));
    let chosen = Vec::from_iter(arguments);
    let names = MEASUREMENTS.map(|(name, _)| name);
    if let Some(unknown) = chosen.iter().find(|name| !names.contains(&name.as_str())) {
        return Err(format!("{unknown:?} is none of the measurements {names:?}").into());
    }
    let is_chosen = |name: &str| chosen.is_empty() || chosen.iter().any(|it| it == name);
    for (name, measure) in MEASUREMENTS.into_iter().filter(|(name, _)| is_chosen(name)) {
        std::fs::create_dir(&root)?;
        let line = measure(&root);
        std::fs::remove_dir_all(&root)?;
        println!("{name}: {}", line?);
    }
    Ok(())
}
