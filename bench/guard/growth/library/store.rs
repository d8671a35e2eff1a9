//! Fills the store, and measures it without threads, under a clock that moves only when it is told to.

use super::{done, maps, services};
use crate::meter::Meter;
use crate::scale::{Axis, Scale};
use crate::{Outcome, Run};
use slotcask::{Durability, Options, Store, WriteOptions};
use slotcask_io::{Clock, Env, OsDisk, OsEntropy, OsOptions, SystemClock};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

const MINUTE_MS: u64 = 60_000;

#[derive(Debug)]
struct Stepped {
    start_ms: u64,
    passed_ms: AtomicU64,
}

impl Clock for Stepped {
    fn monotonic(&self) -> Duration {
        Duration::from_millis(self.passed_ms.load(Relaxed))
    }

    fn wall_ms(&self) -> u64 {
        self.start_ms + self.passed_ms.load(Relaxed)
    }
}

impl Stepped {
    /// The clock starts in the past, so that it is never ahead of the real one, which a later opening gets.
    fn minutes_ago(minutes: u64) -> Arc<Self> {
        let start_ms = SystemClock::new().wall_ms() - minutes * MINUTE_MS;
        Arc::new(Self { start_ms, passed_ms: AtomicU64::new(0) })
    }

    fn open(self: &Arc<Self>, options: Options, path: &Path) -> slotcask::Result<Store> {
        let disk = Arc::new(OsDisk::new(OsOptions { direct: false, uring: false }));
        let env = Env { disk, clock: self.clone(), entropy: Arc::new(OsEntropy) };
        options.background(false).open_in(env, path)
    }

    /// Lets a minute pass, and does the store's background work each second.
    fn minute(&self, store: &Store) -> Outcome<()> {
        for _ in 0..60 {
            self.passed_ms.fetch_add(1000, Relaxed);
            if (0..100_000)
                .map(|_| store.poll())
                .find(|it| !matches!(it, Ok(true)))
                .transpose()?
                .is_none()
            {
                return Err("the background work does not end".into());
            }
        }
        Ok(())
    }
}

/// Scrubbing is off, because it reads at a fixed rate.
pub fn options(is_cold: bool) -> Options {
    let options = Options::new().durability(Durability::Buffered).huge_pages(false).scrub_rate(0);
    let options =
        options.direct_io(false).io_uring(false).segment_size(128 << 10).log_size(32 << 20);
    options.value_cache(if is_cold { 0 } else { 64 << 20 })
}

pub fn fill(path: &Path, scale: &Scale) -> Outcome<()> {
    let store = Stepped::minutes_ago(60).open(options(false), path)?;
    let files = store.cask("files")?;
    for number in 0..scale.of(Axis::Files) {
        files.put(number.to_le_bytes(), vec![1; 18_000])?;
        store.rotate()?;
    }
    for number in 0..scale.of(Axis::Tables) {
        store.map::<u64, u64>(&format!("fixed-{number}"))?.put(&1, &1)?;
        store.cask(&format!("cask-{number}"))?.put("key", "value")?;
        store.large(&format!("large-{number}"))?.put("key", "value")?;
    }
    let (fixed, cask) = (store.map::<u64, u64>("other fixed")?, store.cask("other cask")?);
    let (large, far) =
        (store.large("other large")?, WriteOptions::new().ttl(Duration::from_secs(86_400)));
    for number in 0..scale.of(Axis::OtherRows) {
        fixed.put_with(&number, &number, &far)?;
        cask.put_with(number.to_le_bytes(), [1; 100], &far)?;
        large.put(number.to_le_bytes(), [1; 100])?;
    }
    maps::fill(&store, scale)?;
    services::fill(&store, scale)?;
    store.rotate()?;
    store.checkpoint()?;
    done(store.close())
}

/// Takes checkpoints until the manifest has begun a new file. That happens every few commits, and doubles the cost of one.
fn renew_manifest(store: &Store, path: &Path) -> Outcome<()> {
    let newest = || {
        let names = std::fs::read_dir(path.join("shard-000"))?.flatten().map(|it| it.file_name());
        std::io::Result::Ok(
            names.filter(|it| it.as_encoded_bytes().starts_with(b"manifest-0")).max(),
        )
    };
    let before = newest()?;
    for _ in 0..1000 {
        store.cask("changing")?.put("key", "value")?;
        store.checkpoint()?;
        if newest()? != before {
            return Ok(());
        }
    }
    Err("the manifest begins no new file".into())
}

pub fn measure(meter: &mut Meter<'_>, run: &Run<'_>) -> Outcome<()> {
    let (clock, path, mut opened) = (Stepped::minutes_ago(50), &run.dir.join("store"), None);
    meter.once("store: opening", &mut || {
        done(clock.open(options(run.is_cold), path).map(|it| opened = Some(it)))
    })?;
    let store = &opened.ok_or("no store")?;
    // Expired rows go from the first write on.
    let table = store.cask("changing")?;
    table.put("key", "value")?;
    clock.minute(store)?;
    meter.rounds("store: idle minute", &mut |_| clock.minute(store))?;

    let churn = |round: u64| -> Outcome<()> {
        for key in (round * 20..(round + 1) * 20).map(u64::to_le_bytes) {
            table.put(key, [1; 500])?;
            table.delete(key)?;
        }
        store.large("changing large")?.put("key", "value")?;
        store.map::<u64, u64>("changing fixed")?.put(&1, &round)?;
        store.rotate()?;
        done(store.checkpoint())
    };
    meter.rounds("store: checkpoint of few changes", &mut |round| churn(round))?;
    store.merge()?;
    for round in 3..6 {
        churn(round)?;
        renew_manifest(store, path)?;
        meter.once("store: merge of few changes", &mut || done(store.merge()))?;
    }
    meter.calls("store: create and drop a table", &mut |number| {
        let name = format!("brief-{number}");
        store.cask(&name)?.put("key", "value")?;
        done(store.drop_table(&name))
    })?;

    maps::measure(meter, store, run.scale)?;
    services::measure(meter, store, run.scale)?;
    let steps = run.scale.of(Axis::Rows) * run.scale.of(Axis::OtherRows) / 10;
    meter.once(crate::CONTROL, &mut || {
        (0..steps).for_each(|step| _ = std::hint::black_box(step));
        Ok(())
    })?;

    store.checkpoint()?;
    clock.minute(store)?;
    let brief = WriteOptions::new().ttl(Duration::from_secs(70));
    for number in 0..run.scale.of(Axis::Rows) {
        table.put_with(number.to_le_bytes(), "value", &brief)?;
    }
    clock.minute(store)?;
    meter.once("store: expiry", &mut || clock.minute(store))?;
    meter.once("store: backup", &mut || done(store.backup(run.dir.join("backup"))))?;
    // A closing merges whole segments, so all stores get the same dead records. They end their segment, because a closing
    // that ends a long one would write enough records to replace the manifest.
    done(store.merge()).and_then(|()| churn(6))?;
    renew_manifest(store, path)?;
    meter.once("store: closing", &mut || done(store.close()))
}
