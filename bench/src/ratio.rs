//! The factor by which one series of rounds is better than another.

use crate::bars::Better;
use crate::measure::median;

/// Above 1, our figures are better.
#[derive(Debug, Clone, Copy, PartialEq, serde::Serialize)]
pub struct Ratio {
    /// The ratio of the two medians, so that it agrees with the figures beside it.
    pub of_medians: f64,
    /// The lowest ratio of two figures of one round.
    pub low: f64,
    /// The highest such ratio.
    pub high: f64,
}

impl Ratio {
    /// `None` if a series is empty. Repeats the shorter series, such as that of a peer that is measured once.
    #[must_use]
    pub fn of(better: Better, ours: &[f64], theirs: &[f64]) -> Option<Self> {
        let one = |(ours, theirs): (&f64, &f64)| match better {
            Better::Higher => ours / theirs,
            Better::Lower => theirs / ours,
        };
        let pairs = ours.iter().cycle().zip(theirs.iter().cycle());
        let rounds = pairs.take(ours.len().max(theirs.len())).map(one);
        let (low, high) = (rounds.clone().reduce(f64::min)?, rounds.reduce(f64::max)?);
        Some(Self { of_medians: one((&median(ours), &median(theirs))), low, high })
    }

    /// Whether the rounds disagree about the better side.
    #[must_use]
    pub fn is_level(&self) -> bool {
        (self.low..=self.high).contains(&1.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ratio_is_that_of_the_medians_and_its_range_that_of_the_rounds() {
        let ratio = Ratio::of(Better::Higher, &[10.0, 100.0, 400.0], &[20.0, 50.0, 400.0]).unwrap();
        assert_eq!(ratio, Ratio { of_medians: 2.0, low: 0.5, high: 2.0 });
        assert!(ratio.is_level());
    }

    #[test]
    fn a_side_that_wins_every_round_is_not_level() {
        let ratio = Ratio::of(Better::Lower, &[1.0, 2.0, 4.0], &[8.0]).unwrap();
        assert_eq!(ratio, Ratio { of_medians: 4.0, low: 2.0, high: 8.0 });
        assert!(!ratio.is_level());
        assert!(Ratio::of(Better::Lower, &[1.0], &[]).is_none());
    }
}
