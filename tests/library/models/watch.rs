//! A copy maintained by `scan_and_watch` must equal its table, across batches, range deletes, expiring values,
//! checkpoints, merges, cleared tables, restarts, kills and power loss. Watchers are slow, are dropped, and resume from
//! the text of their last position.
//!
//! `SLOTCASK_WATCH_EVENTS` sets the minimum number of events.

use crate::common::{ROOT, Random, seal, tiny};
use crate::planted;
use slotcask::watch::{Event, EventKind, Pairs, Position, Previous, Watch, Watcher};
use slotcask::{CaskOptions, Durability, Error, Options, Store, TableOptions, WriteOptions};
use slotcask_io::sim::{CrashPlan, SimClock, env_of};
use slotcask_io::{Env, SimDisk, SimOptions};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const EVENTS: u64 = 20_000;
const KEYS: u64 = 60;
const TABLES: [&str; 3] = ["fixed", "ordered", "cask"];

type Checked<T = ()> = Result<T, String>;

fn key_of(number: u64) -> [u8; 4] {
    std::array::from_fn(|at| b'a' + (number >> (2 * (3 - at))) as u8 % 4)
}

/// A copy of all keys with a prefix.
struct Copy {
    table: &'static str,
    prefix: Vec<u8>,
    pairs: Pairs,
    /// Keys with an expiry time. Their values may have expired although the table still has them.
    mortal: BTreeSet<Vec<u8>>,
    watcher: Option<Watcher>,
    position: Position,
}

struct Life {
    disk: SimDisk,
    clock: Arc<SimClock>,
    options: Options,
    store: Option<Store>,
    copies: Vec<Copy>,
    random: Random,
    events: u64,
    expired: u64,
    resumed: u64,
    compacted: u64,
    known: u64,
}

fn said(error: Error) -> String {
    error.to_string()
}

impl Life {
    fn begin(seed: u64) -> Self {
        let shards = 1 + (seed % 2) as u32 * 3;
        let options = tiny(shards)
            .history_size(seed % 3 * 200_000)
            .name_expired_keys(true)
            .durability(Durability::Buffered);
        let (disk, clock) = (SimDisk::new(SimOptions::default()), Arc::new(SimClock::new()));
        let mut life = Self {
            disk,
            clock,
            options,
            store: None,
            copies: Vec::new(),
            random: Random(seed),
            events: 0,
            expired: 0,
            resumed: 0,
            compacted: 0,
            known: 0,
        };
        life.open();
        let store = life.store();
        store.create_table("fixed", TableOptions::fixed(4, 24).deadlines(true)).unwrap();
        let ordered = TableOptions::fixed(4, 8).ordered(true).deadlines(true);
        store.create_table("ordered", ordered).unwrap();
        store.create_cask("cask", &CaskOptions::new().ordered(true)).unwrap();
        life
    }

    fn open(&mut self) {
        let env = Env { clock: self.clock.clone(), ..env_of(self.random.0, &self.disk) };
        self.store = Some(self.options.clone().open_in(env, ROOT).unwrap());
    }

    fn store(&self) -> Store {
        self.store.clone().unwrap()
    }

    fn watch(store: &Store, copy: &Copy) -> Checked<Watch> {
        let watch = match copy.table {
            "cask" => store.open_cask("cask").map_err(said)?.watch(),
            name => store.open_table(name).map_err(said)?.watch(),
        };
        Ok(watch.prefix(&copy.prefix).previous(true).buffer(8, 1000))
    }

    fn write(&mut self) -> Checked {
        let store = self.store();
        let (fixed, ordered) =
            (store.open_table("fixed").map_err(said)?, store.open_table("ordered").map_err(said)?);
        let cask = store.open_cask("cask").map_err(said)?;
        for _ in 0..self.random.below(60) {
            let number = self.random.below(KEYS);
            let (key, word) = (key_of(number), self.random.below(u64::MAX).to_le_bytes());
            let ttl = 1 + self.random.below(9000);
            let options = match self.random.below(3) {
                0 => WriteOptions::new().ttl(Duration::from_millis(ttl)),
                _ => WriteOptions::new(),
            };
            let result = match self.random.below(16) {
                0..3 => fixed.put_with(key, word.repeat(3), &options),
                3..6 => ordered.put_with(key, word, &options),
                6..10 => cask.put_with(key, word.repeat(self.random.below(40) as usize), &options),
                10 => fixed.delete(key).map(drop),
                11 => cask.delete(key).map(drop),
                12 => ordered
                    .update(key, |value| {
                        value.map(|value| value.iter().map(|byte| !byte).collect())
                    })
                    .map(drop),
                13 => cask.compare_and_swap(key, None, Some(&word)).map(drop),
                14 if store.shard_count() == 1 => {
                    let mut batch = store.batch();
                    batch.put(&fixed, key, word.repeat(3)).map_err(said)?;
                    batch.put(&cask, key, word).map_err(said)?;
                    batch.delete(&ordered, key).map_err(said)?;
                    batch.commit()
                }
                _ if self.random.below(4) == 0 => {
                    let end = key_of(number + self.random.below(12));
                    ordered.delete_range(key..end).map_err(said)?;
                    cask.delete_range(key..end).map(drop)
                }
                _ => Ok(()),
            };
            result.map_err(said)?;
        }
        Ok(())
    }

    fn reopen(&mut self, disk: SimDisk) {
        let left = self.store.take();
        self.disk.without_power(|| drop(left));
        self.disk = disk;
        self.copies.iter_mut().for_each(|copy| copy.watcher = None);
        self.open();
    }

    fn step(&mut self) -> Checked {
        match self.random.below(40) {
            0..14 => self.write()?,
            14..17 => self.clock.advance(Duration::from_millis(self.random.below(4000))),
            17 => self.store().checkpoint().map_err(said)?,
            18 => self.store().rotate().map_err(said)?,
            19..22 => drop(self.store().merge().map_err(said)?),
            22 if self.random.below(5) == 0 => {
                let table = TABLES[self.random.below(3) as usize];
                self.store().clear_table(table).map_err(said)?;
            }
            23 => {
                self.store().close().map_err(said)?;
                self.reopen(self.disk.after_kill());
            }
            24 => self.reopen(self.disk.after_kill()),
            25 => {
                let word = self.random.below(u64::MAX);
                self.reopen(self.disk.crash(&mut CrashPlan::random(word)));
            }
            26..28 if self.copies.len() < 8 => self.copy()?,
            28 => {
                let is_late = self.random.below(2) == 0;
                self.compare(is_late)?;
            }
            _ => drop(self.store().poll().map_err(said)?),
        }
        for at in 0..self.copies.len() {
            if self.copies[at].watcher.is_none() && self.random.below(3) == 0 {
                self.resume(at)?;
            }
            let count = self.random.below(12);
            self.take(at, count)?;
        }
        Ok(())
    }

    fn copy(&mut self) -> Checked {
        let store = self.store();
        let prefix = key_of(self.random.below(KEYS))[..self.random.below(4) as usize].to_vec();
        let table = TABLES[self.random.below(3) as usize];
        let marker = store.open_table("fixed").map_err(said)?.watch().start().map_err(said)?;
        let (pairs, mortal) = (Pairs::new(), BTreeSet::new());
        let (watcher, position) = (None, marker.position());
        self.copies.push(Copy { table, prefix, pairs, mortal, watcher, position });
        self.scan(self.copies.len() - 1)
    }

    fn scan(&mut self, at: usize) -> Checked {
        let (store, copy) = (self.store(), &mut self.copies[at]);
        let (pairs, watcher) = Self::watch(&store, copy)?.scan().map_err(said)?;
        copy.mortal = pairs.keys().cloned().collect();
        (copy.pairs, copy.position, copy.watcher) = (pairs, watcher.position(), Some(watcher));
        Ok(())
    }

    fn resume(&mut self, at: usize) -> Checked {
        let (store, copy) = (self.store(), &mut self.copies[at]);
        let token = copy.position.to_string();
        let from = token.parse::<Position>().map_err(|error| error.to_string())?;
        match Self::watch(&store, copy)?.from(from).start() {
            Ok(watcher) => {
                self.resumed += 1;
                copy.watcher = Some(watcher);
                Ok(())
            }
            Err(Error::Compacted { .. }) => {
                self.compacted += 1;
                self.scan(at)
            }
            Err(error) => Err(said(error)),
        }
    }

    fn take(&mut self, at: usize, count: u64) -> Checked<u64> {
        for taken in 0..count {
            let copy = &mut self.copies[at];
            let Some(event) = copy.watcher.as_mut().and_then(|watcher| watcher.try_next()) else {
                return Ok(taken);
            };
            self.events += 1;
            copy.position = event.position.clone();
            if let EventKind::Compacted { .. } = event.kind {
                self.compacted += 1;
                self.scan(at)?;
                continue;
            }
            let known = copy.apply(&event)?;
            self.known += u64::from(known);
            self.expired += u64::from(matches!(event.kind, EventKind::Expire { .. }));
        }
        Ok(count)
    }

    /// Delivers all events, and compares each copy with its table. With `is_late`, first lets all expiring values
    /// expire.
    fn compare(&mut self, is_late: bool) -> Checked {
        // Expired values are removed only after a write.
        let fixed = self.store().open_table("fixed").map_err(said)?;
        fixed.put(key_of(0), [1; 24]).map_err(said)?;
        if is_late {
            self.clock.advance(Duration::from_secs(12));
        }
        for _ in 0..10_000 {
            let mut done = self.store().poll().map_err(said)?;
            self.store().sync().map_err(said)?;
            for at in 0..self.copies.len() {
                if self.copies[at].watcher.is_none() {
                    self.resume(at)?;
                }
                done |= self.take(at, 1000)? > 0;
            }
            if !done {
                return self.copies.iter().try_for_each(|copy| self.is_same(copy, is_late));
            }
        }
        Err("the watchers never come to an end".to_owned())
    }

    fn is_same(&self, copy: &Copy, is_late: bool) -> Checked {
        let store = self.store();
        let pairs: Result<Pairs, Error> = match copy.table {
            "cask" => store.open_cask("cask").map_err(said)?.iter().collect(),
            name => store.open_table(name).map_err(said)?.iter().collect(),
        };
        let mut pairs = pairs.map_err(said)?;
        pairs.retain(|key, _| key.starts_with(&copy.prefix));
        let mut own = copy.pairs.clone();
        if !is_late {
            // Tables hide expired values, but the event follows only when they are removed.
            own.retain(|key, _| pairs.contains_key(key) || !copy.mortal.contains(key));
        }
        if pairs == own {
            return Ok(());
        }
        let other = |one: &Pairs, other: &Pairs| {
            let is_other = |pair: &(&Vec<u8>, &Vec<u8>)| other.get(pair.0) != Some(pair.1);
            one.iter().find(is_other).map(|(key, value)| (key.clone(), value.len()))
        };
        let (more, less) = (other(&own, &pairs), other(&pairs, &own));
        Err(format!("{} {:?}: the copy has {more:?}, the table {less:?}", copy.table, copy.prefix))
    }

    fn run(&mut self) -> Checked {
        for _ in 0..250 {
            self.step()?;
        }
        self.compare(true)
    }
}

impl Copy {
    /// Applies an event. Its previous value, if available, must equal the one in the copy. Returns true if it was
    /// available.
    fn apply(&mut self, event: &Event) -> Checked<bool> {
        let key = event.key().map(<[u8]>::to_vec);
        let before = key.as_ref().and_then(|key| self.pairs.get(key)).cloned();
        let may_be_none = key.as_ref().is_some_and(|key| self.mortal.contains(key));
        let is_known = match &event.kind {
            EventKind::Put { previous, .. }
            | EventKind::Delete { previous, .. }
            | EventKind::Expire { previous, .. } => match previous {
                Previous::Unavailable => false,
                Previous::Value(value) if before.as_deref() == Some(value) => true,
                // An expired value counts as absent, even before its removal.
                Previous::Absent if before.is_none() || may_be_none => true,
                // The scan skipped a value that had expired but was not removed.
                Previous::Value(_)
                    if before.is_none() && matches!(event.kind, EventKind::Expire { .. }) =>
                {
                    true
                }
                other => return Err(format!("{other:?} is not {before:?}: {event:?}")),
            },
            _ => false,
        };
        match &event.kind {
            EventKind::Put { value, deadline_ms, .. } => {
                let key = key.unwrap_or_default();
                self.mortal.remove(&key);
                self.mortal.extend(deadline_ms.map(|_| key.clone()));
                self.pairs.insert(key, value.to_vec());
            }
            EventKind::ExpireUnnamed { .. } => {
                return Err("a key that expired has no name".to_owned());
            }
            EventKind::Canceled { reason } => return Err(reason.to_string()),
            _ => self.pairs.retain(|key, _| !event.removes(key)),
        }
        Ok(is_known)
    }
}

/// A writer changes three keys during a scan, at each of its disk calls. The watch must report these changes.
fn is_told_what_changes_in_the_middle() -> Checked {
    for call in 0.. {
        let disk = SimDisk::new(SimOptions::default());
        // Without a cache, the scan reads from disk.
        let store = tiny(1).value_cache(0).open_in(env_of(7, &disk), ROOT).unwrap();
        let cask = store.create_cask("cask", &CaskOptions::new()).map_err(said)?;
        for number in 0..KEYS {
            cask.put(key_of(number), [1; 200]).map_err(said)?;
        }
        let (writer, is_done) = (cask.clone(), Arc::new(AtomicBool::new(false)));
        let done = is_done.clone();
        disk.pause_at(disk.calls() + call, move || {
            writer.put("new", "value").unwrap();
            writer.put(key_of(0), "value").unwrap();
            writer.delete(key_of(1)).unwrap();
            done.store(true, Ordering::Relaxed);
        });
        let (mut pairs, mut watcher) = cask.scan_and_watch("").map_err(said)?;
        if !is_done.load(Ordering::Relaxed) {
            return if call > 0 { Ok(()) } else { Err("the scan read nothing".to_owned()) };
        }
        store.sync().map_err(said)?;
        while store.poll().map_err(said)? {}
        while let Some(event) = watcher.try_next() {
            match &event.kind {
                EventKind::Put { key, value, .. } => {
                    drop(pairs.insert(key.to_vec(), value.to_vec()))
                }
                _ => pairs.retain(|key, _| !event.removes(key)),
            }
        }
        let table: Result<Pairs, Error> = cask.iter().collect();
        if pairs != table.map_err(said)? {
            return Err(format!("what was written at call {call} of the scan is not told"));
        }
    }
    unreachable!("a scan ends")
}

#[test]
fn a_scan_and_its_watch_hold_what_changes_in_its_middle() {
    is_told_what_changes_in_the_middle().unwrap();
}

#[test]
fn copies_that_are_kept_by_watching_are_the_tables() {
    let asked = std::env::var("SLOTCASK_WATCH_EVENTS").ok();
    let least = asked.map_or(EVENTS, |events| events.parse().unwrap());
    let mut sums = [0; 5];
    for seed in 0.. {
        planted::begin_case();
        let mut life = Life::begin(seed);
        life.run().unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        let own = [life.events, life.expired, life.resumed, life.compacted, life.known];
        sums.iter_mut().zip(own).for_each(|(sum, own)| *sum += own);
        if sums[0] >= least && seed >= 8 {
            break;
        }
    }
    let [events, expired, resumed, compacted, known] = sums;
    println!(
        "{events} events, {expired} expiries, {resumed} times resumed, {compacted} times compacted, {known} values before"
    );
    assert!(sums.iter().all(|sum| *sum > 0), "{sums:?}");
}

#[test]
fn a_copy_loses_the_values_that_expire_just_before_a_merge() {
    let mut life = Life::begin(0);
    let (store, brief) = (life.store(), WriteOptions::new().ttl(Duration::from_secs(5)));
    let cask = store.open_cask("cask").unwrap();
    for number in 0..2 * KEYS {
        cask.put_with(key_of(number % KEYS), [1; 100], &brief).unwrap();
    }
    seal(&store);
    // The watch must begin the epoch, because the reopened store gets no write.
    store.close().unwrap();
    life.reopen(life.disk.after_kill());
    life.copy().unwrap();
    (life.copies[0].table, life.copies[0].prefix) = ("cask", Vec::new());
    life.scan(0).unwrap();
    life.clock.advance(Duration::from_secs(6));
    assert!(life.store().merge().unwrap());
    life.compare(true).unwrap();
    assert_eq!(life.expired, KEYS);
}

planted::searches! {
    a_copy_loses_the_values_that_expire_just_before_a_merge {
        // The merge precedes the first write, so the table owes a record, which has no key.
        "store_merge_expires_silently" => "a key that expired has no name",
    }
    a_scan_and_its_watch_hold_what_changes_in_its_middle {
        "store_scan_is_not_settled" => "of the scan is not told",
    }
    copies_that_are_kept_by_watching_are_the_tables {
        "store_expires_by_hash" => "a key that expired has no name",
        "store_forgets_what_was_replaced" => "Absent is not Some",
    }
}
