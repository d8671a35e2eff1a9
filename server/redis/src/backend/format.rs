//! Requests to the leader, and its answers.
//!
//! A request that uses a database other than 0 has the kind [`WITH_DATABASE`] before its own. A leader with only one database
//! refuses it.

use crate::effects::notice::Wire;
use crate::keyspace::tables::Slot;
use crate::keyspace::timers::Timer;
use crate::keyspace::view::Sweep;
use crate::receipts::{Id, Verdict};
use crate::settings::DATABASES;
use crate::waiters::wire::{Asking, Waiting};
use slotcask_format::bytes::{Reader, Writer};
use slotcask_format::field::Field;
use slotcask_format::{Reason, field, fields, kinds};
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
}

kinds! { Kind, "kind of a request":
    1 => Each,
    2 => Exec(watched),
    3 => Watch,
    5 => Sweep(sweeps),
    7 => Settle,
    9 => Verdicts(verdicts),
    10 => Renew(ids),
    11 => Bookmark(row),
    12 => ExpireFields { count, timers },
    else Attempt
}

kinds! { Verdict, "verdict": 0 => Confirm, 1 => Return, 2 => Expire, }

fields! {
    Watched { run, keys }
    Timer { slot, key }
}

field!([Sweep], |it, out| it.number().write(out), |reader| reader.u32().map(Self::of_number));
field!([Slot], |it, out| it.number().write(out), |reader| reader.u8().map(Self::of_keys));

field!(
    [(u8, Vec<u8>, Option<u64>)],
    |(db, key, version), out| {
        key.write(out);
        (db << 4 | u8::from(version.is_some()), version.unwrap_or(0)).write(out)
    },
    |reader| {
        let (key, bits) = (reader.bytes()?.to_vec(), reader.u8()?);
        Ok((bits >> 4, key, (bits & 1 == 1).then_some(reader.u64()?)))
    }
);

impl Head {
    /// Encodes the head of a request. Encoded commands follow it.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(8);
        out.push(u8::from(self.resp3));
        if self.user != 0 {
            out.push(WITH_USER);
            out.extend(self.user.to_le_bytes());
        }
        if let Some(db) = self.db {
            out.extend([WITH_DATABASE, db]);
        }
        self.kind.write(&mut out);
        out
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

/// Takes the next byte if it is `mark`.
fn skip(reader: &mut Reader<'_>, mark: u8) -> bool {
    reader.clone().u8() == Ok(mark) && reader.u8().is_ok()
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
    let user = if skip(&mut reader, WITH_USER) { reader.u64()? } else { 0 };
    let db = skip(&mut reader, WITH_DATABASE).then(|| reader.u8()).transpose()?;
    if let Some(found @ DATABASES..) = db {
        return Err(Reason::Unknown { what: "database", found: found.into() });
    }
    let kind = Kind::read(&mut reader)?;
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
        let mut out = out.finish();
        self.watched.write(&mut out);
        match &self.waiting {
            Some(waiting) => waiting.write(&mut out),
            None if self.has_receipt => out.push(1),
            None if self.is_held => out.push(HELD),
            None => {}
        }
        out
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
