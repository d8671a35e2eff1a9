//! The key of a log record. It encodes a command for the record's group.

use crate::ids::{LogId, Vote};
use slotcask_format::Reason;
use zerocopy::little_endian::U64;
use zerocopy::{FromBytes, IntoBytes};

slotcask_format::layout! {
    /// Key of a record.
    CommandHeader = 24 {
        kind: u8 = "1 entry, 2 vote, 3 truncate, 4 purge, 5 commit, 6 user data, 7 state, 8 entry written again; 0 is reserved",
        flags: u8 = "1 the id is there (truncate: the entry that is last then; vote: the node); 2 committed (vote)",
        reserved: [u8; 6] = "zero",
        term: U64 = "term of the id or the vote",
        index: U64 = "index of the id, or the node of the vote",
    }
}

/// The id is present.
const FLAG_SOME: u8 = 1;
/// The vote is committed.
const FLAG_COMMITTED: u8 = 2;

/// Kinds of commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Kind {
    /// Appends the entry in the record's value.
    Entry = 1,
    /// Saves a vote.
    Vote = 2,
    /// Removes all entries after an id.
    Truncate = 3,
    /// Removes all entries up to an id.
    Purge = 4,
    /// Commits all entries up to an id.
    Commit = 5,
    /// Saves the user data in the record's value.
    UserData = 6,
    /// Replaces the group's state but not its entries. The value is a [`super::StateBody`] followed by user data.
    State = 7,
    /// Rewrites an existing entry, so that its older record can be freed.
    Moved = 8,
}

/// A decoded key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Command {
    /// [`Kind::Entry`].
    Entry(LogId),
    /// [`Kind::Vote`].
    Vote(Vote),
    /// [`Kind::Truncate`], with the last entry that remains.
    Truncate(Option<LogId>),
    /// [`Kind::Purge`].
    Purge(LogId),
    /// [`Kind::Commit`].
    Commit(LogId),
    /// [`Kind::UserData`].
    UserData,
    /// [`Kind::State`].
    State,
    /// [`Kind::Moved`].
    Moved(LogId),
}

impl Command {
    /// Encodes the key.
    #[must_use]
    pub fn encode(&self) -> [u8; CommandHeader::SIZE] {
        let of = |kind: Kind, id: Option<LogId>| {
            let LogId { term, index } = id.unwrap_or_default();
            (kind, if id.is_some() { FLAG_SOME } else { 0 }, term, index)
        };
        let (kind, flags, term, index) = match *self {
            Self::Entry(id) => of(Kind::Entry, Some(id)),
            Self::Vote(vote) => {
                let node = if vote.node.is_some() { FLAG_SOME } else { 0 };
                let committed = if vote.committed { FLAG_COMMITTED } else { 0 };
                (Kind::Vote, node | committed, vote.term, vote.node.unwrap_or(0))
            }
            Self::Truncate(last) => of(Kind::Truncate, last),
            Self::Purge(id) => of(Kind::Purge, Some(id)),
            Self::Commit(id) => of(Kind::Commit, Some(id)),
            Self::UserData => of(Kind::UserData, None),
            Self::State => of(Kind::State, None),
            Self::Moved(id) => of(Kind::Moved, Some(id)),
        };
        let header = CommandHeader {
            kind: kind as u8,
            flags,
            reserved: [0; 6],
            term: U64::new(term),
            index: U64::new(index),
        };
        let mut key = [0; CommandHeader::SIZE];
        key.copy_from_slice(header.as_bytes());
        key
    }

    /// Decodes a key.
    ///
    /// # Errors
    /// The first rule that the key violates.
    pub fn decode(key: &[u8]) -> Result<Self, Reason> {
        let (expected, found) = (CommandHeader::SIZE as u64, key.len() as u64);
        let Ok(header) = CommandHeader::read_from_bytes(key) else {
            return Err(Reason::Mismatch { what: "bytes of a command", expected, found });
        };
        if header.reserved != [0; 6] {
            return Err(Reason::Reserved { what: "command" });
        }
        let id = LogId::new(header.term.get(), header.index.get());
        let unknown = |what, found: u8| Err(Reason::Unknown { what, found: u64::from(found) });
        let some = header.flags == FLAG_SOME;
        let none = header.flags == 0 && id == LogId::default();
        Ok(match header.kind {
            1 if some => Self::Entry(id),
            2 if header.flags & !(FLAG_SOME | FLAG_COMMITTED) == 0 => Self::Vote(Vote {
                term: id.term,
                node: (header.flags & FLAG_SOME != 0).then_some(id.index),
                committed: header.flags & FLAG_COMMITTED != 0,
            }),
            3 if some || none => Self::Truncate(some.then_some(id)),
            4 if some => Self::Purge(id),
            5 if some => Self::Commit(id),
            6 if none => Self::UserData,
            7 if none => Self::State,
            8 if some => Self::Moved(id),
            1..=8 => return unknown("flags of a command", header.flags),
            kind => return unknown("kind of a command", kind),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_is_what_it_was() {
        let id = LogId::new(3, 9);
        let vote = Vote { term: 4, node: None, committed: true };
        for command in [
            Command::Entry(id),
            Command::Vote(vote),
            Command::Vote(Vote::new(5, 0)),
            Command::Truncate(None),
            Command::Truncate(Some(id)),
            Command::Purge(LogId::default()),
            Command::Commit(id),
            Command::UserData,
            Command::State,
            Command::Moved(id),
        ] {
            assert_eq!(Command::decode(&command.encode()), Ok(command));
        }
    }

    #[test]
    fn what_is_no_command_is_refused() {
        assert!(Command::decode(&[0; CommandHeader::SIZE]).is_err());
        assert!(Command::decode(&[1; 23]).is_err());
        let whole = Command::Entry(LogId::new(1, 1)).encode();
        for (at, byte) in [(0, 9), (1, 0), (1, 3), (2, 1), (7, 1)] {
            let mut bytes = whole;
            bytes[at] = byte;
            assert!(Command::decode(&bytes).is_err(), "byte {at} is {byte}");
        }
    }
}
