//! Raft's basic types, independent of any consensus library.

use bytes::Bytes;
use std::fmt;

/// Id of a Raft group. Many groups share one log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct GroupId(pub u32);

/// Id of an entry: the term of the leader that proposed it, and its index. Ids are ordered by term first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct LogId {
    /// Term of the leader that proposed the entry.
    pub term: u64,
    /// Position in the log of its group.
    pub index: u64,
}

impl LogId {
    /// Creates the id of the entry at `index`, proposed by the leader of `term`.
    #[must_use]
    pub const fn new(term: u64, index: u64) -> Self {
        Self { term, index }
    }
}

impl fmt::Display for LogId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.term, self.index)
    }
}

/// The newest term that a node knows, and its vote in that term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Vote {
    /// The newest known term.
    pub term: u64,
    /// The node that got the vote; `None` if the node has not voted in this term.
    pub node: Option<u64>,
    /// True if a majority is known to have voted for the node, which makes it the leader.
    pub committed: bool,
}

impl Vote {
    /// A vote for `node` in `term`.
    #[must_use]
    pub const fn new(term: u64, node: u64) -> Self {
        Self { term, node: Some(node), committed: false }
    }

    /// True when this vote may replace `earlier`: it has a later term, repeats the vote, or reports the winner of the term.
    #[must_use]
    pub fn may_follow(&self, earlier: &Self) -> bool {
        let agrees = earlier.node.is_none() || self.node == earlier.node;
        let is_won = self.committed && !earlier.committed;
        self.term > earlier.term
            || (self.term == earlier.term
                && (is_won || (agrees && self.committed >= earlier.committed)))
    }
}

impl fmt::Display for Vote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.node {
            Some(node) => write!(f, "term {} for node {node}", self.term)?,
            None => write!(f, "term {} for nobody", self.term)?,
        }
        if self.committed { f.write_str(", committed") } else { Ok(()) }
    }
}

/// One entry of a group's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// Id of the entry.
    pub id: LogId,
    /// Content, opaque to the log.
    pub payload: Bytes,
}

impl Entry {
    /// Creates an entry.
    #[must_use]
    pub fn new(id: LogId, payload: impl Into<Bytes>) -> Self {
        Self { id, payload: payload.into() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_votes_once_in_a_term() {
        let given = Vote::new(3, 1);
        let won = Vote { committed: true, ..given };
        let seen = Vote { term: 3, node: None, committed: false };
        assert!(given.may_follow(&given) && won.may_follow(&given) && given.may_follow(&seen));
        assert!(Vote::new(4, 2).may_follow(&won));
        let lost = Vote { committed: true, ..Vote::new(3, 2) };
        assert!(lost.may_follow(&given) && !lost.may_follow(&won));
        for refused in [Vote::new(3, 2), Vote::new(2, 1), seen] {
            assert!(!refused.may_follow(&given), "{refused}");
        }
        assert!(!given.may_follow(&won));
    }
}
