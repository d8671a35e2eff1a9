//! Turns a position in a log into the age of the first write beyond it.

use std::time::{Duration, Instant};

/// At this number of marks, every second one of the older half is dropped.
const MARKS_MAX: usize = 256;

/// The ends of a log by shard, with the times at which they were first seen.
#[derive(Debug, Default)]
pub struct Marks(Vec<(Instant, Vec<u64>)>);

impl Marks {
    pub fn note(&mut self, now: Instant, ends: Vec<u64>) {
        // A follower may undo records.
        self.0.truncate(self.reached_by(&ends));
        if self.0.last().is_none_or(|(_, last)| *last != ends) {
            self.0.push((now, ends));
        }
        if self.0.len() == MARKS_MAX {
            let mut keeps = (0..).map(|at| at % 2 == 0 || at >= MARKS_MAX / 2);
            self.0.retain(|_| keeps.next() == Some(true));
        }
    }

    fn reached_by(&self, position: &[u64]) -> usize {
        self.0.partition_point(|(_, ends)| ends.iter().zip(position).all(|(end, has)| has >= end))
    }

    /// Returns a lower bound of the time for which the log has been beyond `position`.
    pub fn age(&self, now: Instant, position: &[u64]) -> Duration {
        self.0.get(self.reached_by(position)).map_or(Duration::ZERO, |(at, _)| now - *at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_stay_lower_bounds_in_little_memory() {
        let (mut marks, start) = (Marks::default(), Instant::now());
        let at = |second| start + Duration::from_secs(second);
        (1..=100_000).for_each(|second| marks.note(at(second), vec![7, second]));
        let age = |position| marks.age(at(100_000), &[7, position]).as_secs();
        assert_eq!([age(100_000), age(99_939), age(0)], [0, 60, 99_999]);
        assert!((128..1000).contains(&age(99_000)) && marks.0.len() < MARKS_MAX);
        // The time without writes is no lag.
        marks.note(at(200_000), vec![8, 100_000]);
        assert_eq!(marks.age(at(200_002), &[7, 100_000]).as_secs(), 2);
    }
}
