//! Power losses, kills and failing syncs of one store, and second crashes during and after its recovery.

use super::bank::Bank;
use super::{Outcome, SHARDS, tune};
use crate::life::{ROOT, options};
use crate::random::Random;
use slotcask::{Error, Store, Ticket};
use slotcask_io::sim::{CrashPlan, Fault, FaultError, OpFilter, OpKind, env_of};
use slotcask_io::{SimDisk, SimOptions};
use std::sync::{Arc, Mutex};

/// A disk before an event, and the index of the last acknowledged write.
type Cut = (SimDisk, usize);

fn told(error: Error) -> String {
    error.to_string()
}

fn open(disk: &SimDisk, random: &mut Random) -> Outcome<Store> {
    let opened = tune(options(false)).open_in(env_of(random.word(), disk), ROOT);
    opened.map_err(|error| format!("a crash is taken for damage: {error}"))
}

fn kill(disk: &SimDisk, store: Store) {
    disk.without_power(|| drop(store));
}

/// Records a cut before each event of a disk.
#[derive(Clone, Default)]
struct Recorder {
    cuts: Arc<Mutex<Vec<Cut>>>,
    /// Tickets, each with the index of its write.
    tickets: Arc<Mutex<Vec<(usize, Ticket)>>>,
}

impl Recorder {
    /// `least` is acknowledged from the start.
    fn watch(disk: &SimDisk, least: usize) -> Self {
        let recorder = Self::default();
        let own = recorder.clone();
        disk.watch(move |disk| {
            own.cuts.lock().unwrap().push((disk, own.acknowledged().max(least)))
        });
        recorder
    }

    fn acknowledged(&self) -> usize {
        let tickets = self.tickets.lock().unwrap();
        tickets.iter().rfind(|(_, ticket)| ticket.poll().unwrap_or(false)).map_or(0, |(at, _)| *at)
    }

    fn write(&self, bank: &mut Bank, store: &Store, random: &mut Random) -> Result<(), Error> {
        let tickets = bank.write(store, random)?;
        self.tickets
            .lock()
            .unwrap()
            .extend(tickets.into_iter().map(|ticket| (bank.last(), ticket)));
        Ok(())
    }

    fn end(self, disk: &SimDisk) -> Vec<Cut> {
        disk.unwatch();
        std::mem::take(&mut *self.cuts.lock().unwrap())
    }
}

/// What one kind of crash leaves of a disk.
fn crash(disk: &SimDisk, random: &mut Random) -> SimDisk {
    let some = random.below(disk.pending_summary().writes.len().max(1) as u64) as usize;
    disk.crash(&mut match random.below(5) {
        0 => CrashPlan::keep_none(),
        1 => CrashPlan::keep_only(some),
        2 => CrashPlan::drop_only(some),
        3 => CrashPlan::random(random.word()),
        _ => return disk.after_kill(),
    })
}

/// Judges a crashed disk, as a reader and as a writer find it. With `depth`, crashes again during that recovery, and
/// during later writes. Returns the number of judged states.
fn judge(
    disk: &SimDisk,
    (bank, least): (&Bank, usize),
    depth: u32,
    random: &mut Random,
) -> Outcome<u64> {
    let reader = tune(options(false)).read_only(true).open_in(env_of(1, disk), ROOT);
    let read = bank
        .judge(&reader.map_err(|error| format!("a crash is taken for damage: {error}"))?, least)?;
    let recorder = Recorder::watch(disk, least);
    let store = open(disk, random)?;
    let (recovery, at) = (recorder.end(disk), bank.judge(&store, least)?);
    if at != read {
        return Err(format!("a reader finds write {read}, and a writer {at}"));
    }
    let (mut judged, mut later) = (1, bank.from(at));
    let recorder = Recorder::watch(disk, at);
    for _ in 0..8 * depth {
        recorder.write(&mut later, &store, random).map_err(told)?;
    }
    let writes = recorder.end(disk);
    kill(disk, store);
    for (cuts, bank, count) in [(recovery, bank, 6), (writes, &later, 2)] {
        for _ in 0..if cuts.is_empty() { 0 } else { count * depth.min(1) } {
            let (disk, least) = &cuts[random.below(cuts.len() as u64) as usize];
            let again = judge(&crash(disk, random), (bank, *least), depth - 1, random);
            judged += again.map_err(|what| format!("after another crash: {what}"))?;
        }
    }
    Ok(judged)
}

fn begin(random: &mut Random) -> Outcome<(SimDisk, Store, Bank)> {
    let disk = SimDisk::new(SimOptions { seed: random.word(), ..SimOptions::default() });
    let store = open(&disk, random)?;
    let bank = Bank::found(&store).and_then(|bank| store.sync().map(|()| bank)).map_err(told)?;
    Ok((disk, store, bank))
}

/// Crashes a store at the events of its life, most often while parts of a wave are on their way.
pub fn power_losses(random: &mut Random) -> Outcome<u64> {
    let (disk, store, mut bank) = begin(random)?;
    let recorder = Recorder::watch(&disk, bank.last());
    for _ in 0..60 {
        recorder.write(&mut bank, &store, random).map_err(told)?;
    }
    store.close().map_err(told)?;
    let mut judged = 0;
    for (disk, least) in recorder.end(&disk) {
        let is_in_wave =
            disk.pending_summary().writes.iter().any(|write| write.path.contains("log-"));
        if random.below(if is_in_wave { 2 } else { 24 }) == 0 {
            // A killed process leaves its unsynced parts for the next power loss.
            let is_deep = random.below(12) == 0;
            let crashed =
                if is_deep && is_in_wave { disk.after_kill() } else { crash(&disk, random) };
            judged += judge(&crashed, (&bank, least), is_deep.into(), random)?;
        }
    }
    Ok(judged)
}

/// Fails one sync of a log. No shard may accept a write after that.
pub fn failing_sync(random: &mut Random) -> Outcome<u64> {
    let (disk, store, mut bank) = begin(random)?;
    let recorder = Recorder::watch(&disk, bank.last());
    let fault = Fault::once(OpFilter::Kind(OpKind::Sync), random.below(20), FaultError::Eio);
    disk.inject(fault.on_path("log-"));
    let founded = bank.last();
    let failure = (0..400).find_map(|_| recorder.write(&mut bank, &store, random).err());
    let least = recorder.acknowledged().max(founded);
    drop(recorder.end(&disk));
    if let Some(Error::Poisoned { .. }) = failure {
        let feed = store.open_cask("feed").map_err(told)?;
        #[expect(clippy::big_endian_bytes, reason = "the feed has such keys")]
        if let Some(key) =
            (0..8 * u64::from(SHARDS)).find(|key| feed.put(key.to_be_bytes(), [0; 8]).is_ok())
        {
            return Err(format!("a shard accepts key {key} after another one has failed"));
        }
    }
    let crashes = [disk.after_kill(), crash(&disk, random), crash(&disk, random)];
    kill(&disk, store);
    crashes.iter().try_fold(0, |judged, disk| {
        disk.clear_faults();
        Ok(judged + judge(disk, (&bank, least), 1, random)?)
    })
}
