//! The state of a group, and the checks before each change. Uses neither disk nor locks.

use crate::error::{Error, Result};
use crate::ids::{Entry, LogId, Vote};
use crate::log::index::Index;
use bytes::Bytes;
use slotcask_format::mutants;

/// State of a group without its entries. It includes accepted writes that are not yet durable.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LogState {
    /// Saved vote.
    pub vote: Option<Vote>,
    /// Last entry; the last purged one if the log has no entries.
    pub last: Option<LogId>,
    /// Last entry known to be committed.
    pub committed: Option<LogId>,
    /// Last purged entry.
    pub purged: Option<LogId>,
    /// Data of the application.
    pub user_data: Option<Bytes>,
}

/// State of a group, and the locations of its entries.
#[derive(Debug, Default)]
pub(crate) struct GroupState {
    pub state: LogState,
    pub entries: Index,
    /// Segment of the newest state record. The group needs no segment that is older than both this segment and the
    /// segment of its oldest entry.
    pub stated: u64,
}

impl GroupState {
    /// Required index of the next entry; `None` if any is allowed.
    fn next(&self) -> Option<u64> {
        self.state.last.map(|last| last.index + 1)
    }

    pub(crate) fn check_vote(&self, given: Vote) -> Result<()> {
        match self.state.vote {
            Some(saved) if !given.may_follow(&saved) => Err(Error::VoteReversal { saved, given }),
            _ => Ok(()),
        }
    }

    pub(crate) fn check_append(&self, entries: &[Entry]) -> Result<()> {
        let mut last = self.state.last;
        for given in entries.iter().map(|entry| entry.id) {
            if let Some(last) = last {
                if given.index > last.index + 1 {
                    return Err(Error::Gap { expected: last.index + 1, given: given.index });
                }
                if given.index <= last.index || given.term < last.term {
                    return Err(Error::LogIdReversal { last, given });
                }
            }
            last = Some(given);
        }
        Ok(())
    }

    /// Checks a truncation from index `from` on, and returns the id of the last remaining entry. The outer `None` means
    /// that there is nothing to remove.
    pub(crate) fn check_truncate(&self, from: u64) -> Result<Option<Option<LogId>>> {
        if let Some(committed) = self.state.committed
            && from <= committed.index
        {
            return Err(Error::TruncateCommitted { committed, from });
        }
        let purged = self.state.purged;
        if from > self.next().unwrap_or(0) || purged.is_some_and(|purged| from <= purged.index) {
            return Err(self.not_found(from));
        }
        if self.entries.is_empty() || from >= self.entries.end() {
            return Ok(None);
        }
        let before = from.checked_sub(1).and_then(|before| self.entries.id(before));
        Ok(Some(before.or(purged)))
    }

    /// Returns true if a purge up to `upto` removes entries.
    pub(crate) fn check_purge(&self, upto: LogId) -> Result<bool> {
        let conflict = |stored| Err(Error::Conflict { stored, given: upto });
        if let Some(purged) = self.state.purged
            && upto.index <= purged.index
        {
            let is_same = upto.index < purged.index || upto == purged;
            return if is_same { Ok(false) } else { conflict(purged) };
        }
        match (self.entries.id(upto.index), self.state.last) {
            (Some(stored), _) if stored != upto => conflict(stored),
            (None, Some(last)) if upto.index > last.index && upto.term < last.term => {
                Err(Error::LogIdReversal { last, given: upto })
            }
            _ => Ok(true),
        }
    }

    /// Checks a commit. Returns true if `given` advances the last known commit.
    pub(crate) fn check_commit(&self, given: LogId) -> Result<bool> {
        let last = self.state.last;
        if last.is_none_or(|last| given.index > last.index) {
            return Err(Error::CommitBeyondLast { last, given });
        }
        self.check_id(given)?;
        // Purged entries were committed. Ids are compared by index: an earlier entry of a later term has the greater id.
        let known = [self.state.committed, self.state.purged].into_iter().flatten();
        match known.max_by_key(|id| id.index) {
            Some(last) if given.index < last.index => Err(Error::LogIdReversal { last, given }),
            _ => Ok(self.state.committed != Some(given)),
        }
    }

    /// Refuses an id whose term differs from that of the known entry at its index.
    fn check_id(&self, given: LogId) -> Result<()> {
        let known = [self.state.committed, self.state.purged].into_iter().flatten();
        let known = known.chain(self.entries.id(given.index));
        match known.into_iter().find(|stored| stored.index == given.index && *stored != given) {
            Some(stored) => Err(Error::Conflict { stored, given }),
            None => Ok(()),
        }
    }

    /// Checks that `state` may replace the current one.
    pub(crate) fn check_state(&self, state: &LogState) -> Result<()> {
        let bad = |reason: String| Err(Error::StateMismatch { reason });
        let (last, purged) = (state.last, state.purged);
        if self.entries.is_empty() {
            if last != purged {
                return bad(format!(
                    "the log has no entries, so the last purged one must be {last:?}, not {purged:?}"
                ));
            }
        } else if (last, purged) != (self.state.last, self.state.purged) {
            let (first, end) = (self.entries.first(), self.entries.end());
            return bad(format!(
                "the log has entries from {first} up to, not including, {end}, but not those after {purged:?} up to {last:?}"
            ));
        }
        match state.committed {
            Some(given) if last.is_none_or(|last| given.index > last.index) => {
                Err(Error::CommitBeyondLast { last, given })
            }
            Some(given) => match self.entries.id(given.index).or(purged) {
                Some(stored) if stored.index == given.index && stored != given => {
                    Err(Error::Conflict { stored, given })
                }
                _ => Ok(()),
            },
            None => Ok(()),
        }
    }

    pub(crate) fn not_found(&self, index: u64) -> Error {
        let end = self.next().unwrap_or(0);
        let first = if self.entries.is_empty() { end } else { self.entries.first() };
        Error::IndexNotFound { index, first, end }
    }

    /// Notes that all entries up to `upto` are purged. The caller removes the entries.
    pub(crate) fn note_purge(&mut self, upto: LogId) {
        self.state.purged = Some(upto);
        if self.state.last.is_none_or(|last| last.index <= upto.index)
            && !mutants::active("raft_purge_keeps_last")
        {
            self.state.last = Some(upto);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::index::Place;

    fn id(term: u64, index: u64) -> LogId {
        LogId::new(term, index)
    }

    /// Entries 3 to 7: of term 1 up to 5, then of term 2. Entry 2 is purged, and 4 is committed.
    fn group() -> GroupState {
        let mut group = GroupState::default();
        for index in 3..8 {
            let id = id(1 + u64::from(index > 5), index);
            group.entries.push(id, Place { generation: 1, offset: 8 * index, size: 8 });
        }
        group.state.purged = Some(id(1, 2));
        group.state.committed = Some(id(1, 4));
        group.state.last = Some(id(2, 7));
        group
    }

    fn entries(ids: &[(u64, u64)]) -> Vec<Entry> {
        ids.iter().map(|(term, index)| Entry::new(id(*term, *index), "")).collect()
    }

    #[test]
    fn entries_follow_one_another() {
        let group = group();
        group.check_append(&entries(&[(2, 8), (2, 9), (5, 10)])).unwrap();
        GroupState::default().check_append(&entries(&[(0, 0)])).unwrap();
        GroupState::default().check_append(&entries(&[(4, 90)])).unwrap();
        for bad in [&[(2, 9)][..], &[(2, 8), (2, 10)]] {
            let error = group.check_append(&entries(bad)).unwrap_err();
            assert!(matches!(error, Error::Gap { .. }), "{error}");
        }
        for bad in [&[(2, 7)][..], &[(1, 8)], &[(3, 8), (2, 9)], &[(3, 8), (3, 8)]] {
            let error = group.check_append(&entries(bad)).unwrap_err();
            assert!(matches!(error, Error::LogIdReversal { .. }), "{error}");
        }
    }

    #[test]
    fn what_is_committed_is_not_truncated() {
        let group = group();
        assert_eq!(group.check_truncate(8).unwrap(), None);
        assert_eq!(group.check_truncate(6).unwrap(), Some(Some(id(1, 5))));
        assert!(matches!(group.check_truncate(4), Err(Error::TruncateCommitted { .. })));
        let error = group.check_truncate(9).unwrap_err();
        assert!(matches!(error, Error::IndexNotFound { index: 9, first: 3, end: 8 }), "{error}");
        let free = GroupState { state: LogState { committed: None, ..group.state }, ..group };
        assert_eq!(free.check_truncate(3).unwrap(), Some(Some(id(1, 2))));
        assert!(matches!(free.check_truncate(2), Err(Error::IndexNotFound { .. })));
        assert_eq!(GroupState::default().check_truncate(0).unwrap(), None);
    }

    #[test]
    fn a_purge_names_entries_that_are_there_or_lie_ahead() {
        let group = group();
        for (upto, changes) in
            [(id(1, 2), false), (id(9, 1), false), (id(1, 5), true), (id(2, 90), true)]
        {
            assert_eq!(group.check_purge(upto).unwrap(), changes, "{upto}");
        }
        for bad in [id(2, 2), id(2, 5), id(1, 6)] {
            assert!(matches!(group.check_purge(bad), Err(Error::Conflict { .. })), "{bad}");
        }
        assert!(matches!(group.check_purge(id(1, 8)), Err(Error::LogIdReversal { .. })));
    }

    #[test]
    fn only_entries_that_are_there_are_committed() {
        let group = group();
        assert!(group.check_commit(id(2, 7)).unwrap());
        assert!(!group.check_commit(id(1, 4)).unwrap());
        assert!(matches!(group.check_commit(id(2, 8)), Err(Error::CommitBeyondLast { .. })));
        assert!(matches!(group.check_commit(id(1, 6)), Err(Error::Conflict { .. })));
        assert!(matches!(group.check_commit(id(1, 3)), Err(Error::LogIdReversal { .. })));
    }

    #[test]
    fn a_state_fits_to_the_entries() {
        let group = group();
        let vote = Some(Vote::new(9, 1));
        group.check_state(&LogState { vote, ..group.state.clone() }).unwrap();
        let short = LogState { last: Some(id(2, 6)), ..group.state.clone() };
        assert!(matches!(group.check_state(&short), Err(Error::StateMismatch { .. })));
        let moved =
            LogState { last: Some(id(4, 9)), purged: Some(id(4, 9)), ..LogState::default() };
        GroupState::default().check_state(&moved).unwrap();
        assert!(GroupState::default().check_state(&short).is_err());
    }
}
