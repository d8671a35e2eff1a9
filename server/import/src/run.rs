//! Shows keys and writes to the sieve, and carries out its decisions.

use crate::aof::Words;
use crate::check::{self, BLOCK_LEN_MAX};
use crate::error::describe;
use crate::load::{self, now_ms};
use crate::parts::Part;
use crate::progress::{heed, step};
use crate::sieve::{Action, Sieve};
use crate::target::Target;
use crate::{Error, ImportError, Progress, Report, Stage, Unsupported, replay};
use slotcask_groups::hash_slot;
use slotcask_rdb::{Cause, Payload, Skipped};
use std::collections::{BTreeSet, HashSet};

/// Most different notices about commands.
const NOTICES_MAX: usize = 100;

/// An import in progress.
pub struct Run<'a> {
    pub sieve: Sieve<'a>,
    pub report: Report,
    /// Receives the unsupported keys. A second pass has none.
    pub list: Option<&'a mut dyn FnMut(Unsupported)>,
    first_refusal: Option<Error>,
    /// The refusal of the first key of another group. No option skips such keys, because most of the data would be missing.
    first_stranger: Option<Error>,
    notices: BTreeSet<String>,
    /// A replay would move an expiry time of the dump.
    pub has_distant_time: bool,
}

impl<'a> Run<'a> {
    pub fn new(sieve: Sieve<'a>, list: &'a mut dyn FnMut(Unsupported)) -> Self {
        Self {
            sieve,
            report: Report::default(),
            list: Some(list),
            first_refusal: None,
            first_stranger: None,
            notices: BTreeSet::new(),
            has_distant_time: false,
        }
    }

    /// Returns whether a key of the dump is chosen, and counts it otherwise.
    pub fn chooses(&mut self, database: u64, name: &[u8]) -> bool {
        let is_chosen = self.sieve.has(database, name);
        self.report.excluded += u64::from(!is_chosen);
        is_chosen
    }

    /// Refuses a key of the dump.
    pub fn refuse(&mut self, key: (u64, &[u8]), error: Error) {
        if let Some(Action::Refuse(database, name, error)) = self.sieve.refuse(key, error) {
            self.record(database, name, error);
        }
    }

    fn record(&mut self, database: u64, name: Vec<u8>, error: Error) {
        if let Err(error) = self.sieve.limits.admit_owner(database, &name) {
            self.first_stranger.get_or_insert(error);
        } else if !self.sieve.options.lists() {
            self.first_refusal.get_or_insert(error);
        } else if let Some(list) = &mut self.list {
            list(Unsupported { database, name, reason: error.reason() });
        }
    }

    /// Fails if a key was refused, and the options do not allow that.
    pub fn verdict(&mut self) -> Result<(), ImportError> {
        self.first_stranger.take().map_or(Ok(()), Err)?;
        self.first_refusal.take().map_or(Ok(()), |first| {
            Err(ImportError::Unsupported { first, count: self.sieve.refused })
        })
    }

    /// Verifies a dump, and decides about each key. Also returns the log that follows it in an old append-only file.
    pub fn survey(
        &mut self,
        dump: &mut Part,
        progress: &mut dyn Progress,
    ) -> Result<(Skipped, Option<Part>), Error> {
        let (mut reader, mut members) =
            (check::open(dump, Stage::Check, progress)?, HashSet::new());
        let (options, mut repeated, mut count) = (self.sieve.options, None, 0_u64);
        let trailing = loop {
            count += 1;
            if count.is_multiple_of(64) {
                step(progress, reader.offset())?;
            }
            let key = match reader.next_key() {
                Ok(Some(key)) => key,
                Ok(None) => break None,
                Err(error) if matches!(error.cause, Cause::Trailing) => break Some(error),
                Err(error) => {
                    match (reader.skip_unsupported(&error), error.key.clone()) {
                        (Ok(true), Some((database, name))) if self.chooses(database, &name) => {
                            self.refuse((database, &name), error.into())
                        }
                        (Ok(true), _) => {}
                        (Err(damage), _) if options.lists() => return Err(damage.into()),
                        _ => return Err(error.into()),
                    }
                    continue;
                }
            };
            let (needs, is_repeated) = check::measure(
                &mut reader,
                key.kind,
                !options.drops_field_expiry,
                &mut members,
                progress,
            )?;
            if !self.chooses(key.database, &key.name) {
                continue;
            }
            if is_repeated {
                repeated.get_or_insert_with(|| Error::Repeated(describe(key.database, &key.name)));
            }
            match self.sieve.admit(&key, &needs) {
                Err(error) => self.refuse((key.database, &key.name), error),
                Ok(_) if load::has_expired(&key, 0) => self.report.imported.expired += 1,
                Ok(_) => {
                    let postponed = key.expires_at_ms.map(replay::postponed);
                    self.has_distant_time |=
                        needs.has_distant_time || postponed == Some(replay::MOVED_MS);
                    self.report.imported.keys += 1;
                }
            }
        };
        let skipped = repeated.map_or(Ok(reader.into_skipped()), Err)?;
        let Some(error) = trailing else { return Ok((skipped, None)) };
        // The reader has verified the checksum, and has taken one more byte.
        let log = dump.split_off(error.offset - 1)?;
        if log.start()?.starts_with(b"*") { Ok((skipped, Some(log))) } else { Err(error.into()) }
    }

    /// Decides about a transaction, and returns the changes of the target.
    pub fn decide(
        &mut self,
        commands: Vec<Words>,
        progress: &mut dyn Progress,
    ) -> Result<Vec<Action>, ImportError> {
        let (mut actions, mut changes) = (Vec::new(), Vec::new());
        for words in commands {
            self.sieve.route(words, now_ms(), &mut actions)?;
            let before = changes.len();
            for action in actions.drain(..) {
                match action {
                    Action::Refuse(database, name, error) => self.record(database, name, error),
                    Action::Notice(text) => {
                        if self.notices.len() < NOTICES_MAX && self.notices.insert(text.clone()) {
                            progress.notice(&text);
                        }
                    }
                    change => changes.push(change),
                }
            }
            self.report.imported.writes += u64::from(changes.len() > before);
        }
        Ok(changes)
    }

    /// Replays a transaction. The target runs the commands one by one, because its transactions are limited in size.
    pub fn replay(
        &mut self,
        commands: Vec<Words>,
        target: &mut Target,
        progress: &mut dyn Progress,
    ) -> Result<(), ImportError> {
        let changes = self.decide(commands, progress)?;
        self.verdict()?;
        heed(progress)?;
        if changes.is_empty() {
            target.keep_alive()?;
        }
        Ok(changes.into_iter().try_for_each(|change| self.apply(change, target))?)
    }

    pub fn apply(&self, change: Action, target: &mut Target) -> Result<(), Error> {
        match change {
            Action::Write(database, words) => {
                target.select(database);
                target.write(&words)
            }
            Action::Restore(key, bytes) => {
                let payload = Payload::new(&bytes)?;
                target.select(key.database);
                load::write(target, &key, |value| {
                    payload.timed_items(BLOCK_LEN_MAX, |item, at| value.push(item, at))
                })
                .map(drop)
            }
            Action::RemoveOwn(marks) => {
                self.remove(target, |it| marks.has_database(it), |it, name| marks.is_own(it, name))
            }
            Action::RemoveSlots(ranges) => self.remove(
                target,
                |_| true,
                |database, name| {
                    let slot = hash_slot::of(name);
                    ranges.iter().any(|it| it.contains(&slot))
                        && self.sieve.is_own((database, name))
                },
            ),
            Action::Refuse(..) | Action::Notice(_) => Ok(()),
        }
    }

    /// Scans the target, and removes some keys. The filters get the source's numbers of databases.
    fn remove(
        &self,
        target: &mut Target,
        has_database: impl Fn(u64) -> bool,
        has: impl Fn(u64, &[u8]) -> bool,
    ) -> Result<(), Error> {
        let target = target.connection()?;
        for number in target.databases()?.iter().map(|it| it.number) {
            let Some(database) = self.sieve.origin(number).filter(|it| has_database(*it)) else {
                continue;
            };
            target.scan(number, |target, keys| {
                let keys: Vec<_> = keys.iter().filter(|key| has(database, key)).collect();
                keys.iter().for_each(|key| target.queue(&[&b"DEL"[..], key]));
                target.flush()?;
                keys.iter().try_for_each(|_| target.receive(|| "DEL".to_owned()).map(drop))
            })?;
        }
        Ok(())
    }
}
