//! Readers beside a writer in another process, which checkpoints, merges and is killed.
//!
//! Write number `n` is one transaction. It gives key `n % KEYS` of both of two tables the value `n`, and records `n`. So
//! the recorded number determines every row.

use crate::alone::child_test;
use slotcask::{Durability, Error, Index, IndexedMap, Options, Result, Store, tools};
use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const KEYS: u64 = 300;
/// Environment variables of a child process.
const KIND: &str = "SLOTCASK_LIVE_KIND";
const DIR: &str = "SLOTCASK_LIVE_DIR";
/// Prefix of the lines that a child writes for the test; the test harness writes others.
const MARK: char = '!';
const BY_NUMBER: Index<String, u64> = Index::new("number", 1, |text| vec![number_in(text)]);

fn text_of(number: u64) -> String {
    format!("{number:0>600}")
}

fn number_in(text: &str) -> u64 {
    text.parse().unwrap_or(u64::MAX)
}

/// Options of readers and writers. The kind `indexed` is also encrypted.
fn options(kind: &str) -> Options {
    #[cfg(feature = "encryption")]
    if kind == "indexed" {
        return Options::new().encryption(slotcask::EncryptionKeys::new([7; 32]));
    }
    Options::new().huge_pages(kind == "fixed")
}

/// A table of numbers.
enum Rows {
    Fixed(slotcask::Map<u64, u64>),
    Cask(slotcask::Map<u64, String>),
    Large(slotcask::LargeMap<u64, String>),
    Indexed(IndexedMap<u64, String>),
}

impl Rows {
    fn open(store: &Store, kind: &str, name: &str) -> Result<Self> {
        Ok(match kind {
            "fixed" => Self::Fixed(store.map(name)?),
            "cask" => Self::Cask(store.map(name)?),
            "large" => Self::Large(store.large_map(name)?),
            _ => Self::Indexed(store.indexed_map(name, &[&BY_NUMBER])?),
        })
    }

    fn put(&self, tx: &slotcask::Transaction, number: u64) -> Result<()> {
        let (key, text) = (&(number % KEYS), &text_of(number));
        match self {
            Self::Fixed(map) => tx.put(map, key, &number),
            Self::Cask(map) => tx.put(map, key, text),
            Self::Large(map) => tx.put(map, key, text),
            Self::Indexed(map) => tx.put(map, key, text),
        }
    }

    /// The numbers of all rows, ascending.
    fn numbers(&self) -> Result<Vec<u64>> {
        let of_text = |row: Result<(u64, String)>| row.map(|(_, text)| number_in(&text));
        let mut numbers = match self {
            Self::Fixed(map) => map.iter().map(|row| Ok(row?.1)).collect::<Result<Vec<_>>>(),
            Self::Cask(map) => map.iter().map(of_text).collect(),
            Self::Large(map) => map.iter().map(of_text).collect(),
            Self::Indexed(map) => map.by(&BY_NUMBER).iter().map(of_text).collect(),
        }?;
        numbers.sort_unstable();
        Ok(numbers)
    }
}

/// The handles of a store.
struct Tables {
    rows: [Rows; 2],
    last: slotcask::Map<u8, u64>,
}

impl Tables {
    fn open(store: &Store, kind: &str) -> Result<Self> {
        let rows = [Rows::open(store, kind, "a")?, Rows::open(store, kind, "b")?];
        Ok(Self { rows, last: store.map("last")? })
    }

    /// Checks all rows, and returns the number of the last write.
    #[track_caller]
    fn judge(&self, durable: u64) -> u64 {
        let last = self.last.get(&0).unwrap().unwrap();
        assert!(last >= durable, "write {durable} was durable, but the reader ends at {last}");
        let expected = Vec::from_iter(last + 1 - KEYS..=last);
        self.rows.iter().for_each(|rows| assert_eq!(rows.numbers().unwrap(), expected));
        last
    }
}

/// Writes until it is killed, and reports each durable number. Does nothing in the test process.
#[test]
fn in_a_process_of_its_own() -> Result<()> {
    let (Ok(kind), Ok(dir)) = (std::env::var(KIND), std::env::var(DIR)) else { return Ok(()) };
    let shards = if dir.ends_with("one") { 1 } else { 4 };
    let options = options(&kind).shards(shards).log_size(u64::from(shards) << 20);
    let store =
        options.durability(Durability::Buffered).lock_timeout(Duration::from_secs(60)).open(dir)?;
    let tables = Tables::open(&store, &kind)?;
    for rows in &tables.rows {
        if let Rows::Indexed(map) = rows {
            map.build_indexes()?;
        }
    }
    for number in tables.last.get(&0)?.map_or(0, |last| last + 1).. {
        store.transact(|tx| {
            tables.rows.iter().try_for_each(|rows| rows.put(tx, number))?;
            tx.put(&tables.last, &0, &number)
        })?;
        if number % 8 == 0 && number > KEYS {
            store.sync()?;
            println!("{MARK}{number}");
        }
        if number % 500 == 0 {
            store.checkpoint().and_then(|()| store.merge())?;
        }
    }
    Ok(())
}

/// The writing process. It is killed when dropped.
struct Writer(Child);

impl Writer {
    /// Starts a writer that keeps `durable` up to date. With `waits`, returns after its first report.
    fn start(kind: &str, dir: &Path, durable: &Arc<AtomicU64>, waits: bool) -> Self {
        let mut child = child_test(module_path!(), "in_a_process_of_its_own")
            .env(KIND, kind)
            .env(DIR, dir)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines =
            BufReader::new(child.stdout.take().unwrap()).lines().map_while(std::io::Result::ok);
        let mut numbers = lines.filter_map(|line| line.split_once(MARK)?.1.parse().ok());
        let durable = Arc::clone(durable);
        let note = move |number| _ = durable.fetch_max(number, Ordering::SeqCst);
        if waits {
            note(numbers.next().expect("the writer has ended"));
        }
        std::thread::Builder::new().spawn(move || numbers.for_each(note)).unwrap();
        Self(child)
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        let has_ended = self.0.try_wait().unwrap().is_some();
        let _ = self.0.kill();
        let _ = self.0.wait();
        assert!(!has_ended || std::thread::panicking(), "the writer has failed");
    }
}

/// Opens the store `count` times, half of them on one shard. Returns the number of openings that gave up, and prints
/// the times of all.
fn open_beside_writer(kind: &str, count: u64) -> u64 {
    let (home, mut locked) = (tempfile::tempdir().unwrap(), 0);
    let (clock, mut times) = (Options::new().env().clock, Vec::new());
    for dir in ["one", "four"].map(|name| home.path().join(name)) {
        let durable = Arc::new(AtomicU64::new(0));
        let mut writer = Some(Writer::start(kind, &dir, &durable, true));
        let open = || options(kind).read_only(true).value_cache(0).open(&dir);
        let old = open().unwrap();
        let old_tables = Tables::open(&old, kind).unwrap();
        let mut old_last = old_tables.judge(0);
        for at in 0..count / 2 {
            // Openings also meet a killed writer, and one that starts.
            match at % 12 {
                8 => writer = None,
                9 => writer = Some(Writer::start(kind, &dir, &durable, false)),
                _ => {}
            }
            let least = durable.load(Ordering::SeqCst);
            let (started, opened) = (clock.monotonic(), open());
            times.push(clock.monotonic() - started);
            match opened {
                Err(Error::Locked { .. }) => locked += 1,
                reader => _ = Tables::open(&reader.unwrap(), kind).unwrap().judge(least),
            }
            if at % 12 == 11 {
                assert_eq!(old_tables.judge(0), old_last);
                let least = durable.load(Ordering::SeqCst);
                old.refresh().unwrap();
                old_last = old_tables.judge(least);
            }
        }
        let backup = dir.with_extension("backup");
        old.backup(&backup).unwrap();
        drop(writer);
        assert!(tools::check(&options(kind).env(), &backup, &mut |_, _| {}).unwrap().is_sound());
        let copy = options(kind).open(&backup).unwrap();
        assert_eq!(Tables::open(&copy, kind).unwrap().judge(0), old_last);
    }
    times.sort_unstable();
    let [median, p99, slowest] = [50, 99, 100].map(|part| times[(times.len() - 1) * part / 100]);
    println!("{kind}: median {median:.0?}, p99 {p99:.0?}, slowest {slowest:.0?}");
    locked
}

const KINDS: [&str; 4] = ["fixed", "cask", "large", "indexed"];

#[test]
fn readers_see_whole_transactions_of_a_writer_that_is_killed_again_and_again() {
    for kind in KINDS {
        assert!(open_beside_writer(kind, 24) <= 2, "{kind}");
    }
}

#[test]
#[ignore = "takes minutes; `.ci/long` runs it"]
fn a_thousand_openings_for_each_kind_of_table() {
    for kind in KINDS {
        let locked = open_beside_writer(kind, 1000);
        println!("{kind}: {locked} of 1000 openings gave up");
        assert!(locked <= 10, "{kind}");
    }
}
