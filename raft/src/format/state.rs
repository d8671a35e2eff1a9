//! The state of a group, without its entries, as one value.

use crate::ids::{LogId, Vote};
use crate::log::LogState;
use bytes::Bytes;
use slotcask_format::Reason;
use zerocopy::little_endian::U64;
use zerocopy::{FromBytes, IntoBytes};

slotcask_format::layout! {
    /// Value of a state record; user data follows.
    StateBody = 80 {
        there: U64 = "1 vote, 2 node of the vote, 4 vote committed, 8 last, 16 committed, 32 purged, 64 user data",
        vote_term: U64 = "term of the vote",
        vote_node: U64 = "node that got the vote",
        last_term: U64 = "last entry: its term",
        last_index: U64 = "and index",
        committed_term: U64 = "last committed entry: its term",
        committed_index: U64 = "and index",
        purged_term: U64 = "last purged entry: its term",
        purged_index: U64 = "and index",
        first_index: U64 = "index of the first entry; without entries the one after the last",
    }
}

const VOTE: u64 = 1;
const NODE: u64 = 2;
const VOTE_COMMITTED: u64 = 4;
const LAST: u64 = 8;
const COMMITTED: u64 = 16;
const PURGED: u64 = 32;
const USER_DATA: u64 = 64;

/// Encodes the state of a group. `first` is the index of its first entry.
#[must_use]
pub fn encode_state(state: &LogState, first: u64) -> Vec<u8> {
    let mut there = 0;
    let mut flag = |bit: u64, is: bool| there |= if is { bit } else { 0 };
    flag(VOTE, state.vote.is_some());
    flag(NODE, state.vote.is_some_and(|vote| vote.node.is_some()));
    flag(VOTE_COMMITTED, state.vote.is_some_and(|vote| vote.committed));
    flag(LAST, state.last.is_some());
    flag(COMMITTED, state.committed.is_some());
    flag(PURGED, state.purged.is_some());
    flag(USER_DATA, state.user_data.is_some());
    let of = |id: Option<LogId>| {
        let id = id.unwrap_or_default();
        (U64::new(id.term), U64::new(id.index))
    };
    let (last_term, last_index) = of(state.last);
    let (committed_term, committed_index) = of(state.committed);
    let (purged_term, purged_index) = of(state.purged);
    let body = StateBody {
        there: U64::new(there),
        vote_term: U64::new(state.vote.map_or(0, |vote| vote.term)),
        vote_node: U64::new(state.vote.and_then(|vote| vote.node).unwrap_or(0)),
        last_term,
        last_index,
        committed_term,
        committed_index,
        purged_term,
        purged_index,
        first_index: U64::new(first),
    };
    let mut bytes = body.as_bytes().to_vec();
    bytes.extend_from_slice(state.user_data.as_deref().unwrap_or_default());
    bytes
}

/// Decodes the value of a state record: the state, and the index of the first entry.
///
/// # Errors
/// The first rule that the value violates.
pub fn decode_state(value: &[u8]) -> Result<(LogState, u64), Reason> {
    let Ok((body, data)) = StateBody::read_from_prefix(value) else {
        let (expected, found) = (StateBody::SIZE as u64, value.len() as u64);
        return Err(Reason::Short { expected, found });
    };
    let there = body.there.get();
    let has = |bit: u64| there & bit != 0;
    let is_known = there < 2 * USER_DATA && (has(VOTE) || !(has(NODE) || has(VOTE_COMMITTED)));
    if !is_known || (!has(USER_DATA) && !data.is_empty()) {
        return Err(Reason::Unknown { what: "parts of a state", found: there });
    }
    let id = |bit, term: U64, index: U64| has(bit).then(|| LogId::new(term.get(), index.get()));
    let state = LogState {
        vote: has(VOTE).then(|| Vote {
            term: body.vote_term.get(),
            node: has(NODE).then(|| body.vote_node.get()),
            committed: has(VOTE_COMMITTED),
        }),
        last: id(LAST, body.last_term, body.last_index),
        committed: id(COMMITTED, body.committed_term, body.committed_index),
        purged: id(PURGED, body.purged_term, body.purged_index),
        user_data: has(USER_DATA).then(|| Bytes::copy_from_slice(data)),
    };
    Ok((state, body.first_index.get()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_state_is_what_it_was() {
        let id = |index| Some(LogId::new(2, index));
        let whole = LogState {
            vote: Some(Vote { term: 9, node: Some(4), committed: true }),
            last: id(7),
            committed: id(6),
            purged: id(5),
            user_data: Some(Bytes::from_static(b"mine")),
        };
        let unvoted = Vote { term: 3, node: None, committed: false };
        let part = LogState { vote: Some(unvoted), purged: None, user_data: None, ..whole.clone() };
        let empty = LogState { user_data: Some(Bytes::new()), ..LogState::default() };
        for state in [whole, part, empty, LogState::default()] {
            assert_eq!(decode_state(&encode_state(&state, 6)), Ok((state, 6)));
        }
        assert!(decode_state(&[0; 79]).is_err());
        assert!(decode_state(&[255; 90]).is_err());
    }
}
