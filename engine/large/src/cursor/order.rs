//! Finds the source with the next row, in a tree of losers.
//!
//! Each node holds the source that lost the comparison there. A new row of the winner meets one
//! node of each level. The layers of a random load interleave at random, so a branch on the result
//! would be mispredicted half of the time.

use super::source::Source;
use std::cmp::Ordering;
use std::hint::select_unpredictable;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    HasRow,
    /// A newer source has a row with the same key.
    Outdated,
    Ended,
}

/// The order of the current rows of sources. Among equal keys, the newest source is first.
#[derive(Debug, Default)]
pub(super) struct Order {
    /// For each source, the head of its key, inverted in a descending scan. Ended sources have the
    /// highest rank, and so have the leaves that fill the tree to a power of two.
    ranks: Vec<u128>,
    states: Vec<State>,
    /// The root is at 1. Place 0 is unused.
    losers: Vec<usize>,
    first: usize,
    /// Number of sources that have not ended.
    running: usize,
    descending: bool,
}

impl Order {
    /// Orders sources that stand at their first rows, if they have any.
    pub(super) fn new(sources: &[Source], descending: bool) -> Self {
        let leaves = sources.len().next_power_of_two();
        let mut order = Self {
            ranks: vec![u128::MAX; leaves],
            states: vec![State::Ended; leaves],
            losers: vec![0; leaves],
            first: 0,
            running: 0,
            descending,
        };
        for (number, source) in sources.iter().enumerate().filter(|(_, it)| it.has_row()) {
            order.ranks[number] = order.rank(source);
            order.states[number] = State::HasRow;
            order.running += 1;
        }
        order.first = order.play(sources, 1);
        order
    }

    /// Fills a subtree, and returns its winner.
    fn play(&mut self, sources: &[Source], node: usize) -> usize {
        if let Some(source) = node.checked_sub(self.ranks.len()) {
            return source;
        }
        let (one, other) = (self.play(sources, 2 * node), self.play(sources, 2 * node + 1));
        let other_wins = self.wins(sources, other, (one, self.ranks[one]));
        self.losers[node] = if other_wins { one } else { other };
        if other_wins { other } else { one }
    }

    /// The source with the next row. Meaningless if all have ended.
    #[inline(always)]
    pub(super) const fn first(&self) -> usize {
        self.first
    }

    #[inline(always)]
    pub(super) const fn is_empty(&self) -> bool {
        self.running == 0
    }

    /// Returns whether a newer source had a row with the first key.
    #[inline(always)]
    pub(super) fn is_outdated(&self) -> bool {
        self.states[self.first] == State::Outdated
    }

    /// Finds the next row after the first source has moved.
    #[inline(always)]
    pub(super) fn settle(&mut self, sources: &[Source], has_row: bool) {
        let mut first = self.first;
        self.states[first] = if has_row { State::HasRow } else { State::Ended };
        if has_row && self.running == 1 {
            return;
        }
        self.running -= usize::from(!has_row);
        let mut rank = if has_row { self.rank(&sources[first]) } else { u128::MAX };
        self.ranks[first] = rank;
        let mut node = (self.ranks.len() + first) / 2;
        while node > 0 {
            let other = self.losers[node];
            let (other_rank, wins) = (self.ranks[other], self.wins(sources, other, (first, rank)));
            self.losers[node] = select_unpredictable(wins, first, other);
            first = select_unpredictable(wins, other, first);
            rank = select_unpredictable(wins, other_rank, rank);
            node /= 2;
        }
        self.first = first;
    }

    #[inline(always)]
    const fn rank(&self, source: &Source) -> u128 {
        if self.descending { !source.head() } else { source.head() }
    }

    #[inline(always)]
    fn wins(&mut self, sources: &[Source], one: usize, (other, rank): (usize, u128)) -> bool {
        if self.ranks[one] == rank {
            self.wins_tie(sources, one, other)
        } else {
            self.ranks[one] < rank
        }
    }

    /// Compares whole keys. An older row loses against a newer one of its key before it can be the
    /// first, so this finds all outdated rows.
    #[inline(never)]
    fn wins_tie(&mut self, sources: &[Source], one: usize, other: usize) -> bool {
        if self.states[one] == State::Ended || self.states[other] == State::Ended {
            return self.states[one] != State::Ended;
        }
        match sources[one].key().cmp(sources[other].key()) {
            Ordering::Equal => {
                self.states[one.max(other)] = State::Outdated;
                one < other
            }
            order => order.is_lt() != self.descending,
        }
    }
}
