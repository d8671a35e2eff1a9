//! Sorting for the loading of trees. Keys are sorted in batches, and the resulting runs are merged. A merge frees its
//! runs while it builds the tree, so loading needs little more memory than the tree.

use crate::keys::{common_len, word_of};
use std::hint::select_unpredictable;

/// All batches that are sorted at the same time hold about this part of the keys.
pub const BATCH_PART: usize = 32;

/// The number of a key or run, after its sort word: the first eight bytes of the key after the common prefix, as an
/// integer.
type Worded = (u64, u32);

/// Returns the numbers below `count` in the order of their keys.
pub(crate) fn sorted<'k>(
    count: usize,
    key: impl Fn(usize) -> &'k [u8],
) -> impl ExactSizeIterator<Item = usize> + Clone {
    let same = same_len((0..count).map(&key));
    let mut order: Vec<Worded> =
        (0..count).map(|at| (word_of(&key(at)[same..]), at as u32)).collect();
    order.sort_unstable_by_key(|(word, _)| *word);
    for tied in order.chunk_by_mut(|a, b| a.0 == b.0).filter(|tied| tied.len() > 1) {
        // The tied keys may share many more bytes.
        let same = same_len(tied.iter().map(|(_, at)| key(*at as usize)));
        tied.iter_mut().for_each(|(word, at)| *word = word_of(&key(*at as usize)[same..]));
        tied.sort_unstable_by(|a, b| {
            a.0.cmp(&b.0).then_with(|| key(a.1 as usize).cmp(key(b.1 as usize)))
        });
    }
    order.into_iter().map(|(_, at)| at as usize)
}

/// Returns the length of the prefix that all keys share.
pub(crate) fn same_len<'k>(mut keys: impl Iterator<Item = &'k [u8]>) -> usize {
    let Some(first) = keys.next() else { return 0 };
    keys.fold(first.len(), |same, key| match same == 0 || key.starts_with(&first[..same]) {
        true => same,
        false => common_len(first, key),
    })
}

/// Finds the run with the lowest next key: a tree of losers (Knuth, TAOCP 5.4.1).
///
/// The methods take a function `key`, which returns the next key of a run, or `None` at the run's end.
pub(crate) struct Tournament {
    /// The winner, followed by the loser of each match.
    nodes: Vec<Worded>,
    /// Length of a prefix that all keys share.
    same: usize,
}

impl Tournament {
    /// Begins a merge of `count` runs, at least one. All their keys must share `same` bytes.
    pub(crate) fn new<'k>(
        count: usize,
        same: usize,
        key: impl Fn(usize) -> Option<&'k [u8]>,
    ) -> Self {
        let mut tournament = Self { nodes: vec![(0, 0); count], same };
        let mut winners = vec![(0, 0); count];
        winners.extend((0..count).map(|run| tournament.worded(run, &key)));
        for at in (1..count).rev() {
            (winners[at], tournament.nodes[at]) = play(winners[2 * at], winners[2 * at + 1], &key);
        }
        tournament.nodes[0] = winners[1];
        tournament
    }

    /// The run with the lowest key. It has ended only if all runs have.
    #[inline]
    pub(crate) fn first(&self) -> usize {
        self.nodes[0].1 as usize
    }

    /// Finds the next winner, after the run [`Tournament::first`] has moved to its next key.
    #[inline]
    pub(crate) fn advance<'k>(&mut self, key: impl Fn(usize) -> Option<&'k [u8]>) {
        let mut best = self.worded(self.first(), &key);
        let mut at = (self.nodes.len() + self.first()) / 2;
        while at > 0 {
            (best, self.nodes[at]) = play(best, self.nodes[at], &key);
            at /= 2;
        }
        self.nodes[0] = best;
    }

    #[inline]
    fn worded<'k>(&self, run: usize, key: impl Fn(usize) -> Option<&'k [u8]>) -> Worded {
        (key(run).map_or(u64::MAX, |key| word_of(&key[self.same..])), run as u32)
    }
}

/// Returns the winner and the loser.
#[inline(always)]
fn play<'k>(a: Worded, b: Worded, key: impl Fn(usize) -> Option<&'k [u8]>) -> (Worded, Worded) {
    let a_wins = match a.0 == b.0 {
        true => key(b.1 as usize).is_none_or(|b| key(a.1 as usize).is_some_and(|a| a < b)),
        false => a.0 < b.0,
    };
    (select_unpredictable(a_wins, a, b), select_unpredictable(a_wins, b, a))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sorted_batches_merge_into_the_order_of_a_plain_sort() {
        let mut state = 7_u64;
        for (prefix, count) in [("", 1), ("a", 2), ("all begin with this", 3), ("", 9)] {
            let mut keys: Vec<Vec<u8>> = (0..500)
                .map(|number| {
                    state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                    let digits = format!("{:x}", state >> 20);
                    let digits = &digits.as_bytes()[..(state >> 60) as usize % digits.len()];
                    // Sort words of these keys equal the word of a run that has ended.
                    let tied = &[0xff; 20][..number % 3 * 10];
                    [prefix.as_bytes(), tied, digits].concat()
                })
                .collect();
            let run = |batch: &[Vec<u8>]| -> Vec<Vec<u8>> {
                sorted(batch.len(), |at| &batch[at]).map(|at| batch[at].clone()).collect()
            };
            let runs: Vec<_> = keys.chunks(keys.len().div_ceil(count)).map(run).collect();
            let (mut next, mut found) = (vec![0; count], Vec::new());
            let key = |run: usize, next: &[usize]| runs[run].get(next[run]).map(Vec::as_slice);
            let mut merge = Tournament::new(count, prefix.len(), |run| key(run, &next));
            while let Some(first) = key(merge.first(), &next) {
                found.push(first.to_vec());
                next[merge.first()] += 1;
                merge.advance(|run| key(run, &next));
            }
            keys.sort_unstable();
            assert_eq!(found, keys, "{prefix:?} in {count} runs");
        }
    }
}
