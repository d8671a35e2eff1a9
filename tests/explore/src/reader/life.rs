//! A log with its readers, and the events of its workload.

use super::model::{Model, Written};
use crate::random::Random;
use slotcask_format::StoreId;
use slotcask_format::flush::FLUSH_IDLE;
use slotcask_format::manifest::{DataFileState, DataOrigin};
use slotcask_format::record::{
    FLAG_BATCH, FLAG_BATCH_FIRST, FLAG_BATCH_LAST, Record, RecordKind, record_size,
};
use slotcask_io::sim::{CrashPlan, Fault, FaultError, OpFilter, OpKind, env_of};
use slotcask_io::{SimDisk, SimOptions};
use slotcask_log::recovery::{LogVisitor, Opening};
use slotcask_log::{
    Append, Cursor, Hold, LogConfig, LogError, LogIdent, Preparation, Run, ShardLog, Urgency,
};
use std::path::Path;
use std::sync::{Arc, Mutex};

const SEGMENT: u64 = 16 << 10;
const READERS: usize = 4;

type Log = Arc<ShardLog<()>>;
/// Result of a read.
type Answer = Result<Option<(Run, Vec<u8>)>, LogError>;
/// Result of a read during a flush, with the durable sequence at that time.
type Given = Arc<Mutex<Option<(Answer, u64)>>>;

struct Ignore;

impl LogVisitor for Ignore {
    type Error = LogError;

    fn record(&mut self, _: &Record<'_>) -> Result<(), LogError> {
        Ok(())
    }
}

struct Reader {
    next: u64,
    cursor: Option<Cursor>,
}

pub struct Life {
    disk: SimDisk,
    config: LogConfig,
    log: Log,
    epoch: u32,
    model: Model,
    readers: Vec<Reader>,
    hold: Option<Hold>,
    /// Highest sequence that any reader got.
    served: u64,
    pub records: u64,
    pub gone: u64,
    pub openings: u64,
}

fn ident() -> LogIdent {
    LogIdent::new(Path::new("/"), StoreId([7; 16]), 3)
}

fn text(error: LogError) -> String {
    error.to_string()
}

fn open(disk: &SimDisk, config: &LogConfig) -> Result<(Log, u64), LogError> {
    let mut opening = Opening::read(&env_of(1, disk), &ident(), config)?;
    let last = opening.scan(1, &mut Ignore)?.last_sequence;
    Ok((Arc::new(opening.start(())?), last))
}

impl Life {
    pub fn begin(seed: u64, random: &mut Random) -> Result<Self, String> {
        let disk = SimDisk::new(SimOptions { seed, ..SimOptions::default() });
        let history_size = Some(random.below(4) * random.below(4) * SEGMENT);
        let config = LogConfig { history_size, ..LogConfig::new(SEGMENT, 6) };
        let env = env_of(seed, &disk);
        env.disk
            .create_dir(&ident().dir)
            .and_then(|()| env.disk.sync_dir(Path::new("/")))
            .map_err(|error| error.to_string())?;
        Opening::create(&env, &ident(), &config).map_err(text)?;
        let (log, _) = open(&disk, &config).map_err(text)?;
        log.lock().set_epoch(1);
        let readers = (0..READERS).map(|_| Reader { next: 1, cursor: None }).collect();
        Ok(Self {
            disk,
            config,
            log,
            epoch: 1,
            model: Model::default(),
            readers,
            hold: None,
            served: 0,
            records: 0,
            gone: 0,
            openings: 1,
        })
    }

    pub fn step(&mut self, random: &mut Random) -> Result<(), String> {
        match random.below(64) {
            0..20 => self.append(random),
            20..28 => self.log.sync().map_err(text),
            28 => {
                self.log.lock().append_idle_flush(FLUSH_IDLE);
                self.log.flush_background();
                Ok(())
            }
            29..32 => {
                while !self.log.lock().rotate() {
                    self.prepare(random)?;
                }
                Ok(())
            }
            32..35 => self.checkpoint(random),
            35 => self.merge(random),
            36..50 => self.read(random),
            50..52 => {
                let from = 1 + random.below(self.model.last() + 1);
                let at = random.below(READERS as u64) as usize;
                self.readers[at] = Reader { next: from, cursor: None };
                Ok(())
            }
            52..56 => self.read_meanwhile(random),
            56..59 => self.change_meanwhile(random),
            59 => {
                let held = random.below(2) == 0;
                self.hold = held.then(|| self.log.hold(random.below(self.model.last() + 1)));
                Ok(())
            }
            60 => {
                self.log.close().map_err(text)?;
                self.reopen(self.disk.after_kill(), random)
            }
            61 => self.reopen(self.disk.after_kill(), random),
            62 => self.reopen(self.disk.crash(&mut CrashPlan::random(random.word())), random),
            _ => self.fail(random),
        }
    }

    fn append(&mut self, random: &mut Random) -> Result<(), String> {
        let count = if random.below(3) == 0 { 2 + random.below(6) } else { 1 };
        let longest = if random.below(8) == 0 { 1500 } else { 200 };
        let len = 8 + random.below(longest) as usize;
        loop {
            let mut guard = self.log.lock();
            let size = count as usize * record_size(0, 0, len);
            if guard.reserve(size, Urgency::Normal).is_err() {
                drop(guard);
                self.prepare(random)?;
                continue;
            }
            let (first, epoch) = (guard.next_sequence(), guard.epoch());
            for at in 0..count {
                let mut value = vec![at as u8; len];
                let mark = random.word();
                value[..8].copy_from_slice(&mark.to_le_bytes());
                let edge = |is: bool, flag| if is { flag } else { 0 };
                let flags = match count {
                    1 => 0,
                    _ => {
                        FLAG_BATCH
                            | edge(at == 0, FLAG_BATCH_FIRST)
                            | edge(at + 1 == count, FLAG_BATCH_LAST)
                    }
                };
                let (kind, value) = (RecordKind::Put, &value[..]);
                let (extension, key) = (&[][..], &[][..]);
                guard.append(Append { table: 1, slot: 0, kind, flags, extension, key, value });
                let batch = (first, first + count - 1);
                self.model.0.push(Written { epoch, batch, mark });
            }
            return Ok(());
        }
    }

    fn prepare(&mut self, random: &mut Random) -> Result<(), String> {
        match self.log.prepare().map_err(text)? {
            Preparation::AtLimit => self.checkpoint(random),
            _ => Ok(()),
        }
    }

    /// Removes segments from the log. Some stay as data files.
    fn checkpoint(&mut self, random: &mut Random) -> Result<(), String> {
        checkpoint(&self.log, random.word()).map_err(text)
    }

    /// Completes a merge of some data files.
    fn merge(&mut self, random: &mut Random) -> Result<(), String> {
        let data = self.log.manifest_state().data;
        let merged: Vec<u64> =
            data.iter().map(|file| file.generation).filter(|_| random.below(2) == 0).collect();
        let commits = |state: &mut slotcask_format::manifest::ManifestState| {
            state.data.retain(|file| !merged.contains(&file.generation));
        };
        self.log.commit_merge(random.below(4) > 0, commits).map_err(text)?;
        // Until keydirs point to the copies, these files must stay, even if checkpoints continue.
        for _ in 0..random.below(4) {
            self.append(random)?;
            self.log.lock().rotate();
            self.checkpoint(random)?;
        }
        for generation in merged {
            let path = ident().dir.join(format!("log-{generation:016}.segment"));
            let found =
                env_of(1, &self.disk).disk.stat(&path).map_err(|error| error.to_string())?;
            if found.is_none() {
                return Err(format!("file {generation} went before the merge was done with it"));
            }
            if !self.log.take_back(generation) {
                self.log.files().remove(generation);
                let removed = env_of(1, &self.disk).disk.remove(&path);
                removed.map_err(|error| error.to_string())?;
            }
        }
        Ok(())
    }

    fn read(&mut self, random: &mut Random) -> Result<(), String> {
        let at = random.below(READERS as u64) as usize;
        let max = 1 + random.below(6000) as usize;
        for _ in 0..random.below(12) {
            let reader = &mut self.readers[at];
            let given = read(&self.log, &mut reader.cursor, reader.next, max);
            if !self.judge(at, given, self.log.durable())? {
                break;
            }
        }
        Ok(())
    }

    /// Starts a new reader during a flush.
    fn read_meanwhile(&mut self, random: &mut Random) -> Result<(), String> {
        let given = Given::default();
        let (next, log, told) = (self.readers[0].next, self.log.clone(), given.clone());
        self.append(random)?;
        self.disk.pause_at(self.disk.calls() + random.below(3), move || {
            let read = read(&log, &mut None, next, 3000);
            *told.lock().expect("nobody panics") = Some((read, log.durable()));
        });
        let synced = self.log.sync();
        self.disk.unpause();
        synced.map_err(text)?;
        let given = given.lock().expect("nobody panics").take();
        match given {
            Some((given, durable)) => {
                // The cursor of this reader was not used for this read.
                self.readers[0].cursor = None;
                self.judge(0, given, durable).map(drop)
            }
            None => Ok(()),
        }
    }

    /// Removes segments from the log, and reuses their files, during a read.
    fn change_meanwhile(&mut self, random: &mut Random) -> Result<(), String> {
        self.log.sync().map_err(text)?;
        let (log, word) = (self.log.clone(), random.word());
        self.disk.pause_at(self.disk.calls() + random.below(2), move || {
            // An error here occurs again in the main thread.
            let _ = checkpoint(&log, word);
            for _ in 0..2 {
                let _ = log.prepare();
                log.lock().rotate();
            }
            let _ = checkpoint(&log, word);
        });
        let read = self.read(random);
        self.disk.unpause();
        read
    }

    /// Checks the result of a read by reader `at`. Returns false if there were no new records.
    fn judge(&mut self, at: usize, given: Answer, durable: u64) -> Result<bool, String> {
        let next = self.readers[at].next;
        match given {
            Ok(Some((run, bytes))) => {
                self.model.check(next, &run, &bytes, &ident())?;
                if run.last > durable || run.end > durable {
                    return Err(format!("{run:?} is given, and {durable} is durable"));
                }
                self.readers[at].next = run.last + 1;
                self.served = self.served.max(run.last);
                self.records += run.last + 1 - run.first;
                Ok(true)
            }
            Ok(None) if next <= durable && self.log.durable() == durable => {
                Err(format!("nothing follows for {next}, and {durable} is durable"))
            }
            Ok(None) => Ok(false),
            Err(LogError::Gone(gone)) => {
                let state = self.log.manifest_state();
                if gone.oldest <= next || gone.oldest > state.floor_sequence {
                    return Err(format!("{next} has gone, and {} is the oldest", gone.oldest));
                }
                self.gone += 1;
                self.readers[at] = Reader { next: gone.oldest, cursor: None };
                Ok(false)
            }
            Err(error) => Err(format!("a reader that wants {next}: {error}")),
        }
    }

    /// Fails a sync, and cuts the power.
    fn fail(&mut self, random: &mut Random) -> Result<(), String> {
        self.append(random)?;
        let sync = OpFilter::Kind(OpKind::Sync);
        self.disk.inject(Fault::forever(sync, 0, FaultError::Eio));
        let failed = self.log.sync().is_err();
        self.read(random)?;
        self.disk.clear_faults();
        if !failed {
            return Err("a sync that failed was acknowledged".to_owned());
        }
        self.reopen(self.disk.crash(&mut CrashPlan::random(random.word())), random)
    }

    fn reopen(&mut self, disk: SimDisk, random: &mut Random) -> Result<(), String> {
        let kept = self.log.manifest_state().history.len();
        self.hold = None;
        self.readers.iter_mut().for_each(|reader| reader.cursor = None);
        let (log, last) = open(&disk, &self.config).map_err(text)?;
        (self.log, self.disk) = (log, disk);
        self.openings += 1;
        if last < self.served {
            let served = self.served;
            return Err(format!("a reader was given {served}, and the log ends at {last}"));
        }
        if self.log.manifest_state().history.len() < kept {
            return Err("an opening lost kept history".to_owned());
        }
        self.model.0.truncate(last as usize);
        for reader in &mut self.readers {
            reader.next = reader.next.min(last + 1);
        }
        if random.below(3) > 0 {
            self.epoch += 1;
            self.log.lock().set_epoch(self.epoch);
        }
        Ok(())
    }
}

fn read(log: &Log, cursor: &mut Option<Cursor>, next: u64, max: usize) -> Answer {
    if cursor.is_none() {
        *cursor = Some(log.cursor(next)?);
    }
    let Some(cursor) = cursor else { return Ok(None) };
    let mut bytes = Vec::new();
    Ok(log.read_run(cursor, max, &mut bytes)?.map(|run| (run, bytes)))
}

/// Removes all segments from the log that can leave it. The bits of `word` select those that stay as data files.
fn checkpoint(log: &ShardLog<()>, word: u64) -> Result<(), LogError> {
    log.sync()?;
    let redo = log.lock().next_sequence();
    let stay =
        log.leaving(redo)?.into_iter().filter(|left| word >> (left.generation % 64) & 3 == 3);
    let data: Vec<_> = stay
        .map(|left| DataFileState {
            generation: left.generation,
            origin: DataOrigin::Sealed,
            end: left.end,
            frame_checksum: 0,
            records: 0,
            sequence_min: 1,
            sequence_max: 1,
            epoch_min: 1,
            epoch_max: 1,
        })
        .collect();
    log.commit_checkpoint(redo, |state| state.data.extend(data))
}
