//! Decides which keys and writes reach the target, and in which database. It does no I/O.
//!
//! 1. After each write, a chosen key has the source's value in the target, or it was refused and is absent there. So a write
//!    that computes a chosen key from one that the target lacks refuses that key.
//! 2. A refused key stays out until the source removes or replaces it.
//! 3. In a *shared* target, which has keys from elsewhere, a write reads and removes only keys that this import has written.
//! 4. In a group, the keys of a write share a hash slot. A write is split if that is exact, and otherwise refuses its key.

use crate::access::{self, Access};
use crate::aof::Words;
use crate::check::BLOCK_LEN_MAX;
use crate::download::verified;
use crate::error::{describe, is_unsupported};
use crate::limits::{Limits, Needs};
use crate::marks::{Mark, Marks};
use crate::replay::{self, Step};
use crate::{Error, ImportError, ImportOptions, fields, slots};
use slotcask_rdb::Key;
use slotcask_resp::client::number;
use std::ops::RangeInclusive;

/// A name that no key has.
const ABSENT: &[u8] = b"slotcask-import:absent";

/// Refused keys that a run remembers if it will write nothing. It may list a later one twice.
const REMEMBERED_MAX: u64 = 1 << 20;

/// A consequence of a key or write. Only `Refuse` and the marks have the source's numbers of databases.
#[derive(Debug)]
pub enum Action {
    Write(u64, Words),
    Restore(Key, Vec<u8>),
    /// Remove the keys that these marks call our own.
    RemoveOwn(Marks),
    /// Remove our keys in these slots.
    RemoveSlots(Vec<RangeInclusive<u16>>),
    Refuse(u64, Vec<u8>, Error),
    Notice(String),
}

impl Action {
    pub fn may_add_key(&self) -> bool {
        let keyless = ["DEL", "FLUSHALL", "FLUSHDB", "SWAPDB", "SCRIPT"];
        match self {
            Self::Write(_, words) => {
                !keyless.iter().any(|it| words[0].eq_ignore_ascii_case(it.as_bytes()))
            }
            action => matches!(action, Self::Restore(..)),
        }
    }
}

/// A database of the source, and a name.
type Name<'a> = (u64, &'a [u8]);

/// The state of the decisions.
#[derive(Clone)]
pub struct Sieve<'a> {
    pub options: &'a ImportOptions,
    pub limits: &'a Limits,
    pub is_shared: bool,
    pub marks: Marks,
    /// The database that the source's commands have selected.
    pub database: u64,
    /// The source sends a group's count of read entries after each read.
    pub sends_counts: bool,
    /// Number of keys that were refused.
    pub refused: u64,
    /// Number of libraries of functions.
    pub functions: u64,
}

impl<'a> Sieve<'a> {
    pub fn new(options: &'a ImportOptions, limits: &'a Limits, is_shared: bool) -> Self {
        Self {
            options,
            limits,
            is_shared,
            marks: Marks::default(),
            database: 0,
            sends_counts: false,
            refused: 0,
            functions: 0,
        }
    }

    /// Returns whether a key is chosen.
    pub fn has(&self, database: u64, name: &[u8]) -> bool {
        self.options.has(database, name) && (self.options.group.is_none() || self.limits.owns(name))
    }

    /// The target's number for a database, if it is chosen and has a place.
    pub fn number(&self, database: u64) -> Option<u64> {
        self.options
            .number(database)
            .filter(|it| *it < self.limits.databases() && self.options.has_database(database))
    }

    /// The inverse of [`Sieve::number`].
    pub fn origin(&self, number: u64) -> Option<u64> {
        let database = self.options.origins.get(&number).copied().unwrap_or(number);
        (self.number(database) == Some(number)).then_some(database)
    }

    /// The target's database for a key that is chosen, and not refused.
    pub fn place(&self, (database, name): Name<'_>) -> Option<u64> {
        let is_wanted = self.options.has(database, name)
            && self.limits.owns(name)
            && self.marks.get(database, name) != Some(Mark::Skipped);
        self.number(database).filter(|_| is_wanted)
    }

    /// Returns whether a key with this name in the target is from this source.
    pub fn is_own(&self, (database, name): Name<'_>) -> bool {
        !self.is_shared || self.marks.is_own(database, name)
    }

    /// As [`Sieve::number`], with the reason why a chosen key has no place.
    fn room(&self, (database, name): Name<'_>) -> Result<u64, Error> {
        self.limits.admit_owner(database, name)?;
        self.number(database).ok_or_else(|| Error::Limit {
            key: describe(database, name),
            reason: match self.options.origins.get(&database) {
                Some(other) => format!("has no place: database {other} gets its number"),
                None => self.limits.no_place(),
            },
        })
    }

    /// Accepts a whole value of a chosen key, and returns its database in the target.
    pub fn admit(&mut self, key: &Key, needs: &Needs) -> Result<u64, Error> {
        let number = self.room((key.database, &key.name))?;
        self.limits.admit(key, number, needs)?;
        let mark = needs.has_field_expiry.then_some(Mark::Expiring);
        self.marks.set(key.database, &key.name, mark.or(self.is_shared.then_some(Mark::Own)));
        Ok(number)
    }

    /// Refuses a key, unless it is not chosen or was refused before.
    pub fn refuse(&mut self, (database, name): Name<'_>, error: Error) -> Option<Action> {
        if !self.has(database, name) || self.marks.get(database, name) == Some(Mark::Skipped) {
            return None;
        }
        self.refused += 1;
        if self.refused <= REMEMBERED_MAX || self.options.skips_unsupported && !self.options.is_dry
        {
            self.marks.set(database, name, Some(Mark::Skipped));
        }
        Some(Action::Refuse(database, name.to_vec(), error))
    }

    /// Appends the consequences of a command to `actions`.
    pub fn route(
        &mut self,
        words: Words,
        now_ms: i64,
        actions: &mut Vec<Action>,
    ) -> Result<(), ImportError> {
        Routing { sieve: self, now_ms, actions }.command(words)
    }
}

/// The decisions for one command.
struct Routing<'a, 'b> {
    sieve: &'b mut Sieve<'a>,
    now_ms: i64,
    actions: &'b mut Vec<Action>,
}

fn owned(words: &[&[u8]]) -> Words {
    words.iter().map(|word| word.to_vec()).collect()
}

/// The name of a command in a message.
fn shown(name: &[u8]) -> String {
    name[..name.len().min(40)].to_ascii_uppercase().escape_ascii().to_string()
}

impl Routing<'_, '_> {
    fn command(&mut self, mut words: Words) -> Result<(), ImportError> {
        let Some(name) = words.first().map(|it| it.to_ascii_uppercase()) else { return Ok(()) };
        let (database, is_shared, options) =
            (self.sieve.database, self.sieve.is_shared, self.sieve.options);
        let fail = |reason| ImportError::Command { name: shown(&name), reason };
        let invalid = || fail("its arguments are invalid");
        let is = |word: &[u8], text: &str| word.eq_ignore_ascii_case(text.as_bytes());
        match (&name[..], &words[1..]) {
            // The source sends only commands that took effect, so their conditions are left out.
            (b"DEL" | b"UNLINK", keys) => self.remove(keys),
            (b"DELEX" | b"DELIFEQ" | b"GETDEL", [_, ..]) => self.remove(&words[1..2]),
            (b"MSET" | b"MSETNX", pairs) if pairs.len().is_multiple_of(2) => {
                if self.is_whole()
                    && self.sieve.limits.share.is_none()
                    && self
                        .sieve
                        .limits
                        .admit_write((database, longest(pairs)), database, &words)
                        .is_ok()
                {
                    pairs
                        .iter()
                        .step_by(2)
                        .for_each(|key| _ = self.sieve.marks.set(database, key, None));
                    self.actions
                        .extend(self.sieve.number(database).map(|it| Action::Write(it, words)));
                } else {
                    self.set_each(pairs, &[])?;
                }
            }
            (b"MSETEX", [count, rest @ ..]) => {
                let split =
                    number::<u32>(count).and_then(|it| rest.split_at_checked(2 * it as usize));
                let (pairs, rest) = split.ok_or_else(invalid)?;
                let rest: Words =
                    rest.iter().filter(|it| !is(it, "NX") && !is(it, "XX")).cloned().collect();
                // The last of repeated times counts.
                self.set_each(pairs, &rest[rest.len().saturating_sub(2)..])?;
            }
            (b"RENAME" | b"RENAMENX", [from, to]) => self.transfer(&name, from, (database, to)),
            (b"MOVE", [key, to]) => {
                self.transfer(&name, key, (number(to).ok_or_else(invalid)?, key))
            }
            (b"COPY", [from, to, rest @ ..]) => {
                let other = rest.windows(2).rfind(|it| is(&it[0], "DB"));
                let other =
                    other.map_or(Some(database), |it| number(&it[1])).ok_or_else(invalid)?;
                self.transfer(&name, from, (other, to));
            }
            (b"FLUSHALL", _) => {
                let marks = std::mem::take(&mut self.sieve.marks);
                self.actions.push(if is_shared {
                    Action::RemoveOwn(marks)
                } else {
                    Action::Write(0, words)
                });
            }
            (b"FLUSHDB", _) => {
                let marks = self.sieve.marks.take(database);
                let flush = |it| {
                    if is_shared { Action::RemoveOwn(marks) } else { Action::Write(it, words) }
                };
                self.actions.extend(self.sieve.number(database).map(flush));
            }
            (b"SWAPDB", [one, other]) => {
                let (one, other) = number(one).zip(number(other)).ok_or_else(invalid)?;
                match [one, other].map(|it| self.sieve.number(it).map(|it| it.to_string())) {
                    _ if one == other
                        || !options.has_database(one) && !options.has_database(other) => {}
                    _ if is_shared => {
                        return Err(fail("it would also move the target's other keys"));
                    }
                    [Some(one), Some(other)] => {
                        self.write(0, &[&name, one.as_bytes(), other.as_bytes()])
                    }
                    _ => return Err(fail("one of its databases is not imported")),
                }
                self.sieve.marks.swap(one, other);
            }
            // Two imports would race to remove and to write a key that moves between their sources.
            (b"RESTORE-ASKING" | b"TRIMSLOTS", _) if is_shared => {
                return Err(ImportError::Resharded);
            }
            // Redis reports the state of a migration in this way, and sends its keys as ordinary writes.
            (b"CLUSTER", [verb, step, ..])
                if !is_shared && is(verb, "SYNCSLOTS") && is(step, "CONF") => {}
            (b"CLUSTER", [verb, ..]) if is(verb, "SYNCSLOTS") => {
                return Err(ImportError::Resharded);
            }
            (b"CLUSTER", [verb, slot, ..]) if is(verb, "FLUSHSLOT") => {
                let slot = number(slot).ok_or_else(invalid)?;
                let slots = slot..=slot;
                self.actions.push(Action::RemoveSlots(vec![slots]));
            }
            (b"TRIMSLOTS", [_, _, ends @ ..]) => {
                let ranges: Option<_> =
                    ends.chunks(2).map(|it| Some(number(&it[0])?..=number(it.get(1)?)?)).collect();
                self.actions.push(Action::RemoveSlots(ranges.ok_or_else(invalid)?));
            }
            // Releases before 7.0 can send a script instead of its writes.
            (b"SCRIPT", _) => self.actions.push(Action::Write(0, words)),
            (b"EVAL" | b"EVALSHA", _)
                if self.is_whole()
                    && options.databases.is_empty()
                    && options.origins.is_empty() =>
            {
                self.actions.push(Action::Write(database, words));
            }
            (b"EVAL" | b"EVALSHA", _) => {
                return Err(fail("a script may use keys that are not imported"));
            }
            (b"FUNCTION", rest) => {
                self.sieve.functions += u64::from(rest.first().is_some_and(|it| is(it, "LOAD")));
                self.notice("the source's functions have changed, and are not imported");
            }
            (b"XCFGSET" | b"XIDMPRECORD", _) => {
                self.notice("ids and settings of idempotent producers are skipped")
            }
            ([b'F', b'T', b'.', ..] | [b'_', b'F', b'T', b'.', ..], _) => {
                self.notice("search indexes are skipped")
            }
            (b"HPEXPIREAT" | b"HPERSIST", _) if options.drops_field_expiry => {}
            (b"HPEXPIREAT" | b"HSETEX", [key, ..]) => {
                let key = key.clone();
                let had_times = self.sieve.marks.get(database, &key) == Some(Mark::Expiring);
                let has_times = fields::translate(
                    &mut words,
                    had_times,
                    options.drops_field_expiry,
                    self.now_ms,
                )
                .ok_or_else(invalid)?;
                match self.sieve.limits.admit_field_expiry(database, &key) {
                    Err(error) if has_times => self.refuse((database, &key), error),
                    _ => self.keyed(words),
                }
                if has_times && self.sieve.place((database, &key)).is_some() {
                    self.sieve.marks.set(database, &key, Some(Mark::Expiring));
                }
            }
            _ => match replay::step(words, self.now_ms) {
                Step::Ignore | Step::Function | Step::Begin | Step::Commit => {}
                Step::Select(database) => self.sieve.database = database,
                Step::Restore { name, expires_at_ms, payload } => {
                    self.restore(name, expires_at_ms, payload)?
                }
                Step::Write(words)
                    if words.len() < 2
                        || matches!(&name[..], b"SELECT" | b"CLUSTER" | b"SFLUSH") =>
                {
                    return Err(fail("its keys are unknown"));
                }
                Step::Write(words) => self.keyed(words),
            },
        }
        Ok(())
    }

    /// Returns whether the selected database has the same keys in source and target.
    fn is_whole(&self) -> bool {
        let sieve = &self.sieve;
        sieve.options.names.is_none()
            && !sieve.limits.share.as_ref().is_some_and(|it| it.is_partial())
            && sieve.refused == 0
            && !sieve.is_shared
            && sieve.number(sieve.database).is_some()
    }

    fn write(&mut self, number: u64, words: &[&[u8]]) {
        self.actions.push(Action::Write(number, owned(words)));
    }

    fn notice(&mut self, text: &str) {
        self.actions.push(Action::Notice(text.to_owned()));
    }

    fn set_each(&mut self, pairs: &[Vec<u8>], options: &[Vec<u8>]) -> Result<(), ImportError> {
        pairs
            .chunks(2)
            .try_for_each(|pair| self.command([&[b"SET".to_vec()], pair, options].concat()))
    }

    /// The target's database for a key, if it may have the key from this source.
    fn holder(&self, key: Name<'_>) -> Option<u64> {
        let fits = |number: &u64| key.1.len() <= self.sieve.limits.name_max(*number);
        self.sieve.place(key).filter(|number| fits(number) && self.sieve.is_own(key))
    }

    fn remove(&mut self, keys: &[impl AsRef<[u8]>]) {
        if keys.len() > 1 && self.sieve.limits.share.is_some() {
            return keys.chunks(1).for_each(|key| self.remove(key));
        }
        let (database, mut words) = (self.sieve.database, owned(&[b"DEL"]));
        for key in keys.iter().map(AsRef::as_ref) {
            words.extend(self.holder((database, key)).map(|_| key.to_vec()));
            self.sieve.marks.set(database, key, None);
        }
        if let Some(number) = self.sieve.number(database).filter(|_| words.len() > 1) {
            self.actions.push(Action::Write(number, words));
        }
    }

    /// Refuses a key, and removes its outdated value.
    fn refuse(&mut self, key: Name<'_>, error: Error) {
        let holder = self.holder(key);
        self.actions.extend(self.sieve.refuse(key, error));
        if let Some(number) = holder {
            self.write(number, &[b"DEL", key.1]);
        }
    }

    fn refuse_write(&mut self, key: Name<'_>, command: &[u8], rest: &str) {
        let reason = format!("is written by {}{rest}", shown(command));
        self.refuse(key, Error::Limit { key: describe(key.0, key.1), reason });
    }

    fn refuse_input(&mut self, key: Name<'_>, command: &[u8], input: &[u8]) {
        let cause = match self.sieve.limits.joins(key.1, input) {
            true => "is not imported",
            false => "has another hash slot, as --redis-cluster forbids",
        };
        let input = describe(self.sieve.database, input);
        self.refuse_write(key, command, &format!(" from {input}, which {cause}"));
    }

    /// The target's database for a key, if a command can use it to write the key `to`.
    fn input(&self, name: &[u8], to: &[u8]) -> Option<u64> {
        self.sieve.place((self.sieve.database, name)).filter(|_| self.sieve.limits.joins(name, to))
    }

    /// Prepares a key for a command that changes or replaces it. Returns its database, if the command is to be sent.
    fn open(&mut self, key: Name<'_>, replaces: bool, words: &[Vec<u8>]) -> Option<u64> {
        let (sieve, (database, name)) = (&mut *self.sieve, key);
        let mark = sieve.marks.get(database, name);
        if !sieve.has(database, name) || mark == Some(Mark::Skipped) && !replaces {
            return None;
        }
        let room =
            sieve.room(key).and_then(|it| sieve.limits.admit_write(key, it, words).map(|()| it));
        let number = room.map_err(|error| self.refuse(key, error)).ok()?;
        if !self.sieve.is_own(key) {
            self.write(number, &[b"DEL", name]);
        }
        if replaces || mark.is_none() {
            self.sieve.marks.set(database, name, self.sieve.is_shared.then_some(Mark::Own));
        }
        Some(number)
    }

    /// Routes a command that stays within the selected database.
    fn keyed(&mut self, mut words: Words) {
        let (database, name) = (self.sieve.database, words[0].to_ascii_uppercase());
        let (at, inputs, replaces) = match access::of(&name, &words) {
            Access::Change(at) => (at, Vec::new(), false),
            Access::Store(at, inputs) => (at, inputs, true),
            Access::Merge(at, inputs) => (at, inputs, false),
            Access::Lookup(at)
                if self.is_whole()
                    && words.iter().all(|it| {
                        !it.contains(&b'*') || self.sieve.limits.joins(it, &words[at])
                    }) =>
            {
                (at, vec![1], true)
            }
            Access::Lookup(at) => {
                return self.refuse_write(
                    (database, &words[at]),
                    &name,
                    " from patterns, whose keys may differ in the target",
                );
            }
            Access::Shift => return self.shift(&name, words),
            Access::Unknown => {
                self.refuse_write((database, &words[1]), &name, ", which is not supported");
                return self.notice(&format!("warning: {} is not supported, and is assumed to write only the key in its first argument", shown(&name)));
            }
        };
        for input in inputs {
            if self.input(&words[input], &words[at]).is_none() {
                return self.refuse_input((database, &words[at]), &name, &words[input]);
            } else if !self.sieve.is_own((database, &words[input])) {
                words[input] = match self.sieve.limits.share {
                    Some(_) => slots::beside(ABSENT, &words[at]),
                    None => ABSENT.into(),
                };
            }
        }
        // `XX` held in the source, but the target lacks a refused key.
        if name == b"SET" && self.holder((database, &words[at])).is_none() {
            let options = words.split_off(words.len().min(3));
            words.extend(options.into_iter().filter(|it| !it.eq_ignore_ascii_case(b"XX")));
        }
        let Some(number) = self.open((database, &words[at]), replaces, &words) else { return };
        replay::warning(&name, &words).into_iter().for_each(|text| self.notice(text));
        let correction =
            replay::correction(&words).filter(|_| !self.sieve.sends_counts).map(|it| owned(&it));
        self.actions
            .extend([words].into_iter().chain(correction).map(|it| Action::Write(number, it)));
    }

    /// Routes `SMOVE`, `LMOVE` and `RPOPLPUSH`, of which the target may need only one half.
    fn shift(&mut self, name: &[u8], words: Words) {
        let (database, from, to) = (self.sieve.database, &words[1], &words[2]);
        let place = self.sieve.place((database, from));
        match self.input(from, to) {
            None if name == b"SMOVE" => self.keyed(owned(&[b"SADD", to, &words[3]])),
            None => self.refuse_input((database, to), name, from),
            Some(number) if self.open((database, to), false, &words).is_some() => {
                return self.actions.push(Action::Write(number, words));
            }
            Some(_) => {}
        }
        let Some(number) = place else { return };
        match name {
            b"SMOVE" => self.write(number, &[b"SREM", from, &words[3]]),
            b"LMOVE" if words[3].eq_ignore_ascii_case(b"LEFT") => {
                self.write(number, &[b"LPOP", from])
            }
            _ => self.write(number, &[b"RPOP", from]),
        }
    }

    /// Routes a command that moves or copies a whole value.
    fn transfer(&mut self, name: &[u8], from: &[u8], to: Name<'_>) {
        let database = self.sieve.database;
        if (database, from) == to {
            return;
        }
        let place = self.input(from, to.1);
        if place.is_none() {
            self.refuse_input(to, name, from);
        }
        let Some((number, other)) = place.and_then(|it| Some((it, self.open(to, true, &[])?)))
        else {
            if name != b"COPY" {
                self.remove(&[from]);
            }
            return;
        };
        let (marks, other) = (&mut self.sieve.marks, other.to_string());
        let mark = if name == b"COPY" {
            marks.get(database, from)
        } else {
            marks.set(database, from, None)
        };
        marks.set(to.0, to.1, mark);
        match name {
            b"COPY" => self.write(number, &[name, from, to.1, b"DB", other.as_bytes(), b"REPLACE"]),
            b"MOVE" => self.write(number, &[name, from, other.as_bytes()]),
            _ => self.write(number, &[b"RENAME", from, to.1]),
        }
    }

    fn restore(
        &mut self,
        name: Vec<u8>,
        expires_at_ms: Option<i64>,
        bytes: Vec<u8>,
    ) -> Result<(), Error> {
        let (database, options) = (self.sieve.database, self.sieve.options);
        if !self.sieve.has(database, &name) {
            return Ok(());
        }
        let payload = match verified(&bytes, (database, &name)) {
            Err(error) if is_unsupported(&error) => {
                self.refuse((database, &name), error.into());
                return Ok(());
            }
            verified => verified?.0,
        };
        let (key, mut needs) =
            (Key { database, name, kind: payload.kind(), expires_at_ms }, Needs::default());
        payload.timed_items(BLOCK_LEN_MAX, |item, at| {
            needs.add(key.kind, item, at.filter(|_| !options.drops_field_expiry));
            Ok::<(), Error>(())
        })?;
        match self.sieve.admit(&key, &needs) {
            Ok(database) => {
                if needs.has_distant_time || expires_at_ms == Some(replay::MOVED_MS) {
                    self.notice(replay::MOVED);
                }
                self.actions.push(Action::Restore(Key { database, ..key }, bytes));
            }
            Err(error) => self.refuse((database, &key.name), error),
        }
        Ok(())
    }
}

/// The longest name among pairs of names and values.
fn longest(pairs: &[Vec<u8>]) -> &[u8] {
    pairs.iter().step_by(2).max_by_key(|name| name.len()).map_or(&[], |name| name)
}
