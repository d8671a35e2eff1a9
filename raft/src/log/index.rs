//! Locations of a group's entries in the log. Each entry takes 8 bytes; consecutive entries of one term in one segment
//! share a run.

use crate::ids::LogId;
use std::collections::VecDeque;

/// Number of entries in a chunk. Chunks bound the memory copied on growth, and a purge frees them whole.
const CHUNK: usize = 4096;

/// Location of an entry's record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub generation: u64,
    pub offset: u64,
    pub size: usize,
}

/// Offset and size within a segment, both in units of 8 bytes: segments are at most 1 GiB.
#[derive(Debug, Clone, Copy)]
struct Spot {
    offset_8: u32,
    size_8: u32,
}

/// Consecutive entries of one term in one segment, from `first` up to the next run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Run {
    first: u64,
    term: u64,
    generation: u64,
}

/// The entries of a group, without gaps.
#[derive(Debug, Default)]
pub(crate) struct Index {
    first: u64,
    len: u64,
    /// Number of purged entries at the front of the first chunk.
    passed: usize,
    chunks: VecDeque<Vec<Spot>>,
    runs: VecDeque<Run>,
}

impl Index {
    /// Index of the first entry, or of the next one if there is none.
    pub(crate) const fn first(&self) -> u64 {
        self.first
    }

    /// Index after the last entry.
    pub(crate) const fn end(&self) -> u64 {
        self.first + self.len
    }

    pub(crate) const fn len(&self) -> u64 {
        self.len
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) const fn contains(&self, index: u64) -> bool {
        index >= self.first && index - self.first < self.len
    }

    fn run_at(&self, index: u64) -> usize {
        self.runs.partition_point(|run| run.first <= index) - 1
    }

    fn spot_at(&self, index: u64) -> (usize, usize) {
        let at = self.passed + (index - self.first) as usize;
        (at / CHUNK, at % CHUNK)
    }

    /// Id of the entry at `index`.
    pub(crate) fn id(&self, index: u64) -> Option<LogId> {
        self.contains(index).then(|| LogId::new(self.runs[self.run_at(index)].term, index))
    }

    /// Location of the entry at `index`.
    pub(crate) fn place(&self, index: u64) -> Option<Place> {
        if !self.contains(index) {
            return None;
        }
        let (chunk, at) = self.spot_at(index);
        let spot = self.chunks[chunk][at];
        Some(Place {
            generation: self.runs[self.run_at(index)].generation,
            offset: u64::from(spot.offset_8) << 3,
            size: (spot.size_8 as usize) << 3,
        })
    }

    /// Appends an entry. The first one may have any index.
    pub(crate) fn push(&mut self, id: LogId, place: Place) {
        if self.is_empty() {
            self.clear(id.index);
        }
        assert_eq!(id.index, self.end(), "the rules of the group let a gap pass");
        let run = Run { first: id.index, term: id.term, generation: place.generation };
        let last = self.runs.back();
        if last.is_none_or(|last| (last.term, last.generation) != (run.term, run.generation)) {
            self.runs.push_back(run);
        }
        if self.chunks.back().is_none_or(|chunk| chunk.len() == CHUNK) {
            self.chunks.push_back(Vec::new());
        }
        self.chunks.back_mut().expect("one was added").push(Spot::of(place));
        self.len += 1;
    }

    /// Changes the location of the entry at `index`.
    pub(crate) fn set_place(&mut self, index: u64, place: Place) {
        debug_assert!(self.contains(index));
        let (chunk, at) = self.spot_at(index);
        self.chunks[chunk][at] = Spot::of(place);
        let mut at = self.run_at(index);
        let run = self.runs[at];
        if run.generation == place.generation {
            return;
        }
        let end = self.runs.get(at + 1).map_or(self.end(), |next| next.first);
        if index + 1 < end {
            self.runs.insert(at + 1, Run { first: index + 1, ..run });
        }
        let moved = Run { first: index, generation: place.generation, ..run };
        if run.first < index {
            at += 1;
            self.runs.insert(at, moved);
        } else {
            self.runs[at] = moved;
        }
        // Merge neighbouring runs, so that entries that are moved one by one form a single run.
        let same = |a: Run, b: Run| (a.term, a.generation) == (b.term, b.generation);
        if self.runs.get(at + 1).is_some_and(|next| same(moved, *next)) {
            self.runs.remove(at + 1);
        }
        if at > 0 && same(self.runs[at - 1], moved) {
            self.runs.remove(at);
        }
    }

    /// Removes the entries from `index` on.
    pub(crate) fn truncate(&mut self, index: u64) {
        if index <= self.first {
            self.clear(self.first);
            return;
        }
        if index >= self.end() {
            return;
        }
        let (chunk, at) = self.spot_at(index);
        self.chunks.truncate(chunk + 1);
        self.chunks[chunk].truncate(at);
        if at == 0 {
            self.chunks.pop_back();
        }
        while self.runs.back().is_some_and(|run| run.first >= index) {
            self.runs.pop_back();
        }
        self.len = index - self.first;
    }

    /// Removes the entries before `index`. Returns their memory, to be freed without the lock.
    pub(crate) fn purge(&mut self, index: u64) -> Purged {
        if index >= self.end() {
            let purged = Purged(std::mem::take(&mut self.chunks));
            self.clear(index);
            return purged;
        }
        if index <= self.first {
            return Purged::default();
        }
        let (chunk, at) = self.spot_at(index);
        let kept = self.chunks.split_off(chunk);
        let purged = std::mem::replace(&mut self.chunks, kept);
        self.passed = at;
        self.len -= index - self.first;
        self.first = index;
        while self.runs.get(1).is_some_and(|next| next.first <= index) {
            self.runs.pop_front();
        }
        self.runs[0].first = index;
        Purged(purged)
    }

    fn clear(&mut self, first: u64) {
        self.chunks.clear();
        self.runs.clear();
        (self.first, self.len, self.passed) = (first, 0, 0);
    }

    /// Oldest segment with an entry, and the first index in it.
    pub(crate) fn oldest(&self) -> Option<(u64, u64)> {
        self.runs.iter().map(|run| (run.generation, run.first)).min()
    }

    /// Ranges of the entries in segments before `generation`.
    pub(crate) fn before(&self, generation: u64) -> Vec<std::ops::Range<u64>> {
        let ends = self.runs.iter().skip(1).map(|run| run.first).chain([self.end()]);
        let runs = self.runs.iter().zip(ends).filter(|(run, _)| run.generation < generation);
        runs.map(|(run, end)| run.first..end).collect()
    }
}

/// Memory of purged entries.
#[derive(Debug, Default)]
pub(crate) struct Purged(
    #[expect(dead_code, reason = "it is there to be dropped")] VecDeque<Vec<Spot>>,
);

impl Spot {
    fn of(place: Place) -> Self {
        let small = |bytes: u64| u32::try_from(bytes >> 3).expect("segments are at most 1 GiB");
        Self { offset_8: small(place.offset), size_8: small(place.size as u64) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(generation: u64, index: u64) -> Place {
        Place { generation, offset: index * 64, size: 64 }
    }

    /// Entries `from` to `to`: ten per segment, seven per term.
    fn index(from: u64, to: u64) -> Index {
        let mut index = Index::default();
        (from..to).for_each(|at| index.push(LogId::new(at / 7, at), place(at / 10, at)));
        index
    }

    fn whole(index: &Index) -> Vec<(LogId, Place)> {
        (index.first()..index.end())
            .map(|at| (index.id(at).unwrap(), index.place(at).unwrap()))
            .collect()
    }

    fn expected(from: u64, to: u64) -> Vec<(LogId, Place)> {
        (from..to).map(|at| (LogId::new(at / 7, at), place(at / 10, at))).collect()
    }

    #[test]
    fn cut_at_either_end_the_rest_stays() {
        let end = 3 * CHUNK as u64 + 17;
        for at in [5, 6, 100, CHUNK as u64 + 5, CHUNK as u64 + 6, 2 * CHUNK as u64, end - 1, end] {
            let mut front = index(5, end);
            drop(front.purge(at));
            assert_eq!(whole(&front), expected(at, end), "purged before {at}");
            let mut back = index(5, end);
            drop(back.purge(9));
            back.truncate(at.max(9));
            assert_eq!(whole(&back), expected(9, at.max(9)), "truncated at {at}");
            let next = back.end();
            (next..next + 20).for_each(|at| back.push(LogId::new(at / 7, at), place(at / 10, at)));
            assert_eq!(whole(&back), expected(9, next + 20));
        }
    }

    #[test]
    fn entries_that_are_moved_are_found_in_their_new_place() {
        let mut index = index(0, 60);
        assert_eq!(index.before(2), [0..7, 7..10, 10..14, 14..20]);
        let runs = index.runs.len();
        (3..25).for_each(|at| index.set_place(at, place(9, at)));
        for at in 0..60 {
            let generation = if (3..25).contains(&at) { 9 } else { at / 10 };
            assert_eq!(index.place(at), Some(place(generation, at)), "{at}");
            assert_eq!(index.id(at), Some(LogId::new(at / 7, at)));
        }
        assert_eq!(index.oldest(), Some((0, 0)));
        assert_eq!(index.before(2).into_iter().flatten().collect::<Vec<_>>(), [0, 1, 2]);
        assert!(index.runs.len() <= runs + 1, "runs grow with what is moved");
    }
}
