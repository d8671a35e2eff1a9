//! Requests to the leader, and its answers.
//!
//! A request that uses a database other than 0 has the kind [`WITH_DATABASE`] before its own. A leader with only one database
//! refuses it.

use crate::keyspace::tables::Slot;
use crate::keyspace::timers::Timer;
use crate::keyspace::view::Sweep;
use crate::receipts::{Id, Verdict};
use crate::settings::DATABASES;
use crate::waiters::wire::{Asking, Waiting};
use slotcask_format::Reason;
use slotcask_format::bytes::{Reader, Writer};
use slotcask_resp::Arguments;

/// Precedes the selected database and the real kind.
const WITH_DATABASE: u8 = 4;

/// Precedes the id of a user other than `default`, and then the database or the real kind. Only stores with users have
/// such requests, so every member knows them.
const WITH_USER: u8 = 0x41;

/// Precedes the token of a client that tracks with `NOLOOP`, and then the user, the database or the real kind.
const WITH_WRITER: u8 = 0x40;

/// The last byte of a transaction with a command that 0.2.0 lacks. A leader of that release would run the other commands;
/// with this byte, it refuses the request.
pub const NEWER_COMMANDS: u8 = 1;

/// The last byte of an answer that [is held](Answer::is_held).
const HELD: u8 = 2;

/// Adds the token of its client to a request. A leader of an earlier release refuses the result.
pub fn with_writer(request: &[u8], token: u64) -> Vec<u8> {
    let (resp3, rest) = request.split_at(1);
    [resp3, &[WITH_WRITER], &token.to_le_bytes(), rest].concat()
}

/// The token that [`with_writer`] has added.
pub fn writer(request: &[u8]) -> Option<u64> {
    let [_, WITH_WRITER, rest @ ..] = request else { return None };
    rest.first_chunk().copied().map(u64::from_le_bytes)
}

/// The header of a request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Head {
    /// The client uses version 3 of the protocol.
    pub resp3: bool,
    /// The selected database; `None` if no command uses another one than 0.
    pub db: Option<u8>,
    /// The id of the client's user; 0 for `default`, unless that user needs a stored password.
    pub user: u64,
    /// How the commands of the request run.
    pub kind: Kind,
}

/// How the commands of a request run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Kind {
    /// Runs the commands one after another.
    #[default]
    Each,
    /// Runs the commands as one transaction, unless a watched key has changed.
    Exec(Watched),
    /// Returns the versions of the keys that a `WATCH` command names.
    Watch,
    /// Runs a step of the sweeper. The answer is such a head with the next states.
    Sweep(Vec<(u64, Sweep)>),
    /// Runs one attempt of a blocking command.
    Attempt(Asking),
    /// Has no commands. The answer comes when the called waiters have been served.
    Settle,
    /// Ends receipts. The answer counts verdicts in place of commands.
    Verdicts(Vec<(Id, Verdict)>),
    /// Restarts the time of receipts, beside the log.
    Renew(Vec<Id>),
    /// Writes the sweeper's bookmark, or deletes it if the row is empty.
    Bookmark(Vec<u8>),
    /// Removes up to `count` expired fields from each key. The answer is empty, or an error.
    ExpireFields { count: u32, timers: Vec<Timer> },
}

/// Versions of watched keys, as reported by one leader process.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Watched {
    /// Random id of the leader's process. Versions from different processes cannot be compared.
    pub run: String,
    /// Databases, keys and their versions.
    pub keys: Vec<(u8, Vec<u8>, Option<u64>)>,
}

/// The answer to a request.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Answer {
    /// Number of commands that have run. The others must be sent again.
    pub done: usize,
    /// The answers to these commands, in the client's version of the protocol.
    pub replies: Vec<u8>,
    /// Versions for [`Kind::Watch`].
    pub watched: Watched,
    /// Messages that the commands have published, encoded as in `effects`. The client's member delivers them.
    pub messages: Vec<u8>,
    /// For [`Kind::Attempt`]: set in place of a reply if the client goes on waiting.
    pub waiting: Option<Waiting>,
    /// The attempt has popped elements, and has written the receipt that it asked for.
    pub has_receipt: bool,
    /// No command has run, because the first one waits for the move of its hash slot. Only groups have such answers.
    pub is_held: bool,
}

impl Kind {
    /// Returns whether the request needs the versions of the leader's keys.
    pub fn watches(&self) -> bool {
        match self {
            Self::Each | Self::Sweep(_) | Self::Attempt(_) | Self::Settle => false,
            Self::Verdicts(_) | Self::Renew(_) | Self::Bookmark(_) | Self::ExpireFields { .. } => {
                false
            }
            Self::Exec(watched) => !watched.keys.is_empty(),
            Self::Watch => true,
        }
    }
}

impl Watched {
    /// A watch that no leader accepts, so that `EXEC` runs nothing.
    pub fn broken() -> Self {
        Self { run: String::new(), keys: vec![(0, Vec::new(), None)] }
    }

    fn write(&self, out: &mut Writer) {
        out.bytes(self.run.as_bytes()).u32(self.keys.len() as u32);
        for (db, key, version) in &self.keys {
            out.bytes(key).u8(db << 4 | u8::from(version.is_some())).u64(version.unwrap_or(0));
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Reason> {
        let run = String::from_utf8_lossy(reader.bytes()?).into_owned();
        let count = reader.count("watched keys", 13)?;
        let key = |_| -> Result<_, Reason> {
            let (key, bits) = (reader.bytes()?.to_vec(), reader.u8()?);
            Ok((bits >> 4, key, (bits & 1 == 1).then_some(reader.u64()?)))
        };
        Ok(Self { run, keys: (0..count).map(key).collect::<Result<_, _>>()? })
    }
}

impl Head {
    /// Encodes the head of a request. Encoded commands follow it.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.u8(u8::from(self.resp3));
        if self.user != 0 {
            out.u8(WITH_USER).u64(self.user);
        }
        if let Some(db) = self.db {
            out.u8(WITH_DATABASE).u8(db);
        }
        match &self.kind {
            Kind::Each => drop(out.u8(1)),
            Kind::Exec(watched) => watched.write(out.u8(2)),
            Kind::Watch => drop(out.u8(3)),
            Kind::Attempt(asking) => match asking.receipt {
                None => asking.write(out.u8(6)),
                Some(id) => {
                    let confirms = asking.confirms.unwrap_or(0);
                    asking.write(out.u8(8).raw(&id.to_le_bytes()).raw(&confirms.to_le_bytes()));
                }
            },
            Kind::Verdicts(verdicts) => {
                out.u8(9).u32(verdicts.len() as u32);
                verdicts.iter().for_each(|(id, it)| _ = out.raw(&id.to_le_bytes()).u8(*it as u8));
            }
            Kind::Renew(ids) => {
                out.u8(10).u32(ids.len() as u32);
                ids.iter().for_each(|id| _ = out.raw(&id.to_le_bytes()));
            }
            Kind::Bookmark(row) => drop(out.u8(11).bytes(row)),
            Kind::ExpireFields { count, timers } => {
                out.u8(12).u32(*count).u32(timers.len() as u32);
                timers.iter().for_each(|it| _ = out.u8(it.slot.number()).bytes(&it.key));
            }
            Kind::Settle => drop(out.u8(7)),
            Kind::Sweep(sweeps) => {
                out.u8(5).u32(sweeps.len() as u32);
                sweeps.iter().for_each(|(id, sweep)| _ = out.u64(*id).u32(sweep.encode()));
            }
        }
        out.finish()
    }
}

/// Adds a command to a request. Returns the new length of the request.
pub fn add_command(request: &mut Vec<u8>, arguments: Arguments<'_>) -> usize {
    request.extend_from_slice(&(arguments.len() as u32).to_le_bytes());
    for argument in arguments.from(0) {
        request.extend_from_slice(&(argument.len() as u32).to_le_bytes());
        request.extend_from_slice(argument);
    }
    request.len()
}

/// The commands of a request, as ranges of its bytes.
#[derive(Debug, Default)]
pub struct Commands {
    places: Vec<(usize, usize)>,
    /// For each command, the index in `places` after its last argument.
    ends: Vec<usize>,
}

impl Commands {
    /// Iterates over the commands. `request` must be the bytes that they were decoded from.
    pub fn iter<'a>(&'a self, request: &'a [u8]) -> impl Iterator<Item = Arguments<'a>> + Clone {
        let begins = std::iter::once(&0).chain(&self.ends);
        let places = begins.zip(&self.ends).map(|(begin, end)| &self.places[*begin..*end]);
        places.map(|places| Arguments::new(request, places))
    }

    /// Number of commands.
    pub const fn len(&self) -> usize {
        self.ends.len()
    }
}

/// Returns the name of the first command of a request of [`Kind::Each`], without decoding the others.
pub fn first_name(request: &[u8]) -> Option<&[u8]> {
    let request = &request[writer(request).map_or(0, |_| 1 + size_of::<u64>())..];
    let has_user = request.get(1) == Some(&WITH_USER);
    let request = request.get(if has_user { 1 + size_of::<u64>() } else { 0 }..)?;
    let ([_, 1, command @ ..] | [_, WITH_DATABASE, _, 1, command @ ..]) = request else {
        return None;
    };
    Reader::new(command.get(size_of::<u32>()..)?).bytes().ok()
}

/// Decodes a request.
///
/// # Errors
/// The first rule that the bytes violate.
pub fn decode(request: &[u8]) -> Result<(Head, Commands), Reason> {
    let mut reader = Reader::new(request);
    let resp3 = reader.u8()? != 0;
    if writer(request).is_some() {
        reader.raw(1 + size_of::<u64>())?;
    }
    let (user, next) = match reader.u8()? {
        WITH_USER => (reader.u64()?, reader.u8()?),
        next => (0, next),
    };
    let (db, kind) = match next {
        WITH_DATABASE => (Some(reader.u8()?), reader.u8()?),
        kind => (None, kind),
    };
    if let Some(found @ DATABASES..) = db {
        return Err(Reason::Unknown { what: "database", found: found.into() });
    }
    let kind = match kind {
        1 => Kind::Each,
        2 => Kind::Exec(Watched::read(&mut reader)?),
        3 => Kind::Watch,
        5 => {
            let count = reader.count("sweeps", 12)?;
            let sweep = |_| Ok::<_, Reason>((reader.u64()?, Sweep::decode(reader.u32()?)));
            Kind::Sweep((0..count).map(sweep).collect::<Result<_, _>>()?)
        }
        6 => Kind::Attempt(Asking::read(&mut reader)?),
        7 => Kind::Settle,
        11 => Kind::Bookmark(reader.bytes()?.to_vec()),
        12 => {
            let (count, len) = (reader.u32()?, reader.count("timers", 5)?);
            let timer = |_| {
                Ok::<_, Reason>(Timer {
                    slot: Slot::of_keys(reader.u8()?),
                    key: reader.bytes()?.to_vec(),
                })
            };
            Kind::ExpireFields { count, timers: (0..len).map(timer).collect::<Result<_, _>>()? }
        }
        8 => {
            let receipt = Some(Id::from_le_bytes(reader.array()?));
            let confirms = Some(Id::from_le_bytes(reader.array()?)).filter(|id| *id != 0);
            Kind::Attempt(Asking { receipt, confirms, ..Asking::read(&mut reader)? })
        }
        9 => {
            let count = reader.count("verdicts", 17)?;
            let verdict = |_| {
                Ok::<_, Reason>((
                    Id::from_le_bytes(reader.array()?),
                    Verdict::decode(reader.u8()?)?,
                ))
            };
            Kind::Verdicts((0..count).map(verdict).collect::<Result<_, _>>()?)
        }
        10 => {
            let count = reader.count("receipts", 16)?;
            let id = |_| reader.array().map(Id::from_le_bytes);
            Kind::Renew((0..count).map(id).collect::<Result<_, _>>()?)
        }
        found => return Err(Reason::Unknown { what: "kind of a request", found: found.into() }),
    };
    let mut commands = Commands::default();
    while !matches!(request[request.len() - reader.remaining()..], [] | [NEWER_COMMANDS]) {
        for _ in 0..reader.count("arguments", 4)? {
            let argument = reader.bytes()?.len();
            let end = request.len() - reader.remaining();
            commands.places.push((end - argument, end));
        }
        commands.ends.push(commands.places.len());
    }
    Ok((Head { resp3, db, user, kind }, commands))
}

impl Answer {
    /// Encodes the answer.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Writer::new();
        out.u32(self.done as u32).bytes(&self.replies).bytes(&self.messages);
        self.watched.write(&mut out);
        match &self.waiting {
            Some(waiting) => waiting.write(&mut out),
            None if self.has_receipt => _ = out.u8(1),
            None if self.is_held => _ = out.u8(HELD),
            None => {}
        }
        out.finish()
    }

    /// Decodes an answer.
    ///
    /// # Errors
    /// The first rule that the bytes violate.
    pub fn decode(bytes: &[u8]) -> Result<Self, Reason> {
        let mut reader = Reader::new(bytes);
        let (done, replies) = (reader.u32()? as usize, reader.bytes()?.to_vec());
        let messages = reader.bytes()?.to_vec();
        let watched = Watched::read(&mut reader)?;
        let flag = if reader.remaining() == 1 { reader.u8()? } else { 0 };
        let (has_receipt, is_held) = (flag != 0 && flag != HELD, flag == HELD);
        let waiting = (reader.remaining() > 0).then(|| Waiting::read(&mut reader)).transpose()?;
        reader.finish()?;
        Ok(Self { done, replies, watched, messages, waiting, has_receipt, is_held })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_answers_are_what_they_were() {
        let keys = vec![(0, b"k".to_vec(), Some(3)), (15, b"".to_vec(), None)];
        let watched = Watched { run: "1f".to_owned(), keys };
        let sweep = Kind::Sweep(vec![(7, Sweep::From(3)), (8, Sweep::Alive), (9, Sweep::Gone)]);
        let pop =
            Kind::Attempt(Asking { receipt: Some(2), confirms: Some(1), ..Asking::default() });
        let verdicts = Kind::Verdicts(vec![(1, Verdict::Confirm), (2, Verdict::Expire)]);
        let (exec, renew) = (Kind::Exec(watched.clone()), Kind::Renew(vec![3, 4]));
        let kinds =
            [Kind::Each, exec, Kind::Watch, sweep, pop, verdicts, renew, Kind::Bookmark(vec![1])];
        let callers = [(None, 0), (Some(3), 0), (None, 7), (Some(3), u64::MAX)];
        for (kind, (db, user)) in kinds.iter().flat_map(|it| callers.map(|by| (it.clone(), by))) {
            let head = Head { resp3: true, db, user, kind };
            let mut request = head.encode();
            add_command(&mut request, Arguments::new(b"setk", &[(0, 3), (3, 4), (4, 4)]));
            add_command(&mut request, Arguments::new(b"ping", &[(0, 4)]));
            let (found, commands) = decode(&request).unwrap();
            assert_eq!(first_name(&request), (head.kind == Kind::Each).then_some(&b"set"[..]));
            let words: Vec<Vec<&[u8]>> =
                commands.iter(&request).map(|command| command.from(0).collect()).collect();
            assert_eq!((found, commands.len()), (head, 2));
            assert_eq!(words, [vec![&b"set"[..], b"k", b""], vec![b"ping"]]);
            assert!(decode(&request[..request.len() - 1]).is_err());
        }
        let answer = Answer {
            done: 2,
            replies: b"+OK\r\n".to_vec(),
            watched,
            messages: vec![7],
            waiting: None,
            has_receipt: true,
            is_held: false,
        };
        assert_eq!(Answer::decode(&answer.encode()), Ok(answer));
    }
}
